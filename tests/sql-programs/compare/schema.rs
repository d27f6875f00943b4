//! Generates tables, indexes, rows and views.

use std::ops::Range;

use crate::grammar::Generator;
use crate::queries::{Size, Source};

/// A family of types in `queries.grammar`.
pub(crate) type Kind = &'static str;

/// The common kinds occur several times.
pub(crate) const KINDS: &[Kind] = &[
    "int", "int", "int", "int", "string", "string", "truth", "decimal", "float", "padded", "day",
    "moment", "instant", "clock", "span", "bytes", "id", "list", "document", "document", "choice",
    "address",
];

#[derive(Clone)]
pub(crate) struct Column {
    pub sql: String,
    pub kind: Kind,
}

/// A table, a view or a CTE. A table's first column is `id`, which starts out unique.
#[derive(Clone, Default)]
pub(crate) struct Table {
    pub name: String,
    pub columns: Vec<Column>,
    pub indexes: Vec<Vec<Column>>,
    /// The conditions of its partial and inverted indexes, which queries repeat.
    pub conditions: Vec<String>,
    /// The columns of the primary key, if there is one.
    pub key: Vec<Column>,
}

pub(crate) struct Definition {
    pub view: Table,
    pub sql: String,
}

const TABLES: usize = 3;
pub(crate) const VIEWS: usize = 3;
/// The name of the large table.
pub(crate) const LARGE: &str = "large";
/// A sort of so many exceeds the least `work_mem`.
const LARGE_ROWS: usize = 1200;

pub(crate) fn names(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| &*column.sql)).join(", ")
}

pub(crate) fn kinds_of(columns: &[Column]) -> Vec<Kind> {
    columns.iter().map(|column| column.kind).collect()
}

impl Table {
    pub(crate) fn derived(name: String, kinds: &[Kind]) -> Self {
        let columns =
            kinds.iter().zip(1..).map(|(kind, number)| Column { sql: format!("c{number}"), kind });
        Self { name, columns: columns.collect(), ..Self::default() }
    }

    pub(crate) fn qualified(&self, alias: &str) -> Vec<Column> {
        self.columns
            .iter()
            .map(|column| Column { sql: format!("{alias}.{}", column.sql), ..*column })
            .collect()
    }

    /// `name (c1, c2)`
    pub(crate) fn heading(&self) -> String {
        format!("{} ({})", self.name, names(&self.columns))
    }
}

impl Generator {
    pub(crate) fn table(&mut self) -> Table {
        self.random.choose(&self.tables[..TABLES]).clone()
    }

    pub(crate) fn stored_tables(&self) -> &[Table] {
        &self.tables[..TABLES]
    }

    pub(crate) fn schema(&mut self) -> Vec<String> {
        let mut script = vec![self.expand("RESET ALL; DROP VIEW IF EXISTS v0, v1, v2; DROP TABLE IF EXISTS t0, t1, t2; SET TimeZone = '<region>'")];
        // The tables share some kinds, so that joins find partners.
        let shared = self.several(3, Self::likely_kind);
        for number in 0..TABLES {
            let ids = 0..3 + self.random.below(18);
            let table = self.filled_table(format!("t{number}"), &shared, ids, &mut script);
            self.tables.push(table);
        }
        script
    }

    /// A view of the tables and of the earlier views, with the statement that creates it.
    pub(crate) fn view(&mut self) -> Definition {
        self.begin_statement(1);
        self.budget += 1;
        let (query, kinds) = if self.one_in(4) {
            let Source { sql, columns } = self.projection(Size::Small);
            (sql, kinds_of(&columns))
        } else {
            let kinds = [vec!["int"], self.kinds()].concat();
            (self.subquery(&kinds), kinds)
        };
        let view = Table::derived(format!("v{}", self.tables.len() - TABLES), &kinds);
        Definition { sql: format!("CREATE VIEW {} AS {query}", view.heading()), view }
    }

    /// Adds the large table to the schema.
    pub(crate) fn large_schema(&mut self) -> Vec<String> {
        let (shared, mut script) =
            (self.kinds(), vec![format!("DROP TABLE IF EXISTS {LARGE} CASCADE")]);
        let table = self.filled_table(LARGE.into(), &shared, 100..100 + LARGE_ROWS, &mut script);
        let joined = Table { name: "joined".into(), ..table.clone() };
        script.push(self.expand(&format!(
            "CREATE VIEW joined AS SELECT x.* FROM {LARGE} x <plain_join> {LARGE} y ON x.id + 1 = y.id + 2"
        )));
        self.large = vec![table, joined];
        script
    }

    fn filled_table(
        &mut self,
        name: String,
        shared: &[Kind],
        ids: Range<usize>,
        script: &mut Vec<String>,
    ) -> Table {
        let kinds = [&["int"], shared, &self.several(3, Self::likely_kind)].concat();
        let mut table = Table::derived(name, &kinds);
        table.columns.insert(0, Column { sql: "id".into(), kind: "int" });
        script.push(self.create_table(&mut table));
        let mut steps = self.several(3, |this| this.create_index(&mut table));
        steps.extend(self.inverted_indexes(&mut table));
        let rows = Vec::from_iter(ids.map(|id| self.row(&table, id)));
        steps.push(format!("INSERT INTO {} VALUES {}", table.name, rows.join(", ")));
        steps.push(self.analyze(&table));
        script.extend(self.shuffled(steps));
        table
    }

    /// Some tables seem large to the planner, so that it chooses other joins.
    fn analyze(&mut self, table: &Table) -> String {
        let name = &table.name;
        if !self.one_in(4) {
            return format!("ANALYZE {name}");
        }
        let rows = Vec::from_iter((2000..2300).map(|id| self.row(table, id))).join(", ");
        format!(
            "INSERT INTO {name} VALUES {rows}; ANALYZE {name}; DELETE FROM {name} WHERE id >= 2000"
        )
    }

    fn create_table(&mut self, table: &mut Table) -> String {
        let mut parts = vec![self.expand("id <identifier>")];
        for column in &table.columns[1..] {
            parts.push(format!("{} {}", column.sql, self.rule("definition", column.kind)));
        }
        let (id, other) =
            (table.columns[0].clone(), self.random.choose(&table.columns[1..]).clone());
        table.key = self
            .random
            .choose(&[vec![], vec![id.clone()], vec![id.clone()], vec![other, id]])
            .clone();
        if !table.key.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", names(&table.key)));
            table.indexes.push(table.key.clone());
        }
        format!("CREATE TABLE {} ({}{})", table.name, parts.join(", "), self.expand("<generated>"))
    }

    fn create_index(&mut self, table: &mut Table) -> String {
        let mut columns = self.shuffled(table.columns.clone());
        columns.truncate(1 + self.random.below(3));
        let unique = if columns.iter().any(|column| column.sql == "id") { "UNIQUE " } else { "" };
        let (kind, mut predicate) = (columns[0].kind, String::new());
        if unique.is_empty() && self.one_in(3) {
            let depth = std::mem::replace(&mut self.depth, 0);
            columns[0].sql = format!(
                "({})",
                self.with_scope(table.columns.clone(), |this| this.rule(kind, kind))
            );
            self.depth = depth;
        }
        if self.one_in(4) {
            let condition = self
                .with_scope(table.columns.clone(), |this| this.rule("predicate_of_index", kind));
            predicate = format!(" WHERE {}", table.conditions.push_mut(condition));
        }
        let keys = Vec::from_iter(
            columns.iter().map(|column| self.expand(&format!("{} <direction>", column.sql))),
        );
        table.indexes.push(columns);
        format!("CREATE {unique}INDEX ON {} ({}){predicate}", table.name, keys.join(", "))
    }

    fn inverted_indexes(&mut self, table: &mut Table) -> Vec<String> {
        let mut script = Vec::new();
        for column @ Column { sql, kind } in &table.columns {
            if matches!(*kind, "document" | "list") {
                script.push(self.expand(&format!(
                    "CREATE INDEX ON {} USING gin ({sql} <{kind}.class>)",
                    table.name
                )));
                table.conditions.extend(self.with_scope(vec![column.clone()], |this| {
                    this.several(9, |this| this.expand(&format!("<{kind}.search>")))
                }));
            }
        }
        script
    }

    pub(crate) fn row(&mut self, table: &Table, id: usize) -> String {
        let values = table.columns[1..].iter().map(|column| {
            let in_key = table.key.iter().any(|key| key.sql == column.sql);
            self.rule(if in_key { "present" } else { "inserted" }, column.kind)
        });
        format!("({id}, {})", Vec::from_iter(values).join(", "))
    }
}

//! Generates tables, indexes, rows and a view.

use crate::grammar::Generator;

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

const TABLES: usize = 3;

pub(crate) fn names(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| &*column.sql)).join(", ")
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

    pub(crate) fn schema(&mut self) -> Vec<String> {
        let mut script = vec![self.expand("RESET ALL; DROP VIEW IF EXISTS v; DROP TABLE IF EXISTS t0, t1, t2; SET TimeZone = '<region>'")];
        // The tables share some kinds, so that joins find partners.
        let shared = self.several(3, Self::likely_kind);
        for number in 0..TABLES {
            let kinds = [&["int"], &shared[..], &self.several(3, Self::likely_kind)].concat();
            let mut table = Table::derived(format!("t{number}"), &kinds);
            table.columns.insert(0, Column { sql: "id".into(), kind: "int" });
            script.push(self.create_table(&mut table));
            let mut steps = self.several(3, |this| this.create_index(&mut table));
            steps.extend(self.inverted_indexes(&mut table));
            let rows =
                Vec::from_iter((0..3 + self.random.below(18)).map(|id| self.row(&table, id)));
            steps.push(format!("INSERT INTO {} VALUES {}", table.name, rows.join(", ")));
            steps.push(self.analyze(&table));
            script.extend(self.shuffled(steps));
            self.tables.push(table);
        }
        self.budget = 1;
        let kinds = [&["int"], &shared[..]].concat();
        let view = Table::derived("v".into(), &kinds);
        script.push(format!("CREATE VIEW {} AS {}", view.heading(), self.subquery(&kinds)));
        self.tables.push(view);
        script
    }

    /// Some tables seem large to the planner, so that it chooses other joins.
    fn analyze(&mut self, table: &Table) -> String {
        let name = &table.name;
        if !self.one_in(4) {
            return format!("ANALYZE {name}");
        }
        let rows = Vec::from_iter((1000..1300).map(|id| self.row(table, id))).join(", ");
        format!(
            "INSERT INTO {name} VALUES {rows}; ANALYZE {name}; DELETE FROM {name} WHERE id >= 1000"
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

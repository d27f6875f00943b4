//! Generates queries whose answers SQL fixes: LIMIT always follows an order of all columns.

use crate::grammar::Generator;
use crate::schema::{Column, Kind, Table, names};
use crate::server::{Rows, Statement};

/// A part of FROM.
struct Source {
    sql: String,
    columns: Vec<Column>,
}

impl Generator {
    pub(crate) fn query_statement(&mut self) -> Statement {
        self.budget = self.random.below(5);
        self.parameters = self.one_in(5).then(Vec::new);
        let rows = *self.random.choose(&[Rows::Ordered, Rows::Unordered]);
        let mut sql = if self.one_in(4) {
            self.index_scan(rows)
        } else {
            let kinds = self.kinds();
            self.query(&kinds, rows)
        };
        if let Some(values) = self.parameters.take().filter(|values| !values.is_empty()) {
            // An expression may have been generated and then dropped, so declare each parameter.
            let types = vec!["text"; values.len()].join(", ");
            let unused = (1..=values.len()).any(|number| !sql.contains(&format!("${number}:")));
            let types = if unused { format!("({types})") } else { String::new() };
            sql = format!(
                "DEALLOCATE ALL; PREPARE p{types} AS {sql}; EXECUTE p({})",
                values.join(", ")
            );
        }
        Statement { sql, rows }
    }

    fn kinds(&mut self) -> Vec<Kind> {
        let columns = self.table().columns;
        self.several(3, |this| this.random.choose(&columns).kind)
    }

    fn affords(&mut self, one_in: usize) -> bool {
        let chosen = self.budget > 0 && self.one_in(one_in);
        self.budget -= usize::from(chosen);
        chosen
    }

    /// Conditions on a prefix of an index.
    pub(crate) fn key_condition(&mut self, index: &[Column]) -> String {
        let last = self.random.below(index.len());
        let tests = index[..=last].iter().enumerate().map(|(place, column)| {
            let rule = if place < last { "point" } else { "bound" };
            self.with_scope(vec![column.clone()], |this| this.rule(rule, column.kind))
        });
        Vec::from_iter(tests).join(" AND ")
    }

    fn index_scan(&mut self, rows: Rows) -> String {
        let table = self.table();
        let index = self.random.choose(&table.indexes);
        let constants = |this: &mut Self| {
            this.list(&Vec::from_iter(index.iter().map(|it| it.kind)), Self::constant)
        };
        let condition = match self.random.below(8) {
            3 if !table.conditions.is_empty() => self.random.choose(&table.conditions).clone(),
            4 if !table.conditions.is_empty() => format!(
                "{} AND {}",
                self.key_condition(index),
                self.random.choose(&table.conditions)
            ),
            0 => {
                format!("({}) {} ({})", names(index), self.expand("<comparison>"), constants(self))
            }
            1 => format!("({}) IN (({}))", names(index), self.several(6, constants).join("), (")),
            2 => self.several(3, |this| this.key_condition(index)).join(" OR "),
            _ => self.key_condition(index),
        };
        let (output, order) = match rows {
            Rows::Ordered => (names(index), self.order((1..=index.len()).collect())),
            _ if self.one_in(2) => ("*".into(), String::new()),
            _ => (
                self.with_scope(index.clone(), |this| this.aggregate(index[0].kind)),
                String::new(),
            ),
        };
        format!("SELECT {output} FROM {} WHERE {condition}{order}", table.name)
    }

    fn list(&mut self, kinds: &[Kind], make: fn(&mut Self, Kind) -> String) -> String {
        Vec::from_iter(kinds.iter().map(|kind| make(self, kind))).join(", ")
    }

    fn aggregate(&mut self, kind: Kind) -> String {
        self.rule(&format!("{kind}.aggregate"), kind)
    }

    fn order(&mut self, positions: Vec<usize>) -> String {
        let keys =
            Vec::from_iter(positions.into_iter().map(|position| format!("{position} <direction>")));
        self.expand(&format!(" ORDER BY {} <limit>", keys.join(", ")))
    }

    /// It sees the outer columns, but not the outer aggregates and grouped expressions.
    pub(crate) fn subquery(&mut self, kinds: &[Kind]) -> String {
        let outer = self.scope.iter().filter(|column| !column.sql.contains('(')).cloned().collect();
        let rows = if self.one_in(5) { Rows::Ordered } else { Rows::Unordered };
        self.with_scope(outer, |this| match this.affords(1) {
            true => this.query(kinds, rows),
            false => format!(
                "VALUES ({})",
                this.several(3, |this| this.list(kinds, Self::expression)).join("), (")
            ),
        })
    }

    fn query(&mut self, kinds: &[Kind], rows: Rows) -> String {
        let (mut sql, tables) = (String::new(), self.tables.len());
        if self.one_in(8) {
            let kinds = [vec!["int"], self.kinds()].concat();
            let table = Table::derived(format!("w{}", self.fresh()), &kinds);
            sql = format!(
                "WITH {} AS {} ({}) ",
                table.heading(),
                self.expand("<materialized>"),
                self.subquery(&kinds)
            );
            self.tables.extend(vec![table; tables]);
        }
        sql += &self.select(kinds);
        while self.affords(7) {
            sql += &format!(" {} {}", self.expand("<set_operation>"), self.select(kinds));
        }
        if rows == Rows::Ordered {
            let positions = self.shuffled((1..=kinds.len()).collect());
            sql += &self.order(positions);
        }
        self.tables.truncate(tables);
        sql
    }

    fn select(&mut self, kinds: &[Kind]) -> String {
        let Source { sql: from, columns } = self.joins();
        let mut visible = [&self.scope[..], &columns].concat();
        let mut tail = self.with_scope(visible.clone(), |this| this.expand("<where>"));
        if self.one_in(4) {
            let keys = self.with_scope(columns.clone(), Self::group_keys);
            let aggregate =
                |this: &mut Self, kind| Column { sql: format!("({})", this.aggregate(kind)), kind };
            visible = self.with_scope(columns, |this| {
                kinds.iter().map(|kind| aggregate(this, *kind)).collect()
            });
            if !keys.is_empty() && self.one_in(3) {
                tail += &format!(" GROUP BY {}{})", self.expand("<grouping_sets>"), names(&keys));
                visible.push(Column { sql: format!("GROUPING({})", names(&keys)), kind: "int" });
            } else if !keys.is_empty() {
                tail += &format!(" GROUP BY {}", names(&keys));
            }
            visible.extend(keys);
            tail += &self.with_scope(visible.clone(), |this| this.expand(" <having>"));
        } else if self.one_in(5) {
            let keys = Vec::from_iter(
                self.shuffled(columns.clone()).iter().map(|it| format!("{} <direction>", it.sql)),
            );
            visible = self.with_scope(columns, |this| {
                tail += &this
                    .expand(&format!(" WINDOW w AS (<partition> ORDER BY {})", keys.join(", ")));
                kinds.iter().map(|kind| this.window_call(kind)).collect()
            });
        }
        let output = self.with_scope(visible, |this| this.list(kinds, Self::expression));
        format!("SELECT {} {output} FROM {from} {tail}", self.expand("<distinct>"))
    }

    fn window_call(&mut self, kind: Kind) -> Column {
        let call = if kind == "int" && !self.one_in(4) {
            self.expand("<counted> % 200")
        } else {
            self.rule("windowed", kind)
        };
        Column { sql: format!("({call})"), kind }
    }

    fn group_keys(&mut self) -> Vec<Column> {
        let keys = (0..self.random.below(3)).map(|_| {
            let kind = self.likely_kind();
            Column { sql: self.rule("group_key", kind), kind }
        });
        keys.collect()
    }

    fn joins(&mut self) -> Source {
        let mut left = self.source();
        while self.affords(2) {
            let join = self.expand("<join>");
            let right = if join.ends_with("LATERAL") {
                self.with_scope([&self.scope[..], &left.columns].concat(), Self::derived)
            } else if self.one_in(4) {
                self.joins()
            } else {
                self.source()
            };
            let equality = self.equality(&left.columns, &right.columns);
            left.columns.extend(right.columns);
            let condition = self.with_scope([&self.scope[..], &left.columns].concat(), |this| {
                match this.random.below(4) {
                    _ if join.starts_with("CROSS") => String::new(),
                    0 if join != "FULL JOIN" => this.expand("ON <condition>"),
                    1 => format!("ON {equality} AND {}", this.expand("(<test>)")),
                    _ => format!("ON {equality}"),
                }
            });
            left.sql = format!("({} {join} {} {condition})", left.sql, right.sql);
        }
        left
    }

    /// Every source has an integer, so a pair exists.
    pub(crate) fn equality(&mut self, left: &[Column], right: &[Column]) -> String {
        let pairs = left
            .iter()
            .flat_map(|a| right.iter().filter(|b| a.kind == b.kind).map(move |b| (a, b)));
        let (a, b) = *self.random.choose(&Vec::from_iter(pairs));
        format!("{} = {}", a.sql, b.sql)
    }

    fn source(&mut self) -> Source {
        if self.one_in(5) {
            return self.derived();
        }
        let (table, alias) =
            (self.random.choose(&self.tables).clone(), format!("a{}", self.fresh()));
        Source { sql: format!("{} {alias}", table.name), columns: table.qualified(&alias) }
    }

    fn derived(&mut self) -> Source {
        let mut kinds = vec!["int"];
        let sql = if self.one_in(4) {
            kinds.push("int");
            self.expand("<two_integers>")
        } else {
            kinds.extend(self.kinds());
            format!("({})", self.subquery(&kinds))
        };
        let table = Table::derived(format!("a{}", self.fresh()), &kinds);
        Source { sql: format!("{sql} {}", table.heading()), columns: table.qualified(&table.name) }
    }
}

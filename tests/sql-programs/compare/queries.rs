//! Generates queries whose answers SQL fixes: LIMIT and DISTINCT ON follow a complete order.

use crate::grammar::Generator;
use crate::schema::{Column, Kind, Table, kinds_of, names};
use crate::select::Outputs;
use crate::server::{Rows, Statement};

/// A part of FROM.
pub(crate) struct Source {
    pub sql: String,
    pub columns: Vec<Column>,
}

/// The first table of each outermost SELECT. All others are small, which bounds the work.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Size {
    Small,
    Large,
}

impl Generator {
    pub(crate) fn query_statement(&mut self) -> Statement {
        self.parameters = self.one_in(5).then(Vec::new);
        let Statement { mut sql, rows } = self.plain_query(Size::Small);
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

    pub(crate) fn plain_query(&mut self, size: Size) -> Statement {
        self.begin_statement(if size == Size::Large { 2 } else { 4 });
        let rows = *self.random.choose(&[Rows::Ordered, Rows::Unordered]);
        let sql = if self.one_in(4) {
            let table = if size == Size::Large { self.large[0].clone() } else { self.table() };
            self.index_scan(&table, rows)
        } else {
            let kinds = self.kinds();
            let outputs = *self.random.choose(&[Outputs::OfKinds, Outputs::WithInputs]);
            self.query(&kinds, outputs, rows, size)
        };
        Statement { sql, rows }
    }

    pub(crate) fn kinds(&mut self) -> Vec<Kind> {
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

    pub(crate) fn index_condition(&mut self, table: &Table, index: &[Column]) -> String {
        let constants = |this: &mut Self| this.list(&kinds_of(index), Self::constant);
        match self.random.below(8) {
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
        }
    }

    pub(crate) fn index_scan(&mut self, table: &Table, rows: Rows) -> String {
        let index = self.random.choose(&table.indexes);
        let condition = self.index_condition(table, index);
        let (output, order) = match rows {
            Rows::Ordered => {
                let positions = Vec::from_iter((1..=index.len()).map(|it| it.to_string()));
                (names(index), self.order(&positions))
            }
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

    pub(crate) fn aggregate(&mut self, kind: Kind) -> String {
        self.rule(&format!("{kind}.aggregate"), kind)
    }

    /// The numbers of all outputs, in any order.
    pub(crate) fn positions(&mut self, count: usize) -> Vec<String> {
        self.shuffled((1..=count).map(|position| position.to_string()).collect())
    }

    pub(crate) fn order(&mut self, keys: &[String]) -> String {
        let keys = Vec::from_iter(keys.iter().map(|key| format!("{key} <direction>")));
        self.expand(&format!(" ORDER BY {} <limit>", keys.join(", ")))
    }

    /// It sees the outer columns, but not the outer aggregates and grouped expressions.
    pub(crate) fn subquery(&mut self, kinds: &[Kind]) -> String {
        let outer = self.scope.iter().filter(|column| !column.sql.contains('(')).cloned().collect();
        let rows = self.inner_rows();
        self.with_scope(outer, |this| match this.affords(1) {
            true => this.query(kinds, Outputs::OfKinds, rows, Size::Small),
            false => format!(
                "VALUES ({})",
                this.several(3, |this| this.list(kinds, Self::expression)).join("), (")
            ),
        })
    }

    fn inner_rows(&mut self) -> Rows {
        if self.one_in(5) { Rows::Ordered } else { Rows::Unordered }
    }

    fn query(&mut self, kinds: &[Kind], outputs: Outputs, rows: Rows, size: Size) -> String {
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
        if self.affords(7) {
            sql += &self.set_operations(kinds, rows, size);
        } else {
            sql += &self.select(kinds, outputs, rows, size);
        }
        self.tables.truncate(tables);
        sql
    }

    fn set_operations(&mut self, kinds: &[Kind], rows: Rows, size: Size) -> String {
        let part = |this: &mut Self| {
            let rows = this.inner_rows();
            format!("({})", this.select(kinds, Outputs::OfPart, rows, size))
        };
        let mut sql = part(self);
        loop {
            sql.extend([self.expand(" <set_operation> "), part(self)]);
            if !self.affords(5) {
                break;
            }
        }
        if rows == Rows::Ordered {
            let positions = self.positions(kinds.len());
            sql += &self.order(&positions);
        }
        sql
    }

    pub(crate) fn joins(&mut self, size: Size) -> Source {
        let mut left = self.source(size);
        while self.affords(2) {
            let join = self.expand("<join>");
            let right = if join.ends_with("LATERAL") {
                self.with_scope([&self.scope[..], &left.columns].concat(), Self::derived)
            } else if self.one_in(4) {
                self.joins(Size::Small)
            } else {
                self.source(Size::Small)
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

    fn source(&mut self, size: Size) -> Source {
        if self.one_in(5) {
            let Source { sql, columns } = self.projection(size);
            return self.aliased(&format!("({sql})"), &kinds_of(&columns));
        }
        if size == Size::Small && self.one_in(5) {
            return self.derived();
        }
        let tables = if size == Size::Large { &self.large } else { &self.tables };
        let (table, alias) = (self.random.choose(tables).clone(), format!("a{}", self.fresh()));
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
        self.aliased(&sql, &kinds)
    }

    /// A SELECT of some columns, each any number of times. A planner merges it into the outer query.
    pub(crate) fn projection(&mut self, size: Size) -> Source {
        let Source { sql, columns } = self.source(size);
        // Joins need the integer.
        let mut chosen = vec![columns[0].clone()];
        chosen.extend(self.several(3, |this| this.random.choose(&columns).clone()));
        Source { sql: format!("SELECT {} FROM {sql}", names(&chosen)), columns: chosen }
    }

    fn aliased(&mut self, sql: &str, kinds: &[Kind]) -> Source {
        let table = Table::derived(format!("a{}", self.fresh()), kinds);
        Source { sql: format!("{sql} {}", table.heading()), columns: table.qualified(&table.name) }
    }
}

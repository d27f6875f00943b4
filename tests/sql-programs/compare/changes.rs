//! Generates INSERT, UPDATE and DELETE whose effects do not depend on the order of rows.

use crate::grammar::Generator;
use crate::schema::{Column, Table, kinds_of, names};

impl Generator {
    pub(crate) fn change(&mut self, table: &Table) -> String {
        self.begin_statement(1);
        let (name, own) = (&table.name, table.qualified(&table.name));
        let sql = match self.random.below(8) {
            0..3 => self.insert(table),
            3 => {
                let kinds = kinds_of(&table.columns);
                let positions =
                    Vec::from_iter((1..=kinds.len()).map(|position| position.to_string()));
                format!(
                    "INSERT INTO {name} SELECT * FROM ({}) s ORDER BY {} LIMIT 1",
                    self.subquery(&kinds),
                    positions.join(", ")
                )
            }
            4 => {
                format!("DELETE FROM {name} {} AND {name}.id % 3 = 0", self.targets(table, "USING"))
            }
            _ => format!(
                "UPDATE {name} SET {} {}",
                self.assignment(table, own.clone()),
                self.targets(table, "FROM")
            ),
        };
        sql + &self.with_scope(own, |this| this.expand(" <returning>"))
    }

    fn insert(&mut self, table: &Table) -> String {
        let rows = self.several(3, |this| {
            let id = this.random.below(30);
            this.row(table, id)
        });
        let conflict = match self.random.below(3) {
            0 => "ON CONFLICT DO NOTHING".into(),
            1 if !table.key.is_empty() => {
                let scope = [table.qualified(&table.name), table.qualified("excluded")].concat();
                let condition = self.with_scope(scope.clone(), |this| this.expand("<where>"));
                format!(
                    "ON CONFLICT ({}) DO UPDATE SET {} {condition}",
                    names(&table.key),
                    self.assignment(table, scope)
                )
            }
            _ => String::new(),
        };
        format!("INSERT INTO {} VALUES {} {conflict}", table.name, rows.join(",\n"))
    }

    /// A column of a unique index gets a constant. Otherwise one row could take the old value of
    /// another, which succeeds or fails by their order.
    fn assignment(&mut self, table: &Table, scope: Vec<Column>) -> String {
        let column = self.random.choose(&table.columns);
        let has = |index: &[Column], name: &str| index.iter().any(|key| key.sql == name);
        let is_unique =
            table.indexes.iter().any(|index| has(index, "id") && has(index, &column.sql));
        let rule = if is_unique { "inserted" } else { "assigned" };
        format!("{} = {}", column.sql, self.with_scope(scope, |this| this.rule(rule, column.kind)))
    }

    fn targets(&mut self, table: &Table, keyword: &str) -> String {
        let own = table.qualified(&table.name);
        match self.random.below(3) {
            0 => {
                let index = self.random.choose(&table.indexes);
                format!("WHERE {}", self.key_condition(index))
            }
            1 => self.with_scope(own, |this| this.expand("WHERE (<condition>)")),
            _ => {
                let other = self.table();
                let equality = self.equality(&own, &other.qualified("o"));
                let test = self
                    .with_scope([own, other.qualified("o")].concat(), |this| this.expand("<test>"));
                format!("{keyword} {} o WHERE {equality} AND ({test})", other.name)
            }
        }
    }
}

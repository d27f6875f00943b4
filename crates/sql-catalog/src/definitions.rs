//! Prints the definitions of objects. Expressions and queries keep the spelling of their source.

use quorate_sql_schema::{Index, IndexKind, Relation, StoredSql, Table};
use quorate_sql_types::{Oid, Type, quote_identifier, quote_literal};

use crate::Viewer;
use crate::constraints::{Rule, constraints, index_columns};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Style {
    Plain,
    /// Without needless parentheses and schemas.
    Pretty,
}

pub(crate) fn view_definition(relation: &Relation) -> Option<String> {
    if let Relation::View(view) = relation { Some(format!(" {};", view.query.text)) } else { None }
}

/// `(a, b DESC) INCLUDE (c)`
fn column_list(table: &Table, index: &Index) -> String {
    let mut names = index_columns(table, index).map(|column| quote_identifier(&column.name));
    let keys = index.columns.iter().zip(&mut names).map(|(key, name)| {
        name + match (key.order.descending, key.order.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        }
    });
    match (Vec::from_iter(keys).join(", "), Vec::from_iter(names).join(", ")) {
        (keys, included) if included.is_empty() => format!("({keys})"),
        (keys, included) => format!("({keys}) INCLUDE ({included})"),
    }
}

fn nulls_clause(index: &Index) -> &'static str {
    if index.kind == IndexKind::UniqueWithNulls { " NULLS NOT DISTINCT" } else { "" }
}

impl Viewer<'_> {
    /// Tools recognise a serial column by its default, so that gets PostgreSQL's spelling.
    pub(crate) fn default_text(&self, default: &StoredSql) -> String {
        if let ["nextval(" | "pg_catalog.nextval(", _, ")" | "::regclass)"] =
            Vec::from_iter(default.text.split('\''))[..]
            && let [sequence] = &default.bindings[..]
            && let Some(name) = self.object_name(Type::REGCLASS, sequence.oid)
        {
            return format!("nextval({}::regclass)", quote_literal(&name));
        }
        default.text.clone()
    }

    /// The whole statement if `column` is 0, and otherwise the name of that column.
    pub(crate) fn index_definition(
        &self,
        relation: &Relation,
        column: i64,
        style: Style,
    ) -> Option<String> {
        let Relation::Index(table, place) = relation else { return None };
        let index = &table.indexes[*place];
        if column != 0 {
            let found = index_columns(table, index).zip(1..).find(|(_, number)| *number == column);
            return Some(
                found.map_or(String::new(), |(column, _)| quote_identifier(&column.name).into()),
            );
        }
        let target = match style {
            Style::Plain => self.qualified_name(self.relation(table.oid)?),
            Style::Pretty => self.object_name(Type::REGCLASS, table.oid)?,
        };
        let options = index.options.iter().filter_map(|option| option.split_once('='));
        let options =
            Vec::from_iter(options.map(|(name, value)| format!("{name}={}", quote_literal(value))));
        Some(format!(
            "CREATE {}INDEX {} ON {target} USING btree {}{}{}",
            if index.is_unique() { "UNIQUE " } else { "" },
            quote_identifier(&index.name),
            column_list(table, index),
            nulls_clause(index),
            if options.is_empty() {
                String::new()
            } else {
                format!(" WITH ({})", options.join(", "))
            },
        ))
    }

    pub(crate) fn constraint_definition(&self, oid: Oid, style: Style) -> Option<String> {
        self.tables().find_map(|table| {
            Some(match constraints(table).find(|constraint| constraint.oid == oid)?.rule {
                Rule::NotNull(column) => format!("NOT NULL {}", quote_identifier(&column.name)),
                Rule::Check(check) if style == Style::Pretty => {
                    format!("CHECK ({})", check.condition.text)
                }
                Rule::Check(check) => format!("CHECK (({}))", check.condition.text),
                Rule::Key(index) if index.is_primary() => {
                    format!("PRIMARY KEY {}", column_list(table, index))
                }
                Rule::Key(index) => {
                    format!("UNIQUE{} {}", nulls_clause(index), column_list(table, index))
                }
            })
        })
    }
}

//! Finds the objects that need another. The descriptors hold these facts, so no table lists them.

use quorate_sql_schema::{Catalog, ColumnRef, Relation, StoredSql};
use quorate_sql_types::Oid;

use crate::Context;

/// The objects that one message lists.
const LISTED_MAX: usize = 100;

/// Something that can be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Schema(Oid),
    Relation(Oid),
    Column(ColumnRef),
    Default(ColumnRef),
    Check { table: Oid, check: Oid },
}

impl Target {
    /// The relation whose lock and descriptor cover it.
    pub(crate) fn holder(self, catalog: &Catalog) -> Option<Oid> {
        Some(match self {
            Self::Schema(_) => return None,
            Self::Relation(oid) => match catalog.relation(oid)? {
                Relation::Index(table, _) => table.oid,
                _ => oid,
            },
            Self::Column(column) | Self::Default(column) => column.table,
            Self::Check { table, .. } => table,
        })
    }

    /// The objects of which it is a part. It goes with them, without CASCADE.
    pub(crate) fn wholes(self, catalog: &Catalog) -> Vec<Self> {
        let of = |column: ColumnRef| vec![Self::Relation(column.table), Self::Column(column)];
        match self {
            Self::Schema(_) | Self::Column(_) => Vec::new(),
            Self::Default(column) => of(column),
            Self::Check { table, .. } => vec![Self::Relation(table)],
            Self::Relation(oid) => match catalog.relation(oid) {
                Some(Relation::Sequence(sequence)) => sequence.owned_by.map(of).unwrap_or_default(),
                _ => Vec::new(),
            },
        }
    }

    /// The objects that need it directly, oldest first. A table takes care of its own indexes.
    pub(crate) fn dependents(self, catalog: &Catalog) -> Vec<Self> {
        let mut found = Vec::new();
        for relation in catalog.all_relations() {
            let whole = Self::Relation(relation.oid());
            match relation {
                Relation::Index(..) | Relation::Virtual(_) => {}
                _ if self == Self::Schema(relation.schema()) => found.push(whole),
                Relation::View(view) => {
                    found.extend(self.is_in(&view.query, catalog).then_some(whole));
                }
                Relation::Sequence(_) => {
                    found.extend(whole.wholes(catalog).contains(&self).then_some(whole));
                }
                Relation::Table(table) => {
                    for it in &table.columns {
                        if it.default.as_ref().is_some_and(|sql| self.is_in(sql, catalog)) {
                            found
                                .push(Self::Default(ColumnRef { table: table.oid, column: it.id }));
                        }
                    }
                    for it in table.checks.iter().filter(|it| self.is_in(&it.condition, catalog)) {
                        found.push(Self::Check { table: table.oid, check: it.oid });
                    }
                }
            }
        }
        found
    }

    fn is_in(self, sql: &StoredSql, catalog: &Catalog) -> bool {
        sql.bindings.iter().any(|used| match self {
            Self::Relation(oid) => {
                used.oid == oid || Self::Relation(used.oid).holder(catalog) == Some(oid)
            }
            Self::Column(it) => used.oid == it.table && used.columns.contains(&it.column),
            Self::Schema(_) | Self::Default(_) | Self::Check { .. } => false,
        })
    }
}

impl Context<'_> {
    /// Such as "column id of table orders".
    pub(crate) fn describe(&self, target: Target) -> String {
        self.description(target).unwrap_or_else(|| "a dropped object".into())
    }

    fn description(&self, target: Target) -> Option<String> {
        let catalog = self.catalog();
        Some(match target {
            Target::Schema(oid) => format!("schema {}", catalog.schema(oid)?.name),
            Target::Relation(oid) => {
                let relation = catalog.relation(oid)?;
                format!("{} {}", relation.noun(), self.visible_name(relation))
            }
            Target::Column(ColumnRef { table, column }) => {
                let column = catalog.table(table)?.columns.iter().find(|it| it.id == column)?;
                format!("column {} of {}", column.name, self.describe(Target::Relation(table)))
            }
            Target::Default(column) => {
                format!("default value for {}", self.describe(Target::Column(column)))
            }
            Target::Check { table, check } => {
                let check = catalog.table(table)?.checks.iter().find(|it| it.oid == check)?;
                format!("constraint {} on {}", check.name, self.describe(Target::Relation(table)))
            }
        })
    }
}

/// The detail of a message about many objects.
pub(crate) fn listing(lines: &[String]) -> String {
    match lines.split_at(lines.len().min(LISTED_MAX)) {
        (all, []) => all.join("\n"),
        (first, rest) => format!("{}\nand {} other objects", first.join("\n"), rest.len()),
    }
}

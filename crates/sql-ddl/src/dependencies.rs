//! Finds the objects that need another. The descriptors hold these facts, so no table lists them.

use std::collections::BTreeMap;

use quorate_sql_schema::{Catalog, Column, ColumnId, ColumnRef, Relation, StoredSql, Table};
use quorate_sql_types::{Oid, Type, Typmod};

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
    /// A CHECK or a foreign key.
    Constraint {
        table: Oid,
        constraint: Oid,
    },
    Listing {
        table: Oid,
        publication: Oid,
    },
    Type(Oid),
    Extension {
        database: Oid,
        extension: Oid,
    },
}

impl Target {
    /// The relation whose lock and descriptor cover it.
    pub(crate) fn holder(self, catalog: &Catalog) -> Option<Oid> {
        Some(match self {
            Self::Schema(_) | Self::Type(_) | Self::Extension { .. } => return None,
            Self::Relation(oid) => match catalog.relation(oid)? {
                Relation::Index(table, _) => table.oid,
                _ => oid,
            },
            Self::Column(column) | Self::Default(column) => column.table,
            Self::Constraint { table, .. } | Self::Listing { table, .. } => table,
        })
    }

    /// The objects of which it is a part. It goes with them, without CASCADE.
    pub(crate) fn wholes(self, catalog: &Catalog) -> Vec<Self> {
        let of = |table: Oid, columns: &[ColumnId]| {
            let columns = columns.iter().map(|&column| Self::Column(ColumnRef { table, column }));
            columns.chain([Self::Relation(table)]).collect()
        };
        match self {
            Self::Schema(_) | Self::Type(_) | Self::Extension { .. } => Vec::new(),
            Self::Column(it) => of(it.table, &[]),
            Self::Listing { table, .. } => of(table, &[]),
            Self::Default(it) => of(it.table, &[it.column]),
            Self::Constraint { table, constraint } => {
                let Some(table) = catalog.table(table) else { return Vec::new() };
                let check =
                    table.checks.iter().find(|it| it.oid == constraint).map(|it| &it.columns);
                let key =
                    table.foreign_keys.iter().find(|it| it.oid == constraint).map(|it| &it.columns);
                of(table.oid, check.or(key).map_or(&[], Vec::as_slice))
            }
            Self::Relation(oid) => match catalog.relation(oid) {
                Some(Relation::Sequence(it)) => {
                    it.owned_by.map_or(Vec::new(), |it| of(it.table, &[it.column]))
                }
                Some(Relation::Index(table, place)) => {
                    let used = (0..table.columns.len())
                        .filter(|it| table.indexes[*place].uses(table, *it));
                    of(table.oid, &Vec::from_iter(used.map(|it| table.columns[it].id)))
                }
                _ => Vec::new(),
            },
        }
    }

    /// The objects that need it directly, oldest first.
    pub(crate) fn dependents(self, catalog: &Catalog) -> Vec<Self> {
        let mut users = match self {
            Self::Default(_) | Self::Constraint { .. } | Self::Listing { .. } => return Vec::new(),
            Self::Schema(oid) | Self::Type(oid) => {
                let database = catalog.database_with(oid);
                let is_local = |it: &&Relation| catalog.database_with(it.schema()) == database;
                Vec::from_iter(catalog.users_of(oid).filter(is_local))
            }
            Self::Extension { database, .. } => Vec::from_iter(catalog.relations(database)),
            Self::Relation(oid) | Self::Column(ColumnRef { table: oid, .. }) => {
                let holder = self.holder(catalog).unwrap_or(oid);
                Vec::from_iter(
                    catalog
                        .users_of(oid)
                        .chain(catalog.users_of(holder))
                        .chain(catalog.relation(holder)),
                )
            }
        };
        users.sort_by_key(|it| it.oid());
        users.dedup_by_key(|it| it.oid());
        let mut found =
            if let Self::Schema(oid) = self { contents(catalog, oid) } else { Vec::new() };
        let mut indexes = Vec::new();
        for user in users {
            let whole = Self::Relation(user.oid());
            match user {
                _ if self.is_in_view(user, catalog) => found.push(whole),
                Relation::Sequence(_) if whole.wholes(catalog).contains(&self) => found.push(whole),
                Relation::Table(table) => {
                    self.find_parts(table, catalog, &mut found);
                    for index in &table.indexes {
                        let part = Self::Relation(index.oid);
                        let is_needed = part.wholes(catalog).contains(&self)
                            || index.stored_sql().any(|sql| self.is_in(sql, catalog));
                        indexes.extend(is_needed.then_some(part));
                    }
                }
                _ => {}
            }
        }
        // So a message says that a foreign key depends on a table, and not on its index.
        [found, indexes].concat()
    }

    /// Adds the columns, defaults, listings and constraints of a table that need it.
    fn find_parts(self, table: &Table, catalog: &Catalog, found: &mut Vec<Self>) {
        let is_among = |table, ids: &[ColumnId]| matches!(self, Self::Column(it) if it.table == table && ids.contains(&it.column));
        for it in &table.columns {
            let column = ColumnRef { table: table.oid, column: it.id };
            let is_in_sql = it.stored_sql().is_some_and(|sql| self.is_in(sql, catalog));
            if self.is_type_of(it)
                || it
                    .generation
                    .as_ref()
                    .is_some_and(|it| is_in_sql || is_among(table.oid, &it.columns))
            {
                found.push(Self::Column(column));
            } else if is_in_sql {
                found.push(Self::Default(column));
            }
        }
        for it in &table.listings {
            let is_in_filter = |sql: &StoredSql| {
                self.is_in(sql, catalog) || sql.row.iter().any(|it| is_among(table.oid, &[it.id]))
            };
            if is_among(table.oid, &it.columns) || it.filter.as_ref().is_some_and(is_in_filter) {
                found.push(Self::Listing { table: table.oid, publication: it.publication });
            }
        }
        let checks = table
            .checks
            .iter()
            .filter(|it| is_among(table.oid, &it.columns) || self.is_in(&it.condition, catalog));
        let keys = table.foreign_keys.iter().filter(|it| {
            [it.parent, it.index].map(Self::Relation).contains(&self)
                || is_among(it.parent, &it.parent_columns)
                || is_among(table.oid, &it.columns)
        });
        let constraints = checks.map(|it| it.oid).chain(keys.map(|it| it.oid));
        found.extend(
            constraints.map(|constraint| Self::Constraint { table: table.oid, constraint }),
        );
    }

    fn is_in_view(self, view: &Relation, catalog: &Catalog) -> bool {
        view.query().is_some_and(|sql| {
            self.is_in(sql, catalog) || view.columns().iter().any(|it| self.is_type_of(it))
        })
    }

    fn is_type_of(self, column: &Column) -> bool {
        column.ty.enum_oid().map(Self::Type) == Some(self)
    }

    fn is_in(self, sql: &StoredSql, catalog: &Catalog) -> bool {
        match self {
            Self::Relation(oid) => {
                sql.bindings.iter().any(|used| used.oid == oid)
                    || matches!(catalog.relation(oid), Some(Relation::Index(table, place))
    if table.indexes[*place].constraint.is_some_and(|it| sql.keys.contains(&it)))
            }
            Self::Column(it) => sql
                .bindings
                .iter()
                .any(|used| used.oid == it.table && used.columns.contains(&it.column)),
            Self::Type(oid) => sql.needed_enums().any(|it| it == oid),
            Self::Schema(oid) => sql.needed_schemas().any(|it| it == oid),
            Self::Extension { database, extension } => extension_name(catalog, database, extension)
                .is_some_and(|it| sql.extensions.contains(it)),
            Self::Default(_) | Self::Constraint { .. } | Self::Listing { .. } => false,
        }
    }
}

fn extension_name(catalog: &Catalog, database: Oid, extension: Oid) -> Option<&String> {
    catalog.database(database)?.extensions.iter().find(|it| it.oid == extension).map(|it| &it.name)
}

/// The objects in a schema, oldest first.
fn contents(catalog: &Catalog, schema: Oid) -> Vec<Target> {
    let relations = catalog
        .relations_in(schema)
        .filter(|it| !matches!(it, Relation::Index(..) | Relation::Virtual(_)));
    let mut found = BTreeMap::from_iter(relations.map(|it| (it.oid(), Target::Relation(it.oid()))));
    found.extend(
        catalog.enums().filter(|it| it.schema == schema).map(|it| (it.oid, Target::Type(it.oid))),
    );
    for database in catalog.databases() {
        for it in database.extensions.iter().filter(|it| it.schema == schema) {
            found.insert(it.oid, Target::Extension { database: database.oid, extension: it.oid });
        }
    }
    found.into_values().collect()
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
            Target::Constraint { table, constraint } => {
                let name =
                    catalog.table(table)?.constraints().find(|it| it.oid == constraint)?.name;
                format!("constraint {name} on {}", self.describe(Target::Relation(table)))
            }
            Target::Listing { table, publication } => format!(
                "publication of {} in publication {}",
                self.describe(Target::Relation(table)),
                catalog.publication(publication)?.name
            ),
            Target::Type(oid) => format!(
                "type {}",
                catalog.format_type(&self.path(), Type::of_enum(oid), Typmod::NONE)
            ),
            Target::Extension { database, extension } => {
                format!("extension {}", extension_name(catalog, database, extension)?)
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

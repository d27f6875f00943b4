//! Finds the tables of a feed, so that a reader gets the same stream whether or not it resumes.
//!
//! A resumed feed knows only the names and a position. So:
//!
//! - The meaning of a name depends only on the catalog at that position, the role and `search_path`.
//! - A feed fails before the commit that gives one of its names to another table. So a name never means
//!   another table at a position that the feed has handed out.
//! - A name that means no table at the position is refused. The reader may have followed a table that
//!   had the name earlier, and the catalog keeps no former names.

use quorate_range_placement::Timestamp;
use quorate_sql_schema::{Catalog, Relation, SearchPath};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, split_identifiers};

use super::shape::qualified_name;
use crate::environment::Environment;

#[derive(Clone)]
pub(super) enum Tables {
    /// All lasting tables of this database, also future ones.
    All(Oid),
    Listed {
        tables: Vec<ListedTable>,
        lookup: Lookup,
    },
}

#[derive(Clone)]
pub(super) struct ListedTable {
    oid: Oid,
    /// As the reader has written it. `None` for a bare OID.
    name: Option<String>,
}

/// What decides the meaning of a name, apart from the catalog.
#[derive(Clone)]
pub(super) struct Lookup {
    database: Oid,
    user: Oid,
    /// The names in `search_path`. They can mean other schemas in each catalog.
    schemas: Vec<String>,
}

/// What a feed knows when it opens.
pub(super) struct Opening<'a> {
    pub(super) at: Timestamp,
    pub(super) at_start: &'a Catalog,
    pub(super) current: &'a Catalog,
}

impl Tables {
    pub(super) fn resolve(
        list: Option<&str>,
        environment: &Environment,
        opening: &Opening<'_>,
    ) -> Result<Self> {
        let database = environment.path.database;
        let Some(list) = list else { return Ok(Self::All(database)) };
        let schemas = environment.settings.current.search_path.clone();
        let lookup = Lookup { database, user: environment.user(), schemas };
        let mut is_quoted = false;
        let items = list.split(|character| {
            is_quoted ^= character == '"';
            character == ',' && !is_quoted
        });
        let tables = items.map(str::trim).map(|item| {
            refuse_temporary(item, environment)?;
            lookup.read_item(item, opening)
        });
        let tables = Self::Listed { tables: tables.collect::<Result<_>>()?, lookup };
        tables.check_names(opening.at, opening.at_start)?;
        Ok(tables)
    }

    pub(super) fn select(&self, catalog: &Catalog) -> Vec<Oid> {
        match self {
            Self::Listed { tables, .. } => tables.iter().map(|table| table.oid).collect(),
            Self::All(database) => tables_of(*database, catalog).collect(),
        }
    }

    /// Fails if a name means another table in the catalog of this position.
    pub(super) fn check_names(&self, at: Timestamp, catalog: &Catalog) -> Result<()> {
        let Self::Listed { tables, lookup } = self else { return Ok(()) };
        for ListedTable { oid, name } in tables {
            if let Some(name) = name
                && lookup.find_name(name, catalog).is_ok_and(|holder| holder != *oid)
            {
                let message = format!("the name {name} means another table at position {at}");
                return Err(SqlError::new(SqlState::SNAPSHOT_TOO_OLD, message).with_hint(format!(
                    "To go on with the feed's table, resume with its OID {oid} in place of the name. \
                     For the other table, discard your copy, and start again with initial => true."
                )));
            }
        }
        Ok(())
    }
}

impl Lookup {
    /// Reads `orders`, `16384`, or `16384 AS orders`.
    fn read_item(&self, item: &str, opening: &Opening<'_>) -> Result<ListedTable> {
        let (oid, name) = match item.split_once(" AS ") {
            Some((oid, name)) => (oid.trim().parse(), Some(name.trim().to_owned())),
            None => (item.parse(), None),
        };
        let Ok(oid) = oid else {
            let oid = self.find_at_start(item, opening)?;
            return Ok(ListedTable { oid, name: Some(item.to_owned()) });
        };
        name.as_deref().map(parts_of).transpose()?;
        self.find_oid(oid, opening.at_start).or_else(|_| self.find_oid(oid, opening.current))?;
        Ok(ListedTable { oid, name })
    }

    fn find_at_start(&self, name: &str, opening: &Opening<'_>) -> Result<Oid> {
        let Opening { at, at_start, current } = *opening;
        if let Ok(oid) = self.find_name(name, at_start) {
            return Ok(oid);
        }
        let oid = self.find_name(name, current)?;
        // As at position 0, or before a restore: the reader cannot have followed another table.
        if tables_of(self.database, at_start).next().is_none() {
            return Ok(oid);
        }
        let origin = match at_start.table(oid).map(|table| qualified_name(table, at_start)) {
            Some(former) => format!("was then named {}", former.as_str().unwrap_or_default()),
            None => "was created later".to_owned(),
        };
        let message = format!("the name {name} meant no table at position {at}");
        Err(SqlError::new(SqlState::SNAPSHOT_TOO_OLD, message)
            .with_detail(format!("The table that has it now has the OID {oid}, and {origin}."))
            .with_hint(
                "Pass the OID of the table that your copy has, in place of the name. \
                 Or discard your copy, and start again with initial => true.",
            ))
    }

    /// A role that is a superuser now may read what it could not see in that catalog. So a name also finds
    /// such a table, and the feed's guard checks the rights.
    fn find_name(&self, name: &str, catalog: &Catalog) -> Result<Oid> {
        let parts = parts_of(name)?;
        let find = |path: &SearchPath| self.find_oid(catalog.resolve(path, &parts)?.oid(), catalog);
        // A reader resumes in another session, so no temporary schema counts.
        let usable = catalog.search_path(self.database, self.user, "", &self.schemas);
        find(&usable).or_else(|error| find(&self.whole_path(catalog)).map_err(|_| error))
    }

    fn whole_path(&self, catalog: &Catalog) -> SearchPath {
        let schemas = self.schemas.iter().filter_map(|name| {
            let own = catalog.role(self.user).filter(|_| name == "$user");
            catalog.schema_named(self.database, own.map_or(name, |role| &role.name))
        });
        let schemas = schemas.map(|schema| schema.oid).collect();
        SearchPath { database: self.database, schemas, ..SearchPath::default() }
    }

    fn find_oid(&self, oid: Oid, catalog: &Catalog) -> Result<Oid> {
        match catalog.relation(oid).filter(|it| catalog.is_in_database(it, self.database)) {
            Some(relation) if has_feed(relation, catalog) => Ok(oid),
            Some(relation) => Err(without_feed(relation)),
            None => {
                let message = format!("relation with OID {oid} does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_TABLE, message))
            }
        }
    }
}

fn parts_of(name: &str) -> Result<Vec<String>> {
    let parts = split_identifiers(name, '.').filter(|parts| !parts.is_empty());
    parts.ok_or_else(|| SqlError::new(SqlState::INVALID_NAME, "invalid name syntax"))
}

/// In this session, the name does not mean the lasting table that it may hide.
fn refuse_temporary(name: &str, environment: &Environment) -> Result<()> {
    let catalog = &environment.catalog;
    match parts_of(name).and_then(|parts| catalog.resolve(&environment.path, &parts)) {
        Ok(relation) if catalog.is_temporary(relation.schema()) => Err(without_feed(relation)),
        _ => Ok(()),
    }
}

fn tables_of(database: Oid, catalog: &Catalog) -> impl Iterator<Item = Oid> {
    catalog.relations(database).filter(|relation| has_feed(relation, catalog)).map(Relation::oid)
}

fn has_feed(relation: &Relation, catalog: &Catalog) -> bool {
    matches!(relation, Relation::Table(table)
        if !catalog.is_temporary(table.schema) && !catalog.is_hidden(table.schema))
}

fn without_feed(relation: &Relation) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" has no feed", relation.name()))
        .with_detail("Only permanent tables and materialized views have feeds.")
}

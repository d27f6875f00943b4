//! Resolves the names in SET CONSTRAINTS.

use quorate_sql_schema::{Catalog, SearchPath, Table};
use quorate_sql_store::Timing;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

/// The deferrable constraints with this name, in the first schema that has the name at all.
///
/// # Errors
/// 42704 or 3F000 for an unknown name, and 42809 if one of its constraints cannot have this timing.
pub fn find_constraints(
    catalog: &Catalog,
    path: &SearchPath,
    name: &[String],
    timing: Timing,
) -> Result<Vec<Oid>> {
    let (schema, name) = catalog.split_name(path.database, name)?;
    let schemas = match schema {
        None => path.searched().collect(),
        Some(schema) => {
            let missing = || {
                SqlError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                )
            };
            vec![catalog.usable_schema(path, schema)?.ok_or_else(missing)?.oid]
        }
    };
    for schema in schemas {
        let found = Vec::from_iter(
            catalog.tables_with_constraint(schema, name).map(|table| deferrable(table, name)),
        );
        if timing == Timing::Deferred && found.contains(&None) {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("constraint \"{name}\" is not deferrable"),
            ));
        }
        if !found.is_empty() {
            let tables = catalog.tables_with_constraint(schema, name);
            let named = tables.zip(found).filter_map(|(table, own)| Some((table.oid, own?)));
            return Ok(named.flat_map(|(table, own)| with_copies(catalog, table, own)).collect());
        }
    }
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist")))
}

/// A constraint, and its copies in the table's partitions, which can have other names.
fn with_copies(catalog: &Catalog, table: Oid, constraint: Oid) -> Vec<Oid> {
    let tree = catalog.partition_tree(table).into_iter().filter_map(|oid| catalog.table(oid));
    let copies = tree.filter_map(|table| {
        let mut own = table.constraint_names().filter_map(|name| deferrable(table, name));
        own.find(|own| catalog.lineage(table, *own).any(|source| source == constraint))
    });
    copies.collect()
}

fn deferrable(table: &Table, name: &str) -> Option<Oid> {
    let key = table.foreign_keys.iter().find(|it| it.name == name && it.deferral.is_deferrable());
    let index = table.indexes.iter().find(|it| it.name == name && it.deferral.is_deferrable());
    let trigger = table.triggers.iter().find(|trigger| trigger.name == name);
    let of_trigger = trigger.and_then(|trigger| trigger.constraint.as_ref());
    if let Some(constraint) = of_trigger.filter(|constraint| constraint.deferral.is_deferrable()) {
        return Some(constraint.oid);
    }
    key.map(|it| it.oid).or_else(|| index?.constraint)
}

//! Defines foreign keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_constraints::can_reference;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{self, Reference};
use quorate_sql_schema::{
    Catalog, Column, ColumnId, Constraint, Enabled, ForeignKey, Index, IndexKind, KeyAction,
    OnCommit, Privileges, Relation, Table, TableLock,
};
use quorate_sql_types::{Collation, Oid, Result, SqlError, Type};

use super::constraint::deferral;
use super::index::KEY_COLUMNS_MAX;
use super::partition::derived_key::add_key_aliases;
use super::partition::lock_tree;
use super::{Contents, Editor};
use crate::parts::{Locks, Lookup};

impl Editor<'_, '_> {
    pub(super) async fn add_foreign_key(
        &mut self,
        new: &ddl::Constraint,
        reference: &Reference,
    ) -> Result<()> {
        let Constraint { oid, name, .. } =
            self.new_constraint(new.name.as_deref(), &reference.columns.join("_"), "fkey").await?;
        let child = self.save();
        let parent = open_parent(self.statement.locks(), &reference.parent).await?;
        check_lifetimes(self.statement.catalog(), &child, &parent)?;
        let columns = ids(&child, &reference.columns)?;
        let mut cleared = ids(&child, &reference.cleared)?;
        let mut seen = BTreeSet::new();
        cleared.retain(|id| seen.insert(*id));
        let mut parent_columns = ids(&parent, &reference.parent_columns)?;
        let index = referenced_index(&parent, &parent_columns)?;
        if parent_columns.is_empty() {
            parent_columns.extend(index.positions().map(|position| parent.columns[position].id));
        }
        self.statement.lookup().rights().require_columns(
            parent.oid,
            Privileges::REFERENCES,
            &parent_columns,
        )?;
        let key = ForeignKey {
            oid,
            name,
            columns,
            parent: parent.oid,
            parent_columns,
            index: index.oid,
            is_match_full: reference.is_match_full,
            on_update: action(reference.on_update),
            on_delete: action(reference.on_delete),
            cleared,
            deferral: deferral(new.deferral),
            is_valid: self.begins_valid(new),
            is_unenforced: new.is_unenforced,
            on_child: Enabled::Origin,
            on_parent: Enabled::Origin,
        };
        check_actions(&child, &key)?;
        check_types(&child, &parent, &key)?;
        check_collations(self.statement.lookup(), &child, &parent, &key)?;
        self.table.foreign_keys.push(key);
        self.save();
        if parent.is_partitioned() {
            let partitions = self.statement.catalog().children(parent.oid);
            Box::pin(add_key_aliases(&mut self.statement.writer, partitions)).await?;
            // This table can be one of them.
            self.table = self.statement.lookup().table(child.oid)?;
        }
        if new.is_valid && self.contents == Contents::Stored && !child.is_partitioned() {
            self.statement.enforcer().validate_foreign_key(child.oid, oid).await?;
        }
        Ok(())
    }

    /// Follows a change of some columns, among which the `rewritten` ones have new values.
    pub(super) async fn revalidate_foreign_keys(
        &mut self,
        changed: &[ColumnId],
        rewritten: &[ColumnId],
    ) -> Result<()> {
        let table = self.save().oid;
        let has_any = |child: &Table, key: &ForeignKey, ids: &[ColumnId]| {
            ids.iter().any(|id| {
                (child.oid == table && key.columns.contains(id))
                    || (key.parent == table && key.parent_columns.contains(id))
            })
        };
        for (child, key) in foreign_keys_around(self.statement.catalog(), table) {
            if has_any(&child, &key, changed) {
                let other = if child.oid == table { key.parent } else { child.oid };
                lock_tree(self.statement.locks(), other, TableLock::ShareRowExclusive).await?;
            }
        }
        for (child, key) in foreign_keys_around(self.statement.catalog(), table) {
            let parent = self.statement.lookup().table(key.parent)?;
            check_types(&child, &parent, &key)?;
            check_collations(self.statement.lookup(), &child, &parent, &key)?;
            if key.is_valid && has_any(&child, &key, rewritten) {
                self.statement.enforcer().validate_foreign_key(child.oid, key.oid).await?;
            }
        }
        Ok(())
    }
}

/// The lock excludes the writers that do not know the new key.
async fn open_parent(locks: &mut Locks<'_>, name: &QualifiedName) -> Result<Arc<Table>> {
    let mut locked = None;
    loop {
        let Some(Relation::Table(parent)) =
            Some(locks.lookup().find(name)?).filter(|relation| relation.query().is_none())
        else {
            return Err(error!(
                WRONG_OBJECT_TYPE,
                "referenced relation \"{}\" is not a table", name.name
            ));
        };
        locks.lookup().rights().require_columns(parent.oid, Privileges::REFERENCES, &[])?;
        if locked.replace(parent.oid) == Some(parent.oid) {
            return Ok(parent);
        }
        lock_tree(locks, parent.oid, TableLock::ShareRowExclusive).await?;
    }
}

/// Both sides and the referenced index must agree on which strings are equal.
fn check_collations(
    lookup: Lookup<'_>,
    child: &Table,
    parent: &Table,
    key: &ForeignKey,
) -> Result<()> {
    for (from, to) in key.columns.iter().zip(&key.parent_columns) {
        let [from, to] =
            [(child, from), (parent, to)].map(|(table, id)| &table.columns[table.position_of(*id)]);
        let equality = |column: &Column| {
            lookup.order_of(Type::TEXT, column.collation).map(Collation::for_equality)
        };
        if equality(from)? != equality(to)? {
            let detail = format!(
                "Column \"{}\" and the referenced column \"{}\" need the same collation, since one \
                 of their collations is nondeterministic.",
                from.name, to.name
            );
            return Err(error!(
                COLLATION_MISMATCH,
                "foreign key constraint \"{}\" cannot be implemented", key.name
            )
            .with_detail(detail));
        }
    }
    let referenced = parent.indexes.iter().filter(|index| index.oid == key.index);
    for part in referenced.flat_map(|index| &index.columns) {
        let Some(column) = part.position().map(|position| &parent.columns[position]) else {
            continue;
        };
        let own = lookup.order_of(column.ty, column.collation)?;
        if part.key_collation.for_equality() != own.for_equality() {
            return Err(SqlError::unsupported(format_args!(
                "a foreign key to an index that compares \"{}\" otherwise than its column",
                column.name
            ))
            .with_hint("Add a UNIQUE constraint on the referenced columns."));
        }
    }
    Ok(())
}

/// The foreign keys from and to a table, each with its child.
pub(crate) fn foreign_keys_around(catalog: &Catalog, table: Oid) -> Vec<(Arc<Table>, ForeignKey)> {
    let own = catalog
        .table(table)
        .into_iter()
        .flat_map(|child| child.foreign_keys.iter().map(move |key| (child, key)));
    let others = catalog.references_to(table).filter(|(child, _)| child.oid != table);
    own.chain(others).map(|(child, key)| (child.clone(), key.clone())).collect()
}

/// The rows of a parent must last as long as those of its child.
pub(crate) fn check_lifetimes(catalog: &Catalog, child: &Table, parent: &Table) -> Result<()> {
    let problem = match [child, parent].map(|table| catalog.is_temporary(table.schema)) {
        [true, true]
            if parent.on_commit == OnCommit::DeleteRows && child.on_commit != parent.on_commit =>
        {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "ON COMMIT would delete rows that a foreign key references"
            ));
        }
        [true, true] => return Ok(()),
        [false, false] if child.is_unlogged || !parent.is_unlogged => return Ok(()),
        [true, false] => "a temporary table can point only to temporary",
        _ if child.is_unlogged => "an unlogged table cannot point to temporary",
        _ => "a permanent table cannot point to unlogged or temporary",
    };
    Err(error!(INVALID_TABLE_DEFINITION, "a foreign key of {problem} tables"))
}

fn action(written: ddl::KeyAction) -> KeyAction {
    match written {
        ddl::KeyAction::NoAction => KeyAction::NoAction,
        ddl::KeyAction::Restrict => KeyAction::Restrict,
        ddl::KeyAction::Cascade => KeyAction::Cascade,
        ddl::KeyAction::SetNull => KeyAction::SetNull,
        ddl::KeyAction::SetDefault => KeyAction::SetDefault,
    }
}

fn ids(table: &Table, names: &[String]) -> Result<Vec<ColumnId>> {
    if names.len() > KEY_COLUMNS_MAX {
        return Err(error!(
            TOO_MANY_COLUMNS,
            "cannot have more than {KEY_COLUMNS_MAX} keys in a foreign key"
        ));
    }
    let id = |name: &String| match table.position(name) {
        Some(position) => Ok(table.columns[position].id),
        None => Err(error!(
            UNDEFINED_COLUMN,
            "column \"{name}\" referenced in foreign key constraint does not exist"
        )),
    };
    names.iter().map(id).collect()
}

/// Without columns, the primary key.
fn referenced_index<'a>(parent: &'a Table, columns: &[ColumnId]) -> Result<&'a Index> {
    if (1..columns.len()).any(|place| columns[..place].contains(&columns[place])) {
        return Err(error!(
            INVALID_FOREIGN_KEY,
            "a foreign key cannot reference the same column twice"
        ));
    }
    let matches = |index: &&Index| match columns {
        [] => index.kind == IndexKind::Primary,
        _ => {
            (index.is_key() || index.deferral.is_deferrable() && !index.is_exclusion())
                && index.columns.len() == columns.len()
                && columns.iter().all(|id| index.has_key_column(parent.position_of(*id)))
        }
    };
    let table = format!("for referenced table \"{}\"", parent.name);
    let kind = if columns.is_empty() { "primary key" } else { "unique constraint" };
    // With such an option, an index may not agree with its columns on which strings are equal.
    let has_options = |index: &Index| {
        let mut keys = index.columns.iter();
        keys.any(|key| key.collation.is_some() || key.compared_type(parent) != key.ty(parent))
    };
    let rank = |index: &&Index| (!index.is_key(), has_options(index), index.oid);
    match parent
        .indexes
        .iter()
        .filter(matches)
        .filter(|index| parent.is_complete(index))
        .min_by_key(rank)
    {
        Some(index) if index.is_key() => Ok(index),
        Some(_) => {
            Err(error!(OBJECT_NOT_IN_PREREQUISITE_STATE, "cannot use a deferrable {kind} {table}"))
        }
        None if columns.is_empty() => Err(error!(UNDEFINED_OBJECT, "there is no {kind} {table}")),
        None => Err(error!(INVALID_FOREIGN_KEY, "there is no {kind} matching given keys {table}")),
    }
}

fn check_actions(child: &Table, key: &ForeignKey) -> Result<()> {
    let column = |id: &ColumnId| &child.columns[child.position_of(*id)];
    if let Some(name) =
        key.cleared.iter().find(|id| !key.columns.contains(id)).map(|id| &column(id).name)
    {
        return Err(error!(
            INVALID_COLUMN_REFERENCE,
            "ON DELETE SET names column \"{name}\", which is not in the foreign key"
        ));
    }
    for generation in key.columns.iter().flat_map(|id| &column(id).generation) {
        let event = match (key.on_update, key.on_delete) {
            (KeyAction::Cascade | KeyAction::SetNull | KeyAction::SetDefault, _) => "UPDATE",
            (_, KeyAction::SetNull | KeyAction::SetDefault) => "DELETE",
            _ if generation.is_virtual => {
                return Err(SqlError::unsupported("a foreign key on a virtual generated column"));
            }
            _ => continue,
        };
        return Err(error!(
            SYNTAX_ERROR,
            "this ON {event} action would have to write a generated column"
        ));
    }
    Ok(())
}

fn check_types(child: &Table, parent: &Table, key: &ForeignKey) -> Result<()> {
    if key.columns.len() != key.parent_columns.len() {
        return Err(error!(
            INVALID_FOREIGN_KEY,
            "the foreign key and the key that it references have different numbers of columns"
        ));
    }
    for (from, to) in key.columns.iter().zip(&key.parent_columns) {
        let from = &child.columns[child.position_of(*from)];
        let to = &parent.columns[parent.position_of(*to)];
        if !can_reference(from.ty, to.ty) {
            let detail = format!(
                "Column \"{}\" cannot be compared with the referenced column \"{}\": their types \
                 are {} and {}.",
                from.name, to.name, from.ty, to.ty
            );
            return Err(error!(
                DATATYPE_MISMATCH,
                "foreign key constraint \"{}\" cannot be implemented", key.name
            )
            .with_detail(detail));
        }
    }
    Ok(())
}

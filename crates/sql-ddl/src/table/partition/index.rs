//! The indexes of partitioned tables. Each has no entries, and an equal index in every partition.

use std::collections::BTreeSet;

use quorate_sql_bind::Purpose;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{Reach, Tuning, Uniqueness};
use quorate_sql_schema::{
    Index, IndexColumn, IndexKind, Part, Privileges, Relation, Table, TableLock, ValidFrom, Wait,
};
use quorate_sql_types::{Oid, Result};

use super::inherit::{Occasion, inherit_parts};
use super::translate::Translation;
use super::{check_partitioned, lock_partitions, open_partitions, part_and_copies, with_ancestors};
use crate::maintenance::indexes_of;
use crate::parts::{Inputs, Locks, Notices, Statement, Writer};
use crate::table::Editor;
use crate::tuning::tune;

/// Follows CREATE INDEX.
pub(in crate::table) async fn copy_index_to_partitions(
    statement: &mut Statement<'_>,
    table: Oid,
    index: Oid,
    reach: Reach,
) -> Result<()> {
    check_partitioned(&*statement.lookup().shared_table(table)?)?;
    if reach == Reach::Partitions {
        let partitions = open_partitions(statement, table, TableLock::Share).await?;
        inherit_parts(statement, &partitions, [index].into(), Occasion::Addition).await?;
    }
    update_new_index_completeness(&mut statement.writer, table, index)
}

/// It is incomplete after ONLY, or if it has adopted an incomplete index.
pub(super) fn update_new_index_completeness(
    writer: &mut Writer<'_>,
    table: Oid,
    index: Oid,
) -> Result<()> {
    part_and_copies(writer.catalog(), table, index)
        .iter()
        .rev()
        .try_for_each(|heir| update_index_completeness(writer, heir.table, heir.part))
}

/// Notes whether each direct partition has a complete index for this one.
fn update_index_completeness(writer: &mut Writer<'_>, table: Oid, index: Oid) -> Result<()> {
    let catalog = writer.catalog();
    let has_index = |child: &Oid| {
        let heir = catalog.table(*child).and_then(|child| catalog.relation(child.heir_of(index)?));
        let Some(Relation::Index(child, place)) = heir else { return false };
        child.is_complete(&child.indexes[*place])
    };
    let is_incomplete = !catalog.children(table).iter().all(has_index);
    let mut table = writer.lookup().table(table)?;
    if let Some(key) = &mut table.partition_key
        && key.incomplete_indexes.contains(&index) != is_incomplete
    {
        key.incomplete_indexes.retain(|other| *other != index);
        key.incomplete_indexes.extend(is_incomplete.then_some(index));
        writer.save_table(table);
    }
    Ok(())
}

/// ALTER INDEX ... ATTACH PARTITION.
pub(super) async fn attach_index(
    statement: &mut Statement<'_>,
    parent: &Table,
    from: &Index,
    name: &QualifiedName,
) -> Result<()> {
    let Relation::Index(table, place) =
        statement.locks().open(name, TableLock::AccessExclusive, Wait::Block).await?
    else {
        return Err(error!(INVALID_OBJECT_DEFINITION, "\"{}\" is not an index", name.name));
    };
    let own = &table.indexes[place];
    let message =
        format!("cannot attach index \"{}\" as a partition of index \"{}\"", own.name, from.name);
    let obstacle = match table.heir_of(from.oid) {
        Some(heir) if heir == own.oid => None,
        Some(_) => {
            Some(format!("Partition \"{}\" already has an index in that place.", table.name))
        }
        None if table.inheritance_of(own.oid).is_some() => {
            Some(format!("Index \"{}\" has another parent.", own.name))
        }
        None if table.parent() != Some(parent.oid) => Some(format!(
            "The table of index \"{}\" is not a partition of \"{}\".",
            own.name, parent.name
        )),
        None => {
            let mut editor = Editor::new(statement, table.oid)?;
            if !editor.implements(own, &Translation { parent, partition: &table }.index(from)?)? {
                return Err(error!(INVALID_OBJECT_DEFINITION, "{message}")
                    .with_detail("The two indexes are defined differently."));
            }
            editor.mark_inherited(Part::Index(own.oid), from.oid);
            editor.save();
            None
        }
    };
    if let Some(detail) = obstacle {
        return Err(error!(OBJECT_NOT_IN_PREREQUISITE_STATE, "{message}").with_detail(detail));
    }
    let indexes = Vec::from_iter(statement.catalog().lineage(parent, from.oid));
    let mut upwards = with_ancestors(statement.catalog(), parent.oid).into_iter().zip(indexes);
    upwards.try_for_each(|(table, index)| {
        update_index_completeness(&mut statement.writer, table, index)
    })
}

/// CLUSTER marks the index in each leaf that the user may maintain.
pub(crate) async fn cluster_leaves(
    writer: &mut Writer<'_>,
    notices: &mut Notices<'_>,
    inputs: &Inputs<'_>,
    root: &Table,
    name: &str,
) -> Result<()> {
    if inputs.is_in_block {
        return Err(error!(
            ACTIVE_SQL_TRANSACTION,
            "CLUSTER cannot run inside a transaction block"
        ));
    }
    let Some(index) =
        root.indexes.iter().find(|index| index.name == name && root.is_complete(index))
    else {
        return Err(error!(FEATURE_NOT_SUPPORTED, "cannot cluster on invalid index \"{name}\""));
    };
    lock_partitions(&mut writer.locks, root.oid, TableLock::ShareUpdateExclusive, Wait::Block)
        .await?;
    for heir in part_and_copies(writer.catalog(), root.oid, index.oid) {
        if let Some(Relation::Index(leaf, place)) = writer.catalog().relation(heir.part).cloned()
            && !leaf.is_partitioned()
            && writer.lookup().rights().on(leaf.oid).contains(Privileges::MAINTAIN)
        {
            let mark = Tuning::ClusterOn(Some(leaf.indexes[place].name.clone()));
            tune(writer, notices, Relation::Table(leaf), &mark)?;
        }
    }
    Ok(())
}

/// For REINDEX of a partitioned table or index. Locks the partitions, and returns their indexes.
pub(crate) async fn indexes_below(
    locks: &mut Locks<'_>,
    inputs: &Inputs<'_>,
    relation: &Relation,
    mode: TableLock,
) -> Result<Vec<Oid>> {
    if inputs.is_in_block {
        let kind = relation.noun().to_uppercase();
        return Err(error!(
            ACTIVE_SQL_TRANSACTION,
            "REINDEX {kind} cannot run inside a transaction block"
        ));
    }
    let table = relation.address().object;
    let partitions = lock_partitions(locks, table, mode, Wait::Block).await?;
    Ok(match relation {
        Relation::Index(..) => part_and_copies(locks.catalog(), table, relation.oid())[1..]
            .iter()
            .map(|heir| heir.part)
            .collect(),
        _ => partitions
            .into_iter()
            .flat_map(|partition| indexes_of(locks.catalog(), partition))
            .collect(),
    })
}

impl Editor<'_, '_> {
    /// Adopts or builds an index for each wanted one of the parent. Its own partitions then want
    /// the indexes that it has built.
    pub(super) async fn inherit_indexes(
        &mut self,
        parent: &Table,
        wanted: &mut BTreeSet<Oid>,
        occasion: Occasion,
    ) -> Result<()> {
        for from in &parent.indexes {
            if !wanted.contains(&from.oid) || !from.is_ready() {
                continue;
            }
            let copy = Translation { parent, partition: &self.table }.index(from)?;
            let own = match self.adoptable_index(&copy, occasion)? {
                Some(own) => own,
                None => {
                    let built = self.build_copy(copy).await?;
                    wanted.insert(built);
                    built
                }
            };
            self.mark_inherited(Part::Index(own), from.oid);
        }
        Ok(())
    }

    fn adoptable_index(&self, wanted: &Index, occasion: Occasion) -> Result<Option<Oid>> {
        for own in &self.table.indexes {
            // An index that was complete must stay so, because foreign keys rely on it.
            if self.table.inheritance_of(own.oid).is_none()
                && (occasion == Occasion::Addition || self.table.is_complete(own))
                && self.implements(own, wanted)?
            {
                return Ok(Some(own.oid));
            }
        }
        Ok(None)
    }

    async fn build_copy(&mut self, mut copy: Index) -> Result<Oid> {
        if copy.kind == IndexKind::Primary {
            self.check_room_for(Uniqueness::Primary)?;
        }
        let label = if copy.constraint.is_some() { "key" } else { "idx" };
        copy.valid_from = ValidFrom::Always;
        let mut copy @ Index { oid, .. } = self.name_index(None, copy, label).await?;
        if let Some(constraint) = &mut copy.constraint {
            *constraint = self.statement.writer.new_oid().await?;
        }
        self.install_key(copy).await.map(|()| oid)
    }

    /// A plan for the parent scans this index in place of the wanted one, so even the order counts.
    fn implements(&self, own: &Index, wanted: &Index) -> Result<bool> {
        let enforces_same = match wanted.constraint {
            Some(_) => own.constraint.is_some() && own.kind == wanted.kind,
            None => {
                own.kind == wanted.kind
                    || [own.kind, wanted.kind] == [IndexKind::Primary, IndexKind::Unique]
            }
        };
        let is_same_part = |(left, right): (&IndexColumn, &IndexColumn)| {
            left.position() == right.position()
                && left.order == right.order
                && left.class == right.class
                && left.class_oid == right.class_oid
                && left.collation == right.collation
                && left.exclusion == right.exclusion
        };
        let texts = |index: &Index| -> Result<Vec<_>> {
            index.stored_sql().map(|sql| self.normal_form(sql, Purpose::IndexKey)).collect()
        };
        Ok(enforces_same
            && own.is_ready()
            && own.deferral.is_deferrable() == wanted.deferral.is_deferrable()
            && own.method == wanted.method
            && own.included == wanted.included
            && own.columns.len() == wanted.columns.len()
            && own.columns.iter().zip(&wanted.columns).all(is_same_part)
            && texts(own)? == texts(wanted)?)
    }
}

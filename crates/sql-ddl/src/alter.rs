//! ALTER TABLE, ALTER INDEX, ALTER VIEW and ALTER SEQUENCE.

use std::sync::Arc;

use quorate_sql_parser::ddl::{
    Action, AlterRelation, ObjectKind, Parameter, Persistence, RoleName, Rule,
};
use quorate_sql_schema::{Object, Pending, Relation, Sequence, Table, TableLock, Wait};
use quorate_sql_store::ClusterSetting;
use quorate_sql_types::Result;

use crate::Context;
use crate::context::{vanished, wrong_kind};
use crate::parameters::{Holder, changed_options};
use crate::table::Editor;

/// As in PostgreSQL, the order of the text counts only within each of these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drops,
    Types,
    Columns,
    Constraints,
    ForeignKeys,
    Rest,
    Names,
}

fn pass(action: &Action) -> Pass {
    match action {
        Action::DropColumn(_)
        | Action::DropConstraint(_)
        | Action::DropNotNull(_)
        | Action::DropIdentity(_)
        | Action::DropExpression(_)
        | Action::SetSource(_, None) => Pass::Drops,
        Action::SetType(_) => Pass::Types,
        Action::AddColumn(_) | Action::SetExpression(..) => Pass::Columns,
        Action::AddConstraint(it) if matches!(it.rule, Rule::Reference(_)) => Pass::ForeignKeys,
        Action::AddConstraint(_) => Pass::Constraints,
        Action::Rename(_)
        | Action::RenameColumn(_)
        | Action::RenameConstraint(_)
        | Action::SetSchema(_) => Pass::Names,
        _ => Pass::Rest,
    }
}

/// Each of these modes excludes every other change of the descriptor.
pub(crate) fn lock_mode(relation: &Relation, action: &Action) -> TableLock {
    match (relation, action) {
        (Relation::Index(..), _)
        | (
            Relation::Table(_),
            Action::Validate(_)
            | Action::Partition(..)
            | Action::SetStatistics(..)
            | Action::SetParameters(_)
            | Action::ResetParameters(_),
        ) => TableLock::ShareUpdateExclusive,
        (_, Action::Tune(tuning)) => crate::tuning::lock_mode(tuning),
        (_, Action::SetOptions(_) | Action::SwitchTriggers(..)) => TableLock::ShareRowExclusive,
        _ if pass(action) == Pass::ForeignKeys => TableLock::ShareRowExclusive,
        _ => TableLock::AccessExclusive,
    }
}

impl Context<'_> {
    pub(crate) async fn alter_relation(&mut self, alter: &AlterRelation) -> Result<()> {
        if let [Action::Partition(..)] = alter.actions[..] {
            self.lock_above(&alter.name, TableLock::ShareUpdateExclusive).await?;
        }
        let oid = match self.open_to_alter(alter).await {
            Err(error) if alter.if_exists => return self.skip(error),
            result => result?.oid(),
        };
        let mut actions = Vec::from_iter(&alter.actions);
        actions.sort_by_key(|action| pass(action));
        if pass(actions[0]) != Pass::Names {
            self.check_no_events(oid, "ALTER TABLE").await?;
        }
        self.open_for_actions(oid, &actions, alter.reach).await?;
        let original = Arc::clone(self.catalog());
        // Changes of types go together, since each USING reads the old row.
        let are_types = |one: &&Action, next: &&Action| [pass(one), pass(next)] == [Pass::Types; 2];
        for group in Vec::from_iter(actions.chunk_by(are_types)) {
            let relation = self.catalog().relation(oid).cloned().ok_or_else(|| vanished(oid))?;
            if let Relation::Table(table) = &relation {
                self.check_underived(table, group[0])?;
            }
            match relation {
                Relation::Table(table) if table.is_in_tree() => {
                    Box::pin(self.alter_in_tree(table, &original, group, alter.reach)).await?;
                }
                other => Box::pin(self.apply(other, original.table(oid), group)).await?,
            }
        }
        Ok(())
    }

    async fn open_to_alter(&mut self, alter: &AlterRelation) -> Result<Relation> {
        let needed = |relation: &Relation| {
            alter
                .actions
                .iter()
                .map(|it| lock_mode(relation, it))
                .fold(TableLock::AccessShare, Ord::max)
        };
        loop {
            let mode = needed(&self.find(&alter.name)?);
            let relation = self.open(&alter.name, mode, Wait::Block).await?;
            let takes_any_kind = matches!(
                (alter.kind, &alter.actions[..]),
                (ObjectKind::Table, _) | (ObjectKind::Index, [Action::Rename(_)])
            );
            let is_lenient = takes_any_kind && !matches!(relation, Relation::Composite(_));
            if !is_lenient && alter.kind.noun() != relation.noun() {
                return Err(wrong_kind(&relation, alter.kind.noun()));
            }
            // Another kind of relation may have taken the name during the wait.
            if needed(&relation) == mode {
                return self
                    .transaction
                    .remove_unfinished_indexes(relation.oid())
                    .await
                    .map(|()| relation);
            }
        }
    }

    /// `original` is the table as it was before the statement.
    pub(crate) async fn apply(
        &mut self,
        relation: Relation,
        original: Option<&Arc<Table>>,
        group: &[&Action],
    ) -> Result<()> {
        match (relation, group[0]) {
            (relation, Action::Partition(name, change)) => {
                Box::pin(self.change_partitions(relation, name, change)).await
            }
            (relation, Action::SetOwner(owner)) => self.give_relation(relation, owner).await,
            (relation, Action::Rename(name)) => self.rename_relation(relation, name).await,
            (relation, Action::RenameColumn(names)) => self.rename_column(relation, names),
            (relation, Action::SetSchema(schema)) => self.move_relation(relation, schema).await,
            (relation, Action::SetParameters(new)) => self.change_parameters(relation, &[], new),
            (relation, Action::ResetParameters(names)) => {
                self.change_parameters(relation, names, &[])
            }
            (relation, Action::SetPersistence(new)) => {
                self.change_persistence(relation, *new).await
            }
            (Relation::Sequence(it), Action::SetOptions(options)) => {
                self.alter_sequence(&it, options).await
            }
            (Relation::Table(table), Action::SetStatistics(column, target)) => {
                self.set_statistics_target(table, column, *target).await
            }
            (Relation::Index(table, place), Action::SetStatistics(column, target)) => {
                self.tune_key(table, place, column, *target).await
            }
            (relation, Action::Tune(tuning)) => self.tune(relation, tuning).await,
            (relation, Action::SwitchTriggers(switch, choice)) if relation.noun() == "table" => {
                self.switch_triggers(relation, *switch, choice).await
            }
            (Relation::Table(table), _) if table.materialized.is_none() => {
                let mut editor = self.edit(table.oid)?;
                editor.apply(original.unwrap_or(&table), group).await?;
                editor.save();
                Ok(())
            }
            (Relation::View(view), Action::SetSource(column, source)) => {
                self.set_view_default(view, column, source.as_ref()).await
            }
            (other, _) => Err(wrong_kind(&other, "table")),
        }
    }

    fn change_parameters(
        &mut self,
        mut relation: Relation,
        removed: &[String],
        new: &[Parameter],
    ) -> Result<()> {
        let (holder, options) = match &mut relation {
            Relation::Table(table) => (Holder::Table, &mut Arc::make_mut(table).options),
            Relation::View(view) => (Holder::View, &mut Arc::make_mut(view).options),
            Relation::Index(table, _) if table.is_partitioned() => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    "cannot change the parameters of a partitioned index"
                ));
            }
            Relation::Index(table, place) => {
                let index = &mut Arc::make_mut(table).indexes[*place];
                (Holder::Index(index.declared_method()), &mut index.options)
            }
            other => return Err(wrong_kind(other, "table, view or index")),
        };
        *options = changed_options(holder, options, removed, new)?;
        let mut changed = removed.iter().chain(new.iter().map(|it| &it.name));
        if let Relation::Table(table) = &relation
            && changed.any(|name| ClusterSetting::of_option(name).is_some())
        {
            self.check_table_rule(table)?;
        }
        self.put_relation(relation);
        Ok(())
    }

    async fn change_persistence(&mut self, mut relation: Relation, new: Persistence) -> Result<()> {
        let (oid, is_unlogged) = (relation.oid(), new == Persistence::Unlogged);
        if self.catalog().is_temporary(relation.schema()) {
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "cannot change logged status of temporary {} \"{}\"",
                relation.noun(),
                relation.name()
            ));
        }
        match &mut relation {
            Relation::Table(table) if is_unlogged && !table.listings.is_empty() => {
                return Err(error!(
                    OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "cannot change table \"{}\" to unlogged because it is part of a publication",
                    table.name
                ));
            }
            Relation::Table(table) if table.materialized.is_none() => {
                Arc::make_mut(table).is_unlogged = is_unlogged;
            }
            Relation::Sequence(sequence) => Arc::make_mut(sequence).is_unlogged = is_unlogged,
            other => return Err(wrong_kind(other, "table")),
        }
        self.put_relation(relation);
        for sequence in self.seize_sequences_of(oid).await? {
            self.transaction.put(Object::Sequence(Sequence { is_unlogged, ..sequence }.into()));
        }
        self.foreign_keys_around(oid)
            .iter()
            .try_for_each(|(child, key)| self.check_lifetimes(child, &self.table(key.parent)?))
    }

    async fn give_relation(&mut self, relation: Relation, owner: &RoleName) -> Result<()> {
        let is_part = match &relation {
            Relation::Sequence(sequence) => sequence.owned_by.is_some(),
            other => matches!(other, Relation::Index(..)),
        };
        if is_part {
            let (noun, name) = (relation.noun(), relation.name());
            return match self.new_owner(owner).await?.oid == relation.owner() {
                true => Ok(()),
                false => {
                    Err(error!(FEATURE_NOT_SUPPORTED, "cannot change owner of {noun} \"{name}\"")
                        .with_hint("Change the owner of its table instead."))
                }
            };
        }
        self.edit_header(relation.oid()).give_to(owner).await?;
        let owner = self.header(relation.oid())?.owner;
        for sequence in self.seize_sequences_of(relation.oid()).await? {
            self.edit_header(sequence.oid).set_owner(owner)?;
        }
        Ok(())
    }
}

impl Editor<'_, '_> {
    /// Takes one action, or all changes of types.
    fn apply<'a>(
        &'a mut self,
        original: &'a Arc<Table>,
        group: &'a [&'a Action],
    ) -> Pending<'a, ()> {
        let done = |result| -> Pending<'a, ()> { Box::pin(std::future::ready(result)) };
        match group[0] {
            Action::AddColumn(add) => Box::pin(self.add_column(add)),
            Action::AddConstraint(it) => Box::pin(self.add_constraints(std::slice::from_ref(it))),
            Action::DropColumn(part) => Box::pin(self.drop_column(part)),
            Action::DropConstraint(part) => Box::pin(self.drop_constraint(part)),
            Action::DropNotNull(column) => done(self.drop_not_null(column)),
            Action::SetSource(column, source) => {
                Box::pin(self.change_source(column, source.as_ref()))
            }
            Action::RenameConstraint(names) => Box::pin(self.rename_constraint(names)),
            Action::SetIdentity(change) => Box::pin(self.change_identity(change)),
            Action::DropIdentity(part) => Box::pin(self.drop_identity(part)),
            Action::SetExpression(column, new) => Box::pin(self.change_expression(column, new)),
            Action::DropExpression(part) => done(self.drop_expression(part)),
            Action::AlterConstraint(name, change) => Box::pin(self.alter_constraint(name, *change)),
            Action::Validate(name) => Box::pin(self.validate_constraint(name)),
            Action::SwitchRowSecurity(switch) => Box::pin(self.switch_row_security(*switch)),
            Action::SetReplicaIdentity(identity) => done(self.set_replica_identity(identity)),
            Action::SetType(_) => {
                let changes = group
                    .iter()
                    .filter_map(|it| if let Action::SetType(it) = it { Some(&**it) } else { None });
                Box::pin(self.change_types(original, changes.collect()))
            }
            other => unreachable!("{other:?} is not only for tables"),
        }
    }
}

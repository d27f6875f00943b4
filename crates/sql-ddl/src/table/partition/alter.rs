//! Carries the actions of ALTER TABLE from a partitioned table to its partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_parser::ddl::{
    self, Action, Behavior, ColumnClause, DropPart, Reach, Renaming, Tuning,
};
use quorate_sql_schema::{Catalog, Part, Relation, Table};
use quorate_sql_types::{Oid, Result};

use super::inherit::Occasion;
use super::refusals::{constraint_named, identity_change, shares_name};
use super::{Heir, check_partitioned, forget_part};
use crate::Context;
use crate::alter::lock_mode;
use crate::table::{Editor, position_of};

/// What an action means for the partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    None,
    /// They take the same action.
    Repeated,
    /// They take it for their copies of the constraint, which can have other names.
    OnCopies,
    /// They get the new columns and constraints.
    Added,
    /// They lose the dropped constraints. Columns and indexes go through their dependencies.
    Dropped,
    Identity,
    Triggers,
}

fn effect(table: &Table, action: &Action, reach: Reach) -> Effect {
    let is_generated =
        |name: &str| table.position(name).is_some_and(|at| table.columns[at].generation.is_some());
    match action {
        Action::AddColumn(_) | Action::AddConstraint(_) => Effect::Added,
        Action::DropColumn(_) | Action::DropConstraint(_) | Action::DropNotNull(_) => {
            Effect::Dropped
        }
        Action::Validate(_) | Action::AlterConstraint(..) => Effect::OnCopies,
        _ if reach == Reach::Only => Effect::None,
        _ if identity_change(action).is_some() => Effect::Identity,
        Action::RenameConstraint(names) if shares_name(table, &names.old) => Effect::OnCopies,
        Action::DropExpression(part) if is_generated(&part.name) => Effect::Repeated,
        Action::Tune(Tuning::Column(_, ColumnClause::Storage(_)))
        | Action::SetSource(..)
        | Action::SetStatistics(..)
        | Action::RenameColumn(_)
        | Action::SetType(_)
        | Action::SetExpression(..) => Effect::Repeated,
        Action::SwitchTriggers(..) => Effect::Triggers,
        _ => Effect::None,
    }
}

/// The owner of the parent may build indexes and foreign keys on the partitions of other roles.
fn needs_owner(action: &Action) -> bool {
    match action {
        Action::AddConstraint(new) => {
            matches!(new.rule, ddl::Rule::Check(_) | ddl::Rule::NotNull(_))
        }
        other => !matches!(
            other,
            Action::SwitchTriggers(..) | Action::Validate(_) | Action::AlterConstraint(..)
        ),
    }
}

impl Context<'_> {
    /// Takes one action, or all changes of types, on a table that has a parent or a partition key.
    /// `original` is the catalog as it was before the statement.
    pub(crate) async fn alter_in_tree(
        &mut self,
        old: Arc<Table>,
        original: &Catalog,
        group: &[&Action],
        reach: Reach,
    ) -> Result<()> {
        group.iter().try_for_each(|action| self.check_action(&old, action, reach))?;
        let (action, effect) = (group[0], effect(&old, group[0], reach));
        Box::pin(self.apply(Relation::Table(old.clone()), original.table(old.oid), group)).await?;
        let new = self.shared_table(old.oid)?;
        check_partitioned(&new)?;
        let partitions = self.catalog().partition_tree(old.oid).split_off(1);
        match (effect, action) {
            (Effect::Repeated, _) => {
                for &oid in &partitions {
                    let partition = Relation::Table(self.shared_table(oid)?);
                    Box::pin(self.apply(partition, original.table(oid), group)).await?;
                }
            }
            (Effect::OnCopies, _) => self.alter_copies(&old, action).await?,
            (Effect::Added, _) => {
                self.validate_present_not_nulls(&partitions, action).await?;
                self.spread_additions(&old, &new, &partitions, reach).await?;
            }
            (Effect::Dropped, _) => {
                for &oid in &partitions {
                    self.edit(oid)?.drop_orphans(reach).await?;
                }
            }
            (Effect::Identity, _) => self.share_identities(&partitions)?,
            (Effect::Triggers, Action::SwitchTriggers(_, choice)) => {
                self.switch_copies(&new, choice)?;
            }
            _ => {}
        }
        if let Action::SetExpression(..) = action {
            for &oid in partitions.iter().chain([&old.oid]) {
                self.edit(oid)?.check_virtual_columns()?;
            }
        }
        self.revalidate_tree(&old, &new, group).await
    }

    /// Locks the partitions that these actions reach.
    pub(crate) async fn open_for_actions(
        &mut self,
        oid: Oid,
        actions: &[&Action],
        reach: Reach,
    ) -> Result<()> {
        let Some(table) = self.catalog().table(oid).filter(|table| table.is_partitioned()).cloned()
        else {
            return Ok(());
        };
        let mut reaching = actions.to_vec();
        reaching.retain(|action| effect(&table, action, reach) != Effect::None);
        let relation = Relation::Table(table);
        let Some(mode) = reaching.iter().map(|action| lock_mode(&relation, action)).max() else {
            return Ok(());
        };
        for oid in self.open_partitions(oid, mode).await? {
            let partition = self.shared_table(oid)?;
            if reaching.iter().any(|action| needs_owner(action)) {
                self.check_owner(partition.owner, "table", &partition.name)?;
            }
        }
        Ok(())
    }

    async fn alter_copies(&mut self, table: &Table, action: &Action) -> Result<()> {
        let mut action = action.clone();
        let found = named_constraint(&mut action).and_then(|name| constraint_named(table, name));
        let Some(constraint) = found.map(|constraint| constraint.oid) else { return Ok(()) };
        for heir in self.heirs(table.oid, constraint).split_off(1) {
            if let Some(name) = named_constraint(&mut action) {
                *name = self.name_of_constraint(heir)?;
            }
            let partition = Relation::Table(self.shared_table(heir.table)?);
            Box::pin(self.apply(partition, None, &[&action])).await?;
        }
        Ok(())
    }

    /// SET NOT NULL validates the constraints that the column has already, inherited or not.
    async fn validate_present_not_nulls(
        &mut self,
        partitions: &[Oid],
        action: &Action,
    ) -> Result<()> {
        let Action::AddConstraint(ddl::Constraint {
            rule: ddl::Rule::NotNull(column),
            validates_present: true,
            ..
        }) = action
        else {
            return Ok(());
        };
        for &oid in partitions {
            let partition = self.shared_table(oid)?;
            let present = &partition.columns[position_of(&partition, column)?].not_null;
            if let Some(own) = present.as_ref().filter(|own| own.is_unvalidated) {
                let validate = Action::Validate(own.name.clone());
                Box::pin(self.apply(Relation::Table(partition), None, &[&validate])).await?;
            }
        }
        Ok(())
    }

    async fn spread_additions(
        &mut self,
        old: &Table,
        new: &Table,
        partitions: &[Oid],
        reach: Reach,
    ) -> Result<()> {
        let indexes_of =
            |table: &Table| BTreeSet::from_iter(table.indexes.iter().map(|index| index.oid));
        let added = &indexes_of(new) - &indexes_of(old);
        for &oid in partitions {
            if new.last_column > old.last_column {
                Box::pin(self.edit(oid)?.inherit_last_column()).await?;
            } else if reach == Reach::Only {
                check_required(new, &*self.shared_table(oid)?)?;
            }
        }
        let built = if reach == Reach::Only { BTreeSet::new() } else { added.clone() };
        Box::pin(self.inherit(partitions, built, Occasion::Addition)).await?;
        added.into_iter().try_for_each(|index| self.review_new_index(new.oid, index))
    }

    /// A foreign key can span many partitions, so it is checked once all have their new values.
    async fn revalidate_tree(&mut self, old: &Table, new: &Table, group: &[&Action]) -> Result<()> {
        let names = Vec::from_iter(group.iter().filter_map(|action| match action {
            Action::SetType(change) => Some(&change.column),
            Action::SetExpression(column, _) => Some(column),
            _ => None,
        }));
        if names.is_empty() {
            return Ok(());
        }
        let keeps_values = old.storage == new.storage
            && old
                .columns
                .iter()
                .zip(&new.columns)
                .all(|(old, new)| old.collation == new.collation);
        let tables =
            [self.catalog().partition_tree(new.oid), self.with_ancestors(new.oid).split_off(1)];
        for oid in tables.concat() {
            self.seize(oid).await?;
            let mut editor = self.edit(oid)?;
            let columns =
                editor.table.columns.iter().filter(|column| names.contains(&&column.name));
            let changed = Vec::from_iter(columns.map(|column| column.id));
            editor
                .revalidate_foreign_keys(&changed, if keeps_values { &[] } else { &changed })
                .await?;
        }
        Ok(())
    }
}

fn named_constraint(action: &mut Action) -> Option<&mut String> {
    match action {
        Action::Validate(name)
        | Action::AlterConstraint(name, _)
        | Action::RenameConstraint(Renaming { old: name, .. }) => Some(name),
        _ => None,
    }
}

/// A primary key with ONLY reads no rows.
fn check_required(parent: &Table, partition: &Table) -> Result<()> {
    for column in parent.columns.iter().filter(|column| column.not_null.is_some()) {
        if partition.columns[position_of(partition, &column.name)?].not_null.is_none() {
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "column \"{}\" of table \"{}\" is not marked NOT NULL", column.name, partition.name
            ));
        }
    }
    Ok(())
}

impl Editor<'_, '_> {
    async fn inherit_last_column(&mut self) -> Result<()> {
        let (parent, position) = (self.parent()?, self.table.columns.len());
        let former = self.context.columns_of([self.table.oid]);
        self.inherit_columns(&parent, &parent.columns[position..]).await?;
        self.complete_column(position, former).await?;
        // All stored rows show this value, so NOT NULL needs no look at them.
        if let Some(from) = &parent.columns[position].not_null
            && !self.table.columns[position].missing.is_null()
        {
            self.copy_not_null(position, from).await?;
            self.save();
        }
        Ok(())
    }

    /// Drops the constraints whose source the parent has lost. After ONLY, it keeps all but foreign keys.
    async fn drop_orphans(&mut self, reach: Reach) -> Result<()> {
        let parent = self.parent()?;
        let mut orphans = self.table.inherited().to_vec();
        orphans.retain(|tie| parent.constraints().all(|from| from.oid != tie.from));
        for tie in orphans {
            let Part::Constraint(part) = tie.own else { continue };
            let name = self.context.name_of_constraint(Heir { table: self.table.oid, part })?;
            forget_part(&mut self.table, tie.own);
            if !tie.is_local && (reach == Reach::Partitions || !shares_name(&self.table, &name)) {
                self.drop_constraint(&DropPart {
                    name,
                    if_exists: false,
                    behavior: Behavior::Restrict,
                })
                .await?;
            }
            self.save();
        }
        Ok(())
    }
}

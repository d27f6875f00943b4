//! ALTER TABLE, ALTER INDEX, ALTER VIEW and ALTER SEQUENCE.
//!
//! A statement has a list of actions. [`alter_relation`] takes the strongest lock that any of them needs,
//! sorts them into passes, and applies one after the other. Each sees the descriptor that the one before
//! has saved. If one fails, the rollback of the transaction undoes them all.
//!
//! # Add an action
//!
//! `Action::SetReplicaIdentity` is a small example, and `Action::SetExpression` one that rewrites rows.
//! After step 1, the compiler asks for steps 2 to 4. Add only syntax that PostgreSQL has. A feature of our
//! own should be a storage parameter, which every driver and ORM can set.
//!
//! 1. **Parser.** Add a variant to `Action` in `sql-parser/src/ddl/ast/alter.rs`, and parse it in
//!    `sql-parser/src/ddl/alter.rs`. If `UNSUPPORTED_ACTIONS` there lists its words, remove them. Three
//!    functions get their turn in this order: `lone_action`, `property` and `action`. `property` takes
//!    every remaining action that begins with SET, so such an action belongs there. Likewise, the end of
//!    `action` takes every ADD, DROP and ALTER as one of a column.
//! 2. **Pass, lock mode and rehearsal.** Add a row to `rules` in `rules.rs`.
//!    - The pass orders the actions of one statement. Take that of the most similar action: one that
//!      removes something belongs to `Drops`, so that it cannot undo what the same statement adds.
//!    - The row has two locks: one for a table, and one for an index, which falls on the index's table.
//!      Take the lock that PostgreSQL takes for this action, or for one with the same effect. ACCESS
//!      EXCLUSIVE is safe for both. With a weaker one, queries and perhaps writers continue with the old
//!      descriptor. No present action on an index needs more than SHARE UPDATE EXCLUSIVE.
//!    - A rehearsal runs the action once more beforehand, in a scratch transaction, to list its locks.
//!      `Skipped` is always safe. `Allowed` saves round trips, but then the action must evaluate no
//!      expression and write no row while `Writer::is_rehearsal` is true.
//! 3. **The change.** For an action of plain and partitioned tables, write a method of [`Editor`] in the
//!    file of `table/` that has its subject, and call it from `Editor::apply` below. It changes
//!    `self.table`, which [`apply_action`] then saves. The user's ownership is already checked. Grants and
//!    comments are not part of the descriptor, so a method that changes them belongs in `access/`.
//!    An action that also applies to a view, a
//!    materialized view, an index or a sequence gets an arm in [`apply_action`] instead, which writes the
//!    descriptor itself. List it in the last arm of `Editor::apply`.
//! 4. **Partitions.** Choose its `Effect` in `table/partition/alter.rs`. With `Repeated`, each partition is
//!    locked and gets the same action, unless the statement says ONLY. If the action must not run on a
//!    partition alone, or with ONLY, refuse that in `table/partition/refusals.rs`.
//! 5. **Rows.** `table/rows.rs` has the tools. `self.contents` is `Empty` for a new table and in a rehearsal.
//!    - If stored rows must obey something new, scan them as `validate_not_null` does.
//!    - If their values or their primary key change, rewrite them. Keep the result of [`Editor::save`] from
//!      before the change, and pass it to [`Editor::rewrite`]. That needs ACCESS EXCLUSIVE. It fills the
//!      indexes too, and skips the rows in a rehearsal. It does not test CHECK constraints or foreign keys:
//!      for those, call `revalidate_checks` and `revalidate_foreign_keys`.
//! 6. **Stored form.** A new field or value in a descriptor needs `Writer::require_level`, so that older
//!    nodes never meet it. `docs/internals/formats.md` has the steps. Show it in `sql-catalog`, where
//!    pg_dump reads it.
//! 7. **Tests.** Add statements to `tests/sql/logic/schema/alter.slt` and
//!    `tests/sql/logic/partitions/alter.slt`, and record PostgreSQL's answers with
//!    `cargo xtask sql-record FILE`. `cargo test -p quorate-sql-simulator --test logic -- alter` runs them
//!    on one node, and on three, where statements are rehearsed. Note any difference in `docs/sql/schema.md`.
//!    If PostgreSQL cannot run a statement, put `onlyif quorate` before it and before each record that
//!    depends on it. Add an action that changes rows or constraints to
//!    `tests/sql-programs/compare/migrations.grammar` too, and each action to `CHANGELOG.md`.

mod properties;
mod rules;

use std::sync::Arc;

use quorate_sql_parser::ddl::{Action, AlterRelation, ObjectKind};
use quorate_sql_schema::{Pending, Relation, Table, TableLock, Wait};
use quorate_sql_types::Result;

use self::properties::{change_parameters, change_persistence, give_relation};
use self::rules::{Pass, pass};
pub(crate) use self::rules::{can_rehearse_action, lock_mode};
use crate::errors::{vanished, wrong_kind};
use crate::maintenance::set_statistics_target;
use crate::parts::{Statement, Writer};
use crate::rename::{move_relation, rename_column, rename_relation};
use crate::sequence::alter_sequence;
use crate::table::Editor;
use crate::table::partition::alter::{alter_in_tree, lock_reached_partitions};
use crate::table::partition::attach::change_partitions;
use crate::table::partition::derived_key::check_underived;
use crate::table::partition::lock_ancestors_by_name;
use crate::trigger::switch_triggers;
use crate::tuning::{tune, tune_key};
use crate::view::set_view_default;

pub(crate) async fn alter_relation(
    statement: &mut Statement<'_>,
    alter: &AlterRelation,
) -> Result<()> {
    // Lock from the root down, as queries do: the relation, and then its partitions. Only ATTACH and
    // DETACH lock the ancestors before that.
    if let [Action::Partition(..)] = alter.actions[..] {
        lock_ancestors_by_name(statement.locks(), &alter.name, TableLock::ShareUpdateExclusive)
            .await?;
    }
    let oid = match open_to_alter(&mut statement.writer, alter).await {
        Err(error) if alter.if_exists => return statement.notices.skip(error),
        result => result?.oid(),
    };
    let mut actions = Vec::from_iter(&alter.actions);
    actions.sort_by_key(|action| pass(action));
    // A new name does not disturb the deferred checks of the table.
    if pass(actions[0]) != Pass::Names {
        statement.executor().check_no_events(oid, "ALTER TABLE").await?;
    }
    lock_reached_partitions(statement, oid, &actions, alter.reach).await?;

    // Apply the actions. `original` keeps the descriptors as they were before the first one.
    let original = Arc::clone(statement.catalog());
    // Changes of types go together, since each USING reads the old row.
    let are_types = |one: &&Action, next: &&Action| [pass(one), pass(next)] == [Pass::Types; 2];
    for group in Vec::from_iter(actions.chunk_by(are_types)) {
        let relation = statement.catalog().relation(oid).cloned().ok_or_else(|| vanished(oid))?;
        if let Relation::Table(table) = &relation {
            check_underived(statement.catalog(), table, group[0])?;
        }
        match relation {
            Relation::Table(table) if table.is_in_tree() => {
                Box::pin(alter_in_tree(statement, table, &original, group, alter.reach)).await?;
            }
            other => Box::pin(apply_action(statement, other, original.table(oid), group)).await?,
        }
    }
    Ok(())
}

/// Finds and locks the relation, and checks that the statement may name its kind.
async fn open_to_alter(writer: &mut Writer<'_>, alter: &AlterRelation) -> Result<Relation> {
    let needed = |relation: &Relation| {
        let modes = alter.actions.iter().map(|action| lock_mode(relation, action));
        modes.fold(TableLock::AccessShare, Ord::max)
    };
    loop {
        let mode = needed(&writer.lookup().find(&alter.name)?);
        let relation = writer.locks.open(&alter.name, mode, Wait::Block).await?;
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
            return writer.remove_unfinished_indexes(relation.oid()).await.map(|()| relation);
        }
    }
}

/// Applies one action, or all changes of types, to one locked relation, and not to its partitions.
/// `original` is the table as it was before the statement.
pub(crate) async fn apply_action(
    statement: &mut Statement<'_>,
    relation: Relation,
    original: Option<&Arc<Table>>,
    group: &[&Action],
) -> Result<()> {
    let Statement { writer, host, notices, .. } = statement;
    match (relation, group[0]) {
        (relation, Action::Partition(name, change)) => {
            Box::pin(change_partitions(statement, relation, name, change)).await
        }
        (relation, Action::SetOwner(owner)) => give_relation(writer, relation, owner).await,
        (relation, Action::Rename(name)) => rename_relation(writer, *host, relation, name).await,
        (relation, Action::RenameColumn(names)) => rename_column(writer, relation, names),
        (relation, Action::SetSchema(schema)) => {
            move_relation(writer, *host, relation, schema).await
        }
        (relation, Action::SetParameters(new)) => {
            change_parameters(writer, notices, relation, &[], new)
        }
        (relation, Action::ResetParameters(names)) => {
            change_parameters(writer, notices, relation, names, &[])
        }
        (relation, Action::SetPersistence(new)) => change_persistence(writer, relation, *new).await,
        (Relation::Sequence(sequence), Action::SetOptions(options)) => {
            alter_sequence(writer, *host, &sequence, options).await
        }
        (Relation::Table(table), Action::SetStatistics(column, target)) => {
            set_statistics_target(writer, notices, table, column, *target)
        }
        (Relation::Index(table, place), Action::SetStatistics(column, target)) => {
            tune_key(writer, notices, table, place, column, *target)
        }
        (relation, Action::Tune(tuning)) => tune(writer, notices, relation, tuning),
        (relation, Action::SwitchTriggers(switch, choice)) if relation.noun() == "table" => {
            switch_triggers(writer, relation, *switch, choice).await
        }
        (Relation::Table(table), _) if table.materialized.is_none() => {
            let mut editor = Editor::new(statement, table.oid)?;
            editor.apply(original.unwrap_or(&table), group).await?;
            editor.save();
            Ok(())
        }
        (Relation::View(view), Action::SetSource(column, source)) => {
            set_view_default(writer, *host, view, column, source.as_ref()).await
        }
        (other, _) => Err(wrong_kind(&other, "table")),
    }
}

impl Editor<'_, '_> {
    /// Applies one action, or all changes of types, to the descriptor and the rows of a table.
    fn apply<'a>(
        &'a mut self,
        original: &'a Arc<Table>,
        group: &'a [&'a Action],
    ) -> Pending<'a, ()> {
        let done = |result| -> Pending<'a, ()> { Box::pin(std::future::ready(result)) };
        match group[0] {
            Action::AddColumn(add) => Box::pin(self.add_column(add)),
            Action::AddConstraint(new) => Box::pin(self.add_constraints(std::slice::from_ref(new))),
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
            Action::SwitchRowSecurity(switch) => {
                self.switch_row_security(*switch);
                done(Ok(()))
            }
            Action::SetReplicaIdentity(identity) => done(self.set_replica_identity(identity)),
            Action::SetType(_) => {
                let changes = group.iter().filter_map(|action| match action {
                    Action::SetType(change) => Some(&**change),
                    _ => None,
                });
                Box::pin(self.change_types(original, changes.collect()))
            }
            // `apply_action` has handled these, except SetOptions, which only a sequence gets.
            other @ (Action::Partition(..)
            | Action::SetOwner(_)
            | Action::Rename(_)
            | Action::RenameColumn(_)
            | Action::SetSchema(_)
            | Action::SetParameters(_)
            | Action::ResetParameters(_)
            | Action::SetPersistence(_)
            | Action::SetOptions(_)
            | Action::SetStatistics(..)
            | Action::Tune(_)
            | Action::SwitchTriggers(..)) => unreachable!("{other:?} is not only for tables"),
        }
    }
}

//! ON DELETE and ON UPDATE.
//!
//! The writer of the parents holds their strongest lock by now. So every other transaction that has
//! added a child has ended, and no further one can add any.

use std::slice;

use quorate_sql_bind::Purpose;
use quorate_sql_plan::expr::{Evaluator, Expr, Guards};
use quorate_sql_schema::{
    Catalog, KeyAction, Locking, Row, RowChange, RowLock, Storage, Table, TableLock, Wait,
};
use quorate_sql_store::EventKind;
use quorate_sql_types::{CastContext, Result, SqlState, Value};

use crate::children::{Child, Move, Moves};
use crate::expressions::{compile, domain_guards};
use crate::link::Link;
use crate::{Enforcer, Formula};

/// What an action does to each child.
struct Update {
    action: KeyAction,
    /// The positions of the columns that it sets.
    targets: Vec<usize>,
    /// For each of those, the constraints of its domain.
    guards: Vec<Guards>,
    defaults: Vec<Formula>,
    generated: Vec<Formula>,
    checks: Vec<Expr>,
}

impl Update {
    fn new(catalog: &Catalog, link: &Link, kind: EventKind, action: KeyAction) -> Result<Self> {
        let table = &link.child;
        let targets: Vec<_> = match &link.key.cleared[..] {
            ids @ [_, ..] if kind == EventKind::Deleted => {
                ids.iter().map(|id| table.position_of(*id)).collect()
            }
            _ => link.child_columns(),
        };
        let defaults = targets.iter().filter(|_| action == KeyAction::SetDefault);
        let defaults =
            defaults.map(|it| Formula::of_default(catalog, table, *it)).collect::<Result<_>>()?;
        let checks =
            table.checks.iter().map(|it| compile(catalog, table, &it.condition, Purpose::Check));
        let generated = Formula::of_generated(catalog, table)?;
        let guards =
            targets.iter().map(|position| domain_guards(catalog, table.columns[*position].ty));
        let guards = guards.collect::<Result<_>>()?;
        Ok(Self {
            action,
            targets,
            guards,
            defaults,
            generated,
            checks: checks.collect::<Result<_>>()?,
        })
    }
}

impl Enforcer<'_> {
    pub(crate) async fn act(
        &mut self,
        link: &Link,
        kind: EventKind,
        action: KeyAction,
        rows: Vec<Row>,
    ) -> Result<()> {
        let mut moves = Moves::from_iter(rows.into_iter().map(|mut old_key| {
            let new_key = old_key.split_off(link.pairs.len());
            (link.comparable(&old_key), Move { old_key, new_key })
        }));
        match action {
            KeyAction::Restrict => return self.refuse_children(link, action, &moves).await,
            KeyAction::Cascade if kind == EventKind::Deleted => {
                return self.delete_children(link, &moves).await;
            }
            KeyAction::Cascade | KeyAction::SetNull => {
                return self.update_children(link, kind, action, &moves).await;
            }
            // The default may be the very key that has disappeared.
            KeyAction::SetDefault => {
                self.update_children(link, kind, action, &moves).await?;
                self.transaction.open_for_event(link.child.oid, TableLock::RowShare).await?;
            }
            KeyAction::NoAction => {}
        }
        // Another row of this transaction may have taken the key.
        let keys = Vec::from_iter(moves.values().map(|moved| link.arranged(&moved.old_key)));
        let mut has_returned =
            self.transaction.hold_parents(&link.parent, link.index(), &keys).await?.into_iter();
        moves.retain(|_, _| has_returned.next() == Some(false));
        if moves.is_empty() { Ok(()) } else { self.refuse_children(link, action, &moves).await }
    }

    async fn refuse_children(
        &mut self,
        link: &Link,
        action: KeyAction,
        moves: &Moves,
    ) -> Result<()> {
        // The lock waits for a transaction that is deleting the child.
        let locking = Locking::Read(RowLock::KeyShare, Wait::Block);
        let mut children = self.open_children(link, moves)?;
        while let Some(found) = self.next_children(&mut children).await? {
            for child in &found {
                if self.transaction.is_after_snapshot(child.handle())?
                    || !self
                        .lock_children(&children, &mut slice::from_ref(child), locking)
                        .await?
                        .is_empty()
                {
                    return Err(self.parent_error(link, action, child.old_key));
                }
            }
        }
        Ok(())
    }

    async fn delete_children(&mut self, link: &Link, moves: &Moves) -> Result<()> {
        let mut children = self.open_children(link, moves)?;
        while let Some(found) = self.next_children(&mut children).await? {
            let mut rest = &found[..];
            while !rest.is_empty() {
                let locked = self
                    .lock_children(&children, &mut rest, Locking::Write(RowLock::Update))
                    .await?;
                let rows = Vec::from_iter(locked.into_iter().map(|child| child.row));
                self.transaction.delete(&link.child, &rows).await?;
            }
        }
        Ok(())
    }

    async fn update_children(
        &mut self,
        link: &Link,
        kind: EventKind,
        action: KeyAction,
        moves: &Moves,
    ) -> Result<()> {
        let update = Update::new(self.transaction.catalog(), link, kind, action)?;
        let mut children = self.open_children(link, moves)?;
        while let Some(found) = self.next_children(&mut children).await? {
            let mut rest = &found[..];
            while !rest.is_empty() {
                let mut changes = Vec::new();
                for child in self
                    .lock_children(&children, &mut rest, Locking::Write(RowLock::NoKeyUpdate))
                    .await?
                {
                    // The child's owner wrote its defaults and checks, and must not gain the caller's rights.
                    let new = self
                        .as_role(link.child.owner)
                        .enforcer
                        .updated(link, &update, &child)
                        .await?;
                    changes.push(RowChange { new, old: child.row });
                }
                self.transaction.update(&link.child, &changes).await?;
            }
        }
        Ok(())
    }

    async fn updated(&mut self, link: &Link, update: &Update, child: &Child<'_>) -> Result<Row> {
        let mut row = child.row.clone();
        update.targets.iter().for_each(|position| row[*position] = Value::Null);
        if update.action == KeyAction::Cascade {
            for (pair, value) in link.pairs.iter().zip(child.new_key) {
                let value = pair.conversion.to_child(value, &*self.host)?;
                row[pair.child] =
                    link.child.columns[pair.child].typmod.apply(value, CastContext::Assignment)?;
            }
            // If the column has rounded the new key back to the old one, the child would look unchanged.
            let key = link.child_key(&row);
            let has_changed = link.comparable(child.old_key) != link.comparable(child.new_key);
            if has_changed && key == link.child_key(&child.row) {
                return Err(self.orphan_error(link, &key));
            }
        }
        self.assign(&update.defaults, &mut row).await?;
        for (&position, guards) in update.targets.iter().zip(&update.guards) {
            row[position] = guards.apply(std::mem::take(&mut row[position]), self.host)?;
        }
        self.assign(&update.generated, &mut row).await?;
        self.check_row(&link.child, &update.checks, &row).map(|()| row)
    }

    /// The errors do not show the row, since the user may have no right to read it.
    fn check_row(&mut self, table: &Table, conditions: &[Expr], row: &[Value]) -> Result<()> {
        let relation = format_args!("relation \"{}\"", table.name);
        for (column, value) in table.columns.iter().zip(row) {
            if column.not_null.is_some() && value.is_null() {
                let name = &column.name;
                let message = format!(
                    "null value in column \"{name}\" of {relation} violates not-null constraint"
                );
                return Err(self
                    .error(SqlState::NOT_NULL_VIOLATION, message, table)
                    .with_column(name));
            }
        }
        for (check, condition) in table.checks.iter().zip(conditions) {
            if Evaluator::new(row, &[], self.host).immediate(condition)?.as_bool() == Some(false) {
                let name = &check.name;
                let message =
                    format!("new row for {relation} violates check constraint \"{name}\"");
                return Err(self
                    .error(SqlState::CHECK_VIOLATION, message, table)
                    .with_constraint(name));
            }
        }
        Ok(())
    }
}

//! ON DELETE and ON UPDATE.
//!
//! The writer of the parents holds their strongest lock by now. So every other transaction that has
//! added a child has ended, and no further one can add any.

use std::slice;

use quorate_sql_bind::{ChildChange, has_row_trigger, plan_key_action};
use quorate_sql_exec::{Execution, RoleSwitch};
use quorate_sql_schema::{
    KeyAction, Locking, Operation, Relation, Row, RowLock, TableLock, TriggerTiming, Wait,
};
use quorate_sql_store::EventKind;
use quorate_sql_types::{CastContext, Result, Value};

use crate::children::{Child, Move, Moves};
use crate::expressions::bind;
use crate::link::Link;
use crate::{Enforcer, RoleGuard};

/// Passes locked children to the executor.
struct ChildWriter<'a> {
    link: &'a Link,
    change: ChildChange<'a>,
    /// Planned at the first write, since many parents have no children.
    execution: Option<Execution>,
}

impl ChildWriter<'_> {
    async fn write(&mut self, rows: Vec<Row>, enforcer: &mut Enforcer<'_>) -> Result<()> {
        let child = &self.link.child;
        let execution = match &mut self.execution {
            Some(execution) => execution,
            unplanned => {
                // The child was locked under this catalog, which can be newer than the session's.
                let catalog = enforcer.transaction.catalog();
                let relation = Relation::Table(child.clone());
                let plan = bind(catalog, |scope| plan_key_action(&relation, self.change, scope))?;
                unplanned.insert(Execution::new(plan.into(), Vec::new()))
            }
        };
        // The child's owner chose its defaults, checks and triggers, and must not gain the caller's rights.
        let owner = RoleGuard::new(enforcer, child.owner, RoleSwitch::Cascade);
        execution.feed(rows, &mut owner.context.context()).await
    }
}

fn fires_before_delete(link: &Link) -> bool {
    has_row_trigger(&Relation::Table(link.child.clone()), TriggerTiming::Before, Operation::Delete)
}

impl Enforcer<'_> {
    pub(crate) async fn act(
        &mut self,
        link: &Link,
        kind: EventKind,
        action: KeyAction,
        rows: Vec<Row>,
    ) -> Result<()> {
        let mut moves =
            Moves::from_iter(rows.into_iter().enumerate().map(|(place, mut old_key)| {
                let new_key = old_key.split_off(link.pairs.len());
                (link.comparable(&old_key), Move { place, old_key, new_key })
            }));
        match action {
            KeyAction::Restrict => return self.refuse_children(link, action, &moves).await,
            KeyAction::Cascade if kind == EventKind::Deleted && fires_before_delete(link) => {
                return self.delete_parent_by_parent(link, moves).await;
            }
            KeyAction::Cascade | KeyAction::SetNull => {
                return self.change_children(link, kind, action, &moves).await;
            }
            // The default may be the very key that has disappeared.
            KeyAction::SetDefault => {
                self.change_children(link, kind, action, &moves).await?;
                self.transaction.open_for_event(link.child.oid, TableLock::RowShare).await?;
            }
            KeyAction::NoAction => {}
        }
        // Another row of this transaction may have taken the key.
        let keys = Vec::from_iter(moves.values().map(|moved| link.arranged(&moved.old_key)));
        let mut has_returned = self.hold_parents(link, &keys).await?.into_iter();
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
        let mut children = self.open_children(link, moves, locking).await?;
        while let Some(found) = self.next_children(&mut children).await? {
            for child in &found {
                if self.transaction.is_after_snapshot(child.handle())?
                    || !self.lock_children(&children, &mut slice::from_ref(child)).await?.is_empty()
                {
                    return Err(self.parent_error(link, action, &child.parent.old_key));
                }
            }
        }
        Ok(())
    }

    /// As in PostgreSQL, each parent has its own statement. So a child's trigger may change the children
    /// of later parents.
    async fn delete_parent_by_parent(&mut self, link: &Link, moves: Moves) -> Result<()> {
        let mut parents = Vec::from_iter(moves);
        parents.sort_by_key(|(_, parent)| parent.place);
        for parent in parents {
            self.transaction.open_for_event(link.child.oid, TableLock::RowExclusive).await?;
            let only = Moves::from([parent]);
            self.change_children(link, EventKind::Deleted, KeyAction::Cascade, &only).await?;
        }
        Ok(())
    }

    async fn change_children(
        &mut self,
        link: &Link,
        kind: EventKind,
        action: KeyAction,
        moves: &Moves,
    ) -> Result<()> {
        let positions = match &link.key.cleared[..] {
            ids @ [_, ..] if kind == EventKind::Deleted => {
                ids.iter().map(|id| link.child.position_of(*id)).collect()
            }
            _ => link.child_columns(),
        };
        let (change, mode) = match (action, kind) {
            (KeyAction::Cascade, EventKind::Deleted) => (ChildChange::Delete, RowLock::Update),
            (KeyAction::SetDefault, _) => {
                (ChildChange::SetDefault(&positions), RowLock::NoKeyUpdate)
            }
            _ => (ChildChange::Set(&positions), RowLock::NoKeyUpdate),
        };
        let mut writer = ChildWriter { link, change, execution: None };
        let mut children = self.open_children(link, moves, Locking::Write(mode)).await?;
        let has_triggers = !link.child.triggers.is_empty();
        if has_triggers {
            // Statement triggers come first, and also fire without children.
            writer.write(Vec::new(), self).await?;
        }
        while let Some(mut found) = self.next_children(&mut children).await? {
            if has_triggers {
                found.sort_by_key(|child| child.parent.place);
            }
            let mut rest = &found[..];
            while !rest.is_empty() {
                let mut rows = Vec::new();
                for mut child in self.lock_children(&children, &mut rest).await? {
                    let supplied = match (action, kind) {
                        (KeyAction::SetNull, _) => vec![Value::Null; positions.len()],
                        (KeyAction::Cascade, EventKind::Updated) => self.new_key(link, &child)?,
                        _ => Row::new(),
                    };
                    child.row.splice(..0, supplied);
                    rows.push(child.row);
                }
                writer.write(rows, self).await?;
            }
        }
        Ok(())
    }

    /// The parent's new key in the types of the child.
    fn new_key(&self, link: &Link, Child { row, parent }: &Child<'_>) -> Result<Row> {
        let values = link.pairs.iter().zip(&parent.new_key).map(|(pair, value)| {
            let value = pair.conversion.to_child(value, &*self.host)?;
            link.child.columns[pair.child].typmod.apply(value, CastContext::Assignment)
        });
        let key = values.collect::<Result<Row>>()?;
        // If the column has rounded the new key back to the old one, the child would look unchanged.
        let has_changed = link.comparable(&parent.old_key) != link.comparable(&parent.new_key);
        if has_changed && key == link.child_key(row) {
            return Err(self.orphan_error(link, &key));
        }
        Ok(key)
    }
}

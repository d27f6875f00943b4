//! Groups the changes of a statement for its statement triggers and transition tables.
//!
//! A statement can change one table in several *parts*: in WITH, in the batches of COPY, and through
//! foreign keys. All parts with the same operation form one *change set*, whose statement triggers fire
//! once. When a trigger has got a set's transition tables, later cascades begin another set.

use std::collections::BTreeMap;

use quorate_sql_plan::tree::TransitionScan;
use quorate_sql_schema::{Operation, Relation, Storage, Transition, TriggerEvent, TriggerLevel};
use quorate_sql_types::{Oid, Result, SqlError, work};

use crate::run::Run;
use crate::{BufferPosition, Context, Firing, TransitionRows};

#[derive(Default)]
pub(super) struct ChangeSets {
    /// By number.
    all: Vec<ChangeSet>,
    /// For each relation and operation, the number of the latest set.
    latest: BTreeMap<(Oid, Operation), usize>,
}

#[derive(Default)]
pub(super) struct ChangeSet {
    pub(super) number: usize,
    /// How many parts have begun.
    pub(super) parts: u64,
    pub(super) old_table: TransitionRows,
    pub(super) new_table: TransitionRows,
    is_closed: bool,
}

impl ChangeSets {
    /// They outlive the execution, so the storage keeps them with the statement's events.
    pub(super) fn of(storage: &mut dyn Storage) -> &mut Self {
        let state = storage.trigger_state().get_or_insert_with(|| Box::new(Self::default()));
        state.downcast_mut().expect("only the executor sets this state")
    }

    /// The set that takes further changes.
    pub(super) fn open(&mut self, relation: Oid, operation: Operation) -> &mut ChangeSet {
        let number = self.latest.entry((relation, operation)).or_insert(self.all.len());
        if self.all.get(*number).is_none_or(|set| set.is_closed) {
            *number = self.all.len();
            self.all.push(ChangeSet { number: *number, ..ChangeSet::default() });
        }
        &mut self.all[*number]
    }
}

impl Context<'_> {
    /// Runs an AFTER trigger as the role that has made the change, unless the trigger was dropped.
    pub async fn fire_queued(
        &mut self,
        event: &TriggerEvent,
        relation: &Relation,
        role: Oid,
    ) -> Result<()> {
        let found = relation.triggers().iter().find(|trigger| trigger.oid == event.trigger);
        let Some(trigger) = found else { return Ok(()) };
        let mut firing = Firing {
            old: event.old.as_deref(),
            new: event.new.as_deref(),
            role: Some(role),
            ..Firing::new(trigger, relation, event.operation)
        };
        // A constraint trigger needs no set, and can outlive the statement that had it.
        if trigger.constraint.is_none() {
            let set = ChangeSets::of(self.storage).all.get_mut(event.change_set);
            let set =
                set.ok_or_else(|| SqlError::internal("an event has outlived its statement"))?;
            if trigger.level == TriggerLevel::Statement && event.part < set.parts {
                return Ok(());
            }
            firing.old_table = trigger.old_table.as_ref().map(|_| set.old_table.clone());
            firing.new_table = trigger.new_table.as_ref().map(|_| set.new_table.clone());
            set.is_closed |= firing.old_table.is_some() || firing.new_table.is_some();
        }
        self.fire(firing).await.map(drop)
    }
}

pub(super) fn scan(
    position: &mut BufferPosition,
    scan: &TransitionScan,
    run: &mut Run<'_>,
) -> Result<bool> {
    let kept = match scan.side {
        Transition::Old => run.state.stores.old_table.clone(),
        Transition::New => run.state.stores.new_table.clone(),
    };
    let rows = kept.map_or_else(|| run.host.transition_rows(scan.side), Ok)?;
    let row = work::lock(&rows).next(position)?;
    Ok(row.map(|row| run.state.row.load(scan.vars, row)).is_some())
}

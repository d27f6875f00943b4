//! Fires the BEFORE and INSTEAD OF triggers of a change, and queues its AFTER triggers.

use quorate_sql_plan::expr::Vars;
use quorate_sql_plan::tree::{Change, OperationTriggers, PlannedTrigger};
use quorate_sql_schema::{
    Operation, Row, Transition, Trigger, TriggerEvent, TriggerLevel, TriggerTiming,
};
use quorate_sql_types::{Result, SqlError, SqlState, Value, work};

use super::routing;
use super::transition::ChangeSets;
use crate::run::Run;
use crate::{Context, Firing};

impl Context<'_> {
    /// Runs a trigger's function, which may be built in.
    pub async fn fire(&mut self, firing: Firing<'_>) -> Result<Option<Row>> {
        match firing.trigger.function {
            Trigger::SUPPRESS_REDUNDANT_UPDATES => suppress_redundant_update(&firing),
            Trigger::UPDATE_TSVECTOR | Trigger::UPDATE_TSVECTOR_BY_COLUMN => {
                super::search_trigger::update_vector(&firing, &*self.host).map(Some)
            }
            _ => self.host.fire_trigger(firing, self.storage).await,
        }
    }
}

fn suppress_redundant_update(firing: &Firing<'_>) -> Result<Option<Row>> {
    let rule = match (firing.old, firing.new) {
        _ if firing.operation != Operation::Update => "on update",
        _ if firing.trigger.timing != TriggerTiming::Before => "before update",
        (Some(old), Some(new)) => {
            let is_same = old.iter().zip(new).all(|(old, new)| old.is_identical(new));
            return Ok((!is_same).then(|| new.to_vec()));
        }
        _ => "for each row",
    };
    let message = format!("suppress_redundant_updates_trigger: must be called {rule}");
    Err(SqlError::new(SqlState::TRIGGER_PROTOCOL_VIOLATED, message))
}

/// Fires the triggers BEFORE STATEMENT, unless another part of the statement has fired them.
pub(crate) async fn begin_statement(change: &Change, run: &mut Run<'_>) -> Result<()> {
    for group in &change.triggers {
        let set = ChangeSets::of(run.storage).open(change.relation.oid(), group.operation);
        set.parts += 1;
        if set.parts > 1 {
            continue;
        }
        for (trigger, planned) in
            change.fired(group, TriggerTiming::Before, TriggerLevel::Statement)
        {
            if applies(trigger, planned, run).await? {
                let firing = Firing::new(trigger, &change.relation, group.operation);
                Context { storage: run.storage, host: run.host }.fire(firing).await?;
            }
        }
    }
    Ok(())
}

/// Queues the triggers AFTER STATEMENT. That cancels the calls that earlier parts have queued.
pub(super) async fn end_statement(change: &Change, run: &mut Run<'_>) -> Result<()> {
    for group in change.triggers.iter().rev() {
        Triggers { change, group }.queue(TriggerLevel::Statement, run).await?;
    }
    Ok(())
}

async fn applies(trigger: &Trigger, planned: &PlannedTrigger, run: &mut Run<'_>) -> Result<bool> {
    Ok(run.storage.is_enabled(trigger.enabled) && run.holds(planned.condition.as_slice()).await?)
}

/// The triggers for the current row, which the change's variables hold.
#[derive(Clone, Copy)]
pub(super) struct Triggers<'a> {
    change: &'a Change,
    group: &'a OperationTriggers,
}

impl<'a> Triggers<'a> {
    pub(super) fn of(change: &'a Change, operation: Operation) -> Option<Self> {
        let group = change.triggers.iter().find(|group| group.operation == operation)?;
        Some(Self { change, group })
    }

    /// Each trigger can replace the new row. Returns false if one of them skips the change.
    /// `named` is the statement's own change, which differs for a partition.
    pub(super) async fn before_row(self, named: &Change, run: &mut Run<'_>) -> Result<bool> {
        let (change, operation) = (self.change, self.group.operation);
        let timing = change.table().map_or(TriggerTiming::InsteadOf, |_| TriggerTiming::Before);
        if let Some(table) = change.table().filter(|_| operation != Operation::Insert) {
            run.storage.check_is_current(table, run.state.row.slice(change.old), operation)?;
        }
        // Generated columns are computed from the row that the last trigger returns.
        if operation == Operation::Update {
            change.generated.iter().for_each(|column| run.state.row.set(column.var, Value::Null));
        }
        for (trigger, planned) in change.fired(self.group, timing, TriggerLevel::Row) {
            if !applies(trigger, planned, run).await? {
                continue;
            }
            let (old, new) = (self.old_row(run), self.new_row(run));
            let firing = Firing {
                old: old.as_deref(),
                new: new.as_deref(),
                ..Firing::new(trigger, &change.relation, operation)
            };
            match (Context { storage: run.storage, host: run.host }).fire(firing).await? {
                None => return Ok(false),
                Some(_) if operation == Operation::Delete => {}
                Some(row) => {
                    // A trigger of the parent cannot choose another partition, since the row has arrived in one.
                    let must_stay = operation == Operation::Insert
                        && change
                            .table()
                            .is_some_and(|own| own.inheritance_of(trigger.oid).is_some())
                        && new.as_ref() != Some(&row);
                    run.state.row.load_stored(change, change.new, row);
                    if must_stay && !Box::pin(routing::fits(named, change, run)).await? {
                        return Err(routing::moved_by_trigger());
                    }
                }
            }
        }
        Ok(true)
    }

    /// Follows the row into the storage's batch.
    pub(super) async fn after_row(self, run: &mut Run<'_>) -> Result<()> {
        self.keep(Transition::Old, run)?;
        self.keep(Transition::New, run)?;
        self.queue(TriggerLevel::Row, run).await
    }

    /// Adds the row to a transition table, if a trigger has it.
    pub(super) fn keep(self, side: Transition, run: &mut Run<'_>) -> Result<()> {
        let row = match side {
            Transition::Old if self.group.keeps_old_rows => self.old_row(run),
            Transition::New if self.group.keeps_new_rows => self.new_row(run),
            _ => None,
        };
        let Some(row) = row else { return Ok(()) };
        let set =
            ChangeSets::of(run.storage).open(self.change.relation.oid(), self.group.operation);
        let table = if side == Transition::Old { &set.old_table } else { &set.new_table };
        work::lock(table).push(row, run.host)
    }

    async fn queue(self, level: TriggerLevel, run: &mut Run<'_>) -> Result<()> {
        let (relation, operation) = (self.change.relation.oid(), self.group.operation);
        for (trigger, planned) in self.change.fired(self.group, TriggerTiming::After, level) {
            if !applies(trigger, planned, run).await? {
                continue;
            }
            let (old, new) = match level {
                TriggerLevel::Row => (self.old_row(run), self.new_row(run)),
                TriggerLevel::Statement => (None, None),
            };
            let set = ChangeSets::of(run.storage).open(relation, operation);
            let event = TriggerEvent {
                trigger: trigger.oid,
                relation,
                operation,
                old,
                new,
                change_set: set.number,
                part: set.parts,
            };
            run.storage.queue_trigger(trigger, event)?;
        }
        Ok(())
    }

    fn old_row(self, run: &Run<'_>) -> Option<Row> {
        (self.group.operation != Operation::Insert).then(|| self.row(self.change.old, run))
    }

    fn new_row(self, run: &Run<'_>) -> Option<Row> {
        (self.group.operation != Operation::Delete).then(|| self.row(self.change.new, run))
    }

    /// Without its handle. PostgreSQL shows triggers no values of virtual columns.
    fn row(self, vars: Vars, run: &Run<'_>) -> Row {
        let vars =
            (0..).map(|position| vars.at(self.change.partitioning.columns.in_root(position)));
        let columns = self.change.relation.columns().iter().zip(vars);
        let values = columns.map(|(column, var)| match &column.generation {
            Some(generation) if generation.is_virtual => Value::Null,
            _ => run.state.row.get(var).clone(),
        });
        values.collect()
    }
}

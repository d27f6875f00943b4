//! Reads those large values of a locked row that the statement needs.
//!
//! A lock leaves them all unread. They are read when their row becomes the current one, so a batch
//! of locked rows stays small. The storage reads by itself what indexes and keys need.

use quorate_sql_plan::expr::{Expr, Var, Vars};
use quorate_sql_plan::tree::{Action, Change, Definition};
use quorate_sql_schema::TriggerLevel;
use quorate_sql_types::Result;

use crate::run::Run;

/// Whether any other function here has work to do.
#[inline]
pub(super) fn has_unread(row: Vars, run: &Run<'_>) -> bool {
    run.state.row.0[row.range()].iter().any(|value| value.as_unread().is_some())
}

/// Must follow each load of a locked row into its variables.
pub(super) async fn read_for_plan(row: Vars, run: &mut Run<'_>) -> Result<()> {
    let plan = run.plan;
    read(row, |position| plan.reads(row.at(position)), run).await
}

/// Comes before a deletion. `stored` is the change itself, or that of the row's partition.
pub(super) async fn read_for_delete(
    change: &Change,
    stored: &Change,
    run: &mut Run<'_>,
) -> Result<()> {
    let plan = run.plan;
    let is_needed = |position| {
        let reads = |row: Vars| plan.reads(row.at(position)) || stored.reads(row.at(position));
        shows_rows(change)
            || shows_rows(stored)
            || reads(change.old)
            || outcome(change).is_some_and(reads)
    };
    read(change.old, is_needed, run).await
}

/// Comes before the old row is copied to the new one.
pub(super) async fn read_for_update(
    change: &Change,
    stored: &Change,
    assignments: &[Definition],
    run: &mut Run<'_>,
) -> Result<()> {
    read_for_delete(change, stored, run).await?;
    let plan = run.plan;
    let is_needed = |position| {
        let var = change.new.at(position);
        if assignments.iter().any(|set| set.var == var) {
            // An assignment to an element or a field keeps the rest of the value.
            return assignments.iter().any(|set| set.expr.reads(&|read| read == var));
        }
        plan.reads(var) || stored.reads(var) || is_in_partition_key(change, position)
    };
    read(change.old, is_needed, run).await
}

/// Comes before a row leaves its partition, which keeps the pieces.
pub(super) async fn read_for_move(change: &Change, run: &mut Run<'_>) -> Result<()> {
    read(change.old, |_| true, run).await?;
    for (old, new) in change.old.iter().zip(change.new.iter()) {
        if run.state.row.get(new).as_unread().is_some() {
            let value = run.state.row.get(old).clone();
            run.state.row.set(new, value);
        }
    }
    Ok(())
}

async fn read(row: Vars, is_needed: impl Fn(usize) -> bool, run: &mut Run<'_>) -> Result<()> {
    for position in 0..row.count {
        let var = row.at(position);
        let Some(reference) = run.state.row.get(var).as_unread() else { continue };
        run.state.stores.make().large_values.remove(&var);
        if is_needed(position) {
            let value = run.storage.read_large(run.state.row.get(row.last()), reference).await?;
            let memory = run.state.stores.make().large_values.entry(var).or_default();
            memory.resize(value.memory_size(), run.host.share())?;
            run.state.row.set(var, value);
        }
    }
    Ok(())
}

/// Whether a trigger gets whole rows.
fn shows_rows(change: &Change) -> bool {
    let all = change.relation.triggers();
    change.triggers.iter().any(|group| {
        group.keeps_old_rows
            || group.keeps_new_rows
            || group.triggers.iter().any(|planned| all[planned.place].level == TriggerLevel::Row)
    })
}

/// The copy of the row that the RETURNING of a MERGE reads.
fn outcome(change: &Change) -> Option<Vars> {
    let Action::Merge(merge) = &change.action else { return None };
    change.returning.is_some().then_some(merge.outcome)
}

fn is_in_partition_key(change: &Change, position: usize) -> bool {
    let above = change.partitioning.bounds.iter().map(|bound| &bound.key);
    let below = change.partitioning.routing.iter().flat_map(|routing| routing.keys.values());
    above.chain(below).flatten().any(|part: &Expr| part.reads(&|var| var == Var(position)))
}

//! Reads the input of an INSERT ahead, so that a batch shares its requests for sequences and locks.

use std::collections::BTreeMap;

use quorate_sql_functions::{Effect, FunctionKind};
use quorate_sql_plan::expr::{Expr, Op, UsedSequences};
use quorate_sql_plan::tree::{Action, Kind, Node};
use quorate_sql_schema::{TriggerLevel, TriggerTiming};
use quorate_sql_types::{Oid, Result, Value};

use super::Demand;
use super::batch::Batch;
use super::change::{ONE_ROW, Writer, lookahead};
use super::lock_ahead::Window;
use crate::run::Run;

/// The classes of SQLSTATE that one row of the input can cause.
const ROW_ERROR_CLASSES: [&str; 3] = ["21", "22", "23"];

/// What inserted rows are certain to draw from one sequence.
#[derive(Default)]
pub(super) struct Draw {
    count: usize,
    /// Only identity columns need no right on the sequence.
    calls_nextval: bool,
}

/// The sequence whose next value this is, and the operation that draws it.
pub(super) fn drawn_sequence(mut value: &Expr) -> Option<(Oid, &Op)> {
    while let Op::Cast(_) | Op::Fit(..) = value.op {
        value = &value.args[0];
    }
    let sequence = match &value.op {
        Op::Identity(sequence) => *sequence,
        Op::Call(function) if function.kind() == FunctionKind::Effect(Effect::NextVal) => {
            value.args[0].as_constant().and_then(Value::as_oid)?
        }
        _ => return None,
    };
    Some((sequence, &value.op))
}

impl Draw {
    async fn run(&self, sequence: Oid, rows: usize, run: &mut Run<'_>) -> Result<()> {
        let values = if self.calls_nextval {
            run.storage.next_values(sequence, rows * self.count).await?
        } else {
            run.storage.identity_values(sequence, rows * self.count).await?
        };
        run.state.stores.make().drawn.insert(sequence, values.into_iter());
        Ok(())
    }
}

pub(super) fn draws_per_row(action: &Action) -> BTreeMap<Oid, Draw> {
    let Action::Insert(values, _) = action else { return BTreeMap::new() };
    draws_of(values)
}

/// What all rows of an INSERT's VALUES draw together, as in `VALUES (nextval('s')), (nextval('s'))`.
pub(super) fn draws_of_list(action: &Action, mut input: &Node) -> BTreeMap<Oid, Draw> {
    while let Kind::Compute(_) = input.kind {
        input = &input.inputs[0];
    }
    match (action, &input.kind) {
        (Action::Insert(..), Kind::Values(_, rows)) if rows.len() > 1 => {
            draws_of(rows.iter().flatten())
        }
        _ => BTreeMap::new(),
    }
}

/// What a batch of MERGE draws, with one row for each of these actions.
pub(super) fn draws_of_actions<'a>(
    actions: impl Iterator<Item = &'a Action>,
) -> BTreeMap<Oid, Draw> {
    draws_of(actions.flat_map(|action| match action {
        Action::Insert(values, _) => values.as_slice(),
        _ => &[],
    }))
}

fn draws_of<'a>(values: impl IntoIterator<Item = &'a Expr>) -> BTreeMap<Oid, Draw> {
    let mut draws = BTreeMap::<Oid, Draw>::new();
    for (sequence, op) in values.into_iter().filter_map(drawn_sequence) {
        let draw = draws.entry(sequence).or_default();
        draw.count += 1;
        draw.calls_nextval |= matches!(op, Op::Call(_));
    }
    draws
}

impl Writer<'_> {
    /// Draws for a whole list, unless a routine, a default or a part of WITH may draw between its rows.
    pub(super) async fn draw_for_list(
        &self,
        draws: BTreeMap<Oid, Draw>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let of_defaults = draws_per_row(self.action);
        for (sequence, draw) in draws {
            if !self.runs_routines(run)
                && !of_defaults.contains_key(&sequence)
                && run.plan.common_tables.is_empty()
            {
                draw.run(sequence, 1, run).await?;
            }
        }
        Ok(())
    }

    pub(super) fn is_upsert(&self) -> bool {
        matches!(self.action, Action::Insert(_, Some(_))) && self.change.table().is_some()
    }

    /// Whether a routine with effects can run between two rows.
    fn runs_routines(&self, run: &Run<'_>) -> bool {
        run.plan.calls_volatile_routines
            || self.change.fires(TriggerTiming::Before, TriggerLevel::Row)
            || self.change.partitioning.routing.as_ref().is_some_and(|own| own.layout.has_triggers)
            || self.change.table().is_none()
    }

    /// Whether the input and the writes can use the same sequence, as with `currval` beside a default.
    fn shares_sequence(&self, input: &Node, run: &Run<'_>) -> bool {
        let of_input = UsedSequences::of_rows(input, run.plan);
        if of_input.is_empty() {
            return false;
        }
        let mut of_writes = if self.runs_routines(run) {
            UsedSequences::unknown()
        } else {
            UsedSequences::default()
        };
        self.change.each_expr(&mut |expr| of_writes.add(expr));
        of_input.meets(&of_writes)
    }

    /// Reading ahead must keep the order between the effects of the input and those of the writes.
    fn input_demand(&self, input: &Node, run: &Run<'_>) -> Demand {
        let returned = self.change.returning.iter().flatten();
        let mut computed = self.action.assignments().iter().chain(returned);
        let keeps_order = self.is_upsert()
            && (self.runs_routines(run) || computed.any(|column| column.expr.is_volatile()))
            && input.is_volatile();
        if keeps_order || self.shares_sequence(input, run) {
            ONE_ROW
        } else {
            lookahead(input, run)
        }
    }

    pub(super) async fn insert_batches(
        &mut self,
        input: &Node,
        draws: &BTreeMap<Oid, Draw>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        // A routine may use the same sequences. The first row finds that out, before any value is
        // drawn ahead.
        let may_share = !draws.is_empty() && self.runs_routines(run);
        let mut later_demand = self.input_demand(input, run);
        let mut demand = if may_share { ONE_ROW } else { later_demand };
        let (mut batch, mut window, is_upsert) =
            (Batch::default(), Window::new(), self.is_upsert());
        loop {
            let filled = batch.fill(input, &input.output, demand, run).await;
            // The errors of earlier rows come before an error of the input.
            let has_rows = match &filled {
                Ok(has_rows) => *has_rows,
                Err(error) => {
                    let is_about_row = ROW_ERROR_CLASSES.contains(&&error.code.as_str()[..2]);
                    let is_intact = !run.plan.calls_routines && run.plan.common_tables.is_empty();
                    is_upsert && is_about_row && is_intact && !batch.rows.is_empty()
                }
            };
            if !has_rows {
                return filled.map(drop);
            }
            for (&sequence, per_row) in draws {
                per_row.run(sequence, batch.rows.len(), run).await?;
            }
            let locks_ahead = is_upsert && batch.rows.len() > 1;
            while !batch.rows.is_empty() {
                if locks_ahead && let Some(count) = window.due(batch.rows.len()) {
                    let rows = &batch.rows.make_contiguous()[..count];
                    Box::pin(self.lock_ahead_for_upserts(input, rows, run)).await?;
                }
                batch.advance(input, run);
                let expected = if may_share { last_values(draws, run) } else { Vec::new() };
                let round_trips = run.storage.round_trips();
                self.write(run).await?;
                window.note_row(run.storage.round_trips() - round_trips);
                for (sequence, value) in expected {
                    if run.host.sequences().current(sequence) != Some(value) {
                        run.state.stores.make().drawn.remove(&sequence);
                        later_demand = ONE_ROW;
                    }
                }
                run.pace().await;
            }
            if locks_ahead {
                run.storage.free_spare_locks();
            }
            filled?;
            demand = later_demand;
        }
    }
}

/// What `currval` returns for each sequence after the next row, unless a routine uses it too.
fn last_values(draws: &BTreeMap<Oid, Draw>, run: &Run<'_>) -> Vec<(Oid, i64)> {
    let last = |(sequence, draw): (&Oid, &Draw)| {
        Some((*sequence, *run.state.stores.drawn.get(sequence)?.as_slice().get(draw.count - 1)?))
    };
    draws.iter().filter_map(last).collect()
}

//! Draws the values of sequences for an INSERT, with one request for each batch.

use std::collections::BTreeMap;

use quorate_sql_functions::{Effect, FunctionKind};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_plan::tree::{Action, Kind, Node};
use quorate_sql_schema::{TriggerLevel, TriggerTiming};
use quorate_sql_types::{Oid, Result, Value};

use super::batch::Batch;
use super::change::{ONE_ROW, Writer, lookahead};
use crate::run::Run;

/// What each inserted row is certain to draw from one sequence.
#[derive(Default)]
pub(super) struct Draw {
    count: usize,
    /// Only identity columns need no right on the sequence.
    calls_nextval: bool,
}

impl Draw {
    async fn run(&self, sequence: Oid, rows: usize, run: &mut Run<'_>) -> Result<()> {
        let values = if self.calls_nextval {
            run.storage.next_values(sequence, rows * self.count).await?
        } else {
            run.storage.identity_values(sequence, rows * self.count).await?
        };
        run.state.drawn.insert(sequence, values.into_iter());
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

fn draws_of<'a>(values: impl IntoIterator<Item = &'a Expr>) -> BTreeMap<Oid, Draw> {
    let mut draws = BTreeMap::<Oid, Draw>::new();
    for mut value in values {
        while let Op::Cast(_) | Op::Fit(..) = value.op {
            value = &value.args[0];
        }
        let sequence = match &value.op {
            Op::Identity(sequence) => Some(*sequence),
            Op::Call(function) if function.kind() == FunctionKind::Effect(Effect::NextVal) => {
                value.args[0].as_constant().and_then(Value::as_oid)
            }
            _ => None,
        };
        if let Some(draw) = sequence.map(|oid| draws.entry(oid).or_default()) {
            draw.count += 1;
            draw.calls_nextval |= matches!(value.op, Op::Call(_));
        }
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

    fn runs_routines(&self, run: &Run<'_>) -> bool {
        run.plan.calls_volatile_routines
            || self.change.fires(TriggerTiming::Before, TriggerLevel::Row)
            || self.change.partitioning.routing.as_ref().is_some_and(|own| own.layout.has_triggers)
            || self.change.table().is_none()
    }

    pub(super) async fn write_drawing(
        &mut self,
        input: &Node,
        draws: &BTreeMap<Oid, Draw>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        // A routine may use the same sequences. The first row finds that out, before any value is
        // drawn ahead.
        let runs_routines = self.runs_routines(run);
        let mut later_demand = lookahead(input, run);
        let mut demand = if runs_routines { ONE_ROW } else { later_demand };
        let mut batch = Batch::default();
        while batch.fill(input, &input.output, demand, run).await? {
            for (&sequence, per_row) in draws {
                per_row.run(sequence, batch.rows.len(), run).await?;
            }
            while batch.advance(input, run) {
                let expected = if runs_routines { last_values(draws, run) } else { Vec::new() };
                self.write(run).await?;
                for (sequence, value) in expected {
                    if run.host.sequences().current.get(&sequence) != Some(&value) {
                        run.state.drawn.remove(&sequence);
                        later_demand = ONE_ROW;
                    }
                }
                run.pace().await;
            }
            demand = later_demand;
        }
        Ok(())
    }
}

/// What `currval` returns for each sequence after the next row, unless a routine uses it too.
fn last_values(draws: &BTreeMap<Oid, Draw>, run: &Run<'_>) -> Vec<(Oid, i64)> {
    let last = |(sequence, draw): (&Oid, &Draw)| {
        Some((*sequence, *run.state.drawn.get(sequence)?.as_slice().get(draw.count - 1)?))
    };
    draws.iter().filter_map(last).collect()
}

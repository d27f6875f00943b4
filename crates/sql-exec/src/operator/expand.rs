//! Set-returning functions.

use quorate_sql_functions::Effect;
use quorate_sql_functions::{Rows, SqlJson};
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_plan::tree::{Definition, Expand};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_types::{Result, Value};

use super::{Cursor, Pull};
use crate::run::Run;
use crate::{BufferPosition, RowBuffer, RowStream};

#[derive(Default)]
pub(super) struct Expanding {
    input: Cursor,
    sets: Vec<Set>,
    /// The sets keep their arguments.
    memory: Reservation,
    ordinality: i64,
}

enum Set {
    Computed(std::iter::Fuse<Rows>),
    /// The statement keeps its rows.
    Stored(BufferPosition),
    Feed(Box<dyn RowStream>),
}

impl Expanding {
    pub(super) async fn next(
        &mut self,
        expand: &Expand,
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        loop {
            let mut has_row = false;
            for (set, Definition { var, .. }) in self.sets.iter_mut().zip(&expand.sets) {
                let value = match set {
                    Set::Computed(rows) => rows.next().transpose()?,
                    Set::Stored(position) => next_value(
                        run.state.stores.make().stored_sets.entry(*var).or_default(),
                        position,
                    )?,
                    Set::Feed(feed) => {
                        let record = feed.next().await?;
                        run.state.is_feed_drained = feed.is_drained();
                        record
                    }
                };
                has_row |= value.is_some();
                run.state.row.set(*var, value.into());
            }
            if has_row {
                self.ordinality += 1;
                run.state.row.set(expand.ordinality, self.ordinality.into());
                return Ok(true);
            }
            if !run.pull(pull.input(), &mut self.input, pull.demand.loose()).await? {
                return Ok(false);
            }
            Box::pin(self.start(expand, run)).await?;
        }
    }

    async fn start(&mut self, expand: &Expand, run: &mut Run<'_>) -> Result<()> {
        self.sets.clear();
        (self.ordinality, self.memory) = (0, Reservation::default());
        for Definition { var, expr } in &expand.sets {
            let (set, bytes): (Rows, _) = match &expr.op {
                Op::Call(function) if function.is_feed() => {
                    let arguments = run.values(&expr.args).await?;
                    self.sets.push(Set::Feed(run.host.open_feed(&arguments).await?));
                    continue;
                }
                Op::Call(function)
                    if expr.returns_set()
                        && let Some(runner) = function.query_runner() =>
                {
                    let arguments = run.values(&expr.args).await?;
                    let rows =
                        Box::pin(run.call_effect(Effect::Session(runner), &arguments)).await?;
                    let bytes = rows.memory_size();
                    (quorate_sql_functions::elements(rows), bytes)
                }
                Op::Call(function) if function.view().is_some() => {
                    let arguments = run.values(&expr.args).await?;
                    let records = run.view_records(function, arguments).await?;
                    let bytes = row_size(&records);
                    (Box::new(records.into_iter().map(Ok)), bytes)
                }
                op @ (Op::Call(_) | Op::Json(..)) if expr.returns_set() => {
                    let arguments = if expand.stored.contains(var) {
                        stored_arguments(*var, expr, run).await?
                    } else {
                        run.values(&expr.args).await?
                    };
                    // Some functions compute all their rows at once.
                    let before = run.host.thread_bytes();
                    let rows = start_rows(op, &arguments, run)?;
                    let state_bytes = run.host.thread_bytes().wrapping_sub(before).max(0) as usize;
                    (rows, row_size(&arguments) + state_bytes)
                }
                _ if expand.stored.contains(var) => {
                    if !run.state.stores.stored_sets.contains_key(var) {
                        let rows = run.routine_rows(expr).await?;
                        run.state.stores.make().stored_sets.insert(*var, rows);
                    }
                    self.sets.push(Set::Stored(BufferPosition::default()));
                    continue;
                }
                Op::Routine(_) if expr.returns_set() => {
                    // The rows keep their own reservation.
                    let (mut rows, mut position) =
                        (run.routine_rows(expr).await?, BufferPosition::default());
                    (
                        Box::new(std::iter::from_fn(move || {
                            next_value(&mut rows, &mut position).transpose()
                        })),
                        0,
                    )
                }
                _ => {
                    let value = run.value(expr).await?;
                    let bytes = value.memory_size();
                    (Box::new(std::iter::once(Ok(value))), bytes)
                }
            };
            self.memory.grow(bytes, run.host.share())?;
            self.sets.push(Set::Computed(set.fuse()));
        }
        Ok(())
    }
}

/// A built-in set can be huge, so the statement keeps its arguments in place of its rows.
async fn stored_arguments(var: Var, call: &Expr, run: &mut Run<'_>) -> Result<Vec<Value>> {
    if let Some(stored) = run.state.stores.make().stored_sets.get_mut(&var) {
        return Ok(stored.next(&mut BufferPosition::default())?.unwrap_or_default());
    }
    let (arguments, mut stored) = (run.values(&call.args).await?, RowBuffer::default());
    stored.add(arguments.clone(), run)?;
    run.state.stores.make().stored_sets.insert(var, stored);
    Ok(arguments)
}

fn next_value(rows: &mut RowBuffer, position: &mut BufferPosition) -> Result<Option<Value>> {
    Ok(rows.next(position)?.map(|mut row| row.pop().into()))
}

fn start_rows(op: &Op, arguments: &[Value], run: &mut Run<'_>) -> Result<Rows> {
    match op {
        Op::Call(function) => function.rows(arguments, run.host),
        Op::Json(json, _) if let SqlJson::Table(table) = &**json => table.rows(arguments, run.host),
        _ => unreachable!("nothing else returns a set"),
    }
}

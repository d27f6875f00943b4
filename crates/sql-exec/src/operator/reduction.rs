//! The state of a user's aggregate.

use std::mem::take;
use std::sync::Arc;

use quorate_sql_plan::expr::{Expr, Reduction};
use quorate_sql_resources::Reservation;
use quorate_sql_types::{Result, Value};

use crate::Context;
use crate::routine::{Rights, evaluate_with};
use crate::run::{ROW_STEPS, Run};

pub(super) struct Reducing {
    reduction: Arc<Reduction>,
    /// `None` until a row has counted.
    state: Option<Value>,
}

async fn compute(expr: &Expr, row: &[Value], run: &mut Run<'_>) -> Result<Value> {
    run.state.steps += ROW_STEPS;
    let context = &mut Context { storage: run.storage, host: run.host };
    evaluate_with(expr, row, Rights::Checked, context).await
}

impl Reducing {
    pub(super) fn new(reduction: &Arc<Reduction>) -> Self {
        Self { reduction: Arc::clone(reduction), state: None }
    }

    pub(super) fn reset(&mut self) {
        self.state = None;
    }

    /// Adds a row, and accounts for the growth of the state.
    pub(super) async fn add(
        &mut self,
        arguments: &[Value],
        memory: &mut Reservation,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let Reduction { transition, is_strict, .. } = &*self.reduction;
        if *is_strict && arguments.iter().any(Value::is_null) {
            return Ok(());
        }
        let mut row = [&[self.present(run).await?], arguments].concat();
        let next = match &mut row[..] {
            [Value::Null, first, ..] if *is_strict && self.state.is_none() => take(first),
            row => compute(transition, row, run).await?,
        };
        let bytes = next.memory_size();
        let before = self.state.replace(next).map_or(0, |state| state.memory_size());
        memory.resize(memory.bytes().saturating_sub(before) + bytes, run.host.share())
    }

    /// The result for the rows so far.
    pub(super) async fn finish(&self, run: &mut Run<'_>) -> Result<Value> {
        let state = self.present(run).await?;
        compute(&self.reduction.finish, &[state], run).await
    }

    async fn present(&self, run: &mut Run<'_>) -> Result<Value> {
        match &self.state {
            Some(state) => Ok(state.clone()),
            None => compute(&self.reduction.initial, &[], run).await,
        }
    }
}

//! The operators that hold no rows. Those without a state share the cursor of their input.

use quorate_sql_plan::expr::{Expr, Vars};
use quorate_sql_plan::tree::{Definition, Kind};
use quorate_sql_types::Result;

use super::{Cursor, Pull};
use crate::run::Run;

pub(super) async fn values(
    next: &mut usize,
    vars: Vars,
    rows: &[Vec<Expr>],
    run: &mut Run<'_>,
) -> Result<bool> {
    let Some(row) = rows.get(*next) else { return Ok(false) };
    *next += 1;
    let row = run.values(row).await?;
    run.state.row.load(vars, row);
    Ok(true)
}

pub(super) async fn filter(
    input: &mut Cursor,
    conditions: &[Expr],
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    while run.pull(pull.input(), input, pull.demand.loose()).await? {
        let open = match &pull.node.inputs[0].kind {
            Kind::Scan(scan) if run.state.is_scanned_row_exact => scan.undecided(conditions),
            _ => conditions,
        };
        if run.holds(open).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn gate(
    input: &mut Cursor,
    conditions: &[Expr],
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    Ok((input.is_started || run.holds(conditions).await?)
        && run.pull(pull.input(), input, pull.demand).await?)
}

pub(super) async fn compute(
    input: &mut Cursor,
    definitions: &[Definition],
    pull: Pull<'_>,
    run: &mut Run<'_>,
) -> Result<bool> {
    let has_row = run.pull(pull.input(), input, pull.demand).await?;
    if has_row {
        run.define(definitions).await?;
    }
    Ok(has_row)
}

#[derive(Default)]
pub(super) struct Appending {
    place: usize,
    input: Cursor,
}

impl Appending {
    pub(super) async fn next(&mut self, pull: Pull<'_>, run: &mut Run<'_>) -> Result<bool> {
        while let Some(input) = pull.node.inputs.get(self.place) {
            if run.pull(input, &mut self.input, pull.demand).await? {
                return Ok(true);
            }
            *self = Self { place: self.place + 1, input: Cursor::default() };
        }
        Ok(false)
    }
}

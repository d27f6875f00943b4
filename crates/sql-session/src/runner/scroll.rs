//! The position of a cursor, and its moves in both directions.
//!
//! A query only runs forward, so a cursor that can go back keeps the rows that it has passed. Most
//! cursors never do, and many are too large for such a copy. So without SCROLL, the first backward
//! move starts the query again on its snapshot, and the copy begins only then.

use std::sync::Arc;

use quorate_sql_exec::{Execution, Finger, RowArray};
use quorate_sql_parser::utility::Distance;
use quorate_sql_plan::Plan;
use quorate_sql_plan::tree::{Kind, Node};
use quorate_sql_schema::Row;
use quorate_sql_store::StatementView;
use quorate_sql_types::{Result, SqlError, SqlState, Value, work};

use super::Runner;
use super::current_row::CurrentRow;
use super::rows::Rows;
use crate::Client;

/// Rows count from 1. The position 0 is before the first, and one more than the last is after it.
#[derive(Default)]
pub(crate) struct Position {
    current: u64,
    /// The rows that the query has delivered.
    read: u64,
    pub(super) past: Past,
    pub(super) row: CurrentRow,
}

/// How a cursor reaches the rows that it has passed.
#[derive(Default)]
pub(super) enum Past {
    #[default]
    Forgotten,
    Repeatable(Box<Rerun>),
    Kept(Box<History>),
}

pub(super) struct Rerun {
    pub(super) plan: Arc<Plan>,
    pub(super) parameters: Vec<Value>,
    pub(super) view: StatementView,
}

#[derive(Default)]
pub(super) struct History {
    rows: RowArray,
    finger: Finger,
}

/// The numbers of the rows that a move passes.
pub(super) struct Route {
    pub(super) first: u64,
    /// 1 or -1.
    pub(super) step: i64,
    pub(super) count: u64,
}

/// Whether a second run on the same snapshot has the same order. Hash tables that spill do not.
/// PostgreSQL scrolls about the same plans without being asked.
pub(super) fn has_fixed_order(node: &Node) -> bool {
    let keeps_order = matches!(
        node.kind,
        Kind::Unit
            | Kind::Values(..)
            | Kind::Scan(_)
            | Kind::Filter(_)
            | Kind::Gate(_)
            | Kind::Compute(_)
            | Kind::Expand(_)
            | Kind::Barrier
            | Kind::Sort(_)
            | Kind::IncrementalSort(_)
            | Kind::NearestSort(_)
            | Kind::Limit(_)
            | Kind::Append
            | Kind::MergeAppend(_)
    );
    keeps_order && node.inputs.iter().all(has_fixed_order)
}

impl Position {
    pub(super) fn can_scroll(&self) -> bool {
        !matches!(self.past, Past::Forgotten)
    }

    pub(super) fn is_on_row(&self) -> bool {
        (1..=self.read).contains(&self.current)
    }

    /// Follows rows that went straight to the client.
    pub(super) fn pass(&mut self, rows: u64) {
        self.current += rows;
        self.read += rows;
        self.row.handles.clear();
    }

    /// A count from the end needs a cursor that has read all rows.
    pub(super) fn route(&self, distance: Distance) -> Result<Route> {
        let from = |start: u64, offset| start.saturating_add_signed(offset);
        let only = |first| Route { first, step: 1, count: 1 };
        let route = match distance {
            Distance::Forward(0) => only(self.current),
            Distance::Forward(count) => {
                let step = count.signum();
                Route { first: from(self.current, step), step, count: count.unsigned_abs() }
            }
            Distance::Relative(offset) => only(from(self.current, offset)),
            Distance::Absolute(number @ ..0) => only(from(self.read + 1, number)),
            Distance::Absolute(number) => only(from(0, number)),
        };
        let goes_back = matches!(distance, Distance::Forward(..0) | Distance::Relative(..0))
            || route.first < self.current
            || (route.first == self.current && self.is_on_row());
        if goes_back && !self.can_scroll() {
            let message = "cursor can only scan forward";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Only a cursor that is declared with SCROLL can move back."));
        }
        Ok(route)
    }
}

impl Runner<'_> {
    /// Moves to the row with this number. The caller wants at most `further` rows after it.
    pub(super) async fn seek(
        &mut self,
        rows: &mut Box<Rows>,
        position: &mut Position,
        number: u64,
        further: u64,
        client: &mut Option<&mut dyn Client>,
    ) -> Result<Option<Row>> {
        work::spend(4);
        position.current = number;
        if number == 0 {
            return Ok(None);
        }
        if number <= position.read {
            if let Past::Kept(history) = &mut position.past {
                let History { rows, finger } = &mut **history;
                return Ok(Some(rows.get(number as usize - 1, finger)?.clone()));
            }
            self.start_again(rows, position);
        }
        loop {
            let wanted = (number - position.read).saturating_add(further);
            let row = match client {
                Some(client) => self.next_row_for(rows, wanted, *client).await?,
                None => self.next_row(rows, wanted).await?,
            };
            let Some(row) = row else {
                position.current = position.read + 1;
                return Ok(None);
            };
            position.read += 1;
            if let Past::Kept(history) = &mut position.past {
                let _may_rest = self.environment.share.may_rest();
                history.rows.push(row.clone(), self.environment)?;
            }
            if position.read == number {
                return Ok(Some(row));
            }
        }
    }

    fn start_again(&mut self, rows: &mut Box<Rows>, position: &mut Position) {
        let Past::Repeatable(rerun) =
            std::mem::replace(&mut position.past, Past::Kept(Box::default()))
        else {
            unreachable!("only a cursor that can scroll has a route backward")
        };
        let Rerun { plan, parameters, view } = *rerun;
        self.pause(rows);
        self.storage().enter_view(&view);
        let catalog = rows.catalog.take();
        *rows = Rows::running(Arc::clone(&plan), Execution::new(plan, parameters));
        rows.catalog = catalog;
        self.pause(rows);
        position.read = 0;
    }
}

//! DECLARE, FETCH, MOVE and CLOSE, and the cursors of routines.

use std::sync::Arc;

use quorate_sql_exec::{Execution, RowBuffer};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{Declare, Distance, Fetch, Scroll, Utility};
use quorate_sql_plan::tree::Kind;
use quorate_sql_resources::row_size;
use quorate_sql_store::Extent;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::Runner;
use super::portal::{Portal, State, has_failed};
use super::query::changes_rows;
use super::rows::Rows;
use super::scroll::{Past, Position, Rerun, has_fixed_order};
use super::statement::{Invocation, Outcome, Place};
use super::transaction::needs_block;
use crate::{Client, Format, Formats};

#[derive(Clone, Copy)]
pub(crate) struct CursorOptions {
    pub(crate) scroll: Scroll,
    pub(crate) is_held: bool,
    pub(crate) is_binary: bool,
}

/// The passed rows that a move returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    None,
    Last,
    All,
}

impl Runner<'_> {
    pub(super) async fn declare(
        &mut self,
        declare: &Declare,
        invocation: Invocation<'_>,
    ) -> Result<()> {
        let Declare { scroll, is_held, is_binary, .. } = *declare;
        if !is_held && !self.is_in_block(invocation.place) {
            return Err(needs_block("DECLARE CURSOR"));
        }
        let rows = self.open_query(invocation).await?;
        let options = CursorOptions { scroll, is_held, is_binary };
        self.add_cursor(declare.name.clone(), options, rows, invocation)
    }

    /// Fixes what a query sees, but reads nothing yet. A routine's change runs at once.
    pub(crate) fn open_query(
        &mut self,
        invocation: Invocation<'_>,
    ) -> impl Future<Output = Result<Box<Rows>>> {
        invocation.source.plan_for_cursor();
        self.open_rows(invocation)
    }

    /// The same with the plan of an ordinary run.
    pub(super) async fn open_rows(&mut self, invocation: Invocation<'_>) -> Result<Box<Rows>> {
        let plan = self.begin_query(invocation, Extent::Part).await?;
        self.admit_plan(&plan)?;
        if !plan.returns_rows {
            return Err(Rows::none_for_cursor());
        }
        if changes_rows(&plan) && invocation.place != Place::InRoutine {
            return Err(SqlError::unsupported_by_postgres("a cursor that changes rows"));
        }
        // A snapshot would hold collection back for as long as the feed runs.
        if !plan.has_feed || !plan.relations.is_empty() {
            self.storage().take_snapshot().await?;
        }
        let mut execution = Execution::new(
            Arc::clone(&plan),
            invocation.arguments(&plan, self.environment.scope())?,
        );
        // Another role may fetch the rows.
        execution.admit(self.environment)?;
        execution.keep_transition_tables(self.environment);
        let mut rows = Rows::running(Arc::clone(&plan), execution);
        rows.catalog = Some(Arc::clone(&self.environment.catalog));
        if changes_rows(&plan) {
            self.store_rest(&mut rows).await?;
        }
        Ok(rows)
    }

    /// If the rows are those of a query, it must be the open statement.
    pub(crate) fn add_cursor(
        &mut self,
        name: String,
        options: CursorOptions,
        mut rows: Box<Rows>,
        invocation: Invocation<'_>,
    ) -> Result<()> {
        let mut past = if options.scroll == Scroll::Yes {
            Past::Kept(Box::default())
        } else {
            Past::Forgotten
        };
        let plan_bytes = std::mem::take(&mut self.environment.step.plan_memory).bytes();
        let mut bytes = plan_bytes.max(invocation.source.derived_bytes());
        if let Some(plan) = rows.running_plan() {
            let parameters = invocation.arguments(plan, self.environment.scope())?;
            bytes += row_size(&parameters);
            let only_reads = !plan.writes && !plan.has_feed;
            if !only_reads && (options.is_held || options.scroll == Scroll::Yes) {
                let option = if options.is_held { "WITH HOLD" } else { "with SCROLL" };
                let work = if plan.has_feed { "for a feed" } else { "that locks rows" };
                return Err(SqlError::unsupported_by_postgres(format_args!(
                    "a cursor {option} {work}"
                )));
            }
            if only_reads
                && options.scroll == Scroll::Unspecified
                && !matches!(plan.main.root.kind, Kind::Unit)
                && has_fixed_order(&plan.main.root)
            {
                // A second run would have no transition tables.
                let can_repeat = self.environment.calls.trigger_depth() == 0
                    && !options.is_held
                    && !plan.calls_routines
                    && !plan.is_volatile();
                past = match self.storage().statement_view().filter(|_| can_repeat) {
                    Some(view) => {
                        Past::Repeatable(Rerun { plan: Arc::clone(plan), parameters, view }.into())
                    }
                    None => Past::Kept(Box::default()),
                };
            }
        }
        self.pause(&mut rows);
        let oids = rows.plan().into_iter().flat_map(|plan| &plan.cursor_tables);
        let table =
            |oid: &Oid| self.environment.catalog.table(*oid).expect("the query has locked it");
        let tables = oids.map(table).cloned().collect();
        let formats = Formats(Vec::from_iter(options.is_binary.then_some(Format::Binary)));
        let portal = self.open_portal(name, formats, State::Started(rows), bytes)?;
        portal.is_held = options.is_held;
        portal.is_binary = options.is_binary;
        portal.position.past = past;
        portal.position.row.tables = tables;
        portal.text = Some(Arc::clone(&invocation.source.text));
        Ok(())
    }

    pub(super) async fn fetch(
        &mut self,
        fetch: &Fetch,
        client: Option<&mut dyn Client>,
    ) -> Result<Outcome> {
        let kept = if fetch.returns_rows { Kept::All } else { Kept::None };
        self.move_cursor(&fetch.name, fetch.distance, kept, client).await
    }

    pub(crate) async fn move_cursor(
        &mut self,
        name: &str,
        distance: Distance,
        kept: Kept,
        client: Option<&mut dyn Client>,
    ) -> Result<Outcome> {
        let mut portal = self.take_portal(name)?;
        // No rollback moves a cursor back.
        self.environment.step.has_lasting_effect |= portal.is_held;
        let outcome = match portal.state {
            State::Failed | State::Finished => Err(has_failed(name)),
            _ => self.move_portal(&mut portal, distance, kept, client).await,
        };
        if outcome.is_err() {
            (portal.state, portal.position) = (State::Failed, Position::default());
        }
        self.environment.portals.insert(name.into(), portal);
        outcome
    }

    async fn move_portal(
        &mut self,
        portal: &mut Portal,
        distance: Distance,
        kept: Kept,
        mut client: Option<&mut dyn Client>,
    ) -> Result<Outcome> {
        if matches!(portal.state, State::Bound { .. }) {
            self.start_bound(portal).await?;
        }
        let Portal { state: State::Started(rows), position, .. } = portal else {
            return Err(SqlError::unsupported("FETCH from a portal that returns no rows"));
        };
        match distance {
            Distance::Forward(0) | Distance::Relative(0) if kept == Kept::None => {
                return Ok(Outcome::Done(
                    format!("MOVE {}", u8::from(position.is_on_row())).into(),
                ));
            }
            Distance::Absolute(..0) => {
                drop(self.seek(rows, position, u64::MAX, 0, &mut client).await?);
            }
            _ => {}
        }
        let route = position.route(distance)?;
        let (mut buffer, mut last) = (RowBuffer::default(), None);
        let (mut number, mut count) = (route.first, 0);
        while count < route.count
            && let Some(mut row) =
                self.seek(rows, position, number, route.count - count - 1, &mut client).await?
        {
            position.row.take_from(&mut row);
            count += 1;
            number = number.saturating_add_signed(route.step);
            match kept {
                Kept::All => buffer.push(row, self.environment)?,
                Kept::Last | Kept::None => last = Some(row),
            }
            // Only FETCH ALL may end early: drivers take fewer rows than their count for the end.
            if matches!(distance, Distance::Forward(i64::MAX)) && rows.is_feed_drained() {
                break;
            }
        }
        self.pause(rows);
        if kept == Kept::None {
            return Ok(Outcome::Done(format!("MOVE {count}").into()));
        }
        let tag = format!("FETCH {count}").into();
        let mut fetched = Rows::listed(rows.columns().to_vec(), Vec::from_iter(last), tag);
        fetched.catalog.clone_from(&rows.catalog);
        if kept == Kept::All {
            fetched.continue_with(buffer);
        }
        Ok(Outcome::Rows(fetched))
    }

    pub(crate) fn close_cursor(&mut self, name: &str) -> Result<()> {
        if self.environment.portals.get(name).is_some_and(|portal| portal.is_pinned) {
            let message = format!("cannot drop pinned portal \"{name}\"");
            return Err(SqlError::new(SqlState::INVALID_CURSOR_STATE, message));
        }
        self.environment.step.has_lasting_effect |= self.take_portal(name)?.is_held;
        Ok(())
    }

    /// In a simple query, only FETCH from a BINARY cursor returns anything but text.
    pub(super) fn cursor_formats(&self, statement: &Statement) -> Option<Formats> {
        let Statement::Utility(Utility::Fetch(fetch)) = statement else { return None };
        let portal = self.environment.portals.get(&fetch.name)?;
        portal.is_binary.then(|| portal.formats.clone())
    }

    /// Lets these cursors outlast the transaction. Their functions can open and close others.
    pub(super) async fn store_cursors(&mut self, stays: fn(&Portal) -> bool) -> Result<()> {
        let _may_rest = self.environment.share.may_rest();
        let is_due = |portal: &Portal| stays(portal) && portal.needs_transaction();
        while let Some((name, mut portal)) = self.environment.portals.take_first(is_due) {
            if let State::Started(rows) = &mut portal.state {
                self.store_rest(rows).await?;
            }
            if matches!(portal.position.past, Past::Repeatable(_)) {
                portal.position.past = Past::Forgotten;
            }
            self.environment.portals.insert(name, portal);
        }
        Ok(())
    }
}

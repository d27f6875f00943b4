//! A portal is a statement with its parameters, and later its unread rows. A cursor is a portal too.

use std::sync::Arc;

use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{Distance, Utility};
use quorate_sql_plan::{LeafUse, Plan, ResultColumn};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{Catalog, Pending};
use quorate_sql_types::{Result, SqlError, SqlState, Timestamp, Type, Typmod, Value, binary, text};

use super::Runner;
use super::cursor::Kept;
use super::opening::Opening;
use super::plan_locks::{CheckedPlan, Step};
use super::prepared::Loaded;
use super::query::check_columns;
use super::reply::Agreed;
use super::rows::Rows;
use super::scroll::{Past, Position};
use super::statement::{Invocation, Outcome, Place};
use super::statements::reserve_for;
use crate::cache::PlanSource;
use crate::output::send_columns;
use crate::service::count;
use crate::{Bind, Client, Format, Formats, Request, Response, Series, Status};

/// About what the operators of a paused statement hold in parts that are too small for a charge.
const PORTAL_BYTES: usize = 8 << 10;

pub(crate) struct Portal {
    pub(super) number: u64,
    pub(crate) formats: Formats,
    pub(crate) is_held: bool,
    /// It was declared BINARY. The formats of Bind apply only to Execute.
    pub(super) is_binary: bool,
    /// A routine's loop reads it.
    pub(crate) is_pinned: bool,
    pub(super) position: Position,
    /// Its statement, for `pg_cursors`.
    pub(crate) text: Option<Arc<String>>,
    pub(super) created: Timestamp,
    pub(crate) state: State,
    /// Its plan and parameters.
    memory: Reservation,
}

pub(crate) enum State {
    Bound {
        statement: Loaded,
        parameters: Vec<Value>,
        /// The catalog under which they were decoded, if one has a user's type.
        catalog: Option<Arc<Catalog>>,
        /// Its plan, if it runs at once.
        checked: Option<CheckedPlan>,
        opening: Opening,
    },
    Started(Box<Rows>),
    /// A move has failed. The cursor can only be closed.
    Failed,
    /// Its statement has run, and returns no rows.
    Finished,
}

/// When the Execute of a new portal comes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Execute {
    AtOnce,
    Later,
}

impl Portal {
    pub(crate) fn running_plan(&self) -> Option<&Arc<Plan>> {
        match &self.state {
            State::Started(rows) | State::Bound { opening: Opening::Done(rows), .. } => {
                rows.running_plan()
            }
            _ => None,
        }
    }

    /// Its statement, until that runs.
    pub(crate) fn bound_source(&self) -> Option<&Arc<PlanSource>> {
        if let State::Bound { statement, .. } = &self.state {
            statement.source.as_ref()
        } else {
            None
        }
    }

    /// The scans of partitions that it can still start, also to move backwards.
    pub(crate) fn leaf_uses(&self) -> &[LeafUse] {
        let plan = match &self.position.past {
            Past::Repeatable(rerun) => Some(&rerun.plan),
            _ => self.running_plan(),
        };
        plan.map_or(&[], |plan| &plan.leaf_uses)
    }

    /// Follows the end of its transaction.
    pub(super) fn outlast(&mut self) {
        self.position.row.is_outdated = true;
    }

    pub(super) fn needs_transaction(&self) -> bool {
        self.running_plan().is_some() || matches!(self.position.past, Past::Repeatable(_))
    }

    pub(crate) fn columns(&self) -> Option<&[ResultColumn]> {
        match &self.state {
            State::Bound { statement, .. } => statement.prepared.columns(),
            State::Started(rows) => Some(rows.columns()),
            State::Failed | State::Finished => None,
        }
    }
}

pub(super) fn has_failed(name: &str) -> SqlError {
    let message = format!("portal \"{name}\" cannot be run");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}

impl Runner<'_> {
    pub(crate) fn open_portal(
        &mut self,
        name: String,
        formats: Formats,
        state: State,
        bytes: usize,
    ) -> Result<&mut Portal> {
        let portal = self.new_portal(&name, formats, state, bytes)?;
        Ok(self.environment.portals.insert(name, portal))
    }

    fn new_portal(
        &mut self,
        name: &str,
        formats: Formats,
        state: State,
        bytes: usize,
    ) -> Result<Portal> {
        self.environment.portals.make_room_for(name)?;
        let own_bytes = if name.is_empty() { 0 } else { PORTAL_BYTES };
        let memory = reserve_for(name, own_bytes + bytes, &self.environment.share)?;
        Ok(Portal {
            number: self.environment.portals.next_number(),
            formats,
            is_held: false,
            is_binary: false,
            is_pinned: false,
            position: Position::default(),
            text: None,
            created: self.environment.statement_time,
            state,
            memory,
        })
    }

    /// A portal leaves the session while it runs, so an interrupt closes it.
    pub(crate) fn take_portal(&mut self, name: &str) -> Result<Portal> {
        self.environment.portals.remove(name).ok_or_else(|| missing(name))
    }

    pub(crate) async fn bind(&mut self, mut bind: Bind) -> Result<()> {
        let portal = self.bound_portal(&mut bind, Execute::Later).await?;
        self.environment.portals.insert_bound(bind.portal, portal);
        Ok(())
    }

    /// The session lists the portal only if it outlasts its statement.
    pub(crate) async fn run_series(
        &mut self,
        mut series: Series,
        place: Place,
        client: &mut dyn Client,
    ) -> Result<()> {
        if let Some(parse) = series.parse.take() {
            Box::pin(self.parse(*parse)).await?;
            client.send(Response::Parsed);
            self.environment.outbox.send(client);
        }
        let portal = self.bound_portal(&mut series.bind, Execute::AtOnce).await?;
        self.environment.portals.remove("");
        client.send(Response::Bound);
        self.environment.outbox.send(client);
        if series.describes {
            self.describe(&portal, client)?;
        }
        self.environment.log_execution_of(&portal);
        self.run_portal(series.bind.portal, portal, u64::MAX, place, client).await
    }

    async fn bound_portal(&mut self, bind: &mut Bind, execute: Execute) -> Result<Portal> {
        let statement = self.current_statement(&bind.statement)?;
        let prepared = &statement.prepared;
        let (given, needed) = (bind.parameters.len(), prepared.parameters.len());
        if given != needed {
            let message = format!(
                "bind message supplies {given} parameters, but prepared statement \"{}\" requires {needed}",
                bind.statement
            );
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let fits_result =
            prepared.columns.as_ref().is_none_or(|columns| bind.result_formats.fit(columns.len()));
        if !bind.parameter_formats.fit(needed) || !fits_result {
            let message = "bind message has the wrong number of formats";
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let has_user_type = prepared.parameters.iter().any(|ty| ty.is_user_defined());
        let parameters = match self.decode_parameters(bind, &prepared.parameters) {
            // Only the current catalog can prove that an enum lacks a label.
            Err(_) if has_user_type => {
                Box::pin(self.confirm_catalog()).await?;
                self.decode_parameters(bind, &prepared.parameters)?
            }
            decoded => decoded?,
        };
        let catalog = has_user_type.then(|| Arc::clone(&self.environment.catalog));
        let (mut checked, mut opening) = (None, Opening::AtExecute);
        if let Some(source) = statement.source.as_ref().filter(|_| execute == Execute::AtOnce)
            && matches!(*source.statement, Statement::Query(_))
        {
            let invocation = Invocation {
                prepared: Some(prepared),
                parameters: &parameters,
                parameters_catalog: catalog.as_deref(),
                ..Invocation::new(source, Place::Alone)
            };
            checked = self.check_prepared(&statement, Step::BindAndRun(&invocation)).await?;
        } else if let Some(CheckedPlan { plan, .. }) =
            self.check_prepared(&statement, Step::Bind).await?
        {
            opening = Opening::of(&statement, &plan);
        }
        let source_bytes = statement.source.as_ref().map_or(0, |source| source.derived_bytes());
        let bytes = source_bytes + row_size(&parameters);
        let text = prepared.text.as_ref().filter(|_| !bind.portal.is_empty()).cloned();
        let state = State::Bound { statement, parameters, catalog, checked, opening };
        let formats = std::mem::take(&mut bind.result_formats);
        let mut portal = self.new_portal(&bind.portal, formats, state, bytes)?;
        portal.text = text;
        Ok(portal)
    }

    pub(super) fn decode_parameters(&self, bind: &Bind, types: &[Type]) -> Result<Vec<Value>> {
        let mut parameters = Vec::with_capacity(types.len());
        for (index, (bytes, &ty)) in bind.parameters.iter().zip(types).enumerate() {
            let value = match (bytes, bind.parameter_formats.of(index)) {
                (None, _) => Ok(Value::Null),
                (Some(bytes), Format::Binary) => binary::input(bytes, ty, self.environment),
                (Some(bytes), Format::Text) => self
                    .environment
                    .format
                    .client_encoding
                    .decode(bytes)
                    .and_then(|text| text::input(&text, ty, Typmod::NONE, self.environment)),
            };
            parameters.push(
                value.map_err(|error| error.with_context(format!("parameter ${}", index + 1)))?,
            );
        }
        Ok(parameters)
    }

    pub(crate) fn describe_portal(&self, name: &str, client: &mut dyn Client) -> Result<()> {
        self.describe(self.environment.portals.get(name).ok_or_else(|| missing(name))?, client)
    }

    fn describe(&self, portal: &Portal, client: &mut dyn Client) -> Result<()> {
        match portal.columns() {
            Some(columns) => {
                send_columns(&self.environment.format, columns, &portal.formats, client)?;
            }
            None => client.send(Response::NoColumns),
        }
        Ok(())
    }

    /// A plan that was made for this run lives as long as the portal.
    pub(super) fn charge_plan(&mut self, portal: &mut Portal) -> Result<()> {
        let plan_bytes = std::mem::take(&mut self.environment.step.plan_memory).bytes();
        let share = &self.environment.share;
        if plan_bytes > 0 {
            let _may_rest = share.may_rest();
            portal.memory.grow(plan_bytes, share)?;
        }
        Ok(())
    }

    /// Its name stays in use until the transaction ends.
    fn keep_finished(&mut self, name: String, mut portal: Portal) {
        if self.environment.block.is_none() {
            return;
        }
        portal.memory = Reservation::default();
        if let Some(text) = &portal.text {
            portal.memory.record(name.len() + text.len(), &self.environment.share);
        }
        // The statement may have declared a cursor of this name.
        self.environment.portals.insert_unless_taken(name, portal);
    }

    /// Starts the statement of a portal that FETCH or MOVE reaches before any Execute.
    pub(super) fn start_bound<'a>(&'a mut self, portal: &'a mut Portal) -> Pending<'a, ()> {
        Box::pin(async move {
            let State::Bound {
                statement: Loaded { prepared, source: Some(source) },
                parameters,
                catalog,
                opening,
                ..
            } = &mut portal.state
            else {
                return Ok(());
            };
            let Some(columns) = prepared.columns() else { return Ok(()) };
            // A routine would lend the statement its rights, and FETCH could nest without a limit.
            if !self.environment.calls.is_empty()
                || matches!(*source.statement, Statement::Utility(Utility::Fetch(_)))
            {
                return Err(SqlError::unsupported("a nested FETCH before a portal's Execute"));
            }
            // No Execute will log this statement, or show that its errors can quote a secret.
            self.environment.log_query(source);
            let invocation = Invocation {
                prepared: Some(prepared),
                parameters,
                parameters_catalog: catalog.as_deref(),
                rows_max: 1,
                ..Invocation::new(source, Place::WithinText)
            };
            if let Some(rows) = opening.take_rows() {
                portal.state = State::Started(rows);
            } else if let Outcome::Rows(mut rows) = self.run_without_client(invocation).await? {
                check_columns(columns, rows.columns())?;
                self.pause(&mut rows);
                portal.state = State::Started(rows);
            }
            self.charge_plan(portal)
        })
    }

    /// Such a cursor must know each row that it passes, so Execute works like FETCH.
    async fn execute_scrollable(
        &mut self,
        name: &str,
        rows_max: u64,
        client: &mut dyn Client,
    ) -> Result<()> {
        let distance = Distance::Forward(rows_max.try_into().unwrap_or(i64::MAX));
        let Outcome::Rows(mut rows) =
            self.move_cursor(name, distance, Kept::All, Some(&mut *client)).await?
        else {
            unreachable!("FETCH returns rows")
        };
        let portal = self.environment.portals.get(name).expect("a move puts its portal back");
        let formats = portal.formats.clone();
        let sent = self.send_rows(&mut rows, &formats, u64::MAX, client).await?;
        let tag = format!("SELECT {sent}");
        client.send(if sent < rows_max { Response::Complete(&tag) } else { Response::Suspended });
        Ok(())
    }

    pub(crate) async fn execute(
        &mut self,
        name: String,
        rows_max: u64,
        place: Place,
        client: &mut dyn Client,
    ) -> Result<()> {
        let known = self.environment.portals.get(&name);
        if !known.is_some_and(Portal::starts_at_execute) {
            self.admit(None)?;
        }
        if known.is_some_and(|portal| portal.position.can_scroll()) {
            return Box::pin(self.execute_scrollable(&name, rows_max, client)).await;
        }
        let portal = self.take_portal(&name)?;
        self.run_portal(name, portal, rows_max, place, client).await
    }

    async fn run_portal(
        &mut self,
        name: String,
        mut portal: Portal,
        rows_max: u64,
        place: Place,
        client: &mut dyn Client,
    ) -> Result<()> {
        let mut measured = None;
        let outcome = match std::mem::replace(&mut portal.state, State::Finished) {
            State::Failed | State::Finished => {
                self.environment.portals.insert(name.clone(), portal);
                return Err(has_failed(&name));
            }
            State::Started(rows) => Outcome::Rows(rows),
            // The portal of an empty statement can run any number of times.
            state @ State::Bound { statement: Loaded { source: None, .. }, .. } => {
                self.environment.portals.insert(name, Portal { state, ..portal });
                client.send(Response::Empty);
                return Ok(());
            }
            State::Bound {
                statement: Loaded { ref prepared, source: Some(ref source) },
                ref parameters,
                ref catalog,
                ref checked,
                ref mut opening,
            } => {
                let columns = prepared.columns().unwrap_or_default();
                let invocation = Invocation {
                    prepared: Some(prepared),
                    parameters,
                    parameters_catalog: catalog.as_deref(),
                    rows_max,
                    checked: checked.as_ref(),
                    agreed: Some(&Agreed { columns, formats: &portal.formats }),
                    ..Invocation::new(source, place)
                };
                measured = Some((Arc::clone(source), self.report_start(source)));
                let outcome = match opening.take_rows() {
                    Some(rows) => Outcome::Rows(rows),
                    None => self.run(invocation, client).await?,
                };
                if let (Outcome::Rows(rows), None) = (&outcome, source.query()) {
                    check_columns(columns, rows.columns())?;
                }
                outcome
            }
        };
        let tag = match outcome {
            // These end the portal's transaction or savepoint, even if a block continues.
            Outcome::Done(tag) if matches!(&*tag, "COMMIT" | "ROLLBACK") => Some(tag),
            Outcome::Done(tag) => {
                self.keep_finished(name, portal);
                Some(tag)
            }
            Outcome::Rows(mut rows) => {
                let sent = self.send_rows(&mut rows, &portal.formats, rows_max, client).await?;
                let tag = (sent < rows_max && !rows.is_feed_drained()).then(|| rows.tag(sent));
                portal.position.pass(sent);
                portal.state = State::Started(rows);
                let is_closing = name.is_empty() && tag.is_some() && self.commits_at(place);
                if self.environment.block.is_some() && !is_closing {
                    self.keep_open(name, portal)?;
                }
                tag
            }
        };
        // The errors of deferred constraints belong to the Sync that follows.
        let deferred_error = self.environment.step.deferred_error.take();
        if place == Place::Alone && deferred_error.is_none() && !self.has_work_at_commit() {
            self.commit_if_implicit().await?;
        }
        if let Some((source, measurement)) = measured {
            self.report_success(&source, measurement, tag.as_deref().unwrap_or_default());
        }
        self.environment.outbox.send(client);
        client.send(tag.as_deref().map_or(Response::Suspended, Response::Complete));
        deferred_error.map_or(Ok(()), Err)
    }

    /// The name of a portal that must open before this request.
    pub(crate) fn portal_due_before(&mut self, request: &Request) -> Option<String> {
        let spared = match request {
            _ if self.environment.status == Status::Failed => return None,
            Request::Execute { portal, .. } => Some(portal.as_str()),
            // These close the unnamed portal.
            Request::Query(_) | Request::Series(_) => Some(""),
            Request::FunctionCall(_) => None,
            Request::Sync if !self.is_in_implicit_transaction() => None,
            _ => return None,
        };
        self.environment.portals.first_due(spared)
    }

    pub(crate) async fn open_bound(&mut self, name: String) -> Result<()> {
        let mut portal = self.take_portal(&name)?;
        if let State::Bound {
            statement: Loaded { prepared, source: Some(source) },
            parameters,
            catalog,
            opening,
            ..
        } = &mut portal.state
        {
            count(&self.environment.service.counters.statements);
            // No later statement is its whole transaction.
            self.enter_transaction().statements += 1;
            let invocation = Invocation {
                prepared: Some(prepared),
                parameters,
                parameters_catalog: catalog.as_deref(),
                ..Invocation::new(source, Place::WithinText)
            };
            let mut rows = self.open_rows(invocation).await?;
            check_columns(prepared.columns().unwrap_or_default(), rows.columns())?;
            self.pause(&mut rows);
            *opening = Opening::Done(rows);
        }
        self.keep_open(name, portal)
    }

    fn commits_at(&self, place: Place) -> bool {
        place == Place::Alone && self.is_in_implicit_transaction()
    }

    fn keep_open(&mut self, name: String, mut portal: Portal) -> Result<()> {
        self.charge_plan(&mut portal)?;
        self.environment.portals.insert(name, portal);
        Ok(())
    }
}

//! The course of a request: its timeout, its error, and the end of an implicit transaction.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_sql_parser::Parsed;
use quorate_sql_replication::Command;
use quorate_sql_resources::Reservation;
use quorate_sql_routines::locate_in_statement;
use quorate_sql_schema::Pending;
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError, SqlState};

use super::{Deadline, Phase, Session};
use crate::cache::{Key, PlanSource};
use crate::environment::{Environment, StepState};
use crate::logging::Stage;
use crate::routines::Running;
use crate::runner::Place;
use crate::service::count;
use crate::{Cause, Client, Named, Request, Response, Series};

/// What runs under one `statement_timeout`.
enum Step<'a> {
    /// A statement of a simple query.
    Statement(&'a Arc<PlanSource>, Place),
    Request(Request),
    /// Takes the snapshot of the bound portal with this name.
    Open(String),
}

impl Session {
    /// Answers a request, also if it fails. The future must not be dropped, unless the session is.
    ///
    /// # Errors
    /// The session must end with this error.
    pub async fn handle(&mut self, request: Request, client: &mut dyn Client) -> Result<()> {
        match self.phase {
            Phase::Ready => {
                self.environment.interrupt.clear();
                self.follow_system_settings();
            }
            Phase::Skipping if !matches!(request, Request::Sync) => return Ok(()),
            Phase::Skipping => {
                self.send_ready(client);
                return Ok(());
            }
            Phase::Running => {}
        }
        self.phase = Phase::Running;
        self.environment.statement_time = self.environment.service.now();
        let ends_series = matches!(
            request,
            Request::Query(_) | Request::BadQuery(_) | Request::FunctionCall(_) | Request::Sync
        );
        let mut opened = Ok(());
        if self.environment.portals.may_have_due() {
            opened = self.open_portals_before(&request, client).await;
        }
        let result = match request {
            _ if opened.is_err() => opened,
            Request::Query(text) => self.simple_query(text.into(), client).await,
            // The log has a duration for each message.
            Request::Series(series) if self.environment.settings.current.logging.needs_times() => {
                Box::pin(self.one_by_one(series, client)).await
            }
            // An interrupt must not turn a commit that has succeeded into an error.
            Request::Sync if !self.runner().is_in_implicit_transaction() => Ok(()),
            request => self.guarded(Step::Request(request), client).await,
        };
        if let Err(error) = result {
            if error.code == SqlState::DEADLOCK_DETECTED && !error.is_raised {
                Box::pin(self.environment.logger().log_deadlock()).await;
            }
            self.fail(&self.environment.presentable(error), client)?;
        }
        if ends_series {
            self.send_ready(client);
        } else {
            self.share_encoding(client);
        }
        Ok(())
    }

    fn open_portals_before<'a>(
        &'a mut self,
        request: &'a Request,
        client: &'a mut dyn Client,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            while let Some(name) = self.runner().portal_due_before(request) {
                self.guarded(Step::Open(name), client).await?;
            }
            Ok(())
        })
    }

    async fn one_by_one(&mut self, series: Series, client: &mut dyn Client) -> Result<()> {
        let began = self.environment.service.platform.clock();
        for request in series.into_requests() {
            let now = self.environment.service.platform.clock();
            self.environment.step.time_used = now.saturating_sub(began);
            self.guarded(Step::Request(request), client).await?;
        }
        Ok(())
    }

    fn fail(&mut self, error: &SqlError, client: &mut dyn Client) -> Result<()> {
        count(&self.environment.service.counters.errors);
        self.environment.service.store.count_error();
        self.environment.connection.count_failure(error);
        // Any other error, such as the unknown outcome of a commit, must reach the client first.
        let cause = self.environment.interrupt.fatal_cause();
        let is_fatal = cause.is_some_and(|cause| SqlError::from(cause).code == error.code);
        if !is_fatal {
            // The rollback may change the role and the settings.
            self.environment.logger().log_error(error);
        }
        self.environment.log.note_error(error);
        self.runner().abort();
        self.environment.logger().log_temporary_files(&self.environment.share);
        self.phase = Phase::Skipping;
        if is_fatal {
            return Err(error.clone());
        }
        client.send(Response::Error(error));
        Ok(())
    }

    async fn simple_query(&mut self, mut text: Arc<String>, client: &mut dyn Client) -> Result<()> {
        self.environment.log.set_subject(Some(&text));
        self.environment.statements.remove("");
        self.environment.portals.remove("");
        if self.is_for_replication()
            && let Some(command) = Command::parse(&text)?
        {
            return Box::pin(self.answer_command(&text, command, client)).await;
        }
        if let Some(translated) = self.environment.translate_strings(&text)? {
            text = translated;
        }
        let key = Key::of(&text, &None, &self.environment.path);
        if let Some(source) =
            key.and_then(|key| self.environment.service.cache.get(key, &text, &None))
        {
            return self.guarded(Step::Statement(&source, Place::Alone), client).await;
        }
        // A text that returns gets an entry of its own, which is found without reading its tokens.
        let returns = key.is_some_and(|key| self.environment.service.cache.note_sighting(key));
        if key.is_some()
            && !returns
            && let Some(source) = self.source_by_template(&text)
        {
            let outcome = self.guarded(Step::Statement(&source, Place::Alone), client).await;
            return outcome.map_err(|error| locate_in_statement(error, &text));
        }
        let (mut parsed, memory) = self.parse_text(&text)?;
        let Some(last) = parsed.pop() else {
            client.send(Response::Empty);
            return self.guarded(Step::Request(Request::Sync), client).await;
        };
        if parsed.is_empty() {
            let source = PlanSource::new(text, last.statement, None, memory.bytes());
            let outcome = self.guarded(Step::Statement(&source, Place::Alone), client).await;
            outcome.map_err(|error| locate_in_statement(error, &source.text))?;
            if let Some(key) = key.filter(|_| returns) {
                self.environment.service.cache.keep(key, &source);
            }
            return Ok(());
        }
        let earlier = parsed.into_iter().map(|parsed| (parsed, Place::WithinText));
        for (parsed, place) in earlier.chain([(last, Place::EndOfText)]) {
            let source = PlanSource::new(text[parsed.span].to_owned(), parsed.statement, None, 0);
            let outcome = self.guarded(Step::Statement(&source, place), client).await;
            outcome.map_err(|error| locate_in_statement(error, &text))?;
            yield_now().await;
        }
        Ok(())
    }

    /// A call of its own keeps the planner's borrowed state out of the caller's future.
    fn source_by_template(&self, text: &Arc<String>) -> Option<Arc<PlanSource>> {
        self.environment.planning().source_by_template(text)
    }

    async fn guarded(&mut self, step: Step<'_>, client: &mut dyn Client) -> Result<()> {
        let timing = self.log_step(&step).and_then(|stage| self.environment.start_timing(stage));
        let mut watcher = self.environment.logger().watch_lock_waits();
        self.runner().enter_transaction();
        let (supervision, deadline) =
            (Arc::clone(&self.environment.supervision), self.step_deadline());
        let Environment { settings, service, step: state, .. } = &mut self.environment;
        let timeout_ms = settings.current.timeouts.statement;
        let time_left =
            timeout_ms.map(|ms| Duration::from_millis(ms).saturating_sub(state.time_used));
        state.expiry = time_left.map(|time| service.platform.clock() + time);
        let verified = async {
            match self.take_step(step, client).await {
                Ok(()) => Ok(()),
                Err(error) => Err(self.runner().verify_error(error).await),
            }
        };
        let result = {
            let verified = pin!(verified);
            let mut supervised = pin!(supervision.run(deadline, verified));
            poll_fn(move |context| {
                let polled = supervised.as_mut().poll(context);
                if let Some(watcher) = watcher.as_mut().filter(|_| polled.is_pending()) {
                    // It never ends.
                    let _ = watcher.as_mut().poll(context);
                }
                polled
            })
            .await
        };
        let result = result.map_err(|error| self.environment.step.respect_commit(error));
        if result.is_ok() {
            self.environment.logger().log_temporary_files(&self.environment.share);
            if let Some(timing) = timing {
                self.environment.logger().log_duration(timing);
            }
        }
        self.environment.outbox.send(client);
        self.environment.calls.running = Running::Nothing;
        self.environment.step = StepState::default();
        result
    }

    /// Tells the log which statement the step concerns. `None` if its duration is of no interest.
    fn log_step(&mut self, step: &Step<'_>) -> Option<Stage> {
        match step {
            Step::Statement(source, _) => {
                self.environment.log_query(source);
                Some(Stage::Query)
            }
            Step::Request(request) => self.environment.log_request(request),
            Step::Open(name) => {
                self.environment.log_opening(name);
                None
            }
        }
    }

    /// As in PostgreSQL, parsing a text counts towards the timeout of its first statement.
    pub(super) fn step_deadline(&self) -> Option<Deadline> {
        let used_ms = self.environment.step.time_used.as_millis() as u64;
        let timeout_ms = self.environment.settings.current.timeouts.statement;
        self.deadline(timeout_ms.map(|ms| ms.saturating_sub(used_ms)), Cause::StatementTimeout)
    }

    /// Also returns the charge for the trees.
    fn parse_text(&mut self, text: &str) -> Result<(Vec<Parsed>, Reservation)> {
        let (service, deadline) = (&self.environment.service, self.step_deadline());
        let began = deadline.map(|_| service.platform.clock());
        let (parsed, bytes) = service
            .measure(|| self.environment.supervision.compute(deadline, || service.parse(text)));
        let (parsed, mut memory) = (parsed?, Reservation::default());
        memory.grow(bytes, &self.environment.share)?;
        self.environment.step.time_used =
            began.map_or(Duration::ZERO, |began| service.platform.clock().saturating_sub(began));
        Ok((parsed, memory))
    }

    async fn take_step(&mut self, step: Step<'_>, client: &mut dyn Client) -> Result<()> {
        if client.is_full() {
            client.flush().await?;
        }
        self.runner().refresh();
        self.share_encoding(client);
        let place_of = |is_last| if is_last { Place::Alone } else { Place::InPipeline };
        let request = match step {
            Step::Statement(source, place) => {
                return self.runner().answer(source, place, client).await;
            }
            Step::Open(name) => return Box::pin(self.runner().open_bound(name)).await,
            Step::Request(request) => request,
        };
        match request {
            Request::Parse(parse) => {
                self.runner().parse(parse).await?;
                client.send(Response::Parsed);
            }
            Request::Bind(bind) => {
                self.runner().bind(bind).await?;
                client.send(Response::Bound);
            }
            Request::Describe(Named::Statement(name)) => {
                self.runner().describe_statement(&name, client).await?;
            }
            Request::Describe(Named::Portal(name)) => {
                self.runner().describe_portal(&name, client)?;
            }
            Request::Execute { portal, rows_max, is_last } => {
                self.runner().execute(portal, rows_max, place_of(is_last), client).await?;
            }
            Request::Series(series) => {
                let place = place_of(series.is_last);
                self.runner().run_series(series, place, client).await?;
            }
            Request::Close(named) => {
                match named {
                    Named::Statement(name) => self.environment.statements.remove(&name),
                    Named::Portal(name) => drop(self.environment.portals.remove(&name)),
                }
                client.send(Response::Closed);
            }
            Request::FunctionCall(call) => {
                Box::pin(self.runner().call_function(call, client)).await?;
            }
            Request::Sync => self.runner().commit_if_implicit().await?,
            Request::BadQuery(error) | Request::Bad(error) => return Err(error),
            Request::Query(_) => unreachable!("each of its statements is a step"),
        }
        Ok(())
    }
}

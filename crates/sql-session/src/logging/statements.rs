//! The lines before and after a statement: its text, its duration and its temporary files.
//!
//! The simple protocol has the stage `query`. The extended protocol times `parse`, `bind` and
//! `execute` apart, and `commit` if Sync ends the transaction.

use std::time::Duration;

use quorate_sql_parser::ast::Body;
use quorate_sql_parser::ddl::{Ddl, TableQuery};
use quorate_sql_parser::utility::{CopyFlow, Utility};
use quorate_sql_parser::{Query, Statement};
use quorate_sql_resources::Share;

use super::settings::Class;
use super::subject::{Executed, Subject};
use super::{LogLine, Logger, secrets};
use crate::cache::PlanSource;
use crate::environment::Environment;
use crate::options::is_on;
use crate::runner::{Portal, PortalState};
use crate::{Named, Request, Series, Service};

/// The work that a duration covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Query,
    Parse,
    Bind,
    Execute,
    /// `Sync` ends an implicit transaction.
    Commit,
}

impl Stage {
    fn name(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Parse => "parse",
            Self::Bind => "bind",
            Self::Execute => "execute",
            Self::Commit => "commit",
        }
    }
}

/// A step whose duration may get a line.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    stage: Stage,
    began: Duration,
}

impl Environment {
    /// Precedes a statement of a simple query.
    pub(crate) fn log_query(&mut self, source: &PlanSource) {
        self.log.subject = Some(self.subject_of(source));
        self.logger().log_statement(&source.statement);
    }

    /// Precedes a request of the extended protocol.
    pub(crate) fn log_request(&mut self, request: &Request) -> Option<Stage> {
        let text_of = |name: &str| self.statements.get(name).ok()?.text.as_ref();
        let (text, stage) = match request {
            Request::Execute { portal, .. } => {
                self.log_execution(portal);
                return Some(Stage::Execute);
            }
            // The last statement stands for its transaction.
            Request::Sync => return Some(Stage::Commit),
            Request::Parse(parse) => (Some(&parse.text), Some(Stage::Parse)),
            Request::Series(Series { parse: Some(parse), .. }) => {
                (Some(&parse.text), Some(Stage::Bind))
            }
            Request::Bind(bind) | Request::Series(Series { bind, .. }) => {
                (text_of(&bind.statement), Some(Stage::Bind))
            }
            Request::FunctionCall(_) => (None, Some(Stage::Query)),
            Request::Describe(Named::Statement(name)) => (text_of(name), None),
            _ => (None, None),
        };
        self.log.set_subject(text);
        stage
    }

    /// An error concerns the portal's statement, which only its Execute logs.
    pub(crate) fn log_opening(&mut self, name: &str) {
        self.log.subject = self.portals.get(name).and_then(|portal| self.subject_of_portal(portal));
    }

    fn log_execution(&mut self, name: &str) {
        let portal = self.portals.get(name);
        let source = portal.and_then(Portal::bound_source).cloned();
        self.log.subject = portal.and_then(|portal| self.subject_of_portal(portal));
        source.inspect(|source| self.logger().log_statement(&source.statement));
    }

    /// The same for a portal that the session does not list.
    pub(crate) fn log_execution_of(&mut self, portal: &Portal) {
        self.log.subject = self.subject_of_portal(portal);
        portal.bound_source().inspect(|source| self.logger().log_statement(&source.statement));
    }

    fn subject_of_portal(&self, portal: &Portal) -> Option<Subject> {
        let (PortalState::Bound { statement, parameters, .. }, Some(source)) =
            (&portal.state, portal.bound_source())
        else {
            // The unnamed portal keeps no text, and is usually the latest statement.
            return portal.text.as_ref().or(self.query.as_ref()).map(Subject::new);
        };
        let mut subject = self.subject_of(source);
        if self.settings.current.logging.needs_parameters() {
            subject.keep_parameters(parameters, &statement.prepared.parameters);
        }
        Some(subject)
    }

    fn subject_of(&self, source: &PlanSource) -> Subject {
        let mut subject = Subject::new(&source.text);
        subject.executed = executed_name(&source.statement).map_or(Executed::Nothing, |name| {
            let text = self.statements.get(name).ok().and_then(|prepared| prepared.text.clone());
            text.map_or(Executed::Unknown, Executed::Text)
        });
        subject
    }

    /// Call it before the step enters its transaction.
    pub(crate) fn start_timing(&mut self, stage: Stage) -> Option<Timing> {
        let settings = &self.settings.current.logging;
        if self.block.is_none() {
            self.log.is_sampled = draws(&self.service, settings.transaction_rate);
        }
        settings.needs_times().then(|| Timing { stage, began: self.service.platform.clock() })
    }
}

impl Logger<'_> {
    fn log_statement(&self, statement: &Statement) {
        let settings = self.log_settings();
        if settings.statements == Class::None || settings.statements < self.class_of(statement) {
            return;
        }
        let line = self.line_with_command(statement);
        self.log_event("statement", &self.with_subject(line, settings.parameter_bytes));
    }

    /// Precedes a statement of a routine, a trigger or DO. The client's own text may not show that
    /// they change definitions or rights.
    pub(crate) fn log_nested(&self, source: &PlanSource) {
        let PlanSource { text, statement, .. } = source;
        if self.log_settings().statements != Class::None
            && self.class_of(statement) == Class::Definition
        {
            let shown = secrets::concealed_nested(text, statement);
            self.log_event(
                "nested statement",
                &self.line_with_command(statement).statement(&shown),
            );
        }
    }

    /// A long comment could push the command out of the line.
    fn line_with_command(&self, statement: &Statement) -> LogLine {
        match statement {
            Statement::Ddl(ddl) => self.log_line().text("command", ddl.command()),
            _ => self.log_line(),
        }
    }

    fn class_of(&self, statement: &Statement) -> Class {
        match statement {
            Statement::Query(query) => class_of_query(query),
            Statement::Ddl(Ddl::Truncate(_)) => Class::Change,
            Statement::Ddl(
                Ddl::Lock(_) | Ddl::Checkpoint | Ddl::Maintain(..) | Ddl::Reindex(_),
            ) => Class::All,
            Statement::Ddl(_) => Class::Definition,
            Statement::Utility(Utility::Copy(copy)) => match &copy.flow {
                CopyFlow::In { .. } => Class::Change,
                CopyFlow::Out(query) => class_of_query(query),
                CopyFlow::OutOfTable { .. } => Class::All,
            },
            Statement::Utility(Utility::Prepare { query, .. }) => class_of_query(&query.tree),
            Statement::Utility(Utility::Execute { name, .. }) => {
                let source = self.statements.source(name, self.service, self.path).ok().flatten();
                source.as_deref().and_then(PlanSource::query).map_or(Class::All, class_of_query)
            }
            Statement::Utility(Utility::Explain { options, statement })
                if is_on(options, "analyze") =>
            {
                self.class_of(statement)
            }
            Statement::Utility(_) => Class::All,
        }
    }

    pub(crate) fn log_replication_command(&self) {
        if self.log_settings().replication_commands {
            self.log_event("replication command", &self.with_subject(self.log_line(), 0));
        }
    }

    /// Follows a step that has succeeded.
    pub(crate) fn log_duration(&self, Timing { stage, began }: Timing) {
        let settings = self.log_settings();
        let time = self.service.platform.clock().saturating_sub(began);
        let reaches = |least: Option<Duration>| least.is_some_and(|least| time >= least);
        let shows_statement = self.log.is_sampled
            || reaches(settings.slow_from)
            || (reaches(settings.sampled_from) && draws(self.service, settings.statement_rate));
        if shows_statement || settings.durations {
            let mut line = self.log_line().duration(time).plain("stage", stage.name());
            if shows_statement {
                line = self.with_subject(line, settings.parameter_bytes);
            }
            self.log_event("duration", &line);
        }
    }

    /// Reports the files that have closed since the last call.
    pub(crate) fn log_temporary_files(&self, share: &Share) {
        if let Some(closed) = share.take_closed() {
            let line = self.log_line().plain("files", closed.files).plain("bytes", closed.bytes);
            self.log_event("temporary files", &self.with_subject(line, 0));
        }
    }
}

fn draws(service: &Service, rate: f64) -> bool {
    rate > 0.0 && service.platform.random() as f64 <= rate * u64::MAX as f64
}

fn class_of_query(query: &Query) -> Class {
    let common = query.with.iter().flat_map(|with| &with.tables).map(|table| &table.query);
    let changes = common.chain([query]).any(|part| matches!(part.body, Body::Change(_)));
    if changes { Class::Change } else { Class::All }
}

fn executed_name(statement: &Statement) -> Option<&str> {
    match statement {
        Statement::Utility(Utility::Execute { name, .. }) => Some(name),
        Statement::Utility(Utility::Explain { statement, .. }) => executed_name(statement),
        Statement::Ddl(Ddl::CreateTableAs(create)) => match &create.query {
            TableQuery::Prepared(name, _) => Some(name),
            _ => None,
        },
        _ => None,
    }
}

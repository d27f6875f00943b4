//! Passes each kind of statement to the code that runs it.

use std::borrow::Cow;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use quorate_sql_bind::{Scope, Variables};
use quorate_sql_ddl::Profile;
use quorate_sql_exec::SequenceValues;
use quorate_sql_functions::SettingScope;
use quorate_sql_parser::Statement;
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_parser::utility::{Assignment, Discard, Set, Utility};
use quorate_sql_plan::{Plan, ResultColumn};
use quorate_sql_schema::Catalog;
use quorate_sql_types::{Notice, Result, Severity, SqlError, SqlState, Value};

use super::Runner;
use super::plan_locks::CheckedPlan;
use super::reply::Agreed;
use super::rows::{Rows, text_columns};
use super::statements::Prepared;
use super::transaction::needs_block;
use crate::backups::check_backup_setting;
use crate::cache::PlanSource;
use crate::identity::{AUTHORIZATION, names_a_role};
use crate::output::send_columns;
use crate::routines::{OpenQueries, Running};
use crate::service::count;
use crate::settings::Definition;
use crate::{Client, Response, Status};

/// A statement with all that it needs to run once.
#[derive(Clone, Copy)]
pub(crate) struct Invocation<'a> {
    pub(crate) source: &'a PlanSource,
    /// What the client knows about its types.
    pub(crate) prepared: Option<&'a Prepared>,
    pub(crate) parameters: &'a [Value],
    /// The catalog under which they were built, if they can hold rows.
    pub(crate) parameters_catalog: Option<&'a Catalog>,
    /// In a routine, they replace the parameters.
    pub(crate) variables: Option<&'a dyn Variables>,
    pub(crate) place: Place,
    /// The rows that the client wants for now.
    pub(crate) rows_max: u64,
    /// Present for an Execute.
    pub(crate) agreed: Option<&'a Agreed<'a>>,
    /// Present if Bind has just checked this plan, and locked its tables.
    pub(crate) checked: Option<&'a CheckedPlan>,
}

impl<'a> Invocation<'a> {
    pub(crate) fn new(source: &'a PlanSource, place: Place) -> Self {
        Self {
            source,
            prepared: None,
            parameters: &[],
            parameters_catalog: None,
            variables: None,
            place,
            rows_max: u64::MAX,
            agreed: None,
            checked: None,
        }
    }

    /// The values of the parameters, for a plan of the session's present catalog.
    pub(crate) fn arguments(&self, plan: &Plan, scope: Scope<'_>) -> Result<Vec<Value>> {
        if let Some(literals) = &self.source.literals {
            return Ok(literals.arguments());
        }
        match (self.variables, self.parameters_catalog) {
            (Some(variables), _) => variables.arguments(plan, &scope),
            (None, Some(own)) => {
                let adopt = |value: &Value| scope.catalog.adopt(value.clone(), own, scope.format);
                self.parameters.iter().map(adopt).collect()
            }
            (None, None) => Ok(self.parameters.to_vec()),
        }
    }
}

/// Where a statement stands among the client's requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// It is the whole request, and `Ready` follows.
    Alone,
    /// It is the whole request, and others may follow.
    InPipeline,
    /// Further statements follow in its text.
    WithinText,
    /// It is the last of several in its text.
    EndOfText,
    /// A routine runs it.
    InRoutine,
}

pub(crate) enum Outcome {
    /// The command's tag.
    Done(Cow<'static, str>),
    Rows(Box<Rows>),
}

impl Runner<'_> {
    /// Runs a statement of a simple query.
    pub(crate) async fn answer(
        &mut self,
        source: &PlanSource,
        place: Place,
        client: &mut dyn Client,
    ) -> Result<()> {
        let invocation = Invocation::new(source, place);
        let measurement = self.report_start(source);
        let tag = match self.run(invocation, client).await? {
            Outcome::Done(tag) => tag,
            Outcome::Rows(mut rows) => {
                let formats = self.cursor_formats(&source.statement).unwrap_or_default();
                send_columns(&self.environment.format, rows.columns(), &formats, client)?;
                let sent = self.send_rows(&mut rows, &formats, u64::MAX, client).await?;
                rows.tag(sent)
            }
        };
        // Clients take the last tag as the report of the commit.
        if place != Place::WithinText {
            self.commit_if_implicit().await?;
        }
        self.report_success(source, measurement, &tag);
        self.environment.outbox.send(client);
        client.send(Response::Complete(&tag));
        Ok(())
    }

    pub(crate) async fn run(
        &mut self,
        invocation: Invocation<'_>,
        client: &mut dyn Client,
    ) -> Result<Outcome> {
        self.admit(Some(&invocation.source.statement))?;
        count(&self.environment.service.counters.statements);
        self.enter_transaction().statements += 1;
        // The rare statements are boxed, to keep this future small.
        match &*invocation.source.statement {
            Statement::Utility(Utility::Copy(copy)) => {
                let rows = Box::pin(self.copy(copy, invocation, client)).await?;
                Ok(Outcome::Done(format!("COPY {rows}").into()))
            }
            Statement::Utility(Utility::Fetch(fetch)) => {
                Box::pin(self.fetch(fetch, Some(client))).await
            }
            _ => {
                let outbox = Arc::clone(&self.environment.outbox);
                outbox.deliver_during(pin!(self.run_without_client(invocation)), client).await
            }
        }
    }

    /// Runs any statement but COPY.
    pub(crate) async fn run_without_client(
        &mut self,
        invocation: Invocation<'_>,
    ) -> Result<Outcome> {
        match &*invocation.source.statement {
            Statement::Query(_)
            | Statement::Utility(Utility::Call(_) | Utility::Do(_) | Utility::Execute { .. }) => {
                self.run_with_retries(invocation).await
            }
            Statement::Utility(Utility::Control(control)) => {
                Ok(Outcome::Done(self.control(control).await?.into()))
            }
            Statement::Utility(utility) => Box::pin(self.run_utility(utility, invocation)).await,
            Statement::Ddl(ddl @ Ddl::Lock(_)) => {
                let were_modes_fixed = self.environment.settings.are_modes_fixed;
                let outcome = Box::pin(self.run_ddl(ddl, invocation, None)).await;
                self.keep_modes_open(were_modes_fixed);
                outcome
            }
            Statement::Ddl(ddl @ Ddl::CreateTableAs(_)) => {
                Box::pin(self.create_table_as(ddl, invocation)).await
            }
            Statement::Ddl(ddl) => Box::pin(self.run_ddl(ddl, invocation, None)).await,
        }
    }

    /// Whether the running statement is known to share its transaction.
    pub(crate) fn is_in_block(&self, place: Place) -> bool {
        self.environment.status != Status::Idle
            || matches!(place, Place::WithinText | Place::EndOfText | Place::InRoutine)
            || self.environment.block.as_ref().is_some_and(|block| block.statements > 1)
    }

    pub(super) async fn run_ddl(
        &mut self,
        ddl: &Ddl,
        invocation: Invocation<'_>,
        profile: Option<&OnceLock<Profile>>,
    ) -> Result<Outcome> {
        if ddl.writes() {
            self.admit_write(ddl.command())?;
        }
        check_backup_setting(&self.environment.service, self.environment.access(), ddl)?;
        let checked = self.environment.with_checked_default(ddl)?;
        let mut notices = Vec::new();
        self.enter_read_mode().await?;
        self.storage();
        let tag = self
            .execute_ddl(checked.as_ref().unwrap_or(ddl), Some(invocation), profile, &mut notices)
            .await;
        notices.into_iter().for_each(|notice| self.environment.notify(notice));
        let tag = tag?;
        // A change in several steps ends with a commit, also in a pipeline.
        if self.storage().has_begun_steps() {
            self.commit_if_implicit().await?;
        }
        Ok(Outcome::Done(tag.into()))
    }

    /// The caller has prepared the storage. The session's own statements have no invocation.
    pub(crate) async fn execute_ddl(
        &mut self,
        ddl: &Ddl,
        invocation: Option<Invocation<'_>>,
        profile: Option<&OnceLock<Profile>>,
        notices: &mut Vec<Notice>,
    ) -> Result<String> {
        let types = invocation
            .iter()
            .filter_map(|invocation| invocation.prepared)
            .flat_map(|prepared| &prepared.parameters);
        let parameters = Vec::from_iter(
            types
                .copied()
                .zip(invocation.iter().flat_map(|invocation| invocation.parameters).cloned()),
        );
        let random = || u128::from(self.environment.service.platform.random());
        let salt = (random() << 64 | random()).to_be_bytes();
        let values = self.environment.settings.current.clone();
        self.environment.calls.running = match ddl {
            // It marks its tables as in use, so its triggers may truncate others.
            Ddl::Truncate(_) => Running::Nothing,
            _ => Running::Ddl(None),
        };
        let is_nested = !self.environment.calls.is_empty();
        // The session's own DDL, at a commit, follows the last fetch.
        let meets_cursor = invocation.is_some()
            && self.environment.portals.values().any(|portal| !portal.leaf_uses().is_empty());
        let watched = self.transaction.as_mut().filter(|_| is_nested || meets_cursor);
        let before =
            watched.map(|transaction| (transaction.mark_ddl(), Arc::clone(transaction.catalog())));
        let context = quorate_sql_ddl::Context {
            is_in_block: invocation.is_none_or(|invocation| self.is_in_block(invocation.place)),
            session_user: values.identity.session_user,
            database: self.environment.path.database,
            search_path: &values.search_path,
            temporary_schema: &self.environment.connection.temporary_schema().clone(),
            parameters: &parameters,
            variables: invocation.and_then(|invocation| invocation.variables),
            rules: values.planning.rules,
            statistics_target: values.planning.statistics_target,
            definition_bytes_max: self.environment.service.limits.definition_bytes,
            refuses_policies: values.refuses_policies,
            allows_unmatched_oids: values.allows_unmatched_oids,
            salt,
            notices,
            profile,
            transaction: self.transaction.as_mut().expect("it was just prepared"),
            host: self.environment,
        };
        let tag = quorate_sql_ddl::execute(ddl, context).await;
        self.refresh();
        if let Some((mark, catalog)) = before.filter(|_| tag.is_ok()) {
            let changed = self.storage().objects_changed_since(mark);
            if is_nested {
                self.check_nested_ddl(ddl, &changed, &catalog)?;
            }
            if invocation.is_some() {
                OpenQueries::of(self.environment).check_unscanned(ddl, &changed, &catalog)?;
            }
        }
        tag
    }

    async fn run_utility(
        &mut self,
        utility: &Utility,
        invocation: Invocation<'_>,
    ) -> Result<Outcome> {
        // No rollback undoes these.
        self.environment.step.has_lasting_effect |= matches!(
            utility,
            Utility::Prepare { .. } | Utility::Deallocate(_) | Utility::Discard(_)
        );
        let tag = match utility {
            Utility::Set(set) => self.set(set, invocation.place).await.map(|()| "SET")?,
            Utility::SetFromCurrent { local_command, name } => {
                let scope = self.setting_scope(*local_command, invocation.place);
                self.set_from_current(name, scope).await.map(|()| "SET")?
            }
            Utility::SetConstraints(set) => {
                self.set_constraints(set, invocation.place).await.map(|()| "SET CONSTRAINTS")?
            }
            Utility::Listen(channel) => {
                self.environment.channels.listen(channel, &self.environment.share)?;
                "LISTEN"
            }
            Utility::Unlisten(channel) => self.unlisten(channel.as_deref()).map(|()| "UNLISTEN")?,
            Utility::Notify { channel, payload } => {
                self.environment.queue_notification(channel, payload).map(|()| "NOTIFY")?
            }
            Utility::Reset(name) => {
                match name {
                    Some(name) => {
                        self.environment.set(name, None, SettingScope::Session)?;
                    }
                    None => self.environment.settings.reset_all(),
                }
                "RESET"
            }
            Utility::Show(name) => return self.show(name.as_deref()),
            Utility::Discard(what) => self.discard(what, invocation.place).await?,
            Utility::Prepare { name, types, query } => {
                self.prepare_named(name, types, query).await.map(|()| "PREPARE")?
            }
            Utility::Deallocate(Some(name)) => {
                self.environment.statements.get(name)?;
                self.environment.statements.remove(name);
                "DEALLOCATE"
            }
            Utility::Deallocate(None) => {
                self.environment.statements.remove_named();
                "DEALLOCATE ALL"
            }
            Utility::Declare(declare) => {
                self.declare(declare, invocation).await.map(|()| "DECLARE CURSOR")?
            }
            Utility::Fetch(fetch) => return self.fetch(fetch, None).await,
            Utility::Close(Some(name)) => self.close_cursor(name).map(|()| "CLOSE CURSOR")?,
            Utility::Close(None) => {
                for name in self.environment.portals.names() {
                    self.close_cursor(&name)?;
                }
                "CLOSE CURSOR ALL"
            }
            Utility::Explain { options, statement } => {
                return self.explain(options, statement, invocation).await;
            }
            Utility::Control(_)
            | Utility::Copy(_)
            | Utility::Call(_)
            | Utility::Do(_)
            | Utility::Execute { .. } => {
                unreachable!("the callers run {}", utility.command())
            }
        };
        Ok(Outcome::Done(tag.into()))
    }

    fn unlisten(&mut self, channel: Option<&str>) -> Result<()> {
        self.environment.channels.unlisten(channel, &self.environment.share)
    }

    /// Warns if the change would end at once.
    fn setting_scope(&mut self, local_command: Option<&str>, place: Place) -> SettingScope {
        if let Some(command) = local_command.filter(|_| !self.is_in_block(place)) {
            self.environment
                .notify(Notice { severity: Severity::Warning, report: needs_block(command) });
        }
        local_command.map_or(SettingScope::Session, |_| SettingScope::Transaction)
    }

    async fn set_from_current(&mut self, name: &str, scope: SettingScope) -> Result<()> {
        if names_a_role(name) {
            self.confirm_catalog().await?;
        }
        let value = self.environment.shown_settings().show(name)?;
        self.environment.set(name, Some(&value), scope)
    }

    async fn set(&mut self, set: &Set, place: Place) -> Result<()> {
        let scope = self.setting_scope(set.local_command, place);
        if let [only] = &set.assignments[..]
            && only.name == Assignment::SNAPSHOT
        {
            return self.import_snapshot(&only.text()?.unwrap_or_default()).await;
        }
        if set.assignments.iter().any(|assignment| names_a_role(&assignment.name)) {
            self.confirm_catalog().await?;
        }
        set.assignments.iter().try_for_each(|assignment| {
            self.environment.set(&assignment.name, assignment.text()?.as_deref(), scope)
        })
    }

    fn show(&self, name: Option<&str>) -> Result<Outcome> {
        let described = |setting: &Definition| {
            let value = self.environment.shown_settings().show(setting.name)?;
            Ok([setting.name, &value, setting.description].map(Value::text).into())
        };
        let rows = match name {
            Some(name) => vec![vec![Value::text(self.environment.shown_settings().show(name)?)]],
            None => Definition::all().into_iter().map(described).collect::<Result<_>>()?,
        };
        Ok(Outcome::Rows(Rows::listed(show_columns(name), rows, "SHOW".into())))
    }

    async fn discard(&mut self, what: &Discard, place: Place) -> Result<&'static str> {
        if *what == Discard::All {
            if self.is_in_block(place) {
                let message = "DISCARD ALL cannot run inside a transaction block";
                return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
            }
            self.environment.statements.remove_named();
            self.environment.portals.clear();
            self.environment.set(AUTHORIZATION, None, SettingScope::Session)?;
            self.environment.settings.reset_all();
            self.environment.connection.unlock_all();
            self.unlisten(None)?;
        }
        if matches!(what, Discard::All | Discard::Temporary) {
            self.discard_temporary().await?;
        }
        if matches!(what, Discard::All | Discard::Sequences) {
            self.environment.sequences = SequenceValues::default();
        }
        // A cached plan equals a new one.
        Ok(match what {
            Discard::All => "DISCARD ALL",
            Discard::Plans => "DISCARD PLANS",
            Discard::Sequences => "DISCARD SEQUENCES",
            Discard::Temporary => "DISCARD TEMP",
        })
    }
}

pub(crate) fn show_columns(name: Option<&str>) -> Vec<ResultColumn> {
    match name {
        Some(name) => text_columns(&[Definition::find(name).map_or(name, |known| known.name)]),
        None => text_columns(&["name", "setting", "description"]),
    }
}

//! Runs a command. After a passing failure, it starts again from the stored state, just as a new
//! process would.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use quorate_sql_client::{PARAMETERS, Target};
use tokio::time::{Instant, sleep, timeout};

use crate::compare::rights;
use crate::database::MAINTENANCE;
use crate::definitions::{Definitions, Drift};
use crate::flags::Action;
use crate::phases::{self, Work};
use crate::publication::Publication;
use crate::role_map::RoleMap;
use crate::side::{Session, Side};
use crate::skips::Skips;
use crate::state::{self, Phase, State};
use crate::switch::Handover;
use crate::turn::{self, Turn};
use crate::{
    Import, ImportError, ImportOptions, Result, Server, abandon, check, effects, fence, rewrites,
    waits, way_back,
};

const PASSWORD_VARIABLE: &str = "QUORATE_SOURCE_PASSWORD";
/// The variables that prove who the cluster's user is. Without them, a login can only fail.
const CREDENTIALS: [&str; 3] = ["PGPASSWORD", "PGSSLCERT", "PGSSLKEY"];
/// The pause between attempts doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// About a minute. Only `--follow` has no limit.
const FAILURES_MAX: u32 = 16;
const SCHEMA_INTERVAL: Duration = Duration::from_secs(2);
/// For a large schema, the pause is this multiple of the time that its check takes.
const SCHEMA_REST: u32 = 20;
/// A migration can create a table in one transaction, and complete or drop it in the next.
const SCHEMA_CALM: Duration = Duration::from_secs(5);
/// The network may be lost, and the next attempt lifts the fence too.
const LIFT_TIME_MAX: Duration = Duration::from_secs(20);

/// Runs `quorate sql import`, and passes each line for the user to `output`. `interruption` ends
/// with the name of a signal.
///
/// # Errors
/// Whatever another attempt cannot overcome.
pub async fn run(
    options: &ImportOptions,
    mut cluster: Target,
    output: &dyn Fn(&str),
    interruption: impl Future<Output = &'static str>,
) -> Result<()> {
    let mut source = source_of(&options.source, |name| std::env::var(name).ok())?;
    source.allows_older_logins = true;
    // The import itself makes both sides read-only at times.
    source.ignore_read_only_default();
    cluster.ignore_read_only_default();
    let named = cluster.parameters.get("database").filter(|name| *name != MAINTENANCE);
    let copy = named.map_or(source.database(), String::as_str).to_owned();
    let import = &Import {
        source: Side { server: Server::Source, address: source },
        target: Side { server: Server::Target, address: cluster }.in_database(&copy),
        options,
        skips: Skips::new(&options.skip),
        role_map: RoleMap::parse(&options.map_role)?,
        has_given_way: Cell::new(false),
        output,
    };
    match options.action() {
        Action::Check => return check::run(import).await,
        Action::CompareBack => return way_back::compare_all(import).await,
        _ => {}
    }
    // The first connections must succeed, so that a wrong URL is an error.
    let publication = &Publication::of(&mut import.source.open().await?).await?;
    if options.action() == Action::Abandon {
        return abandon::run(import, publication).await;
    }
    let state = State::peek(import).await?;
    let command = Command {
        import,
        publication,
        started: Instant::now(),
        has_begun: Cell::new(state.is_some()),
        handover: Cell::new(Handover::NotBegun),
        late_write: RefCell::new(None),
        blamed: RefCell::new(None),
    };
    command.admit(state.as_ref()).await?;
    // It outlives an interrupted attempt, so that its fence is lifted within the turn.
    let mut turn = None;
    let result = tokio::select! {
        result = command.repeat(&mut turn) => result,
        signal = interruption => Err(ImportError::Refused(format!(
            "interrupted by {signal}. PostgreSQL keeps its log until you repeat the command, or run \
             --abandon"
        ))),
    };
    if let Some(turn) = turn {
        command.maybe_lift(&turn).await;
    }
    command.conclude(result)
}

/// libpq's variables belong to the cluster, as in all other commands. But psql would apply them to
/// the source's URL too, so that URL must leave them no say in its server or its protection.
fn source_of(url: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Target> {
    let mut source = url.parse::<Target>().map_err(|error| Server::Source.failed(error.into()))?;
    for parameter in PARAMETERS {
        let (Some(name), Some(keyword)) = (parameter.variable, parameter.keyword) else { continue };
        let completed = Target::parse(url, |asked| variable(asked).filter(|_| asked == name));
        let is_idle = completed.is_ok_and(|it| it.variables() == source.variables());
        if !is_idle && !CREDENTIALS.contains(&name) {
            return Err(ImportError::Refused(format!(
                "{name} applies only to Quorate: move it into --url, or give the source's URL its \
                 own {keyword}"
            )));
        }
    }
    source.password = source.password.or_else(|| variable(PASSWORD_VARIABLE));
    Ok(source)
}

enum Outcome {
    Done,
    /// The command has yielded its turn, or must amend the schema first.
    Again,
}

struct Command<'a> {
    import: &'a Import<'a>,
    publication: &'a Publication,
    started: Instant,
    /// Whether this command has seen the import. It must not begin another after that has ended.
    has_begun: Cell<bool>,
    handover: Cell<Handover>,
    /// It must survive an attempt that fails after it has removed the stored state.
    late_write: RefCell<Option<String>>,
    /// The source's schema when DDL was last taken for the cause of an error.
    blamed: RefCell<Option<Definitions>>,
}

impl Command<'_> {
    /// Refuses a command that cannot work, before it disturbs the running one.
    async fn admit(&self, state: Option<&State>) -> Result<()> {
        let owner = self.publication.owner(&mut self.import.source.open().await?).await?;
        let problem = match state {
            _ if owner.is_some() && owner.as_ref() != state.map(|state| &state.id) => {
                "PostgreSQL's database has an import into another copy: finish it, or run --abandon"
            }
            _ if self.import.options.action() == Action::Follow => return Ok(()),
            None => "no import is under way: it has ended, or needs --follow first",
            Some(state) if state.phase < Phase::Comparison => {
                "the copy is incomplete: wait until --follow prints \"Following\""
            }
            Some(_) => return Ok(()),
        };
        Err(ImportError::Refused(problem.into()))
    }

    fn conclude(&self, result: Result<()>) -> Result<()> {
        let Err(error) = result else {
            return self.late_write.take().map_or(Ok(()), |late| Err(ImportError::LateWrite(late)));
        };
        if self.handover.get() != Handover::NotBegun {
            return Err(ImportError::Unfinished(Box::new(error)));
        }
        if self.has_begun.get() && self.import.options.action() == Action::Follow {
            self.import.report(effects::undo_advice(self.import));
        }
        Err(error)
    }

    async fn repeat(&self, turn: &mut Option<Turn>) -> Result<()> {
        let is_patient = self.import.options.action() == Action::Follow;
        let (mut pause, mut failures) = (PAUSE_MIN, 0);
        loop {
            let outcome = match Turn::wait(self.import).await {
                Ok(taken) => self.attempt(turn.insert(taken)).await,
                Err(error) => Err(error),
            };
            *turn = None;
            let error = match outcome {
                Ok(Outcome::Done) => return Ok(()),
                Ok(Outcome::Again) => continue,
                Err(error) => error,
            };
            failures += 1;
            if !error.is_passing() || failures >= FAILURES_MAX && !is_patient {
                return Err(error);
            }
            self.import.report(format_args!("Trying again: {error}"));
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    async fn attempt(&self, turn: &Turn) -> Result<Outcome> {
        // After the switch, the copy's sessions belong to the application.
        let may_end_readers =
            || matches!(self.handover.get(), Handover::NotBegun | Handover::Fenced);
        let outcome = tokio::select! {
            outcome = Box::pin(self.work(turn)) => outcome,
            wanted = turn.keep(self.import) => wanted.map(|()| Outcome::Again),
            never = waits::watch_source(self.import) => match never {},
            never = waits::watch_copy(self.import, may_end_readers) => match never {},
        };
        self.maybe_lift(turn).await;
        if matches!(outcome, Err(ImportError::SchemaChanged(_) | ImportError::SlotLost(_))) {
            self.release_source(turn).await;
        }
        outcome
    }

    /// Lifts the fence of a failed switch at once, since the copy may stay unreachable. After a lost
    /// turn, another command may have switched, so only the stored state can decide.
    async fn maybe_lift(&self, turn: &Turn) {
        if self.handover.get() == Handover::Fenced
            && turn.is_held().await
            && let Ok(Ok(())) =
                timeout(LIFT_TIME_MAX, fence::lift(self.import, self.publication)).await
        {
            self.handover.set(Handover::NotBegun);
        }
    }

    /// An import that cannot continue must not leave its slot, nor a publication that blocks the
    /// updates of a table after the rest of a migration.
    async fn release_source(&self, turn: &Turn) {
        if self.handover.get() != Handover::NotBegun || !turn.is_held().await {
            return;
        }
        match turn.during(self.publication.remove(self.import)).await {
            Ok(()) => {
                self.import
                    .report("The import's slot and publication are removed from PostgreSQL.");
            }
            Err(error) => self.import.report(format_args!("Warning: cannot clean up: {error}")),
        }
    }

    async fn work(&self, turn: &Turn) -> Result<Outcome> {
        let Self { import, publication, .. } = *self;
        turn::end_leftovers_in_source(import).await?;
        turn::end_leftovers_in_copy(import).await?;
        let (state, source) = (State::settled(import).await?, import.source.open().await?);
        if state.is_none() && self.handover.get() == Handover::Done {
            return Ok(Outcome::Done);
        }
        self.admit(state.as_ref()).await?;
        let state = match state {
            Some(state) => state,
            None if self.has_begun.get() => {
                import.report("Another command has ended the import.");
                return Ok(Outcome::Done);
            }
            None => phases::begin(import).await?,
        };
        self.has_begun.set(true);
        let mut work = Work { import, publication, source, target: import.target.open().await? };
        if state.phase == Phase::Switched {
            self.handover.set(Handover::Done);
            work.end_readers().await?;
            import.report("Switched. Quorate accepts writes.");
        } else {
            // A switch may have been killed during its pause.
            fence::lift(import, publication).await?;
            self.handover.set(Handover::NotBegun);
            let outcome = self.act(&mut work, &state, turn).await;
            if self.handover.get() != Handover::Done {
                drop(work);
                return self.explain(outcome).await;
            }
            outcome?;
        }
        self.late_write.replace(work.watch_late_writes().await?);
        work.finish().await.map(|()| Outcome::Done)
    }

    async fn act(&self, work: &mut Work<'_>, state: &State, turn: &Turn) -> Result<Outcome> {
        let mut definitions = Definitions::stored(&mut work.target).await?;
        let current = Definitions::current(&mut work.source).await?;
        self.check_schema(&mut work.source, &definitions, &current).await?;
        if state.phase >= Phase::Comparison {
            definitions = self.guarded(work.amend(&state.id)).await?;
        }
        match self.import.options.action() {
            Action::Follow => tokio::select! {
                result = work.follow(state) => result?,
                result = self.watch_schema(&definitions) => return result.map(|()| Outcome::Again),
            },
            Action::Switch => {
                self.guarded(work.compare_for_switch(self.started.elapsed())).await?;
                self.guarded(work.switch(&definitions, turn, &self.handover)).await?;
            }
            _ => {
                let tables = work.tables().await?;
                self.guarded(work.compare(&tables, tables.clone())).await?;
                let Work { import, source, target, .. } = work;
                self.guarded(rights::check_objects(import, source, target)).await?;
            }
        }
        Ok(Outcome::Done)
    }

    /// DDL can cause almost any error, and explains it better. An amendment may even cure it.
    async fn explain(&self, outcome: Result<Outcome>) -> Result<Outcome> {
        let is_final = outcome.as_ref().is_err_and(|error| {
            !error.is_passing() && !matches!(error, ImportError::SchemaChanged(_))
        });
        if !is_final || self.handover.get() != Handover::NotBegun {
            return outcome;
        }
        let target = &mut self.import.target.open().await?;
        let source = &mut self.import.source.open().await?;
        let (stored, current) =
            (Definitions::stored(target).await?, Definitions::current(source).await?);
        let drift = self.check_schema(source, &stored, &current).await?;
        // A second failure with the same schema has another cause, and would repeat without end.
        let is_suspect =
            drift == Drift::Amendable && self.blamed.borrow().as_ref() != Some(&current);
        match outcome {
            Err(error)
                if drift == Drift::Amendable
                    && error.is_violation()
                    && !can_amend(target).await? =>
            {
                Err(leave_outdated_work(target, error).await?)
            }
            // The next attempt lists the source's tables again.
            Err(error)
                if is_suspect && (error.misses_source_table() || can_amend(target).await?) =>
            {
                self.blamed.replace(Some(current));
                Err(ImportError::Disturbed(format!("the schema has changed: {error}")))
            }
            outcome => outcome,
        }
    }

    async fn check_schema(
        &self,
        source: &mut Session,
        stored: &Definitions,
        current: &Definitions,
    ) -> Result<Drift> {
        self.publication.check_identities(source).await.and(stored.drift(current))
    }

    /// Returns when the copy needs an amendment, or a table another comparison.
    async fn watch_schema(&self, definitions: &Definitions) -> Result<()> {
        let (source, target) =
            (&mut self.import.source.open().await?, &mut self.import.target.open().await?);
        let (mut pause, mut seen, mut seen_since) = (SCHEMA_INTERVAL, None, Instant::now());
        let mut known_suspects = rewrites::suspects(source, target, self.publication).await?;
        loop {
            sleep(pause).await;
            let begun = Instant::now();
            let current = Definitions::current(source).await?;
            let drift = self.check_schema(source, definitions, &current).await?;
            if seen.as_ref() != Some(&current) {
                (seen, seen_since) = (Some(current), begun);
            }
            let is_due = drift == Drift::Amendable && begun >= seen_since + SCHEMA_CALM;
            // The work compares the suspects that it has found at its start.
            let suspects = rewrites::suspects(source, target, self.publication).await?;
            if is_due && can_amend(target).await? || !suspects.is_subset(&known_suspects) {
                return Ok(());
            }
            known_suspects = suspects;
            pause = SCHEMA_INTERVAL.max(SCHEMA_REST * begun.elapsed());
        }
    }

    /// Runs long work, and meanwhile keeps the publication from blocking the application's updates.
    async fn guarded<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let guard = async {
            sleep(SCHEMA_INTERVAL).await;
            let mut source = self.import.source.open().await?;
            while self.handover.get() == Handover::NotBegun {
                self.publication.check_identities(&mut source).await?;
                sleep(SCHEMA_INTERVAL).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            result = Box::pin(work) => result,
            failure = guard => failure,
        }
    }
}

/// The first copy or an amendment has met rows that only the source's later DDL allows. Repeating
/// it would fail forever, and keep the slot. Returns the error that replaces the `violation`.
async fn leave_outdated_work(target: &mut Session, violation: ImportError) -> Result<ImportError> {
    let is_step = matches!(violation, ImportError::Step { .. });
    let stages = target.column("SELECT DISTINCT stage FROM quorate_import.steps").await?;
    // Revocations and drops belong to the first stage, and no dump could bring them back.
    // The refresh of a view is no stored step, but the user can skip it.
    if stages.iter().any(|stage| stage == "Tables") || is_step && stages.is_empty() {
        return Ok(violation);
    }
    if is_step || target.holds("is_amending FROM quorate_import.state").await? {
        state::postpone_steps(target).await?;
        return Ok(ImportError::Disturbed("some rows need newer changes of the schema".into()));
    }
    Ok(ImportError::SchemaChanged(format!(
        "DDL during the first copy, such as the drop of a partition or a unique index, has allowed \
         rows that the copy refuses ({violation})"
    )))
}

/// The first copy and an earlier amendment must be complete.
async fn can_amend(target: &mut Session) -> Result<bool> {
    let sql = "phase IN ('Comparison', 'Following') AND NOT is_amending FROM quorate_import.state";
    target.holds(sql).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_of_the_cluster_cannot_seem_to_apply_to_the_source() {
        for (name, value, open, closed) in [
            ("PGHOST", "new", "postgres:///shop", "postgres://old/shop"),
            ("PGPORT", "7", "postgres://old/shop", "postgres://old:5432/shop"),
            ("PGDATABASE", "shop", "postgres://old", "postgres://old/other"),
            ("PGSSLMODE", "require", "postgres://old", "postgres://old?sslmode=prefer"),
            ("PGSSLROOTCERT", "new.pem", "postgres://old", "postgres://old?sslrootcert=old.pem"),
            ("PGSSLROOTCERT", "a", "postgres://h?sslmode=require", "postgres://h?sslmode=disable"),
            ("PGGSSENCMODE", "require", "postgres://old", "postgres://old?gssencmode=disable"),
        ] {
            let variable = |asked: &str| (asked == name).then(|| value.to_owned());
            assert!(source_of(open, variable).err().unwrap().to_string().starts_with(name));
            assert!(source_of(closed, variable).is_ok(), "{closed}");
        }
        let credentials = |asked: &str| CREDENTIALS.contains(&asked).then(|| "secret".to_owned());
        assert_eq!(source_of("postgres://old", credentials).unwrap().password, None);
    }
}

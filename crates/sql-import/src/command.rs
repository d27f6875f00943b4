//! Runs a command. After a passing failure, it starts again from the stored state, just as a new
//! process would.

use std::time::Duration;

use quorate_sql_client::Target;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::database::MAINTENANCE;
use crate::definitions::Definitions;
use crate::flags::Action;
use crate::phases::{self, Work};
use crate::publication::Publication;
use crate::side::{Session, Side};
use crate::state::{self, Phase, State};
use crate::switch::{Handover, report_fence};
use crate::turn::Turn;
use crate::{Import, ImportError, ImportOptions, Result, Server, check, fence, way_back};

const PASSWORD_VARIABLE: &str = "QUORATE_SOURCE_PASSWORD";
/// The pause between attempts doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// About a minute. Only `--follow` has no limit.
const FAILURES_MAX: u32 = 16;
const SCHEMA_INTERVAL: Duration = Duration::from_secs(2);
/// For a large schema, the pause is this multiple of the time that its check takes.
const SCHEMA_REST: u32 = 20;

/// Runs `quorate sql import`, and passes each line for the user to `output`.
///
/// # Errors
/// Whatever another attempt cannot overcome.
pub async fn run(options: &ImportOptions, cluster: Target, output: &dyn Fn(&str)) -> Result<()> {
    // libpq's variables belong to the cluster, as in all other commands.
    let source = options.source.parse::<Target>();
    let mut source = source.map_err(|error| Server::Source.failed(error.into()))?;
    source.password = source.password.or_else(|| std::env::var(PASSWORD_VARIABLE).ok());
    source.allows_older_logins = true;
    let named = cluster.parameters.get("database").filter(|name| *name != MAINTENANCE);
    let copy = named.map_or(source.database(), String::as_str).to_owned();
    let import = &Import {
        source: Side { server: Server::Source, address: source },
        target: Side { server: Server::Target, address: cluster }.in_database(&copy),
        options,
        output,
    };
    if options.action() == Action::Check {
        return check::run(import).await;
    }
    // The first connections must succeed, so that a wrong URL is an error.
    let publication = &Publication::of(&mut import.source.open().await?).await?;
    if options.action() == Action::Abandon {
        return abandon(import, publication).await;
    }
    let state = State::peek(import).await?;
    let mut command = Command {
        import,
        publication,
        turn: None,
        has_begun: state.is_some(),
        handover: Handover::NotBegun,
    };
    command.admit(state.as_ref()).await?;
    let result = tokio::select! {
        result = command.repeat() => result,
        result = interruption() => result,
    };
    command.end_turn().await;
    result.map_err(|error| match error {
        ImportError::LateWrite(_) => error,
        _ if command.handover == Handover::NotBegun => error,
        _ => ImportError::Unfinished(Box::new(error)),
    })
}

async fn interruption() -> Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminated.recv() => {}
    }
    Err(ImportError::Refused(
        "interrupted. PostgreSQL keeps its log until you repeat the command, or run --abandon"
            .into(),
    ))
}

enum Outcome {
    Done,
    Yielded,
}

struct Command<'a> {
    import: &'a Import<'a>,
    publication: &'a Publication,
    /// Outlives an interrupted attempt, so that its fence is lifted within the turn.
    turn: Option<Turn>,
    /// Whether this command has seen the import. It must not begin another after that has ended.
    has_begun: bool,
    handover: Handover,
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

    async fn repeat(&mut self) -> Result<()> {
        let is_patient = self.import.options.action() == Action::Follow;
        let (mut pause, mut failures) = (PAUSE_MIN, 0);
        loop {
            let error = match self.attempt().await {
                Ok(Outcome::Done) => return Ok(()),
                Ok(Outcome::Yielded) => continue,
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

    async fn attempt(&mut self) -> Result<Outcome> {
        let mut turn = Turn::wait(self.import).await?;
        if self.import.options.action() == Action::Follow {
            return tokio::select! {
                done = self.work() => done.map(|()| Outcome::Done),
                wanted = turn.until_wanted() => wanted.map(|()| Outcome::Yielded),
            };
        }
        self.turn = Some(turn);
        let result = self.work().await;
        self.end_turn().await;
        result.map(|()| Outcome::Done)
    }

    /// Lifts the fence of a failed switch at once, since the copy may stay unreachable. After a lost
    /// turn, another command may have switched, so only the stored state can decide.
    async fn end_turn(&mut self) {
        if let Some(mut turn) = self.turn.take()
            && self.handover == Handover::Fenced
            && turn.is_held().await
            && fence::lift(self.import, self.publication).await.is_ok()
        {
            self.handover = Handover::NotBegun;
        }
    }

    async fn work(&mut self) -> Result<()> {
        let Self { import, publication, .. } = *self;
        let (state, mut source) = (State::settled(import).await?, import.source.open().await?);
        if state.is_none() && self.handover == Handover::Done {
            return Ok(());
        }
        self.admit(state.as_ref()).await?;
        let state = match state {
            Some(state) => state,
            None if self.has_begun => {
                import.report("Another command has ended the import.");
                return Ok(());
            }
            None => phases::begin(import).await?,
        };
        self.has_begun = true;
        let mut target = import.target.open().await?;
        if state.phase == Phase::Switched {
            self.handover = Handover::Done;
            let mut work = Work { import, publication, source, target };
            work.end_readers().await?;
            import.report("Switched. Quorate accepts writes.");
            return work.finish().await;
        }
        // A switch may have been killed during its pause.
        fence::lift(import, publication).await?;
        self.handover = Handover::NotBegun;
        let definitions = Definitions::stored(&mut target).await?;
        self.check_schema(&mut source, &definitions).await?;
        let mut work = Work { import, publication, source, target };
        let result = match import.options.action() {
            Action::Switch => {
                let turn = self.turn.as_mut().expect("only --follow keeps its turn elsewhere");
                work.switch(&definitions, turn, &mut self.handover).await?;
                return work.finish().await;
            }
            Action::Follow => tokio::select! {
                result = work.follow(&state) => result,
                result = self.watch_schema(&definitions) => return result,
            },
            _ => {
                let tables = work.tables().await?;
                work.compare(&tables).await
            }
        };
        drop(work);
        // DDL can cause almost any error, and explains it better.
        if result.as_ref().is_err_and(|error| !error.is_passing()) {
            self.check_schema(&mut import.source.open().await?, &definitions).await?;
        }
        result
    }

    async fn check_schema(&self, source: &mut Session, definitions: &Definitions) -> Result<()> {
        let result = definitions.check(source).await;
        self.publication.check_identities(source).await.and(result)
    }

    async fn watch_schema(&self, definitions: &Definitions) -> Result<()> {
        let (mut source, mut pause) = (self.import.source.open().await?, SCHEMA_INTERVAL);
        loop {
            sleep(pause).await;
            let begun = Instant::now();
            self.check_schema(&mut source, definitions).await?;
            pause = SCHEMA_INTERVAL.max(SCHEMA_REST * begun.elapsed());
        }
    }
}

/// Restores the source, even if the copy is lost.
async fn abandon(import: &Import<'_>, publication: &Publication) -> Result<()> {
    let owner = publication.owner(&mut import.source.open().await?).await?;
    let is_own = |state: &State| owner.as_ref().is_none_or(|owner| *owner == state.id);
    let has_copy = match State::peek(import).await {
        Err(error) if error.is_passing() => {
            import.report(format_args!("Warning: {error}"));
            false
        }
        state => state?.as_ref().is_some_and(is_own),
    };
    if !has_copy && owner.is_none() {
        import.report("No import is under way.");
        return Ok(());
    }
    // A wrong --url must not end a running import.
    let turn =
        if has_copy { Some(Turn::wait(import).await?) } else { Turn::if_free(import).await? };
    let Some(_turn) = turn else {
        return Err(ImportError::Refused(
            "a running command imports this database: stop it, or name its copy in --url".into(),
        ));
    };
    match if has_copy { State::settled(import).await? } else { None } {
        Some(State { phase: Phase::Switched, .. }) => {
            return Err(ImportError::Refused(
                "already switched: repeat --switch to clean up".into(),
            ));
        }
        Some(_) => fence::lift(import, publication).await?,
        None if has_copy => {
            return Err(ImportError::Refused("another command has ended the import".into()));
        }
        // Only the copy knows whether it accepts writes.
        None => report_fence(import, publication).await?,
    }
    publication.remove(import).await?;
    if has_copy {
        way_back::drop_slot(&mut import.target.open().await?).await?;
        state::remove(import).await?;
    }
    import.report("Abandoned. Drop the copy in Quorate before you start again.");
    Ok(())
}

//! Lets one command at a time work on an import, with two advisory locks in the source.
//!
//! `--follow` yields to the other commands, and a second `--follow` waits as a standby. A command
//! polls the session with its locks all the time. After 15 s of silence, PostgreSQL ends that
//! session. The next command then ends the sessions, snapshots and temporary slots that the silent
//! command has left on both servers.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::flags::Action;
use crate::side::{APPLICATION, Session};
use crate::{Import, ImportError, Result, database};

/// Held by the working command. The first bytes of both keys spell `quorate`.
const WORKING: i64 = 0x7175_6f72_6174_6501;
/// Held by a command to which `--follow` must yield.
const URGENT: i64 = 0x7175_6f72_6174_6502;
const POLL: Duration = Duration::from_millis(100);
/// A command that is suspended or cut off loses its turn after this long.
const LAPSE: Duration = Duration::from_secs(15);
/// A transaction of this age is no glance of a waiting command.
const IS_OLD: &str = "xact_start < now() - interval '5 seconds'";

/// Ends when it is dropped, or when nothing has [kept](Self::keep) it for [`LAPSE`].
pub(crate) struct Turn(Mutex<Holder>);

struct Holder {
    session: Session,
    /// Whether a dropped poll has left its answer unread.
    awaits_answer: bool,
}

impl Turn {
    /// It polls, since a waiting statement would hold back the source's vacuum.
    pub(crate) async fn wait(import: &Import<'_>) -> Result<Self> {
        let turn = Self::open(import).await?;
        let may_work = match import.options.action() {
            Action::Follow => format!("pg_try_advisory_xact_lock_shared({URGENT})"),
            _ => format!("pg_try_advisory_lock({URGENT})"),
        };
        let take = format!("CASE WHEN {may_work} THEN pg_try_advisory_lock({WORKING}) END");
        if !turn.ask(&take).await? {
            import.report("Waiting for another command of this import.");
            while !turn.ask(&take).await? {
                sleep(POLL).await;
            }
        }
        Ok(turn)
    }

    /// `None` if another command works.
    pub(crate) async fn if_free(import: &Import<'_>) -> Result<Option<Self>> {
        let turn = Self::open(import).await?;
        Ok(turn.ask(&format!("pg_try_advisory_lock({WORKING})")).await?.then_some(turn))
    }

    async fn open(import: &Import<'_>) -> Result<Self> {
        let mut source = import.source.open().await?;
        source.query(&format!("SET idle_session_timeout = {}", LAPSE.as_millis())).await?;
        Ok(Self(Mutex::new(Holder { session: source, awaits_answer: false })))
    }

    async fn ask(&self, condition: &str) -> Result<bool> {
        let answer = timeout(LAPSE, async {
            let Holder { session, awaits_answer } = &mut *self.0.lock().await;
            if std::mem::replace(awaits_answer, true) {
                session.next_data().await?;
            }
            let holds = session.holds(condition).await?;
            *awaits_answer = false;
            Ok(holds)
        });
        let answer = answer.await;
        answer.unwrap_or_else(|_| Err(ImportError::Disturbed("PostgreSQL does not answer".into())))
    }

    pub(crate) async fn is_held(&self) -> bool {
        self.ask("true").await.is_ok()
    }

    /// Returns when `--follow` must yield to a more urgent command. Fails when the turn is lost.
    pub(crate) async fn keep(&self, import: &Import<'_>) -> Result<()> {
        match import.options.action() {
            Action::Follow => {
                self.keep_while(&format!("pg_try_advisory_xact_lock_shared({URGENT})")).await
            }
            _ => self.keep_while("true").await,
        }
    }

    /// Keeps the turn for work that yields to no other command.
    pub(crate) async fn during(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        tokio::select! {
            result = Box::pin(work) => result,
            lost = self.keep_while("true") => lost,
        }
    }

    async fn keep_while(&self, condition: &str) -> Result<()> {
        let lost =
            |error| ImportError::Disturbed(format!("the command has lost its lock: {error}"));
        while self.ask(condition).await.map_err(lost)? {
            sleep(POLL).await;
        }
        Ok(())
    }
}

/// Frees the slots, snapshots and locks of a command whose turn has lapsed. The caller must have the
/// turn, and no work under way.
pub(crate) async fn end_leftovers_in_source(import: &Import<'_>) -> Result<()> {
    let has_slot = "pid IN (SELECT active_pid FROM pg_replication_slots)";
    let sql = end_own_sessions(&format!("({IS_OLD} OR {has_slot})"));
    match import.source.open().await?.query(&sql).await {
        // The sessions of another user end by their timeouts.
        Err(error) if error.sqlstate() == Some("42501") => Ok(()),
        ended => ended.map(drop),
    }
}

/// The same for its transactions in the copy.
pub(crate) async fn end_leftovers_in_copy(import: &Import<'_>) -> Result<()> {
    if let Some(mut target) = database::open_copy(import).await? {
        target.query(&end_own_sessions(IS_OLD)).await?;
    }
    Ok(())
}

fn end_own_sessions(condition: &str) -> String {
    format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() \
         AND application_name = '{APPLICATION}' AND {condition}"
    )
}

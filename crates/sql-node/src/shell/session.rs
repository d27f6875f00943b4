//! The shell's connection: what its loss means for the transaction, and the way to a new one.

use std::time::Duration;
use std::{fmt, io};

use quorate_sql_client::messages::response::TransactionStatus;
use quorate_sql_client::{Backend, ClientError, Connection, Report, Target};
use quorate_sql_types::StringSyntax;
use tokio::time::{Instant, sleep, timeout};

use super::script::{Item, Script};
use super::statement::show_aside;
use super::{Result, Shell, ShellError, unless_interrupted};
use crate::cluster::log_in;
use crate::exit::complain;
use crate::table::printable;

const RECONNECT_PATIENCE: Duration = Duration::from_secs(15);
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// Lets the runtime notice what has arrived while the editor had the thread.
const GLANCE: Duration = Duration::from_millis(1);

/// What became of the work on a lost connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fate {
    #[error(
        "No transaction was open. The statement was not run: it may need the old session's settings."
    )]
    NotRun,
    #[error("The open transaction was rolled back.")]
    RolledBack,
    #[error(
        "The outcome is unknown: the work may have been committed. Check before you repeat it."
    )]
    Unknown,
}

pub(super) struct Session {
    pub(super) target: Target,
    connection: Option<Connection>,
    /// Without a connection, `Error` stands for a lost transaction that the user has not ended yet.
    pub(super) status: TransactionStatus,
    /// Whether a statement could mean something else in a new session.
    has_state: bool,
}

impl Session {
    pub(super) async fn open(mut target: Target) -> Result<Self> {
        let connection = Some(log_in(&mut target).await?);
        Ok(Self { target, connection, status: TransactionStatus::Idle, has_state: false })
    }

    pub(super) fn connection(&mut self) -> std::result::Result<&mut Connection, ClientError> {
        self.connection.as_mut().ok_or(ClientError::Lost(io::ErrorKind::NotConnected.into()))
    }

    pub(super) fn string_syntax(&self) -> StringSyntax {
        let has_escapes = self.connection.as_ref().is_some_and(|open| open.has_string_escapes);
        if has_escapes { StringSyntax::Escapes } else { StringSyntax::Standard }
    }

    /// Gives the connection up, and returns the fate of a request that was sent on it.
    pub(super) fn lose(&mut self, request: &str) -> Fate {
        if let Some(connection) = self.connection.take() {
            self.target.demote(&connection.address());
        }
        let (mut is_open, mut may_commit) = (self.status != TransactionStatus::Idle, false);
        for item in Script::split(request) {
            let Item::Statement(_, shape) = item else { continue };
            let words = shape.first_words();
            let chains = words.ends_with(&["and", "chain"]);
            match words[..] {
                ["begin" | "start", ..] => is_open = true,
                ["commit" | "end", ..] => (is_open, may_commit) = (chains, true),
                ["rollback" | "abort", ..] if !words.contains(&"to") => is_open = chains,
                _ => may_commit |= !is_open,
            }
        }
        self.status = if is_open { TransactionStatus::Error } else { TransactionStatus::Idle };
        if may_commit { Fate::Unknown } else { Fate::RolledBack }
    }

    /// Why the server has ended an idle connection, if it has.
    async fn farewell(&mut self) -> Option<ClientError> {
        loop {
            match timeout(GLANCE, self.connection.as_mut()?.receive()).await.ok()? {
                Ok(Backend::ErrorResponse(error)) => {
                    return Some(ClientError::Server(Report(error.fields)));
                }
                Ok(message) => drop(show_aside(message)),
                Err(error) => return Some(error),
            }
        }
    }

    async fn reopen(&mut self) -> Result {
        let deadline = Instant::now() + RECONNECT_PATIENCE;
        let mut connection = loop {
            match Connection::open(&self.target).await {
                Err(error) if is_passing(&error) && Instant::now() < deadline => {
                    sleep(RECONNECT_PAUSE).await;
                }
                opened => break opened?,
            }
        };
        // Otherwise the remaining statements of the lost transaction would commit one by one.
        if self.status == TransactionStatus::Error {
            connection.query("BEGIN").await?;
            let _ = connection.query("SELECT 1 / 0").await;
        }
        (self.connection, self.has_state) = (Some(connection), false);
        Ok(())
    }
}

fn is_passing(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { .. })
        || error.sqlstate().is_some_and(|code| code.starts_with('5'))
}

/// A guess from the text, which does not show what a function does.
fn leaves_state(request: &str) -> bool {
    let text = request.to_ascii_lowercase();
    ["set_config", "advisory", "temp"].iter().any(|word| text.contains(word))
        || Script::split(request).any(|item| {
            matches!(item, Item::Statement(_, shape) if matches!(shape.first_words()[..], ["set" | "do" | "call", ..]))
        })
}

impl fmt::Display for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(connection) = &self.connection else { return f.write_str("Not connected.") };
        let [database, user] = [self.target.database(), self.target.user()].map(printable);
        write!(f, "Connected to database {database} as {user} at {}.", connection.address())
    }
}

impl Shell {
    /// At a terminal, replaces a connection that has ended since the last request.
    pub(super) async fn prepare_for(&mut self, request: &str) -> Result {
        if !self.is_interactive {
            return Ok(());
        }
        if self.input.is_typed()
            && let Some(cause) = self.session.farewell().await
        {
            let was_open = self.session.status != TransactionStatus::Idle;
            if was_open || self.session.has_state {
                self.session.lose(request);
                return Err(ShellError::Lost(
                    cause,
                    if was_open { Fate::RolledBack } else { Fate::NotRun },
                ));
            }
            self.session.lose("");
            complain(format_args!("{cause}\nNo transaction was open."));
        }
        if self.session.connection.is_none()
            && let Err(error) = self.reconnect().await
        {
            // A BEGIN that was not sent must still hold back the statements after it.
            self.session.lose(request);
            return Err(error);
        }
        self.session.has_state |= leaves_state(request);
        Ok(())
    }

    pub(super) async fn reconnect(&mut self) -> Result {
        complain("Reconnecting...");
        unless_interrupted(&mut self.interrupts, self.session.reopen()).await??;
        complain(&self.session);
        complain(
            "The session is new: settings, temporary tables and prepared statements are gone.",
        );
        if self.session.status == TransactionStatus::Error {
            complain("Statements fail until you enter ROLLBACK.");
        }
        Ok(())
    }
}

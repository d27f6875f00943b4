//! Lets one command at a time work on an import, with two advisory locks in the source.

use std::time::Duration;

use tokio::time::sleep;

use crate::flags::Action;
use crate::side::Session;
use crate::{Import, Result};

/// Held by the working command. The first bytes of both keys spell `quorate`.
const WORKING: i64 = 0x7175_6f72_6174_6501;
/// Held by a command to which `--follow` must yield.
const URGENT: i64 = 0x7175_6f72_6174_6502;
const POLL: Duration = Duration::from_millis(100);

/// Ends when it is dropped.
pub(crate) struct Turn(Session);

impl Turn {
    /// It polls, since a waiting statement would hold back the source's vacuum.
    pub(crate) async fn wait(import: &Import<'_>) -> Result<Self> {
        let mut turn = Self(import.source.open().await?);
        let may_work = match import.options.action() {
            Action::Follow => format!("pg_try_advisory_xact_lock_shared({URGENT})"),
            _ => format!("pg_try_advisory_lock({URGENT})"),
        };
        let take = format!("CASE WHEN {may_work} THEN pg_try_advisory_lock({WORKING}) END");
        if !turn.0.holds(&take).await? {
            import.report("Waiting for another command of this import.");
            while !turn.0.holds(&take).await? {
                sleep(POLL).await;
            }
        }
        Ok(turn)
    }

    /// `None` if another command works.
    pub(crate) async fn if_free(import: &Import<'_>) -> Result<Option<Self>> {
        let mut source = import.source.open().await?;
        Ok(source.holds(&format!("pg_try_advisory_lock({WORKING})")).await?.then_some(Self(source)))
    }

    pub(crate) async fn is_held(&mut self) -> bool {
        self.0.query("").await.is_ok()
    }

    /// Returns when a more urgent command waits. Fails when the turn is lost.
    pub(crate) async fn until_wanted(&mut self) -> Result<()> {
        while self.0.holds(&format!("pg_try_advisory_xact_lock_shared({URGENT})")).await? {
            sleep(POLL).await;
        }
        Ok(())
    }
}

//! Proposes commands for the database. During an upgrade, some members still run an earlier
//! version, which stops at a command that it does not know. So a new kind of command is refused
//! until the cluster uses its format level.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use quorate_kv::KvError;
use quorate_raft::DropReason;
use quorate_raft_runtime::{EntryFormat, Handle, ProposeError, ReadError};
use quorate_store_machine::batch;
use thiserror::Error;

use crate::machine::{Applied, Command, KvMachine, LEVEL_0_COMMAND_BYTES_MAX};
use crate::slow::{self, Observers};
use crate::stages::Stage;

/// The format level of commands longer than [`LEVEL_0_COMMAND_BYTES_MAX`].
const LONG_COMMANDS_LEVEL: u8 = 1;

/// For a cluster that requires the format level of [`Command::Batch`].
pub(crate) const SHARED_ENTRIES: EntryFormat<Result<Applied, KvError>> = EntryFormat {
    room_for: batch::room_for,
    bytes_max: batch::BYTES_MAX,
    join: batch::join,
    count: batch::count,
    split: |response| match response {
        Ok(Applied::Batch(results)) => results,
        other => unreachable!("a batch has ended with {other:?}"),
    },
};

/// A command for the log.
pub trait Proposable {
    /// The format level that the cluster must use before the log may contain this command.
    fn format_level(&self) -> u8;
    fn encode(&self) -> Arc<[u8]>;
    /// Describes the command in the log of the program.
    fn describe(&self) -> String;
}

impl Proposable for Command {
    fn format_level(&self) -> u8 {
        Self::format_level(self)
    }

    fn encode(&self) -> Arc<[u8]> {
        Self::encode(self).into()
    }

    fn describe(&self) -> String {
        slow::describe(self)
    }
}

/// A command of the store. It has an author only while authentication is on. The level was checked
/// when that was enabled, and levels never fall.
pub struct EncodedCommand(pub(crate) Arc<[u8]>);

impl Proposable for EncodedCommand {
    fn format_level(&self) -> u8 {
        0
    }

    fn encode(&self) -> Arc<[u8]> {
        Arc::clone(&self.0)
    }

    /// Decodes the command again. That is rare, and a waiting request is in memory only once.
    fn describe(&self) -> String {
        Command::decode(&self.0).map_or_else(|error| error.to_string(), |it| slow::describe(&it))
    }
}

/// Why a command has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum ProposalError {
    /// Some member may not know the command yet. It had no effect.
    #[error("some members run a version of quorate that does not support this command")]
    NotKnownByAll,
    /// The proposal itself failed.
    #[error(transparent)]
    Ended(#[from] ProposeError),
}

/// Replicates a command and returns the response of the database.
pub(crate) async fn propose(
    handle: &Handle<KvMachine>,
    observers: Observers<'_>,
    command: &impl Proposable,
    bytes_max: usize,
) -> Result<Result<Applied, KvError>, ProposalError> {
    let needed = command.format_level();
    let encoded = command.encode();
    // Raft's own limit may be higher, because it must admit a batch.
    if encoded.len() > bytes_max {
        return Err(ProposeError::Dropped(DropReason::TooLarge).into());
    }
    let is_long = encoded.len() > LEVEL_0_COMMAND_BYTES_MAX;
    if needed > 0 || is_long {
        let used =
            handle.read_shared(KvMachine::format_level).await.map_err(|error| match error {
                ReadError::Stopped => ProposeError::Dropped(DropReason::Stopping),
                _ => ProposeError::Dropped(DropReason::Overload),
            })?;
        if used < needed {
            return Err(ProposalError::NotKnownByAll);
        }
        if is_long && used < LONG_COMMANDS_LEVEL {
            return Err(ProposeError::Dropped(DropReason::TooLarge).into());
        }
    }
    let began = Instant::now();
    let report = |stages: &[Stage], error: Option<&dyn Display>| {
        slow::report(observers, || command.describe(), began, stages, error);
    };
    match handle.propose_timed(encoded).await {
        Ok((response, times)) => {
            report(&slow::stages_of(&times), None);
            Ok(response)
        }
        Err(error) => {
            report(&[(slow::REPLICATING, Instant::now())], Some(&error));
            Err(error.into())
        }
    }
}

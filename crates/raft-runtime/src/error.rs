//! Why a call has no result, and why a member stops.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use quorate_net::mark::Verdict;
use quorate_raft::{DropReason, Fault, LogIndex, ReadFailure};
use thiserror::Error;

use super::log::LogError;

/// Why a proposal has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// It never reached a log. It has had no effect and never will.
    #[error("the proposal was rejected and had no effect: {0:?}")]
    Dropped(DropReason),
    /// Another entry was committed in its place. It has had no effect and never will.
    #[error("the proposal was replaced by another entry and had no effect")]
    Superseded,
    /// It may have been committed, or still be, or not.
    #[error("the outcome of the proposal is unknown")]
    Unknown,
    /// No response within the [request timeout](crate::RuntimeConfig::request_timeout_ms). The outcome is unknown.
    #[error("the proposal timed out; its outcome is unknown")]
    TimedOut,
    /// The member stopped first. The outcome is unknown.
    #[error("the member stopped; the outcome of the proposal is unknown")]
    Stopped,
}

/// Why a read was not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The state could not be confirmed as up to date.
    #[error("the read could not be confirmed as up to date: {0:?}")]
    Failed(ReadFailure),
    /// No answer within the [request timeout](crate::RuntimeConfig::request_timeout_ms).
    #[error("the read timed out")]
    TimedOut,
    #[error("the member stopped")]
    Stopped,
}

/// Why a member stopped.
#[derive(Clone, Debug, Error)]
pub enum StopReason {
    /// The host stopped it.
    #[error("stop requested")]
    Asked,
    /// The log failed. Nothing is written after that.
    #[error("the log failed: {0}")]
    Log(Arc<LogError>),
    /// The replica found a violated invariant.
    #[error("a Raft safety check failed: {0}")]
    Fault(Fault),
    /// The state machine cannot apply a committed command.
    #[error("cannot apply log entry {index}: {error}")]
    Apply { index: LogIndex, error: Failure },
    /// The state machine failed otherwise.
    #[error("the state machine failed: {0}")]
    Machine(Failure),
    /// The host found a problem of its own, and [reported](crate::Handle::report_failed_read) it.
    #[error("{0}")]
    Reported(Failure),
    /// The member applied its own removal.
    #[error("this member was removed from its group")]
    Removed,
    /// The other members know of the removal, this one does not.
    #[error("the other members reject this member because it was removed from the group")]
    Disowned,
    /// The group was recovered by force without this member.
    #[error("the group was recovered by force without this member and no longer accepts its data")]
    Fenced,
    /// The member lost its data without knowing it.
    #[error("the other members know this member with a different data directory")]
    Forgotten,
    /// The peers refuse this member because of a copied or rolled-back disk.
    #[error("{0}")]
    Copy(Verdict),
    /// A thread panicked. The panic message is on standard error.
    #[error("the {thread} thread panicked: standard error has the details")]
    Panicked { thread: &'static str },
}

impl From<LogError> for StopReason {
    fn from(error: LogError) -> Self {
        Self::Log(Arc::new(error))
    }
}

/// An error of the state machine or of the host, which all who wait for the member share.
#[derive(Clone, Debug)]
pub struct Failure {
    error: Arc<dyn Error + Send + Sync>,
    pub(crate) is_damage: bool,
}

impl Failure {
    /// An error that stops the member at once.
    pub fn new(error: impl Error + Send + Sync + 'static) -> Self {
        Self { error: Arc::new(error), is_damage: false }
    }

    /// Stored data is damaged. If a job or background work finds that, the host may first finish its
    /// clients' requests: see [`Handle::failed_read`](crate::Handle::failed_read).
    pub fn damage(error: impl Error + Send + Sync + 'static) -> Self {
        Self { is_damage: true, ..Self::new(error) }
    }

    /// The error, if it has this type.
    pub fn downcast_ref<E: Error + 'static>(&self) -> Option<&E> {
        self.error.downcast_ref()
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(formatter)
    }
}

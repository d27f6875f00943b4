//! Errors of the client commands. The exit status tells a script how to react.

use std::io;
use std::path::PathBuf;

use quorate_net::tls::TlsError;
use thiserror::Error;

use super::{Endpoint, SyntaxError};

#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ClientError {
    #[error("--endpoints is empty: set it to host:port, or to several separated by commas")]
    NoEndpoints,
    #[error("invalid endpoint {text:?}: {problem}")]
    Endpoint {
        /// The endpoint as given.
        text: String,
        problem: &'static str,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// Invalid arguments, or a flag that requires another one.
    #[error("{problem}")]
    Usage { problem: &'static str },
    /// An argument that the cluster's state shows to be wrong, such as an unknown name.
    #[error("{problem}")]
    Argument { problem: String },
    /// A command, flag or format of etcd's tools that Quorate does not have.
    #[error("{what} not supported{remedy}")]
    Unsupported {
        /// The subject of the message, such as `--discovery-srv is`.
        what: &'static str,
        /// The end of the message.
        remedy: &'static str,
    },
    /// Standard input, standard output or a process failed.
    #[error("{what}: {error}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        error: io::Error,
    },
    #[error("key {key:?} not found")]
    KeyNotFound {
        /// The key, as text.
        key: String,
    },
    /// The lease does not exist, or no longer exists.
    #[error("lease {id:016x} expired or revoked")]
    LeaseGone { id: i64 },
    /// The lease of a lock or an election was not renewed in time.
    #[error("lease {id:016x} was not renewed in time")]
    LeaseNotRenewed { id: i64 },
    /// The key of a lock or an election was deleted.
    #[error("key {key:?} was deleted")]
    NoLongerHeld {
        /// The key, as text.
        key: String,
    },
    /// The command was interrupted while it waited.
    #[error("interrupted while waiting for the lock or the election")]
    GaveUp,
    /// A member refused the request; nothing was done.
    #[error("{text}")]
    Refused {
        /// The message of the member.
        text: String,
    },
    /// The user lacks a permission, or does not exist; nothing was done.
    #[error("{text}: {explanation}")]
    Denied {
        /// The message of the member.
        text: String,
        /// The user, and what it lacks.
        explanation: String,
    },
    /// The requested revision is too old. The message begins with that of the member.
    #[error(
        "etcdserver: mvcc: required revision has been compacted; the oldest revision that can still \
         be read is {oldest}"
    )]
    Compacted {
        /// The oldest readable revision.
        oldest: i64,
    },
    /// No member answered; nothing was done.
    #[error("no member answered: {}{}", list(attempts), remedy(attempts))]
    Unavailable {
        /// Each endpoint with its error.
        attempts: Vec<EndpointError>,
    },
    /// Members answered, but none could serve the request; nothing was done.
    #[error(
        "no member could serve the request: {}; check with `quorate status` whether a majority of the \
         members is up",
        list(attempts)
    )]
    NotServed {
        /// Each endpoint that was tried, with its error.
        attempts: Vec<EndpointError>,
    },
    /// None of the endpoints is that of the leader, which alone can serve the request; nothing was
    /// done.
    #[error(
        "no endpoint is that of the leader: add --cluster, or set --endpoints to all members{}",
        reasons(attempts)
    )]
    NoLeader {
        /// The endpoints that did not answer, with their errors.
        attempts: Vec<EndpointError>,
    },
    #[error("cannot write {}: {error}", path.display())]
    Write { path: PathBuf, error: io::Error },
    /// A received snapshot has a wrong checksum, or none.
    #[error("the snapshot was damaged or cut off on its way, and was not saved: try again")]
    DamagedSnapshot,
    /// A check of the cluster found a problem, which was printed.
    #[error("the check failed")]
    CheckFailed,
    /// A write was sent but not answered.
    #[error(
        "outcome unknown: {attempt}; the write may have been applied, so read the data before you retry"
    )]
    Unknown {
        /// The endpoint with its error.
        attempt: EndpointError,
    },
    /// Some endpoints did not answer; their errors were printed.
    #[error("{failed} of {asked} endpoints did not answer")]
    SomeFailed {
        /// Number of endpoints that did not answer.
        failed: usize,
        /// Number of all endpoints.
        asked: usize,
    },
}

/// Why an endpoint did not answer.
#[derive(Clone, Debug, Error)]
#[error("{endpoint}: {text}")]
pub struct EndpointError {
    pub endpoint: Endpoint,
    pub text: String,
    /// Whether the connection was refused.
    pub is_closed: bool,
}

impl ClientError {
    /// The exit status: 1 for a negative answer, 2 for an invalid command line, 3 if no member
    /// served the request, 4 if the outcome of a write is unknown.
    pub fn exit_status(&self) -> u8 {
        match self {
            Self::KeyNotFound { .. }
            | Self::LeaseGone { .. }
            | Self::LeaseNotRenewed { .. }
            | Self::NoLongerHeld { .. }
            | Self::GaveUp
            | Self::Refused { .. }
            | Self::Denied { .. }
            | Self::CheckFailed
            | Self::Compacted { .. }
            | Self::SomeFailed { .. } => 1,
            Self::NoEndpoints
            | Self::Endpoint { .. }
            | Self::Syntax(_)
            | Self::Tls(_)
            | Self::Argument { .. }
            | Self::Unsupported { .. }
            | Self::Usage { .. } => 2,
            Self::Unavailable { .. }
            | Self::NotServed { .. }
            | Self::NoLeader { .. }
            | Self::Write { .. }
            | Self::DamagedSnapshot
            | Self::Io { .. } => 3,
            Self::Unknown { .. } => 4,
        }
    }
}

fn remedy(attempts: &[EndpointError]) -> &'static str {
    match attempts.iter().all(|attempt| attempt.is_closed) {
        true => "; start the cluster (`quorate dev` starts a local one), or set --endpoints",
        false => "",
    }
}

fn reasons(attempts: &[EndpointError]) -> String {
    if attempts.is_empty() { String::new() } else { format!(" ({})", list(attempts)) }
}

fn list(attempts: &[EndpointError]) -> String {
    attempts.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

//! Why a member refuses a request, in terms of no particular protocol. Each front end gives these
//! errors its own codes and texts.

use quorate_kv::KvError;
use quorate_kv::auth::AuthError;
use quorate_raft::{ChangeRefusal, DropReason, ReadFailure};
use quorate_raft_runtime::{ProposeError, ReadError};
use thiserror::Error;

use crate::auth::PasswordError;
use crate::lease::LeaseError;
use crate::proposal::ProposalError;

/// Why a request failed. An unknown outcome is always [`TimedOut`](Self::TimedOut).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", self.text())]
pub enum ServiceError {
    /// The state machine refused the request.
    Kv(KvError),
    /// The request is longer than `--max-request-bytes`.
    RequestTooLarge,
    NoLeader,
    /// The leader changed before the request had an effect.
    LeaderChanged,
    /// Another member has one of the peer URLs.
    PeerUrlsExist,
    /// The cluster has `--max-learners` learners.
    TooManyLearners,
    /// After the change, too few of the voters would have been started.
    NotEnoughStartedMembers,
    /// This member reaches too few of the voters.
    UnhealthyCluster,
    /// Only the leader can do it, and this member does not lead.
    NotLeader,
    /// The target of a leadership transfer is not a voting member.
    BadLeaderTransferee,
    /// The target of a leadership transfer did not become the leader in time.
    LeaderTransferTimedOut,
    /// Raft refused a change of members.
    Change(ChangeRefusal),
    /// Some member runs a version that does not know the request.
    NotCapable,
    /// The password has more bytes than count.
    PasswordTooLong,
    /// This member has only the public key of tokens.
    NoSigningKey,
    /// The request exceeds a limit.
    Limit(Limit),
    TooManyRequests,
    Stopped,
    /// The outcome is unknown.
    TimedOut,
}

/// The limits of requests besides their size. `docs/reference/limits.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The elements of all lists in a request.
    ListElements,
    /// The name of a user or role.
    NameBytes,
    /// The length and cost of a hash that a client sends.
    PasswordHash,
    /// All users, roles and permissions.
    AccountBytes,
    /// The active alarms.
    Alarms,
    /// The peer URLs of a member.
    PeerUrls,
    /// The keys that one stream watches.
    WatchedBytes,
}

impl Limit {
    /// The explanation for the client.
    pub fn text(self) -> &'static str {
        match self {
            Self::ListElements => "quorate: the lists of the request have too many elements",
            Self::NameBytes => "quorate: the name of a user or role may have at most 512 bytes",
            Self::PasswordHash => {
                "quorate: a password's hash may have at most 256 bytes, and a cost of at most 14 or \
                 --bcrypt-cost"
            }
            Self::AccountBytes => {
                "quorate: users, roles and permissions would exceed 8 MiB: delete some, or grant \
                 prefixes instead of single keys"
            }
            Self::Alarms => "quorate: 256 alarms are active: disarm some first",
            Self::PeerUrls => "quorate: a member may have at most 16 peer URLs of 512 bytes each",
            Self::WatchedBytes => {
                "quorate: the keys that the stream watches would exceed 8 MiB: use another stream"
            }
        }
    }
}

impl ServiceError {
    /// The explanation for the client. Consul's API passes it on, so it must not change.
    pub fn text(self) -> &'static str {
        match self {
            Self::Kv(error) => kv_text(error),
            Self::RequestTooLarge => "request is too large",
            Self::NoLeader => "no leader",
            Self::LeaderChanged => "leader changed",
            Self::PeerUrlsExist => "Peer URLs already exists",
            Self::TooManyLearners => "too many learner members in cluster",
            Self::NotEnoughStartedMembers => change_text(ChangeRefusal::NoVoters),
            Self::UnhealthyCluster => change_text(ChangeRefusal::Pending),
            Self::NotLeader => "not leader",
            Self::BadLeaderTransferee => "bad leader transferee",
            Self::LeaderTransferTimedOut => "request timed out, leader transfer took too long",
            Self::Change(refusal) => change_text(refusal),
            Self::NotCapable => "not capable",
            Self::PasswordTooLong => "bcrypt: password length exceeds 72 bytes",
            Self::NoSigningKey => "auth: token signing attempted with verify-only key",
            Self::Limit(limit) => limit.text(),
            Self::TooManyRequests => "too many requests",
            Self::Stopped => "server stopped",
            Self::TimedOut => "request timed out",
        }
    }
}

fn change_text(refusal: ChangeRefusal) -> &'static str {
    match refusal {
        ChangeRefusal::NotReady | ChangeRefusal::Pending | ChangeRefusal::Outdated { .. } => {
            "unhealthy cluster"
        }
        ChangeRefusal::Member(_) => "member ID already exist",
        ChangeRefusal::NotMember(_) => "member not found",
        ChangeRefusal::NotLearner(_) => "can only promote a learner member",
        ChangeRefusal::NotCaughtUp(_) => {
            "can only promote a learner member which is in sync with leader"
        }
        ChangeRefusal::NoVoters => "re-configuration failed due to not enough started members",
        ChangeRefusal::TooMany => "too many members in cluster",
        ChangeRefusal::NotVoter(_) => "can only demote a voting member",
        ChangeRefusal::Unchanged => "the members are what was asked for",
    }
}

/// Only alarms and credentials concern every front end. The one that serves keys, leases and
/// changes of users explains their errors itself.
fn kv_text(error: KvError) -> &'static str {
    match error {
        KvError::NoSpace => "mvcc: database space exceeded",
        KvError::Corrupt => "corrupt cluster",
        KvError::Following => {
            "quorate: this cluster follows etcd, and serves no clients before `quorate import --switch`"
        }
        KvError::Auth(error) => match error {
            AuthError::NotEnabled => "authentication is not enabled",
            AuthError::AuthenticationFailed => "authentication failed, invalid user ID or password",
            AuthError::InvalidToken => "invalid auth token",
            AuthError::UserEmpty => "user name is empty",
            AuthError::UserNotFound => "user name not found",
            AuthError::OldRevision => "revision of auth store is old",
            AuthError::PermissionDenied => "permission denied",
            _ => "the request is refused for its user",
        },
        _ => "the store refused the request",
    }
}

impl From<AuthError> for ServiceError {
    fn from(error: AuthError) -> Self {
        Self::Kv(error.into())
    }
}

impl From<PasswordError> for ServiceError {
    fn from(error: PasswordError) -> Self {
        match error {
            PasswordError::TooLong => Self::PasswordTooLong,
            PasswordError::Overload => Self::TooManyRequests,
            PasswordError::NoRandomNumbers => Self::Stopped,
        }
    }
}

impl From<quorate_kv::ReadError> for ServiceError {
    fn from(error: quorate_kv::ReadError) -> Self {
        match error {
            quorate_kv::ReadError::Refused(error) => Self::Kv(error),
            // A record that cannot be read stops the member.
            _ => Self::Stopped,
        }
    }
}

impl From<KvError> for ServiceError {
    fn from(error: KvError) -> Self {
        Self::Kv(error)
    }
}

impl From<ProposeError> for ServiceError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::Dropped(reason) => match reason {
                DropReason::NoLeader => Self::NoLeader,
                DropReason::Overload => Self::TooManyRequests,
                // Members forward proposals, so a leader that refused one leads no longer.
                DropReason::Transfer | DropReason::NotLeader { .. } => Self::LeaderChanged,
                DropReason::TooLarge => Self::RequestTooLarge,
                DropReason::Change(refusal) => Self::Change(refusal),
                DropReason::Stopping => Self::Stopped,
            },
            ProposeError::Superseded => Self::LeaderChanged,
            ProposeError::Unknown | ProposeError::TimedOut | ProposeError::Stopped => {
                Self::TimedOut
            }
        }
    }
}

impl From<ProposalError> for ServiceError {
    fn from(error: ProposalError) -> Self {
        match error {
            ProposalError::NotKnownByAll => Self::NotCapable,
            ProposalError::Ended(error) => error.into(),
        }
    }
}

impl From<ReadError> for ServiceError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Failed(ReadFailure::NoLeader) => Self::NoLeader,
            ReadError::Failed(ReadFailure::LeaderChanged) => Self::LeaderChanged,
            ReadError::Failed(ReadFailure::Overload) => Self::TooManyRequests,
            ReadError::Failed(ReadFailure::TimedOut) | ReadError::TimedOut => Self::TimedOut,
            ReadError::Stopped => Self::Stopped,
        }
    }
}

impl From<LeaseError> for ServiceError {
    fn from(error: LeaseError) -> Self {
        match error {
            LeaseError::NoLeader => Self::NoLeader,
            LeaseError::LeaderChanged => Self::LeaderChanged,
            LeaseError::Overload => Self::TooManyRequests,
            LeaseError::TimedOut => Self::TimedOut,
            LeaseError::Stopped => Self::Stopped,
        }
    }
}

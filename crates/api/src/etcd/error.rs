//! Maps errors to the gRPC codes and texts of etcd, both of which clients compare. An unknown
//! outcome is always "request timed out". Every other error means that the request had no effect.

use quorate_kv::KvError;
use quorate_kv::auth::AuthError;
use quorate_node::runtime::{ProposeError, ReadError};
use quorate_raft::{ChangeRefusal, DropReason, ReadFailure};
use tonic::Code::{
    DataLoss, FailedPrecondition, InvalidArgument, NotFound, OutOfRange, PermissionDenied,
    ResourceExhausted, Unauthenticated, Unavailable, Unknown,
};
use tonic::{Code, Status};

use crate::auth::PasswordError;
use crate::proposal::ProposalError;

/// Why etcd's API refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiError {
    Kv(KvError),
    InvalidSortOption,
    /// Unknown comparison. etcd treats it as true, but to guess the meaning of a newer client's
    /// request would be worse than to refuse it.
    InvalidCompare,
    /// The request is longer than `--max-request-bytes`.
    RequestTooLarge,
    /// The client's version in the metadata is not text.
    InvalidClientApiVersion,
    NoLeader,
    /// The leader changed before the request had an effect.
    LeaderChanged,
    /// The peer URLs are missing or invalid.
    BadPeerUrls,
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
    Change(ChangeRefusal),
    /// The target of a downgrade is not a version.
    WrongDowngradeVersionFormat,
    /// The target of a downgrade is not the previous minor version.
    InvalidDowngradeTarget,
    /// Unknown action of a downgrade.
    UnknownMethod,
    /// Some member runs a version that does not know the request.
    NotCapable,
    /// The password has more bytes than count.
    PasswordTooLong,
    /// The hash of a password is not base64.
    MalformedHash,
    /// This member has only the public key of tokens.
    NoSigningKey,
    /// The request exceeds a limit that etcd does not have.
    Limit(Limit),
    TooManyRequests,
    Stopped,
    /// The outcome is unknown.
    TimedOut,
}

/// The limits of requests that etcd does not have. `docs/reference/limits.md` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    ListElements,
    NameBytes,
    PasswordHash,
    AccountBytes,
    Alarms,
    PeerUrls,
    WatchedBytes,
}

impl Limit {
    fn text(self) -> &'static str {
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

impl ApiError {
    /// The code and text that etcd sends.
    pub(crate) fn code_and_text(self) -> (Code, &'static str) {
        match self {
            Self::Kv(error) => kv_code_and_text(error),
            Self::InvalidSortOption => (InvalidArgument, "etcdserver: invalid sort option"),
            Self::InvalidCompare => {
                (InvalidArgument, "etcdserver: unknown comparison in txn request")
            }
            Self::RequestTooLarge => (InvalidArgument, "etcdserver: request is too large"),
            Self::InvalidClientApiVersion => {
                (InvalidArgument, "etcdserver: invalid client api version")
            }
            Self::NoLeader => (Unavailable, "etcdserver: no leader"),
            Self::LeaderChanged => (Unavailable, "etcdserver: leader changed"),
            Self::NotLeader => (FailedPrecondition, "etcdserver: not leader"),
            Self::BadLeaderTransferee => (FailedPrecondition, "etcdserver: bad leader transferee"),
            // etcd's table lacks this error, so etcd sends Unknown.
            Self::LeaderTransferTimedOut => {
                (Unknown, "etcdserver: request timed out, leader transfer took too long")
            }
            Self::BadPeerUrls => (InvalidArgument, "etcdserver: given member URLs are invalid"),
            Self::PeerUrlsExist => (FailedPrecondition, "etcdserver: Peer URLs already exists"),
            Self::TooManyLearners => {
                (FailedPrecondition, "etcdserver: too many learner members in cluster")
            }
            Self::NotEnoughStartedMembers => change_code_and_text(ChangeRefusal::NoVoters),
            Self::UnhealthyCluster => change_code_and_text(ChangeRefusal::Pending),
            Self::Change(refusal) => change_code_and_text(refusal),
            Self::WrongDowngradeVersionFormat => {
                (InvalidArgument, "etcdserver: wrong downgrade target version format")
            }
            Self::InvalidDowngradeTarget => {
                (InvalidArgument, "etcdserver: invalid downgrade target version")
            }
            Self::NotCapable => (FailedPrecondition, "etcdserver: not capable"),
            Self::UnknownMethod => (Unknown, "etcdserver: unknown method"),
            // etcd's table lacks these errors, too.
            Self::PasswordTooLong => (Unknown, "bcrypt: password length exceeds 72 bytes"),
            Self::MalformedHash => {
                (Unknown, "auth: authentication failed, password was given for no password user")
            }
            Self::NoSigningKey => (Unknown, "auth: token signing attempted with verify-only key"),
            Self::Limit(limit) => (InvalidArgument, limit.text()),
            // etcd's table says ResourceExhausted, but etcd sends Unknown.
            Self::TooManyRequests => (Unknown, "etcdserver: too many requests"),
            Self::Stopped => (Unavailable, "etcdserver: server stopped"),
            Self::TimedOut => (Unavailable, "etcdserver: request timed out"),
        }
    }
}

fn change_code_and_text(refusal: ChangeRefusal) -> (Code, &'static str) {
    match refusal {
        // While another change is pending, etcd waits or calls the cluster unhealthy. Clients retry
        // on that text.
        ChangeRefusal::NotReady | ChangeRefusal::Pending | ChangeRefusal::Outdated { .. } => {
            (Unavailable, "etcdserver: unhealthy cluster")
        }
        ChangeRefusal::Member(_) => (FailedPrecondition, "etcdserver: member ID already exist"),
        ChangeRefusal::NotMember(_) => (NotFound, "etcdserver: member not found"),
        ChangeRefusal::NotLearner(_) => {
            (FailedPrecondition, "etcdserver: can only promote a learner member")
        }
        ChangeRefusal::NotCaughtUp(_) => (
            FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
        // As for too many requests, etcd sends Unknown.
        ChangeRefusal::NoVoters => {
            (Unknown, "etcdserver: re-configuration failed due to not enough started members")
        }
        // The rest does not exist in etcd: a limit of members, demotion, and changes without
        // effect.
        ChangeRefusal::TooMany => (FailedPrecondition, "etcdserver: too many members in cluster"),
        ChangeRefusal::NotVoter(_) => {
            (FailedPrecondition, "etcdserver: can only demote a voting member")
        }
        ChangeRefusal::Unchanged => {
            (FailedPrecondition, "etcdserver: the members are what was asked for")
        }
    }
}

fn kv_code_and_text(error: KvError) -> (Code, &'static str) {
    match error {
        KvError::EmptyKey => (InvalidArgument, "etcdserver: key is not provided"),
        KvError::KeyNotFound => (InvalidArgument, "etcdserver: key not found"),
        KvError::ValueProvided => (InvalidArgument, "etcdserver: value is provided"),
        KvError::LeaseProvided => (InvalidArgument, "etcdserver: lease is provided"),
        KvError::TooManyOperations => {
            (InvalidArgument, "etcdserver: too many operations in txn request")
        }
        KvError::DuplicateKey => {
            (InvalidArgument, "etcdserver: duplicate key given in txn request")
        }
        KvError::Compacted => {
            (OutOfRange, "etcdserver: mvcc: required revision has been compacted")
        }
        KvError::FutureRevision => {
            (OutOfRange, "etcdserver: mvcc: required revision is a future revision")
        }
        KvError::LeaseNotFound => (NotFound, "etcdserver: requested lease not found"),
        KvError::LeaseExists => (FailedPrecondition, "etcdserver: lease already exists"),
        KvError::LeaseTtlTooLarge => (OutOfRange, "etcdserver: too large lease TTL"),
        KvError::NoSpace => (ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
        KvError::ReadOnly => (
            FailedPrecondition,
            "quorate: keys below --consul-kv-prefix are read-only: write them through Consul's API",
        ),
        KvError::ReadsTooMuch => (
            InvalidArgument,
            "quorate: a transaction that writes may read at most 200000 keys and 32 MiB: narrow its \
             ranges, or read them in a request of their own",
        ),
        KvError::ReturnsTooMuch => (
            InvalidArgument,
            "quorate: the ranges of a transaction before its last may return at most 200000 keys \
             and 256 MiB: read them one by one at one revision",
        ),
        KvError::SortsTooMuch => (
            InvalidArgument,
            "quorate: a range of keys only may sort at most 32 MiB of values: set a lower limit",
        ),
        KvError::Corrupt => (DataLoss, "etcdserver: corrupt cluster"),
        KvError::Auth(error) => auth_code_and_text(error),
        // `KvError` may get new variants. etcd, too, sends Unknown for errors that it does not map.
        _ => (Unknown, "etcdserver: the store refused the request"),
    }
}

fn auth_code_and_text(error: AuthError) -> (Code, &'static str) {
    match error {
        AuthError::RootUserNotFound => (FailedPrecondition, "etcdserver: root user does not exist"),
        AuthError::RootRoleNotGranted => {
            (FailedPrecondition, "etcdserver: root user does not have root role")
        }
        AuthError::UserExists => (FailedPrecondition, "etcdserver: user name already exists"),
        AuthError::UserEmpty => (InvalidArgument, "etcdserver: user name is empty"),
        AuthError::UserNotFound => (FailedPrecondition, "etcdserver: user name not found"),
        AuthError::RoleExists => (FailedPrecondition, "etcdserver: role name already exists"),
        AuthError::RoleEmpty => (InvalidArgument, "etcdserver: role name is empty"),
        AuthError::RoleNotFound => (FailedPrecondition, "etcdserver: role name not found"),
        AuthError::AuthenticationFailed => {
            (InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
        }
        AuthError::PermissionNotGiven => (InvalidArgument, "etcdserver: permission not given"),
        AuthError::PermissionDenied => (PermissionDenied, "etcdserver: permission denied"),
        AuthError::RoleNotGranted => {
            (FailedPrecondition, "etcdserver: role is not granted to the user")
        }
        AuthError::PermissionNotGranted => {
            (FailedPrecondition, "etcdserver: permission is not granted to the role")
        }
        AuthError::NotEnabled => (FailedPrecondition, "etcdserver: authentication is not enabled"),
        AuthError::OldRevision => (InvalidArgument, "etcdserver: revision of auth store is old"),
        AuthError::InvalidToken => (Unauthenticated, "etcdserver: invalid auth token"),
        AuthError::InvalidManagement => (InvalidArgument, "etcdserver: invalid auth management"),
        // As above.
        _ => (Unknown, "etcdserver: the request is refused for its user"),
    }
}

impl From<AuthError> for ApiError {
    fn from(error: AuthError) -> Self {
        Self::Kv(error.into())
    }
}

impl From<PasswordError> for ApiError {
    fn from(error: PasswordError) -> Self {
        match error {
            PasswordError::TooLong => Self::PasswordTooLong,
            PasswordError::Overload => Self::TooManyRequests,
            PasswordError::NoRandomNumbers => Self::Stopped,
        }
    }
}

impl From<quorate_kv::ReadError> for ApiError {
    fn from(error: quorate_kv::ReadError) -> Self {
        match error {
            quorate_kv::ReadError::Refused(error) => Self::Kv(error),
            // A record that cannot be read stops the member.
            _ => Self::Stopped,
        }
    }
}

impl From<KvError> for ApiError {
    fn from(error: KvError) -> Self {
        Self::Kv(error)
    }
}

impl From<ProposeError> for ApiError {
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

impl From<ProposalError> for ApiError {
    fn from(error: ProposalError) -> Self {
        match error {
            ProposalError::NotKnownByAll => Self::NotCapable,
            ProposalError::Ended(error) => error.into(),
        }
    }
}

impl From<ReadError> for ApiError {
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

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let (code, text) = error.code_and_text();
        Self::new(code, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(error: impl Into<ApiError>, code: Code, text: &str) {
        let status = Status::from(error.into());
        assert_eq!((status.code(), status.message()), (code, text));
    }

    #[test]
    fn what_the_store_refuses() {
        let cases = [
            (KvError::EmptyKey, Code::InvalidArgument, "key is not provided"),
            (KvError::KeyNotFound, Code::InvalidArgument, "key not found"),
            (KvError::ValueProvided, Code::InvalidArgument, "value is provided"),
            (KvError::LeaseProvided, Code::InvalidArgument, "lease is provided"),
            (
                KvError::TooManyOperations,
                Code::InvalidArgument,
                "too many operations in txn request",
            ),
            (KvError::DuplicateKey, Code::InvalidArgument, "duplicate key given in txn request"),
            (KvError::Compacted, Code::OutOfRange, "mvcc: required revision has been compacted"),
            (
                KvError::FutureRevision,
                Code::OutOfRange,
                "mvcc: required revision is a future revision",
            ),
            (KvError::LeaseNotFound, Code::NotFound, "requested lease not found"),
            (KvError::LeaseExists, Code::FailedPrecondition, "lease already exists"),
            (KvError::LeaseTtlTooLarge, Code::OutOfRange, "too large lease TTL"),
        ];
        for (error, code, text) in cases {
            check(error, code, &format!("etcdserver: {text}"));
        }
    }

    #[test]
    fn what_the_server_refuses() {
        let cases = [
            (ApiError::InvalidSortOption, Code::InvalidArgument, "invalid sort option"),
            (ApiError::InvalidCompare, Code::InvalidArgument, "unknown comparison in txn request"),
            (ApiError::RequestTooLarge, Code::InvalidArgument, "request is too large"),
            (
                ApiError::InvalidClientApiVersion,
                Code::InvalidArgument,
                "invalid client api version",
            ),
            (ApiError::NotCapable, Code::FailedPrecondition, "not capable"),
        ];
        for (error, code, text) in cases {
            check(error, code, &format!("etcdserver: {text}"));
        }
    }

    /// A proposal that certainly had no effect may say so; one of unknown fate is a timeout.
    #[test]
    fn how_proposals_end() {
        let dropped = ProposeError::Dropped;
        let unavailable = Code::Unavailable;
        check(dropped(DropReason::NoLeader), unavailable, "etcdserver: no leader");
        check(dropped(DropReason::Overload), Code::Unknown, "etcdserver: too many requests");
        check(dropped(DropReason::Transfer), unavailable, "etcdserver: leader changed");
        check(
            dropped(DropReason::TooLarge),
            Code::InvalidArgument,
            "etcdserver: request is too large",
        );
        check(
            dropped(DropReason::NotLeader { leader: None }),
            unavailable,
            "etcdserver: leader changed",
        );
        check(dropped(DropReason::Stopping), unavailable, "etcdserver: server stopped");
        check(ProposeError::Superseded, unavailable, "etcdserver: leader changed");
        for unknown in [ProposeError::Unknown, ProposeError::TimedOut, ProposeError::Stopped] {
            check(unknown, unavailable, "etcdserver: request timed out");
        }
    }

    #[test]
    fn how_reads_fail() {
        let failed = ReadError::Failed;
        let unavailable = Code::Unavailable;
        check(failed(ReadFailure::NoLeader), unavailable, "etcdserver: no leader");
        check(failed(ReadFailure::LeaderChanged), unavailable, "etcdserver: leader changed");
        check(failed(ReadFailure::TimedOut), unavailable, "etcdserver: request timed out");
        check(failed(ReadFailure::Overload), Code::Unknown, "etcdserver: too many requests");
        check(ReadError::TimedOut, unavailable, "etcdserver: request timed out");
        check(ReadError::Stopped, unavailable, "etcdserver: server stopped");
    }
}

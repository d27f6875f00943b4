//! Why a call fails, why a member does not start, and why it stops.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_net::mark::Verdict;
use quorate_raft_runtime::StopReason;
use quorate_raft_runtime::upkeep::{LaunchError, OpenError};
use thiserror::Error;

use crate::snapshots::MachineError;

/// An error of a lower layer. Its text is for people: it may change, and so may its type.
#[derive(Clone, Debug, Error)]
#[error("{0}")]
pub struct Cause(Arc<dyn std::error::Error + Send + Sync>);

impl Cause {
    pub(crate) fn new(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self(Arc::new(error))
    }

    pub(crate) fn downcast_ref<E: std::error::Error + 'static>(&self) -> Option<&E> {
        self.0.downcast_ref()
    }
}

/// Why a call failed. [`may_have_applied`](Self::may_have_applied) says whether it had an effect.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// The request timeout passed before this member reached a leader with a majority. Or the member
    /// stopped its threads, for example for a repair, while the command waited for a leader.
    #[error("this member reaches no leader, or has not caught up with it; nothing was changed")]
    Unavailable,
    /// Too many requests waited for the whole request timeout.
    #[error("the group is overloaded; nothing was changed")]
    Overloaded,
    /// The member has stopped. [`Member::stopped`](crate::Member::stopped) returns the reason.
    #[error("this member has stopped; nothing was changed")]
    Stopped,
    /// The command was sent, but no answer came. It may be applied now or later, or never.
    #[error("the outcome is unknown: the command may have been applied")]
    OutcomeUnknown,
    /// The command exceeds [`Config::command_bytes_max`](crate::Config::command_bytes_max).
    #[error("the command has {bytes} bytes, but the limit is {bytes_max}")]
    #[non_exhaustive]
    TooLarge {
        /// Its encoded size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The command cannot be serialised, or not be deserialised again as it was.
    #[error("the command's type does not decode what it encodes: {0}")]
    Encoding(Cause),
    /// The group does not know the ticket's series any more, or another group has issued it. An earlier
    /// call may have applied it.
    #[error(
        "the ticket has expired, or is of another group: its command may have been applied earlier"
    )]
    TicketExpired,
    /// A later ticket of the series was used. An earlier call may have applied this one.
    #[error("a later ticket was used: this one's command may have been applied earlier")]
    TicketOutdated,
    /// An earlier call applied the command, and the group has not kept its response.
    #[error("the command was applied, but its response was not kept")]
    ResponseLost,
    /// The [leadership](crate::Leadership) has ended, so the group will never apply this command.
    #[error("this leadership has ended; nothing was changed")]
    Deposed,
    /// A member runs release 0.5.0, or [holds](crate::Config::hold_format_level) its format level, or has
    /// been down since then.
    #[error(
        "a fenced command needs format level 2: run all members with this release, and without \
         hold_format_level; nothing was changed"
    )]
    NeedsUpgrade,
    /// The member no longer has the commands after the position of a [stream](crate::CommandStream), or its
    /// history has never had that position.
    #[error("the commands after this position are gone: read the state, and follow from there")]
    PositionLost,
    /// This text is not an address.
    #[error("{0:?} is not an address: use HOST:PORT")]
    InvalidAddress(String),
    /// This IP address is beyond loopback, and the member has neither [TLS](crate::Config::tls) nor
    /// [consent](crate::Config::insecure) to do without it. A host name is checked when its member starts.
    #[error(
        "{0} is beyond loopback, and this group has no TLS: start its members with Config::insecure"
    )]
    NeedsTls(String),
    /// A member has this address already.
    #[error("{0} is a member already")]
    AlreadyMember(String),
    /// No member has this address.
    #[error("{0} is not a member")]
    NotMember(String),
    /// Only a learner can be promoted.
    #[error("{0} is not a learner")]
    NotLearner(String),
    /// Only a voter can lead.
    #[error("{0} is not a voter")]
    NotVoter(String),
    /// This member did not catch up with the leader within the request timeout.
    #[error("{0} has not caught up with the leader; check that it runs")]
    NotCaughtUp(String),
    /// After the change, too few of the voters would be reachable from this member.
    #[error(
        "the group would have no majority after this change; start or remove the voters that are down"
    )]
    WouldLoseMajority,
    /// The group has 64 members.
    #[error("the group has as many members as it can have")]
    TooManyMembers,
    /// The hosts have no group of this name.
    #[error("there is no group {0:?}")]
    NoGroup(String),
    /// A group has this name, or had it and is still being removed.
    #[error("the group {0:?} exists already")]
    GroupExists(String),
    /// The group has no member on this host.
    #[error("the group {group:?} is not on this host, but on {}", hosts.join(", "))]
    #[non_exhaustive]
    NotHere {
        /// Its name.
        group: String,
        /// The addresses of its hosts.
        hosts: Vec<String>,
    },
    /// A group cannot have this name or these hosts. The text names the rule.
    #[error("invalid group: {0}")]
    InvalidGroup(&'static str),
    /// The hosts have 16,384 groups.
    #[error("the hosts have as many groups as they can have")]
    TooManyGroups,
    /// The host still has a member of a group.
    #[error("{host} still has the group {group:?}: move or remove that first")]
    #[non_exhaustive]
    HostInUse {
        /// Its address.
        host: String,
        /// The name of one such group.
        group: String,
    },
    /// The move or removal of this group has begun, and continues. Repeat the call to wait further. A repeated
    /// removal gets [`NoGroup`](Self::NoGroup) once it has ended.
    #[error("the change of the group {0:?} has begun, but not ended yet; check that its hosts run")]
    Unfinished(String),
    /// A later call has moved this group to other hosts.
    #[error("a later move has taken the group {0:?} to other hosts")]
    MoveReplaced(String),
    /// The member runs on a [`Host`](crate::Host), which decides where the group's members are.
    #[error("this member runs on a host: change its group with Host::move_group")]
    Hosted,
    /// The condition of [`Member::wait_for`](crate::Member::wait_for) did not hold in time, or no command
    /// came for [`CommandStream::wait`](crate::CommandStream::wait).
    #[error("the group did not reach the awaited state in time")]
    TimedOut,
}

impl Error {
    /// Whether the command or change may have been applied. That holds for `OutcomeUnknown`,
    /// `TicketExpired`, `TicketOutdated`, `ResponseLost`, `Unfinished` and `MoveReplaced`. Otherwise this call
    /// has had no effect, and never will.
    pub fn may_have_applied(&self) -> bool {
        matches!(
            self,
            Self::OutcomeUnknown
                | Self::TicketExpired
                | Self::TicketOutdated
                | Self::ResponseLost
                | Self::Unfinished(_)
                | Self::MoveReplaced(_)
        )
    }
}

/// Why a member did not start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// This text is not an address at which other members can reach one.
    #[error(
        "{0:?} is not the address of a member: use HOST:PORT, with a host that the others reach"
    )]
    InvalidAddress(String),
    /// A setting is out of its range. The text names both.
    #[error("invalid setting: {0}")]
    InvalidSetting(&'static str),
    /// This address is beyond loopback, and the member has neither [TLS](crate::Config::tls) nor
    /// [consent](crate::Config::insecure) to do without it.
    #[error(
        "{0} is beyond loopback, so other hosts could read all data and act as members: call \
         Config::tls, or Config::insecure for a private network or a group that began without TLS"
    )]
    NeedsTls(String),
    /// The port is in use, or the address is not local.
    #[error("cannot listen on {address}: {error}")]
    #[non_exhaustive]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        error: io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("{0}")]
    Tls(Cause),
    /// The directory is in use, cannot be read or written, or has damage that no peer can repair.
    #[error("cannot use the member's data: {0}")]
    Storage(Cause),
    /// [`StateMachine::restore`](crate::StateMachine::restore) refused an intact snapshot, or a
    /// [`StoredMachine`](crate::StoredMachine) did not open.
    #[error("the state machine cannot restore {}: {error}", file.display())]
    #[non_exhaustive]
    Restore {
        /// The snapshot, or the directory of the state.
        file: PathBuf,
        /// The state machine's error.
        error: io::Error,
    },
    /// The directory belongs to the member with this address.
    #[error(
        "the directory belongs to the member at {0}: use that address, or another directory. If \
         that member has moved here, call Config::moved_from"
    )]
    OtherMember(String),
    /// The group has no member with this address: it was not added in time, or was removed.
    #[error(
        "{0} was not added to the group, or was removed: add it, and start it with an empty directory"
    )]
    NotMember(String),
    /// No peer answered within the join timeout.
    #[error("no peer answered; the last was {address}: {error}")]
    #[non_exhaustive]
    NoAnswer {
        /// The peer.
        address: String,
        /// Why it did not answer.
        error: Cause,
    },
    /// A peer runs a release of this crate that cannot work with this one.
    #[error("{address}: {}", quorate_net::transport::RosterError::OldRelease)]
    #[non_exhaustive]
    OldPeer {
        /// The peer.
        address: String,
    },
    /// The members that found the group have different lists of peers.
    #[error("a running member founds the group with other peers: give all founders the same list")]
    OtherFounders,
    /// A running group expects its member here, but no peer was given to ask.
    #[error("a running group has a member at this address: give its other members as peers")]
    PeersNeeded,
    /// The member has founded or joined a second group, and has met the first. It may have commands
    /// that the first lacks, so it stays stopped until you [choose](crate::Split).
    #[error(
        "this member belongs to a second group, and the first one runs at {}. Its data is intact: \
         choose whether it joins the first group, or continues as it is",
        first.join(", ")
    )]
    #[non_exhaustive]
    SecondGroup {
        /// The addresses of the first group's members.
        first: Vec<String>,
    },
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    System(io::Error),
    /// The start panicked, perhaps in the state machine.
    #[error("the start panicked: standard error has the details")]
    Panicked,
}

impl StartError {
    pub(crate) fn storage(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Storage(Cause::new(error))
    }

    /// Whether a stop has interrupted the restore of a snapshot.
    pub(crate) fn is_abandoned(&self) -> bool {
        matches!(self, Self::Storage(it) if matches!(it.downcast_ref(), Some(MachineError::Abandoned)))
    }

    pub(crate) fn is_full_disk(&self) -> bool {
        matches!(self, Self::Storage(it) if it.downcast_ref().is_some_and(MachineError::is_full_disk))
    }

    pub(crate) fn of_state(error: MachineError) -> Self {
        match error {
            MachineError::Restore { file, error } => Self::Restore { file, error },
            other => Self::storage(other),
        }
    }

    pub(crate) fn of_launch(error: LaunchError) -> Self {
        Self::storage(io::Error::other(match error {
            LaunchError::Duplicate => {
                "this directory is a copy, and has met its running original; call quorate::separate, \
                 or stop the original for good and call quorate::vouch"
            }
            LaunchError::Outgrown => {
                "this directory is a copy from before its group grew; start the member with an empty one"
            }
            LaunchError::Mark(error) => return Self::storage(error),
            LaunchError::History(error) => return Self::storage(error),
            LaunchError::Thread(error) => return Self::System(error),
        }))
    }

    pub(crate) fn of_data(error: OpenError<MachineError>) -> Self {
        match error {
            OpenError::Log(error) => Self::storage(error),
            OpenError::State(error) => Self::of_state(error),
        }
    }
}

/// Why a member stopped.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum Stopped {
    /// [`Member::stop`](crate::Member::stop) was called.
    #[error("the member was asked to stop")]
    Asked,
    /// The member was removed from its group. Its directory can be deleted.
    #[error("the member was removed from its group")]
    Removed,
    /// Its disk failed, its state machine failed or panicked, or its data contradicts the group's.
    #[error("the member failed: {0}")]
    Failed(Cause),
}

impl Stopped {
    pub(crate) fn of(ended: Result<StopReason, StartError>) -> Self {
        match ended {
            Ok(StopReason::Asked) => Self::Asked,
            Ok(StopReason::Removed | StopReason::Disowned) | Err(StartError::NotMember(_)) => {
                Self::Removed
            }
            Ok(StopReason::Forgotten) => Self::Failed(Cause::new(io::Error::other(
                "the group knows this member with another directory: use that one, or an empty one",
            ))),
            Ok(StopReason::Copy(verdict @ Verdict::OtherHistory)) => {
                Self::Failed(Cause::new(io::Error::other(format!(
                    "{verdict}; to rejoin, move the directory away, and start the member with an empty \
                     one. To make a group of its own from it, call quorate::separate"
                ))))
            }
            Ok(StopReason::Copy(verdict)) => Self::Failed(Cause::new(io::Error::other(format!(
                "{verdict}; to make a group of its own from it, call quorate::separate"
            )))),
            Ok(reason) => Self::Failed(Cause::new(reason)),
            Err(error) => Self::Failed(Cause::new(error)),
        }
    }
}

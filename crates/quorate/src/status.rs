//! How far a member and its followers have come.

use std::sync::Arc;

use quorate_raft::{Node, NodeId, PeerProgress, ProgressState};

use crate::error::Error;
use crate::group::address;
use crate::machine::Machine;
use crate::member::{Failure, Member, Repeat};
use crate::supervisor::Run;

/// The progress of a member. The numbers are [indexes](crate::Position::index) of entries in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Rises with each election.
    pub term: u64,
    /// The address of the leader, as far as this member knows it.
    pub leader: Option<String>,
    /// The log has the entries after this one.
    pub compacted: u64,
    /// The last entry of the latest snapshot or flush.
    pub saved: u64,
    /// The last entry that the state machine has applied.
    pub applied: u64,
    /// The last entry that is known to be committed.
    pub committed: u64,
    /// The last entry of the log.
    pub last: u64,
    /// The other members, ordered by address. Empty unless this member leads.
    pub followers: Vec<Follower>,
}

/// Another member, as its leader knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Follower {
    /// The address by which calls name it.
    pub address: String,
    /// The last entry that it has on its disk; 0 until it has answered this leader.
    pub stored: u64,
    /// The number of committed entries after that one.
    pub lag: u64,
    /// Whether the leader has a connection with it.
    pub is_connected: bool,
    /// Whether it waits for the whole state, because the leader's log begins too late.
    pub needs_snapshot: bool,
}

impl<M: Machine> Member<M> {
    /// The progress of this member, and on the leader that of each follower. It asks no other member.
    ///
    /// # Errors
    /// [`Error::Unavailable`] while the member starts, or [`Error::Stopped`].
    pub async fn status(&self) -> Result<Status, Error> {
        let look = |run: Arc<Run<M>>| async move {
            let (connected, saved) = (run.handle.connected_peers(), run.signals.saved.borrow().0);
            let status = run.handle.inspect(move |node| describe(node, &connected, saved)).await;
            status.ok_or(Failure::Transient(Error::Unavailable))
        };
        self.retry(Repeat::Harmless, look).await
    }
}

fn describe(node: &Node, connected: &[NodeId], saved: u64) -> Status {
    let (status, members) = (node.status(), &node.configuration().members);
    let follower = |PeerProgress { id, state, matched }| {
        Some(Follower {
            address: address(members.get(&id).filter(|_| id != status.id)?),
            stored: matched.0,
            lag: status.commit.0.saturating_sub(matched.0),
            is_connected: connected.contains(&id),
            needs_snapshot: state == ProgressState::Snapshot,
        })
    };
    let mut followers = Vec::from_iter(node.progress().filter_map(follower));
    followers.sort_by(|one, other| one.address.cmp(&other.address));
    Status {
        term: status.role.term.0,
        leader: status.role.leader.and_then(|id| members.get(&id)).map(address),
        compacted: status.compacted.index.0,
        saved,
        applied: status.applied.0,
        committed: status.commit.0,
        last: status.last.index.0,
        followers,
    }
}

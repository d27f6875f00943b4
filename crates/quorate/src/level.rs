//! The format level of a group: which kinds of entries its members may write.
//!
//! A member stops at an entry that it does not know, so a new kind must wait for the last upgrade:
//!
//! 1. While the group's level is below its own, each member reports its own to the leader, in a notice.
//!    Release 0.5.0 sends no notices, and ignores them.
//! 2. Once the leader has recent reports from all members, it proposes the new level as an entry.
//! 3. A member writes the new kinds after it has applied that entry.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_net::transport::{Notice, NoticeKind};
use quorate_raft::{Node, NodeId, Role};
use quorate_raft_runtime::Handle;
use tokio::sync::{Notify, watch};

use crate::entry::Entry;
use crate::machine::Machine;
use crate::replicated::Replicated;

const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a first ticket or leadership waits for the rise. That usually takes one report, if all members run.
pub(crate) const RISE_WAIT: Duration = Duration::from_millis(500);
/// A member with an older report may have returned to an earlier release.
const REPORT_AGE_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Level(pub(crate) u8);

impl Level {
    /// The level of release 0.5.0.
    pub(crate) const FIRST: Self = Self(1);
    /// Commands share entries, a series of tickets knows its first number, and commands can be fenced.
    pub(crate) const BATCHES: Self = Self(2);
    pub(crate) const LATEST: Self = Self::BATCHES;

    pub(crate) fn known(number: u8) -> Option<Self> {
        (Self::FIRST..=Self::LATEST).contains(&Self(number)).then_some(Self(number))
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

/// When each peer has last reported this program's level, or a later one.
#[derive(Default)]
struct Reports {
    times: Mutex<BTreeMap<NodeId, Instant>>,
    arrived: Notify,
}

impl Reports {
    fn cover(&self, peers: &[NodeId]) -> bool {
        let times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
        peers.iter().all(|peer| times.get(peer).is_some_and(|at| at.elapsed() < REPORT_AGE_MAX))
    }
}

/// Does this member's part in the rise, until the group has the latest level or the member stops.
pub(crate) async fn raise<M: Machine>(
    handle: Handle<Replicated<M>>,
    mut level: watch::Receiver<Level>,
) {
    let reports = Arc::new(Reports::default());
    let noted = Arc::clone(&reports);
    handle.read_notices(move |peer, notice| {
        if notice.body.first().is_some_and(|&theirs| Level(theirs) >= Level::LATEST) {
            noted.times.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, Instant::now());
            noted.arrived.notify_one();
        }
        Ok(())
    });
    let (mut roles, mut stopped) = (handle.role_changes(), pin!(handle.stopped()));
    while *level.borrow_and_update() < Level::LATEST {
        let role = *roles.borrow_and_update();
        if role.role == Role::Leader {
            if handle.inspect(peers).await.is_some_and(|peers| reports.cover(&peers)) {
                // After a failure, the next turn tries again.
                let _ = handle.propose(Entry::Level(Level::LATEST).encode()).await;
            }
        } else if let Some(leader) = role.leader {
            let body = Bytes::from_static(&[Level::LATEST.0]);
            handle.send_notice(leader, Notice { kind: NoticeKind::Answer, body });
        }
        tokio::select! {
            _ = &mut stopped => return,
            _ = roles.changed() => {}
            () = reports.arrived.notified() => {}
            () = tokio::time::sleep(REPORT_INTERVAL) => {}
        }
    }
}

fn peers(node: &Node) -> Vec<NodeId> {
    node.configuration().members.keys().copied().filter(|&id| id != node.id()).collect()
}

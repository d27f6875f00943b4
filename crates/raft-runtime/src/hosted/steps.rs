//! One replica within the steps of its host.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use quorate_raft::{EntryId, GroupId, LogIndex, Millis, Node, NodeId};
use quorate_raft_groups::Group;
use quorate_replica::repair::RepairStatus;
use quorate_replica::{Event, Readiness};
use quorate_wal::shared::GroupWrite;
use tokio::sync::watch;
use tracing::{Instrument as _, Span};

use super::HostNumber;
use crate::clock::Clock;
use crate::config::HostedMachine;
use crate::consensus::{Consensus, Ended};
use crate::copies;
use crate::error::StopReason;
use crate::handle::Handle;
use crate::input::{Input, LogItem};
use crate::shared::Shared;

/// All pauses of a step are shorter. A later deadline is the timeout of a batch.
const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) struct Hosted<M: HostedMachine> {
    pub(super) consensus: Consensus<M>,
    pub(super) shared: Arc<Shared<M>>,
    pub(super) state_bytes: Box<dyn Fn() -> u64 + Send>,
    bell: Waker,
    /// The replica's own time in this batch.
    clock: Millis,
    /// When the next step is due, on that clock.
    due: Option<Millis>,
    /// Whether it holds something back for a moment, or an unapplied batch may time out.
    is_pausing: bool,
    /// The commit index that was last given to the log.
    commit_written: LogIndex,
    is_fetching: Arc<AtomicBool>,
    span: Span,
    /// The last field, so that the replica has stopped when it is dropped.
    _at_work: watch::Receiver<()>,
}

impl<M: HostedMachine> Hosted<M> {
    pub(super) fn new(
        shared: Arc<Shared<M>>,
        consensus: Consensus<M>,
        bell: Waker,
        commit_written: LogIndex,
        state_bytes: Box<dyn Fn() -> u64 + Send>,
        span: Span,
    ) -> Self {
        let (clock, due, is_pausing, is_fetching) = Default::default();
        let _at_work = shared.workers.subscribe();
        Self {
            consensus,
            shared,
            state_bytes,
            bell,
            clock,
            due,
            is_pausing,
            commit_written,
            is_fetching,
            span,
            _at_work,
        }
    }

    /// Whether its mailbox has more than results and looks, which a resting replica can take too.
    pub(super) fn needs_clock(&self) -> bool {
        self.shared.inputs.has_any(|input| {
            matches!(
                input,
                Input::Wake
                    | Input::Repair(_)
                    | Input::Adopt { .. }
                    | Input::Event(Event::Campaign)
            )
        })
    }

    pub(super) fn is_asked_to_transfer(&self) -> bool {
        let is_transfer = |it: &_| matches!(it, &Input::Event(Event::TransferLeadership(_)));
        self.shared.inputs.has_any(is_transfer)
    }

    /// Takes the replica's step, at the time `now` of the host's clock. Returns false if it has stopped.
    pub(super) fn step(&mut self, host_clock: Clock, now: Instant) -> bool {
        let _named = self.span.enter();
        let clock = host_clock.behind_by(host_clock.at(now).since(self.clock));
        self.consensus.clock = clock;
        let due = match self.consensus.step(None, now) {
            Ok(due) => due,
            Err(Ended::Closed) => return false,
            Err(Ended::Failed(reason)) => {
                self.shared.stop(reason);
                return false;
            }
        };
        // Rounded up, because a step before the end of a pause would only ask for another.
        self.due = due.map(|due| clock.at(due + Duration::from_micros(999)));
        let node = self.consensus.host.replica().node();
        let is_applying = node.applied_index() < node.commit_index();
        self.is_pausing =
            self.consensus.pause_due.is_some_and(|due| is_applying || due <= now + PAUSE_MAX);
        let has_inputs = self.shared.inputs.poll_ready(&Context::from_waker(&self.bell)).is_ready();
        if has_inputs || self.consensus.pause_due.is_some_and(|due| due <= now) {
            self.bell.wake_by_ref();
        }
        true
    }

    /// Passes on what the step has requested of the log.
    pub(super) fn take_writes(
        &mut self,
        items: &mut Vec<LogItem>,
        mut write: impl FnMut(GroupWrite),
    ) {
        let group = GroupId(self.id().0);
        self.shared.writes.take_waiting(items);
        for item in items.drain(..) {
            let commit = match item {
                LogItem::Persist { persist, commit } => {
                    write(GroupWrite::Persist { group, persist });
                    commit
                }
                LogItem::Commit(commit) => commit,
                LogItem::Compact(base) => {
                    write(GroupWrite::Compact { group, base });
                    continue;
                }
            };
            self.commit_write(commit).into_iter().for_each(&mut write);
        }
    }

    /// `None` if the log has this commit index already.
    pub(super) fn commit_write(&mut self, index: LogIndex) -> Option<GroupWrite> {
        (index > self.commit_written).then(|| {
            self.commit_written = index;
            GroupWrite::Commit { group: GroupId(self.id().0), index }
        })
    }

    /// Fetches the state that its leader offers, unless that is needless or under way.
    pub(super) fn fetch_state(&self, leader: NodeId, at_least: LogIndex) {
        if self.node().commit_index() >= at_least || self.is_fetching.swap(true, Ordering::Relaxed)
        {
            return;
        }
        let member = Handle { shared: Arc::clone(&self.shared) };
        let is_fetching = Arc::clone(&self.is_fetching);
        let fetch = async move {
            // Its turn may come late, when the leader's host is gone.
            let ask = || {
                let links = member.transport().filter(|_| member.status().commit < at_least)?;
                links.ask_state(leader)
            };
            // After a failure, the leader repeats its offer.
            copies::fetch_state(&member.shared, leader, ask, at_least).await;
            is_fetching.store(false, Ordering::Relaxed);
        };
        tokio::spawn(fetch.instrument(self.span.clone()));
    }

    /// Without a quorum, it serves local reads only after its clock has run for a while.
    pub(super) fn awaits_first_leader(&self) -> bool {
        let replica = self.consensus.host.replica();
        replica.readiness() == Readiness::Waiting && replica.node().leader().is_none()
    }

    pub(super) fn has_callers(&self) -> bool {
        self.is_pausing || self.has_proposals() || self.has_reads()
    }
}

impl<M: HostedMachine> Drop for Hosted<M> {
    fn drop(&mut self) {
        self.shared.stop(StopReason::Asked);
    }
}

impl<M: HostedMachine> Group for Hosted<M> {
    type Id = NodeId;
    type Host = HostNumber;

    /// For the pauses that gather commands.
    const EXACT_TIMER_MS: u64 = 10;

    fn host_of(replica: NodeId) -> HostNumber {
        HostNumber::of(replica)
    }

    fn id(&self) -> NodeId {
        self.node().id()
    }

    fn replica_on(&self, host: HostNumber) -> Option<NodeId> {
        self.node().configuration().members.keys().copied().find(|&it| HostNumber::of(it) == host)
    }

    fn node(&self) -> &Node {
        self.consensus.host.replica().node()
    }

    fn begin(&mut self, clock: Millis, is_behind: bool) {
        (self.clock, self.consensus.is_log_behind) = (clock, is_behind);
        self.consensus.host.begin(clock, is_behind);
    }

    fn event(&mut self, event: Event) {
        self.consensus.host.event(event);
    }

    fn learn_commit(&mut self, entry: EntryId) {
        self.consensus.host.learn_commit(entry);
    }

    fn next_deadline(&self) -> Option<Millis> {
        self.due
    }

    fn may_rest(&self) -> bool {
        !self.has_callers() && self.consensus.host.repair_status() == RepairStatus::default()
    }

    fn has_proposals(&self) -> bool {
        let host = &self.consensus.host;
        host.waiting_proposals().chain(host.queued()).next().is_some()
    }

    fn has_reads(&self) -> bool {
        self.consensus.host.waiting_reads().next().is_some()
    }

    fn flushed(&self) -> LogIndex {
        self.consensus.host.replica().store_status().map_or(LogIndex(0), |store| store.flushed)
    }
}

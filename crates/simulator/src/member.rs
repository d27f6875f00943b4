//! Holds the state of a simulated member: what survives its restarts (`Member`), and one life
//! (`Life`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_disk::MemoryDisk;
use quorate_raft::{
    ConfigurationChange, Entry, EntryId, Envelope, LogIndex, MemberChange, Message, Millis, NodeId,
    Persist, SnapshotMeta, Term,
};
use quorate_replica::repair::RepairEvent;
use quorate_replica::{
    Applier, Event, Host, JobTicket, Readiness, Reinstatement, Replica, SnapshotIntake,
    StateMachine,
};
use quorate_wal::Wal;

use crate::damage::wounds::Wounds;
use crate::repair::state::Repairing;
use crate::schedule::{LifeNumber, Occurrence, Place};
use crate::transfer::{Receiving, Sending, snapshot_of};
use crate::workload::{BesideEvent, BoxedReading, MachineError, OperationId, Workload};

/// A member with its disk and clock.
pub(crate) struct Member<W: Workload> {
    pub(crate) id: NodeId,
    pub(crate) disk: MemoryDisk,
    /// The number of disks that it has lost. If any, it starts quarantined.
    pub(crate) disks_lost: u64,
    /// The incarnation of its data directory, as recorded in its log.
    pub(crate) incarnation: u64,
    /// The number of forced recoveries when its disk joined the group. A later one abandons it.
    pub(crate) recoveries: u64,
    /// The number of forced recoveries that it learned when it was created.
    pub(crate) recoveries_told: u64,
    /// How often it received an empty disk without a record of the loss. This ends connections.
    pub(crate) new_disks: u64,
    /// Whether it was abandoned for good, or must stay down for now.
    pub(crate) absent: bool,
    pub(crate) clock: Clock,
    pub(crate) life: Option<Life<W>>,
    pub(crate) paused: bool,
    /// Events that arrived during a pause.
    pub(crate) pile: Vec<Occurrence>,
    pub(crate) faults: PendingFaults,
    pub(crate) disk_full: bool,
    /// Log work that its last death interrupted. Any number of the first writes may have been done.
    pub(crate) interrupted: Vec<LogWork>,
    pub(crate) wounds: Wounds,
    /// Where its log began, with the members that its flags name.
    pub(crate) first_base: SnapshotMeta,
}

/// Faults that strike the member's next log write, store job or batch of effects.
#[derive(Debug, Default)]
pub(crate) struct PendingFaults {
    pub(crate) stall_write_ms: Option<u64>,
    pub(crate) fail_write: Option<WriteFailure>,
    pub(crate) stall_job_ms: Option<u64>,
    pub(crate) fail_job: Option<WriteFailure>,
    /// The member dies after this many effects.
    pub(crate) crash_after_effects: Option<usize>,
}

/// The part of a write that fails.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteFailure {
    Write,
    /// A write, for lack of space.
    Space,
    Sync,
}

impl WriteFailure {
    /// Makes the disk fail, after this many successful writes or syncs.
    pub(crate) fn inject(self, disk: &MemoryDisk, after: u64) {
        match self {
            Self::Write => disk.fail_write(after),
            Self::Space => disk.fail_write_for_space(after),
            Self::Sync => disk.fail_sync(after),
        }
    }
}

/// A clock with a constant error in its speed, and an origin of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin_ms: u64,
    /// Local milliseconds per 1000 simulated milliseconds.
    rate_permille: u64,
}

/// Added to the incarnation of a member that knows that it lost a disk.
pub(crate) const REBORN: u64 = 1 << 32;

/// Whether a member with this incarnation knows that it lost a disk.
pub(crate) fn is_reborn(incarnation: u64) -> bool {
    incarnation & REBORN != 0
}

/// The bits below `REBORN` rise with each disk.
pub(crate) const REINSTATEMENT: Reinstatement = Reinstatement {
    reinstated: |incarnation| incarnation + REBORN,
    is_replaced_by: |incarnation, recorded| incarnation % REBORN < recorded % REBORN,
};

/// One life of a member, from a start to the next death. It models the threads of the server.
pub(crate) struct Life<W: Workload> {
    pub(crate) number: LifeNumber,
    pub(crate) host: Host<OperationId, OperationId, StagedOf<W>>,
    pub(crate) wal: Wal,
    pub(crate) machine: Applier<W::Machine>,
    pub(crate) repair: Repairing<W>,
    /// The last entry that the state machine has applied.
    pub(crate) applied: LogIndex,
    /// Distinguishes its requests from those of other lives.
    pub(crate) boot: u64,
    pub(crate) inbox: Vec<Input<W>>,
    /// The incarnation with which each peer last connected.
    pub(crate) peers_heard: BTreeMap<Place, u64>,
    /// How many lost disks of each peer were reported to it.
    pub(crate) losses_told: BTreeMap<Place, u64>,
    pub(crate) run_scheduled: bool,
    /// The simulated time of its next deadline.
    pub(crate) wake_at_ms: Option<u64>,
    /// How often in a row it requested to be woken immediately.
    pub(crate) spins: u32,
    /// The queue of the log's thread.
    pub(crate) writes: VecDeque<LogWork>,
    /// How many elements of `writes` are under way.
    pub(crate) writing: usize,
    /// Numbers the batches of writes.
    pub(crate) write_number: u64,
    /// The queue of the state machine's thread.
    pub(crate) applies: VecDeque<ApplyItem<W>>,
    pub(crate) applying: bool,
    /// The queue of the store's thread.
    pub(crate) jobs: VecDeque<StoreJob<W>>,
    /// Whether the first of `jobs` is under way.
    pub(crate) job_runs: bool,
    pub(crate) job_number: u64,
    pub(crate) background_scheduled: bool,
    /// Outgoing snapshots, by receiver.
    pub(crate) sending: BTreeMap<Place, Sending<W>>,
    /// Decides which snapshot is received.
    pub(crate) intake: SnapshotIntake,
    /// The incoming snapshot.
    pub(crate) receiving: Option<Receiving<W>>,
    /// Complete snapshots that were not yet reported to the host.
    pub(crate) arrived: BTreeMap<EntryId, StagedOf<W>>,
    /// Reads in slices, each with the last entry that it observes; `None` if it restarts.
    pub(crate) readings: BTreeMap<OperationId, (Option<LogIndex>, BoxedReading<W>)>,
    /// Events for the workload's tasks outside the log.
    pub(crate) beside: Vec<BesideEvent<W::Operation, W::Response>>,
    pub(crate) beside_scheduled: bool,
    /// The simulated time at which these tasks run next.
    pub(crate) beside_wake_ms: Option<u64>,
    /// Client operations that these tasks must answer.
    pub(crate) asked_beside: BTreeSet<OperationId>,
    /// The requests of these tasks, by number.
    pub(crate) asks: BTreeMap<u64, Ask<W::Operation>>,
    pub(crate) readiness: Readiness,
    /// The last entry that it requested to be written. An earlier one truncates the log.
    pub(crate) written_to: LogIndex,
}

/// A request that a member makes for itself.
#[derive(Clone, Debug)]
pub(crate) enum Ask<O> {
    /// It has not reached the replica.
    Coming(O),
    /// It has not reached the replica, and the member no longer waits for it.
    GivenUp(O),
    /// The replica processes it.
    Come(OperationId),
}

/// A received snapshot that is ready to be installed.
pub(crate) type StagedOf<W> = <<W as Workload>::Machine as StateMachine>::Staged;

/// An element of a member's inbox.
pub(crate) enum Input<W: Workload> {
    Event(Event),
    /// A command of a client.
    Propose(OperationId, std::sync::Arc<[u8]>),
    /// A linearizable read of a client.
    Read(OperationId),
    /// A change of the members, requested by an operator.
    Change(ConfigurationChange),
    /// A peer connected with this incarnation.
    Heard(NodeId, u64),
    /// A snapshot with the message that announced it.
    Staged(Envelope, StagedOf<W>),
    Repair(RepairEvent),
    /// A state that a repair has fetched or rebuilt, with the term of the member that had it.
    Adopt {
        term: Term,
        meta: SnapshotMeta,
        state: StagedOf<W>,
    },
}

/// Work of the log's thread.
#[derive(Clone, Debug)]
pub(crate) enum LogWork {
    /// Writes entries, and the commit index known at that time.
    Write(Persist, LogIndex),
    /// Writes only the commit index.
    Commit(LogIndex),
    /// Truncates the log up to here.
    Compact(SnapshotMeta),
}

/// Work of the state machine's thread.
pub(crate) enum ApplyItem<W: Workload> {
    /// Applies entries, and answers the operations that wait for them.
    Entries(Vec<(Entry, Option<OperationId>)>),
    /// Answers reads.
    Serve(Vec<OperationId>),
    /// Flushes the current state.
    Flush(SnapshotMeta),
    /// Installs a snapshot.
    Install(SnapshotMeta, StagedOf<W>),
    /// Runs the tasks outside the log, in order with the entries.
    Turn,
}

/// Work of the store's thread.
pub(crate) struct StoreJob<W: Workload> {
    pub(crate) kind: JobKind,
    pub(crate) run: Box<dyn FnOnce() -> Result<(), MachineError<W>>>,
}

/// The purpose of a store job.
#[derive(Clone, Debug)]
pub(crate) enum JobKind {
    /// Flushes the state after this entry.
    Flush(SnapshotMeta, JobTicket),
    /// Does background work of the state machine.
    Background(JobTicket),
    /// Removes a received snapshot that is not needed.
    Discard(SnapshotMeta),
}

impl<W: Workload> Input<W> {
    pub(crate) fn is_heartbeat_for(&self, member: NodeId) -> bool {
        let Self::Event(Event::Peer(envelope)) = self else { return false };
        envelope.to == member && matches!(envelope.message, Message::Heartbeat { .. })
    }

    pub(crate) fn change_of(steps: Vec<MemberChange>) -> Self {
        Self::Change(ConfigurationChange { steps, ..ConfigurationChange::default() })
    }
}

impl Clock {
    pub(crate) fn new(origin_ms: u64, rate_permille: u64) -> Self {
        assert!(rate_permille > 0, "clocks move on");
        Self { origin_ms, rate_permille }
    }

    /// The local time at this simulated time.
    pub(crate) fn local(self, now_ms: u64) -> Millis {
        Millis(self.origin_ms + now_ms * self.rate_permille / 1000)
    }

    /// The earliest simulated time at which the clock surely shows this local time.
    pub(crate) fn simulated(self, local: Millis) -> u64 {
        (local.0.saturating_sub(self.origin_ms)).saturating_mul(1000).div_ceil(self.rate_permille)
    }
}

impl<W: Workload> Member<W> {
    pub(crate) fn new(id: NodeId, disk: MemoryDisk, clock: Clock) -> Self {
        Self {
            id,
            disk,
            disks_lost: 0,
            incarnation: 0,
            recoveries: 0,
            recoveries_told: 0,
            new_disks: 0,
            absent: false,
            clock,
            life: None,
            paused: false,
            pile: Vec::new(),
            faults: PendingFaults::default(),
            disk_full: false,
            interrupted: Vec::new(),
            wounds: Wounds::default(),
            first_base: SnapshotMeta::default(),
        }
    }

    /// Whether this life has not ended.
    pub(crate) fn lives(&self, number: LifeNumber) -> bool {
        self.life.as_ref().is_some_and(|life| life.number == number)
    }

    /// Whether it has lost a disk, and may start without a vote.
    pub(crate) fn may_be_quarantined(&self) -> bool {
        let recorded = self.life.as_ref().and_then(|life| {
            let (node, status) = (life.replica().node(), life.replica().status());
            let lasting = node.snapshot_at(status.commit.min(status.durable))?;
            Some(lasting.configuration.members.get(&self.id)?.incarnation)
        });
        self.disks_lost > 0 && recorded != Some((REINSTATEMENT.reinstated)(self.incarnation))
    }

    /// Whether it runs and regards itself as the leader.
    pub(crate) fn leads(&self) -> bool {
        let leader = self.life.as_ref().and_then(|life| life.replica().node().leader());
        leader == Some(self.id)
    }
}

impl<W: Workload> Life<W> {
    pub(crate) fn new(
        number: LifeNumber,
        boot: u64,
        host: Host<OperationId, OperationId, StagedOf<W>>,
        wal: Wal,
        machine: W::Machine,
        repair: Repairing<W>,
    ) -> Self {
        let applied = host.replica().status().applied;
        let written_to = host.replica().status().last.index;
        let readiness = host.replica().readiness();
        Self {
            number,
            host,
            wal,
            machine: Applier::new(machine),
            repair,
            applied,
            boot,
            inbox: Vec::new(),
            peers_heard: BTreeMap::new(),
            losses_told: BTreeMap::new(),
            run_scheduled: false,
            wake_at_ms: None,
            spins: 0,
            writes: VecDeque::new(),
            writing: 0,
            write_number: 0,
            applies: VecDeque::new(),
            applying: false,
            jobs: VecDeque::new(),
            job_runs: false,
            job_number: 0,
            background_scheduled: false,
            sending: BTreeMap::new(),
            intake: SnapshotIntake::default(),
            receiving: None,
            arrived: BTreeMap::new(),
            readings: BTreeMap::new(),
            beside: Vec::new(),
            beside_scheduled: false,
            beside_wake_ms: None,
            asked_beside: BTreeSet::new(),
            asks: BTreeMap::new(),
            readiness,
            written_to,
        }
    }

    pub(crate) fn replica(&self) -> &Replica {
        self.host.replica()
    }

    /// Whether the snapshot of this entry has arrived and still exists in any queue.
    pub(crate) fn has_received(&self, last: EntryId) -> bool {
        let of = |meta: &SnapshotMeta| meta.last == last;
        let installs = |item: &ApplyItem<W>| matches!(item, ApplyItem::Install(at, _) if of(at));
        let discards = |job: &StoreJob<W>| matches!(&job.kind, JobKind::Discard(at) if of(at));
        let announced = |input: &Input<W>| match input {
            Input::Staged(by, _) => of(snapshot_of(by)),
            Input::Adopt { meta, .. } => of(meta),
            _ => false,
        };
        self.arrived.contains_key(&last)
            || self.inbox.iter().any(announced)
            || self.host.staged().any(of)
            || self.applies.iter().any(installs)
            || self.jobs.iter().any(discards)
    }

    /// Returns the unanswered operations, each with whether it may have had an effect.
    pub(crate) fn unanswered(&self) -> Vec<(OperationId, bool)> {
        let mut unanswered = Vec::new();
        for input in &self.inbox {
            if let Input::Propose(id, _) | Input::Read(id) = input {
                unanswered.push((*id, false));
            }
        }
        unanswered
            .extend(self.host.waiting_proposals().chain(self.host.queued()).map(|&id| (id, true)));
        for item in &self.applies {
            if let ApplyItem::Entries(entries) = item {
                unanswered.extend(entries.iter().filter_map(|&(_, id)| Some((id?, true))));
            }
        }
        unanswered.extend(self.host.waiting_reads().map(|&id| (id, false)));
        for item in &self.applies {
            if let ApplyItem::Serve(ids) = item {
                unanswered.extend(ids.iter().map(|&id| (id, false)));
            }
        }
        unanswered.extend(self.readings.keys().map(|&id| (id, false)));
        unanswered.extend(self.asked_beside.iter().map(|&id| (id, true)));
        unanswered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waking_at_a_local_time_is_never_early() {
        for rate in [900, 1000, 1100] {
            let clock = Clock::new(17, rate);
            for local in 17..2000 {
                let woken = clock.simulated(Millis(local));
                assert!(clock.local(woken) >= Millis(local), "rate {rate}, local {local}");
            }
        }
    }
}

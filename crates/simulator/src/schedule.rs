//! Orders all events, and moves the simulated clock. Events of the same moment happen in the order
//! in which they were scheduled, so a seed has exactly one history.

use std::collections::BTreeMap;

use quorate_raft::{Envelope, Load};

use crate::network::Sent;
use crate::repair::task::RepairTask;
use crate::transfer::{Part, Reply};
use crate::workload::OperationId;

/// The position of a member in the cluster.
pub(crate) type Place = usize;

/// Numbers the lives of members, which begin with each start. Events for ended lives are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LifeNumber(pub(crate) u64);

/// An event for one life of a member.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// Processes its inbox.
    Run,
    /// Reaches a deadline of its replica.
    Wake,
    /// Finishes the log write of this number. A stalled write may also be finished early.
    FinishWrite(u64),
    FinishApply,
    FinishLoad(Load),
    /// Finishes the store job of this number.
    FinishJob(u64),
    /// Runs a slice of the state machine's background work.
    Background,
    /// Runs a slice of a read.
    Read(OperationId),
    /// Runs the tasks of its host outside the log.
    Beside,
    /// Passes a request of its own, by number, to the replica.
    Ask(u64),
    /// Stops waiting for a request of its own.
    GiveUpAsk(u64),
    /// Opens a connection to send a snapshot.
    Connect {
        to: Place,
        transfer: u64,
    },
    /// Writes a received part of a snapshot.
    WritePart {
        transfer: u64,
    },
    /// Forgets the snapshot that a broken connection carried, unless another one continues it.
    ExpireTransfer {
        connection: u64,
    },
    /// Reports a received snapshot to its core.
    Announce(Box<Envelope>),
    Repair(RepairTask),
    /// Stops after a graceful handover.
    Exit,
}

/// A step of the isolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Messages to the leader are late.
    Late,
    /// Messages from the leader are lost.
    Mute,
    /// Messages to the leader are lost as well.
    Alone,
    /// A member restarts and changes sides, which leaves the leader without a majority.
    Deserted {
        deserter: Place,
        /// The members that stay with the leader, one bit each.
        left: u64,
    },
    /// That member campaigns on the other side.
    Stands,
}

/// An event of the simulation.
#[derive(Clone, Debug)]
pub(crate) enum Occurrence {
    /// Delivers a message.
    Deliver(Sent),
    /// Runs a task, unless the member has died since.
    Member(Place, LifeNumber, Task),
    /// Starts a member that is down.
    Start(Place),
    /// Resumes a paused member.
    Resume(Place),
    /// Starts the next operation of a client.
    Client(usize),
    /// Ends an operation that timed out.
    GiveUp(OperationId),
    /// Injects the next fault.
    Fault,
    /// Damages some disks.
    Damage,
    /// Damages the end of a member's log.
    DamageEnd(Place),
    /// Lets a member look for damage.
    Scrub(Place),
    /// Destroys a majority of the disks.
    LoseMajority,
    /// Replaces an abandoned member with a new one.
    Replace(Place),
    /// Adds one of the new members to the group.
    AddNextMember,
    /// Ends the partition of this number.
    Heal(u64),
    /// Cuts more of a leader's connections.
    Fade { place: Place, stage: Stage, partition: u64 },
    /// Delivers a message outside the log to this life of the receiver.
    Beside { from: Place, to: Place, life: LifeNumber, message: u64 },
    /// Restores a link that was cut.
    Reconnect(Place, Place),
    /// Frees space on a full disk.
    MakeRoom(Place),
    /// Delivers a part of a snapshot.
    Part { from: Place, to: Place, connection: u64, part: Part },
    /// Delivers the answer to a part, from the receiver of the snapshot to its sender.
    Reply { from: Place, to: Place, connection: u64, reply: Reply },
}

/// The event queue, and the clock that moves with it.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// By time in milliseconds, then by order of insertion. Boxed, because the tree moves its values.
    queue: BTreeMap<(u64, u64), Box<Occurrence>>,
    sequence: u64,
    now_ms: u64,
}

impl Schedule {
    /// The simulated time in milliseconds since the start of the run.
    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) fn after(&mut self, delay_ms: u64, occurrence: Occurrence) {
        self.sequence += 1;
        self.queue.insert((self.now_ms + delay_ms, self.sequence), Box::new(occurrence));
    }

    /// Takes the next event due by `limit_ms`, and moves the clock to it, or else to the limit.
    pub(crate) fn next(&mut self, limit_ms: u64) -> Option<Occurrence> {
        let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= limit_ms) else {
            self.now_ms = self.now_ms.max(limit_ms);
            return None;
        };
        self.now_ms = next.key().0;
        Some(*next.remove())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_by_time_then_by_insertion() {
        let mut schedule = Schedule::default();
        for (delay, client) in [(5, 0), (1, 1), (5, 2), (1, 3)] {
            schedule.after(delay, Occurrence::Client(client));
        }
        let mut order = Vec::new();
        while let Some(Occurrence::Client(client)) = schedule.next(5) {
            order.push((schedule.now_ms(), client));
        }
        assert_eq!(order, [(1, 1), (1, 3), (5, 0), (5, 2)]);
    }

    #[test]
    fn time_stops_at_the_limit() {
        let mut schedule = Schedule::default();
        schedule.after(10, Occurrence::Fault);
        assert!(schedule.next(9).is_none());
        assert_eq!(schedule.now_ms(), 9);
        assert!(schedule.next(10).is_some());
    }
}

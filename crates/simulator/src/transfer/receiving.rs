//! Receives a snapshot: accepts or refuses it, writes its chunks, and reports it to the
//! core.

use std::collections::VecDeque;

use quorate_raft::Envelope;
use quorate_replica::{Event, OfferAnswer, StateMachine, TransferId};

use super::{Part, Receiving, Reply, snapshot_of};
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{Input, Life, StagedOf};
use crate::places::place_of;
use crate::schedule::{Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::store::stopped;
use crate::violation::{Checker, Violation};
use crate::workload::Workload;

/// How often a receiver accepts a snapshot that it does not need, per thousand. That check saves
/// work; safety must not depend on it.
const TAKEN_ALL_THE_SAME_PERMILLE: u64 = 300;
/// How often the core learns late of a staged snapshot, per thousand.
const SLOW_PERMILLE: u64 = 300;
/// How often the message to the core is repeated, per thousand.
const REPEATED_PERMILLE: u64 = 200;
/// How often a receiver has noticed that a connection broke when another sender makes an offer, per
/// thousand.
const GIVES_WAY_PERMILLE: u64 = 500;

impl<W: Workload> Simulation<W> {
    /// Handles a part that arrives at the receiver.
    pub(crate) fn receive_part(
        &mut self,
        place: Place,
        from: Place,
        connection: u64,
        part: Part,
    ) -> Verdict {
        let of_one_group = self.members[from].recoveries == self.members[place].recoveries;
        let passes = self.network.passes(from, place) && of_one_group;
        let Some(life) = self.members[place].life.as_mut().filter(|_| passes) else {
            self.connection_broke(from, place);
            return Ok(());
        };
        let accepted = match part {
            Part::Offer { transfer, announcement } => {
                return self.take_offer(place, from, connection, transfer, announcement);
            }
            Part::Chunk { number, .. } => life.intake.chunk(connection, number),
            Part::End { chunks } => life.intake.end(connection, chunks),
        };
        match (accepted, &mut life.receiving) {
            (Ok(()), Some(receiving)) => {
                receiving.waiting.push_back(part);
                if receiving.waiting.len() == 1 {
                    self.schedule_write_part(place);
                }
            }
            _ => self.connection_broke(from, place),
        }
        Ok(())
    }

    fn schedule_write_part(&mut self, place: Place) {
        let delay_ms_max = if self.healed { 1 } else { self.options.host.store_ms_max };
        let delay_ms = self.host_rng.between(0, delay_ms_max);
        let Some(life) = &self.members[place].life else { return };
        if let Some(receiving) = &life.receiving {
            let transfer = receiving.id.number;
            self.schedule_task(place, delay_ms, Task::WritePart { transfer });
        }
    }

    fn take_offer(
        &mut self,
        place: Place,
        from: Place,
        connection: u64,
        transfer: u64,
        announcement: Envelope,
    ) -> Verdict {
        let all_the_same = self.host_rng.chance(TAKEN_ALL_THE_SAME_PERMILLE);
        let gives_way = self.host_rng.chance(GIVES_WAY_PERMILLE);
        let id = TransferId { sender: self.id_of(from), number: transfer };
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        if gives_way
            && let Some(receiving) = &life.receiving
            && receiving.from != from
            && let Some(latest) = life.intake.connection()
        {
            life.intake.disconnected(latest);
        }
        let reply = match life.intake.offer(id, announcement.term, connection) {
            OfferAnswer::New => {
                return self.begin_receiving(place, id, connection, announcement, all_the_same);
            }
            OfferAnswer::Resume { chunk } => {
                if chunk > 0 {
                    self.counters.count(Counter::SnapshotsResumed);
                }
                // A part that is being written is answered on this connection later.
                if life.receiving.as_ref().is_some_and(|found| !found.waiting.is_empty()) {
                    return Ok(());
                }
                Reply::Wants(chunk)
            }
            OfferAnswer::Done { staged } => Reply::Done { delivered: staged },
            OfferAnswer::Busy => Reply::Refused,
        };
        self.reply(place, from, connection, reply);
        Ok(())
    }

    /// Accepts or refuses a new transfer. An accepted one replaces the current one.
    fn begin_receiving(
        &mut self,
        place: Place,
        id: TransferId,
        connection: u64,
        announcement: Envelope,
        all_the_same: bool,
    ) -> Verdict {
        let from = place_of(id.sender);
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        if life.receiving.is_some() {
            self.counters.count(Counter::SnapshotsReplaced);
        }
        if !accepts(life, &announcement, all_the_same) {
            self.counters.count(Counter::SnapshotsUnwanted);
            self.reply(place, from, connection, Reply::Refused);
            return Ok(());
        }
        life.intake.begin(id, announcement.term, connection);
        // The files of the replaced snapshot must be removed before another one is written.
        let replaced = life.receiving.take().map(|receiving| receiving.from);
        let source = life.machine.machine().snapshot_source();
        let sink = source.and_then(|source| match source.receive(snapshot_of(&announcement)) {
            Err(_) if self.members[place].disk_full => None,
            sink => Some(sink),
        });
        if let Some(before) = replaced {
            self.connection_broke(before, place);
        }
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        let Some(sink) = sink else {
            life.intake.complete(id, false);
            self.reply(place, from, connection, Reply::Refused);
            return Ok(());
        };
        let sink = Some(sink.map_err(|error| stopped(place, "receive a snapshot", &error))?);
        let waiting = VecDeque::new();
        life.receiving = Some(Receiving { from, id, announcement, sink, waiting, finished: None });
        self.reply(place, from, connection, Reply::Wants(0));
        Ok(())
    }

    /// Writes the part that arrived first, and answers it.
    pub(crate) fn write_part(&mut self, place: Place, transfer: u64) -> Verdict {
        let member = &mut self.members[place];
        let Some(life) = &mut member.life else { return Ok(()) };
        let receiving = life.receiving.as_mut().filter(|found| found.id.number == transfer);
        let (Some(receiving), Some(connection)) = (receiving, life.intake.connection()) else {
            return Ok(());
        };
        let Some(part) = receiving.waiting.pop_front() else { return Ok(()) };
        let (from, id) = (receiving.from, receiving.id);
        let written = match (part, &mut receiving.sink) {
            (Part::Chunk { number, bytes }, Some(sink)) => {
                sink.write(number, &bytes).map(|()| None)
            }
            (Part::End { .. }, sink @ Some(_)) => {
                sink.take().expect("the pattern requires a sink").finish().map(Some)
            }
            (part, _) => unreachable!("{part:?} does not wait for a sink"),
        };
        let reply = match written {
            Ok(None) => Reply::Wants(life.intake.chunk_next()),
            Ok(Some(state)) => {
                let announcement = receiving.announcement.clone();
                self.end_receiving(place, id, true);
                self.stage(place, announcement, state);
                Reply::Done { delivered: true }
            }
            Err(_) if member.disk_full => {
                self.counters.count(Counter::SnapshotsWithoutRoom);
                self.end_receiving(place, id, false);
                Reply::Done { delivered: false }
            }
            Err(error) => return Err(stopped(place, "write a received snapshot", &error)),
        };
        self.reply(place, from, connection, reply);
        let more = self.members[place].life.as_ref().and_then(|life| life.receiving.as_ref());
        if more.is_some_and(|receiving| !receiving.waiting.is_empty()) {
            self.schedule_write_part(place);
        }
        Ok(())
    }

    fn end_receiving(&mut self, place: Place, id: TransferId, staged: bool) {
        if let Some(life) = &mut self.members[place].life {
            life.intake.complete(id, staged);
            life.receiving = None;
        }
    }

    /// Forgets the transfer of a connection that broke some time ago, unless another one continues
    /// it.
    pub(crate) fn expire_transfer(&mut self, place: Place, connection: u64) -> Verdict {
        let Some(life) = &mut self.members[place].life else { return Ok(()) };
        let continued = life.intake.connection().is_some_and(|latest| latest != connection);
        life.intake.disconnected(connection);
        if life.intake.expire(connection) && life.receiving.take().is_some() {
            self.counters.count(Counter::SnapshotsForgotten);
            if continued {
                let violation = "a snapshot was forgotten while a connection continued it";
                return Err(Violation::new(Checker::Invariant, violation));
            }
        }
        Ok(())
    }

    /// Forgets a transfer whose sender has given up, because a repair needs its file.
    pub(crate) fn forget_abandoned_transfer(&mut self, place: Place) {
        let receiving = self.members[place].life.as_ref().and_then(|life| life.receiving.as_ref());
        let Some(&Receiving { from, id, .. }) = receiving else { return };
        let sender = self.members[from].life.as_ref();
        if !sender.is_some_and(|life| life.sending.contains_key(&place)) {
            self.counters.count(Counter::SnapshotsForgotten);
            self.end_receiving(place, id, false);
        }
    }

    /// Keeps a complete snapshot, which is durable, and reports it to the core, sometimes late.
    fn stage(&mut self, place: Place, announcement: Envelope, state: StagedOf<W>) {
        let id = snapshot_of(&announcement).last;
        self.note(format_args!("{} has staged {id}", self.id_of(place)));
        self.counters.count(Counter::SnapshotsStaged);
        let repeated = self.host_rng.chance(REPEATED_PERMILLE);
        let slow = self.host_rng.chance(SLOW_PERMILLE);
        let slow_ms = self.host_rng.between(1, self.options.host.store_ms_max.max(1));
        let delay_ms = slow_ms + self.host_rng.between(1, self.options.network.slow_ms_max.max(1));
        let Some(life) = &mut self.members[place].life else { return };
        let before = life.arrived.insert(id, state);
        assert!(before.is_none(), "{id} was not there when its transfer began");
        if repeated {
            let task = Task::Announce(Box::new(announcement.clone()));
            self.schedule_task(place, delay_ms, task);
        }
        if slow && !self.healed {
            self.schedule_task(place, slow_ms, Task::Announce(Box::new(announcement)));
        } else {
            self.announce(place, announcement);
        }
    }

    /// Reports a snapshot to the core, or repeats the report when the core no longer needs it.
    pub(crate) fn announce(&mut self, place: Place, announcement: Envelope) {
        let Some(life) = &mut self.members[place].life else { return };
        let id = snapshot_of(&announcement).last;
        let repeated = life.replica().status().commit >= id.index;
        if let Some(state) = life.arrived.remove(&id) {
            self.push_input(place, Input::Staged(announcement, state));
        } else if repeated {
            self.counters.count(Counter::SnapshotsRepeated);
            self.push_input(place, Input::Event(Event::Peer(announcement)));
        }
    }

    fn reply(&mut self, place: Place, to: Place, connection: u64, reply: Reply) {
        match self.network.stream(place, to) {
            Some(delay_ms) => {
                let reply = Occurrence::Reply { from: place, to, connection, reply };
                self.schedule.after(delay_ms, reply);
            }
            None => self.connection_broke(to, place),
        }
    }
}

/// Whether a member accepts a snapshot. It cannot stage the same one twice.
fn accepts<W: Workload>(life: &Life<W>, announcement: &Envelope, all_the_same: bool) -> bool {
    let (last, status) = (snapshot_of(announcement).last, life.replica().status());
    let is_there = last.index <= life.applied || life.has_received(last);
    let is_needed = announcement.term >= status.role.term && last.index > status.commit;
    let fetches = life.repair.fetching.as_ref().is_some_and(|fetching| fetching.is_writing());
    !is_there && !fetches && (is_needed || all_the_same)
}

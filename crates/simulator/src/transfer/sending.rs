//! Sends a snapshot: connects, fixes the state to send, and reconnects after
//! failures.

use quorate_raft::{Envelope, GroupId, Message};
use quorate_replica::{Event, StateMachine};

use super::{Part, Reply, Sending};
use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::Input;
use crate::schedule::{Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::store::stopped;
use crate::violation::Violation;
use crate::workload::{MachineError, Workload};

/// The number of connections in a row without progress after which a sender stops.
const CONNECTIONS_MAX: u32 = 6;
/// How often a sender restarts with a later state after a connection broke, per thousand.
const ANEW_PERMILLE: u64 = 150;
/// How often a deposed leader continues to send, per thousand.
const SENT_ALL_THE_SAME_PERMILLE: u64 = 500;

impl<W: Workload> Simulation<W> {
    /// Begins to send a snapshot to another member, unless one is already under way.
    pub(crate) fn send_snapshot(&mut self, place: Place, to: Place) {
        let Some(life) = &mut self.members[place].life else { return };
        if life.sending.contains_key(&to) {
            self.counters.count(Counter::SnapshotsAskedAgain);
            return;
        }
        self.counters.count(Counter::SnapshotsBegun);
        self.transfer_last += 1;
        let transfer = self.transfer_last;
        let sending =
            Sending { transfer, reader: None, connection: 0, connections: 0, announcement: None };
        life.sending.insert(to, sending);
        self.schedule_task(place, 0, Task::Connect { to, transfer });
    }

    /// Opens a connection, and offers the snapshot on it.
    pub(crate) fn connect(&mut self, place: Place, to: Place, transfer: u64) -> Verdict {
        let anew = self.host_rng.chance(ANEW_PERMILLE);
        let Some(sending) = self.sending(place, to).filter(|sending| sending.transfer == transfer)
        else {
            return Ok(());
        };
        sending.connections += 1;
        if sending.connections > CONNECTIONS_MAX {
            self.counters.count(Counter::SnapshotsAbandoned);
            self.end_sending(place, to, false);
            return Ok(());
        }
        if sending.reader.is_none() || (anew && sending.connections > 1) {
            let repeated = sending.reader.is_some();
            if !self.open_snapshot(place, to)? {
                return Ok(());
            }
            if repeated {
                self.counters.count(Counter::SnapshotsBegunAnew);
            }
        }
        self.transfer_last += 1;
        let connection = self.transfer_last;
        let Some(sending) = self.sending(place, to) else { return Ok(()) };
        sending.connection = connection;
        let Some(announcement) = sending.announcement.clone() else { return Ok(()) };
        let part = Part::Offer { transfer: sending.transfer, announcement };
        self.transmit(place, to, connection, part);
        Ok(())
    }

    /// Fixes the state that is sent. Returns false if the member has none, or no longer leads.
    fn open_snapshot(&mut self, place: Place, to: Place) -> Result<bool, Violation> {
        let leads = self.members[place].leads();
        let Some(life) = &self.members[place].life else { return Ok(false) };
        let Some(source) = life.machine.machine().snapshot_source().filter(|_| leads) else {
            self.end_sending(place, to, false);
            return Ok(false);
        };
        let term = life.replica().status().role.term;
        let reader = match source.open() {
            Ok(reader) => reader,
            Err(error) => return self.fail_sending(place, to, &error).map(|()| false),
        };
        let snapshot = reader.meta().clone();
        let measured =
            Event::SnapshotMeasured { to: self.id_of(to), bytes: reader.bytes_estimate() };
        self.push_input(place, Input::Event(measured));
        self.checkers.snapshot_named(place, &snapshot)?;
        self.note(format_args!(
            "{} sends {} a snapshot of {}",
            self.id_of(place),
            self.id_of(to),
            snapshot.last
        ));
        let message = Message::InstallSnapshot { snapshot };
        let (from, receiver) = (self.id_of(place), self.id_of(to));
        let announcement = Envelope { group: GroupId(0), from, to: receiver, term, message };
        self.checkers.sent(place, &announcement)?;
        self.transfer_last += 1;
        let transfer = self.transfer_last;
        if let Some(sending) = self.sending(place, to) {
            sending.transfer = transfer;
            sending.reader = Some(reader);
            sending.announcement = Some(announcement);
        }
        Ok(true)
    }

    /// Ends a transfer that has met damage. Any other error stops the member.
    fn fail_sending(&mut self, place: Place, to: Place, error: &MachineError<W>) -> Verdict {
        if !self.is_covered(place, error) {
            return Err(stopped(place, "read a snapshot", error));
        }
        self.counters.count(Counter::SnapshotsFailed);
        self.connection_broke(place, to);
        self.end_sending(place, to, false);
        Ok(())
    }

    fn sending(&mut self, place: Place, to: Place) -> Option<&mut Sending<W>> {
        self.members[place].life.as_mut()?.sending.get_mut(&to)
    }

    fn end_sending(&mut self, place: Place, to: Place, delivered: bool) {
        let Some(life) = &mut self.members[place].life else { return };
        if life.sending.remove(&to).is_some() {
            let event = Event::SnapshotSent { to: self.id_of(to), delivered };
            self.push_input(place, Input::Event(event));
        }
    }

    /// Ends the snapshots of a deposed leader, or lets them continue: receivers must cope with
    /// both.
    pub(crate) fn stop_sending(&mut self, place: Place) {
        if self.host_rng.chance(SENT_ALL_THE_SAME_PERMILLE) {
            return;
        }
        let Some(life) = &mut self.members[place].life else { return };
        let stopped = std::mem::take(&mut life.sending);
        self.counters.add(Counter::SnapshotsAbandoned, stopped.len() as u64);
    }

    /// Breaks the connections over which members send snapshots to a dead member.
    pub(crate) fn break_transfers_to(&mut self, dead: Place) {
        for place in 0..self.members.len() {
            self.connection_broke(place, dead);
        }
    }

    /// Schedules the next connection of the sender, and the end of the receiver's patience.
    pub(super) fn connection_broke(&mut self, place: Place, to: Place) {
        let delay_ms = self.host_rng.between(1, self.options.raft.election_timeout.minimum_ms());
        let Some(sending) = self.sending(place, to) else { return };
        let connection = std::mem::take(&mut sending.connection);
        let transfer = sending.transfer;
        let resume_ms = self.options.host.snapshot_resume_ms;
        self.schedule_task(to, resume_ms, Task::ExpireTransfer { connection });
        self.counters.count(Counter::SnapshotConnectionsBroken);
        self.schedule_task(place, delay_ms, Task::Connect { to, transfer });
    }

    /// Sends a part, unless the connection breaks.
    fn transmit(&mut self, from: Place, to: Place, connection: u64, part: Part) {
        match self.network.stream(from, to) {
            Some(delay_ms) => {
                let part = Occurrence::Part { from, to, connection, part };
                self.schedule.after(delay_ms, part);
            }
            None => self.connection_broke(from, to),
        }
    }

    /// Handles a reply that arrives at the sender.
    pub(crate) fn receive_reply(
        &mut self,
        place: Place,
        from: Place,
        connection: u64,
        reply: Reply,
    ) -> Verdict {
        let Some(sending) = self.sending(place, from) else { return Ok(()) };
        if sending.connection != connection {
            return Ok(());
        }
        match reply {
            Reply::Wants(number) => {
                if number > 0 {
                    sending.connections = 0;
                }
                let Some(reader) = &mut sending.reader else { return Ok(()) };
                let part = match reader.chunk(number) {
                    Ok(Some(bytes)) => Part::Chunk { number, bytes: bytes.into() },
                    Ok(None) => Part::End { chunks: number },
                    Err(error) => return self.fail_sending(place, from, &error),
                };
                if number > 0 {
                    let event = Event::SnapshotAdvanced(self.id_of(from));
                    self.push_input(place, Input::Event(event));
                }
                self.counters.count(Counter::SnapshotChunks);
                self.transmit(place, from, connection, part);
            }
            Reply::Refused => self.end_sending(place, from, false),
            Reply::Done { delivered } => {
                if delivered {
                    self.counters.count(Counter::SnapshotsDelivered);
                }
                self.end_sending(place, from, delivered);
            }
        }
        Ok(())
    }
}

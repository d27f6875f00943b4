//! Injects faults into members, disks and links. The seed decides which kinds, and how often.
//!
//! Disks keep what they have acknowledged, apart from `damage`. Only a minority of the members may lose whole disks.

use quorate_raft::ElectionTimeout;
use quorate_replica::Event;

use crate::checkers::Verdict;
use crate::counters::Counter;
use crate::member::{Input, Member, WriteFailure};
use crate::options::FaultKind;
use crate::schedule::{Occurrence, Place, Task};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::workload::Workload;

impl<W: Workload> Simulation<W> {
    pub(crate) fn schedule_fault(&mut self) {
        let delay_ms = self.fault_rng.between(1, self.options.faults.interval_ms * 2);
        self.schedule.after(delay_ms, Occurrence::Fault);
    }

    /// Injects a fault, and schedules the next one.
    pub(crate) fn inject_fault(&mut self) -> Verdict {
        if self.healed {
            return Ok(());
        }
        self.schedule_fault();
        let kind = self.fault_rng.pick(&self.options.faults.kinds);
        let place = self.victim();
        self.note(format_args!("fault {kind:?} of {}", self.id_of(place)));
        match kind {
            FaultKind::Partition => self.partition(place),
            FaultKind::Flap => self.flap(place),
            FaultKind::Fade => self.fade(),
            FaultKind::PowerFailure => self.restart(place, Death::PowerFailure),
            FaultKind::Kill => self.restart(place, Death::Kill),
            FaultKind::CrashBetweenEffects => {
                let after = self.fault_rng.position(6);
                self.members[place].faults.crash_after_effects = Some(after);
            }
            FaultKind::Pause => self.pause(place),
            FaultKind::StallWrite => {
                self.members[place].faults.stall_write_ms = Some(self.draw_stall_ms());
            }
            FaultKind::FailWrite => {
                self.members[place].faults.fail_write = Some(self.draw_write_failure());
            }
            FaultKind::StallJob => {
                self.members[place].faults.stall_job_ms = Some(self.draw_stall_ms());
            }
            FaultKind::FailJob => {
                self.members[place].faults.fail_job = Some(self.draw_write_failure());
            }
            FaultKind::FillDisk => self.fill_disk(place),
            FaultKind::SetTimers => self.set_timers(place),
            FaultKind::Transfer => {
                self.counters.count(Counter::TransfersAsked);
                let to = self.fault_rng.position(self.members.len());
                self.push_input(place, Input::Event(Event::TransferLeadership(self.id_of(to))));
            }
            FaultKind::Campaign => {
                self.counters.count(Counter::CampaignsAsked);
                self.push_input(place, Input::Event(Event::Campaign));
            }
            FaultKind::HandOver => self.hand_over(place),
            FaultKind::WipeMember => return self.wipe(place),
            FaultKind::ChangeMembers => self.change_members(place),
        }
        Ok(())
    }

    /// Chooses the leader or any member.
    fn victim(&mut self) -> Place {
        let leader = self.members.iter().position(Member::leads);
        let any = self.fault_rng.position(self.members.len());
        let prefers = self.fault_rng.chance(self.options.faults.leader_permille);
        leader.filter(|_| prefers).unwrap_or(any)
    }

    fn draw_stall_ms(&mut self) -> u64 {
        self.fault_rng.between(1000, 60_000)
    }

    fn draw_write_failure(&mut self) -> WriteFailure {
        // The time chooses the error, so that the recorded seeds keep their random numbers.
        let is_full = self.schedule.now_ms().is_multiple_of(2);
        let write = if is_full { WriteFailure::Space } else { WriteFailure::Write };
        self.fault_rng.pick(&[write, WriteFailure::Sync])
    }

    fn draw_outage_ms(&mut self) -> u64 {
        self.fault_rng.between(1, self.options.faults.outage_ms_max)
    }

    // ---- Members

    /// Destroys the member's disk, if the members with a vote remain a majority.
    fn wipe(&mut self, place: Place) -> Verdict {
        let has_lost = |&other: &Place| other == place || self.members[other].may_be_quarantined();
        let losers = (0..self.members.len()).filter(has_lost).count();
        if 2 * losers >= self.members.len() || (self.damages_disks() && !self.can_spare(place)?) {
            return Ok(());
        }
        self.restart(place, Death::PowerFailure);
        self.lose_disk(place)
    }

    fn pause(&mut self, place: Place) {
        let member = &mut self.members[place];
        if member.life.is_some() && !member.paused {
            member.paused = true;
            self.counters.count(Counter::Pauses);
            let delay_ms = self.draw_outage_ms();
            self.schedule.after(delay_ms, Occurrence::Resume(place));
        }
    }

    /// Continues a paused member: all waiting events happen now, and its clock has jumped.
    pub(crate) fn resume(&mut self, place: Place) {
        self.members[place].paused = false;
        for occurrence in std::mem::take(&mut self.members[place].pile) {
            self.schedule.after(0, occurrence);
        }
    }

    /// Requests a graceful stop, which takes one election timeout.
    fn hand_over(&mut self, place: Place) {
        if self.members[place].life.is_some() {
            self.counters.count(Counter::HandOvers);
            self.push_input(place, Input::Event(Event::HandOver));
            let delay_ms = self.options.raft.election_timeout.minimum_ms();
            self.schedule_task(place, delay_ms, Task::Exit);
        }
    }

    /// Keeps the member's files from growing for a while.
    fn fill_disk(&mut self, place: Place) {
        let member = &mut self.members[place];
        if !member.disk_full {
            member.disk_full = true;
            member.disk.set_quota(Some(0));
            self.counters.count(Counter::DisksFilled);
            let delay_ms = self.draw_outage_ms();
            self.schedule.after(delay_ms, Occurrence::MakeRoom(place));
        }
    }

    pub(crate) fn make_room(&mut self, place: Place) {
        let member = &mut self.members[place];
        member.disk_full = false;
        member.disk.set_quota(None);
    }

    /// Sets other valid timers for the rest of this life.
    fn set_timers(&mut self, place: Place) {
        self.counters.count(Counter::TimersSet);
        let minimum_ms = self.options.raft.election_timeout.minimum_ms();
        let election_ms = self.fault_rng.between(minimum_ms, minimum_ms * 2);
        let heartbeat_ms = self.fault_rng.between(1, minimum_ms / 3);
        let timeout = ElectionTimeout::Randomized(election_ms);
        self.push_input(place, Input::Event(Event::SetElectionTimeout(timeout)));
        self.push_input(place, Input::Event(Event::SetHeartbeatInterval(heartbeat_ms)));
    }

    // ---- Links

    fn flap(&mut self, from: Place) {
        const FLAP_MS_MAX: u64 = 300;
        let to = self.fault_rng.position(self.members.len());
        self.counters.count(Counter::LinksFlapped);
        self.network.set_cut(from, to, true);
        let (from_id, to_id) = (self.id_of(from), self.id_of(to));
        // The sender notices half of the broken connections.
        if self.fault_rng.chance(500) && from != to {
            self.counters.count(Counter::PeersUnreachable);
            self.push_input(from, Input::Event(Event::PeerUnreachable(to_id)));
        }
        self.note(format_args!("link {from_id} -> {to_id} is cut"));
        let delay_ms = self.fault_rng.between(1, FLAP_MS_MAX);
        self.schedule.after(delay_ms, Occurrence::Reconnect(from, to));
    }

    /// Replaces the current partition with a new one.
    fn partition(&mut self, victim: Place) {
        let members = self.members.len();
        let side: Vec<bool> = (0..members).map(|_| self.fault_rng.chance(500)).collect();
        let bridge = self.fault_rng.position(members);
        let leads = self.members[victim].leads();
        let apart = |from: Place, to: Place| side[from] != side[to];
        let network = &mut self.network;
        let kind = match self.fault_rng.below(4) {
            0 => {
                network.partition(|from, to| (from == victim) != (to == victim));
                if leads { Counter::PartitionsOfLeader } else { Counter::PartitionsOfOne }
            }
            1 => {
                network.partition(apart);
                Counter::PartitionsOfHalves
            }
            2 => {
                let inward = self.fault_rng.chance(500);
                let stopped = |from, to| if inward { to == victim } else { from == victim };
                network.partition(|from, to| from != to && stopped(from, to));
                Counter::PartitionsOneWay
            }
            _ => {
                network.partition(|from, to| apart(from, to) && from != bridge && to != bridge);
                Counter::PartitionsBridged
            }
        };
        self.counters.count(kind);
        self.note(format_args!("{}: {} / {side:?} / {bridge}", kind.name(), self.id_of(victim)));
        self.network.set_lag(None);
        self.partition_last += 1;
        let delay_ms = self.draw_outage_ms();
        self.schedule.after(delay_ms, Occurrence::Heal(self.partition_last));
    }

    pub(crate) fn heal_partition(&mut self, number: u64) {
        if number == self.partition_last {
            self.note(format_args!("the partition ends"));
            self.network.partition(|_, _| false);
            self.network.set_lag(None);
        }
    }
}

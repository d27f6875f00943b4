//! Cuts a leader off step by step: messages to it are late, then its own are lost, and finally all.
//! A leader that measures its lease from the wrong moment leads too long here.

use quorate_replica::Event;

use crate::counters::Counter;
use crate::member::{Input, Member};
use crate::schedule::Stage;
use crate::schedule::{Occurrence, Place};
use crate::simulation::Simulation;
use crate::storage::Death;
use crate::workload::Workload;

impl<W: Workload> Simulation<W> {
    /// Begins to isolate the leader, if there is one. This replaces the current partition.
    pub(crate) fn fade(&mut self) {
        const TRANSFER_PERMILLE: u64 = 400;
        const DESERT_PERMILLE: u64 = 400;
        let Some(leader) = self.members.iter().position(Member::leads) else { return };
        self.counters.count(Counter::LeadersFaded);
        self.partition_last += 1;
        self.network.partition(|_, _| false);
        let to = self.fault_rng.position(self.members.len());
        if self.fault_rng.chance(TRANSFER_PERMILLE) {
            self.push_input(leader, Input::Event(Event::TransferLeadership(self.id_of(to))));
            // Roughly when the new leader has won and announces it.
            let (network, host) = (&self.options.network, &self.options.host);
            let soon_ms = 4 * network.delay_ms_max + host.write_ms_max + 2 * host.batch_ms_max + 1;
            self.fade_further(leader, Stage::Alone, soon_ms);
        } else if self.fault_rng.chance(DESERT_PERMILLE) {
            self.leave_a_bare_majority(leader);
        } else {
            self.fade_to(leader, Stage::Late);
        }
    }

    /// Leaves the leader a bare majority, until one member joins the others and votes there.
    fn leave_a_bare_majority(&mut self, leader: Place) {
        let members = self.members.len();
        let mut others: Vec<Place> = (0..members).filter(|place| *place != leader).collect();
        let mut left = 1 << leader;
        let mut deserter = leader;
        for _ in 0..members / 2 {
            deserter = others.swap_remove(self.fault_rng.position(others.len()));
            left |= 1 << deserter;
        }
        self.split(left);
        left &= !(1 << deserter);
        let election_ms = self.options.raft.election_timeout.minimum_ms();
        let patience_ms = self.fault_rng.between(election_ms, 3 * election_ms);
        self.schedule_stage(leader, Stage::Deserted { deserter, left }, patience_ms);
    }

    fn split(&mut self, side: u64) {
        self.network.partition(|from, to| (side >> from & 1) != (side >> to & 1));
    }

    pub(crate) fn fade_to(&mut self, place: Place, stage: Stage) {
        self.note(format_args!("{} fades: {stage:?}", self.id_of(place)));
        let election_ms = self.options.raft.election_timeout.minimum_ms();
        match stage {
            Stage::Late => {
                self.network.set_lag(Some((place, election_ms)));
                return self.fade_further(place, Stage::Mute, election_ms);
            }
            Stage::Mute => {
                self.network.partition(|from, to| from == place && to != place);
                return self.fade_further(place, Stage::Alone, election_ms);
            }
            Stage::Stands => return self.push_input(place, Input::Event(Event::Campaign)),
            Stage::Alone => self.split(1 << place),
            Stage::Deserted { deserter, left } => {
                self.restart_soon(deserter);
                self.split(left);
            }
        }
        let outage_ms = self.fault_rng.between(election_ms, 4 * election_ms);
        self.schedule.after(outage_ms, Occurrence::Heal(self.partition_last));
    }

    fn restart_soon(&mut self, place: Place) {
        if self.members[place].life.is_some() {
            self.die(place, Death::Kill);
            let election_ms = self.options.raft.election_timeout.minimum_ms();
            let delay_ms = self.fault_rng.between(1, election_ms / 4);
            self.schedule.after(delay_ms, Occurrence::Start(place));
            self.fade_further(place, Stage::Stands, election_ms / 2);
        }
    }

    fn fade_further(&mut self, place: Place, stage: Stage, delay_ms_max: u64) {
        let delay_ms = self.fault_rng.between(1, delay_ms_max);
        self.schedule_stage(place, stage, delay_ms);
    }

    fn schedule_stage(&mut self, place: Place, stage: Stage, delay_ms: u64) {
        let partition = self.partition_last;
        self.schedule.after(delay_ms, Occurrence::Fade { place, stage, partition });
    }
}

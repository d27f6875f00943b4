//! Generates calls that raise, list and disarm alarms.

use testkit::cluster::proto::etcdserverpb as wire;

use super::Generator;
use crate::differential::call::Call;
use wire::AlarmType::{Corrupt, Nospace};
use wire::alarm_request::AlarmAction::{Activate, Deactivate, Get};

impl Generator {
    pub(super) fn alarm_call(&mut self) -> Call {
        if self.rng.chance(120) {
            // It lists the alarms, too.
            return Call::Status;
        }
        let action = self.rng.pick(&[Activate, Activate, Deactivate, Deactivate, Get]);
        let kind = if self.rng.chance(if action == Get { 600 } else { 50 }) {
            wire::AlarmType::None
        } else {
            self.rng.pick(&[Nospace, Corrupt])
        };
        // Neither side checks that the member exists. With mostly one ID, alarms end again.
        let member_id = if self.rng.chance(850) { 9 } else { self.rng.pick(&[0, 10, u64::MAX]) };
        Call::Alarm(wire::AlarmRequest { action: action.into(), member_id, alarm: kind.into() })
    }
}

//! Runs the quota of a member, as a server does: compares the size of the data with it, and
//! proposes to raise and clear the alarm.

use quorate_raft::Millis;
use quorate_store_machine::{AlarmAction, Author, Quota, QuotaStep};

use super::machine::KvMachine;
use super::{KvAnswer, KvOperation};
use crate::Rng;
use crate::options::Options;
use crate::workload::{BesideAction, BesideEvent, Moment};

/// The time between two looks at the size, in milliseconds.
const PERIOD_MS: u64 = 500;
/// Requests of other tasks have lower numbers.
const FIRST_NUMBER: u64 = 1 << 32;

/// The quota in one life of a member.
#[derive(Debug)]
pub(super) struct QuotaTask {
    quota: Quota,
    /// Whether the member can propose while another one leads.
    always_proposes: bool,
    /// The number of the last proposal.
    number: u64,
    is_waiting: bool,
    not_before_ms: u64,
}

impl QuotaTask {
    /// Draws a quota that some seeds reach.
    pub(super) fn new(options: &Options, member: u64) -> Self {
        let bytes_max = Rng::new(!options.seed ^ 0x0_900A).pick(&[2000, 20_000, 1 << 30]);
        let quota = Quota::new(member, bytes_max);
        Self {
            quota,
            always_proposes: options.raft.forward_proposals,
            number: FIRST_NUMBER,
            is_waiting: false,
            not_before_ms: 0,
        }
    }

    fn change(&self, machine: &KvMachine) -> Option<AlarmAction> {
        match self.quota.clone().step(machine.used_bytes(), machine.alarms())? {
            QuotaStep::Raise => Some(AlarmAction::Activate),
            QuotaStep::Clear => Some(AlarmAction::Deactivate),
            QuotaStep::Warn => None,
        }
    }

    /// Whether the alarm is as it should be, as far as the member can change it.
    pub(super) fn is_settled(&self, machine: &KvMachine) -> bool {
        !self.always_proposes || self.change(machine).is_none()
    }

    /// Implements [`Workload::beside`](crate::Workload::beside), with the change that is due.
    pub(super) fn act(
        &mut self,
        due: Option<AlarmAction>,
        event: &BesideEvent<KvOperation, KvAnswer>,
        moment: &Moment,
    ) -> Vec<BesideAction<KvOperation, KvAnswer>> {
        let now_ms = moment.local.0;
        if matches!(event, BesideEvent::Ended { number, .. } if *number == self.number) {
            self.is_waiting = false;
        }
        let mut actions = vec![BesideAction::WakeAt(Millis(now_ms + PERIOD_MS))];
        if let Some(action) = due
            && !self.is_waiting
            && now_ms >= self.not_before_ms
        {
            self.number += 1;
            (self.is_waiting, self.not_before_ms) = (true, now_ms + PERIOD_MS);
            let operation = KvOperation::Alarm(Author::Member, action, self.quota.alarm());
            actions.push(BesideAction::Ask { number: self.number, operation });
        }
        actions
    }

    /// The change of the alarm that this machine needs.
    pub(super) fn due(machine: &KvMachine) -> Option<AlarmAction> {
        machine.hooks().quota.as_ref().and_then(|task| task.change(machine))
    }
}

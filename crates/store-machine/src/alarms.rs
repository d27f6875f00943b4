//! Alarms of members, which restrict what clients can do until they are cleared.
//!
//! ```text
//! alarm   kind u8 (1 no space, 2 corrupt) | member u64
//! row     (alarm | origin u8 (1 client, 2 member)) ...
//! ```

use std::collections::BTreeMap;

use quorate_kv::{Command, KvError, RequestOp, TxnRequest};

use super::shared_row::RowContent;

/// An alarm of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// What is wrong.
    pub kind: AlarmKind,
    /// The ID of the member.
    pub member: u64,
}

/// What is wrong with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmKind {
    /// Its database is full. Puts and new leases are refused.
    NoSpace,
    /// Its data differs from that of other members. All changes of keys and leases are refused.
    Corrupt,
}

/// What to do with an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmAction {
    /// Raise it.
    Activate,
    /// Clear it.
    Deactivate,
}

/// The active alarms of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    /// The alarms, each with its origin.
    active: BTreeMap<Alarm, Origin>,
}

/// Who raised an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A client. Only a client can clear the alarm.
    Client,
    /// A member, which also clears it when the reason is gone.
    Member,
}

impl Alarms {
    /// The active alarms, ordered by kind and member.
    pub fn iter(&self) -> impl Iterator<Item = Alarm> + '_ {
        self.active.keys().copied()
    }

    /// Whether any member has an alarm of this kind.
    pub fn has(&self, kind: AlarmKind) -> bool {
        self.active.keys().any(|alarm| alarm.kind == kind)
    }

    /// Whether a member raised this alarm, and should clear it when the reason is gone.
    pub fn clears_itself(&self, alarm: Alarm) -> bool {
        self.active.get(&alarm) == Some(&Origin::Member)
    }

    /// Raises or clears an alarm. Returns it if it is active now, or was until now.
    pub(super) fn change(
        &mut self,
        action: AlarmAction,
        alarm: Alarm,
        origin: Origin,
    ) -> Option<Alarm> {
        let by_member = origin == Origin::Member;
        match action {
            AlarmAction::Activate if by_member => {
                self.active.entry(alarm).or_insert(Origin::Member);
                Some(alarm)
            }
            AlarmAction::Activate => {
                self.active.insert(alarm, Origin::Client);
                Some(alarm)
            }
            AlarmAction::Deactivate if by_member && !self.clears_itself(alarm) => None,
            AlarmAction::Deactivate => self.active.remove(&alarm).map(|_| alarm),
        }
    }

    /// Whether a member that was removed has raised an alarm.
    pub(super) fn has_orphan(&self, is_member: impl Fn(u64) -> bool) -> bool {
        let mut raised = self.iter().filter(|alarm| self.clears_itself(*alarm));
        raised.any(|alarm| !is_member(alarm.member))
    }

    /// Clears the alarms that removed members have raised, because these no longer do.
    pub(super) fn keep(&mut self, is_member: impl Fn(u64) -> bool) {
        self.active.retain(|alarm, origin| *origin == Origin::Client || is_member(alarm.member));
    }

    /// Checks that the alarms allow a command.
    ///
    /// # Errors
    /// `Corrupt`, `NoSpace`.
    pub fn check(&self, command: &Command) -> Result<(), KvError> {
        if self.active.is_empty() {
            return Ok(());
        }
        let adds = match command {
            // Members do not retry this later, and the clients rely on it.
            Command::LeaseExpire(_) => return Ok(()),
            Command::Put(_) | Command::LeaseGrant(_) => true,
            Command::Txn(request) => has_put(request),
            Command::DeleteRange(_) | Command::Compact(_) | Command::LeaseRevoke(_) => false,
        };
        self.check_change(adds)
    }

    /// Checks that the alarms allow a change, which may add data.
    pub fn check_change(&self, adds: bool) -> Result<(), KvError> {
        if self.has(AlarmKind::Corrupt) {
            return Err(KvError::Corrupt);
        }
        if adds && self.has(AlarmKind::NoSpace) { Err(KvError::NoSpace) } else { Ok(()) }
    }
}

const ALARM_BYTES: usize = 9;

impl Alarm {
    pub(super) fn encode(self) -> [u8; ALARM_BYTES] {
        let mut bytes = [0; ALARM_BYTES];
        bytes[0] = match self.kind {
            AlarmKind::NoSpace => 1,
            AlarmKind::Corrupt => 2,
        };
        bytes[1..].copy_from_slice(&self.member.to_le_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (kind, member) = bytes.split_first()?;
        let kind = match kind {
            1 => AlarmKind::NoSpace,
            2 => AlarmKind::Corrupt,
            _ => return None,
        };
        Some(Self { kind, member: u64::from_le_bytes(member.try_into().ok()?) })
    }
}

impl RowContent for Alarms {
    const NUMBER: u64 = 3;
    const WHAT: &str = "alarm list";

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (alarm, origin) in &self.active {
            bytes.extend(alarm.encode());
            bytes.push(match origin {
                Origin::Client => 1,
                Origin::Member => 2,
            });
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut alarms = Self::default();
        for row in bytes.chunks(ALARM_BYTES + 1) {
            let (origin, alarm) = row.split_last()?;
            let origin = match origin {
                1 => Origin::Client,
                2 => Origin::Member,
                _ => return None,
            };
            alarms.active.insert(Alarm::decode(alarm)?, origin);
        }
        Some(alarms)
    }
}

/// As in etcd, a put counts in the branch that does not run, too.
fn has_put(request: &TxnRequest) -> bool {
    let mut operations = request.success.iter().chain(&request.failure);
    operations.any(|operation| match operation {
        RequestOp::Put(_) => true,
        RequestOp::Txn(inner) => has_put(inner),
        RequestOp::Range(_) | RequestOp::DeleteRange(_) => false,
    })
}

//! The state of the hosts' own group: which groups exist, and where their replicas belong.
//!
//! The catalog only states a wish. A group's leader [changes its members](super::moves) until they match,
//! and then reports that. Only then may a former host delete its replica.
//!
//! # Example: a move from host C to host D
//!
//! | step | `wanted` | `leaving` | the group's own members |
//! |---|---|---|---|
//! | before | A, B, C | | A, B, C |
//! | `Move` | A, B, D | C | A, B, C |
//! | the leader adds D, and swaps it for C | A, B, D | C | A, B, D |
//! | `Settle` | A, B, D | | A, B, D |
//!
//! A lost disk is such a move too, from the old disk of a host to its new one.
//!
//! # Invariants
//!
//! - A replica belongs to one disk. Once it is not listed, it is never listed again. So a replica that a host
//!   has deleted, and with it its votes, never returns empty.
//! - A name is free again only when the removed group has no quorum left. So a host that lags cannot
//!   acknowledge a command for a group whose name has a successor. A removed host counts as stopped.
//! - Numbers leap at random. So a catalog that is restored from a backup does not issue them again.
//!
//! Commands and snapshots are MessagePack, with the names of their fields. Their format is version 1.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::Arc;

use quorate_raft::NodeId;
use quorate_raft_runtime::hosted::HostNumber;
use serde::{Deserialize, Serialize};

use crate::machine::{Snapshot, StateMachine};

/// Part of the format, because all hosts must refuse the same commands.
const GROUPS_MAX: usize = 16_384;

/// Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    serial_last: u64,
    /// The host number of each is its place, counted from 1. A disk stays here for good.
    disks: Arc<Vec<Disk>>,
    /// The hosts that get no groups, because they are about to be removed.
    pub(super) released: BTreeSet<u64>,
    pub(super) groups: Arc<BTreeMap<Arc<str>, Arc<Record>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Disk {
    id: u64,
    /// The ID of its host among the hosts. `None` if that has another disk now, or was removed.
    host: Option<u64>,
}

/// One group. The lists have the IDs of replicas.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// No other group has had it.
    pub(super) number: u64,
    /// Rises with each change of the lists.
    pub(super) version: u64,
    /// They begin as voters. All later replicas begin without knowing any member.
    pub(super) founders: Vec<u64>,
    pub(super) wanted: Vec<u64>,
    /// They may still be members.
    pub(super) leaving: Vec<u64>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Its members are the wanted replicas.
    Settled,
    Moving,
    /// All its replicas are leaving. It has no quorum once so few are left.
    Removing {
        harmless: usize,
    },
}

/// `hosts` are IDs among the hosts, and `leap` is random.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// A host runs with this disk.
    Enrol {
        host: u64,
        disk: u64,
        leap: u16,
    },
    /// This host is about to be removed, so it gets no groups. It must have none.
    Release {
        host: u64,
    },
    /// It stays after all.
    Retain {
        host: u64,
    },
    /// These hosts were removed.
    Retire {
        hosts: Vec<u64>,
    },
    Create {
        name: Arc<str>,
        hosts: Vec<u64>,
        leap: u16,
    },
    Move {
        name: Arc<str>,
        hosts: Vec<u64>,
        leap: u16,
    },
    /// The group's members are the wanted replicas of this version.
    Settle {
        name: Arc<str>,
        number: u64,
        version: u64,
    },
    Remove {
        name: Arc<str>,
    },
    /// A host has deleted its replica of a removed group.
    Deleted {
        name: Arc<str>,
        replica: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    NoGroup,
    GroupExists,
    /// A group of that name is still being removed.
    Removing,
    TooManyGroups,
    /// This host has not reported its disk yet.
    NotEnrolled(u64),
    HostInUse,
    Released(u64),
    /// There are no further numbers for disks or replicas.
    Exhausted,
}

/// The number of the group that a change concerns, or 0.
pub(crate) type Outcome = Result<u64, Refusal>;

impl Record {
    pub(super) fn replicas(&self) -> impl Iterator<Item = NodeId> {
        self.wanted.iter().chain(&self.leaving).map(|&id| NodeId(id))
    }

    pub(super) fn is_removed(&self) -> bool {
        matches!(self.stage, Stage::Removing { .. })
    }

    /// Wants one replica on each of these disks. A leaving one there still has its log, and so can stay.
    fn place(&mut self, disks: &[HostNumber], serial: u64) {
        let on = |&disk: &HostNumber| {
            self.replicas().find(|&it| HostNumber::of(it) == disk).unwrap_or(disk.replica(serial)).0
        };
        let mut wanted = Vec::from_iter(disks.iter().map(on));
        wanted.sort_unstable();
        if wanted != self.wanted {
            self.leaving =
                self.replicas().map(|it| it.0).filter(|id| !wanted.contains(id)).collect();
            (self.wanted, self.version, self.stage) = (wanted, self.version + 1, Stage::Moving);
        }
    }
}

impl Catalog {
    /// `None` if that group is gone, even if another has its name.
    pub(super) fn record_of(&self, name: &str, number: u64) -> Option<&Record> {
        self.groups.get(name).map(|it| &**it).filter(|it| it.number == number)
    }

    pub(super) fn number_of_disk(&self, id: u64) -> Option<HostNumber> {
        self.number_where(|disk| disk.id == id)
    }

    /// The present disk of a host.
    pub(super) fn number_of_host(&self, host: NodeId) -> Option<HostNumber> {
        self.number_where(|disk| disk.host == Some(host.0))
    }

    fn number_where(&self, test: impl Fn(&Disk) -> bool) -> Option<HostNumber> {
        self.disks.iter().position(test).map(|place| HostNumber(place as u32 + 1))
    }

    /// `None` if the replica's disk is gone.
    pub(super) fn host_of(&self, replica: NodeId) -> Option<NodeId> {
        self.disks.get(HostNumber::of(replica).0.checked_sub(1)? as usize)?.host.map(NodeId)
    }

    /// The name of some group with a replica on this host.
    pub(super) fn group_on(&self, host: NodeId) -> Option<&str> {
        let uses_host = |record: &Record| {
            !record.is_removed() && record.replicas().any(|it| self.host_of(it) == Some(host))
        };
        self.groups.iter().find(|(_, record)| uses_host(record)).map(|(name, _)| &**name)
    }

    pub(super) fn enrolled_hosts(&self) -> impl Iterator<Item = NodeId> {
        self.disks.iter().filter_map(|disk| disk.host.map(NodeId))
    }

    /// The replicas of one change share a serial number, because their disks differ.
    fn next_serial(&mut self, leap: u16, count: usize) -> Result<u64, Refusal> {
        let first = self.serial_last + 1 + u64::from(leap);
        let last = first + count as u64;
        if last > HostNumber::SERIAL_MAX {
            return Err(Refusal::Exhausted);
        }
        self.serial_last = last;
        Ok(first)
    }

    fn disks_of(&self, hosts: &[u64]) -> Result<Vec<HostNumber>, Refusal> {
        if let Some(&host) = hosts.iter().find(|host| self.released.contains(host)) {
            return Err(Refusal::Released(host));
        }
        hosts
            .iter()
            .map(|&host| self.number_of_host(NodeId(host)).ok_or(Refusal::NotEnrolled(host)))
            .collect()
    }

    fn record(&mut self, name: &str) -> Result<&mut Record, Refusal> {
        Arc::make_mut(&mut self.groups).get_mut(name).map(Arc::make_mut).ok_or(Refusal::NoGroup)
    }

    fn enrol(&mut self, host: u64, id: u64, leap: u16) -> Outcome {
        let former = self.number_of_host(NodeId(host));
        let number = self.number_of_disk(id).unwrap_or(HostNumber(self.disks.len() as u32 + 1));
        if number > HostNumber::MAX {
            return Err(Refusal::Exhausted);
        }
        let first_serial = self.next_serial(leap, self.groups.len())?;
        let disks = Arc::make_mut(&mut self.disks);
        disks.iter_mut().for_each(|disk| _ = disk.host.take_if(|known| *known == host));
        disks.resize(disks.len().max(number.0 as usize), Disk { id, host: None });
        disks[number.0 as usize - 1].host = Some(host);
        for (record, serial) in Arc::make_mut(&mut self.groups).values_mut().zip(first_serial..) {
            let mut wanted =
                Vec::from_iter(record.wanted.iter().map(|&it| HostNumber::of(NodeId(it))));
            if let Some(place) = wanted.iter().position(|&disk| Some(disk) == former) {
                wanted[place] = number;
                wanted.sort_unstable();
                wanted.dedup();
                Arc::make_mut(record).place(&wanted, serial);
            }
        }
        Ok(0)
    }

    fn create(&mut self, name: Arc<str>, hosts: &[u64], leap: u16) -> Outcome {
        if let Some(record) = self.groups.get(&name) {
            return Err(if record.is_removed() { Refusal::Removing } else { Refusal::GroupExists });
        }
        if self.groups.len() >= GROUPS_MAX {
            return Err(Refusal::TooManyGroups);
        }
        let (disks, number) = (self.disks_of(hosts)?, self.next_serial(leap, 1)?);
        let mut wanted = Vec::from_iter(disks.iter().map(|disk| disk.replica(number).0));
        wanted.sort_unstable();
        let (founders, leaving) = (wanted.clone(), Vec::new());
        let record =
            Record { number, version: 1, founders, wanted, leaving, stage: Stage::Settled };
        Arc::make_mut(&mut self.groups).insert(name, Arc::new(record));
        Ok(number)
    }

    fn begin_move(&mut self, name: &str, hosts: &[u64], leap: u16) -> Outcome {
        self.groups.get(name).filter(|it| !it.is_removed()).ok_or(Refusal::NoGroup)?;
        let (disks, serial) = (self.disks_of(hosts)?, self.next_serial(leap, 1)?);
        let record = self.record(name)?;
        record.place(&disks, serial);
        Ok(record.number)
    }

    fn begin_removal(&mut self, name: &str) -> Outcome {
        let record = self.record(name)?;
        let harmless = match record.stage {
            Stage::Settled => record.wanted.len() / 2,
            // Any of its replicas may be a voter.
            Stage::Moving => 0,
            Stage::Removing { harmless } => harmless,
        };
        record.leaving.append(&mut record.wanted);
        (record.version, record.stage) = (record.version + 1, Stage::Removing { harmless });
        Ok(record.number)
    }

    fn is_gone(&self, record: &Record) -> bool {
        let left = || record.replicas().filter(|&it| self.host_of(it).is_some()).count();
        matches!(record.stage, Stage::Removing { harmless } if left() <= harmless)
    }

    fn free_names(&mut self) {
        let gone = self.groups.iter().filter(|(_, record)| self.is_gone(record));
        for name in Vec::from_iter(gone.map(|(name, _)| Arc::clone(name))) {
            Arc::make_mut(&mut self.groups).remove(&name);
        }
    }
}

impl StateMachine for Catalog {
    type Command = Change;
    type Response = Outcome;

    fn apply(&mut self, change: Change) -> Outcome {
        let outcome = match change {
            Change::Create { name, hosts, leap } => return self.create(name, &hosts, leap),
            Change::Move { name, hosts, leap } => return self.begin_move(&name, &hosts, leap),
            Change::Settle { name, number, version } => {
                let record = self.record(&name)?;
                if (record.number, record.version, record.stage) == (number, version, Stage::Moving)
                {
                    (record.leaving, record.stage) = (Vec::new(), Stage::Settled);
                }
                return Ok(number);
            }
            Change::Enrol { host, disk, leap } => self.enrol(host, disk, leap),
            Change::Release { host } if self.group_on(NodeId(host)).is_some() => {
                Err(Refusal::HostInUse)
            }
            Change::Release { host } => {
                self.released.insert(host);
                Ok(0)
            }
            Change::Retain { host } => {
                self.released.remove(&host);
                Ok(0)
            }
            Change::Retire { hosts } => {
                self.released.retain(|host| !hosts.contains(host));
                for disk in Arc::make_mut(&mut self.disks) {
                    disk.host.take_if(|host| hosts.contains(host));
                }
                Ok(0)
            }
            Change::Remove { name } => self.begin_removal(&name),
            Change::Deleted { name, replica } => self.record(&name).map(|record| {
                let is_removed = record.is_removed();
                record.leaving.retain(|&id| !(is_removed && id == replica));
                record.number
            }),
        };
        self.free_names();
        outcome
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(Stored::Version1(self.clone()))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|Stored::Version1(catalog)| *self = catalog)
    }
}

#[derive(Serialize, Deserialize)]
enum Stored {
    Version1(Catalog),
}

#[cfg(test)]
mod tests;

//! The file `node`, which says whose data a directory holds.
//!
//! It has the bytes `QSQLNODE`, the required format level, a [`NodeFile`] in postcard's encoding, and
//! the CRC-32C of all that, little-endian. Every release reads this file before its other data.

use std::path::Path;
use std::sync::Arc;

pub(crate) use quorate_range_cluster::founding::{Seat, Stage, member_with};
use quorate_range_placement::{FormatLevel, NodeNumber, NodeRecord, Roster};
use serde::{Deserialize, Serialize};

use crate::address::Address;
use crate::directory::DirectoryError;

const MAGIC: &[u8] = b"QSQLNODE";
/// The former addresses that a directory remembers.
const ADDRESSES_MAX: usize = 16;
/// Replacements of damaged data after which the disk counts as broken, within [`HEALING_DAYS`].
pub(crate) const HEALINGS_MAX: usize = 3;
pub(crate) const HEALING_DAYS: u64 = 7;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeFile {
    pub(crate) incarnation: u64,
    /// The addresses at which this directory has started. Any other one belongs to a copy.
    pub(crate) addresses: Vec<Address>,
    pub(crate) stage: Stage,
    /// Set once the node may have asked for its own replacement.
    pub(crate) successor: Option<Successor>,
    /// The nodes that this directory was before, oldest first.
    pub(crate) predecessors: Vec<Predecessor>,
    /// Programs below this level refuse the directory. It rises before the level of the cluster.
    #[serde(skip)]
    pub(crate) required: FormatLevel,
}

/// The new node that replaces a damaged one in the same directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Successor {
    pub(crate) incarnation: u64,
    /// The cluster's recoveries when the damage showed.
    pub(crate) recoveries: u32,
}

/// A node whose damaged data was put aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Predecessor {
    pub(crate) number: NodeNumber,
    /// The cluster's recoveries when the damage showed.
    pub(crate) recoveries: u32,
    pub(crate) replaced_unix_ms: u64,
}

/// Why a directory can never serve again.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Exclusion {
    #[error(
        "node {0} is no longer part of its cluster: it was decommissioned, replaced, or given up by \
         `quorate sql recover`. To add this machine again, start it with --join and an empty \
         --data-dir"
    )]
    Removed(NodeNumber),
    #[error(
        "node {number} has moved to {address}, so this directory is an outdated copy: never start \
         it. To add this machine again, start it with --join and an empty --data-dir"
    )]
    Outdated { number: NodeNumber, address: String },
}

impl Predecessor {
    /// Whether every range has replaced its replica. After a forced recovery its data may have the
    /// only copy of some writes, so the operator decides.
    pub(crate) fn is_obsolete(&self, roster: &Roster) -> bool {
        roster.node(self.number).is_none() && roster.version.recoveries == self.recoveries
    }

    pub(crate) fn is_recent(&self, unix_ms: u64) -> bool {
        unix_ms.abs_diff(self.replaced_unix_ms) < HEALING_DAYS * 86_400_000
    }
}

impl NodeFile {
    pub(crate) fn new(incarnation: u64, address: Address, stage: Stage) -> Self {
        let addresses = vec![address];
        Self {
            incarnation,
            addresses,
            stage,
            successor: None,
            predecessors: Vec::new(),
            required: FormatLevel::ONE,
        }
    }

    /// A node that founds or joins a cluster requires its level from the start.
    pub(crate) fn required_level(&self) -> FormatLevel {
        self.seat().map_or(self.required, |seat| seat.roster.level.max(self.required))
    }

    pub(crate) fn seat(&self) -> Option<&Seat> {
        match &self.stage {
            Stage::Waiting | Stage::Recalled => None,
            Stage::Entered(seat) | Stage::Serving(seat) => Some(seat),
        }
    }

    /// The node's row in its roster.
    pub(crate) fn record(&self) -> Option<&NodeRecord> {
        member_with(&self.seat()?.roster, self.incarnation)
    }

    /// Fails if the roster forbids this directory to serve.
    pub(crate) fn check(&self) -> Result<(), Exclusion> {
        let Some(&Seat { number, .. }) = self.seat() else { return Ok(()) };
        let address = self.record().ok_or(Exclusion::Removed(number))?.address.clone();
        let is_own = self.addresses.iter().any(|own| own.to_string() == address);
        if is_own { Ok(()) } else { Err(Exclusion::Outdated { number, address }) }
    }

    /// Notes a start at this address.
    pub(crate) fn claim(&mut self, address: &Address) {
        self.addresses.retain(|known| known != address);
        self.addresses.push(address.clone());
        if self.addresses.len() > ADDRESSES_MAX {
            let oldest = self.addresses[0].to_string();
            let is_listed = self.record().is_some_and(|record| record.address == oldest);
            self.addresses.remove(usize::from(is_listed));
        }
    }

    /// Takes over the later parts of a roster.
    pub(crate) fn learn(&mut self, roster: &Roster) {
        if let Stage::Entered(seat) | Stage::Serving(seat) = &mut self.stage
            && let Some(later) = seat.roster.updated_by(roster)
        {
            seat.roster = Arc::new(later);
        }
    }

    /// Becomes the file of the successor, if the roster shows that the cluster has admitted it.
    pub(crate) fn succeed(&mut self, unix_ms: u64) {
        let (Some(old), Some(successor)) = (self.seat().cloned(), self.successor) else { return };
        let Some(seat) = Seat::of(successor.incarnation, &old.roster) else { return };
        self.predecessors.retain(|it| it.is_recent(unix_ms) || !it.is_obsolete(&old.roster));
        self.predecessors.push(Predecessor {
            number: old.number,
            recoveries: successor.recoveries,
            replaced_unix_ms: unix_ms,
        });
        self.incarnation = successor.incarnation;
        self.stage = Stage::Entered(seat);
        self.successor = None;
    }

    /// The replacements within the last [`HEALING_DAYS`].
    pub(crate) fn recent_healings(&self, unix_ms: u64) -> usize {
        self.predecessors.iter().filter(|it| it.is_recent(unix_ms)).count()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::serialize_with_flavor(
            self,
            [MAGIC, &[self.required_level().number()]].concat(),
        )
        .expect("plain data");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<Self, DirectoryError> {
        let damaged = || DirectoryError::Damaged(path.to_owned());
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(damaged)?;
        let is_intact = crc32c::crc32c(content) == u32::from_le_bytes(*checksum);
        match content.strip_prefix(MAGIC).filter(|_| is_intact) {
            Some(&[found, ref body @ ..]) => {
                let newer = || DirectoryError::Newer { path: path.to_owned(), found };
                let required = FormatLevel::known(found).ok_or_else(newer)?;
                Ok(Self { required, ..postcard::from_bytes(body).map_err(|_| damaged())? })
            }
            _ => Err(damaged()),
        }
    }
}

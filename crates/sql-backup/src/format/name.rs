//! The names of files. They suffice to find a moment, and to apply the retention.
//!
//! ```text
//! quorate-sql-CLUSTER-SERIES-20270102T030000Z-POSITION-full.manifest
//! quorate-sql-CLUSTER-SERIES-20270102T040000Z-POSITION-on-CHAIN.000001.data      at level 1
//! quorate-sql-CLUSTER-SERIES-20270102T040000Z-POSITION-on-CHAIN.files/HASH-PART-ATTEMPT-NUMBER.data
//! ```
//!
//! `CLUSTER` is the cluster's random ID. Each forced recovery raises `SERIES` by 1. It is higher by
//! 1,000 in an unconfirmed cluster, and by a multiple of 2,000 in a cluster that has met a clone's
//! backups. `CHAIN` is the position of the full backup. The folder also has the files
//! `HASH-NUMBER-ATTEMPT.index`, `POSITION.marker` and `HASH-ATTEMPT-RANDOM.seal`. So a list of the location
//! returns two names for each backup, however large that is. Format 2 has no `HASH` before data and indexes.

use std::fmt;

use bytes::Bytes;
use quorate_range_placement::{Roster, Timestamp};
use quorate_sql_session::BackupKind;
use serde::{Deserialize, Serialize};

use super::{Checksum, IndexFile, PartFile};
use crate::words::time;

const PREFIX: &str = "quorate-sql-";
/// The part of a checksum that a name has.
const HASH_BYTES: usize = 12;
/// Added to the number of a series while its cluster may be a clone.
const UNCONFIRMED: u32 = 1000;
/// Added for each [branch](Series::branch).
const BRANCH: u32 = 2 * UNCONFIRMED;

/// One unbroken history. A cluster continues and deletes only the backups of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Series {
    /// Drawn at random when the cluster is founded.
    pub(crate) cluster: u64,
    /// A forced recovery changes rows without new versions, so it begins the next series.
    pub(crate) number: u32,
}

/// Names a backup. The order is that of time; of two at one position, the full backup comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Name {
    pub(crate) series: Series,
    pub(crate) at: Timestamp,
    /// The position of the full backup that it is, or builds on.
    pub(crate) chain: Timestamp,
}

/// What a name at the top of a location is to its backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// With the attempt that has written it.
    Manifest(u32),
    /// With its number.
    Data(u32),
    Folder,
    /// A crash has interrupted its write to a directory.
    Leftover,
}

/// One worker's turn at a part of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Claim {
    pub(crate) part: u32,
    pub(crate) attempt: u32,
}

/// How a backup names its data files and indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Naming {
    /// Up to format 2. A cluster and its clone can choose one name for different bytes.
    #[default]
    Numbered,
    /// The name begins with the file's checksum, so no write can change a file.
    Hashed,
}

/// An empty file by which a coordinator announces its manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seal {
    /// Of the checksums of the indexes, and so of all data.
    hash: String,
    attempt: u32,
    /// A machine that is cloned with its memory has all else in common with its original. Both would
    /// write one manifest, and the clone's failure would delete it.
    random: u64,
}

impl Series {
    pub(crate) fn of(roster: &Roster, branch: u32) -> Self {
        Self { cluster: roster.cluster, number: branch * BRANCH + roster.recovered + 1 }
    }

    /// The beginning of the names of its files.
    pub(crate) fn prefix(self) -> String {
        format!("{PREFIX}{self}")
    }

    /// Tells the series of clones apart. A cluster begins with 0, and takes a higher number when it
    /// meets the backups of a clone.
    pub(crate) fn branch(self) -> u32 {
        self.number / BRANCH
    }

    /// The series that stands in for this one while its cluster is unconfirmed.
    pub(crate) fn interim(self) -> Self {
        Self { number: self.number + UNCONFIRMED, ..self }
    }

    /// The forced recoveries of its cluster before it began.
    pub(crate) fn recoveries(self) -> u32 {
        (self.number % UNCONFIRMED).saturating_sub(1)
    }

    pub(crate) fn is_interim(self) -> bool {
        self.number % BRANCH > UNCONFIRMED
    }
}

impl Name {
    pub(crate) fn kind(self) -> BackupKind {
        if self.at == self.chain { BackupKind::Full } else { BackupKind::Incremental }
    }

    pub(crate) fn manifest(self) -> String {
        format!("{self}.manifest")
    }

    /// No name is written twice, so a coordinator that takes over numbers its manifest.
    pub(crate) fn manifest_of(self, attempt: u32) -> String {
        if attempt == 0 { self.manifest() } else { format!("{self}.{attempt}.manifest") }
    }

    pub(crate) fn folder(self) -> String {
        format!("{self}.files/")
    }

    pub(crate) fn part_file(self, naming: Naming, listed: &PartFile) -> String {
        let PartFile { part, attempt, file } = listed;
        let (folder, hash) = (self.folder(), naming.prefix(&file.checksum));
        format!("{folder}{hash}{part:06}-{attempt}-{:04}.data", file.number)
    }

    /// The part and the attempt of a data file, from its name within the folder.
    pub(crate) fn claim_of(file: &str) -> Option<Claim> {
        let fields = Vec::from_iter(file.split('-'));
        let [.., part, attempt, last] = fields[..] else { return None };
        if !last.contains(".data") {
            return None;
        }
        Some(Claim { part: part.parse().ok()?, attempt: attempt.parse().ok()? })
    }

    pub(crate) fn index_file(self, naming: Naming, index: &IndexFile) -> String {
        let IndexFile { attempt, file, .. } = index;
        let (folder, hash) = (self.folder(), naming.prefix(&file.checksum));
        format!("{folder}{hash}{:06}-{attempt}.index", file.number)
    }

    pub(crate) fn seal(self, Seal { hash, attempt, random }: &Seal) -> String {
        format!("{}{hash}-{attempt}-{random}.seal", self.folder())
    }

    pub(crate) fn is_marker(file: &str) -> bool {
        file.rsplit_once('.').is_some_and(|(_, extension)| extension == "marker")
    }

    pub(crate) fn marker(self, written: Timestamp) -> String {
        format!("{}{written}.marker", self.folder())
    }

    /// In format 1.
    pub(crate) fn data_file(self, number: u32) -> String {
        format!("{self}.{number:06}.data")
    }

    /// `None` unless a backup can have written this file. So an operator's own files are never deleted.
    pub(crate) fn of_file(listed: &str) -> Option<(Self, Role)> {
        let file = listed.strip_suffix(".part").unwrap_or(listed);
        let (stem, ending) = file.strip_prefix(PREFIX)?.split_once('.')?;
        let position =
            |text: &str| text.parse().ok().map(Timestamp).filter(|at| *at <= Timestamp::MAX);
        let [cluster, number, _time, at, ref kind @ ..] = Vec::from_iter(stem.splitn(6, '-'))[..]
        else {
            return None;
        };
        let name = Self {
            series: Series {
                cluster: u64::from_str_radix(cluster, 16).ok()?,
                number: number.parse().ok()?,
            },
            at: position(at)?,
            chain: position(kind.get(1).unwrap_or(&at))?,
        };
        let (number, extension) = ending.split_once('.').unwrap_or(("0", ending));
        let number = number.parse().ok()?;
        let (expected, role) = match extension {
            "data" => (name.data_file(number), Role::Data(number)),
            "manifest" => (name.manifest_of(number), Role::Manifest(number)),
            _ => (name.folder(), Role::Folder),
        };
        (file == expected).then_some((name, if file == listed { role } else { Role::Leftover }))
    }
}

impl Naming {
    fn prefix(self, checksum: &Checksum) -> String {
        match self {
            Self::Numbered => String::new(),
            Self::Hashed => hash_of(checksum) + "-",
        }
    }
}

impl Seal {
    pub(crate) fn new(indexes: &[IndexFile], attempt: u32, random: u64) -> Self {
        let checksums = Vec::from_iter(indexes.iter().flat_map(|index| index.file.checksum));
        Self { hash: hash_of(&super::checksum(&checksums)), attempt, random }
    }

    /// Reads a name within the folder.
    pub(crate) fn of_file(file: &str) -> Option<Self> {
        let fields = Vec::from_iter(file.strip_suffix(".seal")?.split('-'));
        let [hash, attempt, random] = fields[..] else { return None };
        Some(Self {
            hash: hash.into(),
            attempt: attempt.parse().ok()?,
            random: random.parse().ok()?,
        })
    }

    /// Whether another cluster must have written that seal. A cluster's own attempts ascend, and all
    /// have the same data.
    pub(crate) fn has_rival_in(&self, other: &Self) -> bool {
        other != self && (other.hash != self.hash || other.attempt >= self.attempt)
    }
}

fn hash_of(checksum: &Checksum) -> String {
    format!("{:x}", Bytes::copy_from_slice(&checksum[..HASH_BYTES]))
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.cluster, self.number)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = time(self.at).replace(['-', ' ', ':'], "");
        write!(f, "{PREFIX}{}-{}T{}Z-{}-", self.series, &digits[..8], &digits[8..14], self.at)?;
        match self.kind() {
            BackupKind::Full => write!(f, "full"),
            BackupKind::Incremental => write!(f, "on-{}", self.chain),
        }
    }
}

//! The names of files. They suffice to find a moment, and to apply the retention.
//!
//! ```text
//! quorate-sql-CLUSTER-SERIES-20270102T030000Z-POSITION-full.manifest
//! quorate-sql-CLUSTER-SERIES-20270102T040000Z-POSITION-on-CHAIN.000001.data
//! ```

use std::fmt;

use quorate_range_placement::{Roster, Timestamp};
use quorate_sql::BackupKind;
use serde::{Deserialize, Serialize};

use crate::words::time;

const PREFIX: &str = "quorate-sql-";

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

impl Series {
    pub(crate) fn of(roster: &Roster) -> Self {
        Self { cluster: roster.cluster, number: roster.recovered + 1 }
    }
}

impl Name {
    pub(crate) fn kind(self) -> BackupKind {
        if self.at == self.chain { BackupKind::Full } else { BackupKind::Incremental }
    }

    pub(crate) fn manifest(self) -> String {
        format!("{self}.manifest")
    }

    pub(crate) fn data_file(self, number: u32) -> String {
        format!("{self}.{number:06}.data")
    }

    /// `None` unless a backup can have written this file. So an operator's own files are never deleted.
    pub(crate) fn of_file(file: &str) -> Option<Self> {
        let file = file.strip_suffix(".part").unwrap_or(file);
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
        let expected = match ending.strip_suffix(".data") {
            Some(number) => name.data_file(number.parse().ok()?),
            None => name.manifest(),
        };
        (file == expected).then_some(name)
    }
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

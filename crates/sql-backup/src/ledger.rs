//! The row in which the cluster records its running jobs, and its last backup at each location.
//!
//! Its key is 0x09. A job reports its progress there each second. The leader of the system range
//! removes a job whose node has restarted, or has been silent for 15 s. A wrong suspicion only
//! interrupts a restore, or moves a backup to another node.

use std::ops::Range;

use bytes::Bytes;
use quorate_range_placement::system::Hold;
use quorate_range_placement::{Process, Timestamp};
use quorate_range_txn::{Isolation, LockMode, Purpose, Row, Transaction};
use quorate_sql_store::{Store, transfer};
use quorate_sql_types::{Oid, SqlError};
use serde::{Deserialize, Serialize};

use crate::error::{BackupError, Result, retry_commit};
use crate::format::{Name, checksum};

const FORMAT: u8 = 1;
/// A further location replaces the one with the oldest backup.
const BASES_MAX: usize = 16;
/// The first byte of the IDs of our holds.
pub(crate) const HOLD_OWNER: u64 = 3;
/// Milliseconds without a report after which a job ends, if its node is silent too.
const SILENCE_MS_MAX: u64 = 15_000;
/// The same while its node answers.
const REPORT_MS_MAX: u64 = 300_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// At most one for each command.
    pub(crate) jobs: Vec<JobRecord>,
    /// Oldest first.
    pub(crate) bases: Vec<Base>,
    /// Why the last scheduled backup failed.
    pub(crate) failure: Option<String>,
    /// Unfinished restores have reserved these OIDs, so no object has had one.
    pub(crate) unused_oids: Range<Oid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobRecord {
    /// Unique.
    pub(crate) started: Timestamp,
    pub(crate) command: Command,
    pub(crate) process: Process,
    pub(crate) location: String,
    pub(crate) reported: Timestamp,
    pub(crate) progress: Progress,
    /// The storages of a restore that began below format level 3. They end with the job.
    pub(crate) staged: Option<Range<u32>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    Backup,
    Restore,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) phase: Phase,
    pub(crate) bytes_done: u64,
    pub(crate) bytes_total: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    #[default]
    Preparing,
    CopyingChanges,
    CopyingRows,
    Verifying,
    Loading,
    Finishing,
    Retrying,
}

/// The backup on which the next one at its location builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) location: String,
    pub(crate) name: Name,
    pub(crate) bytes: u64,
    /// When it began, by its node's clock. Timestamps stand still after a clock has been far ahead.
    pub(crate) unix_ms: u64,
}

impl Ledger {
    pub(crate) fn of(row: Option<Row>) -> Result<Self> {
        row.map_or(Ok(Self::default()), |row| Self::decode(&row.value))
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        match bytes.split_first().map(|(format, body)| (*format, postcard::from_bytes(body))) {
            Some((FORMAT, Ok(ledger))) => Ok(ledger),
            Some((format, _)) if format > FORMAT => {
                Err(SqlError::unsupported(format_args!("a ledger of backups in format {format}"))
                    .into())
            }
            _ => Err(SqlError::corrupt("ledger of backups").into()),
        }
    }

    fn encode(&self) -> Bytes {
        postcard::serialize_with_flavor(self, vec![FORMAT])
            .expect("postcard encodes our types")
            .into()
    }

    pub(crate) async fn read(store: &Store) -> Result<Self> {
        Self::of(store.node().transactions().get(transfer::ledger_key()).await?)
    }

    pub(crate) async fn lock(transaction: &mut Transaction) -> Result<Self> {
        let mut granted = transaction
            .lock_all(&[transfer::ledger_key()], LockMode::Update, Purpose::Newest)
            .await?;
        Self::of(granted.pop().and_then(|granted| granted.row))
    }

    pub(crate) async fn write(&self, transaction: &mut Transaction) -> Result {
        Ok(transaction.write_covered(transfer::ledger_key(), Some(self.encode())).await?)
    }

    /// Commits a change, which must be idempotent, and returns the new state. The same commit marks
    /// the staged storages of a removed job for erasure.
    pub(crate) async fn update(
        store: &Store,
        change: &(dyn Fn(&mut Self) -> Result + Sync),
    ) -> Result<Self> {
        retry_commit!(store, Self::try_update(store, change))
    }

    async fn try_update(
        store: &Store,
        change: &(dyn Fn(&mut Self) -> Result + Sync),
    ) -> Result<Self> {
        let mut transaction = store.node().transactions().begin(Isolation::ReadCommitted);
        let before = Self::lock(&mut transaction).await?;
        let mut ledger = before.clone();
        change(&mut ledger)?;
        if ledger != before {
            for job in before.jobs {
                if let Some(staged) = job.staged.filter(|_| ledger.job(job.started).is_err()) {
                    store.abandon(&mut transaction, staged).await?;
                }
            }
            ledger.write(&mut transaction).await?;
            transaction.commit().await?;
        }
        Ok(ledger)
    }

    pub(crate) fn job(&mut self, started: Timestamp) -> Result<&mut JobRecord> {
        self.jobs.iter_mut().find(|job| job.started == started).ok_or(BackupError::Abandoned)
    }

    pub(crate) fn runs(&self, command: Command) -> bool {
        self.jobs.iter().any(|job| job.command == command)
    }

    pub(crate) fn set_base(&mut self, base: Base) {
        self.bases.retain(|other| !base.replaces(other));
        self.bases.push(base);
        self.bases.drain(..self.bases.len().saturating_sub(BASES_MAX));
    }
}

/// Whether work should be taken from its owner. `running` is the process that answers on that node.
/// A wrong suspicion only interrupts a restore, or repeats a file.
pub(crate) fn has_vanished(
    owner: Process,
    reported: Timestamp,
    running: Option<Process>,
    now: Timestamp,
) -> bool {
    let age_ms = now.unix_ms().saturating_sub(reported.unix_ms());
    match running {
        Some(process) => process != owner || age_ms > REPORT_MS_MAX,
        None => age_ms > SILENCE_MS_MAX,
    }
}

impl Base {
    /// Keeps the versions that the next backup needs, for at most this many seconds.
    pub(crate) fn hold(&self, seconds: u64) -> Hold {
        let hash = checksum(self.place().as_bytes());
        let id = hash[..7].iter().fold(HOLD_OWNER, |id, byte| id << 8 | u64::from(*byte));
        Hold {
            id,
            at: self.name.at,
            expires: Timestamp::of_unix_ms(self.name.at.unix_ms() + seconds * 1000),
        }
    }
}

impl Command {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Restore => "restore",
        }
    }
}

impl Phase {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::CopyingChanges => "copying changes",
            Self::CopyingRows => "copying rows",
            Self::Verifying => "verifying",
            Self::Loading => "loading",
            Self::Finishing => "finishing",
            Self::Retrying => "retrying a request to S3",
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::NodeNumber;

    use super::*;
    use crate::format::Series;

    fn job() -> JobRecord {
        JobRecord {
            started: Timestamp(5),
            command: Command::Restore,
            process: Process { node: NodeNumber(2), boot: 9 },
            location: "/b".into(),
            reported: Timestamp(6),
            progress: Progress { phase: Phase::Loading, bytes_done: 7, bytes_total: Some(8) },
            staged: Some(3..4),
        }
    }

    #[test]
    fn format_1_stays_and_a_newer_one_is_refused() {
        let name = Name {
            series: Series { cluster: 10, number: 1 },
            at: Timestamp(4),
            chain: Timestamp(3),
        };
        let base = Base { location: "/b".into(), name, bytes: 11, unix_ms: 12 };
        let ledger = Ledger {
            jobs: vec![job()],
            bases: vec![base],
            failure: Some("x".into()),
            unused_oids: 1..4,
        };
        let sample = "010105010209022f62060407010801030401022f620a0104030b0c0101780104";
        assert_eq!(format!("{:x}", ledger.encode()), sample);
        assert!(Ledger::decode(&[2]).unwrap_err().to_string().contains("format 2"));
    }

    #[test]
    fn a_job_ends_at_a_restart_or_after_a_silence() {
        let own = job().process;
        let ends = |running| {
            [1000, 20_000, 400_000]
                .map(|ms| has_vanished(own, job().reported, running, Timestamp::of_unix_ms(ms)))
        };
        assert_eq!(ends(Some(own)), [false, false, true]);
        assert_eq!(ends(None), [false, true, true]);
        assert_eq!(ends(Some(Process { boot: 1, ..own })), [true; 3]);
    }
}

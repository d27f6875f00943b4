//! The record of the running backup, and the outcomes of the last ones.

use quorate_range_placement::system::Hold;
use quorate_range_placement::{NodeNumber, Timeline, Timestamp};
use quorate_sql_session::Completion;
use quorate_sql_store::Store;
use quorate_sql_types::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

use super::parts;
use crate::TargetAddress;
use crate::error::{Result, retry, retry_commit};
use crate::format::Name;
use crate::ledger::{Base, HOLD_OWNER, Ledger};
use crate::records::{self, Record, encode};
use crate::words::{notice, warning};

/// A run keeps its snapshot for this long after its last progress.
pub(super) const IDLE_HOURS_MAX: u64 = 6;
const OUTCOMES_MAX: usize = 4;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The name that it has as a full backup. Its position identifies the run.
    pub(crate) full: Name,
    /// The job that coordinates it, or last did, and its node.
    pub(crate) job: Timestamp,
    pub(crate) node: NodeNumber,
    pub(crate) origin: Origin,
    pub(crate) address: TargetAddress,
    /// A node that finds this file sees the same location as the first coordinator.
    pub(super) marker: String,
    pub(super) unix_ms: u64,
    /// Always present. The option is part of the stored format.
    pub(super) timeline: Option<Timeline>,
    /// The backup on which it builds, until the changes are written.
    pub(super) base: Option<Name>,
    /// Whether a full backup is still to be written.
    pub(super) needs_rows: bool,
    /// The attempts to seal the present stage. Each has its own names of files.
    pub(super) seals: u32,
    pub(super) progressed: Timestamp,
    pub(super) remarks: Vec<Remark>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Command,
    Schedule,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Remark {
    Notice(String),
    Warning(String),
}

/// One backup that a run writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stage {
    pub(super) name: Name,
    /// The position of an incremental backup's predecessor.
    pub(super) after: Option<Timestamp>,
}

/// How a run has ended, for sessions on other nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) at: Timestamp,
    /// Its last coordinator.
    pub(crate) job: Timestamp,
    remarks: Vec<Remark>,
    failure: Option<SqlError>,
}

/// Decides whether a run ends. It may change the ledger in the same commit.
type Condition<'a> = &'a (dyn Fn(&mut Ledger, &Run) -> bool + Sync);

pub(crate) fn canceled() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "the backup was canceled")
}

impl Run {
    pub(crate) async fn read(store: &Store) -> Result<Option<Self>> {
        records::read(store, Record::Run.key()).await
    }

    /// `None` once all is written.
    pub(super) fn stage(&self) -> Option<Stage> {
        let changes = self.base.map(|base| Stage {
            name: Name { chain: base.chain, ..self.full },
            after: Some(base.at),
        });
        changes.or(self.needs_rows.then_some(Stage { name: self.full, after: None }))
    }

    /// Keeps the versions that it has yet to read, also while no node runs.
    pub(super) fn hold(&self) -> Hold {
        Hold {
            id: HOLD_OWNER << 56 | self.full.at.0 & (u64::MAX >> 8),
            at: self.base.map_or(self.full.at, |base| base.at),
            expires: Timestamp::of_unix_ms(self.progressed.unix_ms() + IDLE_HOURS_MAX * 3_600_000),
        }
    }

    pub(super) fn outcome(&self, failure: Option<SqlError>) -> Outcome {
        Outcome { at: self.full.at, job: self.job, remarks: self.remarks.clone(), failure }
    }

    /// Stores the run, and notes a sealed backup in the ledger. If the stage has changed, its parts
    /// begin anew. Fails if the run's job was given up.
    pub(super) async fn save(&self, store: &Store, sealed: Option<&Base>) -> Result {
        retry_commit!(store, self.try_save(store, sealed))
    }

    async fn try_save(&self, store: &Store, sealed: Option<&Base>) -> Result {
        let mut transaction = records::begin(store);
        let mut ledger = Ledger::lock(&mut transaction).await?;
        ledger.job(self.job)?;
        if let Some(base) = sealed {
            ledger.set_base(base.clone());
        }
        // Even unchanged, the ledger's new version makes a late commit of an earlier state fail.
        ledger.write(&mut transaction).await?;
        transaction.write_covered(Record::Run.key(), Some(encode(self))).await?;
        parts::set_stage(&mut transaction, self.stage()).await?;
        transaction.commit().await?;
        Ok(())
    }

    /// Ends the run that this job still coordinates.
    pub(crate) async fn end_own(
        store: &Store,
        job: Timestamp,
        failure: Option<SqlError>,
    ) -> Result {
        Self::end(store, &|ledger, run| run.job == job && ledger.job(job).is_ok(), failure).await
    }

    pub(super) async fn end(
        store: &Store,
        condition: Condition<'_>,
        failure: Option<SqlError>,
    ) -> Result {
        let mut ended = None;
        retry_commit!(store, Self::try_end(store, condition, failure.as_ref(), &mut ended))?;
        // If the rest fails, the hold expires, and the next run forgets the files.
        if let Some(run) = ended
            && Self::read(store).await.is_ok_and(|now| now.is_none_or(|now| now.full != run.full))
        {
            let released = Hold { at: Timestamp::MAX, expires: Timestamp::ZERO, ..run.hold() };
            let _ = retry!(store, store.node().hold(released));
            let _ = parts::forget_files(store, run.full.at).await;
        }
        Ok(())
    }

    /// `ended` receives the run before the commit, whose outcome can be unknown.
    async fn try_end(
        store: &Store,
        condition: Condition<'_>,
        failure: Option<&SqlError>,
        ended: &mut Option<Self>,
    ) -> Result {
        let mut transaction = records::begin(store);
        let mut ledger = Ledger::lock(&mut transaction).await?;
        let run = records::lock::<Self>(&mut transaction, Record::Run.key()).await?;
        let Some(run) = run.filter(|run| condition(&mut ledger, run)) else { return Ok(()) };
        let mut outcomes: Vec<Outcome> =
            records::lock(&mut transaction, Record::Outcomes.key()).await?.unwrap_or_default();
        outcomes.insert(0, run.outcome(failure.cloned()));
        outcomes.truncate(OUTCOMES_MAX);
        parts::set_stage(&mut transaction, None).await?;
        ledger.write(&mut transaction).await?;
        transaction.write_covered(Record::Run.key(), None).await?;
        transaction.write_covered(Record::Outcomes.key(), Some(encode(&outcomes))).await?;
        *ended = Some(run);
        transaction.commit().await?;
        Ok(())
    }
}

impl Outcome {
    /// Newest first.
    pub(crate) async fn recent(store: &Store) -> Result<Vec<Self>> {
        Ok(retry!(store, records::read(store, Record::Outcomes.key()))?.unwrap_or_default())
    }

    pub(crate) fn into_result(self) -> Result<Completion> {
        let notices = self.remarks.into_iter().map(|remark| match remark {
            Remark::Notice(message) => notice(message),
            Remark::Warning(message) => warning(message),
        });
        match self.failure {
            Some(error) => Err(error.into()),
            None => Ok(Completion { at: self.at, notices: notices.collect() }),
        }
    }
}

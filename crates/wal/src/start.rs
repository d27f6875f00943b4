//! Opens a log that may be damaged, for a member that repairs it from its peers.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, Lock};
use quorate_raft::repair::Remains;
use quorate_raft::{EntryId, HardState, LogIndex, Persist, Recovered, SnapshotMeta, WriteId};

use crate::config::{Identity, WalConfig};
use crate::error::WalError;
use crate::file_names::LogFiles;
use crate::recovery::{DoubtfulEnd, check_identity};
use crate::remains::{self, RemainsFile, Summary};
use crate::salvage::Salvage;
use crate::wal::{Wal, lock_log};

/// A log that was read, and may have lost entries. Unlike [`Wal::open`], it never drops a batch that
/// may have been acknowledged, and it accepts damage.
///
/// 1. [`read`](Self::read) the log.
/// 2. Open the state machine. Its state may end anywhere in the [intact log](Self::recovered), or
///    at a [lost entry](Self::lost_through).
/// 3. [`finish`](Self::finish) with that state, and give the remains to the replica.
pub struct LogStart {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    config: WalConfig,
    recovered: Recovered,
    /// Of this loss and of earlier ones that are not repaired yet.
    summary: Option<Summary>,
    content: Content,
}

enum Content {
    Whole(Box<Wal>),
    Damaged { salvage: Box<Salvage>, cause: WalError, lock: Box<dyn Lock> },
}

/// The result of [`LogStart::finish`].
#[non_exhaustive]
pub struct StartedLog {
    /// The log, which is intact.
    pub log: Wal,
    /// Its content.
    pub recovered: Recovered,
    /// What the member owes, if it has lost entries. They may be paid already.
    pub remains: Option<Remains>,
}

impl LogStart {
    /// Reads the log of this member of this cluster. A damaged log is not changed yet.
    ///
    /// # Errors
    /// As [`Wal::open`], except for [`WalError::Corrupt`]. [`WalError::EndUnknown`] if the damage
    /// hides what the member has promised.
    pub fn read(
        disk: Arc<dyn Disk>,
        directory: &Path,
        cluster: u64,
        member: u64,
        config: WalConfig,
    ) -> Result<Self, WalError> {
        let lock = lock_log(&*disk, directory)?;
        let replayed = Wal::replay(&*disk, directory, cluster, member, DoubtfulEnd::Report);
        let (content, recovered) = match replayed {
            Ok(replayed) => {
                let (log, recovered) =
                    Wal::resume(Arc::clone(&disk), directory, config, replayed, lock)?;
                (Content::Whole(Box::new(log)), recovered)
            }
            Err(cause @ WalError::Corrupt { .. }) => {
                let segments = LogFiles::read(&*disk, directory)?.segments;
                let salvage = Box::new(Salvage::read(&disk, directory, &segments)?);
                check_identity(salvage.identity, directory, cluster, member)?;
                let recovered = salvage.recovered();
                (Content::Damaged { salvage, cause, lock }, recovered)
            }
            Err(error) => return Err(error),
        };
        let directory = directory.to_owned();
        let mut start = Self { disk, directory, config, recovered, summary: None, content };
        let earlier = RemainsFile::read(&*start.disk, &start.directory)?;
        let earlier = earlier.map(|file| file.summary(start.identity()));
        let current = match &start.content {
            Content::Damaged { salvage, .. } => Some(salvage.summary()),
            Content::Whole(_) => None,
        };
        start.summary = current.into_iter().chain(earlier).reduce(Summary::with);
        Ok(start)
    }

    /// The owner of the log.
    pub fn identity(&self) -> Identity {
        match &self.content {
            Content::Whole(log) => log.identity(),
            Content::Damaged { salvage, .. } => salvage.identity,
        }
    }

    /// The log up to its first lost entry.
    pub fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// The last index of the log before its loss; 0 if it has lost nothing.
    pub fn lost_through(&self) -> LogIndex {
        self.summary.as_ref().map_or(LogIndex(0), |summary| summary.owed.index)
    }

    /// The first problem in the log, if there is one.
    pub fn problem(&self) -> Option<&WalError> {
        match &self.content {
            Content::Whole(_) => None,
            Content::Damaged { cause, .. } => Some(cause),
        }
    }

    /// Whether the problem is one that no power failure explains.
    pub fn is_damaged(&self) -> bool {
        self.problem().is_some_and(|problem| !problem.is_doubtful_end())
    }

    /// Whether the log would lack an entry that was written completely, if it continued with this
    /// state. A member without peers has then lost a write that it may have acknowledged.
    pub fn lacks_written(&self, state: Option<&SnapshotMeta>) -> bool {
        let Content::Damaged { salvage, .. } = &self.content else { return false };
        let last = salvage.last_after_rewrite(state).index;
        let last = state.map_or(last, |state| last.max(state.last.index));
        self.summary.as_ref().is_some_and(|summary| last < summary.commit)
            || salvage.has_damaged(last.next())
    }

    /// Gives up the start, and returns the log's [problem](Self::problem).
    pub fn into_problem(self) -> Option<WalError> {
        match self.content {
            Content::Whole(_) => None,
            Content::Damaged { cause, .. } => Some(cause),
        }
    }

    /// Replaces a damaged log by its intact beginning, and saves the rest as its remains. Lost
    /// entries that `state` contains need no copies: the log then begins after that state.
    ///
    /// # Errors
    /// [`WalError::Disk`], for example if the disk has no room for a copy of the log.
    pub fn finish(self, state: Option<&SnapshotMeta>) -> Result<StartedLog, WalError> {
        let Identity { cluster, member, .. } = self.identity();
        let Self { disk, directory, config, recovered, summary, content } = self;
        let reopen = |lock| {
            let replayed = Wal::replay(&*disk, &directory, cluster, member, DoubtfulEnd::Report)?;
            Wal::resume(Arc::clone(&disk), &directory, config, replayed, lock)
        };
        let (mut log, mut recovered) = match content {
            Content::Whole(log) => (*log, recovered),
            Content::Damaged { salvage, lock, .. } => {
                salvage.rewrite(state, &config, LogFiles::read(&*disk, &directory)?.spares)?;
                reopen(lock)?
            }
        };
        if let Some(state) = state.filter(|state| !log.contains(state.last)) {
            let term = state.last.term;
            let is_later = term > recovered.hard_state.term;
            let hard_state = is_later.then_some(HardState { term, vote: None });
            let snapshot = Some(state.clone());
            log.append(&[Persist {
                write: WriteId(0),
                hard_state,
                snapshot,
                entries: Vec::new(),
            }])?;
            recovered = log.recovered();
        }
        let file = RemainsFile::read(&*disk, &directory)?;
        let mut remains = file.zip(summary).map(|(file, summary)| file.into_remains(summary));
        if let Some(Remains { owed, .. }) = &mut remains {
            let term = recovered.hard_state.term;
            *owed = EntryId { term, index: LogIndex(u64::MAX) }.min(*owed);
            if *owed <= recovered.last_id() {
                remains::remove(&*disk, &directory)?;
            }
        }
        Ok(StartedLog { log, recovered, remains })
    }
}

//! Opens a log that may be damaged or outdated, for a member that repairs it from its peers.
//!
//! A backup of a running member copies one file after another. Suppose that it copies the log at entry
//! 40 of term 2, and later the state at entry 90 of term 3. After a restore, the log is *outdated*:
//!
//! - It lacks entries 41 to 90. The state replaces them, like a snapshot, and also names the members.
//! - It lacks the vote of term 3, and whatever the member promised after entry 90. No file has those
//!   promises, so the member must ask its peers (`quorate_raft::doubt`).
//!
//! The new log no longer shows that it was outdated. So the host stores its doubt first.
//!
//! Such a backup can also *tear* the last segment. It reads the segment's end at entry 40, and the zeros
//! after it. It pauses, and then finds entries 60 to 90 further on. Entries 41 to 59 seem to be committed
//! and lost, perhaps on all members. But this is just the log at entry 40, so a copy owes nothing for them.
//!
//! A write that the disk has lost looks just like such a tear, and a deleted segment like a segment that
//! the backup has missed. Peers return the entries in either case. A member without peers cannot get them,
//! so [only an operator](LogStart::refuse_lone_loss) gives them up.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, Lock, OpenOptions};
use quorate_raft::repair::Remains;
use quorate_raft::{EntryId, HardState, LogIndex, Persist, Recovered, SnapshotMeta, WriteId};

use crate::config::{Identity, WalConfig};
use crate::error::{Damage, WalError};
use crate::file_names::{LogFiles, segment_path};
use crate::recovery::{DoubtfulEnd, check_identity};
use crate::remains::{self, RemainsFile, Summary};
use crate::salvage::{Rest, Salvage};
use crate::wal::{Wal, lock_log};

/// A log that was read, and may have lost entries. Unlike [`Wal::open`], it never drops a batch that
/// may have been acknowledged, and it accepts damage.
///
/// 1. [`read`](Self::read) the log.
/// 2. Open the state machine. Its state may end anywhere in the [intact log](Self::recovered), at a
///    [lost entry](Self::lost_through), or later.
/// 3. If the log [is outdated](Self::is_outdated), store the member's doubt, and
///    [keep a copy](Self::keep_aside).
/// 4. [`finish`](Self::finish) with that state, and give the remains to the replica.
pub struct LogStart {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    config: WalConfig,
    recovered: Recovered,
    /// Of this loss and of earlier losses that are not repaired yet.
    summary: Option<Summary>,
    /// Whether an earlier loss is not repaired yet.
    has_remains: bool,
    is_copy: bool,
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
        let start = Self::read_copy(disk, directory, cluster, member, config)?;
        if start.is_cut() {
            Err(WalError::EndUnknown { directory: start.directory })
        } else {
            Ok(Self { is_copy: false, ..start })
        }
    }

    /// As [`read`](Self::read), for a log that is known to be a copy, so that its member is doubtful. It
    /// may [be torn](Self::is_torn_copy). It may also lack its last segments, because the member began
    /// them after the backup had listed the files.
    ///
    /// # Errors
    /// As there.
    pub fn read_copy(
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
                let salvage = Box::new(Salvage::read(&disk, directory, &segments, None)?);
                check_identity(salvage.identity, directory, cluster, member)?;
                let recovered = salvage.recovered();
                (Content::Damaged { salvage, cause, lock }, recovered)
            }
            Err(error) => return Err(error),
        };
        let earlier = RemainsFile::read(&*disk, directory)?;
        let (identity, current) = match &content {
            Content::Damaged { salvage, .. } => (salvage.identity, Some(salvage.summary())),
            Content::Whole(log) => (log.identity(), None),
        };
        let earlier = earlier.map(|file| file.summary(identity));
        let (directory, has_remains) = (directory.to_owned(), earlier.is_some());
        let summary = current.into_iter().chain(earlier).reduce(Summary::with);
        Ok(Self {
            disk,
            directory,
            config,
            recovered,
            summary,
            has_remains,
            is_copy: true,
            content,
        })
    }

    /// Lets the log begin after a state from before its first entry, as a backup has if it copied the
    /// state first. Compacted entries return as far as the segments still have them. The log has then
    /// lost all entries after the first gap, so only a recovery should do this. Changes no file yet.
    ///
    /// # Errors
    /// [`WalError::OtherHistory`] if the group was recovered after that state. Otherwise as
    /// [`read`](Self::read).
    pub fn rewind_to(mut self, state: &SnapshotMeta) -> Result<Self, WalError> {
        let (directory, to) = (&self.directory, self.recovered.snapshot.last.index);
        if state.configuration.recoveries() < self.recovered.configuration().recoveries() {
            return Err(WalError::OtherHistory { directory: self.directory, state: state.last });
        }
        drop(self.content);
        let lock = lock_log(&*self.disk, directory)?;
        let segments = LogFiles::read(&*self.disk, directory)?.segments;
        let salvage = Box::new(Salvage::read(&self.disk, directory, &segments, Some(state))?);
        let why = Damage::SegmentMissing { from: state.last.index.next(), to };
        let cause = WalError::Corrupt { file: directory.clone(), offset: 0, why };
        self.recovered = salvage.recovered();
        self.summary = self.summary.into_iter().chain([salvage.summary()]).reduce(Summary::with);
        self.content = Content::Damaged { salvage, cause, lock };
        Ok(self)
    }

    /// Whether it was [read as a copy](Self::read_copy).
    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// The owner of the log.
    pub fn identity(&self) -> Identity {
        match &self.content {
            Content::Whole(log) => log.identity(),
            Content::Damaged { salvage, .. } => salvage.identity,
        }
    }

    /// The directory of the log.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The log up to its first lost entry.
    pub fn recovered(&self) -> &Recovered {
        &self.recovered
    }

    /// The last entry of the log before its loss; zeros if it has lost nothing. No lost entry had a
    /// greater index, or a later term. A [torn copy](Self::is_torn_copy) has lost nothing, so a state
    /// after its end is ahead of it.
    pub fn lost_through(&self) -> EntryId {
        if self.is_torn_copy(None) {
            return EntryId::default();
        }
        let owed = self.summary.as_ref().map(|summary| summary.owed).unwrap_or_default();
        EntryId { term: owed.term.min(self.recovered.hard_state.term), ..owed }
    }

    /// The first problem in the log, if there is one.
    pub fn problem(&self) -> Option<&WalError> {
        match &self.content {
            Content::Whole(_) => None,
            Content::Damaged { cause, .. } => Some(cause),
        }
    }

    /// Whether the log has a problem that no power failure explains.
    pub fn is_damaged(&self) -> bool {
        self.problem().is_some_and(|problem| !problem.is_doubtful_end())
    }

    /// Whether the log would lack an entry that was written completely, if it continued with this
    /// state. No state shows that it has all entries of a missing segment.
    pub fn lacks_written(&self, state: Option<&SnapshotMeta>) -> bool {
        let Content::Damaged { salvage, .. } = &self.content else { return false };
        let last = salvage.last_after_rewrite(state).index;
        let last = state.map_or(last, |state| last.max(state.last.index));
        let lacks_commit = self.summary.as_ref().is_some_and(|summary| last < summary.commit);
        lacks_commit || salvage.has_damaged(last.next()) || salvage.is_cut
    }

    /// Whether neither the log nor this state names a peer.
    pub fn is_alone(&self, state: Option<&SnapshotMeta>) -> bool {
        let of_state = state.map(|state| &state.configuration).into_iter();
        of_state.chain([self.recovered.configuration()]).all(|list| list.members.len() == 1)
    }

    /// Refuses the log of a member without peers, if it [lacks a write](Self::lacks_written) that the
    /// member may have acknowledged.
    ///
    /// # Errors
    /// [`WalError::LastCopyDamaged`].
    pub fn refuse_lone_loss(self, state: Option<&SnapshotMeta>) -> Result<Self, WalError> {
        if self.is_alone(state) && self.lacks_written(state) {
            let cause = self.into_problem().expect("a damaged log has a problem").into();
            return Err(WalError::LastCopyDamaged { cause });
        }
        Ok(self)
    }

    /// Whether the log ends before the member's last write, as a backup of a running member may.
    pub fn ends_early(&self, state: Option<&SnapshotMeta>) -> bool {
        self.is_outdated(state) || self.is_torn_copy(state)
    }

    /// Whether a copy, with this state, has all entries up to a place that the backup has read too early.
    /// It owes no later ones: its member is doubtful, and gets them if any peer has them.
    pub fn is_torn_copy(&self, state: Option<&SnapshotMeta>) -> bool {
        let Content::Damaged { salvage, .. } = &self.content else { return false };
        let reaches = |tear| salvage.last_after_rewrite(state) >= tear;
        self.is_copy && !self.has_remains && salvage.tear.is_some_and(reaches)
    }

    /// Whether the member went on after this log's end, and so may have forgotten votes and entries.
    pub fn is_outdated(&self, state: Option<&SnapshotMeta>) -> bool {
        self.is_cut() || state.is_some_and(|state| self.is_behind(state.last))
    }

    fn is_cut(&self) -> bool {
        matches!(&self.content, Content::Damaged { salvage, .. } if salvage.is_cut)
    }

    /// Whether the log has never had this committed entry.
    fn is_behind(&self, entry: EntryId) -> bool {
        let Recovered { snapshot, terms, last, .. } = &self.recovered;
        let run = terms.iter().rfind(|first| first.index <= entry.index);
        let is_in_log = entry.index <= *last && run.is_some_and(|first| first.term == entry.term);
        let lost = self.lost_through();
        let may_be_lost = entry.index <= lost.index && entry.term <= lost.term;
        !is_in_log && !may_be_lost && entry.index > snapshot.last.index
    }

    /// Refuses a state that cannot be a later moment of this log's history.
    ///
    /// # Errors
    /// [`WalError::OtherHistory`].
    pub fn check_history(&self, state: &SnapshotMeta) -> Result<(), WalError> {
        let commit = match &self.content {
            Content::Whole(log) => log.commit(),
            Content::Damaged { .. } => LogIndex(0),
        };
        let was_given_up =
            state.configuration.recoveries() < self.recovered.configuration().recoveries();
        let run = self.recovered.terms.iter().rfind(|first| first.index <= commit);
        let committed_term = run.unwrap_or(&self.recovered.snapshot.last).term;
        let lacks_commit = state.last.index <= commit || state.last.term < committed_term;
        if self.is_behind(state.last) && (lacks_commit || was_given_up) {
            return Err(WalError::OtherHistory {
                directory: self.directory.clone(),
                state: state.last,
            });
        }
        Ok(())
    }

    /// Durably copies the segments to a directory beside the log, and returns its path. Its name has
    /// the log's last entry, so a repeated call makes no second copy.
    ///
    /// # Errors
    /// [`WalError::Disk`]. The incomplete copy is then removed, so that it does not keep a disk full.
    pub fn keep_aside(&self) -> Result<PathBuf, WalError> {
        let (disk, EntryId { term, index }) = (&self.disk, self.recovered.last_id());
        let kept = self.directory.with_added_extension(format!("outdated-{term}-{index}"));
        disk.create_directory(&kept)?;
        let segments = LogFiles::read(&**disk, &self.directory)?.segments;
        if let Err(error) = self.copy_segments(&segments, &kept) {
            for &segment in &segments {
                let _ = disk.remove(&segment_path(&kept, segment));
            }
            return Err(error);
        }
        Ok(kept)
    }

    fn copy_segments(&self, segments: &[u32], to: &Path) -> Result<(), WalError> {
        let disk = &self.disk;
        for &segment in segments {
            let old = disk.open(&segment_path(&self.directory, segment), OpenOptions::ReadOnly)?;
            let mut bytes = vec![0; old.length()?.min(u64::from(u32::MAX)) as usize];
            old.read_at(0, &mut bytes)?;
            let copy = disk.open(&segment_path(to, segment), OpenOptions::Create)?;
            copy.write_at(0, &bytes)?;
            copy.sync()?;
        }
        Ok(disk.sync_directory(to)?)
    }

    /// Gives up the start, and returns the log's [problem](Self::problem).
    pub fn into_problem(self) -> Option<WalError> {
        match self.content {
            Content::Whole(_) => None,
            Content::Damaged { cause, .. } => Some(cause),
        }
    }

    /// Replaces a damaged log by its intact beginning, and saves the rest as its remains. Lost
    /// entries that `state` contains need no copies: the log then begins after that state. So does a
    /// log that is behind the state.
    ///
    /// # Errors
    /// [`WalError::OtherHistory`]. [`WalError::Disk`], for example if the disk has no room for a copy
    /// of the log.
    pub fn finish(self, state: Option<&SnapshotMeta>) -> Result<StartedLog, WalError> {
        state.map_or(Ok(()), |state| self.check_history(state))?;
        let Identity { cluster, member, .. } = self.identity();
        let rest = if self.is_torn_copy(state) { Rest::Kept } else { Rest::Owed };
        let Self { disk, directory, config, recovered, summary, content, .. } = self;
        let reopen = |lock| {
            let replayed = Wal::replay(&*disk, &directory, cluster, member, DoubtfulEnd::Report)?;
            Wal::resume(Arc::clone(&disk), &directory, config, replayed, lock)
        };
        let (mut log, mut recovered) = match content {
            Content::Whole(log) => (*log, recovered),
            Content::Damaged { salvage, lock, .. } => {
                salvage.rewrite(
                    state,
                    rest,
                    &config,
                    LogFiles::read(&*disk, &directory)?.spares,
                )?;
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

//! Reads what is left of a damaged log, and writes an intact log in its place.
//!
//! ```text
//!   old log    base | intact entries | lost | intact | lost | intact |
//!                  `-------------------'`----------------------------'
//!                      the new log            the file `remains`
//! ```
//!
//! The remains are durable first. The new log is one segment, whose number leaves a gap after the
//! old ones. So the rename that names it replaces the whole log at once.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, OpenOptions};
use quorate_raft::{
    Configuration, EntryId, EntryIds, HardState, LogIndex, Recovered, SnapshotMeta,
};

use crate::GROUP;
use crate::config::{Identity, WalConfig};
use crate::error::WalError;
use crate::file_names::segment_path;
use crate::format::{
    BLOCK_BYTES, BatchBuilder, BatchDirectory, ChainLink, HardStateCopy, Place,
    SEGMENT_HEADER_BYTES, SegmentHeader, Uncommitted,
};
use crate::history::History;
use crate::index::Location;
use crate::marks::{Echo, is_continued};
use crate::record::{Base, RecordKind, decode_base, decode_entry_configuration, record_checksum};
use crate::recovery::{
    is_damaged_head, is_garbled, lacks_sector, location, readable_batches, segment_owner,
};
use crate::remains::{RemainsWriter, Summary};
use crate::segment::push_base;
use crate::segment_files::SegmentFiles;
use crate::spare::Spares;

/// Bytes of entries that the new log keeps although the state contains them. A start reads a
/// segment into memory.
const COVERED_BYTES_MAX: u64 = 64 << 20;

/// What the readable batches of a log say.
pub(crate) struct Salvage {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    pub(crate) identity: Identity,
    last_segment: u32,
    /// Whether the last segment says that a later one was begun.
    pub(crate) is_cut: bool,
    /// The last entry before the first place that a copy may have read before it was written.
    pub(crate) tear: Option<EntryId>,
    hard_state: HardStateCopy,
    /// The link that the next batch has if none is lost.
    next: Option<ChainLink>,
    history: History,
    /// The last entry that was written completely. Only the last batch can be torn.
    written: LogIndex,
    /// The records of entries, by index first, so that a base can remove the earlier ones.
    records: BTreeMap<(LogIndex, EntryId), Record>,
}

/// What becomes of the entries that a new log lacks.
#[derive(Clone, Copy)]
pub(crate) enum Rest {
    Owed,
    /// They are saved only for an operator.
    Kept,
}

struct Record {
    location: Location,
    is_intact: bool,
    configuration: Option<Box<Configuration>>,
}

impl Salvage {
    /// Reads the segments, and changes nothing. The caller holds the lock. With a `root`, it ignores
    /// the compactions after that state.
    pub(crate) fn read(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        segments: &[u32],
        root: Option<&SnapshotMeta>,
    ) -> Result<Self, WalError> {
        let end_unknown = || WalError::EndUnknown { directory: directory.to_owned() };
        let owner = |&segment: &u32| segment_owner(&**disk, &segment_path(directory, segment)).ok();
        let identity = segments.iter().rev().find_map(owner).ok_or_else(end_unknown)?;
        let mut salvage = Self {
            disk: Arc::clone(disk),
            directory: directory.to_owned(),
            identity,
            last_segment: *segments.last().ok_or_else(end_unknown)?,
            is_cut: false,
            tear: None,
            hard_state: HardStateCopy::default(),
            next: None,
            history: History::new(),
            written: LogIndex(0),
            records: BTreeMap::new(),
        };
        for &segment in segments {
            let file = disk.open(&segment_path(directory, segment), OpenOptions::ReadWrite)?;
            file.drop_cache()?;
            let mut bytes = vec![0; file.length()?.min(u64::from(u32::MAX)) as usize];
            file.read_at(0, &mut bytes)?;
            let place = Place { identity, segment };
            let mut end = SEGMENT_HEADER_BYTES;
            let is_last = segment == salvage.last_segment;
            // The next batch overwrites an echo, so no decay of a disk leaves one in its place.
            let has_echo = |at| is_last && Echo::parse(&bytes, at, &place).is_some();
            let mut batches = readable_batches(&bytes, &place).peekable();
            while let Some(batch) = batches.next() {
                let is_after_gap = batch.batch_offset as usize > end;
                let is_torn = match has_echo(end) {
                    true => is_after_gap || lacks_sector(&bytes, &batch),
                    false if !is_last || is_after_gap || batches.peek().is_some() => false,
                    // A complete batch has an echo if there is room. Its zeros may then be damage.
                    false if batch.end() >= bytes.len() || has_echo(batch.end()) => false,
                    false => lacks_sector(&bytes, &batch),
                };
                if is_torn {
                    salvage.note_tear();
                }
                salvage.take_batch(&bytes, segment, &batch, root);
                end = batch.end();
            }
            if has_echo(end) && Echo::latest(&bytes, end + BLOCK_BYTES, &place).is_some() {
                salvage.note_tear();
            }
            if is_last {
                let echo = Echo::latest(&bytes, end, &place);
                salvage.is_cut = is_continued(&bytes, &place);
                if echo.is_none() && !shows_end(&bytes, end) {
                    return Err(end_unknown());
                }
                if let Some(echo) = echo {
                    salvage.take_echo(echo);
                    if is_garbled(&bytes, end) {
                        salvage.written = echo.last.index;
                    }
                }
            }
        }
        Ok(salvage)
    }

    fn note_tear(&mut self) {
        // Otherwise the tear would also excuse the entries of a batch that damage took before it.
        if !self.history.is_end_hidden() {
            self.tear.get_or_insert(self.history.end().last());
        }
    }

    fn take_batch(
        &mut self,
        bytes: &[u8],
        segment: u32,
        batch: &BatchDirectory,
        root: Option<&SnapshotMeta>,
    ) {
        if self.next.replace(ChainLink::after(batch)) != Some(batch.link) {
            self.history.lose_batch();
        }
        self.hard_state = batch.hard_state;
        for record in batch.records.iter().filter(|record| record.group == GROUP) {
            let content = &bytes[batch.record_start(record)..][..record.bytes as usize];
            let checksum = record_checksum(record.kind, record.group, record.id, content);
            let intact = (checksum == record.checksum).then_some(content);
            match record.kind {
                RecordKind::Entry => {
                    let decoded = intact.and_then(|bytes| decode_entry_configuration(bytes).ok());
                    let found = Record {
                        location: location(segment, batch, record),
                        is_intact: decoded.is_some(),
                        configuration: decoded.flatten().map(Box::new),
                    };
                    self.history.append(record.id);
                    let key = (record.id.index, record.id);
                    if found.is_intact || !self.records.contains_key(&key) {
                        self.records.insert(key, found);
                    }
                }
                RecordKind::Base => match intact.and_then(|it| decode_base(record.id, it).ok()) {
                    Some(mut base) => {
                        if let Some(root) = root.filter(|root| root.last.index < record.id.index) {
                            base.snapshot = root.clone();
                        }
                        let first = (base.snapshot.last.index.next(), EntryId::default());
                        self.records = self.records.split_off(&first);
                        self.history.rebase(base);
                    }
                    None => self.history.rebase_unreadably(record.id),
                },
            }
        }
        let last = self.history.end().last().index;
        // A later write in the same batch may replace entries before its first one.
        let entries = batch.records.iter().filter(|record| record.kind == RecordKind::Entry);
        self.written = match entries.min_by_key(|record| record.id.index) {
            Some(first) if lacks_sector(bytes, batch) => first.id.index.previous(),
            _ => last,
        };
        let commit = batch.uncommitted.commit(last);
        if let Some(commit) = commit.filter(|_| !self.history.is_end_hidden()) {
            self.history.commit_to(commit);
        }
    }

    fn take_echo(&mut self, echo: Echo) {
        let generation = self.hard_state.generation + 1;
        self.hard_state = HardStateCopy { generation, state: echo.hard_state };
        self.history.end_at(echo.last);
    }

    /// What the old log tells about its end.
    pub(crate) fn summary(&self) -> Summary {
        let ids = self.history.end().clone();
        let latest_possible =
            EntryId { term: self.hard_state.state.term, index: LogIndex(u64::MAX) };
        let owed = if self.history.is_end_hidden() { latest_possible } else { ids.last() };
        Summary { owed, ids, commit: self.history.commit, written: self.written }
    }

    /// Whether the entry at this index was written completely, and has no intact record.
    pub(crate) fn has_damaged(&self, index: LogIndex) -> bool {
        let at_index = (index, EntryId::default())..(index.next(), EntryId::default());
        index <= self.written && !self.records.range(at_index).any(|(_, record)| record.is_intact)
    }

    /// The intact entries after `root` in `ids`, up to the first lost one.
    fn intact_after(&self, root: EntryId, ids: &EntryIds) -> Vec<(EntryId, &Record)> {
        let indexes = (root.index.next().0..).map(LogIndex);
        let found = |index| Some((ids.at(index)?, self.records.get(&(index, ids.at(index)?))?));
        indexes.map_while(found).take_while(|(_, record)| record.is_intact).collect()
    }

    /// The log as far as it is intact.
    pub(crate) fn recovered(&self) -> Recovered {
        let snapshot = self.history.snapshot.clone();
        let entries = self.intact_after(snapshot.last, &self.history.rooted);
        let mut terms: Vec<EntryId> = entries.iter().map(|(id, _)| *id).collect();
        terms.dedup_by_key(|id| id.term);
        let configurations = entries.iter().filter_map(|(id, record)| {
            Some((id.index, Configuration::clone(record.configuration.as_ref()?)))
        });
        Recovered {
            hard_state: self.hard_state.state,
            terms,
            last: entries.last().map_or(snapshot.last.index, |(id, _)| id.index),
            configurations: configurations.collect(),
            applied: snapshot.last.index,
            sizes: Vec::new(),
            snapshot,
        }
    }

    /// Chooses the snapshot and the entries of the new log. It begins after `state` if the old log
    /// has lost an entry that the state contains, or is very long.
    fn plan(&self, state: Option<&SnapshotMeta>) -> (SnapshotMeta, Vec<(EntryId, &Record)>) {
        let History { snapshot, rooted, .. } = &self.history;
        let entries = self.intact_after(snapshot.last, rooted);
        let Some(state) = state.filter(|state| state.last.index >= snapshot.last.index) else {
            return (snapshot.clone(), entries);
        };
        let covered = entries.iter().take_while(|(id, _)| id.index <= state.last.index);
        let covered_bytes: u64 = covered.clone().map(|(_, it)| u64::from(it.location.bytes)).sum();
        // A log that has lost its first snapshot lacks the members.
        let has_members = snapshot.configuration != Configuration::default()
            || covered.clone().any(|(_, record)| record.configuration.is_some());
        let reached = covered.last().map_or(snapshot.last, |(id, _)| *id);
        if reached == state.last && covered_bytes <= COVERED_BYTES_MAX && has_members {
            return (snapshot.clone(), entries);
        }
        let mut end = self.history.end().clone();
        end.extend_back(&EntryIds::of(state.last));
        let ids = [&end, rooted].into_iter().find(|ids| ids.contains(state.last));
        (state.clone(), ids.map_or_else(Vec::new, |ids| self.intact_after(state.last, ids)))
    }

    /// The last entry of the log that `rewrite` would make.
    pub(crate) fn last_after_rewrite(&self, state: Option<&SnapshotMeta>) -> EntryId {
        let (snapshot, entries) = self.plan(state);
        entries.last().map_or(snapshot.last, |(id, _)| *id)
    }

    /// Saves the remains, and replaces the log. The next opening removes the old segments.
    pub(crate) fn rewrite(
        &self,
        state: Option<&SnapshotMeta>,
        rest: Rest,
        config: &WalConfig,
        spares: Vec<u32>,
    ) -> Result<(), WalError> {
        let (snapshot, entries) = self.plan(state);
        let files = SegmentFiles::new(Arc::clone(&self.disk), &self.directory, 1);
        let last = entries.last().map_or(snapshot.last, |(id, _)| *id);
        let mut remains = RemainsWriter::begin(&*self.disk, &self.directory, self.identity)?;
        let first = snapshot.last.index.next();
        for ((index, id), record) in self.records.range((first, EntryId::default())..) {
            let kept = entries.get((index.0 - first.0) as usize);
            if kept.is_none_or(|(kept, _)| kept != id) {
                remains.push(*id, record.location.checksum, &read(&files, record.location)?)?;
            }
        }
        match rest {
            Rest::Owed => remains.finish(self.summary())?,
            Rest::Kept => remains.finish_kept(self.summary(), last)?,
        }

        let is_rooted = self.history.rooted.contains(last);
        let commit = match self.history.end().contains(last) {
            true => self.history.commit,
            false if is_rooted => self.history.rooted_commit,
            false => LogIndex(0),
        };
        let mut hard_state = self.hard_state;
        if hard_state.state.term < last.term {
            hard_state.state = HardState { term: last.term, vote: None };
        }
        let new = NewLog { snapshot, entries, hard_state, commit };
        let spares = Spares::new(Arc::clone(&self.disk), &self.directory, config, spares);
        self.write(&new, &files, spares, config.batch_bytes_max)
    }

    fn write(
        &self,
        new: &NewLog<'_>,
        files: &SegmentFiles,
        mut spares: Spares,
        batch_bytes_max: usize,
    ) -> Result<(), WalError> {
        let place = Place { identity: self.identity, segment: self.last_segment + 2 };
        let mut checkpoint = BatchBuilder::default();
        push_base(
            &mut checkpoint,
            &Base { snapshot: new.snapshot.clone(), last: new.snapshot.last },
        );
        let batches = new.batches(batch_bytes_max);
        let sizes = batches.iter().map(|batch| {
            let body_bytes = batch.iter().map(|(_, it)| it.location.bytes as usize).sum();
            BatchBuilder::bytes_of(batch.len(), body_bytes)
        });
        let bytes = SEGMENT_HEADER_BYTES + checkpoint.batch_bytes() + sizes.sum::<usize>();
        let too_large = |_| WalError::RecordTooLarge { bytes, bytes_max: u32::MAX as usize };
        let needed = u32::try_from(bytes + BLOCK_BYTES).map_err(too_large)?;
        let spare = spares.take(place.segment, needed)?;
        let header = SegmentHeader { place, segment_bytes: u64::from(spare.bytes) }.encode();
        spare.file.write_at(0, &header)?;

        let (mut at, mut link) = (header.len() as u32, self.next.unwrap_or(ChainLink::FIRST));
        let mut write = |batch: BatchBuilder, last: LogIndex| {
            let uncommitted = Uncommitted::new(new.commit.min(last), last);
            let (bytes, directory) = batch.finish(&place, at, link, new.hard_state, uncommitted);
            let written = spare.file.write_at(u64::from(at), &bytes);
            (at, link) = (at + directory.batch_bytes, ChainLink::after(&directory));
            written
        };
        write(checkpoint, new.snapshot.last.index)?;
        for entries in batches {
            let mut batch = BatchBuilder::default();
            for (id, Record { location, .. }) in entries {
                let bytes = read(files, *location)?;
                if record_checksum(RecordKind::Entry, GROUP, *id, &bytes) != location.checksum {
                    return Err(files.damaged(*id, *location));
                }
                batch.push(RecordKind::Entry, GROUP, *id, |out| out.extend(bytes));
            }
            write(batch, entries[entries.len() - 1].0.index)?;
        }
        spare.file.sync()?;
        self.disk.rename(&spare.path, &segment_path(&self.directory, place.segment))?;
        Ok(self.disk.sync_directory(&self.directory)?)
    }
}

/// The content of the log that replaces a damaged one.
struct NewLog<'a> {
    snapshot: SnapshotMeta,
    entries: Vec<(EntryId, &'a Record)>,
    hard_state: HardStateCopy,
    commit: LogIndex,
}

impl NewLog<'_> {
    /// The entries of each batch.
    fn batches(&self, bytes_max: usize) -> Vec<&[(EntryId, &Record)]> {
        let mut bytes = 0;
        let fills = move |(_, record): &(EntryId, &Record)| {
            bytes += record.location.bytes as usize;
            let is_full = bytes >= bytes_max;
            bytes = if is_full { 0 } else { bytes };
            is_full
        };
        self.entries.split_inclusive(fills).collect()
    }
}

/// Whether a last segment without an echo shows that no acknowledged batch is hidden after `end`.
fn shows_end(bytes: &[u8], end: usize) -> bool {
    let is_whole =
        SegmentHeader::length_in(bytes).is_some_and(|length| length <= bytes.len() as u64);
    end > SEGMENT_HEADER_BYTES && is_whole && !is_damaged_head(bytes, end)
}

fn read(files: &SegmentFiles, location: Location) -> Result<Vec<u8>, WalError> {
    let mut bytes = vec![0; location.bytes as usize];
    files.open(location.segment)?.read_at(u64::from(location.offset), &mut bytes)?;
    Ok(bytes)
}

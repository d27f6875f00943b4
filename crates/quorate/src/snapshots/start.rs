//! Chooses the snapshot from which a member continues. After a crash there may be several. The log
//! decides, because one of its records is the commit point of an install.
//!
//! The member's own snapshot counts even if it is ahead of the log, as after a restore of files that were
//! copied one after another. It holds only committed entries, and the log begins again after it.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quorate_disk::{Disk, OpenOptions};
use quorate_raft::{EntryId, LogIndex, Recovered, SnapshotMeta};

use super::blocks::{BlockReader, Blocks};
use super::{Directory, Header, Initial, Latest, MachineError, OWN, PARTIAL, RECEIVED, Snapshots};
use crate::machine::StateMachine;
use crate::replicated::State;

/// Where a member keeps its snapshots.
pub(crate) struct Place {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    pub(crate) cluster: u64,
}

/// What a start has found.
pub(crate) struct Loaded<M> {
    pub(crate) snapshots: Snapshots<M>,
    pub(crate) state: State<M>,
    /// `None` for the initial state.
    pub(crate) meta: Option<SnapshotMeta>,
    /// Why a snapshot could not be used. Unless the state [is lost](Snapshots::is_lost), the log
    /// replaces it.
    pub(crate) damage: Option<MachineError>,
}

/// A file of ours. The latest is the greatest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Named {
    index: LogIndex,
    serial: u64,
    extension: &'static str,
    path: PathBuf,
}

impl Place {
    fn list(&self) -> Result<Vec<Named>, MachineError> {
        self.disk.create_directory(&self.directory)?;
        let parse = |name: String| {
            let (numbers, extension) = name.split_once('.')?;
            let (index, serial) = numbers.split_once('-')?;
            Some(Named {
                index: LogIndex(index.parse().ok()?),
                serial: serial.parse().ok()?,
                extension: [PARTIAL, OWN, RECEIVED].into_iter().find(|it| *it == extension)?,
                path: self.directory.join(&name),
            })
        };
        let mut files: Vec<_> =
            self.disk.list(&self.directory)?.into_iter().filter_map(parse).collect();
        files.sort();
        Ok(files)
    }

    /// The last entry of the snapshot from which a recovery continues, even if that is before the log.
    /// `None` without a readable one.
    pub(crate) fn latest_for(&self, log: &Recovered) -> Option<SnapshotMeta> {
        let mut files = self.list().ok()?.into_iter().rev().filter(|it| it.extension != PARTIAL);
        let counted = |Named { index, extension, path, .. }| {
            let file = self.disk.open(&path, OpenOptions::ReadOnly).ok()?;
            let Header { cluster, meta, .. } =
                Header::read(&mut BlockReader::new(&Blocks { file, path, index })).ok()?;
            let counts =
                extension == OWN || index < log.snapshot.last.index || has_entry(log, meta.last);
            (cluster == self.cluster && counts).then_some(meta)
        };
        files.find_map(counted)
    }

    /// Loads the latest snapshot that agrees with the log, or is ahead of it. The log has lost entries up
    /// to `lost_through`.
    pub(crate) fn load<M: StateMachine>(
        self,
        initial: Initial<M>,
        log: &Recovered,
        lost_through: EntryId,
    ) -> Result<Loaded<M>, MachineError> {
        self.load_until(&AtomicBool::new(false), initial, log, lost_through)
    }

    /// The same, but a stop interrupts the restore. The files then stay as they are.
    pub(crate) fn load_until<M: StateMachine>(
        self,
        is_stopping: &AtomicBool,
        initial: Initial<M>,
        log: &Recovered,
        lost_through: EntryId,
    ) -> Result<Loaded<M>, MachineError> {
        let (files, disk, directory) =
            (self.list()?, Arc::clone(&self.disk), self.directory.clone());
        let next_serial = files.iter().map(|it| it.serial.saturating_add(1)).max().unwrap_or(0);
        let snapshots = Snapshots(Arc::new(Directory {
            place: self,
            initial,
            next_serial: next_serial.into(),
            latest: Mutex::new(Latest::None),
            latest_bytes: 0.into(),
            former: Mutex::default(),
            is_wanted: false.into(),
            wanted: Default::default(),
            is_abandoned: false.into(),
            on_damage: Default::default(),
        }));
        let first = log.snapshot.last.index;
        let (mut chosen, mut damage) = (None, None);
        for file in files.iter().rev().filter(|it| it.extension != PARTIAL && it.index >= first) {
            let is_own = file.extension == OWN;
            let is_ahead = is_own && file.index > log.last.max(lost_through.index);
            let beyond_log = || MachineError::BeyondLog { file: file.path.clone() };
            match snapshots.load_if(file, is_stopping, |last| counts(file, last, log, lost_through))
            {
                Ok(Some((state, meta))) => {
                    chosen = Some((file, state, meta));
                    break;
                }
                // The member crashed before its log referred to it.
                Ok(None) if file.extension == RECEIVED => {}
                Ok(None) => return Err(beyond_log()),
                // With an earlier state, the member would not learn that its log is outdated.
                Err(error) if error.is_damage() && is_ahead => return Err(beyond_log()),
                Err(error) if error.is_damage() => damage = Some(error),
                Err(error) => return Err(error),
            }
        }
        let is_lost = chosen.is_none() && first > LogIndex(0);
        // A killed process may not have synced the name, and the log will be truncated up to it.
        disk.sync_directory(&directory)?;
        for file in &files {
            // The damaged file may be the last copy.
            let is_needed = match &chosen {
                Some((chosen, ..)) => *chosen == file,
                None => is_lost && file.extension != PARTIAL,
            };
            if !is_needed {
                disk.remove(&file.path)?;
            }
        }
        if damage.is_some() {
            // Otherwise a power failure could bring the file back, and with it the report of its damage.
            disk.sync_directory(&directory)?;
        }
        if let Some((file, state, meta)) = chosen {
            *snapshots.latest() =
                Latest::File { path: file.path.clone(), meta: meta.clone(), is_damaged: false };
            return Ok(Loaded { snapshots, state, meta: Some(meta), damage });
        }
        if is_lost {
            let damaged = match &damage {
                Some(MachineError::Damaged { file }) => Some(file.clone()),
                _ => None,
            };
            *snapshots.latest() = Latest::Lost { needed: first, is_offered: false, damaged };
            let earlier = files.iter().rfind(|it| it.extension != PARTIAL && it.index < first);
            damage.get_or_insert(match earlier {
                Some(earlier) => MachineError::BeforeLog { file: earlier.path.clone() },
                None => MachineError::Missing { directory },
            });
        }
        let state = State::initial((snapshots.0.initial)());
        Ok(Loaded { snapshots, state, meta: None, damage })
    }
}

impl<M: StateMachine> Snapshots<M> {
    /// `None` if the snapshot's last entry does not fit.
    fn load_if(
        &self,
        Named { index, path, .. }: &Named,
        is_stopping: &AtomicBool,
        fits: impl Fn(EntryId) -> bool,
    ) -> Result<Option<(State<M>, SnapshotMeta)>, MachineError> {
        let file = self.0.place.disk.open(path, OpenOptions::ReadWrite)?;
        // After a failed write of an earlier process, the data may be in the cache alone.
        file.drop_cache()?;
        let blocks = Blocks { file, path: path.clone(), index: *index };
        let mut input = BlockReader::new(&blocks);
        let header = self.read_header(&blocks, &mut input)?;
        if !fits(header.meta.last) {
            return Ok(None);
        }
        let meta = header.meta.clone();
        let state = self.restore(&blocks, input, header, is_stopping)?;
        self.0.latest_bytes.store(blocks.file.length()?, Ordering::Relaxed);
        Ok(Some((state, meta)))
    }
}

/// Whether a start may use a file that ends with `last`.
fn counts(file: &Named, last: EntryId, log: &Recovered, lost_through: EntryId) -> bool {
    let may_be_lost = last.index <= lost_through.index && last.term <= lost_through.term;
    has_entry(log, last)
        || (last.index > log.snapshot.last.index && (file.extension == OWN || may_be_lost))
}

/// Whether the log has this entry, or begins right after it.
fn has_entry(log: &Recovered, entry: EntryId) -> bool {
    let run = log.terms.iter().rfind(|first| first.index <= entry.index);
    entry == log.snapshot.last
        || (entry.index <= log.last && run.is_some_and(|first| first.term == entry.term))
}

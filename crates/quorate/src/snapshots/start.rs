//! Chooses the snapshot from which a member continues. After a crash there may be several. The log
//! decides, because one of its records is the commit point of an install.
//!
//! The member's own snapshot counts even if it is ahead of the log, as after a restore of files that were
//! copied one after another. It holds only committed entries, and the log begins again after it.

use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use quorate_disk::{Disk, OpenOptions};
use quorate_raft::{EntryId, LogIndex, Recovered, SnapshotMeta};

use super::blocks::{BlockReader, Blocks};
use super::{COPIED, DISCARDED, EXPORT, IMPORT, OWN, PARTIAL, RECEIVED, STATE};
use super::{
    Directory, Header, Latest, MachineError, SharedKind, Snapshots, Storage, is_directory, remove,
};
use crate::machine::Machine;
use crate::replicated::State;

/// Where a member keeps its snapshots.
pub(crate) struct Place {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    pub(crate) cluster: u64,
}

/// What a start has found.
pub(crate) struct Loaded<M: Machine> {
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
pub(crate) struct Named {
    pub(super) index: LogIndex,
    serial: u64,
    pub(super) extension: &'static str,
    pub(super) path: PathBuf,
}

impl Named {
    /// Whether it may be the last copy of a state.
    fn has_state(&self) -> bool {
        [OWN, RECEIVED, STATE, COPIED].contains(&self.extension)
    }
}

impl Place {
    pub(super) fn list(&self) -> Result<Vec<Named>, MachineError> {
        self.disk.create_directory(&self.directory)?;
        let parse = |name: String| {
            let (numbers, extension) = name.split_once('.')?;
            let (index, serial) = numbers.split_once('-')?;
            Some(Named {
                index: LogIndex(index.parse().ok()?),
                serial: serial.parse().ok()?,
                extension: [PARTIAL, OWN, RECEIVED, STATE, COPIED, DISCARDED, IMPORT, EXPORT]
                    .into_iter()
                    .find(|it| *it == extension)?,
                path: self.directory.join(&name),
            })
        };
        let mut files: Vec<_> =
            self.disk.list(&self.directory)?.into_iter().filter_map(parse).collect();
        files.sort();
        Ok(files)
    }

    /// Refuses the data of the other kind of state.
    pub(crate) fn check_kind(&self, storage: Storage) -> Result<(), MachineError> {
        refuse_other_kind(&self.list()?, storage)
    }

    /// The last entry of the snapshot from which a recovery continues, even if that is before the log.
    /// `None` without a readable one.
    pub(crate) fn latest_for(&self, log: &Recovered) -> Option<SnapshotMeta> {
        let mut files = self.list().ok()?.into_iter().rev().filter(Named::has_state);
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
    pub(crate) fn load<M: Machine>(
        self,
        kind: SharedKind<M>,
        log: &Recovered,
        lost_through: EntryId,
    ) -> Result<Loaded<M>, MachineError> {
        self.load_until(&AtomicBool::new(false), kind, log, lost_through)
    }

    /// The same, but a stop interrupts the restore. The files then stay as they are.
    pub(crate) fn load_until<M: Machine>(
        self,
        is_stopping: &AtomicBool,
        kind: SharedKind<M>,
        log: &Recovered,
        lost_through: EntryId,
    ) -> Result<Loaded<M>, MachineError> {
        let files = self.list()?;
        refuse_other_kind(&files, kind.storage())?;
        let snapshots = Snapshots::new(self, kind, &files);
        let Place { disk, directory, .. } = &snapshots.0.place;
        let Choice { chosen, mut damage } =
            snapshots.choose(&files, log, lost_through, is_stopping)?;
        let first = log.snapshot.last.index;
        let is_lost = chosen.is_none() && first > LogIndex(0);
        // A killed process may not have synced the name, and the log will be truncated up to it.
        disk.sync_directory(directory)?;
        for file in &files {
            // The damaged file may be the last copy.
            let is_needed = match &chosen {
                Some((chosen, _)) => *chosen == file,
                None => is_lost && file.has_state(),
            };
            match file.extension {
                _ if is_needed => {}
                // It may be ahead of the log that replaces it.
                COPIED => disk.rename(&file.path, &file.path.with_extension(DISCARDED))?,
                DISCARDED => {}
                _ => remove(&**disk, &file.path)?,
            }
        }
        if damage.is_some() {
            // Otherwise a power failure could bring the file back, and with it the report of its damage.
            disk.sync_directory(directory)?;
        }
        if let Some((Named { path, extension, .. }, state)) = chosen {
            let (path, meta) = (path.clone(), state.ledger.meta());
            if *extension == STATE {
                snapshots.states().push(path);
            } else {
                *snapshots.latest() = Latest::File { path, meta: meta.clone(), is_damaged: false };
            }
            return Ok(Loaded { snapshots, state, meta: Some(meta), damage });
        }
        if is_lost {
            let kept = files.iter().filter(|it| it.has_state() && is_directory(&it.path));
            snapshots.states().extend(kept.map(|it| it.path.clone()));
            let damaged = match &damage {
                Some(MachineError::Damaged { file }) => Some(file.clone()),
                _ => None,
            };
            *snapshots.latest() = Latest::Lost { needed: first, is_offered: false, damaged };
            let earlier = files.iter().rfind(|it| it.has_state() && it.index < first);
            damage.get_or_insert(match earlier {
                Some(earlier) => MachineError::BeforeLog { file: earlier.path.clone() },
                None => MachineError::Missing { directory: directory.clone() },
            });
        }
        let state = snapshots.begin(if is_lost { IMPORT } else { STATE })?;
        Ok(Loaded { snapshots, state, meta: None, damage })
    }
}

/// The latest state that a start can use, and the damage of a later one.
struct Choice<'a, M> {
    chosen: Option<(&'a Named, State<M>)>,
    damage: Option<MachineError>,
}

impl<M: Machine> Snapshots<M> {
    fn new(place: Place, kind: SharedKind<M>, files: &[Named]) -> Self {
        let next_serial = files.iter().map(|it| it.serial.saturating_add(1)).max().unwrap_or(0);
        Self(Arc::new(Directory {
            place,
            kind,
            states: Mutex::default(),
            next_serial: next_serial.into(),
            latest: Mutex::new(Latest::None),
            latest_bytes: 0.into(),
            former: Mutex::default(),
            is_wanted: false.into(),
            wanted: Default::default(),
            export_use: Mutex::default(),
            is_abandoned: false.into(),
            on_damage: Default::default(),
        }))
    }

    fn choose<'a>(
        &self,
        files: &'a [Named],
        log: &Recovered,
        lost_through: EntryId,
        is_stopping: &AtomicBool,
    ) -> Result<Choice<'a, M>, MachineError> {
        let mut damage = None;
        // A state on disk has gone on since the entry in its name.
        let may_reach_log =
            |it: &Named| is_directory(&it.path) || it.index >= log.snapshot.last.index;
        for file in files.iter().rev().filter(|it| it.has_state() && may_reach_log(it)) {
            if file.extension == COPIED {
                let copied = MachineError::Copied { directory: file.path.clone() };
                tracing::warn!("{copied}");
                damage = Some(copied);
                continue;
            }
            let is_own = file.extension == OWN;
            let is_ahead = is_own && file.index > log.last.max(lost_through.index);
            let beyond_log = || MachineError::BeyondLog { file: file.path.clone() };
            let fits = |last| counts(file, last, log, lost_through);
            match self.kind().load(self, file, &fits, is_stopping) {
                Ok(Some(state)) => return Ok(Choice { chosen: Some((file, state)), damage }),
                // The member crashed before its log referred to it, or the log begins after it.
                Ok(None) if !is_own => {}
                Ok(None) => return Err(beyond_log()),
                // With an earlier state, the member would not learn that its log is outdated.
                Err(error) if error.is_damage() && is_ahead => return Err(beyond_log()),
                Err(error) if error.is_damage() => damage = Some(error),
                Err(error) => return Err(error),
            }
        }
        Ok(Choice { chosen: None, damage })
    }

    /// Creates the state before the first command. On disk, its directory gets this extension.
    fn begin(&self, extension: &str) -> Result<State<M>, MachineError> {
        let mut directory = PathBuf::new();
        if self.kind().is_on_disk() {
            directory = self.new_path(LogIndex(0), extension);
            self.states().push(directory.clone());
        }
        self.kind().initial(&self.0.place, directory)
    }
}

fn refuse_other_kind(files: &[Named], storage: Storage) -> Result<(), MachineError> {
    let is_other = |it: &&Named| is_directory(&it.path) != (storage == Storage::Disk);
    let other = files.iter().filter(|it| it.has_state()).find(is_other);
    other.map_or(Ok(()), |other| Err(MachineError::OtherKind { file: other.path.clone() }))
}

/// Whether a start may use a file that ends with `last`.
fn counts(file: &Named, last: EntryId, log: &Recovered, lost_through: EntryId) -> bool {
    let may_be_lost = last.index <= lost_through.index && last.term <= lost_through.term;
    let is_own = file.extension == OWN || last.index > file.index;
    has_entry(log, last) || (last.index > log.snapshot.last.index && (is_own || may_be_lost))
}

/// Whether the log has this entry, or begins right after it.
pub(crate) fn has_entry(log: &Recovered, entry: EntryId) -> bool {
    let run = log.terms.iter().rfind(|first| first.index <= entry.index);
    entry == log.snapshot.last
        || (entry.index <= log.last && run.is_some_and(|first| first.term == entry.term))
}

//! A state on disk. It is a directory of the program's files, and reaches a peer in three steps:
//!
//! 1. A flush also writes an [export](super::exports), which travels like any snapshot.
//! 2. The receiver imports that file into a new directory, flushes and closes that state, and only then
//!    gives the directory its final name.
//! 3. Once its log refers to the new state, it opens that, and removes the old directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate_disk::{Disk as _, RealDisk};
use quorate_raft::{LogIndex, Recovered, SnapshotMeta};
use quorate_replica::BoxedJob;

use super::blocks::Blocks;
use super::kind::{Fits, Kind, Purpose, Received, Storage};
use super::start::{Named, has_entry};
use super::{COPIED, Disposable, Header, IMPORT, MachineError, Place, STATE};
use super::{Snapshots, Staged};
use crate::encoding::HiddenSomes;
use crate::entry::Commands;
use crate::ledger::{Applied, Work};
use crate::replicated::{State, job};
use crate::stored::{Stored, StoredMachine};

type Open<S> = Arc<dyn Fn(&Path) -> io::Result<S> + Send + Sync>;

pub(crate) struct OnDisk<S>(Open<S>);

impl<S: StoredMachine> OnDisk<S> {
    pub(crate) fn new(open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self(Arc::new(open)))
    }

    pub(crate) fn open(
        &self,
        directory: &Path,
        cluster: u64,
    ) -> Result<State<Stored<S>>, MachineError> {
        let machine = self.0(directory).map_err(|it| MachineError::of_opening(directory, it))?;
        State::of(machine, directory, cluster)
    }

    /// As [`Place::latest_for`].
    pub(crate) fn latest_for(&self, place: &Place, log: &Recovered) -> Option<SnapshotMeta> {
        let meta = self.open_latest(place, log).ok()?.ledger.meta();
        (meta.last.index > LogIndex(0)).then_some(meta)
    }

    /// The state from which a recovery continues. It removes no directory.
    pub(crate) fn open_latest(
        &self,
        place: &Place,
        log: &Recovered,
    ) -> Result<State<Stored<S>>, MachineError> {
        for Named { index, path, .. } in
            place.list()?.iter().rev().filter(|it| [STATE, COPIED].contains(&it.extension))
        {
            let state = self.open(path, place.cluster)?;
            let last = state.ledger.last;
            let is_unused_import = last.index == *index && *index > log.snapshot.last.index;
            if !is_unused_import || has_entry(log, last) {
                return Ok(state);
            }
        }
        Err(MachineError::Missing { directory: place.directory.clone() })
    }
}

/// Returns the job that makes the state durable, with the names of its files.
fn flush<S: StoredMachine>(
    Stored { machine, directory, .. }: &mut Stored<S>,
) -> Result<impl FnOnce() -> Result<(), MachineError> + Send + use<S>, MachineError> {
    let (flush, directory) = (machine.flush().map_err(MachineError::Stored)?, directory.clone());
    Ok(move || {
        flush.0().map_err(MachineError::Stored)?;
        Ok(RealDisk.sync_directory(&directory)?)
    })
}

impl<S: StoredMachine> Kind<Stored<S>> for OnDisk<S> {
    fn storage(&self) -> Storage {
        Storage::Disk
    }

    fn initial(&self, place: &Place, directory: PathBuf) -> Result<State<Stored<S>>, MachineError> {
        place.disk.create_directory(&directory)?;
        let state = self.open(&directory, place.cluster)?;
        if state.ledger.last.index > LogIndex(0) {
            return Err(MachineError::Misuse(
                "a new state has records: keep all files in the directory that the state is opened with",
            ));
        }
        Ok(state)
    }

    fn load(
        &self,
        snapshots: &Snapshots<Stored<S>>,
        named: &Named,
        fits: Fits<'_>,
        _: &AtomicBool,
    ) -> Result<Option<State<Stored<S>>>, MachineError> {
        let mut state = self.open(&named.path, snapshots.cluster())?;
        let last = state.ledger.last;
        if last.index == LogIndex(0) || !fits(last) {
            return Ok(None);
        }
        // After a kill, its last batches may be in the system's cache alone.
        flush(&mut state.machine)?()?;
        Ok(Some(state))
    }

    fn apply(
        &self,
        state: &mut State<Stored<S>>,
        work: Work<'_>,
    ) -> Result<Applied<S::Response>, MachineError> {
        state.apply(work)
    }

    fn save(
        &self,
        state: &mut State<Stored<S>>,
        snapshots: &Snapshots<Stored<S>>,
        purpose: Purpose,
    ) -> Result<BoxedJob<MachineError>, MachineError> {
        // The entries since the last batch have had no commands, but have changed the ledger.
        state.apply(Work { commands: Commands::none(), is_abandoned: &|| false })?;
        let flush = flush(&mut state.machine)?;
        let export = (purpose == Purpose::Peer).then(|| state.machine.export());
        let header = Header::without_series(&state.ledger, snapshots.cluster());
        let (snapshots, directory) = (snapshots.clone(), state.machine.directory.clone());
        Ok(job(move || {
            flush()?;
            snapshots.remove_export();
            export.into_iter().for_each(|export| snapshots.export(&header, export, &directory));
            Ok(())
        }))
    }

    fn hidden_after_restore(
        &self,
        _: &Snapshots<Stored<S>>,
        _: &Blocks,
    ) -> Result<HiddenSomes, MachineError> {
        // A trial would need the room for a second state, so no export may hide anything.
        Ok(HiddenSomes::default())
    }

    fn stage(
        &self,
        snapshots: &Snapshots<Stored<S>>,
        Received { blocks, file: _removed_at_the_end, meta }: Received,
    ) -> Result<Staged<Stored<S>>, MachineError> {
        let (place, partial) = (&snapshots.0.place, blocks.path.with_extension(IMPORT));
        let (header, input) = snapshots.open_received(&blocks, &meta)?;
        let mut file = Disposable::new(place, partial.clone());
        let mut machine = self.initial(place, partial.clone())?.machine.machine;
        input.feed(&snapshots.0.is_abandoned, |input| machine.import(input))?;
        let mut state = State::of(machine, &partial, place.cluster)?;
        if Header::without_series(&state.ledger, place.cluster) != header {
            return Err(MachineError::Misuse(
                "the imported records are not those of the export: `export` must capture the state \
                 with its records, and without later batches",
            ));
        }
        flush(&mut state.machine)?()?;
        drop(state);
        // An engine can replace files when it closes.
        place.disk.sync_directory(&partial)?;
        let directory = partial.with_extension(STATE);
        place.disk.rename(&partial, &directory)?;
        file.path = Some(directory.clone());
        place.disk.sync_directory(&place.directory)?;
        let (kind, cluster) = (Self(Arc::clone(&self.0)), place.cluster);
        Ok(Staged { open: Box::new(move || kind.open(&directory, cluster)), meta, file })
    }
}

//! A state in memory. Each of its snapshots is one file, which also goes to peers.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_disk::OpenOptions;
use quorate_raft::SnapshotMeta;
use quorate_replica::{BoxedJob, Sessions};

use super::blocks::{BlockReader, Blocks};
use super::kind::{Fits, Kind, Purpose, Received, SharedKind, Storage};
use super::start::Named;
use super::{Header, MachineError, Place, RECEIVED, Snapshots, Staged};
use crate::encoding::HiddenSomes;
use crate::ledger::{Applied, Ledger, SERIES_LIMITS, Work};
use crate::machine::StateMachine;
use crate::replicated::{State, job};
use crate::skips::Skips;

/// `initial` creates the state before the first command.
pub(crate) fn in_memory<M: StateMachine>(
    initial: impl Fn() -> M + Send + Sync + 'static,
) -> SharedKind<M> {
    Arc::new(InMemory(Box::new(initial)))
}

struct InMemory<M>(Box<dyn Fn() -> M + Send + Sync>);

impl<M: StateMachine> InMemory<M> {
    /// Builds a state from the rest of a file.
    fn restore(
        &self,
        input: BlockReader<'_>,
        header: Header,
        is_abandoned: &AtomicBool,
    ) -> Result<State<M>, MachineError> {
        let mut machine = self.0();
        input.feed(is_abandoned, |input| machine.restore(input))?;
        let Header { level, meta: SnapshotMeta { last, configuration }, commands, .. } = header;
        let series = Sessions::from_rows(SERIES_LIMITS, header.series);
        let skips = Skips::unknown_through(last.index);
        let ledger = Ledger { last, configuration, commands, level, series, skips, unstored: None };
        Ok(State { machine, ledger })
    }
}

impl<M: StateMachine> Kind<M> for InMemory<M> {
    fn storage(&self) -> Storage {
        Storage::Memory
    }

    fn initial(&self, _: &Place, _: PathBuf) -> Result<State<M>, MachineError> {
        Ok(State { machine: self.0(), ledger: Ledger::default() })
    }

    fn load(
        &self,
        snapshots: &Snapshots<M>,
        Named { index, path, .. }: &Named,
        fits: Fits<'_>,
        is_stopping: &AtomicBool,
    ) -> Result<Option<State<M>>, MachineError> {
        let file = snapshots.0.place.disk.open(path, OpenOptions::ReadWrite)?;
        // After a failed write of an earlier process, the data may be in the cache alone.
        file.drop_cache()?;
        let blocks = Blocks { file, path: path.clone(), index: *index };
        let mut input = BlockReader::new(&blocks);
        let header = snapshots.read_header(&blocks, &mut input)?;
        if !fits(header.meta.last) {
            return Ok(None);
        }
        let state = self.restore(input, header, is_stopping)?;
        snapshots.0.latest_bytes.store(blocks.file.length()?, Ordering::Relaxed);
        Ok(Some(state))
    }

    fn apply(
        &self,
        State { machine, ledger }: &mut State<M>,
        work: Work<'_>,
    ) -> Result<Applied<M::Response>, MachineError> {
        ledger.run(work, |_, command| Ok(machine.apply(command)))
    }

    fn save(
        &self,
        State { machine, ledger }: &mut State<M>,
        snapshots: &Snapshots<M>,
        _: Purpose,
    ) -> Result<BoxedJob<MachineError>, MachineError> {
        let series = ledger.series.rows().collect();
        let header = Header { series, ..Header::without_series(ledger, snapshots.cluster()) };
        let (snapshots, snapshot) = (snapshots.clone(), machine.snapshot());
        Ok(job(move || snapshots.save(&header, snapshot)))
    }

    fn hidden_after_restore(
        &self,
        snapshots: &Snapshots<M>,
        blocks: &Blocks,
    ) -> Result<HiddenSomes, MachineError> {
        let mut input = BlockReader::new(blocks);
        let header = snapshots.read_header(blocks, &mut input)?;
        let trial = self.restore(input, header, &snapshots.0.is_abandoned)?.machine.snapshot();
        trial.0(&mut io::sink()).map_err(MachineError::Save)
    }

    fn stage(
        &self,
        snapshots: &Snapshots<M>,
        Received { mut blocks, mut file, meta }: Received,
    ) -> Result<Staged<M>, MachineError> {
        let (header, input) = snapshots.open_received(&blocks, &meta)?;
        let state = self.restore(input, header, &snapshots.0.is_abandoned)?;
        snapshots.publish(&mut blocks, &mut file, RECEIVED)?;
        Ok(Staged { open: Box::new(|| Ok(state)), meta, file })
    }
}

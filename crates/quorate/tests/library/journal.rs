//! A state on disk for tests: a list of numbers in one file, which each batch replaces.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate::{Batch, Flush, Position, Record, Snapshot, StoredMachine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Content {
    pub(crate) numbers: Vec<u64>,
    pub(crate) positions: Vec<Position>,
    records: BTreeMap<u32, Vec<u8>>,
}

/// A way to break the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    SkipsBatch,
    DropsRecords,
    WritesEachCommand,
    WritesRecordsApart,
    ExportsLate,
}

/// What a test sets and sees, across restarts.
#[derive(Default)]
pub(crate) struct Probe {
    pub(crate) mistake: Option<Mistake>,
    /// The next call of this name fails with this kind.
    pub(crate) failure: Option<(&'static str, io::ErrorKind)>,
    pub(crate) commands: usize,
    pub(crate) imports: usize,
}

pub(crate) type SharedProbe = Arc<Mutex<Probe>>;

pub(crate) struct Journal {
    file: PathBuf,
    pub(crate) content: Content,
    probe: SharedProbe,
}

impl Journal {
    pub(crate) fn opener(
        probe: &SharedProbe,
    ) -> impl Fn(&Path) -> io::Result<Self> + Send + Sync + use<> {
        let probe = Arc::clone(probe);
        move |directory| {
            let file = directory.join("journal");
            let content = if file.exists() { read(&file)? } else { Content::default() };
            Ok(Self { file, content, probe: Arc::clone(&probe) })
        }
    }

    fn makes(&self, mistake: Mistake) -> bool {
        self.probe.lock().unwrap().mistake == Some(mistake)
    }

    fn enter(&self, call: &str) -> io::Result<()> {
        let failure = self.probe.lock().unwrap().failure.take_if(|(name, _)| *name == call);
        failure.map_or(Ok(()), |(_, kind)| Err(kind.into()))
    }

    fn write(&self) -> io::Result<()> {
        let new = self.file.with_extension("new");
        fs::write(&new, rmp_serde::to_vec(&self.content).unwrap())?;
        fs::rename(new, &self.file)
    }
}

fn read(file: &Path) -> io::Result<Content> {
    rmp_serde::from_slice(&fs::read(file)?)
        .map_err(|it| io::Error::new(io::ErrorKind::InvalidData, it))
}

impl StoredMachine for Journal {
    type Command = u64;
    /// The length of the list.
    type Response = usize;

    fn apply(&mut self, batch: Batch<'_, Self>) -> io::Result<()> {
        if self.makes(Mistake::SkipsBatch) {
            return Ok(());
        }
        let records = batch.run(|position, number| {
            self.enter("command")?;
            self.probe.lock().unwrap().commands += 1;
            self.content.numbers.push(number);
            self.content.positions.push(position);
            if self.makes(Mistake::WritesEachCommand) {
                self.write()?;
            }
            Ok(self.content.numbers.len())
        })?;
        if self.makes(Mistake::DropsRecords) {
            return self.write();
        }
        if self.makes(Mistake::WritesRecordsApart) {
            self.write()?;
        }
        self.content.records.extend(records.map(|it| (it.key, it.value)));
        self.write()
    }

    fn records(&self) -> io::Result<Vec<Record>> {
        let records = self.content.records.clone().into_iter();
        Ok(records.map(|(key, value)| Record { key, value }).collect())
    }

    fn flush(&mut self) -> io::Result<Flush> {
        self.enter("flush").map(|()| Flush::done())
    }

    fn export(&self) -> io::Result<Snapshot> {
        self.enter("export")?;
        if self.makes(Mistake::ExportsLate) {
            let file = self.file.clone();
            return Ok(Snapshot::new(move |output| output.write_all(&fs::read(file)?)));
        }
        Ok(Snapshot::of(self.content.clone()))
    }

    fn import(&mut self, input: &mut dyn Read) -> io::Result<()> {
        self.enter("import")?;
        self.probe.lock().unwrap().imports += 1;
        self.content = Snapshot::read(input)?;
        self.write()
    }
}

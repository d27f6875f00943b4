//! Checks a program's state on disk against crashes, with the batches and records of a real member.
//!
//! 1. One instance applies a series of random entries. Its responses and contents are the reference.
//! 2. A second one applies the same entries, and flushes now and then. At random moments within its batches
//!    and flushes, its directory is copied: that is what a killed process would leave.
//! 3. Each copy must open as the reference after some entry, and must continue like it.

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use quorate_raft::{EntryId, LogIndex};
use quorate_simulator::Rng;

use super::simulation::Draw;
use super::{Scratch, SimulationError};
use crate::encoding;
use crate::entry::{BatchWriter, Command, Commands, Entry, Guard};
use crate::ledger::{Applied, Ledger, Work};
use crate::replicated::State;
use crate::snapshots::{MachineError, OnDisk};
use crate::stored::{Stored, StoredMachine};
use crate::ticket::Ticket;

const CLUSTER: u64 = 1;
const ENTRIES: usize = 40;
const BATCH_COMMANDS_MAX: u64 = 6;
/// Each is one entry before the others.
const SERIES: u64 = 2;
const TICKETS_PERMILLE: u64 = 400;
const REPEATS_PERMILLE: u64 = 250;
const FLUSHES_PERMILLE: u64 = 150;
/// Of the moments at which a crash is possible.
const CRASHES_PERMILLE: u64 = 40;
/// The entries that a copy or an import applies.
const CONTINUED_ENTRIES: usize = 3;

type Contents<S, T> = Box<dyn Fn(&S) -> T>;

/// Crashes a [`StoredMachine`] within its batches and flushes, and sends it through an export and an import.
/// Equal seeds give equal runs.
///
/// A crash is a copy of the state's directory, as a killed process leaves it. So this does not find a
/// missing sync, and an engine's own threads must not change files meanwhile.
pub struct Crashes<S: StoredMachine, T> {
    kind: Arc<OnDisk<S>>,
    draw: Draw<S::Command>,
    contents: Contents<S, T>,
}

/// The reference after an entry.
struct Step<R, T> {
    entry: Arc<[u8]>,
    applied: Applied<R>,
    contents: T,
    ledger: Ledger,
}

/// The copy of a crash, and the numbers of entries that it may have.
struct Image {
    directory: PathBuf,
    moment: String,
    entries: RangeInclusive<usize>,
}

type Instance<S> = State<Stored<S>>;

fn id(number: usize) -> EntryId {
    EntryId::new(1, SERIES + number as u64)
}

impl<S, T> Crashes<S, T>
where
    S: StoredMachine<Response: Debug + PartialEq>,
    T: Debug + PartialEq,
{
    /// `open` is as for [`Member::start_stored`](crate::Member::start_stored). `draw` makes a command from the
    /// generator, which must be its only source of chance. `contents` returns all data of a state, without
    /// its records.
    pub fn new(
        open: impl Fn(&Path) -> io::Result<S> + Send + Sync + 'static,
        draw: impl Fn(&mut Rng) -> S::Command + 'static,
        contents: impl Fn(&S) -> T + 'static,
    ) -> Self {
        Self { kind: OnDisk::new(open), draw: Box::new(draw), contents: Box::new(contents) }
    }

    /// Runs each of these seeds in a temporary directory, with 40 batches and about 10 crashes.
    ///
    /// # Errors
    /// The first finding. Run its seed alone to repeat it.
    ///
    /// # Panics
    /// If the state machine does, or the temporary directory cannot be written.
    pub fn run(&self, seeds: RangeInclusive<u64>) -> Result<(), SimulationError> {
        for seed in seeds {
            let trial = Trial { crashes: self, seed, scratch: Scratch::new(), steps: Vec::new() };
            trial.run(&mut Rng::new(seed))?;
        }
        Ok(())
    }
}

struct Trial<'a, S: StoredMachine, T> {
    crashes: &'a Crashes<S, T>,
    seed: u64,
    scratch: Scratch,
    /// The first one is the state before any command.
    steps: Vec<Step<S::Response, T>>,
}

impl<S, T> Trial<'_, S, T>
where
    S: StoredMachine<Response: Debug + PartialEq>,
    T: Debug + PartialEq,
{
    fn run(mut self, rng: &mut Rng) -> Result<(), SimulationError> {
        let seed = self.seed;
        let other =
            |error: MachineError| SimulationError::Other { seed, evidence: error.to_string() };
        let entries = self.draw_entries(rng)?;
        self.take_reference(entries).map_err(other)?;
        let mut subject = self.create("subject").map_err(other)?;
        for image in self.crash(&mut subject, rng)? {
            self.check_image(&image).map_err(|finding| SimulationError::Crash {
                seed,
                evidence: format!("after a crash {}, {finding}", image.moment),
            })?;
        }
        let exported = rng.between(1, (ENTRIES - CONTINUED_ENTRIES) as u64) as usize;
        self.check_export(exported).map_err(|finding| SimulationError::Snapshot {
            seed,
            evidence: format!("after an export at batch {exported} and its import, {finding}"),
        })
    }

    fn draw_entries(&self, rng: &mut Rng) -> Result<Vec<Arc<[u8]>>, SimulationError> {
        let mut sequences = [0; SERIES as usize];
        let mut draw_entry = || {
            let mut writer = BatchWriter::new();
            for _ in 0..rng.between(1, BATCH_COMMANDS_MAX) {
                let bytes = encoding::encode(&(self.crashes.draw)(rng)).map_err(|error| {
                    SimulationError::Command { seed: self.seed, evidence: error.to_string() }
                })?;
                let guard = rng.chance(TICKETS_PERMILLE).then(|| {
                    let series = rng.between(1, SERIES);
                    let sequence = &mut sequences[series as usize - 1];
                    *sequence += u64::from(!rng.chance(REPEATS_PERMILLE));
                    Guard::Ticket(Ticket { series, sequence: *sequence })
                });
                writer.push(Command { guard, bytes: &bytes });
            }
            Ok(writer.finish())
        };
        (0..ENTRIES).map(|_| draw_entry()).collect()
    }

    fn directory(&self, name: &str) -> PathBuf {
        let directory = self.scratch.0.join(name);
        fs::create_dir(&directory).expect("a temporary directory");
        directory
    }

    fn create(&self, name: &str) -> Result<Instance<S>, MachineError> {
        self.open(&self.directory(name))
    }

    /// A state without records first gets the entries that begin the series.
    fn open(&self, directory: &Path) -> Result<Instance<S>, MachineError> {
        let mut state = self.crashes.kind.open(directory, CLUSTER)?;
        if state.ledger.last == EntryId::default() {
            (1..=SERIES)
                .for_each(|index| drop(state.ledger.begin_series::<()>(LogIndex(index), None)));
            state.ledger.last = id(0);
        }
        Ok(state)
    }

    fn take_reference(&mut self, entries: Vec<Arc<[u8]>>) -> Result<(), MachineError> {
        let mut state = self.create("reference")?;
        let step = |state: &Instance<S>, entry, applied| {
            let (contents, ledger) =
                ((self.crashes.contents)(&state.machine), state.ledger.clone());
            Step { entry, applied, contents, ledger }
        };
        let mut steps = vec![step(&state, Arc::default(), Applied::Unchanged(0))];
        for (entry, number) in entries.into_iter().zip(1..) {
            let applied = apply(&mut state, number, &entry, &|| false)?;
            steps.push(step(&state, entry, applied));
        }
        self.steps = steps;
        Ok(())
    }

    /// Applies all entries, and returns the copies of its crashes.
    fn crash(&self, state: &mut Instance<S>, rng: &mut Rng) -> Result<Vec<Image>, SimulationError> {
        let (seed, source) = (self.seed, state.machine.directory.clone());
        let other =
            |error: MachineError| SimulationError::Other { seed, evidence: error.to_string() };
        let (images, chance) = (RefCell::new(Vec::new()), RefCell::new(Rng::new(rng.number())));
        let may_crash = |permille, moment: &str, entries: RangeInclusive<usize>| {
            if chance.borrow_mut().chance(permille) {
                let directory = self.directory(&format!("crash-{}", images.borrow().len()));
                copy_files(&source, &directory).expect("a copy of the state");
                let moment = format!("{moment} batch {}", entries.end());
                images.borrow_mut().push(Image { directory, moment, entries });
            }
            false
        };
        let mut flushed = 0;
        for number in 1..=ENTRIES {
            let within = || may_crash(CRASHES_PERMILLE, "within", flushed..=number);
            let applied =
                apply(state, number, &self.steps[number].entry, &within).map_err(other)?;
            self.compare(state, number, Some(&applied))
                .map_err(|evidence| SimulationError::NotDeterministic { seed, evidence })?;
            if rng.chance(FLUSHES_PERMILLE) {
                let sync = begin_flush(state).map_err(other)?;
                may_crash(500, "within the flush of", flushed..=number);
                sync().map_err(|error| other(MachineError::Stored(error)))?;
                flushed = number;
                may_crash(500, "after the flush of", flushed..=number);
            }
        }
        Ok(images.into_inner())
    }

    fn check_image(&self, Image { directory, entries, .. }: &Image) -> Result<(), String> {
        let state = self.open(directory).map_err(|error| error.to_string())?;
        let found = state.ledger.last.index.0.saturating_sub(SERIES) as usize;
        if !entries.contains(&found) {
            return Err(format!("the records are those of batch {found}"));
        }
        self.check_from(state, found)
    }

    /// The export is written only after further batches.
    fn check_export(&self, exported: usize) -> Result<(), String> {
        let imported = || {
            let mut source = self.create("source")?;
            let advance = |state: &mut _, numbers: RangeInclusive<usize>| {
                numbers.into_iter().try_for_each(|number| {
                    apply(state, number, &self.steps[number].entry, &|| false).map(drop)
                })
            };
            advance(&mut source, 1..=exported)?;
            let sync = begin_flush(&mut source)?;
            let export = source.machine.export().map_err(MachineError::Save)?;
            advance(&mut source, exported + 1..=exported + CONTINUED_ENTRIES)?;
            let mut bytes = Vec::new();
            sync().and_then(|()| export.0(&mut bytes)).map_err(MachineError::Save)?;
            let Stored { mut machine, directory, .. } = self.create("import")?.machine;
            let filled = machine.import(&mut bytes.as_slice()).and_then(|()| machine.flush()?.0());
            drop(machine);
            let renamed = directory.with_extension("state");
            filled.and_then(|()| fs::rename(directory, &renamed)).map_err(MachineError::Stored)?;
            self.open(&renamed)
        };
        self.check_from(imported().map_err(|error| error.to_string())?, exported)
    }

    /// Checks that a state is the reference after this entry, and continues like it.
    fn check_from(&self, mut state: Instance<S>, number: usize) -> Result<(), String> {
        self.compare(&state, number, None)?;
        for number in number + 1..=ENTRIES.min(number + CONTINUED_ENTRIES) {
            let applied = apply(&mut state, number, &self.steps[number].entry, &|| false);
            self.compare(&state, number, Some(&applied.map_err(|error| error.to_string())?))?;
        }
        Ok(())
    }

    fn compare(
        &self,
        state: &Instance<S>,
        number: usize,
        applied: Option<&Applied<S::Response>>,
    ) -> Result<(), String> {
        let (expected, contents) = (&self.steps[number], (self.crashes.contents)(&state.machine));
        if let Some(applied) = applied.filter(|it| **it != expected.applied) {
            return Err(format!("batch {number} responds {applied:?}, not {:?}", expected.applied));
        }
        if contents != expected.contents {
            let expected = &expected.contents;
            return Err(format!(
                "the contents at batch {number} are {contents:?}, not {expected:?}"
            ));
        }
        if state.ledger != expected.ledger {
            return Err(format!("the records at batch {number} differ"));
        }
        Ok(())
    }
}

/// `pause` runs before each command, and while the machine takes the records.
fn apply<S: StoredMachine>(
    state: &mut Instance<S>,
    number: usize,
    entry: &[u8],
    pause: &dyn Fn() -> bool,
) -> Result<Applied<S::Response>, MachineError> {
    let commands = Entry::decode(entry).and_then(|entry| entry.commands(id(number)));
    state.ledger.last = id(number);
    state.apply(Work {
        commands: commands.expect("it was drawn with commands"),
        is_abandoned: pause,
    })
}

fn begin_flush<S: StoredMachine>(
    state: &mut Instance<S>,
) -> Result<Box<dyn FnOnce() -> io::Result<()> + Send>, MachineError> {
    state.apply(Work { commands: Commands::none(), is_abandoned: &|| false })?;
    Ok(state.machine.machine.flush().map_err(MachineError::Stored)?.0)
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy_files(&source, &target)?;
        } else {
            fs::copy(source, target)?;
        }
    }
    Ok(())
}

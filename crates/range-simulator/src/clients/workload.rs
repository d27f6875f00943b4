//! Draws scripts. Each seed has its own keys and its own mix, so that rare races are frequent in some.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_range_placement::{NodeNumber, Span, Timestamp};
use quorate_range_txn::{Direction, Existing, Filter, Isolation, LockMode, ScanOptions, Wait};

use super::{Script, Step, Write};
use crate::Rng;
use crate::checks::Checked;
use crate::world::{MS, Micros, Pending, World};

/// Readers that one node runs at a time. They have their own limit, so that a node whose writers
/// all hang still gets new reads.
const READERS_MAX: usize = 40;

/// A kind of transaction that locks or writes.
#[derive(Clone, Copy, Debug)]
enum Shape {
    Put,
    /// Locks rows in any order, which causes deadlocks, and changes them.
    Update,
    /// Reads some rows and writes others, which invites write skew.
    Skew,
    /// Locks one row and writes another, as a foreign key does.
    Guarded,
    Bulk,
    /// Undoes steps that may have become intents.
    Undo,
    /// Reads a row that its own statement has written.
    Statement,
    Arbitrary,
}

#[derive(Default)]
struct Running {
    writers: Vec<Pending<()>>,
    readers: Vec<Pending<()>>,
}

pub(crate) struct Workload {
    rng: Rng,
    key_count: u64,
    shapes: Vec<Shape>,
    levels: Vec<Isolation>,
    writers_max: usize,
    think_ms_max: u64,
    impatient_permille: u64,
    changes_permille: u64,
    stale_permille: u64,
    running: BTreeMap<NodeNumber, Running>,
}

impl Workload {
    pub(crate) fn new(mut rng: Rng) -> Self {
        use Shape::{Arbitrary, Bulk, Guarded, Put, Skew, Statement, Undo, Update};
        let mut shapes =
            rng.subset(&[Put, Put, Update, Skew, Skew, Guarded, Bulk, Undo, Statement], 500);
        shapes.push(rng.pick(&[Arbitrary, Arbitrary, Put]));
        let levels = [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];
        Self {
            key_count: rng.pick(&[3, 6, 12, 24]),
            shapes,
            levels: (0..4).map(|_| rng.pick(&levels)).collect(),
            writers_max: rng.pick(&[2, 4, 6]),
            think_ms_max: rng.pick(&[4, 64, 1500]),
            impatient_permille: rng.pick(&[0, 50, 300]),
            changes_permille: rng.pick(&[0, 100, 400]),
            stale_permille: rng.pick(&[0, 0, 400]),
            running: BTreeMap::new(),
            rng,
        }
    }

    /// Starts a client on some node. Returns the time until the next: they arrive in bursts.
    pub(crate) fn start_client(&mut self, world: &mut World) -> Micros {
        let node = self.rng.pick(&world.nodes());
        let mut running = self.running.remove(&node).unwrap_or_default();
        running.writers.retain(Pending::is_running);
        running.readers.retain(Pending::is_running);
        let run = |world: &mut World, script| {
            world.spawn(node, async move |client| drop(client.run(script).await))
        };
        if running.writers.len() < self.writers_max && self.rng.chance(550) {
            running.writers.push(run(world, self.writer()));
        } else if running.readers.len() < READERS_MAX {
            running.readers.push(if self.rng.chance(150) {
                world.spawn(node, async |client| drop(client.timestamp().await))
            } else if self.rng.chance(self.changes_permille) {
                let (span, after) = (self.span(), self.past(world).unwrap_or_default());
                world.spawn(node, async move |client| drop(client.read_changes(span, after).await))
            } else {
                let script = self.reader(world);
                run(world, script)
            });
        }
        self.running.insert(node, running);
        let gap_max = if self.rng.chance(120) { 400 * MS } else { 3 * MS };
        self.rng.below(gap_max)
    }

    pub(crate) fn join(&self, world: &mut World) -> Checked {
        let mut all = self.running.values().flat_map(|it| it.writers.iter().chain(&it.readers));
        all.try_for_each(|client| world.join(client).map(drop))
    }

    fn reader(&mut self, world: &World) -> Script {
        if self.rng.chance(self.stale_permille) {
            let (steps, bound_ms) =
                ([self.read(), self.think(), self.read()], self.rng.spread(4096));
            return Script {
                staleness_ms: Some(bound_ms),
                steps: steps.into(),
                ..Script::default()
            };
        }
        if self.rng.chance(600) {
            return Script::new(Isolation::ReadCommitted, [self.read()]);
        }
        let mut script =
            Script::new(self.rng.pick(&self.levels), [self.read(), self.think(), self.read()]);
        if self.rng.chance(300) {
            // Mostly in the past, also beyond the horizon, and sometimes in the future.
            let ahead = Timestamp::of_unix_ms(self.rng.pick(&[0, 0, 200]));
            script.at = self.past(world).map(|at| Timestamp(at.0 + ahead.0));
        }
        script
    }

    /// A timestamp that some client has received, usually a recent one.
    fn past(&mut self, world: &World) -> Option<Timestamp> {
        let age = self.rng.spread(256) as usize - 1;
        world.history.borrow().timestamps.iter().nth_back(age).map(|(_, at)| *at)
    }

    fn writer(&mut self) -> Script {
        let steps = match self.rng.pick(&self.shapes) {
            Shape::Put => Script::put(self.keys(2)).steps,
            Shape::Update => (0..self.rng.spread(3)).flat_map(|_| self.update()).collect(),
            Shape::Skew => {
                let (read, count) = (self.read(), self.rng.pick(&[1, 1, 3]));
                [read].into_iter().chain((0..count).map(|_| self.write())).collect()
            }
            Shape::Guarded => vec![self.lock(), self.think(), self.write()],
            Shape::Bulk => vec![self.bulk(), Step::Flush, self.think(), self.read()],
            Shape::Undo => {
                let mut steps = vec![self.write(), Step::Savepoint, self.write(), self.any_step()];
                steps.extend([Step::Flush, Step::RollbackToSavepoint]);
                // Otherwise the commit races with the removal of those intents.
                if self.rng.chance(500) {
                    steps.extend([self.any_step(), self.read()]);
                }
                steps
            }
            Shape::Statement => {
                let key = self.key();
                let (write, read) = (Step::Write(Write::Put, key.clone()), Step::Get(key));
                let between = if self.rng.chance(500) { Step::Flush } else { self.any_step() };
                vec![Step::BeginStatement, write, between, read, Step::BeginStatement, self.read()]
            }
            Shape::Arbitrary => {
                let steps = (0..=self.rng.below(10)).map(|_| self.any_step());
                steps.chain([Step::DrainCursor]).collect()
            }
        };
        Script {
            lock_timeout_ms: self.rng.chance(200).then(|| self.rng.spread(500)),
            patience: self
                .rng
                .chance(self.impatient_permille)
                .then(|| self.rng.spread(200) * MS / 2),
            failures_max: self.rng.pick(&[0, 2]),
            ..Script::new(self.rng.pick(&self.levels), steps)
        }
    }

    fn any_step(&mut self) -> Step {
        match self.rng.below(40) {
            0..8 => self.read(),
            8..19 => self.write(),
            19..24 => self.lock(),
            24 => self.bulk(),
            25 => self.think(),
            26..28 => Step::OpenCursor(self.span(), self.scan_options()),
            28..30 => Step::Flush,
            30..33 => Step::BeginStatement,
            33 => Step::RollbackStatement,
            34..36 => Step::Savepoint,
            36..38 => Step::RollbackToSavepoint,
            _ => self.rng.pick(&[Step::EndStatement, Step::Release, Step::Rollback]),
        }
    }

    fn read(&mut self) -> Step {
        match self.rng.below(8) {
            0..2 => Step::Get(self.key()),
            2 => Step::GetLatest(self.key()),
            3..5 => Step::GetMany(self.keys(4)),
            _ => Step::Scan(self.span(), self.scan_options()),
        }
    }

    fn write(&mut self) -> Step {
        let write =
            self.rng.pick(&[Write::Put, Write::Put, Write::Put, Write::Insert, Write::Delete]);
        self.rng.pick(&[Step::Write, Step::WriteBlind])(write, self.key())
    }

    fn update(&mut self) -> [Step; 3] {
        let (key, mode) = (self.key(), self.rng.pick(&[LockMode::NoKeyUpdate, LockMode::Update]));
        [Step::LockForWrite(key.clone(), mode), self.think(), Step::Write(Write::Put, key)]
    }

    fn lock(&mut self) -> Step {
        let waits = [Wait::Block, Wait::Block, Wait::NoWait, Wait::SkipLocked, Wait::TimeoutMs(30)];
        match self.rng.below(6) {
            0 => Step::LockForWrite(self.key(), LockMode::Update),
            1 => Step::LockMatching(self.key(), LockMode::NoKeyUpdate, self.filter()),
            _ => Step::Lock(self.key(), self.rng.pick(&LockMode::ALL), self.rng.pick(&waits)),
        }
    }

    fn bulk(&mut self) -> Step {
        let existing = if self.rng.chance(150) { Existing::Refuse } else { Existing::Replace };
        Step::WriteSorted(self.keys(10), existing)
    }

    fn think(&mut self) -> Step {
        Step::Think((self.rng.spread(self.think_ms_max) - 1) * MS)
    }

    fn scan_options(&mut self) -> ScanOptions {
        ScanOptions {
            direction: self.rng.pick(&[Direction::Forward, Direction::Backward]),
            limit: self.rng.chance(250).then(|| self.rng.below(4) as usize),
            filter: self.filter(),
        }
    }

    fn filter(&mut self) -> Filter {
        if self.rng.chance(300) { Filter::ValuePrefix("0".into()) } else { Filter::All }
    }

    fn span(&mut self) -> Span {
        let first = self.rng.below(self.key_count);
        match self.rng.chance(100) {
            true => Span::all(),
            false => Span::new(key(first), key(first + 1 + self.rng.spread(6))),
        }
    }

    /// Ascending keys that lie close together.
    fn keys(&mut self, count_max: u64) -> Vec<Bytes> {
        let (first, count) = (self.rng.below(self.key_count), 1 + self.rng.below(count_max));
        let near = |_| key((first + self.rng.below(2 * count)) % self.key_count);
        Vec::from_iter(BTreeSet::from_iter((0..count).map(near)))
    }

    pub(crate) fn key(&mut self) -> Bytes {
        key(self.rng.below(self.key_count))
    }
}

/// Keys ascend with their numbers. Some follow each other directly, which tests borders and escaping.
fn key(number: u64) -> Bytes {
    let suffix = ["", "\0", "x"][number as usize % 3];
    format!("{}{suffix}", char::from(b'a' + (number / 3) as u8)).into()
}

//! Directed tests. Each steers the world into one situation, and ends with the checks of a seed.

mod aging;
mod availability;
mod changes;
mod checkers;
mod clocks;
mod copies;
mod costs;
mod crashes;
mod damage;
mod forks;
mod founding;
mod guards;
mod idle;
mod levels;
mod lost_rows;
mod merges;
mod moves;
mod overload;
mod placement;
mod receipts;
mod recovery;
mod rest;
mod seeds;
mod sickness;
mod snapshots;
mod splits;
mod stale;
mod steps;
mod storms;
mod thrift;
mod timestamps;
mod yielding;

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use quorate_range_cluster::Status;
use quorate_range_placement::{Action, NodeNumber, RangeId, Timestamp};
use quorate_range_txn::Isolation;

use self::steps::{removal, swap, with_planner};
use crate::Rng;
use crate::checks::Checked;
use crate::clients::{Client, Failure, Script, Step, Write};
use crate::journal::Detail;
use crate::world::{Crash, MS, Micros, Settings, World};

const N1: NodeNumber = NodeNumber(1);
const N2: NodeNumber = NodeNumber(2);
const N3: NodeNumber = NodeNumber(3);
const N4: NodeNumber = NodeNumber(4);
const N5: NodeNumber = NodeNumber(5);
const SYSTEM: RangeId = RangeId::SYSTEM;
const FIRST: RangeId = RangeId::FIRST;
/// The length of a fault that the test ends.
const LONG: Micros = 1_000_000 * MS;

/// A world that prints its trace, which the test harness shows after a failure.
struct Scene(World);

impl Scene {
    /// Node 1 leads both ranges. The log is large enough that no replica needs a snapshot.
    fn new(nodes: usize) -> Checked<Self> {
        Self::with(large_log(nodes), 0)
    }

    fn with(settings: Settings, seed: u64) -> Checked<Self> {
        let mut scene = Self(World::new(settings, Rng::new(seed), Detail::Events));
        scene.lead(SYSTEM, N1)?;
        scene.lead(FIRST, N1)?;
        Ok(scene)
    }

    /// Waits for the election that follows the loss of node 1.
    fn successor(&mut self, range: RangeId) -> Checked<NodeNumber> {
        self.run_until("another node leads", 5, |world| world.leader(range) > Some(N1))?;
        Ok(self.leader(range).unwrap())
    }

    fn call<T: 'static>(
        &mut self,
        node: NodeNumber,
        task: impl AsyncFnOnce(Client) -> T + 'static,
    ) -> Checked<T> {
        let pending = self.spawn(node, task);
        Ok(self.join(&pending)?.expect("the node runs"))
    }

    fn run(
        &mut self,
        node: NodeNumber,
        script: Script,
    ) -> Checked<Result<Option<Timestamp>, Failure>> {
        self.call(node, async move |client| client.run(script).await)
    }

    fn put(&mut self, node: NodeNumber, keys: &[&'static str]) -> Checked {
        self.run(node, Script::put(keys.iter().copied()))?.unwrap();
        Ok(())
    }

    /// Returns the right half.
    fn split(&mut self, key: impl Into<Bytes>) -> Checked<RangeId> {
        let key = key.into();
        let at = key.clone();
        self.call(N1, async move |client| client.node.split(at).await)?.unwrap();
        Ok(self.replicas.ranges().find(|range| range.span.contains(&key)).unwrap().id)
    }

    /// Fills a small log several times, from the first range. Deletions also pass a full disk.
    fn churn(&mut self) -> Checked {
        for _ in 0..24 {
            self.run(N1, single(Step::WriteBlind(Write::Delete, "b".into())))?.unwrap();
        }
        self.run_for(150 * MS)
    }

    fn kill(&mut self, node: NodeNumber) {
        self.crash(node, Crash::Kill, LONG);
    }

    fn black_out(&mut self) {
        self.nodes().into_iter().for_each(|node| self.crash(node, Crash::PowerFailure, LONG));
    }
}

impl World {
    fn status(&self, node: NodeNumber) -> Status {
        self.node(node).expect("the node runs").status()
    }

    fn total(&self, figure: impl Fn(Status) -> u64) -> u64 {
        self.nodes().into_iter().map(|node| figure(self.status(node))).sum()
    }

    fn replica(&self, node: NodeNumber, range: RangeId) -> Option<quorate_range_host::RangeStatus> {
        self.node(node)?.status().replicas.into_iter().find(|it| it.descriptor.id == range)
    }

    fn has_logged(&self, text: &str) -> bool {
        self.journal.lines.borrow().iter().any(|line| line.contains(text))
    }

    fn knows_of_split(&self, node: NodeNumber) -> bool {
        self.replica(node, FIRST).is_some_and(|replica| replica.descriptor.generation > 0)
    }
}

impl Deref for Scene {
    type Target = World;

    fn deref(&self) -> &World {
        &self.0
    }
}

impl DerefMut for Scene {
    fn deref_mut(&mut self) -> &mut World {
        &mut self.0
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        self.journal.lines.take().iter().for_each(|line| println!("{line}"));
    }
}

fn large_log(nodes: usize) -> Settings {
    let mut settings = Settings::new(nodes);
    settings.host.log.segment_bytes = 512 << 10;
    (settings.host.log_bytes_min, settings.host.log_bytes_max) = (8 << 20, 64 << 20);
    settings.host.scrub_interval_ms = LONG / MS;
    settings
}

/// The first key of a range of [`many_ranges`].
fn numbered(range: usize) -> Bytes {
    format!("{range:06}").into()
}

/// Three nodes with the limits of real ones, at rest. They print no trace, and their replicas are not compared.
fn many_ranges(count: usize, change: impl FnOnce(&mut Settings)) -> Checked<Scene> {
    let mut settings = Settings::full_size(3);
    change(&mut settings);
    let mut scene = Scene(World::new(settings, Rng::new(0), Detail::Off));
    scene.lead(SYSTEM, N1)?;
    scene.replicas.ignored = scene.nodes().into_iter().collect();
    // Each round halves all ranges.
    let mut step = count.next_power_of_two();
    while step > 1 {
        let middles = Vec::from_iter((step / 2..count).step_by(step).map(numbered));
        for keys in middles.chunks(128).map(<[_]>::to_vec) {
            scene.call(N1, async move |client| {
                let splits = keys.into_iter().map(|key| client.node.split(key));
                futures_util::future::try_join_all(splits).await.unwrap();
            })?;
        }
        step /= 2;
    }
    scene.await_rest()?;
    Ok(scene)
}

/// Three nodes that keep next to nothing for a node that is away.
fn small_log() -> Settings {
    let mut settings = Settings::new(3);
    settings.host.log_bytes_max = settings.host.log_bytes_min;
    settings
}

/// So that one cut link separates its ends.
fn without_detours(mut settings: Settings) -> Settings {
    settings.cluster.detour_after_ms = LONG / MS;
    settings
}

fn single(step: Step) -> Script {
    Script::new(Isolation::ReadCommitted, [step])
}

fn get(key: &'static str) -> Script {
    single(Step::Get(key.into()))
}

fn update(key: &'static str) -> [Step; 2] {
    let mode = quorate_range_txn::LockMode::NoKeyUpdate;
    [Step::LockForWrite(key.into(), mode), Step::Write(Write::Put, key.into())]
}

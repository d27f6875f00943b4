//! The world, for the simulator of a layer above the ranges. That brings its own clients and checks.

use std::fmt::Display;
use std::rc::Rc;

use bytes::Bytes;
use quorate_range_cluster::{Config, Node, Space};
use quorate_range_placement::{NodeNumber, RangeId};

use crate::Rng;
use crate::checks::Violation;
use crate::journal::Detail;
use crate::nemesis::{Membership, Nemesis};
use crate::seed::{self, Report};
use crate::world::{Crash, MS, Micros, Pace, Paces, Pending, Settings, World};

/// The nodes, and their speed.
#[derive(Clone, Copy, Debug)]
pub enum Conditions {
    /// This seed draws them, and the faults of [`Cluster::strike`].
    Seeded(u64),
    /// Three nodes. Every frame takes this time, and nothing else takes any.
    Steady(Micros),
    /// The same with five nodes. All have the system range, and three have the other ranges.
    SteadyFive(Micros),
    /// One node, on which nothing takes any time.
    Alone,
}

/// Running nodes. Each step checks their replicas.
pub struct Cluster<'a> {
    world: &'a mut World,
    nemesis: Nemesis,
    rng: Rng,
}

impl Cluster<'_> {
    /// Runs a story. Then it ends all faults, and checks that the nodes clean up and catch up.
    pub fn run(
        conditions: Conditions,
        detail: Detail,
        configure: impl FnOnce(&mut Config),
        story: impl FnOnce(Cluster<'_>) -> Result<(), Violation>,
    ) -> Report {
        let (mut settings, mut rng) = match conditions {
            Conditions::Seeded(seed) => {
                let mut rng = Rng::new(seed);
                (seed::settings(seed::few_nodes(&mut rng), &mut rng), rng)
            }
            Conditions::Steady(one_way) => (steady(3, one_way), Rng::new(0)),
            Conditions::SteadyFive(one_way) => (steady(5, one_way), Rng::new(0)),
            Conditions::Alone => (steady(1, 0), Rng::new(0)),
        };
        configure(&mut settings.cluster);
        seed::report(World::new(settings, rng.split(), detail), |world| {
            story(Cluster {
                nemesis: Nemesis::new(rng.split(), world, Membership::Fixed),
                world,
                rng,
            })?;
            world.heal()?;
            world.calm_down()?;
            world.running().for_each(|node| world.count_work(node));
            world.check_replicas()
        })
    }

    /// Calls this for each new process. The first ones start with the first step.
    pub fn on_start(&mut self, start: impl FnMut(&Node) + 'static) {
        self.world.on_start = Box::new(start);
    }

    /// The simulated time.
    pub fn now(&self) -> Micros {
        self.world.now()
    }

    /// All nodes, including stopped ones.
    pub fn nodes(&self) -> Vec<NodeNumber> {
        self.world.nodes()
    }

    /// Returns a function that adds a line to the trace.
    pub fn tracer(&self) -> impl Fn(&dyn Display) + use<> {
        let journal = Rc::clone(&self.world.journal);
        move |event| journal.note(format_args!("{event}"))
    }

    /// Adds to one of the report's counters.
    pub fn count(&self, name: &str, count: u64) {
        self.world.journal.count(name, count);
    }

    /// Runs a task that pauses and dies with a node. Does nothing while that is down.
    pub fn spawn<T: 'static>(
        &mut self,
        node: NodeNumber,
        task: impl Future<Output = T> + 'static,
    ) -> Pending<T> {
        self.world.spawn(node, async |_| task.await)
    }

    /// Runs until the task ends, for up to a minute. Returns `None` if its node stopped first.
    pub fn join<T>(&mut self, pending: &Pending<T>) -> Result<Option<T>, Violation> {
        self.world.join(pending)
    }

    /// Lets time pass.
    pub fn run_for(&mut self, time: Micros) -> Result<(), Violation> {
        self.world.run_for(time)
    }

    /// Causes one fault, or splits, moves or merges a range. Returns the time until the next.
    pub fn strike(&mut self) -> Micros {
        if self.rng.chance(600) {
            let key = stored_key(self.world, &mut self.rng).unwrap_or_default();
            return self.nemesis.rearrange(self.world, key) / 2;
        }
        self.nemesis
            .strike(self.world, |world| stored_key(world, &mut self.rng).unwrap_or_default())
    }

    /// Separates a node from the others.
    pub fn isolate(&mut self, node: NodeNumber, time: Micros) {
        self.world.partition(&[node], time);
    }

    /// Freezes a node, as SIGSTOP does. Its tasks wake up first, while it still believes that it leads.
    pub fn pause(&mut self, node: NodeNumber, time: Micros) {
        const HEAD_START: Micros = 20 * MS;
        self.world.pause(node, time);
        self.world.stall_core(node, time + HEAD_START);
    }

    /// Stops a node, which starts again after this time.
    pub fn kill(&mut self, node: NodeNumber, time: Micros) {
        self.world.crash(node, Crash::Kill, time);
    }

    /// Leaves only the reserve on a node's disk.
    pub fn fill(&mut self, node: NodeNumber) {
        self.world.report_space(node, Space::Low);
    }

    /// Ends all faults.
    pub fn heal(&mut self) -> Result<(), Violation> {
        self.world.heal()
    }

    /// Whether a node is the leader of any range.
    pub fn leads_any(&self, node: NodeNumber) -> bool {
        let ranges = self.world.replicas.ranges().map(|range| range.id);
        ranges.chain([RangeId::SYSTEM]).any(|range| self.world.leader(range) == Some(node))
    }

    /// Makes a node the leader of the range that holds a key.
    pub fn lead(&mut self, key: &[u8], node: NodeNumber) -> Result<(), Violation> {
        let holder = self.world.replicas.ranges().find(|range| range.span.contains(key));
        let range = holder.expect("the ranges cover all keys").id;
        self.world.lead(range, node)
    }

    /// Makes a node the leader of all ranges.
    pub fn lead_all(&mut self, node: NodeNumber) -> Result<(), Violation> {
        self.world.lead(RangeId::SYSTEM, node)?;
        let ranges = Vec::from_iter(self.world.replicas.ranges().map(|range| range.id));
        ranges.into_iter().try_for_each(|range| self.world.lead(range, node))
    }
}

fn steady(nodes: usize, one_way: Micros) -> Settings {
    let (mut settings, instant) = (Settings::full_size(nodes), Pace::steady(1));
    settings.paces.fill(Paces { core: instant, tasks: instant, lanes: [instant; 4] });
    settings.latency = Pace { least: one_way, ..instant };
    settings
}

fn stored_key(world: &World, rng: &mut Rng) -> Option<Bytes> {
    let states = world.node(rng.pick(&world.nodes()))?.states();
    let mut ranges = states.all();
    ranges.retain(|applied| applied.descriptor.id != RangeId::SYSTEM);
    let (applied, rows) =
        states.view(ranges.get(rng.position(ranges.len().max(1)))?.descriptor.id)?;
    let left_bytes = rng.below(applied.state.bytes().max(1));
    Some(quorate_range_mvcc::split_point(&rows, &applied.descriptor.span, left_bytes).ok()??.key)
}

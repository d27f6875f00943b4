//! Counts the work of each node, while the load grows with the number of nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_cluster::{Node, Status};
use quorate_range_placement::{self as placement, Action, Descriptor, NodeNumber, RangeId};
use quorate_range_txn::{Isolation, LockMode};

use crate::Rng;
use crate::checks::{Checked, Checker, Violation, ensure};
use crate::clients::{Script, Step, Write};
use crate::journal::Detail;
use crate::world::{MS, Micros, Pending, Settings, World};

const RANGES_PER_NODE: u64 = 6;
/// Large clusters get fewer for each node, which shortens the run.
const RANGES_MAX: u64 = 100;
const ROWS_PER_RANGE: u64 = 10_000;
/// The mean time between two transactions of one node.
const GAP: Micros = 4 * MS;

/// The work of a cluster in which each node coordinates 250 transactions a second. Each of them locks
/// and writes two random rows.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    pub transactions: u64,
    /// Calls, answers and messages of replicas, without the calls for timestamps and their answers.
    pub messages: Shares,
    /// The same with those calls and answers.
    pub all_messages: Shares,
    /// Batches of the log, each with one sync.
    pub syncs: Shares,
    /// Bytes of all frames.
    pub bytes: Shares,
    /// Frames without a message that one node sends in a second.
    pub heartbeats_per_second: f64,
    /// Calls for timestamps that the system range's leader answers in a second.
    pub timestamp_calls_per_second: f64,
}

/// What a node does, divided by the transactions that each node coordinates.
#[derive(Clone, Copy, Debug)]
pub struct Shares {
    /// Over all nodes.
    pub mean: f64,
    /// On the node that hands out the timestamps.
    pub system_leader: f64,
    /// On the busiest of the other nodes.
    pub busiest_other: f64,
}

/// Spreads ranges evenly over a cluster, and then measures it for this time.
///
/// # Errors
/// If the cluster does not settle, or a transaction fails.
pub fn measure_work(nodes: usize, time: Micros) -> Result<Work, Violation> {
    let (mut world, mut rng) = (balanced(nodes)?, Rng::new(1));
    // The first transactions wake the groups, and fill the caches of routes.
    run_load(&mut world, &mut rng, time / 4)?;
    let statuses = |world: &World| Vec::from_iter(world.running().map(Node::status));
    let (before, began) = (statuses(&world), world.now());
    let transactions = run_load(&mut world, &mut rng, time)?;
    let (after, seconds) = (statuses(&world), (world.now() - began) as f64 / 1e6);

    let leader = world.leader(RangeId::SYSTEM).map_or(0, |node| node.0 as usize - 1);
    let growth = |figure: fn(&Status) -> u64| {
        before
            .iter()
            .zip(&after)
            .map(move |(before, after)| (figure(after) - figure(before)) as f64)
    };
    let shares = |figure| {
        let mut all =
            Vec::from_iter(growth(figure).map(|it| it * nodes as f64 / transactions as f64));
        Shares {
            mean: all.iter().sum::<f64>() / nodes as f64,
            system_leader: all.remove(leader),
            busiest_other: all.into_iter().fold(0.0, f64::max),
        }
    };
    let per_second = |figure| growth(figure).sum::<f64>() / seconds;
    Ok(Work {
        transactions,
        messages: shares(|it| {
            it.traffic.messages - it.traffic.timestamp_calls - it.traffic.timestamp_answers
        }),
        all_messages: shares(|it| it.traffic.messages),
        syncs: shares(|it| it.host.log_batches),
        bytes: shares(|it| it.traffic.bytes),
        heartbeats_per_second: per_second(|it| it.traffic.heartbeats) / nodes as f64,
        timestamp_calls_per_second: per_second(|it| it.traffic.timestamp_answers),
    })
}

fn balanced(nodes: usize) -> Checked<World> {
    let mut world = World::new(Settings::full_size(nodes), Rng::new(0), Detail::Off);
    for range in 1..range_count(nodes as u64) {
        world
            .command("a split", async move |node| node.split(key(range * ROWS_PER_RANGE)).await)?;
    }
    world.run_until("all nodes may lead", 100, |world| {
        world.running().all(|node| !node.status().host.is_catching_up)
    })?;
    spread(&mut world)?;
    world.settle()?;
    // The checks of replicas would take most of the time.
    world.replicas.ignored = world.nodes().into_iter().collect();
    Ok(world)
}

/// Moves all ranges at once. The planner takes its time, and each second of a large cluster is costly.
fn spread(world: &mut World) -> Checked {
    const ROUNDS_MAX: usize = 1000;
    let (nodes, mut steps) = (world.nodes(), BTreeMap::<RangeId, Pending<()>>::new());
    for _ in 0..ROUNDS_MAX {
        steps.retain(|_, step| step.is_running());
        let mut led = Vec::from_iter(world.running().flat_map(|node| node.status().replicas));
        led.retain(|replica| replica.serves && replica.descriptor.id != RangeId::SYSTEM);
        for replica in &led {
            let range = Arc::clone(&replica.descriptor);
            if let Some(leader) = replica.leader.filter(|_| !steps.contains_key(&range.id))
                && let Some(action) = next_action(&range, leader, &nodes)
            {
                let (id, step) = (range.id, placement::Step { range, action });
                // The next round repeats a failed step.
                steps.insert(
                    id,
                    world.spawn(leader, async |client| drop(client.node.execute(step).await)),
                );
            }
        }
        if steps.is_empty() && led.len() as u64 == range_count(nodes.len() as u64) {
            return Ok(());
        }
        world.run_for(20 * MS)?;
    }
    Err(Checker::Liveness.violation("the ranges do not reach their nodes"))
}

/// A range belongs on three nodes at equal distances, of which the first leads.
fn next_action(range: &Descriptor, leader: NodeNumber, nodes: &[NodeNumber]) -> Option<Action> {
    let count = nodes.len();
    let wanted = [0, 1, 2].map(|third| nodes[(range.id.0 as usize + third * count / 3) % count]);
    let add = wanted.into_iter().find(|node| range.voters().all(|voter| voter != *node));
    let strays = range.voters().filter(|voter| !wanted.contains(voter));
    if leader != wanted[0] && add != Some(wanted[0]) {
        return Some(Action::Lead(wanted[0]));
    }
    add.map(|_| Action::Move { add, remove: strays.min_by_key(|voter| *voter == leader) })
}

/// Returns the number of transactions.
fn run_load(world: &mut World, rng: &mut Rng, time: Micros) -> Checked<u64> {
    let (nodes, end, mut clients) = (world.nodes(), world.now() + time, Vec::new());
    let count = nodes.len() as u64;
    while world.now() < end {
        let keys = [(); 2].map(|()| key(rng.below(range_count(count) * ROWS_PER_RANGE)));
        let steps = keys.into_iter().flat_map(|key| {
            [Step::LockForWrite(key.clone(), LockMode::NoKeyUpdate), Step::Write(Write::Put, key)]
        });
        let script = Script::new(Isolation::ReadCommitted, steps);
        clients.push(world.spawn(rng.pick(&nodes), async |client| client.run(script).await));
        world.run_for(rng.below(2 * GAP / count))?;
    }
    for client in &clients {
        let result = world.join(client)?;
        ensure!(matches!(result, Some(Ok(_))), Liveness, "a transaction ends with {result:?}");
    }
    Ok(clients.len() as u64)
}

fn range_count(nodes: u64) -> u64 {
    (nodes * RANGES_PER_NODE).min(RANGES_MAX).max(nodes)
}

fn key(row: u64) -> Bytes {
    format!("{row:08}").into()
}

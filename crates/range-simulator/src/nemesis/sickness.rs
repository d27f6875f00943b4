//! Makes one node of a calm cluster sick, and checks that clients of the others continue.

use bytes::Bytes;
use quorate_range_cluster::{Access, Lane, Space};
use quorate_range_placement::{NodeNumber, RangeId};
use quorate_range_txn::{Isolation, LockMode};

use crate::Rng;
use crate::checks::{Checked, check_pauses};
use crate::clients::{Script, Step, Write};
use crate::world::{MS, Micros, World};

/// Longer than any run.
const UNTIL_HEALED: Micros = 1_000_000 * MS;
/// Includes the longest permitted pause, and some transactions after it.
const WATCHED: Micros = 7000 * MS;
/// A seed delays single steps by up to 200 ms, so a shorter transaction is no pause.
const SEEDED_USUAL_MAX: Micros = 1500 * MS;
const YEAR_MS: i64 = 365 * 86_400_000;

/// A fault that leaves the node's heartbeats intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ailment {
    Hung(Access),
    /// Each sync takes this time.
    SlowLog(Micros),
    Stalled(Lane),
    BlockedTasks,
    FullDisk,
    /// The wall clock is off by these milliseconds.
    WrongClock(i64),
}

impl Ailment {
    pub(crate) const ALL: [Self; 12] = [
        Self::Hung(Access::Read),
        Self::Hung(Access::Write),
        Self::SlowLog(1500 * MS),
        Self::SlowLog(400 * MS),
        Self::Stalled(Lane::Log),
        Self::Stalled(Lane::Apply),
        Self::Stalled(Lane::Flush),
        Self::Stalled(Lane::Files),
        Self::BlockedTasks,
        Self::FullDisk,
        Self::WrongClock(YEAR_MS),
        Self::WrongClock(-YEAR_MS),
    ];

    pub(crate) fn strike(self, world: &mut World, node: NodeNumber) {
        match self {
            Self::Hung(access) => world.hang_disk(node, access, UNTIL_HEALED),
            Self::SlowLog(time) => world.slow_log(node, time),
            Self::Stalled(lane) => world.stall(node, lane, UNTIL_HEALED),
            Self::BlockedTasks => world.stall_tasks(node, UNTIL_HEALED),
            Self::FullDisk => world.report_space(node, Space::Low),
            Self::WrongClock(error_ms) => world.set_wall_clock(node, error_ms),
        }
    }
}

/// The last fault of a seed. It meets the ranges, rules and leaders that the seed has left.
pub(crate) fn sicken_one_node(world: &mut World, rng: &mut Rng) -> Checked {
    world.calm_down()?;
    world.settle()?;
    let ranges = Vec::from_iter(world.replicas.ranges().cloned());
    // A destroyed node stays a voter if no other node can replace it.
    let living = world.nodes();
    let mut dispensable = living.clone();
    dispensable.retain(|&node| {
        let mut own = ranges.iter().filter(|range| range.replica_on(node).is_some());
        own.all(|range| {
            let healthy = range.voters().filter(|&voter| voter != node && living.contains(&voter));
            2 * healthy.count() > range.voters().count()
        })
    });
    // A leader has the most to give up.
    let leader = world.leader(rng.pick(&ranges).id);
    let Some(sick) = leader.filter(|node| dispensable.contains(node)).or(dispensable.pop()) else {
        return Ok(());
    };
    let client = rng.pick(&Vec::from_iter(world.nodes().into_iter().filter(|&node| node != sick)));
    let with_keys = ranges.iter().filter(|range| range.id != RangeId::SYSTEM);
    let first_keys = Vec::from_iter(with_keys.map(|range| range.span.start.clone()));
    let keys = [(); 2].map(|()| rng.pick(&first_keys));

    // A transaction of the sick node holds a lock that the client needs.
    let holder = update(&keys[0]).into_iter().chain([Step::Think(300 * MS)]);
    let holder = Script::new(Isolation::ReadCommitted, holder);
    let holder = world.spawn(sick, async |client| drop(client.run(holder).await));
    world.run_for(rng.below(300 * MS))?;

    let ailment = rng.pick(&Ailment::ALL);
    world.journal.count(format_args!("progress: {ailment:?}"), 1);
    ailment.strike(world, sick);
    let script = Script::new(Isolation::ReadCommitted, keys.iter().flat_map(update));
    check_pauses(&world.repeat(client, &script, WATCHED)?, SEEDED_USUAL_MAX)?;
    world.heal()?;
    world.join(&holder).map(drop)
}

fn update(key: &Bytes) -> [Step; 2] {
    [Step::LockForWrite(key.clone(), LockMode::NoKeyUpdate), Step::Write(Write::Put, key.clone())]
}

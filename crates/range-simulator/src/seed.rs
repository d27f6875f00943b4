//! One seeded run: clients and faults, then the recovery, then the checks of the history.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use quorate_range_placement::{NodeNumber, NodeState};

use crate::Rng;
use crate::checks::{Checked, Checker, Violation};
use crate::clients::Workload;
use crate::journal::{Counters, Detail};
use crate::nemesis::copies::Copier;
use crate::nemesis::sickness::sicken_one_node;
use crate::nemesis::{Membership, Nemesis, advance_upgrade};
use crate::world::{MS, Micros, Pace, Program, Settings, World};

/// The time with clients and faults.
const LENGTH: Micros = 7000 * MS;
/// One of this many seeds ends with the loss of most nodes.
const RECOVERY_ONE_IN: u64 = 4;
/// One of this many other seeds ends with one sick node.
const SICKNESS_ONE_IN: u64 = 2;
/// One of this many seeds begins with the old program, and upgrades it.
const UPGRADE_ONE_IN: u64 = 3;
/// One of this many seeds without an upgrade starts copies of disks.
const COPIES_ONE_IN: u64 = 5;

/// The result of a seed.
#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    /// The first broken promise.
    pub violation: Option<Violation>,
    /// What the run reached.
    pub counters: Counters,
    /// Its events, each with its time in milliseconds.
    pub trace: Vec<String>,
}

/// Runs a seed. The same seed always gives the same run.
pub fn run_seed(seed: u64, detail: Detail) -> Report {
    let mut rng = Rng::new(seed);
    let nodes = if rng.chance(80) { 6 + rng.below(15) as usize } else { few_nodes(&mut rng) };
    let settings = with_first_program(settings(nodes, &mut rng), seed);
    let world = World::new(settings, rng.split(), detail);
    report(world, |world| run(world, seed, rng))
}

fn with_first_program(mut settings: Settings, seed: u64) -> Settings {
    if seed.is_multiple_of(UPGRADE_ONE_IN) {
        settings.cluster.release = Program::Old.release();
    }
    settings
}

/// A panic counts as a violation.
pub(crate) fn report(mut world: World, run: impl FnOnce(&mut World) -> Checked) -> Report {
    let journal = Rc::clone(&world.journal);
    journal.count(format_args!("seeds: with {:2} founders", world.nodes().len()), 1);
    let result = catch_unwind(AssertUnwindSafe(|| run(&mut world))).unwrap_or_else(|panic| {
        // The node's destructors would meet poisoned locks.
        std::mem::forget(world);
        Err(Checker::Stop.violation(format_args!("panic: {}", message(&*panic))))
    });
    Report {
        violation: result.err(),
        counters: journal.counters.take(),
        trace: journal.lines.take(),
    }
}

fn run(world: &mut World, seed: u64, mut rng: Rng) -> Checked {
    let (mut workload, mut nemesis) =
        (Workload::new(rng.split()), Nemesis::new(rng.split(), world, Membership::Changing));
    let (mut copier, mut copy_due) = (Copier::default(), Micros::MAX);
    if seed.is_multiple_of(COPIES_ONE_IN)
        && !seed.is_multiple_of(UPGRADE_ONE_IN)
        && world.nodes().len() > 1
    {
        nemesis.spare_disks();
        copy_due = rng.below(500 * MS);
    }
    world.settings.salvages = nemesis.salvages;
    let (mut client_due, mut fault_due) = (0, rng.below(1000 * MS));
    let mut change_due = 100 * MS;
    let mut upgrade_due =
        if seed.is_multiple_of(UPGRADE_ONE_IN) { rng.below(LENGTH / 2) } else { Micros::MAX };
    while world.now() < LENGTH {
        world.run_for(
            client_due.min(fault_due).min(change_due).min(upgrade_due).min(copy_due) - world.now(),
        )?;
        if copy_due == world.now() {
            copy_due += copier.act(world, &mut rng);
        } else if upgrade_due == world.now() {
            upgrade_due += advance_upgrade(world, &mut rng);
            if world.is_rising() && rng.chance(300) {
                world.journal.count("levels: faults aimed at the rise", 1);
                fault_due = world.now();
            }
        } else if change_due == world.now() {
            change_due += nemesis.rearrange(world, workload.key());
            // A move or a merge takes only some milliseconds, so faults and clients must aim at it.
            if fault_due < change_due && rng.chance(700) {
                fault_due = world.now() + rng.spread(64) * MS;
            }
            if rng.chance(400) {
                client_due = world.now();
            }
        } else if client_due <= fault_due {
            client_due += workload.start_client(world);
            // A fault in an idle cluster tests little, so a fault that is due soon joins this burst.
            if fault_due < client_due && rng.chance(700) {
                fault_due = world.now() + rng.below(4 * MS);
            }
        } else {
            fault_due += nemesis.strike(world, |_| workload.key());
        }
    }
    drop(copier);
    let has_disaster = seed.is_multiple_of(RECOVERY_ONE_IN) && !nemesis.needs_all_disks();
    let lost = if has_disaster { doomed_nodes(world, &mut rng) } else { None };
    end(world, &workload, lost, rng)
}

fn end(
    world: &mut World,
    workload: &Workload,
    mut lost: Option<Vec<NodeNumber>>,
    mut rng: Rng,
) -> Checked {
    if lost.is_none() {
        world.heal()?;
        lost = world.is_blocked_by_torn_write()?.then(Vec::new);
    }
    if let Some(lost) = &lost {
        world.journal.count("recoveries", 1);
        world.lose(lost)?;
        world.heal()?;
        world.force_recovery()?;
        // Without losses, a recovery excludes no node. The checks no longer follow those nodes.
        if world.roster().recovered > 0 {
            rng.subset(lost, 300).into_iter().try_for_each(|node| world.revive(node))?;
        }
        world.heal()?;
    }
    workload.join(world)?;
    if lost.is_some() {
        world.calm_down()?;
        world.restart_history()?;
    } else if rng.below(SICKNESS_ONE_IN) == 0 {
        sicken_one_node(world, &mut rng)?;
    }
    world.finish()?;
    world.await_rest()
}

/// Most of the nodes. An active node survives.
fn doomed_nodes(world: &mut World, rng: &mut Rng) -> Option<Vec<NodeNumber>> {
    let survivor = world.any_node();
    world.roster().node(survivor).filter(|node| node.state == NodeState::Active)?;
    let mut lost = rng.subset(&world.nodes(), 750);
    lost.retain(|&node| node != survivor);
    (!lost.is_empty()).then_some(lost)
}

/// Small clusters run faster, and a fault hits a given range more often.
pub(crate) fn few_nodes(rng: &mut Rng) -> usize {
    rng.pick(&[1, 3, 3, 3, 4, 4, 4, 4, 5, 5])
}

pub(crate) fn settings(nodes: usize, rng: &mut Rng) -> Settings {
    let mut settings = Settings::new(nodes);
    settings.zones = rng.pick(&[&[""][..], &["a", "b", "c"], &["a", "a", "b"]]);
    let late_permille = rng.pick(&[0, 3, 20]);
    let mut vary = |pace: &mut Pace| {
        pace.usual *= rng.pick(&[1, 1, 2, 8]);
        pace.late_permille = rng.pick(&[0, late_permille]);
    };
    vary(&mut settings.latency);
    for paces in &mut settings.paces {
        [&mut paces.core, &mut paces.tasks].into_iter().chain(&mut paces.lanes).for_each(&mut vary);
    }
    let Settings { host, cluster, .. } = &mut settings;
    // A small log causes snapshots. A large one lets much stay unflushed, and lets damage last.
    host.log.segment_bytes *= rng.pick(&[1, 2, 4, 16]);
    host.log_bytes_min = 2 * host.log.segment_bytes;
    host.log_bytes_max = host.log_bytes_min * rng.pick(&[2, 4]);
    // A deposed leader lingers for about this long.
    host.election_timeout_ms = rng.pick(&[400, 1000, 1000, 2500]);
    host.woken_max = rng.pick(&[3, host.woken_max]);
    host.flush_bytes = rng.pick(&[2 << 10, 8 << 10, 32 << 10]);
    host.flush_interval_ms = rng.pick(&[100, 500, 2000]);
    host.backlog_bytes_max = rng.pick(&[1 << 10, 64 << 10, 64 << 10]);
    host.journal_bytes = rng.pick(&[300, 2 << 10, 1 << 20]);
    cluster.range_bytes_max = rng.pick(&[1 << 10, 4 << 10, 1 << 20, 1 << 20]);
    cluster.plan_interval_ms = rng.pick(&[100, 400, 1500]);
    cluster.load_window_ms = rng.pick(&[200, 1000]);
    cluster.history_ms = rng.pick(&[50, 1000, 600_000]);
    cluster.collection_interval_ms = rng.pick(&[400, 2000]);
    // Each collection wakes all groups.
    host.rest_after_ms = cluster.collection_interval_ms / rng.pick(&[4, 4, 20]);
    cluster.transactions.push_after_ms = rng.pick(&[1, 50]);
    settings
}

fn message(panic: &dyn Any) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref().copied()).unwrap_or("no message")
}

//! Chooses the faults of a seed. Each seed has its own subset, because one fault often hides another.

mod changes;
pub(crate) mod copies;
pub(crate) mod sickness;
mod upgrade;

use bytes::Bytes;
use quorate_range_cluster::{Access, Lane, Space};
use quorate_range_placement::{NodeNumber, RangeId, Settings};

use self::changes::{Change, Changes, SAFE_VOTERS};
pub(crate) use self::upgrade::advance_upgrade;
use crate::Rng;
use crate::world::{Crash, MS, Micros, Weather, World};

/// Long enough for a failover, and some transactions after it.
const DEPOSITION: Micros = 1500 * MS;

/// About the time that the watchdog needs.
const SICKNESS_MIN: Micros = 3000 * MS;

/// Whether nodes come and go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Membership {
    Fixed,
    Changing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Weather,
    Partition,
    /// Cuts off a leader until another has had time to serve.
    Deposition,
    OneWayCut,
    CutLink,
    SlowLink,
    Pause,
    Stall,
    /// Lasts until the watchdog has had time to act.
    Sickness,
    Kill,
    PowerFailure,
    PowerFailureInWrite,
    /// A node returns, and fails again while it starts or catches up.
    PowerFailureInRecovery,
    Blackout,
    LowSpace,
    NoSpace,
    DiskError,
    LogRot,
    EngineRot,
    ClockJump,
    Transfer,
    HandOver,
    Split,
}

impl Fault {
    const ALL: [Self; 23] = [
        Self::Weather,
        Self::Partition,
        Self::Deposition,
        Self::OneWayCut,
        Self::CutLink,
        Self::SlowLink,
        Self::Pause,
        Self::Stall,
        Self::Sickness,
        Self::Kill,
        Self::PowerFailure,
        Self::PowerFailureInWrite,
        Self::PowerFailureInRecovery,
        Self::Blackout,
        Self::LowSpace,
        Self::NoSpace,
        Self::DiskError,
        Self::LogRot,
        Self::EngineRot,
        Self::ClockJump,
        Self::Transfer,
        Self::HandOver,
        Self::Split,
    ];
}

pub(crate) struct Nemesis {
    rng: Rng,
    faults: Vec<Fault>,
    changes: Changes,
    /// Whether the rotting node drops damaged blocks.
    pub(crate) salvages: bool,
    gap_ms_max: u64,
    change_gap_ms_max: u64,
    /// The only node whose disk rots.
    rotting: NodeNumber,
    /// The node of the last fault. Many bugs need two faults on one node.
    victim: NodeNumber,
    /// Disks that are full or have a damaged table, and until when.
    ailing: Vec<(NodeNumber, Micros)>,
}

impl Nemesis {
    pub(crate) fn new(mut rng: Rng, world: &World, membership: Membership) -> Self {
        let share = rng.pick(&[100, 250, 500]);
        let mut faults = rng.subset(&Fault::ALL, share);
        faults.extend(rng.subset(&[Fault::Deposition, Fault::Stall, Fault::Transfer], 300));
        faults.push(Fault::Split);
        let nodes = world.nodes();
        // A single node has no copy to repair its log from.
        faults.retain(|fault| nodes.len() > 1 || !matches!(fault, Fault::LogRot));
        let mut kinds = rng.subset(&Change::OF_RANGES, 600);
        kinds.push(rng.pick(&Change::OF_RANGES));
        let salvages = membership == Membership::Changing
            && faults.contains(&Fault::EngineRot)
            && nodes.len() >= SAFE_VOTERS
            && rng.chance(500);
        if salvages {
            faults.extend([Fault::EngineRot; 4]);
        }
        let mut loses_data = faults.contains(&Fault::LogRot) || salvages;
        if membership == Membership::Changing {
            kinds.extend(rng.subset(&Change::OF_NODES, 500));
            // A rotten log and a lost disk together could take both copies of an entry.
            if !loses_data && nodes.len() >= SAFE_VOTERS && rng.chance(500) {
                kinds.push(rng.pick(&Change::LOSSES));
                loses_data = true;
            }
        }
        world.journal.note(format_args!("{} nodes, with {faults:?} and {kinds:?}", nodes.len()));
        let voters_min = if loses_data { SAFE_VOTERS } else { 1 };
        let changes = Changes { rng: rng.split(), kinds, voters_min };
        let change_gap_ms_max = rng.pick(&[200, 600, 600, 3000]);
        let rotting = rng.pick(&nodes[..nodes.len().min(3)]);
        let gap_ms_max = rng.pick(&[400, 1000, 2500]);
        Self {
            rng,
            faults,
            changes,
            salvages,
            gap_ms_max,
            change_gap_ms_max,
            rotting,
            victim: rotting,
            ailing: Vec::new(),
        }
    }

    /// Ends all other losses of data. Together with a rollback, they could take both copies of a write.
    pub(crate) fn spare_disks(&mut self) {
        self.faults.retain(|fault| !matches!(fault, Fault::LogRot | Fault::EngineRot));
        self.changes.kinds.retain(|kind| !Change::LOSSES.contains(kind));
        (self.changes.voters_min, self.salvages) = (SAFE_VOTERS, false);
    }

    /// Whether a node may have lost entries or rows, so that the cluster needs all its disks.
    pub(crate) fn needs_all_disks(&self) -> bool {
        self.faults.contains(&Fault::LogRot) || self.salvages
    }

    /// Starts one change of the placement, or a split at the key. Returns the time until the next.
    pub(crate) fn rearrange(&mut self, world: &mut World, key: Bytes) -> Micros {
        if world.roster().settings == Settings::default() {
            self.changes.hasten(world);
        }
        self.replace_gone_victim(world);
        if self.rng.chance(250) {
            self.cause(Fault::Split, 0, world, |_| key);
        } else {
            self.changes.begin(world, self.victim, key);
        }
        let gap_ms_max = if self.rng.chance(250) { 30 } else { self.change_gap_ms_max };
        self.rng.below(gap_ms_max * MS)
    }

    fn replace_gone_victim(&mut self, world: &mut World) {
        if !world.nodes().contains(&self.victim) {
            self.victim = world.any_node();
        }
    }

    /// Causes one fault. Returns the time until the next.
    pub(crate) fn strike(
        &mut self,
        world: &mut World,
        split_key: impl FnOnce(&World) -> Bytes,
    ) -> Micros {
        let now = world.now();
        for (node, _) in self.ailing.extract_if(.., |(_, until)| *until <= now) {
            if world.storage(node).is_known_damaged
                && world.nodes().contains(&node)
                && self.changes.may_lose_a_disk(world)
            {
                world.journal.count("nodes: wiped after damage", 1);
                world.wipe(node);
            }
            world.journal.note(format_args!("n{node} has a sound disk with room"));
            world.report_space(node, Space::Enough);
            world.storage(node).make_room();
            world.storage(node).restore_engine();
        }
        let fault = self.rng.pick(&self.faults);
        self.victim = match (fault, self.rng.below(3)) {
            (Fault::LogRot | Fault::EngineRot, _) => self.rotting,
            (Fault::Deposition, 0) => world.leader(RangeId::SYSTEM).unwrap_or(self.victim),
            (Fault::Deposition, _) | (_, 1) => {
                world.leader(self.range(world)).unwrap_or(self.victim)
            }
            (_, 0) => self.victim,
            _ => self.rng.pick(&world.nodes()),
        };
        self.replace_gone_victim(world);
        let time_max = self.rng.pick(&[20, 300, 1500, 1500, 5000]) * MS;
        let time = match fault {
            Fault::Deposition => DEPOSITION,
            _ => self.rng.below(time_max),
        };
        world.journal.note(format_args!("fault {fault:?} at n{}, {} ms", self.victim, time / MS));
        world.journal.count(format_args!("faults: {fault:?}"), 1);
        self.cause(fault, time, world, split_key);
        // Another fault would usually keep the majority from serving.
        if matches!(fault, Fault::Deposition) {
            return time;
        }
        let gap_ms_max = if self.rng.chance(300) { 20 } else { self.gap_ms_max };
        self.rng.below(gap_ms_max * MS)
    }

    fn cause(
        &mut self,
        fault: Fault,
        time: Micros,
        world: &mut World,
        split_key: impl FnOnce(&World) -> Bytes,
    ) {
        let (node, nodes, until) = (self.victim, world.nodes(), world.now() + time);
        let (range, other) = (self.range(world), self.rng.pick(&nodes));
        let rng = &mut self.rng;
        match fault {
            Fault::Weather => {
                let [lost, repeated, reordered] = [(); 3].map(|()| rng.pick(&[0, 20, 200]));
                world.network.weather = Weather { lost, repeated, reordered, until };
            }
            Fault::Partition | Fault::Deposition => {
                let companion = if nodes.len() > 3 { other } else { node };
                world.partition(&[node, companion], time);
            }
            Fault::OneWayCut => {
                let is_deaf = rng.chance(500);
                for peer in rng.subset(&nodes, 700) {
                    let (from, to) = if is_deaf { (peer, node) } else { (node, peer) };
                    world.cut(from, to, time);
                }
            }
            Fault::CutLink => {
                world.cut(node, other, time);
                world.cut(other, node, time);
            }
            Fault::SlowLink => world.network.link(other, node).busy_until = until,
            Fault::Pause => world.pause(node, time),
            Fault::Stall => world.stall(node, rng.pick(&Lane::ALL), time),
            Fault::Sickness => match rng.pick(&[None, Some(Access::Read), Some(Access::Write)]) {
                Some(access) => world.hang_disk(node, access, SICKNESS_MIN + time),
                None => world.stall_tasks(node, SICKNESS_MIN + time),
            },
            Fault::Kill => world.crash(node, Crash::Kill, time),
            Fault::PowerFailure => world.crash(node, Crash::PowerFailure, time),
            Fault::PowerFailureInWrite => {
                world.storage(node).disk.cut_power_after(rng.spread(64) - 1);
            }
            Fault::PowerFailureInRecovery => {
                world.crash(node, Crash::Kill, time);
                world.storage(node).disk.cut_power_after(rng.below(120));
            }
            Fault::Blackout if rng.chance(500) => {
                nodes.iter().for_each(|&it| world.storage(it).disk.cut_power_after(rng.below(2)));
            }
            Fault::Blackout => {
                nodes
                    .iter()
                    .for_each(|&it| world.crash(it, Crash::PowerFailure, rng.below(time.max(1))));
            }
            Fault::LowSpace => world.report_space(node, Space::Low),
            Fault::NoSpace => world.storage(node).fill(),
            Fault::DiskError => world.storage(node).fail_soon(rng),
            // Until the next start, a torn batch may have only one copy of its votes.
            Fault::LogRot if world.node(node).is_none() || node != self.rotting => {}
            Fault::LogRot => world.storage(node).rot_log(rng),
            Fault::EngineRot if self.salvages => self.rot_for_salvage(time, world),
            Fault::EngineRot => world.storage(node).rot_engine(rng),
            Fault::ClockJump => {
                world.set_wall_clock(node, rng.pick(&[-1, 1]) * 100 * rng.spread(1 << 20) as i64);
            }
            Fault::Transfer => world.transfer(range, other),
            Fault::HandOver => world.restart_gently(node),
            Fault::Split => {
                let key = split_key(world);
                world.spawn(other, async |client| client.node.split(key).await);
            }
        }
        if matches!(fault, Fault::LowSpace | Fault::NoSpace | Fault::EngineRot) {
            self.ailing.push((node, until));
        }
    }

    /// A seed is so short that its nodes would meet few damaged blocks by themselves.
    fn rot_for_salvage(&mut self, time: Micros, world: &mut World) {
        // Fenced replicas on several nodes could be all copies of a range.
        if self.victim != self.rotting {
            return;
        }
        world.storage(self.victim).restore_engine();
        world.storage(self.victim).rot_engine(&mut self.rng);
        if self.rng.chance(700) {
            world.storage(self.victim).is_salvage_due = true;
            world.crash(self.victim, Crash::Kill, time / 8);
        }
    }

    fn range(&mut self, world: &World) -> RangeId {
        self.rng.pick(&Vec::from_iter(world.replicas.ranges().map(|range| range.id)))
    }
}

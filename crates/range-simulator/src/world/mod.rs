//! A cluster on one thread. Seeds and directed tests use the same world and the same checks.

mod copies;
mod ending;
mod executor;
mod handshakes;
mod machine;
mod membership;
mod network;
pub(crate) mod newcomer;
mod operator;
mod process;
mod salvage;
mod storage;
mod upgrades;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use quorate_raft_founding::elections::Elections;
use quorate_range_cluster::founding::cluster_of;
use quorate_range_cluster::{
    Arrival, LinkEvent, News, Node, Outputs, Report, Sickness, describe_frame,
};
use quorate_range_placement::{NodeNumber, Policy, RangeId};

pub(crate) use self::copies::{Image, Twin};
pub(crate) use self::executor::{Clock, Handle};
pub use self::executor::{MS, Micros};
pub(crate) use self::machine::Crash;
use self::machine::Machine;
use self::membership::UPKEEP;
pub(crate) use self::network::Weather;
use self::network::{Network, Packet};
use self::newcomer::{Newcomer, Profile, waiting};
use self::process::{Effect, Frames, Process};
pub(crate) use self::process::{Pace, Paces};
pub(crate) use self::storage::open_engine;
pub(crate) use self::upgrades::Program;
use crate::Rng;
use crate::checks::{Checked, Checker, History, Replicas, ensure};
use crate::clients::Client;
use crate::journal::{Detail, Journal};

/// Milliseconds within which anything awaited must happen.
const PATIENCE_MS: u64 = 60_000;
/// Steps within one simulated second. More mean that a node spins.
const STEPS_MAX: u64 = 2_000_000;
/// Milliseconds that no run reaches.
const NEVER_MS: u64 = 1_000_000_000;

pub(crate) struct Settings {
    /// One for each founder. Later nodes use them again.
    pub(crate) paces: Vec<Paces>,
    /// The founders take them in turn.
    pub(crate) zones: &'static [&'static str],
    pub(crate) latency: Pace,
    pub(crate) host: quorate_range_host::Config,
    pub(crate) cluster: quorate_range_cluster::Config,
    /// Whether nodes drop damaged blocks. Nothing can undo that, so the ranges then need other copies.
    pub(crate) salvages: bool,
    /// The time for which a node does nothing else, for each message of a replica. It stands for the
    /// processor time to send that message, and to receive another. It applies from a node's next start.
    pub(crate) message_cost: Micros,
}

impl Settings {
    /// The planner stays quiet.
    pub(crate) fn new(nodes: usize) -> Self {
        let transactions = quorate_range_txn::Config::tiny();
        Self {
            paces: vec![Paces::default(); nodes],
            zones: &[""],
            latency: Pace::steady(500),
            host: quorate_range_host::Config::tiny(),
            cluster: quorate_range_cluster::Config {
                transactions,
                plan_interval_ms: NEVER_MS,
                ..Default::default()
            },
            salvages: false,
            message_cost: 0,
        }
    }

    /// With the limits of a real node.
    pub(crate) fn full_size(nodes: usize) -> Self {
        let mut settings = Self::new(nodes);
        settings.host = quorate_range_host::Config::new(256 << 20);
        settings.host.log.segment_bytes = 512 << 10;
        settings.cluster.transactions = quorate_range_txn::Config::default();
        settings
    }
}

/// The result of a client's task.
pub struct Pending<T>(Rc<RefCell<Option<T>>>);

impl<T> Pending<T> {
    /// False once the task has ended, or its node has stopped.
    pub fn is_running(&self) -> bool {
        Rc::strong_count(&self.0) > 1
    }
}

pub(crate) struct World {
    pub(crate) settings: Settings,
    pub(crate) network: Network,
    pub(crate) journal: Rc<Journal>,
    pub(crate) history: Rc<RefCell<History>>,
    pub(crate) replicas: Replicas,
    /// Starts the layer above on each new process.
    pub(crate) on_start: Box<dyn FnMut(&Node)>,
    pub(crate) clock: Clock,
    /// The latest that the operator has tried to set.
    policy: Policy,
    /// One for each number, also of the nodes that are gone.
    machines: Vec<Machine>,
    joiners: Vec<Newcomer>,
    /// The ranges whose logs have reported a repair.
    repaired: BTreeSet<RangeId>,
    /// Those of the system range.
    elections: Elections,
    upkeep_due: Micros,
    rng: Rng,
    steps_this_second: u64,
}

impl World {
    /// Founds a cluster. Its nodes start with the first steps.
    pub(crate) fn new(settings: Settings, mut rng: Rng, detail: Detail) -> Self {
        let founders = Vec::from_iter((1..=settings.paces.len()).map(|number| Profile {
            zone: settings.zones[(number - 1) % settings.zones.len()].to_owned(),
            release: settings.cluster.release.clone(),
            ..waiting(format!("node-{number}:1"), number as u64, &[])
        }));
        let clock = Clock::default();
        let journal = Rc::new(Journal::new(clock.clone(), detail));
        let mut world = Self {
            network: Network::new(settings.latency, rng.split()),
            replicas: Replicas::new(Rc::clone(&journal)),
            history: Rc::default(),
            policy: Policy::default(),
            machines: Vec::new(),
            joiners: Vec::new(),
            repaired: BTreeSet::new(),
            elections: Elections::default(),
            upkeep_due: UPKEEP,
            on_start: Box::new(|_| {}),
            steps_this_second: 0,
            settings,
            journal,
            clock,
            rng,
        };
        let roster = cluster_of(1, &founders);
        roster.nodes.iter().for_each(|node| world.found(node.number, Arc::clone(&roster)));
        world
    }

    pub(crate) fn now(&self) -> Micros {
        self.clock.now()
    }

    /// The nodes that run, or will start again.
    pub(crate) fn nodes(&self) -> Vec<NodeNumber> {
        self.machines.iter().filter(|it| !it.is_gone).map(|it| it.number).collect()
    }

    pub(crate) fn any_node(&mut self) -> NodeNumber {
        let nodes = self.nodes();
        self.rng.pick(&nodes)
    }

    fn process(&self, node: NodeNumber) -> Option<&Process> {
        self.machines.get(position(node))?.process.as_ref()
    }

    /// `None` while the node is down.
    pub(crate) fn node(&self, node: NodeNumber) -> Option<&Node> {
        self.process(node).map(|process| &process.node)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &Node> {
        self.machines.iter().filter_map(|machine| self.node(machine.number))
    }

    /// The node that serves the latest term of a range.
    pub(crate) fn leader(&self, range: RangeId) -> Option<NodeNumber> {
        let replicas = self.running().flat_map(|node| node.status().replicas);
        let serving = replicas.filter(|replica| replica.descriptor.id == range && replica.serves);
        serving.max_by_key(|replica| replica.term)?.leader
    }

    /// Does nothing while the node is down.
    fn with_process(&mut self, node: NodeNumber, change: impl FnOnce(&mut Process, Micros)) {
        if let Some(Machine { process: Some(process), .. }) = self.machines.get_mut(position(node))
        {
            change(process, self.clock.now());
            process.plan(self.clock.now());
        }
    }

    /// Runs a client as a task of a node, so that it pauses and dies with the node.
    pub(crate) fn spawn<T: 'static>(
        &mut self,
        node: NodeNumber,
        task: impl AsyncFnOnce(Client) -> T + 'static,
    ) -> Pending<T> {
        let pending = Pending(Rc::default());
        let (history, journal) = (Rc::clone(&self.history), Rc::clone(&self.journal));
        self.with_process(node, |process, _| {
            let (node, runtime) = (process.node.clone(), process.executor.handle.clone());
            let (client, result) =
                (Client { node, runtime, history, journal }, Rc::clone(&pending.0));
            process.executor.spawn(Box::pin(async move {
                result.replace(Some(task(client).await));
            }));
        });
        pending
    }

    /// Runs until the task ends. Returns `None` if its node stopped first.
    pub(crate) fn join<T>(&mut self, pending: &Pending<T>) -> Checked<Option<T>> {
        self.run_until("a client has its answer", 1, |_| !pending.is_running())?;
        Ok(pending.0.take())
    }

    /// Tests the condition every `interval_ms`.
    pub(crate) fn run_until(
        &mut self,
        goal: &str,
        interval_ms: u64,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Checked {
        let deadline = self.now() + PATIENCE_MS * MS;
        while !condition(self) {
            ensure!(self.now() < deadline, Liveness, "not within {PATIENCE_MS} ms: {goal}");
            self.run_for(interval_ms * MS)?;
        }
        Ok(())
    }

    pub(crate) fn run_for(&mut self, time: Micros) -> Checked {
        let end = self.now() + time;
        loop {
            let (mut due, mut actor) = (self.network.due.min(self.upkeep_due), None);
            for machine in &self.machines {
                if machine.due() < due {
                    (due, actor) = (machine.due(), Some(machine.number));
                }
            }
            self.advance_to(due.min(end))?;
            match actor {
                _ if due > end => return Ok(()),
                Some(node) => self.step(node)?,
                None if due == self.upkeep_due => self.keep_up()?,
                None => self.deliver(),
            }
        }
    }

    fn advance_to(&mut self, time: Micros) -> Checked {
        if time / (1000 * MS) > self.now() / (1000 * MS) {
            self.steps_this_second = 0;
        }
        self.steps_this_second += 1;
        ensure!(self.steps_this_second < STEPS_MAX, Liveness, "a node spins");
        self.clock.advance_to(time);
        Ok(())
    }

    fn deliver(&mut self) {
        let Packet { from, to, epochs, frame } = self.network.take_next();
        if !self.admits(from, to, epochs) {
            return;
        }
        if self.journal.detail == Detail::Messages {
            for item in frame.iter().flat_map(|frame| describe_frame(frame)).flatten() {
                self.journal.note(format_args!("n{from} -> n{to} {item}"));
            }
        }
        let event = frame.map_or(LinkEvent::Disconnected(from), |frame| {
            LinkEvent::Frame(from, Arrival::decode(&frame))
        });
        self.with_process(to, |process, now| process.link_event(event, now));
    }

    fn step(&mut self, node: NodeNumber) -> Checked {
        let Machine { process: Some(process), handshakes, .. } = &mut self.machines[position(node)]
        else {
            return self.start(node);
        };
        if handshakes.due().max(process.paused_until) <= self.clock.now() {
            return self.advance_handshake(node);
        }
        match process.step(self.clock.now()) {
            Ok(Effect::None) => Ok(()),
            Ok(Effect::Applied) => {
                self.replicas.check_applied(&process.node, &mut self.history.borrow_mut())
            }
            Ok(Effect::Sent(frames)) => {
                self.send(node, frames);
                Ok(())
            }
            Ok(Effect::Stepped(outputs, frames)) => self.carry_out(node, outputs, frames),
            Err(error) => self.fail(node, &error),
        }
    }

    fn send(&mut self, from: NodeNumber, frames: Frames) {
        for (to, frame) in frames {
            let epochs = self.epochs(from, to);
            self.network
                .send(Packet { from, to, epochs, frame: Some(frame.into()) }, self.clock.now());
        }
    }

    fn carry_out(&mut self, from: NodeNumber, outputs: Outputs, frames: Frames) -> Checked {
        outputs.system.into_iter().try_for_each(|news| self.check_for_fork(from, news))?;
        self.send(from, frames);
        for report in outputs.reports {
            self.journal.note(format_args!("n{from} logs: {report}"));
            let name = match report {
                Report::BadFrame(..) => return Err(Checker::Stop.violation(report)),
                Report::Host(News::Forked { .. }) if !self.replicas.ignored.contains(&from) => {
                    return Err(Checker::Leaders.violation(report));
                }
                Report::Host(News::Replaced { .. }) => "log: replaced ends saved",
                Report::Host(News::LogDamaged(_)) => "log: starts with lost entries",
                Report::Host(News::CopyRestored(_)) => "log: headers restored",
                Report::Host(News::Repair { range, .. }) => {
                    self.repaired.insert(range);
                    "log: reports of repairs"
                }
                Report::Host(News::Dropped { .. }) => "log: torn ends dropped",
                Report::Host(News::Healed { .. }) => "salvages: replicas replaced",
                Report::Trusted => {
                    self.machines[position(from)].mark.is_doubtful = false;
                    "copies: trusted"
                }
                Report::LevelRose(_) => "levels: nodes that saw the rise",
                Report::Health(Some(Sickness::Stalled(_))) => "watchdog: stalls",
                Report::Health(Some(Sickness::Withdrawn(_))) => "watchdog: withdrawals",
                Report::Relayed(_) => "network: detours",
                _ => continue,
            };
            self.journal.count(name, 1);
        }
        Ok(())
    }
}

fn position(node: NodeNumber) -> usize {
    node.0 as usize - 1
}

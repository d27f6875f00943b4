//! Starts, disturbs and stops nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use quorate_raft_founding::mark::Mark;
use quorate_range_cluster::{
    Access, Config, HostError, Input, Lane, LinkEvent, Node, Origin, Setup, Space, Trust, boot_in,
};
use quorate_range_placement::{self as placement, NodeNumber, RangeId, Release, Roster};

use super::executor::{Executor, MS, Micros, NEVER};
use super::handshakes::Handshakes;
use super::network::Packet;
use super::process::{Paces, Process};
use super::storage::{DIRECTORY, Storage};
use super::{World, position};
use crate::checks::{Checked, Checker, Removals};

/// Milliseconds after which a node that stopped by itself starts again, at most.
const RESTART_MS_MAX: u64 = 400;
/// The counter of the comparisons in which the nodes themselves found different replicas.
pub(super) const MISMATCHES: &str = "ranges: failed comparisons";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The system keeps unsynced data, and closes the connections.
    Kill,
    /// Any unsynced data may be lost, and the peers notice only silence.
    PowerFailure,
}

/// What outlives a process.
pub(super) struct Machine {
    pub(super) number: NodeNumber,
    pub(super) process: Option<Process>,
    /// As stored on its disk.
    pub(super) roster: Arc<Roster>,
    /// Its program, and the level that its disk requires.
    pub(super) release: Release,
    /// It has not joined yet, or was destroyed or removed.
    pub(super) is_gone: bool,
    /// As stored on its disk. It knows peers by their numbers.
    pub(super) mark: Mark,
    /// Whether an operator has vouched for its disk before a start.
    pub(super) is_vouched_for: bool,
    /// Those of its latest process.
    pub(super) handshakes: Handshakes,
    pub(super) removals: Removals,
    pub(super) storage: Storage,
    space: Space,
    wall_clock_error_ms: Arc<AtomicI64>,
    starts_at: Micros,
}

impl Machine {
    pub(super) fn new(number: NodeNumber, roster: Arc<Roster>, seed: u64) -> Self {
        Self {
            number,
            process: None,
            roster,
            release: Release::default(),
            is_gone: true,
            mark: Mark::default(),
            is_vouched_for: false,
            handshakes: Handshakes::default(),
            removals: Removals::default(),
            storage: Storage::new(seed),
            space: Space::Enough,
            wall_clock_error_ms: Arc::default(),
            starts_at: 0,
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.storage.disk.operations() == 0
    }

    pub(super) fn due(&self) -> Micros {
        match &self.process {
            Some(process) => process.due.min(self.handshakes.due().max(process.paused_until)),
            None if self.is_gone => NEVER,
            None => self.starts_at,
        }
    }
}

impl World {
    pub(crate) fn storage(&mut self, node: NodeNumber) -> &mut Storage {
        &mut self.machines[position(node)].storage
    }

    pub(super) fn setup(&mut self, node: NodeNumber) -> Setup {
        let Machine { mark: Mark { epoch, is_doubtful, .. }, is_vouched_for, .. } =
            self.machines[position(node)];
        let trust = match is_doubtful {
            false => Trust::Full,
            true if is_vouched_for => Trust::VouchedFor,
            true => Trust::Doubtful,
        };
        Setup {
            origin: Origin { trust, log_cluster: None },
            disk: Arc::new(self.storage(node).disk.clone()),
            directory: DIRECTORY.into(),
            roster: Roster::clone(&self.machines[position(node)].roster),
            process: placement::Process { node, boot: boot_in(epoch, self.rng.number()) },
            config: self.settings.host.clone(),
        }
    }

    /// Starts a node, unless it runs.
    pub(crate) fn start(&mut self, node: NodeNumber) -> Checked {
        if self.node(node).is_some() {
            return Ok(());
        }
        self.journal.note(format_args!("n{node} starts"));
        if std::mem::take(&mut self.storage(node).is_salvage_due) {
            self.salvage_rotten_block(node)?;
        }
        self.check_way_back(node)?;
        let setup = self.setup(node);
        let paces = self.paces_of(node);
        let machine = &mut self.machines[position(node)];
        let executor = Executor::new(self.clock.clone(), Arc::clone(&machine.wall_clock_error_ms));
        let config = Config { release: machine.release.clone(), ..self.settings.cluster.clone() };
        match Process::start(&setup, config, executor, paces) {
            Ok(process) => {
                machine.handshakes = Handshakes::new(&machine.mark);
                let process = machine.process.insert(process);
                process.message_cost = self.settings.message_cost;
                (self.on_start)(&process.node);
                process.input(Input::Space(machine.space), self.clock.now());
                for &(peer, epoch) in &machine.mark.peers {
                    process.link_event(
                        LinkEvent::Admitted(NodeNumber(peer as u32), epoch),
                        self.clock.now(),
                    );
                }
                self.replicas.check_applied(&process.node, &mut self.history.borrow_mut())
            }
            Err(error) => self.fail(node, &error),
        }
    }

    /// Handles a node that stops by itself. Only a fault of its disk permits that.
    pub(super) fn fail(&mut self, node: NodeNumber, error: &HostError) -> Checked {
        let event = format!("n{node} stops: {error}");
        self.journal.note(format_args!("{event}"));
        let excuse = self.storage(node).excuse(error).ok_or(Checker::Stop.violation(event))?;
        self.journal.count(format_args!("stops: {excuse}"), 1);
        self.storage(node).is_known_damaged |= error.is_damage();
        if error.is_damage() && self.settings.salvages {
            self.salvage(node, error)?;
        }
        let down = (1 + self.rng.below(RESTART_MS_MAX)) * MS;
        self.crash(node, Crash::Kill, down);
        Ok(())
    }

    /// Stops a node, which starts again after `down`.
    pub(crate) fn crash(&mut self, node: NodeNumber, crash: Crash, down: Micros) {
        self.journal.note(format_args!("n{node} is down for {} ms: {crash:?}", down / MS));
        if crash == Crash::PowerFailure || !self.storage(node).has_power() {
            self.storage(node).disk.crash();
        } else {
            for to in self.nodes().into_iter().filter(|&to| to != node) {
                self.disconnect(node, to);
            }
        }
        // The disk goes first, so that no destructor can tidy it.
        let machine = &mut self.machines[position(node)];
        machine.storage.end_process();
        machine.removals.end_process();
        machine.starts_at = self.clock.now() + down;
        if let Some(process) = machine.process.take() {
            self.count_work(&process.node);
        }
    }

    /// Shows `to` the end of its connection.
    pub(crate) fn disconnect(&mut self, from: NodeNumber, to: NodeNumber) {
        let epochs = self.epochs(from, to);
        self.network.send(Packet { from, to, epochs, frame: None }, self.clock.now());
    }

    #[cfg(test)]
    pub(crate) fn set_processors(
        &mut self,
        node: NodeNumber,
        processors: quorate_range_placement::Processors,
    ) {
        self.with_process(node, |process, _| process.executor.set_processors(processors));
    }

    /// Lets a node hand over its ranges, and then restarts it.
    pub(crate) fn restart_gently(&mut self, node: NodeNumber) {
        let hand_over = self.spawn(node, async |client| client.node.hand_over().await);
        self.with_process(node, |process, _| process.hand_over = Some(hand_over));
    }

    pub(crate) fn count_work(&self, node: &Node) {
        let (status, transactions) = (node.status(), node.transactions().stats());
        let counts = [
            ("nodes: runs", 1),
            ("nodes: frames", status.traffic.frames),
            ("nodes: flushes", status.host.flushes),
            ("ranges: snapshots installed", status.host.snapshots),
            ("ranges: replicas removed", status.host.removals),
            ("ranges: moves", status.placement.moves),
            ("ranges: failed steps", status.placement.failures),
            ("ranges: comparisons", status.placement.checks),
            (MISMATCHES, status.placement.mismatches),
            ("ranges: rows collected", transactions.collected_rows),
            ("commits: in one round", transactions.commits_one_round),
            ("commits: in two rounds", transactions.commits_two_rounds),
            ("transactions: spills", transactions.spills),
            ("transactions: lock waits", transactions.lock_waits),
            ("transactions: deadlocks", transactions.deadlocks),
            ("transactions: pushes", transactions.pushes),
            ("transactions: stale reads from replicas", transactions.replica_reads),
            ("transactions: barriers spared by a receipt", transactions.spared_barriers),
            ("transactions: reads from the own replica", transactions.local_reads),
            ("transactions: pages requested ahead", transactions.fanned_reads),
            ("transactions: empty spans passed", transactions.passed_empty_spans),
            ("transactions: moves of deleted keys", transactions.deletion_moves),
            ("transactions: calls with a poll of terms", transactions.polled_calls),
            ("transactions: recoveries", transactions.recoveries),
        ];
        counts.into_iter().for_each(|(name, count)| self.journal.count(name, count));
    }

    pub(crate) fn pause(&mut self, node: NodeNumber, time: Micros) {
        self.with_process(node, |process, now| process.paused_until = now + time);
    }

    /// Holds up one worker. A later call replaces the time.
    pub(crate) fn stall(&mut self, node: NodeNumber, lane: Lane, time: Micros) {
        self.journal.note(format_args!("n{node} stalls its lane {lane:?} for {} ms", time / MS));
        self.with_process(node, |process, now| process.stall(lane, now + time));
    }

    /// Holds up the thread that runs Raft.
    pub(crate) fn stall_core(&mut self, node: NodeNumber, time: Micros) {
        self.with_process(node, |process, now| process.core_stalled_until = now + time);
    }

    /// Holds up all tasks, as threads do that never yield.
    pub(crate) fn stall_tasks(&mut self, node: NodeNumber, time: Micros) {
        self.journal.note(format_args!("n{node} stalls its tasks for {} ms", time / MS));
        self.with_process(node, |process, now| process.tasks_stalled_until = now + time);
    }

    pub(crate) fn hang_disk(&mut self, node: NodeNumber, access: Access, time: Micros) {
        self.journal.note(format_args!("n{node} completes no {access:?} for {} ms", time / MS));
        self.with_process(node, |process, now| process.hang(access, now + time));
    }

    /// Lets each write to the log take this long, until the faults end or the node restarts.
    pub(crate) fn slow_log(&mut self, node: NodeNumber, time: Micros) {
        self.journal.note(format_args!("n{node} takes {} ms for each sync", time / MS));
        let pace = super::Pace { least: time / 2, ..super::Pace::steady(1) };
        self.with_process(node, |process, _| process.slow_down(Lane::Log, pace));
    }

    fn paces_of(&self, node: NodeNumber) -> Paces {
        self.settings.paces[position(node) % self.settings.paces.len()]
    }

    /// Loses all frames in one direction. A later call replaces the time.
    pub(crate) fn cut(&mut self, from: NodeNumber, to: NodeNumber, time: Micros) {
        self.journal.note(format_args!("n{from} cannot send to n{to} for {} ms", time / MS));
        self.network.link(from, to).cut_until = self.now() + time;
    }

    /// Separates these nodes from the others.
    pub(crate) fn partition(&mut self, side: &[NodeNumber], time: Micros) {
        for other in self.nodes().into_iter().filter(|node| !side.contains(node)) {
            for &node in side {
                self.cut(node, other, time);
                self.cut(other, node, time);
            }
        }
    }

    pub(crate) fn report_space(&mut self, node: NodeNumber, space: Space) {
        self.machines[position(node)].space = space;
        self.with_process(node, |process, now| process.input(Input::Space(space), now));
    }

    pub(crate) fn set_wall_clock(&mut self, node: NodeNumber, error_ms: i64) {
        self.journal.note(format_args!("n{node} has a wall clock that is off by {error_ms} ms"));
        self.machines[position(node)].wall_clock_error_ms.store(error_ms, Ordering::Relaxed);
    }

    /// Asks the leader of a range to hand it over.
    pub(crate) fn transfer(&mut self, range: RangeId, to: NodeNumber) {
        if let Some(leader) = self.leader(range).filter(|&leader| leader != to) {
            self.journal.note(format_args!("n{leader} transfers r{range} to n{to}"));
            self.with_process(leader, |process, _| process.node.transfer(range, to));
        }
    }

    /// Repeats the transfer until the node leads the range.
    pub(crate) fn lead(&mut self, range: RangeId, node: NodeNumber) -> Checked {
        for _ in 0..500 {
            self.transfer(range, node);
            self.run_for(20 * MS)?;
            if self.leader(range) == Some(node) {
                return Ok(());
            }
        }
        Err(Checker::Liveness.violation(format_args!("n{node} does not get r{range}")))
    }

    /// Ends all faults, except damaged logs and wrong clocks.
    pub(crate) fn heal(&mut self) -> Checked {
        self.journal.note(format_args!("all faults end"));
        self.network.heal();
        for node in self.nodes() {
            if !self.storage(node).has_power() {
                self.crash(node, Crash::PowerFailure, 0);
            }
            self.storage(node).heal();
            self.report_space(node, Space::Enough);
            let log_pace = self.paces_of(node).lanes[Lane::Log as usize];
            self.with_process(node, |process, _| {
                process.paused_until = 0;
                process.slow_down(Lane::Log, log_pace);
                [Access::Read, Access::Write]
                    .into_iter()
                    .for_each(|access| process.hang(access, 0));
            });
            self.start(node)?;
        }
        Ok(())
    }
}

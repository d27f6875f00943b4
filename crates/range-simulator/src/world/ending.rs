//! The end of every run: without faults, the cluster must recover completely.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_range_cluster::Node;
use quorate_range_placement::planner::{self, Health};
use quorate_range_placement::{NodeNumber, RangeId, Settings, Span};
use quorate_range_txn::{Isolation, ScanOptions};

use super::machine::MISMATCHES;
use super::{MS, Micros, NEVER_MS, PATIENCE_MS, World, open_engine, position};
use crate::checks::{Checked, Checker, check_no_orphans, ensure, has_intents};
use crate::clients::{Script, Step};

impl World {
    /// Heals the cluster, and runs all remaining checks.
    pub(crate) fn finish(&mut self) -> Checked {
        let recovery = self.recover();
        self.running().for_each(|node| self.count_work(node));
        self.journal.count("simulated ms", self.now() / MS);
        recovery?;
        self.history.borrow().check(&self.journal)
    }

    fn recover(&mut self) -> Checked {
        self.heal()?;
        self.calm_down()?;
        // No client helps here, so the nodes must find abandoned intents by themselves.
        self.settle()?;
        let scan = Step::Scan(Span::all(), ScanOptions::default());
        for node in self.nodes() {
            self.insist(node, &Script::new(Isolation::ReadCommitted, [scan.clone()]))?;
        }
        let ranges = self.replicas.ranges().filter(|range| range.id != RangeId::SYSTEM);
        for key in Vec::from_iter(ranges.map(|range| range.span.start.clone())) {
            let node = self.any_node();
            self.insist(node, &Script::put([key]))?;
        }
        self.insist(self.nodes()[0], &Script::new(Isolation::Serializable, [scan]))?;
        self.check_replicas()
    }

    /// Ends the frequent comparisons and splits of a seed, which would keep its groups awake.
    pub(crate) fn calm_down(&mut self) -> Checked {
        if self.policy.version == 0 {
            return Ok(());
        }
        let Settings { dead_after_ms, merge_after_ms, .. } = self.policy.settings;
        self.set_policy(|it| {
            it.settings = Settings { dead_after_ms, merge_after_ms, ..Settings::default() }
        })
    }

    pub(crate) fn check_replicas(&mut self) -> Checked {
        self.settle()?;
        self.eventually(|world| {
            world.running().try_for_each(|node| world.check_rows_have_owners(node))
        })?;
        let running: u64 = self.running().map(|node| node.status().placement.mismatches).sum();
        let mismatches = running + self.journal.counters.borrow().get(MISMATCHES);
        ensure!(
            mismatches == 0,
            Replicas,
            "the nodes have found {mismatches} ranges whose replicas differ"
        );
        let mut processes = self.machines.iter().flat_map(|machine| &machine.process);
        processes.try_for_each(|process| self.replicas.check_all_rows(&process.node))
    }

    /// Repeats a transaction until it succeeds, or its node has left the cluster.
    pub(crate) fn insist(&mut self, node: NodeNumber, script: &Script) -> Checked {
        let deadline = self.now() + PATIENCE_MS * MS;
        loop {
            let attempt = script.clone();
            let pending = self.spawn(node, async move |client| client.run(attempt).await);
            let result = self.join(&pending)?;
            if matches!(result, Some(Ok(_))) || !self.nodes().contains(&node) {
                return Ok(());
            }
            ensure!(self.now() < deadline, Liveness, "n{node} fails {script:?} with {result:?}");
            self.run_for(100 * MS)?;
        }
    }

    /// Commits a transaction again and again for this long. Returns when each began and succeeded.
    pub(crate) fn repeat(
        &mut self,
        node: NodeNumber,
        script: &Script,
        time: Micros,
    ) -> Checked<Vec<Range<Micros>>> {
        let (end, mut transactions) = (self.now() + time, Vec::new());
        while self.now() < end {
            let began = self.now();
            self.insist(node, script)?;
            transactions.push(began..self.now());
            self.run_for(200 * MS)?;
        }
        Ok(transactions)
    }

    /// Runs until nothing moves, all replicas have caught up, and no transaction has left anything.
    pub(crate) fn settle(&mut self) -> Checked {
        self.eventually(|world| {
            world.check_nodes_are_done()?;
            if world.settings.cluster.plan_interval_ms < NEVER_MS {
                world.check_placement()?;
            }
            Ok(())
        })
    }

    /// Runs until each node has had a moment at which all its ranges with keys rested.
    pub(crate) fn await_rest(&mut self) -> Checked {
        let mut awake = BTreeSet::from_iter(self.nodes());
        self.eventually(|world| {
            awake.retain(|&node| {
                world.node(node).map(Node::status).is_some_and(|status| {
                    let ranges =
                        status.replicas.iter().filter(|it| it.descriptor.id != RangeId::SYSTEM);
                    ranges.count() > status.host.resting
                })
            });
            ensure!(awake.is_empty(), Liveness, "groups stay awake on {awake:?}");
            Ok(())
        })
    }

    /// Repeats a check until it passes, as long as only liveness is at stake.
    fn eventually(&mut self, mut check: impl FnMut(&mut Self) -> Checked) -> Checked {
        let deadline = self.now() + PATIENCE_MS * MS;
        loop {
            match check(self) {
                Err(unrest) if unrest.checker == Checker::Liveness && self.now() < deadline => {}
                result => return result,
            }
            // An interval that no timer of the nodes shares.
            self.run_for(53 * MS)?;
        }
    }

    fn check_placement(&mut self) -> Checked {
        let survey = self.command("a survey", async |node| Ok::<_, !>(node.survey().await))?;
        let (plan, nodes) = (planner::plan(&survey), self.nodes());
        let is_whole =
            survey.gaps.is_empty() && nodes.iter().all(|&it| survey.report(it).is_some());
        ensure!(is_whole, Liveness, "the survey is incomplete: {survey:?}");
        ensure!(survey.steps.is_empty(), Liveness, "steps go on: {:?}", survey.steps);
        ensure!(
            plan.steps.is_empty() && plan.emptied.is_empty(),
            Liveness,
            "a plan remains: {plan:?}"
        );
        for range in &survey.ranges {
            let health = planner::health(&survey, range);
            let is_excused = health != Health::Unavailable
                && plan.obstacles.iter().any(|it| it.range == range.descriptor.id);
            ensure!(health == Health::Healthy || is_excused, Liveness, "{health}: {range:?}");
        }
        self.check_nodes_are_done()
    }

    fn check_rows_have_owners(&self, node: &Node) -> Checked {
        let any = node.states().all().pop().and_then(|it| node.states().view(it.descriptor.id));
        if let Some((_, rows)) = any {
            return check_no_orphans(node, &rows);
        }
        // A node without replicas offers no view of its rows.
        let disk = self.machines[position(node.process().node)].storage.disk.fork();
        let engine = open_engine(disk).map_err(|error| Checker::Stop.violation(error))?;
        check_no_orphans(node, &engine.reader.view())
    }

    fn check_nodes_are_done(&self) -> Checked {
        ensure!(self.joiners.is_empty(), Liveness, "a node cannot join");
        self.nodes().into_iter().try_for_each(|node| self.check_is_done(node))
    }

    fn check_is_done(&self, number: NodeNumber) -> Checked {
        let down = || Checker::Liveness.violation(format_args!("n{number} stays down"));
        let node = self.node(number).ok_or_else(down)?;
        let roster = node.roster();
        let is_current = roster.version == self.roster().version && !roster.excludes(number);
        ensure!(is_current, Liveness, "n{number} runs with {roster:?}");
        ensure!(node.sickness().is_none(), Liveness, "n{number} stays {:?}", node.sickness());
        ensure!(node.doubt().is_none(), Liveness, "n{number} keeps its {:?}", node.doubt());
        let stats = node.transactions().stats();
        ensure!(stats.running + stats.locked_keys == 0, Liveness, "n{number} keeps {stats:?}");
        for replica in node.status().replicas {
            ensure!(replica.leader.is_some(), Liveness, "n{number} has no leader for {replica:?}");
            ensure!(
                replica.merge.is_none() && !replica.is_suspended,
                Liveness,
                "n{number} keeps {replica:?}"
            );
        }
        self.check_has_risen(node)?;
        self.replicas.check_caught_up(node)?;
        ensure!(!has_intents(node), Liveness, "n{number} keeps an intent");
        Ok(())
    }
}

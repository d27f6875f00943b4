//! The end of every run: without faults, the cluster must recover completely.

use quorate_range_placement::{NodeNumber, RangeId, Span};
use quorate_range_txn::{Isolation, ScanOptions};

use super::{MS, PATIENCE_MS, World};
use crate::checks::{Checked, Checker, ensure, has_intents};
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
        // No client helps here, so the nodes must find abandoned intents by themselves.
        self.settle()?;
        let scan = Step::Scan(Span::all(), ScanOptions::default());
        for node in self.nodes() {
            self.insist(node, &Script::new(Isolation::ReadCommitted, [scan.clone()]))?;
        }
        let ranges = self.replicas.ranges().filter(|range| range.id != RangeId::SYSTEM);
        for key in Vec::from_iter(ranges.map(|range| range.span.start.clone())) {
            let node = self.rng.pick(&self.nodes());
            self.insist(node, &Script::put([key]))?;
        }
        self.insist(NodeNumber(1), &Script::new(Isolation::Serializable, [scan]))?;
        self.check_replicas()
    }

    pub(crate) fn check_replicas(&mut self) -> Checked {
        self.settle()?;
        let mut processes = self.machines.iter().flat_map(|machine| &machine.process);
        processes.try_for_each(|process| self.replicas.check_all_rows(&process.node))
    }

    /// Repeats a transaction until it succeeds.
    pub(crate) fn insist(&mut self, node: NodeNumber, script: &Script) -> Checked {
        let deadline = self.now() + PATIENCE_MS * MS;
        loop {
            let attempt = script.clone();
            let pending = self.spawn(node, async move |client| client.run(attempt).await);
            let result = self.join(&pending)?;
            if matches!(result, Some(Ok(_))) {
                return Ok(());
            }
            ensure!(self.now() < deadline, Liveness, "n{node} fails {script:?} with {result:?}");
            self.run_for(100 * MS)?;
        }
    }

    /// Runs until all replicas have caught up, and no transaction has left anything.
    pub(crate) fn settle(&mut self) -> Checked {
        let deadline = self.now() + PATIENCE_MS * MS;
        while let Err(unrest) = self.nodes().into_iter().try_for_each(|node| self.check_rest(node))
        {
            if self.now() >= deadline {
                return Err(unrest);
            }
            // An interval that no timer of the nodes shares.
            self.run_for(53 * MS)?;
        }
        Ok(())
    }

    fn check_rest(&self, number: NodeNumber) -> Checked {
        let down = || Checker::Liveness.violation(format_args!("n{number} stays down"));
        let node = self.node(number).ok_or_else(down)?;
        let stats = node.transactions().stats();
        ensure!(stats.running + stats.locked_keys == 0, Liveness, "n{number} keeps {stats:?}");
        for replica in node.status().replicas {
            ensure!(replica.leader.is_some(), Liveness, "n{number} has no leader for {replica:?}");
        }
        self.replicas.check_caught_up(node)?;
        ensure!(!has_intents(node), Liveness, "n{number} keeps an intent");
        Ok(())
    }
}

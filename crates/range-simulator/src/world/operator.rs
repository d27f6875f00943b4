//! What an operator does to a cluster.

use std::fmt::Debug;
use std::rc::Rc;

use bytes::Bytes;
use quorate_range_cluster::Node;
use quorate_range_placement::recovery::Loss;
use quorate_range_placement::{Descriptor, NodeNumber, Policy, Span};
use quorate_range_txn::{Isolation, ScanOptions};

use super::{MS, PATIENCE_MS, World};
use crate::checks::{Checked, Checker, Found, History, ensure};
use crate::clients::{Script, Step, Write};

impl World {
    /// Repeats a command, on one node after another, until it succeeds.
    pub(crate) fn command<T: 'static, E: Debug + 'static>(
        &mut self,
        name: &str,
        command: impl AsyncFn(Node) -> Result<T, E> + 'static,
    ) -> Checked<T> {
        let (command, deadline) = (Rc::new(command), self.now() + PATIENCE_MS * MS);
        loop {
            let (node, attempt) = (self.any_node(), Rc::clone(&command));
            let pending = self.spawn(node, async move |client| attempt(client.node).await);
            let error = match self.join(&pending)? {
                Some(Ok(result)) => return Ok(result),
                other => other.and_then(Result::err),
            };
            self.journal.note(format_args!("n{node} fails {name} with {error:?}"));
            ensure!(self.now() < deadline, Liveness, "n{node} fails {name} with {error:?}");
            self.run_for(100 * MS)?;
        }
    }

    /// The next version of the policy, which the cluster does not have yet.
    pub(crate) fn draft_policy(&mut self, change: impl FnOnce(&mut Policy)) -> Policy {
        // Above the versions that a layer above the ranges reaches.
        self.policy.version = self.policy.version.max(u64::MAX / 2) + 1;
        change(&mut self.policy);
        self.journal.note(format_args!("the operator wants {:?}", self.policy));
        self.policy.clone()
    }

    pub(crate) fn set_policy(&mut self, change: impl FnOnce(&mut Policy)) -> Checked {
        let policy = self.draft_policy(change);
        self.command("a new policy", async move |node| node.set_policy(policy.clone()).await)
    }

    /// Waits for leaders. A write that a power failure has torn can prevent one, if a destroyed node
    /// may have had the only other copy. The node then rightly asks for a recovery.
    pub(crate) fn is_blocked_by_torn_write(&mut self) -> Checked<bool> {
        let are_led = self.run_until("all ranges have leaders", 100, |world| {
            world.replicas.ranges().all(|range| world.leader(range.id).is_some())
        });
        let Err(violation) = are_led else { return Ok(false) };
        let nodes = self.nodes();
        // A node that has yet to apply a split of such a range cannot vote in its right half either.
        let replicas = self.running().flat_map(|node| node.status().replicas);
        let torn = Vec::from_iter(replicas.filter(|it| self.repaired.contains(&it.descriptor.id)));
        let is_explained = |range: &Descriptor| {
            let is_unsplit = torn.iter().any(|it| it.descriptor.span.contains(&range.span.start));
            self.leader(range.id).is_some()
                || ((self.repaired.contains(&range.id) || is_unsplit)
                    && range.nodes().any(|it| !nodes.contains(&it)))
        };
        let is_blocked =
            violation.checker == Checker::Liveness && self.replicas.ranges().all(is_explained);
        self.journal.count("recoveries: after a torn write", is_blocked.into());
        if is_blocked { Ok(true) } else { Err(violation) }
    }

    /// Destroys more nodes than the ranges can bear. The checks forget what only those nodes had.
    pub(crate) fn lose(&mut self, nodes: &[NodeNumber]) -> Checked {
        self.history.borrow().check(&self.journal)?;
        nodes.iter().for_each(|&node| self.destroy(node));
        self.joiners.clear();
        self.replicas
            .begin_recovery(self.machines.iter().filter(|it| it.is_gone).map(|it| it.number));
        let mut processes = self.machines.iter().flat_map(|machine| &machine.process);
        processes.try_for_each(|it| self.replicas.check_applied(&it.node, &mut History::default()))
    }

    /// Forces a recovery without the nodes that are gone, and waits until all others have reopened.
    pub(crate) fn force_recovery(&mut self) -> Checked<Vec<Loss>> {
        let remaining = self.nodes();
        let losses = self.command("the recovery", async move |node| {
            let mut lost = Vec::from_iter(node.roster().nodes.iter().map(|it| it.number));
            lost.retain(|node| !remaining.contains(node));
            node.recover(&lost).await
        })?;
        self.journal.note(format_args!("the recovery reports {losses:?}"));
        for loss in &losses {
            let kind = if loss.survivor.is_some() { "with" } else { "without" };
            self.journal.count(format_args!("recoveries: ranges {kind} a survivor"), 1);
        }
        self.run_until("all nodes have reopened", 20, |world| {
            let latest = world.running().map(|node| node.roster().version.recoveries).max();
            let mut machines = world.machines.iter().filter(|machine| !machine.is_gone);
            machines.all(|it| it.process.is_some() && Some(it.roster.recovered) == latest)
        })?;
        self.replicas.end_recovery().map(|()| losses)
    }

    /// Deletes all rows, and returns their keys. After a recovery, no history explains them.
    pub(crate) fn restart_history(&mut self) -> Checked<Vec<Bytes>> {
        self.settle()?;
        let (node, scan) = (self.any_node(), Step::Scan(Span::all(), ScanOptions::default()));
        self.history.take();
        self.insist(node, &Script::new(Isolation::ReadCommitted, [scan]))?;
        let keys = match self.history.take().reads.pop().map(|read| read.found) {
            Some(Found::Rows(rows)) => Vec::from_iter(rows.into_iter().map(|row| row.key)),
            _ => Vec::new(),
        };
        let deletions = keys.iter().map(|key| Step::WriteBlind(Write::Delete, key.clone()));
        self.insist(node, &Script::new(Isolation::ReadCommitted, deletions))?;
        self.history.take();
        Ok(keys)
    }
}

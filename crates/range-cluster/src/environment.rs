//! The node, as transactions see it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::ready;
use futures_util::{FutureExt, TryFutureExt};
use quorate_range_host::{Command, Outcome, Proposal, Refusal, Request};
use quorate_range_mvcc as mvcc;
use quorate_range_placement::{
    Ban, Bans, Descriptor, FormatLevel, NodeNumber, NumberedTimestamp, Process, RangeId, Redirect,
    ReplicaId, Route, TermReport, Timestamp, Unavailable, system,
};
use quorate_range_txn::{
    self as txn, Deposed, Environment, Leadership, ProposeError, RangeView, Task, Unreachable,
    Urgency,
};

use crate::calls::{Answer, Call};
use crate::orders::Order;
use crate::shared::Shared;

pub(crate) struct NodeEnvironment(pub(crate) Arc<Shared>);

impl NodeEnvironment {
    /// A node with a full disk, if the range has no quorum without such nodes.
    fn full_disk(&self, range: &Descriptor) -> Option<NodeNumber> {
        let known = self.0.knowledge.read();
        let is_full = |node: &_| known.nodes.get(node).is_some_and(|status| status.is_disk_full);
        let full = range.voters().find(is_full)?;
        let others = range.voters().filter(|node| known.reaches(*node) && !is_full(node));
        (2 * others.count() <= range.voters().count()).then_some(full)
    }
}

impl Environment for NodeEnvironment {
    fn process(&self) -> Process {
        self.0.process
    }

    fn format_level(&self) -> FormatLevel {
        self.0.knowledge.read().roster.level
    }

    fn now_ms(&self) -> u64 {
        self.0.runtime.now_ms()
    }

    fn sleep(&self, ms: u64) -> Task<()> {
        self.0.runtime.sleep(ms)
    }

    fn spawn(&self, task: Task<()>) {
        self.0.runtime.spawn(task);
    }

    fn maybe_run_aside(&self, work: &mut dyn FnMut()) {
        self.0.runtime.maybe_run_aside(work);
    }

    fn timestamp(&self) -> Task<Result<Timestamp, Unavailable>> {
        self.0.timestamp().boxed()
    }

    fn numbered_timestamp(&self) -> Task<Result<NumberedTimestamp, Unavailable>> {
        self.0.numbered_timestamp().boxed()
    }

    fn store_bans(&self, bans: Bans) -> Task<Result<(), Unavailable>> {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            shared.change_system(system::Command::Ban(bans)).await?;
            // Each new timestamp now comes with these bans. Fetching them spares the next caller this write.
            shared.timestamp().await.map(drop)
        })
    }

    fn is_banned(&self, ban: Ban) -> bool {
        self.0.bans.covers(ban)
    }

    fn recent_timestamp(&self) -> Option<Timestamp> {
        self.0.timestamps.recent(self.now_ms())
    }

    fn locate(&self, key: &[u8]) -> Task<Result<Route, Unavailable>> {
        if let Some(route) = self.0.knowledge.read().directory.find(key) {
            return ready(Ok(route.clone())).boxed();
        }
        let (shared, key) = (Arc::clone(&self.0), Bytes::copy_from_slice(key));
        async move { shared.locate(key).await }.boxed()
    }

    fn reroute(&self, failed: &Route, redirect: &Redirect) {
        self.0.reroute(failed, redirect);
    }

    fn unavailable(&self, descriptor: &Descriptor) -> Unavailable {
        self.0.knowledge.read().unavailable(descriptor)
    }

    fn search_for_damage(&self, range: &Unavailable) {
        self.0.search_for_damage(range);
    }

    fn call(
        &self,
        node: NodeNumber,
        request: txn::Request,
    ) -> Task<Result<txn::Response, Unreachable>> {
        let response = |answer| match answer {
            Ok(Answer::Transaction(response)) => Ok(response),
            _ => Err(Unreachable),
        };
        self.0.call(node, Call::Transaction(request)).map(response).boxed()
    }

    fn nodes(&self) -> Vec<NodeNumber> {
        let known = self.0.knowledge.read();
        known.nodes.keys().copied().filter(|&node| known.reaches(node)).collect()
    }

    fn is_alive(&self, process: Process) -> bool {
        self.0
            .knowledge
            .read()
            .nodes
            .get(&process.node)
            .is_some_and(|status| status.boot == Some(process.boot))
    }

    fn term_report(&self, range: RangeId) -> Option<TermReport> {
        self.0.knowledge.term_report(range)
    }

    fn leadership(&self, range: RangeId) -> Option<Leadership> {
        self.0.knowledge.leadership(range)
    }

    fn led_ranges(&self) -> Vec<Leadership> {
        self.0.knowledge.led_ranges()
    }

    fn redirect(&self, range: RangeId) -> Redirect {
        self.0.redirect(range)
    }

    fn barrier(
        &self,
        leadership: &Leadership,
        term_report: Option<TermReport>,
    ) -> Task<Result<(), Deposed>> {
        self.0.barrier(leadership, term_report).map_err(|_| Deposed).boxed()
    }

    fn would_confirm(&self, leadership: &Leadership, voters: &[ReplicaId]) -> bool {
        self.0.knowledge.would_confirm(leadership, voters)
    }

    fn propose(
        &self,
        leadership: &Leadership,
        command: mvcc::Command,
        urgency: Urgency,
    ) -> Task<Result<mvcc::Outcome, ProposeError>> {
        if let Some(node) = self.full_disk(&leadership.descriptor).filter(|_| command.grows()) {
            return ready(Err(ProposeError::DiskFull { node })).boxed();
        }
        let proposal =
            Proposal::new(&leadership.descriptor, leadership.term, Command::Data(command));
        let proposal = match urgency {
            Urgency::Now => proposal,
            Urgency::Lazy => proposal.lazy(),
        };
        let outcome = |result| match result {
            Ok(Outcome::Data(outcome)) => Ok(outcome),
            Ok(other) => unreachable!("a command for keys ended with {other:?}"),
            Err(Refusal::Moved) => Err(ProposeError::Moved),
            Err(Refusal::Busy) => Err(ProposeError::Busy),
            Err(Refusal::Unknown) => Err(ProposeError::Unknown),
        };
        self.0.orders.request(|reply| Request::Propose { proposal, reply }).map(outcome).boxed()
    }

    fn view(&self, range: RangeId) -> Option<RangeView> {
        let (applied, data) = self.0.states.view(range)?;
        Some(RangeView {
            data,
            descriptor: (*applied.descriptor).clone(),
            state: applied.state,
            applied: applied.last.index.0,
        })
    }

    fn journal(&self) -> &mvcc::Journal {
        self.0.states.journal()
    }

    fn replicas(
        &self,
        from: RangeId,
        count_max: usize,
        is_wanted: &dyn Fn(&Descriptor) -> bool,
    ) -> Vec<Arc<Descriptor>> {
        let known = self.0.knowledge.read();
        let ranges = known.replicas.range(from..).map(|(_, replica)| &replica.descriptor);
        ranges.filter(|range| is_wanted(range)).take(count_max).cloned().collect()
    }

    fn nearest(&self, route: &Route) -> NodeNumber {
        let (known, own) = (self.0.knowledge.read(), self.0.process.node);
        let zone = |node| known.roster.node(node).map(|record| &record.zone);
        let answering = route.descriptor.voters().filter(|&node| known.reaches(node));
        let closeness = |&node: &_| (node == own, zone(node) == zone(own), node == route.leader);
        answering.max_by_key(closeness).unwrap_or(route.leader)
    }

    fn storage_failed(&self, error: mvcc::StorageError) {
        self.0.orders.push(Order::Fail(error.into()));
    }
}

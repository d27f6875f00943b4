//! Ranges without Raft: one engine holds what all replicas have applied.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Debug, Write};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_channel::oneshot::{self, Receiver, Sender};
use futures_util::FutureExt;
use futures_util::future::ready;
use quorate_fuzz::Random;
use quorate_range_engine::Engine;
use quorate_range_mvcc::{
    COMMAND_BYTES_MAX, Command, Journal, Outcome, RangeState, StorageError, apply,
};
use quorate_range_placement::{
    Ban, Bans, Descriptor, FormatLevel, NodeNumber, NumberedTimestamp, Process, RangeId, Redirect,
    ReplicaId, Route, TermReport, Timestamp, Unavailable, WriterNumber,
};
use quorate_range_txn::{
    Deposed, Environment, Leadership, ProposeError, RangeView, Request, Response, Task,
    Transactions, Unreachable, Urgency,
};

use super::NO_NODE;
use super::executor::Executor;

pub(super) struct World {
    pub(super) executor: Executor,
    pub(super) state: Mutex<State>,
    pub(super) engine: Mutex<Engine>,
    pub(super) journal: Journal,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) nodes: BTreeMap<u32, Transactions>,
    pub(super) ranges: BTreeMap<RangeId, Range>,
    pub(super) routes: BTreeMap<u32, Vec<Route>>,
    pub(super) last_timestamp: u64,
    pub(super) last_number: u64,
    pub(super) recent: BTreeMap<u32, Timestamp>,
    pub(super) bans: Bans,
    /// The bans at each node's last timestamp.
    pub(super) known_bans: BTreeMap<u32, Bans>,
    pub(super) events: Vec<String>,
    pub(super) traps: Vec<Trap>,
    pub(super) suspected: Option<u32>,
    pub(super) is_disk_full: bool,
    pub(super) reports_quorums: bool,
    /// Delays all events, and loses some messages.
    pub(super) chaos: Option<Random>,
}

pub(super) struct Range {
    pub(super) descriptor: Arc<Descriptor>,
    pub(super) state: RangeState,
    pub(super) leader: u32,
    pub(super) term: u64,
    pub(super) applied: u64,
    pub(super) log: VecDeque<Entry>,
    pub(super) unaware: Option<UnawareLeader>,
}

/// A deposed leader that learns the truth from its next barrier or proposal.
pub(super) struct UnawareLeader {
    pub(super) node: u32,
    pub(super) leadership: Leadership,
    pub(super) view: RangeView,
}

pub(super) struct Entry {
    command: Command,
    generation: u64,
    /// Closed once a quorum has the entry.
    replicated: Receiver<()>,
    outcome: Sender<Result<Outcome, ProposeError>>,
}

/// Catches the next event with this name.
pub(super) struct Trap {
    pub(super) event: String,
    pub(super) released: Receiver<()>,
    pub(super) fails_call: bool,
}

struct Passage {
    passed: Task<()>,
    fails_call: bool,
}

impl World {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn event(&self, event: String) -> Passage {
        let mut state = self.state();
        let trap = state.traps.extract_if(.., |trap| trap.event == event).next();
        state.events.push(event);
        if let Some(Trap { released, fails_call, .. }) = trap {
            return Passage { passed: released.map(drop).boxed(), fails_call };
        }
        let Some(random) = &mut state.chaos else {
            return Passage { passed: self.executor.sleep(1), fails_call: false };
        };
        let is_late = random.below(25) == 0;
        let passed = self.executor.sleep(random.below_u64(if is_late { 150 } else { 4 }));
        Passage { passed, fails_call: is_late && random.below(2) == 0 }
    }

    pub(super) fn apply(&self, range: &mut Range, entry: &Entry) -> Result<Outcome, ProposeError> {
        if entry.generation != range.descriptor.generation {
            return Err(ProposeError::Moved);
        }
        let writer = &mut self.engine.lock().unwrap().writer;
        let outcome =
            apply(writer, &range.descriptor.span, &mut range.state, &self.journal, &entry.command);
        range.applied += 1;
        writer.publish();
        self.journal.publish();
        Ok(outcome.unwrap())
    }

    pub(super) fn view(&self, range: &Range) -> RangeView {
        let data = self.engine.lock().unwrap().reader.view();
        RangeView {
            data,
            descriptor: (*range.descriptor).clone(),
            state: range.state.clone(),
            applied: range.applied,
        }
    }
}

impl State {
    pub(super) fn range(&mut self, id: RangeId) -> &mut Range {
        self.ranges.get_mut(&id).unwrap()
    }
}

impl Range {
    pub(super) fn new(descriptor: Descriptor, state: RangeState) -> Self {
        let descriptor = Arc::new(descriptor);
        Self {
            descriptor,
            state,
            leader: NO_NODE,
            term: 0,
            applied: 0,
            log: VecDeque::new(),
            unaware: None,
        }
    }

    pub(super) fn leadership(&self) -> Leadership {
        Leadership { descriptor: self.descriptor.clone(), term: self.term }
    }

    fn confirm(&mut self, term: u64) -> bool {
        self.unaware.take_if(|unaware| unaware.leadership.term == term);
        self.term == term
    }
}

pub(super) struct Host {
    pub(super) world: Arc<World>,
    pub(super) node: u32,
}

impl Environment for Host {
    fn process(&self) -> Process {
        Process { node: NodeNumber(self.node), boot: 1 }
    }

    fn format_level(&self) -> FormatLevel {
        FormatLevel::LATEST
    }

    fn now_ms(&self) -> u64 {
        self.world.executor.now_ms()
    }

    fn sleep(&self, ms: u64) -> Task<()> {
        self.world.executor.sleep(ms)
    }

    fn spawn(&self, task: Task<()>) {
        self.world.executor.spawn(self.node, task);
    }

    fn timestamp(&self) -> Task<Result<Timestamp, Unavailable>> {
        let passage = self.world.event(format!("{} timestamp", self.node));
        let mut state = self.world.state();
        state.last_timestamp += 1;
        let timestamp = Timestamp(state.last_timestamp);
        state.recent.insert(self.node, timestamp);
        let bans = state.bans.clone();
        state.known_bans.insert(self.node, bans);
        passage.passed.map(move |()| Ok(timestamp)).boxed()
    }

    fn numbered_timestamp(&self) -> Task<Result<NumberedTimestamp, Unavailable>> {
        let timestamp = self.timestamp();
        let mut state = self.world.state();
        state.last_number += 1;
        let number = WriterNumber(state.last_number);
        timestamp.map(move |at| Ok(NumberedTimestamp { at: at?, number })).boxed()
    }

    fn store_bans(&self, bans: Bans) -> Task<Result<(), Unavailable>> {
        self.world.state().bans.add_all(&bans);
        std::future::ready(Ok(())).boxed()
    }

    fn is_banned(&self, ban: Ban) -> bool {
        self.world.state().known_bans.get(&self.node).is_some_and(|bans| bans.covers(ban))
    }

    fn recent_timestamp(&self) -> Option<Timestamp> {
        Some(self.world.state().recent.get(&self.node).copied().unwrap_or(Timestamp(1)))
    }

    fn locate(&self, key: &[u8]) -> Task<Result<Route, Unavailable>> {
        let State { ranges, routes, .. } = &mut *self.world.state();
        let route = |range: &Range| Route {
            descriptor: range.descriptor.clone(),
            leader: NodeNumber(range.leader),
        };
        let cached =
            routes.entry(self.node).or_insert_with(|| ranges.values().map(route).collect());
        ready(Ok(cached.iter().find(|route| route.descriptor.span.contains(key)).unwrap().clone()))
            .boxed()
    }

    fn reroute(&self, _: &Route, _: &Redirect) {
        self.world.state().routes.remove(&self.node);
    }

    fn unavailable(&self, descriptor: &Descriptor) -> Unavailable {
        let mut state = self.world.state();
        let leader = state.reports_quorums.then(|| state.range(descriptor.id).leader);
        let nodes = Vec::from_iter(leader.filter(|&it| it != NO_NODE).map(NodeNumber));
        Unavailable {
            range: descriptor.id,
            nodes,
            missing: Vec::new(),
            own_sickness: None,
            is_withheld: false,
            is_damaged: false,
        }
    }

    fn call(&self, to: NodeNumber, request: Request) -> Task<Result<Response, Unreachable>> {
        let (world, from, kind) = (self.world.clone(), self.node, kind(&request));
        let peer = world.state().nodes.get(&to.0).cloned();
        let Some(peer) = peer.filter(|_| !world.executor.is_killed(from)) else {
            return ready(Err(Unreachable)).boxed();
        };
        let request = through_wire(&request);
        let passage = world.event(format!("{from}>{to} {kind}"));
        let (sender, receiver) = oneshot::channel();
        let sender = (!passage.fails_call).then_some(sender);
        let task = async move {
            passage.passed.await;
            let response = through_wire(&peer.serve(request).await);
            let passage = world.event(format!("{from}<{to} {kind}"));
            if let Some(sender) = sender.filter(|_| !passage.fails_call) {
                passage.passed.await;
                let _ = sender.send(response);
            }
        };
        self.world.executor.spawn(to.0, task.boxed());
        receiver.map(|response| response.or(Err(Unreachable))).boxed()
    }

    fn nodes(&self) -> Vec<NodeNumber> {
        self.world.state().nodes.keys().copied().map(NodeNumber).collect()
    }

    fn is_alive(&self, process: Process) -> bool {
        let NodeNumber(node) = process.node;
        !self.world.executor.is_killed(node) && self.world.state().suspected != Some(node)
    }

    fn term_report(&self, range: RangeId) -> Option<TermReport> {
        let replica = ReplicaId { node: NodeNumber(self.node), added: 1 };
        Some(TermReport { range, replica, term: self.world.state().range(range).term })
    }

    fn would_confirm(&self, _: &Leadership, voters: &[ReplicaId]) -> bool {
        !voters.is_empty()
    }

    fn leadership(&self, range: RangeId) -> Option<Leadership> {
        match self.world.state().range(range) {
            range if range.leader == self.node => Some(range.leadership()),
            Range { unaware: Some(old), .. } if old.node == self.node => {
                Some(old.leadership.clone())
            }
            _ => None,
        }
    }

    fn led_ranges(&self) -> Vec<Leadership> {
        let ids = Vec::from_iter(self.world.state().ranges.keys().copied());
        ids.into_iter().filter_map(|id| self.leadership(id)).collect()
    }

    fn redirect(&self, range: RangeId) -> Redirect {
        let mut state = self.world.state();
        let Range { descriptor, leader, .. } = state.range(range);
        let leader = (*leader != NO_NODE).then_some(NodeNumber(*leader));
        Redirect { descriptors: vec![descriptor.clone()], leader }
    }

    fn barrier(
        &self,
        leadership: &Leadership,
        term_report: Option<TermReport>,
    ) -> Task<Result<(), Deposed>> {
        let id = leadership.descriptor.id;
        assert!(term_report.is_some(), "each barrier could save its messages");
        let result = self.world.state().range(id).confirm(leadership.term).then_some(());
        self.world
            .event(format!("r{id} barrier"))
            .passed
            .map(move |()| result.ok_or(Deposed))
            .boxed()
    }

    fn propose(
        &self,
        leadership: &Leadership,
        command: Command,
        urgency: Urgency,
    ) -> Task<Result<Outcome, ProposeError>> {
        let Descriptor { id, generation, .. } = *leadership.descriptor;
        let world = self.world.clone();
        if !world.state().range(id).confirm(leadership.term) {
            return ready(Err(ProposeError::Moved)).boxed();
        }
        if world.state().is_disk_full && command.grows() {
            return ready(Err(ProposeError::DiskFull { node: NodeNumber(self.node) })).boxed();
        }
        let lazy = if urgency == Urgency::Lazy { "lazy " } else { "" };
        let passage = world.event(format!("r{id} {lazy}{}", kind(&command)));
        let (outcome, receiver) = oneshot::channel();
        let (replicating, replicated) = oneshot::channel();
        world.state().range(id).log.push_back(Entry { command, generation, replicated, outcome });
        let task = async move {
            passage.passed.await;
            drop(replicating);
            let mut state = world.state();
            let range = state.range(id);
            while let Some(entry) =
                range.log.pop_front_if(|entry| entry.replicated.try_recv().is_err())
            {
                let outcome = world.apply(range, &entry);
                let _ = entry.outcome.send(outcome);
            }
        };
        self.world.executor.spawn(NO_NODE, task.boxed());
        receiver.map(|outcome| outcome.unwrap_or(Err(ProposeError::Unknown))).boxed()
    }

    fn view(&self, range: RangeId) -> Option<RangeView> {
        Some(match self.world.state().range(range) {
            Range { unaware: Some(UnawareLeader { node, view, .. }), .. } if *node == self.node => {
                view.clone()
            }
            range => self.world.view(range),
        })
    }

    fn journal(&self) -> &Journal {
        &self.world.journal
    }

    /// Only the simulator has followers.
    fn replicas(
        &self,
        _: RangeId,
        _: usize,
        _: &dyn Fn(&Descriptor) -> bool,
    ) -> Vec<Arc<Descriptor>> {
        Vec::new()
    }

    fn nearest(&self, route: &Route) -> NodeNumber {
        route.leader
    }

    fn storage_failed(&self, error: StorageError) {
        panic!("{error}");
    }
}

fn through_wire<T: serde::Serialize + serde::de::DeserializeOwned>(message: &T) -> T {
    let bytes = postcard::to_vec(message).unwrap();
    assert!(bytes.len() <= COMMAND_BYTES_MAX);
    postcard::from_bytes(&bytes).unwrap()
}

/// The name of a command, operation or question, from the beginning of its debug form.
fn kind(message: &impl Debug) -> String {
    struct Beginning(String);
    impl Write for Beginning {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            self.0.push_str(part);
            if self.0.len() < 240 { Ok(()) } else { Err(fmt::Error) }
        }
    }
    let mut text = Beginning(String::new());
    let _ = write!(text, "{message:?}");
    let text = text.0.split_once("operation: ").map_or(&*text.0, |(_, operation)| operation);
    let text = text.trim_start_matches("Request(").trim_start_matches("Propose(");
    text.chars().take_while(char::is_ascii_alphabetic).collect()
}

//! The part of a node that runs one step at a time: its replicas, and its frames to and from peers.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use quorate_founding::elections::Position;
use quorate_founding::mark::Epoch;
use quorate_range_host::{
    Done, Duty, Host, HostError, Job, Notice, Pressure, Setup, SystemNews, Worker,
};
use quorate_range_placement::{FormatLevel, NodeNumber, Process, Redirect, Roster};
use quorate_range_txn::Transactions;

use crate::calls::{Answer, Call};
use crate::config::{Config, Runtime};
use crate::deliveries::{Deliveries, Delivery};
use crate::doubt::{Doubt, boot_in};
use crate::environment::NodeEnvironment;
use crate::frame::{Arrival, Condition, Encoded, Item};
use crate::health::Health;
use crate::node::Node;
use crate::peer::{HEARTBEAT_MS, Peer, PeerStatus, SILENCE_MS};
use crate::questions::Question;
use crate::report::Report;
use crate::shared::{Order, Shared, Traffic, lock};
use crate::system::{SystemAnswer, SystemCall};
use crate::watchdog::{Access, Part, Pulse, Sickness};

/// Something that happened to a node.
pub enum Input {
    /// A frame of this node arrived.
    Frame(NodeNumber, Arrival),
    /// A part of a frame of this node arrived. On a slow link, a large frame is not silence.
    Arriving(NodeNumber),
    /// The connection to this node closed. That spares the wait for its silence.
    Disconnected(NodeNumber),
    /// Only the copy of its directory with this epoch speaks for this node.
    Admitted(NodeNumber, Epoch),
    /// A worker has results.
    Done(Done),
    /// The room on the disk was measured.
    Space(Space),
    /// The disk can take this many bytes before its reserve begins.
    Room(u64),
    /// The operations of the disk were looked at.
    Disk(Access, Pulse),
    /// Another node has this roster.
    Roster(Arc<Roster>),
}

/// The room on a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// There is enough.
    Enough,
    /// Only a reserve is left. The node hands its ranges over. Ranges that need it for a quorum refuse
    /// new data, but still serve reads, delete, end transactions, and collect old versions.
    Low,
}

/// What the driver must do after a step.
pub struct Outputs {
    /// Peers must learn of an election before they get the frames.
    pub system: Option<SystemNews>,
    /// Send these, in order for each node.
    pub frames: Vec<(NodeNumber, Vec<u8>)>,
    /// Pass these to their lanes, in order.
    pub jobs: Vec<Job>,
    /// Deliver these.
    pub deliveries: Deliveries,
    /// Log these.
    pub reports: Vec<Report>,
    /// The roster, if it has changed.
    pub roster: Option<Arc<Roster>>,
    /// When the next step is due at the latest, on the runtime's monotonic clock.
    pub deadline_ms: u64,
}

/// The parts of a node that has opened its data.
pub struct Started {
    /// For the driver's loop.
    pub core: Core,
    /// One for each lane, in the order of [`Lane::ALL`](crate::Lane::ALL).
    pub workers: [Worker; 4],
    /// For the node's users.
    pub node: Node,
}

/// A node's state machine. The [crate's documentation](crate) says how to drive it.
pub struct Core {
    host: Host,
    peers: BTreeMap<NodeNumber, Peer>,
    epochs: BTreeMap<NodeNumber, Epoch>,
    /// The roster that `peers` follows.
    roster: Arc<Roster>,
    is_roster_new: bool,
    shared: Arc<Shared>,
    transactions: Transactions,
    condition: Condition,
    condition_due: u64,
    health: Health,
    now: u64,
    /// The end of this node's last stall.
    listening_since: u64,
    traffic: Traffic,
    deliveries: Vec<Delivery>,
    reports: Vec<Report>,
}

/// Opens the data of a node that was [founded](crate::found), and spawns its background tasks.
///
/// # Errors
/// If the disk fails, or the data is missing, damaged beyond the log's repair, or too new.
pub fn start(
    setup: &Setup,
    config: Config,
    runtime: Arc<dyn Runtime>,
) -> Result<Started, HostError> {
    let quorate_range_host::Started { host, workers, states } =
        quorate_range_host::start(setup, || runtime.now_ms())?;
    let Setup { process, roster, .. } = setup;
    let shared = Arc::new(Shared::new(*process, roster, config, runtime, states));
    let environment = Arc::new(NodeEnvironment(Arc::clone(&shared)));
    let transactions = Transactions::start(environment, shared.config.transactions.clone());
    shared.learn().transactions = Some(transactions.clone());
    shared.spawn(Shared::renew_reservation);
    shared.spawn(Shared::publish_descriptors);
    shared.spawn(Shared::split_large_ranges);
    shared.spawn(Shared::collect_old_versions);
    shared.spawn(Shared::read_roster);
    shared.spawn(Shared::refresh_doubted_routes);
    shared.spawn(Shared::split_hot_ranges);
    shared.spawn(Shared::place_ranges);
    shared.spawn(Shared::cancel_abandoned_merges);
    shared.spawn(Shared::remove_outdated_replicas);
    shared.spawn(Shared::check_ranges);
    shared.spawn(Shared::raise_levels);
    shared.spawn(Shared::watch_clocks);
    shared.spawn(Shared::follow_timeline);
    if host.is_doubtful() {
        shared.learn().doubt = Some(Doubt::default());
        shared.spawn(Shared::resolve_doubt);
    }
    let mut core = Core {
        host,
        peers: BTreeMap::new(),
        epochs: BTreeMap::new(),
        roster: shared.roster(),
        is_roster_new: false,
        shared: Arc::clone(&shared),
        transactions: transactions.clone(),
        condition: Condition::default(),
        condition_due: 0,
        health: Health::default(),
        now: 0,
        listening_since: 0,
        traffic: Traffic::default(),
        deliveries: Vec::new(),
        reports: Vec::new(),
    };
    core.follow_roster();
    core.update_condition();
    Ok(Started { core, workers, node: Node { shared, transactions } })
}

impl Core {
    /// How far this node's replica of the system range is.
    pub fn system_position(&self) -> Option<Position> {
        self.host.system_position()
    }

    /// Handles these inputs, the orders of the node's tasks, and the timers that are due.
    ///
    /// # Errors
    /// If a replica cannot continue, or a read met damaged data. The node must stop.
    pub fn step(&mut self, inputs: impl IntoIterator<Item = Input>) -> Result<Outputs, HostError> {
        let now = self.shared.runtime.now_ms();
        let pause_ms = now.saturating_sub(mem::replace(&mut self.now, now));
        if pause_ms >= SILENCE_MS / 2 {
            self.listening_since = now;
            self.health.watchdog.skip(pause_ms);
        }
        let network = self.peers.values().any(Peer::is_congested);
        self.host.begin(now, Pressure { network, disk: self.condition.is_disk_full });
        inputs.into_iter().for_each(|input| self.handle(input));
        if now >= self.condition_due {
            self.update_condition();
        }
        let orders = lock(&self.shared.orders).as_mut().map(mem::take).unwrap_or_default();
        orders.into_iter().try_for_each(|order| self.obey(order))?;

        let outputs = self.host.take_outputs()?;
        outputs.notices.into_iter().for_each(|notice| self.notice(notice));
        for (reply, refusal) in outputs.refusals {
            let _ = reply.send(Err(refusal));
        }
        for (node, message) in outputs.messages {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.send(&Item::Host(message));
            }
        }
        let frames = self.take_frames();
        let stats = self.host.stats();
        self.health.watchdog.submitted(&outputs.jobs, stats.backlog_bytes, now);
        let buffer = if self.host.waits_for_flush() { Pulse::Stuck } else { Pulse::Moving };
        self.health.watchdog.observe(Part::WriteBuffer, buffer, now);
        *lock(&self.shared.figures) = (stats, self.traffic);
        let deadlines = self.peers.values().map(Peer::next_deadline);
        let deadline_ms =
            deadlines.fold(self.host.next_deadline().min(self.condition_due), u64::min);
        Ok(Outputs {
            system: outputs.system,
            frames,
            jobs: outputs.jobs,
            deliveries: Deliveries {
                shared: Arc::clone(&self.shared),
                waiting: mem::take(&mut self.deliveries),
            },
            reports: mem::take(&mut self.reports),
            roster: mem::take(&mut self.is_roster_new).then(|| Arc::clone(&self.roster)),
            deadline_ms,
        })
    }

    fn handle(&mut self, input: Input) {
        match input {
            Input::Frame(from, arrival) => self.receive(from, None, arrival),
            Input::Disconnected(node) => drop(self.with_peer(node, Peer::disconnected)),
            Input::Admitted(node, epoch) => drop(self.epochs.insert(node, epoch)),
            Input::Arriving(node) => {
                let now = self.now;
                self.with_peer(node, |peer| peer.arriving(now));
            }
            Input::Done(done) => {
                self.health.watchdog.finished(&done, self.now);
                self.host.done(done);
            }
            Input::Disk(access, pulse) => {
                self.health.watchdog.observe(Part::Disk(access), pulse, self.now);
            }
            Input::Room(bytes) => self.shared.learn().room_bytes = Some(bytes),
            Input::Roster(roster) => self.learn_roster(&roster),
            Input::Space(space) => {
                self.condition.is_disk_full = space == Space::Low;
                self.condition_due = self.now;
            }
        }
    }

    fn receive(&mut self, node: NodeNumber, via: Option<NodeNumber>, arrival: Arrival) {
        if !self.peers.contains_key(&node) {
            return;
        }
        let frame = match arrival.0 {
            Ok(frame) => frame,
            Err(error) => return self.reports.push(Report::BadFrame(node, error)),
        };
        let (from, now) = (Process { node, boot: frame.header.boot }, self.now);
        if via.is_some() && !self.accepts_relayed(from) {
            return;
        }
        self.shared.timestamps.observe(frame.header.condition.timestamp, now);
        if self.peers[&node].reveals_outage(&frame.header, now) {
            self.with_peer(node, Peer::lose);
        }
        let mut deliveries = mem::take(&mut self.deliveries);
        let items = self.with_peer(node, |peer| {
            peer.detour.heard(now, via);
            peer.receive(now, frame, &mut deliveries)
        });
        self.deliveries = deliveries;
        for item in items.unwrap_or_default() {
            match item {
                Item::Host(message) => self.host.receive(node, message),
                Item::Call(id, call) => match self.answer_without_task(&call) {
                    Some(answer) => self.answer(from, id, &Encoded::answer(&answer)),
                    None => {
                        self.maybe_show_history(node, &call);
                        self.deliveries.push(Delivery::Call { from, id, call });
                    }
                },
                Item::Answer(..) => unreachable!("the peer has handled it"),
                // A detour has one relay, so frames cannot circle.
                Item::RelayTo(..) | Item::RelayedFrom(..) if via.is_some() => {}
                Item::RelayTo(to, frame) => {
                    if let Some(peer) = self.peers.get_mut(&to).filter(|peer| peer.can_relay()) {
                        peer.send(&Item::RelayedFrom(node, frame));
                    }
                }
                Item::RelayedFrom(origin, frame) => {
                    self.receive(origin, Some(node), Arrival::decode(&frame));
                }
                Item::AskRoster => {
                    let roster = Item::Roster(Arc::clone(&self.roster));
                    self.with_peer(node, |peer| peer.send(&roster));
                }
                Item::Roster(roster) => self.learn_roster(&roster),
                Item::OnlySlow => drop(self.health.slow_peers.insert(node, self.now)),
            }
        }
    }

    /// A doubtful node relies on its peers to hear its original no more. Only a handshake ensures that.
    fn accepts_relayed(&self, from: Process) -> bool {
        let epoch = self.epochs.get(&from.node).copied().unwrap_or_default();
        !self.host.is_doubtful() && boot_in(epoch, from.boot) == from.boot
    }

    /// The answer to this call can remove the caller's replica, so the caller must see a fork first.
    fn maybe_show_history(&mut self, caller: NodeNumber, call: &Call) {
        if let Call::Node(Question::Describe(range)) = call
            && let Some(replica) = self.shared.states.get(*range)
        {
            self.host.show_history(caller, &replica);
        }
    }

    fn answer_without_task(&self, call: &Call) -> Option<Answer> {
        if self.health.are_tasks_blocked {
            return Some(Answer::Redirect(Redirect::default()));
        }
        let &Call::System(SystemCall::Timestamps(count), witness) = call else { return None };
        let first = self.shared.hand_out_at_once(witness, count)?;
        Some(Answer::System(SystemAnswer::Timestamps(first)))
    }

    fn obey(&mut self, order: Order) -> Result<(), HostError> {
        match order {
            Order::Host(request) => self.host.request(request),
            Order::Call { node, call, reply } => {
                self.traffic.calls += 1;
                self.traffic.timestamp_calls += u64::from(call.is_for_timestamps);
                if let Some(peer) = self.peers.get_mut(&node) {
                    peer.call(&call, reply);
                }
            }
            Order::Answer { to, id, answer } => self.answer(to, id, &answer),
            Order::Report(report) => self.reports.push(report),
            Order::Fail(error) => return Err(error),
        }
        Ok(())
    }

    fn answer(&mut self, to: Process, id: u64, answer: &Encoded) {
        self.traffic.timestamp_answers += u64::from(answer.is_for_timestamps);
        if let Some(peer) = self.peers.get_mut(&to.node) {
            peer.answer(to.boot, id, answer);
        }
    }

    /// Uses a peer, and passes a change of its status on. Ignores a node outside the cluster.
    fn with_peer<T>(&mut self, node: NodeNumber, action: impl FnOnce(&mut Peer) -> T) -> Option<T> {
        let peer = self.peers.get_mut(&node)?;
        let (before, published) = (peer.status(), peer.status_for_calls());
        let result = action(peer);
        let status = peer.status();
        if peer.status_for_calls() != published {
            self.shared.learn().nodes.insert(node, peer.status_for_calls());
        }
        if status.boot != before.boot && before.boot.is_some() {
            self.shared.learn().silent_since.insert(node, self.now);
            self.host.peer_unreachable(node);
            self.reports.push(Report::Unreachable(node));
        }
        if status.boot != before.boot && status.boot.is_some() {
            self.shared.learn().silent_since.remove(&node);
            self.host.peer_reachable(node);
            self.reports.push(Report::Reachable(node));
        }
        if status.boot.is_some() && status.is_relayed != before.is_relayed {
            self.reports.push(if status.is_relayed {
                Report::Relayed(node)
            } else {
                Report::Direct(node)
            });
        }
        Some(result)
    }

    fn learn_roster(&mut self, other: &Roster) {
        self.shared.learn_roster(other);
        self.update_roster();
    }

    fn update_roster(&mut self) {
        let mut known = self.shared.learn();
        let system = Arc::clone(&known.directory.system.descriptor);
        if system.supersedes(&known.roster.system) {
            known.roster = Roster { system, ..Roster::clone(&known.roster) }.into();
        }
        if !Arc::ptr_eq(&known.roster, &self.roster) {
            if known.roster.level > self.roster.level {
                self.reports.push(Report::LevelRose(known.roster.level));
            }
            (self.roster, self.is_roster_new) = (Arc::clone(&known.roster), true);
            drop(known);
            self.follow_roster();
        }
    }

    fn follow_roster(&mut self) {
        let (roster, Process { node: own, boot }) = (Arc::clone(&self.roster), self.shared.process);
        self.host.set_move_rate(roster.settings.move_bytes_per_second);
        self.host.forget_forks(|node| roster.excludes(node));
        (self.condition.roster, self.condition.system) =
            (roster.version, roster.system.configuration);
        let members = BTreeSet::from_iter(roster.members().map(|node| node.number));
        for node in Vec::from_iter(self.peers.keys().copied().filter(|it| !members.contains(it))) {
            self.with_peer(node, Peer::lose);
            self.peers.remove(&node);
            self.shared.learn().nodes.remove(&node);
        }
        let (now, mut known) = (self.shared.runtime.now_ms(), self.shared.learn());
        known.silent_since.retain(|&node, _| roster.node(node).is_some());
        for node in members.into_iter().filter(|&node| node != own) {
            self.peers.entry(node).or_insert_with(|| {
                known.nodes.insert(node, PeerStatus::default());
                known.silent_since.insert(node, now);
                Peer::new(boot)
            });
        }
    }

    /// Renews what this node says about itself, and looks for silent peers.
    fn update_condition(&mut self) {
        let (now, listening_since) = (self.now, self.listening_since);
        self.condition_due = (now + 1).next_multiple_of(HEARTBEAT_MS);
        self.condition.oldest_start = self.transactions.oldest_start();
        self.condition.timestamp = self.shared.timestamps.recent(now).unwrap_or_default();
        self.update_roster();
        self.update_health();
        self.condition.is_draining = self.shared.known().is_draining();
        if self.health.is_only_slow(now) && self.roster.level >= FormatLevel::THREE {
            // Also to a peer that has withdrawn, or it would return.
            self.peers.values_mut().for_each(|peer| peer.send(&Item::OnlySlow));
        }
        // Asking one peer spares this node a copy from each.
        if let Some(peer) = self.peers.values_mut().find(|it| it.has_later_roster(&self.condition))
        {
            peer.send(&Item::AskRoster);
        }
        let Condition { is_disk_full, is_draining, oldest_start, .. } = self.condition;
        let Process { node, boot } = self.shared.process;
        self.shared.learn().nodes.insert(
            node,
            PeerStatus {
                boot: Some(boot),
                is_relayed: false,
                is_disk_full,
                is_draining,
                oldest_start,
                withdrawn_since: None,
            },
        );
        let detour_after_ms = self.shared.config.detour_after_ms;
        for node in Vec::from_iter(self.peers.keys().copied()) {
            self.with_peer(node, |peer| {
                peer.detour.watch(now, listening_since, detour_after_ms);
                peer.watch(now, listening_since);
            });
        }
    }

    fn update_health(&mut self) {
        let peers = self.peers.iter().map(|(&node, peer)| (node, peer.status())).collect();
        let before = self.health.sickness;
        self.health.examine(&self.shared, &peers, self.now);
        let sickness = self.health.sickness;
        if sickness != before {
            self.shared.learn().sickness = sickness;
            self.reports.push(Report::Health(sickness));
            self.fail_calls_if_stalled();
        }
        let duty = match sickness {
            Some(Sickness::Withdrawn(_)) => Duty::Passive,
            None if !self.condition.is_disk_full => Duty::Full,
            _ => Duty::Reduced,
        };
        let healthy = peers.iter().filter(|(_, peer)| peer.is_healthy());
        self.host.set_duty(duty, healthy.map(|(&node, _)| node).collect());
        for node in Vec::from_iter(self.peers.keys().copied()) {
            self.with_peer(node, |peer| peer.follow(duty));
        }
    }

    /// The callers then repeat them, at the new leader if there is one.
    fn fail_calls_if_stalled(&mut self) {
        if self.health.is_stalled() {
            self.peers.values_mut().for_each(Peer::fail_its_calls);
            self.shared.own_calls.fail(|range| self.shared.raft_leadership(range).is_none());
        }
    }

    fn notice(&mut self, notice: Notice) {
        let own = self.shared.process.node;
        match notice {
            Notice::Changed(status) => self.shared.learn().replica_changed(status, own, self.now),
            Notice::Removed(range) => {
                self.shared.learn().replica_removed(range);
                self.transactions.removed(range);
            }
            Notice::Forked { range, node } => {
                self.shared.states.withhold(range);
                self.shared.learn().forks.entry(range).or_default().insert(node);
            }
            Notice::Rejoined(range) => {
                self.shared.states.release(range);
                self.shared.learn().forks.remove(&range);
            }
            Notice::Checked(checkpoint) => self.shared.keep_checkpoint(checkpoint),
            Notice::Split { left, right } => {
                self.transactions.split(&left, &right);
                self.shared.loads.split(left.id, right.id);
                let directory = &mut self.shared.learn().directory;
                let leader = directory.enter(&left, own).map_or(own, |route| route.leader);
                directory.enter(&right, leader);
                if leader == own {
                    directory.publish_soon(&right);
                }
            }
            Notice::Deposed { range, term, successor } => {
                self.transactions.deposed(range, term, successor);
                self.fail_calls_if_stalled();
                if let Some(node) = successor {
                    let load = Question::InheritLoad(range, self.shared.loads.of(range));
                    drop(self.shared.call(node, Call::Node(load)));
                }
            }
            Notice::TakingOver(range) => self.transactions.taking_over(range),
            Notice::News(news) => self.reports.push(Report::Host(news)),
        }
    }

    /// Takes the frames for broken links, and adds a copy of each to the next frame of a relay.
    fn take_detoured_frames(&mut self) -> Vec<(NodeNumber, Vec<u8>)> {
        let mut frames = Vec::new();
        for (&node, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.needs_detour()) {
            frames.extend(peer.take_frames(self.now, self.condition).map(|frame| (node, frame)));
        }
        if self.host.is_doubtful() {
            // The receiver may still talk to the original of this node.
            return frames;
        }
        let now = self.now;
        for (node, frame) in &frames {
            let relays = self.peers.iter().filter(|(_, peer)| peer.can_relay());
            let relays = Vec::from_iter(relays.map(|(&relay, _)| relay));
            if let Some(relay) =
                self.with_peer(*node, |peer| peer.choose_relay(now, &relays)).flatten()
            {
                self.with_peer(relay, |relay| {
                    relay.send(&Item::RelayTo(*node, frame.clone().into()));
                });
            }
        }
        frames
    }

    fn take_frames(&mut self) -> Vec<(NodeNumber, Vec<u8>)> {
        if !self.peers.values().any(|peer| peer.has_frames(self.now)) {
            return Vec::new();
        }
        self.peers.values_mut().for_each(|peer| peer.count_unsent(self.now, &mut self.traffic));
        let mut frames = self.take_detoured_frames();
        for (&node, peer) in &mut self.peers {
            frames.extend(peer.take_frames(self.now, self.condition).map(|frame| (node, frame)));
        }
        self.traffic.frames += frames.len() as u64;
        self.traffic.bytes += frames.iter().map(|(_, frame)| frame.len() as u64).sum::<u64>();
        frames
    }
}

/// Lets all later requests of the node's users fail.
impl Drop for Core {
    fn drop(&mut self) {
        let mut known = self.shared.learn();
        known.replicas.clear();
        known.transactions = None;
        drop(known);
        let orders = lock(&self.shared.orders).take();
        drop(orders);
    }
}

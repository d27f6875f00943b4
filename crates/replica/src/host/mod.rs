//! The part of a replica's host that needs no threads: it connects the requests of clients and the
//! received snapshots with the events and effects of a replica.

mod action;
mod applier;
mod membership;
mod queue;
mod repairs;
mod staged;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use quorate_raft::{
    Configuration, ConfigurationChange, DropReason, Entry, EntryId, Envelope, GroupId, LogIndex,
    Member, Message, Millis, NodeId, Payload, Proposal, ProposalEnd, ProposalOutcome, ReadId,
    RequestId, Role, RoleStatus, SnapshotMeta,
};

pub use self::action::{Action, StopCause};
pub use self::applier::{Applier, JobTicket, Next, StoreWork};
use self::membership::Membership;
use self::queue::Queue;
pub use self::queue::Unsent;
use self::repairs::Offered;
use self::staged::StagedStates;
use crate::effect::Effect;
use crate::event::Event;
use crate::repair::Repair;
use crate::replica::Replica;

/// Settings of a host beside its replica's configuration.
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// A random number drawn at each start. It distinguishes this run's requests from earlier ones.
    pub boot: u64,
    /// The number of this member's disk ([`Member::incarnation`]); 0 if the configuration should
    /// not record it.
    pub incarnation: u64,
    /// The latest configuration known to be committed at the start; without members if none is
    /// known.
    pub committed: Configuration,
    /// The new record of a learner when it is promoted; `None` if it stays a learner. A leader
    /// promotes learners as soon as they have caught up.
    pub promoted: fn(&Member) -> Option<Member>,
    /// Whether this incarnation belongs to a member that knows that it lost its data. Such a report
    /// outweighs the log.
    pub is_reborn: fn(u64) -> bool,
}

/// How a host numbers the disks of members that lost their data.
#[derive(Clone, Copy, Debug)]
pub struct Reinstatement {
    /// The number that reinstates an incarnation when the configuration records it. It must be
    /// unique, and no incarnation itself.
    pub reinstated: fn(u64) -> u64,
    /// Whether an incarnation is that of an earlier disk than a recorded number.
    pub is_replaced_by: fn(u64, u64) -> bool,
}

/// A replica together with the requests that wait for it. It assigns request IDs, matches answers
/// with waiting requests, confirms reads in batches, keeps received snapshots until they are
/// installed or discarded, refuses work while the disk lags, and maintains the membership.
///
/// ```text
///   propose, change,        +------+   handle, take_effects   +---------+
///   read, stage, event ---> | Host | <----------------------> | Replica |
///          actions <------- +------+                          +---------+
/// ```
///
/// Call [`begin`](Self::begin), pass in everything that waits, and carry out the result of
/// [`take_actions`](Self::take_actions) in the order that [`Effect`] demands.
///
/// `P` waits for a proposal, `R` for a read, and `S` is a completely received snapshot.
///
/// Invariants:
/// - Each `P` and `R` leaves in exactly one [`Action`] or [`Unsent`], unless the member stops first or
///   its host drops it.
/// - An `S` that the log may refer to leaves only to be installed, or after a later one was.
#[derive(Debug)]
pub struct Host<P, R, S> {
    replica: Replica,
    group: GroupId,
    member: NodeId,
    boot: u64,
    now: Millis,
    /// The log has too much to write, so nothing that adds to it is accepted.
    log_is_behind: bool,
    sequence_last: u64,
    read_last: ReadId,
    /// New since the last `submit`.
    new_proposals: Vec<Proposal>,
    new_reads: Vec<R>,
    proposals: BTreeMap<u64, P>,
    queue: Queue<P>,
    reads: BTreeMap<ReadId, Vec<R>>,
    staged: StagedStates<S>,
    repair: Repair,
    /// States that a repair has brought, until the replica decides about them.
    offered: Vec<Offered<S>>,
    membership: Membership,
    /// An entry handed out in this batch removes this member.
    removed: bool,
    role: Role,
}

/// The requests that [`Host::submit`] made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Submitted {
    /// The ID under which all new reads are confirmed.
    pub read: Option<ReadId>,
    /// An automatic membership change of this leader.
    pub change: Option<RequestId>,
}

impl<P, R, S> Host<P, R, S> {
    /// For a replica that has not handled any event yet.
    pub fn new(replica: Replica, config: HostConfig) -> Self {
        let status = replica.status();
        let raft = &replica.config().raft;
        Self {
            group: raft.group,
            member: status.id,
            boot: config.boot,
            now: Millis(0),
            log_is_behind: false,
            sequence_last: 0,
            read_last: ReadId(0),
            new_proposals: Vec::new(),
            new_reads: Vec::new(),
            proposals: BTreeMap::new(),
            queue: Queue::new(raft.append_bytes_max),
            reads: BTreeMap::new(),
            staged: StagedStates::default(),
            repair: Repair::default(),
            offered: Vec::new(),
            membership: Membership::new(status.id, config),
            removed: false,
            role: status.role.role,
            replica,
        }
    }

    /// Ends the quarantine of a member when the log records that it is reinstated.
    ///
    /// The host must report [`Event::PeerReborn`] before [`peer_connected`](Self::peer_connected), and
    /// refuse the earlier disks of a member.
    #[must_use]
    pub fn with_reinstatement(mut self, numbers: Reinstatement) -> Self {
        self.membership.numbers = Some(numbers);
        self
    }

    /// Sets whether this member, as the leader, reinstates members that have caught up. Off at first,
    /// because all members must use [`with_reinstatement`](Self::with_reinstatement).
    pub fn set_reinstating(&mut self, reinstates: bool) {
        self.membership.reinstates = reinstates;
    }

    /// Read access to the replica.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// Requests whose proposals have neither ended nor been handed out to be applied.
    pub fn waiting_proposals(&self) -> impl Iterator<Item = &P> {
        self.proposals.values()
    }

    /// Reads that are neither served nor failed.
    pub fn waiting_reads(&self) -> impl Iterator<Item = &R> {
        self.reads.values().flatten().chain(&self.new_reads)
    }

    /// Received snapshots that are not installed yet.
    pub fn staged(&self) -> impl Iterator<Item = &SnapshotMeta> {
        self.staged.metas().chain(self.offered.iter().map(|offered| &offered.meta))
    }

    /// When to call [`begin`](Self::begin) and [`take_actions`](Self::take_actions) even without an
    /// event.
    pub fn next_deadline(&self) -> Option<Millis> {
        let queue = (!self.queue.is_empty()).then(|| self.queue.next_deadline(self.replica.node()));
        let deadlines =
            [self.replica.next_deadline(), self.membership.next_deadline(), queue.flatten()];
        deadlines.into_iter().flatten().chain(self.repair.next_deadline()).min()
    }

    /// Begins a batch, which happens at `now`. While `log_is_behind`, requests that would add to
    /// the log are refused.
    pub fn begin(&mut self, now: Millis, log_is_behind: bool) {
        self.now = now;
        self.log_is_behind = log_is_behind;
    }

    /// Passes an event to the replica. Returns whether it was accepted: while the log is behind,
    /// messages that would add to it are dropped, as a network might drop them.
    pub fn event(&mut self, event: Event) -> bool {
        if let Event::Peer(envelope) = &event
            && self.log_is_behind
            && is_write(envelope)
        {
            return false;
        }
        if let Event::PeerReborn(peer) = event {
            self.membership.peer_reborn(peer);
        }
        self.replica.handle(self.now, event);
        true
    }

    /// Proposes a command. Returns its ID.
    ///
    /// # Errors
    /// The log is behind, so the command was refused as overload.
    pub fn propose(&mut self, data: Arc<[u8]>, waiting: P) -> Result<RequestId, P> {
        if self.log_is_behind {
            return Err(waiting);
        }
        let request = self.next_request();
        self.proposals.insert(request.sequence, waiting);
        self.new_proposals.push(Proposal { request, data });
        Ok(request)
    }

    /// Queues a command. Queued commands that are committed keep their order. The host proposes each
    /// again while that is safe, until its deadline.
    ///
    /// The caller bounds the queue, and calls [`take_unsent`](Self::take_unsent) after each batch.
    pub fn enqueue(&mut self, data: Arc<[u8]>, deadline: Millis, waiting: P) {
        self.queue.push(data, deadline, waiting);
    }

    /// Queued commands that have neither ended nor been handed out to be applied.
    pub fn queued(&self) -> impl Iterator<Item = &P> {
        self.queue.requests()
    }

    /// Queued commands that are proposed, and not in this member's log yet, with their current IDs.
    pub fn queued_attempts(&self) -> impl Iterator<Item = (RequestId, &P)> {
        self.queue.unplaced()
    }

    /// Drops the queued commands that are not proposed, and whose requests no longer wait.
    pub fn drop_queued(&mut self, is_abandoned: impl Fn(&P) -> bool) {
        self.queue.drop_waiting(is_abandoned);
    }

    /// Gives up the queued commands that are not proposed, because the member stops.
    pub fn close_queue(&mut self) {
        self.queue.close();
    }

    /// The queued commands that were given up since the last call.
    pub fn take_unsent(&mut self) -> Vec<Unsent<P>> {
        self.queue.take_unsent()
    }

    /// Requests a membership change. Returns its ID.
    pub fn change(&mut self, change: ConfigurationChange, waiting: Option<P>) -> RequestId {
        let request = self.next_request();
        self.proposals.extend(waiting.map(|waiting| (request.sequence, waiting)));
        self.replica.handle(self.now, Event::ChangeConfiguration { request, change });
        request
    }

    /// Requests a linearizable read.
    pub fn read(&mut self, waiting: R) {
        self.new_reads.push(waiting);
    }

    /// Adds a peer's snapshot, which is complete and durable. `announcement` is the peer's
    /// `InstallSnapshot` message.
    ///
    /// # Panics
    /// If `announcement` is another message.
    pub fn stage(&mut self, announcement: Envelope, state: S) {
        let Message::InstallSnapshot { snapshot } = &announcement.message else {
            panic!("{:?} announces no snapshot", announcement.message);
        };
        self.staged.insert(snapshot.clone(), state);
        self.replica.handle(self.now, Event::Peer(announcement));
    }

    /// Reports that this entry is committed, for a host that learns it outside of Raft's messages.
    /// Does nothing unless the log has the entry.
    pub fn learn_commit(&mut self, entry: EntryId) {
        if self.replica.node().term_at(entry.index) == Some(entry.term) {
            self.replica.node_mut().resume_commit(entry.index);
        }
    }

    /// See [`Node::spread_terms`](quorate_raft::Node::spread_terms).
    pub fn spread_terms(&mut self, spread: u32) {
        self.replica.node_mut().spread_terms(spread);
    }

    /// Reports that a peer has connected with this incarnation.
    pub fn peer_connected(&mut self, peer: NodeId, incarnation: u64) {
        self.membership.incarnations.insert(peer, incarnation);
    }

    /// Reports that a peer has a committed configuration without this member, later than all that
    /// name it.
    pub fn disowned(&mut self) {
        self.membership.is_disowned = true;
    }

    /// Passes the gathered requests to the replica. [`take_actions`](Self::take_actions) does this
    /// too; call this to learn the IDs.
    pub fn submit(&mut self) -> Submitted {
        if !self.queue.is_empty() {
            self.submit_queued();
        }
        if !self.new_proposals.is_empty() {
            let proposals = mem::take(&mut self.new_proposals);
            self.replica.handle(self.now, Event::Propose(proposals));
        }
        let mut submitted = Submitted::default();
        if !self.new_reads.is_empty() {
            // One confirmation serves all reads that came before it.
            self.read_last = ReadId(self.read_last.0 + 1);
            self.reads.insert(self.read_last, mem::take(&mut self.new_reads));
            self.replica.handle(self.now, Event::Read(self.read_last));
            submitted.read = Some(self.read_last);
        }
        // The core refuses changes until the leader has committed in its term, and a refusal causes a
        // pause. Meanwhile members would acknowledge commands although the log does not know their disks.
        let node = self.replica.node();
        if node.role().role == Role::Leader
            && node.term_at(node.commit_index()) == Some(node.term())
            && let Some(change) = (self.membership.reinstatement(self.now, self.replica.node()))
                .or_else(|| self.membership.take_automatic_change(self.now))
        {
            let request = self.change(change, None);
            self.membership.automatic_change = Some(request.sequence);
            submitted.change = Some(request);
        }
        submitted
    }

    fn submit_queued(&mut self) {
        // The time may end this member's leadership. The round would then wait in the replica, and reach
        // the next leader before the earlier commands are decided.
        self.replica.handle(self.now, Event::Tick);
        self.queue.expire(self.now, self.replica.node());
        if self.log_is_behind {
            return self.queue.refused(DropReason::Overload, self.now);
        }
        let (member, boot, last) = (self.member, self.boot, &mut self.sequence_last);
        let round = self.queue.begin_round(self.now, self.replica.node(), || {
            *last += 1;
            RequestId { member, boot, sequence: *last }
        });
        if !round.is_empty() {
            self.replica.handle(self.now, Event::Propose(round));
        }
    }

    /// The forward of the queue's latest round, if it may be lost.
    fn repeated_forward(&mut self) -> Option<Envelope> {
        let node = self.replica.node();
        let message = Message::Forward { proposals: self.queue.take_repeats(self.now, node)? };
        let (to, term) = (node.leader()?, node.term());
        Some(Envelope { group: self.group, from: self.member, to, term, message })
    }

    fn next_request(&mut self) -> RequestId {
        self.sequence_last += 1;
        RequestId { member: self.member, boot: self.boot, sequence: self.sequence_last }
    }

    /// Ends a batch. Returns everything that the host must do now.
    pub fn take_actions(&mut self) -> Vec<Action<P, R, S>> {
        self.submit();
        let outdated = self.step_repair();
        let effects = self.replica.take_effects();
        let commit = self.replica.node().commit_index();
        let mut actions = Vec::with_capacity(effects.len());
        actions.extend(discard(outdated));
        for effect in effects {
            self.translate(effect, commit, &mut actions);
        }
        actions.extend(self.repeated_forward().map(Action::Send));
        for member in self.membership.reinstated() {
            self.replica.reinstate(member);
        }
        actions.extend(mem::take(&mut self.removed).then_some(Action::Leave));
        actions.extend(self.replica.take_commit_note().map(Action::NoteCommit));
        if self.staged().next().is_some() {
            let status = self.replica.status();
            actions.extend(discard(self.staged.take_unwanted(status.compacted, status.applied)));
        }
        // If there is a fault, it is the reason to stop.
        let is_faulty = actions.iter().any(|action| matches!(action, Action::Stop(_)));
        let cause = self.membership.stop_cause(self.now).filter(|_| !is_faulty);
        actions.extend(cause.map(Action::Stop));
        actions
    }

    fn translate(&mut self, effect: Effect, commit: LogIndex, actions: &mut Vec<Action<P, R, S>>) {
        actions.push(match effect {
            Effect::Send(envelope) => Action::Send(envelope),
            Effect::Persist(persist) => {
                let requests = persist.entries.iter().filter_map(|entry| entry.payload.request());
                self.queue.place(requests, self.now);
                Action::Persist { persist, commit }
            }
            Effect::CompactLog(meta) => Action::CompactLog(meta),
            Effect::Load(load) => Action::Load(load),
            Effect::Apply(entries) => {
                Action::Apply(entries.into_iter().map(|entry| self.with_waiting(entry)).collect())
            }
            Effect::Flush(meta) => Action::Flush(meta),
            Effect::InstallSnapshot(meta) => {
                let (state, obsolete) = self.staged.take(&meta);
                actions.push(Action::Install { meta, state });
                return actions.extend(discard(obsolete));
            }
            Effect::SendSnapshot(to) if self.replica.lacks_state() => {
                return self.replica.handle(self.now, Event::SnapshotSent { to, delivered: false });
            }
            Effect::SendSnapshot(to) => Action::SendSnapshot(to),
            Effect::EndProposal(end) => self.end_proposal(end),
            Effect::ServeRead(read) => {
                Action::ServeReads { read, waiting: self.reads.remove(&read).unwrap_or_default() }
            }
            Effect::FailRead(read, failure) => {
                let waiting = self.reads.remove(&read).unwrap_or_default();
                Action::FailReads { read, waiting, failure }
            }
            Effect::RoleChanged(change) => self.role_changed(change),
            Effect::ConfigurationChanged(configuration) => {
                self.membership.in_force(configuration.clone());
                Action::Configure(configuration)
            }
            Effect::Stop(fault) => Action::Stop(StopCause::Fault(fault)),
        });
    }

    /// Adds the request that waits for this entry.
    fn with_waiting(&mut self, entry: Entry) -> (Entry, Option<P>) {
        let request = entry.payload.request();
        let own = request.filter(|of| of.member == self.member && of.boot == self.boot);
        let waiting = own.and_then(|request| {
            self.proposals.remove(&request.sequence).or_else(|| self.queue.committed(request))
        });
        if let Payload::Configuration { configuration, .. } = &entry.payload {
            self.removed |= self.membership.committed(configuration, self.now);
        }
        (entry, waiting)
    }

    fn end_proposal(&mut self, end: ProposalEnd) -> Action<P, R, S> {
        let sequence = end.request.sequence;
        self.membership.automatic_change_ended(sequence, end.outcome, self.now);
        // Applying the entry answers a committed proposal.
        let waiting = match end.outcome {
            ProposalOutcome::Committed(_) => None,
            failure => (self.proposals.remove(&sequence))
                .or_else(|| self.queue.failed(end.request, failure, self.now)),
        };
        Action::EndProposal { end, waiting }
    }

    fn role_changed(&mut self, change: RoleStatus) -> Action<P, R, S> {
        let led = mem::replace(&mut self.role, change.role) == Role::Leader;
        let stepped_down = self.replica.node().last_step_down().filter(|_| led);
        Action::ChangeRole { change, stepped_down }
    }
}

fn discard<P, R, S>(states: Vec<(SnapshotMeta, S)>) -> impl Iterator<Item = Action<P, R, S>> {
    states.into_iter().map(|(meta, state)| Action::Discard { meta, state })
}

/// Whether this message would add to the log.
fn is_write(envelope: &Envelope) -> bool {
    match &envelope.message {
        Message::AppendRequest { entries, .. } => !entries.is_empty(),
        Message::Forward { .. } | Message::ForwardChange { .. } => true,
        _ => false,
    }
}

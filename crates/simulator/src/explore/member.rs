//! Executes the steps of one member: the real core, with everything that a host stores for it. A
//! step depends only on the member and the event, so each is computed once, however many states of
//! the group contain it.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_raft::{
    AppendResult, CANONICAL_NOW, Config, Configuration, ElectionTimeout, Entry, EntryId, Envelope,
    HardState, LogIndex, Message, Millis, Node, NodeId, Payload, Persist, Proposal, Recovered,
    RequestId, Role, SnapshotMeta, Term, WriteId,
};

use super::copies::Copies;
use super::network::Network;
use super::options::Bounds;
use crate::checkers::Verdict;
use crate::violation::{Checker, Violation};

/// The election timeout. Any value works, because the explorer chooses when it passes.
const ELECTION_TIMEOUT_MS: u64 = 1000;

const _: () = assert!(CANONICAL_NOW.0 > Millis(ELECTION_TIMEOUT_MS).0);

/// An event for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum What {
    /// The message of this number arrives.
    Deliver(u32),
    /// Its oldest write becomes durable.
    WriteDone,
    /// It restarts with only what is durable.
    Crash,
    /// Its election timeout passes. A leader has received no responses meanwhile.
    TimeOut,
    /// It has not heard from its leader for long enough to take part in an election.
    Doubt,
    /// A heartbeat is due.
    Beat,
    /// It receives the command of this number.
    Propose(u8),
    /// It receives the configuration change of this number.
    Change(u8),
    /// It receives a request to transfer leadership to the member at this place.
    Transfer(u8),
    /// Its disk is copied.
    Copy,
    /// It restarts from that copy, as a doubtful member.
    Restore,
    /// It asks a peer, and gets the answer of this number.
    Hear(u32),
    /// It stops waiting for unstarted learners.
    Skip,
}

/// The durable state of a member.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) disk: Disk,
    /// Requested writes, oldest first.
    pub(crate) writes: VecDeque<Persist>,
    /// The log after all writes.
    pub(crate) log: Vec<Entry>,
    pub(crate) crashes_left: u8,
    pub(crate) copies: Copies,
    /// The peers to which it has sent a probe.
    probed: Vec<NodeId>,
}

/// The result of a step.
#[derive(Debug)]
pub(crate) struct Stepped {
    pub(crate) member: Member,
    pub(crate) sent: Vec<Envelope>,
    /// The peers whose probe has ended, so that its messages no longer matter.
    pub(crate) given_up: Vec<NodeId>,
}

impl Hash for Member {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The other fields follow from these.
        let Self { node, disk, writes, crashes_left, copies, .. } = self;
        (node, disk, writes, crashes_left, copies).hash(state);
    }
}

fn config(id: NodeId, bounds: &Bounds) -> Config {
    Config {
        election_timeout: ElectionTimeout::Exact(ELECTION_TIMEOUT_MS),
        // Every response takes longer than a heartbeat interval, so a late message may be sent
        // again.
        heartbeat_interval_ms: 0,
        pre_vote: bounds.safeguards,
        check_quorum: bounds.safeguards,
        sticky_leader: bounds.safeguards,
        forward_proposals: false,
        proposal_timeout_ms: u64::MAX,
        // A message always has at least one entry, however large.
        append_bytes_max: if bounds.single_entries { 1 } else { usize::MAX },
        ..Config::new(id, 0)
    }
}

impl Disk {
    fn write(&mut self, persist: &Persist) {
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        replace_from(&mut self.entries, &persist.entries);
    }

    fn recovered(&self, snapshot: SnapshotMeta) -> Recovered {
        let mut terms: Vec<EntryId> = Vec::new();
        let mut configurations = Vec::new();
        for entry in &self.entries {
            if terms.last().is_none_or(|run| run.term != entry.id.term) {
                terms.push(entry.id);
            }
            if let Payload::Configuration { configuration, .. } = &entry.payload {
                configurations.push((entry.id.index, (**configuration).clone()));
            }
        }
        let last = self.entries.last().map_or(LogIndex(0), |entry| entry.id.index);
        let hard_state = self.hard_state;
        Recovered { hard_state, snapshot, terms, last, configurations, ..Recovered::default() }
    }
}

/// Truncates the log at the first of the new entries, and appends them.
fn replace_from(log: &mut Vec<Entry>, entries: &[Entry]) {
    if let Some(first) = entries.first() {
        log.truncate(position(first.id.index));
        log.extend_from_slice(entries);
    }
}

/// The position of an entry in a list of all entries.
fn position(index: LogIndex) -> usize {
    usize::try_from(index.0.saturating_sub(1)).expect("logs are short here")
}

impl Member {
    /// Creates a member with an empty disk.
    pub(crate) fn new(id: NodeId, bounds: &Bounds) -> Self {
        let mut member = Self {
            node: Node::new(config(id, bounds), Recovered::default(), CANONICAL_NOW),
            disk: Disk::default(),
            writes: VecDeque::new(),
            log: Vec::new(),
            crashes_left: bounds.crashes_of(id),
            copies: Copies::default(),
            probed: Vec::new(),
        };
        member.restart(bounds);
        member.node.take_ready();
        member.node.canonicalise();
        member
    }

    fn restart(&mut self, bounds: &Bounds) {
        let id = self.node.id();
        // A member that joins later starts without a configuration.
        let founders = if place(id) < bounds.founders() { bounds.founders() } else { 0 };
        let mut configuration = Configuration::of_voters((0..founders).map(self::id));
        configuration.learners = configuration.voters.split_off(&self::id(bounds.voters));
        let snapshot = SnapshotMeta { last: EntryId::default(), configuration };
        self.node = Node::new(config(id, bounds), self.disk.recovered(snapshot), CANONICAL_NOW);
        self.node.treat_unstarted(bounds.unstarted);
        if self.copies.is_doubtful {
            self.node.doubt();
        }
        self.writes.clear();
        self.log.clone_from(&self.disk.entries);
    }

    /// Returns the same member after a renaming.
    pub(crate) fn renamed(&self, name: impl Fn(NodeId) -> NodeId) -> Self {
        let mut renamed = self.clone();
        renamed.node.rename(&name);
        let hard_states = renamed.writes.iter_mut().filter_map(|write| write.hard_state.as_mut());
        let disks = renamed.copies.image.iter_mut().chain([&mut renamed.disk]);
        for hard_state in hard_states.chain(disks.map(|disk| &mut disk.hard_state)) {
            hard_state.vote = hard_state.vote.map(&name);
        }
        renamed.probed.iter_mut().for_each(|id| *id = name(*id));
        renamed.probed.sort_unstable();
        renamed
    }

    /// Returns the member after an event. A failed assertion of the core is a violation.
    pub(crate) fn step(
        &self,
        what: What,
        network: &Network,
        bounds: &Bounds,
    ) -> Result<Stepped, Violation> {
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            let mut member = self.clone();
            let mut sent = Vec::new();
            member.take(what, network, bounds);
            member.serve(bounds, &mut sent)?;
            member.copies.is_doubtful &= !member.node.remembers_promises();
            self.check_follows(&member, matches!(what, What::Crash | What::Restore))?;
            let given_up = self.renumber(&mut member, &mut sent);
            Ok(Stepped { member, sent, given_up })
        }));
        stepped.unwrap_or_else(|panic| Err(Violation::of_panic(&*panic)))
    }

    fn take(&mut self, what: What, network: &Network, bounds: &Bounds) {
        // The same for all members, so that requests do not distinguish states.
        let request = |sequence: u64| RequestId { member: NodeId(1), boot: 1, sequence };
        match what {
            What::Deliver(number) => self.node.step(network.wire(number).envelope.clone()),
            What::WriteDone => self.write_done(),
            What::Crash => {
                self.crashes_left -= 1;
                self.restart(bounds);
            }
            What::Copy => self.copies.image = Some(self.disk.clone()),
            What::Restore => {
                self.disk = self.copies.image.take().expect("its disk was copied");
                self.copies.is_doubtful = true;
                self.restart(bounds);
            }
            What::Hear(number) => network.answers.get(number).give_to(&mut self.node),
            What::Skip => _ = self.node.skip_unstarted(),
            What::TimeOut if bounds.safeguards => {
                self.node.advance(CANONICAL_NOW.after(ELECTION_TIMEOUT_MS));
            }
            What::TimeOut => self.node.campaign(),
            What::Doubt => self.node.forget_leader(),
            What::Beat => self.node.advance(CANONICAL_NOW),
            What::Propose(number) => {
                let data = Arc::from([number]);
                self.node.propose(Proposal { request: request(u64::from(number)), data });
            }
            What::Change(number) => {
                let change = bounds.changes[usize::from(number)].change.clone();
                // Commands use the lower numbers.
                let request = request(1000 + u64::from(number));
                self.node.change_configuration(request, change);
            }
            What::Transfer(to) => self.node.transfer_leadership(id(usize::from(to))),
        }
    }

    fn write_done(&mut self) {
        if let Some(persist) = self.writes.pop_front() {
            self.disk.write(&persist);
            self.node.persisted(persist.write);
        }
    }

    /// Executes the core's requests until there are none.
    fn serve(&mut self, bounds: &Bounds, sent: &mut Vec<Envelope>) -> Verdict {
        loop {
            let ready = self.node.take_ready();
            if ready.is_empty() {
                if bounds.slow_disks || self.writes.is_empty() {
                    return Ok(());
                }
                self.write_done();
                continue;
            }
            if let Some(fault) = ready.fault {
                return Err(Violation::new(Checker::Fault, fault.to_string()));
            }
            sent.extend(ready.messages);
            if let Some(persist) = ready.persist {
                replace_from(&mut self.log, &persist.entries);
                self.writes.push_back(persist);
            }
            for load in ready.loads {
                let to = position(load.to.next()).min(self.disk.entries.len());
                let entries = self.disk.entries[position(load.from).min(to)..to].to_vec();
                self.node.entries_loaded(load.id, entries);
            }
            for entry in ready.committed {
                let is_logged = self.log.get(position(entry.id.index)) == Some(&entry);
                Checker::StateMachineSafety.require(is_logged, || {
                    format!("{} applies {}, which is not in its log", self.node.id(), entry.id)
                })?;
                self.node.applied(entry.id.index);
            }
        }
    }

    /// Checks what must hold for every step of a single member.
    fn check_follows(&self, after: &Self, crashed: bool) -> Verdict {
        let (was, is) = (self.node.status(), after.node.status());
        let (id, term) = (is.id, is.role.term);
        let last = after.log.last().map_or(EntryId::default(), |entry| entry.id);
        Checker::DurablePromises.require(is.last == last, || {
            format!("{id} ends with {}, but has asked to write {last}", is.last)
        })?;
        if crashed {
            return Ok(());
        }
        Checker::DurableCommit.require(term >= was.role.term && is.commit >= was.commit, || {
            format!("{id} goes back in term or commit index")
        })?;
        let votes_again = term == was.role.term && was.vote.is_some() && is.vote != was.vote;
        Checker::VoteOnce.require(!votes_again, || format!("{id} votes twice in term {term}"))?;
        let leads_on = was.role.role == Role::Leader && is.role == was.role;
        let keeps_log = !leads_on || after.log.starts_with(&self.log);
        Checker::LogMatching
            .require(keeps_log, || format!("{id} leads term {term} and changes its log"))
    }

    /// Brings a member and its messages into canonical form. Returns the peers whose probe ended.
    fn renumber(&self, after: &mut Self, sent: &mut [Envelope]) -> Vec<NodeId> {
        let same_reign = self.node.role() == after.node.role();
        let probes = after.node.canonicalise();
        for (position, write) in (1..).zip(&mut after.writes) {
            write.write = WriteId(position);
        }
        for envelope in sent {
            match &mut envelope.message {
                Message::AppendRequest { sequence, .. } => {
                    *sequence = u64::from(probes.contains(&(envelope.to, *sequence)));
                }
                // An acceptance counts for any request. These numbers matter only for reads and lost
                // disks, which are not explored.
                Message::AppendResponse { sequence, result: AppendResult::Accepted { .. } }
                | Message::Heartbeat { sequence, .. }
                | Message::HeartbeatResponse { sequence } => *sequence = 0,
                _ => {}
            }
        }
        after.probed = probes.iter().map(|(peer, _)| *peer).collect();
        let lost = |peer: &&NodeId| same_reign && !probes.contains(&(**peer, 1));
        self.probed.iter().filter(lost).copied().collect()
    }
}

/// The place of a member in lists.
pub(crate) fn place(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).expect("members are few")
}

/// The member at a place.
pub(crate) fn id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

pub(crate) fn small(term: Term) -> u8 {
    u8::try_from(term.0).expect("terms are few")
}

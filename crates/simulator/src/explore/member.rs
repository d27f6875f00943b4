//! Executes the steps of one member: the real core, with everything that a host stores for it. A
//! step depends only on the member and the event, so each is computed once, however many states of
//! the group contain it.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_raft::{
    AppendResult, CANONICAL_NOW, Config, Configuration, ElectionTimeout, Entry, EntryId, LogIndex,
    Message, Millis, Node, NodeId, Proposal, ReadId, Ready, Recovered, Renumbering, Role,
    SnapshotMeta, Term, WriteId,
};

use super::clients::{Clients, Outcomes, change_request, command_request};
use super::copies::Copies;
use super::disk::{Disk, Write};
use super::machine::Machine;
use super::network::{Network, Packet};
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
    /// It receives the read of this number.
    Read(u8),
    /// It stores its state at this index, and discards its log up to there.
    Compact(u8),
    /// Its host reports that the snapshot for the member at this place is delivered, truly or not.
    SnapshotSent(u8),
    /// Its host reports that the snapshot for the member at this place has failed, truly or not.
    SnapshotFailed(u8),
    /// Its state machine installs the oldest snapshot that waits.
    Install,
    /// Its disk is copied.
    Copy,
    /// It restarts from that copy, as a doubtful member.
    Restore,
    /// It asks a peer, and gets the answer of this number.
    Hear(u32),
    /// It stops waiting for unstarted learners.
    Skip,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) disk: Disk,
    /// Requested writes, oldest first.
    pub(crate) writes: VecDeque<Write>,
    /// The log after all writes.
    pub(crate) log: Vec<Entry>,
    pub(crate) machine: Machine,
    pub(crate) clients: Clients,
    pub(crate) crashes_left: u8,
    pub(crate) copies: Copies,
    /// The peers to which it has sent a probe.
    probed: Vec<NodeId>,
    /// The number of its latest heartbeat; 0 unless it leads and a read waits.
    heartbeat_last: u64,
}

/// What a step causes outside of its member.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) sent: Vec<Packet>,
    pub(crate) outcomes: Outcomes,
    /// The peers whose probe has ended, so that its messages no longer matter.
    pub(crate) given_up: Vec<NodeId>,
    /// The new numbers of the member's earlier heartbeats, by their old ones; empty if none changes.
    pub(crate) heartbeats: Vec<u64>,
}

impl Hash for Member {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The other fields follow from these.
        let Self { node, disk, writes, machine, clients, crashes_left, copies, .. } = self;
        (node, disk, writes, machine, clients, crashes_left, copies).hash(state);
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
        forward_proposals: bounds.forwards,
        proposal_timeout_ms: u64::MAX,
        read_timeout_ms: u64::MAX,
        // A leader begins a round for each copy of a follower's request, and copies have no bound.
        // This leaves room for one copy.
        reads_max: usize::from(bounds.reads) + 1,
        uncommitted_bytes_max: if bounds.overload { 1 } else { usize::MAX },
        snapshot_timeout_ms: ELECTION_TIMEOUT_MS,
        snapshot_retry_ms: 0,
        // A message always has at least one entry, however large.
        append_bytes_max: if bounds.single_entries { 1 } else { usize::MAX },
        ..Config::new(id, 0)
    }
}

impl Member {
    /// Creates a member with an empty disk.
    pub(crate) fn new(id: NodeId, bounds: &Bounds) -> Self {
        let mut member = Self {
            node: Node::new(config(id, bounds), Recovered::default(), CANONICAL_NOW),
            disk: Disk::default(),
            writes: VecDeque::new(),
            log: Vec::new(),
            machine: Machine::default(),
            clients: Clients::default(),
            crashes_left: bounds.crashes_of(id),
            copies: Copies::default(),
            probed: Vec::new(),
            heartbeat_last: 0,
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
        self.machine = Machine { applied: self.disk.stored, ..Machine::default() };
        self.clients = Clients::default();
    }

    /// Returns the same member after a renaming.
    pub(crate) fn renamed(&self, name: impl Fn(NodeId) -> NodeId) -> Self {
        let mut renamed = self.clone();
        renamed.node.rename(&name);
        let persists = renamed.writes.iter_mut().filter_map(Write::persist_mut);
        let hard_states = persists.filter_map(|persist| persist.hard_state.as_mut());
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
    ) -> Result<(Self, Effects), Violation> {
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            let (mut member, mut effects) = (self.clone(), Effects::default());
            let received = match what {
                What::Deliver(number) => &network.wire(number).state[..],
                _ => &[],
            };
            member.take(what, network, bounds)?;
            member.serve(received, bounds, &mut effects)?;
            member.copies.is_doubtful &= !member.node.remembers_promises();
            self.check_follows(&member, matches!(what, What::Crash | What::Restore))?;
            member.check_snapshot()?;
            member.clients.check_waiting(&member.node, member.state())?;
            self.renumber(&mut member, &mut effects);
            Ok((member, effects))
        }));
        stepped.unwrap_or_else(|panic| Err(Violation::of_panic(&*panic)))
    }

    fn take(&mut self, what: What, network: &Network, bounds: &Bounds) -> Verdict {
        // Outcomes tell states apart that are otherwise equal, so only forwards pay for them.
        let mut awaited = |request| {
            if bounds.forwards {
                self.clients.propose(request);
            }
            request
        };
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
                let request = awaited(command_request(number));
                self.node.propose(Proposal { request, data: Arc::from([number]) });
            }
            What::Change(number) => {
                let change = bounds.changes[usize::from(number)].change.clone();
                let request = awaited(change_request(number));
                self.node.change_configuration(request, change);
            }
            What::Transfer(to) => self.node.transfer_leadership(id(usize::from(to))),
            What::Read(number) => {
                self.clients.reads |= 1 << number;
                self.node.read(ReadId(number.into()));
            }
            What::Compact(index) => self.node.compact(LogIndex(index.into())),
            What::SnapshotSent(to) => self.node.snapshot_sent(id(usize::from(to)), true),
            What::SnapshotFailed(to) => {
                self.node.snapshot_sent(id(usize::from(to)), false);
                // The leader gives the snapshot up with its next heartbeat.
                self.node.advance(CANONICAL_NOW);
            }
            What::Install => return self.install(),
        }
        Ok(())
    }

    fn write_done(&mut self) {
        let Some(write) = self.writes.pop_front() else { return };
        self.disk.write(&write);
        if let Write::Persist { persist, .. } = write {
            self.node.persisted(persist.write);
        }
    }

    /// Executes the core's requests until there are none. `received` is the state that came with
    /// this step's message.
    fn serve(&mut self, received: &[Entry], bounds: &Bounds, effects: &mut Effects) -> Verdict {
        loop {
            let ready = self.node.take_ready();
            if !ready.is_empty() {
                self.execute(ready, received, bounds, effects)?;
            } else if bounds.slow_disks {
                return Ok(());
            } else if !self.writes.is_empty() {
                self.write_done();
            } else if !self.machine.installs.is_empty() {
                self.install()?;
            } else {
                return Ok(());
            }
        }
    }

    fn execute(
        &mut self,
        ready: Ready,
        received: &[Entry],
        bounds: &Bounds,
        effects: &mut Effects,
    ) -> Verdict {
        if let Some(fault) = ready.fault {
            return Err(Violation::new(Checker::Fault, fault.to_string()));
        }
        effects.sent.extend(ready.messages.into_iter().map(Packet::from));
        if let Some(persist) = ready.persist {
            let state = if persist.snapshot.is_some() { received.to_vec() } else { Vec::new() };
            let write = Write::Persist { persist, state };
            write.change(&mut self.log);
            self.writes.push_back(write);
        }
        if let Some(snapshot) = ready.compact {
            self.disk.stored = self.disk.stored.max(snapshot.last.index);
            self.writes.push_back(Write::Compact(snapshot));
        }
        for load in ready.loads {
            self.node.entries_loaded(load.id, self.disk.load(&load));
        }
        for entry in &ready.committed {
            self.apply(entry)?;
        }
        self.machine.installs.extend(ready.install.map(|snapshot| snapshot.last.index));
        for to in ready.snapshots {
            self.send_snapshots(to, &mut effects.sent)?;
        }
        let mut clients = self.clients;
        for end in ready.proposals.into_iter().filter(|_| bounds.forwards) {
            clients.end_proposal(end, self.state(), &mut effects.outcomes)?;
        }
        for end in ready.reads {
            clients.end_read(end, &mut effects.outcomes)?;
        }
        self.clients = clients;
        Ok(())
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

    /// Brings a member and its messages into canonical form.
    fn renumber(&self, after: &mut Self, effects: &mut Effects) {
        let same_reign = self.node.role() == after.node.role();
        let Renumbering { probes, heartbeats } = after.node.canonicalise();
        // After the end of a leadership, no heartbeat confirms anything.
        let renumbered = |old: u64| {
            let known = usize::try_from(old).ok().and_then(|old| heartbeats.get(old));
            known.copied().unwrap_or(0)
        };
        let persists = after.writes.iter_mut().filter_map(Write::persist_mut);
        for (position, persist) in (1..).zip(persists) {
            persist.write = WriteId(position);
        }
        for Packet { envelope, .. } in &mut effects.sent {
            match &mut envelope.message {
                Message::AppendRequest { sequence, .. } => {
                    *sequence = u64::from(probes.contains(&(envelope.to, *sequence)));
                }
                // An acceptance counts for any request.
                Message::AppendResponse { sequence, result: AppendResult::Accepted { .. } } => {
                    *sequence = 0;
                }
                Message::Heartbeat { sequence, .. } => *sequence = renumbered(*sequence),
                _ => {}
            }
        }
        after.heartbeat_last = heartbeats.last().copied().unwrap_or(0);
        if (0..=self.heartbeat_last).any(|old| renumbered(old) != old) {
            effects.heartbeats = (0..=self.heartbeat_last).map(renumbered).collect();
        }
        after.probed = probes.iter().map(|(peer, _)| *peer).collect();
        let lost = |peer: &&NodeId| same_reign && !probes.contains(&(**peer, 1));
        effects.given_up = self.probed.iter().filter(lost).copied().collect();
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

//! A running member: its host, its mark, and the work that they request.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use quorate_raft::{
    Config, Configuration, ConfigurationChange, Entry, EntryId, LogIndex, MemberChange, Millis,
    Node, NodeId, Persist, Role, Term,
};
use quorate_raft_founding::admission::{Forks, Own};
use quorate_raft_founding::elections::{Election, Position};
use quorate_raft_founding::mark::{Claim, Epoch, Files, Mark, Start};
use quorate_replica::repair::{RepairAction, Report};
use quorate_replica::{Action, Event, Host, HostConfig, Replica, ReplicaConfig, StopCause};

use super::calls::{self, Call, Errand, Inbound, Peer};
use super::directory::{Address, Directory, address_in, record};
use super::{Power, World, oracle, parcels};
use crate::checkers::Verdict;

// How likely these are in one step, in a thousand.
const WRITE_PERMILLE: u64 = 100;
const COMPACTION_PERMILLE: u64 = 4;
const MARK_STORED_PERMILLE: u64 = 400;

pub(super) struct Process {
    pub(super) number: u64,
    pub(super) host: Host<(), (), ()>,
    /// The epoch of this run. The mark may already have that of the next.
    pub(super) epoch: Epoch,
    /// The directory gets it a little later.
    pub(super) mark: Mark,
    pub(super) mark_changes: u64,
    mark_changes_stored: u64,
    pub(super) position: Position,
    /// The latest committed member list, from its log or from a peer.
    pub(super) roster: Configuration,
    pub(super) peers: BTreeMap<NodeId, Peer>,
    pub(super) inbound: BTreeMap<NodeId, Inbound>,
    /// Its calls that wait for an answer, by their numbers.
    pub(super) calls: BTreeMap<u64, Call>,
    pub(super) forks: Forks,
    /// The members with which it has reported a fork.
    pub(super) reported_forks: BTreeSet<NodeId>,
    /// The state that has arrived last.
    pub(super) staged: Vec<Entry>,
    /// Whether the host has had an input since its last actions.
    has_input: bool,
}

impl Process {
    pub(super) fn node(&self) -> &Node {
        self.host.replica().node()
    }

    pub(super) fn input(&mut self) -> &mut Host<(), (), ()> {
        self.has_input = true;
        &mut self.host
    }

    pub(super) fn leads(&self) -> bool {
        self.node().role().role == Role::Leader
    }

    pub(super) fn members(&self) -> &Configuration {
        let logged = self.node().configuration();
        if logged.version >= self.roster.version { logged } else { &self.roster }
    }

    pub(super) fn recorded(&self, id: NodeId) -> Option<Address> {
        address_in(self.members(), id).or_else(|| address_in(&self.roster, id))
    }

    pub(super) fn learn_roster(&mut self, roster: &Configuration) {
        if roster.version > self.roster.version {
            self.roster = roster.clone();
        }
    }

    /// No disk is lost here, so a member's ID serves as its incarnation.
    pub(super) fn claim(&self, peer: NodeId) -> Claim {
        Claim { epoch: self.epoch, ..self.mark.claim(self.number, self.position, peer.0) }
    }

    pub(super) fn judge<T>(&mut self, step: impl FnOnce(Own<'_>) -> T) -> T {
        let (epoch, position) = (self.epoch, self.position);
        self.edit_mark(|mark| step(Own { mark, epoch, position }))
    }

    pub(super) fn edit_mark<T>(&mut self, change: impl FnOnce(&mut Mark) -> T) -> T {
        let before = self.mark.clone();
        let result = change(&mut self.mark);
        self.mark_changes += u64::from(self.mark != before);
        result
    }

    pub(super) fn change(&mut self, step: MemberChange) {
        let change = ConfigurationChange { steps: vec![step], ..ConfigurationChange::default() };
        self.input().change(change, None);
    }

    fn note_position(&mut self) {
        let (node, index) = (self.node(), self.node().status().commit);
        let committed = node.term_at(index).map(|term| EntryId { term, index }).unwrap_or_default();
        self.position = Position { term: node.term(), committed };
        if let Some(committed) = self.node().snapshot_at(index) {
            self.learn_roster(&committed.configuration);
        }
    }

    fn record_moved_member(&mut self, own: Address) {
        let callers = self.inbound.iter().map(|(&id, inbound)| (id, inbound.address));
        let moved = callers.chain([(self.node().id(), own)]).find(|&(id, address)| {
            address_in(self.members(), id).is_some_and(|recorded| recorded != address)
        });
        if let Some((id, address)) = moved {
            self.change(MemberChange::Record { id, member: record(address) });
        }
    }
}

fn open_mark(world: &mut World, place: usize) -> Mark {
    let machine = &mut world.machines[place];
    let (mut mark, term) = (machine.directory.mark.clone(), machine.directory.log.hard_state.term);
    let files = mem::replace(&mut machine.directory.files, Files::Same);
    let address = &machine.address.to_string();
    // A log that was just created has no copies.
    let doubting = if mark == Mark::default() { Default::default() } else { world.doubting };
    if mem::take(&mut mark.is_duplicate) {
        // An operator has vouched for it.
        mark.overtake(mark.epoch, world.run.rng.number());
    }
    mark.start(Start { files, address, doubting, term, random: world.run.rng.number() });
    world.machines[place].directory.mark = mark.clone();
    mark
}

pub(super) fn start(world: &mut World, place: usize) {
    let (mark, number, now) =
        (open_mark(world, place), world.run.serial(), Millis(world.run.now_ms));
    world.note_at(if mark.is_doubtful { "a start is doubtful" } else { "a start" }, place);
    let directory = &world.machines[place].directory;
    let raft = Config::new(directory.id, world.run.rng.number());
    let mut replica = Replica::new(ReplicaConfig::new(raft, number), directory.recover(), now);
    replica.resume_commit(directory.commit);
    let config = HostConfig {
        boot: number,
        incarnation: 0,
        committed: directory.snapshot.configuration.clone(),
        promoted: |member| Some(member.clone()),
        is_reborn: |_| false,
    };
    let mut host = Host::new(replica, config);
    if mark.is_doubtful {
        host.doubt();
    }
    host.begin(now, false);
    let mut process = Process {
        number,
        host,
        epoch: mark.epoch,
        mark,
        mark_changes: 0,
        mark_changes_stored: 0,
        position: Position::default(),
        roster: directory.joined.clone(),
        peers: BTreeMap::new(),
        inbound: BTreeMap::new(),
        calls: BTreeMap::new(),
        forks: Forks::default(),
        reported_forks: BTreeSet::new(),
        staged: Vec::new(),
        has_input: true,
    };
    process.note_position();
    world.machines[place].power = Power::On(Box::new(process));
}

pub(super) fn stop_cleanly(world: &mut World, place: usize, power: Power) {
    if let Some((process, directory)) = world.machines[place].running() {
        directory.mark = Mark { is_running: false, ..process.mark.clone() };
    }
    world.machines[place].power = power;
}

/// Lets time pass. Clients cannot tell copies apart, so they use any leader.
pub(super) fn tick(world: &mut World, place: usize) {
    let (address, now) = (world.machines[place].address, Millis(world.run.now_ms));
    let Some((process, directory)) = world.machines[place].running() else { return };
    process.host.begin(now, false);
    if process.host.next_deadline().is_some_and(|due| due <= now) {
        process.input().event(Event::Tick);
    }
    if process.mark_changes_stored < process.mark_changes
        && world.run.rng.chance(MARK_STORED_PERMILLE)
    {
        (directory.mark, process.mark_changes_stored) =
            (process.mark.clone(), process.mark_changes);
    }
    if world.run.rng.chance(COMPACTION_PERMILLE) {
        process.input().event(Event::Compact(directory.commit));
    }
    if process.leads() && world.run.rng.chance(WRITE_PERMILLE) {
        process.input().propose([0].into(), ()).expect("the log is never behind");
        process.record_moved_member(address);
    }
}

/// Does the work that the host requests, until there is none.
pub(super) fn act(world: &mut World, place: usize) -> Verdict {
    while let Some((process, _)) = world.machines[place].running()
        && mem::take(&mut process.has_input)
    {
        let (mut actions, repairs) =
            (process.host.take_actions(), process.host.take_repair_actions());
        if process.position.committed.index != process.node().status().commit {
            process.note_position();
        }
        // A new leader records its election before it sends.
        actions.sort_by_key(|action| matches!(action, Action::Send(_) | Action::SendSnapshot(_)));
        actions.into_iter().try_for_each(|action| carry_out(world, place, action))?;
        repairs.into_iter().for_each(|action| repair(world, place, action));
    }
    Ok(())
}

fn carry_out(world: &mut World, place: usize, action: Action<(), (), ()>) -> Verdict {
    let Some((process, directory)) = world.machines[place].running() else { return Ok(()) };
    match action {
        Action::Send(envelope) => parcels::send(world, place, envelope, Vec::new()),
        Action::SendSnapshot(to) => parcels::send_snapshot(world, place, to),
        Action::Persist { persist, commit } => {
            let written = persist.entries.len();
            write(process, directory, persist, commit)?;
            world.oracle.check_written(directory, written)?;
        }
        Action::NoteCommit(commit) => directory.commit = commit,
        Action::CompactLog(snapshot) => directory.snapshot = snapshot,
        Action::Load(load) => {
            let entries = directory.log.load(&load);
            process.input().event(Event::EntriesLoaded { load: load.id, entries });
        }
        Action::Apply(entries) => {
            let (last, _) = entries.last().expect("there is something to apply");
            process.input().event(Event::Applied(last.id.index));
            entries.into_iter().try_for_each(|(entry, _)| oracle::applied(world, place, entry))?;
        }
        Action::Install { meta, .. } => {
            process.input().event(Event::Applied(meta.last.index));
            world.note_at("a state is installed", place);
        }
        Action::ChangeRole { change, .. } if change.role == Role::Leader => {
            record_election(world, place, change.term);
            oracle::elected(world, place, change.term)?;
        }
        Action::Stop(cause) => {
            if let StopCause::Fault(fault) = cause {
                oracle::failed(world, place, &fault)?;
            }
            world.machines[place].power = Power::Retired;
        }
        _ => {}
    }
    Ok(())
}

fn write(
    process: &mut Process,
    directory: &mut Directory,
    mut persist: Persist,
    commit: LogIndex,
) -> Verdict {
    if let Some(snapshot) = persist.snapshot.take() {
        oracle::check_state(directory, &process.staged)?;
        (directory.log.entries, directory.snapshot) = (mem::take(&mut process.staged), snapshot);
    }
    directory.commit = commit;
    process.input().event(Event::Persisted(directory.log.persist(persist)));
    Ok(())
}

fn record_election(world: &mut World, place: usize, term: Term) {
    let number = world.run.rng.number();
    if let Some((process, _)) = world.machines[place].running()
        && let Some(base) = process.node().entry_ids().last_before(term)
    {
        process.edit_mark(|mark| mark.elections.insert(term, Election { number, base }));
    }
}

fn repair(world: &mut World, place: usize, action: RepairAction) {
    let Some((process, _)) = world.machines[place].running() else { return };
    match action {
        RepairAction::Ask { peer, round, question } => {
            calls::dial(world, place, peer, Errand::Question { round, question });
        }
        RepairAction::FetchState { peer, at_least } => {
            calls::dial(world, place, peer, Errand::State { at_least });
        }
        RepairAction::KeepRemains { .. } => world.note_at("owed entries are dropped", place),
        RepairAction::Report(Report::Trusted) => {
            process.judge(|own| own.mark.is_doubtful &= own.mark.epoch != own.epoch);
            world.note_at("a doubt ends", place);
        }
        _ => {}
    }
}

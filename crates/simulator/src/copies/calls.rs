//! The caller's side of the network: finds a peer, calls it, and acts on the reply.

use std::mem;

use quorate_raft::{Entry, LogIndex, NodeId, SnapshotMeta, Term};
use quorate_raft_founding::admission::{Outcome, Source};
use quorate_raft_founding::mark::{self, Objection};
use quorate_replica::Event;
use quorate_replica::repair::{Answer, Question, RepairEvent, Round};

use super::directory::Address;
use super::parcels::{self, Content};
use super::process::{Process, stop_cleanly};
use super::{Power, Purpose, World, handshakes, oracle};
use crate::checkers::Verdict;

/// How likely a member calls its missing peers in one step, in a thousand.
const CALL_PERMILLE: u64 = 200;
/// How likely a failed call is followed by the report of another address.
const REPORT_PERMILLE: u64 = 500;
/// How likely such a call only brings the member list.
const LIST_PERMILLE: u64 = 100;
/// Milliseconds after which a caller gives an address up.
const TIMEOUT_MS: u64 = 800;
/// Milliseconds for which a refused process still runs, at most.
const STOPPING_MS_MAX: u64 = 300;
/// Milliseconds until a service manager starts a member again that has exited.
const RESTART_MS: u64 = 1000;

/// How a process reaches one member.
#[derive(Default)]
pub(super) struct Peer {
    reported: Option<Address>,
    answering: Option<Address>,
    pub(super) outbound: Option<Outbound>,
}

/// The caller's end of a connection for messages.
#[derive(Clone, Copy)]
pub(super) struct Outbound {
    pub(super) connection: u64,
    pub(super) to: usize,
    /// How often the mark had changed at the last claim.
    pub(super) claimed: Option<u64>,
    /// When the last message arrives.
    pub(super) busy_until_ms: u64,
}

/// The receiver's end.
pub(super) struct Inbound {
    pub(super) connection: u64,
    pub(super) process: u64,
    pub(super) address: Address,
}

/// A call that waits for its reply.
pub(super) struct Call {
    peer: NodeId,
    errand: Errand,
    /// The address that it tries now is last.
    addresses: Vec<Address>,
}

/// What a caller wants.
#[derive(Clone)]
pub(super) enum Errand {
    Messages,
    /// It only brings its member list, as a guest.
    List,
    Question {
        round: Round,
        question: Question,
    },
    State {
        at_least: LogIndex,
    },
}

pub(super) enum Reply {
    Connected { to: usize },
    Answer(Answer),
    State(Term, SnapshotMeta, Vec<Entry>),
    Refused(Objection),
    Timeout,
}

impl Process {
    pub(super) fn listens_to(&self, peer: NodeId, connection: u64) -> bool {
        self.inbound.get(&peer).is_some_and(|inbound| inbound.connection == connection)
    }
}

pub(super) fn process(world: &mut World, place: usize) -> &mut Process {
    world.machines[place].running().expect("only a running process gets a parcel").0
}

pub(super) fn is_connected(world: &World, from: usize, peer: NodeId) -> bool {
    let caller = &world.machines[from];
    let outbound = caller.process().and_then(|process| process.peers.get(&peer)?.outbound);
    outbound.is_some_and(|Outbound { connection, to, .. }| {
        let listens = |receiver: &Process| receiver.listens_to(caller.directory.id, connection);
        world.reaches(from, to) && world.machines[to].process().is_some_and(listens)
    })
}

pub(super) fn reconnect(world: &mut World, from: usize) {
    let machine = &world.machines[from];
    let Some(caller) = machine.process().filter(|_| world.run.rng.chance(CALL_PERMILLE)) else {
        return;
    };
    let id = machine.directory.id;
    let listed = caller.members().members.keys().chain(caller.roster.members.keys());
    let mut missing = Vec::from_iter(listed.chain(caller.inbound.keys()).copied());
    missing.sort_unstable();
    missing.dedup();
    let waits_for = |peer| {
        caller
            .calls
            .values()
            .any(|call| call.peer == peer && matches!(call.errand, Errand::Messages))
    };
    missing.retain(|&peer| peer != id && !is_connected(world, from, peer) && !waits_for(peer));
    for peer in missing {
        let caller = process(world, from);
        if caller.peers.entry(peer).or_default().outbound.take().is_some() {
            caller.input().event(Event::PeerUnreachable(peer));
        }
        let is_list = world.run.rng.chance(LIST_PERMILLE);
        dial(world, from, peer, if is_list { Errand::List } else { Errand::Messages });
    }
}

/// The machine that answers at an address as this member. Staging takes no address from production.
pub(super) fn resident(world: &World, from: usize, address: Address, id: NodeId) -> Option<usize> {
    let (to, machine) = (world.machines.iter().enumerate())
        .filter(|(_, machine)| machine.address == address && !machine.is_retired())
        .max_by_key(|(_, machine)| machine.purpose == Purpose::Production)?;
    (world.reaches(from, to)
        && !world.muted.contains(&from)
        && machine.directory.id == id
        && machine.process().is_some())
    .then_some(to)
}

pub(super) fn dial(world: &mut World, from: usize, peer: NodeId, errand: Errand) {
    let caller = process(world, from);
    let recorded = caller.recorded(peer);
    let known = caller.peers.entry(peer).or_default();
    let mut addresses = Vec::from_iter(known.reported.into_iter().chain(recorded));
    addresses.sort_by_key(|&address| Some(address) == known.answering);
    try_addresses(world, from, Call { peer, errand, addresses });
}

fn try_addresses(world: &mut World, from: usize, mut call: Call) {
    while let Some(&address) = call.addresses.last() {
        if let Some(to) = resident(world, from, address, call.peer) {
            let (number, end_ms) = (world.run.serial(), world.run.now_ms + TIMEOUT_MS);
            handshakes::begin(world, number, [from, to], call.errand.clone());
            parcels::schedule_at(world, end_ms, from, Content::Reply(number, Reply::Timeout));
            process(world, from).calls.insert(number, call);
            return;
        }
        call.addresses.pop();
    }
    hear_of_address(world, from, call.peer);
    fail(world, from, &call, None).expect("only an objection stops a member");
}

pub(super) fn handle_reply(world: &mut World, from: usize, number: u64, reply: Reply) -> Verdict {
    let caller = process(world, from);
    let Some(mut call) = caller.calls.remove(&number) else { return Ok(()) };
    let (peer, address) = (call.peer, call.addresses.pop());
    let is_recorded = address == caller.recorded(peer);
    let source = if is_recorded { Source::Recorded } else { Source::Reported };
    let is_from_peer = match reply {
        Reply::Timeout | Reply::Refused(Objection::ReceiverReplaced | Objection::Later) => false,
        Reply::Refused(_) => source.is_believed_by(&caller.mark),
        _ => true,
    };
    if !is_from_peer {
        try_addresses(world, from, call);
        return Ok(());
    }
    let known = caller.peers.entry(peer).or_default();
    (known.answering, known.reported) = (address, known.reported.filter(|_| !is_recorded));
    match (reply, &call.errand) {
        (Reply::Connected { to }, _) => {
            known.outbound =
                Some(Outbound { connection: number, to, claimed: None, busy_until_ms: 0 });
            return heed(world, from, peer, None);
        }
        (Reply::Answer(answer), &Errand::Question { round, .. }) => {
            caller.input().repair_event(RepairEvent::Answered { peer, round, answer });
        }
        (Reply::State(term, snapshot, state), &Errand::State { at_least })
            if snapshot.last.index >= at_least =>
        {
            caller.staged = state;
            caller.input().adopt(term, snapshot, ());
            world.note_at("a copy fetches a state", from);
        }
        (Reply::Refused(objection), _) => return fail(world, from, &call, Some(objection)),
        _ => return fail(world, from, &call, None),
    }
    Ok(())
}

fn fail(world: &mut World, from: usize, call: &Call, objection: Option<Objection>) -> Verdict {
    let event = match call.errand {
        Errand::Messages => return heed(world, from, call.peer, objection),
        Errand::List => return Ok(()),
        Errand::Question { round, .. } => {
            RepairEvent::Answered { peer: call.peer, round, answer: Answer::None }
        }
        Errand::State { .. } => RepairEvent::FetchFailed,
    };
    parcels::schedule(world, from, Content::Failure(event));
    Ok(())
}

/// Any copy of a member can report its address, as Consul's servers do when they join.
fn hear_of_address(world: &mut World, from: usize, peer: NodeId) {
    let copies = world.machines.iter().enumerate().filter(|(place, machine)| {
        machine.directory.id == peer && machine.process().is_some() && world.reaches(from, *place)
    });
    let addresses = Vec::from_iter(copies.map(|(_, machine)| machine.address));
    if !addresses.is_empty() && world.run.rng.chance(REPORT_PERMILLE) {
        let address = world.run.rng.pick(&addresses);
        process(world, from).peers.entry(peer).or_default().reported = Some(address);
    }
}

/// Gives the outcome of a call for messages to the shipped rules, which may stop the caller.
fn heed(world: &mut World, place: usize, peer: NodeId, objection: Option<Objection>) -> Verdict {
    let random = world.run.rng.number();
    let caller = process(world, place);
    let (voters, mut forks) = (&caller.members().voters.clone(), mem::take(&mut caller.forks));
    let verdict = caller.judge(|own| forks.heed(own, Outcome { peer, objection, voters, random }));
    caller.forks = forks;
    let Some(verdict) = verdict else { return Ok(()) };
    oracle::check_verdict(caller, verdict)?;
    let end_ms = world.run.now_ms + world.run.rng.below(STOPPING_MS_MAX);
    parcels::schedule_at(world, end_ms, place, Content::Stop(verdict));
    Ok(())
}

/// A member that would join again with an empty disk stays away: other simulations cover that.
pub(super) fn stop(world: &mut World, place: usize, verdict: mark::Verdict) -> Verdict {
    let (event, power) = match verdict {
        mark::Verdict::Duplicate if world.has_twin(place) => ("a duplicate exits", Power::Retired),
        mark::Verdict::Duplicate => {
            ("a member exits as a duplicate", Power::OffUntil(world.run.now_ms + RESTART_MS))
        }
        mark::Verdict::Outdated => ("an outdated directory starts again", Power::OffUntil(0)),
        mark::Verdict::OtherHistory => ("a member of another history exits", Power::Retired),
        mark::Verdict::LostWrites(_) => {
            ("a member raises the alarm for lost writes", Power::Retired)
        }
    };
    world.note_at(event, place);
    stop_cleanly(world, place, power);
    oracle::check_undisturbed(world, place, event)
}

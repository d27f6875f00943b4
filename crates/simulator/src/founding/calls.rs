//! Connects members by handshakes, and carries their messages.

use quorate_raft::{Envelope, NodeId};
use quorate_raft_founding::healing::Problem;
use quorate_raft_founding::meeting::{GivesWay, Meeting};
use quorate_replica::Event;

use super::machine::{Connection, Member, REBORN, State};
use super::oracle::{self, Causes};
use super::{World, id_of, place_of};
use crate::violation::Violation;

/// How likely a member calls a missing peer in one step, in a thousand.
const CALL_PERMILLE: u64 = 100;
const DELAY_MS_MAX: u64 = 60;

pub(super) struct Parcel {
    due_ms: u64,
    envelope: Envelope,
    sender_disk: u64,
    receiver_boot: u64,
    causes: Causes,
}

fn connection(world: &World, from: usize, to: NodeId) -> Option<&Connection> {
    let receiver = world.machines[place_of(to)].member()?;
    let connection = world.machines[from].member()?.connections.get(&to)?;
    (connection.boot == receiver.boot && world.reaches(from, place_of(to))).then_some(connection)
}

pub(super) fn reconnect(world: &mut World, from: usize) {
    let Some(member) = world.machines[from].member() else { return };
    // A peer that has connected has also sent its later member list.
    let peers = Vec::from_iter(member.members().members.keys().chain(member.seen.keys()).copied());
    for peer in peers {
        if connection(world, from, peer).is_none() && world.run.rng.chance(CALL_PERMILLE) {
            call(world, from, peer);
        }
    }
}

pub(super) fn send(world: &mut World, envelope: Envelope) {
    let from = place_of(envelope.from);
    let history = world.machines[from].member().map(|sender| &sender.data.history);
    if connection(world, from, envelope.to).is_some_and(|open| Some(&open.shown) != history) {
        call(world, from, envelope.to);
    }
    let due_ms = world.run.now_ms + world.run.rng.between(1, DELAY_MS_MAX);
    if let Some(&Connection { boot: receiver_boot, .. }) = connection(world, from, envelope.to)
        && let Some(Member { data, .. }) = world.machines[from].member()
    {
        world.under_way.push(Parcel {
            due_ms,
            envelope,
            sender_disk: data.number,
            receiver_boot,
            causes: data.causes.clone(),
        });
    }
}

pub(super) fn deliver(world: &mut World) -> Result<(), Violation> {
    for parcel in world.under_way.extract_if(.., |parcel| parcel.due_ms <= world.run.now_ms) {
        if let Some(receiver) = world.machines[place_of(parcel.envelope.to)].member_mut()
            && receiver.boot == parcel.receiver_boot
            && receiver.seen.get(&parcel.envelope.from) == Some(&parcel.sender_disk)
        {
            oracle::add_causes(&mut receiver.data, &parcel.causes)?;
            receiver.host.event(Event::Peer(parcel.envelope));
        }
    }
    Ok(())
}

/// Dials the address at which the caller expects a member. Another may have moved there.
fn call(world: &mut World, from: usize, expected: NodeId) {
    let current = world.machines[place_of(expected)].address;
    let Some(caller) = world.machines[from].member_mut() else { return };
    caller.connections.remove(&expected);
    // A list of addresses to join leads to a member that has moved.
    if world.run.rng.chance(300) {
        caller.data.addresses.insert(expected, current);
    }
    let address = caller.data.addresses[&expected];
    let found = world.machines.iter().position(|machine| machine.address == address);
    let Some(to) = found.filter(|&to| world.reaches(from, to)) else { return };
    let [caller, receiver] = world.machines.get_disjoint_mut([from, to]).expect("two machines");
    let outcome = match (&mut caller.state, &mut receiver.state) {
        (State::Running(caller), State::Running(receiver)) => {
            greet(caller, expected, receiver, world.run.now_ms)
        }
        (_, State::Starting(starting)) => {
            starting.was_called = true;
            return;
        }
        _ => return,
    };
    match outcome {
        Outcome::Settled => {}
        Outcome::Split => {
            world.oracle.has_split = true;
            world
                .run
                .note("two histories meet", format_args!("{} calls {}", id_of(from), id_of(to)));
        }
        Outcome::ReceiverGivesWay { who, earlier } => {
            world.oracle.has_split = true;
            if is_proved(world, from, expected, to) {
                give_way(world, to, who, &earlier);
            }
        }
        Outcome::CallerForgotten => {
            world.machines[from].stop(Problem::Forgotten, world.run.now_ms);
            world.run.note("a member learns that it has lost its disk", id_of(from));
        }
    }
}

/// Whether the caller's certificate proves its history, or enough members of its list do.
fn is_proved(world: &mut World, from: usize, expected: NodeId, to: usize) -> bool {
    let [caller, receiver] =
        [from, to].map(|place| world.machines[place].member().expect("both run"));
    if !world.verifies_peers || receiver.members().members.contains_key(&caller.data.id) {
        return true;
    }
    let listed = caller.members().members.keys().map(|&id| place_of(id));
    let reached = listed.filter(|&place| world.reaches(to, place));
    let others = Vec::from_iter(
        reached.filter_map(|place| world.machines[place].member()).map(Member::introduction),
    );
    let meeting =
        Meeting { caller: &caller.introduction(), expected, receiver: &receiver.introduction() };
    let is_proved = meeting.is_proved_by(others.iter());
    let event = if is_proved { "witnesses prove a caller" } else { "a caller lacks witnesses" };
    world.run.note(event, format_args!("{} calls {}", id_of(from), id_of(to)));
    is_proved
}

enum Outcome {
    /// The connection is open or refused, and nothing else follows.
    Settled,
    Split,
    ReceiverGivesWay {
        who: GivesWay,
        earlier: Vec<usize>,
    },
    CallerForgotten,
}

fn greet(caller: &mut Member, expected: NodeId, receiver: &mut Member, now_ms: u64) -> Outcome {
    let meeting =
        Meeting { caller: &caller.introduction(), expected, receiver: &receiver.introduction() };
    caller.has_alarm |= meeting.is_split();
    receiver.has_alarm |= meeting.is_split();
    if let Some(who) = meeting.gives_way(caller.quorum(now_ms)) {
        let earlier = caller.members().members.keys().map(|&id| place_of(id)).collect();
        return Outcome::ReceiverGivesWay { who, earlier };
    }
    if meeting.is_split() {
        return Outcome::Split;
    }
    let is_bound = meeting.is_one_history() || meeting.binds_caller(receiver.quorum(now_ms));
    if !is_bound || expected != receiver.data.id {
        return Outcome::Settled;
    }
    let known = receiver.disk_of(caller.data.id);
    if caller.data.number < REBORN && known != 0 && known != caller.data.number {
        return Outcome::CallerForgotten;
    }
    if meeting.is_one_history() {
        connect(caller, receiver);
    }
    Outcome::Settled
}

fn connect(caller: &mut Member, receiver: &mut Member) {
    let merged = receiver.data.history.merge(&caller.data.history).expect("it is one history");
    caller.data.history.clone_from(&merged);
    receiver.data.history.clone_from(&merged);
    caller.connections.insert(receiver.data.id, Connection { boot: receiver.boot, shown: merged });
    let is_new =
        receiver.seen.insert(caller.data.id, caller.data.number) != Some(caller.data.number);
    if is_new && caller.data.number >= REBORN {
        receiver.host.event(Event::PeerReborn(caller.data.id));
    }
    receiver.host.peer_connected(caller.data.id, caller.data.number);
}

fn give_way(world: &mut World, place: usize, who: GivesWay, earlier: &[usize]) {
    let is_told =
        |&peer: &usize| who == GivesWay::History && connection(world, place, id_of(peer)).is_some();
    let told = Vec::from_iter((0..world.machines.len()).filter(is_told));
    world.machines[place].superseded_by = earlier.to_vec();
    world.machines[place].stop(Problem::GaveWay, world.run.now_ms);
    world.run.note("a member gives way", format_args!("{} {who:?}", id_of(place)));
    for peer in told {
        give_way(world, peer, who, earlier);
    }
}

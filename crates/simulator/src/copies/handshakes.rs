//! The receiver's side of the network: carries out the effects of the shipped admission. Each effect
//! takes time, in which other handshakes advance, and either end may crash.

use quorate_raft::{Configuration, NodeId};
use quorate_raft_founding::admission::{Admission, Caller, Effect, Event, OtherProcess};
use quorate_raft_founding::mark::Objection;
use quorate_replica::repair::{Answer, Question};

use super::calls::{self, Errand, Inbound, Reply, process};
use super::directory::Address;
use super::parcels::{self, Content};
use super::{World, faults, oracle};
use crate::checkers::Verdict;

/// Milliseconds that a write of the mark takes, at most.
const STORE_MS_MAX: u64 = 300;
/// While handshakes fail: how likely a probe times out, or a slow step ends in a crash, in a thousand.
const FAULT_PERMILLE: u64 = 40;

/// One call, as its receiver has it.
pub(super) struct Handshake {
    number: u64,
    /// The caller's machine.
    from: usize,
    peer: NodeId,
    address: Address,
    roster: Configuration,
    errand: Errand,
    admission: Admission,
}

pub(super) enum Step {
    /// The probe reaches the recorded address. Its answer is outdated when it returns.
    Probing,
    /// The write of the mark completes.
    Storing,
    Event(Event),
}

/// Sends the claim from the first machine to the second.
pub(super) fn begin(world: &mut World, number: u64, [from, to]: [usize; 2], errand: Errand) {
    let [peer, called] = [from, to].map(|place| world.machines[place].directory.id);
    let (address, caller) = (world.machines[from].address, process(world, from));
    let standing = if matches!(errand, Errand::List) { Caller::Guest } else { Caller::Member };
    let admission = Admission::new(peer.0, standing, caller.claim(called));
    let roster = caller.roster.clone();
    let handshake = Handshake { number, from, peer, address, roster, errand, admission };
    parcels::schedule(
        world,
        to,
        Content::Handshake(Box::new(handshake), Step::Event(Event::Claim)),
    );
}

pub(super) fn advance(
    world: &mut World,
    place: usize,
    handshake: Box<Handshake>,
    step: Step,
) -> Verdict {
    let from = handshake.from;
    match step {
        Step::Event(event) => return judge(world, place, handshake, &event),
        Step::Probing => {
            let event = probe(world, place, handshake.peer).unwrap_or(Event::Timeout);
            parcels::schedule(world, place, Content::Handshake(handshake, Step::Event(event)));
        }
        Step::Storing => {
            let (receiver, directory) = world.machines[place].running().expect("it has the parcel");
            directory.mark = receiver.mark.clone();
            judge(world, place, handshake, &Event::Stored)?;
        }
    }
    maybe_crash(world, [from, place]);
    Ok(())
}

fn judge(world: &mut World, place: usize, mut handshake: Box<Handshake>, event: &Event) -> Verdict {
    let (receiver, directory) = world.machines[place].running().expect("it has the parcel");
    let Handshake { from, peer, .. } = *handshake;
    let (process, epoch) = (handshake.admission.claim().process, handshake.admission.claim().epoch);
    let other = match receiver.inbound.get(&peer) {
        Some(inbound) if inbound.process != process => OtherProcess::Connected,
        _ => OtherProcess::Absent,
    };
    let changes = receiver.mark_changes;
    let effect = receiver.judge(|own| handshake.admission.step(own, other, event));
    if matches!(handshake.errand, Errand::List) {
        oracle::check_guest(receiver, changes)?;
    }
    let reply = match effect {
        Effect::Probe => {
            parcels::schedule(world, place, Content::Handshake(handshake, Step::Probing));
            return Ok(());
        }
        Effect::Store => {
            receiver.inbound.retain(|&id, inbound| id != peer || inbound.process == process);
            if directory.mark.epoch_of(peer.0) == epoch {
                return judge(world, place, handshake, &Event::Stored);
            }
            let end_ms = world.run.now_ms + world.run.rng.below(STORE_MS_MAX);
            parcels::schedule_at(
                world,
                end_ms,
                place,
                Content::Handshake(handshake, Step::Storing),
            );
            maybe_crash(world, [from, place]);
            return Ok(());
        }
        Effect::Admit => {
            oracle::check_addressee(receiver, handshake.admission.claim())?;
            if !matches!(handshake.errand, Errand::List) {
                oracle::check_stored(directory, peer, epoch)?;
            }
            serve(world, place, &handshake)
        }
        Effect::Refuse(objection) => {
            if let (Objection::Duplicate, Event::Answer(resident)) = (objection, event) {
                oracle::check_rival(receiver, peer, resident)?;
            }
            if matches!(objection, Objection::Fork(_)) {
                oracle::fork_reported(world, [from, place])?;
            }
            Reply::Refused(objection)
        }
    };
    // The numbers of calls never repeat, so a later process of the caller ignores the reply.
    if world.reaches(place, from) {
        parcels::schedule(world, from, Content::Reply(handshake.number, reply));
    }
    Ok(())
}

fn probe(world: &mut World, place: usize, peer: NodeId) -> Option<Event> {
    let address = process(world, place).recorded(peer)?;
    let found = calls::resident(world, place, address, peer).filter(|_| !fails(world))?;
    Some(Event::Answer(process(world, found).claim(NodeId(0))))
}

/// Does the errand of an admitted caller.
fn serve(world: &mut World, place: usize, handshake: &Handshake) -> Reply {
    let Handshake { number: connection, peer, address, .. } = *handshake;
    let (receiver, directory) = world.machines[place].running().expect("it has the parcel");
    receiver.learn_roster(&handshake.roster);
    match handshake.errand {
        Errand::Messages => {
            let process = handshake.admission.claim().process;
            receiver.inbound.insert(peer, Inbound { connection, process, address });
            Reply::Connected { to: place }
        }
        Errand::Question { question: Question::Log { from, to }, .. } => {
            let mut answer = receiver.host.describe_log(from, to);
            answer.entries.extend(directory.read(from, to));
            Reply::Answer(Answer::Log(Box::new(answer)))
        }
        Errand::List | Errand::Question { .. } => Reply::Answer(Answer::None),
        Errand::State { .. } => {
            let (term, snapshot, state) = parcels::state_of(&world.machines[place]);
            Reply::State(term, snapshot, state)
        }
    }
}

fn fails(world: &mut World) -> bool {
    world.run.now_ms < world.handshakes_fail_until_ms && world.run.rng.chance(FAULT_PERMILLE)
}

fn maybe_crash(world: &mut World, ends: [usize; 2]) {
    let place = world.run.rng.pick(&ends);
    if fails(world) && world.machines[place].process().is_some() {
        world.note_at("a handshake is interrupted", place);
        faults::crash(world, place);
    }
}

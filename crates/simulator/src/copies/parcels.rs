//! Carries messages, states, and the steps of calls. A parcel is lost if its process has ended.

use quorate_raft::{Entry, Envelope, GroupId, Message, NodeId, SnapshotMeta, Term};
use quorate_raft_founding::mark::{self, Claim};
use quorate_replica::Event;
use quorate_replica::repair::RepairEvent;

use super::calls::{self, Reply};
use super::handshakes::{self, Handshake, Step};
use super::{Machine, World, oracle, process};
use crate::checkers::Verdict;

const DELAY_MS_MAX: u64 = 50;
/// A few parcels take long enough for a restart to overtake them.
const LATE_MS_MAX: u64 = 500;
const LATE_PERMILLE: u64 = 10;

/// An event for one process.
pub(super) struct Parcel {
    due_ms: u64,
    place: usize,
    process: u64,
    content: Content,
}

pub(super) enum Content {
    /// A peer's message arrives. Only a snapshot has a state.
    Message { connection: u64, claim: Option<Claim>, envelope: Box<Envelope>, state: Vec<Entry> },
    /// A caller's handshake takes its next step.
    Handshake(Box<Handshake>, Step),
    /// Its own call of this number ends.
    Reply(u64, Reply),
    /// Its own call for a repair has failed.
    Failure(RepairEvent),
    /// It has finished stopping.
    Stop(mark::Verdict),
}

fn draw_arrival(world: &mut World) -> u64 {
    let delay_ms_max = if world.run.rng.chance(LATE_PERMILLE) { LATE_MS_MAX } else { DELAY_MS_MAX };
    world.run.now_ms + world.run.rng.between(1, delay_ms_max)
}

pub(super) fn schedule(world: &mut World, place: usize, content: Content) {
    let due_ms = draw_arrival(world);
    schedule_at(world, due_ms, place, content);
}

pub(super) fn schedule_at(world: &mut World, due_ms: u64, place: usize, content: Content) {
    if let Some(process) = world.machines[place].process() {
        world.under_way.push(Parcel { due_ms, place, process: process.number, content });
    }
}

pub(super) fn send(world: &mut World, from: usize, envelope: Envelope, state: Vec<Entry>) {
    let arrival_ms = draw_arrival(world);
    if calls::is_connected(world, from, envelope.to)
        && let Some((sender, _)) = world.machines[from].running()
        && let Some(open) =
            sender.peers.get_mut(&envelope.to).and_then(|peer| peer.outbound.as_mut())
    {
        open.busy_until_ms = open.busy_until_ms.max(arrival_ms);
        let is_news = open.claimed.replace(sender.mark_changes) != Some(sender.mark_changes);
        let calls::Outbound { connection, to, busy_until_ms, .. } = *open;
        let (claim, envelope) = (is_news.then(|| sender.claim(envelope.to)), Box::new(envelope));
        schedule_at(
            world,
            busy_until_ms,
            to,
            Content::Message { connection, claim, envelope, state },
        );
    }
}

pub(super) fn state_of(machine: &Machine) -> (Term, SnapshotMeta, Vec<Entry>) {
    let directory = &machine.directory;
    let state = directory.up_to(directory.snapshot.last.index).to_vec();
    (directory.log.hard_state.term, directory.snapshot.clone(), state)
}

pub(super) fn send_snapshot(world: &mut World, place: usize, to: NodeId) {
    let (term, snapshot, state) = state_of(&world.machines[place]);
    let (from, message) =
        (world.machines[place].directory.id, Message::InstallSnapshot { snapshot });
    send(world, place, Envelope { group: GroupId(0), from, to, term, message }, state);
    let delivered = calls::is_connected(world, place, to);
    if let Some((sender, _)) = world.machines[place].running() {
        sender.input().event(Event::SnapshotSent { to, delivered });
    }
}

pub(super) fn deliver(world: &mut World) -> Verdict {
    let due =
        Vec::from_iter(world.under_way.extract_if(.., |parcel| parcel.due_ms <= world.run.now_ms));
    for Parcel { place, process: number, content, .. } in due {
        let running = world.machines[place].running();
        let Some((process, _)) = running.filter(|(process, _)| process.number == number) else {
            continue;
        };
        match content {
            Content::Message { connection, claim, envelope, state } => {
                if !process.listens_to(envelope.from, connection) {
                    continue;
                }
                let is_refused = claim.as_ref().is_some_and(|claim| {
                    process.judge(|own| own.renew(envelope.from.0, claim)).is_err()
                });
                if let Some(claim) = claim.filter(|_| !is_refused) {
                    oracle::check_addressee(process, &claim)?;
                }
                if is_refused {
                    // Only the refusals of its own calls tell it which side it is on.
                    process.inbound.remove(&envelope.from);
                    process.peers.values_mut().for_each(|peer| peer.outbound = None);
                } else if state.is_empty() {
                    process.input().event(Event::Peer(*envelope));
                } else {
                    process.staged = state;
                    process.input().stage(*envelope, ());
                }
            }
            Content::Handshake(handshake, step) => {
                handshakes::advance(world, place, handshake, step)?;
            }
            Content::Reply(number, reply) => calls::handle_reply(world, place, number, reply)?,
            Content::Failure(event) => process.input().repair_event(event),
            Content::Stop(verdict) => calls::stop(world, place, verdict)?,
        }
        process::act(world, place)?;
    }
    Ok(())
}

//! Checks the promises. Raft's own hold until a fault occurs that no rule can cover. Even then, logs
//! must not mix, and a fork must be reported.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::{Configuration, Entry, Fault, NodeId, Payload, RequestId, Term};
use quorate_raft_founding::mark::{self, Claim, Epoch};

use super::directory::Directory;
use super::process::Process;
use super::{Machine, Purpose, World};
use crate::checkers::Verdict;
use crate::instant_log::position;
use crate::violation::Checker;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Promise {
    /// As `Lossless`. Also, no original stops, and the leader stays.
    Undisturbed,
    /// No committed entry is lost, a term has one leader, and no member reports a fork.
    #[default]
    Lossless,
    /// Logs do not mix, and forks are reported.
    LoudForks,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) promise: Promise,
    /// The first entry that was applied at each index, with the term of the member that applied it.
    pub(super) committed: Vec<(Entry, Term)>,
    /// The last configuration among them.
    pub(super) members: Configuration,
    led: BTreeSet<Term>,
    /// The request before each request, in the log that had it first.
    predecessors: BTreeMap<RequestId, Option<RequestId>>,
}

fn has(directory: &Directory, entry: &Entry) -> bool {
    directory.log.entries.get(position(entry.id.index)) == Some(entry)
}

impl Oracle {
    /// Checks this many entries at the end of a log.
    pub(super) fn check_written(&mut self, directory: &Directory, count: usize) -> Verdict {
        let (old, new) = directory.log.entries.split_at(directory.log.entries.len() - count);
        let mut before = old.iter().rev().find_map(|entry| entry.payload.request());
        for request in new.iter().filter_map(|entry| entry.payload.request()) {
            let first = *self.predecessors.entry(request).or_insert(before);
            Checker::LogMatching.require(first == before, || {
                format!("{} has {request:?} after {before:?}, not after {first:?}", directory.id)
            })?;
            before = Some(request);
        }
        Ok(())
    }
}

pub(super) fn check_state(directory: &Directory, state: &[Entry]) -> Verdict {
    Checker::Snapshots.require(state.starts_with(directory.committed()), || {
        format!("the state of another history replaces committed entries of {}", directory.id)
    })
}

pub(super) fn allow_loss(world: &mut World, reason: &'static str) {
    if std::mem::replace(&mut world.oracle.promise, Promise::LoudForks) != Promise::LoudForks {
        world.run.note(reason, "writes may be lost from now on");
    }
}

/// Whether the last commit and the last leader's term are safe without these members. Any directory
/// of a member may prevail, so a member counts only if all of them remember.
pub(super) fn is_remembered_without(world: &World, ignored: &[NodeId]) -> bool {
    let Oracle { committed, members, led, .. } = &world.oracle;
    let directories = || world.production().map(|(_, machine)| &machine.directory);
    let counted = || members.members.keys().copied().filter(|id| !ignored.contains(id));
    let holds_for = |id, condition: &dyn Fn(&Directory) -> bool| {
        let mut own = directories().filter(|directory| directory.id == id).peekable();
        own.peek().is_some() && own.all(condition)
    };
    // A new member cannot be asked once all that knew of it are rolled back.
    let can_be_found = |id| {
        let mut known = counted().filter(|&id| directories().all(|directory| directory.lists(id)));
        known.any(|guide| holds_for(guide, &|directory| directory.lists(id)))
    };
    let some_member = |remembers: &dyn Fn(&Directory) -> bool| {
        counted().any(|id| holds_for(id, remembers) && can_be_found(id))
    };
    some_member(&|directory| committed.last().is_none_or(|(entry, _)| has(directory, entry)))
        && some_member(&|directory| Some(&directory.log.hard_state.term) >= led.last())
}

pub(super) fn review_memory(world: &mut World) {
    if !is_remembered_without(world, &[]) {
        allow_loss(world, "limit: every member with a write or a term has an outdated copy");
    }
}

/// Such directories may never have met each other's copies, and then are a cluster like any other.
fn are_most_voters_replaced(world: &World) -> bool {
    let voters = &world.oracle.members.voters;
    let is_replaced = |id: &&NodeId| {
        let all = world.production().map(|(_, machine)| &machine.directory);
        let marks = Vec::from_iter(
            all.filter(|directory| directory.id == **id).map(|directory| &directory.mark),
        );
        marks.iter().any(|old| !old.is_doubtful && marks.iter().any(|new| old.epoch < new.epoch))
    };
    2 * voters.iter().filter(is_replaced).count() > voters.len()
}

fn may_differ(world: &World, place: usize) -> bool {
    world.oracle.promise == Promise::LoudForks || world.machines[place].purpose == Purpose::Staging
}

pub(super) fn applied(world: &mut World, place: usize, entry: Entry) -> Verdict {
    let machine = &world.machines[place];
    if let Some((first, _)) = world.oracle.committed.get(position(entry.id.index)) {
        return Checker::StateMachineSafety
            .require(*first == entry || may_differ(world, place), || {
                format!("{machine} applies {} in place of {}", entry.id, first.id)
            });
    }
    if machine.purpose == Purpose::Production {
        let term = machine.directory.log.hard_state.term;
        if let Payload::Configuration { configuration, .. } = &entry.payload {
            world.oracle.members.clone_from(configuration);
            let Configuration { voters, learners, .. } = &**configuration;
            world.run.note(
                "a member list is committed",
                format!("{} {voters:?} {learners:?}", entry.id),
            );
        }
        world.oracle.committed.push((entry, term));
        review_memory(world);
    }
    Ok(())
}

pub(super) fn elected(world: &mut World, place: usize, term: Term) -> Verdict {
    world.note_at("a member leads", place);
    if are_most_voters_replaced(world) {
        allow_loss(world, "limit: the replaced directories of most voters still run");
    }
    if may_differ(world, place) {
        return Ok(());
    }
    let (machine, oracle) = (&world.machines[place], &mut world.oracle);
    Checker::ElectionSafety.require(oracle.led.insert(term), || {
        format!("{machine} is the second leader of its term")
    })?;
    if let Some((entry, _)) =
        oracle.committed.iter().rfind(|(_, committed_in)| *committed_in < term)
    {
        Checker::LeaderCompleteness
            .require(has(&machine.directory, entry), || format!("{machine} lacks {}", entry.id))?;
    }
    review_memory(world);
    check_undisturbed(world, place, "an election")
}

pub(super) fn failed(world: &mut World, place: usize, fault: &Fault) -> Verdict {
    let evidence = format!("{}: {fault}", world.machines[place]);
    world.run.note("the core detects a loss", &evidence);
    Checker::Fault.require(may_differ(world, place), || evidence)
}

pub(super) fn fork_reported(world: &mut World, places: [usize; 2]) -> Verdict {
    for (place, other) in [(places[0], places[1]), (places[1], places[0])] {
        let other = world.machines[other].directory.id;
        if let Some((process, _)) = world.machines[place].running()
            && process.reported_forks.insert(other)
        {
            world.note_at("a fork is reported", place);
        }
    }
    Checker::Invariant.require(places.iter().any(|&place| may_differ(world, place)), || {
        format!("machines {places:?} report a fork, but there is none")
    })
}

/// A member answers only the copy that it would still admit after a crash.
pub(super) fn check_stored(directory: &Directory, peer: NodeId, epoch: Epoch) -> Verdict {
    let stored = directory.mark.epoch_of(peer.0);
    Checker::Invariant.require(stored == epoch, || {
        format!("{} answers {epoch:x?} of {peer}, but has stored {stored:x?}", directory.id)
    })
}

/// The messages after an accepted claim are not meant for a later copy of the receiver.
pub(super) fn check_addressee(receiver: &Process, claim: &Claim) -> Verdict {
    Checker::Invariant.require(claim.peer_epoch <= receiver.epoch, || {
        format!("{} takes the messages for its copy {:x?}", receiver.node().id(), claim.peer_epoch)
    })
}

/// A directory that a copy has replaced makes no caller exit.
pub(super) fn check_rival(receiver: &Process, peer: NodeId, resident: &Claim) -> Verdict {
    Checker::Liveness.require(resident.epoch >= receiver.mark.epoch_of(peer.0), || {
        format!("the outdated {:x?} of {peer} keeps its copy out", resident.epoch)
    })
}

pub(super) fn check_guest(receiver: &Process, changes_before: u64) -> Verdict {
    Checker::Invariant.require(receiver.mark_changes == changes_before, || {
        format!("a guest changes the mark of {}", receiver.node().id())
    })
}

/// A minority on a fork stops no member.
pub(super) fn check_verdict(process: &Process, verdict: mark::Verdict) -> Verdict {
    let voters = &process.members().voters;
    let is_justified = matches!(verdict, mark::Verdict::Duplicate | mark::Verdict::Outdated)
        || 2 * voters.intersection(&process.reported_forks).count() > voters.len();
    Checker::Liveness.require(is_justified, || format!("a minority stops {}", process.node().id()))
}

pub(super) fn check_undisturbed(world: &World, place: usize, event: &str) -> Verdict {
    let machine = &world.machines[place];
    let is_allowed =
        world.oracle.promise != Promise::Undisturbed || machine.purpose == Purpose::Staging;
    Checker::Liveness.require(is_allowed, || format!("a copy disturbs {machine}: {event}"))
}

/// Checks that no two members run quietly with different committed entries.
pub(super) fn check_forks_are_reported(world: &World) -> Verdict {
    let is_quiet = |machine: &&Machine| {
        machine.process().is_some_and(|process| process.reported_forks.is_empty())
    };
    let quiet = Vec::from_iter(world.production().map(|(_, machine)| machine).filter(is_quiet));
    for (one, other) in quiet.iter().flat_map(|one| quiet.iter().map(move |other| (one, other))) {
        let calls = one.directory.id != other.directory.id
            && one.process().and_then(|process| process.recorded(other.directory.id))
                == Some(other.address);
        let mut pairs = one.directory.committed().iter().zip(other.directory.committed());
        Checker::Digests.require(!calls || pairs.all(|(ours, theirs)| ours == theirs), || {
            format!("no fork is reported between {one} and {other}")
        })?;
    }
    Ok(())
}

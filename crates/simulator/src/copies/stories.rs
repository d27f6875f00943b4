//! What operators do with copies, and what they may expect. Seeds take the stories in turn.

use quorate_raft::MemberChange;
use quorate_raft_founding::mark::{Doubting, Files, Objection};

use super::directory::Directory;
use super::faults::{self, Copies};
use super::oracle::{self, Promise};
use super::recovery::{self, Certificates};
use super::{Machine, Power, Purpose, World};
use crate::checkers::Verdict;
use crate::violation::Checker;

/// Milliseconds after the last fault within which all members must serve.
const HEALING_MS_MAX: u64 = 40_000;
/// Milliseconds in which members that reach each other certainly meet.
const MEETING_MS: u64 = 5000;
const POLL_MS: u64 = 200;

pub(super) fn run(world: &mut World, seed: u64, faults_ms: u64) -> Verdict {
    await_service(world)?;
    match seed % 10 {
        0 => {
            needless_recovery(world)?;
            restarts(world, faults_ms)?;
            needed_recovery(world)
        }
        1 => staging(world),
        2 => take_over_address(world).and_then(|()| moves(world)),
        3 => restore_beside_dead_member(world),
        4..7 => restores(world, faults_ms, Copies::Harmless),
        7 => restores(world, faults_ms, Copies::WithEvidence),
        8 => restores(world, faults_ms, Copies::Any),
        _ => roll_back_unnoticed(world),
    }
}

fn members(world: &World) -> impl Iterator<Item = (usize, &Machine)> {
    let listed = &world.oracle.members.members;
    world.production().filter(|(_, machine)| listed.contains_key(&machine.directory.id))
}

/// Waits until every member has one machine, without doubt, which has committed a new entry.
fn await_service(world: &mut World) -> Verdict {
    let (end_ms, known) = (world.run.now_ms + HEALING_MS_MAX, world.oracle.committed.len());
    while world.oracle.promise != Promise::LoudForks {
        let lagging = members(world).find(|(place, Machine { directory, .. })| {
            directory.committed().len() <= known
                || directory.mark.is_doubtful
                || world.has_twin(*place)
        });
        let Some((place, _)) = lagging else { return Ok(()) };
        Checker::Liveness.require(world.run.now_ms < end_ms, || {
            let all = String::from_iter(world.production().map(|(place, machine)| {
                let unheard = machine.process().map(|process| process.node().unheard_members());
                format!(
                    "\n  machine {place}, {machine}, waits for {:?}",
                    unheard.unwrap_or_default()
                )
            }));
            format!("machine {place} does not serve{all}")
        })?;
        world.wait(POLL_MS)?;
    }
    world.wait(2 * MEETING_MS)?;
    oracle::check_forks_are_reported(world)
}

/// Without copies, even a power cut with one member down needs no operator.
fn restarts(world: &mut World, faults_ms: u64) -> Verdict {
    while world.run.now_ms < faults_ms / 2 {
        faults::inject_ordinary(world);
        world.wait_up_to(2000)?;
    }
    faults::heal(world);
    await_service(world)?;
    let dead = faults::any_place(world);
    faults::retire(world, dead);
    world.places().into_iter().for_each(|place| faults::crash(world, place));
    await_service(world)
}

/// An operator forces a recovery of one member, although the others serve.
fn needless_recovery(world: &mut World) -> Verdict {
    let place = faults::any_place(world);
    world.machines[place].power = Power::OffUntil(u64::MAX);
    world.wait(MEETING_MS)?;
    let certificates = world.run.rng.pick(&[Certificates::Given, Certificates::Missing]);
    recovery::force(world, place, certificates);
    await_service(world)
}

/// The guard lets an operator recover the last machine.
fn needed_recovery(world: &mut World) -> Verdict {
    let (last, _) = members(world).next().expect("the cluster has just served");
    world.machines.iter_mut().for_each(|machine| machine.power = Power::Retired);
    let verdict = recovery::check(world, last, Certificates::Missing);
    Checker::Liveness.require(verdict.is_ok(), || format!("no recovery is possible: {verdict:?}"))
}

/// Copies of single members, and then a clone of the cluster, start beside a healthy original.
fn staging(world: &mut World) -> Verdict {
    world.wait(MEETING_MS)?;
    world.oracle.promise = Promise::Undisturbed;
    let originals = world.places();
    for &original in &originals {
        let (image, address) = (faults::image(world, original), world.run.serial());
        world.wait_up_to(1000)?;
        world.add(image, address, Purpose::Staging);
    }
    // A clone of a whole machine keeps its address, and so its epoch.
    let Machine { directory, address, .. } = &world.machines[originals[0]];
    world.add(directory.clone(), *address, Purpose::Staging);
    world.wait(MEETING_MS)?;
    let have_exited = world.machines[originals.len()..].iter().all(Machine::is_retired);
    Checker::Liveness.require(have_exited, || "a copy runs beside its original".to_owned())?;

    let first_clone = world.machines.len();
    for &original in &originals {
        let (image, address) = (faults::image(world, original), world.run.serial());
        let clone = world.add(image, address, Purpose::Staging);
        world.cuts.extend(originals.iter().map(|&original| [original, clone]));
        world.wait_up_to(300)?;
    }
    world.wait_up_to(2 * MEETING_MS)?;
    faults::heal(world);
    world.wait(MEETING_MS)?;
    check_unconfirmed(world, &Vec::from_iter(first_clone..world.machines.len()))?;

    // While a follower is down, its peers hear of its clone's address, and are refused there.
    let follows = |&&place: &&usize| world.machines[place].process().is_some_and(|it| !it.leads());
    let follower = *originals.iter().find(follows).expect("only one member leads");
    world.machines[follower].power = Power::OffUntil(world.run.now_ms + MEETING_MS);
    await_service(world)
}

/// Checks that just these machines leave earlier backups alone, apart from retired ones.
fn check_unconfirmed(world: &World, expected: &[usize]) -> Verdict {
    world.machines.iter().enumerate().try_for_each(|(place, machine)| {
        let found = machine.process().map(|process| process.mark.is_unconfirmed);
        Checker::Invariant.require(
            found.is_none_or(|found| found == expected.contains(&place)),
            || {
                format!(
                    "{machine} is wrongly {}confirmed",
                    if found == Some(true) { "un" } else { "" }
                )
            },
        )
    })
}

/// The members move one by one, and then all at once.
fn moves(world: &mut World) -> Verdict {
    for place in world.places() {
        faults::move_to_new_disk(world, place);
        await_service(world)?;
    }
    check_unconfirmed(world, &[])?;
    // The logs then differ.
    faults::partition(world);
    world.wait_up_to(MEETING_MS)?;
    world.places().into_iter().for_each(|place| faults::move_to_new_disk(world, place));
    faults::heal(world);
    await_service(world)?;
    check_unconfirmed(world, &world.places())?;

    let confirmed = faults::any_place(world);
    if let Some((process, _)) = world.machines[confirmed].running() {
        process.edit_mark(|mark| mark.is_unconfirmed = false);
    }
    world.wait(MEETING_MS)?;
    check_unconfirmed(world, &[])
}

/// The copy waits, until an operator vouches for it or removes the dead member.
fn restore_beside_dead_member(world: &mut World) -> Verdict {
    let (original, count) = (faults::any_place(world), world.machines.len());
    let image = Directory { files: Files::Copied, ..faults::image(world, original) };
    let dead = (original + 1) % count;
    faults::retire(world, dead);
    await_service(world)?;
    faults::retire(world, original);
    let copy = world.add(image, world.machines[original].address, Purpose::Production);
    world.wait(MEETING_MS)?;
    let id = world.machines[dead].directory.id;
    if !(world.run.rng.chance(700) && faults::request(world, MemberChange::Remove { id })) {
        faults::vouch(world, copy);
    }
    await_service(world)
}

/// A bare majority writes. One of it is rolled back by blocks, and joins the members that missed that.
fn roll_back_unnoticed(world: &mut World) -> Verdict {
    let (middle, count) = (world.machines.len() / 2, world.machines.len());
    let split_before =
        |place| (0..place).flat_map(move |low| (place..count).map(move |high| [low, high]));
    let image = world.machines[middle].directory.clone();
    world.cuts = split_before(middle).collect();
    world.wait_up_to(2 * MEETING_MS)?;
    if world.run.rng.chance(200) {
        world.doubting = Doubting::Always;
    } else {
        oracle::allow_loss(world, "limit: a copy leaves no evidence");
    }
    faults::crash(world, middle);
    world.machines[middle].directory = image;
    world.cuts = split_before(middle + 1).collect();
    world.wait_up_to(4 * MEETING_MS)?;
    faults::heal(world);
    await_service(world)
}

/// Copies of any age start amid all other faults.
fn restores(world: &mut World, faults_ms: u64, copies: Copies) -> Verdict {
    if copies != Copies::Any && world.run.rng.chance(200) {
        world.doubting = Doubting::Always;
        world.run.note("a cluster doubts every start", "from now on");
    }
    let pause_ms_max = world.run.rng.pick(&[1000, 3000, 5000]);
    let mut images = Vec::new();
    world.handshakes_fail_until_ms = faults_ms;
    while world.run.now_ms < faults_ms && world.places().len() > 1 {
        let place = faults::any_place(world);
        images.push(faults::image(world, place));
        match world.run.rng.below(10) {
            0..3 => {
                let age_max = world.run.rng.pick(&[4, 4, images.len()]).min(images.len());
                let image = images[images.len() - 1 - world.run.rng.position(age_max)].clone();
                faults::restore(world, image, copies);
            }
            3 if copies == Copies::Any => {
                oracle::allow_loss(world, "limit: an operator vouches blindly");
                world.places().into_iter().for_each(|place| faults::vouch(world, place));
            }
            _ => faults::inject_ordinary(world),
        }
        world.wait_up_to(pause_ms_max)?;
    }
    faults::heal(world);
    settle_rivalries(world)?;
    await_service(world)
}

/// Two directories of one member can need an operator, if members are not at their recorded addresses.
fn settle_rivalries(world: &mut World) -> Verdict {
    world.wait(MEETING_MS)?;
    // If neither has the recorded address, they replace each other in turns.
    for place in world.places() {
        if world.has_twin(place) {
            world.note_at("an operator stops one of two copies", place);
            faults::retire(world, place);
        }
    }
    // A member without doubt believes only a peer at its recorded address that it is outdated.
    for place in world.places() {
        let Some(own) = world.machines[place].process() else { continue };
        let refuses_in_vain = |(_, peer): (_, &Machine)| {
            let (mut mark, id) = (peer.directory.mark.clone(), peer.directory.id);
            let verdict = mark.admit(Default::default(), own.node().id().0, &own.claim(id));
            matches!(verdict, Err(Objection::Outdated(_))) && own.recorded(id) != Some(peer.address)
        };
        if world.production().any(refuses_in_vain) {
            world.note_at("an operator makes an outdated directory doubtful", place);
            world.machines[place].directory.files = Files::Copied;
            faults::crash(world, place);
        }
    }
    Ok(())
}

/// A member's name now leads to its copy. The original keeps its connections, but cannot open any.
fn take_over_address(world: &mut World) -> Verdict {
    let original = faults::any_place(world);
    let image = Directory { files: Files::Copied, ..faults::image(world, original) };
    world.muted.insert(original);
    let copy = world.add(image, world.machines[original].address, Purpose::Production);
    world.wait(MEETING_MS)?;
    let known = world.oracle.committed.len();
    world.wait(2 * MEETING_MS)?;
    let copy = &world.machines[copy];
    Checker::Liveness.require(copy.directory.committed().len() > known, || {
        format!("{copy} does not get the messages for its member")
    })?;
    faults::heal(world);
    await_service(world)
}

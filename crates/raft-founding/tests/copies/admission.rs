//! The order of an admission's steps, and what can happen between them.

use quorate_raft_founding::admission::Effect::{Admit, Probe, Refuse, Store};
use quorate_raft_founding::admission::OtherProcess::{Absent, Connected, Heard};
use quorate_raft_founding::admission::{Admission, Caller, Event, Own, Source};
use quorate_raft_founding::mark::{Claim, Epoch, Mark, Objection, Verdict};

use crate::elections::{elections, position};

const PEER: u64 = 7;

fn epoch(generation: u64) -> Epoch {
    Epoch(generation << 32)
}

fn claim(process: u64, generation: u64) -> Claim {
    Claim { process, epoch: epoch(generation), ..Claim::default() }
}

fn own(mark: &mut Mark) -> Own<'_> {
    Own { mark, epoch: epoch(0), position: position([1, 1, 6]) }
}

fn member(claim: Claim) -> Admission {
    Admission::new(PEER, Caller::Member, claim)
}

#[test]
fn a_probe_precedes_each_admission_that_could_shut_out_another_process() {
    let original = || Event::Answer(claim(1, 0));
    let forked = Claim { elections: elections(&[[2, 1, 5]]), ..claim(2, 1) };
    for (caller, other, results, effects) in [
        (claim(1, 0), Absent, vec![Event::Stored], &[Store, Admit][..]),
        (claim(2, 1), Absent, vec![Event::Timeout, Event::Stored], &[Probe, Store, Admit]),
        (claim(2, 1), Absent, vec![original()], &[Probe, Refuse(Objection::Duplicate)]),
        (claim(2, 0), Connected, vec![original()], &[Probe, Refuse(Objection::Duplicate)]),
        (claim(2, 0), Heard, vec![original()], &[Probe, Refuse(Objection::Duplicate)]),
        (claim(2, 0), Connected, vec![Event::Timeout], &[Probe, Store]),
        (claim(2, 0), Heard, vec![Event::Timeout], &[Probe, Refuse(Objection::Later)]),
        (forked, Heard, vec![], &[Refuse(Objection::Fork(epoch(0)))]),
    ] {
        let (mut mark, mut admission) = (Mark::default(), member(caller));
        let events = [Event::Claim].into_iter().chain(results);
        let found = events.map(|event| admission.step(own(&mut mark), other, &event));
        assert_eq!(Vec::from_iter(found), effects, "{admission:?} {other:?}");
    }
}

#[test]
fn a_guest_changes_no_mark() {
    let (mut mark, mut guest) = (Mark::default(), Admission::new(PEER, Caller::Guest, claim(2, 1)));
    assert_eq!(guest.step(own(&mut mark), Absent, &Event::Claim), Probe);
    assert_eq!(guest.step(own(&mut mark), Absent, &Event::Timeout), Admit);
    assert_eq!(mark, Mark::default());
}

#[test]
fn a_copy_that_is_replaced_during_the_write_gets_no_answer() {
    let mut mark = Mark::default();
    let [mut first, mut second] = [1, 2].map(|generation| {
        let mut admission = member(claim(generation, generation));
        assert_eq!(admission.step(own(&mut mark), Absent, &Event::Claim), Probe);
        assert_eq!(admission.step(own(&mut mark), Absent, &Event::Timeout), Store);
        admission
    });
    let outdated = Refuse(Objection::Outdated(epoch(2)));
    assert_eq!(first.step(own(&mut mark), Absent, &Event::Stored), outdated);
    assert_eq!(second.step(own(&mut mark), Absent, &Event::Stored), Admit);
}

#[test]
fn a_process_that_stops_takes_no_message_for_its_copy() {
    let for_copy = Claim { peer_epoch: Epoch(1), ..claim(1, 0) };
    for (objection, verdict) in [
        (Objection::Duplicate, Verdict::Duplicate),
        (Objection::Outdated(for_copy.peer_epoch), Verdict::Outdated),
    ] {
        let mut mark = Mark::default();
        assert_eq!(own(&mut mark).heed(objection, 0), Some(verdict));
        assert_eq!(own(&mut mark).renew(PEER, &for_copy), Err(Objection::Later));
        let effect = member(for_copy.clone()).step(own(&mut mark), Absent, &Event::Claim);
        assert_eq!(effect, Refuse(Objection::Later));
    }
}

#[test]
fn only_a_handshake_brings_a_new_epoch() {
    let mut mark = Mark::default();
    assert_eq!(own(&mut mark).renew(PEER, &claim(1, 0)), Ok(()));
    assert_eq!(own(&mut mark).renew(PEER, &claim(1, 1)), Err(Objection::Later));
    assert_eq!(mark, Mark::default());
}

#[test]
fn a_reported_address_stops_only_a_doubtful_member() {
    let (serving, doubtful) = (Mark::default(), Mark { is_doubtful: true, ..Mark::default() });
    assert!(Source::Recorded.is_believed_by(&serving));
    assert!(!Source::Reported.is_believed_by(&serving));
    assert!(Source::Reported.is_believed_by(&doubtful));
}

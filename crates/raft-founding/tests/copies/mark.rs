//! Which starts are doubtful, and which callers are admitted.

use quorate_raft::Term;
use quorate_raft_founding::elections::Position;
use quorate_raft_founding::mark::Doubting::{Always, OnEvidence};
use quorate_raft_founding::mark::Files::{Copied, Same};
use quorate_raft_founding::mark::{Claim, Epoch, Evidence, Mark, Objection, Start, Verdict};

use crate::elections::{elections, position};

const PEER: u64 = 7;

fn epoch(generation: u64, random: u64) -> Epoch {
    Epoch(generation << 32 | random)
}

/// It knows a copy of the peer's directory.
fn receiver() -> Mark {
    Mark { peers: vec![(PEER, epoch(2, 5))], ..Mark::default() }
}

fn claim(process: u64, epoch: Epoch) -> Claim {
    Claim { process, epoch, ..Claim::default() }
}

#[test]
fn only_evidence_makes_a_start_doubtful() {
    for (before, has_crashed, address, files, doubting, evidence, generation) in [
        ("a", false, "a", Same, OnEvidence, None, 0),
        ("a", true, "a", Same, OnEvidence, None, 0),
        ("", true, "a", Same, OnEvidence, None, 0),
        ("a", true, "", Same, OnEvidence, None, 0),
        ("a", false, "b", Same, OnEvidence, None, 1),
        ("a", true, "b", Same, OnEvidence, Some(Evidence::MovedAfterCrash), 1),
        ("a", false, "a", Copied, OnEvidence, Some(Evidence::CopiedFiles), 1),
        ("a", false, "a", Same, Always, Some(Evidence::Setting), 1),
    ] {
        let mut mark =
            Mark { address: before.to_owned(), is_running: has_crashed, ..Mark::default() };
        let start = Start { files, address, doubting, term: Term(1), random: 0 };
        assert_eq!((mark.start(start), mark.epoch), (evidence, epoch(generation, 0)), "{start:?}");
        // A crash changes nothing.
        assert_eq!(mark.start(Start { files: Same, doubting: OnEvidence, ..start }), None);
        assert_eq!(
            [mark.is_doubtful, mark.is_unconfirmed],
            [evidence.is_some(), generation > 0],
            "{start:?}"
        );
    }
}

#[test]
fn only_the_known_epoch_and_later_generations_are_admitted() {
    let (known, own) = (epoch(2, 5), position([1, 1, 6]));
    for (caller, objection) in [
        (claim(1, known), None),
        (claim(1, epoch(3, 0)), None),
        (claim(1, epoch(2, 9)), Some(Objection::Outdated(known))),
        (claim(1, epoch(0, 0)), Some(Objection::Outdated(known))),
        (Claim { peer_epoch: epoch(1, 0), ..claim(1, known) }, Some(Objection::ReceiverReplaced)),
        (
            Claim { elections: elections(&[[2, 1, 5]]), ..claim(1, epoch(3, 0)) },
            Some(Objection::Fork(known)),
        ),
    ] {
        let mut mark = receiver();
        assert_eq!(mark.admit(own, PEER, &caller).err(), objection, "{caller:?}");
        match objection {
            None => assert_eq!(mark.epoch_of(PEER), caller.epoch),
            Some(_) => assert_eq!(mark, receiver()),
        }
    }
}

#[test]
fn an_outdated_directory_returns_as_a_doubtful_one() {
    let (mut mark, own) = (Mark::default(), Position::default());
    mark.overtake(receiver().epoch_of(PEER), 0);
    assert!(mark.is_doubtful);
    assert_eq!(receiver().admit(own, PEER, &mark.claim(1, own, 0)), Ok(()));
}

#[test]
fn a_rival_is_another_process_that_is_not_outdated() {
    let (mark, original, copy) = (receiver(), claim(1, epoch(2, 5)), claim(2, epoch(3, 0)));
    for (resident, is_rival) in [(&original, true), (&copy, false), (&claim(3, epoch(1, 0)), false)]
    {
        assert_eq!(mark.is_rival(PEER, &copy, resident), is_rival, "{resident:?}");
    }
}

#[test]
fn a_confirmed_peer_confirms_unless_it_is_a_newcomer() {
    let (new, old) = (Position::default(), position([1, 1, 1]));
    // Each side has its position, and whether it is unconfirmed.
    for (own, theirs, stays_unconfirmed) in [
        ((old, true), (old, true), true),
        ((old, true), (old, false), false),
        ((old, false), (old, true), false),
        ((old, true), (new, false), true),
        ((new, false), (old, true), true),
    ] {
        let mut mark = Mark { is_unconfirmed: own.1, ..Mark::default() };
        let caller = Claim { position: theirs.0, is_unconfirmed: theirs.1, ..Claim::default() };
        assert_eq!(mark.admit(own.0, PEER, &caller), Ok(()));
        assert_eq!(mark.is_unconfirmed, stays_unconfirmed, "{own:?} {theirs:?}");
    }
}

#[test]
fn only_most_voters_stop_a_member_on_a_fork() {
    let (own, other, at) = (epoch(0, 0), epoch(1, 0), position([1, 1, 6]));
    for (refusals, voters, verdict) in [
        (&[own][..], 3, None),
        (&[own, own], 4, None),
        (&[own, other], 3, Some(Verdict::LostWrites(at.committed))),
        (&[other, other], 3, Some(Verdict::OtherHistory)),
    ] {
        let refusals = refusals.iter().copied().enumerate().collect();
        assert_eq!(Mark::default().judge_fork(at, &refusals, voters), verdict, "{refusals:?}");
    }
}

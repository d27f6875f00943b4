//! A member whose disk may be an outdated copy.

use super::*;

const TRUSTED: RepairAction = RepairAction::Report(Report::Trusted);

fn doubtful(voters: &[u64]) -> Member {
    let mut member = Member::of(voters);
    member.host.doubt();
    member
}

/// The answer of a peer that knows three voters.
fn peer(first: u64, last: u64, copies: &[u64]) -> Answer {
    changed(log(first, last, copies), |answer| answer.configuration = state(0).configuration)
}

fn searching() -> Answer {
    changed(peer(0, 3, &[]), |answer| answer.is_searching = true)
}

impl Member {
    fn answer_both_passes(&mut self, answers: [Answer; 2]) {
        self.answer(answers.clone());
        assert!(self.host.replica().node().is_doubtful());
        self.answer(answers);
        assert!(!self.host.replica().node().is_doubtful());
    }

    fn is_trusted(&mut self) -> bool {
        self.wait(10);
        assert_ne!(self.host.repair_status().is_doubtful, self.requested.contains(&TRUSTED));
        self.requested.contains(&TRUSTED)
    }

    fn unheard(&self) -> Vec<u64> {
        self.host.repair_status().unheard.iter().map(|id| id.0).collect()
    }
}

#[test]
fn a_copy_is_trusted_once_it_has_the_most_up_to_date_log() {
    let mut member = doubtful(&[1, 2, 3]);
    member.answer_both_passes([peer(0, 4, &[]), peer(0, 5, &[])]);
    assert_eq!((member.owed(), member.is_trusted()), (Some(id(5)), false));
    member.answer([Answer::None, peer(0, 5, &[4, 5])]);
    assert!(member.is_trusted());
    assert_eq!(member.written, [id(4), id(5)]);
}

#[test]
fn an_answer_of_the_first_pass_does_not_count_for_the_second() {
    let mut member = doubtful(&[1, 2, 3]);
    member.settle();
    let first = member.asked.clone();
    member.answer([peer(0, 3, &[]), peer(0, 3, &[])]);
    member.asked = first;
    member.answer([peer(0, 3, &[]), peer(0, 3, &[])]);
    assert_eq!(member.unheard(), [2, 3]);
}

#[test]
fn a_copy_fetches_the_state_of_a_peer_that_has_compacted() {
    let mut member = doubtful(&[1, 2, 3]);
    let answers = [peer(0, 3, &[]), peer(8, 8, &[])];
    member.answer_both_passes(answers.clone());
    member.answer(answers);
    assert_eq!(member.take(), [fetch(3, 4)]);
    member.adopt(8);
    assert!(member.is_trusted());
}

#[test]
fn a_copy_with_a_damaged_log_owes_the_later_end_and_uses_its_remains() {
    for (last, copies, owed) in [(5, &[4, 5][..], 6), (7, &[4, 5, 7], 7)] {
        let mut member = doubtful(&[1, 2, 3]).owing(0);
        // That peer may be waiting for this member in turn.
        member.answer_both_passes([searching(), peer(0, last, copies)]);
        assert_eq!((member.owed(), member.written.len()), (Some(id(owed)), 0));
        member.answer([Answer::None, peer(0, last, copies)]);
        assert!(member.is_trusted());
        assert_eq!(member.written, Vec::from_iter((4..=owed).map(id)));
    }
}

#[test]
fn a_copy_waits_for_a_peer_that_may_still_find_entries() {
    let mut member = doubtful(&[1, 2, 3]);
    let is_searching =
        |member: &Member| member.host.describe_log(LogIndex(4), LogIndex(4)).is_searching;
    assert!(is_searching(&member), "its peers may still hear its original");
    member.keep_answering(&[peer(0, 3, &[]), searching()]);
    assert_eq!((member.unheard(), is_searching(&member)), (vec![3], false));
    member.answer_both_passes([peer(0, 3, &[]), peer(0, 4, &[])]);
    assert_eq!(member.owed(), Some(id(4)));
}

#[test]
fn a_copy_learns_that_a_silent_member_was_removed() {
    let mut member = doubtful(&[1, 2, 3, 4]);
    member.keep_answering(&[log(0, 2, &[]), log(0, 2, &[])]);
    assert_eq!(member.unheard(), [4]);
    member.keep_answering(&[peer(0, 4, &[]), peer(0, 4, &[])]);
    assert_eq!((member.unheard(), member.owed()), (vec![], Some(id(4))));
}

#[test]
fn vouching_gives_up_only_a_silent_minority() {
    let mut member = doubtful(&[1, 2, 3]);
    member.report(RepairEvent::Vouched);
    member.keep_answering(&[Answer::None, Answer::None]);
    assert_eq!(member.unheard(), [2, 3]);
    member.answer([peer(0, 4, &[]), Answer::None]);
    assert_eq!((member.unheard(), member.owed()), (vec![], Some(id(4))));
}

#[test]
fn peers_that_the_host_waives_do_not_prolong_the_doubt() {
    let mut member = doubtful(&[1, 2, 3]);
    member.answer_both_passes([Answer::Unsupported, Answer::Unsupported]);
    assert!(member.is_trusted());
}

#[test]
fn a_copy_without_a_member_list_asks_its_caller_and_then_the_members_of_that_log() {
    let mut member = doubtful(&[]);
    member.hear_leader(1, 3, Vec::new(), 0);
    member.answer([peer(0, 4, &[]), Answer::None]);
    member.answer_both_passes([peer(0, 4, &[]), peer(0, 4, &[])]);
    member.answer([Answer::None, peer(0, 4, &[4])]);
    assert!(member.is_trusted());
}

/// These voters, and the learner 4 with this recorded incarnation.
fn with_learner(voters: &[u64], incarnation: u64) -> Configuration {
    let mut members = Configuration::of_voters(voters.iter().copied().map(NodeId));
    members.learners.insert(NodeId(4));
    members.members.insert(NodeId(4), quorate_raft::Member { incarnation, ..Default::default() });
    members
}

#[test]
fn a_copy_skips_a_silent_learner_only_if_that_is_known_to_be_unstarted() {
    let cases = [
        (Unstarted::Skipped, 0, vec![]),
        (Unstarted::Skipped, 44, vec![4]),
        (Unstarted::Unpromoted, 0, vec![4]),
        (Unstarted::Ordinary, 0, vec![4]),
    ];
    for (rules, learner, unheard) in cases {
        let members = with_learner(&[1, 2, 3], learner);
        let answer = changed(log(0, 3, &[]), |answer| answer.configuration = members.clone());
        let mut member = Member::with_rules(rules, members);
        member.host.doubt();
        member.answer([answer.clone(), answer.clone()]);
        assert_eq!(member.unheard(), [4], "the learner gets time to answer");
        for _ in 0..5 {
            if member.host.replica().node().is_doubtful() {
                member.wait(2000);
                member.wait(200);
            }
            if member.host.replica().node().is_doubtful() {
                member.answer([answer.clone(), answer.clone()]);
            }
        }
        assert_eq!((member.is_trusted(), member.unheard()), (unheard.is_empty(), unheard));
    }
}

#[test]
fn a_copy_of_the_only_voter_waits_for_its_unstarted_learner() {
    let mut member = Member::with_rules(Unstarted::Skipped, with_learner(&[1], 0));
    member.host.doubt();
    member.wait(3 * PATIENCE_MS);
    assert_eq!(member.unheard(), [4]);
    assert!(!member.is_trusted());
}

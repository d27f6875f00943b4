//! The queue of a follower, whose leader the test plays.

use super::*;

const DEADLINE: Millis = Millis(5000);

fn follower() -> TestHost {
    let mut host = host(&[1, 2, 3]);
    append(&mut host, 0, 1, &[None], 1);
    host
}

/// The leader of `term` appends entries for these proposals after all earlier ones.
fn append(
    host: &mut TestHost,
    now: u64,
    term: u64,
    proposals: &[Option<&Proposal>],
    commit: u64,
) -> Vec<TestAction> {
    let previous = host.replica().status().last;
    let entry = |(index, proposal): (u64, &Option<&Proposal>)| Entry {
        id: EntryId::new(term, index),
        payload: proposal.cloned().map_or(Payload::Empty, |Proposal { request, data }| {
            Payload::Command { request, data }
        }),
    };
    let entries = (previous.index.0 + 1..).zip(proposals).map(entry).collect();
    let commit = LogIndex(commit);
    receive(host, now, term, Message::AppendRequest { sequence: 0, previous, entries, commit })
}

fn receive(host: &mut TestHost, now: u64, term: u64, message: Message) -> Vec<TestAction> {
    host.begin(Millis(now), false);
    host.event(Event::Peer(from_leader(term, message)));
    settle(host, now)
}

fn enqueue(host: &mut TestHost, now: u64, names: &[&'static str]) -> Vec<TestAction> {
    host.begin(Millis(now), false);
    names.iter().for_each(|name| host.enqueue(name.as_bytes().into(), DEADLINE, name));
    settle(host, now)
}

fn forwarded(actions: &[TestAction]) -> Vec<Proposal> {
    let forwards = actions.iter().filter_map(|action| match action {
        Action::Send(Envelope { message: Message::Forward { proposals }, .. }) => Some(proposals),
        _ => None,
    });
    forwards.flatten().cloned().collect()
}

fn names(proposals: &[Proposal]) -> Vec<&str> {
    proposals.iter().map(|it| std::str::from_utf8(&it.data).unwrap()).collect()
}

fn refusal(proposal: &Proposal, reason: DropReason) -> Message {
    Message::ForwardRefused { requests: vec![proposal.request], reason }
}

#[test]
fn a_refused_command_is_not_overtaken() {
    let mut host = follower();
    let first = forwarded(&enqueue(&mut host, 1, &["a", "b"]));
    assert_eq!(forwarded(&enqueue(&mut host, 2, &["c"])), []);
    assert_eq!(forwarded(&append(&mut host, 3, 1, &[Some(&first[0])], 1)), []);
    let refused = receive(&mut host, 3, 1, refusal(&first[1], DropReason::Overload));
    assert_eq!((forwarded(&refused), host.next_deadline()), (vec![], Some(Millis(13))));
    assert_eq!(names(&forwarded(&enqueue(&mut host, 13, &[]))), ["b", "c"]);
}

#[test]
fn a_new_leader_gets_nothing_until_the_earlier_commands_are_decided() {
    let mut host = follower();
    let first = forwarded(&enqueue(&mut host, 1, &["a"]));
    append(&mut host, 2, 1, &[Some(&first[0])], 1);
    assert_eq!(names(&forwarded(&enqueue(&mut host, 3, &["b"]))), ["b"]);
    append(&mut host, 4, 2, &[None], 1);
    assert_eq!(forwarded(&enqueue(&mut host, 5, &["c"])), []);
    // The new leader had "a", and has never seen "b".
    assert_eq!(names(&forwarded(&append(&mut host, 6, 2, &[], 3))), ["b", "c"]);
    assert_eq!(Vec::from_iter(host.queued()), [&"b", &"c"]);
}

#[test]
fn a_lost_forward_is_repeated_under_its_id_until_it_is_placed() {
    let mut host = follower();
    let first = forwarded(&enqueue(&mut host, 1, &["a"]));
    for (now, expected) in [(200, &[][..]), (201, &first), (600, &[]), (601, &first)] {
        assert_eq!(forwarded(&enqueue(&mut host, now, &[])), expected, "at {now}");
    }
    append(&mut host, 700, 1, &[Some(&first[0])], 1);
    assert_eq!(forwarded(&enqueue(&mut host, 1500, &[])), []);
    // The link has been slow, so the next round gets more time.
    enqueue(&mut host, 1500, &["b"]);
    append(&mut host, 2400, 1, &[], 1);
    assert_eq!(forwarded(&enqueue(&mut host, 2400, &[])), []);
}

#[test]
fn a_late_command_blames_the_leader_only_if_that_is_silent() {
    for (first_at, reason) in [(4991, DropReason::Overload), (4500, DropReason::NoLeader)] {
        let mut host = follower();
        append(&mut host, 4400, 1, &[], 1);
        enqueue(&mut host, first_at, &["a"]);
        enqueue(&mut host, 4992, &["b"]);
        enqueue(&mut host, 5005, &[]);
        assert_eq!(host.take_unsent(), [Unsent { waiting: "b", reason }]);
    }
}

#[test]
fn a_command_is_given_up_at_its_deadline_with_the_latest_refusal() {
    let mut host = follower();
    append(&mut host, 4990, 1, &[], 1);
    let first = forwarded(&enqueue(&mut host, 4991, &["a"]));
    receive(&mut host, 4995, 1, refusal(&first[0], DropReason::Overload));
    assert_eq!((host.take_unsent(), host.next_deadline()), (vec![], Some(DEADLINE)));
    assert_eq!(forwarded(&enqueue(&mut host, 5005, &[])), []);
    assert_eq!(host.take_unsent(), [Unsent { waiting: "a", reason: DropReason::Overload }]);
}

#[test]
fn a_leader_whose_time_is_over_begins_no_round() {
    let mut host = host(&[1, 2, 3]);
    host.begin(Millis(0), false);
    host.event(Event::Campaign);
    let campaign_term = Term(1);
    receive(&mut host, 0, 0, Message::PreVoteResponse { campaign_term, granted: true });
    receive(&mut host, 0, 1, Message::VoteResponse { granted: true });
    assert_eq!(host.replica().status().role.role, Role::Leader);
    enqueue(&mut host, 1, &["a"]);
    // Only this command shows the member the time, and no peer has answered since.
    enqueue(&mut host, 3000, &["b"]);
    assert_eq!(host.replica().node().leader(), None);
    let (previous, commit) = (EntryId::default(), LogIndex(1));
    let entries = vec![Entry { id: EntryId::new(2, 1), payload: Payload::Empty }];
    let replacement = Message::AppendRequest { sequence: 0, previous, entries, commit };
    assert_eq!(names(&forwarded(&receive(&mut host, 3001, 2, replacement))), ["a", "b"]);
}

#[test]
fn a_command_that_waits_for_a_slow_member_is_given_up_as_overload() {
    let mut host = follower();
    let (previous, commit) = (EntryId::new(1, 1), LogIndex(2));
    let entries = vec![Entry { id: EntryId::new(1, 2), payload: Payload::Empty }];
    host.event(Event::Peer(from_leader(
        1,
        Message::AppendRequest { sequence: 0, previous, entries, commit },
    )));
    // The entry is never applied.
    host.take_actions();
    host.take_actions();
    append(&mut host, 4990, 1, &[], 2);
    enqueue(&mut host, 4991, &["a"]);
    enqueue(&mut host, 4992, &["b"]);
    enqueue(&mut host, 5005, &[]);
    assert_eq!(host.take_unsent(), [Unsent { waiting: "b", reason: DropReason::Overload }]);
}

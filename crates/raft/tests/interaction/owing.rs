//! A member that has lost the end of its log, or adopts a peer's state.

use quorate_raft::repair::Adoption;
use quorate_raft::{
    AppendResult, Config, Configuration, Entry, EntryId, Envelope, Fault, GroupId, HardState,
    LogIndex, Message, Millis, Node, NodeId, Payload, Ready, Recovered, Role, SnapshotMeta, Term,
};

const OWED: EntryId = EntryId { term: Term(2), index: LogIndex(5) };

fn id(term: u64, index: u64) -> EntryId {
    EntryId::new(term, index)
}

fn entries(ids: &[(u64, u64)]) -> Vec<Entry> {
    ids.iter()
        .map(|&(term, index)| Entry { id: id(term, index), payload: Payload::Empty })
        .collect()
}

fn state(term: u64, index: u64) -> SnapshotMeta {
    let configuration = Configuration::of_voters([1, 2, 3].map(NodeId));
    SnapshotMeta { last: id(term, index), configuration }
}

/// Member 1 in term 2, with entries 1 to 3 of term 1.
fn member_of(voters: &[u64]) -> Node {
    let configuration = Configuration::of_voters(voters.iter().copied().map(NodeId));
    let recovered = Recovered {
        hard_state: HardState { term: Term(2), vote: None },
        snapshot: SnapshotMeta { last: id(0, 0), configuration },
        terms: vec![id(1, 1)],
        last: LogIndex(3),
        ..Recovered::default()
    };
    Node::new(Config::new(NodeId(1), 1), recovered, Millis(0))
}

/// Its log once continued with entries 4 and 5 of term 2.
fn debtor() -> Node {
    let mut node = member_of(&[1, 2, 3]);
    node.owe(OWED);
    node
}

/// All that the member requests, after its writes are durable.
fn settle(node: &mut Node) -> Ready {
    let mut ready = node.take_ready();
    if let Some(persist) = &ready.persist {
        node.persisted(persist.write);
        ready.messages.extend(node.take_ready().messages);
    }
    ready
}

fn deliver(node: &mut Node, term: u64, message: Message) {
    let (from, to) = (NodeId(2), NodeId(1));
    node.step(Envelope { group: GroupId(0), from, to, term: Term(term), message });
}

fn answers(node: &mut Node, term: u64, message: Message) -> Vec<Message> {
    deliver(node, term, message);
    let ready = settle(node);
    assert_eq!(ready.fault, None);
    ready.messages.into_iter().map(|envelope| envelope.message).collect()
}

fn append(previous: EntryId, ids: &[(u64, u64)], commit: u64) -> Message {
    Message::AppendRequest {
        sequence: 1,
        previous,
        entries: entries(ids),
        commit: LogIndex(commit),
    }
}

fn heartbeat(commit: u64) -> Message {
    Message::Heartbeat { sequence: 1, commit: LogIndex(commit) }
}

#[test]
fn it_votes_as_if_it_had_the_lost_entries() {
    for (last, granted) in [(id(1, 9), false), (id(2, 4), false), (OWED, true), (id(3, 4), true)] {
        let (mut node, campaign_term) = (debtor(), Term(4));
        node.advance(Millis(100_000));
        let asked = answers(&mut node, 3, Message::PreVoteRequest { campaign_term, last });
        assert_eq!(asked, [Message::PreVoteResponse { campaign_term, granted }], "{last}");
        let asked = answers(&mut node, 4, Message::VoteRequest { last, transfer: false });
        assert_eq!(asked, [Message::VoteResponse { granted }], "{last}");
    }
}

#[test]
fn it_campaigns_only_after_its_debt_is_paid() {
    for is_paid in [false, true] {
        let starts: [fn(&mut Node); 3] = [
            |node| node.advance(Millis(100_000)),
            Node::campaign,
            |node| {
                deliver(node, 2, heartbeat(0));
                deliver(node, 2, Message::TimeoutNow);
            },
        ];
        for start in starts {
            let mut node = debtor();
            let copies = entries(if is_paid { &[(2, 4), (2, 5)] } else { &[(2, 4)] });
            assert!(node.restore_entries(Term(2), id(1, 3), copies));
            settle(&mut node);
            start(&mut node);
            assert_eq!(node.role().role != Role::Follower, is_paid);
        }
    }
}

#[test]
fn a_sole_voter_leads_once_it_is_forgiven() {
    let mut node = member_of(&[1]);
    node.owe(OWED);
    node.advance(Millis(100_000));
    assert_eq!(node.role().role, Role::Follower);
    assert!(node.next_deadline().is_none_or(|due| due > Millis(100_000)), "it does not spin");
    node.forgive(id(1, 3));
    node.advance(Millis(100_000));
    settle(&mut node);
    assert_eq!(node.role().role, Role::Leader);
}

#[test]
fn forgiving_only_lowers_the_debt() {
    let mut node = debtor();
    for (last, owed) in [(id(3, 9), Some(OWED)), (id(2, 4), Some(id(2, 4))), (id(1, 3), None)] {
        node.forgive(last);
        assert_eq!(node.owed(), owed);
    }
    node.forgive(OWED);
    assert_eq!(node.owed(), None);
}

#[test]
fn a_heartbeat_that_names_lost_entries_is_no_fault_and_commits_nothing() {
    let mut node = debtor();
    assert_eq!(answers(&mut node, 2, heartbeat(5)), [Message::HeartbeatResponse { sequence: 1 }]);
    // The lost end of the log may have replaced entry 3.
    answers(&mut node, 2, heartbeat(3));
    assert_eq!(node.status().commit, LogIndex(0));
    assert!(node.restore_entries(Term(2), id(1, 3), entries(&[(2, 4), (2, 5)])));
    answers(&mut node, 2, heartbeat(5));
    assert_eq!(node.status().commit, LogIndex(5));

    let mut intact = member_of(&[1, 2, 3]);
    deliver(&mut intact, 2, heartbeat(5));
    assert!(matches!(intact.take_ready().fault, Some(Fault::AcknowledgedEntryLost { .. })));
}

#[test]
fn it_acknowledges_only_what_it_has() {
    let mut node = debtor();
    let is_accepted = |answers: Vec<Message>| {
        matches!(
            answers[..],
            [Message::AppendResponse { result: AppendResult::Accepted { .. }, .. }]
        )
    };
    assert!(!is_accepted(answers(&mut node, 2, append(OWED, &[(2, 6)], 0))));
    assert!(is_accepted(answers(&mut node, 2, append(id(1, 3), &[(2, 4)], 0))));
    assert_eq!(node.owed(), Some(OWED));
    assert!(is_accepted(answers(&mut node, 2, append(id(2, 4), &[(2, 5)], 0))));
    assert_eq!(node.owed(), None);
}

#[test]
fn an_entry_or_a_snapshot_of_a_later_leader_ends_the_debt() {
    let snapshot = Message::InstallSnapshot { snapshot: state(3, 4) };
    for message in [append(id(1, 3), &[(3, 4)], 0), snapshot] {
        let mut node = debtor();
        answers(&mut node, 3, message);
        assert_eq!((node.owed(), node.status().last), (None, id(3, 4)));
    }
}

#[test]
fn copies_are_written_and_replace_what_the_lost_end_had_replaced() {
    let mut node = debtor();
    let copies = entries(&[(2, 3), (2, 4), (2, 5)]);
    assert!(node.restore_entries(Term(3), id(1, 2), copies.clone()));
    let persist = settle(&mut node).persist.unwrap();
    assert_eq!((persist.entries, persist.hard_state.unwrap().term), (copies, Term(3)));
    assert_eq!(node.entry_ids().runs(), [id(0, 0), id(1, 1), id(2, 3)]);
    assert!(!node.restore_entries(Term(3), OWED, entries(&[(2, 6)])), "it owes nothing");
}

#[test]
fn copies_that_do_not_continue_the_log_are_refused() {
    let wrong: [(EntryId, &[(u64, u64)]); 5] = [
        (id(2, 4), &[(2, 5)]),
        (id(2, 3), &[(2, 4)]),
        (id(1, 3), &[(2, 5)]),
        (id(1, 3), &[(3, 4)]),
        (id(1, 3), &[]),
    ];
    for (previous, ids) in wrong {
        let mut node = debtor();
        assert!(!node.restore_entries(Term(2), previous, entries(ids)), "{previous} {ids:?}");
        assert_eq!(settle(&mut node).persist, None);
    }
}

#[test]
fn copies_never_replace_entries_that_are_committed_or_were_acknowledged() {
    let (mut committed, mut acknowledged) = (debtor(), debtor());
    committed.resume_commit(LogIndex(3));
    answers(&mut acknowledged, 3, append(id(1, 3), &[], 0));
    for mut node in [committed, acknowledged] {
        assert!(!node.restore_entries(Term(2), id(1, 2), entries(&[(2, 3)])));
        assert_eq!(node.status().last, id(1, 3));
    }
}

#[test]
fn a_state_within_the_log_keeps_the_log_and_the_debt() {
    let mut node = debtor();
    assert_eq!(node.adopt_state(Term(2), state(1, 2)), Adoption::Accepted);
    assert_eq!(node.adopt_state(Term(2), state(1, 3)), Adoption::Later);
    let ready = settle(&mut node);
    assert_eq!((ready.install, ready.persist), (Some(state(1, 2)), None));
    assert_eq!((node.status().last, node.owed()), (id(1, 3), Some(OWED)));
    node.applied(LogIndex(2));
    assert_eq!(node.adopt_state(Term(2), state(1, 1)), Adoption::Outdated);
}

#[test]
fn a_state_beyond_the_log_is_durable_before_it_is_installed() {
    for (last, owed) in [(id(2, 4), Some(OWED)), (id(3, 4), None)] {
        let (mut node, state) = (debtor(), state(last.term.0, last.index.0));
        assert_eq!(node.adopt_state(Term(4), state.clone()), Adoption::Accepted);
        let Ready { persist: Some(persist), install: None, .. } = node.take_ready() else {
            panic!("the write comes first")
        };
        assert_eq!(persist.snapshot.as_ref(), Some(&state));
        assert_eq!(persist.hard_state.unwrap().term, Term(4));
        node.persisted(persist.write);
        assert_eq!((node.take_ready().install, node.owed()), (Some(state), owed));
    }
}

#[test]
fn a_state_waits_until_its_last_entry_is_durable() {
    let mut node = member_of(&[1, 2, 3]);
    deliver(&mut node, 2, append(id(1, 3), &[(2, 4)], 0));
    assert_eq!(node.adopt_state(Term(2), state(2, 4)), Adoption::Later);
    settle(&mut node);
    assert_eq!(node.adopt_state(Term(2), state(2, 4)), Adoption::Accepted);
}

#[test]
fn a_state_that_contradicts_committed_entries_is_refused() {
    let mut node = member_of(&[1, 2, 3]);
    node.resume_commit(LogIndex(3));
    assert_eq!(node.adopt_state(Term(2), state(2, 3)), Adoption::Outdated);
}

//! Each path in the diagram of `quorate_replica::repair`. The test plays the disk and the peers of
//! member 1.

mod doubt;

use std::sync::Arc;

use quorate_raft::repair::Remains;
use quorate_raft::unstarted::Unstarted;
use quorate_raft::{
    Config, Configuration, Entry, EntryId, EntryIds, Envelope, GroupId, HardState, Load, LogIndex,
    Message, Millis, NodeId, Payload, Recovered, Role, SnapshotMeta, Term,
};
use quorate_replica::repair::{
    Answer, Condition, LogAnswer, Mending, Question, RepairAction, RepairEvent, Report, Round,
};
use quorate_replica::{Action, Event, FlushConfig, Host, HostConfig, Replica, ReplicaConfig};

/// Longer than a repair waits for anything.
const PATIENCE_MS: u64 = 6000;

fn id(index: u64) -> EntryId {
    EntryId::new(u64::from(index > 0), index)
}

/// All entries are of term 1, unless a test says otherwise.
fn entry(index: u64) -> Entry {
    Entry { id: id(index), payload: Payload::Empty }
}

/// A log that begins after `first`.
fn ids(first: u64, last: u64) -> EntryIds {
    let mut ids = EntryIds::of(id(first));
    (first + 1..=last).for_each(|index| ids.end_with(id(index)));
    ids
}

/// The answer of a follower with this log, and with these copies.
fn log(first: u64, last: u64, copies: &[u64]) -> Answer {
    let mut answer = LogAnswer::new(Term(1), ids(first, last));
    answer.entries = copies.iter().copied().map(entry).collect();
    Answer::Log(Box::new(answer))
}

fn changed(answer: Answer, change: impl FnOnce(&mut LogAnswer)) -> Answer {
    let Answer::Log(mut answer) = answer else { panic!("only these have fields") };
    change(&mut answer);
    Answer::Log(answer)
}

fn state(index: u64) -> SnapshotMeta {
    SnapshotMeta { last: id(index), configuration: Configuration::of_voters([1, 2, 3].map(NodeId)) }
}

struct Member {
    host: Host<(), (), &'static str>,
    now: u64,
    /// The latest question, with its round.
    asked: Option<(Round, Question)>,
    /// The other actions of the repair that the test has not looked at.
    requested: Vec<RepairAction>,
    written: Vec<EntryId>,
    installed: Vec<&'static str>,
    compacted: LogIndex,
    /// An entry whose loads fail.
    unreadable: Option<EntryId>,
}

impl Member {
    /// With entries 1 to 3, of which none is known to be committed.
    fn of(voters: &[u64]) -> Self {
        let configuration = Configuration::of_voters(voters.iter().copied().map(NodeId));
        Self::with_rules(Unstarted::Ordinary, configuration)
    }

    fn with_rules(unstarted: Unstarted, configuration: Configuration) -> Self {
        let recovered = Recovered {
            hard_state: HardState { term: Term(1), vote: None },
            snapshot: SnapshotMeta { last: id(0), configuration: configuration.clone() },
            terms: vec![id(1)],
            last: LogIndex(3),
            ..Recovered::default()
        };
        let mut config = ReplicaConfig::new(Config::new(NodeId(1), 1), 5);
        config.flush = Some(FlushConfig::default());
        config.unstarted = unstarted;
        let of_host = HostConfig {
            boot: 5,
            incarnation: 0,
            committed: configuration,
            promoted: |_| None,
            is_reborn: |_| false,
        };
        let host = Host::new(Replica::new(config, recovered, Millis(0)), of_host);
        let (asked, requested, written, installed, compacted, unreadable) = Default::default();
        Self { host, now: 0, asked, requested, written, installed, compacted, unreadable }
    }

    fn new() -> Self {
        Self::of(&[1, 2, 3])
    }

    /// It has lost entries 4 and 5, but still has 6.
    fn owing(mut self, commit: u64) -> Self {
        let mut remains = Remains::new(ids(0, 6));
        (remains.commit, remains.entries) = (LogIndex(commit), vec![entry(6)]);
        self.host.owe(remains);
        self.settle();
        self
    }

    fn settle(&mut self) {
        for round in 0.. {
            assert!(round < 1000, "the host does not come to rest");
            self.host.begin(Millis(self.now), false);
            let (actions, repairs) = (self.host.take_actions(), self.host.take_repair_actions());
            if actions.is_empty() && repairs.is_empty() {
                return;
            }
            actions.into_iter().for_each(|action| self.carry_out(action));
            for action in repairs {
                match action {
                    RepairAction::Ask { round, question, .. } => {
                        self.asked = Some((round, question));
                    }
                    RepairAction::Load(load) => self.load(load),
                    other => self.requested.push(other),
                }
            }
        }
    }

    fn carry_out(&mut self, action: Action<(), (), &'static str>) {
        let event = match action {
            Action::Persist { persist, .. } => {
                self.written.extend(persist.entries.iter().map(|entry| entry.id));
                Event::Persisted(persist.write)
            }
            Action::Apply(entries) => Event::Applied(entries[entries.len() - 1].0.id.index),
            Action::Flush(meta) => Event::Flushed(meta.last.index),
            Action::Install { meta, state } => {
                self.installed.push(state);
                Event::Applied(meta.last.index)
            }
            Action::CompactLog(meta) => return self.compacted = meta.last.index,
            Action::Load(load) => return self.load(load),
            Action::Stop(cause) => panic!("{cause:?}"),
            _ => return,
        };
        self.host.event(event);
    }

    fn load(&mut self, load: Load) {
        if load.from <= self.compacted {
            self.host.event(Event::EntriesLoaded { load: load.id, entries: Vec::new() });
            return;
        }
        let all = (load.from.0..=load.to.0).map(entry);
        let entries: Vec<Entry> = all.take_while(|it| Some(it.id) != self.unreadable).collect();
        if entries.is_empty() {
            let entry = id(load.from.0);
            return self.host.repair_event(RepairEvent::EntryDamaged { entry, load: Some(load) });
        }
        self.host.event(Event::EntriesLoaded { load: load.id, entries });
    }

    /// Lets time pass, and wakes the host only when it asks for that.
    fn wait(&mut self, duration_ms: u64) {
        let end = self.now + duration_ms;
        let mut woken = None;
        while let Some(due) = self.host.next_deadline().filter(|due| due.0 <= end) {
            assert!(woken.replace(due) < Some(due), "the host would spin");
            self.now = due.0;
            self.host.begin(due, false);
            self.host.event(Event::Tick);
            self.settle();
        }
        self.now = end;
        self.host.begin(Millis(end), false);
    }

    fn report(&mut self, event: RepairEvent) {
        self.host.repair_event(event);
        self.settle();
    }

    /// Members 2 and 3 answer the next question, which is returned.
    fn answer(&mut self, answers: [Answer; 2]) -> Question {
        for _ in 0..300 {
            if let Some((round, question)) = self.asked.take() {
                for (peer, answer) in [2, 3].map(NodeId).into_iter().zip(answers) {
                    self.report(RepairEvent::Answered { peer, round, answer });
                }
                return question;
            }
            self.wait(10);
        }
        panic!("the member asks nothing")
    }

    /// They give the same answers until the member's patience has ended.
    fn keep_answering(&mut self, answers: &[Answer; 2]) {
        let end = self.now + PATIENCE_MS;
        while self.now < end {
            self.answer(answers.clone());
        }
    }

    fn hear_leader(&mut self, term: u64, previous: u64, entries: Vec<Entry>, commit: u64) {
        let (previous, commit) = (id(previous), LogIndex(commit));
        let message = Message::AppendRequest { sequence: 1, previous, entries, commit };
        let (from, to) = (NodeId(2), NodeId(1));
        self.host.event(Event::Peer(Envelope {
            group: GroupId(0),
            from,
            to,
            term: Term(term),
            message,
        }));
        self.settle();
    }

    fn adopt(&mut self, index: u64) {
        self.host.adopt(Term(1), state(index), "a peer's");
        self.settle();
    }

    fn take(&mut self) -> Vec<RepairAction> {
        std::mem::take(&mut self.requested)
    }

    fn owed(&self) -> Option<EntryId> {
        self.host.repair_status().owed
    }

    fn applied(&self) -> u64 {
        self.host.replica().status().applied.0
    }
}

const PAID: [RepairAction; 2] =
    [RepairAction::RemoveRemains, RepairAction::Report(Report::LogRestored)];

fn fetch(peer: u64, at_least: u64) -> RepairAction {
    RepairAction::FetchState { peer: NodeId(peer), at_least: LogIndex(at_least) }
}

fn work(loan: Option<&[u8]>) -> RepairAction {
    RepairAction::MendState { loan: loan.map(Arc::from) }
}

#[test]
fn copies_from_several_peers_and_from_the_remains_pay_a_debt() {
    let mut member = Member::new().owing(0);
    let question = member.answer([log(0, 4, &[4]), Answer::None]);
    assert_eq!(question, Question::Log { from: LogIndex(4), to: LogIndex(5) });
    assert_eq!((member.owed(), member.take()), (Some(id(6)), vec![]));
    member.answer([Answer::None, log(0, 5, &[5])]);
    assert_eq!(member.written, [id(4), id(5), id(6)]);
    assert_eq!((member.owed(), member.take()), (None, PAID.into()));
}

#[test]
fn a_copy_of_another_term_pays_nothing() {
    let mut member = Member::new().owing(0);
    let other = Entry { id: EntryId::new(2, 4), ..entry(4) };
    member.answer([changed(log(0, 3, &[]), |it| it.entries.push(other)), Answer::None]);
    assert_eq!((member.owed(), member.written), (Some(id(6)), vec![]));
}

#[test]
fn a_debtor_lends_from_its_remains() {
    let member = Member::new().owing(5);
    let answer = member.host.describe_log(LogIndex(4), LogIndex(9));
    assert_eq!((answer.ids, answer.entries), (ids(0, 3), vec![entry(6)]));
    assert_eq!((answer.commit, answer.is_searching), (LogIndex(5), true));
}

#[test]
fn the_entry_of_a_later_leader_ends_a_debt() {
    let mut member = Member::new().owing(0);
    member.hear_leader(2, 3, vec![Entry { id: EntryId::new(2, 4), ..entry(4) }], 0);
    assert_eq!((member.owed(), member.take()), (None, PAID.into()));
}

#[test]
fn entries_are_dropped_only_when_all_voters_have_searched_in_vain() {
    let mut member = Member::new().owing(0);
    member.keep_answering(&[log(0, 3, &[]), Answer::None]);
    let waits = Report::WaitsFor { index: LogIndex(4), members: [NodeId(3)].into() };
    assert_eq!(member.take(), [RepairAction::Report(waits)]);
    assert_eq!(member.host.repair_status().waits_for, [NodeId(3)].into());
    // One still searches, and one has the entry but cannot read it now.
    for unsure in [changed(log(0, 3, &[]), |it| it.is_searching = true), log(0, 4, &[])] {
        member.keep_answering(&[log(0, 3, &[]), unsure]);
        assert_eq!((member.owed(), member.take()), (Some(id(6)), vec![]));
    }
    member.answer([log(0, 3, &[]), log(0, 2, &[])]);
    let kept = RepairAction::KeepRemains { kept: id(3), owed: id(6) };
    assert_eq!((member.owed(), member.take()), (None, [&[kept][..], &PAID].concat()));
}

#[test]
fn a_committed_entry_is_never_dropped() {
    for (own_commit, commit) in [(4, 0), (0, 4)] {
        let mut member = Member::new().owing(own_commit);
        let knows = changed(log(0, 3, &[]), |it| it.commit = LogIndex(commit));
        member.keep_answering(&[log(0, 3, &[]), knows]);
        let lost = RepairAction::Report(Report::CommittedEntryLost(LogIndex(4)));
        assert_eq!((member.owed(), member.take()), (Some(id(6)), vec![lost]));
    }
}

/// A member of these voters that had written entry 4 completely, and has lost it.
fn with_damaged_last_write(voters: &[u64]) -> Member {
    let (mut member, mut remains) = (Member::of(voters), Remains::new(ids(0, 4)));
    remains.written = LogIndex(4);
    member.host.owe(remains);
    member.settle();
    member
}

#[test]
fn an_entry_that_a_quorum_had_written_waits_for_an_operator() {
    let lost = [RepairAction::Report(Report::CommittedEntryLost(LogIndex(4)))];
    let mut alone = with_damaged_last_write(&[1]);
    alone.wait(10);
    assert_eq!((alone.owed(), alone.take()), (Some(id(4)), lost.to_vec()));
    assert!(alone.host.repair_status().needs_recovery);

    let mut member = with_damaged_last_write(&[1, 2, 3]);
    assert_eq!(member.host.describe_log(LogIndex(4), LogIndex(4)).damaged, Some(id(4)));
    let damaged = |entry| changed(log(0, 3, &[]), move |it| it.damaged = Some(entry));
    member.keep_answering(&[log(0, 3, &[]), damaged(id(4))]);
    assert_eq!((member.owed(), member.take()), (Some(id(4)), lost.to_vec()));

    // No quorum has had either of two different entries.
    let mut member = with_damaged_last_write(&[1, 2, 3]);
    member.answer([log(0, 3, &[]), damaged(EntryId::new(2, 4))]);
    assert_eq!(member.owed(), None);
}

#[test]
fn a_sole_voter_drops_a_doubtful_end_and_leads() {
    let mut member = Member::of(&[1]).owing(0);
    member.wait(10);
    assert_eq!(member.take()[0], RepairAction::KeepRemains { kept: id(3), owed: id(6) });
    assert_eq!(member.host.replica().status().role.role, Role::Leader);
}

#[test]
fn a_state_replaces_owed_entries_that_a_peer_has_compacted() {
    let mut member = Member::new().owing(0);
    member.answer([log(0, 3, &[]), log(5, 5, &[])]);
    assert_eq!(member.take(), [fetch(3, 4)]);
    member.adopt(5);
    member.wait(10);
    assert_eq!((&member.installed[..], &member.written[..]), (&["a peer's"][..], &[id(6)][..]));
    assert_eq!((member.owed(), member.take()), (None, PAID.into()));
}

/// Entry 2 is unreadable when it is to be applied.
fn with_committed_hole() -> Member {
    let mut member = Member { unreadable: Some(id(2)), ..Member::new() };
    member.hear_leader(1, 3, Vec::new(), 3);
    assert_eq!((member.applied(), member.host.repair_status().damaged_entries), (1, vec![id(2)]));
    member
}

#[test]
fn a_copy_mends_a_hole_and_the_load_continues() {
    let mut member = with_committed_hole();
    let question = member.answer([log(0, 3, &[2]), log(0, 3, &[2])]);
    assert_eq!(question, Question::Log { from: LogIndex(2), to: LogIndex(2) });
    assert_eq!(member.take(), [RepairAction::MendEntry(entry(2))]);
    member.unreadable = None;
    member.report(RepairEvent::EntryMended(id(2)));
    assert_eq!(member.take(), [RepairAction::Report(Report::EntryMended(id(2)))]);
    assert_eq!((member.applied(), member.host.repair_status().damaged_entries), (3, vec![]));
}

#[test]
fn a_hole_without_a_copy_is_compacted_once_the_stored_state_contains_it() {
    let mut member = Member::new();
    member.hear_leader(1, 3, Vec::new(), 3);
    member.report(RepairEvent::EntryDamaged { entry: id(2), load: None });
    member.answer([Answer::None, Answer::None]);
    assert_eq!(member.compacted, LogIndex(0));
    member.wait(10 * PATIENCE_MS);
    assert_eq!(member.compacted, LogIndex(2));
    assert_eq!(member.take(), [RepairAction::Report(Report::EntriesCovered(LogIndex(2)))]);
}

#[test]
fn a_hole_without_a_copy_needs_a_restart_only_if_it_is_not_committed() {
    let mut member = with_committed_hole();
    member.keep_answering(&[Answer::None, Answer::None]);
    assert_eq!(member.take(), []);

    let mut member = Member::new();
    member.report(RepairEvent::EntryDamaged { entry: id(2), load: None });
    member.answer([Answer::None, Answer::None]);
    assert_eq!(member.take(), []);
    member.keep_answering(&[Answer::None, Answer::None]);
    assert_eq!(member.take().first(), Some(&RepairAction::Restart(id(2))));
}

#[test]
fn a_state_replaces_a_hole_that_a_peer_has_compacted() {
    let mut member = with_committed_hole();
    member.answer([log(2, 3, &[]), Answer::None]);
    assert_eq!(member.take(), [fetch(2, 2)]);
    member.adopt(2);
    member.wait(10);
    assert_eq!((member.applied(), &member.installed[..]), (3, &["a peer's"][..]));
    member.wait(10 * PATIENCE_MS);
    assert_eq!(member.host.repair_status().damaged_entries, []);
}

/// Its mender needs the answer to a question.
fn with_damaged_state() -> Member {
    let mut member = Member::new();
    member.hear_leader(1, 3, Vec::new(), 2);
    member.report(RepairEvent::StateDamaged);
    member.report(RepairEvent::StateWorked(Mending::Needs(Arc::from(&b"page"[..]))));
    assert_eq!(
        (member.take(), member.host.repair_status().state),
        (vec![work(None)], Condition::Damaged)
    );
    member
}

#[test]
fn a_mender_gets_one_loan_at_a_time_while_the_member_applies() {
    let mut member = with_damaged_state();
    let question = member.answer([b"a", b"b"].map(|loan| Answer::State(Arc::from(&loan[..]))));
    assert_eq!(question, Question::State(Arc::from(&b"page"[..])));
    member.hear_leader(1, 3, vec![entry(4)], 4);
    assert_eq!((member.take(), member.applied()), (vec![work(Some(b"a"))], 4));
    for next in [work(Some(b"b")), work(None)] {
        member.report(RepairEvent::StateWorked(Mending::More));
        assert_eq!(member.take(), [next]);
    }
    member.report(RepairEvent::StateWorked(Mending::Done));
    assert_eq!(member.take(), [RepairAction::Report(Report::StateMended)]);
    assert_eq!(member.host.repair_status().state, Condition::Intact);
}

#[test]
fn a_peer_whose_loans_never_fit_is_asked_for_its_state() {
    let mut member = with_damaged_state();
    let mut other = Vec::new();
    while other.is_empty() {
        assert!(member.now < PATIENCE_MS);
        member.answer([Answer::None, Answer::State(Arc::default())]);
        while let Some(action) = member.requested.pop() {
            let mending = match action {
                RepairAction::MendState { loan: Some(_) } => Mending::Unfit,
                RepairAction::MendState { loan: None } => Mending::Needs(Arc::from(&b"page"[..])),
                action => {
                    other.push(action);
                    continue;
                }
            };
            member.report(RepairEvent::StateWorked(mending));
        }
    }
    assert!(member.now >= 1000, "another peer's loan may fit");
    assert_eq!(other, [fetch(3, 2)]);
}

#[test]
fn applying_pauses_while_a_lost_state_is_fetched_from_one_peer_after_the_other() {
    let mut member = with_damaged_state();
    member.report(RepairEvent::StateWorked(Mending::Lost));
    assert_eq!(member.take(), [fetch(3, 2)]);
    member.hear_leader(1, 3, vec![entry(4)], 4);
    assert_eq!((member.applied(), &member.written[..]), (2, &[id(4)][..]));
    member.report(RepairEvent::FetchFailed);
    member.wait(300);
    assert_eq!(member.take(), [fetch(2, 2)]);
    member.adopt(3);
    assert_eq!((member.applied(), &member.installed[..]), (4, &["a peer's"][..]));
}

#[test]
fn a_member_without_a_state_appends_but_applies_nothing_until_it_has_one() {
    let mut member = Member::new();
    member.host.lack_state();
    member.hear_leader(1, 3, vec![entry(4)], 4);
    assert_eq!(
        (member.take(), member.host.repair_status().state),
        (vec![work(None)], Condition::Missing)
    );
    assert_eq!((member.applied(), &member.written[..]), (0, &[id(4)][..]));
    member.adopt(2);
    member.report(RepairEvent::StateWorked(Mending::Done));
    assert_eq!((member.applied(), member.host.repair_status().state), (4, Condition::Intact));
}

#[test]
fn a_state_that_no_peer_sends_is_reported_once() {
    let mut member = Member::new();
    member.host.lack_state();
    member.wait(1);
    member.report(RepairEvent::StateWorked(Mending::Lost));
    for _ in 0..100 {
        member.report(RepairEvent::FetchFailed);
        member.wait(300);
    }
    let is_report = |action: &RepairAction| *action == RepairAction::Report(Report::StateWaits);
    assert_eq!(member.take().into_iter().filter(is_report).count(), 1);
}

#[test]
fn a_waiting_mender_is_not_called_for_each_report_of_its_damage() {
    let mut member = with_damaged_state();
    member.report(RepairEvent::StateDamaged);
    assert_eq!(member.take(), []);
    member.wait(100);
    assert_eq!(member.take(), [work(None)], "it may have found another gap");
}

#[test]
fn a_mender_continues_after_a_late_loan_that_does_not_fit() {
    let mut member = with_damaged_state();
    member.answer([b"a", b"b"].map(|loan| Answer::State(Arc::from(&loan[..]))));
    member.report(RepairEvent::StateWorked(Mending::More));
    assert_eq!(member.take(), [work(Some(b"a")), work(Some(b"b"))]);
    member.report(RepairEvent::StateWorked(Mending::Unfit));
    member.wait(100);
    assert_eq!(member.take(), [work(None)]);
}

#[test]
fn only_a_sole_voter_joins_its_remains_across_a_lost_batch() {
    for (voters, owed) in [(&[1][..], None), (&[1, 2, 3], Some(EntryId::new(2, 4)))] {
        let mut member = Member::of(voters);
        let (from, to, message) =
            (NodeId(2), NodeId(1), Message::HeartbeatResponse { sequence: 0 });
        let first = Entry { id: EntryId::new(2, 4), ..entry(4) };
        let mut remains = Remains::new(EntryIds::of(first.id));
        (remains.commit, remains.entries) = (first.id.index, vec![first]);
        member.host.owe(remains);
        // Raises its term to that of the entry.
        let envelope = Envelope { group: GroupId(0), from, to, term: Term(2), message };
        member.host.event(Event::Peer(envelope));
        member.settle();
        member.wait(100);
        assert_eq!(member.owed(), owed);
    }
}

#[test]
fn an_unapplied_entry_that_cannot_be_overwritten_needs_a_restart() {
    let mut member = with_committed_hole();
    let hole = member.unreadable.expect("it has one");
    let copy = log(0, 3, &[hole.index.0]);
    member.answer([copy.clone(), Answer::None]);
    member.report(RepairEvent::EntriesUnusable { through: hole.index });
    member.keep_answering(&[copy, Answer::None]);
    assert!(member.take().contains(&RepairAction::Restart(hole)));
}

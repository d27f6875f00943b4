//! Tests of a host without threads. The test reports each write and applied entry itself.

mod queue;

use quorate_raft::{
    Config, DropReason, EntryId, GroupId, LogIndex, ProposalOutcome, Recovered, Term,
};

use super::*;
use crate::config::{FlushConfig, ReplicaConfig};

type TestHost = Host<&'static str, &'static str, &'static str>;
type TestAction = Action<&'static str, &'static str, &'static str>;

const OWN: NodeId = NodeId(1);
const LEADER: NodeId = NodeId(2);

fn host(voters: &[u64]) -> TestHost {
    host_in(Configuration::of_voters(voters.iter().map(|&id| NodeId(id))))
}

fn host_in(configuration: Configuration) -> TestHost {
    let snapshot = SnapshotMeta { last: EntryId::default(), configuration: configuration.clone() };
    let recovered = Recovered { snapshot, ..Recovered::default() };
    let mut config = ReplicaConfig::new(Config::new(OWN, 1), 5);
    config.flush = Some(FlushConfig::default());
    let config_of_host = HostConfig {
        boot: 5,
        incarnation: 0,
        committed: configuration,
        promoted: |_| None,
        is_reborn: |_| false,
    };
    Host::new(Replica::new(config, recovered, Millis(0)), config_of_host)
}

/// Carries out actions until only time can change anything. Returns them all.
fn settle(host: &mut TestHost, now: u64) -> Vec<TestAction> {
    let mut all = Vec::new();
    loop {
        let actions = host.take_actions();
        if actions.is_empty() {
            return all;
        }
        host.begin(Millis(now), false);
        for action in &actions {
            match action {
                Action::Persist { persist, .. } => host.event(Event::Persisted(persist.write)),
                Action::Apply(entries) => {
                    let last = entries.last().expect("no host is asked to apply nothing");
                    host.event(Event::Applied(last.0.id.index))
                }
                Action::Install { meta, .. } => host.event(Event::Applied(meta.last.index)),
                _ => continue,
            };
        }
        all.extend(actions);
    }
}

fn leader() -> TestHost {
    let mut host = host(&[1]);
    host.begin(Millis(0), false);
    host.event(Event::Campaign);
    settle(&mut host, 0);
    assert_eq!(host.replica().status().role.role, Role::Leader);
    host
}

fn from_leader(term: u64, message: Message) -> Envelope {
    Envelope { group: GroupId(0), from: LEADER, to: OWN, term: Term(term), message }
}

fn snapshot(term: u64, index: u64) -> Message {
    let configuration = Configuration::of_voters([OWN, LEADER]);
    let snapshot = SnapshotMeta { last: EntryId::new(term, index), configuration };
    Message::InstallSnapshot { snapshot }
}

#[test]
fn an_applied_entry_returns_its_request() {
    let mut host = leader();
    host.begin(Millis(1), false);
    let request = host.propose(Arc::from(&b"command"[..]), "client").expect("the log keeps up");
    assert_eq!(host.waiting_proposals().collect::<Vec<_>>(), [&"client"]);
    let actions = settle(&mut host, 1);
    let applied: Vec<_> = actions
        .iter()
        .filter_map(|action| match action {
            Action::Apply(entries) => Some(entries),
            _ => None,
        })
        .flatten()
        .map(|(entry, waiting)| (entry.payload.request(), *waiting))
        .collect();
    assert_eq!(applied, [(Some(request), Some("client"))]);
    let ended = actions.iter().find_map(|action| match action {
        Action::EndProposal { end, waiting } => Some((end.outcome, *waiting)),
        _ => None,
    });
    assert!(matches!(ended, Some((ProposalOutcome::Committed(_), None))), "{ended:?}");
    assert_eq!(host.waiting_proposals().count(), 0);
}

#[test]
fn a_new_leader_records_the_first_disks_without_a_pause() {
    let late = NodeId(3);
    let mut configuration = Configuration::of_voters([OWN, late]);
    configuration.learners = configuration.voters.split_off(&late);
    let mut host = host_in(configuration);
    host.begin(Millis(0), false);
    host.event(Event::Campaign);
    for (member, disk) in [(OWN, 11), (late, 33)] {
        host.peer_connected(member, disk);
        settle(&mut host, 0);
        assert_eq!(host.replica().node().configuration().members[&member].incarnation, disk);
    }
}

#[test]
fn a_dropped_proposal_returns_its_request() {
    let mut host = leader();
    host.begin(Millis(1), false);
    host.event(Event::HandOver);
    host.propose(Arc::from(&b"command"[..]), "client").expect("the log keeps up");
    let actions = settle(&mut host, 1);
    let ended = actions.iter().find_map(|action| match action {
        Action::EndProposal { end, waiting } => Some((end.outcome, *waiting)),
        _ => None,
    });
    let stopping = ProposalOutcome::Dropped(DropReason::Stopping);
    assert_eq!(ended, Some((stopping, Some("client"))));
}

#[test]
fn reads_share_the_confirmation_of_their_batch_and_of_no_earlier_one() {
    let mut host = leader();
    let served = |actions: Vec<TestAction>| -> Vec<Vec<&str>> {
        let served = actions.into_iter().filter_map(|action| match action {
            Action::ServeReads { waiting, .. } => Some(waiting),
            _ => None,
        });
        served.collect()
    };
    host.begin(Millis(1), false);
    host.read("a");
    host.read("b");
    let first = host.submit().read.expect("two reads");
    host.read("c");
    let second = host.submit().read.expect("another read");
    assert_ne!(first, second);
    assert_eq!(host.submit(), Submitted::default());
    assert_eq!(host.waiting_reads().count(), 3);
    assert_eq!(served(settle(&mut host, 1)), [vec!["a", "b"], vec!["c"]]);
    assert_eq!(host.waiting_reads().count(), 0);
}

#[test]
fn a_lagging_log_gets_nothing_more_to_write() {
    let mut host = host(&[1, 2]);
    let append = |entries| {
        let (sequence, previous, commit) = (1, EntryId::default(), LogIndex(0));
        from_leader(1, Message::AppendRequest { sequence, previous, entries, commit })
    };
    let entry = Entry { id: EntryId::new(1, 1), payload: Payload::Empty };
    let request = RequestId { member: LEADER, boot: 1, sequence: 1 };
    let change = ConfigurationChange::default();
    let proposal = Proposal { request, data: Arc::default() };
    let writes = [
        append(vec![entry]),
        from_leader(1, Message::Forward { proposals: vec![proposal] }),
        from_leader(1, Message::ForwardChange { request, change }),
    ];
    host.begin(Millis(1), true);
    for write in writes.clone() {
        assert!(!host.event(Event::Peer(write.clone())), "{write:?}");
    }
    assert!(host.event(Event::Peer(append(Vec::new()))));
    assert_eq!(host.propose(Arc::default(), "client"), Err("client"));
    host.begin(Millis(2), false);
    for write in writes {
        assert!(host.event(Event::Peer(write.clone())), "{write:?}");
    }
    assert!(host.propose(Arc::default(), "client").is_ok());
}

#[test]
fn a_received_state_is_installed_or_discarded() {
    let mut host = host(&[1, 2]);
    let fates = |actions: Vec<TestAction>| -> Vec<(&str, &str)> {
        let fates = actions.into_iter().filter_map(|action| match action {
            Action::Install { state, .. } => Some(("install", state)),
            Action::Discard { state, .. } => Some(("discard", state)),
            _ => None,
        });
        fates.collect()
    };
    host.begin(Millis(1), false);
    host.stage(from_leader(3, snapshot(2, 10)), "earlier");
    assert!(fates(host.take_actions()).is_empty(), "the log does not have its record yet");
    assert_eq!(host.staged().count(), 1);
    host.begin(Millis(2), false);
    host.stage(from_leader(3, snapshot(2, 20)), "later");
    host.stage(from_leader(1, snapshot(1, 30)), "of a deposed leader");
    let mut all = fates(host.take_actions());
    host.begin(Millis(3), false);
    for write in 1..=2 {
        host.event(Event::Persisted(quorate_raft::WriteId(write)));
    }
    all.extend(fates(settle(&mut host, 3)));
    let expected =
        [("discard", "of a deposed leader"), ("install", "later"), ("discard", "earlier")];
    assert_eq!(all, expected);
    assert_eq!(host.staged().count(), 0);
}

//! Members on real threads: a group of three in one process, and each reason to stop.

mod sharing;
mod sickness;
mod stored;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use quorate_net::identity::Incarnation;
use quorate_net::transport::{Inbox, Transport};
use quorate_raft::{
    Config, Configuration, ConfigurationChange, DropReason, ElectionTimeout, EntryId, Envelope,
    LogIndex, MemberChange, NodeId, Persist, Recovered, RequestId, Role, SnapshotMeta,
};
use quorate_replica::{Query, ReplicaConfig, StateMachine, Step};
use quorate_wal::Prepared;
use testkit_core::PATIENCE;

use super::*;

const BAD_COMMAND: &[u8] = b"from the future";

#[derive(Debug, PartialEq, thiserror::Error)]
enum CommandError {
    #[error("the command is of a later version")]
    Newer,
    #[error("the command is malformed")]
    Malformed,
}

/// Stores every command. The response is their number.
#[derive(Debug, Default)]
struct Journal {
    commands: Vec<Vec<u8>>,
}

impl StateMachine for Journal {
    type Response = usize;
    type Error = CommandError;
    type Staged = !;

    fn apply(
        &mut self,
        _entry: EntryId,
        _request: RequestId,
        command: &[u8],
    ) -> Result<usize, CommandError> {
        match command {
            BAD_COMMAND => Err(CommandError::Newer),
            _ => {
                self.commands.push(command.to_vec());
                Ok(self.commands.len())
            }
        }
    }

    fn install(&mut self, staged: !) -> Result<(), CommandError> {
        match staged {}
    }

    fn digest(&self) -> u64 {
        self.commands.len() as u64
    }
}

/// Delivers messages between members within the process.
#[derive(Clone, Default)]
struct Wires(Arc<Mutex<BTreeMap<NodeId, Handle<Journal>>>>);

impl Transport for Wires {
    fn send(&self, messages: Vec<Envelope>) {
        let members = self.0.lock().expect("no test panics while it holds the lock");
        for message in messages {
            if let Some(member) = members.get(&message.to) {
                member.deliver(message);
            }
        }
    }
}

/// A log that cannot write entries.
struct FailingLog;

impl LogWriter for FailingLog {
    fn append(&mut self, batch: &[Persist], _commit: LogIndex) -> Result<(), LogError> {
        if batch.iter().any(|persist| !persist.entries.is_empty()) {
            return Err(LogError::Missing { index: LogIndex(1) });
        }
        Ok(())
    }

    fn compact(&mut self, _snapshot: &SnapshotMeta) -> Result<(), LogError> {
        Ok(())
    }

    fn prepare(&mut self) -> Result<Prepared, LogError> {
        Ok(Prepared::Ready)
    }
}

fn parts<M, W>(
    id: u64,
    members: u64,
    machine: M,
    config: RuntimeConfig,
    writer: W,
) -> Parts<M, W, MemoryLog> {
    let raft = Config {
        election_timeout: ElectionTimeout::Randomized(100),
        heartbeat_interval_ms: 10,
        ..Config::new(NodeId(id), id)
    };
    let configuration = Configuration::of_voters((1..=members).map(NodeId));
    let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
    Parts {
        replica: ReplicaConfig::new(raft, id),
        recovered: Recovered { snapshot, ..Recovered::default() },
        committed: Configuration::default(),
        incarnation: Incarnation::default(),
        machine,
        writer,
        reader: MemoryLog::new(),
        config,
        metrics: RuntimeMetrics::default(),
    }
}

fn start_one(
    id: u64,
    members: u64,
    wires: &Wires,
    config: RuntimeConfig,
    writer: impl LogWriter,
) -> Running<Journal> {
    let wires = wires.clone();
    start(
        parts(id, members, Journal::default(), config, writer),
        Options::default(),
        move |handle| {
            wires.0.lock().expect("as above").insert(NodeId(id), handle.clone());
            Arc::new(wires)
        },
    )
    .expect("threads are to be had")
}

async fn leads(running: &Running<Journal>) {
    let mut status = running.handle().status_changes();
    let leading = status.wait_for(|status| status.role.role == Role::Leader);
    tokio::time::timeout(PATIENCE, leading).await.expect("in time").expect("it runs");
}

async fn stopped(running: &Running<Journal>) -> StopReason {
    tokio::time::timeout(PATIENCE, running.handle().stopped()).await.expect("in time")
}

#[tokio::test]
async fn a_shared_read_uses_an_idle_state_machine_but_never_a_failed_one() {
    let running = start_one(1, 1, &Wires::default(), RuntimeConfig::default(), MemoryLog::new());
    let handle = running.handle();
    let read = |journal: &Journal| (journal.commands.len(), std::thread::current().id());
    handle.propose(vec![1]).await.expect("it leads");
    let on_this_thread = async {
        loop {
            let (commands, thread) = handle.read_shared(read).await.expect("it runs");
            assert_eq!(commands, 1);
            if thread == std::thread::current().id() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(PATIENCE, on_this_thread).await.expect("the apply thread becomes idle");
    handle.propose(BAD_COMMAND.to_vec()).await.expect_err("it stops the member");
    stopped(&running).await;
    assert_eq!(handle.read_shared(read).await, Err(ReadError::Stopped));
}

#[tokio::test]
async fn a_proposal_to_any_member_is_readable_at_all() {
    let wires = Wires::default();
    let group: Vec<_> = (1..=3)
        .map(|id| start_one(id, 3, &wires, RuntimeConfig::default(), MemoryLog::new()))
        .collect();
    for (number, member) in group.iter().enumerate() {
        let answered = member.handle().propose(vec![number as u8]).await;
        assert_eq!(answered, Ok(number + 1));
    }
    for member in &group {
        let read = member.handle().read(|journal| journal.commands.clone()).await;
        assert_eq!(read, Ok(vec![vec![0], vec![1], vec![2]]));
    }
    let leader = group.iter().position(|m| m.handle().status().role.role == Role::Leader);
    let leader = &group[leader.expect("one leads")];
    let before = leader.handle().status().role.term;
    leader.hand_over(20_000).await;
    assert_ne!(leader.handle().status().role.role, Role::Leader);
    assert!(leader.handle().status().role.term > before);
    for member in group {
        assert!(matches!(member.stop(), StopReason::Asked));
    }
}

#[tokio::test]
async fn a_command_of_a_later_version_stops_the_member_before_it_is_applied() {
    let wires = Wires::default();
    let member = start_one(1, 1, &wires, RuntimeConfig::default(), MemoryLog::new());
    assert_eq!(member.handle().propose(b"good".to_vec()).await, Ok(1));
    let outcome = member.handle().propose(BAD_COMMAND.to_vec()).await;
    assert_eq!(outcome, Err(ProposeError::Stopped));
    let reason = stopped(&member).await;
    let StopReason::Apply { error, .. } = reason else { panic!("{reason}") };
    assert_eq!(error.downcast_ref(), Some(&CommandError::Newer));
    // A stopped member accepts nothing.
    let refused = Err(ProposeError::Dropped(DropReason::Stopping));
    assert_eq!(member.handle().propose(b"late".to_vec()).await, refused);
    assert_eq!(member.handle().read(|_| ()).await, Err(ReadError::Stopped));
    assert_eq!(member.handle().read_local(|_| ()).await, Err(ReadError::Stopped));
    assert!(matches!(member.stop(), StopReason::Apply { .. }));
}

#[tokio::test]
async fn a_failed_write_stops_the_member() {
    let member = start_one(1, 1, &Wires::default(), RuntimeConfig::default(), FailingLog);
    let reason = stopped(&member).await;
    assert!(matches!(&reason, StopReason::Log(_)), "{reason}");
    let refused = Err(ProposeError::Dropped(DropReason::Stopping));
    assert_eq!(member.handle().propose(b"x".to_vec()).await, refused);
}

#[tokio::test]
async fn a_panic_in_one_thread_stops_the_whole_member() {
    let wires = Wires::default();
    let member = start_one(1, 1, &wires, RuntimeConfig::default(), MemoryLog::new());
    let read = member.handle().read_local(|_| assert_eq!(1, 2, "on purpose")).await;
    assert_eq!(read, Err(ReadError::Stopped));
    let reason = stopped(&member).await;
    assert!(matches!(reason, StopReason::Panicked { thread: "apply" }), "{reason}");
}

#[tokio::test]
async fn requests_beyond_the_limit_are_refused_as_overload() {
    let config = RuntimeConfig { requests_waiting_max: 0, ..RuntimeConfig::default() };
    let member = start_one(1, 1, &Wires::default(), config, MemoryLog::new());
    let handle = member.handle();
    let overload = ProposeError::Dropped(DropReason::Overload);
    assert_eq!(handle.propose(b"x".to_vec()).await, Err(overload));
    let overload = ReadError::Failed(quorate_raft::ReadFailure::Overload);
    assert_eq!(handle.read(|_| ()).await, Err(overload));
    assert_eq!(handle.read_local(|_| ()).await, Err(overload));
}

#[tokio::test]
async fn a_log_that_is_behind_refuses_proposals() {
    let config = RuntimeConfig { log_writes_waiting_max: 0, ..RuntimeConfig::default() };
    let member = start_one(1, 1, &Wires::default(), config, MemoryLog::new());
    leads(&member).await;
    let overload = ProposeError::Dropped(DropReason::Overload);
    assert_eq!(member.handle().propose(b"x".to_vec()).await, Err(overload));
}

#[tokio::test]
async fn requests_without_a_leader_time_out() {
    let config = RuntimeConfig { request_timeout_ms: Some(1), ..RuntimeConfig::default() };
    // Two of three members are missing.
    let member = start_one(1, 3, &Wires::default(), config, MemoryLog::new());
    assert_eq!(member.handle().propose(b"x".to_vec()).await, Err(ProposeError::TimedOut));
    assert_eq!(member.handle().read(|_| ()).await, Err(ReadError::TimedOut));
    let local = tokio::time::timeout(PATIENCE, async {
        // A local read needs no leader. Only a slow machine can miss the deadline.
        while member.handle().read_local(|journal| journal.commands.len()).await != Ok(0) {}
    });
    local.await.expect("in time");
}

/// Whether a read is confirmed without the consensus thread, which waits meanwhile.
async fn confirms_at_once(handle: &Handle<Journal>) -> bool {
    let own = handle.clone();
    let poll = move |_: &quorate_raft::Node| {
        let confirm = std::pin::pin!(tokio::task::coop::unconstrained(own.confirm_read()));
        confirm.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    };
    handle.inspect(poll).await.expect("it runs")
}

async fn alone_and_confirmed() -> Running<Journal> {
    let member = start_one(1, 1, &Wires::default(), RuntimeConfig::default(), MemoryLog::new());
    member.handle().propose(vec![1]).await.expect("it leads");
    member.handle().confirm_read().await.expect("it leads");
    assert!(confirms_at_once(member.handle()).await);
    member
}

#[tokio::test]
async fn the_confirmation_of_an_only_member_ends_with_a_write_and_with_the_member() {
    let member = alone_and_confirmed().await;
    let handle = member.handle().clone();
    handle.propose(vec![2]).await.expect("it leads");
    assert!(!confirms_at_once(&handle).await);
    handle.confirm_read().await.expect("it leads");
    member.stop();
    assert_eq!(handle.confirm_read().await, Err(ReadError::Stopped));
}

#[tokio::test]
async fn a_member_with_a_learner_confirms_each_read() {
    let member = alone_and_confirmed().await;
    let steps = vec![MemberChange::AddLearner { id: NodeId(2), member: Default::default() }];
    let change = ConfigurationChange { expected: None, steps, always_joint: false };
    member.handle().change_members(change).await.expect("it needs no other vote");
    member.handle().confirm_read().await.expect("it leads");
    assert!(!confirms_at_once(member.handle()).await);
}

#[tokio::test]
async fn callers_that_leave_one_by_one_all_get_their_answers() {
    let wires = Wires::default();
    let group =
        [1, 2, 3].map(|id| start_one(id, 3, &wires, RuntimeConfig::default(), MemoryLog::new()));
    let callers = (0..90).map(|caller| {
        let handle = group[caller % 3].handle().clone();
        async move {
            for _ in 0..caller {
                handle.confirm_read().await.expect("a round starts although its goal is missed");
            }
        }
    });
    tokio::task::JoinSet::from_iter(callers).join_all().await;
    for member in &group {
        assert!(!confirms_at_once(member.handle()).await, "another member may lead by now");
    }
}

#[tokio::test]
async fn forwards_that_wait_for_a_round_are_all_appended() {
    let wires = Wires::default();
    let group =
        [1, 2, 3].map(|id| start_one(id, 3, &wires, RuntimeConfig::default(), MemoryLog::new()));
    group[0].handle().confirm_read().await.expect("there is a leader");
    // The leader has no callers, and the followers' callers leave one by one.
    let followers = group.iter().map(Running::handle).filter(|it| it.role().role != Role::Leader);
    let callers = followers.cycle().zip(0..60).map(|(handle, commands)| {
        let handle = handle.clone();
        async move {
            for _ in 0..commands {
                let outcome = handle.propose(vec![1]).await;
                // A busy machine can depose the leader, which gives other errors.
                assert_ne!(
                    outcome,
                    Err(ProposeError::TimedOut),
                    "a forward has not left the leader"
                );
            }
        }
    });
    tokio::task::JoinSet::from_iter(callers).join_all().await;
}

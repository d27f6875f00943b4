//! A leader whose threads stall, while clients use the other members.

use std::sync::Condvar;
use std::time::Instant;

use quorate_raft::Entry;
use quorate_replica::FlushConfig;

use super::*;

/// Outlasts a test.
const HANG_MS: u64 = 600_000;
/// A refused request is repeated after a change of the leader, or after this time.
const RETRY: Duration = Duration::from_millis(100);

/// The milliseconds that an operation takes. A change ends the running operation.
#[derive(Clone, Default)]
struct Delay(Arc<(Mutex<u64>, Condvar)>);

impl Delay {
    fn set(&self, ms: u64) {
        let (delay_ms, changed) = &*self.0;
        *delay_ms.lock().expect("no holder panics") = ms;
        changed.notify_all();
    }

    fn wait(&self) {
        let (delay_ms, changed) = &*self.0;
        let guard = delay_ms.lock().expect("no holder panics");
        let ms = *guard;
        drop(changed.wait_timeout_while(guard, Duration::from_millis(ms), |now| *now == ms));
    }
}

struct DelayedLog(MemoryLog, Delay);

impl LogWriter for DelayedLog {
    fn append(&mut self, batch: &[Persist], commit: LogIndex) -> Result<(), LogError> {
        self.1.wait();
        self.0.append(batch, commit)
    }

    fn compact(&mut self, snapshot: &SnapshotMeta) -> Result<(), LogError> {
        self.0.compact(snapshot)
    }

    fn prepare(&mut self) -> Result<Prepared, LogError> {
        self.0.prepare()
    }
}

impl LogReader for DelayedLog {
    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        self.1.wait();
        self.0.read(from, to, bytes_max)
    }
}

/// Three members. The delays are those of the first, which leads.
#[derive(Default)]
struct Trio {
    wires: Wires,
    members: Vec<Running<Journal>>,
    writes: Delay,
    reads: Delay,
    applies: Delay,
}

impl Trio {
    async fn start() -> Self {
        let mut trio = Self::default();
        trio.start_member(1, trio.writes.clone(), trio.reads.clone());
        (2..=3).for_each(|id| trio.start_member(id, Delay::default(), Delay::default()));
        trio.handle(1).propose(vec![0]).await.expect("the group elects a leader");
        let mut roles = trio.handle(1).role_changes();
        while trio.handle(1).role().role != Role::Leader {
            for member in &trio.members {
                member.handle().transfer_leadership(NodeId(1)).await;
            }
            let _ = tokio::time::timeout(RETRY, roles.changed()).await;
        }
        trio
    }

    fn start_member(&mut self, id: u64, writes: Delay, reads: Delay) {
        let (log, wires) = (MemoryLog::new(), self.wires.clone());
        let Parts { mut replica, recovered, committed, incarnation, machine, config, .. } =
            parts(id, 3, Journal::default(), RuntimeConfig::default(), ());
        // Longer than a slow write, so that Raft itself notices nothing.
        replica.raft.election_timeout = ElectionTimeout::Randomized(1000);
        replica.raft.memory_bytes_max = 0;
        replica.flush = Some(FlushConfig {
            flush_interval_ms: HANG_MS,
            unapplied_entries_max: 20,
            ..FlushConfig::default()
        });
        let (writer, reader) = (DelayedLog(log.clone(), writes), DelayedLog(log, reads));
        let metrics = RuntimeMetrics::default();
        let parts = Parts {
            replica,
            recovered,
            machine,
            writer,
            reader,
            committed,
            incarnation,
            config,
            metrics,
        };
        let running = start(parts, Options::default(), move |handle| {
            wires.0.lock().expect("no holder panics").insert(NodeId(id), handle.clone());
            Arc::new(wires)
        });
        self.members.push(running.expect("threads are to be had"));
    }

    fn handle(&self, id: usize) -> &Handle<Journal> {
        self.members[id - 1].handle()
    }

    /// Writes through this member, until a write succeeds under another leader than the first.
    async fn until_replaced(&self, id: usize) {
        let (handle, began) = (self.handle(id), Instant::now());
        let mut roles = handle.role_changes();
        let replaced = async {
            loop {
                let is_other = handle.role().leader.is_some_and(|leader| leader != NodeId(1));
                match handle.propose(vec![1]).await {
                    Ok(_) if is_other => break,
                    Ok(_) => {}
                    Err(_) => drop(tokio::time::timeout(RETRY, roles.changed()).await),
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(5), replaced).await.expect("within 5 s");
        println!("writes succeed under a new leader after {:?}", began.elapsed());
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        [&self.writes, &self.reads, &self.applies].into_iter().for_each(|delay| delay.set(0));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_whose_apply_thread_stalls_hands_over() {
    let trio = Trio::start().await;
    let (leader, delay) = (trio.handle(1).clone(), trio.applies.clone());
    delay.set(HANG_MS);
    tokio::spawn(async move { leader.read_local(move |_| delay.wait()).await });
    trio.until_replaced(2).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stall_of_all_state_machines_causes_no_transfer() {
    let trio = Trio::start().await;
    let term = trio.handle(1).role().term;
    trio.applies.set(HANG_MS);
    for id in 1..=3 {
        let (member, delay) = (trio.handle(id).clone(), trio.applies.clone());
        tokio::spawn(async move { member.read_local(move |_| delay.wait()).await });
    }
    let until = Instant::now() + Duration::from_secs(8);
    let mut attempts = tokio::time::interval(RETRY);
    while Instant::now() < until {
        attempts.tick().await;
        let _ = tokio::time::timeout(RETRY, trio.handle(2).propose(vec![1])).await;
    }
    assert_eq!(trio.handle(1).role().term, term);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_whose_log_is_far_slower_than_the_others_hands_over() {
    let trio = Trio::start().await;
    trio.writes.set(600);
    trio.until_replaced(2).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_that_cannot_read_its_log_for_a_follower_hands_over() {
    let trio = Trio::start().await;
    let links = || trio.wires.0.lock().expect("no holder panics");
    links().remove(&NodeId(3));
    for _ in 0..10 {
        trio.handle(1).propose(vec![0]).await.expect("two are a quorum");
    }
    trio.reads.set(HANG_MS);
    links().insert(NodeId(3), trio.handle(3).clone());
    trio.until_replaced(3).await;
}

//! A bank and lists on three nodes with many ranges, under splits, kills, pauses and partitions.

mod workloads;

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_fuzz::{Random, number};
use ranges::client::Client;
use ranges::cluster::{Cluster, Network};
use ranges::protocol::{Level, Request, Step};
use testkit::process::until;
use tokio::time::sleep;

use self::workloads::{SLOTS, Workloads};

const NODES: usize = 3;
/// A short history, so that collection runs too.
const FLAGS: [&str; 2] = ["--history=10s", "--memory=128MiB"];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Isolate,
    /// One direction of one link.
    CutOneWay,
    /// No quorum remains.
    KillAndPartition,
    KillAll,
}

const FAULTS: [Fault; 6] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Isolate,
    Fault::CutOneWay,
    Fault::KillAndPartition,
    Fault::KillAll,
];

/// The time from a kill until writes succeed.
struct Resumption {
    in_all_ranges: Duration,
    on_held_rows: Duration,
}

/// The first keys of the first ranges. Each has an account, or some of the lists.
fn starts() -> impl Iterator<Item = String> {
    (0..SLOTS).flat_map(|slot| [format!("{slot:02}/bank/"), format!("{slot:02}/list/")])
}

#[tokio::test]
#[ignore = "slow"]
async fn histories_are_serializable_under_each_fault() {
    // An unoptimised node would spend its time on the heartbeats of more ranges.
    run(Plan { rounds: FAULTS.len(), ranges: 8, pace: Duration::from_millis(100) }).await;
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask ranges"]
async fn histories_are_serializable_for_many_rounds() {
    let rounds = number("QUORATE_ROUNDS", 200) as usize;
    run(Plan { rounds, ranges: 2 * SLOTS, pace: Duration::from_millis(10) }).await;
}

struct Plan {
    rounds: usize,
    /// At the beginning.
    ranges: usize,
    /// The pause of each client between two transactions.
    pace: Duration,
}

async fn run(Plan { rounds, ranges, pace }: Plan) {
    let mut random = Random::new(number("QUORATE_SEED", 0));
    let mut cluster = Cluster::start(crate::program(), NODES, Network::Proxied, &FLAGS).await;
    cluster.split(starts().step_by(2 * SLOTS / ranges).skip(1)).await;
    let workloads = Workloads::start((0..NODES).map(|index| cluster.address(index)), pace);
    let mut resumptions = Vec::new();
    for fault in FAULTS.into_iter().cycle().take(rounds) {
        workloads.until_progress().await;
        // The split races with the fault, and may fail.
        let key = format!("{:02}/list/{}", random.below(SLOTS), random.below(1000));
        let splitter = cluster.client(random.below(NODES)).await;
        tokio::spawn(async move { splitter.ask(Request::Split(key)).await });
        // Sleep (pace): the fault meets the split at a random stage.
        sleep(Duration::from_millis(random.below(20) as u64)).await;
        resumptions.extend(suffer(&mut cluster, fault, &mut random).await);
        cluster.until_all_serve().await;
        cluster.spread().await;
    }
    let client = cluster.client(0).await;
    workloads.check(&client).await;
    println!("{rounds} rounds, {} ranges at the end", client.figures().await.replicas - 1);
    print_times("in all ranges", resumptions.iter().map(|it| it.in_all_ranges).collect());
    print_times("on held rows", resumptions.iter().map(|it| it.on_held_rows).collect());
}

/// Causes the fault, and ends it after a while.
async fn suffer(cluster: &mut Cluster, fault: Fault, random: &mut Random) -> Option<Resumption> {
    let victim = random.below(NODES);
    let (second, third) = ((victim + 1) % NODES, (victim + 2) % NODES);
    let mut resumption = None;
    match fault {
        Fault::Kill => resumption = Some(kill_holder(cluster, victim, second).await),
        Fault::Pause => cluster.process(victim).pause(),
        Fault::Isolate => {
            cluster.cut(&[(victim, second), (second, victim), (victim, third), (third, victim)]);
        }
        Fault::CutOneWay => cluster.cut(&[(victim, second)]),
        Fault::KillAndPartition => {
            cluster.kill(victim);
            cluster.cut(&[(second, third), (third, second)]);
        }
        Fault::KillAll => (0..NODES).for_each(|index| cluster.kill(index)),
    }
    // Sleep (fault): around the times after which nodes and leaders count as failed.
    sleep(Duration::from_millis(200 + random.below(1400) as u64)).await;
    if let Fault::Isolate = fault {
        let client = cluster.client(victim).await;
        let read =
            tokio::time::timeout(Duration::from_millis(100), client.run(Step::Get("x".into())));
        assert!(!matches!(read.await, Ok(Ok(_))), "an isolated node answers a read");
    }
    cluster.cut(&[]);
    match fault {
        Fault::Kill | Fault::KillAndPartition => cluster.start_node(victim),
        Fault::KillAll => (0..NODES).for_each(|index| cluster.start_node(index)),
        Fault::Pause => cluster.process(victim).resume(),
        Fault::Isolate | Fault::CutOneWay => {}
    }
    resumption
}

/// Kills a node whose transaction holds rows, three by intents and three by locks.
async fn kill_holder(cluster: &mut Cluster, victim: usize, survivor: usize) -> Resumption {
    let (holder, survivor) = (cluster.client(victim).await, cluster.client(survivor).await);
    let add = |name: &'static str| move |start| Step::Add(format!("{start}~{name}"), 1);
    let held = Vec::from_iter(starts().take(6).map(add("held")));
    let hold =
        Request::Hold(Level::ReadCommitted, [&held[..3], &[Step::Flush], &held[3..]].concat());
    until("the rows to be held", async || holder.ask(hold.clone()).await.is_ok()).await;
    let killed = Instant::now();
    cluster.kill(victim);
    let probes = Vec::from_iter(starts().map(add("probe")));
    let (all, held) = tokio::join!(commit_each(&survivor, &probes), commit_each(&survivor, &held));
    Resumption { in_all_ranges: all - killed, on_held_rows: held - killed }
}

async fn commit_each(client: &Client, steps: &[Step]) -> Instant {
    join_all(
        steps.iter().map(|step| until("a write", async || client.run(step.clone()).await.is_ok())),
    )
    .await;
    Instant::now()
}

fn print_times(what: &str, mut times: Vec<Duration>) {
    times.sort();
    let (count, median, longest) = (times.len(), times[times.len() / 2], times[times.len() - 1]);
    println!(
        "after {count} kills, writes resumed {what}: median {median:.2?}, longest {longest:.2?}"
    );
}

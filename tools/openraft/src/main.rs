//! One member of a group of openraft, for `cargo xtask versus-openraft`. It takes the same arguments
//! and lines as the example `benchmark_member` of the crate `quorate`. These flags can precede them:
//!
//! - `--large`: a command has 1 KiB instead of 16 bytes.
//! - `--batch`: waiting commands share an entry.
//! - `--pipeline`: the leader sends appends without a wait for the answers.
//! - `--floor`: it runs [without Raft](floor).

mod clients;
mod floor;
mod log;
mod machine;
mod network;
mod segments;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io, iter};

use bytes::Bytes;
use openraft::{BasicNode, Config, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use clients::Proposer;
use log::Log;
use machine::Machine;
use network::Network;

const USAGE: &str = "usage: openraft-member [FLAG...] DIRECTORY ADDRESS PEER...";
const FLAGS: [&str; 4] = ["--large", "--batch", "--pipeline", "--floor"];
/// As in Quorate. With the default of 150 ms, a slow sync could start an election.
const ELECTION_TIMEOUT_MS: u64 = 1000;
/// openraft also uses this as the timeout of an append, which includes the follower's sync.
const HEARTBEAT_INTERVAL_MS: u64 = 250;
/// Above the default of 300, so that the commands of all clients can share a follower's sync.
const MESSAGE_ENTRIES_MAX: u64 = 4096;
/// Above the default of 5,000, at which a follower would need a snapshot after a few messages.
const ENTRIES_PER_SNAPSHOT: u64 = 100_000;
/// The member that proposes the first configuration.
const FOUNDER: Id = 0;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Commands,
        R = Several<Total>,
);

/// As in Quorate's member, a short command needs no allocation, and the callers share a long one.
trait Command: AsRef<[u8]> + Clone + Send + Sync + 'static {
    const SAMPLE: Self;

    fn entry(commands: Several<Self>) -> Commands;
}

impl Command for [u8; 16] {
    const SAMPLE: Self = [0; 16];

    fn entry(commands: Several<Self>) -> Commands {
        Commands::Short(commands)
    }
}

impl Command for Bytes {
    const SAMPLE: Self = Self::from_static(&[0; 1024]);

    fn entry(commands: Several<Self>) -> Commands {
        // Boxed, so that the entries of short commands stay small.
        Commands::Long(Box::new(commands))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Commands {
    Short(Several<[u8; 16]>),
    Long(Box<Several<Bytes>>),
}

/// The commands of an entry, or their answers. A single one needs no allocation.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Several<T> {
    One(T),
    Many(Vec<T>),
}

impl fmt::Display for Commands {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}

/// The position of a member among the peers.
type Id = u64;
/// The answer to a command: the sum of the lengths of all commands so far.
type Total = u64;
type Raft = openraft::Raft<Types, Machine>;
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1).peekable();
    let flags =
        Vec::from_iter(iter::from_fn(|| arguments.next_if(|it| FLAGS.contains(&it.as_str()))));
    let has = |flag: &str| flags.iter().any(|given| given == flag);
    let arguments = Vec::from_iter(arguments);
    if has("--large") {
        run::<Bytes>(has, &arguments).await
    } else {
        run::<[u8; 16]>(has, &arguments).await
    }
}

async fn run<C: Command>(has: impl Fn(&str) -> bool, arguments: &[String]) -> Result<(), Failure> {
    let [directory, address, peers @ ..] = arguments else {
        return Err(USAGE.into());
    };
    let directory = Path::new(directory);
    if has("--floor") {
        let leader = floor::start::<C>(directory, address, peers)?;
        return answer_lines(|| leader.as_ref()).await;
    }
    let network = if has("--pipeline") { Network::Pipelined } else { Network::Sequential };
    let raft = start(directory, address, peers, network).await?;
    let proposer: Proposer<C> =
        if has("--batch") { Proposer::batching(&raft) } else { Proposer::Direct(raft.clone()) };
    answer_lines(|| raft.is_leader().then_some(&proposer)).await
}

async fn answer_lines<'a, C: Command>(
    as_leader: impl Fn() -> Option<&'a Proposer<C>>,
) -> Result<(), Failure> {
    for line in io::stdin().lines() {
        let line = line?;
        let (clients, milliseconds) = line.split_once(' ').ok_or("expected two numbers")?;
        let (clients, duration) = (clients.parse()?, Duration::from_millis(milliseconds.parse()?));
        let Some(proposer) = as_leader() else {
            println!("skipped");
            continue;
        };
        let (rate, median) = clients::measure(proposer, clients, duration).await?;
        println!("{rate} {}", median.as_micros());
    }
    Ok(())
}

async fn start(
    directory: &Path,
    address: &str,
    peers: &[String],
    network: Network,
) -> Result<Raft, Failure> {
    let members = BTreeMap::from_iter((FOUNDER..).zip(peers.iter().map(BasicNode::new)));
    let own = members.iter().find(|(_, node)| node.addr == address);
    let (&id, _) = own.ok_or("the peers must include the member's address")?;
    let config = Config {
        election_timeout_min: ELECTION_TIMEOUT_MS,
        election_timeout_max: 2 * ELECTION_TIMEOUT_MS,
        heartbeat_interval: HEARTBEAT_INTERVAL_MS,
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(ENTRIES_PER_SNAPSHOT),
        max_in_snapshot_log_to_keep: ENTRIES_PER_SNAPSHOT,
        replication_lag_threshold: 2 * ENTRIES_PER_SNAPSHOT,
        ..Config::default()
    };
    let listener = TcpListener::bind(address).await?;
    let log = Log::create(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let raft =
        Raft::new(id, Arc::new(config.validate()?), network, log, Machine::default()).await?;
    tokio::spawn(network::serve(listener, raft.clone()));
    if id == FOUNDER {
        raft.initialize(members).await?;
    }
    Ok(raft)
}

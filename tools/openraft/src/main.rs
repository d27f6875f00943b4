//! One member of a group of openraft, for `cargo xtask versus-openraft`. It takes the same arguments
//! and lines as the example `benchmark_member` of the crate `quorate`. With `--batch` before them,
//! waiting commands share an entry.

mod clients;
mod log;
mod machine;
mod network;
mod segments;

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::{BasicNode, Config};
use tokio::net::TcpListener;

use clients::Proposer;
use log::Log;
use machine::Machine;
use network::Network;

const USAGE: &str = "usage: openraft-member [--batch] DIRECTORY ADDRESS PEER...";
const COMMAND_BYTES: usize = 16;
/// As in Quorate. With the default of 150 ms, a slow sync could start an election.
const ELECTION_TIMEOUT_MS: u64 = 1000;
/// openraft also uses this as the timeout of an append, which includes the follower's sync.
const HEARTBEAT_INTERVAL_MS: u64 = 250;
/// Above the default of 300, so that a follower that lags needs fewer syncs to catch up.
const MESSAGE_ENTRIES_MAX: u64 = 1024;
/// The member that proposes the first configuration.
const FOUNDER: Id = 0;

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Vec<Command>,
        R = Vec<Total>,
);

/// The position of a member among the peers.
type Id = u64;
type Command = [u8; COMMAND_BYTES];
/// The answer to a command: the sum of the lengths of all commands so far.
type Total = u64;
type Raft = openraft::Raft<Types>;
type Stored<T> = Result<T, openraft::StorageError<Id>>;
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1).peekable();
    let batches = arguments.next_if_eq("--batch").is_some();
    let arguments = Vec::from_iter(arguments);
    let [directory, address, peers @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let raft = start(Path::new(directory), address, peers).await?;
    let proposer = if batches { Proposer::batching(&raft) } else { Proposer::Direct(raft.clone()) };
    for line in io::stdin().lines() {
        let line = line?;
        let (clients, milliseconds) = line.split_once(' ').ok_or("expected two numbers")?;
        let (clients, duration) = (clients.parse()?, Duration::from_millis(milliseconds.parse()?));
        if !raft.metrics().borrow().state.is_leader() {
            println!("follower");
            continue;
        }
        let (rate, median) = clients::measure(&proposer, clients, duration).await?;
        println!("{rate} {}", median.as_micros());
    }
    Ok(())
}

async fn start(directory: &Path, address: &str, peers: &[String]) -> Result<Raft, Failure> {
    let members = BTreeMap::from_iter((FOUNDER..).zip(peers.iter().map(BasicNode::new)));
    let own = members.iter().find(|(_, node)| node.addr == address);
    let (&id, _) = own.ok_or("the peers must include the member's address")?;
    let config = Config {
        election_timeout_min: ELECTION_TIMEOUT_MS,
        election_timeout_max: 2 * ELECTION_TIMEOUT_MS,
        heartbeat_interval: HEARTBEAT_INTERVAL_MS,
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        ..Config::default()
    };
    let listener = TcpListener::bind(address).await?;
    let log = Log::create(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let raft =
        Raft::new(id, Arc::new(config.validate()?), Network, log, Machine::default()).await?;
    tokio::spawn(network::serve(listener, raft.clone()));
    if id == FOUNDER {
        raft.initialize(members).await?;
    }
    Ok(raft)
}

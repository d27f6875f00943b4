use std::convert::Infallible;
use std::sync::Arc;

use quorate_store_group::identity::Incarnation;
use quorate_store_group::metrics::RuntimeMetrics;
use quorate_store_group::runtime::{CommandError, MemoryLog, Parts, RuntimeConfig, start};
use quorate_store_group::transport::Transport;
use quorate_raft::{
    Config, Configuration, EntryId, Envelope, NodeId, Recovered, RequestId, SnapshotMeta,
};
use quorate_replica::{ReplicaConfig, StateMachine};

/// Adds up the lengths of all commands.
#[derive(Default)]
struct Total(usize);

impl StateMachine for Total {
    type Response = usize;
    type Error = CommandError;
    type Staged = Infallible;

    fn apply(&mut self, _: EntryId, _: RequestId, command: &[u8]) -> Result<usize, CommandError> {
        self.0 += command.len();
        Ok(self.0)
    }

    fn digest(&self) -> u64 {
        self.0 as u64
    }

    fn install(&mut self, staged: Infallible) -> Result<(), CommandError> {
        match staged {}
    }
}

/// A group of one member sends nothing.
struct Alone;

impl Transport for Alone {
    fn send(&self, _: Vec<Envelope>) {}
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let configuration = Configuration::of_voters([NodeId(1)]);
    let snapshot = SnapshotMeta { configuration: configuration.clone(), ..SnapshotMeta::default() };
    let log = MemoryLog::new();
    let parts = Parts {
        // The random seed and the boot ID. A real program draws both at random.
        replica: ReplicaConfig::new(Config::new(NodeId(1), 1), 1),
        recovered: Recovered { snapshot, ..Recovered::default() },
        machine: Total::default(),
        writer: log.clone(),
        reader: log,
        committed: configuration,
        incarnation: Incarnation::default(),
        config: RuntimeConfig::default(),
        metrics: RuntimeMetrics::default(),
    };
    let running = start(parts, |_handle| Arc::new(Alone))?;

    // Waits for the election.
    assert_eq!(running.handle().propose(b"hello".to_vec()).await?, 5);
    let total = running.handle().read(|machine: &Total| machine.0).await?;
    assert_eq!(total, 5);
    running.stop();
    Ok(())
}

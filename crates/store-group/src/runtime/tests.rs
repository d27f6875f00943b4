//! Members on real threads: the errors of the store.

mod damage;

use quorate_raft::{
    Config, Configuration, EntryId, Envelope, NodeId, Recovered, RequestId, SnapshotMeta,
};
use quorate_replica::{ReplicaConfig, StateMachine};
use testkit_core::PATIENCE;

use super::*;
use crate::identity::Incarnation;
use crate::metrics::RuntimeMetrics;

const BAD_COMMAND: &[u8] = b"from the future";

/// Stores every command. The response is their number.
#[derive(Debug, Default)]
pub(crate) struct Journal {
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
            BAD_COMMAND => Err(CommandError::Newer { found: 9, known: 1 }),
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

/// A group of one member sends nothing.
struct Alone;

impl Transport for Alone {
    fn send(&self, _: Vec<Envelope>) {}
}

pub(crate) fn parts<M>(machine: M, config: RuntimeConfig) -> Parts<M, MemoryLog, MemoryLog> {
    let configuration = Configuration::of_voters([NodeId(1)]);
    let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
    Parts {
        replica: ReplicaConfig::new(Config::new(NodeId(1), 1), 1),
        recovered: Recovered { snapshot, ..Recovered::default() },
        committed: Configuration::default(),
        incarnation: Incarnation::default(),
        machine,
        writer: MemoryLog::new(),
        reader: MemoryLog::new(),
        config,
        metrics: RuntimeMetrics::default(),
    }
}

fn start_alone<M: HostedMachine<Error: Into<MachineError>>>(
    machine: M,
    config: RuntimeConfig,
) -> Running<M> {
    start(parts(machine, config), |_| Arc::new(Alone)).expect("threads are to be had")
}

#[tokio::test]
async fn the_reason_to_stop_has_the_error_of_the_state_machine() {
    let member = start_alone(Journal::default(), RuntimeConfig::default());
    assert_eq!(member.handle().propose(BAD_COMMAND.to_vec()).await, Err(ProposeError::Stopped));
    let stopped = tokio::time::timeout(PATIENCE, member.handle().stopped()).await.expect("in time");
    for reason in [stopped, member.stop()] {
        let StopReason::Apply { error, .. } = &reason else { panic!("{reason}") };
        let Some(MachineError::Command(error)) = error.downcast_ref() else { panic!("{reason}") };
        assert_eq!(*error, CommandError::Newer { found: 9, known: 1 });
    }
}

#[tokio::test]
async fn a_reported_reason_comes_back_unchanged() {
    let member = start_alone(Journal::default(), RuntimeConfig::default());
    member.handle().report_failed_read(StopReason::Fenced);
    assert!(matches!(member.handle().failed_read().await, StopReason::Fenced));
}

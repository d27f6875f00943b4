//! Answers health probes, metrics scrapers and HTTP pages. They use the same [`Gate`] as clients,
//! so they see the errors that clients see.

use std::sync::Arc;

use quorate_node::runtime::Handle;
use quorate_node::runtime::RepairStatus;
use quorate_raft::Status;

use super::ClusterInfo;
use super::error::ApiError;
use super::gate::Gate;
use super::members::Members;
use crate::machine::{Alarm, AlarmKind, KvMachine};
use crate::metrics::Sample;

/// See the module. Cheap to clone.
#[derive(Clone)]
pub struct Probe {
    gate: Arc<Gate>,
}

impl Probe {
    /// Probes this member.
    pub fn new(handle: Handle<KvMachine>, info: Arc<ClusterInfo>) -> Self {
        Self { gate: Arc::new(Gate::new(handle, info)) }
    }

    /// The description of the cluster for clients.
    pub fn info(&self) -> &ClusterInfo {
        self.gate.info()
    }

    /// The consensus status.
    pub fn status(&self) -> Status {
        self.gate.status()
    }

    /// Whether the member knows of damage that it has not repaired yet.
    pub(crate) fn is_damaged(&self) -> bool {
        self.gate.handle().repair_status() != RepairStatus::default()
    }

    /// Reads as a client would: from this member alone if `serializable`, otherwise after a
    /// majority has confirmed the leader.
    ///
    /// # Errors
    /// The text that a client would get.
    pub async fn read(&self, serializable: bool) -> Result<(), &'static str> {
        self.gate.revision(serializable).await.map(drop).map_err(text)
    }

    /// The active alarms of all members.
    ///
    /// # Errors
    /// As above.
    pub async fn alarms(&self) -> Result<Vec<Alarm>, &'static str> {
        let alarms = |machine: &KvMachine| machine.alarms().iter().collect();
        self.gate.read(true, alarms).await.map_err(text)
    }

    /// The format level that the cluster uses, as far as this member knows.
    ///
    /// # Errors
    /// As above.
    pub async fn format_level(&self) -> Result<u8, &'static str> {
        self.gate.read(true, KvMachine::format_level).await.map_err(text)
    }

    /// Current figures of the store and of this member.
    ///
    /// # Errors
    /// As above.
    pub async fn sample(&self) -> Result<Sample, &'static str> {
        let own = self.gate.info().member_id;
        let read = move |machine: &KvMachine| {
            let is_learner = Members::of(machine).is_learner(own);
            let (kv, store) = (machine.kv(), Arc::clone(machine.store()));
            let sample = Sample {
                revision: kv.revision().0,
                compacted: kv.compact_revision().0,
                keys: kv.key_count(),
                changes: machine.hooks().changes(),
                is_learner,
                used_bytes: machine.used_bytes(),
                has_no_space_alarm: machine.alarms().has(AlarmKind::NoSpace),
                has_corrupt_alarm: machine.alarms().has(AlarmKind::Corrupt),
                auth_revision: machine.auth().revision(),
                ..Sample::default()
            };
            (sample, store)
        };
        let (sample, store) = self.gate.read(true, read).await.map_err(text)?;
        let record_bytes = store.record_bytes();
        let file_bytes = store.file_bytes().unwrap_or(record_bytes);
        Ok(Sample { file_bytes, record_bytes, ..sample })
    }
}

fn text(error: ApiError) -> &'static str {
    error.code_and_text().1
}

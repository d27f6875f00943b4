//! Answers health probes, metrics scrapers and HTTP pages. They use the same gate as clients,
//! so they see the errors that clients see.

use std::sync::Arc;

use quorate_raft::Status;
use quorate_raft_runtime::Handle;
use quorate_replica::repair::Condition;

use crate::error::ServiceError;
use crate::gate::{Consistency, Gate};
use crate::info::ClusterInfo;
use crate::machine::{Alarm, AlarmKind, KvMachine};
use crate::members::Members;
use crate::metrics::{Metrics, Sample};
use quorate_kv::KvError;

/// The data behind all pages. Cheap to clone.
#[derive(Clone)]
pub struct Site {
    /// Reads from the member.
    pub probe: Probe,
    pub metrics: Arc<Metrics>,
    /// The commit that the program was built from.
    pub commit: &'static str,
}

impl Site {
    /// The current metrics in the text format of OpenMetrics.
    pub async fn scrape(&self) -> String {
        // Without a sample the other metrics are still useful.
        let sample = self.probe.take_sample().await.unwrap_or_default();
        self.metrics.damaged.set(self.probe.is_damaged().into());
        self.metrics.lost_writes.set(self.probe.info().lost_writes.is_active().into());
        if let Ok(activity) = self.probe.gate.activity().await {
            let watches = activity.watch_counts().await.unwrap_or_default();
            self.metrics.activity.set(activity, &watches);
        }
        self.metrics.following.set(self.probe.gate.is_following().into());
        self.metrics.scrape(&self.probe.status(), &sample)
    }
}

/// Reads the health and figures of a member. Cheap to clone.
#[derive(Clone)]
pub struct Probe {
    gate: Arc<Gate>,
}

impl Probe {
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
    fn is_damaged(&self) -> bool {
        let repair = self.gate.handle().repair_status();
        // A copy that catches up is not damaged.
        (repair.owed.is_some() && !repair.is_doubtful)
            || !repair.damaged_entries.is_empty()
            || repair.state != Condition::Intact
    }

    /// Reads as a client would.
    pub async fn check_read(&self, consistency: Consistency) -> Result<(), ServiceError> {
        let is_following = |machine: &KvMachine| machine.following().is_active();
        // A member that follows etcd is alive, but not ready for clients.
        match self.gate.read(consistency, is_following).await? {
            true if consistency == Consistency::Linearizable => Err(KvError::Following.into()),
            _ => Ok(()),
        }
    }

    pub async fn active_alarms(&self) -> Result<Vec<Alarm>, ServiceError> {
        let alarms = |machine: &KvMachine| machine.alarms().iter().collect();
        self.gate.read(Consistency::Stale, alarms).await
    }

    /// The format level that the cluster uses, as far as this member knows.
    pub async fn used_format_level(&self) -> Result<u8, ServiceError> {
        self.gate.read(Consistency::Stale, KvMachine::format_level).await
    }

    /// Current figures of the store and of this member.
    pub async fn take_sample(&self) -> Result<Sample, ServiceError> {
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
        let (sample, store) = self.gate.read(Consistency::Stale, read).await?;
        let record_bytes = store.record_bytes();
        let file_bytes = store.disk_bytes();
        Ok(Sample { file_bytes, record_bytes, ..sample })
    }
}

//! Metrics of scheduled backups.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::registering::{number, register};

/// What a member knows of the backups of its cluster. All values are 0 without a schedule. Clones
/// share their values.
#[derive(Clone, Debug)]
pub struct BackupMetrics {
    interval: Gauge,
    age: Gauge,
    bytes: Gauge,
    failing: Gauge,
    unconfirmed: Gauge,
    held_by_split: Gauge,
    /// The time from which the age counts.
    latest: Arc<Mutex<Option<SystemTime>>>,
}

impl BackupMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let mut gauge = |name, help| register::<Gauge>(registry, name, help);
        Self {
            interval: gauge(
                "quorate_backup_interval_seconds",
                "--backup-interval; 0 without --backup-to",
            ),
            age: gauge(
                "quorate_backup_age_seconds",
                "Age of the newest verified backup that this member sees; without one, its uptime",
            ),
            bytes: gauge("quorate_backup_bytes", "Size of that backup; 0 if there is none"),
            failing: gauge(
                "quorate_backup_failing",
                "Whether this member's last attempt to list or write backups failed",
            ),
            unconfirmed: gauge(
                "quorate_backup_unconfirmed",
                "Whether earlier backups are left alone, because the cluster may be a clone",
            ),
            held_by_split: gauge(
                "quorate_backup_held_by_split",
                "Whether this member leads, and keeps expired backups for a cluster that has left their series",
            ),
            latest: Arc::default(),
        }
    }

    /// Records that backups are made at this interval from now on.
    pub fn scheduled(&self, interval: Duration) {
        self.interval.set(number(interval.as_secs()));
        self.found(SystemTime::now(), 0);
    }

    /// Records the newest verified backup.
    pub fn found(&self, made: SystemTime, bytes: u64) {
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(made);
        self.bytes.set(number(bytes));
    }

    /// Records the outcome of an attempt.
    pub fn attempted<T, E>(&self, outcome: &Result<T, E>) {
        self.failing.set(outcome.is_err().into());
    }

    /// Records whether the cluster may be a clone.
    pub fn set_unconfirmed(&self, is_unconfirmed: bool) {
        self.unconfirmed.set(is_unconfirmed.into());
    }

    /// Records whether the note of a split keeps expired backups.
    pub fn set_held_by_split(&self, is_held: bool) {
        self.held_by_split.set(is_held.into());
    }

    pub(super) fn look_up(&self) {
        let latest = *self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let age = latest.and_then(|made| made.elapsed().ok()).unwrap_or_default();
        self.age.set(number(age.as_secs()));
    }
}

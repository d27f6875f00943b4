//! Backups in the node's metrics, and for the doctor.

use quorate_range_node::{MetricsPage, Warning};
use quorate_sql_backup::Health;

pub(crate) fn metrics(health: &Health, page: &mut MetricsPage) {
    let Health { interval_s, age_s, bytes, ref failure, held_s, .. } = *health;
    for (name, help, value) in [
        (
            "backup_age_seconds",
            "Age of the newest backup at quorate.backup_to; without one, of the schedule",
            age_s,
        ),
        ("backup_bytes", "Size of that backup; 0 if there is none", bytes),
        (
            "backup_failing",
            "1 if the last scheduled backup failed, else 0",
            failure.is_some().into(),
        ),
        ("backup_held_seconds", "History that is held for incremental backups", held_s),
        ("backup_interval_seconds", "quorate.backup_interval; 0 without a schedule", interval_s),
    ] {
        page.gauge(name, help, value);
    }
}

pub(crate) fn warning(health: &Health) -> Option<Warning> {
    let (problem, remedy) = match &health.failure {
        Some(cause) => (
            format!("the scheduled backup fails: {cause}"),
            "make quorate.backup_to usable for all nodes; the cluster tries again within a minute",
        ),
        None if health.age_s > 2 * health.interval_s => (
            format!("the cluster has made no backup for {} s", health.age_s),
            "see quorate.backup_progress, and raise quorate.backup_rate or quorate.backup_interval",
        ),
        None => (
            format!(
                "expired backups stay, because another cluster has left their series: {}",
                health.split.as_ref()?
            ),
            "find that clone. Once it needs none of them, delete all `-split-` notes of the series at \
             quorate.backup_to (docs/runbooks/sql-copies.md)",
        ),
    };
    Some(Warning { problem, remedy: remedy.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_that_holds_backups_is_a_warning() {
        assert!(warning(&Health::default()).is_none());
        let health = Health { split: Some("a-split-v1-7.note".into()), ..Health::default() };
        assert!(warning(&health).unwrap().problem.ends_with("a-split-v1-7.note"));
    }
}

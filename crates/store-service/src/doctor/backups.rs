//! Findings about scheduled backups. Members may see different targets, so the newest backup that any
//! of them sees counts.

use super::{ClusterFacts, Finding, MemberFacts, counted};

/// A backup takes time, so the one before may be older than an interval.
const INTERVALS_MAX: u64 = 2;

pub(super) fn examine(cluster: &ClusterFacts) -> Vec<Finding> {
    let number = |member: &MemberFacts, name| member.page.as_ref()?.number(name);
    let interval = |member: &MemberFacts| number(member, "quorate_backup_interval_seconds");
    let scheduled = Vec::from_iter(cluster.members.iter().filter(|it| interval(it) > Some(0)));
    let Some(longest) = scheduled.iter().filter_map(|it| interval(it)).max() else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    let age = scheduled.iter().filter_map(|it| number(it, "quorate_backup_age_seconds")).min();
    if let Some(age) = age.filter(|age| *age > longest.saturating_mul(INTERVALS_MAX)) {
        findings.push(Finding::failure(
            format!("no backup was made for {}, and one is due every {}", time(age), time(longest)),
            "make one now with `quorate snapshot save backup.db`. Then look for \"the scheduled \
             backup failed\" in the log of the leader",
        ));
    }
    if scheduled.iter().all(|member| number(member, "quorate_backup_unconfirmed") == Some(1)) {
        findings.push(Finding::warning(
            "all members run on copied disks or at new addresses, so earlier backups do not expire",
            "if the original cluster is gone for good, run `quorate copy confirm --data-dir DIR` on one \
             member. A confirmed clone can take over the original's series (docs/runbooks/store-copies.md)",
        ));
    }
    if scheduled.iter().any(|member| number(member, "quorate_backup_held_by_split") == Some(1)) {
        findings.push(Finding::warning(
            "expired backups stay, because another cluster has left their series",
            "find that clone. Once it needs none of them, delete all `-split-` notes of the series at \
             --backup-to (docs/runbooks/store-copies.md)",
        ));
    }
    for member in &cluster.members {
        if interval(member) == Some(0) {
            findings.push(Finding::warning(
                format!("{member} has no --backup-to, so no backups are made while it leads"),
                "give it the same setting as the other members, and restart it",
            ));
        } else if number(member, "quorate_backup_failing") == Some(1) {
            findings.push(Finding::warning(
                format!("{member} cannot use the target of its backups"),
                "check that --backup-to is reachable, has room, and accepts the credentials. The \
                 member's log has the cause, after \"the scheduled backup failed\"",
            ));
        }
    }
    findings
}

/// In the largest unit of which there are two.
fn time(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "second"));
    counted(usize::try_from(seconds / length).unwrap_or(usize::MAX), unit)
}

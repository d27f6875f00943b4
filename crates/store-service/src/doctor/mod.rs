//! Finds what is wrong with a cluster, or soon will be, and says what to do. `quorate doctor` and the
//! console collect the [`ClusterFacts`], each in its own way, and both pass them to [`examine`].
//!
//! A finding that follows from the metrics of one member is a function in `rules`. A remedy puts
//! commands between backticks, which the console shows as code.

mod backups;
mod facts;
mod holdings;
pub mod limits;
mod page;
mod quorum;
mod rules;
mod supervisor;
mod words;

use std::collections::BTreeMap;

pub use quorate_process::doctor::Finding;
pub use quorate_process::units::counted;

use crate::lost_writes::LOST_WRITES;
use crate::problems::{DOUBTFUL, QUARANTINED};
pub use facts::{ClusterFacts, MemberFacts, StatusFacts};
pub use holdings::LogRange;
pub use page::{Histogram, Page};
pub use supervisor::{DEV_LOCK_FILE, Supervisor};
pub use words::{quoted, rounded};

/// Entries that a member may be behind the leader. Under load, a few thousand can be on their way.
const LAG_MAX: u64 = 5000;
/// Seconds by which clocks may differ. HTTP sends whole seconds, and the answers take time.
const CLOCK_SECONDS_MAX: i64 = 3;

/// Compares the members of a cluster. Failures come first.
pub fn examine(cluster: &ClusterFacts) -> Vec<Finding> {
    let mut findings = quorum::examine(cluster);
    findings.extend(alarms(cluster));
    findings.extend(holdings::of_damaged_cluster(cluster));
    for member in &cluster.members {
        findings.extend(progress(member, cluster));
        findings.extend(rules::examine(member, cluster.now));
    }
    findings.extend(following(cluster));
    findings.extend(http_as_tcp(cluster));
    findings.extend(rejecting_proxies(cluster));
    findings.extend(backups::examine(cluster));
    findings.extend(versions(cluster));
    findings.extend(builds(cluster));
    findings.extend(clocks(cluster));
    findings.sort_by_key(|finding| !finding.is_failure);
    findings
}

/// What the members themselves report. All of them report the same alarms of etcd's kinds.
fn alarms(cluster: &ClusterFacts) -> Vec<Finding> {
    let mut reporters: BTreeMap<&str, Vec<&MemberFacts>> = BTreeMap::new();
    for member in &cluster.members {
        for error in member.status.iter().flat_map(|status| &status.errors) {
            reporters.entry(error).or_default().push(member);
        }
    }
    // The quorum is examined before.
    reporters.retain(|error, _| !error.ends_with("no leader"));
    let finding = |(error, members): (&str, Vec<&MemberFacts>)| {
        let remedy = match error {
            error if error.contains("NOSPACE") => {
                "delete keys and compact (quorate compaction), or raise --quota-backend-bytes. If there \
                 is room, and the alarm is that of an absent member or of an import, run `quorate \
                 alarm disarm`"
            }
            error if error.contains("CORRUPT") => {
                "compare the members (quorate endpoint hashkv --cluster), replace the odd member, and \
                 keep its data directory (docs/runbooks/store-recovery.md)"
            }
            error if error.ends_with(LOST_WRITES) => {
                "the cluster serves, but a rollback has cost it acknowledged writes. The file \
                 lost-writes in that member's data directory names the directories that have them. \
                 If you do not need them, run `quorate alarm disarm` (docs/runbooks/store-recovery.md)"
            }
            error if error.contains("waits for a copy") => {
                "start that member, and keep all data directories. If its disk is lost, see \
                 docs/runbooks/store-recovery.md"
            }
            error if error.starts_with(DOUBTFUL) => {
                "start the missing members. To continue without them, run `quorate copy vouch \
                 --data-dir DIR` beside the waiting member: writes that only they have are then lost \
                 (docs/runbooks/store-copies.md)"
            }
            error if error.contains("is repairing") => {
                "keep all members running until it has finished, then check its disk"
            }
            error if error.contains("repairs since the start") => {
                "its log says what it has repaired, and why (docs/runbooks/store-repair.md)"
            }
            QUARANTINED if cluster.has_leader() => {
                "keep all members running until it has caught up and votes again. With \
                 --auto-rejoin=false, replace it (docs/store/members.md)"
            }
            QUARANTINED => {
                "restore the quorum first, and delete no data directory. If the old disk still \
                 works, stop the member and put that disk back"
            }
            _ => "see docs/runbooks/troubleshooting.md",
        };
        let mut problem = match members.as_slice() {
            [member] => format!("{member} reports: {error}"),
            members => format!("{} members report: {error}", members.len()),
        };
        let has_alarm = |own: &&MemberFacts| error.starts_with(&format!("memberID:{} ", own.id));
        problem.extend(cluster.members.iter().find(has_alarm).map(|own| format!(", on {own}")));
        match error.contains("repairs since the start") || error.contains("is repairing") {
            true => Finding::warning(problem, remedy),
            false => Finding::failure(problem, remedy),
        }
    };
    reporters.into_iter().map(finding).collect()
}

fn following(cluster: &ClusterFacts) -> Option<Finding> {
    let mut pages = cluster.members.iter().filter_map(|member| member.page.as_ref());
    pages.any(|page| page.number("quorate_following") == Some(1)).then(|| {
        Finding::warning(
            "the cluster follows etcd, and serves no clients yet",
            "keep `quorate import --follow` running until you switch with `quorate import --switch` \
             (docs/store/migrate-from-etcd.md)",
        )
    })
}

fn http_as_tcp(cluster: &ClusterFacts) -> Option<Finding> {
    let services_on = |page: &Page| {
        let samples = page.labelled("quorate_mesh_http_as_tcp_services{service=");
        let (unnamed, named): (Vec<_>, Vec<_>) =
            samples.filter(|(_, count)| *count > 0.0).partition(|(name, _)| name.is_empty());
        let others =
            unnamed.iter().map(|(_, count)| format!("{count} that only the command below lists"));
        Vec::from_iter(named.iter().map(|(name, _)| (*name).to_owned()).chain(others))
    };
    let pages = cluster.members.iter().filter_map(|member| member.page.as_ref());
    let names = pages.map(services_on).find(|names| !names.is_empty())?;
    Some(Finding::warning(
        format!(
            "the mesh carries TCP for services that name an HTTP protocol: {}",
            names.join(", ")
        ),
        "run `quorate consul connect http` to list them. Once all agents are upgraded, add -enable \
         (docs/consul/mesh-http.md)",
    ))
}

fn rejecting_proxies(cluster: &ClusterFacts) -> Option<Finding> {
    let pages = cluster.members.iter().filter_map(|member| member.page.as_ref());
    let count = pages.filter_map(|page| page.number("quorate_mesh_rejecting_proxies")).max()?;
    (count > 0).then(|| {
        Finding::warning(
            format!("Envoy rejects a part of its configuration in {count} of the mesh's proxies"),
            "read the reasons in the checks `_envoy:…` at `/v1/health/state/warning` of Consul's API \
             (docs/consul/mesh-envoy.md)",
        )
    })
}

fn progress(member: &MemberFacts, cluster: &ClusterFacts) -> Option<Finding> {
    let applied = member.status.as_ref().ok()?.applied;
    let latest = cluster.members.iter().filter_map(|member| member.status.as_ref().ok());
    let lag = latest.map(|status| status.applied).max()?.saturating_sub(applied);
    (lag > LAG_MAX).then(|| {
        Finding::warning(
            format!("{member} is {lag} entries behind"),
            "wait while it catches up. If the number grows, its disk or network is too slow",
        )
    })
}

/// Members that run another program than the others, or an older one than this.
fn builds(cluster: &ClusterFacts) -> Option<Finding> {
    const OWN: &str = quorate_version::VERSION;
    let numbers = |version: &str| -> Vec<u64> {
        version.split(['.', '-']).map_while(|number| number.parse().ok()).collect()
    };
    let mut members: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for member in &cluster.members {
        if let Some(page) = &member.page {
            members.entry(page.build()).or_default().push(member.to_string());
        }
    }
    let is_old = members.keys().next()?.is_none_or(|(version, _)| numbers(version) < numbers(OWN));
    let problem = match members.len() {
        1 if is_old => format!("the members run an older program than this one ({OWN})"),
        1 => return None,
        _ => "the members run different programs".to_owned(),
    };
    let builds = members.iter().map(|(build, names)| match build {
        Some((version, commit)) => format!("{version} (commit {commit}) on {}", names.join(", ")),
        None => format!("an early release, or etcd, on {}", names.join(", ")),
    });
    let is_refused =
        |build: &Option<_>| build.is_none_or(|(version, _)| numbers(version) < vec![0, 5]);
    let remedy = match members.keys().any(is_refused) {
        true => "go through each release up to 0.5.0, or upgrade all members at once",
        false => "upgrade one member at a time",
    };
    Some(Finding::warning(
        format!("{problem}: {}", builds.collect::<Vec<_>>().join("; ")),
        format!("{remedy} (docs/store/upgrade.md)"),
    ))
}

fn versions(cluster: &ClusterFacts) -> Option<Finding> {
    let versions = cluster.members.iter().filter_map(|member| member.status.as_ref().ok());
    let mut versions: Vec<&str> = versions.map(|status| status.version.as_str()).collect();
    versions.retain(|version| !version.is_empty());
    versions.sort_unstable();
    versions.dedup();
    (versions.len() > 1).then(|| {
        Finding::warning(
            format!("the members report different versions of etcd: {}", versions.join(", ")),
            "finish the upgrade (docs/store/upgrade.md), or give all the same \
             --emulated-version",
        )
    })
}

fn clocks(cluster: &ClusterFacts) -> Option<Finding> {
    let offset =
        |member: &MemberFacts| member.page.as_ref().and_then(|page| page.clock_offset_seconds);
    let offsets = cluster.members.iter().filter_map(offset);
    let apart = offsets.clone().max()? - offsets.min()?;
    (apart > CLOCK_SECONDS_MAX).then(|| {
        Finding::warning(
            format!("the clocks of the members differ by {apart} seconds"),
            "synchronise them (NTP): certificates and log lines depend on them",
        )
    })
}

/// Seconds as the key of an ordered map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderedSeconds(u64);

impl OrderedSeconds {
    /// Rounds to nanoseconds; infinity is the largest value.
    pub fn new(seconds: f64) -> Self {
        Self((seconds * 1e9) as u64)
    }
}

#[cfg(test)]
mod tests;

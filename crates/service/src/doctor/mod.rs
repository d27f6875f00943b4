//! Finds what is wrong with a cluster, or soon will be, and says what to do. `quorate doctor` and the
//! console collect the [`ClusterFacts`], each in its own way, and both pass them to [`examine`].

mod facts;
mod holdings;
pub mod limits;
mod page;
mod words;

use std::collections::BTreeMap;
use std::fmt;

pub use facts::{ClusterFacts, MemberFacts, StatusFacts};
pub use holdings::LogRange;
pub use page::{Histogram, Page};
pub use words::{counted, rounded};

/// Entries that a member may be behind the leader. Under load, a few thousand are on their way.
const LAG_MAX: u64 = 5000;
/// Part of the file descriptors from which on there is a warning.
const FULL: f64 = 0.8;
/// Seconds by which clocks may differ. HTTP sends whole seconds, and the answers take time.
const CLOCK_SECONDS_MAX: i64 = 3;
/// A log write should take less, as etcd's hardware guide says.
const SLOW_WRITE_SECONDS: f64 = 0.032;
/// Part of the log writes that may be slow, and the least number of writes that says something.
const SLOW_WRITES_MAX: f64 = 0.01;
const WRITES_MIN: f64 = 100.0;

/// A problem, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Whether the cluster or a member does not work now. Otherwise it may fail later.
    pub is_failure: bool,
    /// What is wrong.
    pub problem: String,
    /// What to do.
    pub remedy: String,
}

impl Finding {
    /// The cluster or a member does not work now.
    pub fn failure(problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { is_failure: true, problem: problem.into(), remedy: remedy.into() }
    }

    /// The cluster or a member may fail later.
    pub fn warning(problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { is_failure: false, problem: problem.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_failure { "FAILURE" } else { "WARNING" };
        write!(f, "{kind}: {}\n    {}", self.problem, self.remedy)
    }
}

/// Compares the members of a cluster. Failures come first.
pub fn examine(cluster: &ClusterFacts) -> Vec<Finding> {
    let mut findings = quorum(cluster);
    findings.extend(alarms(cluster));
    findings.extend(holdings::of_damaged_cluster(cluster));
    for member in &cluster.members {
        findings.extend(progress(member, cluster));
        findings.extend(resources(member));
        findings.extend(running_out(member, cluster.now));
    }
    findings.extend(versions(cluster));
    findings.extend(builds(cluster));
    findings.extend(clocks(cluster));
    findings.sort_by_key(|finding| !finding.is_failure);
    findings
}

/// Members that do not answer, and how many more failures the cluster survives.
fn quorum(cluster: &ClusterFacts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    let (count, up) =
        (voters.clone().count(), voters.filter(|member| member.status.is_ok()).count());
    if up <= count / 2 {
        findings.push(Finding::failure(
            format!("no quorum: only {up} of {count} voters answer, so no write succeeds"),
            "start the other members. If their disks are lost, see docs/operating/recovery.md",
        ));
    } else if !cluster.members.iter().any(|member| member.leader() != 0) {
        findings.push(Finding::failure(
            "the cluster has no leader",
            "wait for the election. If it does not end, check the network between the members",
        ));
    }
    for member in &cluster.members {
        match &member.status {
            Ok(_) => {}
            Err(_) if member.urls.is_empty() => findings.push(Finding::warning(
                format!("{member} was added, but has never started"),
                "start it with --initial-cluster-state existing, or remove it: it counts as a voter \
                 that does not answer",
            )),
            Err(error) => findings.push(Finding::failure(
                format!("{member} does not answer: {error}"),
                "start it, or see why it stopped (journalctl -u quorate). If its disk is lost, see \
                 docs/operating/recovery.md",
            )),
        }
    }
    if count % 2 == 0 {
        findings.push(Finding::warning(
            format!("{count} voters survive no more failures than {}", count - 1),
            "add or remove a member, so that their number is odd",
        ));
    }
    findings
}

/// What the members themselves report. All of them report the same alarms.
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
                "if that member has the file lost-writes in its data directory, keep the directories \
                 that the file names: they have writes that the cluster has lost. Otherwise compare \
                 the members (quorate endpoint hashkv --cluster), replace the odd member, and \
                 keep its data directory (docs/operating/recovery.md)"
            }
            error if error.contains("waits for a copy") => {
                "start that member, and keep all data directories. If its disk is lost, see \
                 docs/operating/recovery.md"
            }
            error if error.contains("is repairing") => {
                "keep all members running until it has finished, then check its disk"
            }
            _ => "see docs/operating/troubleshooting.md",
        };
        let problem = match members.as_slice() {
            [member] => format!("{member} reports: {error}"),
            members => format!("{} members report: {error}", members.len()),
        };
        match error.contains("repairs since the start") || error.contains("is repairing") {
            true => Finding::warning(problem, remedy),
            false => Finding::failure(problem, remedy),
        }
    };
    reporters.into_iter().map(finding).collect()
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

fn resources(member: &MemberFacts) -> Vec<Finding> {
    let mut findings = Vec::new();
    let Some(page) = &member.page else { return findings };
    let gauge = |name| page.values.get(name).copied();
    if let (Some(open), Some(limit)) = (gauge("process_open_fds"), gauge("process_max_fds"))
        && open >= FULL * limit
    {
        findings.push(Finding::warning(
            format!("{member} has {open} of {limit} file descriptors open"),
            "raise LimitNOFILE in its unit, or find out why clients open so many connections",
        ));
    }
    let Histogram { count, up_to } = &page.log_writes;
    let quick = up_to.range(..=OrderedSeconds::new(SLOW_WRITE_SECONDS)).next_back();
    let slow = 1.0 - quick.map_or(0.0, |(_, writes)| writes / count);
    if *count >= WRITES_MIN && slow > SLOW_WRITES_MAX {
        findings.push(Finding::warning(
            format!(
                "{:.0}% of the log writes of {member} took longer than {:.0} ms",
                slow * 100.0,
                SLOW_WRITE_SECONDS * 1000.0
            ),
            "use a faster disk, or give the log its own (--wal-dir). Slow writes delay every client, \
             and can cause elections",
        ));
    }
    findings
}

fn running_out(member: &MemberFacts, now: i64) -> Vec<Finding> {
    let Some(page) = &member.page else { return Vec::new() };
    let mut findings = limits::disks(member, page.disks());
    findings.extend(page.tight_quota().and_then(|(used, all)| limits::quota(member, used, all)));
    for (flag, expires) in page.certificates() {
        findings.extend(limits::certificate(member, flag, expires.saturating_sub(now)));
    }
    findings
}

/// Members that run another program than the others, or an older one than this.
fn builds(cluster: &ClusterFacts) -> Option<Finding> {
    const OWN: &str = env!("CARGO_PKG_VERSION");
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
    Some(Finding::warning(
        format!("{problem}: {}", builds.collect::<Vec<_>>().join("; ")),
        "upgrade one member at a time (docs/operating/upgrade.md)",
    ))
}

fn versions(cluster: &ClusterFacts) -> Option<Finding> {
    let versions = cluster.members.iter().filter_map(|member| member.status.as_ref().ok());
    let mut versions: Vec<&str> = versions.map(|status| status.version.as_str()).collect();
    versions.sort_unstable();
    versions.dedup();
    (versions.len() > 1).then(|| {
        Finding::warning(
            format!("the members report different versions of etcd: {}", versions.join(", ")),
            "finish the upgrade (docs/operating/upgrade.md), or give all the same \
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

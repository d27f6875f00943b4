//! Findings from the metrics of one member. To add one, write a function and list it in [`RULES`].
//! `quorate doctor` and the console then both show it. A rule can read every metric without labels,
//! and every metric whose name begins with `quorate_`.

use super::facts::MemberFacts;
use super::page::{Histogram, Page};
use super::{Finding, OrderedSeconds, limits};

/// Part of the file descriptors from which on there is a warning.
const FULL: f64 = 0.8;
/// A log write should take less, as etcd's hardware guide says.
const SLOW_WRITE_SECONDS: f64 = 0.032;
/// Part of the log writes that may be slow, and the least number of writes that says something.
const SLOW_WRITES_MAX: f64 = 0.01;
const WRITES_MIN: f64 = 100.0;

/// What a rule looks at.
#[derive(Clone, Copy)]
struct Reading<'a> {
    member: &'a MemberFacts,
    page: &'a Page,
    /// In seconds since 1970.
    now: i64,
}

const RULES: &[fn(Reading<'_>) -> Vec<Finding>] =
    &[second_cluster, file_descriptors, slow_log_writes, disks, quota, certificates];

pub(super) fn examine(member: &MemberFacts, now: i64) -> Vec<Finding> {
    let Some(page) = &member.page else { return Vec::new() };
    RULES.iter().flat_map(|rule| rule(Reading { member, page, now })).collect()
}

fn second_cluster(Reading { member, page, .. }: Reading<'_>) -> Vec<Finding> {
    let peers = page.number("quorate_second_cluster_peers").filter(|&peers| peers > 0);
    Vec::from_iter(peers.map(|_| {
        Finding::failure(
            format!(
                "{member} has met a second cluster, which has other data, in the last 10 minutes"
            ),
            "keep all data directories. The line `met a second cluster` in its log names the other \
             members; choose one cluster (docs/runbooks/two-clusters.md). If it says `met a fork`, see \
             docs/runbooks/store-copies.md",
        )
    }))
}

fn file_descriptors(Reading { member, page, .. }: Reading<'_>) -> Vec<Finding> {
    match (page.number("process_open_fds"), page.number("process_max_fds")) {
        // Without `/proc`, both are 0.
        (Some(open), Some(limit @ 1..)) if open as f64 >= FULL * limit as f64 => {
            vec![Finding::warning(
                format!("{member} has {open} of {limit} file descriptors open"),
                "raise LimitNOFILE in its unit, or find out why clients open so many connections",
            )]
        }
        _ => Vec::new(),
    }
}

fn slow_log_writes(Reading { member, page, .. }: Reading<'_>) -> Vec<Finding> {
    let Histogram { count, up_to } = &page.log_writes;
    let quick = up_to.range(..=OrderedSeconds::new(SLOW_WRITE_SECONDS)).next_back();
    let slow = 1.0 - quick.map_or(0.0, |(_, writes)| writes / count);
    if *count < WRITES_MIN || slow <= SLOW_WRITES_MAX {
        return Vec::new();
    }
    let (percent, limit_ms) = (slow * 100.0, SLOW_WRITE_SECONDS * 1000.0);
    vec![Finding::warning(
        format!("{percent:.0}% of the log writes of {member} took longer than {limit_ms:.0} ms"),
        "use a faster disk, or give the log its own (--wal-dir). Slow writes delay every client, \
         and can cause elections",
    )]
}

fn disks(Reading { member, page, .. }: Reading<'_>) -> Vec<Finding> {
    limits::disks(member, page.disks())
}

fn quota(Reading { member, page, .. }: Reading<'_>) -> Vec<Finding> {
    Vec::from_iter(page.tight_quota().and_then(|(used, all)| limits::quota(member, used, all)))
}

fn certificates(Reading { member, page, now }: Reading<'_>) -> Vec<Finding> {
    let finding = |(flag, expires): (&str, i64)| {
        limits::certificate(member, flag, expires.saturating_sub(now))
    };
    page.certificates().into_iter().filter_map(finding).collect()
}

//! Findings about nodes.

use std::collections::BTreeMap;
use std::mem;

use quorate_process::units::format_size;
use quorate_range_cluster::CLOCKS_APART_MS_MAX;
use quorate_range_placement::planner::{self, Health};
use quorate_range_placement::{LevelTooLow, NodeRecord, NodeReport, NodeState, RangeReport};

use super::ranges::select;
use super::{CLOCKS_REMEDY, CORRECT_JOIN, Facts, Finding, SelfReport};
use crate::admin::has_outage;
use crate::admin::words::{counted, listed};
use crate::copies::advice::UNCONFIRMED;
use crate::node_file::HEALING_DAYS;

/// A disk needs room for this part of its data, and at least for a few ranges.
const ROOM_PART_MIN: u64 = 5;
const ROOM_BYTES_MIN: u64 = 256 << 20;

pub(super) fn examine(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for record in facts.survey.roster.members() {
        let name = format!("node {} ({})", record.number, record.address);
        match facts.survey.report(record.number) {
            None if facts.unsupported.contains(&record.number) => findings.push(Finding::failure(
                format!("{name} runs a release before 0.5.0"),
                "go through each release up to 0.5.0 (docs/sql-operations/upgrade.md). It may still \
                 serve, so do not run `quorate sql recover`",
            )),
            None if facts.uncalled.contains(&record.number) => findings.push(Finding::failure(
                format!("{name} gets no calls from this node, which has a new address"),
                CORRECT_JOIN,
            )),
            None => findings.push(silence(facts, record, &name)),
            Some(report) => findings.extend(condition(facts, record, report, &name)),
        }
        findings.extend(fenced_replicas(facts, record, &name));
        if let Some(Ok(visit)) = facts.visits.get(&record.number) {
            findings.extend(
                visit.findings.iter().map(|own| Finding {
                    problem: format!("{name} {}", own.problem),
                    ..own.clone()
                }),
            );
            findings.extend(process(&visit.report, &name));
            findings.extend(certificates(&visit.report, &name, facts.unix_ms));
        }
    }
    let mut is_first = true;
    findings.retain(|it| !it.problem.ends_with(UNCONFIRMED) || mem::take(&mut is_first));
    findings.extend(versions(facts));
    findings.extend(format_level(facts));
    findings.extend(clocks(facts));
    findings
}

fn silence(facts: &Facts<'_>, record: &NodeRecord, name: &str) -> Finding {
    let weakened = select(facts, |range| {
        range.descriptor.voters().any(|node| node == record.number)
            && planner::health(&facts.survey, range) == Health::Underreplicated
    });
    let effect =
        weakened.as_ref().map(|ranges| format!(". That leaves too few copies of {ranges}"));
    let effect = effect.unwrap_or_default();
    let cause = match facts.visits.get(&record.number) {
        Some(Ok(visit)) if !visit.report.closed.is_empty() => {
            let problem =
                format!("{name} does not serve: {}{effect}", visit.report.closed.join("; "));
            return Finding::failure(problem, "see its log, and docs/runbooks/sql-failures.md");
        }
        Some(Err(reason)) => reason.to_string(),
        _ => "its process runs, but is overloaded or cannot connect".to_owned(),
    };
    // An outage that older nodes cause is no loss of data.
    let command = match has_outage(&facts.survey) && facts.unsupported.is_empty() {
        true => "recover".to_owned(),
        false => format!("decommission {}", record.number),
    };
    let mut remedy = format!(
        "start it, or repair the network. If it is gone for good, run `quorate sql {command}`"
    );
    if weakened.is_some() {
        let seconds = facts.survey.roster.settings.dead_after_ms / 1000;
        remedy += &format!(
            ". After {seconds} s of silence (quorate.dead_node_timeout), other nodes take its replicas"
        );
    }
    // A node whose replicas were all replaced must not block a rolling restart.
    let is_failure =
        facts.survey.ranges.iter().any(|it| it.descriptor.replica_on(record.number).is_some());
    Finding { is_failure, problem: format!("{name} does not answer: {cause}{effect}"), remedy }
}

/// A range without any intact copy has its own finding.
fn fenced_replicas(facts: &Facts<'_>, record: &NodeRecord, name: &str) -> Option<Finding> {
    let ranges = select(facts, |RangeReport { descriptor, .. }| {
        facts.is_fenced(descriptor, record.number) && !facts.lacks_intact_copy(descriptor)
    })?;
    Some(Finding::failure(
        format!("{name} has a damaged copy of {ranges}"),
        "stop no node, and start any that is down: it fetches an intact copy by itself. If it \
         gets none, run `quorate sql recover --damaged`",
    ))
}

fn condition(
    facts: &Facts<'_>,
    record: &NodeRecord,
    report: &NodeReport,
    name: &str,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let room_min = ROOM_BYTES_MIN.max(report.stored_bytes / ROOM_PART_MIN);
    let remedy = "enlarge the disk, or add a node";
    if report.is_disk_full {
        let problem = format!("the disk of {name} is full, so ranges that need it refuse new data");
        findings.push(Finding::failure(problem, remedy));
    } else if let Some(room) = report.room_bytes.filter(|&room| room < room_min) {
        let problem =
            format!("the disk of {name} is nearly full: it has room for {}", format_size(room));
        findings.push(Finding::warning(problem, remedy));
    }
    // A fenced replica sets the same flag, but has another remedy.
    let is_fenced = |range: &RangeReport| facts.is_fenced(&range.descriptor, record.number);
    if report.is_catching_up && !facts.survey.ranges.iter().any(is_fenced) {
        let remedy = "stop no other node yet. If this lasts, its disk or network is too slow";
        findings.push(Finding::warning(format!("{name} is catching up"), remedy));
    }
    if record.state == NodeState::Decommissioning {
        let remedy = format!("`quorate sql decommission {}` shows the progress", record.number);
        findings.push(Finding::warning(format!("{name} is being decommissioned"), remedy));
    }
    findings
}

fn process(report: &SelfReport, name: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !report.relayed.is_empty() {
        let peers = listed("node", &report.relayed);
        let problem = format!("{name} reaches {peers} only through another node");
        findings.push(Finding::warning(problem, "check the network and the certificates"));
    }
    if report.is_damaged && report.closed.is_empty() {
        findings.push(Finding::failure(
            format!("{name} has damaged data, and serves only because some range needs it"),
            "start the missing nodes, and stop none. The node then replaces its data by itself",
        ));
    }
    if report.recent_healings > 0 {
        let times = counted(report.recent_healings, "time");
        let problem = format!("{name} has replaced damaged data {times} in {HEALING_DAYS} days");
        findings.push(Finding::warning(problem, "check its disk"));
    }
    findings.extend(report.aside.iter().map(|path| {
        Finding::warning(
            format!("{name} keeps damaged data in {path}"),
            "the node deletes it once all ranges have their copies again. After `quorate sql \
             recover` it may hold lost writes, and stays until you delete it",
        )
    }));
    findings
}

fn certificates(report: &SelfReport, name: &str, unix_ms: u64) -> Vec<Finding> {
    let remedy = "renew it with `quorate cert renew`; a restart is not needed";
    let findings = report.certificates.iter().filter_map(|(flag, expires)| {
        let seconds_left = expires.saturating_sub((unix_ms / 1000).cast_signed());
        Finding::of_certificate(&format!("{name} ({flag})"), seconds_left, remedy)
    });
    findings.collect()
}

fn versions(facts: &Facts<'_>) -> Option<Finding> {
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    for &node in facts.survey.nodes.keys() {
        if let Some(report) = facts.survey.report(node) {
            versions.entry(&report.release.version).or_default().push(node);
        }
    }
    let list =
        versions.iter().map(|(version, nodes)| format!("{version} on {}", listed("node", nodes)));
    let problem = format!("the nodes run different releases: {}", Vec::from_iter(list).join("; "));
    (versions.len() > 1)
        .then(|| Finding::warning(problem, "finish the upgrade (docs/sql-operations/upgrade.md)"))
}

fn format_level(facts: &Facts<'_>) -> Option<Finding> {
    let roster = &facts.survey.roster;
    if roster.level < facts.serving_layer.lowest_level() {
        // Each node that waits reports this itself, as a failure.
        return None;
    }
    let release_of = |node| Some(&facts.survey.report(node)?.release);
    let newest = roster.members().filter_map(|node| Some(release_of(node.number)?.known)).max()?;
    let mut problem =
        format!("the upgrade from format level {} to {newest} is not finished", roster.level);
    // An interrupted rise has taken its first step on some nodes.
    let is_bound = |node: &_| release_of(*node).is_some_and(|it| it.required > roster.level);
    let bound = Vec::from_iter(roster.members().map(|node| node.number).filter(is_bound));
    if !bound.is_empty() {
        problem += &format!(", and {} can no longer go back", listed("node", &bound));
    }
    (newest > roster.level)
        .then(|| Finding::warning(problem, LevelTooLow::new(roster, newest, release_of).remedy()))
}

/// A node that has compared its clock with the majority's says more.
fn clocks(facts: &Facts<'_>) -> Option<Finding> {
    let mut reported = facts.visits.values().flatten().flat_map(|visit| &visit.findings);
    if reported.any(|finding| finding.remedy == CLOCKS_REMEDY) {
        return None;
    }
    let clocks =
        facts.visits.iter().filter_map(|(node, it)| Some((it.as_ref().ok()?.ahead_ms, node)));
    let ((behind_ms, behind), (ahead_ms, ahead)) = (clocks.clone().min()?, clocks.max()?);
    let apart_ms = ahead_ms.abs_diff(behind_ms);
    (apart_ms > CLOCKS_APART_MS_MAX).then(|| {
        Finding::warning(
            format!("the clock of node {ahead} is {} s ahead of node {behind}", apart_ms / 1000),
            CLOCKS_REMEDY,
        )
    })
}

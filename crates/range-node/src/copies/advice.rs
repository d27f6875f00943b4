//! What the log and the doctor say about copies.

use std::time::Duration;

use quorate_range_cluster::{Doubt, Node};
use tokio::time::{Instant, sleep};

use crate::admin::doctor::Finding;
use crate::admin::words::{counted, listed};
use crate::moves;
use crate::shared::Shared;

/// An ordinary move needs no advice, and ends sooner.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);

/// All nodes of a restored cluster have this problem, and one command ends it for all.
pub(crate) const UNCONFIRMED: &str =
    "may belong to a clone, so its backups go into a series of their own, and none expires";

/// Each problem continues a sentence that begins with the node's name.
pub(crate) fn findings(shared: &Shared) -> Vec<Finding> {
    let Some(node) = shared.state().node().cloned() else { return Vec::new() };
    let directory = shared.flags.data_dir.display().to_string();
    let copies = shared.state().copies.clone();
    let forks = copies.forks(&node);
    let mut findings = Vec::from_iter(moves::finding(&node));
    if !forks.is_empty() {
        let ranges = Vec::from_iter(node.forks().into_keys());
        let place = if ranges.is_empty() {
            String::new()
        } else {
            format!(" in {}", listed("range", &ranges))
        };
        let others = listed("node", &forks);
        findings.push(Finding::failure(
            format!("has another history than {others}{place}, because a disk was rolled back or cloned"),
            "each side may have writes that the other lacks. Keep all directories, and see \"Choose \
             between two histories\" in docs/runbooks/sql-copies.md",
        ));
    }
    findings.extend(of_lost_splits(shared, &node));
    if let Some(doubt) = node.doubt() {
        // Nodes with another history run already, and a vouch does not bring them back.
        if !doubt.silent.iter().any(|other| forks.contains(other)) && !moves::is_astray(&node) {
            findings.push(of_doubt(&doubt, &directory));
        }
        let roster = node.roster();
        let silent = doubt.silent.iter().filter_map(|&other| roster.node(other));
        let mut addresses = silent.filter_map(|other| other.address.parse().ok());
        if addresses.any(|address| {
            shared.dialer.barred.contains(&address) && shared.flags.join.contains(&address)
        }) {
            findings.push(Finding::warning(
                "does not call the addresses in --join that its original had",
                "if they now lead to the copies, repeat `quorate sql separate` with --reuse-addresses",
            ));
        }
    } else if node.runtime().may_be_clone() {
        findings.push(Finding::warning(
            UNCONFIRMED,
            format!(
                "if this cluster has replaced its original, run `quorate copy confirm --data-dir \
                 {directory}` on that machine, once for all nodes. A confirmed clone can take over \
                 its original's series of backups, so use `quorate sql separate` for a clone (docs/runbooks/sql-copies.md)"
            ),
        ));
    }
    findings
}

/// A recovery suspends ranges too, and has its own finding.
fn of_lost_splits(shared: &Shared, node: &Node) -> Option<Finding> {
    let roster = node.roster();
    let suspended = node.status().replicas.into_iter().filter(|replica| replica.is_suspended);
    let ranges = Vec::from_iter(suspended.map(|replica| replica.descriptor.id));
    if ranges.is_empty() || roster.recovered < roster.version.recoveries {
        return None;
    }
    let problem = format!(
        "has stopped {}: all replicas come from copies that are older than a split",
        listed("range", &ranges)
    );
    let remedy = format!(
        "start from later copies, or restore a backup. `quorate sql recover --damaged --peer-address \
         {}` shows what it would cost to continue (docs/runbooks/sql-copies.md)",
        shared.flags.advertised()
    );
    Some(Finding::failure(problem, remedy))
}

fn of_doubt(doubt: &Doubt, directory: &str) -> Finding {
    let problem = "may run on an outdated copy of its directory";
    let ranges = match (doubt.replicas, doubt.unmatched) {
        (0, Some(range)) => format!("range {range}"),
        (count, _) => counted(count, "range"),
    };
    if doubt.silent.is_empty() {
        let problem = format!("{problem}, and compares it with the other nodes ({ranges} to go)");
        return Finding::warning(problem, "stop no other node yet");
    }
    let silent = listed("node", &doubt.silent);
    // All replicas vote already, so the cluster can remove a node, which risks no write.
    let otherwise = match doubt.replicas {
        0 => ", or remove a node that is gone for good with `quorate sql decommission`",
        _ => "",
    };
    Finding::failure(
        format!("{problem}, and waits for {silent} ({ranges} to go)"),
        format!(
            "start or restart {silent}{otherwise}. If you cannot, run `quorate copy vouch --data-dir {directory}` \
             on the waiting machine. That can lose the writes since the copy was made, and ends all feeds and \
             slots. If other nodes have moved too, name a present address in --join instead (docs/runbooks/sql-copies.md)"
        ),
    )
}

pub(super) async fn keep_logging(shared: &Shared) {
    let (mut logged, mut logged_at) = (Vec::new(), Instant::now());
    loop {
        sleep(LOOK_INTERVAL).await;
        let findings = findings(shared);
        let remedies = Vec::from_iter(findings.iter().map(|finding| finding.remedy.clone()));
        if remedies == logged && logged_at.elapsed() < REMINDER_INTERVAL {
            continue;
        }
        (logged, logged_at) = (remedies, Instant::now());
        for Finding { is_failure, problem, remedy } in findings {
            if is_failure {
                tracing::error!("this node {problem}: {remedy}");
            } else {
                tracing::warn!("this node {problem}: {remedy}");
            }
        }
    }
}

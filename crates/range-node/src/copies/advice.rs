//! What the log and the doctor say about copies.

use std::time::Duration;

use quorate_range_cluster::Doubt;
use tokio::time::{Instant, sleep};

use crate::admin::doctor::Finding;
use crate::admin::words::{counted, listed};
use crate::shared::Shared;

/// An ordinary move needs no advice, and ends sooner.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);

/// Each problem continues a sentence that begins with the node's name.
pub(crate) fn findings(shared: &Shared) -> Vec<Finding> {
    let Some(node) = shared.state().node().cloned() else { return Vec::new() };
    let (directory, roster) = (shared.flags.data_dir.display().to_string(), node.roster());
    let mut forks = Vec::from_iter(shared.state().copies.forks.iter().copied());
    forks.retain(|&other| !roster.excludes(other) && node.peer(other).is_none());
    let mut findings = Vec::new();
    if !forks.is_empty() {
        findings.push(Finding::failure(
            format!("has another history than {}, because a disk was rolled back or cloned", listed("node", &forks)),
            "each side may have writes that the other lacks. Keep all directories, and see \"Choose \
             between two histories\" in docs/sql/copies.md",
        ));
    }
    if let Some(doubt) = node.doubt() {
        findings.push(of_doubt(&doubt, &directory));
    } else if node.runtime().may_be_clone() {
        findings.push(Finding::warning(
            "may belong to a clone, so its backups go into a series of their own, and none expires".into(),
            format!(
                "if this cluster has replaced its original, run `quorate copy confirm --data-dir \
                 {directory}` on that machine. A confirmed clone deletes its original's backups, so \
                 use `quorate sql separate` for a clone (docs/sql/copies.md)"
            ),
        ));
    }
    findings
}

fn of_doubt(doubt: &Doubt, directory: &str) -> Finding {
    let problem = "may run on an outdated copy of its directory";
    let ranges = counted(doubt.replicas, "range");
    if doubt.silent.is_empty() {
        let problem = format!("{problem}, and compares it with the other nodes ({ranges} to go)");
        return Finding::warning(problem, "stop no other node yet");
    }
    let silent = listed("node", &doubt.silent);
    Finding::failure(
        format!("{problem}, and waits for {silent} ({ranges} to go)"),
        format!(
            "start {silent}. If you cannot, run `quorate copy vouch --data-dir {directory}` on the \
             waiting machine. That can lose the writes since the copy was made (docs/sql/copies.md)"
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

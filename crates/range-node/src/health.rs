//! Says why a node is not ready, on request and in the log.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_range_cluster::{Node, Status};
use quorate_range_placement::{RangeId, Unavailable};

use crate::founding::Standing;
use crate::guest::Guest;
use crate::shared::{Data, State};

const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Empty if the node is ready.
pub(crate) fn reasons(state: &State, guest: &dyn Guest) -> Vec<String> {
    let mut reasons = Vec::from_iter(state.is_stopping.then(|| "the node is stopping".to_owned()));
    match (&state.profile.standing, &state.data) {
        (Standing::Waiting { obstacles, .. }, _) => {
            reasons.push("waiting for `quorate sql init`".into());
            reasons.extend(obstacles.iter().map(ToString::to_string));
        }
        (_, Data::Closed) => reasons.push("the node is opening its data".into()),
        (_, Data::NoSpace) => reasons.push("the disk is full: free some space".into()),
        (_, Data::Open { node, .. }) => {
            let status = node.status();
            reasons.extend(summarize(&status.without_quorum));
            if reasons.is_empty() && lacks_timestamps(&status) {
                reasons.push("the system range has no leader".into());
            }
            if let (true, [first, ..]) = (reasons.is_empty(), &status.without_leader[..]) {
                reasons.push(format!(
                    "range {first} has no leader, although most of its nodes answer: check their \
                     logs and disks (ranges without a leader: {})",
                    status.without_leader.len()
                ));
            }
            if reasons.is_empty() && status.host.is_catching_up {
                reasons.push("the node is catching up: stop no other node yet".into());
            }
            if status.nodes.get(&node.process().node).is_some_and(|own| own.is_disk_full) {
                reasons.push(
                    "the disk is nearly full, so new data is refused: free some space".into(),
                );
            }
        }
    }
    if reasons.is_empty() {
        reasons.extend(guest.obstacle().map(Into::into));
    }
    reasons
}

/// Elections in other ranges do not count, since every split causes one.
fn lacks_timestamps(status: &Status) -> bool {
    let system = status.replicas.iter().find(|replica| replica.descriptor.id == RangeId::SYSTEM);
    system.is_some_and(|replica| replica.leader.is_none())
}

/// One line for each set of missing nodes.
fn summarize(ranges: &[Unavailable]) -> Vec<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    ranges.iter().for_each(|range| groups.entry(&range.missing).or_default().push(range));
    let lines = groups.values().map(|group| match group.len() {
        1 => group[0].to_string(),
        count => format!("{} ({count} ranges are affected)", group[0]),
    });
    lines.collect()
}

/// Logs lost and regained quorums. Never returns.
pub(crate) async fn log_quorums(node: Node) {
    let mut logged = Vec::new();
    loop {
        tokio::time::sleep(QUORUM_CHECK_INTERVAL).await;
        let lines = summarize(&node.status().without_quorum);
        for line in lines.iter().filter(|line| !logged.contains(*line)) {
            tracing::error!("{line}");
        }
        if lines.is_empty() && !logged.is_empty() {
            tracing::info!("all ranges of this node have a quorum again");
        }
        logged = lines;
    }
}

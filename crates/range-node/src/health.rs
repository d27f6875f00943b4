//! Says why a node is not ready, on request and in the log.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_range_cluster::{Node, Sickness, Status};
use quorate_range_placement::{NodeState, RangeId, Unavailable};

use crate::admin::words::counted;
use crate::founding::{self, Standing};
use crate::low_level;
use crate::replacement::Replacement;
use crate::serving_layer::ServingLayer;
use crate::shared::{Data, State};

const QUORUM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a caller wants to know.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    /// Whether clients may come, and the next node may stop. A lost range does not count: every node
    /// fails its requests alike, and a load balancer would drop nodes that serve all other ranges.
    Readiness,
    /// Whether all ranges of the node work too.
    Health,
}

/// Empty if the answer is yes.
pub(crate) fn reasons(
    state: &State,
    serving_layer: &dyn ServingLayer,
    question: Question,
) -> Vec<String> {
    let mut reasons = Vec::from_iter(state.is_stopping.then(|| "the node is stopping".to_owned()));
    if state.file.record().is_some_and(|own| own.state == NodeState::Decommissioning) {
        reasons.push("the node is being decommissioned".into());
    }
    reasons.extend(why_closed(state));
    if let Some(node) = state.serving_node() {
        let mut status = node.status();
        if question == Question::Readiness {
            status.without_quorum.retain(|range| range.range == RangeId::SYSTEM);
            status.without_leader.retain(|range| *range == RangeId::SYSTEM);
        }
        reasons.extend(sickness(node, &status));
        if node.doubt().is_some_and(|doubt| doubt.replicas > 0 || doubt.silent.is_empty()) {
            reasons.push(
                "the data directory may be an outdated copy: see `quorate sql doctor`".into(),
            );
        }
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
        if reasons.is_empty() {
            reasons.extend(missing_copies(state.replacement));
        }
        if reasons.is_empty() && status.host.is_catching_up {
            reasons.push("the node is catching up: stop no other node yet".into());
        }
        if status.nodes.get(&node.process().node).is_some_and(|own| own.is_disk_full) {
            reasons.push(
                "the disk is nearly full, so new data may be refused: free some space".into(),
            );
        }
    }
    reasons.extend(state.level_too_low.as_ref().map(low_level::describe));
    if reasons.is_empty() {
        reasons.extend(serving_layer.obstacle().map(Into::into));
    }
    reasons
}

fn missing_copies(replacement: Replacement) -> Option<String> {
    let progress = match replacement {
        Replacement::Done | Replacement::Blocked { .. } => return None,
        Replacement::Unknown => String::new(),
        Replacement::Missing { ranges } => format!(" ({} left)", counted(ranges, "range")),
    };
    Some(format!("the node is replacing lost copies{progress}: stop no other node yet"))
}

/// A node that is slow or works again stays ready unless most nodes are healthy, and so can take its
/// clients.
fn sickness(node: &Node, status: &Status) -> Option<String> {
    let sickness = node.sickness()?;
    let healthy = status.nodes.values().filter(|peer| peer.is_healthy()).count();
    (2 * healthy > status.nodes.len() || !sickness.makes_progress())
        .then(|| format!("the node {sickness}"))
}

/// Empty if the data is open, and the node has not withdrawn.
pub(crate) fn why_closed(state: &State) -> Vec<String> {
    let mut reasons = summary(state);
    match (&state.profile.standing, &state.data) {
        (Standing::Waiting { obstacles, .. }, _) => reasons = founding::reasons(obstacles),
        (_, Data::Damaged { obstacle, .. }) => {
            reasons.extend(obstacle.iter().map(ToString::to_string));
        }
        _ => {}
    }
    reasons
}

/// The same without the answers of other nodes. Two closed nodes would quote each other without end.
pub(crate) fn summary(state: &State) -> Vec<String> {
    match (&state.profile.standing, &state.data) {
        (Standing::Waiting { .. }, _) => vec!["it has not founded or joined a cluster yet".into()],
        (_, Data::Closed) => vec!["the node is opening its data".into()],
        (_, Data::NoSpace) => vec!["the disk is full: free some space".into()],
        (_, Data::Damaged { damage, .. }) => vec![format!(
            "the data is damaged, and stays until the cluster can replace it: {damage}"
        )],
        (_, Data::Open { node, .. }) => match node.sickness() {
            Some(sickness @ Sickness::Withdrawn(_)) => vec![format!("the node {sickness}")],
            _ => Vec::new(),
        },
    }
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
    let (mut logged, mut was_silent) = (Vec::new(), Vec::new());
    loop {
        tokio::time::sleep(QUORUM_CHECK_INTERVAL).await;
        if matches!(node.sickness(), Some(Sickness::Withdrawn(_))) {
            continue;
        }
        // The status walks all replicas. So the node reads it only when peers come or go, and during an outage.
        let roster = node.roster();
        let silent = Vec::from_iter(
            roster.nodes.iter().map(|it| it.number).filter(|&it| node.peer(it).is_none()),
        );
        if silent == was_silent && logged.is_empty() {
            continue;
        }
        was_silent = silent;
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

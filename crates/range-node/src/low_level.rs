//! Says what keeps a cluster below the format level that the serving layer needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::Node;
use quorate_range_placement::{FormatLevel, LevelTooLow, NodeNumber, RangeId, Release};
use tokio::time::sleep;

use crate::shared::Shared;

/// Also lets the links come up before the first look, which would find all peers silent.
const SEARCH_INTERVAL: Duration = Duration::from_millis(500);
/// The only supported release that serves clients at a lower level.
const SERVING_RELEASE: &str = "0.5.0";

/// Keeps the cause current in the log, the node's state and the serving layer. Ends with the rise.
pub(crate) async fn explain(shared: Arc<Shared>, node: Node) {
    let needed = shared.serving_layer.lowest_level();
    tokio::select! {
        biased;
        () = shared.until(|it| (it.profile.level() >= needed).then_some(())) => {}
        () = keep_searching(&shared, &node, needed) => {}
    }
    forget(&shared);
}

/// Also for closed data, whose node cannot keep the cause current.
pub(crate) fn forget(shared: &Shared) {
    shared.serving_layer.explain_wait(None);
    shared.state().level_too_low = None;
}

async fn keep_searching(shared: &Shared, node: &Node, needed: FormatLevel) {
    let (mut logged, reports) = (None, RateLimit::default());
    loop {
        sleep(SEARCH_INTERVAL).await;
        let mut releases = node.releases().await;
        pass_on_system_range(node, &releases);
        // An unsupported node has no link, but must not pass for one that is down.
        releases.extend(shared.state().unsupported.iter().map(|&it| (it, Release::default())));
        let cause = LevelTooLow::new(&shared.roster(), needed, |it| releases.get(&it));
        if cause.current >= needed {
            return;
        }
        shared.serving_layer.explain_wait(Some(&cause));
        shared.state().level_too_low = Some(cause.clone());
        if cause.needs_operator() && logged.as_ref() != Some(&cause) && reports.report().is_some() {
            tracing::warn!("{}", describe(&cause));
            logged = Some(cause);
        }
    }
}

/// The serving layer of the system range's leader makes the scheduled backups, and keeps the history
/// for replication slots. Those must go on while other nodes serve.
fn pass_on_system_range(node: &Node, releases: &BTreeMap<NodeNumber, Release>) {
    let system = node.led_policy().and_then(|_| node.states().get(RangeId::SYSTEM));
    let Some(system) = system else { return };
    let serves = |voter: &NodeNumber| {
        releases.get(voter).is_some_and(|release| release.version == SERVING_RELEASE)
            && node.status().nodes.get(voter).is_some_and(|peer| peer.is_healthy())
    };
    if let Some(successor) = system.descriptor.voters().find(serves) {
        node.transfer(RangeId::SYSTEM, successor);
    }
}

pub(crate) fn describe(cause: &LevelTooLow) -> String {
    format!("the node serves no clients, because {cause}")
}

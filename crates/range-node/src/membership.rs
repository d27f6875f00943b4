//! Keeps a serving node and its roster in agreement.

use std::sync::Arc;
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::Node;
use quorate_range_cluster::founding::APPLICATION_INTERVAL;
use quorate_range_placement::Roster;
use tokio::time::sleep;

use crate::error::NodeError;
use crate::shared::{Shared, State};

/// Lets the command that has finished a recovery receive its answer.
const RECOVERY_PAUSE: Duration = Duration::from_millis(500);
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(5);
const DOUBT_INTERVAL: Duration = Duration::from_millis(100);
const LEVEL_INTERVAL: Duration = Duration::from_millis(200);

/// Stores each roster after this one. Never returns.
pub(crate) async fn keep_stored(shared: Arc<Shared>, mut stored: Arc<Roster>) {
    loop {
        let roster = shared.roster_after(&stored).await;
        match shared.store(|_| {}).await {
            Ok(()) => stored = roster,
            // After a restart, the peers supply the roster.
            Err(error) => {
                tracing::warn!("cannot store the list of nodes: {error}");
                sleep(STORE_RETRY_INTERVAL).await;
            }
        }
    }
}

/// Gives up going back to an older release, once all nodes offer a higher format level.
pub(crate) async fn store_levels(shared: Arc<Shared>, node: Node) {
    let offered = shared.profile().release.offered;
    if offered < node.format_level() {
        tracing::warn!(
            "--hold-format-level cannot lower the cluster's level {}",
            node.format_level()
        );
    }
    while node.required_level() < offered {
        sleep(LEVEL_INTERVAL).await;
        let Some(level) = node.level_to_store() else { continue };
        match shared.store(move |file| file.required = file.required.max(level)).await {
            Ok(()) => {
                tracing::info!(
                    "the data now requires format level {level}: older releases refuse it"
                );
                node.level_stored(level);
            }
            Err(error) => {
                tracing::warn!("cannot store format level {level}: {error}");
                sleep(STORE_RETRY_INTERVAL).await;
            }
        }
    }
}

/// Fails if the node must stop for good.
pub(crate) fn check(state: &State) -> Result<(), NodeError> {
    state.file.check()?;
    if let Some(record) = state.file.record().filter(|_| state.copies.mark.is_duplicate()) {
        return Err(NodeError::Copy(record.address.clone()));
    }
    match state.other_clusters.yields_to.clone() {
        Some(meeting) => {
            Err(NodeError::Stray { cluster: meeting.cluster, caller: meeting.address })
        }
        None => Ok(()),
    }
}

/// Completes when the node must close the data that it has opened with this roster.
pub(crate) async fn ended(shared: &Shared, opened: &Roster) {
    let recovered = async {
        let is_recovered = |it: &State| Some(it.profile.roster()?.recovered > opened.recovered);
        shared.until(|state| is_recovered(state)?.then_some(())).await;
        sleep(RECOVERY_PAUSE).await;
        tracing::warn!(
            "the cluster was recovered: closing all sessions, and opening the data again"
        );
    };
    tokio::select! {
        _ = shared.until(|state| check(state).err()) => {}
        _ = shared.until(|state| state.copies.is_outdated.then_some(())) => {}
        () = recovered => {}
    }
}

/// Enters the address and zone of the flags into the roster, if they are new.
pub(crate) async fn announce(shared: Arc<Shared>, node: Node) {
    let (own, reports) = (shared.profile().applicant(), RateLimit::default());
    // A new address stops the original for good. So no peer may still be talking to that.
    while node.doubt().is_some() {
        sleep(DOUBT_INTERVAL).await;
    }
    loop {
        let roster = shared.roster();
        let obstacle = match roster.members().find(|it| it.address == own.address) {
            Some(it) if it.incarnation == own.incarnation && it.zone == own.zone => return,
            // An admission would give that node up, although two disks may just have been swapped.
            Some(it) if it.incarnation != own.incarnation => {
                format!("node {} has this address; move or decommission it", it.number)
            }
            _ => match node.admit(own.clone()).await {
                Ok(_) => return tracing::info!(own.address, own.zone, "changed address or zone"),
                Err(error) => error.to_string(),
            },
        };
        if reports.report().is_some() {
            tracing::warn!("cannot record the new address or zone yet: {obstacle}");
        }
        sleep(APPLICATION_INTERVAL).await;
    }
}

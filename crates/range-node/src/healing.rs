//! Replaces a node whose data is damaged by a new node in the same directory.
//!
//! 1. The node closes its data, and stores the incarnation of its *successor*.
//! 2. It applies for the successor's admission at its own address. The cluster refuses while any
//!    range needs the old node for its quorum. So far the data is untouched, and a restart tries it
//!    again.
//! 3. One write turns the node's file into the successor's. After a crash before that write, the
//!    next start finds the successor in the roster of its peers.
//! 4. The successor's first start renames the damaged data.
//! 5. The node deletes that data once the old number has left the roster.

use std::sync::Arc;
use std::{fs, io};

use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::HostError;
use tokio::time::sleep;

use crate::error::NodeError;
use crate::joining::{self, APPLICATION_INTERVAL};
use crate::node_file::{HEALINGS_MAX, Successor};
use crate::peers;
use crate::shared::{Data, Shared};
use crate::tasks::{in_pool, unix_ms};

/// Returns once the cluster has admitted the successor. The data must be closed.
pub(crate) async fn replace_node(shared: &Arc<Shared>, damage: HostError) -> Result<(), NodeError> {
    let (roster, mut sponsors) = (shared.roster(), peers::contacts(shared));
    if roster.members().count() == 1 || sponsors.is_empty() {
        return Err(damage.into());
    }
    if shared.state().file.recent_healings(unix_ms()) >= HEALINGS_MAX {
        return Err(NodeError::BrokenDisk(damage));
    }
    tracing::error!("{damage}. Asking the cluster to replace this node's data; check the disk");
    let show = |obstacle| Data::Damaged { damage: damage.to_string(), obstacle };
    shared.state().data = show(None);
    let new = Successor { incarnation: random_u64(), recoveries: roster.version.recoveries };
    let successor = shared.state().file.successor.unwrap_or(new);
    shared.store(move |file| file.successor = Some(successor)).await?;
    let reports = RateLimit::default();
    loop {
        match joining::apply(shared, successor.incarnation, sponsors.clone()).await {
            Ok(seat) => {
                shared.learn(&seat.roster);
                return Ok(());
            }
            Err(obstacle) => {
                if reports.report().is_some() {
                    tracing::error!("the damaged data stays untouched: {obstacle}");
                }
                shared.state().data = show(Some(obstacle));
            }
        }
        sleep(APPLICATION_INTERVAL).await;
        sponsors = Some(peers::contacts(shared)).filter(|it| !it.is_empty()).unwrap_or(sponsors);
    }
}

/// Deletes the damaged data of each former node, once no range needs it.
pub(crate) async fn delete_obsolete_data(shared: Arc<Shared>) {
    let mut waiting = shared.state().file.predecessors.clone();
    while !waiting.is_empty() {
        let next = shared.until(|state| {
            let roster = state.profile.roster()?;
            waiting.iter().position(|it| it.is_obsolete(roster))
        });
        let position = next.await;
        let path = shared.directory.aside(waiting.remove(position).number);
        in_pool(move || match fs::remove_dir_all(&path) {
            Ok(()) => tracing::info!("deleted {}: no range needs it any more", path.display()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::warn!("cannot delete {}: {error}", path.display()),
        })
        .await;
    }
}

//! Heals a node whose data is damaged.
//!
//! If the damage lies in known rows, the node drops the damaged blocks and opens its data again. The
//! host then replaces the replicas that have lost rows. Otherwise a new node replaces this one, in the
//! same directory:
//!
//! 1. The node closes its data, and stores the incarnation of its *successor*.
//! 2. It applies for the successor's admission at its own address. The cluster refuses while any
//!    range needs the old node for its quorum. The node then serves again, since its intact ranges may
//!    be what the cluster needs to heal. It returns here when it meets the damage, or can be spared.
//! 3. One write turns the node's file into the successor's. After a crash before that write, the
//!    next start finds the successor in the roster of its peers.
//! 4. The successor's first start renames the damaged data.
//! 5. The node deletes that data once the old number has left the roster.
//!
//! A file backup of a running node takes the same way if it has missed a table of the engine.

use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use quorate_disk::RealDisk;
use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::founding::{self, APPLICATION_INTERVAL};
use quorate_range_cluster::{HostError, Node};
use quorate_range_host::SalvageError;
use tokio::time::{Instant, sleep};

use crate::admin::doctor::safe_to_stop;
use crate::error::{INCOMPLETE_COPY, NodeError, join};
use crate::founding::Seeker;
use crate::node_file::{HEALING_DAYS, HEALINGS_MAX, Successor};
use crate::shared::{Data, Shared};
use crate::tasks::{in_pool, unix_ms};
use crate::{peers, service};

/// How long the node applies before it serves again, and how often it then looks for a better moment.
const PATIENCE: Duration = Duration::from_secs(5);
/// Damaged tables within [`HEALING_DAYS`] after which the node no longer trusts its other files.
const SALVAGES_MAX: usize = 16;

/// When this process has salvaged tables. Only the last [`SALVAGES_MAX`] can be recent.
#[derive(Clone, Default)]
pub(crate) struct Salvages(Vec<Instant>);

impl Salvages {
    /// Those within the last [`HEALING_DAYS`].
    pub(crate) fn recent(&self) -> usize {
        self.0.iter().filter(|&&at| Self::is_recent(at)).count()
    }

    fn add(&mut self) {
        self.0.retain(|&at| Self::is_recent(at));
        self.0.push(Instant::now());
    }

    fn is_recent(at: Instant) -> bool {
        at.elapsed().as_secs() < HEALING_DAYS * 86_400
    }
}

/// Returns once it is worth opening the data again. The data must be closed.
pub(crate) async fn heal(shared: &Arc<Shared>, damage: HostError) -> Result<(), NodeError> {
    if shared.state().salvages.recent() >= SALVAGES_MAX {
        tracing::error!(
            "this node has already had {SALVAGES_MAX} damaged tables in {HEALING_DAYS} days, so it \
             no longer replaces single replicas"
        );
        return replace_node(shared, damage).await;
    }
    let file = shared.state().file.clone();
    let setup = service::setup(shared, &file, Arc::new(RealDisk));
    let (salvaged, damage) =
        in_pool(move || (quorate_range_host::salvage(&setup, &damage), damage)).await;
    match salvaged {
        Ok(ranges) => {
            shared.state().salvages.add();
            let cost = match &ranges[..] {
                [] => "It costs no replica".to_owned(),
                _ => format!("It costs the replicas of these ranges: {}", join(&ranges, ", ")),
            };
            tracing::error!("{damage}. {cost}; check the disk");
            Ok(())
        }
        Err(SalvageError::Failed(error)) => {
            tracing::error!("{damage}. The disk has also failed during the repair");
            Err(error.into())
        }
        Err(obstacle) => {
            tracing::warn!("cannot replace only the damaged replicas: {obstacle}");
            replace_node(shared, damage).await
        }
    }
}

/// Returns once the cluster has admitted the successor, or keeps refusing.
async fn replace_node(shared: &Arc<Shared>, damage: HostError) -> Result<(), NodeError> {
    let roster = shared.roster();
    let is_copy = shared.mark().read(|mark| mark.is_doubtful);
    if roster.members().count() == 1 || peers::contacts(shared).is_empty() {
        return Err(if is_copy { NodeError::IncompleteCopy(damage) } else { damage.into() });
    }
    if shared.state().file.recent_healings(unix_ms()) >= HEALINGS_MAX {
        return Err(NodeError::BrokenDisk(damage));
    }
    // After a restore of all nodes, the others wait for this one, and so cannot replace it.
    let damage = if is_copy {
        format!(
            "{damage}. {INCOMPLETE_COPY}. If all nodes were restored, run `quorate sql recover` against \
             one that opens its data, or else `quorate sql restore` in a new cluster \
             (docs/runbooks/sql-copies.md)"
        )
    } else {
        damage.to_string()
    };
    tracing::error!("{damage}. Asking the cluster to replace this node's data; check the disk");
    let new = Successor { incarnation: random_u64(), recoveries: roster.version.recoveries };
    shared.store(move |file| file.successor = file.successor.or(Some(new))).await?;
    apply_for_successor(shared, &damage).await;
    Ok(())
}

/// The data must be closed.
pub(crate) async fn apply_for_successor(shared: &Arc<Shared>, damage: &str) {
    let Some(successor) = shared.state().file.successor else { return };
    let show = |obstacle| Data::Damaged { damage: damage.to_owned(), obstacle };
    shared.state().data = show(None);
    let (began, reports) = (Instant::now(), RateLimit::default());
    // A recovery may have given the old node up. Then only the successor can serve.
    while (began.elapsed() < PATIENCE || shared.state().file.check().is_err())
        && let Some(sponsors) = Some(peers::contacts(shared)).filter(|it| !it.is_empty())
    {
        match founding::apply(&Seeker::new(shared), successor.incarnation, sponsors).await {
            Ok(seat) => return shared.learn(&seat.roster),
            Err(obstacle) => {
                if reports.report().is_some() {
                    tracing::error!("the damaged data stays: {obstacle}");
                }
                shared.state().data = show(Some(obstacle));
            }
        }
        sleep(APPLICATION_INTERVAL).await;
    }
}

/// Returns once the node has known damage, and all its ranges can do without it.
pub(crate) async fn can_be_replaced(shared: &Shared, node: &Node) {
    if shared.state().file.successor.is_none() {
        return std::future::pending().await;
    }
    loop {
        // Two damaged nodes must not keep choosing the same moment.
        sleep(Duration::from_millis(random_u64() % 1000) + PATIENCE).await;
        let survey = node.survey().await;
        if survey.gaps.is_empty() && safe_to_stop(&survey, &[]).contains(&node.process().node) {
            return node.hand_over().await;
        }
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

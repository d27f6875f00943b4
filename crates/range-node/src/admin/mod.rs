//! Administration over the peer port, which needs neither a quorum nor a SQL login.
//!
//! The caller sends an [`Order`] in its handshake. After its profile, the node sends one more
//! message: a [`Refusal`], or the result that the order names.

pub(crate) mod bundle;
pub(crate) mod client;
pub(crate) mod decommission;
pub(crate) mod doctor;
pub(crate) mod flags;
pub(crate) mod recover;
pub(crate) mod recovery_cost;
pub(crate) mod roll_call;
pub(crate) mod words;

use std::sync::Arc;
use std::time::Duration;

use quorate_range_cluster::Node;
use quorate_range_cluster::founding::{self, Sponsor};
use quorate_range_placement::{NodeNumber, Roster, Survey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::address::Address;
use crate::founding::Profile;
use crate::health;
use crate::hello::{self, Connection, Dialer, HelloError, Request};
use crate::shared::Shared;
use crate::tasks::in_pool;

/// A result can list every range.
const RESULT_BYTES_MAX: usize = 256 << 20;
const REOPENING_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Makes the caller a node. Returns the [`Roster`].
    Admit(Box<Profile>),
    /// Returns a [`decommission::Progress`].
    Decommission(decommission::Action, Vec<NodeNumber>),
    /// Returns a [`recovery_cost::Estimate`].
    Recover(recover::Action, Vec<NodeNumber>),
    /// Returns a [`doctor::Diagnosis`], which also says whether these nodes can stop together.
    Examine(Vec<NodeNumber>),
    /// Returns a [`doctor::Description`], also while the data is closed.
    Describe,
    /// Lets the nodes other than these read their endangered copies. Returns how many are unread.
    VerifySurvivors(Vec<NodeNumber>),
    /// Returns the node's part of a support bundle, also while the data is closed.
    Inspect,
}

/// Why a node has not carried out an order.
pub(crate) type Refusal = founding::Refusal<Address>;

pub(crate) struct Reply<T> {
    pub(crate) from: Profile,
    pub(crate) result: Result<T, Refusal>,
}

impl Order {
    fn timeout(&self) -> Duration {
        match self {
            Self::Describe => hello::TIMEOUT,
            Self::Recover(recover::Action::Apply, _) | Self::VerifySurvivors(_) => {
                Duration::from_mins(30)
            }
            _ => Duration::from_mins(1),
        }
    }
}

/// Sends an order. Only a node of `cluster` carries it out, if that is set.
pub(crate) async fn ask<T: DeserializeOwned>(
    dialer: &Dialer,
    address: &Address,
    cluster: Option<u64>,
    order: &Order,
) -> Result<Reply<T>, HelloError> {
    let request = Request::Order { cluster, order: order.clone() };
    let (from, mut connection) = dialer.call(address, &request).await?;
    let result = timeout(order.timeout(), connection.receive_up_to(RESULT_BYTES_MAX)).await??;
    Ok(Reply { from, result })
}

/// Carries out an order, and sends the result.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    cluster: Option<u64>,
    order: Order,
    mut connection: Connection,
) {
    let (own, node) = (shared.profile(), shared.state().serving_node().cloned());
    let is_foreign = own.roster().zip(cluster).is_some_and(|(ours, named)| ours.cluster != named);
    let refuse = |refusal| hello::encode(&Err::<(), Refusal>(refusal));
    let message = match (order, node) {
        _ if is_foreign => refuse(Refusal::OtherCluster(own.address)),
        (Order::Describe, _) => in_pool(move || describe(&shared)).await,
        (Order::Inspect, _) => in_pool(move || inspect(&shared)).await,
        (_, None) => {
            let reasons = health::summary(&shared.state());
            refuse(Refusal::Closed { address: own.address, reasons })
        }
        (order, Some(node)) => {
            // A survey of many ranges would delay the core. The work also outlasts its caller.
            let (sender, result) = oneshot::channel();
            let (worker, reopenings) = (Arc::clone(&shared), shared.state().reopenings);
            Arc::clone(node.runtime()).spawn(Box::pin(async move {
                let before = node.roster().recovered;
                let message = carry_out(&worker, &node, order).await;
                let _ = sender.send((message, node.roster().recovered > before));
            }));
            let Ok((message, has_recovered)) = result.await else { return };
            if has_recovered {
                // The node is about to close its sessions. A script must not open one before that.
                let reopened = shared
                    .until(|it| (it.reopenings > reopenings && it.node().is_some()).then_some(()));
                let _ = timeout(REOPENING_TIMEOUT, reopened).await;
            }
            message
        }
    };
    // Every order is safe to repeat.
    let _ = connection.send_encoded(&message).await;
}

async fn carry_out(shared: &Shared, node: &Node, order: Order) -> Vec<u8> {
    let serving_layer = &*shared.serving_layer;
    match order {
        Order::Admit(applicant) => {
            let result = admit(shared, node, *applicant).await;
            hello::encode_at(node.format_level(), &result)
        }
        Order::Decommission(action, nodes) => {
            hello::encode(&decommission::serve(node, serving_layer, action, &nodes).await)
        }
        Order::Recover(action, nodes) => {
            hello::encode(&recover::serve(shared, node, action, nodes).await)
        }
        Order::Examine(stopping) => hello::encode(&doctor::serve(shared, node, &stopping).await),
        Order::Describe => describe(shared),
        Order::VerifySurvivors(lost) => {
            hello::encode(&node.verify_survivors(&lost).await.map_err(Refusal::from))
        }
        Order::Inspect => inspect(shared),
    }
}

fn inspect(shared: &Shared) -> Vec<u8> {
    hello::encode(&Ok::<_, Refusal>(bundle::part_of(shared)))
}

fn describe(shared: &Shared) -> Vec<u8> {
    hello::encode(&Ok::<_, Refusal>(doctor::Description::of(shared)))
}

/// Calls the applicant back, vets it, and proposes it.
async fn admit(shared: &Shared, node: &Node, other: Profile) -> Result<Arc<Roster>, Refusal> {
    let found = match shared.dialer.call(&other.address, &Request::Survey).await {
        // The applicant prints this, so "the other side" would mislead.
        Err(HelloError::Unsupported) => {
            let step =
                "it admits no release before 0.5.0: start this node with the cluster's release";
            return Err(Refusal::Failed(step.into()));
        }
        answer => answer.map(|(found, _)| found).map_err(|error| error.to_string()),
    };
    let has_join = !shared.flags.join.is_empty();
    let sponsor = Sponsor { roster: &node.roster(), required: node.required_level(), has_join };
    Ok(node.admit(sponsor.vet(&other, found)?).await?)
}

/// A survey without the gaps that only show a split or a move between the answers of two nodes.
async fn steady_survey(node: &Node) -> Survey {
    const REPETITIONS: usize = 3;
    const PAUSE: Duration = Duration::from_millis(300);
    let mut survey = node.survey().await;
    for _ in 0..REPETITIONS {
        if survey.gaps.is_empty() || has_lost_keys(&survey) {
            break;
        }
        sleep(PAUSE).await;
        let later = node.survey().await;
        survey.gaps.retain(|gap| later.gaps.contains(gap));
    }
    survey
}

/// Whether keys may be on silent nodes alone. While all nodes answer, a gap counts only in a
/// [steady survey](steady_survey).
fn has_lost_keys(survey: &Survey) -> bool {
    !survey.gaps.is_empty() && survey.nodes.keys().any(|&node| survey.report(node).is_none())
}

/// Whether any range lacks a quorum.
fn has_outage(survey: &Survey) -> bool {
    has_lost_keys(survey)
        || survey.ranges.iter().any(|it| !survey.availability(&it.descriptor).has_quorum())
}

/// Fails for a number that no node has ever had.
fn check_numbers(roster: &Roster, nodes: &[NodeNumber]) -> Result<(), Refusal> {
    let unknown = nodes.iter().find(|&&node| node.0 == 0 || node > roster.last_node);
    unknown.map_or(Ok(()), |&node| Err(Refusal::UnknownNode(node)))
}

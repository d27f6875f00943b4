//! Lists the nodes of a cluster by calling each of them, which needs no quorum.

use futures_util::future::join_all;
use quorate_range_placement::NodeRecord;

use super::doctor::Description;
use super::flags::ClusterFlags;
use super::{Order, Refusal};
use crate::ServingLayerError;
use crate::error::NodeError;
use crate::founding::Standing;
use crate::hello::{Dialer, Request};

/// A member, and its answer.
pub struct Attendance {
    /// Its entry in the roster.
    pub record: NodeRecord,
    /// Its release. `None` if it does not answer.
    pub version: Option<String>,
    /// Where it serves clients, if it answers.
    pub client_address: Option<String>,
    /// Where it serves HTTP, if it answers.
    pub http_address: Option<String>,
}

/// The cluster of the node at the first address, if one answers there.
pub async fn cluster_at(flags: &ClusterFlags) -> Option<u64> {
    let addresses = flags.addresses();
    let dialer = flags.security.dialer(&addresses).ok()?;
    let (profile, _) = dialer.call(&addresses[0], &Request::Survey).await.ok()?;
    profile.roster().map(|roster| roster.cluster)
}

/// Calls all members that the first answering node knows.
pub async fn roll_call(flags: &ClusterFlags) -> Result<Vec<Attendance>, ServingLayerError> {
    let (addresses, mut errors) = (flags.addresses(), Vec::new());
    let dialer = flags.security.dialer(&addresses).map_err(ServingLayerError)?;
    for address in addresses {
        let answer = dialer.call(&address, &Request::Survey).await;
        errors.push(match answer.map(|(profile, _)| profile.standing) {
            Ok(Standing::Founded(roster)) if flags.id.is_none_or(|id| id == roster.cluster) => {
                let calls = roster.members().map(|record| call(&dialer, roster.cluster, record));
                return Ok(join_all(calls).await);
            }
            Ok(Standing::Founded(_)) => Refusal::OtherCluster(address).into(),
            Ok(Standing::Waiting { .. }) => {
                Refusal::Closed { address, reasons: vec!["it has no cluster yet".into()] }.into()
            }
            Err(error) => NodeError::Unreachable { address, error },
        });
    }
    Err(ServingLayerError(errors.swap_remove(0)))
}

async fn call(dialer: &Dialer, cluster: u64, record: &NodeRecord) -> Attendance {
    let record = record.clone();
    if let Ok(address) = record.address.parse()
        && let Ok(reply) = super::ask(dialer, &address, Some(cluster), &Order::Describe).await
        && reply.from.incarnation == record.incarnation
        && let Ok(Description { client_address, http_address, .. }) = reply.result
    {
        let version = Some(reply.from.release.version);
        return Attendance { record, version, client_address, http_address };
    }
    Attendance { record, version: None, client_address: None, http_address: None }
}

//! Judges the other process of a handshake, before this node learns a roster or an address from it.
//! `quorate_raft_founding::mark` decides.
//!
//! Anyone can call, also a clone. So only the answer to this node's own call can stop it.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_net::rate_limit::RateLimit;
use quorate_raft::EntryId;
use quorate_raft_founding::mark::{Claim, Epoch, Objection};
use quorate_range_placement::{NodeNumber, NodeRecord};
use tokio::time::timeout;

use super::claims::Rejection;
use crate::founding::Profile;
use crate::hello::Request;
use crate::node_file::member_with;
use crate::shared::Shared;

/// Well within the timeout of the caller. A process that is slower is replaced safely.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

impl From<Objection> for Rejection {
    fn from(objection: Objection) -> Self {
        match objection {
            Objection::Fork(_) => Self::Fork,
            Objection::Duplicate => Self::Duplicate,
            Objection::Outdated(Epoch(known)) => Self::Outdated(known),
            Objection::ReceiverReplaced => Self::OtherCopy,
        }
    }
}

/// Also passes a node of another cluster, from which this one learns nothing anyway.
pub(crate) async fn admit(shared: &Shared, other: &Profile) -> Result<(), Rejection> {
    let (own, mark, peer) = (shared.profile(), shared.mark(), other.incarnation);
    let rosters = own.roster().zip(other.roster());
    let Some((ours, theirs)) = rosters.filter(|(ours, theirs)| ours.cluster == theirs.cluster)
    else {
        return Ok(());
    };
    if peer == own.incarnation {
        return if other.run == own.run { Ok(()) } else { Err(Rejection::Later) };
    }
    // A recovered copy excludes the nodes of its original, so its call must not pass that on.
    if ours.version.recoveries != theirs.version.recoveries {
        return Err(Rejection::Later);
    }
    // The successor of a damaged node makes no claim until it has its own mark.
    let claim = other.postscript.claim().ok_or(Rejection::Later)?;
    let own_claim = mark.claim(peer);
    if own_claim.is_fork_of(&claim) {
        return Err(Rejection::Fork);
    }
    if let Some(record) = member_with(ours, peer) {
        if claim.epoch != own_claim.peer_epoch && finds_rival(shared, record, &claim).await {
            return Err(Rejection::Duplicate);
        }
        let is_other = |&(node, run): &_| record.number == node && other.run != run;
        if shared.state().copies.live_runs.iter().any(is_other) {
            warn_of_second_process(record.number);
            return Err(Rejection::Later);
        }
    } else if member_with(theirs, peer).is_none_or(|record| ours.excludes(record.number)) {
        // The nodes that were given up may have gone on with elections of their own.
        return Err(Rejection::Later);
    }
    mark.admit(peer, &claim)?;
    // A newcomer has now learned whether its cluster is confirmed.
    if mark.position().committed == EntryId::default()
        && claim.position.committed != EntryId::default()
    {
        super::set_position(&mark, None);
    }
    mark.store_epoch_of(peer).await.map_err(|_| Rejection::Later)
}

pub(crate) fn warn_of_second_process(node: NodeNumber) {
    static WARNINGS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    if WARNINGS.report().is_some() {
        tracing::warn!(
            "refused a second process of node {node}: if this repeats, stop the process that runs \
             on a copy of its directory"
        );
    }
}

async fn finds_rival(shared: &Shared, node: &NodeRecord, caller: &Claim) -> bool {
    let Ok(address) = node.address.parse() else { return false };
    let probe = timeout(PROBE_TIMEOUT, shared.dialer.call(&address, &Request::Survey));
    let Ok(Ok((resident, _))) = probe.await else { return false };
    let claim = resident.postscript.claim().unwrap_or_default();
    resident.incarnation == node.incarnation
        && is_of_own_cluster(shared, &resident)
        && shared.mark().read(|mark| mark.is_rival(node.incarnation, caller, &claim))
}

fn is_of_own_cluster(shared: &Shared, other: &Profile) -> bool {
    other.roster().is_some_and(|theirs| theirs.cluster == shared.roster().cluster)
}

/// Judges the answer to a call in which this node has shown `own`.
pub(crate) async fn heed(shared: &Shared, own: &Profile, other: &Profile) -> Result<(), Rejection> {
    let Some(theirs) = other.roster().filter(|_| is_of_own_cluster(shared, other)) else {
        return Ok(());
    };
    let (ours, rejection) = (shared.roster(), other.postscript.rejection);
    let is_shut_out = member_with(theirs, own.incarnation).is_none()
        || matches!(rejection, Some(Rejection::Outdated(_)));
    if theirs.version.recoveries > ours.version.recoveries
        || is_shut_out && rejection != Some(Rejection::Fork)
    {
        // It shows whether this node was given up, or has moved on with another copy.
        crate::peers::learn_unless_rival(shared, theirs);
    }
    let result = match rejection {
        Some(rejection) => Err(rejection),
        None => admit(shared, other).await,
    };
    let copies = &mut shared.state().copies;
    let shown_process = own.postscript.claim().map(|claim| claim.process);
    // The answer may concern the mark before its renewal.
    if shown_process == Some(copies.mark.claim(other.incarnation).process) {
        match rejection {
            Some(Rejection::Duplicate) => copies.is_duplicate = true,
            Some(Rejection::Outdated(known)) => {
                copies.outdated_by = copies.outdated_by.max(Some(Epoch(known)));
            }
            _ => {}
        }
        shared.news.notify_waiters();
    }
    match (member_with(&ours, other.incarnation), result) {
        (Some(node), Err(Rejection::Fork)) => drop(copies.forks.insert(node.number)),
        (Some(node), Ok(())) => drop(copies.forks.remove(&node.number)),
        _ => {}
    }
    result
}

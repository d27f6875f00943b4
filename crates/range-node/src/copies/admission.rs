//! Judges the other process of a handshake, before this node learns a roster or an address from it.
//! `quorate_raft_founding::admission` decides, and has an example. This module checks the rosters
//! first, and then does the IO between that machine's steps.
//!
//! A link carries frames in both directions. So both ends judge: the receiver judges the call, and
//! the caller judges the answer. A link also carries heartbeats, which prove that its process runs.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_raft::EntryId;
use quorate_raft_founding::admission::{Admission, Caller, Effect, Event, OtherProcess, Source};
use quorate_raft_founding::mark::{Epoch, Objection};
use quorate_range_placement::{NodeNumber, NodeRecord, Roster};
use tokio::time::timeout;

use super::claims::Rejection;
use crate::address::Address;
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
            Objection::Later => Self::Later,
        }
    }
}

/// Also passes a node of another cluster, from which this one learns nothing anyway.
pub(crate) async fn admit(shared: &Shared, other: &Profile) -> Result<(), Rejection> {
    let (own, peer) = (shared.profile(), other.incarnation);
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
    let (mark, record) = (shared.mark(), member_with(ours, peer));
    if record.is_none() && member_with(theirs, peer).is_none_or(|it| ours.excludes(it.number)) {
        // The nodes that were given up may have gone on with elections of their own.
        let is_fork = mark.claim(peer).is_fork_of(&claim);
        return Err(if is_fork { Rejection::Fork } else { Rejection::Later });
    }
    let (mut admission, mut event) = (Admission::new(peer, Caller::Member, claim), Event::Claim);
    loop {
        let heard = record.map(|record| record.number).filter(|&number| {
            let is_other = |&(node, run): &_| number == node && other.run != run;
            shared.state().copies.live_runs.iter().any(is_other)
        });
        let second = if heard.is_some() { OtherProcess::Heard } else { OtherProcess::Absent };
        event = match mark.judge(|own| admission.step(own, second, &event)) {
            Effect::Probe => probe(shared, record).await.unwrap_or(Event::Timeout),
            Effect::Store => {
                // A newcomer has now learned whether its cluster is confirmed.
                if mark.position().committed == EntryId::default()
                    && admission.claim().position.committed != EntryId::default()
                {
                    super::set_position(&mark, None);
                }
                // The driver ends the other process's link when it takes this one, before any frame.
                mark.store_epoch_of(peer).await.map_err(|_| Rejection::Later)?;
                Event::Stored
            }
            Effect::Admit => return Ok(()),
            Effect::Refuse(objection) => {
                if let (Some(node), Objection::Later) = (heard, objection) {
                    warn_of_second_process(node);
                }
                return Err(objection.into());
            }
        };
    }
}

/// A copy from before its cluster grew learns no roster from a caller that it refuses, as after a recovery,
/// or after another start from the same copy. Without that roster, it would serve beside its cluster.
pub(crate) fn hold_for_later_node(shared: &Shared, refused: &Profile) {
    static WARNINGS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let Some(node) = shared.state().node().cloned() else { return };
    let (ours, own) = (shared.roster(), shared.profile().incarnation);
    let is_later = |theirs: &&Arc<Roster>| {
        let caller = member_with(theirs, refused.incarnation).map(|it| it.number);
        let is_unknown = |number| ours.node(number).is_none() && !ours.excludes(number);
        theirs.cluster == ours.cluster
            && member_with(theirs, own).is_some()
            && caller.is_some_and(is_unknown)
    };
    if node.doubt().is_some() && refused.roster().filter(is_later).is_some() {
        node.note_refusal_of_later_node();
        if WARNINGS.report().is_some() {
            tracing::warn!(
                "this directory is a copy from before the node at {} joined: restart with that \
                 address in --join. To continue without that node, stop it",
                refused.address
            );
        }
    }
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

/// Returns the other node's answer, if the roster has that node and it runs at its recorded address.
async fn probe(shared: &Shared, node: Option<&NodeRecord>) -> Option<Event> {
    let (address, incarnation) = (node?.address.parse().ok()?, node?.incarnation);
    let survey = timeout(PROBE_TIMEOUT, shared.dialer.call(&address, &Request::Survey));
    let (resident, _) = survey.await.ok()?.ok()?;
    (resident.incarnation == incarnation && is_of_own_cluster(shared, &resident))
        .then(|| Event::Answer(resident.postscript.claim().unwrap_or_default()))
}

fn is_of_own_cluster(shared: &Shared, other: &Profile) -> bool {
    other.roster().is_some_and(|theirs| theirs.cluster == shared.roster().cluster)
}

/// Judges the answer from this address to a call in which this node has shown `own`.
pub(crate) async fn heed(
    shared: &Shared,
    address: &Address,
    own: &Profile,
    other: &Profile,
) -> Result<(), Rejection> {
    let Some(theirs) = other.roster().filter(|_| is_of_own_cluster(shared, other)) else {
        return Ok(());
    };
    let (ours, rejection) = (shared.roster(), other.postscript.rejection);
    // A fork stops no node. It only keeps the alarm up, below.
    let objection = match rejection {
        Some(Rejection::Duplicate) => Some(Objection::Duplicate),
        Some(Rejection::Outdated(known)) => Some(Objection::Outdated(Epoch(known))),
        _ => None,
    };
    let objection = objection.filter(|_| {
        let is_recorded = crate::peers::contacts(shared).contains(address);
        let source = if is_recorded { Source::Recorded } else { Source::Reported };
        shared.mark().read(|mark| source.is_believed_by(mark))
    });
    let is_shut_out = member_with(theirs, own.incarnation).is_none()
        || matches!(objection, Some(Objection::Outdated(_)));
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
        if let Some(objection) = objection {
            copies.mark.judge(|own| own.heed(objection, random_u64()));
            copies.is_outdated |= matches!(objection, Objection::Outdated(_));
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

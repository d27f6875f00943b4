//! Establishes the connections between nodes.
//!
//! Of each pair, the node with the higher number *dials* the link. While that link is missing, the
//! other node *knocks*: it only exchanges profiles. So every node learns of new nodes, of new
//! addresses and of its own exclusion, whatever its number is.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use quorate_net::rate_limit::RateLimit;
use quorate_range_cluster::Node;
use quorate_range_placement::{NodeNumber, NodeRecord, Roster};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::address::{Address, AddressError};
use crate::admin::{self, Order};
use crate::copies::admission;
use crate::copies::claims::{Claims, MOVED_MAX, Rejection};
use crate::driver::Event;
use crate::founding::{Profile, Recall, other_clusters};
use crate::hello::{self, Call, Connection, HelloError, Protection, Request};
use crate::link::{Closed, Link};
use crate::node_file::member_with;
use crate::port::Visitor;
use crate::shared::{Data, Shared};

/// The pause between attempts doubles within these limits.
const REDIAL_MIN: Duration = Duration::from_millis(10);
const REDIAL_MAX: Duration = Duration::from_millis(200);
/// How long a silent node may delay the start of another.
const GREETING_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a node that misses a peer knocks at the addresses of `--join`.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error("the node at {0} is no longer part of this cluster")]
    Excluded(Address),
    #[error(
        "it belongs to another cluster ({theirs:016x}, not {ours:016x}): check the --data-dir and \
         the addresses of both nodes"
    )]
    OtherCluster { ours: u64, theirs: u64 },
    #[error("another node answers there: check its --advertise-address")]
    OtherNode,
    #[error("one of the two nodes has not opened its data")]
    NotOpen,
    #[error("--join does not lead to it")]
    Withheld,
}

impl LinkError {
    /// Whether it needs the operator. The core reports nodes that are merely absent.
    fn is_mistake(&self) -> bool {
        match self {
            Self::Hello(error) => !error.is_absence(),
            // An excluded node stops by itself, and a withheld call has its own finding.
            Self::NotOpen
            | Self::Excluded(_)
            | Self::Withheld
            | Self::Rejected(Rejection::Later) => false,
            _ => true,
        }
    }
}

/// Handles a connection to the peer port.
pub(crate) async fn welcome(shared: Arc<Shared>, visitor: Visitor) {
    static REFUSALS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
    let from = visitor.from.clone();
    let error = match timeout(hello::TIMEOUT, answer(&shared, visitor)).await {
        Ok(Ok((Request::Link { from, to }, connection))) if to == shared.profile().incarnation => {
            meet(&shared, &from).and_then(|node| link(&shared, node, &from, connection)).err()
        }
        Ok(Ok((Request::Link { from, .. } | Request::Knock(from), _))) => {
            meet(&shared, &from).err()
        }
        Ok(Ok((Request::Order { cluster, order }, connection))) => {
            return admin::serve(shared, cluster, order, connection).await;
        }
        Ok(Err(error)) => Some(error),
        Ok(Ok((Request::Survey | Request::Init, _))) | Err(_) => None,
    };
    if let Some(error) = error.filter(|error| error.is_mistake() && REFUSALS.report().is_some()) {
        tracing::warn!("refused a connection from {from}: {error}");
    }
}

async fn answer(shared: &Shared, visitor: Visitor) -> Result<(Request, Connection), LinkError> {
    let mut connection = Connection::new(visitor.into_stream().await.map_err(HelloError::Io)?);
    if matches!(shared.dialer.protection, Protection::OwnUser) {
        connection.check_user().await?;
    }
    let request = match connection.receive_call().await {
        Ok(Call::Request(request)) => request,
        Ok(Call::Unsupported(from)) => return Err(turn_away(shared, &from, connection).await),
        Err(error) => {
            // Shows the caller our protocol and versions.
            let _ = connection.send(&()).await;
            return Err(error.into());
        }
    };
    if matches!(request, Request::Init) {
        shared.state().last_init = Some(Instant::now());
    }
    let caller = request.caller();
    let verdict = match caller {
        Some(from) => admission::admit(shared, from).await,
        None => Ok(()),
    };
    // A fork has a history of its own, and stops no node.
    if let Some(from) = caller.filter(|_| verdict.is_err_and(|it| it != Rejection::Fork)) {
        admission::hold_for_later_node(shared, from);
    }
    let mut own = shared.profile_for(caller.map_or(0, |from| from.incarnation));
    own.postscript.rejection = verdict.err();
    if caller.is_some_and(|from| is_older_outsider(&own, from)) {
        own = own.for_outsiders();
    }
    let sent = match request {
        Request::Survey | Request::Order { order: Order::Describe, .. } => {
            connection.answer_survey(own).await
        }
        _ => connection.welcome(own).await,
    };
    sent.map_err(HelloError::Io)?;
    verdict?;
    Ok((request, connection))
}

/// Learns no roster from an unsupported node, and links to none. Two things still prevent a second
/// history: an empty node notices a cluster that expects it, and a caller that was given up learns that.
async fn turn_away(shared: &Shared, other: &Profile, mut connection: Connection) -> LinkError {
    let own = shared.profile();
    let is_foreign = |theirs: &Roster| own.roster().is_none_or(|it| it.cluster != theirs.cluster);
    if other.roster().is_some_and(|theirs| is_foreign(theirs)) {
        meet_stranger(shared, &own, other);
    }
    let shown = if is_older_outsider(&own, other) { own.for_outsiders() } else { own };
    let _ = connection.welcome(shown).await;
    HelloError::Unsupported.into()
}

/// Whether the other node is no member, and may not know the cluster's level. It must still read the
/// roster, to learn that it was given up or that its address belongs to this cluster.
fn is_older_outsider(own: &Profile, other: &Profile) -> bool {
    other.level() < own.level()
        && own.roster().is_some_and(|roster| member_with(roster, other.incarnation).is_none())
}

/// The addresses of the other members, and those of `--join`.
pub(crate) fn contacts(shared: &Shared) -> Vec<Address> {
    let roster = shared.roster();
    let listed = roster.members().filter_map(|node| node.address.parse().ok());
    let all = BTreeSet::from_iter(listed.chain(shared.flags.join.iter().cloned()));
    all.into_iter().filter(|address| address != shared.flags.advertised()).collect()
}

/// Knocks everywhere, before the node opens its data. Nodes that a recovery has given up may have a
/// quorum among themselves, and must not serve for even a moment.
pub(crate) async fn greet(shared: &Shared) {
    let knocks = contacts(shared).into_iter().map(async |address| {
        if let Err(error @ LinkError::OtherCluster { .. }) = knock(shared, &address).await {
            tracing::warn!("ignoring the node at {address}: {error}");
        }
    });
    let _ = timeout(GREETING_TIMEOUT, join_all(knocks)).await;
}

/// Keeps in touch with all members of the current roster. Never returns.
pub(crate) async fn follow_roster(shared: Arc<Shared>, node: Node) {
    let (mut tasks, mut known) = (JoinSet::new(), BTreeSet::from([node.process().node]));
    tasks.spawn(search(Arc::clone(&shared), node.clone()).boxed());
    let mut roster = shared.roster();
    loop {
        for peer in roster.members().filter(|peer| known.insert(peer.number)) {
            tasks.spawn(keep_in_touch(Arc::clone(&shared), node.clone(), peer.number).boxed());
        }
        known.retain(|&number| !roster.excludes(number));
        while tasks.try_join_next().is_some() {}
        roster = shared.roster_after(&roster).await;
    }
}

/// If all nodes have changed their addresses at once, only `--join` has the new ones.
async fn search(shared: Arc<Shared>, node: Node) {
    loop {
        sleep(SEARCH_INTERVAL).await;
        let roster = shared.roster();
        if node.doubt().is_some_and(|doubt| !doubt.silent.is_empty()) {
            // Doubtful nodes need each other before they can enter their addresses into the roster.
            let answers = knock_at(&shared, contacts(&shared)).await;
            let moved =
                BTreeSet::from_iter(answers.into_iter().flat_map(|other| other.postscript.moved));
            knock_at(&shared, moved.into_iter().take(MOVED_MAX).collect()).await;
        } else if roster.members().any(|peer| node.peer(peer.number).is_none()) {
            knock_at(&shared, shared.flags.join.clone()).await;
        }
    }
}

/// Returns the members that answer.
async fn knock_at(shared: &Shared, mut addresses: Vec<Address>) -> Vec<Profile> {
    addresses.retain(|address| address != shared.flags.advertised());
    let knocks = Vec::from_iter(addresses.iter().map(|address| knock(shared, address)));
    join_all(knocks).await.into_iter().flatten().collect()
}

/// Ends when the peer leaves the cluster.
async fn keep_in_touch(shared: Arc<Shared>, node: Node, number: NodeNumber) {
    let (mut pause, failures) = (REDIAL_MIN, RateLimit::default());
    let member = || {
        let roster = shared.roster();
        roster.node(number).filter(|_| !roster.excludes(number)).cloned()
    };
    while let Some(peer) = member() {
        let result = contact(&shared, &node, &peer).await;
        if matches!(result, Err(LinkError::Hello(HelloError::Unsupported))) {
            shared.state().unsupported.insert(number);
        } else {
            shared.state().unsupported.remove(&number);
        }
        match result {
            Ok(Some(closed)) => {
                let opened = Instant::now();
                let _ = closed.await;
                if opened.elapsed() > REDIAL_MAX {
                    pause = REDIAL_MIN;
                }
            }
            Ok(None) => {}
            Err(error) if error.is_mistake() && failures.report().is_some() => {
                tracing::warn!("cannot talk to node {number} at {}: {error}", peer.address);
            }
            Err(error) => tracing::debug!("cannot connect to node {number}: {error}"),
        }
        sleep(pause).await;
        pause = REDIAL_MAX.min(2 * pause);
    }
}

/// Dials or knocks.
async fn contact(
    shared: &Shared,
    node: &Node,
    peer: &NodeRecord,
) -> Result<Option<Closed>, LinkError> {
    let is_dialled = peer.number > node.process().node;
    if is_dialled && node.peer(peer.number).is_some() {
        return Ok(None);
    }
    // A successful handshake renews this entry.
    let moved = shared.state().moved.remove(&peer.number);
    let address = moved.map_or_else(|| peer.address.parse(), Ok)?;
    if is_dialled {
        return knock(shared, &address).await.map(|_| None);
    }
    let request =
        Request::Link { from: shared.profile_for(peer.incarnation), to: peer.incarnation };
    let (other, connection) = call(shared, &address, &request).await?;
    if meet(shared, &other)? != peer.number {
        return Err(LinkError::OtherNode);
    }
    link(shared, peer.number, &other, connection).map(Some)
}

async fn knock(shared: &Shared, address: &Address) -> Result<Profile, LinkError> {
    // The claim depends on who answers there.
    let (found, _) = shared.dialer.call(address, &Request::Survey).await?;
    let own = shared.profile_for(found.incarnation);
    // Without the knock, only this answer shows that a recovery has given this node up.
    let is_withheld = shared.state().withheld.contains(address);
    if is_withheld
        && let Some(theirs) = found.roster()
        && theirs.version.recoveries > shared.roster().version.recoveries
        && member_with(theirs, own.incarnation).is_none()
    {
        shared.learn(theirs);
    }
    let request = Request::Knock(own);
    let (other, _) = call(shared, address, &request).await?;
    meet(shared, &other).map(|_| other)
}

/// If an older release cannot read the call, knocks in its format. An empty node would otherwise
/// found a second cluster.
async fn call(
    shared: &Shared,
    address: &Address,
    request: &Request,
) -> Result<(Profile, Connection), LinkError> {
    if shared.state().withheld.contains(address) {
        return Err(LinkError::Withheld);
    }
    let answer = shared.dialer.call(address, request).await;
    if matches!(answer, Err(HelloError::Older)) {
        let (other, _) = shared.dialer.call(address, &Request::Survey).await?;
        let _ = meet(shared, &other);
        let own = shared.profile();
        if is_older_outsider(&own, &other) {
            // It may stop before it answers.
            let _ = shared.dialer.call(address, &Request::Knock(own.for_outsiders())).await;
        }
    }
    let (other, connection) = answer?;
    let own = request.caller().expect("a node calls its peer");
    admission::heed(shared, address, own, &other).await?;
    Ok((other, connection))
}

/// Learns what an admitted node knows, and returns its number if it is a member. Both sides do that.
fn meet(shared: &Shared, other: &Profile) -> Result<NodeNumber, LinkError> {
    let (own, theirs) = (shared.profile(), other.roster().ok_or(LinkError::NotOpen)?);
    if own.roster().is_none_or(|ours| ours.cluster != theirs.cluster) {
        meet_stranger(shared, &own, other);
        let ours = own.roster().ok_or(LinkError::NotOpen)?.cluster;
        return Err(LinkError::OtherCluster { ours, theirs: theirs.cluster });
    }
    learn_unless_rival(shared, theirs);
    let roster = shared.roster();
    let record = member_with(&roster, other.incarnation);
    let record = record.ok_or_else(|| LinkError::Excluded(other.address.clone()))?;
    shared.state().withheld.meet(other, record);
    crate::moves::publish(shared);
    if record.address != other.address.to_string() {
        shared.state().moved.insert(record.number, other.address.clone());
    } else {
        shared.state().moved.remove(&record.number);
    }
    Ok(record.number)
}

/// Notes a node of a cluster to which this node does not belong.
fn meet_stranger(shared: &Shared, own: &Profile, other: &Profile) {
    if let Some(recall) = Recall::by(other, own) {
        shared.state().recall = Some(recall);
    }
    let news = shared.state().other_clusters.meet(own, other, Instant::now());
    if let Some(meeting) = news {
        tracing::error!("this node {}: {}", meeting.describe(), other_clusters::REMEDY);
    }
    shared.news.notify_waiters();
}

pub(crate) fn learn_unless_rival(shared: &Shared, theirs: &Roster) {
    if !is_rival(&shared.roster(), theirs) {
        shared.learn(theirs);
    }
}

/// Whether their roster brings an excluded node back, which only a further recovery may do. If both
/// sides of a partition were recovered, neither must stop the other.
fn is_rival(ours: &Roster, theirs: &Roster) -> bool {
    theirs.version.recoveries <= ours.version.recoveries
        && theirs.members().any(|node| ours.excludes(node.number))
}

/// Passes the connection to the core.
fn link(
    shared: &Shared,
    node: NodeNumber,
    other: &Profile,
    connection: Connection,
) -> Result<Closed, LinkError> {
    let state = shared.state();
    let (Data::Open { events, .. }, Ok(())) = (&state.data, state.file.check()) else {
        return Err(LinkError::NotOpen);
    };
    let claims = Claims::with(Arc::clone(&state.copies.mark), other).ok_or(Rejection::Later)?;
    let (link, closed) = Link::new(connection, other.run, claims);
    events.send(Event::Linked(node, Box::new(link)));
    Ok(closed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::founding::cluster_of;
    use crate::founding::tests::waiting;

    #[test]
    fn only_a_further_recovery_overrules_an_exclusion() {
        let both = cluster_of(7, &[1, 2].map(|node| waiting(node, &[])));
        let without = |index, recoveries| {
            let mut roster = Roster::clone(&both);
            roster.nodes.remove(index);
            roster.version.recoveries = recoveries;
            roster
        };
        assert!(!is_rival(&both, &without(0, 0)));
        assert!(!is_rival(&without(1, 0), &without(0, 1)));
        assert!(is_rival(&without(1, 1), &without(0, 1)));
    }
}

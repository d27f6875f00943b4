//! Finds the cluster of an empty node: it founds one, or asks a running one for admission.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_range_placement::Roster;
use tokio::time::{Instant, sleep, timeout};

use crate::address::Address;
use crate::admin::{self, Order, Refusal};
use crate::error::{NodeError, join};
use crate::founding::{self, Obstacle, Profile, Standing, Verdict};
use crate::hello::{self, HelloError, Request};
use crate::node_file::{NodeFile, Seat, Stage};
use crate::shared::Shared;
use crate::tasks::in_pool;

const SURVEY_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a refusal. An application can cost the cluster a report of all its ranges.
pub(crate) const APPLICATION_INTERVAL: Duration = Duration::from_secs(1);
/// How long an empty node without `--join` listens for former peers: two of their attempts.
const RECALL_ON_LOOPBACK: Duration = Duration::from_millis(450);
/// On a network, an attempt from before the start may first have to time out.
const RECALL_ON_NETWORK: Duration = hello::TIMEOUT.saturating_add(Duration::from_secs(1));

/// Writes the first file of an empty node without `--join`. The node founds a cluster of one, unless
/// it has only lost its disk. Then its former peers dial it.
pub(crate) async fn begin_alone(shared: &Arc<Shared>) -> Result<(), NodeError> {
    let own = shared.profile();
    let patience = recall_patience(&own.address);
    let stage = match timeout(patience, shared.until(|state| state.recall.clone())).await {
        Ok(Recall { cluster, .. }) => {
            tracing::warn!(
                "the directory is empty, but cluster {cluster:016x} expects a node at this address: \
                 joining it as a new node"
            );
            Stage::Recalled
        }
        Err(_) => {
            let roster = founding::cluster_of(random_u64(), [&own]);
            Stage::Entered(Seat::of(own.incarnation, &roster).expect("it is the founder"))
        }
    };
    let (writer, file) = (Arc::clone(shared), NodeFile::new(own.incarnation, own.address, stage));
    let file = in_pool(move || writer.directory.write(&file).map(|()| file)).await?;
    shared.adopt(file);
    Ok(())
}

/// The copy of a cluster's only node may have forgotten later nodes, which then dial it.
pub(crate) async fn await_forgotten_peers(shared: &Shared) {
    if shared.mark().read(|mark| mark.is_doubtful) {
        let grown = shared.until(|state| state.profile.roster()?.members().nth(1).map(|_| ()));
        let _ = timeout(recall_patience(shared.flags.advertised()), grown).await;
    }
}

fn recall_patience(own: &Address) -> Duration {
    if own.is_loopback() { RECALL_ON_LOOPBACK } else { RECALL_ON_NETWORK }
}

/// A cluster that has a member at this node's address, although this node does not belong to it.
#[derive(Clone, Debug)]
pub(crate) struct Recall {
    pub(crate) cluster: u64,
    /// The last of its nodes that has dialled.
    pub(crate) caller: Address,
}

/// Returns once the node has stored its cluster.
pub(crate) async fn enter(shared: &Arc<Shared>, founders: &[Address]) -> Result<(), NodeError> {
    let (incarnation, reports) = (shared.profile().incarnation, RateLimit::default());
    // An empty node may only have lost its disk. Then its former peers answer, or dial it.
    let patience = recall_patience(shared.flags.advertised());
    let mut alone_since = Instant::now();
    let seat = loop {
        let Sighting { verdict, may_have_cluster } = look_around(shared, founders).await;
        if may_have_cluster {
            alone_since = Instant::now();
        }
        shared.state().awaits_init = alone_since.elapsed() >= patience;
        let (found, pause) = match verdict {
            Verdict::Enter(roster) => break Seat::of(incarnation, &roster).expect("it is named"),
            Verdict::Wait(obstacles) => (obstacles, SURVEY_INTERVAL),
            Verdict::Apply(sponsors) => match apply(shared, incarnation, sponsors).await {
                Ok(seat) => break seat,
                Err(obstacle) => (vec![obstacle], APPLICATION_INTERVAL),
            },
        };
        if reports.report().is_some() {
            tracing::info!("{}", join(&founding::reasons(&found), "; "));
        }
        if let Standing::Waiting { obstacles, .. } = &mut shared.state().profile.standing {
            *obstacles = found;
        }
        sleep(pause).await;
    };
    shared.store(|file| file.stage = Stage::Entered(seat)).await
}

struct Sighting {
    verdict: Verdict,
    /// Whether a node has shown a cluster, or runs but refuses to talk.
    may_have_cluster: bool,
}

async fn look_around(shared: &Shared, founders: &[Address]) -> Sighting {
    let answers = join_all(founders.iter().map(|address| survey(shared, address))).await;
    let (own, recall) = (shared.profile(), shared.state().recall.clone());
    let may_have_cluster = recall.is_some()
        || answers.iter().any(|answer| match answer {
            Ok(other) => other.roster().is_some(),
            Err(error) => !error.is_absence(),
        });
    let survey =
        Vec::from_iter(founders.iter().zip(answers).map(|(address, answer)| {
            answer.map_err(|error| Obstacle::unreachable(address, &error))
        }));
    let is_alone = survey.iter().flatten().all(|other| other.run == own.run);
    // The nodes of --join may have left long ago. But while one answers, it names the cluster.
    let verdict = match recall.filter(|_| is_alone) {
        Some(recall) => Verdict::Apply(vec![recall.caller]),
        None => founding::judge(&own, founders, &survey, random_u64()),
    };
    Sighting { verdict, may_have_cluster }
}

async fn survey(shared: &Shared, address: &Address) -> Result<Profile, HelloError> {
    if address == shared.flags.advertised() {
        return Ok(shared.profile());
    }
    Ok(shared.dialer.call(address, &Request::Survey).await?.0)
}

/// Asks for the admission of this incarnation, through the first sponsor that can answer.
pub(crate) async fn apply(
    shared: &Shared,
    incarnation: u64,
    mut sponsors: Vec<Address>,
) -> Result<Seat, Obstacle> {
    // One sponsor may be cut off from the quorum.
    let first = random_u64() as usize % sponsors.len();
    sponsors.rotate_left(first);
    let (order, mut obstacle) =
        (Order::Admit(Profile { incarnation, ..shared.profile() }.into()), None);
    let cluster = shared.profile().roster().map(|roster| roster.cluster);
    for address in &sponsors {
        let reply = admin::ask::<Arc<Roster>>(&shared.dialer, address, cluster, &order).await;
        // An earlier application may have succeeded just before the cluster lost its quorum.
        if let Some(seat) =
            reply.as_ref().ok().and_then(|it| Seat::of(incarnation, it.from.roster()?))
        {
            return Ok(seat);
        }
        match reply.map(|reply| reply.result) {
            Ok(Ok(roster)) => return Seat::of(incarnation, &roster).ok_or(Obstacle::GivenUp),
            Ok(Err(refusal @ (Refusal::Closed { .. } | Refusal::OtherCluster(_)))) => {
                obstacle = Some(Obstacle::Refused(refusal));
            }
            Ok(Err(refusal)) => return Err(Obstacle::Refused(refusal)),
            Err(error) => drop(obstacle.get_or_insert(Obstacle::unreachable(address, &error))),
        }
    }
    Err(obstacle.expect("there is a sponsor"))
}

//! How an empty node gets its cluster: it founds one, or a running one admits it.
//!
//! An empty node cannot tell a first start from a lost disk. A founding in the second case gives
//! clients a second, empty database. This module has the whole sequence that prevents that. A
//! [`Driver`] supplies the calls, the disk and the time, in a real node and in the simulator.
//!
//! # Example
//!
//! Nodes a, b and c start empty, each with `--join a,b,c`.
//!
//! 1. Each stores a random *incarnation*, which names its directory ([`Opening`]). Then it *surveys*
//!    the nodes of its list, again and again.
//! 2. The operator runs `init` on b. That only sets a flag, in memory and for a short time.
//! 3. Node a is the *decider*, because it has the lowest address. Its survey shows that all three wait
//!    with the same list, and that one has the flag. So it stores a roster of the three incarnations.
//! 4. The next surveys of b and c find that roster, which names them. They store it too.
//!
//! A node shows a cluster only after it has stored it. So the decider's write is the one point of
//! commitment: a crash before it leaves nothing, and after it the surveys finish the work.
//!
//! Later, b loses its disk. The roster does not name its new incarnation, so b *applies* to a or c,
//! which is then its [`Sponsor`]. While both are down, b waits.
//!
//! # Without `--join`
//!
//! Such a node founds a cluster of one without `init`. It first listens for former peers, whose calls
//! [recall](Recall) it. But they may be down too. So a cluster of one grows only after its node has
//! got `--join` (`sponsor.rs`).

mod profile;
mod sponsor;
mod verdict;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_range_placement::Roster;

pub use self::profile::{Obstacle, Profile, Refusal, Seat, Stage, Standing, member_with};
pub use self::sponsor::Sponsor;
use self::verdict::{Verdict, judge};
pub use self::verdict::{cluster_of, decider};

const SURVEY_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a refusal. An application can cost the cluster a report of all its ranges.
pub const APPLICATION_INTERVAL: Duration = Duration::from_secs(1);

/// The process around a founding. It may crash within any call. A failed call to another node
/// returns its reason as text.
pub trait Driver {
    /// All founders must order their addresses in the same way.
    type Address: Clone + Display + Ord;
    type Postscript;
    /// A failure of the disk, which ends the process.
    type Error;

    /// What this node shows now.
    fn profile(&self) -> ProfileOf<Self>;
    /// The latest call of a cluster that expects a node at this address.
    fn recall(&self) -> Option<Recall<Self::Address>>;
    /// The time within which a running peer calls this node's address.
    fn recall_patience(&self) -> Duration;
    fn random(&self) -> u64;
    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;
    /// Asks for the profile of another node.
    fn survey(&self, to: &Self::Address) -> impl Future<Output = Result<ProfileOf<Self>, String>>;
    /// Asks a running node to [vet](Sponsor::vet) and admit the applicant.
    fn apply(
        &self,
        to: &Self::Address,
        applicant: ProfileOf<Self>,
    ) -> impl Future<Output = Result<Answer<Self::Address>, String>>;
    /// Makes the stage and the incarnation durable. Only then may the profile show a cluster.
    fn store(&self, stage: Stage) -> impl Future<Output = Result<(), Self::Error>>;
    /// Shows the operator why the node still waits.
    fn report(&self, obstacles: Vec<Obstacle<Self::Address>>);
}

pub type ProfileOf<D> = Profile<<D as Driver>::Address, <D as Driver>::Postscript>;

/// A sponsor's answer to an application.
pub struct Answer<A> {
    /// Its roster before the application, if it has a cluster.
    pub shown: Option<Arc<Roster>>,
    /// Its roster after the admission.
    pub result: Result<Arc<Roster>, Refusal<A>>,
}

/// A cluster that has a member at this node's address, although this node does not belong to it.
#[derive(Clone, Debug)]
pub struct Recall<A> {
    pub cluster: u64,
    /// The last of its nodes that has dialled.
    pub caller: A,
}

impl<A: Clone + Display> Recall<A> {
    /// Judges the call of a node whose cluster is not this node's. The member may be this very
    /// directory, if it has crashed between its admission and its write.
    pub fn by<P>(caller: &Profile<A, P>, own: &Profile<A, P>) -> Option<Self> {
        let (theirs, address) = (caller.roster()?, own.address.to_string());
        theirs.members().find(|member| member.address == address)?;
        Some(Self { cluster: theirs.cluster, caller: caller.address.clone() })
    }
}

/// What a start does about its directory, before it answers any call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// It continues from the stored stage.
    Resume,
    /// It stores a new incarnation as [`Stage::Waiting`], because a decider may put that into a roster.
    Enrol,
    /// It stores nothing until it knows whether it is alone.
    Listen,
    /// It exits. A cluster may count on its incarnation, and only `--join` leads there.
    Refuse,
}

impl Opening {
    pub fn of<A>(stored: Option<&Stage>, join: &[A]) -> Self {
        match (stored, join) {
            (None, []) => Self::Listen,
            (None, _) => Self::Enrol,
            (Some(Stage::Waiting), []) => Self::Refuse,
            (Some(_), _) => Self::Resume,
        }
    }
}

/// Returns once the node has stored its cluster.
///
/// # Errors
/// If the disk fails.
///
/// # Panics
/// If the node has a cluster already, or its opening was refused.
pub async fn enter<D: Driver>(driver: &D, opening: Opening) -> Result<(), D::Error> {
    assert_ne!(opening, Opening::Refuse, "such a start exits");
    let own = driver.profile();
    let Standing::Waiting { founders, .. } = &own.standing else { panic!("it has a cluster") };
    assert!(founders.contains(&own.address), "a node is in its own list");

    // Without `--join`, only a call shows that this node has merely lost its disk.
    if opening == Opening::Listen {
        driver.sleep(driver.recall_patience()).await;
        if driver.recall().is_none() {
            let roster = cluster_of(driver.random(), [&own]);
            let seat = Seat::of(own.incarnation, &roster).expect("it is the founder");
            return driver.store(Stage::Entered(seat)).await;
        }
        // After a crash, that cluster may count on this incarnation, and may not call in time.
        driver.store(Stage::Recalled).await?;
    }

    // The node may wait for an operator, so only its process limits the attempts.
    let seat = loop {
        let (obstacles, pause) = match look_around(driver, founders).await {
            Verdict::Enter(roster) => {
                break Seat::of(own.incarnation, &roster).expect("the roster names it");
            }
            Verdict::Wait(obstacles) => (obstacles, SURVEY_INTERVAL),
            Verdict::Apply(sponsors) => match apply(driver, own.incarnation, sponsors).await {
                Ok(seat) => break seat,
                Err(obstacle) => (vec![obstacle], APPLICATION_INTERVAL),
            },
        };
        driver.report(obstacles);
        driver.sleep(pause).await;
    };
    driver.store(Stage::Entered(seat)).await
}

async fn look_around<D: Driver>(driver: &D, founders: &[D::Address]) -> Verdict<D::Address> {
    let survey = join_all(founders.iter().map(async |address| {
        let own = driver.profile();
        let answer = if *address == own.address { Ok(own) } else { driver.survey(address).await };
        answer.map_err(|reason| Obstacle::Unreachable { address: address.clone(), reason })
    }))
    .await;
    let own = driver.profile();
    let is_alone = survey.iter().flatten().all(|other| other.run == own.run);
    // The nodes of --join may have left long ago. But while one answers, it names the cluster.
    match driver.recall().filter(|_| is_alone) {
        Some(recall) => Verdict::Apply(vec![recall.caller]),
        None => judge(&own, founders, &survey, driver.random()),
    }
}

/// Asks for the admission of this incarnation, through the first sponsor that can answer.
///
/// # Errors
/// If no sponsor has admitted it. It is safe to ask again.
///
/// # Panics
/// Without sponsors.
pub async fn apply<D: Driver>(
    driver: &D,
    incarnation: u64,
    mut sponsors: Vec<D::Address>,
) -> Result<Seat, Obstacle<D::Address>> {
    // One sponsor may be cut off from the quorum.
    let first = driver.random() as usize % sponsors.len();
    sponsors.rotate_left(first);
    let mut obstacle = None;
    for address in sponsors {
        let answer = driver.apply(&address, Profile { incarnation, ..driver.profile() }).await;
        // An earlier application may have succeeded just before the cluster lost its quorum.
        let shown = answer.as_ref().ok().and_then(|answer| answer.shown.as_ref());
        if let Some(seat) = shown.and_then(|roster| Seat::of(incarnation, roster)) {
            return Ok(seat);
        }
        match answer.map(|answer| answer.result) {
            Ok(Ok(roster)) => return Seat::of(incarnation, &roster).ok_or(Obstacle::GivenUp),
            Ok(Err(refusal @ (Refusal::Closed { .. } | Refusal::OtherCluster(_)))) => {
                obstacle = Some(Obstacle::Refused(refusal));
            }
            Ok(Err(refusal)) => return Err(Obstacle::Refused(refusal)),
            Err(reason) => drop(obstacle.get_or_insert(Obstacle::Unreachable { address, reason })),
        }
    }
    Err(obstacle.expect("there is a sponsor"))
}

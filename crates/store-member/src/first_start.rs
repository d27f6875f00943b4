//! Checks before a member without data creates a cluster.
//!
//! A member that lost its disk is started with the same flags as a new one. If those list only this
//! member, it would create an empty cluster, and clients would use that in place of their data. So
//! it first waits for members that still know it. If the flags list others, it asks them, and
//! `quorate_raft_founding::first_start` decides.

use std::time::Duration;

use quorate_net::transport::{Answers, Founder, Surveyed};
use quorate_raft_founding::first_start::{LOOKING_MS, Step};
use quorate_store_group::transport::{
    Caller, Links, PeerListener, Roster, TransportConfig, answer_during, wait_for_caller,
};
use tokio::time::{sleep, timeout};

use super::joining::{JoinError, inquiry};
use crate::config::{ServerConfig, Url};
use crate::etcd_peers;

const ASKING_PAUSE: Duration = Duration::from_millis(100);
/// With fewer members, the others are no quorum.
const REJOINING_MEMBERS_MIN: usize = 3;

/// Whether this member belongs to the running cluster at the URLs in its flags, and must ask that
/// for its ID: it has lost its data, or the others were restored without it.
///
/// # Errors
/// A running cluster knows this member, and it cannot return by itself.
pub(super) async fn must_rejoin(
    config: &ServerConfig,
    listeners: &[PeerListener],
    links: &Links,
) -> Result<bool, JoinError> {
    let transport = TransportConfig::default();
    if config.peers().next().is_none() {
        let called = wait_for_caller(&transport, listeners);
        return match timeout(Duration::from_millis(LOOKING_MS), called).await {
            Ok(Caller { cluster, member, expects }) => {
                Err(JoinError::Expected { cluster, by: member.0, member: expects.0 })
            }
            Err(_elapsed) => Ok(false),
        };
    }
    // The other members of a new cluster ask this one as well.
    answer_during(&transport, listeners, ask_peers(config, links)).await
}

async fn ask_peers(config: &ServerConfig, links: &Links) -> Result<bool, JoinError> {
    let inquiry = inquiry(config, links);
    let mut reported = Vec::new();
    loop {
        let answers = inquiry.ask(None, LOOKING_MS).await;
        let Surveyed { survey, latest, silent } = survey(config, &answers)?;
        if latest.is_none() {
            etcd_peers::check(&answers.failures, links).await?;
        }
        let step = survey.decide(config.founders);
        if let Some(url) = answers.old_peer().filter(|_| latest.is_none() || step == Step::Wait) {
            return Err(JoinError::OldPeer { url: url.clone() });
        }
        match step {
            Step::Wait if silent == reported => {}
            Step::Wait => {
                let peers = Url::list(&silent);
                let failure = answers.failures.iter().find(|(url, _)| silent.contains(url));
                let error = failure.map(|(_, error)| error.to_string());
                tracing::warn!(
                    peers,
                    error,
                    "this member has no data, and waits until these peers answer"
                );
                reported = silent;
            }
            step => return follow(config, step, &latest.unwrap_or_default()),
        }
        sleep(ASKING_PAUSE).await;
    }
}

fn survey(config: &ServerConfig, answers: &Answers) -> Result<Surveyed, JoinError> {
    let urls = &config.peer_urls(config.member);
    Ok(Founder { cluster: config.cluster, member: config.member, urls }.survey(answers)?)
}

/// Returns whether the step is to join the cluster of this list, as far as the flags allow that.
fn follow(config: &ServerConfig, step: Step, roster: &Roster) -> Result<bool, JoinError> {
    let own = config.peer_urls(config.member);
    let member = roster.find(&own).map_or(config.member, |(id, _)| id).0;
    let cluster = roster.cluster;
    let urls = Url::list(&own);
    let may_rejoin = config.auto_rejoin && config.members.len() >= REJOINING_MEMBERS_MIN;
    match step {
        Step::Found | Step::Wait => Ok(false),
        Step::JoinRestored => Ok(true),
        Step::DataLost if may_rejoin => Ok(true),
        Step::DataLost => Err(JoinError::DataLost { cluster, member, urls }),
        Step::Added => Err(JoinError::IsAdded { cluster, member, urls }),
        Step::Removed => Err(JoinError::IsRemoved { cluster, urls }),
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Configuration, Member, NodeId};
    use quorate_raft_founding::first_start::Founders;
    use quorate_store_group::description::Description;
    use quorate_store_group::identity::ClusterId;

    use super::*;
    use crate::config::Flags;

    const OWN: &str = "http://127.0.0.1:1";

    fn config() -> ServerConfig {
        let flags = [
            "--name=a",
            "--initial-advertise-peer-urls=http://127.0.0.1:1",
            "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.2:1",
        ];
        let flags = Flags::parse(flags.map(str::to_owned), []).expect("flags");
        ServerConfig::from_flags(&flags).expect("good flags")
    }

    /// The answer of a member of this cluster that knows a member at this URL.
    fn check(cluster: ClusterId, id: NodeId, url: &str, incarnation: u64) -> Result<(), String> {
        let peer_urls = vec![Url::parse(url).expect("a URL")];
        let context = Description { peer_urls, ..Description::default() }.encode();
        let members = [(id, Member { incarnation, context })].into();
        let configuration = Configuration { members, ..Configuration::default() };
        let answers =
            Answers { rosters: vec![Roster { cluster, configuration }], failures: Vec::new() };
        let step = survey(&config(), &answers).expect("one list").survey.decide(Founders::Majority);
        let followed = follow(&config(), step, &answers.rosters[0]);
        followed.map(|rejoins| assert!(!rejoins)).map_err(|error| error.to_string())
    }

    #[test]
    fn a_member_of_a_running_cluster_creates_no_other_one() {
        let (own, cluster) = (config().member, config().cluster);
        let (other, elsewhere) = (NodeId(9), ClusterId(9));
        assert_eq!(check(cluster, own, OWN, 0), Ok(()), "it starts a little later");
        assert_eq!(check(elsewhere, other, "http://127.0.0.3:1", 7), Ok(()), "another cluster");
        for (cluster, id, url, incarnation, words) in [
            (cluster, own, OWN, 7, "lost its data"),
            (elsewhere, other, OWN, 7, "lost its data"),
            (cluster, other, OWN, 0, "--initial-cluster-state is new"),
            (elsewhere, other, OWN, 0, "--initial-cluster-state is new"),
            (cluster, other, "http://127.0.0.3:1", 7, "was removed"),
        ] {
            let refused = check(cluster, id, url, incarnation).expect_err(words);
            assert!(refused.contains(words), "{refused}");
            assert!(refused.contains("--initial-cluster-state existing"), "{refused}");
        }
    }
}

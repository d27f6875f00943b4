//! Checks before a member without data creates a cluster.
//!
//! A member that lost its disk is started with the same flags as a new one. If those list only this
//! member, it would create an empty cluster, and clients would use that in place of their data. So
//! it first waits for members that still know it. If the flags list others, it asks them.

use std::time::Duration;

use quorate_node::description::Description;
use quorate_node::transport::{
    Caller, Links, PeerListener, Roster, TransportConfig, answer_during, wait_for_caller,
};
use tokio::time::timeout;

use super::joining::{JoinError, inquiry};
use crate::config::{ServerConfig, Url};
use crate::etcd_peers;

/// Timeout for the members in the flags.
const ASKING_MS_MAX: u64 = 1000;
/// A running member tries to connect more often than this.
const CALLERS_MS: u64 = 1000;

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
    let Some(roster) = find_cluster(config, listeners, links).await? else { return Ok(false) };
    let may_rejoin = config.auto_rejoin && config.members.len() >= REJOINING_MEMBERS_MIN;
    // The flags do not give the ID of a restored cluster, so the URLs decide.
    match check_roster(config, &roster) {
        Err(JoinError::DataLost { .. }) if may_rejoin => Ok(true),
        Err(JoinError::IsAdded { .. }) if is_missing_from_restore(config, &roster) => Ok(true),
        checked => checked.map(|()| false),
    }
}

/// Whether this is an initial member of a restored cluster. An added member has no name before its
/// first start.
fn is_missing_from_restore(config: &ServerConfig, roster: &Roster) -> bool {
    let own = roster.find(&config.peer_urls(config.member));
    roster.is_restored() && own.is_some_and(|(_, own)| !Description::of(own).name.is_empty())
}

/// The members of the cluster that runs at the URLs in the flags, if there is one.
async fn find_cluster(
    config: &ServerConfig,
    listeners: &[PeerListener],
    links: &Links,
) -> Result<Option<Roster>, JoinError> {
    let transport = TransportConfig::default();
    if config.peers().next().is_none() {
        let called = wait_for_caller(&transport, listeners);
        return match timeout(Duration::from_millis(CALLERS_MS), called).await {
            Ok(caller) => Err(expected_by(caller)),
            Err(_elapsed) => Ok(None),
        };
    }
    // The other members of a new cluster ask this one as well.
    let inquiry = inquiry(config, links);
    let ask = async {
        let answers = inquiry.ask(None, ASKING_MS_MAX).await;
        let latest = answers.latest()?;
        if latest.is_none() {
            etcd_peers::check(&answers.failures, links).await?;
        }
        Ok(latest)
    };
    answer_during(&transport, listeners, ask).await
}

fn expected_by(Caller { cluster, member, expects }: Caller) -> JoinError {
    JoinError::Expected { cluster, by: member.0, member: expects.0 }
}

/// Checks the members of a running cluster.
fn check_roster(config: &ServerConfig, roster: &Roster) -> Result<(), JoinError> {
    let urls = Url::list(&config.peer_urls(config.member));
    let Roster { cluster, configuration } = roster;
    let is_own_cluster = *cluster == config.cluster;
    match roster.find(&config.peer_urls(config.member)) {
        Some((id, known)) if known.incarnation != 0 => {
            Err(JoinError::DataLost { cluster: *cluster, member: id.0, urls })
        }
        // The others have created this cluster a moment ago.
        Some((id, _)) if is_own_cluster && id == config.member && !roster.is_restored() => Ok(()),
        Some((id, _)) => Err(JoinError::IsAdded { cluster: *cluster, member: id.0, urls }),
        // The flags do not give its ID, so it counts as the cluster that they mean.
        None if roster.is_restored() && !is_own_cluster => {
            Err(JoinError::IsRemoved { cluster: *cluster, urls })
        }
        None if is_own_cluster && !configuration.members.contains_key(&config.member) => {
            Err(JoinError::IsRemoved { cluster: *cluster, urls })
        }
        // The flags may list a member of another cluster by mistake.
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use quorate_node::identity::ClusterId;
    use quorate_raft::{Configuration, Member, NodeId};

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
        let checked = check_roster(&config(), &Roster { cluster, configuration });
        checked.map_err(|error| error.to_string())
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

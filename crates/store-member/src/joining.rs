//! Finds the ID of a member that joins a running cluster. The cluster chose it when the member was
//! added.
//!
//! The new member requests the member list from the members in its flags, and from those in the
//! answers. It finds itself in the latest list by its peer URLs. An older list may contain a former
//! member with the same URLs. The list also shows whether this member has run before and has lost
//! its data since.
//!
//! The list is stored beside the log. Until the log has caught up, only this file proves that the
//! member belongs to the cluster.
//!
//! ```text
//!   <data-dir>/joined     version u8 | protobuf: quorate.peer.Configuration | crc32c of all before, 4
//! ```

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_net::transport::{ASKING_ROUND_MS_MAX, Inquiry, Tie};
use quorate_raft::{Configuration, NodeId};
use quorate_raft_runtime::upkeep::replace_file;
use quorate_store_group::identity::{ClusterId, Incarnation};
use quorate_store_group::transport::{
    Links, PeerListener, Roster, RosterError, TransportConfig, answer_during,
};
use quorate_store_machine::{decode_configuration, encode_configuration};
use thiserror::Error;
use tokio::time::Instant;

use crate::config::{ServerConfig, Url};
use crate::etcd_peers;

/// Total time to find the ID. The other members may still be starting.
const ASKING_MS_MAX: u64 = 30_000;
const ASKING_PAUSE_MS: u64 = 250;
/// Time after which members that all wait to join give up.
const NOBODY_RUNS_MS: u64 = 6000;
/// Timeout for a member that can also start without an answer.
const ASKING_ONCE_MS_MAX: u64 = 500;

/// The result of joining: the identity of this member, and the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    pub cluster: ClusterId,
    pub member: NodeId,
    /// The incarnation for its new data directory.
    pub incarnation: Incarnation,
    /// The member list.
    pub configuration: Configuration,
}

/// Why a member cannot join. Each text is one line that names the remedy.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No member answered.
    #[error(
        "cannot fetch cluster info from peer urls: {address}: {error}; to join, this member must \
         reach at least one member in --initial-cluster"
    )]
    NoAnswer {
        /// The last URL that failed.
        address: Url,
        error: RosterError,
    },
    /// The flags name a port of etcd.
    #[error(
        "{url} belongs to etcd {version}, and a member of Quorate cannot join etcd. If you added \
         this member there, remove it (etcdctl member remove), because etcd counts it towards its \
         quorum. Then start a new cluster of Quorate, and fill it with `quorate import --follow` \
         (docs/store/migrate-from-etcd.md)"
    )]
    Etcd {
        /// The URL in `--initial-cluster`.
        url: Url,
        /// The version that it reports.
        version: String,
    },
    /// The flags name a member of a release that cannot be a peer of this one.
    #[error("{url}: {}", RosterError::OldRelease)]
    OldPeer { url: Url },
    /// The flags list no other member.
    #[error(
        "--initial-cluster lists only this member, but --initial-cluster-state is existing: add \
         the members of the cluster to join"
    )]
    NobodyElse,
    /// The member has not been added.
    #[error(
        "cluster {cluster} has no member at {urls}: add this member first (quorate member add), \
         with exactly these peer URLs"
    )]
    NotAdded {
        cluster: ClusterId,
        /// The peer URLs of this member.
        urls: String,
    },
    /// No other member has data either.
    #[error(
        "--initial-cluster-state is existing, but no running member was reached, and other members \
         wait to join as well ({waiting}): to create a new cluster, start all members with \
         --initial-cluster-state new; to join a running one, check that this member reaches it"
    )]
    NobodyRuns {
        /// Members that also have no data.
        waiting: String,
    },
    /// The member has run before. Its empty data directory must not become a new cluster.
    #[error(
        "this member ({member:x} of cluster {cluster}, at {urls}) has lost its data, so it could \
         vote twice in one term: restore its old data directory, or start it with an empty one and \
         --initial-cluster-state existing"
    )]
    DataLost { cluster: ClusterId, member: u64, urls: String },
    /// A running member expects a member of its cluster at this address.
    #[error(
        "the data directory is empty, but the running cluster {cluster} has a member at this \
         address ({member:x}, expected by {by:x}), so no new cluster was created. If this member \
         lost its data, restore its old data directory, or start it with --initial-cluster-state \
         existing and a running member in --initial-cluster. Otherwise, remove it from that \
         cluster (quorate member remove {member:x}), or use another peer port"
    )]
    Expected {
        cluster: ClusterId,
        /// The member that connected.
        by: u64,
        /// The member that it expects.
        member: u64,
    },
    /// The member was added to a running cluster.
    #[error(
        "this member was added to the running cluster {cluster} ({member:x} at {urls}), but \
         --initial-cluster-state is new: start it with --initial-cluster-state existing"
    )]
    IsAdded { cluster: ClusterId, member: u64, urls: String },
    /// Equally many members of two clusters run at the URLs in the flags.
    #[error(
        "the members in --initial-cluster belong to two clusters that were founded or restored at \
         different times: stop the members of one, and start this member again"
    )]
    TwoClusters,
    /// The member belonged to a running cluster.
    #[error(
        "this member was removed from the running cluster {cluster}: add it again (quorate member \
         add, with --peer-urls {urls}), and start it with --initial-cluster-state existing"
    )]
    IsRemoved { cluster: ClusterId, urls: String },
}

impl From<Tie> for JoinError {
    fn from(Tie: Tie) -> Self {
        Self::TwoClusters
    }
}

/// Asks the members in the flags, and those at `further` URLs, until they know this one. Meanwhile,
/// answers others that also join.
///
/// # Errors
/// They do not know it after 30 seconds, or none of them runs.
pub(super) async fn join(
    config: &ServerConfig,
    listeners: &[PeerListener],
    links: &Links,
    further: Vec<Url>,
) -> Result<Joined, JoinError> {
    let mut inquiry = inquiry(config, links);
    inquiry.peers.extend(further);
    answer_during(&TransportConfig::default(), listeners, find_self(config, &inquiry)).await
}

async fn find_self(config: &ServerConfig, inquiry: &Inquiry) -> Result<Joined, JoinError> {
    let began = Instant::now();
    let (mut waiting, mut reported) = (BTreeSet::new(), None);
    tracing::info!(
        members = Url::list(&inquiry.peers),
        "asking the cluster for the ID of this member"
    );
    loop {
        let answers = inquiry.ask(None, ASKING_ROUND_MS_MAX).await;
        let old_peer = answers.old_peer().cloned();
        let (latest, failures) = (answers.latest()?, answers.failures);
        if latest.is_none() {
            etcd_peers::check(&failures, &inquiry.links).await?;
        }
        let waited_ms = began.elapsed().as_millis() as u64;
        // A member that waited may have given up meanwhile.
        waiting.extend(waiting_to_join(&failures));
        // They accept connections but do not answer, perhaps because they open their data.
        let may_start = failures.iter().any(|(_, error)| matches!(error, RosterError::Late));
        let failure = match (latest, failures.into_iter().next_back()) {
            (Some(roster), _) => match find(config, &roster) {
                Some(joined) => return Ok(joined),
                None => JoinError::NotAdded {
                    cluster: roster.cluster,
                    urls: Url::list(&config.peer_urls(config.member)),
                },
            },
            (None, None) => return Err(JoinError::NobodyElse),
            // An upgraded member may still be starting.
            (None, Some(_)) if let Some(url) = old_peer => JoinError::OldPeer { url },
            (None, Some(_)) if waited_ms >= NOBODY_RUNS_MS && !waiting.is_empty() && !may_start => {
                let waiting: Vec<Url> = waiting.into_iter().collect();
                return Err(JoinError::NobodyRuns { waiting: Url::list(&waiting) });
            }
            (None, Some((address, error))) => JoinError::NoAnswer { address, error },
        };
        if waited_ms >= ASKING_MS_MAX {
            return Err(failure);
        }
        let reason = failure.to_string();
        if reported.as_ref() != Some(&reason) {
            tracing::warn!(reason, "cannot join yet");
            reported = Some(reason);
        }
        tokio::time::sleep(Duration::from_millis(ASKING_PAUSE_MS)).await;
    }
}

/// The members that answer, but have no data.
fn waiting_to_join(failures: &[(Url, RosterError)]) -> impl Iterator<Item = Url> {
    let waiting = failures.iter().filter(|(_, error)| matches!(error, RosterError::Unknown));
    waiting.map(|(address, _)| address.clone())
}

/// Returns the latest configuration that a reachable member knows. `None` if no member of this
/// cluster answers in time; then the log must do.
pub(super) async fn ask_once(
    config: &ServerConfig,
    links: &Links,
    cluster: ClusterId,
) -> Option<Configuration> {
    let answers = inquiry(config, links).ask(Some(cluster), ASKING_ONCE_MS_MAX).await;
    answers.latest().ok()?.map(|roster| roster.configuration)
}

/// Asks the members in the flags.
pub(super) fn inquiry(config: &ServerConfig, links: &Links) -> Inquiry {
    let peers = config.peers().flat_map(|(id, _)| config.peer_urls(id)).collect();
    Inquiry { own: config.peer_urls(config.member), peers, links: links.clone() }
}

pub(super) const JOINED_FILE: &str = "joined";
const JOINED_VERSION: u8 = 1;

/// Stores the member list that a joining member received.
pub(super) fn store_joined(
    directory: &Path,
    configuration: &Configuration,
) -> Result<(), DiskError> {
    let mut bytes = vec![JOINED_VERSION];
    bytes.extend(encode_configuration(configuration));
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    RealDisk.create_directory(directory)?;
    replace_file(directory, JOINED_FILE, &bytes)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoredList {
    Found(Configuration),
    /// The member did not join a running cluster: it is an initial member.
    Missing,
    /// The file is unreadable. The other members will send the list again when they connect.
    Damaged,
}

/// Reads the member list that a joining member received.
pub(super) fn load_joined(directory: &Path) -> StoredList {
    let bytes = match std::fs::read(directory.join(JOINED_FILE)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return StoredList::Missing,
        Err(_) => Vec::new(),
    };
    if let Some(configuration) = verify(&bytes).and_then(decode_configuration) {
        return StoredList::Found(configuration);
    }
    let file = directory.join(JOINED_FILE);
    tracing::warn!(file = %file.display(), "ignored a damaged member list");
    StoredList::Damaged
}

/// Checks version and checksum, and returns the bytes between them.
fn verify(bytes: &[u8]) -> Option<&[u8]> {
    let (content, checksum) = bytes.split_last_chunk::<4>()?;
    let (&version, configuration) = content.split_first()?;
    let is_whole = crc32c::crc32c(content).to_le_bytes() == *checksum;
    (is_whole && version == JOINED_VERSION).then_some(configuration)
}

fn find(config: &ServerConfig, roster: &Roster) -> Option<Joined> {
    let (member, known) = roster.find(&config.peer_urls(config.member))?;
    let incarnation = Incarnation::after(known);
    let (cluster, configuration) = (roster.cluster, roster.configuration.clone());
    Some(Joined { cluster, member, incarnation, configuration })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_raft::{Envelope, Member};
    use quorate_store_group::description::Description;
    use quorate_store_group::transport::{
        Admission, Delivery, Inbox, PeerIdentity, PeerListener, PeerTransport, SnapshotOffer,
    };
    use tokio::net::TcpListener;

    use super::*;
    use crate::config::Flags;

    /// Ignores everything.
    struct NoInbox;

    impl Inbox for NoInbox {
        fn deliver(&self, _envelope: Envelope) {}
        fn unreachable(&self, _peer: NodeId) {}
        fn reborn(&self, _peer: NodeId) {}
        fn snapshot_advanced(&self, _to: NodeId) {}
        fn snapshot_sent(&self, _to: NodeId, _delivery: Delivery) {}
        fn snapshot_offered(&self, _offer: &SnapshotOffer) -> Admission {
            Admission::Unwanted
        }
    }

    /// A configuration of members with these IDs and URLs.
    fn configuration(version: u64, members: &[(u64, &Url)]) -> Configuration {
        let members = members.iter().map(|&(id, url)| {
            let description = Description { peer_urls: vec![url.clone()], ..Default::default() };
            (NodeId(id), Member { incarnation: 0, context: description.encode() })
        });
        Configuration { version, members: members.collect(), ..Configuration::default() }
    }

    async fn port() -> (TcpListener, Url) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        (listener, Url::new("127.0.0.1", port))
    }

    /// Starts a member that answers with this configuration.
    fn answers(member: u64, listener: TcpListener, known: &Configuration) -> PeerTransport {
        let (member, incarnation) = (NodeId(member), Incarnation(member));
        let identity = PeerIdentity { cluster: 1, member, incarnation };
        let (inbox, listener): (Arc<dyn Inbox>, _) =
            (Arc::new(NoInbox), PeerListener { listener: listener.into(), tls: None });
        let config = TransportConfig::default();
        PeerTransport::start(&config, &Links::default(), identity, known, vec![listener], &inbox)
    }

    /// Member 3 was removed and member 4 has its URL. The only member in the flags does not know
    /// that yet.
    #[tokio::test]
    async fn a_joining_member_takes_its_id_from_the_latest_configuration() {
        let ((behind, behind_url), (ahead, ahead_url)) = (port().await, port().await);
        let (_own, own_url) = port().await;
        let before = configuration(5, &[(1, &ahead_url), (2, &behind_url), (3, &own_url)]);
        let after = configuration(7, &[(1, &ahead_url), (2, &behind_url), (4, &own_url)]);
        let _members = (answers(2, behind, &before), answers(1, ahead, &after));
        let flags = [
            "--name=c".to_owned(),
            format!("--initial-advertise-peer-urls={own_url}"),
            format!("--initial-cluster=b={behind_url},c={own_url}"),
        ];
        let flags = Flags::parse(flags, []).expect("good flags");
        let config = ServerConfig::from_flags(&flags).expect("good flags");
        let joined = join(&config, &[], &Links::default(), Vec::new()).await.expect("it was added");
        assert_eq!((joined.member, joined.configuration.version), (NodeId(4), 7));
    }

    #[test]
    fn the_stored_list_is_read_back_and_every_flipped_bit_is_detected() {
        let directory = tempfile::tempdir().expect("a directory");
        assert_eq!(load_joined(directory.path()), StoredList::Missing);
        let list = Configuration { version: 7, ..Configuration::of_voters([NodeId(1), NodeId(2)]) };
        for version in [6, 7] {
            store_joined(directory.path(), &Configuration { version, ..list.clone() })
                .expect("written");
        }
        assert_eq!(load_joined(directory.path()), StoredList::Found(list));
        let file = directory.path().join(JOINED_FILE);
        let good = std::fs::read(&file).expect("there");
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&file, bad).expect("written");
            assert_eq!(load_joined(directory.path()), StoredList::Damaged, "bit {bit}");
        }
        std::fs::write(&file, []).expect("written");
        assert_eq!(load_joined(directory.path()), StoredList::Damaged);
    }
}

//! The errors of a member that finds no place in a cluster, and the member list of one that has joined.
//!
//! The list is stored beside the log. Until the log has caught up, only this file proves that the
//! member belongs to the cluster.
//!
//! ```text
//!   <data-dir>/joined     version u8 | protobuf: quorate.peer.Configuration | crc32c of all before, 4
//! ```

use std::io::ErrorKind;
use std::path::Path;

use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_net::identity::ClusterId;
use quorate_net::transport::{Inquiry, Links, RosterError};
use quorate_raft::Configuration;
use quorate_raft_runtime::upkeep::replace_file;
use quorate_store_machine::{decode_configuration, encode_configuration};
use thiserror::Error;

use crate::config::{ServerConfig, Url};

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

#[cfg(test)]
mod tests {
    use quorate_raft::NodeId;

    use super::*;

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

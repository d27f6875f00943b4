//! Replaces a damaged log or store by the committed state of a peer. The member keeps its ID and its
//! vote ([`Promises`] explains why that is safe), and takes no part in its cluster meanwhile.
//!
//! 1. The new store is received into `store.repairing`. Until it is complete, nothing else changes.
//! 2. A log that begins at that state replaces the old one.
//! 3. The new store replaces the old one.
//!
//! After a crash between the last two steps, the store does not fit the log, and the next start
//! repairs it again.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_database::{Alarm, AlarmKind, Database, DatabaseConfig, MachineError};
use quorate_disk::{Disk, DiskError, RealDisk};
use quorate_node::description::Description;
use quorate_node::identity::Incarnation;
use quorate_node::transport::{Links, PeerIdentity, PeerState, StateError, TransportConfig};
use quorate_raft::{Configuration, EntryId, NodeId, Recovered};
use quorate_replica::StateMachine as _;
use quorate_wal::{Identity, Promises, WalConfig, WalError};
use thiserror::Error;

use super::data_directory::{STORE_DIRECTORY, first_configuration};
use super::recovery::fresh_log::{self, remove};
use crate::config::{ServerConfig, Url};

const NEW_STORE_DIRECTORY: &str = "store.repairing";
/// Peers are asked again for this long, besides two election timeouts. They may have to elect a
/// leader, commit this member's last entry, and flush it.
const PATIENCE: Duration = Duration::from_secs(8);
pub(super) const PAUSE: Duration = Duration::from_millis(250);

/// Why a peer's state did not repair this member.
#[derive(Debug, Error)]
enum RepairError {
    #[error("it sends no state: {0}")]
    Transfer(#[from] StateError),
    #[error(
        "its state ends at entry {offered}, but this member may have acknowledged entry {needed}"
    )]
    Behind { offered: EntryId, needed: EntryId },
    #[error("it has the alarm CORRUPT")]
    Corrupt,
    #[error(transparent)]
    Store(#[from] MachineError),
    #[error(transparent)]
    Log(#[from] WalError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// What happens to data that is replaced.
#[derive(Clone, Copy)]
pub(super) enum OldData {
    Remove,
    /// It may hold the only copy of something, so it stays as `NAME.discarded` until the next time.
    Keep,
}

impl OldData {
    /// Durably frees the name of a directory.
    pub(super) fn clear(self, parent: &Path, name: &str) -> Result<(), DiskError> {
        let (old, kept) = (parent.join(name), parent.join(format!("{name}.discarded")));
        if matches!(self, Self::Keep) && RealDisk.exists(&old)? {
            remove(&kept)?;
            RealDisk.rename(&old, &kept)?;
            tracing::warn!(directory = %kept.display(), "kept the old data; you can remove it");
        }
        remove(&old)?;
        RealDisk.sync_directory(parent)
    }
}

/// How long a member waits for its peers.
pub(super) fn patience(config: &ServerConfig) -> Duration {
    PATIENCE + Duration::from_millis(config.election_timeout_ms) * 2
}

/// The other members and their addresses.
pub(super) fn peers(configuration: &Configuration, own: Identity) -> BTreeMap<NodeId, Vec<Url>> {
    let others = configuration.members.iter().filter(|(id, _)| id.0 != own.member);
    others.map(|(&id, member)| (id, Description::of(member).peer_urls)).collect()
}

/// Asks a peer which state it can send.
pub(super) async fn ask(
    links: &Links,
    own: Identity,
    peer: (NodeId, &[Url]),
) -> Result<PeerState, StateError> {
    let (member, incarnation) = (NodeId(own.member), Incarnation(own.incarnation));
    let identity = PeerIdentity { cluster: own.cluster, member, incarnation };
    PeerState::ask(&TransportConfig::default(), links, identity, peer).await
}

/// Repairs the data of a stopped member. Returns whether it did, and logs why not.
pub(super) async fn repair(
    config: &ServerConfig,
    links: &Links,
    promises: &Promises,
    damage: &str,
    old: OldData,
) -> bool {
    let peers = match promises.configuration.members.is_empty() {
        true => peers(&first_configuration(config), promises.identity),
        false => peers(&promises.configuration, promises.identity),
    };
    if peers.is_empty() {
        return false;
    }
    tracing::warn!(%damage, "the data of this member is damaged; repairing it from a peer");
    let began = Instant::now();
    let (new_store, mut errors) =
        (config.data_directory.join(NEW_STORE_DIRECTORY), BTreeMap::new());
    while began.elapsed() < patience(config) {
        for (&id, urls) in &peers {
            let peer = format!("{:x}", id.0);
            let Err(error) =
                repair_from(config, links, promises, (id, urls), &new_store, old).await
            else {
                let took = began.elapsed();
                tracing::warn!(
                    peer,
                    ?took,
                    "repaired the data of this member; its disk may be failing"
                );
                return true;
            };
            errors.insert(peer, error);
        }
        tokio::time::sleep(PAUSE).await;
    }
    for (peer, error) in errors {
        tracing::error!(peer, %error, "cannot repair the data of this member from peer");
    }
    // If this fails, the next repair removes it.
    let _ = remove(&new_store);
    false
}

async fn repair_from(
    config: &ServerConfig,
    links: &Links,
    promises: &Promises,
    peer: (NodeId, &[Url]),
    new_store: &Path,
    old: OldData,
) -> Result<(), RepairError> {
    let mut state = ask(links, promises.identity, peer).await?;
    if !promises.are_kept_by(state.meta.last) {
        return Err(RepairError::Behind { offered: state.meta.last, needed: promises.last });
    }
    remove(new_store)?;
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: peer.0.0 };
    if receive(&mut state, promises.identity, new_store)
        .await?
        .alarms()
        .iter()
        .any(|it| it == alarm)
    {
        return Err(RepairError::Corrupt);
    }
    fresh_log::replace_with(config.directories().log_parent, |new_log| {
        promises.create_log(
            Arc::new(RealDisk),
            new_log,
            (&state.meta, state.term),
            WalConfig::default(),
        )
    })?;
    old.clear(&config.data_directory, STORE_DIRECTORY)?;
    RealDisk.rename(new_store, &config.data_directory.join(STORE_DIRECTORY))?;
    Ok(RealDisk.sync_directory(&config.data_directory)?)
}

/// Creates a durable store with the peer's state.
async fn receive(
    state: &mut PeerState,
    own: Identity,
    directory: &Path,
) -> Result<Database, RepairError> {
    let identity = quorate_store::Identity { cluster: own.cluster, member: own.member };
    let mut limits = DatabaseConfig::default();
    limits.kv.cached_bytes_max = 0;
    let (mut database, ..): (Database, _, _) =
        Database::open(Arc::new(RealDisk), directory, identity, &Recovered::default(), limits)?;
    let mut sink =
        database.snapshot_source().expect("a database has snapshots").receive(&state.meta)?;
    while let Some((number, chunk)) = state.chunk().await? {
        sink.write(number, &chunk)?;
    }
    database.install(sink.finish()?)?;
    Ok(database)
}

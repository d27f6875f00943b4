//! Takes a member from open data to running threads: opens its mark, and connects it to its peers.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::mark::{Doubting, MarkError, Opening, OwnMark};
use quorate_net::transport::{
    Inbox, Links, PeerIdentity, PeerListener, PeerTransport, Transport, TransportConfig,
    is_outgrown,
};
use quorate_raft::{Configuration, NodeId};
use quorate_replica::ReplicaConfig;
use quorate_wal::Identity;

use super::history_file::HistoryFile;
use super::opening::{OpenedLog, is_quarantined};
use super::paths::DataPaths;
use super::repair_news::RepairLog;
use super::split::SplitError;
use crate::{Handle, HostedMachine, Options, Parts, Repairs, Running, RuntimeConfig, start};

/// A member with open data, and the settings of its host.
pub struct Launch<'a, M: HostedMachine> {
    pub paths: &'a DataPaths,
    pub log: OpenedLog,
    pub machine: M,
    /// The members as of the machine's last entry.
    pub committed: Configuration,
    /// The members to connect to, until the log has a later list.
    pub members: &'a Configuration,
    /// What messages call them.
    pub names: BTreeMap<NodeId, String>,
    pub listeners: Vec<PeerListener>,
    pub links: &'a Links,
    /// See [`Opening::address`].
    pub address: &'a str,
    pub doubting: Doubting,
    /// Whether a damaged entry is mended. Otherwise it stops the member.
    pub mends_entries: bool,
    pub news: &'a RepairLog,
    pub replica: ReplicaConfig,
    pub config: RuntimeConfig,
    pub options: Options<M>,
}

/// Why a member with open data does not run. Each host has its own words for it.
pub enum LaunchError {
    /// The directory is a copy, and has met its running original.
    Duplicate,
    /// The directory is a copy from before the other members were added.
    Outgrown,
    Mark(MarkError),
    History(SplitError),
    Thread(io::Error),
}

impl<M: HostedMachine> Launch<'_, M> {
    /// `connect` may wrap the connections to peers. Can be cancelled at any wait.
    pub async fn run(
        self,
        connect: impl FnOnce(PeerTransport, &Handle<M>) -> Arc<dyn Transport>,
    ) -> Result<Running<M>, LaunchError> {
        let Self { paths, members, listeners, links, news, mut replica, .. } = self;
        let OpenedLog { log, recovered, findings } = self.log;
        let Identity { cluster, member, incarnation: owner } = log.identity();
        let repairs = news.begin(&log, recovered.last_id(), findings, self.names);
        let (address, doubting, term) = (self.address, self.doubting, recovered.hard_state.term);
        let opening = Opening { directory: &paths.log_parent, owner, address, doubting, term };
        let mark = OwnMark::open(opening).map_err(LaunchError::Mark)?;
        if mark.is_duplicate() {
            return Err(LaunchError::Duplicate);
        }
        if is_outgrown(&mark, ClusterId(cluster), recovered.configuration(), &listeners).await {
            return Err(LaunchError::Outgrown);
        }
        let history = HistoryFile::read(paths).map_err(LaunchError::History)?;
        let repairs = Repairs { mark: Some(mark), mends_entries: self.mends_entries, ..repairs };
        replica.raft.quarantined = is_quarantined(log.identity(), &recovered);
        let limits = TransportConfig {
            snapshot_bytes_per_second_max: replica.raft.catch_up_bytes_per_second_max,
            ..TransportConfig::default()
        };
        let (member, incarnation) = (NodeId(member), Incarnation(owner));
        let parts = Parts {
            replica,
            recovered,
            machine: self.machine,
            reader: log.reader(),
            writer: log,
            committed: self.committed,
            incarnation,
            config: self.config,
            metrics: news.metrics.clone(),
        };
        let running = start(parts, Options { repairs: Some(repairs), ..self.options }, |handle| {
            handle.shared.history_file.set(history).expect("the member is new");
            let inbox: Arc<dyn Inbox> = Arc::new(handle.clone());
            let own = PeerIdentity { cluster, member, incarnation };
            // Heartbeats must not wait while a long request or answer of a client is copied.
            let _entered = handle.consensus_runtime().enter();
            connect(PeerTransport::start(&limits, links, own, members, listeners, &inbox), handle)
        });
        running.map_err(LaunchError::Thread)
    }
}

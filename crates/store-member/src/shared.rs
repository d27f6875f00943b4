//! What the parts of a running member share.

use std::sync::Arc;

use quorate_api::etcd::ClusterInfo;
use quorate_net::threads::Spawner;
use quorate_raft_runtime::upkeep::RepairLog;
use quorate_store_service::metrics::Metrics;

use crate::config::ServerConfig;
use crate::console::DamageHistory;
use crate::space::Reserves;

/// What the parts of a member share from one start to the next stop.
pub(crate) struct Run<'a> {
    pub(crate) config: &'a ServerConfig,
    pub(crate) info: Arc<ClusterInfo>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) news: RepairLog,
    pub(crate) damage: DamageHistory,
    pub(crate) reserves: &'a Reserves,
    pub(crate) spawner: &'a Spawner,
}

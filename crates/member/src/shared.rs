//! What the parts of a running member share.

use std::sync::Arc;

use quorate_api::etcd::ClusterInfo;
use quorate_api::metrics::Metrics;
use quorate_net::threads::Spawner;

use crate::config::MemberConfig;
use crate::repair_news::RepairLog;

/// What the parts of a member share from one start to the next stop.
pub(crate) struct Run<'a> {
    pub(crate) config: &'a MemberConfig,
    pub(crate) info: Arc<ClusterInfo>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) news: RepairLog,
    pub(crate) spawner: &'a Spawner,
}

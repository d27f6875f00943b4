//! Serves clients until the member stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use quorate_api::etcd::{
    ClusterInfo, Health, check_for_corruption, compact_by_itself, routes_with,
};
use quorate_raft_runtime::{Handle, Running, StopReason};
use quorate_store_service::auth::Authentication;
use quorate_store_service::lease::{LeaseConfig, Lessor};
use quorate_store_service::machine::{KvMachine, LeaseClock};
use quorate_store_service::metrics::Metrics;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::clients::{ClientListener, ClientServices, serve_clients};
use super::connections::ConnectionLimit;
use super::consul::ConsulApi;
use super::readiness::announce;
use super::traces::Traces;
use super::{Run, describe_stop, memory, space, superseded};
use crate::config::ServerConfig;

/// How long a stopping leader waits until another member has taken over.
const HAND_OVER_MS_MAX: u64 = 800;
/// Scripts in images for etcd wait for its message, which is the second half.
const STOPPED_AS_REMOVED: &str =
    "member stopped: the member has been permanently removed from the cluster";
/// How long a stopping member waits for its current requests.
pub(super) const DRAIN_MS_MAX: u64 = 500;
const DRAIN_MAX: Duration = Duration::from_millis(DRAIN_MS_MAX);

/// Why a member that could still serve stops.
#[derive(PartialEq, Eq)]
pub(super) enum Stop {
    Asked,
    /// Its data differs or is unreadable, and it cannot repair that while it runs.
    Unusable,
}

/// The services for clients, and their connections.
pub(super) struct Apis {
    metrics: Arc<Metrics>,
    info: Arc<ClusterInfo>,
    services: ClientServices,
    health: Health,
    limit: ConnectionLimit,
    traces: Traces,
    reserves: space::Reserves,
    /// One task for each port. It ends with its last connection.
    servers: JoinSet<()>,
    consul_tasks: JoinSet<()>,
}

impl Apis {
    /// Starts the services, without any port.
    pub(super) async fn start(
        run: &Run<'_>,
        handle: &Handle<KvMachine>,
        leases: Arc<LeaseClock>,
        authentication: Authentication,
        consul: ConsulApi,
        traces: Traces,
    ) -> Self {
        let (config, info, metrics) = (run.config, Arc::clone(&run.info), Arc::clone(&run.metrics));
        let health = Health::not_serving().await;
        let leases_config = LeaseConfig {
            slow: config.slow,
            ..LeaseConfig::new(config.election_timeout_ms, info.limits.request_timeout_ms)
        };
        let lessor = Lessor::start(leases_config, handle.clone(), leases);
        let (routes, direct) =
            routes_with(handle.clone(), lessor, Arc::clone(&info), &health, authentication);
        let backend = direct.backend();
        let mut services = ClientServices::new(run, handle, routes, direct, traces.tracer());
        let (mut servers, mut consul_tasks) = (JoinSet::new(), JoinSet::new());
        let mut limit = ConnectionLimit::of_system();
        services.consul =
            consul.start(run, backend, &services.site, &mut limit, &mut consul_tasks, &mut servers);
        // Last, so that the share of Consul's checks does not depend on the cores.
        limit.set_aside_for_threads(run.spawner.thread_count());
        let reserves = run.reserves.clone();
        Self { metrics, info, services, health, limit, traces, reserves, servers, consul_tasks }
    }

    /// Serves clients until the member is asked to stop or fails, then finishes the current requests.
    pub(super) async fn serve(
        mut self,
        config: &ServerConfig,
        running: &Running<KvMachine>,
        clients: Vec<ClientListener>,
        stop: impl Future<Output = Stop>,
    ) {
        let (handle, (stopping, _)) = (running.handle(), watch::channel(false));
        let chores = self.open(config, handle, clients, &stopping);
        let why = tokio::select! {
            why = stop => Some(why),
            // The current requests then fail with an unknown outcome.
            reason = handle.stopped() => {
                log_stop(config, &reason);
                None
            }
        };
        self.health.set(false).await;
        // A member that hands over refuses proposals, so its clients move first.
        if why == Some(Stop::Unusable) {
            self.finish(&stopping).await;
        }
        if why.is_some() && !handle.connected_peers().is_empty() {
            running.hand_over(HAND_OVER_MS_MAX).await;
        }
        drop(chores);
        self.health.set(false).await;
        self.finish(&stopping).await;
        // The connections end with the client threads.
        self.traces.stop().await;
    }

    /// Serves the ports, and returns the member's background tasks.
    fn open(
        &mut self,
        config: &ServerConfig,
        handle: &Handle<KvMachine>,
        clients: Vec<ClientListener>,
        stopping: &watch::Sender<bool>,
    ) -> JoinSet<()> {
        for listener in clients {
            self.servers.spawn(
                serve_clients(
                    listener,
                    self.limit.clone(),
                    config.connections,
                    self.services.clone(),
                    handle.readiness_changes(),
                    stopping.subscribe(),
                )
                .boxed(),
            );
        }
        let (mut chores, info) = (JoinSet::new(), || Arc::clone(&self.info));
        chores.spawn(compact_by_itself(handle.clone(), info(), config.auto_compaction).boxed());
        let reserves = self.reserves.clone();
        chores.spawn(space::enforce(config.clone(), reserves, handle.clone(), info()).boxed());
        chores
            .spawn(check_for_corruption(handle.clone(), info(), config.corruption_checks).boxed());
        let (limit, used) = (self.limit.clone(), self.metrics.memory.clone());
        chores
            .spawn(memory::keep_budget(handle.clone(), config.memory_budget, limit, used).boxed());
        chores.spawn(announce(config.clone(), handle.clone(), info(), self.health.clone()).boxed());
        chores
    }

    /// Closes the ports for clients, and waits for the current requests. Open connections take no
    /// new ones, so clients send those to other members.
    async fn finish(&mut self, stopping: &watch::Sender<bool>) {
        self.consul_tasks.abort_all();
        self.services.consul.as_ref().inspect(|consul| consul.stop());
        if stopping.send_replace(true) {
            return;
        }
        // A start after a repair binds the ports for gRPC again, so they must be closed by then.
        self.consul_tasks.shutdown().await;
        let drained = async { while self.servers.join_next().await.is_some() {} };
        // Streams such as watches do not end by themselves.
        let _ = tokio::time::timeout(DRAIN_MAX, drained).await;
    }
}

fn log_stop(config: &ServerConfig, stop: &StopReason) {
    let reason = describe_stop(stop);
    match stop {
        StopReason::Asked => tracing::info!(%reason, "member stopped"),
        StopReason::Removed => tracing::info!(%reason, "{STOPPED_AS_REMOVED}"),
        StopReason::Disowned => tracing::error!(%reason, "{STOPPED_AS_REMOVED}"),
        StopReason::Forgotten if superseded(config.directories()).is_ok() => {
            tracing::error!("member stopped, because its cluster gives way to an earlier one");
        }
        _ => tracing::error!(%reason, "member stopped"),
    }
}

//! Calls one upstream: turns its chain into clusters and routes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_consul_catalog::definitions::proxy::DestinationType;
use quorate_consul_catalog::formats::{hex, sha256};
use quorate_consul_mesh::chain::{Chain, Step};
use quorate_consul_mesh::router::{Destination, HttpMatch};
use serde_json::json;

use super::{Resources, clusters, listeners, routes, tls};
use crate::messages::cluster::Cluster;
use crate::messages::json::pack;
use crate::messages::listener::Filter;
use crate::messages::route::{
    ClusterWeight, RetryHostPredicate, RetryPolicy, Route, RouteAction, WeightedCluster,
};
use crate::settings::CallSettings;
use crate::state::{ProxyState, Reach};

/// Instances that a call tries. A dead one stays listed until its check fails.
const ATTEMPTS_MAX: u32 = 3;
/// No application has seen a request that fails in these ways, so any request can be repeated.
const SAFE_RETRIES: &str = "connect-failure,refused-stream,reset-before-request";
/// Picks of an instance, until one has not been tried yet.
const PICKS_MAX: u64 = 5;

pub(super) struct Callee<'a> {
    reach: &'a Reach,
    /// For each target of the chain.
    names: Vec<TargetNames>,
}

struct TargetNames {
    /// Also of its endpoints and its secret.
    cluster: String,
    /// For TLS.
    server: String,
}

impl<'a> Callee<'a> {
    /// `services` names all upstreams of the proxy.
    pub(super) fn new(
        state: &ProxyState<'_>,
        kind: DestinationType,
        reach: &'a Reach,
        services: &BTreeSet<&str>,
    ) -> Self {
        let Chain { service, targets, .. } = &*reach.chain;
        let names = targets.iter().map(|target| {
            let label = target.label();
            let server = match kind {
                DestinationType::Service => state.server_name(&label),
                DestinationType::PreparedQuery => state.query_name(&label),
            };
            // Two upstreams can lead to one target with different settings. And `a.b` can be both a
            // service, and a subset of the service `b`.
            let is_unique =
                target.service == *service && (label == *service || !services.contains(&*label));
            let digest = || hex(&sha256(service.as_bytes())[..8]);
            let cluster = if is_unique { server.clone() } else { format!("{}~{server}", digest()) };
            TargetNames { cluster, server }
        });
        Self { reach, names: names.collect() }
    }

    pub(super) fn chain(&self) -> &Chain {
        &self.reach.chain
    }

    /// Adds the instances, and the certificates that they must have.
    pub(super) fn add_pools(&self, resources: &mut Resources, state: &ProxyState<'_>) {
        for (TargetNames { cluster, .. }, pool) in self.names.iter().zip(&self.reach.pools) {
            let Some(pool) = pool else { continue };
            resources.add_secret(&tls::callee(state, cluster, &pool.service));
            resources.add_endpoints(&clusters::endpoints(cluster, pool));
        }
    }

    pub(super) fn clusters(&self, settings: &CallSettings) -> Vec<Cluster> {
        let (mut all, chain) = (Vec::new(), self.chain());
        for (place, (target, names)) in chain.targets.iter().zip(&self.names).enumerate() {
            let own = Cluster {
                transport_socket: Some(tls::outbound(&names.cluster, &names.server)),
                ..clusters::discovered(
                    &names.cluster,
                    chain.protocol,
                    settings,
                    target.connect_timeout.0,
                )
            };
            if let Some(other) = self.failover_of(place) {
                all.push(clusters::with_failover(
                    self.cluster_of(place),
                    &own,
                    &self.names[other].cluster,
                ));
            }
            all.push(own);
        }
        all
    }

    fn failover_of(&self, target: usize) -> Option<usize> {
        self.chain().targets[target].failover.filter(|&other| other != target)
    }

    /// Where the calls for a target go.
    fn cluster_of(&self, target: usize) -> String {
        let own = &self.names[target].cluster;
        if self.failover_of(target).is_some() { format!("failover~{own}") } else { own.clone() }
    }

    /// The targets of a step that get any calls, with their weights.
    fn weights(&self, step: Step) -> BTreeMap<usize, u32> {
        let shares = match step {
            Step::Target(target) => return BTreeMap::from([(target, 1)]),
            Step::Split(split) => &self.chain().splits[split].shares,
        };
        let mut weights = BTreeMap::new();
        for share in shares.iter().filter(|share| share.weight.0 > 0) {
            *weights.entry(share.target).or_default() += share.weight.0;
        }
        weights
    }

    /// A chain for TCP has no splitter, so its first target takes all calls.
    pub(super) fn tcp_proxy(&self, stat_prefix: &str) -> Filter {
        listeners::tcp_proxy(stat_prefix, &self.cluster_of(0), Some(ATTEMPTS_MAX))
    }

    pub(super) fn routes(&self) -> Vec<Route> {
        let (chain, any, usual) = (self.chain(), HttpMatch::default(), Destination::default());
        let own = chain.routes.iter().flatten().map(|branch| Route {
            r#match: Some(routes::matching(branch.route.conditions().unwrap_or(&any))),
            route: Some(
                self.action(branch.next, branch.route.destination.as_ref().unwrap_or(&usual)),
            ),
            ..Route::default()
        });
        own.chain([routes::for_any_path(self.action(chain.otherwise, &usual))]).collect()
    }

    fn action(&self, step: Step, destination: &Destination) -> RouteAction {
        let weights = self.weights(step);
        let timeout = match destination.request_timeout.0 {
            Duration::ZERO => self.longest_timeout(&weights),
            given => given,
        };
        let mut action = RouteAction {
            prefix_rewrite: destination.prefix_rewrite.clone(),
            retry_policy: Some(retry_policy(destination)),
            ..routes::limited(timeout, destination.idle_timeout.0)
        };
        let mut clusters = Vec::from_iter(weights.into_iter().map(|(target, weight)| {
            ClusterWeight { name: self.cluster_of(target), weight: Some(weight) }
        }));
        match &mut clusters[..] {
            [only] => action.cluster = std::mem::take(&mut only.name),
            _ => action.weighted_clusters = Some(WeightedCluster { clusters }),
        }
        action
    }

    /// A route has one timeout for all its targets. Zero, for none, is the longest.
    fn longest_timeout(&self, weights: &BTreeMap<usize, u32>) -> Duration {
        let all = weights.keys().map(|&target| self.chain().targets[target].request_timeout.0);
        all.max_by_key(|timeout| (timeout.is_zero(), *timeout)).unwrap_or_default()
    }
}

fn retry_policy(destination: &Destination) -> RetryPolicy {
    let codes = &destination.retry_on_status_codes;
    let num_retries = match destination.num_retries {
        0 if codes.is_empty() => ATTEMPTS_MAX - 1,
        given => given.max(1),
    };
    let untried = pack("extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate", json!({}));
    RetryPolicy {
        retry_on: format!(
            "{SAFE_RETRIES}{}",
            if codes.is_empty() { "" } else { ",retriable-status-codes" }
        ),
        num_retries: Some(num_retries),
        retry_host_predicate: vec![RetryHostPredicate {
            name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
            typed_config: Some(untried),
        }],
        host_selection_retry_max_attempts: PICKS_MAX,
        retriable_status_codes: codes.clone(),
    }
}

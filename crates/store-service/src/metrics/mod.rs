//! Prometheus metrics, under the names that etcd's dashboards and alerts use. Frequent events are
//! counted as they happen, at the cost of an atomic or a short lock. Everything else is read at
//! each scrape.
//!
//! # Caveats
//!
//! - Counters whose names in etcd do not end in `_total` are exported as gauges, because the text
//!   format appends that suffix to counters.
//! - The round-trip time to a peer is measured only when a connection is established.

mod activity;
mod backups;
mod grpc;
mod health;
mod host;
mod memory;
mod mesh;
mod registering;
mod sampled;

use std::sync::Arc;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use quorate_net::metrics::PeerMetrics;
use quorate_process::metrics::ProcessMetrics;
use quorate_raft::{NodeId, Status};
use quorate_raft_runtime::RuntimeMetrics;

use activity::ActivityMetrics;
pub use backups::BackupMetrics;
pub use grpc::{Call, GrpcMetrics};
pub use health::{HealthCheck, HealthChecked, HealthMetrics};
use host::HostMetrics;
pub use host::{DiskSpace, FlagPath, Host};
pub use memory::MemoryMetrics;
use registering::register;
pub use sampled::Sample;
use sampled::Sampled;

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    sampled: Sampled,
    process: ProcessMetrics,
    host: Option<HostMetrics>,
    pub(crate) damaged: Gauge,
    pub(crate) lost_writes: Gauge,
    pub(crate) following: Gauge,
    pub(crate) activity: ActivityMetrics,
    quota: Gauge,
    pub backups: BackupMetrics,
    pub health: HealthMetrics,
    /// The service mesh.
    pub mesh: mesh::MeshMetrics,
    /// The log, the store and proposals.
    pub runtime: RuntimeMetrics,
    /// Connections to and from other members.
    pub peers: PeerMetrics,
    pub grpc: GrpcMetrics,
    pub memory: MemoryMetrics,
}

/// Metrics that do not change while a member runs.
#[derive(Clone, Debug)]
pub struct Facts {
    pub member: NodeId,
    /// The reported version of etcd.
    pub version: String,
    pub quota_bytes: i64,
    /// Export the duration of calls too: `--metrics=extensive`.
    pub extensive: bool,
}

impl Metrics {
    pub fn new(facts: &Facts) -> Self {
        let mut registry = Registry::default();
        register_facts(&mut registry, facts);
        let help =
            "Storage quota in bytes; without --quota-backend-bytes, what the disk has room for";
        let quota = register::<Gauge>(&mut registry, "etcd_server_quota_backend_bytes", help);
        quota.set(facts.quota_bytes);
        Self {
            sampled: Sampled::register(&mut registry),
            process: ProcessMetrics::register(&mut registry),
            damaged: register(&mut registry, "quorate_damaged", "Whether a repair is in progress"),
            lost_writes: register(
                &mut registry,
                "quorate_lost_writes",
                "Whether this member has set aside acknowledged writes that the cluster has lost",
            ),
            following: register(
                &mut registry,
                "quorate_following",
                "Whether the cluster follows etcd, and serves no clients yet",
            ),
            activity: ActivityMetrics::register(&mut registry),
            backups: BackupMetrics::register(&mut registry),
            mesh: mesh::MeshMetrics::register(&mut registry),
            quota,
            health: HealthMetrics::register(&mut registry),
            runtime: RuntimeMetrics::register(&mut registry),
            peers: PeerMetrics::register(&mut registry, facts.member),
            grpc: GrpcMetrics::register(&mut registry, facts.extensive),
            memory: MemoryMetrics::register(&mut registry),
            host: None,
            registry,
        }
    }

    /// Registers all metrics, and those of the program that runs the member.
    pub fn with_host(host: Arc<dyn Host>, facts: &Facts) -> Self {
        let mut metrics = Self::new(facts);
        metrics.host = Some(HostMetrics::register(&mut metrics.registry, host));
        metrics
    }

    /// Returns the current values in the text format of OpenMetrics.
    pub fn scrape(&self, status: &Status, sample: &Sample) -> String {
        self.sampled.set(status, sample);
        if let Some(host) = &self.host {
            host.look_up(sample, &self.quota);
        }
        self.backups.look_up();
        // Without `/proc` these metrics stay 0.
        let _ = self.process.look_up();
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("writing to a string does not fail");
        text
    }
}

fn register_facts(registry: &mut Registry, facts: &Facts) {
    let minor = facts.version.rsplit_once('.').map_or(&*facts.version, |(minor, _patch)| minor);
    let labelled = [
        ("etcd_server_id", "server_id", format!("{:x}", facts.member.0), "ID of this member"),
        ("etcd_server_version", "server_version", facts.version.clone(), "Reported etcd version"),
        (
            "etcd_cluster_version",
            "cluster_version",
            minor.to_owned(),
            "etcd version of the cluster",
        ),
        ("etcd_server_go_version", "server_go_version", "none".to_owned(), "Not a Go program"),
    ];
    for (name, label, value, help) in labelled {
        let one = Gauge::<i64>::default();
        one.set(1);
        registry
            .sub_registry_with_labels([(label.into(), value.into())].into_iter())
            .register(name, help, one);
    }
}

/// Converts the metrics to the older text format. There the `HELP` and `TYPE` lines of a counter
/// have the suffix `_total` too.
pub fn to_plain_text(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut lines = open_metrics.lines().filter(|line| *line != "# EOF").peekable();
    while let Some(line) = lines.next() {
        // The `HELP` line precedes the `TYPE` line.
        let counter = counter_of(line).or_else(|| counter_of(lines.peek()?));
        let renamed = counter.and_then(|name| {
            let (kind, rest) = line.split_once(&format!(" {name} "))?;
            ["# HELP", "# TYPE"].contains(&kind).then(|| format!("{kind} {name}_total {rest}"))
        });
        text.push_str(renamed.as_deref().unwrap_or(line));
        text.push('\n');
    }
    text
}

fn counter_of(line: &str) -> Option<&str> {
    line.strip_prefix("# TYPE ")?.strip_suffix(" counter")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_tells_the_types_of_the_samples_names() {
        let text = "# HELP a A.\n# TYPE a counter\na_total 1\n# TYPE b gauge\nb 2\n# EOF\n";
        let plain = "# HELP a_total A.\n# TYPE a_total counter\na_total 1\n# TYPE b gauge\nb 2\n";
        assert_eq!(to_plain_text(text), plain);
    }
}

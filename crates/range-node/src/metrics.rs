//! Renders the node's figures for Prometheus. The layers below count in plain numbers, so each
//! scrape builds its own registry.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use prometheus_client::encoding::text::{encode, encode_registry};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use quorate_net::tls::certificate_expires;
use quorate_process::metrics::ProcessMetrics;
use quorate_range_cluster::{Agreement, Node, Status};
use quorate_range_placement::planner::{self, Health};
use quorate_range_placement::{Action, FormatLevel, NodeNumber, NodeState};

use crate::shared::{Shared, State};
use crate::tasks::unix_ms;
use crate::{health, log, space};

/// The figures of one scrape. Their names get the prefix `quorate_sql_`.
pub struct MetricsPage(Registry);

/// A histogram that the serving layer has counted.
#[derive(Debug)]
struct ConstHistogram {
    total: Duration,
    buckets: Vec<(f64, u64)>,
}

impl EncodeMetric for ConstHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let count = self.buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.total.as_secs_f64(), count, &self.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

/// The metrics that last as long as the process.
pub(crate) struct Metrics {
    registry: Registry,
    process: ProcessMetrics,
    core_seconds: Counter<f64, AtomicU64>,
    pub(crate) written_bytes: Arc<AtomicU64>,
    pub(crate) sync_seconds: Histogram,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let mut registry = Registry::default();
        let core_seconds = Counter::<f64, AtomicU64>::default();
        let help = "Time in the steps of Raft and calls, which run one at a time";
        registry.register("quorate_sql_core_busy_seconds", help, core_seconds.clone());
        let sync_seconds = Histogram::new(exponential_buckets(0.000_125, 2.0, 17));
        let help = "Times in which the disk made a write to the log or another file durable";
        registry.register("quorate_sql_sync_duration_seconds", help, sync_seconds.clone());
        let build = Family::<[(&str, &str); 2], Gauge>::default();
        let labels = [("version", quorate_version::VERSION), ("commit", quorate_version::commit())];
        build.get_or_create(&labels).set(1);
        registry.register("quorate_sql_build_info", "Version of the program", build);
        Self {
            process: ProcessMetrics::register(&mut registry),
            registry,
            core_seconds,
            sync_seconds,
            written_bytes: Arc::default(),
        }
    }

    pub(crate) fn count_core_time(&self, busy: Duration) {
        self.core_seconds.inc_by(busy.as_secs_f64());
    }

    pub(crate) fn render(&self, shared: &Shared, state: &State) -> String {
        let mut page = MetricsPage(Registry::default());
        page.process(shared, state);
        let help = "Bytes written to the log, the engine's files and snapshots";
        page.counter("written_bytes", help, self.written_bytes.load(Relaxed));
        page.counter(
            "log_lines_lost",
            "Log lines that standard error did not take",
            log::lost_lines(),
        );
        shared.serving_layer.metrics(&mut page);
        if let Some(node) = state.serving_node() {
            let status = node.status();
            page.cluster(node.process().node, &status);
            page.placement(node, &status);
            page.plan(node);
            page.levels(node);
            page.clocks(node);
            page.storage(node, &status);
            page.transactions(node);
        }
        let mut text = String::new();
        let _ = self.process.look_up();
        encode_registry(&mut text, &self.registry)
            .and_then(|()| encode(&mut text, &page.0))
            .expect("a string takes any text");
        text
    }
}

impl MetricsPage {
    /// Adds a figure that rises and falls.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<i64>) {
        let value = value.try_into().unwrap_or(i64::MAX);
        self.0.register(format!("quorate_sql_{name}"), help, ConstGauge::new(value));
    }

    /// Adds a count since the start.
    pub fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(format!("quorate_sql_{name}"), help, ConstCounter::new(value));
    }

    /// Adds times. Each bucket has its upper bound in seconds, and the count since the previous bound.
    pub fn histogram(&mut self, name: &str, help: &str, total: Duration, buckets: Vec<(f64, u64)>) {
        self.0.register(format!("quorate_sql_{name}"), help, ConstHistogram { total, buckets });
    }

    fn process(&mut self, shared: &Shared, state: &State) {
        let flags = &shared.flags;
        let reasons = health::reasons(state, &*shared.serving_layer, health::Question::Readiness);
        self.gauge("ready", "1 if /readyz succeeds, else 0", reasons.is_empty());
        let (is_doubtful, is_unconfirmed) =
            state.copies.mark.read(|mark| (mark.is_doubtful, mark.is_unconfirmed));
        self.gauge(
            "doubtful",
            "1 while the directory may be an outdated copy, else 0",
            is_doubtful,
        );
        let help = "1 while the cluster may be a clone, and no backup expires, else 0";
        self.gauge("unconfirmed", help, is_unconfirmed);
        let forks = state.node().map_or(0, |node| state.copies.forks(node).len());
        self.gauge("forked_nodes", "Nodes that have another history than this one", forks);
        let help = "1 while the disk or threads of this node stall, or have just done so, else 0";
        self.gauge("sick", help, state.node().is_some_and(|node| node.sickness().is_some()));
        self.gauge("memory_budget_bytes", "The value of --memory", flags.memory());
        let help = "Attempts to open the data again after a full disk, damage or a recovery";
        self.counter("reopenings", help, state.reopenings);
        let help = "1 while this node waits to replace all its data after damage, else 0";
        self.gauge("damaged", help, state.file.successor.is_some());
        let help = "Replacements of this directory's damaged data in the last 7 days";
        self.gauge("recent_healings", help, state.file.recent_healings(unix_ms()));
        let help = "Damaged table files that this process has repaired in the last 7 days";
        self.gauge("recent_salvages", help, state.salvages.recent());
        let help = "Other clusters that shared an address with this one in the last 15 minutes";
        self.gauge("other_clusters", help, state.other_clusters.recent(Instant::now()).len());
        let help = "When --cert-file expires, in seconds since 1970; 0 without a certificate";
        let expires = flags.cert_file.as_deref().and_then(certificate_expires);
        self.gauge("certificate_expiry_timestamp_seconds", help, expires.unwrap_or(0));
        let help = "When --peer-cert-file expires, in seconds since 1970; 0 without a certificate";
        let expires = flags.security.peer_cert_file.as_deref().and_then(certificate_expires);
        self.gauge("peer_certificate_expiry_timestamp_seconds", help, expires.unwrap_or(0));
        if let Ok(disk) = shared.reserve.space() {
            self.gauge("disk_free_bytes", "Free space on the disk of --data-dir", disk.free);
            let reserve = space::reserve(flags.disk_reserve, disk);
            self.gauge(
                "disk_reserve_bytes",
                "Free space below which the disk counts as full",
                reserve,
            );
        }
    }

    fn levels(&mut self, node: &Node) {
        let level = node.format_level();
        self.gauge("format_level", "Format level of the cluster", level.number());
        let help = "Highest format level that this program knows";
        self.gauge("format_level_known", help, FormatLevel::LATEST.number());
        let help = "Replicas that have not switched to the cluster's format level";
        self.gauge("format_level_pending_replicas", help, node.states().below(level).len());
    }

    fn clocks(&mut self, node: &Node) {
        let agreement = node.clock_agreement();
        let help = "1 if this node's clock differs from those of most nodes, else 0";
        self.gauge("clock_differs", help, matches!(agreement, Agreement::Without(_)));
        let help = "1 unless a majority of the clocks answers and agrees; deletions then wait";
        self.gauge("clocks_disputed", help, !agreement.permits_deletion());
        let help = "How far timestamps are ahead of the clocks; 0 while they follow them";
        self.gauge("timestamps_ahead_seconds", help, node.timestamps_ahead_ms() / 1000);
    }

    fn cluster(&mut self, own: NodeNumber, status: &Status) {
        let Status { nodes, replicas, without_quorum, traffic, .. } = status;
        self.gauge("nodes", "Nodes in the cluster", nodes.len());
        let silent = nodes.values().filter(|node| node.boot.is_none()).count();
        self.gauge("nodes_unreachable", "Nodes that do not answer this node", silent);
        let relayed = nodes.values().filter(|node| node.is_relayed).count();
        self.gauge("nodes_relayed", "Nodes that answer only through a third node", relayed);
        let full = nodes.values().filter(|node| node.is_disk_full).count();
        self.gauge("nodes_disk_full", "Reachable nodes whose disk is nearly full", full);
        self.gauge("replicas", "Ranges with a replica on this node", replicas.len());
        let fenced = replicas.iter().filter(|replica| replica.is_fenced).count();
        self.gauge("replicas_fenced", "Damaged replicas that wait for a copy", fenced);
        let led = replicas.iter().filter(|replica| replica.serves).count();
        self.gauge("leaders", "Ranges that this node leads", led);
        let leaderless = replicas.iter().filter(|it| it.lacks_leader(own)).count();
        let help = "Replicas that know no leader, or that are damaged and find no other leader";
        self.gauge("ranges_without_leader", help, leaderless);
        let help = "Ranges of this node whose quorum it cannot reach";
        self.gauge("ranges_without_quorum", help, without_quorum.len());
        self.counter("peer_calls", "Requests to other nodes", traffic.calls);
        self.counter("peer_sent_frames", "Frames for other nodes", traffic.frames);
        self.counter("peer_sent_bytes", "Bytes of frames for other nodes", traffic.bytes);
        self.counter("peer_sent_messages", "Messages within those frames", traffic.messages);
        self.counter("peer_sent_heartbeats", "Frames without a message", traffic.heartbeats);
        self.counter(
            "timestamp_calls",
            "Requests for timestamps to other nodes",
            traffic.timestamp_calls,
        );
    }

    fn placement(&mut self, node: &Node, status: &Status) {
        let Status { host, placement, .. } = status;
        let roster = node.roster();
        let leaving = roster.nodes.iter().filter(|it| it.state != NodeState::Active).count();
        self.gauge(
            "nodes_leaving",
            "Decommissioning or lost nodes that ranges still name",
            leaving,
        );
        self.gauge("replicas_resting", "Idle replicas whose clocks are stopped", host.resting);
        self.counter("replicas_removed", "Replicas that this node deleted", host.removals);
        self.counter(
            "snapshot_bytes",
            "Bytes of snapshots that this node received",
            host.snapshot_bytes,
        );
        self.counter("moves", "Changes of a range's replicas that this node led", placement.moves);
        self.counter("leader_transfers", "Planned transfers of leadership", placement.transfers);
        self.counter("merges", "Merges that this node led", placement.merges);
        self.counter("placement_failures", "Steps of the planner that failed", placement.failures);
        self.counter("replica_checks", "Comparisons of a range's replicas", placement.checks);
        self.counter(
            "replica_mismatches",
            "Comparisons that found a difference",
            placement.mismatches,
        );
    }

    /// Only the planner's node knows these figures. The others report 0, so `max` gives the cluster's.
    fn plan(&mut self, node: &Node) {
        let planned = node.last_plan();
        let help =
            "1 if this node plans the placement, and so reports the cluster's figures, else 0";
        self.gauge("planner", help, planned.is_some());
        let ranges = planned.iter().flat_map(|it| &it.survey.ranges);
        let health = Vec::from_iter(planned.iter().flat_map(|it| {
            it.survey.ranges.iter().map(|range| planner::health(&it.survey, range))
        }));
        let count = |wanted| health.iter().filter(|it| **it == wanted).count();
        let gaps = planned.as_ref().map_or(0, |it| it.survey.gaps.len());
        let blocked = planned.iter().flat_map(|it| &it.plan.obstacles).map(|it| it.range);
        let steps = planned.iter().flat_map(|it| it.survey.steps.iter().chain(&it.plan.steps));
        let moves = steps.filter(|step| matches!(step.action, Action::Move { .. })).count();
        for (name, help, value) in [
            ("ranges", "All ranges", health.len()),
            ("ranges_unavailable", "Ranges that cannot serve", count(Health::Unavailable) + gaps),
            (
                "ranges_underreplicated",
                "Ranges with too few copies",
                count(Health::Underreplicated),
            ),
            (
                "ranges_misplaced",
                "Ranges on other nodes than their rule wants",
                count(Health::Misplaced),
            ),
            (
                "ranges_blocked",
                "Ranges that cannot move as they should",
                BTreeSet::from_iter(blocked).len(),
            ),
            (
                "ranges_divergent",
                "Ranges whose replicas differ",
                ranges.filter(|it| it.is_divergent).count(),
            ),
            ("moves_pending", "Moves that are planned or under way", moves),
        ] {
            self.gauge(
                &format!("cluster_{name}"),
                &format!("{help}; 0 except on the planner"),
                value,
            );
        }
    }

    fn storage(&mut self, node: &Node, status: &Status) {
        let host = &status.host;
        self.gauge("data_bytes", "Size of the engine's files", node.states().disk_bytes());
        self.gauge("log_bytes", "Size of the log", host.log_bytes);
        let help = "Bytes of entries that wait to be written or applied";
        self.gauge("backlog_bytes", help, host.backlog_bytes);
        self.counter("proposals", "Commands that this node proposed", host.proposals);
        self.counter("log_batches", "Writes to the log, usually with one sync", host.log_batches);
        self.counter("flushes", "Flushes of the write buffer", host.flushes);
        let written = node.states().written();
        self.counter("written_flush_bytes", "Bytes that flushes wrote", written.flushed_bytes);
        let help = "Bytes that compactions wrote";
        self.counter("written_compaction_bytes", help, written.compacted_bytes);
        self.counter("splits", "Splits that this node applied", host.splits);
        self.counter("snapshots_installed", "Snapshots that this node installed", host.snapshots);
    }

    fn transactions(&mut self, node: &Node) {
        let stats = node.transactions().stats();
        self.gauge("transactions", "Transactions that this node coordinates", stats.running);
        self.gauge("locked_keys", "Keys in this node's lock table", stats.locked_keys);
        self.counter("commits_one_round", "Commits within one range", stats.commits_one_round);
        self.counter("commits_two_rounds", "Commits with intents", stats.commits_two_rounds);
        self.counter("commits_failed", "Commits that failed without effect", stats.commits_failed);
        self.counter("commits_unknown", "Commits with an unknown outcome", stats.commits_unknown);
        self.counter("spills", "Full transaction buffers that became intents", stats.spills);
        self.counter("lock_waits", "Locks granted after a wait", stats.lock_waits);
        self.counter("deadlocks", "Waits ended to break a deadlock", stats.deadlocks);
        self.counter("pushes", "Requests of readers to postpone a commit", stats.pushes);
        self.counter(
            "stale_reads",
            "Pages that replicas read for stale reads",
            stats.replica_reads,
        );
        self.counter("recoveries", "Abandoned transactions that were settled", stats.recoveries);
        self.counter("collected_rows", "Old rows proposed for collection", stats.collected_rows);
    }
}

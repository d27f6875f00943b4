//! Runs etcd's `benchmark` tool, and reads its report.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use testkit::etcd_programs;
use tokio::process::Command;
use tokio::time::timeout;

use super::figures::{Figure, Figures};
use super::members::Members;
use super::rows::{CLIENTS, CONNECTIONS, KEY_SPACE, READ_PREFIX, VALUE_BYTES};

static PROGRAM: LazyLock<PathBuf> =
    LazyLock::new(|| etcd_programs::build("benchmark", "go.etcd.io/etcd/v3/tools/benchmark"));

/// The tool itself would wait for ever for a member that has ended.
const PATIENCE: Duration = Duration::from_secs(300);
/// With fewer requests, the report has no 99th percentile.
const REQUESTS_MIN: usize = 100;
/// Watchers of the one key, on a stream for each client.
const WATCHERS: usize = 1000;
const WATCHED_PUTS_MIN: usize = 10;

/// A load that the tool generates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    PutAlone,
    Put,
    Get,
    SerializableGet,
    Range,
    Transaction,
    Watch,
    Renewal,
}

impl Tool {
    /// The tool opens each of these connections to every member.
    fn connections_and_clients(self) -> (usize, usize) {
        match self {
            Self::PutAlone => (1, 1),
            Self::Put | Self::Get | Self::SerializableGet | Self::Transaction => {
                (CONNECTIONS, CLIENTS)
            }
            Self::Range => (8, 64),
            Self::Watch => (10, 10),
            Self::Renewal => (10, 100),
        }
    }

    /// The next number of operations that the tool can make and report. For watchers, an operation
    /// is a delivered event.
    pub(super) fn possible(self, operations: usize) -> usize {
        match self {
            Self::Watch => operations.div_ceil(WATCHERS).max(WATCHED_PUTS_MIN) * WATCHERS,
            _ => operations.max(REQUESTS_MIN).max(self.connections_and_clients().1),
        }
    }

    /// The command line, without the endpoints.
    pub(super) fn arguments(self, operations: usize) -> String {
        let (connections, clients) = self.connections_and_clients();
        let total = format!("--total={operations}");
        let puts = format!("--key-space-size={KEY_SPACE} --val-size={VALUE_BYTES} {total}");
        let command = match self {
            Self::PutAlone | Self::Put => format!("put {puts}"),
            Self::Get => format!("range {READ_PREFIX}0 --consistency=l {total}"),
            Self::SerializableGet => format!("range {READ_PREFIX}0 --consistency=s {total}"),
            Self::Range => format!("range {READ_PREFIX} --prefix {total}"),
            Self::Transaction => format!("txn-put --txn-ops=8 {puts}"),
            Self::Renewal => format!("lease-keepalive {total}"),
            // A second's worth of puts is not paced, so each follows the answer to the last.
            Self::Watch => format!(
                "watch-latency --streams={clients} --watchers-per-stream={} \
                 --val-size={VALUE_BYTES} --put-total={puts} --put-rate={puts}",
                WATCHERS / clients,
                puts = operations / WATCHERS
            ),
        };
        format!("--precise --conns={connections} --clients={clients} {command}")
    }

    /// Fails if any request fails, because refusals are quick.
    pub(super) async fn run(
        self,
        program: Option<&Path>,
        members: &Members,
        operations: usize,
    ) -> Result<Figures> {
        let endpoints = match self {
            Self::PutAlone => members.cluster.client_url(members.leader().await?),
            _ => members.cluster.endpoints(),
        };
        let mut command = Command::new(program.unwrap_or_else(|| &PROGRAM));
        command.args(["--endpoints", &endpoints]).args(self.arguments(operations).split(' '));
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let output = timeout(PATIENCE, output).await.context("benchmark does not end")??;
        let log = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "benchmark failed: {}", log.lines().last().unwrap_or(""));
        let report = String::from_utf8_lossy(&output.stdout);
        if let Some((_, errors)) = report.split_once("Error distribution:") {
            bail!("requests failed: {}", errors.trim());
        }
        let throughput = operations as f64 / seconds(&report, "Total:")?;
        let mut figures = Figures::from([(Figure::Throughput, throughput)]);
        // The tool times an event from the answer to its put, which would reward a late answer.
        if self != Self::Watch {
            figures.insert(Figure::P50, seconds(&report, "50% in")? * 1e3);
            figures.insert(Figure::P99, seconds(&report, "99% in")? * 1e3);
        }
        Ok(figures)
    }
}

/// The number in the first line of the form `label 0.25 secs.`.
fn seconds(report: &str, label: &str) -> Result<f64> {
    let rest = report.lines().find_map(|line| line.trim_start().strip_prefix(label));
    let number = rest.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    number.with_context(|| format!("no `{label}` in the report of benchmark: {report}"))
}

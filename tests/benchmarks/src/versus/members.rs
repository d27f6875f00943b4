//! Running members of either program. Both run under the name `etcd`, with the same flags.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use testkit::cluster::Cluster;
use testkit::http_client;
use testkit::process::Process;
use tokio::time::{sleep, timeout};

use crate::machine;

/// Members of a cluster.
pub(super) const MEMBERS: usize = 3;
/// Nothing is compacted, so a long row would exceed etcd's default.
const QUOTA: &str = "--quota-backend-bytes=8589934592";
/// How long members may take to start or to elect a leader.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
/// Interval between attempts to read from a starting member.
const POLL: Duration = Duration::from_millis(2);
const SYNC_METRICS: [&str; 2] = [
    "etcd_disk_wal_fsync_duration_seconds_count ",
    "etcd_disk_backend_commit_duration_seconds_count ",
];

/// One side of the comparison.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) name: &'static str,
    pub(super) path: PathBuf,
    flags: Vec<String>,
}

impl Program {
    pub(super) fn new(name: &'static str, path: &Path, flags: Vec<String>) -> Result<Self> {
        let path = path.canonicalize().with_context(|| path.display().to_string())?;
        Ok(Self { name, path, flags })
    }
}

pub(super) struct Members {
    /// They end before the cluster removes their directory.
    processes: Vec<Option<Process>>,
    pub(super) cluster: Cluster,
    program: Program,
}

impl Members {
    /// Chooses ports and a directory, but starts no process.
    pub(super) fn prepare(program: &Program, count: usize) -> Result<Self> {
        let cluster = Cluster::prepare(count, &[QUOTA]);
        std::os::unix::fs::symlink(&program.path, cluster.directory().join("etcd"))?;
        let processes = (0..count).map(|_| None).collect();
        Ok(Self { processes, cluster, program: program.clone() })
    }

    /// Starts members without data, and waits until they serve.
    pub(super) async fn start(program: &Program, count: usize) -> Result<Self> {
        let mut members = Self::prepare(program, count)?;
        (0..count).try_for_each(|index| members.start_member(index, None))?;
        members.until_all_serve().await?;
        Ok(members)
    }

    /// Starts a cluster of each side.
    pub(super) async fn start_both([ours, rival]: &[Program; 2]) -> Result<[Self; 2]> {
        Ok(tokio::try_join!(Self::start(ours, MEMBERS), Self::start(rival, MEMBERS))?.into())
    }

    /// Adds flags for later starts. They override the usual flags.
    pub(super) fn add_flags(&mut self, flags: impl IntoIterator<Item = String>) {
        self.program.flags.extend(flags);
    }

    /// Starts a member. A `wrapper` gets the member's command line, and must become the member.
    pub(super) fn start_member(&mut self, index: usize, wrapper: Option<Command>) -> Result<()> {
        let directory = self.cluster.directory();
        let mut command = match wrapper {
            Some(mut wrapper) => {
                wrapper.arg(directory.join("etcd"));
                wrapper
            }
            None => Command::new(directory.join("etcd")),
        };
        // etcd has no command `server`.
        command.args(self.cluster.command(index).get_args().skip(1)).args(&self.program.flags);
        let log = directory.join(format!("m{index}.log"));
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.processes[index] = Some(Process::start(&mut command));
        Ok(())
    }

    /// Waits until each member answers a linearizable read, and so has applied everything.
    pub(super) async fn until_all_serve(&mut self) -> Result<()> {
        let began = Instant::now();
        for (index, process) in self.processes.iter_mut().enumerate() {
            while let Err(error) = self.cluster.get(index, "any").await {
                let is_running = process.as_mut().is_some_and(Process::is_running);
                if !is_running || began.elapsed() > PATIENCE {
                    let (name, log) = (self.program.name, self.cluster.log(index));
                    let last = log.lines().last().unwrap_or_default();
                    bail!("{name} does not serve ({}); its log ends: {last}", error.message());
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }

    pub(super) async fn leader(&self) -> Result<usize> {
        let leader = timeout(PATIENCE, self.cluster.leader()).await;
        leader.with_context(|| format!("{} has no leader", self.program.name))
    }

    /// kill -9.
    pub(super) fn kill(&mut self, index: usize) {
        self.processes[index] = None;
    }

    /// Asks a member to stop, and waits for its end.
    pub(super) async fn stop(&mut self, index: usize) {
        if let Some(mut process) = self.processes[index].take() {
            process.terminate();
            process.ended().await;
        }
    }

    pub(super) fn process_ids(&self) -> Vec<u32> {
        self.processes.iter().flatten().map(Process::id).collect()
    }

    /// The sum of a figure over all processes.
    fn sum(&self, of: impl Fn(u32) -> Result<u64>) -> Result<f64> {
        Ok(self.process_ids().into_iter().map(of).sum::<Result<u64>>()? as f64)
    }

    /// The average anonymous and resident memory of a member, in mebibytes.
    pub(super) fn memory(&self) -> Result<(f64, f64)> {
        let unit = (self.processes.len() << 20) as f64;
        let anonymous = self.sum(|process| Ok(machine::memory(process)?.anonymous_bytes))?;
        let resident = self.sum(|process| Ok(machine::memory(process)?.resident_bytes))?;
        Ok((anonymous / unit, resident / unit))
    }

    /// Syncs of the log and commits of the store, as the members count them.
    pub(super) async fn reported_syncs(&self) -> Result<f64> {
        let mut syncs = 0.0;
        for index in 0..self.cluster.count() {
            let address = self.cluster.client_address(index);
            let page = http_client::try_ask(&address, "GET", "/metrics", &[], "").await?.body;
            for metric in SYNC_METRICS {
                let count = page.lines().find_map(|line| line.strip_prefix(metric));
                // Another rival may lack the metric. Then the figure is left out.
                syncs += count.map_or(Ok(f64::NAN), str::parse)?;
            }
        }
        Ok(syncs)
    }
}

//! Three nodes beside PostgreSQL with two standbys. Both commit on two of three disks.

mod queue;
mod workload;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum as _};
use sql_tests::cluster::{Cluster, connect, rows};
use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};
use testkit::process::Process;
use testkit::statistics::{Interval, geometric_mean};

use self::workload::Workload;

/// Linux reports processor time in these units.
const TICK: Duration = Duration::from_millis(10);
/// A side is at rest when it uses less than a fifth of a core for this long.
const REST: Duration = Duration::from_millis(500);
const REST_TIMEOUT: Duration = Duration::from_secs(120);

/// Needs Linux, and PostgreSQL 18, sysbench and go-tpc in PATH.
#[derive(Parser)]
struct Options {
    /// The workloads [default: all].
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Workload>,
    /// Pairs of blocks for each workload.
    #[arg(long, default_value_t = 6)]
    pairs: usize,
    /// The length of a block.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Clients, spread over the nodes.
    #[arg(long, default_value_t = 32)]
    clients: u32,
    /// pgbench's scale. sysbench gets 10,000 rows for each unit.
    #[arg(long, default_value_t = 10)]
    scale: u32,
    /// The size of TPC-C.
    #[arg(long, default_value_t = 2)]
    warehouses: u32,
    /// Rows in a block of COPY.
    #[arg(long, default_value_t = 500_000)]
    copy_rows: u32,
    /// Measure job queues instead, after this many jobs.
    #[arg(long, conflicts_with = "rows")]
    queue_jobs: Option<u32>,
    /// The node [default: quorate-sql-tested of this build].
    #[arg(long)]
    program: Option<PathBuf>,
}

struct Side {
    ports: [u16; 3],
    processes: Vec<u32>,
}

struct Block {
    per_second: f64,
    /// Of all three servers, for each transaction or row.
    processor_us: f64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let options = Options::parse();
    let own = std::env::current_exe().expect("it has a path").with_file_name("quorate-sql-tested");
    let mut cluster =
        Cluster::waiting(options.program.as_ref().unwrap_or(&own), 3, &[]).init().await;
    // A quarter of the memory that a node has, as PostgreSQL's manual advises.
    let postgres = Postgres::start(2, "--shared-buffers=256MB --max-wal-size=4GB").await;
    let sides = [
        Side {
            ports: [0, 1, 2].map(|index| cluster.nodes[index].port),
            processes: cluster.nodes.iter_mut().map(|node| node.running().id()).collect(),
        },
        Side {
            ports: [postgres.port; 3],
            processes: postgres.servers.iter().map(Process::id).collect(),
        },
    ];
    if let Some(jobs) = options.queue_jobs {
        return queue::compare(&sides, &options, jobs).await;
    }
    println!("Each cell has Quorate, then PostgreSQL.\n");
    println!(
        "| workload | a second | ratio, with its 95% interval | mean latency, ms | processor time, µs |"
    );
    println!("|---|---|---|---|---|");
    let mut prepared = BTreeSet::new();
    for &workload in
        if options.rows.is_empty() { Workload::value_variants() } else { &options.rows }
    {
        for side in &sides {
            let line = workload.preparation(side.ports[0], &options);
            if let Some(line) = line.filter(|line| prepared.insert(line.clone())) {
                output(command(&line)).await;
                rows(&mut connect(side.ports[0]).await, "ANALYZE").await;
                side.rest().await;
            }
        }
        let mut blocks = [Vec::new(), Vec::new()];
        for index in (0..options.pairs).flat_map(|pair| [pair % 2, 1 - pair % 2]) {
            blocks[index].push(sides[index].measure(workload, &options).await);
        }
        report(workload, &blocks, &options);
        workload.check(sides[0].ports[0], &options).await;
    }
}

fn report(workload: Workload, blocks: &[Vec<Block>; 2], options: &Options) {
    let both = |decimals: usize, figure: &dyn Fn(&Block) -> f64| {
        let mean =
            |side: &Vec<Block>| geometric_mean(&Vec::from_iter(side.iter().map(figure))).mean;
        blocks.each_ref().map(|side| format!("{:.decimals$}", mean(side))).join(" / ")
    };
    let ratios =
        blocks[0].iter().zip(&blocks[1]).map(|(own, other)| own.per_second / other.per_second);
    let Interval { mean, low, high } = geometric_mean(&Vec::from_iter(ratios));
    // No client pauses, so Little's law gives the latency.
    let under_way =
        f64::from(if workload == Workload::Copy { options.copy_rows } else { options.clients });
    println!(
        "| {workload:?} | {} | {mean:.2} ({low:.2} to {high:.2}) | {} | {} |",
        both(0, &|block| block.per_second),
        both(1, &|block| 1e3 * under_way / block.per_second),
        both(1, &|block| block.processor_us),
    );
}

impl Side {
    /// Deferred work counts as processor time of this block, and does not slow the other side.
    async fn measure(&self, workload: Workload, options: &Options) -> Block {
        let before = self.processor_time();
        let done = workload.run(self.ports, options).await;
        self.rest().await;
        let used = self.processor_time().saturating_sub(before);
        Block { per_second: done.per_second, processor_us: used.as_micros() as f64 / done.count }
    }

    async fn rest(&self) {
        let began = Instant::now();
        loop {
            let before = self.processor_time();
            tokio::time::sleep(REST).await;
            if self.processor_time().saturating_sub(before) < REST / 5 {
                return;
            }
            assert!(began.elapsed() < REST_TIMEOUT, "a server keeps working without clients");
        }
    }

    /// Of its processes, and of their running and ended children.
    fn processor_time(&self) -> Duration {
        let ticks = fs::read_dir("/proc").expect("this is Linux").flatten().filter_map(|entry| {
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            // proc_pid_stat(5): after the name come state and parent, and later the four times.
            let fields = Vec::from_iter(stat.rsplit_once(") ")?.1.split(' '));
            let ids = [stat.split(' ').next()?, fields[1]];
            let is_ours =
                ids.iter().flat_map(|id| id.parse()).any(|id| self.processes.contains(&id));
            is_ours
                .then(|| fields[11..15].iter().flat_map(|ticks| ticks.parse::<u32>()).sum::<u32>())
        });
        TICK * ticks.sum()
    }
}

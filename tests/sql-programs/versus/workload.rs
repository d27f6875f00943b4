//! The workloads, as the command lines of their unmodified tools.

use std::time::{Duration, Instant};

use clap::ValueEnum;
use futures_util::future::join_all;
use quorate_sql_client::Frontend;
use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::messages::simplequery::Query;
use sql_tests::cluster::{connect, rows, url};
use sql_tests::programs::{command, figure, output};

use crate::Options;

const COPY_MESSAGE_ROWS: u32 = 500;
/// Rows of `pgbench_accounts` for each unit of the scale.
const ACCOUNTS: u32 = 100_000;
pub(crate) const CREATE_COPIED: &str =
    "CREATE TABLE IF NOT EXISTS copied (id int PRIMARY KEY, n int, note text)";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Workload {
    /// pgbench -S
    Select,
    /// One client counts and sums pgbench's accounts
    Aggregate,
    /// pgbench -N
    Update,
    /// pgbench's TPC-B
    Tpcb,
    /// sysbench's oltp_read_write
    Sysbench,
    /// go-tpc's TPC-C, without waits
    Tpcc,
    /// One client copies rows of 100 bytes into a table with a primary key
    Copy,
}

/// Transactions, or the rows of COPY or of aggregates.
#[derive(Default)]
pub(crate) struct Done {
    pub(crate) count: f64,
    pub(crate) per_second: f64,
}

impl Workload {
    /// The lowest acceptable ratio of its throughput to PostgreSQL's.
    pub(crate) fn ratio_min(self) -> f64 {
        match self {
            Self::Select | Self::Update | Self::Tpcb | Self::Tpcc => 0.8,
            Self::Copy => 0.7,
            Self::Sysbench => 0.6,
            Self::Aggregate => 0.5,
        }
    }

    pub(crate) fn only_reads(self) -> bool {
        matches!(self, Self::Select | Self::Aggregate)
    }

    /// The transactions or rows for which clients wait at any time.
    pub(crate) fn under_way(self, options: &Options) -> u32 {
        match self {
            Self::Copy => options.copy_rows,
            Self::Aggregate => options.scale * ACCOUNTS,
            _ => options.clients,
        }
    }

    /// The command that creates its tables.
    pub(crate) fn preparation(self, port: u16, options: &Options) -> Option<String> {
        match self {
            Self::Select | Self::Aggregate | Self::Update | Self::Tpcb => {
                Some(format!("pgbench -i -q -s {} {}", options.scale, url(port)))
            }
            Self::Sysbench => Some(sysbench(port, options) + " prepare"),
            Self::Tpcc => Some(tpcc(port, options) + " prepare --no-check -T 2"),
            Self::Copy => None,
        }
    }

    /// Runs one process of the tool for each port.
    pub(crate) async fn run(self, ports: [u16; 3], options: &Options) -> Done {
        if self == Self::Copy {
            return copy(ports[0], options.copy_rows).await;
        }
        if self == Self::Aggregate {
            let (count, duration) =
                (self.under_way(options), Duration::from_secs(options.seconds.into()));
            return aggregate(ports[0], "pgbench_accounts", "abalance", count, duration).await;
        }
        let shares = (0..3).map(|index| (options.clients + index) / 3).zip(ports);
        let runs = shares
            .filter(|share| share.0 > 0)
            .map(|(clients, port)| self.drive(port, clients, options));
        join_all(runs).await.into_iter().fold(Done::default(), |sum, done| Done {
            count: sum.count + done.count,
            per_second: sum.per_second + done.per_second,
        })
    }

    async fn drive(self, port: u16, clients: u32, options: &Options) -> Done {
        let seconds = options.seconds;
        let script = match self {
            Self::Sysbench => {
                let line =
                    format!("{} --threads={clients} --time={seconds} run", sysbench(port, options));
                let report = output(command(&line)).await;
                let count = figure(&report, "transactions:");
                return Done { count, per_second: count / figure(&report, "total time:") };
            }
            Self::Tpcc => {
                let line = format!("{} run -T {clients} --time {seconds}s", tpcc(port, options));
                let report = output(command(&line)).await;
                assert!(!report.contains("pq: ") || report.contains("canceling"), "{report}");
                let kinds =
                    report.lines().filter(|it| it.starts_with("[Summary]") && !it.contains("_ERR"));
                let count = kinds.map(|line| figure(line, "Count:")).sum();
                return Done { count, per_second: count / f64::from(seconds) };
            }
            Self::Select => "select-only",
            Self::Update => "simple-update",
            Self::Tpcb => "tpcb-like",
            Self::Aggregate | Self::Copy => unreachable!("{self:?} needs no tool"),
        };
        let line =
            format!("pgbench -n -M prepared -b {script} -c {clients} -T {seconds} {}", url(port));
        let report = output(command(&line)).await;
        assert!(figure(&report, "failed transactions:") == 0.0, "{report}");
        Done { count: figure(&report, "actually processed:"), per_second: figure(&report, "tps =") }
    }

    /// Tests the consistency conditions of TPC-C.
    pub(crate) async fn check(self, port: u16, options: &Options) {
        if self == Self::Tpcc {
            let report = output(command(&(tpcc(port, options) + " check"))).await;
            assert!(report.contains("3.3.2.1") && !report.contains("failed"), "{report}");
        }
    }
}

fn sysbench(port: u16, options: &Options) -> String {
    format!(
        "sysbench oltp_read_write --db-driver=pgsql --pgsql-host=127.0.0.1 --pgsql-port={port} \
         --pgsql-user=postgres --pgsql-db=postgres --rand-type=uniform --table-size={}",
        options.scale * 10_000
    )
}

fn tpcc(port: u16, options: &Options) -> String {
    format!(
        "go-tpc tpcc -d postgres -H 127.0.0.1 -P {port} -U postgres -D postgres \
         --conn-params sslmode=disable --warehouses {}",
        options.warehouses
    )
}

/// Counts and sums the `count` rows of a table, again and again until the time is over.
pub(crate) async fn aggregate(
    port: u16,
    table: &str,
    column: &str,
    count: u32,
    duration: Duration,
) -> Done {
    let session = &mut connect(port).await;
    let (began, mut scanned) = (Instant::now(), 0.0);
    while began.elapsed() < duration {
        let answer = rows(session, &format!("SELECT count(*), sum({column}) FROM {table}")).await;
        assert!(answer[0].starts_with(&format!("{count}|")), "{answer:?} is not for {count} rows");
        scanned += f64::from(count);
    }
    Done { count: scanned, per_second: scanned / began.elapsed().as_secs_f64() }
}

/// The time includes a read of the last row, but not the work that either server defers.
pub(crate) async fn copy(port: u16, count: u32) -> Done {
    let session = &mut connect(port).await;
    rows(session, CREATE_COPIED).await;
    let last = "SELECT coalesce(max(id), 0) FROM copied";
    let before: u32 = rows(session, last).await[0].parse().expect("a number");
    let ids = Vec::from_iter(before + 1..=before + count);
    session
        .send(&Frontend::Query(Query::new("COPY copied FROM STDIN".into())))
        .expect("it is small");
    for ids in ids.chunks(COPY_MESSAGE_ROWS as usize) {
        let lines =
            String::from_iter(ids.iter().map(|id| format!("{id}\t{}\t{id:x<88}\n", id % 97)));
        session.send(&Frontend::CopyData(CopyData::new(lines.into()))).expect("it is small");
    }
    session.send(&Frontend::CopyDone(CopyDone::new())).expect("it is small");
    let began = Instant::now();
    session.answer().await.expect("the rows are valid");
    assert_eq!(rows(session, last).await, [(before + count).to_string()]);
    Done { count: count.into(), per_second: f64::from(count) / began.elapsed().as_secs_f64() }
}

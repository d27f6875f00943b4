//! Three nodes beside PostgreSQL with two standbys. Both commit on two of three disks.

mod failover;
mod growth;
mod patroni;
mod program;
mod queue;
mod shapes;
mod side;
mod throughput;
mod vectors;
mod workload;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::PossibleValue;
use clap::{Parser, ValueEnum, value_parser};
use sql_tests::network::Network;
use sql_tests::postgres::Postgres;
use testkit::bars::Bars;

use self::growth::Item;
use self::program::Program;
use self::side::{STEADY_HISTORY, Side};
use self::workload::Workload;

/// Needs Linux, and PostgreSQL 18, sysbench and go-tpc in PATH. Exits with status 1 if a figure exceeds its limit.
#[derive(Parser)]
struct Options {
    /// What to measure [default: the workloads, from select to copy].
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Row>,
    /// Pairs of blocks for each row.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    pairs: u32,
    /// The length of a block.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Clients, spread over the nodes.
    #[arg(long, default_value_t = 32, value_parser = value_parser!(u32).range(1..))]
    clients: u32,
    /// pgbench's scale. sysbench gets 10,000 rows for each unit.
    #[arg(long, default_value_t = 10)]
    scale: u32,
    /// The size of TPC-C.
    #[arg(long, default_value_t = 2)]
    warehouses: u32,
    /// Rows in a block of COPY.
    #[arg(long, default_value_t = 1_000_000)]
    copy_rows: u32,
    /// Rows of the larger table in row-cost.
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(u32).range(10..))]
    table_rows: u32,
    /// Connections of the larger cluster in connection-cost. Needs a higher `ulimit -n` than this.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(10..65_536))]
    connections: u32,
    /// Ranges of the larger table in range-cost.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(10..))]
    ranges: u32,
    /// The size of the shop in shapes. Each unit is 215,000 rows.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=100))]
    shop_scale: u32,
    /// Measure only the shapes with this text in their names.
    #[arg(long, default_value = "")]
    shapes: String,
    /// The data of the row vectors: a NumPy file with a matrix of float32, one embedding in each row.
    #[arg(long, required_if_eq("rows", "vectors"))]
    embeddings: Option<PathBuf>,
    /// The embeddings that go into the table. The file needs a tenth more for updates, and --searches more.
    #[arg(long, default_value_t = 50_000, value_parser = value_parser!(u32).range(100..))]
    embedding_rows: u32,
    /// Embeddings that serve as queries.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    searches: u32,
    /// Measure job queues instead, after this many jobs.
    #[arg(long, conflicts_with = "rows")]
    queue_jobs: Option<u32>,
    /// A build of quorate or of quorate-sql-tested [default: the latter, of this build].
    #[arg(long)]
    program: Option<PathBuf>,
    /// Another build, which takes turns in the workloads too. The program must not be slower.
    #[arg(long, conflicts_with = "queue_jobs")]
    baseline: Option<PathBuf>,
    /// Milliseconds that are added to each round trip between nodes, and to PostgreSQL's standbys in the workloads.
    #[arg(long, default_value_t = 0)]
    delay_ms: u64,
    /// Include the cleanup in each block: nodes collect old versions, and PostgreSQL vacuums and checkpoints.
    #[arg(long)]
    steady: bool,
    /// More flags for every node, separated by spaces.
    #[arg(long, default_value = "", allow_hyphen_values = true)]
    server_flags: String,
}

impl Options {
    fn network(&self) -> Network {
        Network { round_trip: Duration::from_millis(self.delay_ms) }
    }
}

#[derive(Clone, Copy)]
enum Row {
    Workload(Workload),
    Shapes,
    Vectors,
    Failover,
    Growth(Item),
}

impl ValueEnum for Row {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<Row>> = LazyLock::new(|| {
            let workloads = Workload::value_variants().iter().copied().map(Row::Workload);
            let growths = [Item::Row, Item::Connection, Item::Range].map(Row::Growth);
            workloads.chain([Row::Shapes, Row::Vectors, Row::Failover]).chain(growths).collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let (name, help) = match self {
            Self::Workload(workload) => return workload.to_possible_value(),
            Self::Shapes => ("shapes", "everyday queries, on one node beside one PostgreSQL"),
            Self::Vectors => ("vectors", "searches of --embeddings, on one node beside pgvector"),
            Self::Failover => ("failover", "kill -9 of a node; needs patroni and etcd in PATH"),
            Self::Growth(Item::Row) => ("row-cost", "--table-rows, beside a tenth"),
            Self::Growth(Item::Connection) => ("connection-cost", "--connections, beside a tenth"),
            Self::Growth(Item::Range) => ("range-cost", "--ranges, beside a tenth"),
        };
        Some(PossibleValue::new(name).help(help))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let options = Options::parse();
    let program = Program::new(options.program.as_deref(), &options).await;
    let (mut workloads, mut bars) = (Vec::new(), Bars::default());
    if options.rows.is_empty() {
        workloads.extend(Workload::value_variants());
    }
    for &row in &options.rows {
        match row {
            Row::Workload(workload) => workloads.push(workload),
            Row::Shapes => shapes::compare(&program, &options, &mut bars).await,
            Row::Vectors => vectors::compare(&program, &options, &mut bars).await,
            Row::Failover => failover::compare(&program, options.pairs, &mut bars).await,
            Row::Growth(item) => growth::compare(&program, item, &options, &mut bars).await,
        }
    }
    if !workloads.is_empty() {
        compare_workloads(&program, &workloads, &options, &mut bars).await;
    }
    bars.print();
    if bars.all_hold() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

async fn compare_workloads(
    program: &Program,
    workloads: &[Workload],
    options: &Options,
    bars: &mut Bars,
) {
    // A quarter of the memory that a node has, as PostgreSQL's manual advises.
    let mut settings = String::from("--shared-buffers=256MB --max-wal-size=4GB");
    let mut flags = String::new();
    if options.steady {
        // 30 s is the shortest interval that PostgreSQL accepts.
        settings += " --checkpoint-timeout=30s --autovacuum-naptime=5s";
        flags = format!("--history={}s", STEADY_HISTORY.as_secs());
    }
    let postgres = Postgres::start_on(options.network(), 2, &settings);
    let (mut cluster, postgres) = tokio::join!(program.cluster(&flags), postgres);
    let sides = [Side::of_nodes(&mut cluster), Side::of_postgres(&postgres)];
    if let Some(jobs) = options.queue_jobs {
        return queue::compare(&sides, options, jobs).await;
    }
    let mut baseline = match &options.baseline {
        Some(path) => Some(Program::new(Some(path), options).await.cluster(&flags).await),
        None => None,
    };
    let sides = Vec::from_iter(sides.into_iter().chain(baseline.as_mut().map(Side::of_nodes)));
    throughput::compare(&sides, workloads, options, bars).await;
}

//! The processor time of everyday queries on a skewed shop: one node beside one PostgreSQL.

use std::time::{Duration, Instant};

use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::{Connection, Frontend, Row};
use sql_tests::cluster::{connect, rows};
use sql_tests::postgres::Postgres;
use testkit::bars::Bars;
use testkit::pairs::Pairs;
use testkit::processor;
use testkit::statistics::geometric_mean;

use crate::Options;
use crate::program::Program;
use crate::side::Side;

const MEAN_RATIO_MAX: f64 = 3.0;
const RATIO_MAX: f64 = 20.0;
/// A block repeats its query for at least this long.
const BLOCK: Duration = Duration::from_millis(50);
/// JIT and parallel workers would add processor time to save elapsed time.
pub(crate) const POSTGRES_SETTINGS: &str =
    "--shared-buffers=256MB --jit=off --max-parallel-workers-per-gather=0";

struct Shape {
    name: &'static str,
    parameters: Vec<Option<&'static str>>,
    sql: &'static str,
}

struct Session {
    connection: Connection,
    /// The process that runs its queries.
    process: u32,
}

pub(crate) async fn compare(program: &Program, options: &Options, bars: &mut Bars) {
    let shapes = Vec::from_iter(shapes().filter(|shape| shape.name.contains(&options.shapes)));
    assert!(!shapes.is_empty(), "no shape has `{}` in its name", options.shapes);
    let (mut cluster, postgres) =
        tokio::join!(program.nodes(1, ""), Postgres::start(0, POSTGRES_SETTINGS));
    let sides = [Side::of_nodes(&mut cluster), Side::of_postgres(&postgres)];
    let (ours, mut theirs) =
        tokio::join!(load(&sides[0], options.shop_scale), load(&sides[1], options.shop_scale));
    let backend = rows(&mut theirs, "SELECT pg_backend_pid()").await[0].parse().expect("an ID");
    let mut sessions = [
        Session { connection: ours, process: cluster.nodes[0].running().id() },
        Session { connection: theirs, process: backend },
    ];

    println!(
        "\n| shape | rows | processor time, ms: Quorate / PostgreSQL | ratio, with its 95% interval |"
    );
    println!("|---|---|---|---|");
    let mut ratios = Vec::new();
    for shape in &shapes {
        let expected = sessions[1].run(shape).await;
        assert!(!expected.is_empty(), "{} finds no rows, so it shows little", shape.name);
        // Warms the node's caches, as the run above has done for PostgreSQL.
        sessions[0].run(shape).await;
        let block = async |side: usize| sessions[side].block(shape, &expected).await;
        let blocks = Pairs::take(options.pairs as usize, block).await;
        let (times, ratio) = (blocks.cell(2, |ms| *ms), blocks.ratio(|ms| *ms));
        println!("| {} | {} | {times} | {ratio:.1} |", shape.name, expected.len());
        ratios.push(ratio.mean);
    }
    let (mean, worst) = (geometric_mean(&ratios).mean, ratios.into_iter().fold(0.0, f64::max));
    bars.at_most(format!("{} shapes: geometric mean", shapes.len()), mean, MEAN_RATIO_MAX);
    bars.at_most(format!("{} shapes: highest ratio", shapes.len()), worst, RATIO_MAX);
}

fn shapes() -> impl Iterator<Item = Shape> {
    include_str!("shapes.sql").split("\n-- shape: ").skip(1).map(|text| {
        let (heading, sql) = text.split_once('\n').expect("a query follows");
        let mut parts = heading.split(" | ");
        let name = parts.next().expect("a name");
        let parameters = parts.map(|value| (value != "NULL").then_some(value)).collect();
        Shape { name, parameters, sql }
    })
}

async fn load(side: &Side, scale: u32) -> Connection {
    let mut session = connect(side.ports[0]).await;
    let script = include_str!("shop.sql").replace(":scale", &scale.to_string());
    for sql in script.split_terminator(";\n") {
        rows(&mut session, sql).await;
    }
    side.rest().await;
    session
}

impl Session {
    /// Uses the unnamed statement, as most drivers do by default.
    async fn run(&mut self, shape: &Shape) -> Vec<Row> {
        let values = shape.parameters.iter().map(|value| value.map(Into::into)).collect();
        for message in [
            Frontend::Parse(Parse::new(None, shape.sql.into(), vec![])),
            Frontend::Bind(Bind::new(None, None, vec![], values, vec![])),
            Frontend::Execute(Execute::new(None, 0)),
            Frontend::Sync(Sync::new()),
        ] {
            self.connection.send(&message).expect("it is small");
        }
        self.connection.answer().await.expect(shape.name).rows
    }

    /// The processor time of one run, in milliseconds.
    async fn block(&mut self, shape: &Shape, expected: &[Row]) -> f64 {
        let (began, before, mut runs) = (Instant::now(), self.processor_time(), 0);
        while runs == 0 || began.elapsed() < BLOCK {
            assert_eq!(self.run(shape).await, expected, "the answers to {} differ", shape.name);
            runs += 1;
        }
        (self.processor_time() - before).as_secs_f64() * 1e3 / f64::from(runs)
    }

    fn processor_time(&self) -> Duration {
        processor::time(self.process).expect("the server runs")
    }
}

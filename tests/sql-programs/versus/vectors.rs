//! Searches for the nearest embeddings: one node beside one PostgreSQL with pgvector.

use std::path::Path;
use std::time::Instant;

use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Connection, Frontend, Row};
use sql_tests::cluster::{connect, rows};
use sql_tests::postgres::Postgres;
use testkit::bars::Bars;
use testkit::pairs::Pairs;
use testkit::processor;

use crate::Options;
use crate::program::Program;
use crate::shapes::POSTGRES_SETTINGS;
use crate::side::Side;

const RECALL_MIN: f64 = 0.95;
const PLAIN: &str = "SELECT id FROM items ORDER BY e <=> $1 LIMIT 10";
const FILTERED: &str = "SELECT id FROM items WHERE shop = 3 ORDER BY e <=> $1 LIMIT 10";
/// pgvector builds far more slowly if its graph does not fit into this memory.
const BUILD_SETTINGS: &str = "SET maintenance_work_mem = '1GB'";
const COPY_MESSAGE_ROWS: usize = 64;
const OURS: usize = 0;
const THEIRS: usize = 1;

#[derive(Clone, Copy)]
enum Method {
    Index,
    Exact,
}

struct Server {
    side: Side,
    connection: Connection,
    /// The process that runs its queries.
    process: u32,
}

pub(crate) async fn compare(program: &Program, options: &Options, bars: &mut Bars) {
    let embeddings = read_matrix(options.embeddings.as_deref().expect("the row requires it"));
    let (count, searches) = (options.embedding_rows as usize, options.searches as usize);
    let needed = count + count / 10 + searches;
    assert!(embeddings.len() >= needed, "the file has fewer than {needed} embeddings");
    let (stored, rest) = embeddings.split_at(count);
    let (replacements, rest) = rest.split_at(count / 10);
    let queries = Vec::from_iter(rest[..searches].iter().map(|query| format!("{query:?}")));
    let dimensions = stored[0].len();

    let (mut cluster, postgres) =
        tokio::join!(program.nodes(1, ""), Postgres::start(0, POSTGRES_SETTINGS));
    let mut servers = [
        Server::open(Side::of_nodes(&mut cluster), Some(cluster.nodes[0].running().id())).await,
        Server::open(Side::of_postgres(&postgres), None).await,
    ];
    println!("\n{count} embeddings of {dimensions} dimensions, {searches} searches");
    println!("\n| figure | Quorate / PostgreSQL | ratio |\n|---|---|---|");

    let mut builds = Vec::new();
    for server in &mut servers {
        builds.push(server.load(stored).await);
    }
    for (place, name) in ["elapsed", "processor"].into_iter().enumerate() {
        let (ours, theirs) = (builds[OURS][place], builds[THEIRS][place]);
        println!("| build, {name} time, s | {ours:.1} / {theirs:.1} | {:.2} |", ours / theirs);
        bars.at_most(format!("vectors: {name} time of the build"), ours / theirs, 1.0);
    }
    compare_recall(&mut servers, "recall", PLAIN, &queries, bars).await;
    compare_recall(&mut servers, "recall in a tenth of the rows", FILTERED, &queries, bars).await;
    for (name, methods) in [
        ("index / exact scan", [Method::Index, Method::Exact]),
        ("index / HNSW", [Method::Index, Method::Index]),
        ("exact scan / exact scan", [Method::Exact, Method::Exact]),
    ] {
        let block = async |side: usize| servers[side].block(methods[side], &queries).await;
        let blocks = Pairs::take(options.pairs as usize, block).await;
        let (times, ratio) = (blocks.cell(2, |ms| *ms), blocks.ratio(|ms| *ms));
        println!("| processor time of a search, ms: {name} | {times} | {ratio:.2} |");
        if let [Method::Index, Method::Exact] = methods {
            // From 2 KiB on, PostgreSQL stores a vector apart from its row, which slows its scan.
            let ratio_max = if dimensions < 768 { 0.5 } else { 0.2 };
            bars.at_most(format!("vectors: {name}"), ratio.mean, ratio_max);
        }
    }
    for server in &mut servers {
        server.replace(replacements).await;
    }
    compare_recall(&mut servers, "recall after updates", PLAIN, &queries, bars).await;
}

/// The reference is PostgreSQL's exact scan.
async fn compare_recall(
    servers: &mut [Server; 2],
    name: &str,
    sql: &str,
    queries: &[String],
    bars: &mut Bars,
) {
    let exact = servers[THEIRS].search(Method::Exact, sql, queries).await;
    let mut recalls = Vec::new();
    for server in servers {
        let found = server.search(Method::Index, sql, queries).await;
        let hits = exact.iter().zip(&found).map(|(exact, found)| {
            exact.iter().filter(|row| found.contains(row)).count() as f64 / exact.len() as f64
        });
        recalls.push(hits.sum::<f64>() / queries.len() as f64);
    }
    println!("| {name} | {:.3} / {:.3} | |", recalls[OURS], recalls[THEIRS]);
    bars.at_least(format!("vectors: {name}"), recalls[OURS], RECALL_MIN);
}

/// Reads version 1 of NumPy's format: a mark, the length of the header, the header, and the numbers.
fn read_matrix(path: &Path) -> Vec<Vec<f32>> {
    let bytes = std::fs::read(path).expect("the embeddings are readable");
    let rest = bytes.strip_prefix(b"\x93NUMPY\x01\x00").expect("it is a .npy file of version 1");
    let (length, rest) = rest.split_first_chunk().expect("it has a header");
    let (header, numbers) = rest.split_at(u16::from_le_bytes(*length).into());
    let header = String::from_utf8_lossy(header);
    let is_plain = header.contains("'<f4'") && header.contains("'fortran_order': False");
    assert!(is_plain, "the file must have float32 in the order of rows, but has {header}");
    let shape = header.split(['(', ')']).nth(1).and_then(|shape| shape.split_once(", "));
    let dimensions = shape.and_then(|(_, columns)| columns.parse().ok()).expect("it is a matrix");
    let rows = numbers.as_chunks().0.chunks_exact(dimensions);
    rows.map(|row| row.iter().copied().map(f32::from_le_bytes).collect()).collect()
}

impl Server {
    /// PostgreSQL's process is that of the new session.
    async fn open(side: Side, process: Option<u32>) -> Self {
        let mut connection = connect(side.ports[0]).await;
        let backend = rows(&mut connection, "SELECT pg_backend_pid()").await.remove(0);
        let process = process.unwrap_or_else(|| backend.parse().expect("an ID"));
        Self { side, connection, process }
    }

    async fn run(&mut self, sql: &str) -> Vec<String> {
        rows(&mut self.connection, sql).await
    }

    /// Returns the elapsed time and the processor time of the index's build, in seconds.
    async fn load(&mut self, embeddings: &[Vec<f32>]) -> [f64; 2] {
        let dimensions = embeddings[0].len();
        self.run("CREATE EXTENSION vector").await;
        let columns = format!("id int PRIMARY KEY, shop int, e vector({dimensions})");
        self.run(&format!("CREATE TABLE items ({columns})")).await;
        self.copy("items", embeddings).await;
        self.run("VACUUM ANALYZE items").await;
        self.run(BUILD_SETTINGS).await;
        self.side.rest().await;
        let build = async {
            let began = Instant::now();
            rows(&mut self.connection, "CREATE INDEX ON items USING hnsw (e vector_cosine_ops)")
                .await;
            began.elapsed()
        };
        let (elapsed, usage) = self.side.measure(build).await;
        [elapsed, usage.total()].map(|time| time.as_secs_f64())
    }

    async fn copy(&mut self, table: &str, embeddings: &[Vec<f32>]) {
        let start = Frontend::Query(Query::new(format!("COPY {table} FROM STDIN")));
        self.connection.send(&start).expect("it is small");
        for (chunk, first) in
            embeddings.chunks(COPY_MESSAGE_ROWS).zip((0..).step_by(COPY_MESSAGE_ROWS))
        {
            let line = |(embedding, id): (_, usize)| format!("{id}\t{}\t{embedding:?}\n", id % 10);
            let lines = String::from_iter(chunk.iter().zip(first..).map(line));
            self.connection
                .send(&Frontend::CopyData(CopyData::new(lines.into())))
                .expect("it is small");
            self.connection.flush().await.expect("the server reads");
        }
        self.connection.send(&Frontend::CopyDone(CopyDone::new())).expect("it is small");
        self.connection.answer().await.expect("the rows are valid");
    }

    /// Gives every tenth row a new embedding, and deletes as many rows.
    async fn replace(&mut self, embeddings: &[Vec<f32>]) {
        self.run("CREATE TABLE changes (LIKE items)").await;
        self.copy("changes", embeddings).await;
        self.run("UPDATE items SET e = c.e FROM changes c WHERE items.id = 10 * c.id").await;
        self.run("DELETE FROM items WHERE shop = 5").await;
    }

    async fn choose(&mut self, method: Method) {
        self.run(match method {
            Method::Index => "RESET enable_indexscan",
            Method::Exact => "SET enable_indexscan = off",
        })
        .await;
    }

    /// Uses the unnamed statement and a parameter in text, as most drivers do by default.
    async fn search(&mut self, method: Method, sql: &str, queries: &[String]) -> Vec<Vec<Row>> {
        self.choose(method).await;
        let mut answers = Vec::new();
        for query in queries {
            for message in [
                Frontend::Parse(Parse::new(None, sql.into(), vec![])),
                Frontend::Bind(Bind::new(
                    None,
                    None,
                    vec![],
                    vec![Some(query.clone().into())],
                    vec![],
                )),
                Frontend::Execute(Execute::new(None, 0)),
                Frontend::Sync(Sync::new()),
            ] {
                self.connection.send(&message).expect("it is small");
            }
            answers.push(self.connection.answer().await.expect(sql).rows);
        }
        answers
    }

    /// The processor time of one search, in milliseconds.
    async fn block(&mut self, method: Method, queries: &[String]) -> f64 {
        let before = processor::time(self.process).expect("the server runs");
        self.search(method, PLAIN, queries).await;
        let spent = processor::time(self.process).expect("the server runs") - before;
        spent.as_secs_f64() * 1e3 / queries.len() as f64
    }
}

//! Sends generated statements to PostgreSQL and to Quorate, and compares the answers: rows, names
//! and types of columns, command tags and SQLSTATE. Replaces the database `compare` on both,
//! and resets Quorate's `quorate.range_max_bytes`.
//!
//! A round's seed chooses its kind from [`ROUNDS`]. To repeat a round, start with the seed that it
//! reports. Queries on tables use only expressions that cannot fail, because SQL leaves open which rows
//! an expression sees. [`effects`] has the cases in which it does not.

mod calls;
mod changes;
mod checks;
mod effects;
mod grammar;
mod judge;
mod matrix;
mod plans;
mod queries;
mod schema;
mod select;
mod server;
mod sessions;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use quorate_sql_plan::Rule;
use sql_tests::cluster::{Cluster, url};
use sql_tests::postgres::Postgres;
use testkit::database::Program;

use calls::Calls;
use grammar::Generator;
use judge::Judge;
use schema::{Definition, VIEWS};
use server::{Rows, Server, Statement, Urls};

const NODES: usize = 3;
const STATEMENTS_PER_ROUND: u64 = 250;
/// The gate runs the first four.
const ROUNDS: [Round; 8] = {
    use Round::{Calls, Migrations, Sizes, Tables, Transactions};
    [Calls, Tables, Transactions, Tables, Calls, Tables, Sizes, Migrations]
};

#[derive(Clone, Copy)]
enum Round {
    /// Single calls on extreme values, which often fail.
    Calls,
    /// Queries and changes on new tables and views.
    Tables,
    /// Transaction commands among other statements.
    Transactions,
    /// Queries on a large table, also with tiny memory and ranges.
    Sizes,
    /// Foreign keys and ALTER TABLE.
    Migrations,
}

/// Compare Quorate with PostgreSQL 18 on generated statements
#[derive(Parser)]
struct Options {
    /// Running servers. Without them, start PostgreSQL from PATH, and three nodes
    #[arg(num_args = 2, value_names = ["POSTGRES_URL", "QUORATE_URL"])]
    urls: Vec<String>,
    /// Seed of the first round
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Number of statements
    #[arg(long, default_value_t = 10_000)]
    count: u64,
    /// Number of further statements, which run with many plans each. A round has 20
    #[arg(long, default_value_t = 0)]
    plans: u64,
    /// Number of further statements with failing expressions, counted calls or contested locks
    #[arg(long, default_value_t = 0)]
    effects: u64,
    /// Number of cases in which a statement waits while DDL runs
    #[arg(long, default_value_t = 0)]
    matrix: usize,
    /// Only the cases of the matrix that have these words, such as change:drop-column
    #[arg(long, value_name = "WORD", num_args = 1..)]
    only: Vec<String>,
    /// Runs the matrix without the planner's shortcuts
    #[arg(long)]
    no_shortcuts: bool,
    /// A build of `quorate` for the three nodes, such as the last release
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
    /// Distance between seeds. With 8, all rounds are of one kind
    #[arg(long, default_value = "1")]
    step: NonZeroUsize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let options = Options::parse();
    if let [postgres, quorate] = &options.urls[..] {
        let urls = Urls { postgres: postgres.clone(), nodes: [quorate.clone(), quorate.clone()] };
        return run(&urls, &options).await;
    }
    let program = match &options.program {
        Some(path) => Program { prefix: &["sql"], ..Program::sql(path) },
        None => {
            let own = std::env::current_exe().expect("it has a path");
            Program::sql(&own.with_file_name("quorate-sql-tested"))
        }
    };
    let mut cluster = Cluster::prepare(program, NODES, &["--locale=C"]);
    (0..NODES).for_each(|index| cluster.start_node(index));
    let cluster = cluster.init().await;
    let postgres = Postgres::start(0, "--fsync=off --jit=off").await;
    let nodes = [0, 1].map(|index| url(cluster.nodes[index].port));
    run(&Urls { postgres: url(postgres.port), nodes }, &options).await
}

async fn run(urls: &Urls, options: &Options) -> ExitCode {
    let &Options { seed, count, plans, effects, matrix, step, .. } = options;
    let (mut postgres, mut quorate) =
        (Server::open(&urls.postgres).await, Server::open(&urls.nodes[0]).await);
    let calls = Calls::discover(&mut postgres, &mut quorate).await;
    let mut judge = Judge::new(postgres, quorate);
    let seeds = (seed..).step_by(step.get());
    for seed in seeds.clone().take(count.div_ceil(STATEMENTS_PER_ROUND) as usize) {
        judge.seed = seed;
        let generator = &mut Generator::new(seed);
        match ROUNDS[seed as usize % ROUNDS.len()] {
            Round::Calls => call_round(&mut judge, generator, &calls).await,
            Round::Tables => table_round(&mut judge, generator).await,
            Round::Transactions => transaction_round(&mut judge, generator).await,
            Round::Sizes => {
                create_tables(&mut judge, generator).await;
                checks::check_sizes(&mut judge, generator).await;
            }
            Round::Migrations => migration_round(&mut judge, generator).await,
        }
    }
    plans::check(&mut judge, seeds.clone(), plans).await;
    effects::check(&mut judge, urls, seeds, effects).await;
    judge.seed = seed;
    let disabled = if options.no_shortcuts { &Rule::SHORTCUTS[..] } else { &[] };
    matrix::check(&mut judge, urls, matrix, &options.only, disabled).await;
    judge.report()
}

async fn call_round(judge: &mut Judge, generator: &mut Generator, calls: &Calls) {
    judge.prepare(generator.expand("RESET ALL; <settings>")).await;
    for _ in 0..STATEMENTS_PER_ROUND {
        judge.compare("calls", &calls.statement(generator)).await;
    }
}

async fn migration_round(judge: &mut Judge, generator: &mut Generator) {
    /// Random changes wear a schema down, so it is replaced after so many.
    const STATEMENTS_PER_SCHEMA: u64 = 50;
    for number in 0..STATEMENTS_PER_ROUND {
        if number % STATEMENTS_PER_SCHEMA == 0 {
            judge.prepare(generator.expand("COMMIT; <family>; COMMIT; BEGIN")).await;
        }
        let sql = generator.expand("SAVEPOINT s; <migration>");
        let changes_definitions = sql.contains("ALTER") || sql.contains("INDEX");
        let agree = judge.compare("migrations", &Statement::unordered(sql)).await
            && judge.prepare(generator.expand("<family_rows>")).await
            && (!changes_definitions
                || judge.prepare(generator.expand("<family_definitions>")).await);
        if !agree {
            judge.prepare("ROLLBACK TO s".into()).await;
        }
        if generator.one_in(3) || (number + 1) % STATEMENTS_PER_SCHEMA == 0 {
            // Deferred constraints can fail here.
            judge.prepare("COMMIT".into()).await;
            judge.prepare("BEGIN".into()).await;
        }
    }
    judge.prepare("COMMIT".into()).await;
}

async fn transaction_round(judge: &mut Judge, generator: &mut Generator) {
    /// A difference is printed with all earlier requests of its session.
    const REQUESTS_PER_SESSION: u64 = 50;
    for _ in 0..STATEMENTS_PER_ROUND / REQUESTS_PER_SESSION {
        let mut earlier = vec![generator.expand("<new_session>")];
        judge.prepare(earlier[0].clone()).await;
        for _ in 0..REQUESTS_PER_SESSION {
            let request = Statement { sql: generator.expand("<request>"), rows: Rows::Transcript };
            if !judge.compare("transactions", &request).await {
                println!("-- It came after:\n-- {}\n", earlier.join("\n-- "));
                break;
            }
            earlier.push(request.sql);
        }
        judge.prepare("ROLLBACK".into()).await;
        judge.prepare("DISCARD ALL".into()).await;
    }
}

async fn create_tables(judge: &mut Judge, generator: &mut Generator) {
    for sql in generator.schema() {
        judge.prepare(sql).await;
    }
    for _ in 0..VIEWS {
        let Definition { view, sql } = generator.view();
        if judge.prepare(sql).await {
            generator.tables.push(view);
        } else {
            judge.prepare(format!("DROP VIEW IF EXISTS {}", view.name)).await;
        }
    }
}

async fn table_round(judge: &mut Judge, generator: &mut Generator) {
    /// Each takes two statements.
    const CHECKS_PER_ROUND: u64 = 30;
    create_tables(judge, generator).await;
    for _ in 0..STATEMENTS_PER_ROUND - 2 * CHECKS_PER_ROUND {
        if !generator.one_in(10) {
            judge.compare("queries", &generator.query_statement()).await;
            continue;
        }
        // Only equal changes are kept, so one difference does not cause the next.
        let table = generator.table();
        judge.prepare("BEGIN".into()).await;
        let agree = judge.compare("changes", &Statement::unordered(generator.change(&table))).await
            && judge.prepare(format!("SELECT * FROM {}", table.name)).await;
        judge
            .prepare(if agree && !generator.one_in(3) { "COMMIT" } else { "ROLLBACK" }.into())
            .await;
    }
    for _ in 0..CHECKS_PER_ROUND {
        checks::check_one_form(judge, generator).await;
    }
}

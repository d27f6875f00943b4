//! The cost of following a large update from PostgreSQL, beside that of the same UPDATE on Quorate.

use std::process::Stdio;
use std::time::Instant;

use quorate_fuzz::number;
use quorate_sql_client::Connection;
use sql_tests::cluster::{connect, eventually, rows};
use sql_tests::postgres::Postgres;
use testkit::processor;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::pause_ms;

const ROUNDS: u64 = 5;
/// The work that follows a commit counts too.
const AFTERMATH_MS: u64 = 3000;

/// The two tables are equal, and take turns to even out the storage's background work.
#[tokio::test]
#[ignore = "takes minutes: cargo xtask sql-scale"]
async fn an_update_is_followed_and_run_directly() {
    let count = number("QUORATE_ROWS", 200_000);
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    let mut cluster = crate::start(number("QUORATE_NODES", 3) as usize, &[]).await;
    let source = &mut connect(postgres.port).await;
    for name in ["followed", "direct"] {
        let create = format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, n int, name text, at timestamptz); \
             INSERT INTO {name} SELECT id, 0, 'name ' || id, now() FROM generate_series(1, {count}) id; \
             CREATE INDEX ON {name} (name)"
        );
        rows(source, &create).await;
    }
    let [from, to] = [postgres.port, cluster.nodes[0].port]
        .map(|port| format!("postgres://postgres@127.0.0.1:{port}"));
    let to = format!("{to}/copy");
    let command = cluster.command(&["import", "--follow", &from, "--url", &to]);
    let mut command = tokio::process::Command::from(command);
    let mut import = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(import.stdout.take().unwrap()).lines();
    while !lines.next_line().await.unwrap().unwrap().starts_with("Following") {}

    let nodes = Vec::from_iter(cluster.nodes.iter_mut().map(|node| node.running().id()));
    let seconds = |id| processor::time(id).unwrap().as_secs_f64();
    let spent = || (nodes.iter().copied().map(seconds).sum::<f64>(), seconds(import.id().unwrap()));
    let target = &mut Connection::open(&to.parse().unwrap()).await.unwrap();
    rows(target, "SET default_transaction_read_only = off").await;
    pause_ms(AFTERMATH_MS).await;
    println!("direct: nodes, wall | followed: nodes, import, wall | ratios: processor, wall");
    for _ in 0..ROUNDS {
        let (start, begun) = (spent(), Instant::now());
        rows(target, "UPDATE direct SET n = n + 1").await;
        let direct_wall = begun.elapsed().as_secs_f64();
        pause_ms(AFTERMATH_MS).await;
        let middle = spent();
        rows(source, "UPDATE followed SET n = n + 1").await;
        let begun = Instant::now();
        let end = rows(source, "SELECT pg_current_wal_lsn()").await.remove(0);
        let is_applied = format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots");
        eventually("the update", async || rows(source, &is_applied).await == ["t"]).await;
        let wall = begun.elapsed().as_secs_f64();
        pause_ms(AFTERMATH_MS).await;
        let end = spent();
        let (direct, nodes, import) = (middle.0 - start.0, end.0 - middle.0, end.1 - middle.1);
        println!(
            "{direct:.2} {direct_wall:.2} | {nodes:.2} {import:.2} {wall:.2} | {:.2} {:.2}",
            (nodes + import) / direct,
            wall / direct_wall
        );
    }
    assert_eq!(rows(target, "SELECT sum(n) FROM followed").await, [(ROUNDS * count).to_string()]);
}

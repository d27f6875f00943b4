//! An upgrade under pgbench and DDL, with a slot and scheduled backups.

use std::cell::Cell;
use std::time::Duration;

use sql_tests::cluster::{connect, url};
use sql_tests::programs::{command, output};

use super::*;
use crate::code;
use crate::replication::consumer::Consumer;
use crate::tools::{BALANCES, pgbench};

/// Ends the part of the history that the slot must deliver.
const MARK: &str = "INSERT INTO pgbench_history (tid, delta) VALUES (0, 0)";
const TABLES: &str = "SELECT count(*) FROM pg_indexes WHERE indexname LIKE 'made%_extra_idx'";

/// A cluster, and what it has acknowledged.
struct Bench {
    cluster: Cluster,
    history_rows: u64,
    tables: u64,
}

impl Bench {
    async fn prepare(cluster: Cluster, backups: &str) -> Self {
        set(&cluster, "range_max_bytes", "4MB").await;
        output(command(&format!("pgbench -i -s 1 {}", url(cluster.nodes[0].port)))).await;
        query(&cluster, "CREATE PUBLICATION p FOR TABLE pgbench_history").await;
        query(&cluster, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')").await;
        set(&cluster, "backup_interval", "5s").await;
        set(&cluster, "backup_to", backups).await;
        until_true(&cluster, "SELECT bool_or(state = 'complete') FROM quorate.backups").await;
        Self { cluster, history_rows: 0, tables: 0 }
    }

    /// Keeps the other two nodes busy during the change. Then checks all through the changed node.
    async fn under_load(&mut self, index: usize, change: impl AsyncFnOnce(&mut Cluster)) {
        let [first, second] = [1, 2].map(|offset| self.cluster.nodes[(index + offset) % 3].port);
        let is_over = Cell::new(false);
        let (by_first, by_second, (), ()) = tokio::join!(
            transact(first, &is_over),
            transact(second, &is_over),
            change_schema(first, &mut self.tables, &is_over),
            async {
                change(&mut self.cluster).await;
                check_replicas_agree(&self.cluster).await;
                is_over.set(true);
            }
        );
        let session = &mut self.cluster.connect(index).await;
        rows(session, MARK).await;
        assert_eq!(consume(self.cluster.nodes[index].port).await, by_first + by_second);
        self.history_rows += by_first + by_second + 1;
        self.check_contents(&self.cluster.nodes[index]).await;
    }

    async fn restart(&mut self, index: usize, program: Program) {
        self.under_load(index, async |cluster| restart(cluster, index, program).await).await;
    }

    /// Checks all nodes, and stops them once the backups have all writes.
    async fn finish(&mut self) {
        let cluster = &mut self.cluster;
        let nodes = query(cluster, "SELECT id FROM quorate.nodes ORDER BY id").await;
        assert_eq!(nodes, ["1", "2", "3"]);
        assert!(!cluster.nodes.iter().any(|node| node.log().contains("remove the replica")));
        let end = query(cluster, "SELECT quorate.current_position()").await.remove(0);
        let complete = "FROM quorate.backups WHERE state = 'complete'";
        until_true(cluster, &format!("SELECT max(position) >= {end} {complete}")).await;
        // So the chain begins with a backup of the released program.
        let full = format!("SELECT count(*) {complete} AND kind = 'full'");
        assert_eq!(query(cluster, &full).await, ["1"]);
        crate::check::find_nothing(cluster, 0).await;
        cluster.nodes.iter_mut().for_each(|node| node.kill());
        println!("{} transactions, {} new tables", self.history_rows, self.tables);
    }

    async fn check_restore(&self, empty: Cluster, backups: &str) {
        query(&empty, &format!("SELECT quorate.restore('{backups}')")).await;
        self.check_contents(&empty.nodes[0]).await;
    }

    async fn check_contents(&self, node: &Node) {
        let session = &mut connect(node.port).await;
        assert_eq!(rows(session, BALANCES).await, [format!("{}|t", self.history_rows)]);
        assert_eq!(rows(session, TABLES).await, [self.tables.to_string()]);
    }
}

/// Returns the number of commits. pgbench repeats conflicts, and fails at any other error.
async fn transact(port: u16, is_over: &Cell<bool>) -> u64 {
    let mut commits = 0;
    while !is_over.get() {
        commits += pgbench(port, "-n -M prepared -t 5 --max-tries 20").await as u64;
    }
    commits
}

async fn change_schema(port: u16, tables: &mut u64, is_over: &Cell<bool>) {
    let mut session = connect(port).await;
    while !is_over.get() {
        let script = format!(
            "CREATE TABLE made{tables} AS SELECT 1 AS id; ALTER TABLE made{tables} ADD extra serial; \
             CREATE INDEX ON made{tables} (extra)"
        );
        match code(session.query(&script).await).as_str() {
            "ok" => *tables += 1,
            error => assert_eq!(error, "40001"),
        }
        // Sleep (pace): the schema changes leave time for the other work.
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
}

/// Returns the number of transactions before the next [`MARK`].
async fn consume(port: u16) -> u64 {
    let (mut consumer, mut count) = (Consumer::connect(port).await, 0);
    eventually("a free slot", async || consumer.start("p").await.is_ok()).await;
    while !consumer.transaction().await.last().unwrap().starts_with("I N(0,") {
        count += 1;
    }
    consumer.stop().await;
    count
}

async fn go_back_after_a_kill(cluster: &mut Cluster) {
    cluster.nodes[0].kill();
    restart(cluster, 0, released()).await;
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn three_busy_nodes_are_upgraded_one_by_one_and_go_back() {
    let directory = tempfile::tempdir().unwrap();
    let backups = directory.path().to_str().unwrap();
    let mut bench = Bench::prepare(released_cluster(3).await, backups).await;
    bench.cluster.nodes[0].flags.push(HOLD.into());
    for index in 0..3 {
        bench.restart(index, program()).await;
    }
    crate::check::find_nothing(&bench.cluster, 0).await;
    // The released program reads what a cluster of only new programs has written.
    bench.under_load(0, go_back_after_a_kill).await;
    for index in 1..3 {
        bench.restart(index, released()).await;
    }
    bench.finish().await;
    bench.check_restore(released_cluster(1).await, backups).await;
    bench.check_restore(crate::start(1, &[]).await, backups).await;
}

/// Upgrades the node with the hold, and kills it as soon as it has taken its first step of the rise.
async fn rise_with_a_kill(cluster: &mut Cluster) {
    assert_eq!(cluster.nodes[0].stop().await, Some(0));
    check_low_hold_is_refused(&mut cluster.nodes[0]).await;
    cluster.nodes[0].flags.clear();
    cluster.start_node(0);
    cluster.nodes[0].until_logged(&format!("now requires format level {RELEASED_LEVEL}")).await;
    cluster.nodes[0].kill();
    restart(cluster, 0, program()).await;
    for node in &cluster.nodes {
        until_level(node, RELEASED_LEVEL).await;
    }
}

#[tokio::test]
#[ignore = "needs the released program: cargo xtask sql-upgrade"]
async fn three_busy_nodes_rise_with_the_upgrade_of_the_node_that_holds_them() {
    let directory = tempfile::tempdir().unwrap();
    let backups = directory.path().to_str().unwrap();
    let mut bench = Bench::prepare(held_cluster().await, backups).await;
    bench.under_load(0, rise_with_a_kill).await;
    for index in 1..3 {
        bench.restart(index, program()).await;
    }
    bench.under_load(0, async |cluster| until_risen(&cluster.nodes[0]).await).await;
    bench.finish().await;
    bench.check_restore(crate::start(1, &[]).await, backups).await;
}

//! Nodes with a disk that hangs, or with a wrong clock.

use std::fs;
use std::process::Command;

use sql_tests::cluster::{Cluster, eventually, rows};
use tempfile::TempDir;
use testkit::process::run;

use crate::{code, program};

/// Each node has its own zone, named after its number, and `faults.c` in its process.
struct FaultyCluster {
    cluster: Cluster,
    directory: TempDir,
}

impl FaultyCluster {
    async fn start(count: usize, flags: &[&str]) -> Self {
        let directory = TempDir::new().unwrap();
        let library = directory.path().join("faults.so");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&library);
        compiler.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/suite/sickness/faults.c")).arg("-ldl");
        let compiled = run(compiler).await;
        assert_eq!(compiled.status, Some(0), "{}", compiled.stderr);

        let mut cluster = Cluster::prepare(program(), count, flags);
        for index in 0..count {
            let faults = directory.path().join(index.to_string());
            fs::create_dir(&faults).unwrap();
            let node = &mut cluster.nodes[index];
            node.flags.push(format!("--zone=z{}", index + 1));
            node.variables = vec![("LD_PRELOAD", library.clone()), ("FAULTS", faults)];
            cluster.start_node(index);
        }
        Self { cluster: cluster.init().await, directory }
    }

    fn begin(&self, index: usize, fault: &str) {
        fs::write(self.directory.path().join(format!("{index}/{fault}")), "").unwrap();
    }

    fn end(&self, index: usize, fault: &str) {
        fs::remove_file(self.directory.path().join(format!("{index}/{fault}"))).unwrap();
    }

    async fn until_rows(&self, sql: &str, expected: &str) {
        let session = &mut self.cluster.connect(0).await;
        eventually(sql, async || rows(session, sql).await == [expected]).await;
    }

    async fn until_leader(&self, table: &str, node: &str) {
        let leader = format!(
            "SELECT leader FROM quorate.ranges WHERE '{table}'::regclass = ANY (table_oids)"
        );
        self.until_rows(&leader, node).await;
    }

    async fn until_diagnosed(&self, text: &str) {
        eventually(text, async || run(self.cluster.admin("doctor")).await.stdout.contains(text))
            .await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_whose_syncs_hang_leads_nothing_until_it_is_well() {
    let faulty = FaultyCluster::start(3, &[]).await;
    let (cluster, session) = (&faulty.cluster, &mut faulty.cluster.connect(0).await);
    rows(session, "CREATE TABLE t (id int) WITH (leader_zone = 'z3')").await;
    faulty.until_leader("t", "3").await;

    faulty.begin(2, "hung-syncs");
    cluster.nodes[2].until_page("/readyz", 503, "a write to the disk hangs").await;
    assert_eq!(cluster.nodes[2].metric("sick").await, 1);
    rows(session, "INSERT INTO t VALUES (1)").await;
    faulty.until_diagnosed("a write to the disk hangs").await;
    let advice = run(cluster.admin("doctor --can-stop 2")).await.stdout;
    assert!(advice.contains("a stop of node 2 would stop"), "{advice}");

    faulty.end(2, "hung-syncs");
    faulty.until_leader("t", "3").await;
    assert!(cluster.log(2).contains("this node is well again"));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_whose_reads_hang_counts_as_down() {
    let mut faulty = FaultyCluster::start(3, &["--client-threads=2"]).await;
    let create = "CREATE TABLE t (id serial PRIMARY KEY, v text) WITH (leader_zone = 'z3'); \
        INSERT INTO t (v) SELECT repeat(md5(i::text), 10) FROM generate_series(1, 3000) i";
    rows(&mut faulty.cluster.connect(0).await, create).await;
    // After a restart, its cache is empty.
    assert_eq!(faulty.cluster.nodes[2].stop().await, Some(0));
    faulty.cluster.start_node(2);
    faulty.cluster.until_ready().await;
    faulty.until_leader("t", "3").await;
    let (cluster, session) = (&faulty.cluster, &mut faulty.cluster.connect(0).await);

    faulty.begin(2, "hung-reads");
    assert_eq!(rows(session, "SELECT count(DISTINCT v) FROM t").await, ["3000"]);
    cluster.nodes[2].until_page("/readyz", 503, "counts as down: a read from the disk hangs").await;
    rows(session, "INSERT INTO t DEFAULT VALUES; ALTER TABLE t ADD w int").await;
    faulty.until_diagnosed("a read from the disk hangs").await;
    // It reaches no peer, but must not advise a recovery.
    let own = run(cluster.nodes[2].admin("doctor")).await.stdout;
    assert!(own.contains("is sick") && !own.contains("recover"), "{own}");

    faulty.end(2, "hung-reads");
    cluster.until_ready().await;
    assert_eq!(
        rows(&mut cluster.connect(2).await, "SELECT count(*), count(w) FROM t").await,
        ["3001|0"]
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn one_wrong_clock_ends_no_slot_and_moves_no_position() {
    let faulty = FaultyCluster::start(3, &["--history=2s"]).await;
    let session = &mut faulty.cluster.connect(0).await;
    rows(session, "SELECT FROM pg_create_logical_replication_slot('s', 'pgoutput')").await;
    let before = rows(session, "SELECT quorate.current_position()").await.remove(0);
    let leader = rows(session, "SELECT leader - 1 FROM quorate.ranges WHERE id = 1").await;
    let leader = leader[0].parse().unwrap();

    faulty.begin(leader, "month-ahead");
    faulty.until_diagnosed("s ahead of most nodes").await;
    assert_eq!(faulty.cluster.nodes[leader].metric("clock_differs").await, 1);
    let passed_s = format!("(quorate.current_position() - {before} >> 18) / 1000");
    faulty.until_rows(&format!("SELECT {passed_s} BETWEEN 8 AND 3600"), "t").await;
    assert_eq!(rows(session, "SELECT wal_status <> 'lost' FROM pg_replication_slots").await, ["t"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_jump_of_the_only_clock_deletes_no_backup_and_falsifies_no_restore() {
    let faulty = FaultyCluster::start(1, &[]).await;
    let (session, location) =
        (&mut faulty.cluster.connect(0).await, faulty.directory.path().join("b"));
    fs::create_dir(&location).unwrap();
    let full = "SELECT count(*) FROM quorate.backups WHERE state = 'complete' AND kind = 'full'";
    rows(session, "CREATE TABLE t AS SELECT 1").await;
    rows(session, &format!("ALTER SYSTEM SET quorate.backup_to = '{}'", location.display())).await;
    faulty.until_rows(full, "1").await;
    let early = rows(session, "SELECT quorate.backup()").await.remove(0);
    rows(session, "SELECT quorate.backup(incremental => false)").await;

    faulty.begin(0, "month-ahead");
    faulty.until_rows(&format!("SELECT ({full}) >= 3"), "t").await;
    faulty.end(0, "month-ahead");
    faulty.until_diagnosed("timestamps that are 259").await;
    // This one waits for the scheduled backup, and for its deletions.
    rows(session, "SELECT quorate.backup()").await;

    let restore = |at: &str| {
        format!("SELECT quorate.restore(database => 'postgres', new_name => 'copy', at => '{at}')")
    };
    assert_eq!(code(session.query(&restore("1 second ago")).await), "55000");
    rows(session, &restore(&early)).await;
}

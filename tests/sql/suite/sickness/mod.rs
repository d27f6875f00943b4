//! Nodes with a disk that hangs, or with a wrong clock.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, eventually, rows};
use tempfile::TempDir;
use testkit::process::run;

use crate::{code, program};

/// The longest pause that clients of the healthy nodes may see, once.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A statement that takes longer counts as a pause, also on a busy machine.
const USUAL_MAX: Duration = Duration::from_secs(2);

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

    /// Gives the third node all duties: it leads the table `t`, and hands out the values of its
    /// sequence. The returned session on it holds a row lock, an advisory lock and a table lock.
    async fn burden_third_node(&self) -> Connection {
        let create = "CREATE TABLE locked AS SELECT 1 n; CREATE TABLE altered ()";
        rows(&mut self.cluster.connect(0).await, create).await;
        self.until_leader("t", "3").await;
        let mut holder = self.cluster.connect(2).await;
        let hold = "BEGIN; SELECT nextval('t_id_seq'), pg_advisory_lock(7); \
            UPDATE locked SET n = 2; LOCK altered IN ACCESS SHARE MODE";
        rows(&mut holder, hold).await;
        holder
    }

    /// Begins a fault of the third node. Clients of the others need each of its duties and locks.
    async fn check_progress_during(&self, fault: &str) {
        let statements = [
            "SELECT count(DISTINCT v) FROM t",
            "INSERT INTO t DEFAULT VALUES",
            "UPDATE locked SET n = n + 10",
            "SELECT pg_advisory_xact_lock(7)",
            "ALTER TABLE altered ADD c int; ALTER TABLE altered DROP c",
        ];
        let sessions = (0..statements.len()).map(|number| self.cluster.connect(number % 2));
        let sessions = join_all(sessions).await;
        self.begin(2, fault);
        let began = Instant::now();
        let clients = statements.into_iter().zip(sessions).map(async |(sql, mut session)| {
            let mut pauses = Vec::new();
            while began.elapsed() < PAUSE_MAX + USUAL_MAX {
                let sent = Instant::now();
                rows(&mut session, sql).await;
                pauses.extend(Some(sent.elapsed()).filter(|&took| took > USUAL_MAX));
                // Sleep (pace): a light load shows the pauses.
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            println!("{fault}: {sql}: {pauses:?}");
            assert!(pauses.len() <= 1 && pauses.iter().all(|&pause| pause <= PAUSE_MAX));
        });
        join_all(clients).await;
    }

    /// The holder's update must have had no effect.
    async fn check_locks_are_lost(&self, mut holder: Connection) {
        assert_ne!(code(holder.query("COMMIT").await), "ok");
        self.until_rows("SELECT n % 10 FROM locked", "1").await;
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
    rows(session, "CREATE TABLE t (id serial, v text) WITH (leader_zone = 'z3')").await;
    let (holder, own) = (faulty.burden_third_node().await, &mut cluster.connect(2).await);

    faulty.check_progress_during("hung-syncs").await;
    cluster.nodes[2].until_page("/readyz", 503, "a write to the disk hangs").await;
    assert_eq!(cluster.nodes[2].metric("sick").await, 1);
    let error = own.query("TABLE t").await.map(drop).unwrap_err().to_string();
    assert!(error.contains("this node is sick (a write to the disk hangs)"), "{error}");
    faulty.until_diagnosed("a write to the disk hangs").await;
    let advice = run(cluster.admin("doctor --can-stop 2")).await.stdout;
    assert!(advice.contains("a stop of node 2 would stop"), "{advice}");

    faulty.end(2, "hung-syncs");
    faulty.until_leader("t", "3").await;
    assert!(cluster.log(2).contains("this node is well again"));
    faulty.check_locks_are_lost(holder).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_whose_syncs_are_very_slow_counts_as_down() {
    let faulty = FaultyCluster::start(3, &[]).await;
    let create = "CREATE TABLE t (id serial, v text) WITH (leader_zone = 'z3')";
    rows(&mut faulty.cluster.connect(0).await, create).await;
    let holder = faulty.burden_third_node().await;

    faulty.check_progress_during("slow-syncs").await;
    faulty.until_diagnosed("counts as down: writes to the log are too slow").await;
    faulty.end(2, "slow-syncs");
    faulty.check_locks_are_lost(holder).await;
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
    let holder = faulty.burden_third_node().await;
    let (cluster, session) = (&faulty.cluster, &mut faulty.cluster.connect(0).await);

    faulty.check_progress_during("hung-reads").await;
    assert_eq!(rows(session, "SELECT count(DISTINCT v) FROM t").await, ["3000"]);
    cluster.nodes[2].until_page("/readyz", 503, "counts as down: a read from the disk hangs").await;
    rows(session, "INSERT INTO t DEFAULT VALUES; ALTER TABLE t ADD w int").await;
    faulty.until_diagnosed("a read from the disk hangs").await;
    // It reaches no peer, but must not advise a recovery.
    let own = run(cluster.nodes[2].admin("doctor")).await.stdout;
    assert!(own.contains("is sick") && !own.contains("recover"), "{own}");

    faulty.end(2, "hung-reads");
    cluster.until_ready().await;
    let count = "SELECT count(*) - count(DISTINCT id), count(v), count(w), count(*) FROM t";
    let expected = rows(session, count).await;
    assert!(expected[0].starts_with("0|3000|0|"), "{expected:?}");
    assert_eq!(rows(&mut cluster.connect(2).await, count).await, expected);
    faulty.check_locks_are_lost(holder).await;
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
    let diagnosis = run(faulty.cluster.admin("doctor")).await.stdout;
    assert_eq!(diagnosis.matches("s ahead of").count(), 1, "{diagnosis}");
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
    faulty.until_rows(&format!("SELECT ({full}) > 2"), "t").await;
    // The timestamps follow the clock only with their next reservation, which that backup can precede.
    let recent = format!("SELECT ({full} AND time > now() - interval '1 day') > 0");
    eventually("a backup from the wrong time", async || {
        let is_recent = rows(session, &recent).await == ["t"];
        if !is_recent {
            rows(session, "SELECT quorate.backup(incremental => false)").await;
        }
        is_recent
    })
    .await;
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

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_refuses_exactly_the_times_that_timestamps_did_not_reflect() {
    let (faulty, other) = (FaultyCluster::start(1, &[]).await, crate::start(1, &[]).await);
    let (session, location) =
        (&mut faulty.cluster.connect(0).await, faulty.directory.path().join("b"));
    let backup = format!("SELECT quorate.backup('{}')", location.display());
    let restore = |name: &str, at: &str| {
        format!("SELECT quorate.restore('{}', 'postgres', '{name}', '{at}')", location.display())
    };
    let now = async |session: &mut Connection| rows(session, "SELECT now()").await.remove(0);
    let count_in = async |cluster: &Cluster, name: &str| {
        let mut target = cluster.nodes[0].target();
        target.parameters.insert("database".into(), name.into());
        rows(&mut Connection::open(&target).await.unwrap(), "SELECT count(*) FROM t").await
    };
    fs::create_dir(&location).unwrap();
    rows(session, "CREATE TABLE t (n int)").await;
    rows(session, &backup).await;
    rows(session, "INSERT INTO t VALUES (1)").await;
    rows(session, "SELECT pg_sleep(1)").await;
    let before = now(session).await;
    rows(session, "SELECT pg_sleep(14)").await;
    rows(session, &backup).await;

    faulty.begin(0, "seconds-behind");
    let lead = async || faulty.cluster.nodes[0].metric("timestamps_ahead_seconds").await;
    eventually("the node notices the jump", async || lead().await > 0).await;
    rows(session, "INSERT INTO t VALUES (2)").await;
    let during = now(session).await;
    // The last backup seems to cover that time, and knows nothing of the jump.
    assert_eq!(code(session.query(&restore("during", &during)).await), "55000");
    rows(session, &restore("before", &before)).await;
    assert_eq!(count_in(&faulty.cluster, "before").await, ["1"]);

    rows(session, "SELECT pg_sleep(20)").await;
    let after = now(session).await;
    rows(session, &backup).await;
    assert_eq!(lead().await, 0);
    assert_eq!(code(session.query(&format!("SET quorate.read_at = '{during}'")).await), "55000");
    for cluster in [&faulty.cluster, &other] {
        let session = &mut cluster.connect(0).await;
        assert_eq!(code(session.query(&restore("during", &during)).await), "55000");
        rows(session, &restore("after", &after)).await;
        assert_eq!(count_in(cluster, "after").await, ["2"]);
    }
}

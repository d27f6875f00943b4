//! Unmodified consumers, through the kill of their node.

use std::collections::BTreeSet;
use std::time::Instant;

use futures_util::future::join_all;
use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, Node, connect, eventually, rows, url};
use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};
use testkit::proxy::{ANY_PORT, Proxy};

use crate::start;

const SCHEMA: &str = "CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE TABLE accounts (id int PRIMARY KEY, balance numeric, seat int UNIQUE);
    CREATE TABLE log (id int, at timestamptz, moods mood[], note jsonb, raw bytea, span interval);
    CREATE TABLE even (id int PRIMARY KEY, n int, secret text);
    ALTER TABLE log REPLICA IDENTITY FULL";
const PUBLISHER: &str = "INSERT INTO accounts SELECT n, 0, n FROM generate_series(0, 999) n;
    INSERT INTO even SELECT n, n, 'secret' FROM generate_series(0, 99) n;
    CREATE PUBLICATION p FOR TABLE accounts, log, even (id, n) WHERE (n % 2 = 0)";
/// The first two statements swap unique values.
const WRITES: &str = "UPDATE accounts SET seat = -1 - seat WHERE id IN ($, $ + 1);
    UPDATE accounts SET seat = (-1 - seat) # 1, balance = balance + 1.5 WHERE id IN ($, $ + 1);
    UPDATE even SET n = n + 1 WHERE id = $;
    DELETE FROM log WHERE id = $ AND random() < 0.1;
    INSERT INTO log VALUES ($, now(), '{ok,NULL}', '{\"a\": [1]}', '\\x00ff', '1 day -2 s')";

/// Whether one stream runs, on the node with this number.
async fn streams_on(session: &mut Connection, node: u32) -> bool {
    let sql = format!(
        "SELECT FROM pg_stat_replication WHERE pid / 1000000 = {node} AND state = 'streaming'"
    );
    session.query(&sql).await.is_ok_and(|it| it.rows.len() == 1)
}

/// Kills the first node once it streams, and waits for the second to continue.
async fn fail_over(cluster: &mut Cluster) {
    let session = &mut cluster.connect(2).await;
    eventually("a stream", async || streams_on(session, 1).await).await;
    cluster.nodes[0].kill();
    let killed = Instant::now();
    eventually("the takeover", async || streams_on(session, 2).await).await;
    println!("the stream was current again {:.1?} after the kill", killed.elapsed());
}

/// Runs transactions on four sessions until `work` ends. `$` is an even number for each session.
async fn under_writes(port: u16, sql: &str, work: impl Future<Output = ()>) {
    let is_done = std::cell::Cell::new(false);
    let write = async |number: u32| {
        let (mut session, sql) = (connect(port).await, sql.replace('$', &number.to_string()));
        let mut committed = 0;
        while !is_done.get() {
            committed += u32::from(session.query(&sql).await.is_ok());
            // Sleep (pace): a light load suffices.
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
        assert!(committed > 0);
        committed
    };
    let work = async {
        work.await;
        is_done.set(true);
    };
    let (counts, ()) = tokio::join!(join_all([0, 2, 4, 6].map(&write)), work);
    println!("{} transactions", counts.iter().sum::<u32>());
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-replication"]
async fn postgresql_sends_the_same_messages() {
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    super::messages::check_steps(postgres.port).await;
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    super::order::check_order(postgres.port).await;
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    super::departures::check_departures(postgres.port).await;
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    super::moments::check_moments(postgres.port).await;
    let postgres = Postgres::start(0, "--fsync=off --wal-level=logical").await;
    super::large::check_large_values(postgres.port, super::large::OMITTED_LENGTH).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-replication"]
async fn a_subscriber_ends_with_equal_tables() {
    for options in ["binary = false", "binary = true, origin = none, two_phase, failover"] {
        subscribe(options).await;
    }
}

async fn subscribe(options: &str) {
    let postgres = Postgres::start(0, "--fsync=off --wal-retrieve-retry-interval=500").await;
    // The subscriber may run as another user.
    let mut cluster = start(3, &["--insecure"]).await;
    let (ours, theirs) = (&mut cluster.connect(2).await, &mut connect(postgres.port).await);
    rows(theirs, SCHEMA).await;
    rows(ours, &format!("{SCHEMA}; {PUBLISHER}")).await;
    let [first, second, third] = [0, 1, 2].map(|it| cluster.nodes[it].port);
    let hosts = url(second).replace('@', &format!("@127.0.0.1:{first},"));
    let work = async {
        rows(
            theirs,
            &format!("CREATE SUBSCRIPTION s CONNECTION '{hosts}' PUBLICATION p WITH ({options})"),
        )
        .await;
        let copying = "SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r'";
        eventually("the copy", async || rows(theirs, copying).await.is_empty()).await;
        let errors = "SELECT apply_error_count + sync_error_count FROM pg_stat_subscription_stats";
        assert_eq!(rows(theirs, errors).await, ["0"]);
        fail_over(&mut cluster).await;
    };
    under_writes(third, WRITES, work).await;
    // A rewrite must not truncate a table that the subscriber references.
    rows(theirs, "CREATE TABLE cards (owner int REFERENCES accounts)").await;
    // Nor may it reset a column that only the subscriber has.
    rows(theirs, "ALTER TABLE accounts ADD note text; UPDATE accounts SET note = 'own'").await;
    rows(ours, "ALTER TABLE accounts ALTER balance TYPE numeric(12) USING balance + 1").await;
    let end = rows(ours, "SELECT pg_current_wal_lsn()").await.remove(0);
    let confirmed = format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots");
    eventually("the subscriber", async || rows(ours, &confirmed).await == ["t"]).await;
    assert_eq!(rows(theirs, "SELECT DISTINCT note FROM accounts").await, ["own"]);
    rows(theirs, "ALTER TABLE accounts DROP note").await;
    for sql in ["TABLE accounts ORDER BY 1", "TABLE log ORDER BY 1, 2"] {
        assert_eq!(rows(ours, sql).await, rows(theirs, sql).await);
    }
    let published = rows(ours, "SELECT id, n, NULL FROM even WHERE n % 2 = 0 ORDER BY 1").await;
    assert_eq!(published, rows(theirs, "TABLE even ORDER BY 1").await);
    rows(theirs, "DROP SUBSCRIPTION s").await;
    assert!(rows(ours, "TABLE pg_replication_slots").await.is_empty());
}

/// Debezium's engine, with its offsets.
struct Debezium {
    balancer: Proxy,
    home: tempfile::TempDir,
}

impl Debezium {
    const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/sql-drivers/debezium");

    async fn install(cluster: &Cluster) -> Self {
        let home = tempfile::tempdir().unwrap();
        let (source, jars) = (Self::SOURCE, home.path().display());
        let copy =
            format!("mvn -q -f {source} dependency:copy-dependencies -DoutputDirectory={jars}");
        output(command(&copy)).await;
        let nodes = Vec::from_iter(cluster.nodes.iter().map(Node::client_address));
        Self { balancer: Proxy::start(ANY_PORT, &nodes).await, home }
    }

    /// The IDs of new rows and of messages, up to this one.
    async fn follow_until(&self, last: i32) -> Vec<i32> {
        let (source, port) = (Self::SOURCE, self.balancer.address().port());
        let mut java = command(&format!(
            "java -XX:TieredStopAtLevel=1 -cp * {source}/Follow.java {port} {last}"
        ));
        java.current_dir(&self.home);
        output(java).await.lines().map_while(|line| line.parse().ok()).collect()
    }
}

/// Kills the streaming node once the slot has moved, while the third node runs these transactions.
async fn fail_over_under_writes(cluster: &mut Cluster, sql: &str) {
    let session = &mut cluster.connect(2).await;
    let stored = "SELECT confirmed_flush_lsn FROM pg_replication_slots";
    let (before, writers) = (rows(session, stored).await, cluster.nodes[2].port);
    let kill = async {
        eventually("progress", async || rows(session, stored).await != before).await;
        fail_over(cluster).await;
    };
    under_writes(writers, sql, kill).await;
}

#[tokio::test]
#[ignore = "needs Java and Maven: cargo xtask sql-replication"]
async fn debezium_delivers_every_event_of_an_outbox() {
    let mut cluster = start(3, &[]).await;
    let (debezium, session) = (Debezium::install(&cluster).await, &mut cluster.connect(2).await);
    rows(session, "CREATE TABLE outbox (id serial PRIMARY KEY); CREATE PUBLICATION dbz_publication FOR TABLE outbox").await;
    rows(session, "CREATE TABLE sent (id int)").await;
    // Each transaction has one event in the table, and one in a message.
    let writes = "INSERT INTO outbox DEFAULT VALUES;
        INSERT INTO sent VALUES (lastval()), (-lastval());
        DELETE FROM outbox WHERE id = lastval();
        SELECT pg_logical_emit_message(true, 'outbox', (-lastval())::text)";
    let disturb = async {
        eventually("a stream", async || streams_on(session, 1).await).await;
        fail_over_under_writes(&mut cluster, writes).await;
        rows(session, "INSERT INTO outbox VALUES (0); INSERT INTO sent VALUES (0)").await;
    };
    let (received, ()) = tokio::join!(debezium.follow_until(0), disturb);
    let distinct = Vec::from_iter(BTreeSet::from_iter(&received).iter().map(ToString::to_string));
    assert_eq!(distinct, rows(session, "TABLE sent ORDER BY 1").await);
    println!("{} events, {} repeated", distinct.len(), received.len() - distinct.len());
}

#[tokio::test]
#[ignore = "needs Java and Maven: cargo xtask sql-replication"]
async fn debezium_continues_within_a_transaction_and_on_another_node() {
    let mut cluster = start(3, &[]).await;
    let (debezium, session) = (Debezium::install(&cluster).await, &mut cluster.connect(2).await);
    let follow_until = async |last| debezium.follow_until(last).await;
    let insert =
        |count| format!("INSERT INTO t (note) SELECT 'x' FROM generate_series(1, {count})");
    rows(session, "CREATE TABLE t (id serial PRIMARY KEY, note text)").await;
    rows(session, &insert(100)).await;

    // It stops after the first row of a transaction, and then in its middle.
    let after_snapshot = async {
        let slots = "TABLE pg_replication_slots";
        eventually("the slot", async || !rows(session, slots).await.is_empty()).await;
        rows(session, &insert(1)).await;
        rows(session, &insert(1000)).await;
    };
    assert_eq!(tokio::join!(follow_until(102), after_snapshot).0, Vec::from_iter(1..=102));
    assert_eq!(follow_until(600).await, Vec::from_iter(103..=600));

    let disturb = async {
        fail_over_under_writes(&mut cluster, &insert(3)).await;
        rows(session, "INSERT INTO t VALUES (0)").await;
    };
    let (received, ()) = tokio::join!(follow_until(0), disturb);
    let expected =
        rows(session, "SELECT id FROM t WHERE id NOT BETWEEN 1 AND 600 ORDER BY 1").await;
    assert_eq!(
        Vec::from_iter(BTreeSet::from_iter(&received).iter().map(ToString::to_string)),
        expected
    );
    println!("{} rows, {} repeated", expected.len(), received.len() - expected.len());
}

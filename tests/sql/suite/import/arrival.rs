//! What `--check` accepts arrives.

use sql_tests::cluster::{eventually, rows};
use testkit::processor;

use super::{Move, SMALL};

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn accepted_rows_are_not_judged_again() {
    let schema = "ALTER DATABASE shop SET TimeZone = 'Asia/Tokyo'; SET TimeZone = 'Asia/Tokyo'; \
        CREATE FUNCTION is_open() RETURNS bool RETURN NOT EXISTS (SELECT FROM log); \
        CREATE DOMAIN ticket AS int CHECK (is_open()); \
        CREATE TABLE shifts (id ticket PRIMARY KEY, begins timestamptz, \
          day date CHECK (day = begins::date), body text); \
        ALTER TABLE shifts ALTER body SET STORAGE EXTERNAL; \
        INSERT INTO shifts SELECT n, '2026-03-02 06:00', '2026-03-02', repeat('x', 2000 * n - 1999) \
          FROM generate_series(1, 3) n; \
        INSERT INTO log VALUES (1)";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    shop.expect(&["--check"], 0, "The import can start").await;
    let _follower = shop.following().await;
    let changes = "UPDATE shifts SET begins = begins + '1 hour'; DELETE FROM shifts WHERE id = 2";
    rows(&mut shop.source().await, changes).await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn rows_are_found_and_updated_by_their_values() {
    let schema = r#"CREATE TABLE audit (subject regclass, others regclass[], action text);
        INSERT INTO audit VALUES ('audit', '{t}', 'a'), ('audit', NULL, 'b'), ('t', '{t}', 'c');
        CREATE TYPE pair AS (a int, b text);
        CREATE TABLE odd (id int[], code char(3), copied text, sent pair, bits bit(2), data bytea,
            seat int UNIQUE, PRIMARY KEY (id, code));
        INSERT INTO odd SELECT ARRAY[n], 'a', '', NULL, '01', '', n FROM generate_series(1, 4) n"#;
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let (_follower, source) = (shop.following().await, &mut shop.source().await);
    let changes = r#"DELETE FROM audit WHERE action <> 'c'; UPDATE audit SET action = 'd';
        UPDATE odd SET copied = (ARRAY['NULL', NULL, E' \'"\\{,', ''])[seat], sent = (seat, '"'),
            bits = '10', data = '\x5c22'"#;
    rows(source, changes).await;
    shop.expect(&["--compare"], 0, "rows are equal").await;
    rows(source, "UPDATE odd SET seat = -seat; UPDATE odd SET seat = 5 + seat").await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_reader_of_the_copy_is_named_and_then_ended() {
    let shop = Move::prepare(SMALL).await;
    let source = &mut shop.source().await;
    // The stream must outlast the wait.
    rows(source, "ALTER SYSTEM SET wal_sender_timeout = '5s'").await;
    rows(source, "SELECT pg_reload_conf()").await;
    let (follower, reader) = (shop.following().await, &mut shop.target().await);
    rows(reader, "BEGIN; TABLE log").await;
    let sender = rows(source, "SELECT pid FROM pg_stat_replication").await;
    rows(source, "TRUNCATE log; UPDATE t SET n = 1").await;
    let _follower =
        follower.until("Waiting for the session").await.until("Ending the session").await;
    assert_eq!(rows(source, "SELECT pid FROM pg_stat_replication").await, sender);
    shop.until_copied("SELECT sum(n) FROM t", "2").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_event_trigger_does_not_stop_the_switch() {
    let schema = "CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql \
          AS 'BEGIN INSERT INTO t SELECT max(id) + 1, 0 FROM t; END'; \
        CREATE EVENT TRIGGER audit ON ddl_command_end EXECUTE FUNCTION note()";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let skips = ["--follow", "--skip=EVENT TRIGGER audit", "--skip=FUNCTION public.note()"];
    shop.spawn(&skips).until("Following").await;
    shop.expect(&["--switch", "--watch=0"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_url_of_a_managed_service_works_through_the_fence() {
    let mut shop = Move::prepare(SMALL).await;
    shop.source_url += "?channel_binding=prefer&target_session_attrs=read-write&keepalives_idle=30";
    drop(shop.following().await);
    shop.expect(&["--switch", "--watch=0", "--reuse-comparison=3600"], 0, "Comparing 0 of 2").await;
    shop.assert_clean().await;
}

/// The goal is twice, which an unoptimised build does not reliably meet. This only guards against a
/// return to deletions and insertions.
///
/// `QUORATE_ROWS` sets another size. The two tables are equal, and take turns to even out the
/// storage's background work.
#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn following_an_update_costs_less_than_three_times_the_update() {
    let count: u32 = std::env::var("QUORATE_ROWS").map_or(20_000, |rows| rows.parse().unwrap());
    let create = |name| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, n int, name text, at timestamptz); \
             INSERT INTO {name} SELECT id, 0, 'name ' || id, now() FROM generate_series(1, {count}) id; \
             CREATE INDEX ON {name} (name)"
        )
    };
    let schema = format!("{}; {}", create("followed"), create("direct"));
    let mut shop = Move::prepare(&schema).await;
    let follower = shop.following().await;
    let processes = [shop.cluster.nodes[0].running().id(), follower.child.id().unwrap()];
    let spent = || processes.map(|id| processor::time(id).unwrap().as_secs_f64());
    let (source, target) = (&mut shop.source().await, &mut shop.target().await);
    rows(target, "SET default_transaction_read_only = off").await;
    let (mut direct, mut node, mut import) = (0.0, 0.0, 0.0);
    for round in 1..=3 {
        let start = spent();
        rows(target, "UPDATE direct SET n = n + 1").await;
        // Reading the rows waits for the end of the commit's work.
        rows(target, "SELECT sum(n) FROM direct").await;
        let middle = spent();
        rows(source, "UPDATE followed SET n = n + 1").await;
        let end = rows(source, "SELECT pg_current_wal_lsn()").await.remove(0);
        let is_applied = format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots");
        eventually("the update", async || rows(source, &is_applied).await == ["t"]).await;
        assert_eq!(
            rows(target, "SELECT sum(n) FROM followed").await,
            [(round * count).to_string()]
        );
        let end = spent();
        direct += middle[0] - start[0];
        node += end[0] - middle[0];
        import += end[1] - middle[1];
    }
    println!(
        "processor seconds for {count} rows: {direct:.1} direct, {node:.1} + {import:.1} followed"
    );
    assert!(node + import < 3.0 * direct);
}

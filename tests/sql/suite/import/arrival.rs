//! What `--check` accepts arrives.

use sql_tests::cluster::rows;

use super::{Move, SMALL};

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn accepted_rows_are_not_judged_again() {
    let schema = "ALTER DATABASE shop SET TimeZone = 'UTC'; SET TimeZone = 'Asia/Tokyo'; \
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
    let changes = "SET TimeZone = 'Asia/Tokyo'; \
        UPDATE shifts SET begins = begins + '1 hour'; DELETE FROM shifts WHERE id = 2";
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

/// Deletions and insertions, or a statement for each row, would cost several times as much.
#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_update_of_many_rows_arrives_as_few_updates() {
    let schema = "CREATE TABLE followed (id int PRIMARY KEY, n int, name text, at timestamptz); \
        INSERT INTO followed SELECT id, 0, 'name ' || id, now() FROM generate_series(1, 10000) id; \
        CREATE INDEX ON followed (name)";
    let shop = Move::prepare(schema).await;
    let (_follower, target) = (shop.following().await, &mut shop.target().await);
    rows(target, "SELECT pg_stat_statements_reset()").await;
    rows(&mut shop.source().await, "UPDATE followed SET n = n + 1").await;
    shop.until_copied("SELECT n FROM followed WHERE id = 10000", "1").await;
    let writes = "SELECT split_part(query, ' ', 1), sum(calls), sum(rows) FROM pg_stat_statements \
        WHERE query ~ 'public[.]followed' GROUP BY 1";
    assert_eq!(rows(target, writes).await, ["UPDATE|2|10000"]);
}

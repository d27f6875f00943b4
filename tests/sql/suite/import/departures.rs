//! Dropped tables and detached partitions do not restart a move.

use sql_tests::cluster::rows;

use super::interruptions::until_blocked;
use super::{Move, SMALL};

/// Foreign keys lead to the partitions, and from them. A dump's labels lack the line ends of names.
const DAYS: &str = r#"CREATE TABLE days (id int PRIMARY KEY, t int REFERENCES t) PARTITION BY LIST (id);
    CREATE TABLE "Mon day" PARTITION OF days FOR VALUES IN (1);
    CREATE TABLE tuesday PARTITION OF days FOR VALUES IN (2);
    CREATE TABLE wednesday PARTITION OF days FOR VALUES IN (3);
    CREATE TABLE thursday PARTITION OF days FOR VALUES IN (4);
    CREATE INDEX ON days (t); CREATE SEQUENCE U&"two\000Alines";
    CREATE TABLE notes (day int CONSTRAINT U&"day\000Akey" REFERENCES days ON DELETE CASCADE);
    COMMENT ON CONSTRAINT U&"day\000Akey" ON notes IS 'kept';
    CREATE TABLE staging (id serial PRIMARY KEY);
    GRANT SELECT ON ALL TABLES IN SCHEMA public TO clerk; GRANT USAGE ON staging_id_seq TO clerk;
    INSERT INTO days VALUES (1, 1), (2, 2), (3, 2), (4, 2); INSERT INTO notes VALUES (1), (2), (3)"#;
const DROP_MONDAY: &str = r#"UPDATE days SET t = t; DELETE FROM notes WHERE day = 1;
    ALTER TABLE days DETACH PARTITION "Mon day"; DROP TABLE "Mon day"; DELETE FROM t WHERE id = 1"#;

impl Move {
    async fn assert_same_tables(&self) {
        let sql = "SELECT relname, relispartition, relacl, ARRAY(SELECT contype FROM pg_constraint \
              WHERE conrelid = c.oid AND confrelid = 't'::regclass), \
            ARRAY(SELECT obj_description(oid, 'pg_constraint') FROM pg_constraint \
              WHERE conrelid = c.oid AND conname ~ '^day.key$' AND conparentid = 0) \
            FROM pg_class c WHERE relnamespace = 'public'::regnamespace ORDER BY 1";
        assert_eq!(
            rows(&mut self.target().await, sql).await,
            rows(&mut self.source().await, sql).await
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_follower_takes_on_dropped_and_detached_tables() {
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}")).await;
    let (follower, source) = (shop.following().await, &mut shop.source().await);
    // The amendment must wait for the end of the migration.
    let migration = format!(
        "BEGIN; {DROP_MONDAY}; CREATE TABLE later (id int PRIMARY KEY); COMMIT; \
         SELECT pg_sleep(4); ALTER TABLE later ADD n int"
    );
    rows(source, &migration).await;
    drop(follower.until(r#"DROP TABLE public."Mon day""#).await.until("Following:").await);

    // The copy has yet to apply the deletion of the notes, and the last changes of each table.
    let migration = "DELETE FROM notes; INSERT INTO staging DEFAULT VALUES; TRUNCATE staging, log; \
        DROP TABLE staging; ALTER TABLE days DETACH PARTITION wednesday; DROP TABLE wednesday; \
        CREATE TABLE wednesday PARTITION OF days FOR VALUES IN (3, 5); INSERT INTO days VALUES (5, 2); \
        ALTER TABLE days DETACH PARTITION thursday; INSERT INTO thursday VALUES (6, 2)";
    rows(source, migration).await;
    rows(source, "ALTER TABLE days DETACH PARTITION tuesday CONCURRENTLY").await;
    shop.expect(&["--compare"], 0, "rows are equal").await;
    shop.assert_same_tables().await;

    rows(source, "UPDATE thursday SET id = -id; DROP TABLE tuesday").await;
    shop.switch().await;
    shop.assert_same_tables().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_first_copy_outlasts_dropped_tables() {
    // The largest tables are copied first.
    let sizes = r#"INSERT INTO log SELECT generate_series(1, 300); ANALYZE;
        UPDATE pg_class SET relpages = 9 WHERE relname = 'Mon day'"#;
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}; {sizes}")).await;
    // An open transaction holds back the slot, until the copy of `log` can be blocked.
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow", "--jobs=1"]).until("older transactions").await;
    let blocker = &mut shop.target().await;
    rows(blocker, "BEGIN; TABLE log").await;
    rows(source, "COMMIT").await;
    until_blocked(&mut shop.target().await, "TRUNCATE public.log").await;
    // One table has been copied, and the other has not. `t` gets a later snapshot than both.
    rows(source, DROP_MONDAY).await;
    rows(source, "ALTER TABLE days DETACH PARTITION thursday; DROP TABLE thursday").await;
    rows(source, "VACUUM FULL t").await;
    rows(blocker, "COMMIT").await;
    let _follower = follower.until("Following:").await;
    shop.switch().await;
    shop.assert_same_tables().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_detached_partition_with_a_view_ends_the_import() {
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}; CREATE VIEW v AS TABLE thursday")).await;
    drop(shop.following().await);
    rows(&mut shop.source().await, "ALTER TABLE days DETACH PARTITION thursday").await;
    shop.expect(&["--switch"], 1, "other objects depend on it").await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn other_objects_take_the_names_of_dropped_ones() {
    let schema = "CREATE TABLE jobs (id serial PRIMARY KEY); \
        CREATE TABLE events (n int) PARTITION BY LIST (n); \
        CREATE TABLE keyless PARTITION OF events DEFAULT";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    drop(shop.following().await);
    let migration = "DROP TABLE jobs, log; CREATE TABLE log (n int) PARTITION BY LIST (n); \
        CREATE SEQUENCE jobs_id_seq START 7; ALTER TABLE events DETACH PARTITION keyless";
    rows(&mut shop.source().await, migration).await;
    shop.switch().await;
    shop.assert_same_tables().await;
    let identity = "SELECT relreplident FROM pg_class WHERE relname = 'keyless'";
    assert_eq!(rows(&mut shop.target().await, identity).await, ["d"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_table_can_go_before_it_is_published() {
    let shop = Move::prepare(SMALL).await;
    let source = &mut shop.source().await;
    rows(source, "BEGIN; TABLE log").await;
    let follower = shop.spawn(&["--follow"]).until("that uses public.log").await;
    rows(source, "DROP TABLE log; COMMIT").await;
    drop(follower.until("Following:").await);
    shop.switch().await;
    shop.assert_same_tables().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_interrupted_amendment_outlasts_later_migrations() {
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}")).await;
    drop(shop.following().await);
    let source = &mut shop.source().await;
    rows(source, &format!("{DROP_MONDAY}; CREATE TABLE rooms (area circle)")).await;
    shop.expect(&["--compare"], 1, "--skip 'TABLE public.rooms'").await;
    let migration = "DROP TABLE rooms, staging; CREATE TABLE staging (line text PRIMARY KEY); \
        CREATE TABLE friday PARTITION OF days FOR VALUES IN (5); INSERT INTO staging VALUES ('a'); \
        INSERT INTO days VALUES (5, 2); INSERT INTO notes VALUES (5)";
    rows(source, migration).await;
    shop.expect(&["--compare", "--skip=TABLE public.rooms"], 0, "rows are equal").await;
    shop.switch().await;
    shop.assert_same_tables().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_first_copy_awaits_a_new_partition_for_its_keys() {
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}")).await;
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow"]).until("older transactions").await;
    let migration = "CREATE TABLE friday PARTITION OF days FOR VALUES IN (5); \
        INSERT INTO days VALUES (5, 2); INSERT INTO notes VALUES (5); COMMIT";
    rows(source, migration).await;
    drop(follower.until("need newer changes").await.until("Following:").await);
    shop.switch().await;
    shop.assert_same_tables().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_row_in_the_place_of_a_dropped_partition_ends_the_first_copy() {
    let others = "CREATE TABLE others PARTITION OF days DEFAULT";
    let shop = Move::prepare(&format!("{SMALL}; {DAYS}; {others}")).await;
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow"]).until("older transactions").await;
    rows(source, &format!("{DROP_MONDAY}; INSERT INTO days VALUES (1, 2); COMMIT")).await;
    follower.ends(1, "DDL during the first copy").await;
    shop.assert_clean().await;
}

//! What stops an import, and what the source looks like afterwards.

use sql_tests::cluster::{connect, eventually, rows, url};

use super::{Move, SHOP, SMALL, shop_url};

async fn abandon(shop: &Move) {
    shop.expect(&["--abandon"], 0, "Abandoned").await;
    shop.assert_clean().await;
    rows(&mut shop.cluster.connect(0).await, "DROP DATABASE IF EXISTS shop (FORCE)").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn ddl_stops_the_import_but_not_the_application() {
    let shop =
        Move::prepare(&format!("{SMALL}; CREATE TABLE u (); CREATE VIEW w AS TABLE u")).await;
    for (sql, message) in [
        ("ALTER TABLE t ADD x int; UPDATE t SET x = 1", "public.t was altered"),
        ("ALTER TABLE u RENAME TO v", "public.u was dropped"),
        ("DROP TABLE v CASCADE", "public.w was dropped"),
        ("ALTER TABLE log ADD CHECK (n > 0)", "public.log was altered"),
        ("ALTER TABLE t DROP CONSTRAINT t_pkey", "identity of public.t is gone"),
    ] {
        let follower = shop.following().await;
        rows(&mut shop.source().await, sql).await;
        follower.ends(1, message).await;
        // The rest of a migration must not meet the publication.
        shop.assert_clean().await;
        shop.expect(&["--switch"], 1, "the schema has changed").await;
        rows(&mut shop.source().await, "UPDATE t SET n = 1; DELETE FROM log").await;
        abandon(&shop).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_wrong_copy_is_never_switched_to() {
    let shop = Move::prepare(SMALL).await;
    shop.expect(&["--switch"], 1, "no import is under way").await;
    let follower = shop.following().await;
    let other = shop_url(shop.cluster.nodes[0].port) + "2";
    shop.expect(&["--follow", "--url", &other], 1, "into another copy").await;
    shop.expect(&["--abandon", "--url", &other], 1, "a running command").await;

    rows(&mut shop.target().await, "BEGIN READ WRITE; DELETE FROM t WHERE id = 1; COMMIT").await;
    shop.expect(&["--switch"], 1, "the copy differs").await;
    rows(&mut shop.source().await, "UPDATE t SET n = 1").await;
    follower.ends(1, "public.t has 1 of 2 changed rows").await;

    let skip = "SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) \
        FROM pg_replication_slots";
    eventually("a free slot", async || shop.source().await.query(skip).await.is_ok()).await;
    shop.expect(&["--follow"], 1, "is ahead of the copy").await;
    rows(&mut shop.cluster.connect(0).await, "DROP DATABASE shop (FORCE)").await;
    abandon(&shop).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_unsupported_object_can_be_skipped() {
    let shop = Move::prepare(&format!("{SMALL}; CREATE RULE r AS ON DELETE TO t DO NOTHING")).await;
    shop.expect(&["--follow"], 1, "--skip 'RULE public.t r'").await;
    shop.expect(&["--switch"], 1, "the copy is incomplete").await;
    shop.spawn(&["--follow", "--skip", "RULE public.t r"]).until("Following").await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_writer_that_overrides_the_fence_is_found() {
    let shop = Move::prepare(SHOP).await;
    drop(shop.following().await);
    let write = "BEGIN READ WRITE; INSERT INTO log VALUES (1)";
    for (end, writer) in [
        ("COMMIT", "a client of public.log"),
        ("", "the session"),
        ("PREPARE TRANSACTION 'p'", "the prepared transaction 'p'"),
    ] {
        let (switch, blocker) = shop.stalled_switch(&["--switch"]).await;
        let mut source = shop.source().await;
        rows(&mut source, &format!("{write}; {end}")).await;
        drop(blocker);
        switch.ends(1, writer).await;
        rows(&mut shop.source().await, "INSERT INTO log VALUES (2)").await;
    }
    rows(&mut shop.source().await, "ROLLBACK PREPARED 'p'").await;

    let switch = shop.spawn(&["--switch", "--watch=600"]).until("Switched").await;
    rows(&mut shop.source().await, &format!("{write}; COMMIT")).await;
    drop(switch);
    shop.expect(&["--abandon"], 1, "already switched").await;
    shop.expect(&["--switch", "--watch=0"], 5, "its change of public.log").await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_skipped_table_takes_its_parts_along() {
    let table = r#"CREATE TABLE "Rooms" (id serial PRIMARY KEY, area circle, t int REFERENCES t)
            PARTITION BY HASH (id);
        CREATE TABLE room PARTITION OF "Rooms" FOR VALUES WITH (MODULUS 1, REMAINDER 0);
        CREATE INDEX ON "Rooms" (t); GRANT SELECT (id), INSERT ON "Rooms" TO clerk;
        COMMENT ON COLUMN "Rooms".id IS 'x'"#;
    let shop = Move::prepare(&format!("{SMALL}; {table}")).await;
    let skip = "--skip=TABLE public.Rooms";
    shop.expect(&["--check", skip], 0, "The import can start").await;
    shop.expect(&["--follow"], 1, "--skip 'TABLE public.Rooms'").await;
    shop.spawn(&["--follow", skip]).until("Following").await;
    rows(&mut shop.source().await, r#"CREATE INDEX ON "Rooms" USING gist (area)"#).await;
    shop.expect(&["--switch", "--watch=0"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_import_of_the_released_format_can_only_be_abandoned() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let downgrade = "SET default_transaction_read_only = off; COMMIT; \
        DROP TABLE quorate_import.dump, quorate_import.comparisons; \
        ALTER TABLE quorate_import.state DROP is_amending, DROP late_write; \
        UPDATE quorate_import.state SET version = 1";
    rows(&mut shop.target().await, downgrade).await;
    shop.expect(&["--follow"], 1, "or run --abandon and start again").await;
    abandon(&shop).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_clusters_own_database_is_writable_after_an_abandoned_import() {
    let mut shop = Move::prepare("").await;
    // The database `postgres` of the source has this locale.
    shop.cluster = crate::start(1, &["--locale=C"]).await;
    let server = &mut connect(shop.postgres.port).await;
    rows(server, SMALL).await;
    shop.source_url = shop.source_url.replace("/shop", "/postgres");
    let cluster = url(shop.cluster.nodes[0].port);
    shop.spawn(&["--follow", "--url", &cluster]).until("Following").await;
    shop.expect(&["--abandon", "--url", &cluster], 0, "Drop the copied objects").await;
    rows(&mut shop.cluster.connect(0).await, "DROP TABLE t, log").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_known_difference_outweighs_an_earlier_comparison() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    rows(&mut shop.target().await, "BEGIN READ WRITE; DELETE FROM t WHERE id = 1; COMMIT").await;
    shop.expect(&["--compare"], 1, "the copy differs").await;
    shop.expect(&["--switch", "--watch=0", "--reuse-comparison=3600"], 1, "the copy differs").await;
}

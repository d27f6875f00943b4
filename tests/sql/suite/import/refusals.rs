//! What stops an import, and what the source looks like afterwards.

use sql_tests::cluster::{eventually, rows};

use super::{Move, SHOP, SMALL, shop_url};

async fn abandon(shop: &Move) {
    shop.expect(&["--abandon"], 0, "Abandoned").await;
    shop.assert_clean().await;
    rows(&mut shop.cluster.connect(0).await, "DROP DATABASE IF EXISTS shop (FORCE)").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn ddl_stops_the_import_but_not_the_application() {
    let shop = Move::prepare(SMALL).await;
    for (sql, message) in [
        ("ALTER TABLE t ADD x int; UPDATE t SET x = 1", "public.t was altered"),
        ("CREATE TABLE u ()", "public.u was created"),
        ("CREATE INDEX ON log (n)", "public.log was altered"),
        ("ALTER TABLE t DROP CONSTRAINT t_pkey", "identity of public.t is gone"),
    ] {
        let follower = shop.following().await;
        rows(&mut shop.source().await, sql).await;
        follower.ends(1, message).await;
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

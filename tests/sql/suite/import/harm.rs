//! The import neither harms its source, nor misses a write there.

use sql_tests::cluster::{eventually, rows};

use super::interruptions::until_blocked;
use super::{Move, SHOP, SMALL};
use crate::code;

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_database_moves_without_a_superuser_and_a_late_writer_is_found() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let switch = shop.spawn(&["--switch", "--watch=2"]).until("Switched").await;
    // No fence can keep out a superuser.
    let late = &mut shop.source().await;
    rows(late, "BEGIN READ WRITE; INSERT INTO log VALUES (1)").await;
    assert_eq!(code(shop.clerk().await), "42501");
    let switch = switch.until("can commit there").await;
    // The clean-up needs the table.
    rows(late, "COMMIT").await;
    switch.ends(5, "still writes to PostgreSQL").await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_rewrite_after_the_comparison_prevents_the_switch() {
    let shop = Move::prepare(&format!("{SMALL}; CREATE MATERIALIZED VIEW slow AS SELECT 1")).await;
    drop(shop.following().await);
    let blocker = &mut shop.target().await;
    rows(blocker, "BEGIN; TABLE slow").await;
    let switch = shop.spawn(&["--switch", "--watch=0"]).until("rows are equal").await;
    rows(&mut shop.source().await, "ALTER TABLE t ALTER n TYPE int USING n + 100").await;
    rows(blocker, "COMMIT").await;
    switch.until("Comparing 1 of 2").await.ends(1, "public.t differs").await;
    rows(&mut shop.clerk().await.unwrap(), "UPDATE t SET n = 1").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_follower_notices_a_rewrite() {
    let shop = Move::prepare(SMALL).await;
    let follower = shop.following().await;
    rows(&mut shop.source().await, "ALTER TABLE t ALTER n TYPE int USING n + 100").await;
    follower.ends(1, "public.t differs").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_hangup_lifts_the_fence() {
    let shop = Move::prepare(SHOP).await;
    drop(shop.following().await);
    let (switch, _blocker) = shop.stalled_switch(&["--switch"]).await;
    switch.signal(libc::SIGHUP);
    switch.ends(1, "SIGHUP").await;
    rows(&mut shop.clerk().await.unwrap(), "INSERT INTO log VALUES (1)").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_suspended_import_loses_its_stream_and_can_be_abandoned() {
    let shop = Move::prepare(SMALL).await;
    let source = &mut shop.source().await;
    rows(source, "ALTER SYSTEM SET wal_sender_timeout = '5s'").await;
    rows(source, "SELECT pg_reload_conf()").await;
    let follower = shop.following().await;
    follower.signal(libc::SIGSTOP);
    // A shutdown of PostgreSQL would wait for it.
    let senders = "SELECT FROM pg_stat_replication";
    eventually("the sender's end", async || rows(source, senders).await.is_empty()).await;
    shop.expect(&["--abandon"], 0, "Abandoned").await;
    shop.assert_clean().await;
    follower.signal(libc::SIGCONT);
    follower.until("Another command has ended the import").await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_copy_of_a_table_gives_way_to_a_migration() {
    let shop = Move::prepare(SMALL).await;
    // An open transaction holds back the slot, until the copy of `t` can be blocked.
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow"]).until("older transactions").await;
    let blocker = &mut shop.target().await;
    rows(blocker, "BEGIN; TABLE t").await;
    rows(source, "COMMIT").await;
    until_blocked(&mut shop.target().await, "TRUNCATE public.t").await;
    rows(source, "TRUNCATE t").await;
    rows(blocker, "COMMIT").await;
    follower.until("Giving way").await.until("Following").await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_import_is_no_synchronous_standby() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let source = &mut shop.source().await;
    rows(source, "ALTER SYSTEM SET synchronous_standby_names = '*'").await;
    rows(source, "SELECT pg_reload_conf()").await;
    shop.fails_with(&["--check"], &["would count as a synchronous standby"]).await;
    shop.fails_with(&["--follow"], &["commits would wait for the import"]).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_late_write_to_an_unlogged_table_is_found() {
    let shop = Move::prepare(SHOP).await;
    drop(shop.following().await);
    let write = "BEGIN READ WRITE; INSERT INTO cache VALUES (1); COMMIT";
    let (switch, blocker) = shop.stalled_switch(&["--switch", "--watch=0"]).await;
    rows(&mut shop.source().await, write).await;
    drop(blocker);
    switch.ends(1, "a client of public.cache").await;

    drop(shop.spawn(&["--switch", "--watch=600"]).until("Switched").await);
    rows(&mut shop.source().await, "BEGIN READ WRITE; UPDATE cache SET visit = 11; COMMIT").await;
    shop.expect(&["--switch", "--watch=0"], 5, "its change of public.cache").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_slot_is_abandoned_without_its_publication_and_its_copy() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let source = &mut shop.source().await;
    let emergency = rows(source, "SELECT 'DROP PUBLICATION ' || pubname FROM pg_publication").await;
    rows(source, &emergency[0]).await;
    rows(&mut shop.cluster.connect(0).await, "DROP DATABASE shop (FORCE)").await;
    shop.expect(&["--abandon"], 0, "keep REPLICA IDENTITY FULL: public.log.").await;
    rows(source, "ALTER TABLE log REPLICA IDENTITY DEFAULT").await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_identity_that_must_stay_is_named() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    rows(&mut shop.source().await, "CREATE PUBLICATION events FOR ALL TABLES").await;
    shop.expect(&["--abandon"], 0, "ALTER TABLE ONLY public.log REPLICA IDENTITY DEFAULT;").await;
    rows(&mut shop.source().await, "DELETE FROM log").await;
}

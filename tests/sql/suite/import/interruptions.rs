//! Kills of the command and of both servers.

use std::cell::Cell;
use std::time::Duration;

use quorate_sql_client::Connection;
use sql_tests::cluster::{eventually, rows};
use tokio::time::sleep;

use super::{CHANGES, Move, Running, SETTINGS, SHOP, log_in};
use crate::code;

/// A repeated or missing transaction shows in `log`, which has no key, and in the foreign key.
pub(super) const WRITES: &str = r#"UPDATE accounts SET balance = balance + 0 WHERE id = 3;
    INSERT INTO log VALUES (5);
    WITH new AS (INSERT INTO accounts DEFAULT VALUES RETURNING id)
    INSERT INTO "Odd, one"."li""nes" SELECT id, 'new' FROM new;
    SELECT pg_sleep(0.05)"#;

pub(super) async fn until_blocked(session: &mut Connection, statement: &str) {
    let sql =
        format!("SELECT FROM pg_stat_activity WHERE state = 'active' AND query ~ '^{statement}'");
    eventually(statement, async || !rows(session, &sql).await.is_empty()).await;
}

impl Move {
    /// Holds a switch of [`SHOP`] within its pause, until the returned session ends.
    pub(super) async fn stalled_switch(&self, flags: &[&str]) -> (Running, Connection) {
        let mut blocker = self.target().await;
        rows(&mut blocker, "BEGIN READ WRITE; LOCK accounts IN ROW EXCLUSIVE MODE").await;
        let switch = self.spawn(flags).until("Stopping the writers").await;
        until_blocked(&mut self.target().await, "ALTER TABLE.*accounts").await;
        (switch, blocker)
    }

    async fn crash_node(&mut self) {
        self.cluster.nodes[0].kill();
        self.cluster.start_node(0);
        self.cluster.until_ready().await;
    }
}

/// Keeps writing to the source, through its crashes, until `work` ends.
pub(super) async fn under_writes(port: u16, work: impl Future<Output = ()>) {
    let is_done = Cell::new(false);
    let write = async {
        while !is_done.get() {
            let Ok(mut session) = log_in("clerk", port).await else {
                // Sleep (pace): each refused login costs PostgreSQL a process.
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            while !is_done.get() && session.query(WRITES).await.is_ok() {}
        }
    };
    tokio::join!(write, async {
        work.await;
        is_done.set(true);
    });
}

const PHASES: [&str; 7] = [
    "Creating roles",
    "Copying",
    "Building indexes",
    "Collecting statistics",
    "TRIGGER",
    "Comparing",
    "Following",
];

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_command_resumes_in_every_phase() {
    let shop = Move::prepare(SHOP).await;
    under_writes(shop.postgres.port, async {
        for phase in PHASES {
            // The previous command may have finished this phase before its kill.
            shop.spawn(&["--follow"]).until_any(&[phase, "Following"]).await;
        }
        let first = shop.following().await;
        let second = shop.spawn(&["--follow"]).until("Waiting for another command").await;
        drop(first);
        let second = second.until("Following").await;
        shop.switch().await;
        second.ends(0, "").await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_command_outlasts_crashes_of_both_servers() {
    let mut shop = Move::prepare(SHOP).await;
    under_writes(shop.postgres.port, async {
        let mut follower = shop.spawn(&["--follow"]);
        for (number, phase) in PHASES.into_iter().chain(["Following"]).enumerate() {
            follower = follower.until(phase).await;
            if number % 2 == 0 {
                shop.crash_node().await;
            } else {
                shop.postgres.crash(SETTINGS).await;
            }
        }
        shop.switch().await;
        follower.ends(0, "").await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn tables_from_different_snapshots_get_each_change_once() {
    let shop = Move::prepare(&format!("{SHOP}; ANALYZE")).await;
    // An open transaction holds back the slot, until the copy of `accounts` can be blocked.
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow", "--jobs=1"]).until("older transactions").await;
    let blocker = &mut shop.target().await;
    rows(blocker, "BEGIN; TABLE accounts").await;
    rows(source, "COMMIT").await;
    until_blocked(&mut shop.target().await, "TRUNCATE public.accounts").await;
    // The truncated tables are now empty at the first snapshot, which lacks these rows too.
    rows(source, "UPDATE visits SET page = 'x'").await;
    rows(source, CHANGES).await;
    rows(blocker, "COMMIT").await;
    follower.until("Copying 2 tables").await.until("Following").await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_writers_continue_after_a_failed_switch() {
    let mut shop = Move::prepare(SHOP).await;
    let follower = shop.following().await;
    let (switch, blocker) = shop.stalled_switch(&["--switch"]).await;
    assert_eq!(code(shop.source().await.query(WRITES).await), "25006");
    drop((switch, blocker));
    follower.until("accepts writes again").await;
    rows(&mut shop.source().await, WRITES).await;

    let (switch, _blocker) = shop.stalled_switch(&["--switch", "--max-pause=5"]).await;
    switch.ends(1, "--max-pause").await;
    rows(&mut shop.source().await, "INSERT INTO log VALUES (6)").await;

    let (switch, _blocker) = shop.stalled_switch(&["--switch", "--watch=0"]).await;
    shop.cluster.nodes[0].kill();
    let switch = switch.until("accepts writes again").await;
    rows(&mut shop.source().await, WRITES).await;
    shop.cluster.start_node(0);
    switch.ends(0, "").await;
    shop.assert_equal().await;
    shop.assert_clean().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_switch_needs_its_turn_and_ends_only_older_sessions() {
    let shop = Move::prepare(SHOP).await;
    drop(shop.following().await);
    let reader = &mut shop.target().await;
    let (switch, blocker) = shop.stalled_switch(&["--switch", "--watch=600"]).await;
    let cut = "SELECT pg_terminate_backend(pid, 60000) FROM pg_locks WHERE locktype = 'advisory'";
    rows(&mut shop.source().await, cut).await;
    drop(blocker);
    // It must begin its pause again.
    drop(switch.until("has lost its lock").await.until("Stopping").await.until("Switched").await);
    eventually("the reader's end", async || reader.query("SELECT").await.is_err()).await;

    let application = &mut shop.target().await;
    shop.switch().await;
    rows(application, WRITES).await;
}

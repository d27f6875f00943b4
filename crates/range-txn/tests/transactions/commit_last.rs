//! Commits whose home range skips its `Prepare`.

use quorate_range_txn::{Conflict, Transaction};

use crate::cluster::{Cluster, NO_NODE, Succession, code, run, text};

/// Locks and writes `a` and `c` in the home range, and `x` in another.
async fn locked_writes(cluster: &Cluster) -> Transaction {
    cluster.report_quorums();
    let mut transaction = cluster.begin(1);
    for key in ["a", "c", "x"] {
        transaction.put(key, "1").await.unwrap();
    }
    transaction
}

#[test]
fn the_home_needs_one_entry_and_no_intent() {
    run(async |cluster| {
        let transaction = locked_writes(cluster).await;
        cluster.take_events();
        transaction.commit().await.unwrap();
        cluster.sleep(100).await;
        assert_eq!(
            cluster.take_events(),
            "1>3 Prepare, r3 Prepare, 1>2 CommitLast, 2 timestamp, r2 CommitOne, \
             1>3 Resolve, r3 lazy Resolve"
        );
        cluster.assert_clean();
    });
}

#[test]
fn a_reader_sees_all_or_nothing_at_any_moment() {
    for event in ["r3 Prepare", "1>2 CommitLast", "2 timestamp", "r2 CommitOne", "1<2 CommitLast"] {
        // The longer delay makes the reader push.
        for delay_ms in [0, 100] {
            run(async |cluster| {
                let (transaction, held) = (locked_writes(cluster).await, cluster.hold(event));
                let commit = cluster.start(transaction.commit()).await;
                let mut reader = cluster.reader().await;
                let snapshot = reader.current_snapshot();
                let read =
                    async move { text(reader.get("x").await) + &text(reader.get("a").await) };
                let read = cluster.start(read).await;
                cluster.sleep(delay_ms).await;
                drop(held);
                let is_visible = commit.end().await.unwrap() < snapshot;
                assert_eq!(read.end().await, if is_visible { "x=1a=1" } else { "" }, "{event}");
            });
        }
    }
}

#[test]
fn a_second_timestamp_does_not_hide_a_commit_without_an_answer() {
    run(async |cluster| {
        cluster.report_quorums();
        let mut transaction = cluster.begin(1);
        transaction.write_covered("a".into(), Some("1".into())).await.unwrap();
        transaction.put("x", "1").await.unwrap();
        let (_entry, second) = (cluster.hold("r2 CommitOne"), cluster.hold("1>4 Commit"));
        let commit = cluster.start(transaction.commit()).await;
        let mut reader = cluster.reader().await;
        cluster.elect(2, 4, Succession::Crash);
        cluster.sleep(20).await;
        assert_eq!(text(reader.get("x").await), "x=1");
        drop(second);
        assert!(commit.end().await.unwrap() < reader.current_snapshot());
    });
}

#[test]
fn a_split_or_failover_at_any_moment_fails_no_commit() {
    for event in ["r3 Prepare", "1>2 CommitLast", "2 timestamp", "r2 CommitOne"] {
        for failover in [None, Some(Succession::Crash), Some(Succession::CrashLosingEntries)] {
            run(async |cluster| {
                let (transaction, held) = (locked_writes(cluster).await, cluster.hold(event));
                let commit = cluster.start(transaction.commit()).await;
                match failover {
                    Some(how) => cluster.elect(2, 4, how),
                    None => _ = cluster.split("b", 2),
                }
                drop(held);
                commit.end().await.unwrap();
                cluster.sleep(100).await;
                cluster.assert_clean();
                assert_eq!(cluster.rows().await, "a=1 c=1 x=1");
            });
        }
    }
}

#[test]
fn a_dropped_commit_is_atomic() {
    for (event, expected) in [("1>2 CommitLast", ""), ("1<2 CommitLast", "a=1 c=1 x=1")] {
        run(async |cluster| {
            let (transaction, held) = (locked_writes(cluster).await, cluster.hold(event));
            cluster.abandon(transaction.commit()).await;
            cluster.sleep(20).await;
            drop(held);
            cluster.sleep(20).await;
            cluster.assert_clean();
            assert_eq!(cluster.rows().await, expected);
        });
    }
}

#[test]
fn a_refusal_of_the_home_removes_the_other_intents() {
    run(async |cluster| {
        let transaction = locked_writes(cluster).await;
        cluster.elect(2, 4, Succession::Crash);
        cluster.write("a=rival").await;
        assert_eq!(transaction.commit().await, Err(Conflict::LockLost("a".into()).into()));
        cluster.sleep(20).await;
        cluster.assert_clean();
        assert_eq!(cluster.rows().await, "a=rival");
    });
}

#[test]
fn a_home_without_a_quorum_leaves_no_doubt() {
    run(async |cluster| {
        let transaction = locked_writes(cluster).await;
        cluster.elect(2, NO_NODE, Succession::Crash);
        cluster.kill(2);
        assert_eq!(code(transaction.commit().await), "58000");
        cluster.write("x=2").await;
    });
}

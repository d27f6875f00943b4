//! The anomalies that each level permits and prevents.

use quorate_range_placement::Span;
use quorate_range_txn::Isolation::{ReadCommitted, RepeatableRead, Serializable};
use quorate_range_txn::LockMode::{NoKeyUpdate, Update};
use quorate_range_txn::{Conflict, Isolation, ScanOptions, Transaction, Wait};

use crate::cluster::{Cluster, all_rows, code, run, text};

const LEVELS: [Isolation; 3] = [ReadCommitted, RepeatableRead, Serializable];

#[test]
fn no_level_reads_uncommitted_or_intermediate_values() {
    for level in LEVELS {
        run(async |cluster| {
            let mut aborted = cluster.writing(1, "a=aborted").await;
            let mut writer = cluster.writing(1, "x=draft").await;
            aborted.flush().await.unwrap();
            writer.flush().await.unwrap();
            assert_eq!(all_rows(&mut cluster.node(4).begin(level)).await, "");
            aborted.rollback();
            writer.put("x", "final").await.unwrap();
            writer.commit().await.unwrap();
            assert_eq!(all_rows(&mut cluster.node(4).begin(level)).await, "x=final");
        });
    }
}

#[test]
fn only_read_committed_sees_later_commits_and_only_in_later_statements() {
    for level in LEVELS {
        run(async |cluster| {
            let first = cluster.write("a=1 x=1").await;
            let mut transaction = cluster.node(1).begin(level);
            transaction.begin_statement().unwrap();
            assert_eq!(transaction.get("a").await.unwrap().unwrap().version, Some(first));
            cluster.write("a=2 p=2 x=2").await;
            assert_eq!(all_rows(&mut transaction).await, "a=1 x=1");
            transaction.begin_statement().unwrap();
            let expected = if level == ReadCommitted { "a=2 p=2 x=2" } else { "a=1 x=1" };
            assert_eq!(all_rows(&mut transaction).await, expected);
        });
    }
}

#[test]
fn a_lock_on_a_changed_row_returns_it_or_fails() {
    for level in LEVELS {
        run(async |cluster| {
            let mut transaction = cluster.node(1).begin(level);
            transaction.get("a").await.unwrap();
            cluster.write("a=2").await;
            let expected = if level == ReadCommitted { "a=2" } else { "40001" };
            assert_eq!(text(transaction.lock_for_write("a", NoKeyUpdate).await), expected);
        });
    }
}

/// Jepsen found lost updates in TiDB 2.1.7, which replayed such writes.
#[test]
fn a_blind_write_loses_no_update_above_read_committed() {
    for level in LEVELS {
        run(async |cluster| {
            for other in ["b", "x"] {
                let mut transaction = cluster.node(1).begin(level);
                transaction.get("a").await.unwrap();
                cluster.write("a=2").await;
                transaction.put_blind("a", "1").await.unwrap();
                transaction.put_blind(other, "1").await.unwrap();
                assert_eq!(
                    code(transaction.commit().await),
                    if level == ReadCommitted { "ok" } else { "40001" }
                );
            }
        });
    }
}

/// Two transactions find a span empty, and each inserts one of these keys.
async fn skewed(cluster: &Cluster, level: Isolation, keys: [&'static str; 2]) -> [Transaction; 2] {
    let mut pair = [1, 4].map(|node| cluster.node(node).begin(level));
    for (transaction, key) in pair.iter_mut().zip(keys) {
        let span = Span::new(keys[0], format!("{}~", keys[1]));
        assert_eq!(text(transaction.scan(span, ScanOptions::default()).await), "");
        transaction.insert(key, "1").await.unwrap();
    }
    pair
}

#[test]
fn only_serializable_prevents_write_skew() {
    for level in LEVELS {
        run(async |cluster| {
            for keys in [["a", "b"], ["c", "x"]] {
                let [first, second] = skewed(cluster, level, keys).await;
                first.commit().await.unwrap();
                assert_eq!(
                    code(second.commit().await),
                    if level == Serializable { "40001" } else { "ok" }
                );
            }
        });
    }
}

#[test]
fn of_two_concurrent_validators_the_lower_timestamp_wins() {
    run(async |cluster| {
        let [first, second] = skewed(cluster, Serializable, ["a", "x"]).await;
        let (first, second) = futures_util::future::join(first.commit(), second.commit()).await;
        assert_eq!([code(first), code(second)], ["ok", "40001"]);
        assert!(!cluster.take_events().contains("Push"));
    });
}

#[test]
fn a_commit_in_one_round_does_not_overlook_an_intent_in_its_reads() {
    run(async |cluster| {
        let [mut first, second] = skewed(cluster, Serializable, ["x", "y"]).await;
        first.put("a", "1").await.unwrap();
        let _resolve = cluster.hold("1>3 Resolve");
        first.commit().await.unwrap();
        assert_eq!(second.commit().await, Err(Conflict::Read("x".into()).into()));
    });
}

#[test]
fn an_unresolved_commit_from_before_the_snapshot_is_no_conflict() {
    run(async |cluster| {
        let _resolve = cluster.hold("4>3 Resolve");
        cluster.write("a=1 x=1").await;
        let mut transaction = cluster.node(1).begin(Serializable);
        assert_eq!(text(transaction.get("x").await), "x=1");
        transaction.put("y", "1").await.unwrap();
        transaction.commit().await.unwrap();
    });
}

#[test]
fn commits_in_one_round_are_proposed_in_timestamp_order() {
    run(async |cluster| {
        let timestamp = cluster.hold("2 timestamp");
        let first = cluster.start(cluster.writing(1, "a=1").await.commit()).await;
        let mut second = cluster.start(cluster.writing(4, "b=1").await.commit()).await;
        second.assert_waits();
        drop(timestamp);
        assert!(first.end().await.unwrap() < second.end().await.unwrap());
    });
}

#[test]
fn a_rollback_keeps_the_reads() {
    run(async |cluster| {
        let mut transaction = cluster.node(1).begin(Serializable);
        let savepoint = transaction.savepoint().unwrap();
        transaction.lock("x", Update, Wait::Block).await.unwrap();
        transaction.rollback_to(&savepoint);
        cluster.write("x=1").await;
        transaction.put("a", "1").await.unwrap();
        assert_eq!(code(transaction.commit().await), "40001");
    });
}

#[test]
fn a_scan_with_a_limit_conflicts_only_up_to_its_last_row() {
    for (row, expected) in [("d=1", "ok"), ("b=1", "40001")] {
        run(async |cluster| {
            cluster.write("c=0 e=0").await;
            let mut transaction = cluster.node(1).begin(Serializable);
            transaction
                .scan(Span::all(), ScanOptions { limit: Some(1), ..ScanOptions::default() })
                .await
                .unwrap();
            cluster.write(row).await;
            transaction.put("x", "1").await.unwrap();
            assert_eq!(code(transaction.commit().await), expected);
        });
    }
}

#[test]
fn an_insertion_decides_on_the_newest_version() {
    for level in LEVELS {
        run(async |cluster| {
            let mut transaction = cluster.node(1).begin(level);
            transaction.get("b").await.unwrap();
            cluster.write("a=1 b=1 c=1").await;
            assert_eq!(code(transaction.insert("a", "2").await), "23505");
            assert_eq!(
                code(transaction.insert("b", "2").await),
                if level == Serializable { "40001" } else { "23505" }
            );
            transaction.insert("d", "2").await.unwrap();
            assert_eq!(code(transaction.insert("d", "3").await), "23505");
            transaction.insert_blind("c", "2").await.unwrap();
            assert_eq!(code(transaction.commit().await), "23505");
        });
    }
}

/// Regression test: the intent arrived after the snapshot was taken, but was not checked against it.
#[test]
fn an_abandoned_flush_overwrites_nothing_after_the_snapshot() {
    run(async |cluster| {
        let late = cluster.hold("1>3 Prepare");
        let mut transaction = cluster.node(1).begin(RepeatableRead);
        transaction.put_blind("x", "mine").await.unwrap();
        cluster.abandon(transaction.flush()).await;
        transaction.snapshot().await.unwrap();
        cluster.write("x=other").await;
        drop(late);
        cluster.sleep(20).await;
        assert_eq!(code(transaction.commit().await), "40001");
    });
}

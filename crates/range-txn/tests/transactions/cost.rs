//! The exact requests, timestamps, barriers and entries of common transactions.

use quorate_range_placement::Span;
use quorate_range_txn::Isolation::Serializable;
use quorate_range_txn::LockMode::{NoKeyUpdate, Update};
use quorate_range_txn::{Filter, ScanOptions};

use crate::cluster::{run, text};

#[test]
fn a_blind_put_is_one_request_and_one_round() {
    run(async |cluster| {
        cluster.node(1).put("a", "1").await.unwrap();
        cluster.sleep(100).await;
        assert_eq!(cluster.take_events(), "1>2 CommitOne, 2 timestamp, r2 CommitOne");
        cluster.assert_clean();
    });
}

#[test]
fn a_commit_across_ranges_answers_after_two_rounds() {
    run(async |cluster| {
        let mut transaction = cluster.begin(1);
        transaction.put("a", "1").await.unwrap();
        transaction.put("x", "1").await.unwrap();
        assert_eq!(cluster.take_events(), "1>2 Lock, 1>3 Lock");
        transaction.commit().await.unwrap();
        assert_eq!(
            cluster.take_events(),
            "1>2 Prepare, 1>3 Prepare, r2 Prepare, r3 Prepare, 1 timestamp, 1>2 Commit, r2 Commit"
        );
        cluster.sleep(100).await;
        assert_eq!(cluster.take_events(), "1>3 Resolve, r3 lazy Resolve");
        cluster.assert_clean();
    });
}

#[test]
fn a_read_of_one_range_is_one_request() {
    run(async |cluster| {
        cluster.write("a=1 b=2").await;
        cluster.take_events();
        let node = cluster.node(1);
        assert_eq!(text(node.get("a").await), "a=1");
        assert_eq!(text(node.scan(Span::new("a", "c"), ScanOptions::default()).await), "a=1 b=2");
        let rows = node.get_many(&["b".into(), "c".into(), "a".into()]).await.unwrap();
        assert_eq!(Vec::from_iter(rows.into_iter().map(|row| text(Ok(row)))), ["b=2", "", "a=1"]);
        assert_eq!(cluster.take_events(), ["1>2 Read, r2 barrier"; 3].join(", "));
    });
}

/// Three locks, the prepares and their round, a timestamp, and the commit and its round.
#[test]
fn tpc_b_needs_eight_exchanges_in_sequence() {
    run(async |cluster| {
        cluster.write("account=0 branch=0 teller=0").await;
        cluster.take_events();
        let mut transaction = cluster.begin(1);
        for key in ["account", "teller", "branch"] {
            transaction.begin_statement().unwrap();
            transaction.lock_for_write(key, NoKeyUpdate).await.unwrap().unwrap();
            transaction.put(key, "1").await.unwrap();
            transaction.begin_statement().unwrap();
            assert_eq!(text(transaction.get(key).await), format!("{key}=1"));
        }
        transaction.insert_blind("history", "1").await.unwrap();
        assert_eq!(cluster.take_events(), "1>2 Lock, 1>3 Lock, 1>2 Lock");
        transaction.commit().await.unwrap();
        assert_eq!(
            cluster.take_events(),
            "1>2 Prepare, 1>3 Prepare, r2 Prepare, r3 Prepare, 1 timestamp, 1>2 Commit, r2 Commit"
        );
    });
}

#[test]
fn a_transaction_that_only_reads_writes_nothing() {
    run(async |cluster| {
        let mut transaction = cluster.node(1).begin(Serializable);
        transaction.get_many(&["a".into(), "x".into()]).await.unwrap();
        assert_eq!(transaction.commit().await, Ok(None));
        cluster.sleep(100).await;
        assert_eq!(
            cluster.take_events(),
            "1 timestamp, 1>2 Read, 1>3 Read, r2 barrier, r3 barrier"
        );
    });
}

#[test]
fn one_request_finds_filters_and_locks_a_row() {
    run(async |cluster| {
        let _resolve = cluster.hold("4>3 Resolve");
        cluster.write("a=yes b=no x=yes").await;
        cluster.take_events();
        let (mut transaction, filter) = (cluster.begin(1), Filter::ValuePrefix("y".into()));
        assert_eq!(text(transaction.lock_matching("a", Update, &filter).await), "a=yes");
        assert_eq!(text(transaction.lock_matching("b", Update, &filter).await), "");
        assert_eq!(cluster.take_events(), "1>2 Lock, 1>2 Lock, r2 barrier");
        assert_eq!(cluster.node(2).stats().locked_keys, 1);
        // This row is committed, but still an intent.
        assert_eq!(text(transaction.lock_matching("x", Update, &filter).await), "x=yes");
        transaction.commit().await.unwrap();
    });
}

#[test]
fn a_decided_intent_blocks_nothing() {
    run(async |cluster| {
        let resolve = cluster.hold("r3 lazy Resolve");
        cluster.write("a=1 x=1").await;
        cluster.take_events();
        let mut transaction = cluster.begin(1);
        assert_eq!(text(transaction.lock_for_write("x", Update).await), "x=1");
        assert_eq!(text(cluster.node(1).get("x").await), "x=1");
        assert_eq!(cluster.take_events(), "1>3 Lock, 1>3 Read, r3 barrier");
        transaction.put("x", "2").await.unwrap();
        drop(resolve);
        transaction.commit().await.unwrap();
    });
}

/// Like tikv #16880, where a large transaction blocked readers.
#[test]
fn an_open_transaction_costs_readers_no_entry_and_no_wait() {
    run(async |cluster| {
        let mut writer = cluster.writing(1, "a=1 b=1").await;
        writer.flush().await.unwrap();
        let mut reader = cluster.reader().await;
        cluster.take_events();
        let began_ms = cluster.now_ms();
        assert_eq!(text(reader.get("a").await), "");
        assert_eq!(cluster.take_events(), "4>2 Read, r2 barrier, 2>1 Advice");
        assert!(cluster.now_ms() - began_ms < 10);
        assert!(writer.commit().await.unwrap() > reader.current_snapshot());
    });
}

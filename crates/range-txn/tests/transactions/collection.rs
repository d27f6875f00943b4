//! The collection of old versions, records and stamps.

use quorate_range_txn::LockMode::{Share, Update};
use quorate_range_txn::{Config, Wait};

use crate::cluster::{Succession, all_rows, code, run, run_with, text};

#[test]
fn collection_keeps_what_the_horizon_sees() {
    run_with(&Config::tiny(), async |cluster| {
        let old = cluster.write("a=1 b=1 c=1 d=1 x=1").await;
        let mut transaction = cluster.writing(1, "a=2 c=2 d=2").await;
        transaction.delete("b").await.unwrap();
        transaction.lock("never", Share, Wait::Block).await.unwrap();
        transaction.commit().await.unwrap();
        cluster.sleep(20).await;
        let mut reader = cluster.reader().await;
        cluster.write("a=3").await;
        cluster.node(1).collect(cluster.node(4).oldest_start().unwrap()).await.unwrap();
        assert_eq!(cluster.stored(), "heads=4 history=1 records=1");
        assert_eq!(all_rows(&mut reader).await, "a=2 c=2 d=2 x=1");
        assert_eq!(all_rows(&mut cluster.node(1).begin_at(old).await.unwrap()).await, "72000");
    });
}

#[test]
fn collection_without_garbage_writes_nothing() {
    run(async |cluster| {
        cluster.write("a=1 x=1").await;
        cluster.node(1).collect(cluster.timestamp().await).await.unwrap();
        let horizon = cluster.timestamp().await;
        cluster.take_events();
        cluster.node(1).collect(horizon).await.unwrap();
        assert_eq!(cluster.take_events(), "1>2 Collection, 1>3 Collection");
    });
}

/// Like tidb #22245, where collection skipped intents as ranges changed.
#[test]
fn a_record_outlives_its_intents_through_a_split() {
    run(async |cluster| {
        let _resolve = cluster.hold("1>3 Resolve");
        cluster.writing(1, "a=1 n=1 x=1").await.commit().await.unwrap();
        cluster.sleep(10).await;
        cluster.kill(1);
        let fence = cluster.hold("r3 Fence");
        let (node, horizon) = (cluster.node(4), cluster.timestamp().await);
        let collection = cluster.start(async move { node.collect(horizon).await }).await;
        cluster.split("p", 2);
        drop(fence);
        collection.end().await.unwrap();
        assert_eq!(cluster.stored(), "heads=3");
    });
}

/// Like cockroach #117612, where a collected record counted as aborted.
#[test]
fn a_collected_record_is_not_taken_for_an_abort() {
    run(async |cluster| {
        let _answer = cluster.fail("1<2 CommitOne");
        drop(cluster.hold("1>2 CommitOne"));
        let repetition = cluster.hold("1>2 CommitOne");
        let commit = cluster.start(cluster.writing(1, "a=1").await.commit()).await;
        cluster.node(4).collect(cluster.timestamp().await).await.unwrap();
        drop(repetition);
        assert_eq!(code(commit.end().await), "40003");
        assert_eq!(cluster.stored(), "heads=1");
    });
}

#[test]
fn both_sides_of_a_split_refuse_transactions_from_before_the_horizon() {
    run(async |cluster| {
        cluster.write("c=1").await;
        let mut old = cluster.reader().await;
        cluster.write("c=2").await;
        cluster.node(1).collect(cluster.timestamp().await).await.unwrap();
        cluster.split("b", 2);
        assert_eq!(text(old.get("c").await), "72000");
        old.put_blind("d", "1").await.unwrap();
        assert_eq!(code(old.flush().await), "72000");
    });
}

#[test]
fn an_idle_node_renews_its_start() {
    run(async |cluster| {
        cluster.write("a=1 x=1").await;
        cluster.node(4).collect(cluster.timestamp().await).await.unwrap();
        cluster.node(1).put("a", "2").await.unwrap();
        cluster.begin(3).put("b", "2").await.unwrap();
        cluster.node(4).collect(cluster.timestamp().await).await.unwrap();
        cluster.writing(1, "a=3 x=3").await.commit().await.unwrap();
    });
}

#[test]
fn a_collected_deletion_still_fails_an_outdated_grant() {
    run(async |cluster| {
        cluster.node(1).put("a", "1").await.unwrap();
        cluster.elect(2, 3, Succession::Partition);
        let mut deleter = cluster.begin(4);
        deleter.delete("a").await.unwrap();
        deleter.commit().await.unwrap();
        cluster.node(4).collect(cluster.timestamp().await).await.unwrap();
        let mut transaction = cluster.begin(1);
        transaction.snapshot().await.unwrap();
        assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=1");
        transaction.put("a", "2").await.unwrap();
        assert_eq!(code(transaction.commit().await), "40001");
    });
}

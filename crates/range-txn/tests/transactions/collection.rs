//! The collection of old versions, records and stamps.

use quorate_range_txn::LockMode::{Share, Update};
use quorate_range_txn::{Config, Wait};

use crate::cluster::{Cluster, NO_NODE, Succession, all_rows, code, run, run_with, text};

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
        cluster.node(1).collect(cluster.node(4).oldest_start().unwrap()).await;
        assert_eq!(cluster.stored(), "heads=4 history=1 records=1");
        assert_eq!(all_rows(&mut reader).await, "a=2 c=2 d=2 x=1");
        assert_eq!(all_rows(&mut cluster.node(1).begin_at(old).await.unwrap()).await, "72000");
    });
}

#[test]
fn collection_without_garbage_writes_nothing() {
    run(async |cluster| {
        cluster.write("a=1 x=1").await;
        cluster.node(1).collect(cluster.timestamp().await).await;
        let horizon = cluster.timestamp().await;
        cluster.take_events();
        cluster.node(1).collect(horizon).await;
        assert_eq!(cluster.take_events(), "1>1 Collect, 1>2 Collect, 1>3 Collect, 1>4 Collect");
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
        let search = cluster.hold("2>3 Collection");
        let (node, horizon) = (cluster.node(4), cluster.timestamp().await);
        let collection = cluster.start(async move { node.collect(horizon).await }).await;
        cluster.split("p", 2);
        drop(search);
        collection.end().await;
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
        cluster.node(4).collect(cluster.timestamp().await).await;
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
        cluster.node(1).collect(cluster.timestamp().await).await;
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
        cluster.node(4).collect(cluster.timestamp().await).await;
        cluster.node(1).put("a", "2").await.unwrap();
        cluster.begin(3).put("b", "2").await.unwrap();
        cluster.node(4).collect(cluster.timestamp().await).await;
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
        // Otherwise the deposed leader would learn the truth.
        let _unheard = cluster.fail("4>2 Collect");
        cluster.node(4).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "");
        let mut transaction = cluster.begin(1);
        transaction.snapshot().await.unwrap();
        assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=1");
        transaction.put("a", "2").await.unwrap();
        assert_eq!(code(transaction.commit().await), "40001");
    });
}

#[test]
fn only_a_range_with_garbage_gets_entries() {
    run(async |cluster| {
        cluster.write("x=1").await;
        cluster.node(1).collect(cluster.timestamp().await).await;
        cluster.write("a=1").await;
        cluster.write("a=2").await;
        let horizon = cluster.timestamp().await;
        cluster.take_events();
        cluster.node(1).collect(horizon).await;
        let events = cluster.take_events();
        assert!(!events.contains("r3 Fence") && !events.contains("r3 Collect"), "{events}");
        assert_eq!(cluster.stored(), "heads=2");
    });
}

#[test]
fn a_range_without_a_quorum_holds_back_only_the_records_of_others() {
    run(async |cluster| {
        cluster.write("a=1").await;
        cluster.write("a=2").await;
        cluster.elect(3, NO_NODE, Succession::Crash);
        cluster.node(1).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "heads=1 records=2");
        cluster.elect(3, 3, Succession::Crash);
        cluster.node(1).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "heads=1");
    });
}

#[test]
fn a_kept_history_is_searched_again_only_when_much_of_it_has_expired() {
    run_with(&Config { slice_keys_max: 8, ..Config::default() }, async |cluster| {
        let mut commits = Vec::new();
        for _ in 0..64 {
            commits.push(cluster.write("a=1 b=1 c=1 d=1").await);
        }
        let examined = || cluster.node(2).stats().examined_old_rows;
        cluster.node(1).collect(commits[0]).await;
        let once = examined();
        cluster.write("a=2").await;
        cluster.node(1).collect(commits[0]).await;
        assert_eq!(examined(), once);

        for horizon in &commits {
            cluster.node(1).collect(*horizon).await;
        }
        assert!(examined() < 8 * once, "{} rows, and {once} in one search", examined());
        cluster.node(1).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "heads=4");
    });
}

#[test]
fn an_intent_that_arrives_after_its_home_has_forgotten_it_blocks_no_reader() {
    beside_a_forgotten_intent(async |cluster| assert_eq!(cluster.rows().await, "b=1"));
}

#[test]
fn an_intent_that_arrives_after_its_home_has_forgotten_it_blocks_no_writer() {
    beside_a_forgotten_intent(async |cluster| {
        cluster.write("x=2").await;
        assert_eq!(cluster.rows().await, "b=1 x=2");
    });
}

/// The requests must end long before the next sweep.
fn beside_a_forgotten_intent(requests: impl AsyncFnOnce(&Cluster)) {
    run(async |cluster| {
        let late = cluster.hold("1>3 Prepare");
        let _commit = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        cluster.kill(1);
        cluster.write("b=1").await;
        // Range 3 has no garbage, so it gets no fence.
        cluster.node(4).collect(cluster.timestamp().await).await;
        drop(late);
        cluster.sleep(10).await;
        assert_eq!(cluster.stored(), "heads=1 intents=1");
        let began_ms = cluster.now_ms();
        requests(cluster).await;
        assert!(cluster.now_ms() - began_ms < 500);
    });
}

#[test]
fn a_repeated_intent_cannot_revive_a_key_whose_deletion_is_collected() {
    run_with(&Config { decisions_max: 1, ..Config::default() }, async |cluster| {
        let late = cluster.fail("1>3 Prepare");
        cluster.writing(1, "a=1 x=1").await.commit().await.unwrap();
        // The leader forgets the first outcome.
        cluster.write("b=1 y=1").await;
        let mut deleter = cluster.begin(4);
        deleter.delete("x").await.unwrap();
        deleter.commit().await.unwrap();
        drop(late);
        cluster.sleep(10).await;
        assert!(cluster.stored().contains("intents"), "{}", cluster.stored());
        cluster.node(4).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.rows().await, "a=1 b=1 y=1");
    });
}

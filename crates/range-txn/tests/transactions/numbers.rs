//! The number that replaces the placeholders in a transaction's values.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_range_placement::{Timestamp, WriterNumber};
use quorate_range_txn::Isolation::RepeatableRead;
use quorate_range_txn::LockMode::NoKeyUpdate;
use quorate_range_txn::{
    Edges, Effort, Extension, LoneChange, LoneOutcome, Reducer, Rewritten, Task, Transaction,
    TransactionId,
};

use crate::cluster::{self, Cluster, code, text};

/// `#` is the placeholder. A program is the new value.
struct Stamper;

impl Extension for Stamper {
    fn answer(self: Arc<Self>, _: Bytes) -> Task<Option<Bytes>> {
        unreachable!("no test asks")
    }

    fn reducer(&self, _: &[u8], _: Effort) -> Option<Box<dyn Reducer>> {
        None
    }

    fn rewrite(&self, program: &[u8], _: &[u8]) -> Option<Rewritten> {
        Some(Rewritten::Put(Bytes::copy_from_slice(program)))
    }

    fn fill_in(&self, _: &[u8], value: &[u8], number: WriterNumber) -> Option<Bytes> {
        (value == b"#").then(|| number.0.to_string().into())
    }

    fn blockers(&self, _: &[u8], _: TransactionId, _: Edges) -> Vec<TransactionId> {
        Vec::new()
    }
}

fn run(test: impl AsyncFnOnce(&Cluster)) {
    cluster::run(async |cluster| {
        let extension: Arc<dyn Extension> = Arc::new(Stamper);
        (1..=4).for_each(|node| cluster.node(node).extend(Arc::downgrade(&extension)));
        test(cluster).await;
    });
}

async fn stamping(cluster: &Cluster, keys: &[&'static str]) -> Transaction {
    let mut transaction = cluster.begin(1);
    assert_eq!(transaction.request_number(), None);
    for &key in keys {
        transaction.put_blind(key, "#").await.unwrap();
    }
    transaction
}

/// Changes `a`, and returns the timestamp of that commit.
async fn stamp_alone(cluster: &Cluster) -> Timestamp {
    let change =
        LoneChange { key: "a".into(), mode: NoKeyUpdate, program: "#".into(), returns_old: false };
    match stamping(cluster, &[]).await.change_alone(&change).await {
        Ok(LoneOutcome::Committed { at, .. }) => at,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_commit_in_one_round_gets_its_number_with_its_timestamp() {
    run(async |cluster| {
        stamping(cluster, &["a", "b"]).await.commit().await.unwrap();
        cluster.sleep(100).await;
        assert_eq!(cluster.take_events(), "1>2 NumberedCommitOne, 2 timestamp, r2 CommitOne");
        cluster.write("c=#").await;
        assert_eq!(cluster.rows().await, "a=1 b=1 c=#");
        cluster.assert_clean();
    });
}

#[test]
fn a_commit_across_ranges_takes_one_more_timestamp() {
    run(async |cluster| {
        let mut events = Vec::new();
        for is_numbered in [false, true] {
            let mut transaction = cluster.writing(1, "a=# x=#").await;
            if is_numbered {
                transaction.request_number();
            }
            cluster.take_events();
            transaction.commit().await.unwrap();
            cluster.sleep(100).await;
            events.push(cluster.take_events());
        }
        assert_eq!(events[1], format!("1 timestamp, {}", events[0]));
        assert_eq!(cluster.rows().await, "a=1 x=1");
    });
}

#[test]
fn overlapping_lone_changes_get_their_own_numbers() {
    run(async |cluster| {
        cluster.report_quorums();
        cluster.write("a=0").await;
        cluster.take_events();
        stamp_alone(cluster).await;
        cluster.sleep(100).await;
        assert_eq!(cluster.take_events(), "1>2 NumberedChange, 2 timestamp, r2 CommitOne");

        let began_ms = cluster.now_ms();
        let commits = join_all([(); 3].map(|()| stamp_alone(cluster))).await;
        assert_eq!(cluster.now_ms() - began_ms, 4, "as long as one change takes");
        for (at, expected) in commits.into_iter().zip(["a=2", "a=3", "a=4"]) {
            let mut reader = cluster.node(1).begin(RepeatableRead);
            reader.import_snapshot(at).await.unwrap();
            assert_eq!(text(reader.get("a").await), expected);
        }
    });
}

#[test]
fn a_spill_fixes_the_number_for_earlier_and_later_writes() {
    run(async |cluster| {
        let mut transaction = stamping(cluster, &["a"]).await;
        transaction.flush().await.unwrap();
        transaction.put_blind("b", "#").await.unwrap();
        assert_eq!(transaction.request_number(), Some(WriterNumber(1)));
        assert_eq!(text(transaction.get("b").await), "b=1");
        transaction.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 b=1");
    });
}

#[test]
fn a_rollback_retires_only_a_number_that_was_drawn() {
    run(async |cluster| {
        let mut transaction = stamping(cluster, &["a"]).await;
        let savepoint = transaction.savepoint().unwrap();
        transaction.rollback_to(&savepoint);
        assert!(transaction.awaits_number());
        assert_eq!(transaction.draw_number().await, Ok(WriterNumber(1)));
        transaction.rollback_to(&savepoint);
        assert_eq!(transaction.request_number(), None);
        transaction.put_blind("b", "#").await.unwrap();
        transaction.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 b=2");
    });
}

#[test]
fn a_repeated_commit_keeps_its_first_number() {
    run(async |cluster| {
        let _answer = cluster.fail("1<2 NumberedCommitOne");
        stamping(cluster, &["a", "b"]).await.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 b=1");
    });
}

#[test]
fn a_split_after_a_lost_answer_causes_no_second_number() {
    run(async |cluster| {
        let _answer = cluster.fail("1<2 NumberedCommitOne");
        let first = cluster.hold("r2 CommitOne");
        let commit = cluster.start(stamping(cluster, &["a", "c"]).await.commit()).await;
        let repetition = cluster.hold("1>2 NumberedCommitOne");
        drop(first);
        cluster.sleep(20).await;
        cluster.split("b", 3);
        drop(repetition);
        commit.end().await.unwrap();
        cluster.sleep(100).await;
        let events = cluster.take_events();
        assert!(events.contains("Abort") && !events.contains("Prepare"), "{events}");
        assert_eq!(cluster.rows().await, "a=1 c=1");
    });
}

#[test]
fn a_split_after_a_lost_request_fails_the_commit_for_good() {
    run(async |cluster| {
        let request = cluster.fail("1>2 NumberedCommitOne");
        let transaction = stamping(cluster, &["a", "c"]).await;
        cluster.node(1).get("a").await.unwrap();
        cluster.split("b", 3);
        assert_eq!(code(transaction.commit().await), "40001");
        drop(request);
        cluster.sleep(100).await;
        assert_eq!(cluster.rows().await, "");
    });
}

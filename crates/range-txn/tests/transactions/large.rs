//! Transactions beyond the buffer, bulk writes, and limits.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::Isolation::Serializable;
use quorate_range_txn::LockMode::Share;
use quorate_range_txn::{Config, Existing, KEY_BYTES_MAX, ScanOptions, VALUE_BYTES_MAX, Wait};

use crate::cluster::{all_rows, code, run, run_with};

fn numbered(numbers: std::ops::Range<u32>) -> impl Iterator<Item = (Bytes, Bytes)> {
    numbers.map(|number| (format!("k{number:05}").into(), vec![b'v'; 100].into()))
}

#[test]
fn a_bulk_load_stores_batches_and_leaves_no_locks_in_memory() {
    run_with(&Config { buffer_bytes_max: 200_000, ..Config::default() }, async |cluster| {
        let mut transaction = cluster.begin(1);
        transaction.write_sorted(numbered(0..3000), Existing::Refuse).await.unwrap();
        assert_eq!(cluster.node(1).stats().spills, 4);
        assert_eq!(cluster.node(2).stats().locked_keys, 0);
        assert_eq!(cluster.stored(), "batches=24");
        cluster.split("k01000", 3);
        for key in ["k00999", "k01000"] {
            assert_eq!(code(cluster.begin(4).lock(key, Share, Wait::NoWait).await), "55P03");
        }
        cluster.write("k00500+=between").await;
        transaction.delete("k00007").await.unwrap();
        transaction.commit().await.unwrap();
        for _ in ["as intents", "resolved"] {
            assert_eq!(
                cluster.node(4).scan(Span::all(), ScanOptions::default()).await.unwrap().len(),
                3000
            );
            cluster.sleep(100).await;
        }
        cluster.assert_clean();
    });
}

#[test]
fn a_large_load_resolves_its_ranges_independently() {
    run_with(&Config { slice_keys_max: 2, ..Config::default() }, async |cluster| {
        cluster.split("k00256", 3);
        let mut transaction = cluster.begin(1);
        transaction.write_sorted(numbered(0..300), Existing::Refuse).await.unwrap();
        let first_range = cluster.hold("1>2 Resolve");
        transaction.commit().await.unwrap();
        cluster.sleep(500).await;
        assert_eq!(cluster.stored(), "heads=44 batches=128 records=1");
        drop(first_range);
        cluster.sleep(1000).await;
        cluster.assert_clean();
    });
}

#[test]
fn a_savepoint_recovers_from_a_failed_bulk_load() {
    run_with(&Config::tiny(), async |cluster| {
        cluster.write("k00020=old").await;
        let mut transaction = cluster.writing(1, "a=1").await;
        let savepoint = transaction.savepoint().unwrap();
        transaction.put_blind("a", "2").await.unwrap();
        assert_eq!(
            code(transaction.write_sorted(numbered(0..40), Existing::Refuse).await),
            "23505"
        );
        let _undo = cluster.hold("1>2 Resolve");
        transaction.rollback_to(&savepoint);
        assert_eq!(all_rows(&mut transaction).await, "a=1 k00020=old");
        transaction.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 k00020=old");
        cluster.sleep(100).await;
        cluster.assert_clean();
        assert_eq!(cluster.rows().await, "a=1 k00020=old");
    });
}

#[test]
fn only_savepoints_keep_replaced_values() {
    run(async |cluster| {
        let value = Bytes::from(vec![0; VALUE_BYTES_MAX]);
        let mut transaction = cluster.begin(1);
        for _ in 0..5 {
            transaction.put("a", value.clone()).await.unwrap();
            transaction.flush().await.unwrap();
        }
        let mut savepoints = Vec::new();
        for expected in ["ok", "ok", "54000"] {
            savepoints.push(transaction.savepoint().unwrap());
            transaction.put("a", value.clone()).await.unwrap();
            assert_eq!(code(transaction.flush().await), expected);
        }
        transaction.rollback_to(&savepoints[0]);
        transaction.commit().await.unwrap();
    });
}

#[test]
fn a_read_set_at_its_limit_forgets_no_key() {
    run_with(&Config::tiny(), async |cluster| {
        let mut transaction = cluster.node(1).begin(Serializable);
        for (key, _) in numbered(0..30) {
            transaction.get(key).await.unwrap();
        }
        cluster.write("k00013=1").await;
        transaction.put("x", "1").await.unwrap();
        assert_eq!(code(transaction.commit().await), "40001");
    });
}

#[test]
fn limits_are_errors() {
    run_with(
        &Config { boundaries_max: 1, void_intervals_max: 1, ..Config::default() },
        async |cluster| {
            let mut transaction = cluster.begin(1);
            assert_eq!(code(transaction.put(vec![0; KEY_BYTES_MAX + 1], "").await), "54000");
            assert_eq!(code(transaction.put("a", vec![0; VALUE_BYTES_MAX + 1]).await), "54000");
            assert_eq!(code(transaction.get(vec![0xff]).await), "22023");
            for key in [vec![], vec![0; KEY_BYTES_MAX]] {
                transaction.put(key, "").await.unwrap();
                transaction.begin_statement().unwrap();
                assert_eq!(code(transaction.savepoint()), "54000");
                transaction.put("a", "").await.unwrap();
                transaction.flush().await.unwrap();
                transaction.rollback_statement();
            }
            assert_eq!(code(transaction.commit().await), "54000");
        },
    );
}

#[test]
fn a_distant_key_does_not_keep_later_rows_out_of_batches() {
    run_with(&Config { buffer_bytes_max: 200_000, ..Config::default() }, async |cluster| {
        let mut transaction = cluster.begin(1);
        let rows = numbered(99_999..100_000).chain(numbered(0..3000));
        transaction.write_sorted(rows, Existing::Refuse).await.unwrap();
        assert_eq!(cluster.stored(), "batches=25");
    });
}

#[test]
fn a_bulk_load_notices_what_lies_between_its_gaps() {
    run(async |cluster| {
        cluster.write("k00050=old").await;
        let mut holder = cluster.writing(2, "k00150=held").await;
        holder.flush().await.unwrap();
        for (rows, expected) in [(0..100, "23505"), (100..200, "55P03")] {
            let mut transaction = cluster.begin(1);
            transaction.set_lock_timeout_ms(Some(10));
            transaction.write_sorted(numbered(rows), Existing::Refuse).await.unwrap();
            assert_eq!(code(transaction.flush().await), expected);
        }
    });
}

#[test]
fn a_spill_holds_its_locks_until_its_intents_are_applied() {
    run(async |cluster| {
        let entry = cluster.hold("r2 Prepare");
        let mut first = cluster.writing(1, "a=1 c=1").await;
        let spill = cluster.start(async move { first.flush().await.map(|()| first) }).await;
        assert_eq!(cluster.node(2).stats().locked_keys, 0, "its locks are one group");
        for (key, expected) in [("b", "ok"), ("c", "55P03"), ("a", "55P03")] {
            assert_eq!(code(cluster.begin(4).lock(key, Share, Wait::NoWait).await), expected);
        }
        drop(entry);
        spill.end().await.unwrap().commit().await.unwrap();
        cluster.sleep(100).await;
        cluster.assert_clean();
    });
}

#[test]
fn a_spill_waits_for_the_holder_of_one_of_its_keys() {
    run(async |cluster| {
        let mut holder = cluster.begin(4);
        holder.put("c", "held").await.unwrap();
        let mut loader = cluster.writing(1, "a=1 c=1").await;
        let mut spill = cluster.start(async move { loader.flush().await.map(|()| loader) }).await;
        spill.assert_waits();
        holder.commit().await.unwrap();
        spill.end().await.unwrap().commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 c=1");
    });
}

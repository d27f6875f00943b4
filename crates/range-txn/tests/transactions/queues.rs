//! Scans skip deleted keys, and lockers skip busy ones.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::LockMode::{KeyShare, Update};
use quorate_range_txn::{
    BusyKeys, Config, Direction, Isolation, Purpose, ScanOptions, Transaction,
};

use crate::cluster::{Cluster, Succession, all_rows, code, run, run_with, text};

const BATCH: usize = 20;

fn job(priority: usize, number: usize) -> Bytes {
    format!("j{priority}{number:05}").into()
}

/// Adds a batch of jobs, and then deletes it. Returns the keys that the scan has passed.
async fn work(cluster: &Cluster, direction: Direction, priority: usize, round: usize) -> u64 {
    let mut producer = cluster.begin(1);
    for number in round * BATCH..(round + 1) * BATCH {
        producer.put_blind(job(priority, number), "").await.unwrap();
    }
    producer.commit().await.unwrap();
    let before = cluster.node(2).stats().scanned_keys;
    let mut worker = cluster.begin(1);
    let options = ScanOptions { direction, ..ScanOptions::default() };
    let jobs = worker.scan(Span::new("j", "k"), options).await.unwrap();
    assert_eq!(jobs.len(), BATCH);
    for job in jobs {
        worker.delete_blind(job.key).await.unwrap();
    }
    worker.commit().await.unwrap();
    cluster.node(2).stats().scanned_keys - before
}

#[test]
fn the_work_of_a_scan_does_not_grow_with_the_finished_jobs() {
    for (direction, priorities) in
        [(Direction::Forward, 1), (Direction::Forward, 3), (Direction::Backward, 1)]
    {
        run(async |cluster| {
            for round in 0..40 {
                let keys = work(cluster, direction, round % priorities, round).await;
                assert!(keys <= 5 * BATCH as u64, "{keys} keys in round {round}, {direction:?}");
            }
        });
    }
}

#[test]
fn a_slightly_older_snapshot_skips_most_finished_jobs_too() {
    run(async |cluster| {
        for round in 0..20 {
            work(cluster, Direction::Forward, 0, round).await;
        }
        cluster.sleep(1000).await;
        let mut reader = cluster.reader().await;
        for round in 20..24 {
            work(cluster, Direction::Forward, 0, round).await;
        }
        let before = cluster.node(2).stats().scanned_keys;
        assert_eq!(all_rows(&mut reader).await, "");
        assert!(cluster.node(2).stats().scanned_keys - before <= 6 * BATCH as u64);
    });
}

fn eager() -> Config {
    Config { dead_keys_min: 1, ..Config::default() }
}

async fn delete(cluster: &Cluster, key: &'static str) {
    let mut transaction = cluster.begin(1);
    transaction.delete(key).await.unwrap();
    transaction.commit().await.unwrap();
}

#[test]
fn dead_keys_return_by_any_commit_and_under_any_leader() {
    run_with(&eager(), async |cluster| {
        delete(cluster, "f").await;
        assert_eq!(cluster.rows().await, "");
        cluster.write("a=1").await;
        cluster.write("b=2 x=2").await;
        assert_eq!(cluster.rows().await, "a=1 b=2 x=2");
        cluster.elect(2, 3, Succession::Transfer);
        cluster.write("c=3").await;
        cluster.elect(2, 2, Succession::Transfer);
        assert_eq!(cluster.rows().await, "a=1 b=2 c=3 x=2");
    });
}

#[test]
fn older_snapshots_and_validation_still_see_a_deletion() {
    run_with(&eager(), async |cluster| {
        cluster.write("f=1").await;
        let mut old = cluster.node(1).begin(Isolation::Serializable);
        old.put("x", "1").await.unwrap();
        delete(cluster, "f").await;
        assert_eq!(cluster.rows().await, "");
        assert_eq!(all_rows(&mut old).await, "f=1 x=1");
        assert_eq!(code(old.commit().await), "40001");
    });
}

#[test]
fn a_slow_scan_does_not_hide_the_write_that_overtook_it() {
    run_with(&eager(), async |cluster| {
        delete(cluster, "f").await;
        let mut open = cluster.writing(4, "g=1").await;
        open.flush().await.unwrap();
        let (advice, other) = (cluster.hold("2>4 Advice"), cluster.clone());
        let scan = cluster.start(async move { other.rows().await }).await;
        cluster.write("c=1").await;
        drop(advice);
        assert_eq!(scan.end().await, "");
        assert_eq!(cluster.rows().await, "c=1");
    });
}

async fn take(worker: &mut Transaction, busy: &mut BusyKeys, keys: &'static str) -> String {
    let keys = Vec::from_iter(keys.split(' ').map(Bytes::from));
    let grants = worker.lock_free(&keys, busy).await;
    text(grants.map(|grants| grants.into_iter().filter_map(|it| it?.row)))
}

#[test]
fn one_request_finds_all_busy_keys() {
    run(async |cluster| {
        cluster.write("a=1 b=1 c=1 d=1 e=1 f=1").await;
        let mut holder = cluster.begin(4);
        holder.lock_all(&["a", "b", "c"].map(Bytes::from), Update, Purpose::Read).await.unwrap();
        let mut spilled = cluster.writing(4, "e=2").await;
        spilled.flush().await.unwrap();
        let (mut worker, mut busy) = (cluster.begin(1), BusyKeys::new(Span::all(), Update));
        cluster.take_events();
        for key in ["a", "b", "c"] {
            assert_eq!(take(&mut worker, &mut busy, key).await, "");
        }
        assert_eq!(take(&mut worker, &mut busy, "d e f").await, "d=1 f=1");
        assert_eq!(cluster.take_events().matches("1>2 LockFree").count(), 2);
        spilled.commit().await.unwrap();
        cluster.write("e=3").await;
    });
}

#[test]
fn a_full_page_leaves_the_further_keys_free() {
    run_with(&Config { page_bytes_max: 2, ..Config::default() }, async |cluster| {
        cluster.write("a=1 b=1 c=1 d=1").await;
        let (keys, mut holder) = (["a", "b", "c", "d"].map(Bytes::from), cluster.begin(1));
        let page = holder.lock_page(&keys, Update, Purpose::Read).await;
        assert_eq!(text(page.map(|page| page.into_iter().filter_map(|it| it.row))), "a=1 b=1");
        cluster.write("c=2 d=2").await;
        let (mut worker, mut busy) = (cluster.begin(4), BusyKeys::new(Span::all(), Update));
        assert_eq!(take(&mut worker, &mut busy, "a b").await, "");
        let page = holder.lock_page(&keys[2..], Update, Purpose::Read).await;
        assert_eq!(text(page.map(|page| page.into_iter().filter_map(|it| it.row))), "c=2 d=2");
        holder.commit().await.unwrap();
    });
}

#[test]
fn a_reference_holds_a_row_whose_commit_is_not_resolved() {
    run(async |cluster| {
        let _resolution = cluster.hold("4>3 Resolve");
        cluster.write("a=1 x=1").await;
        let mut child = cluster.begin(4);
        assert!(child.get_latest("x").await.unwrap().is_some());
        child.lock_all(&["x".into()], KeyShare, Purpose::Reference).await.unwrap();
        assert!(child.holds_row(&"x".into()));
        child.commit().await.unwrap();
    });
}

#[test]
fn locks_on_wide_rows_are_committed_in_several_entries() {
    run(async |cluster| {
        let keys = Vec::from_iter((0..12).map(|number| Bytes::from(format!("a{number:02}"))));
        for key in &keys {
            let mut writer = cluster.begin(1);
            writer.put_blind(key.clone(), Bytes::from(vec![b'x'; 1 << 20])).await.unwrap();
            writer.commit().await.unwrap();
        }
        let mut holder = cluster.begin(1);
        holder.lock_all(&keys, Update, Purpose::Read).await.unwrap();
        cluster.take_events();
        holder.commit().await.unwrap();
        cluster.sleep(1000).await;
        assert_eq!(cluster.take_events().matches("1>2 Resolve").count(), 3);
    });
}

#[test]
fn deleted_pieces_are_committed_in_several_entries() {
    run(async |cluster| {
        let mut deleter = cluster.begin(1);
        for number in 0..192_u8 {
            let key = [&b"a0000"[..], &quorate_range_mvcc::PIECE_MARK, &[number]].concat();
            deleter.write_covered(key.into(), None).await.unwrap();
        }
        cluster.take_events();
        deleter.commit().await.unwrap();
        cluster.sleep(1000).await;
        assert!(cluster.take_events().matches("Resolve").count() >= 3);
    });
}

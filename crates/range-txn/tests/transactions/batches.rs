//! Many locks, or many spans, in one request for each range.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::LockMode::Update;
use quorate_range_txn::{Config, Direction, Purpose, ScanOptions, Snapshot};

use crate::cluster::{code, run, run_with, text};

fn keys(text: &'static str) -> Vec<Bytes> {
    text.split(' ').map(Bytes::from).collect()
}

#[test]
fn each_range_gets_one_request_for_its_locks() {
    run(async |cluster| {
        cluster.write("a=1 b=2 x=3").await;
        cluster.take_events();
        let mut transaction = cluster.begin(1);
        let grants = transaction.lock_all(&keys("a b x"), Update, Purpose::Modify).await.unwrap();
        assert_eq!(text(Ok(grants.into_iter().filter_map(|it| it.row))), "a=1 b=2 x=3");
        assert_eq!(cluster.take_events(), "1>2 LockAll, 1>3 LockAll");
        transaction.unlock(keys("a x"));
        cluster.write("a=4 x=4").await;
        assert_eq!(cluster.node(2).stats().locked_keys, 1);
        transaction.commit().await.unwrap();
    });
}

#[test]
fn grants_come_in_pages_and_name_the_writes_of_their_statement() {
    run_with(&Config { page_bytes_max: 1, ..Config::default() }, async |cluster| {
        let mut transaction = cluster.writing(1, "a=1").await;
        transaction.begin_statement().unwrap();
        transaction.put("b", "2").await.unwrap();
        transaction.flush().await.unwrap();
        transaction.delete("c").await.unwrap();
        let grants = transaction.lock_all(&keys("a b c d"), Update, Purpose::Modify).await.unwrap();
        assert!(grants.iter().map(|it| it.is_from_statement).eq([false, true, true, false]));
        assert_eq!(text(Ok(grants.into_iter().filter_map(|it| it.row))), "a=1 b=2");
    });
}

#[test]
fn a_failed_batch_keeps_no_lock_and_the_newest_row_ignores_the_snapshot() {
    run(async |cluster| {
        let mut transaction = cluster.reader().await;
        cluster.write("x=1").await;
        assert_eq!(
            code(transaction.lock_all(&keys("a x"), Update, Purpose::Modify).await),
            "40001"
        );
        cluster.write("a=2").await;
        transaction.lock_all(&keys("x"), Update, Purpose::Newest).await.unwrap();
        transaction.write_covered("x".into(), Some("3".into())).await.unwrap();
        transaction.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=2 x=3");
    });
}

#[test]
fn a_cursor_walks_its_spans_in_both_directions() {
    run_with(&Config::tiny(), async |cluster| {
        cluster.write("a=1 b=1 c=1 e=1 g=1 h=1 x=1 z=1").await;
        let mut transaction = cluster.writing(1, "c=2 d=2 y=2").await;
        let spans =
            [("a", "b"), ("c", "c\0"), ("e", "f"), ("g", "z")].map(|(a, b)| Span::new(a, b));
        for (direction, expected) in [
            (Direction::Forward, "a=1 c=2 e=1 g=1 h=1 x=1 y=2"),
            (Direction::Backward, "y=2 x=1 h=1 g=1 e=1 c=2 a=1"),
        ] {
            let options = ScanOptions { direction, ..ScanOptions::default() };
            let mut cursor = transaction.open(spans.to_vec(), options, Snapshot::IfNeeded).unwrap();
            let mut rows = Vec::new();
            while let Some(page) = transaction.next_page(&mut cursor).await.unwrap() {
                rows.extend(page);
            }
            assert_eq!(text(Ok(rows)), expected);
        }
    });
}

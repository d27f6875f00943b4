//! Reads that meet commits in progress, deposed leaders, and the reader's own writes.

use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Config, Direction, Filter, ScanOptions, Transaction};

use crate::cluster::{Succession, all_rows, code, run, run_with, text};

async fn read_a(mut reader: Transaction) -> String {
    text(reader.get("a").await)
}

/// Like tikv #12109, where a read missed a commit in progress.
#[test]
fn a_read_waits_for_a_marked_commit() {
    for event in ["2 timestamp", "r2 CommitOne"] {
        run(async |cluster| {
            let held = cluster.hold(event);
            cluster.start(cluster.writing(1, "a=1").await.commit()).await;
            let timed = cluster.start(read_a(cluster.reader().await)).await;
            let untimed = cluster.start(read_a(cluster.begin(4))).await;
            assert_eq!(text(cluster.node(4).get("b").await), "");
            drop(held);
            assert_eq!([timed.end().await, untimed.end().await], ["a=1", "a=1"]);
        });
    }
}

/// Like tikv #8468 and cockroach #60929.
#[test]
fn a_commit_from_an_earlier_term_does_not_land_below_a_read() {
    run(async |cluster| {
        let timestamp = cluster.hold("2 timestamp");
        let commit = cluster.start(cluster.writing(1, "a=1").await.commit()).await;
        cluster.elect(2, 3, Succession::Transfer);
        let mut reader = cluster.reader().await;
        assert_eq!(text(reader.get("a").await), "");
        cluster.elect(2, 2, Succession::Transfer);
        drop(timestamp);
        assert!(commit.end().await.unwrap() > reader.current_snapshot());
    });
}

#[test]
fn a_commit_gets_its_timestamp_after_all_intents() {
    run(async |cluster| {
        let prepare = cluster.hold("1>3 Prepare");
        let commit = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        let mut reader = cluster.reader().await;
        assert_eq!(text(reader.get("x").await), "");
        drop(prepare);
        commit.end().await.unwrap();
        assert_eq!(all_rows(&mut reader).await, "");
    });
}

#[test]
fn a_deposed_leader_serves_no_read() {
    run(async |cluster| {
        cluster.node(1).put("a", "1").await.unwrap();
        cluster.elect(2, 3, Succession::Partition);
        cluster.write("a=2").await;
        assert_eq!(read_a(cluster.begin(1)).await, "a=2");
    });
}

#[test]
fn a_reader_waits_for_a_quick_commit() {
    run(async |cluster| {
        let held = cluster.hold("1>2 Commit");
        cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        let read = cluster.start(read_a(cluster.reader().await)).await;
        drop(held);
        assert_eq!(read.end().await, "a=1");
        assert!(!cluster.take_events().contains("Push"));
    });
}

#[test]
fn readers_push_a_slow_commit_only_once() {
    run(async |cluster| {
        let [first, second] = ["1>2 Commit"; 2].map(|event| cluster.hold(event));
        let commit = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        let mut early = cluster.reader().await;
        assert_eq!(all_rows(&mut early).await, "");
        drop(first);
        cluster.sleep(20).await;
        assert_eq!(all_rows(&mut early).await, "");
        let mut late = cluster.start(read_a(cluster.reader().await)).await;
        cluster.sleep(500).await;
        late.assert_waits();
        drop(second);
        assert_eq!(late.end().await, "a=1");
        assert!(commit.end().await.unwrap() > early.current_snapshot());
    });
}

#[test]
fn an_acknowledged_commit_is_visible_before_it_is_resolved() {
    run(async |cluster| {
        let mut earlier = cluster.reader().await;
        let _resolve = cluster.hold("1>3 Resolve");
        cluster.writing(1, "a=1 x=1").await.commit().await.unwrap();
        assert_eq!(text(cluster.node(4).get("x").await), "x=1");
        assert_eq!(
            text(cluster.node(4).scan(Span::new("w", "z"), ScanOptions::default()).await),
            "x=1"
        );
        assert_eq!(all_rows(&mut earlier).await, "");
    });
}

#[test]
fn a_read_without_a_timestamp_does_not_see_a_commit_without_an_earlier_one() {
    run(async |cluster| {
        let barrier = cluster.hold("r2 barrier");
        let node = cluster.node(4);
        let scan =
            async move { text(node.scan(Span::new("a", "c"), ScanOptions::default()).await) };
        let read = cluster.start(scan).await;
        let timestamp = cluster.hold("2 timestamp");
        let earlier = cluster.start(cluster.writing(1, "a=1").await.commit()).await;
        let later = cluster.write("b=1 x=1").await;
        drop(barrier);
        cluster.sleep(20).await;
        drop(timestamp);
        assert!(earlier.end().await.unwrap() < Some(later));
        assert_eq!(read.end().await, "a=1 b=1");
    });
}

#[test]
fn a_read_that_a_split_overtakes_waits_for_the_new_range() {
    run(async |cluster| {
        let barrier = cluster.hold("r2 barrier");
        let node = cluster.node(4);
        let scan =
            async move { text(node.scan(Span::new("a", "e"), ScanOptions::default()).await) };
        let read = cluster.start(scan).await;
        cluster.split("c", 3);
        let entry = cluster.hold("r4 CommitOne");
        cluster.start(cluster.writing(1, "d=1").await.commit()).await;
        cluster.write("a=1").await;
        drop(barrier);
        cluster.sleep(20).await;
        drop(entry);
        assert_eq!(read.end().await, "a=1 d=1");
    });
}

#[test]
fn a_given_timestamp_reads_the_past_but_not_the_future() {
    run(async |cluster| {
        let first = cluster.write("a=1").await;
        cluster.write("a=2 x=2").await;
        let mut past = cluster.node(1).begin_at(first).await.unwrap();
        assert_eq!(all_rows(&mut past).await, "a=1");
        assert_eq!(code(past.put("a", "3").await), "25006");
        assert_eq!(code(cluster.node(1).begin_at(Timestamp(first.0 + 100)).await), "22023");
    });
}

#[test]
fn statements_and_cursors_hide_later_writes() {
    run_with(&Config::tiny(), async |cluster| {
        let mut transaction = cluster.writing(1, "a=1").await;
        let mut cursor = transaction.cursor(Span::all(), ScanOptions::default()).await.unwrap();
        transaction.put_blind("a", "2").await.unwrap();
        transaction.begin_statement().unwrap();
        transaction.put_blind("a", "3").await.unwrap();
        transaction.put_blind("b", "3").await.unwrap();
        for _ in ["buffered", "as intents"] {
            assert_eq!(all_rows(&mut transaction).await, "a=2");
            assert_eq!(text(transaction.get("a").await), "a=2");
            assert_eq!(text(transaction.get_latest("a").await), "a=3");
            transaction.flush().await.unwrap();
        }
        transaction.rollback_statement();
        cluster.write("c=1").await;
        assert_eq!(text(transaction.next_page(&mut cursor).await.map(Option::unwrap)), "a=1");
        assert_eq!(transaction.next_page(&mut cursor).await, Ok(None));
        assert_eq!(all_rows(&mut transaction).await, "a=2 c=1");
    });
}

#[test]
fn a_filter_runs_before_the_limit() {
    run_with(&Config::tiny(), async |cluster| {
        cluster.write("a=yes b=yes c=yes d=no e=no f=no x=yes y=no").await;
        cluster.split([&b"y"[..], &[0xff; 20]].concat(), 2);
        let mut transaction = cluster.writing(1, "c=no n=yes").await;
        let filter = Filter::ValuePrefix("y".into());
        let options = ScanOptions { direction: Direction::Backward, limit: Some(3), filter };
        assert_eq!(text(transaction.scan(Span::new("", "z"), options).await), "x=yes n=yes b=yes");
        assert_eq!(text(transaction.scan(Span::new("z", "a"), ScanOptions::default()).await), "");
    });
}

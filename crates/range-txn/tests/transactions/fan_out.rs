//! Scans that ask many ranges at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_range_placement::Span;
use quorate_range_txn::{
    Allowance, Config, Cursor, Direction, Isolation, Row, ScanOptions, Snapshot, Transaction,
};

use crate::cluster::{Cluster, NO_NODE, Succession, code, run_with, text};

const RANGES: usize = 30;
const PAGE_BYTES: usize = 4096;

fn key(number: usize) -> String {
    format!("k{number:02}")
}

/// Each key has a range of its own.
fn run(value_bytes: usize, test: impl AsyncFnOnce(&Cluster)) {
    run_with(&Config { page_bytes_max: PAGE_BYTES, ..Config::default() }, async |cluster| {
        for number in 0..RANGES {
            cluster.split(key(number), 3);
            cluster.node(4).put(key(number), "v".repeat(value_bytes)).await.unwrap();
        }
        cluster.rows().await;
        cluster.take_events();
        test(cluster).await;
    });
}

fn open_list(transaction: &mut Transaction, options: ScanOptions) -> Cursor {
    let spans = (0..RANGES).map(|number| Span::of_key(key(number).as_bytes())).collect();
    transaction.open(spans, options, Snapshot::Statement).unwrap().fanning_out()
}

async fn drain(transaction: &mut Transaction, cursor: &mut Cursor) -> Vec<Row> {
    let mut rows = Vec::new();
    while let Some(page) = transaction.next_page(cursor).await.unwrap() {
        rows.extend(page);
    }
    rows
}

fn requests(cluster: &Cluster) -> usize {
    cluster.take_events().matches(" Read").count()
}

#[test]
fn a_list_takes_one_exchange_in_both_directions() {
    run(1, async |cluster| {
        for direction in [Direction::Forward, Direction::Backward] {
            let (mut reader, began_ms) = (cluster.reader().await, cluster.now_ms());
            let mut cursor =
                open_list(&mut reader, ScanOptions { direction, ..ScanOptions::default() });
            let rows = drain(&mut reader, &mut cursor).await;
            assert!(rows.is_sorted_by(|one, next| direction.compare(&one.key, &next.key).is_lt()));
            // The request, its barrier, and the answer.
            assert_eq!(
                (rows.len(), requests(cluster), cluster.now_ms() - began_ms),
                (RANGES, RANGES, 3)
            );
        }
    });
}

#[test]
fn a_limit_asks_only_the_ranges_that_it_needs() {
    run(1, async |cluster| {
        let options = |rows| ScanOptions { limit: Some(rows), ..ScanOptions::default() };
        let (mut reader, began_ms) = (cluster.reader().await, cluster.now_ms());
        let mut cursor = open_list(&mut reader, options(5));
        assert_eq!(drain(&mut reader, &mut cursor).await.len(), 5);
        assert_eq!((requests(cluster), cluster.now_ms() - began_ms), (5, 3));
        assert_eq!(text(reader.scan(Span::new("k10", "z"), options(2)).await), "k10=v k11=v");
        assert_eq!(requests(cluster), 2);
    });
}

/// Shows what its last holder has, and refuses more than a limit.
#[derive(Clone)]
struct Meter {
    held: Arc<AtomicUsize>,
    bytes_max: usize,
}

impl Allowance for Meter {
    fn permits(&mut self, bytes: usize) -> bool {
        (bytes <= self.bytes_max).then(|| self.held.store(bytes, Ordering::Relaxed)).is_some()
    }

    fn another(&self) -> Box<dyn Allowance> {
        Box::new(self.clone())
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.held.store(0, Ordering::Relaxed);
    }
}

#[test]
fn wide_rows_wait_at_their_ranges_until_the_scan_has_room() {
    const ROW_BYTES: usize = 3000;
    run(ROW_BYTES, async |cluster| {
        for bytes_max in [usize::MAX, 0] {
            let (mut reader, held) = (cluster.reader().await, Arc::new(AtomicUsize::new(0)));
            reader.set_allowance(Box::new(Meter { held: held.clone(), bytes_max }));
            let mut cursor = open_list(&mut reader, ScanOptions::default());
            let (mut room, mut rows_without_wait) = (0, 0);
            for number in 0..RANGES {
                let began_ms = cluster.now_ms();
                assert_eq!(
                    reader.next_page(&mut cursor).await.unwrap().unwrap()[0].key,
                    key(number)
                );
                if cluster.now_ms() == began_ms {
                    assert_ne!(number, 1, "no row fits a share of the first, widest fan-out");
                    assert!(room >= ROW_BYTES, "row {number} has arrived beyond the allowance");
                    (room, rows_without_wait) = (room - ROW_BYTES, rows_without_wait + 1);
                } else {
                    room = held.load(Ordering::Relaxed);
                    assert!(room <= 4 * PAGE_BYTES);
                }
                cluster.sleep(10).await;
            }
            assert_eq!(rows_without_wait > RANGES / 2, bytes_max > 0);
            assert_eq!(held.load(Ordering::Relaxed), 0);
        }
    });
}

#[test]
fn a_spill_outdates_the_pages_that_lack_its_writes() {
    run(1, async |cluster| {
        let mut writer = cluster.writing(4, "k05=own").await;
        for _ in ["buffered", "as an intent"] {
            let mut cursor = open_list(&mut writer, ScanOptions::default());
            writer.next_page(&mut cursor).await.unwrap();
            writer.flush().await.unwrap();
            assert_eq!(drain(&mut writer, &mut cursor).await[4].value, "own");
        }
    });
}

#[test]
fn pages_that_the_client_never_takes_have_no_effect() {
    run(1, async |cluster| {
        cluster.elect(20, NO_NODE, Succession::Crash);
        let mut transaction = cluster.node(4).begin(Isolation::Serializable);
        let mut cursor = open_list(&mut transaction, ScanOptions::default());
        for _ in 0..3 {
            transaction.next_page(&mut cursor).await.unwrap();
        }
        drop(cursor);
        cluster.write("k03=new").await;
        transaction.put("x", "1").await.unwrap();
        transaction.commit().await.unwrap();
        cluster.take_events();
        cluster.elect(20, 3, Succession::Crash);
        cluster.sleep(500).await;
        assert_eq!(requests(cluster), 0);
    });
}

#[test]
fn a_commit_validates_all_ranges_of_a_span_at_once() {
    run(1, async |cluster| {
        for (write, expected) in [("a=1", "ok"), ("k17=new", "40001")] {
            let mut transaction = cluster.node(4).begin(Isolation::Serializable);
            transaction.scan(Span::new("k", "l"), ScanOptions::default()).await.unwrap();
            transaction.put("x", "1").await.unwrap();
            cluster.write(write).await;
            let began_ms = cluster.now_ms();
            assert_eq!(code(transaction.commit().await), expected);
            assert!(cluster.now_ms() - began_ms <= 10);
        }
    });
}

//! Long scans that run their program on several ranges at once.

use std::sync::Arc;

use bytes::Bytes;
use quorate_fuzz::Random;
use quorate_range_mvcc::{RowRef, TransactionId};
use quorate_range_placement::Span;
use quorate_range_txn::{
    Batch, Config, Cursor, Direction, Edges, Error, Extension, Isolation, Reducer, ScanOptions,
    Snapshot, Task, Transaction,
};

use crate::cluster::{Cluster, NO_NODE, Succession, code, run_with};

/// The first letters of the keys in the ranges 2 and 4 to 8.
const LETTERS: &str = "abcdef";
/// More than one task may queue.
const ROWS_PER_RANGE: usize = 120;

/// A program that joins the values. It fails at a `!`.
#[derive(Default)]
struct Join(Vec<u8>);

impl Reducer for Join {
    fn add(&mut self, row: RowRef<'_>) {
        self.0.extend(row.value);
    }

    fn finish(self: Box<Self>) -> Option<Bytes> {
        (!self.0.contains(&b'!')).then(|| self.0.into())
    }
}

impl Extension for Join {
    fn answer(self: Arc<Self>, _: Bytes) -> Task<Option<Bytes>> {
        unreachable!("no test asks")
    }

    fn reducer(&self, _: &[u8], _: quorate_range_txn::Effort) -> Option<Box<dyn Reducer>> {
        Some(Box::new(Self::default()))
    }

    fn blockers(&self, _: &[u8], _: TransactionId, _: Edges) -> Vec<TransactionId> {
        Vec::new()
    }
}

/// Each value equals its key.
fn keys() -> impl Iterator<Item = String> {
    LETTERS
        .chars()
        .flat_map(|letter| (0..ROWS_PER_RANGE).map(move |row| format!("{letter}{row:03}")))
}

fn all_values() -> String {
    keys().collect()
}

fn run(test: impl AsyncFnOnce(&Cluster)) {
    let config = Config { page_keys_max: 1, page_bytes_max: 640, ..Config::default() };
    run_with(&config, async |cluster| {
        let extension: Arc<dyn Extension> = Arc::new(Join::default());
        (1..=4).for_each(|node| cluster.node(node).extend(Arc::downgrade(&extension)));
        let mut writer = cluster.begin(4);
        for key in keys() {
            writer.put_blind(key.clone(), key).await.unwrap();
        }
        writer.commit().await.unwrap();
        for letter in LETTERS.chars().skip(1) {
            cluster.split(letter.to_string(), 3);
        }
        // Node 4 learns all routes.
        cluster.rows().await;
        cluster.take_events();
        test(cluster).await;
    });
}

struct Scan {
    transaction: Transaction,
    cursor: Cursor,
    values: String,
}

impl Scan {
    fn of(mut transaction: Transaction, spans: Vec<Span>, direction: Direction) -> Self {
        let options = ScanOptions { direction, ..ScanOptions::default() };
        let cursor = transaction.open(spans, options, Snapshot::Statement).unwrap();
        Self { transaction, cursor, values: String::new() }
    }

    /// Reads just far enough for the tasks to start.
    async fn begun(transaction: Transaction) -> Self {
        let mut scan = Self::of(transaction, vec![Span::all()], Direction::Forward);
        scan.read(4).await.unwrap();
        scan
    }

    async fn read(&mut self, pages: usize) -> Result<(), Error> {
        for _ in 0..pages {
            let program = Bytes::new();
            let next = self.transaction.next_batch(&mut self.cursor, usize::MAX, Some(&program));
            let values = match next.await? {
                Some(Batch::Reduced(output)) => output,
                Some(Batch::Rows(rows)) => rows.into_iter().flat_map(|row| row.value).collect(),
                None => break,
            };
            self.values += str::from_utf8(&values).unwrap();
        }
        Ok(())
    }

    async fn finish(&mut self) -> &str {
        self.read(usize::MAX).await.unwrap();
        &self.values
    }
}

#[test]
fn a_paused_scan_reads_only_a_part_of_four_ranges() {
    run(async |cluster| {
        let mut scan = Scan::begun(cluster.begin(4)).await;
        cluster.sleep(500).await;
        let events = cluster.take_events();
        let barriers =
            [4, 5, 6, 7].map(|range| events.matches(&format!("r{range} barrier")).count());
        assert_eq!(barriers, [1, 1, 1, 0]);
        assert!((6..28).contains(&events.matches("4>3 Reduce").count()), "{events}");
        // The scan continues where a task has stopped, and so reads no page twice.
        assert_eq!(scan.finish().await, all_values());
        let pages = (events + &cluster.take_events()).matches("4>3 Reduce").count();
        assert!(pages <= 5 * (ROWS_PER_RANGE / 8 + 1) + 1, "{pages}");
    });
}

#[test]
fn a_dropped_scan_sends_no_further_request() {
    run(async |cluster| {
        let scan = Scan::begun(cluster.begin(4)).await;
        cluster.sleep(1).await;
        drop(scan);
        cluster.take_events();
        cluster.sleep(500).await;
        assert!(!cluster.take_events().contains("Reduce"));
        cluster.assert_clean();
    });
}

/// A stopping node drops each new task at once, so the scan would never end.
#[test]
fn a_scan_does_not_replace_tasks_that_its_node_has_dropped() {
    run(async |cluster| {
        let mut scan = Scan::begun(cluster.begin(4)).await;
        cluster.kill(4);
        assert!(matches!(scan.read(usize::MAX).await, Err(Error::Unavailable(_))));
    });
}

#[test]
fn spans_keep_their_order_through_splits_and_lost_messages() {
    for direction in [Direction::Forward, Direction::Backward] {
        run(async |cluster| {
            let spans = [("a010", "b"), ("c003", "c050"), ("c060", "e007"), ("e100", "f110")];
            let spans = Vec::from(spans.map(|(start, end)| Span::new(start, end)));
            let mut expected = Vec::from_iter(keys());
            expected.retain(|key| spans.iter().any(|span| span.contains(key.as_bytes())));
            expected.sort_by(|left, right| direction.compare(left.as_bytes(), right.as_bytes()));
            cluster.set_chaos(Some(Random::new(1)));
            let mut scan = Scan::of(cluster.begin(4), spans, direction);
            for key in ["d060", "c055", "e003", "a100", "f020"] {
                scan.read(4).await.unwrap();
                cluster.split(key, 2);
            }
            assert_eq!(scan.finish().await, expected.concat());
        });
    }
}

#[test]
fn the_scan_keeps_its_snapshot_and_its_commit_validates_it() {
    run(async |cluster| {
        let mut scan = Scan::begun(cluster.node(4).begin(Isolation::Serializable)).await;
        cluster.write("f050=new").await;
        assert_eq!(scan.finish().await, all_values());
        scan.transaction.put("x", "1").await.unwrap();
        assert_eq!(code(scan.transaction.commit().await), "40001");
    });
}

#[test]
fn the_scan_sees_its_transactions_writes() {
    run(async |cluster| {
        let mut scan = Scan::begun(cluster.writing(4, "c050=own").await).await;
        assert_eq!(scan.finish().await, all_values().replace("c050", "own"));
    });
}

#[test]
fn the_rows_of_a_failed_program_arrive_in_their_place() {
    run(async |cluster| {
        cluster.write("c020=!").await;
        let mut scan = Scan::begun(cluster.begin(4)).await;
        assert_eq!(scan.finish().await, all_values().replace("c020", "!"));
    });
}

#[test]
fn a_lost_range_fails_the_scan_only_while_the_scan_needs_it() {
    for is_needed in [true, false] {
        run(async |cluster| {
            cluster.elect(5, NO_NODE, Succession::Crash);
            let mut scan = Scan::begun(cluster.begin(4)).await;
            // A dropped future loses nothing.
            cluster.abandon(scan.read(usize::MAX)).await;
            if is_needed {
                assert!(matches!(scan.read(usize::MAX).await, Err(Error::Unavailable(_))));
                assert!(scan.values.ends_with("b119"));
            } else {
                cluster.sleep(10_000).await;
            }
            cluster.elect(5, 3, Succession::Crash);
            assert_eq!(scan.finish().await, all_values());
        });
    }
}

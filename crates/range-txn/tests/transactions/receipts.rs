//! Later reads at a snapshot, which show the leader a receipt instead of passing its barrier.

use quorate_range_placement::NodeNumber;
use quorate_range_txn::{Epoch, Pass};

use crate::cluster::{Succession, run, text};

#[test]
fn a_snapshot_passes_one_barrier_in_each_range_and_term() {
    run(async |cluster| {
        let mut reader = cluster.reader().await;
        for expected in [2, 1] {
            for key in ["a", "x", "b", "y", "c"] {
                reader.get(key).await.unwrap();
            }
            assert_eq!(cluster.take_events().matches("barrier").count(), expected);
            cluster.elect(2, 2, Succession::Crash);
        }
    });
}

#[test]
fn a_receipt_does_not_hold_for_the_next_snapshot() {
    run(async |cluster| {
        let mut reader = cluster.begin(1);
        reader.begin_statement().unwrap();
        assert_eq!(text(reader.get("a").await), "");
        cluster.elect(2, 3, Succession::Partition);
        cluster.write("a=1").await;
        reader.begin_statement().unwrap();
        assert_eq!(text(reader.get("a").await), "a=1");
    });
}

#[test]
fn a_read_with_a_receipt_still_waits_for_marks() {
    for succession in [None, Some(Succession::Crash)] {
        run(async |cluster| {
            let entry = cluster.hold("r2 CommitOne");
            cluster.start(cluster.writing(1, "a=1").await.commit()).await;
            let mut reader = cluster.reader().await;
            assert_eq!(text(reader.get("b").await), "");
            let read = cluster.start(async move { text(reader.get("a").await) }).await;
            succession.inspect(|how| cluster.elect(2, 3, *how));
            drop(entry);
            assert_eq!(read.end().await, "a=1");
        });
    }
}

#[test]
fn a_read_after_forgetting_the_barriers_notices_a_ban() {
    run(async |cluster| {
        let mut reader = cluster.reader().await;
        reader.set_epoch(Epoch(5));
        assert_eq!(text(reader.get("a").await), "");
        cluster.elect(2, 3, Succession::Partition);
        cluster.node(1).ban(&[Pass { node: NodeNumber(4), epoch: Epoch(5) }]).await.unwrap();
        reader.forget_barriers();
        assert_eq!(text(reader.get("b").await), "40001");
    });
}

//! Commits of transactions that have waited for a lock.

use futures_util::future::{join, join_all};
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Answers, Isolation, LockMode, Transaction};

use crate::cluster::{Cluster, NO_NODE, Succession, run, text};

/// Writes `a`, `c` and `x`, after a wait for `x`.
async fn after_wait(cluster: &Cluster, wait_ms: u64) -> Transaction {
    cluster.report_quorums();
    let (mut holder, mut transaction) = (cluster.begin(4), cluster.begin(1));
    holder.put("x", "0").await.unwrap();
    for key in ["a", "c"] {
        transaction.put(key, "1").await.unwrap();
    }
    let release = async {
        cluster.sleep(wait_ms).await;
        holder.rollback();
    };
    join(transaction.put("x", "1"), release).await.0.unwrap();
    cluster.take_events();
    transaction
}

#[test]
fn the_range_of_a_contended_key_commits_last() {
    run(async |cluster| {
        after_wait(cluster, 3).await.commit().await.unwrap();
        cluster.sleep(100).await;
        assert_eq!(
            cluster.take_events(),
            "1>2 Prepare, r2 Prepare, 1>3 CommitLast, 3 timestamp, r3 CommitOne, \
             1>2 Resolve, r2 lazy Resolve"
        );
        cluster.assert_clean();
    });
}

#[test]
fn the_timestamps_of_a_hot_commit_overlap_its_prepares() {
    run(async |cluster| {
        after_wait(cluster, 30).await.commit().await.unwrap();
        assert_eq!(
            cluster.take_events(),
            "1>2 Prepare, 1>3 Prepare, r2 Prepare, 2 timestamp, r3 Prepare, 3 timestamp, \
             1>3 Commit, r3 Commit"
        );
    });
}

#[test]
fn a_home_without_a_quorum_delays_no_reader_of_another_range() {
    run(async |cluster| {
        let transaction = after_wait(cluster, 30).await;
        cluster.elect(3, NO_NODE, Succession::Crash);
        let _commit = cluster.start(transaction.commit()).await;
        let began_ms = cluster.now_ms();
        assert_eq!(text(cluster.reader().await.get("a").await), "");
        assert!(cluster.now_ms() - began_ms < 20);
    });
}

const EVENTS: [&str; 6] =
    ["1>2 Prepare", "r2 Prepare", "2 timestamp", "1<2 Prepare", "1>3 Commit", "r3 Commit"];

#[test]
fn a_reader_sees_all_or_nothing_of_a_hot_commit() {
    for event in EVENTS {
        // The longer delay makes the reader push.
        for (key, delay_ms) in [("a", 0), ("a", 100), ("x", 0), ("x", 100)] {
            run(async |cluster| {
                let (transaction, held) = (after_wait(cluster, 30).await, cluster.hold(event));
                let commit = cluster.start(transaction.commit()).await;
                let mut reader = cluster.reader().await;
                let snapshot = reader.current_snapshot();
                let read = cluster.start(async move { reader.get(key).await.unwrap() }).await;
                cluster.sleep(delay_ms).await;
                drop(held);
                let is_visible = commit.end().await.unwrap() < snapshot;
                assert_eq!(read.end().await.is_some(), is_visible, "{key} at {event}");
            });
        }
    }
}

/// Starts a probe while a hot commit stands at an event. Returns the commit's timestamp too.
async fn probe_at<T: Send + 'static>(
    cluster: &Cluster,
    event: &str,
    probe: impl Future<Output = T> + Send + 'static,
) -> (Timestamp, T) {
    let (transaction, held) = (after_wait(cluster, 30).await, cluster.hold(event));
    let commit = cluster.start(transaction.commit()).await;
    let probe = cluster.start(probe).await;
    drop(held);
    (commit.end().await.unwrap().unwrap(), probe.end().await)
}

#[derive(Clone, Copy, Debug)]
enum Reader {
    WithReceipt,
    OfOneCurrentRow,
    OfCurrentRows,
    OfChanges,
}

impl Reader {
    /// A timestamp from before the read, and whether the read finds `a`.
    async fn look(self, cluster: Cluster) -> (Timestamp, bool) {
        let (node, mut reader) = (cluster.node(4), cluster.reader().await);
        let began = reader.current_snapshot().unwrap();
        let has_found = match self {
            Self::WithReceipt => {
                reader.get("b").await.unwrap();
                reader.get("a").await.unwrap().is_some()
            }
            Self::OfOneCurrentRow => node.get("a").await.unwrap().is_some(),
            Self::OfCurrentRows => {
                node.get_many(&["a".into(), "b".into()]).await.unwrap()[0].is_some()
            }
            Self::OfChanges => {
                let mut changes = node.changes(vec![Span::of_key(b"a")], Timestamp::ZERO, began);
                changes.next_page().await.unwrap().is_some()
            }
        };
        (began, has_found)
    }
}

#[test]
fn no_kind_of_reader_misses_a_hot_commit() {
    for event in EVENTS {
        for reader in
            [Reader::WithReceipt, Reader::OfOneCurrentRow, Reader::OfCurrentRows, Reader::OfChanges]
        {
            run(async |cluster| {
                let look = reader.look(cluster.clone());
                let (committed, (began, has_found)) = probe_at(cluster, event, look).await;
                assert_eq!(has_found, committed < began, "{reader:?} at {event}");
            });
        }
    }
}

#[test]
fn a_serializable_reader_commits_before_a_hot_commit_or_fails() {
    for event in EVENTS {
        // The first key permits one round, and the second needs a validation.
        for key in ["b", "y"] {
            run(async |cluster| {
                let mut reader = cluster.node(4).begin(Isolation::Serializable);
                reader.get("a").await.unwrap();
                reader.put(key, "1").await.unwrap();
                match probe_at(cluster, event, reader.commit()).await {
                    (hot, Ok(own)) => assert!(own < Some(hot), "{key} at {event}"),
                    (_, Err(error)) => assert_eq!(error.sqlstate(), "40001"),
                }
            });
        }
    }
}

#[test]
fn a_hot_commit_is_later_than_the_commit_that_its_prepare_has_awaited() {
    run(async |cluster| {
        let (mut transaction, mut holder) = (after_wait(cluster, 30).await, cluster.begin(4));
        holder.put("b", "0").await.unwrap();
        transaction.write_covered("b".into(), Some("1".into())).await.unwrap();
        let commit = cluster.start(transaction.commit()).await;
        holder.commit().await.unwrap();
        commit.end().await.unwrap();
        assert_eq!(cluster.rows().await, "a=1 b=1 c=1 x=1");
    });
}

#[test]
fn a_split_or_failover_fails_no_hot_commit() {
    for event in EVENTS {
        for failover in [None, Some(Succession::Crash), Some(Succession::CrashLosingEntries)] {
            run(async |cluster| {
                let (transaction, held) = (after_wait(cluster, 30).await, cluster.hold(event));
                let commit = cluster.start(transaction.commit()).await;
                match failover {
                    Some(how) => cluster.elect(2, 4, how),
                    None => _ = cluster.split("b", 2),
                }
                drop(held);
                commit.end().await.unwrap();
                cluster.sleep(100).await;
                cluster.assert_clean();
                assert_eq!(cluster.rows().await, "a=1 c=1 x=1");
            });
        }
    }
}

#[test]
fn only_a_queue_that_stands_causes_a_search() {
    for (hold_ms, searches) in [(60, false), (500, true)] {
        run(async |cluster| {
            join_all((0..8).map(async |_| {
                let mut transaction = cluster.begin(1);
                transaction.put("a", "1").await.unwrap();
                cluster.sleep(hold_ms).await;
                transaction.commit().await.unwrap();
            }))
            .await;
            let events = cluster.take_events();
            assert_eq!([events.contains("Status"), events.contains("Blockers")], [searches; 2]);
        });
    }
}

#[test]
fn a_grant_confirms_its_leader_during_the_last_commit() {
    for failover in [None, Some(Succession::Crash)] {
        run(async |cluster| {
            let entry = cluster.hold("r2 CommitOne");
            cluster.start(cluster.writing(4, "a=1").await.commit()).await;
            let mut next = cluster.begin(1);
            next.set_answers(Answers::BeforeCommit);
            let lock = async move { text(next.lock_for_write("a", LockMode::Update).await) };
            let lock = cluster.start(lock).await;
            assert!(cluster.take_events().ends_with("1>2 Lock, r2 barrier"));
            if let Some(how) = failover {
                cluster.elect(2, 3, how);
            }
            drop(entry);
            assert_eq!(lock.end().await, "a=1");
        });
    }
}

#[test]
fn small_transactions_share_the_entry_that_resolves_them() {
    for splits in [false, true] {
        run(async |cluster| {
            let mut commits = Vec::new();
            for rows in ["a=1 w=1", "b=1 x=1", "c=1 y=1", "d=1 z=1"] {
                commits.push(cluster.writing(1, rows).await.commit());
            }
            let shared = cluster.hold("r3 lazy ResolveAll");
            assert!(join_all(commits).await.iter().all(Result::is_ok));
            cluster.sleep(20).await;
            assert_eq!(cluster.take_events().matches("r3 lazy").count(), 2);
            assert_eq!(cluster.node(3).stats().locked_keys, 0);
            if splits {
                cluster.split("y", 3);
            }
            drop(shared);
            cluster.sleep(50).await;
            cluster.assert_clean();
            assert_eq!(cluster.rows().await, "a=1 b=1 c=1 d=1 w=1 x=1 y=1 z=1");
        });
    }
}

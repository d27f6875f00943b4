//! Lost locks, lost answers, dead coordinators, and ranges without a quorum.

use quorate_range_txn::LockMode::{KeyShare, Update};
use quorate_range_txn::{Config, Conflict, Locked, Wait};

use crate::cluster::{NO_NODE, Succession, code, run, run_with, text};

/// Like yugabyte #32503 and tikv #14311.
#[test]
fn a_lock_that_was_lost_and_regained_fails_the_commit() {
    for other in ["b", "x"] {
        run(async |cluster| {
            let mut transaction = cluster.begin(1);
            transaction.lock_for_write("a", Update).await.unwrap();
            cluster.elect(2, 3, Succession::Crash);
            cluster.write("a=rival").await;
            assert_eq!(code(transaction.lock_for_write("a", Update).await), "40001");
            transaction.put("a", "1").await.unwrap();
            transaction.put(other, "1").await.unwrap();
            assert_eq!(transaction.commit().await, Err(Conflict::LockLost("a".into()).into()));
            assert_eq!(cluster.rows().await, "a=rival");
        });
    }
}

#[test]
fn a_lost_lock_without_a_rival_is_harmless() {
    run(async |cluster| {
        let mut transaction = cluster.begin(1);
        transaction.put("a", "1").await.unwrap();
        cluster.elect(2, 3, Succession::Crash);
        transaction.commit().await.unwrap();
    });
}

#[test]
fn a_committed_lock_protects_a_parent_across_a_failover() {
    run(async |cluster| {
        cluster.write("parent=1").await;
        let mut deleter = cluster.begin(1);
        deleter.lock_for_write("parent", Update).await.unwrap();
        assert_eq!(text(deleter.get("child").await), "");
        cluster.elect(3, 2, Succession::Crash);
        let mut inserter = cluster.begin(4);
        inserter.lock("parent", KeyShare, Wait::Block).await.unwrap();
        inserter.insert("child", "1").await.unwrap();
        inserter.commit().await.unwrap();
        deleter.delete("parent").await.unwrap();
        assert_eq!(code(deleter.commit().await), "40001");
    });
}

#[test]
fn a_deposed_leader_misleads_only_where_the_commit_checks() {
    for case in ["write", "select", "no row", "duplicate", "savepoint"] {
        run(async |cluster| {
            cluster.writing(1, "a=old gone=old").await.commit().await.unwrap();
            cluster.elect(2, 3, Succession::Partition);
            let mut rival = cluster.writing(4, "a=new b=new").await;
            rival.delete_blind("gone").await.unwrap();
            rival.commit().await.unwrap();
            let mut transaction = cluster.begin(1);
            let _savepoint = (case == "savepoint").then(|| transaction.savepoint());
            match case {
                "write" => assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=old"),
                "select" => {
                    let locked = transaction.lock("a", Update, Wait::Block).await;
                    assert_eq!(text(locked.map(Locked::into_row)), "a=new");
                }
                "no row" => {
                    assert_eq!(text(transaction.lock_for_write("b", Update).await), "b=new");
                }
                "duplicate" => transaction.insert("gone", "new").await.unwrap(),
                _ => assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=new"),
            }
            assert_eq!(
                code(transaction.commit().await),
                if case == "write" { "40001" } else { "ok" }
            );
        });
    }
}

/// Like tikv #12369 and #12615.
#[test]
fn a_late_request_does_not_commit_twice() {
    for (rows, late) in
        [("x=1", "1>3 CommitOne"), ("a=1 x=1", "1>3 Prepare"), ("a=1 x=1", "1>2 Commit")]
    {
        run(async |cluster| {
            let late = cluster.fail(late);
            cluster.writing(1, rows).await.commit().await.unwrap();
            cluster.write("a=2 x=2").await;
            drop(late);
            cluster.sleep(20).await;
            assert_eq!(cluster.rows().await, "a=2 x=2");
        });
    }
}

#[test]
fn a_late_prepare_does_not_revive_an_overwritten_value() {
    run_with(&Config::tiny(), async |cluster| {
        let late = cluster.fail("1>3 Prepare");
        let mut transaction = cluster.writing(1, "x=draft").await;
        transaction.flush().await.unwrap();
        transaction.put("x", "final").await.unwrap();
        transaction.commit().await.unwrap();
        // The leader forgets the transaction.
        for _ in 0..10 {
            cluster.write("a=1 y=1").await;
        }
        drop(late);
        cluster.sleep(20).await;
        assert!(cluster.stored().contains("intents=1"));
        assert_eq!(cluster.rows().await, "a=1 x=final y=1");
        cluster.sleep(3000).await;
        cluster.assert_clean();
        assert_eq!(cluster.rows().await, "a=1 x=final y=1");
    });
}

#[test]
fn a_commit_without_an_answer_is_recognised_after_a_split() {
    for how in [Succession::Crash, Succession::CrashLosingEntries] {
        run(async |cluster| {
            let mut transaction = cluster.begin(1);
            transaction.insert("a", "1").await.unwrap();
            transaction.insert("c", "1").await.unwrap();
            let _entry = cluster.hold("r2 CommitOne");
            let commit = cluster.start(transaction.commit()).await;
            cluster.elect(2, 3, how);
            cluster.split("b", 3);
            let at = commit.end().await.unwrap();
            assert_eq!(cluster.node(4).get("c").await.unwrap().unwrap().version, at);
        });
    }
}

#[test]
fn a_repeated_commit_returns_the_first_timestamp() {
    run(async |cluster| {
        let _entry = cluster.hold("r2 CommitOne");
        let commit = cluster.start(cluster.writing(1, "a=1 c=1").await.commit()).await;
        let after_first = cluster.timestamp().await;
        cluster.elect(2, 3, Succession::Crash);
        cluster.split("b", 3);
        assert!(commit.end().await.unwrap() < Some(after_first));
        cluster.sleep(20).await;
        assert_eq!(cluster.stored(), "heads=2 records=1");
    });
}

#[test]
fn a_split_at_any_moment_fails_no_commit() {
    for event in ["1>2 CommitOne", "2 timestamp", "r2 CommitOne", "r2 Prepare", "r2 Commit"] {
        run(async |cluster| {
            let rows = if event.ends_with("One") || event == "2 timestamp" {
                "a=1 c=1"
            } else {
                "a=1 c=1 x=1"
            };
            let held = cluster.hold(event);
            let commit = cluster.start(cluster.writing(1, rows).await.commit()).await;
            cluster.split("b", 2);
            drop(held);
            commit.end().await.unwrap();
            cluster.sleep(20).await;
            cluster.assert_clean();
            assert_eq!(cluster.rows().await, rows);
        });
    }
}

const LAST_WORDS: [(&str, &str); 5] = [
    ("1<3 Prepare", ""),
    ("1 timestamp", ""),
    ("1>2 Commit", ""),
    ("1<2 Commit", "x=1"),
    ("1>3 Resolve", "x=1"),
];

#[test]
fn the_rows_of_a_dead_coordinator_are_free_and_atomic() {
    for (event, expected) in LAST_WORDS {
        run(async |cluster| {
            let held = cluster.hold(event);
            cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
            let mut holder = cluster.begin(1);
            holder.delete("queue").await.unwrap();
            for _ in 0..8 {
                let mut waiter = cluster.begin(1);
                cluster.start(async move { waiter.delete("queue").await }).await;
            }
            cluster.kill(1);
            let killed_ms = cluster.now_ms();
            let mut transaction = cluster.begin(4);
            assert_eq!(text(transaction.lock_for_write("x", Update).await), expected);
            transaction.lock_for_write("a", Update).await.unwrap();
            transaction.delete("queue").await.unwrap();
            assert!(cluster.now_ms() - killed_ms < 500);
            drop(held);
            cluster.sleep(20).await;
            assert_eq!(cluster.rows().await, if expected.is_empty() { "" } else { "a=1 x=1" });
        });
    }
}

#[test]
fn sweeps_finish_the_work_of_a_dead_coordinator() {
    for (event, expected) in LAST_WORDS {
        run(async |cluster| {
            let _held = cluster.hold(event);
            cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
            cluster.kill(1);
            cluster.sleep(6000).await;
            cluster.assert_clean();
            assert_eq!(text(cluster.node(4).get("x").await), expected);
        });
    }
}

#[test]
fn a_sweep_commits_few_wide_rows_in_each_entry() {
    run(async |cluster| {
        let keys =
            Vec::from_iter((0..12).map(|number| bytes::Bytes::from(format!("x{number:02}"))));
        for key in &keys {
            let mut writer = cluster.begin(1);
            writer.put_blind(key.clone(), vec![b'x'; 1 << 20]).await.unwrap();
            writer.commit().await.unwrap();
        }
        let mut deleter = cluster.writing(1, "a=1").await;
        for key in &keys {
            deleter.write_covered(key.clone(), None).await.unwrap();
        }
        let _held = cluster.hold("1<2 Commit");
        cluster.start(deleter.commit()).await;
        cluster.kill(1);
        cluster.take_events();
        cluster.sleep(6000).await;
        cluster.assert_clean();
        assert_eq!(cluster.take_events().matches("r3 lazy Resolve").count(), 3);
    });
}

#[test]
fn a_writer_commits_few_wide_rows_of_a_dead_coordinator_in_each_entry() {
    run(async |cluster| {
        let keys =
            Vec::from_iter((0..12).map(|number| bytes::Bytes::from(format!("x{number:02}"))));
        for key in &keys {
            let mut writer = cluster.begin(1);
            writer.put_blind(key.clone(), vec![b'x'; 1 << 20]).await.unwrap();
            writer.commit().await.unwrap();
        }
        let mut deleter = cluster.writing(1, "a=1").await;
        for key in &keys {
            deleter.write_covered(key.clone(), None).await.unwrap();
        }
        let _held = cluster.hold("1<2 Commit");
        cluster.start(deleter.commit()).await;
        cluster.kill(1);
        cluster.take_events();
        let mut writer = cluster.begin(2);
        for key in &keys {
            writer.write_covered(key.clone(), None).await.unwrap();
        }
        writer.commit().await.unwrap();
        let events = cluster.take_events();
        assert_eq!(events.matches("r3 lazy Resolve").count(), 3, "{events}");
    });
}

#[test]
fn a_dropped_commit_is_atomic_and_leaves_nothing() {
    for (event, expected) in [("1<3 Prepare", ""), ("1>2 Commit", ""), ("1<2 Commit", "a=1 x=1")] {
        run(async |cluster| {
            let held = cluster.hold(event);
            cluster.abandon(cluster.writing(1, "a=1 x=1").await.commit()).await;
            cluster.sleep(20).await;
            drop(held);
            cluster.sleep(20).await;
            cluster.assert_clean();
            assert_eq!(cluster.rows().await, expected);
        });
    }
}

#[test]
fn a_wrongly_suspected_transaction_fails_instead_of_missing_its_writes() {
    run(async |cluster| {
        let mut transaction = cluster.writing(1, "a=1 x=1").await;
        transaction.flush().await.unwrap();
        cluster.suspect(Some(1));
        cluster.write("x=2").await;
        cluster.suspect(None);
        assert_eq!(text(transaction.get("x").await), "40001");
        assert_eq!(transaction.commit().await, Err(Conflict::Aborted.into()));
        assert_eq!(cluster.rows().await, "x=2");
    });
}

#[test]
fn a_range_without_a_quorum_is_named_within_five_seconds() {
    run(async |cluster| {
        let _entry = cluster.hold("r2 Commit");
        let commit = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        cluster.elect(2, NO_NODE, Succession::Crash);
        let mut jobs = Vec::new();
        for key in ["a", "x"] {
            let (reader, writer) = (cluster.node(4), cluster.node(4));
            jobs.push(cluster.start(async move { reader.get(key).await.unwrap_err() }).await);
            jobs.push(cluster.start(async move { writer.put(key, "2").await.unwrap_err() }).await);
        }
        cluster.write("y=1").await;
        assert_eq!(code(commit.end().await), "40003");
        for job in jobs {
            let error = job.end().await.to_string();
            assert!(error.contains("range 2 "), "{error}");
        }
        assert!(cluster.now_ms() < 5000);
        cluster.elect(2, 2, Succession::Crash);
        assert_eq!(cluster.rows().await, "a=1 x=1 y=1");
    });
}

#[test]
fn a_leader_that_never_answers_makes_the_outcome_unknown() {
    run(async |cluster| {
        let _entry = cluster.hold("r2 CommitOne");
        assert_eq!(code(cluster.node(1).put("a", "1").await), "40003");
        assert!(cluster.now_ms() < 5000);
    });
}

#[test]
fn a_full_disk_still_deletes_and_collects() {
    run(async |cluster| {
        cluster.write("a=1 x=1").await;
        cluster.fill_disk();
        assert_eq!(code(cluster.node(1).put("a", "2").await), "53100");
        let mut transaction = cluster.begin(1);
        transaction.delete("a").await.unwrap();
        transaction.delete("x").await.unwrap();
        transaction.commit().await.unwrap();
        cluster.sleep(10).await;
        cluster.node(1).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "");
    });
}

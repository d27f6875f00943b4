//! Row locks: modes, queues, deadlocks, and their way through splits and transfers.

use quorate_range_txn::Isolation::ReadCommitted;
use quorate_range_txn::LockMode::{KeyShare, NoKeyUpdate, Share, Update};
use quorate_range_txn::{LockMode, Locked, Transaction, Wait};

use crate::cluster::{Cluster, Succession, code, run, text};

async fn holding(cluster: &Cluster, node: u32, key: &'static str, mode: LockMode) -> Transaction {
    let mut transaction = cluster.begin(node);
    transaction.lock(key, mode, Wait::NoWait).await.unwrap();
    transaction
}

async fn is_free(cluster: &Cluster, key: &'static str, mode: LockMode) -> bool {
    cluster.begin(4).lock(key, mode, Wait::SkipLocked).await.unwrap() != Locked::Skipped
}

async fn lock_and_commit(
    mut transaction: Transaction,
    key: &'static str,
    mode: LockMode,
) -> &'static str {
    match transaction.lock(key, mode, Wait::Block).await {
        Ok(_) => code(transaction.commit().await),
        error => code(error),
    }
}

#[test]
fn locks_and_intents_conflict_as_in_postgresql() {
    run(async |cluster| {
        for (held, conflicts) in LockMode::ALL.into_iter().zip(["...X", "..XX", ".XXX", "XXXX"]) {
            let mut holder = holding(cluster, 1, "a", held).await;
            for _ in ["in memory", "as an intent"] {
                for (mode, conflict) in LockMode::ALL.into_iter().zip(conflicts.chars()) {
                    assert_eq!(
                        is_free(cluster, "a", mode).await,
                        conflict == '.',
                        "{held:?}, {mode:?}"
                    );
                }
                holder.flush().await.unwrap();
            }
        }
    });
}

#[test]
fn a_wait_that_ends_leaves_the_queue() {
    run(async |cluster| {
        let holder = holding(cluster, 1, "a", Update).await;
        let mut waiter = cluster.begin(4);
        assert_eq!(code(waiter.lock("a", Share, Wait::NoWait).await), "55P03");
        assert_eq!(code(waiter.lock("a", Share, Wait::TimeoutMs(10_000)).await), "55P03");
        assert!((10_000..10_050).contains(&cluster.now_ms()));
        cluster.abandon(waiter.delete("a")).await;
        let mut blind = cluster.writing(4, "a=1").await;
        blind.set_lock_timeout_ms(Some(30));
        assert_eq!(code(blind.commit().await), "55P03");
        drop(holder);
        cluster.sleep(10).await;
        assert_eq!(cluster.node(2).stats().locked_keys, 0);
        assert_eq!(waiter.commit().await, Ok(None));
    });
}

#[test]
fn key_share_neither_blocks_nor_fails_at_an_update_of_other_columns() {
    run(async |cluster| {
        cluster.write("parent=1").await;
        let mut child = cluster.reader().await;
        cluster.write("parent=2").await;
        assert_eq!(
            text(child.lock("parent", KeyShare, Wait::NoWait).await.map(Locked::into_row)),
            "parent=1"
        );
        cluster.write("parent=3").await;
        child.insert("child", "1").await.unwrap();
        child.commit().await.unwrap();
    });
}

#[test]
fn a_committed_lock_is_no_change_for_a_snapshot() {
    run(async |cluster| {
        let reader = cluster.reader().await;
        holding(cluster, 1, "a", Update).await.commit().await.unwrap();
        assert_eq!(lock_and_commit(reader, "a", Update).await, "ok");
    });
}

#[test]
fn an_upgrade_goes_ahead_of_the_queue() {
    run(async |cluster| {
        let mut holder = holding(cluster, 1, "a", Share).await;
        let waiter = cluster.start(lock_and_commit(cluster.begin(4), "a", Update)).await;
        assert!(is_free(cluster, "a", Share).await, "a reader conflicts with no holder");
        holder.lock("a", Update, Wait::NoWait).await.unwrap();
        holder.commit().await.unwrap();
        assert_eq!(waiter.end().await, "ok");
    });
}

#[test]
fn a_rollback_restores_the_earlier_mode_even_if_its_message_is_lost() {
    for lost in ["1>2 Release", "1>2 Resolve"] {
        run(async |cluster| {
            let mut holder = holding(cluster, 1, "a", Share).await;
            let savepoint = holder.savepoint().unwrap();
            holder.delete("a").await.unwrap();
            if lost.ends_with("Resolve") {
                holder.flush().await.unwrap();
            }
            assert!(!is_free(cluster, "a", Share).await);
            let _lost = cluster.hold(lost);
            holder.rollback_to(&savepoint);
            assert!(is_free(cluster, "a", Share).await);
            assert!(!is_free(cluster, "a", Update).await);
        });
    }
}

#[test]
fn only_the_youngest_transaction_of_a_cycle_fails() {
    run(async |cluster| {
        let old = holding(cluster, 1, "a", Update).await;
        let young = holding(cluster, 1, "x", Update).await;
        let bystander = cluster.start(lock_and_commit(cluster.begin(1), "x", Update)).await;
        let old = cluster.start(lock_and_commit(old, "x", Update)).await;
        assert_eq!(lock_and_commit(young, "a", Update).await, "40P01");
        assert_eq!([old.end().await, bystander.end().await], ["ok", "ok"]);
        assert!(cluster.now_ms() < 250);
    });
}

#[test]
fn a_probe_follows_every_holder_and_earlier_waiters() {
    run(async |cluster| {
        let idle = holding(cluster, 1, "a", Share).await;
        let sharer = holding(cluster, 1, "a", KeyShare).await;
        let writer = cluster.start(lock_and_commit(cluster.begin(1), "a", Update)).await;
        let young = holding(cluster, 1, "x", Update).await;
        let sharer = cluster.start(lock_and_commit(sharer, "x", Update)).await;
        assert_eq!(lock_and_commit(young, "a", NoKeyUpdate).await, "40P01");
        drop(idle);
        assert_eq!([sharer.end().await, writer.end().await], ["ok", "ok"]);
    });
}

#[test]
fn a_cycle_that_ends_during_the_probe_has_no_victim() {
    run(async |cluster| {
        let mut old = holding(cluster, 1, "a", Update).await;
        let young = holding(cluster, 4, "x", Update).await;
        let probe = cluster.hold("4<3 Blockers");
        let old =
            cluster.start(async move { old.lock("x", Update, Wait::TimeoutMs(200)).await }).await;
        let young = cluster.start(lock_and_commit(young, "a", Update)).await;
        assert_eq!(code(old.end().await), "55P03");
        drop(probe);
        assert_eq!(young.end().await, "ok");
    });
}

#[test]
fn blind_writers_across_ranges_do_not_deadlock() {
    run(async |cluster| {
        let prepare = cluster.hold("1>3 Prepare");
        let first = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        let second = cluster.start(cluster.writing(4, "a=2 x=2").await.commit()).await;
        drop(prepare);
        assert_eq!([code(first.end().await), code(second.end().await)], ["ok", "ok"]);
        assert_eq!(cluster.rows().await, "a=2 x=2");
    });
}

#[test]
fn a_new_leader_waits_for_the_locks() {
    for cause in ["split", "transfer"] {
        run(async |cluster| {
            let holder = holding(cluster, 1, "c", Update).await;
            let handover = cluster.hold("2>3 Handover");
            if cause == "split" {
                cluster.split("b", 3);
            } else {
                cluster.elect(2, 3, Succession::Transfer);
            }
            let mut rival = cluster.start(lock_and_commit(cluster.begin(4), "c", Update)).await;
            cluster.sleep(300).await;
            drop(handover);
            cluster.sleep(1000).await;
            rival.assert_waits();
            holder.commit().await.unwrap();
            assert_eq!(rival.end().await, "ok");
        });
    }
}

#[test]
fn a_lost_handover_delays_locks_for_half_a_second() {
    run(async |cluster| {
        let _handover = cluster.hold("2>3 Handover");
        cluster.split("b", 3);
        cluster.write("c=1").await;
        assert!((500..600).contains(&cluster.now_ms()));
    });
}

/// Like tikv #13298, where woken waiters starved.
#[test]
fn sixteen_clients_take_turns_on_a_hot_row_through_splits_and_transfers() {
    run(async |cluster| {
        let gate = holding(cluster, 1, "l", Update).await;
        let mut clients = Vec::new();
        for client in 0..16u8 {
            let node = cluster.node(1 + u32::from(client) % 4);
            let work = async move {
                for _ in 0..10 {
                    let mut transaction = node.begin(ReadCommitted);
                    let row = transaction.lock_for_write("l", NoKeyUpdate).await.unwrap();
                    let turns = row.map(|row| row.value).unwrap_or_default();
                    transaction.put("l", [&turns[..], &[client]].concat()).await.unwrap();
                    transaction
                        .put_blind(if client % 2 == 0 { "a" } else { "k" }, "")
                        .await
                        .unwrap();
                    transaction.commit().await.unwrap();
                }
            };
            clients.push(cluster.start(work).await);
        }
        drop(gate);
        for key in b'b'..=b'l' {
            cluster.sleep(47).await;
            let range = cluster.split(vec![key], 2 + u32::from(key % 2));
            cluster.sleep(47).await;
            cluster.elect(range, 2, Succession::Transfer);
        }
        for client in clients {
            client.end().await;
        }
        let turns = cluster.node(1).get("l").await.unwrap().unwrap().value;
        assert_eq!(turns.len(), 160);
        for window in turns.windows(32) {
            assert!((0..16).all(|client| window.contains(&client)), "{:?}", &turns[..]);
        }
    });
}

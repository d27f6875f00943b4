//! What a transaction learns about its locks before the commit.

use quorate_range_txn::LockMode::{KeyShare, NoKeyUpdate, Share, Update};
use quorate_range_txn::{Answers, Purpose, Wait};

use crate::cluster::{Cluster, Succession, code, run, text};

/// Node 1 then reaches a leader that knows nothing of the last commit.
async fn commit_behind_a_deposed_leader(cluster: &Cluster) {
    cluster.writing(1, "a=old gone=old").await.commit().await.unwrap();
    cluster.elect(2, 3, Succession::Partition);
    let mut rival = cluster.writing(4, "a=new b=new").await;
    rival.delete_blind("gone").await.unwrap();
    rival.commit().await.unwrap();
}

#[test]
fn a_deposed_leader_misleads_no_client_that_gets_answers_before_the_commit() {
    for case in ["write", "insert", "parent"] {
        run(async |cluster| {
            commit_behind_a_deposed_leader(cluster).await;
            let mut transaction = cluster.begin(1);
            transaction.set_answers(Answers::BeforeCommit);
            match case {
                "write" => assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=new"),
                "insert" => assert_eq!(code(transaction.insert("b", "own").await), "23505"),
                _ => {
                    let parent = ["gone".into()];
                    let locked = transaction.lock_all(&parent, KeyShare, Purpose::Reference).await;
                    assert_eq!(locked.unwrap()[0].row, None);
                }
            }
            assert!(!transaction.has_unconfirmed_rows());
        });
    }
}

#[test]
fn a_verification_exposes_the_grant_of_a_deposed_leader() {
    run(async |cluster| {
        commit_behind_a_deposed_leader(cluster).await;
        let mut transaction = cluster.begin(1);
        assert_eq!(text(transaction.lock_for_write("a", Update).await), "a=old");
        assert!(transaction.has_unconfirmed_rows());
        assert_eq!(code(transaction.verify_locks().await), "40001");
    });
}

#[test]
fn a_lost_lock_fails_a_verification_only_if_another_transaction_has_taken_it() {
    for (mode, rival_does, expected) in [
        (Update, "nothing", "ok"),
        (Update, "hold", "40001"),
        (Update, "update", "40001"),
        (Share, "update", "40001"),
        (KeyShare, "update", "ok"),
        (KeyShare, "delete", "40001"),
    ] {
        run(async |cluster| {
            cluster.write("a=old x=old").await;
            let (mut transaction, mut rival) = (cluster.begin(4), cluster.begin(3));
            for key in ["a", "x"] {
                transaction.lock(key, mode, Wait::Block).await.unwrap();
            }
            cluster.elect(2, 3, Succession::Crash);
            match rival_does {
                "hold" | "update" => rival.put("a", "new").await.unwrap(),
                "delete" => rival.delete("a").await.unwrap(),
                _ => {}
            }
            let rival = if rival_does == "hold" {
                Some(rival)
            } else {
                rival.commit().await.map(|_| None).unwrap()
            };
            assert_eq!(code(transaction.verify_locks().await), expected);
            if expected == "ok" {
                let regained = cluster.begin(3).lock("a", Update, Wait::NoWait).await;
                assert_eq!(code(regained), "55P03");
            }
            drop(rival);
        });
    }
}

#[test]
fn a_second_grant_does_not_show_a_change_under_the_first() {
    for mode in [NoKeyUpdate, Update] {
        run(async |cluster| {
            cluster.write("a=old").await;
            let mut transaction = cluster.begin(4);
            transaction.lock("a", NoKeyUpdate, Wait::Block).await.unwrap();
            cluster.elect(2, 3, Succession::Crash);
            cluster.writing(3, "a=new").await.commit().await.unwrap();
            assert_eq!(code(transaction.lock("a", mode, Wait::Block).await), "40001");
        });
    }
}

#[test]
fn flushes_keep_the_verifications_of_a_long_transaction_linear() {
    run(async |cluster| {
        let (mut transaction, mut flushes) = (cluster.begin(1), 0);
        for number in 0..200 {
            transaction.put(format!("a{number}"), "new").await.unwrap();
            transaction.verify_locks().await.unwrap();
            if transaction.should_flush() {
                transaction.flush().await.unwrap();
                flushes += 1;
            }
        }
        assert_eq!(flushes, 3);
        transaction.commit().await.unwrap();
    });
}

//! Recovery after the loss of a majority.

use std::fs;

use quorate::{Config, Recovery, RecoveryError, StartError, Stopped};

use crate::damage::damage_snapshots;
use crate::starts::certificate;
use crate::trio::{Trio, start, stop};
use crate::{Counter, count, eventually, increment, snapshots, until};

fn open(config: &Config) -> Result<Recovery<Counter>, RecoveryError> {
    Recovery::open(config, Counter::default)
}

/// On a busy machine, a running member may answer too late.
fn recover(config: &Config) -> Result<(), RecoveryError> {
    eventually(|| match open(config).and_then(Recovery::force) {
        Err(silent @ RecoveryError::Silent(_)) => Err(silent),
        outcome => Ok(outcome),
    })
}

#[test]
fn a_group_continues_from_one_survivor_and_refuses_its_old_members() {
    let trio = Trio::filled();
    let recovery = open(&trio.config(0)).unwrap();
    assert_eq!(recovery.state().0, 100);
    assert!(recovery.position().index > 100);
    recovery.force().unwrap();
    assert!(matches!(recover(&trio.config(0)), Err(RecoveryError::NotNeeded)));
    let survivor = trio.start(0);
    increment(&survivor, 1);

    assert!(matches!(recover(&trio.config(1)), Err(RecoveryError::AlreadyRecovered(_))));
    let stopped = trio.start(1).stopped();
    assert!(matches!(stopped, Stopped::Failed(_)), "{stopped}");
    assert!(stopped.to_string().contains("recovered by force"), "{stopped}");

    fs::remove_dir_all(trio.directory(1)).unwrap();
    survivor.add_voter(&trio.addresses[1]).unwrap();
    let added = trio.start(1);
    assert_eq!(count(&added), 101);
    stop(&[added, survivor]);
}

/// A service manager starts the empty members again before an operator arrives.
#[test]
#[ignore = "slow"]
fn a_group_is_recovered_after_its_empty_members_have_returned() {
    let trio = Trio::filled();
    (1..3).for_each(|index| fs::remove_dir_all(trio.directory(index)).unwrap());
    let members = [0, 1, 2].map(|index| trio.start(index));
    until("they have joined", || members.iter().all(|member| member.group().members.len() == 3));
    stop(&members);
    assert!(matches!(recover(&trio.config(1)), Err(RecoveryError::NoData(_))));
    recover(&trio.config(0)).unwrap();
    assert_eq!(count(&trio.start(0)), 100);
}

#[test]
fn unusable_data_is_refused_and_kept() {
    let trio = Trio::filled();
    let config =
        |directory| Config::new(trio.directory(directory), &trio.addresses[0], &trio.addresses);
    assert!(matches!(open(&config(3)), Err(RecoveryError::NoData(_))));
    assert!(!trio.directory(3).exists());
    assert!(matches!(open(&config(1)), Err(RecoveryError::Unusable(StartError::OtherMember(_)))));
    damage_snapshots(&trio.directory(0));
    let before = snapshots(&trio.directory(0));
    let error = open(&config(0)).unwrap_err().to_string();
    assert!(error.ends_with("is damaged"), "{error}");
    assert_eq!(snapshots(&trio.directory(0)), before);
}

/// Async, because the blocking calls must not panic in a task.
#[tokio::test]
async fn a_member_that_may_be_paused_prevents_a_recovery() {
    let trio = Trio::filled();
    let _silent = std::net::TcpListener::bind(&trio.addresses[2]).unwrap();
    let error = open(&trio.config(0)).unwrap().force().unwrap_err();
    assert!(matches!(&error, RecoveryError::Silent(at) if *at == trio.addresses[2]), "{error}");
}

#[test]
fn a_majority_prevents_a_recovery_also_with_tls() {
    let trio = Trio::new();
    let tls = certificate(trio.root.path(), "ours", &trio.addresses[0]);
    let configs = [0, 1, 2].map(|index| trio.config(index).tls(tls.clone()));
    let members = configs.clone().map(start);
    members.iter().for_each(|member| increment(member, 1));
    let error = open(&configs[0]).unwrap_err().to_string();
    assert!(error.contains("in use"), "{error}");
    stop(&members[..2]);
    assert!(matches!(recover(&configs[0]), Err(RecoveryError::NotNeeded)));
    let refused = certificate(trio.root.path(), "other", &trio.addresses[0]);
    assert!(matches!(recover(&trio.config(0).tls(refused)), Err(RecoveryError::NotNeeded)));
    assert_eq!(count(&start(configs[0].clone())), 3);
    stop(&members);
}

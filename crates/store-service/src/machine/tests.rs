//! What the server's hooks tell those who wait for the database.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::MemoryDisk;
use quorate_kv::auth::{AuthCommand, Requester};
use quorate_kv::{
    CompactionRequest, KvError, LeaseExpireRequest, LeaseGrantRequest, LeaseId, PutRequest,
    Revision,
};
use quorate_raft::{EntryId, Recovered, RequestId, SnapshotMeta};
use quorate_replica::{Background, StateMachine};
use quorate_store::Identity;

use super::{Applied, Author, ChangeCounts, Command, DatabaseConfig, Digest, KvMachine, Token};

fn fresh() -> KvMachine {
    let (disk, root) = (Arc::new(MemoryDisk::new(1)), Path::new("store"));
    let identity = Identity { cluster: 0xC1, member: 1 };
    let config = DatabaseConfig::default();
    let opened = KvMachine::open(disk, root, identity, &Recovered::default(), config);
    opened.expect("a new store").0
}

fn apply(machine: &mut KvMachine, command: &Command) -> Result<Applied, KvError> {
    let applied = machine.apply(EntryId::new(1, 1), RequestId::default(), &command.encode());
    applied.expect("a command of this build")
}

/// Does all background work.
fn settle(machine: &mut KvMachine) {
    loop {
        match machine.background().expect("the store is well") {
            Background::Idle | Background::Flush => return,
            Background::More => {}
            Background::Job(job) => {
                job.run().expect("the disk is well");
                machine.job_done();
            }
        }
    }
}

fn put(key: &str, value: &str) -> Command {
    let (key, value) = (key.into(), value.into());
    Command::Kv(quorate_kv::Command::Put(PutRequest { key, value, ..Default::default() }))
}

fn compact(revision: i64) -> Command {
    let revision = Revision(revision);
    Command::Kv(quorate_kv::Command::Compact(CompactionRequest { revision, physical: false }))
}

fn grant(lease: i64) -> Command {
    let (lease, ttl_seconds) = (LeaseId(lease), 60);
    Command::Kv(quorate_kv::Command::LeaseGrant(LeaseGrantRequest { lease, ttl_seconds }))
}

fn expire(term: u64, lease: i64) -> Command {
    let (last_grant, leases) = (u64::MAX, vec![LeaseId(lease)]);
    let request = LeaseExpireRequest { term, last_grant, leases };
    Command::Kv(quorate_kv::Command::LeaseExpire(request))
}

/// What is counted is what is there, from the moment that it is applied.
#[test]
fn the_clock_of_leases_follows_what_is_applied() {
    let mut machine = fresh();
    let clock = machine.hooks().lease_clock();
    apply(&mut machine, &grant(1)).expect("it is new");
    assert_eq!(clock.deadlines().count(), 0, "nothing is counted by a member that does not lead");
    clock.lead(machine.kv(), 1, 1000);
    assert_eq!(clock.deadlines().term(), Some(1));
    let remaining_ms = |lease| {
        let now_ms = clock.now_ms();
        clock.deadlines().time(LeaseId(lease), now_ms).map(|time| time.remaining_ms)
    };
    assert!(remaining_ms(1).is_some_and(|left| (60_000..=61_000).contains(&left)));
    apply(&mut machine, &grant(2)).expect("it is new");
    assert!(remaining_ms(2).is_some_and(|left| left <= 60_000));
    // Every entry of these tests is of term 1.
    apply(&mut machine, &expire(2, 1)).expect("it has no effect");
    assert!(remaining_ms(1).is_some());
    apply(&mut machine, &expire(1, 1)).expect("it is there");
    assert_eq!(remaining_ms(1), None);
    let revoke = Command::Kv(quorate_kv::Command::LeaseRevoke(LeaseId(2)));
    apply(&mut machine, &revoke).expect("it is there");
    assert_eq!(clock.deadlines().count(), 0);
    // What had no effect changes nothing either.
    apply(&mut machine, &grant(3)).expect("it is new");
    apply(&mut machine, &grant(3)).expect_err("it is there");
    assert_eq!(clock.deadlines().count(), 1);
}

/// A client that begins to watch after an answer must not see the change that was answered.
/// Receivers are woken once for all commands of a batch.
#[test]
fn the_revision_is_there_before_the_answer_and_announced_after_the_batch() {
    let mut machine = fresh();
    let mut revisions = machine.hooks().revisions();
    for (key, revision) in [("a", 2), ("b", 3)] {
        apply(&mut machine, &put(key, "value")).expect("a put");
        assert_eq!(*revisions.borrow(), Revision(revision));
        assert!(!revisions.has_changed().expect("it is there"));
    }
    settle(&mut machine);
    assert!(revisions.has_changed().expect("it is there"));
    assert_eq!(*revisions.borrow_and_update(), Revision(3));
    apply(&mut machine, &compact(3)).expect("a compaction");
    settle(&mut machine);
    assert!(!revisions.has_changed().expect("it is there"), "nothing has changed");
}

fn install(sender: &mut KvMachine, receiver: &mut KvMachine) {
    settle(sender);
    let at = SnapshotMeta { last: EntryId::new(1, 4), ..SnapshotMeta::default() };
    let flush = sender.take_flush(&at).expect("there is a store");
    flush.run().expect("the disk is well");
    sender.flushed();
    let source = sender.snapshot_source().expect("there is a store");
    let mut reader = source.open().expect("the store is well");
    let target = receiver.snapshot_source().expect("there is a store");
    let mut sink = target.receive(reader.meta()).expect("there is room");
    let mut number = 0;
    while let Some(chunk) = reader.chunk(number).expect("the store is well") {
        sink.write(number, &chunk).expect("it is what was sent");
        number += 1;
    }
    receiver.install(sink.finish().expect("it is whole")).expect("it can be used");
}

/// A token outlived `auth disable` if the member received that command only in a snapshot.
#[test]
fn a_snapshot_with_another_revision_of_users_ends_the_tokens() {
    let setup = [
        AuthCommand::UserAdd { name: "root".into(), password: None },
        AuthCommand::UserGrantRole { user: "root".into(), role: "root".into() },
        AuthCommand::Enable,
    ];
    for skipped in [&[][..], &[AuthCommand::Disable, AuthCommand::Enable]] {
        let (mut sender, mut receiver) = (fresh(), fresh());
        let requester = Requester { user: "root".into(), auth_revision: 3 };
        for (machine, more) in [(&mut sender, skipped), (&mut receiver, &[])] {
            for command in setup.iter().chain(more) {
                let (author, command) = (Author::User(requester.clone()), command.clone());
                apply(machine, &Command::Auth { author, command }).expect("it can be done");
            }
        }
        let (accounts, digest) = (receiver.hooks().accounts(), Digest::default());
        accounts.add_token(4, Token { requester, digest });
        install(&mut sender, &mut receiver);
        assert_eq!(accounts.use_token(&digest).is_some(), skipped.is_empty());
    }
}

#[test]
fn a_snapshot_ends_the_count_of_leases_and_brings_its_revision() {
    let (mut sender, mut receiver) = (fresh(), fresh());
    for command in [grant(1), put("a", "1"), put("b", "1"), compact(2)] {
        apply(&mut sender, &command).expect("it can be done");
    }

    let (clock, revisions) = (receiver.hooks().lease_clock(), receiver.hooks().revisions());
    let (ended, compactions) = (clock.ended(), receiver.hooks().compactions());
    clock.lead(receiver.kv(), 1, 0);
    install(&mut sender, &mut receiver);
    assert_eq!(clock.deadlines().term(), None, "a member that installs a snapshot does not lead");
    assert!(ended.has_changed().expect("it is there"));
    assert_eq!(*revisions.borrow(), Revision(3));
    settle(&mut receiver);
    assert_eq!(*compactions.borrow(), Revision(2));
}

#[test]
fn changed_keys_are_counted() {
    let mut machine = fresh();
    let delete = quorate_kv::DeleteRangeRequest {
        range: quorate_kv::KeyRange { key: vec![0], range_end: vec![0] },
        previous: false,
    };
    let delete = Command::Kv(quorate_kv::Command::DeleteRange(delete));
    for command in [put("a", "1"), put("a", "2"), put("b", "1"), delete] {
        apply(&mut machine, &command).expect("it can be done");
    }
    assert_eq!(machine.hooks().changes(), ChangeCounts { puts: 3, deletes: 2 });
}

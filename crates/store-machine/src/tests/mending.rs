//! Starts with a damaged store.

use quorate_disk::OpenOptions;
use quorate_registry::{Command as RegistryCommand, Entry, Operation, Verb};
use quorate_replica::repair::Mending;
use quorate_store::{LostEnd, MendingStart, Trust};

use super::*;
use crate::OpenedDatabase;

const FILE: &str = "0000000000000000-0000000000000000.records";

/// A key and an item of the registry, flushed at index 5.
fn saved() -> MemoryDisk {
    let (disk, mut machine) = fresh();
    let entry = Entry { key: "item".into(), value: "in an item".into(), ..Entry::default() };
    let item = RegistryCommand::Transaction(vec![Operation::Key(Verb::Set, entry)]);
    apply(&mut machine, &Command::Registry(item)).unwrap();
    apply(&mut machine, &put("key", "in a record")).unwrap();
    flush(&mut machine, 5);
    disk
}

fn damaged(text: &str) -> MemoryDisk {
    let (disk, path) = (saved(), root().join(FILE));
    let file = disk.open(&path, OpenOptions::ReadOnly).unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    let at = bytes.windows(text.len()).position(|part| part == text.as_bytes()).unwrap();
    disk.flip_bit(&path, at as u64, 0).unwrap();
    disk
}

fn start(disk: &MemoryDisk, log: &Recovered, start: MendingStart) -> OpenedDatabase<Notes> {
    Machine::open_mending(Arc::new(disk.clone()), &root(), IDENTITY, log, start, cold()).unwrap()
}

#[test]
fn a_stand_in_gets_the_state_that_loans_have_completed() {
    let lender = start(&saved(), &log(3, 9), MendingStart::default()).database;
    let OpenedDatabase { mut database, state, .. } =
        start(&damaged("in a record"), &log(3, 9), MendingStart::default());
    let mender = database.mender().unwrap();
    assert!(mender.lacks_state() && state.is_none());
    let Mending::Needs(question) = mender.work(None).unwrap() else { panic!("a record is lost") };
    let loan = lender.mender().unwrap().lend(&question);
    assert_eq!(mender.work(loan.as_deref()).unwrap(), Mending::Done);
    let (state, staged) = mender.take_state().unwrap().unwrap();
    assert_eq!(state, meta(5));
    database.install(staged).unwrap();
    settle(&mut database);
    assert!(!mender.lacks_state() && mender.damage().is_none());
    assert_eq!(database.digest(), lender.digest());
}

#[test]
fn damaged_items_need_a_snapshot_and_keep_their_file_until_then() {
    let disk = damaged("in an item");
    let mender = start(&disk, &log(3, 9), MendingStart::default()).database.mender().unwrap();
    assert!(mender.lacks_state());
    let mut steps = (0..3).map(|_| mender.work(None).unwrap());
    assert_eq!(steps.find(|step| *step != Mending::More), Some(Mending::Lost));
    assert!(disk.exists(&root().join(FILE)).unwrap());
}

#[test]
fn a_log_with_all_entries_replaces_a_damaged_store_but_not_a_wrong_one() {
    for text in ["in a record", "in an item"] {
        let opened = start(&damaged(text), &log(0, 9), MendingStart::default());
        assert!(opened.replayed_after.is_some() && opened.state.is_none());
        assert!(!opened.database.mender().unwrap().lacks_state());
    }
    let mut wrong = MendingStart::default();
    wrong.trust = Trust::Wrong;
    let mender = start(&saved(), &log(0, 9), wrong).database.mender().unwrap();
    assert_eq!((mender.lacks_state(), mender.work(None).unwrap()), (true, Mending::Lost));
}

#[test]
fn a_state_may_be_among_the_entries_that_the_log_has_lost() {
    let mut lossy = MendingStart::default();
    lossy.lost_through = LostEnd { term: meta(5).last.term.0, index: 5 };
    assert_eq!(start(&saved(), &log(0, 2), lossy).state, Some(meta(5)));
    // The log cannot replace it, so it must stay.
    let opened = start(&damaged("in a record"), &log(0, 2), lossy);
    assert!(opened.database.mender().unwrap().lacks_state());
    // A state of a later term is ahead of the log, and a stand-in would hide that.
    lossy.lost_through.term -= 1;
    let (disk, log) = (Arc::new(damaged("in a record")), log(0, 2));
    let refused = Machine::open_mending(disk, &root(), IDENTITY, &log, lossy, cold());
    assert!(matches!(refused, Err(MachineError::Store(StoreError::BeyondLog { .. }))));
}

/// A backup has copied the log first.
#[test]
fn only_an_intact_state_may_be_ahead_of_the_log() {
    let plain = MendingStart::default();
    for log in [log(0, 2), log(1, 2)] {
        assert_eq!(start(&saved(), &log, plain).state, Some(meta(5)));
        for text in ["in a record", "in an item"] {
            let disk = Arc::new(damaged(text));
            let refused = Machine::open_mending(disk, &root(), IDENTITY, &log, plain, cold());
            assert!(matches!(refused, Err(MachineError::Store(StoreError::BeyondLog { .. }))));
        }
    }
}

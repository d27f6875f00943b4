//! A database that follows etcd.

use prost::Message;
use quorate_etcd_file as etcd;
use quorate_kv::auth::AuthCommand;

use super::*;
use crate::Author;
use crate::follow::{Action, Following, Leases, Records, Step};

const SOURCE: u64 = 0xE7CD;

fn send(machine: &mut Machine, step: &[u8]) -> Result<(), KvError> {
    try_apply(machine, &Command::Follow { author: Author::Anonymous, step: step.to_vec() }.encode())
        .expect("a known command")
        .map(drop)
}

fn take(machine: &mut Machine, action: Action) -> Result<(), KvError> {
    send(machine, &Step { source: SOURCE, action: Some(action) }.encode_to_vec())
}

fn record(key: &str, mod_revision: i64, version: i64, lease: i64) -> etcd::KeyValue {
    let (key, value) = (key.into(), format!("v{mod_revision}").into());
    etcd::KeyValue { key, create_revision: 2, mod_revision, version, value, lease }
}

fn records(after: i64, compacted: i64, records: Vec<etcd::KeyValue>) -> Action {
    let revision = records.last().map_or(compacted, |last| last.mod_revision.max(compacted));
    Action::Records(Records { after, revision, compacted, records })
}

fn leases(existing: &[(i64, i64)], ended: &[i64]) -> Action {
    let existing =
        existing.iter().map(|&(id, ttl)| etcd::Lease { id, ttl, remaining_ttl: 0 }).collect();
    Action::Leases(Leases { existing, ended: ended.to_vec() })
}

/// Has `a` and `b`, from a history with gaps up to revision 50.
fn following() -> (MemoryDisk, Machine) {
    let (disk, mut machine) = fresh();
    take(&mut machine, Action::Begin(())).expect("a step");
    take(&mut machine, records(1, 9, vec![record("a", 9, 4, 7)])).expect("a step");
    // The flush must not take the gaps for damage.
    flush(&mut machine, 1);
    let later = vec![record("b", 30, 1, 0), record("gone", 50, 0, 0), record("b", 51, 2, 0)];
    take(&mut machine, records(9, 50, later)).expect("a step");
    (disk, machine)
}

#[test]
fn a_recovery_keeps_the_revisions_of_etcd() {
    let (_disk, mut machine) = following();
    apply(&mut machine, &Command::SkipRevisions(1000)).expect("nothing refuses it");
    take(&mut machine, records(51, 0, vec![record("b", 52, 3, 0)])).expect("a step");
    assert_eq!(machine.kv().revision(), Revision(52));
}

#[test]
fn records_keep_their_numbers_through_gaps_and_restarts() {
    let (disk, mut machine) = following();
    take(&mut machine, leases(&[(7, 600), (8, 5)], &[])).expect("a step");
    settle(&mut machine);
    flush(&mut machine, 2);
    let digest = machine.digest();
    drop(machine);
    let (machine, _) = open(&disk, &log(0, 2)).expect("the store");
    assert_eq!((machine.digest(), machine.following().is_active()), (digest, true));
    let at = |revision| {
        let request =
            RangeRequest { range: all_keys(), revision: Revision(revision), ..Default::default() };
        let kvs = machine.kv().range(&request).map(|found| found.kvs);
        kvs.map(|kvs| {
            Vec::from_iter(kvs.iter().map(|kv| (kv.mod_revision.0, kv.version, kv.lease.0)))
        })
    };
    assert_eq!(at(0), Ok(vec![(9, 4, 7), (51, 2, 0)]));
    assert_eq!(at(50), Ok(vec![(9, 4, 7), (30, 1, 0)]));
    assert_eq!(at(49), Err(KvError::Compacted.into()));
    assert_eq!(Vec::from_iter(machine.kv().leases()), [(LeaseId(7), 600), (LeaseId(8), 5)]);
}

#[test]
fn clients_and_expiry_wait_for_the_switch_and_that_for_a_comparison() {
    let (_disk, mut machine) = following();
    let expire = LeaseExpireRequest { term: 1, last_grant: 1, leases: vec![LeaseId(7)] };
    let role = AuthCommand::RoleAdd { name: "r".into() };
    let refused = [
        put("c", "1"),
        compact(51),
        Command::Kv(quorate_kv::Command::LeaseExpire(expire)),
        Command::Auth { author: Author::Anonymous, command: role },
    ];
    for early in [
        Action::Open(51),
        Action::Compared(52),
        Action::Open(51),
        Action::Compared(50),
        Action::Open(51),
    ] {
        take(&mut machine, early).expect("a step");
        for command in &refused {
            assert_eq!(apply(&mut machine, command), Err(KvError::Following), "{command:?}");
        }
    }
    take(&mut machine, Action::Compared(51)).expect("a step");
    take(&mut machine, Action::Open(51)).expect("a step");
    // A late step of the importer has no effect.
    take(&mut machine, records(51, 0, vec![record("late", 52, 1, 0)])).expect("a step");
    take(&mut machine, Action::Begin(())).expect("a step");
    assert_eq!((machine.following().opened_at, machine.kv().revision()), (51, Revision(51)));
    for command in &refused {
        apply(&mut machine, command).expect("the cluster is open");
    }
}

#[test]
fn steps_that_do_not_fit_change_nothing() {
    let (_disk, mut used) = fresh();
    apply(&mut used, &put("a", "1")).expect("a put");
    take(&mut used, Action::Begin(())).expect("a step");
    assert_eq!(*used.following(), Following::default());

    let (_disk, mut machine) = following();
    let digest = machine.digest();
    let foreign = Step { source: 1, action: Some(records(51, 0, vec![record("c", 52, 1, 0)])) };
    send(&mut machine, &foreign.encode_to_vec()).expect("a step");
    take(&mut machine, records(50, 0, vec![record("b", 51, 2, 0)])).expect("a repeated step");
    take(&mut machine, leases(&[], &[7])).expect("a lease with a key");
    for invalid in [
        records(51, 0, vec![record("c", 53, 1, 0)]),
        records(51, 0, vec![record("c", 52, 1, 0), record("c", 51, 2, 0)]),
        records(51, 0, vec![record("c", 52, 1, 0), record("", 52, 1, 0)]),
        records(51, i64::MAX, Vec::new()),
        leases(&[(9, 5), (10, 0)], &[]),
        Action::Users(vec![0xFF]),
    ] {
        assert_eq!(take(&mut machine, invalid.clone()), Err(KvError::InvalidCopy), "{invalid:?}");
    }
    assert_eq!(machine.digest(), digest);
}

#[test]
fn a_gap_withdraws_the_comparison() {
    let (_disk, mut machine) = following();
    take(&mut machine, Action::Compared(51)).expect("a step");
    take(&mut machine, records(51, 0, vec![record("c", 52, 1, 0)])).expect("a step");
    assert_eq!(machine.following().compared, 51);
    take(&mut machine, records(52, 60, Vec::new())).expect("a step");
    assert_eq!(machine.following().compared, 0);
}

#[test]
fn a_long_step_arrives_in_parts_despite_repeats_and_a_restart() {
    let (disk, mut machine) = following();
    let many = Vec::from_iter((0..100).map(|number| record(&format!("k{number}"), 52, 1, 0)));
    let step = Step { source: SOURCE, action: Some(records(51, 0, many)) };
    let parts = step.encode_in_parts(200).expect("within the limit");
    assert!(parts.len() > 5 && parts.iter().all(|part| part.len() <= 200));
    for part in [0, 1, 3, 0, 1, 2].map(|place| &parts[place]) {
        send(&mut machine, part).expect("a part");
    }
    flush(&mut machine, 2);
    drop(machine);
    let (mut machine, _) = open(&disk, &log(0, 2)).expect("the store");
    for part in &parts[3..] {
        assert_eq!(machine.kv().revision(), Revision(51));
        send(&mut machine, part).expect("a part");
    }
    assert_eq!((machine.kv().revision(), machine.kv().key_count()), (Revision(52), 102));
}

/// The commands and the row of format level 4, which every later build must read.
#[test]
fn the_format_of_level_4_stays_readable() {
    let commands: [&[u8]; 5] = [
        b"\x08\x00\x08\x07\x12\x00",
        b"\x08\x00\x08\x07\x1a\x16\x08\x01\x10\x09\x18\x09\x22\x0e\x0a\x01k\x10\x02\x18\x09\x20\x03\x2a\x01v\x30\x05",
        b"\x08\x00\x08\x07\x22\x06\x0a\x04\x08\x05\x10\x1e",
        b"\x08\x00\x08\x07\x38\x09",
        b"\x08\x00\x08\x07\x40\x09",
    ];
    let (_disk, mut machine) = fresh();
    for command in commands {
        try_apply(&mut machine, command).expect("a known command").expect("a valid step");
    }
    flush(&mut machine, 1);
    assert_eq!(Vec::from_iter(machine.kv().lease_keys(LeaseId(5))), [b"k"]);
    assert_eq!(machine.kv().lease_ttl_seconds(LeaseId(5)), Some(30));
    assert!(machine.store().system().contains(&(4, b"\x01\x08\x07\x10\x09\x18\x09".to_vec())));
}

/// Whatever a step contains, the store can be compacted, flushed and opened afterwards.
#[test]
fn fuzz_steps() {
    let changes = vec![
        record("a", 52, 0, 0),
        record("a", 53, 0, 0),
        record("b", 53, 3, 9),
        record("b", 53, 1, 7),
    ];
    let seeds =
        [records(51, 0, changes.clone()), records(51, 53, changes), leases(&[(7, 1)], &[7, 8])];
    let seeds = seeds.map(|action| Step { source: SOURCE, action: Some(action) }.encode_to_vec());
    quorate_fuzz::fuzz(1, &seeds, |input| {
        let Ok(Step { source: SOURCE, .. }) = Step::decode(input) else { return false };
        let (disk, mut machine) = following();
        let is_taken = send(&mut machine, input).is_ok();
        let revision = machine.kv().revision().0;
        take(&mut machine, Action::Compact(revision)).expect("a step");
        settle(&mut machine);
        flush(&mut machine, 2);
        let keys = machine.kv().key_count();
        drop(machine);
        assert_eq!(open(&disk, &log(0, 2)).expect("the store").0.kv().key_count(), keys);
        is_taken
    });
}

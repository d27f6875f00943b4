//! A state on disk.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate::blocking::Member;
use quorate::testing::{Cluster, Crashes, SimulationError};
use quorate::{Config, Position, Recovery, StartError, Stopped, Stored};
use testkit_core::{DiskImage, PATIENCE};

use crate::journal::{Journal, Mistake, Probe, SharedProbe};
use crate::trio::Trio;
use crate::{Counter, eventually, free_addresses, snapshots, until};

type Journals = Member<Stored<Journal>>;

/// Three running members, each with a probe of its own.
struct Group {
    trio: Trio,
    probes: [SharedProbe; 3],
    members: Vec<Journals>,
}

impl Group {
    /// Their lists have 100 numbers, and their logs no longer begin with the first entry.
    fn filled() -> Self {
        let mut group = Self { trio: Trio::new(), probes: Default::default(), members: Vec::new() };
        group.members = Vec::from_iter((0..3).map(|index| group.start(index)));
        append(&group.members[0], 0..100);
        group.expect(100);
        for member in &group.members {
            until("the log is truncated", || member.status().unwrap().compacted > 0);
        }
        group
    }

    fn start(&self, index: usize) -> Journals {
        Member::start_stored(self.trio.config(index), Journal::opener(&self.probes[index])).unwrap()
    }

    fn probe(&self, index: usize) -> std::sync::MutexGuard<'_, Probe> {
        self.probes[index].lock().unwrap()
    }

    fn expect(&self, count: u64) {
        for member in &self.members {
            assert_eq!(numbers(member), Vec::from_iter(0..count), "{member:?}");
        }
    }

    fn states(&self, index: usize) -> Vec<PathBuf> {
        let directory = self.trio.directory(index);
        let names = snapshots(&directory).into_iter().filter(|name| name.ends_with(".state"));
        names.map(|name| directory.join("snapshots").join(name)).collect()
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.members.iter().for_each(|member| drop(member.stop()));
    }
}

fn append(member: &Journals, numbers: std::ops::Range<u64>) {
    let mut ticket = eventually(|| member.ticket());
    for number in numbers {
        assert_eq!(eventually(|| member.propose_once(ticket, &number)), number as usize + 1);
        ticket = ticket.next();
    }
}

fn numbers(member: &Journals) -> Vec<u64> {
    eventually(|| member.read(|journal| journal.content.numbers.clone()))
}

/// Flips a bit in the entry with these bytes.
pub(crate) fn damage_log(directory: &Path, mark: &[u8]) {
    let mut flipped = 0;
    for segment in std::fs::read_dir(directory.join("log")).unwrap() {
        let path = segment.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(mark.len()).position(|it| it == mark) {
            bytes[at] ^= 1;
            std::fs::write(path, bytes).unwrap();
            flipped += 1;
        }
    }
    assert_eq!(flipped, 1);
}

fn alone(root: &tempfile::TempDir) -> Config {
    let address = format!("unix://{}/socket", root.path().display());
    Config::new(root.path().join("data"), &address, [&address])
}

#[test]
fn a_restart_applies_nothing_again_and_keeps_tickets_and_streams() {
    let (root, probe) = (tempfile::tempdir().unwrap(), SharedProbe::default());
    let start = || Member::start_stored(alone(&root), Journal::opener(&probe)).unwrap();
    let member = start();
    let ticket = member.ticket().unwrap();
    for _ in 0..2 {
        assert_eq!(member.propose_once(ticket, &7).unwrap(), 1);
    }
    member.propose(&8).unwrap();
    assert_eq!(member.status().unwrap().saved, 0, "the state is ahead of its last flush");
    member.stop();

    let member = start();
    assert_eq!(member.propose_once(ticket, &7).unwrap(), 1);
    assert_eq!(member.propose_once(ticket.next(), &9).unwrap(), 3);
    assert_eq!(probe.lock().unwrap().commands, 3);
    let content = member.read(|journal| journal.content.clone()).unwrap();
    let mut stream = member.applied(Position::START);
    let streamed = [(); 3].map(|()| stream.wait(PATIENCE).unwrap());
    assert_eq!(streamed.each_ref().map(|it| it.command), [7, 8, 9]);
    assert_eq!(streamed.map(|it| it.position), *content.positions);
    member.stop();
}

#[test]
fn new_wiped_and_lagging_members_get_an_export() {
    let probe = SharedProbe::default();
    let mut cluster = Cluster::start_stored(3, Journal::opener(&probe));
    let ticket = eventually(|| cluster.member(0).ticket());
    eventually(|| cluster.member(0).propose_once(ticket, &0));
    cluster.stop(2);
    append(&cluster.member(0), 1..300);
    cluster.restart(2);
    numbers(&cluster.member(2));
    cluster.wipe(1);
    numbers(&cluster.member(1));
    let added = cluster.add_voter();
    assert!(probe.lock().unwrap().imports >= 3);
    // From its imported state, which has applied little since.
    cluster.restart(added);
    for index in 0..=added {
        assert_eq!(eventually(|| cluster.member(index).propose_once(ticket, &0)), 1);
    }
    append(&cluster.member(added), 300..400);
    for index in 0..=added {
        assert_eq!(numbers(&cluster.member(index)), Vec::from_iter(0..400));
        cluster.member(index).snapshot().unwrap();
        until("only the open state is left", || snapshots(&cluster.directory(index)).len() == 2);
    }
}

#[test]
fn a_damaged_missing_or_outdated_state_is_replaced_by_that_of_a_peer() {
    let mut group = Group::filled();
    let old = std::fs::read(group.states(2)[0].join("journal")).unwrap();
    append(&group.members[0], 100..300);
    let injuries: [&dyn Fn(PathBuf); 3] = [
        &|state| std::fs::write(state.join("journal"), &old).unwrap(),
        &|state| std::fs::write(state.join("journal"), b"rot").unwrap(),
        &|state| std::fs::remove_dir_all(state).unwrap(),
    ];
    for (injure, imports) in injuries.into_iter().zip(1..) {
        group.expect(300);
        group.members[2].snapshot().unwrap();
        group.members[2].stop();
        injure(group.states(2).remove(0));
        group.members[2] = group.start(2);
        group.expect(300);
        assert!(group.probe(2).imports >= imports);
        until("the replaced state is gone", || group.states(2).len() == 1);
    }
}

#[test]
fn a_state_whose_log_is_damaged_applies_no_command_twice() {
    let mut group = Group::filled();
    let (mark, member) = (0x0123_4567_89ab_cdef_u64, &group.members[2]);
    let ticket = eventually(|| member.ticket());
    assert_eq!(eventually(|| member.propose_once(ticket, &mark)), 101);
    member.stop();
    damage_log(&group.trio.directory(2), &mark.to_be_bytes());
    group.members[2] = group.start(2);
    append(&group.members[2], 101..110);
    assert_eq!(numbers(&group.members[2]), numbers(&group.members[0]));
    until("the repair", || !group.members[2].metrics().contains("\nquorate_repairs_total 0\n"));
}

#[test]
fn a_full_disk_is_waited_out_and_another_failure_stops_only_its_member() {
    let mut group = Group::filled();
    for (call, next) in [("command", 100), ("flush", 150)] {
        group.probe(2).failure = Some((call, ErrorKind::StorageFull));
        append(&group.members[0], next..next + 50);
        until("the failure", || group.probe(2).failure.is_none());
        group.expect(next + 50);
    }
    group.probe(2).failure = Some(("command", ErrorKind::PermissionDenied));
    append(&group.members[0], 200..210);
    let stopped = group.members[2].stopped();
    assert!(
        matches!(stopped, Stopped::Failed(_)) && stopped.to_string().contains("permission denied")
    );
    group.members[2] = group.start(2);
    group.expect(210);
}

#[test]
#[ignore = "slow"]
fn a_failed_export_or_import_is_tried_again() {
    let mut group = Group::filled();
    group.members[2].stop();
    std::fs::remove_dir_all(group.trio.directory(2)).unwrap();
    (0..2).for_each(|index| group.probe(index).failure = Some(("export", ErrorKind::StorageFull)));
    group.probe(2).failure = Some(("import", ErrorKind::Other));
    group.members[2] = group.start(2);
    group.expect(100);
    assert!((0..2).any(|index| group.probe(index).failure.is_none()));
    assert!(group.probe(2).failure.is_none());
    for index in 0..3 {
        until("only the state is left", || snapshots(&group.trio.directory(index)).len() == 2);
    }
}

/// Each flush would remove the export, and truncate the log after it.
#[test]
fn a_member_catches_up_while_its_peers_keep_flushing() {
    let mut group = Group::filled();
    for lost in ["", "snapshots"] {
        group.members[2].stop();
        std::fs::remove_dir_all(group.trio.directory(2).join(lost)).unwrap();
        group.members[2] = group.start(2);
        until("it has caught up", || {
            let _ = group.members[0].propose(&0);
            group.members[..2].iter().for_each(|member| member.snapshot().unwrap());
            group.members[2].status().is_ok_and(|status| status.saved > 0)
        });
    }
}

#[test]
fn a_state_that_was_copied_while_it_was_open_needs_a_peer_or_an_operator() {
    let mut group = Group::filled();
    let open_mark = |group: &Group, index| group.trio.directory(index).join("snapshots/open");
    // A copy of a running member could miss a file that is being removed.
    let restore = |group: &Group, index: usize, files: &[PathBuf]| {
        assert!(open_mark(group, index).exists());
        group.members[index].stop();
        let directory = group.trio.directory(index);
        DiskImage::take(&directory).copy_to(&directory);
        files.iter().for_each(|file| std::fs::write(file, "").unwrap());
    };
    for (files, imports) in [(vec![], 0), (vec![open_mark(&group, 2)], 1)] {
        restore(&group, 2, &files);
        group.probe(2).imports = 0;
        group.members[2] = group.start(2);
        group.expect(100);
        assert_eq!(group.probe(2).imports, imports);
    }

    restore(&group, 0, &[open_mark(&group, 0)]);
    group.members.iter().for_each(|member| drop(member.stop()));
    let config = group.trio.config(0);
    let open = || Journal::opener(&group.probes[0]);
    // The second start finds no evidence of the copy any more.
    for _ in 0..2 {
        let member = Member::start_stored(config.clone(), open()).unwrap();
        assert!(group.states(0).is_empty());
        member.stop();
    }
    Recovery::open_stored(&config, open()).unwrap().force().unwrap();
    let recovered = group.start(0);
    assert_eq!(numbers(&recovered), Vec::from_iter(0..100));
    recovered.stop();
}

#[test]
fn the_moved_state_of_a_killed_sole_member_is_rebuilt_or_recovered() {
    for snapshot_after_bytes in [1 << 20, 2048] {
        let (root, probe) = (tempfile::tempdir().unwrap(), SharedProbe::default());
        let config = alone(&root).snapshot_after_bytes(snapshot_after_bytes);
        let (start, directory) = (
            || Member::start_stored(config.clone(), Journal::opener(&probe)),
            root.path().join("data"),
        );
        let member = start().unwrap();
        append(&member, 0..100);
        member.snapshot().unwrap();
        member.stop();
        // A failed start must not take a clean copy for an open one.
        DiskImage::take(&directory).copy_to(&directory);
        probe.lock().unwrap().failure = Some(("flush", ErrorKind::Other));
        assert!(start().is_err());
        start().unwrap().stop();
        assert_eq!(snapshots(&directory).len(), 1);

        std::fs::write(directory.join("snapshots/open"), "").unwrap();
        DiskImage::take(&directory).copy_to(&directory);
        let member = start().unwrap_or_else(|error| {
            assert!(error.to_string().contains("Recovery::open_stored"), "{error}");
            Recovery::open_stored(&config, Journal::opener(&probe)).unwrap().force().unwrap();
            start().unwrap()
        });
        assert_eq!(numbers(&member), Vec::from_iter(0..100));
        let is_kept = snapshots(&directory).iter().any(|name| name.ends_with(".discarded"));
        assert_eq!(is_kept, snapshot_after_bytes > 2048, "only a whole log replaces the state");
        member.stop();
    }
}

#[test]
fn a_machine_that_stores_no_records_stops_at_its_first_batch() {
    for (mistake, text) in
        [(Mistake::SkipsBatch, "Batch::run"), (Mistake::DropsRecords, "`records`")]
    {
        let (root, probe) = (tempfile::tempdir().unwrap(), SharedProbe::default());
        probe.lock().unwrap().mistake = Some(mistake);
        let member = Member::start_stored(alone(&root), Journal::opener(&probe)).unwrap();
        assert!(member.propose(&1).is_err());
        let stopped = member.stopped().to_string();
        assert!(stopped.contains(text), "{stopped}");
    }
}

#[test]
fn the_data_of_the_other_kind_of_state_is_refused() {
    let open = || Journal::opener(&SharedProbe::default());
    let is_refusal = |error: StartError| error.to_string().contains("another kind of state");
    let [in_memory, on_disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let member = Member::start(alone(&in_memory), Counter::default).unwrap();
    member.propose(&1).and_then(|_| member.snapshot()).unwrap();
    member.stop();
    assert!(is_refusal(Member::start_stored(alone(&in_memory), open()).unwrap_err()));

    let member = Member::start_stored(alone(&on_disk), open()).unwrap();
    append(&member, 0..1);
    member.stop();
    assert!(is_refusal(Member::start(alone(&on_disk), Counter::default).unwrap_err()));
    assert!(is_refusal(quorate::separate(&alone(&on_disk)).unwrap_err()));
    assert!(Recovery::open(&alone(&on_disk), Counter::default).is_err());
    let member = Member::start_stored(alone(&on_disk), open()).unwrap();
    assert_eq!(numbers(&member), [0]);
    member.stop();
}

#[test]
fn a_survivor_is_recovered_and_a_copy_is_separated() {
    let group = Group::filled();
    group.members.iter().for_each(|member| drop(member.stop()));
    let open = |index: usize| Journal::opener(&group.probes[index]);
    let recovery = Recovery::open_stored(&group.trio.config(0), open(0)).unwrap();
    let term = recovery.position().term;
    assert_eq!(recovery.state().content.numbers.len(), 100);
    recovery.force().unwrap();
    let [address] = free_addresses();
    let copy = Config::new(group.trio.directory(1), &address, [&address]);
    quorate::separate_stored(&copy, open(1)).unwrap();
    let recovered = group.start(0);
    // The lost members may have had many more elections.
    assert!(recovered.lead().unwrap().term() > term + 1_000_000);
    for member in [recovered, Member::start_stored(copy, open(1)).unwrap()] {
        append(&member, 100..110);
        assert_eq!(numbers(&member), Vec::from_iter(0..110));
        member.stop();
    }
}

#[test]
fn crashes_find_a_batch_that_is_not_atomic_and_a_late_export() {
    let run = |mistake| {
        let probe = SharedProbe::new(Probe { mistake, ..Probe::default() }.into());
        let contents = |journal: &Journal| journal.content.numbers.clone();
        Crashes::new(Journal::opener(&probe), |rng| rng.between(0, 9), contents).run(1..=3)
    };
    run(None).unwrap();
    for mistake in [Mistake::WritesEachCommand, Mistake::WritesRecordsApart] {
        assert!(matches!(run(Some(mistake)), Err(SimulationError::Crash { .. })), "{mistake:?}");
    }
    assert!(matches!(run(Some(Mistake::ExportsLate)), Err(SimulationError::Snapshot { .. })));
}

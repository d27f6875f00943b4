//! Many groups in one process.

use std::fs;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use quorate::blocking::{Host, Member};
use quorate::testing::Hosts;
use quorate::{Config, Error, Snapshot, StartError, StateMachine, Stopped};
use testkit_core::{DiskImage, PATIENCE};

use crate::journal::{Journal, SharedProbe};
use crate::{Counter, count, eventually, free_addresses, increment, until};

const NAMES: [&str; 3] = ["a", "b", "Grüße, ../c"];

/// Three hosts with three groups, which have counted to 1, 2 and 3.
fn counted() -> Hosts<Counter> {
    let hosts = Hosts::start(3, |_| Counter::default());
    for (name, times) in NAMES.into_iter().zip(1..) {
        create(&hosts, name);
        increment(&member(&hosts, 0, name), times);
    }
    (0..3).for_each(|index| assert_eq!(counts(&hosts, index), [1, 2, 3]));
    hosts
}

fn create<M: quorate::Machine>(hosts: &Hosts<M>, name: &str) {
    eventually(|| match hosts.host(0).create_group(name, hosts.addresses(0..3)) {
        Err(Error::GroupExists(_)) => Ok(()),
        result => result,
    });
}

fn member<M: quorate::Machine>(hosts: &Hosts<M>, index: usize, name: &str) -> Member<M> {
    eventually(|| hosts.host(index).member(name))
}

fn counts(hosts: &Hosts<Counter>, index: usize) -> [u64; 3] {
    NAMES.map(|name| eventually(|| hosts.host(index).member(name)?.read(|counter| counter.0)))
}

fn await_settled<M: quorate::Machine>(host: &Host<M>) {
    until("no group moves", || host.groups().is_ok_and(|all| all.iter().all(|it| !it.is_moving)));
}

/// Waits until no group of a host is doubtful. A vouch would shorten that, so all hosts must run.
fn await_trust(hosts: &Hosts<Counter>, index: usize) {
    counts(hosts, index);
    until("the host needs no vouch", || quorate::vouch(hosts.directory(index)).is_err());
}

fn metric<M: quorate::Machine>(host: &Host<M>, name: &str) -> u64 {
    let text = host.metrics();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("{text}")).parse().unwrap()
}

fn state_count<M: quorate::Machine>(hosts: &Hosts<M>, index: usize) -> usize {
    let entries = fs::read_dir(hosts.directory(index).join("groups/states")).unwrap();
    entries.filter(|entry| entry.as_ref().unwrap().path().is_dir()).count()
}

#[test]
fn groups_keep_their_own_states_across_restarts() {
    let mut hosts = counted();
    increment(&member(&hosts, 1, "a"), 100);
    (0..3).for_each(|index| hosts.stop(index));
    (0..3).for_each(|index| hosts.restart(index));
    (0..3).for_each(|index| assert_eq!(counts(&hosts, index), [101, 2, 3]));
    let listed = eventually(|| hosts.host(2).groups());
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &*it.name)), ["Grüße, ../c", "a", "b"]);
    assert!(listed.iter().all(|it| it.hosts == hosts.addresses(0..3)));
}

#[test]
fn a_group_moves_to_other_hosts_while_it_serves() {
    let mut hosts = counted();
    let (new, left) = ([hosts.add_host(), hosts.add_host()], member(&hosts, 0, "a"));
    eventually(|| left.transfer_leadership(left.address()));
    increment(&left, 100);
    thread::scope(|scope| {
        scope.spawn(|| increment(&member(&hosts, 2, "a"), 100));
        eventually(|| hosts.host(1).move_group("a", hosts.addresses([2, new[0], new[1]])));
    });
    assert!(matches!(left.stopped(), Stopped::Removed));
    let Err(Error::NotHere { hosts: there, .. }) = hosts.host(0).member("a") else { panic!() };
    assert_eq!(there, hosts.addresses(2..5));
    until("the former hosts have deleted it", || (0..2).all(|it| state_count(&hosts, it) == 2));

    hosts.stop(2);
    assert_eq!(count(&member(&hosts, new[0], "a")), 201);
    eventually(|| hosts.host(1).move_group("a", hosts.addresses([0])));
    assert_eq!(counts(&hosts, 0), [201, 2, 3]);
}

#[test]
fn each_member_of_a_host_arrives_once() {
    let hosts = counted();
    let mut arrivals = hosts.host(0).arrivals();
    let present = [(); 3].map(|()| arrivals.wait(PATIENCE).unwrap());
    assert_eq!(present.each_ref().map(|it| &*it.name), ["Grüße, ../c", "a", "b"]);
    eventually(|| hosts.host(0).move_group("a", hosts.addresses(1..3)));
    Member::from(present[1].member.clone()).stopped();
    eventually(|| hosts.host(0).move_group("a", hosts.addresses(0..3)));
    assert_eq!(count(&arrivals.wait(PATIENCE).unwrap().member.into()), 1);
    hosts.stop(0);
    assert!(matches!(arrivals.wait(PATIENCE), Err(Error::Stopped)));
}

#[test]
fn a_damaged_log_is_repaired_and_counted() {
    let mut hosts = Hosts::start(3, |_| Length::default());
    create(&hosts, "a");
    let (first, text) = (member(&hosts, 0, "a"), "x".repeat(100));
    let ticket = eventually(|| first.ticket());
    eventually(|| first.propose_once(ticket, &text));
    (0..3).for_each(|_| eventually(|| first.propose(&String::new())));
    hosts.stop(0);
    let segment = hosts.directory(0).join("groups/log/00000001.segment");
    let mut bytes = fs::read(&segment).unwrap();
    let place = bytes.windows(text.len()).position(|it| it == text.as_bytes()).unwrap();
    bytes[place] = b'y';
    fs::write(segment, bytes).unwrap();

    hosts.restart(0);
    assert_eq!(eventually(|| member(&hosts, 0, "a").read(|it| it.0)), text.len());
    until("the repair is counted", || metric(&hosts.host(0), "quorate_repairs_total") > 0);
}

#[test]
fn a_move_to_a_failed_host_can_be_taken_back() {
    let mut hosts = counted();
    let new = hosts.add_host();
    hosts.stop(new);
    let to_failed = || hosts.host(0).move_group("a", hosts.addresses([0, 1, new]));
    until("the move has begun", || matches!(to_failed(), Err(Error::Unfinished(_))));
    increment(&member(&hosts, 2, "a"), 1);
    until("a waiting move is replaced", || {
        thread::scope(|scope| {
            let waiting = scope.spawn(to_failed);
            while !waiting.is_finished() {
                let _ = hosts.host(0).move_group("a", hosts.addresses(0..3));
            }
            let result = waiting.join().unwrap();
            assert!(result.is_err(), "the group cannot be there");
            matches!(result, Err(Error::MoveReplaced(_)))
        })
    });
    eventually(|| hosts.host(0).move_group("a", hosts.addresses(0..3)));
    hosts.stop(0);
    hosts.restart(new);
    assert_eq!(counts(&hosts, 2), [2, 2, 3]);
}

#[test]
fn a_removed_group_leaves_nothing_to_its_successor() {
    let mut hosts = counted();
    let old = member(&hosts, 2, "b");
    hosts.partition(&[2]);
    eventually(|| match hosts.host(0).remove_group("b") {
        Err(Error::NoGroup(_)) => Ok(()),
        result => result,
    });
    assert!(matches!(hosts.host(0).member("b"), Err(Error::NoGroup(_))));
    create(&hosts, "b");
    increment(&member(&hosts, 0, "b"), 7);
    hosts.heal();
    assert!(matches!(old.stopped(), Stopped::Removed));
    hosts.restart(2);
    assert_eq!(counts(&hosts, 2), [1, 7, 3]);
    until("the old state is deleted", || state_count(&hosts, 2) == 3);
}

#[test]
fn each_host_in_turn_can_lose_its_disk() {
    let mut hosts = counted();
    increment(&member(&hosts, 0, "a"), 100);
    for index in 0..3 {
        hosts.wipe(index);
        assert_eq!(counts(&hosts, index), [101, 2, 3]);
        await_settled(&hosts.host(index));
    }
}

#[test]
fn an_outdated_copy_waits_for_the_host_with_the_commands() {
    let mut hosts = counted();
    (0..3).for_each(|index| hosts.stop(index));
    let image = DiskImage::take(&hosts.directory(0));
    (0..2).for_each(|index| hosts.restart(index));
    increment(&member(&hosts, 1, "a"), 10);
    (0..2).for_each(|index| hosts.stop(index));
    image.copy_to(&hosts.directory(0));

    [0, 2].into_iter().for_each(|index| hosts.restart(index));
    assert!(hosts.host(2).member("a").and_then(|it| it.read(|counter| counter.0)).is_err());
    hosts.restart(1);
    assert_eq!(counts(&hosts, 0), [11, 2, 3]);
    await_trust(&hosts, 0);
    hosts.stop(1);
    assert_eq!(counts(&hosts, 2), [11, 2, 3]);
}

/// Only the peers know that a copy has run in its place, and acknowledged commands.
#[test]
fn an_original_that_returns_after_its_copy_is_doubted() {
    let mut hosts = counted();
    let (directory, aside) = (hosts.directory(0), hosts.directory(0).with_extension("original"));
    hosts.stop(0);
    let image = DiskImage::take(&directory);
    fs::rename(&directory, &aside).unwrap();
    image.copy_to(&directory);
    hosts.restart(0);
    await_trust(&hosts, 0);
    hosts.stop(2);
    increment(&member(&hosts, 0, "a"), 10);
    (0..2).for_each(|index| hosts.stop(index));
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&aside, &directory).unwrap();

    [2, 0].into_iter().for_each(|index| hosts.restart(index));
    assert!(hosts.host(2).member("a").and_then(|it| it.read(|counter| counter.0)).is_err());
    hosts.restart(1);
    assert_eq!(counts(&hosts, 0), [11, 2, 3]);
}

#[test]
fn a_vouched_copy_serves_with_a_majority() {
    let mut hosts = counted();
    [0, 2].into_iter().for_each(|index| hosts.stop(index));
    DiskImage::take(&hosts.directory(0)).copy_to(&hosts.directory(0));
    hosts.restart(0);
    eventually(|| quorate::vouch(hosts.directory(0)));
    increment(&member(&hosts, 1, "a"), 1);
    assert_eq!(counts(&hosts, 0), [2, 2, 3]);
}

#[test]
fn a_host_changes_its_address_while_another_is_down() {
    let (root, [first, second, third, new]) = (tempfile::tempdir().unwrap(), free_addresses());
    let peers = [&first, &second, &third];
    let start = |name: &str, address: &str| {
        let config = Config::new(root.path().join(name), address, peers);
        Host::start(config, |_| Counter::default()).unwrap()
    };
    let [staying, moving, failing] = [start("1", &first), start("2", &second), start("3", &third)];
    eventually(|| staying.create_group("a", peers));
    increment(&eventually(|| moving.member("a")), 1);
    failing.stop();
    until("the host has the new address", || {
        let _ = moving.change_address(&second, &new);
        moving.hosts().contains(&new)
    });
    moving.stop();
    let moved = start("2", &new);
    increment(&eventually(|| moved.member("a")), 1);
    assert_eq!(count(&eventually(|| staying.member("a"))), 2);
    assert!(eventually(|| staying.groups())[0].hosts.contains(&new));
    let _ = [staying.stop(), moved.stop()];
}

#[test]
fn a_restore_of_all_hosts_serves() {
    let mut hosts = counted();
    (0..3).for_each(|index| hosts.stop(index));
    for index in 0..3 {
        DiskImage::take(&hosts.directory(index)).copy_to(&hosts.directory(index));
        hosts.restart(index);
    }
    increment(&member(&hosts, 0, "a"), 1);
    assert_eq!(counts(&hosts, 1), [2, 2, 3]);
}

#[test]
fn a_group_serves_without_a_majority_of_the_hosts() {
    let mut hosts = counted();
    eventually(|| hosts.host(0).move_group("a", hosts.addresses([0])));
    (0..3).for_each(|index| hosts.stop(index));
    hosts.restart(0);
    increment(&member(&hosts, 0, "a"), 1);
    assert_eq!(count(&member(&hosts, 0, "a")), 2);
    assert!(hosts.host(0).groups().is_err());
}

#[test]
fn idle_groups_rest_and_wake_without_their_leader() {
    let hosts = counted();
    for name in NAMES {
        let first = member(&hosts, 0, name);
        eventually(|| first.transfer_leadership(first.address()));
    }
    until("all rest", || (0..3).all(|it| metric(&hosts.host(it), "quorate_groups_resting") == 3));
    hosts.partition(&[0]);
    increment(&member(&hosts, 1, "a"), 1);
    assert!(member(&hosts, 0, "a").read(|counter| counter.0).is_err());
    // No request wakes this group.
    let (idle, deposed) = (member(&hosts, 1, "b"), hosts.addresses([0]).pop());
    idle.wait_for(PATIENCE, |group| group.leader.is_some() && group.leader != deposed).unwrap();
    hosts.heal();
    assert_eq!(counts(&hosts, 0), [2, 2, 3]);
}

/// The command 1 waits for the gate, and the command 2 panics. Both report that they have begun.
struct Gated(Arc<Mutex<()>>, mpsc::Sender<()>);

impl StateMachine for Gated {
    type Command = u8;
    type Response = ();

    fn apply(&mut self, command: u8) {
        if command > 0 {
            let _ = self.1.send(());
            assert_ne!(command, 2, "on purpose");
            drop(self.0.lock());
        }
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(())
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input)
    }
}

#[test]
fn stuck_and_failed_groups_stop_no_other() {
    const STUCK: usize = 8;
    let (gate, (entry, entered)) = (Arc::new(Mutex::new(())), mpsc::channel());
    let shared = Arc::clone(&gate);
    let hosts = Hosts::start(3, move |_| Gated(Arc::clone(&shared), entry.clone()));
    let names = Vec::from_iter((0..STUCK + 2).map(|it| it.to_string()));
    names.iter().for_each(|name| create(&hosts, name));
    let members = Vec::from_iter(names.iter().map(|name| member(&hosts, 0, name)));
    members.iter().for_each(|it| eventually(|| it.propose(&0)));
    let closed = gate.lock().unwrap();
    let _pending = Vec::from_iter(members[..STUCK].iter().map(|it| it.submit(&1).unwrap()));
    (0..3 * STUCK).for_each(|_| entered.recv_timeout(PATIENCE).unwrap());
    // A follower may never learn of a commit that has stopped the others.
    eventually(|| members[STUCK].transfer_leadership(members[STUCK].address()));
    until("it has stopped", || matches!(members[STUCK].propose(&2), Err(Error::Stopped)));
    assert!(matches!(members[STUCK].stopped(), Stopped::Failed(_)));
    assert!(entered.try_iter().count() <= 3, "no member has started again");
    eventually(|| members[STUCK + 1].propose(&0));
    drop(closed);
    eventually(|| members[0].propose(&0));
}

#[test]
fn states_on_disk_move_and_replay_nothing() {
    let probe = SharedProbe::default();
    let open = Journal::opener(&probe);
    let mut hosts = Hosts::start_stored(3, move |_, directory| open(directory));
    create(&hosts, "a");
    let (first, expected) = (member(&hosts, 0, "a"), Vec::from_iter(0..100));
    let mut ticket = eventually(|| first.ticket());
    for number in &expected {
        eventually(|| first.propose_once(ticket, number));
        ticket = ticket.next();
    }
    let new = hosts.add_host();
    eventually(|| hosts.host(0).move_group("a", hosts.addresses([new])));
    hosts.stop(new);
    probe.lock().unwrap().commands = 0;
    hosts.restart(new);
    let moved = member(&hosts, new, "a");
    assert_eq!(eventually(|| moved.read(|journal| journal.content.numbers.clone())), expected);
    assert_eq!(probe.lock().unwrap().commands, 0);
}

#[derive(Default)]
struct Length(usize);

impl StateMachine for Length {
    type Command = String;
    type Response = ();

    fn apply(&mut self, text: String) {
        self.0 += text.len();
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|length| self.0 = length)
    }
}

#[test]
fn neither_an_idle_group_nor_a_stopped_host_holds_the_log() {
    const COMMAND_BYTES: usize = 256 << 10;
    const COMMANDS: usize = 128;
    let mut hosts = Hosts::start(3, |_| Length::default());
    ["idle", "busy"].into_iter().for_each(|name| create(&hosts, name));
    eventually(|| member(&hosts, 2, "busy").read(|_| ()));
    hosts.stop(2);
    let write = |name, bytes| {
        let (member, text) = (member(&hosts, 0, name), "x".repeat(bytes));
        let ticket = eventually(|| member.ticket());
        eventually(|| member.propose_once(ticket, &text));
    };
    write("idle", 1);
    (0..COMMANDS).for_each(|_| write("busy", COMMAND_BYTES));
    let kept = || metric(&hosts.host(0), "quorate_groups_log_bytes") as usize;
    until("the log is short", || kept() < COMMANDS * COMMAND_BYTES / 2);
    hosts.restart(2);
    hosts.restart(0);
    let length = |index, name| eventually(|| member(&hosts, index, name).read(|it| it.0));
    for index in [0, 2] {
        assert_eq!([length(index, "idle"), length(index, "busy")], [1, COMMANDS * COMMAND_BYTES]);
    }
}

#[test]
fn a_host_leaves_only_without_groups() {
    let mut hosts = counted();
    let (new, first) = (hosts.add_host(), hosts.host(0));
    let refusal = hosts.host(1).remove_host(first.address());
    assert!(matches!(refusal, Err(Error::HostInUse { .. })), "{refusal:?}");
    for name in NAMES {
        eventually(|| first.move_group(name, hosts.addresses(1..4)));
    }
    eventually(|| match hosts.host(1).remove_host(first.address()) {
        Err(Error::NotMember(_)) => Ok(()),
        result => result,
    });
    assert!(matches!(first.stopped(), Stopped::Removed));
    assert_eq!(counts(&hosts, new), [1, 2, 3]);
}

#[test]
fn misuse_gets_an_error_and_changes_nothing() {
    let hosts = counted();
    let (host, all) = (hosts.host(0), hosts.addresses(0..3));
    let before = eventually(|| host.groups());
    let refusal = |name: &str, hosts: &[String]| host.create_group(name, hosts).unwrap_err();
    assert!(matches!(refusal("a", &all), Error::GroupExists(_)));
    assert!(matches!(refusal("d", &hosts.addresses([7])), Error::NotMember(_)));
    assert!(matches!(refusal("d", &["no address".into()]), Error::InvalidAddress(_)));
    for (name, places) in [
        ("", all.clone()),
        (&"x".repeat(256), all.clone()),
        ("d", vec![]),
        ("d", hosts.addresses([0, 0])),
    ] {
        assert!(matches!(refusal(name, &places), Error::InvalidGroup(_)), "{name} {places:?}");
    }
    assert!(matches!(host.move_group("d", &all), Err(Error::NoGroup(_))));
    assert!(matches!(host.remove_group("d"), Err(Error::NoGroup(_))));
    assert!(matches!(host.member("d"), Err(Error::NoGroup(_))));
    assert!(matches!(member(&hosts, 0, "a").remove(&all[1]), Err(Error::Hosted)));
    assert_eq!(eventually(|| host.groups()), before);
    let kept = member(&hosts, 0, "a");
    host.stop();
    assert!(matches!(host.member("a"), Err(Error::Stopped)));
    assert!(matches!(kept.propose(&1), Err(Error::Stopped)));
}

#[test]
fn a_host_and_a_member_refuse_each_other_s_directory() {
    let (root, [address]) = (tempfile::tempdir().unwrap(), free_addresses());
    let config = |name| Config::new(root.path().join(name), &address, [&address]);
    let start_host = |name| Host::start(config(name), |_| Counter::default());
    let member = Member::start(config("member"), Counter::default).unwrap();
    increment(&member, 1);
    member.stop();
    let host = start_host("host").unwrap();
    eventually(|| host.create_group("a", [&address]));
    host.stop();

    let refusal: StartError = Member::start(config("host"), Counter::default).unwrap_err();
    assert!(refusal.to_string().contains("Host"), "{refusal}");
    if let Ok(host) = start_host("member") {
        until("the host has stopped", || matches!(host.groups(), Err(Error::Stopped)));
        assert!(matches!(host.stopped(), Stopped::Failed(_)));
    }
    assert_eq!(count(&Member::start(config("member"), Counter::default).unwrap()), 1);
}

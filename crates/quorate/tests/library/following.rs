//! Streams of applied commands, shared reads, the status, and snapshots on request.

use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use quorate::blocking::Member;
use quorate::testing::Cluster;
use quorate::{CommandStream, Config, Error, Position};
use testkit_core::PATIENCE;

use crate::trio::{Trio, start, stop};
use crate::{Counter, count, eventually, increment, levels, snapshots, until};

fn take(stream: &mut CommandStream<Counter>, count: usize) -> Vec<u64> {
    (0..count).map(|_| stream.wait(PATIENCE).unwrap().command).collect()
}

fn is_drained(stream: &mut CommandStream<Counter>) -> bool {
    matches!(stream.wait(Duration::from_millis(50)), Err(Error::TimedOut))
}

fn is_lost(member: &Member<Counter>, position: Position) -> bool {
    matches!(member.applied(position).wait(PATIENCE), Err(Error::PositionLost))
}

/// With a log that keeps all entries of a test.
fn roomy(trio: &Trio, index: usize) -> Config {
    trio.config(index).snapshot_after_bytes(1 << 20)
}

#[test]
fn a_stream_has_each_applied_command_once_and_resumes_on_any_member() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(roomy(&trio, index)));
    let mut live = members[1].applied(Position::START);
    let ticket = eventually(|| members[0].ticket());
    assert!(is_drained(&mut live));
    for member in &members {
        assert_eq!(eventually(|| member.propose_once(ticket, &0)), 0);
    }
    // At that level, commands share entries.
    eventually(|| {
        members[0].transfer_leadership(members[0].address())?;
        members[0].snapshot()?;
        let is_raised = levels(&trio.directory(0)).contains(&2);
        if is_raised { Ok(()) } else { members[0].ticket().and(Err(Error::NeedsUpgrade)) }
    });
    let pending = Vec::from_iter((1..200).map(|amount| members[0].submit(&amount).unwrap()));
    pending.into_iter().for_each(|outcome| _ = outcome.wait().unwrap());

    let all = Vec::from_iter((0..200).map(|_| live.wait(PATIENCE).unwrap()));
    assert!(all.iter().map(|it| it.command).eq(0..200) && is_drained(&mut live));
    assert!(all.is_sorted_by(|one, next| one.position < next.position));
    let shares_entry = |at: &usize| all[*at].position.index() == all[at + 1].position.index();
    for at in [0, (0..199).find(shares_entry).unwrap(), 199] {
        let mut resumed = members[2].applied(all[at].position.to_string().parse().unwrap());
        assert_eq!(take(&mut resumed, 199 - at), Vec::from_iter(at as u64 + 1..200));
        assert!(is_drained(&mut resumed));
    }
    let mut impatient = members[2].applied(Position::START);
    assert_eq!(eventually(|| impatient.wait(Duration::ZERO)).command, 0);
    members[1].stop();
    assert!(matches!(live.wait(PATIENCE), Err(Error::Stopped)));
    stop(&members);
}

#[test]
fn a_state_and_the_stream_from_its_position_add_up() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(roomy(&trio, index)));
    thread::scope(|scope| {
        scope.spawn(|| increment(&members[0], 100));
        until("some commands", || count(&members[1]) > 10);
        let (read, position) = eventually(|| members[1].read_with_position(|it, at| (it.0, at)));
        let mut stream = members[2].applied(position);
        take(&mut stream, 100 - read as usize);
        assert!(is_drained(&mut stream));
    });
    stop(&members);
}

#[test]
fn a_position_before_the_log_or_of_another_history_is_lost() {
    let cluster = Cluster::start(1, Counter::default);
    let member = cluster.member(0);
    increment(&member, 2);
    let mut slow = member.applied(Position::START);
    take(&mut slow, 2);
    increment(&member, 200);
    until("the log is truncated", || member.status().unwrap().compacted > slow.position().index());
    assert!(matches!(slow.wait(PATIENCE), Err(Error::PositionLost)));
    assert!(is_lost(&member, Position::START) && is_lost(&member, slow.position()));
    let status = member.status().unwrap();
    for (term, index) in [(status.term + 1, status.applied), (status.term, u64::MAX)] {
        assert!(is_lost(&member, format!("{term}-{index}").parse().unwrap()));
    }
}

/// A snapshot in memory does not say which of its commands were repetitions.
#[test]
fn after_a_restart_a_stream_never_guesses_about_tickets() {
    let trio = Trio::new();
    let config = Config::new(trio.directory(0), &trio.addresses[0], &trio.addresses[..1]);
    let member = start(config.clone());
    let ticket = member.ticket().unwrap();
    [1, 1].iter().for_each(|amount| _ = member.propose_once(ticket, amount).unwrap());
    let after_tickets = member.read_with_position(|_, position| position).unwrap();
    member.propose(&2).unwrap();
    member.snapshot().unwrap();
    [3, 3].iter().for_each(|amount| _ = member.propose_once(ticket.next(), amount).unwrap());
    member.stop();

    let member = start(config);
    assert!(is_lost(&member, Position::START));
    let mut stream = member.applied(after_tickets);
    assert!(take(&mut stream, 2) == [2, 3] && is_drained(&mut stream));
    member.stop();
}

#[test]
fn a_requested_snapshot_has_all_applied_commands() {
    let trio = Trio::new();
    let member = start(Config::new(trio.directory(0), &trio.addresses[0], &trio.addresses[..1]));
    increment(&member, 3);
    let before = member.status().unwrap();
    for _ in 0..2 {
        member.snapshot().unwrap();
        assert_eq!(snapshots(&trio.directory(0)).len(), 1);
    }
    assert!(before.saved == 0 && member.status().unwrap().saved >= before.applied);
    member.stop();
    assert!(matches!(member.snapshot(), Err(Error::Stopped)));
}

#[test]
fn the_leader_shows_the_lag_of_each_follower() {
    let cluster = Cluster::start(3, Counter::default);
    let (leader, apart) = (cluster.member(cluster.leader()), (cluster.leader() + 1) % 3);
    cluster.partition(&[apart]);
    increment(&leader, 5);
    let address = cluster.member(apart).address().to_owned();
    let status = || cluster.member(cluster.leader()).status().unwrap();
    let followers = status().followers;
    let lagging = followers.iter().find(|it| it.address == address).unwrap();
    assert!(followers.len() == 2 && lagging.lag >= 6 && !lagging.is_connected, "{followers:?}");
    assert_eq!(cluster.member(apart).status().unwrap().followers, []);
    cluster.heal();
    until("no follower lags", || {
        let status = status();
        status.followers.iter().filter(|it| it.lag == 0 && it.stored == status.last).count() == 2
    });
}

#[test]
fn shared_reads_run_side_by_side_and_are_current() {
    let cluster = Cluster::start(3, Counter::default);
    let (writer, reader) = (cluster.member(0), cluster.member(1));
    for total in 1..=20 {
        increment(&writer, 1);
        assert_eq!(eventually(|| reader.read_shared(|counter| counter.0)), total);
    }
    // While the member is busy, a read runs later, on another thread.
    let caller = thread::current().id();
    until("a read within a read", || {
        let nested = quorate::Member::from(reader.clone());
        let outer = move |_: &Counter| {
            let inner = std::pin::pin!(nested.read_local_shared(|counter| counter.0));
            let inner = inner.poll(&mut Context::from_waker(Waker::noop()));
            thread::current().id() == caller && matches!(inner, Poll::Ready(Ok(20)))
        };
        reader.read_local_shared(outer).unwrap()
    });
    let panicked = thread::scope(|scope| scope.spawn(|| reader.read_shared(|_| panic!())).join());
    assert!(panicked.is_err());
    increment(&reader, 1);
}

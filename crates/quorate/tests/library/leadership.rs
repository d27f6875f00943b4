//! Leadership as a value, and fenced commands.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use quorate::blocking::{Leadership, Member};
use quorate::testing::Cluster;
use quorate::{Error, Group, Pending, Position};
use testkit_core::PATIENCE;

use crate::trio::{Trio, start, stop};
use crate::{Counter, count, eventually, increment, until};

/// Founds a group, and waits until it knows fenced commands.
fn found() -> Cluster<Counter> {
    let cluster = Cluster::start(3, Counter::default);
    eventually(|| lead(&cluster, 0).propose(&0));
    (0..3).for_each(|index| _ = count(&cluster.member(index)));
    cluster
}

fn lead(cluster: &Cluster<Counter>, index: usize) -> Leadership<Counter> {
    let member = cluster.member(index);
    eventually(|| member.transfer_leadership(member.address()));
    member.lead().unwrap()
}

#[test]
fn a_deposed_leader_is_fenced_off() {
    let cluster = found();
    let (old, other) = (cluster.member(0), cluster.member(1));
    let is_replaced = |group: &Group| group.leader.as_ref().is_some_and(|it| it != old.address());
    // On a busy machine, the commands can time out before they reach the fence.
    until("the fence has stopped a command", || {
        let first = lead(&cluster, 0);
        cluster.partition(&[0]);
        // It does not know yet. Its member proposes both again, to the next leader.
        let (fenced, plain) = (first.submit(&1), old.submit(&100));
        let successor = other.wait_for(PATIENCE, is_replaced).unwrap();
        assert!(successor.term > first.term());
        first.ended();
        cluster.heal();
        assert!(first.has_ended() && matches!(first.propose(&1), Err(Error::Deposed)));
        let (fenced, plain) = (fenced.map(Pending::wait), plain.and_then(Pending::wait));
        assert_eq!(count(&other) % 100, 0, "{fenced:?}");
        plain.is_ok() && matches!(fenced, Ok(Err(Error::Deposed)))
    });
    let mut stream = other.applied(Position::START);
    while let Ok(applied) = stream.wait(Duration::from_millis(100)) {
        assert_ne!(applied.command, 1);
    }
}

/// Ends the threads that wait for its members, also if a test fails.
struct Stopper<'a>(&'a Cluster<Counter>);

impl Drop for Stopper<'_> {
    fn drop(&mut self) {
        (0..3).for_each(|index| self.0.stop(index));
    }
}

/// Each leader writes what it has read plus one, so an unfenced or early leader would repeat a number.
#[test]
fn leaders_that_count_in_turn_never_act_on_an_old_state() {
    let cluster = found();
    let (counted, numbers) = mpsc::channel();
    let count_while_leading = |member: Member<Counter>, counted: mpsc::Sender<_>| {
        while let Ok(leadership) = member.lead() {
            let Ok(mut known) = member.read_local(|counter| counter.0) else { continue };
            while let Ok(total) = leadership.propose(&1) {
                known += 1;
                counted.send((leadership.term(), known, total)).unwrap();
            }
            // After an unknown outcome, it must not count on in the same term.
            leadership.ended();
        }
    };
    thread::scope(|scope| {
        let _stopper = Stopper(&cluster);
        for index in 0..3 {
            let (member, counted) = (cluster.member(index), counted.clone());
            scope.spawn(move || count_while_leading(member, counted));
        }
        let (mut seen, mut terms, mut turn) = (Vec::new(), BTreeSet::new(), 0);
        until("five leaders have counted", || {
            turn += 1;
            let next = cluster.member(turn % 3);
            let _ = next.transfer_leadership(next.address());
            seen.extend(numbers.try_iter().inspect(|&(term, ..)| _ = terms.insert(term)));
            terms.len() >= 5
        });
        assert!(seen.iter().all(|(_, known, total)| known == total), "{seen:?}");
    });
}

#[test]
fn a_stop_ends_the_leadership_and_the_wait_for_it() {
    let cluster = found();
    let (leadership, follower) = (lead(&cluster, 0), cluster.member(1));
    cluster.partition(&[1]);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| follower.lead());
        follower.stop();
        assert!(matches!(waiting.join().unwrap(), Err(Error::Stopped)));
    });
    cluster.stop(0);
    leadership.ended();
    assert!(leadership.has_ended() && matches!(leadership.propose(&1), Err(Error::Deposed)));
}

#[test]
fn a_group_at_the_level_of_the_last_release_refuses_fenced_commands() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(trio.config(index).hold_format_level()));
    increment(&members[0], 1);
    eventually(|| members[0].transfer_leadership(members[0].address()));
    assert!(matches!(members[0].lead().unwrap().propose(&1), Err(Error::NeedsUpgrade)));
    // Its bytes would be those of a fence.
    let forged = format!("0-{}", members[0].group().term).parse().unwrap();
    assert!(matches!(members[0].propose_once(forged, &1), Err(Error::TicketExpired)));
    assert_eq!(count(&members[0]), 1);
    stop(&members);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_calls_of_a_leader_can_be_spawned() {
    let cluster = Cluster::start(1, Counter::default);
    let member = quorate::Member::from(cluster.member(0));
    let work = tokio::spawn(async move {
        let leadership = member.lead().await?;
        let mut stream = member.applied(member.read_with_position(|_, position| position).await?);
        while let Err(Error::NeedsUpgrade) = leadership.propose(&5).await {}
        let streamed = stream.next().await?.command;
        member.snapshot().await?;
        let seen =
            (streamed, member.read_shared(|counter| counter.0).await?, member.status().await?);
        tokio::join!(leadership.ended(), member.stop());
        Ok::<_, Error>((seen.0, seen.1, seen.2.term == leadership.term()))
    });
    assert_eq!(work.await.unwrap().unwrap(), (5, 5, true));
}

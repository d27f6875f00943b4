//! Commands that share entries: their order, their limits, and the format level that allows them.

use std::io::{self, Read};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quorate::blocking::Member;
use quorate::testing::Cluster;
use quorate::{Bytes, Config, Error, Pending, Snapshot, StateMachine, Ticket};

use crate::trio::{Trio, start, stop};
use crate::{Counter, PATIENCE, count, eventually, increment, levels, until};

/// Keeps the numbers in their order. It applies nothing while the test holds the gate.
#[derive(Default)]
struct List {
    numbers: Vec<u32>,
    gate: Arc<Mutex<()>>,
}

impl StateMachine for List {
    type Command = (u32, Bytes);
    type Response = u32;

    fn apply(&mut self, (number, _): Self::Command) -> u32 {
        drop(self.gate.lock());
        self.numbers.push(number);
        number
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.numbers.clone())
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|numbers| self.numbers = numbers)
    }
}

fn small(number: u32) -> (u32, Bytes) {
    (number, Bytes::new())
}

fn numbers(member: &Member<List>) -> Vec<u32> {
    eventually(|| member.read(|list| list.numbers.clone()))
}

fn start_list(config: Config, gate: &Arc<Mutex<()>>) -> Member<List> {
    let gate = Arc::clone(gate);
    Member::start(config, move || List { numbers: Vec::new(), gate: Arc::clone(&gate) }).unwrap()
}

/// One member, whose calls time out after this time.
fn alone(trio: &Trio, timeout: Duration, gate: &Arc<Mutex<()>>) -> Member<List> {
    let config = Config::new(trio.directory(0), &trio.addresses[0], &trio.addresses[..1]);
    let member = start_list(config.request_timeout(timeout), gate);
    numbers(&member);
    member
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Submits 0, 1, 2 and so on, while the member has room. Returns the first number without room.
fn fill(member: &Member<List>) -> u32 {
    let member = quorate::Member::from(member.clone());
    let lacks_room = |number: &u32| poll(pin!(member.submit(&small(*number)))).is_pending();
    (0..=16_384).find(lacks_room).expect("the member admits no more than it documents")
}

#[test]
fn submitted_commands_keep_their_order_through_changes_of_leader() {
    let cluster = Cluster::start(3, List::default);
    let member = cluster.member(0);
    let mut pending = Vec::new();
    for step in 0..6 {
        let next = cluster.member(step as usize % 3);
        std::thread::scope(|scope| {
            scope.spawn(|| eventually(|| next.transfer_leadership(next.address())));
            pending.extend((500 * step..500 * (step + 1)).map(|it| member.submit(&small(it))));
        });
    }
    let outcomes = Vec::from_iter(pending.into_iter().map(|it| it.and_then(Pending::wait)));
    let applied = numbers(&member);
    for (number, outcome) in (0..).zip(&outcomes) {
        match outcome {
            Ok(response) => assert!(*response == number && applied.contains(&number)),
            Err(error) => assert!(error.may_have_applied() || !applied.contains(&number)),
        }
    }
    let succeeded = Vec::from_iter(applied.into_iter().filter(|it| outcomes[*it as usize].is_ok()));
    assert!(succeeded.len() > 500 && succeeded.is_sorted_by(|one, next| one < next));
}

#[test]
fn a_burst_through_a_follower_loses_nothing() {
    let (trio, gate) = (Trio::new(), Arc::default());
    let members = [0, 1, 2].map(|index| {
        let config = Config::new(trio.directory(index), &trio.addresses[index], &trio.addresses);
        let patient = config.request_timeout(Duration::from_secs(600));
        start_list(patient.election_timeout(Duration::from_secs(3)), &gate)
    });
    numbers(&members[0]);
    let follows = |it: &&Member<List>| it.group().leader.as_deref() != Some(it.address());
    let follower = members.iter().find(follows).unwrap();
    // More than the member admits at once.
    let load = Bytes::from(vec![0; 1 << 20]);
    let pending = Vec::from_iter((0..40).map(|it| follower.submit(&(it, load.clone())).unwrap()));
    let responses = Vec::from_iter(pending.into_iter().map(|it| it.wait().unwrap()));
    assert_eq!((responses, numbers(follower)), (Vec::from_iter(0..40), Vec::from_iter(0..40)));
}

#[test]
fn commands_without_room_wait_in_order_and_a_dropped_one_leaves_the_line() {
    let (trio, gate) = (Trio::new(), Arc::default());
    let member = alone(&trio, Duration::from_secs(600), &gate);
    let closed = gate.lock();
    let first = fill(&member);
    let (asynchronous, last) = (quorate::Member::from(member.clone()), first + 2);
    let mut in_line = [first, u32::MAX, first + 1]
        .map(|number| Some(Box::pin(asynchronous.propose(&small(number)))));
    for call in in_line.iter_mut().flatten() {
        assert!(poll(call.as_mut()).is_pending());
    }
    in_line[1] = None;
    drop(closed);
    // The calls in the line are not polled again, and still come first.
    assert_eq!(member.propose(&small(last)).unwrap(), last);
    assert_eq!(numbers(&member), Vec::from_iter(0..=last));
}

#[test]
fn a_command_without_room_fails_without_effect() {
    let (trio, gate) = (Trio::new(), Arc::default());
    let member = alone(&trio, Duration::from_secs(2), &gate);
    let closed = gate.lock();
    fill(&member);
    assert!(matches!(member.propose(&small(u32::MAX)), Err(Error::Overloaded)));
    drop(closed);
    eventually(|| member.propose(&small(0)));
    assert!(!numbers(&member).contains(&u32::MAX));
}

#[test]
fn a_slow_state_machine_admits_few_commands() {
    let (trio, gate) = (Trio::new(), Arc::default());
    let member = alone(&trio, Duration::from_secs(10), &gate);
    let closed = gate.lock();
    let slow = member.submit(&small(0)).unwrap();
    // Once a read fails to get its turn, the command has run for that long.
    let reader = quorate::Member::from(member.clone());
    until("the command is slow", || {
        let mut read = pin!(reader.read_local(|_| ()));
        (0..30).all(|_| {
            std::thread::park_timeout(Duration::from_millis(10));
            poll(read.as_mut()).is_pending()
        })
    });
    drop(closed);
    slow.wait().unwrap();
    let _closed = gate.lock();
    assert!(fill(&member) < 10);
}

#[test]
fn without_a_leader_a_dropped_call_ends_and_a_submitted_command_goes_on() {
    let trio = Trio::new();
    let patient = |index| start(trio.config(index).request_timeout(Duration::from_secs(600)));
    let members = [0, 1, 2].map(patient);
    // A founder that stops before it has its group cannot return while another is down.
    assert_eq!(members.each_ref().map(count), [0; 3]);
    stop(&members[1..]);
    until("there is no leader", || members[0].group().leader.is_none());
    let asynchronous = quorate::Member::from(members[0].clone());
    assert!(poll(pin!(asynchronous.propose(&100))).is_pending());
    let has_failed = || members[0].metrics().contains("etcd_server_proposals_failed_total 1\n");
    until("the member has given the command up", has_failed);
    drop(members[0].submit(&1).unwrap());
    let _returned = patient(1);
    assert_eq!(members[0].propose(&10).unwrap(), 11);
}

#[test]
fn a_stop_ends_the_commands_that_wait_for_founders_or_a_leader() {
    let trio = Trio::new();
    let patient = |index| start(trio.config(index).request_timeout(Duration::from_secs(600)));
    let founder = quorate::Member::from(patient(0));
    let mut call = pin!(founder.propose(&1));
    let mut poll = || poll(call.as_mut());
    assert!(poll().is_pending());
    Member::from(founder.clone()).stop();
    until("the call has ended", || {
        poll().map(|it| assert!(matches!(it, Err(Error::Stopped)))).is_ready()
    });

    let members = [0, 1, 2].map(patient);
    assert_eq!(count(&members[0]), 0);
    stop(&members[1..]);
    until("there is no leader", || members[0].group().leader.is_none());
    let pending = members[0].submit(&1).unwrap();
    members[0].stop();
    assert!(matches!(pending.wait(), Err(Error::Stopped)));
}

#[test]
fn the_level_rises_only_when_no_member_holds_it_and_then_outlasts_restarts() {
    let trio = Trio::new();
    let holding = |index| start(trio.config(index).hold_format_level());
    let mut members = [trio.start(0), trio.start(1), holding(2)];
    let crowd = |member: &Member<Counter>| {
        let pending = Vec::from_iter((0..200).map(|_| member.submit(&1)));
        pending.into_iter().for_each(|it| drop(it.and_then(Pending::wait)));
        increment(member, 40);
    };
    members.iter().for_each(crowd);
    until("there is a snapshot", || !levels(&trio.directory(0)).is_empty());
    assert!((0..3).flat_map(|index| levels(&trio.directory(index))).all(|level| level == 1));

    members[2].stop();
    members[2] = trio.start(2);
    until("the level has risen", || {
        crowd(&members[0]);
        (0..3).all(|index| levels(&trio.directory(index)).contains(&2))
    });
    let total = count(&members[0]);
    stop(&members);
    let members = [0, 1, 2].map(holding);
    assert_eq!(members.each_ref().map(count), [total; 3]);
    crowd(&members[0]);
    assert!(levels(&trio.directory(0)).contains(&2));
}

#[test]
fn callers_that_are_never_polled_again_delay_no_other() {
    const FORGOTTEN: u64 = 200;
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(trio.config(index).request_timeout(2 * PATIENCE)));
    // Commands share entries only from level 2 on, for which a first ticket waits.
    eventually(|| members[0].ticket());
    let member: quorate::Member<Counter> = members[0].clone().into();
    let began = Instant::now();
    for _ in 0..20 {
        let mut forgotten = Vec::from_iter((0..FORGOTTEN).map(|_| Box::pin(member.propose(&1))));
        for call in &mut forgotten {
            let _ = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        }
        eventually(|| members[0].propose(&1));
        assert!(began.elapsed() < PATIENCE, "only the timeout has woken the last caller");
    }
}

#[test]
fn a_caller_that_blocks_its_thread_delays_no_other() {
    const CALLERS: usize = 200;
    let cluster = Cluster::start(1, Counter::default);
    eventually(|| cluster.member(0).ticket());
    let member: quorate::Member<Counter> = cluster.member(0).into();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    // A small batch may precede the large one, so each round lets another caller block.
    for blocking in (0..4).cycle().take(40) {
        let ended = Arc::new(AtomicUsize::new(0));
        let callers = Vec::from_iter((0..CALLERS).map(|_| {
            let (member, ended) = (member.clone(), Arc::clone(&ended));
            runtime.spawn(async move {
                member.propose(&1).await.unwrap();
                if ended.fetch_add(1, Ordering::SeqCst) == blocking {
                    until("all callers end", || ended.load(Ordering::SeqCst) == CALLERS);
                }
            })
        }));
        callers.into_iter().for_each(|caller| runtime.block_on(caller).unwrap());
    }
}

#[test]
fn the_first_series_of_a_new_group_refuses_a_stray_ticket() {
    let refuses = |_| {
        let trio = Trio::new();
        let members = [0, 1, 2].map(|index| trio.start(index));
        let own = eventually(|| members[0].ticket());
        matches!(members[0].propose_once(strays_beside(own)[0], &100), Err(Error::TicketExpired))
    };
    // On a busy machine, the level can rise later than a ticket waits.
    assert!((0..4).any(refuses));
}

/// What an earlier founding at the same addresses could have issued.
fn strays_beside(own: Ticket) -> [Ticket; 2] {
    let text = own.to_string();
    let (series, sequence) = text.split_once('-').unwrap();
    let sequence: u64 = sequence.parse().unwrap();
    [sequence + (1 << 30), sequence - (1 << 21)].map(|it| format!("{series}-{it}").parse().unwrap())
}

#[test]
fn a_stray_ticket_of_the_same_issuer_does_not_outdate_a_series() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| trio.start(index));
    until("the level has risen", || {
        increment(&members[0], 40);
        levels(&trio.directory(0)).contains(&2)
    });
    let (own, before) = (eventually(|| members[0].ticket()), count(&members[0]));
    for stray in strays_beside(own) {
        until("the stray ticket is refused", || {
            matches!(members[0].propose_once(stray, &100), Err(Error::TicketExpired))
        });
    }
    assert_eq!(eventually(|| members[0].propose_once(own.next(), &1)), before + 1);
}

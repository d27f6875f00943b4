//! Proposals, tickets and reads.

use std::io::{self, Read};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Waker};
use std::time::{Duration, Instant};

use quorate::testing::Cluster;
use quorate::{Error, Snapshot, StateMachine, Stopped, Ticket};
use serde::{Deserialize, Serialize};

use crate::trio::{Trio, start};
use crate::{Counter, PATIENCE, count, eventually, increment, snapshots, until};

#[tokio::test]
async fn every_member_proposes_and_reads_in_both_forms() {
    let cluster = Cluster::start(3, Counter::default);
    for index in 0..3 {
        increment(&cluster.member(index), 1);
        let other: quorate::Member<Counter> = cluster.member((index + 1) % 3).into();
        let read = tokio::spawn(async move { other.read(|counter| counter.0).await });
        assert_eq!(read.await.unwrap().unwrap(), index as u64 + 1);
    }
    let metrics = cluster.member(cluster.leader()).metrics();
    assert!(metrics.contains("\netcd_server_has_leader 1\n"), "{metrics}");
}

#[test]
fn a_ticket_counts_once_on_any_member_and_after_snapshots_and_restarts() {
    let mut cluster = Cluster::start(3, Counter::default);
    let ticket = eventually(|| cluster.member(0).ticket());
    assert_eq!(eventually(|| cluster.member(0).propose_once(ticket, &5)), 5);
    increment(&cluster.member(1), 100);
    (0..3).for_each(|index| cluster.restart(index));
    cluster.wipe(2);
    let ticket: Ticket = ticket.to_string().parse().unwrap();
    for index in 0..3 {
        assert_eq!(eventually(|| cluster.member(index).propose_once(ticket, &5)), 5);
    }
    assert_eq!(eventually(|| cluster.member(2).propose_once(ticket.next(), &1)), 106);

    let outdated = cluster.member(0).propose_once(ticket, &5).unwrap_err();
    assert!(matches!(outdated, Error::TicketOutdated) && outdated.may_have_applied());
    let unknown = cluster.member(0).propose_once("999999-0".parse().unwrap(), &5);
    assert!(matches!(unknown, Err(Error::TicketExpired)));
    assert_eq!(count(&cluster.member(0)), 106);
}

#[test]
fn a_ticket_never_gets_the_response_of_another_group() {
    let groups = [(); 2].map(|()| Cluster::start(1, Counter::default));
    let [one, other] = groups.each_ref().map(|group| group.member(0));
    // Both logs are equally long, so these two series have the same index.
    let [stray, own] = [&one, &other].map(|member| member.ticket().unwrap());
    assert_eq!(other.propose_once(own, &5).unwrap(), 5);
    let refused = other.propose_once(stray, &7);
    assert!(matches!(refused, Err(Error::TicketExpired)), "{refused:?}");
    assert_eq!(other.propose_once(own.next(), &1).unwrap(), 6);
}

#[test]
fn a_ticket_that_counts_from_zero_stays_valid() {
    // Only at the level of 0.5.0 does a series begin without its first number.
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| start(trio.config(index).hold_format_level()));
    let text = eventually(|| members[0].ticket()).to_string();
    let released: Ticket = format!("{}-0", text.split_once('-').unwrap().0).parse().unwrap();
    for _ in 0..2 {
        assert_eq!(eventually(|| members[0].propose_once(released, &5)), 5);
    }
}

#[test]
fn errors_say_whether_the_command_may_have_been_applied() {
    let cluster = Cluster::start(3, Counter::default);
    increment(&cluster.member(0), 1);
    let leader = cluster.leader();
    let cut_off = cluster.member(leader);
    cluster.partition(&[leader]);
    // It has the entry in its log, unless it has noticed the partition already.
    let first = cut_off.propose(&10).unwrap_err();
    let has_stepped_down = || cut_off.group().leader.is_none();
    assert!(matches!(first, Error::OutcomeUnknown | Error::Unavailable), "{first}");
    until("the leader has stepped down", has_stepped_down);
    let second = cut_off.propose(&100).unwrap_err();
    assert!(matches!(second, Error::Unavailable) && !second.may_have_applied(), "{second}");
    assert!(matches!(cut_off.read(|counter| counter.0), Err(Error::Unavailable)));

    increment(&cluster.member(cluster.leader()), 1);
    assert_eq!(cut_off.read_local(|counter| counter.0).unwrap(), 1);
    cluster.heal();
    assert_eq!(count(&cut_off), 2);

    assert!(matches!(cut_off.stop(), Stopped::Asked));
    assert!(matches!(cut_off.propose(&1), Err(Error::Stopped)));
    assert!(matches!(cut_off.wait_for(PATIENCE, |_| false), Err(Error::Stopped)));
}

/// Applies each command only when the test lets it.
struct Gated(u64, Arc<Mutex<()>>);

impl StateMachine for Gated {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, (): ()) -> u64 {
        drop(self.1.lock());
        self.0 += 1;
        self.0
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.0)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        Snapshot::read(input).map(|count| self.0 = count)
    }
}

#[test]
fn a_late_command_is_unknown_and_only_one_with_a_ticket_is_repeated() {
    let gate = Arc::new(Mutex::new(()));
    let shared = Arc::clone(&gate);
    let cluster = Cluster::start(1, move || Gated(0, Arc::clone(&shared)));
    let member = cluster.member(0);
    let (ticket, closed) = (member.ticket().unwrap(), gate.lock());
    std::thread::scope(|scope| {
        let plain = scope.spawn(|| member.propose(&()));
        assert!(matches!(member.propose_once(ticket, &()), Err(Error::OutcomeUnknown)));
        assert!(plain.join().unwrap().unwrap_err().may_have_applied());
    });
    drop(closed);
    assert_eq!(eventually(|| member.read(|gated| gated.0)), 2);
}

/// Answers with as many bytes as a command asks for.
#[derive(Default)]
struct Echo;

#[derive(Serialize, Deserialize)]
enum Request {
    Bytes(usize),
    Text(String),
    #[serde(skip_deserializing)]
    OneWay,
}

impl StateMachine for Echo {
    type Command = Request;
    type Response = String;

    fn apply(&mut self, request: Request) -> String {
        "x".repeat(if let Request::Bytes(count) = request { count } else { 0 })
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(())
    }

    fn restore(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn bad_commands_and_reads_leave_the_member_running() {
    let cluster = Cluster::start(1, Echo::default);
    let member = cluster.member(0);
    assert!(matches!(member.propose(&Request::OneWay), Err(Error::Encoding(_))));
    let large = member.propose(&Request::Text("x".repeat(2 << 20)));
    assert!(matches!(large, Err(Error::TooLarge { .. })));
    let reader = member.clone();
    // `panic!` may print a backtrace first, which on a busy machine outlasts the request timeout.
    let bad_read = |_: &Echo| std::panic::resume_unwind(Box::new("a bad read"));
    assert!(std::thread::spawn(move || reader.read::<()>(bad_read)).join().is_err());

    let ticket = member.ticket().unwrap();
    assert_eq!(member.propose_once(ticket, &Request::Bytes(5000)).unwrap().len(), 5000);
    assert!(matches!(member.propose_once(ticket, &Request::Bytes(5000)), Err(Error::ResponseLost)));
}

/// Its snapshots wait for the test.
struct Slow(u64, mpsc::Sender<mpsc::Sender<()>>);

impl StateMachine for Slow {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) {
        self.0 += 1;
    }

    fn snapshot(&self) -> Snapshot {
        let (count, test) = (self.0, self.1.clone());
        Snapshot::new(move |output| {
            let (release, released) = mpsc::channel();
            let _ = test.send(release).map(|()| released.recv());
            output.write_all(&count.to_le_bytes())
        })
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        input.read_exact(&mut bytes).map(|()| self.0 = u64::from_le_bytes(bytes))
    }
}

#[test]
fn commands_continue_while_a_snapshot_is_written() {
    let (sender, begun) = mpsc::channel();
    let mut cluster = Cluster::start(1, move || Slow(0, sender.clone()));
    let member = cluster.member(0);
    (0..40).for_each(|_| member.propose(&()).unwrap());
    let release = begun.recv_timeout(PATIENCE).unwrap();
    (0..100).for_each(|_| member.propose(&()).unwrap());
    assert!(snapshots(&cluster.directory(0))[0].ends_with(".partial"));
    drop((release, begun));
    cluster.restart(0);
    assert_eq!(eventually(|| cluster.member(0).read_local(|slow| slow.0)), 140);
}

/// Writes a snapshot until its output fails, and then claims to have succeeded.
struct Endless(u64, mpsc::Sender<()>);

impl StateMachine for Endless {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) {
        self.0 += 1;
    }

    fn snapshot(&self) -> Snapshot {
        let begun = self.1.clone();
        Snapshot::new(move |output| {
            let (_, deadline) = (begun.send(()), Instant::now() + PATIENCE);
            while output.write_all(&[0]).is_ok() {
                assert!(Instant::now() < deadline, "the stop waits for the snapshot");
                // Only keeps the file small: no result depends on its length.
                std::thread::park_timeout(Duration::from_millis(1));
            }
            Ok(())
        })
    }

    fn restore(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Err(io::Error::other("no snapshot was ever complete"))
    }
}

#[test]
fn a_stop_gives_up_a_snapshot_and_loses_nothing() {
    let (sender, begun) = mpsc::channel();
    let mut cluster = Cluster::start(1, move || Endless(0, sender.clone()));
    let member = cluster.member(0);
    (0..40).for_each(|_| member.propose(&()).unwrap());
    begun.recv_timeout(PATIENCE).unwrap();
    let asked = Instant::now();
    assert!(matches!(member.stop(), Stopped::Asked));
    assert!(asked.elapsed() < PATIENCE / 2, "the snapshot has run into its deadline");
    assert_eq!(snapshots(&cluster.directory(0)), [""; 0]);
    cluster.restart(0);
    assert_eq!(eventually(|| cluster.member(0).read(|endless| endless.0)), 40);
}

/// Reads a snapshot until its input fails.
struct EndlessRestore(mpsc::Sender<()>);

impl StateMachine for EndlessRestore {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: u64) -> u64 {
        unreachable!("no start ends")
    }

    fn snapshot(&self) -> Snapshot {
        unreachable!("no start ends")
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let (_, deadline) = (self.0.send(()), Instant::now() + 2 * PATIENCE);
        while Instant::now() < deadline {
            let _read = input.read(&mut [0])?;
            std::thread::park_timeout(Duration::from_millis(1));
        }
        Ok(())
    }
}

#[test]
fn a_dropped_start_gives_up_its_restore_and_loses_nothing() {
    let (trio, (sender, begun)) = (Trio::filled(), mpsc::channel());
    let initial = move || EndlessRestore(sender.clone());
    let mut starting = Box::pin(quorate::Member::start(trio.config(0), initial));
    assert!(starting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    begun.recv_timeout(PATIENCE).unwrap();
    drop(starting);
    // Its thread holds the last sender, and the directory.
    assert_eq!(begun.recv_timeout(PATIENCE), Err(mpsc::RecvTimeoutError::Disconnected));
    assert_ne!(snapshots(&trio.directory(0)), [""; 0]);
    let members = [0, 1].map(|index| trio.start(index));
    assert_eq!(count(&members[0]), 100);
}

#[test]
fn a_read_whose_caller_has_gone_does_not_run() {
    let cluster = Cluster::start(1, Counter::default);
    let member = cluster.member(0);
    increment(&member, 1);
    let asynchronous: quorate::Member<Counter> = member.clone().into();
    let ((begin, begun), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
    let (run, has_run) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| member.read(move |_| (begin.send(()), released.recv())));
        begun.recv_timeout(PATIENCE).unwrap();
        // One poll puts a read into the queue, behind the first.
        let [dropped, kept] = ["dropped", "kept"].map(|name| {
            let run = run.clone();
            let mut read = Box::pin(asynchronous.read_local(move |_| run.send(name)));
            assert!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            read
        });
        drop((dropped, release));
        assert_eq!(has_run.recv_timeout(PATIENCE), Ok("kept"));
        drop(kept);
    });
}

/// Has a setting that can be absent, cleared or set. Each command clears it.
#[derive(Default)]
struct Setting {
    value: Option<Option<u64>>,
    /// Whether a snapshot's nil stands for a cleared setting.
    restores_cleared: bool,
}

impl StateMachine for Setting {
    type Command = Option<Option<u64>>;
    type Response = Option<Option<u64>>;

    fn apply(&mut self, _: Self::Command) -> Self::Response {
        self.value = Some(None);
        self.value
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(self.value)
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let value: Option<u64> = Snapshot::read(input)?;
        self.value = if self.restores_cleared { Some(value) } else { value.map(Some) };
        Ok(())
    }
}

#[test]
fn some_none_never_becomes_none() {
    let cluster = Cluster::start(1, Setting::default);
    let member = cluster.member(0);
    assert!(matches!(member.propose(&Some(None)), Err(Error::Encoding(_))));
    let ticket = member.ticket().unwrap();
    assert_eq!(member.propose_once(ticket, &None).unwrap(), Some(None));
    assert!(matches!(member.propose_once(ticket, &None), Err(Error::ResponseLost)));

    until("a snapshot is due", || matches!(member.propose(&None), Err(Error::Stopped)));
    let reason = member.stop().to_string();
    assert!(reason.contains("would be read as `None`"), "{reason}");
    assert_eq!(snapshots(&cluster.directory(0)), [""; 0]);
}

#[test]
fn a_state_that_restores_some_none_has_snapshots() {
    let mut cluster = Cluster::start(1, || Setting { value: None, restores_cleared: true });
    until("there is a snapshot", || {
        eventually(|| cluster.member(0).propose(&None));
        snapshots(&cluster.directory(0)).iter().any(|name| name.ends_with(".snapshot"))
    });
    cluster.restart(0);
    assert_eq!(eventually(|| cluster.member(0).read(|setting| setting.value)), Some(None));
}

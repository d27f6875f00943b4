//! A member that applies slowly, or catches up at a limited rate, harms no one.

use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use quorate::blocking::Member;
use quorate::{Bytes, Config, Snapshot, StateMachine};

use crate::trio::Trio;
use crate::{eventually, until};

/// The size of a command that fills disks.
const LARGE_BYTES: usize = 128 << 10;
/// A member is unfit after half a second. The rest lets its leader learn that on a busy machine.
const KNOWN_UNFIT: Duration = Duration::from_secs(2);

/// Stops a state machine, or lets it take a while for each command.
#[derive(Default)]
struct Brake {
    delay: Mutex<Duration>,
    changed: Condvar,
    /// The commands that have begun.
    waits: AtomicU64,
}

impl Brake {
    /// Outlasts a test.
    const STOP: Duration = Duration::from_secs(3600);

    fn set(&self, delay: Duration) {
        *self.delay.lock().unwrap() = delay;
        self.changed.notify_all();
    }

    fn wait(&self) {
        self.waits.fetch_add(1, Ordering::Relaxed);
        let guard = self.delay.lock().unwrap();
        let delay = *guard;
        drop(self.changed.wait_timeout_while(guard, delay, |now| *now == delay));
    }
}

/// Counts commands, and keeps the last one.
struct Tally {
    count: u64,
    last: Bytes,
    brake: Arc<Brake>,
}

impl StateMachine for Tally {
    type Command = Bytes;
    type Response = u64;

    fn apply(&mut self, command: Bytes) -> u64 {
        self.brake.wait();
        self.last = command;
        self.count += 1;
        self.count
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of((self.count, self.last.clone()))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        (self.count, self.last) = Snapshot::read(input)?;
        Ok(())
    }
}

struct Braked {
    member: Member<Tally>,
    brake: Arc<Brake>,
    config: Config,
    /// Its place in the trio.
    index: usize,
}

impl Braked {
    fn start(config: Config, index: usize) -> Self {
        let brake = Arc::<Brake>::default();
        let shared = Arc::clone(&brake);
        let initial = move || Tally { count: 0, last: Bytes::new(), brake: Arc::clone(&shared) };
        Self { member: Member::start(config.clone(), initial).unwrap(), brake, config, index }
    }

    fn leads(&self) -> bool {
        self.member.group().leader.as_deref() == Some(self.member.address())
    }

    fn write(&self, bytes: usize) -> u64 {
        let command = Bytes::from(vec![7; bytes]);
        eventually(|| self.member.propose(&command))
    }

    fn reaches(&self, count: u64) {
        until("it catches up", || self.member.read(|it| it.count).is_ok_and(|own| own >= count));
    }
}

/// A member stops only between two commands.
impl Drop for Braked {
    fn drop(&mut self) {
        self.brake.set(Duration::ZERO);
    }
}

/// The leader first, and then the followers in the order of their places.
fn start(trio: &Trio, adjust: impl Fn(Config) -> Config) -> [Braked; 3] {
    let mut members = [0, 1, 2].map(|index| Braked::start(adjust(trio.config(index)), index));
    let count = members[0].write(0);
    members.iter().for_each(|member| member.reaches(count));
    members.sort_by_key(|member| !member.leads());
    members
}

fn bytes_below(path: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(path) else {
        return path.metadata().map_or(0, |file| file.len());
    };
    entries.flatten().map(|entry| bytes_below(&entry.path())).sum()
}

#[test]
#[ignore = "slow"]
fn the_group_serves_after_its_leader_has_stopped_beside_a_slow_member() {
    // Among equals, the leader always chooses the same follower.
    for slow in [1, 2] {
        let trio = Trio::new();
        let members = start(&trio, |config| config);
        let (leader, fast, slow) = (&members[0], &members[3 - slow], &members[slow]);
        slow.brake.set(Brake::STOP);
        leader.write(16);
        let began = Instant::now();
        until("the leader knows of the stall", || {
            leader.write(16);
            began.elapsed() > KNOWN_UNFIT
        });
        leader.member.stop();
        let count = fast.write(16);
        assert!(fast.leads());
        slow.brake.set(Duration::ZERO);
        slow.reaches(count);
    }
}

#[test]
fn a_stop_does_not_wait_for_the_backlog() {
    const COMMANDS: u64 = 300;
    // At the first level, each command has an entry of its own.
    for adjust in [|config| config, Config::hold_format_level] {
        let trio = Trio::new();
        let [leader, _fast, slow] = start(&trio, adjust);
        eventually(|| leader.member.ticket());
        slow.brake.set(Duration::from_secs(1));
        let pending = Vec::from_iter((0..COMMANDS).map(|_| leader.member.submit(&Bytes::new())));
        pending.into_iter().flatten().for_each(|command| drop(command.wait()));
        let count = leader.write(16);
        until("it has begun", || slow.brake.waits.load(Ordering::Relaxed) >= 3);
        slow.member.stop();
        assert!(slow.brake.waits.load(Ordering::Relaxed) < COMMANDS / 2);
        Braked::start(slow.config.clone(), slow.index).reaches(count);
    }
}

#[test]
#[ignore = "slow"]
fn a_slow_leader_hands_over() {
    let trio = Trio::new();
    let [leader, follower, _other] = &start(&trio, |config| config);
    leader.brake.set(Duration::from_millis(700));
    until("another member leads", || {
        follower.write(16);
        follower.member.group().leader.is_some_and(|it| it != leader.member.address())
    });
}

#[test]
#[ignore = "slow"]
fn a_saturated_leader_keeps_leading() {
    /// They take longer than a slow leader needs to hand over.
    const COMMANDS: usize = 6000;
    // In the second group, the followers are fitter than the leader.
    for braked in [3, 1] {
        let trio = Trio::new();
        // A busy machine must cause no election.
        let members = start(&trio, |config| config.election_timeout(Duration::from_secs(2)));
        members[..braked].iter().for_each(|it| it.brake.set(Duration::from_millis(1)));
        let leader = &members[0].member;
        let term = leader.group().term;
        let pending = Vec::from_iter((0..COMMANDS).map(|_| leader.submit(&Bytes::new()).unwrap()));
        for command in pending {
            command.wait().unwrap();
        }
        assert_eq!(leader.group().term, term, "with {braked} slow members");
    }
}

#[test]
#[ignore = "slow"]
fn the_log_of_a_slow_member_is_bounded() {
    const WRITTEN_BYTES: usize = 48 << 20;
    let trio = Trio::new();
    let [leader, _fast, slow] = &start(&trio, |config| config.snapshot_after_bytes(1 << 20));
    slow.brake.set(Brake::STOP);
    let count = (0..WRITTEN_BYTES / LARGE_BYTES).map(|_| leader.write(LARGE_BYTES)).max();
    let bytes = bytes_below(&trio.directory(slow.index));
    assert!(bytes < 24 << 20, "{bytes} bytes");
    slow.brake.set(Duration::ZERO);
    slow.reaches(count.unwrap());
}

#[test]
#[ignore = "slow"]
fn callers_slow_down_if_the_quorum_needs_a_slow_member() {
    /// Three times the 4 MiB at which it is spared, and the 8 MiB that its leader keeps for it.
    const BOUND_WRITES: usize = (20 << 20) / LARGE_BYTES;
    /// A member measures its backlog in steps, and learns of a commit late.
    const ERROR_WRITES_MAX: usize = 4;
    let trio = Trio::new();
    let [leader, stopped, slow] = &start(&trio, |config| {
        config.snapshot_after_bytes(1 << 20).request_timeout(Duration::from_secs(2))
    });
    stopped.member.stop();
    slow.brake.set(Brake::STOP);
    for _ in 0..BOUND_WRITES - ERROR_WRITES_MAX {
        leader.write(LARGE_BYTES);
    }
    let command = Bytes::from(vec![7; LARGE_BYTES]);
    let more = (0..BOUND_WRITES).take_while(|_| leader.member.propose(&command).is_ok()).count();
    assert!(more <= 2 * ERROR_WRITES_MAX, "{more} more writes");
    // They go on at its pace.
    slow.brake.set(Duration::from_millis(100));
    let count = (0..5).map(|_| leader.write(LARGE_BYTES)).max();
    slow.brake.set(Duration::ZERO);
    slow.reaches(count.unwrap());
}

#[test]
#[ignore = "slow"]
fn callers_slow_down_if_all_followers_are_slow() {
    const NEEDED_BYTES: usize = 12 << 20;
    const WRITTEN_BYTES: usize = 48 << 20;
    let trio = Trio::new();
    let [leader, followers @ ..] = &start(&trio, |config| {
        config.snapshot_after_bytes(1 << 20).request_timeout(Duration::from_secs(2))
    });
    followers.iter().for_each(|follower| follower.brake.set(Brake::STOP));
    // The quorum needs them, so they take more than a member that is spared.
    (0..NEEDED_BYTES / LARGE_BYTES).for_each(|_| _ = leader.write(LARGE_BYTES));
    let command = Bytes::from(vec![7; LARGE_BYTES]);
    let writes = (0..WRITTEN_BYTES / LARGE_BYTES).map(|_| leader.member.propose(&command));
    let written = writes.take_while(Result::is_ok).count();
    assert!(NEEDED_BYTES + written * LARGE_BYTES < 24 << 20, "{written} writes");
    followers.iter().for_each(|follower| follower.brake.set(Duration::ZERO));
    let count = leader.write(16);
    followers.iter().for_each(|follower| follower.reaches(count));
}

#[test]
#[ignore = "slow"]
fn a_member_that_the_quorum_needs_catches_up_without_a_limit() {
    let trio = Trio::new();
    // At this rate, its snapshot would take a quarter of an hour.
    let [leader, other, absent] = start(&trio, |config| config.catch_up_bytes_per_second(1 << 10));
    absent.member.stop();
    for _ in 0..8 {
        leader.write(1 << 20);
    }
    let returned = Braked::start(absent.config.clone(), absent.index);
    leader.write(1 << 20);
    other.member.stop();
    returned.reaches(leader.write(16));
}

//! Hosts in processes of their own, which are killed and paused. Each is this test program again.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use quorate::blocking::{Host, Leadership};
use quorate::{Config, Error, Position};
use tempfile::TempDir;
use testkit_core::PATIENCE;
use tokio::task::JoinSet;

use crate::{Counter, eventually, free_addresses, until};

/// The directory, the address and the peers of a host, each on a line.
const ARGUMENTS_VARIABLE: &str = "QUORATE_TEST_HOST";
/// Sets the answers apart from what the test harness prints.
const ANSWER: &str = "answer: ";

/// Runs the test in the first process, and a host in each of its children.
fn with_hosts(test: impl FnOnce([Process; 3])) {
    if let Ok(arguments) = std::env::var(ARGUMENTS_VARIABLE) {
        return serve(&Vec::from_iter(arguments.lines()));
    }
    let (root, peers) = (TempDir::new().unwrap(), free_addresses::<3>());
    test([0, 1, 2].map(|index| {
        let directory = root.path().join(index.to_string());
        Process::start(&format!("{}\n{}\n{}", directory.display(), peers[index], peers.join("\n")))
    }));
}

fn serve(arguments: &[&str]) {
    let [directory, address, peers @ ..] = arguments else { panic!("{arguments:?}") };
    let peers = Vec::from_iter(peers.iter().map(ToString::to_string));
    let host =
        Host::start(Config::new(directory, address, &peers), |_| Counter::default()).unwrap();
    let mut leadership: Option<Leadership<Counter>> = None;
    let member = |group: usize| eventually(|| host.member(&group.to_string()));
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let (word, number) = line.split_once(' ').unwrap();
        let number: usize = number.parse().unwrap();
        let answer = match word {
            "create" => {
                Ok(sum_of_groups(number, |name| create(host.clone().into(), name, peers.clone())))
            }
            "add-to-all" => Ok(sum_of_groups(number, |name| add_once(host.clone().into(), name))),
            "read" => member(number).read(|counter| counter.0),
            "lead" => member(number)
                .transfer_leadership(address)
                .and_then(|()| leadership.insert(member(number).lead()?).propose(&0)),
            "add-fenced" => leadership.as_ref().unwrap().propose(&(number as u64)),
            _ => panic!("{line}"),
        };
        println!("{ANSWER}{answer:?}");
    }
}

/// Runs a call for each of this many groups, all at once.
fn sum_of_groups<F>(count: usize, call: impl Fn(String) -> F) -> u64
where
    F: Future<Output = u64> + Send + 'static,
{
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let calls = (0..count).map(|group| call(group.to_string()));
    runtime.block_on(async { JoinSet::from_iter(calls).join_all().await.into_iter().sum() })
}

/// Repeats a call that a busy machine may delay beyond its timeout.
async fn insist<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> T {
    loop {
        if let Ok(result) = call().await {
            return result;
        }
    }
}

async fn create(host: quorate::Host<Counter>, name: String, peers: Vec<String>) -> u64 {
    let create = || async {
        match host.create_group(&name, &peers).await {
            Err(Error::GroupExists(_)) => Ok(()),
            result => result,
        }
    };
    insist(create).await;
    1
}

async fn add_once(host: quorate::Host<Counter>, name: String) -> u64 {
    let member = insist(|| host.member(&name)).await;
    let ticket = insist(|| member.ticket()).await;
    let count = insist(|| member.propose_once(ticket, &1)).await;
    // Streams read the log, which must not take a thread for each.
    let _ = member.applied(Position::START).next().await;
    count
}

struct Process {
    child: Child,
    answers: mpsc::Receiver<String>,
}

impl Process {
    fn start(arguments: &str) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]);
        command.env(ARGUMENTS_VARIABLE, arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let mut heard = lines.filter_map(|line| Some(line.split_once(ANSWER)?.1.to_owned()));
        let (sender, answers) = mpsc::channel();
        std::thread::spawn(move || heard.try_for_each(|answer| sender.send(answer)));
        Self { child, answers }
    }

    fn send(&self, line: &str) {
        writeln!(self.child.stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    fn answer(&self) -> Result<u64, String> {
        let answer = self.answers.recv_timeout(4 * PATIENCE).expect("the process answers");
        answer.strip_prefix("Ok(").and_then(|it| it.strip_suffix(')')?.parse().ok()).ok_or(answer)
    }

    fn ask(&self, line: &str) -> Result<u64, String> {
        self.send(line);
        self.answer()
    }

    fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([name, &self.child.id().to_string()]).status();
        assert!(sent.unwrap().success());
    }

    fn threads(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap().count()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// With `--nocapture`, it prints how long the groups took to serve again.
#[test]
fn a_thousand_groups_need_few_threads_and_outlive_a_host() {
    const GROUPS: u64 = 1000;
    const THREADS_MAX: usize = 16;
    with_hosts(|[first, second, third]| {
        assert_eq!(second.ask(&format!("create {GROUPS}")), Ok(GROUPS));
        let add = format!("add-to-all {GROUPS}");
        assert_eq!(second.ask(&add), Ok(GROUPS));
        // A thread is added for a group that seems stuck, as on a busy machine, and ends later.
        until("each has few threads", || {
            [&first, &second, &third].iter().all(|it| it.threads() <= THREADS_MAX)
        });
        let (threads, killed) = (first.threads(), Instant::now());
        drop(first);
        assert_eq!(third.ask(&add), Ok(2 * GROUPS));
        println!("{threads} threads; all groups served again after {:?}", killed.elapsed());
    });
}

#[test]
fn a_paused_leader_is_fenced_off() {
    with_hosts(|[old, second, third]| {
        assert_eq!(old.ask("create 1"), Ok(1));
        for _ in 0..2 {
            assert_eq!(eventually(|| old.ask("lead 0")), 0);
            old.signal("-STOP");
            // It finds this line as it wakes, before any news of its successor.
            until("it has stopped", || {
                let status = std::fs::read_to_string(format!("/proc/{}/status", old.child.id()));
                status.unwrap().contains("T (stopped)")
            });
            old.send("add-fenced 1");
            assert_eq!(eventually(|| second.ask("read 0")), 0);
            old.signal("-CONT");
            assert_eq!(old.answer(), Err(format!("{:?}", Err::<u64, _>(Error::Deposed))));
        }
        [&old, &third].into_iter().for_each(|it| assert_eq!(eventually(|| it.ask("read 0")), 0));
    });
}

//! `quorate lock` and `quorate elect` as real processes, also while members fail.

use std::process::{Command, Stdio};

use testkit::cluster::Cluster;
use testkit::process::{PATIENCE, quorate, run, until};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use crate::bad_input::QUICK;

/// Neither the expiry nor a renewal of this lease can end a wait of a test.
const LONG_TTL: &str = "--ttl=3600";

/// A client that is killed when dropped.
struct Holder {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Holder {
    fn start(mut command: Command, words: &[&str]) -> Self {
        command.args(words).stdout(Stdio::piped());
        let mut command = tokio::process::Command::from(command);
        // A shell that starts the tests in the background ignores SIGINT and SIGQUIT for them, and
        // `nohup` ignores SIGHUP. The client would inherit that and keep ignoring them.
        let receive_signals = || {
            for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
                // SAFETY: this installs no handler, and is async-signal-safe.
                unsafe { libc::signal(signal, libc::SIG_DFL) };
            }
            Ok(())
        };
        // SAFETY: the closure allocates nothing and takes no lock.
        unsafe { command.pre_exec(receive_signals) };
        let mut child = command.kill_on_drop(true).spawn().expect("the program was built");
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        Self { child, lines }
    }

    async fn line(&mut self) -> String {
        let line = timeout(PATIENCE, self.lines.next_line()).await.expect("a line in time");
        line.expect("text").expect("a line before its end")
    }

    async fn ended(&mut self) -> Option<i32> {
        timeout(PATIENCE, self.child.wait()).await.expect("an end in time").expect("it ends").code()
    }

    fn terminate(&self) {
        self.signal(libc::SIGTERM);
    }

    fn signal(&self, signal: libc::c_int) {
        let id = self.child.id().expect("it runs");
        let id = libc::pid_t::try_from(id).expect("process ids are small");
        // SAFETY: kill has no memory effects; the process has not been waited for.
        unsafe { libc::kill(id, signal) };
    }
}

/// The client, with this member as its first endpoint.
fn client(cluster: &Cluster, first: usize) -> Command {
    let count = cluster.count();
    let members: Vec<_> =
        (0..count).map(|next| cluster.client_address((first + next) % count)).collect();
    let mut command = quorate();
    command.args(["--endpoints", &members.join(",")]);
    command
}

fn output(mut command: Command, words: &[&str]) -> String {
    let output = command.args(words).output().expect("the program was built");
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

async fn waiting(cluster: &Cluster, prefix: &str, count: usize) {
    until("all clients to wait", async || cluster.everything(0, prefix).await.len() == count).await;
}

/// The keys of a lock start with its name, and are deleted when it is released.
#[tokio::test]
#[ignore = "slow"]
async fn one_at_a_time_holds_a_lock() {
    let cluster = Cluster::start_with(3, QUICK).await;
    let mut first = Holder::start(client(&cluster, 0), &["lock", "name", LONG_TTL]);
    let key = first.line().await;
    assert!(key.starts_with("name/"), "{key}");
    let mut second = Holder::start(client(&cluster, 1), &["lock", "name", "--ttl=5"]);
    waiting(&cluster, "name/", 2).await;
    // A client that stops waiting leaves no key behind.
    let mut third = Holder::start(client(&cluster, 2), &["lock", "name", LONG_TTL]);
    waiting(&cluster, "name/", 3).await;
    third.terminate();
    assert_eq!(third.ended().await, Some(1));
    waiting(&cluster, "name/", 2).await;
    first.terminate();
    assert_eq!(first.ended().await, Some(0));
    let key = second.line().await;
    assert!(key.starts_with("name/"), "{key}");
    // If the owner is killed, its lease must expire before the next client gets the lock.
    let mut fourth = Holder::start(client(&cluster, 0), &["-o", "json", "lock", "name"]);
    waiting(&cluster, "name/", 2).await;
    second.child.kill().await.expect("killed");
    let line: serde_json::Value = serde_json::from_str(&fourth.line().await).expect("JSON");
    assert!(line["key"].as_str().expect("a key").starts_with("name/"), "{line}");
    assert!(line["create_revision"].as_i64().expect("a number") > 1, "{line}");
    fourth.terminate();
    assert_eq!(fourth.ended().await, Some(0));
    assert_eq!(output(client(&cluster, 0), &["lease", "list"]), "found 0 leases\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_command_runs_under_a_lock_and_its_status_is_passed_on() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let script = "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV; exit 7";
    let mut holder = Holder::start(client(&cluster, 0), &["lock", "name", "sh", "-c", script]);
    let line = holder.line().await;
    let (key, revision) = line.split_once(' ').expect("a key and a revision");
    assert!(key.starts_with("name/") && revision.parse::<i64>().is_ok_and(|it| it > 1), "{line}");
    assert_eq!(holder.ended().await, Some(7));
    assert!(cluster.everything(0, "name/").await.is_empty());
    // If the lock is lost, the command is stopped.
    let script = "trap 'echo stopped; exit 0' TERM; echo begun; while :; do sleep 0.05; done";
    // A busy machine can stall for seconds, which must not end the lease.
    let words = ["lock", "--ttl=60", "name", "sh", "-c", script];
    let mut holder = Holder::start(client(&cluster, 0), &words);
    assert_eq!(holder.line().await, "begun");
    let leases = output(client(&cluster, 0), &["lease", "list"]);
    let lease = leases.lines().nth(1).expect("its lease");
    output(client(&cluster, 0), &["lease", "revoke", lease]);
    assert_eq!(holder.line().await, "stopped");
    assert_eq!(holder.ended().await, Some(1));
    // The same happens at once if the key is deleted.
    let words = ["lock", LONG_TTL, "name", "sh", "-c", script];
    let mut holder = Holder::start(client(&cluster, 0), &words);
    assert_eq!(holder.line().await, "begun");
    output(client(&cluster, 0), &["del", "--prefix", "name/"]);
    assert_eq!(holder.line().await, "stopped");
    assert_eq!(holder.ended().await, Some(1));
    // The command is also stopped on SIGHUP and SIGQUIT.
    for signal in [libc::SIGHUP, libc::SIGQUIT] {
        let mut holder = Holder::start(client(&cluster, 0), &words);
        assert_eq!(holder.line().await, "begun");
        holder.signal(signal);
        assert_eq!(holder.line().await, "stopped");
        assert_eq!(holder.ended().await, Some(0));
        assert!(cluster.everything(0, "name/").await.is_empty());
    }
    #[cfg(target_os = "linux")]
    {
        let mut holder = Holder::start(client(&cluster, 0), &words);
        assert_eq!(holder.line().await, "begun");
        holder.signal(libc::SIGKILL);
        assert_eq!(holder.line().await, "stopped");
    }
    let words = ["lock", "other", "/no/such/program"];
    assert_eq!(Holder::start(client(&cluster, 0), &words).ended().await, Some(3));
    assert!(cluster.everything(0, "other/").await.is_empty(), "nothing is left of it");
}

/// The output of the command ends only when all its processes have ended.
#[tokio::test]
async fn a_shell_under_a_lock_ends_with_its_children() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let words = ["lock", "name", "sh", "-c", "sleep 1000 & echo begun; wait"];
    let mut holder = Holder::start(client(&cluster, 0), &words);
    assert_eq!(holder.line().await, "begun");
    holder.terminate();
    assert_eq!(holder.ended().await, Some(128 + libc::SIGTERM));
    let end = timeout(PATIENCE, holder.lines.next_line()).await.expect("its child ends, too");
    assert_eq!(end.expect("text"), None);
}

/// The shell ends at once, but its child waits for a file. Another lease shows that the time of the
/// lock's lease has passed.
#[tokio::test]
#[ignore = "slow"]
async fn a_lock_is_held_until_all_processes_under_it_have_ended() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("cleaned-up");
    let child = "trap 'while ! [ -e $0 ]; do sleep 0.05; done; exit' TERM; echo begun; \
                 while :; do sleep 0.05; done";
    let script = format!("({child}) & wait");
    let path = file.to_str().expect("a plain path");
    let words = ["lock", "--ttl=8", "name", "sh", "-c", &script, path];
    let mut holder = Holder::start(client(&cluster, 0), &words);
    assert_eq!(holder.line().await, "begun");
    holder.terminate();
    let granted = output(client(&cluster, 0), &["lease", "grant", "8"]);
    let lease = granted.split(' ').nth(1).expect("its ID");
    output(client(&cluster, 0), &["put", "other", "value", "--lease", lease]);
    until("the other lease to expire", async || cluster.everything(0, "other").await.is_empty())
        .await;
    assert_eq!(cluster.everything(0, "name/").await.len(), 1);
    std::fs::write(file, "").expect("written");
    assert_eq!(holder.ended().await, Some(128 + libc::SIGTERM));
    assert!(cluster.everything(0, "name/").await.is_empty());
}

/// A client that cannot renew its lease stops its command before another client can get the lock. A
/// machine that stalls for two seconds can hide that, so there are several tries.
#[tokio::test]
#[ignore = "slow"]
async fn a_lock_is_given_up_before_others_have_it() {
    const TRIES: usize = 3;
    let mut cluster = Cluster::start_with(3, QUICK).await;
    for _ in 0..TRIES {
        if is_given_up_in_time(&mut cluster).await {
            return;
        }
    }
    panic!("others could have had it by then");
}

async fn is_given_up_in_time(cluster: &mut Cluster) -> bool {
    let silent = (cluster.leader().await + 1) % 3;
    let other = (silent + 1) % 3;
    let script = "trap 'echo stopped; exit 0' TERM; echo begun; while :; do sleep 0.05; done";
    let mut command = quorate();
    command.args(["--endpoints", &cluster.client_address(silent)]);
    // The client reserves two seconds of these for stopping the command.
    let words = ["lock", "--ttl=16", "name", "sh", "-c", script];
    let mut holder = Holder::start(command, &words);
    assert_eq!(holder.line().await, "begun");
    cluster.process(silent).pause();
    assert_eq!(holder.line().await, "stopped");
    let is_in_time = cluster.everything(other, "name/").await.len() == 1;
    assert_eq!(holder.ended().await, Some(1));
    cluster.process(silent).resume();
    until("it to be gone", async || cluster.everything(other, "name/").await.is_empty()).await;
    is_in_time
}

#[tokio::test]
#[ignore = "slow"]
async fn an_election_continues_when_a_member_fails() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let member = cluster.leader().await;
    let mut listener = Holder::start(client(&cluster, member), &["elect", "--listen", "office"]);
    let mut first = Holder::start(client(&cluster, member), &["elect", "office", "anne", LONG_TTL]);
    let line = first.line().await;
    assert!(line.starts_with("office/") && line.ends_with("\tanne"), "{line}");
    assert_eq!(listener.line().await, line);
    let mut second = Holder::start(client(&cluster, member), &["elect", "office", "ben"]);
    waiting(&cluster, "office/", 2).await;
    // All three clients were connected to this member, and must continue on another one.
    cluster.kill(member);
    let other = (member + 1) % 3;
    until("the others to serve", async || {
        let words = ["get", "--prefix", "office/", "--keys-only"];
        let output = client(&cluster, other).args(words).output().expect("the program was built");
        output.status.success() && String::from_utf8_lossy(&output.stdout).lines().count() == 2
    })
    .await;
    first.terminate();
    assert_eq!(first.ended().await, Some(0));
    let line = second.line().await;
    assert!(line.starts_with("office/") && line.ends_with("\tben"), "{line}");
    assert_eq!(listener.line().await, line);
    second.terminate();
    assert_eq!(second.ended().await, Some(0));
}

#[tokio::test]
async fn invalid_arguments_are_usage_errors() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let endpoint = cluster.client_address(0);
    for words in [
        &["lock"][..],
        &["lock", "--ttl=0", "name"],
        &["elect", "office"],
        &["elect", "--listen", "office", "anne"],
    ] {
        let mut command = quorate();
        command.args(["--endpoints", &endpoint]).args(words);
        assert_eq!(run(command).await.status, Some(2), "{words:?}");
    }
}

//! On loopback, a node trusts only its own user and root. Only root can run these tests, because they
//! act as two further users.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, fchown};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use sql_tests::cluster::{Cluster, rows, url};
use testkit::database::Program;
use testkit::process::{assert_ended, run, skipped};
use testkit::server::Directory;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

use crate::program;

const OWNER: u32 = 4321;
const GUEST: u32 = 4322;

/// Nodes, and a program that all users can run.
struct Machine {
    cluster: Cluster,
    _program: Directory,
}

impl Machine {
    fn prepare(count: usize) -> Option<Self> {
        let directory = Directory::create();
        if directory.path().metadata().unwrap().uid() != 0
            || chown(directory.path(), Some(OWNER), None).is_err()
        {
            skipped("only root can act as other users");
            return None;
        }
        // The build may be in a private directory.
        let (built, path) = (program().path, directory.path().join("quorate"));
        if built.ancestors().any(|it| it.metadata().is_ok_and(|it| it.mode() & 1 == 0)) {
            fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
            // A file that this process writes could be busy in another test's child.
            assert!(Command::new("install").arg(&built).arg(&path).status().unwrap().success());
        }
        let program = Program::sql(if path.exists() { &path } else { &built });
        let cluster = Cluster::prepare(program, count, &[]);
        fs::set_permissions(cluster.nodes[0].directory(), Permissions::from_mode(0o777)).unwrap();
        Some(Self { cluster, _program: directory })
    }

    fn start(&mut self, index: usize, user: u32, flags: &[&str]) {
        let mut command = as_user(self.cluster.nodes[index].command(), user);
        self.cluster.nodes[index].spawn(command.args(flags).arg("--disk-reserve=0"));
    }

    /// A shell that logs in as `postgres`.
    fn shell(&self, user: u32, password: &str) -> Command {
        let url = url(self.cluster.nodes[0].port);
        let mut shell = self.cluster.command(&["shell", &url, "-c", "SELECT 6 * 7"]);
        shell.env("PGPASSWORD", password);
        as_user(shell, user)
    }

    /// The whole answer of the HTTP port to a socket of this user.
    async fn http(&self, user: u32, target: &str, body: &str) -> String {
        let address: SocketAddr = self.cluster.nodes[0].http.parse().unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        fchown(&socket, Some(user), None).unwrap();
        let mut stream = socket.connect(address).await.unwrap();
        let request = format!(
            "{target} HTTP/1.1\r\nHost: {address}\r\nQuorate-Console: 1\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    async fn console(&self, user: u32, password: &str) -> String {
        let body = format!(r#"{{"user": "postgres", "password": "{password}"}}"#);
        self.http(user, "POST /console/api/login", &body).await
    }

    async fn assert_admits(&self, user: u32, password: &str) {
        assert_ended(&run(self.shell(user, password)).await, 0, "42");
        let answer = self.console(user, password).await;
        assert!(answer.contains("\"token\""), "{answer}");
    }
}

fn as_user(mut command: Command, user: u32) -> Command {
    command.uid(user).gid(user).current_dir("/").env("HOME", "/nonexistent");
    command.env_remove("XDG_STATE_HOME");
    command
}

#[tokio::test]
async fn another_user_needs_a_password_and_cannot_join() {
    let Some(mut machine) = Machine::prepare(2) else { return };
    machine.start(0, OWNER, &[]);
    machine.cluster.nodes[0].until_page("/readyz", 200, "").await;
    for user in [OWNER, 0] {
        machine.assert_admits(user, "").await;
        assert_ended(&run(as_user(machine.cluster.admin("init"), user)).await, 0, "");
    }

    let shell = run(machine.shell(GUEST, "")).await;
    assert!(shell.status != Some(0) && shell.stderr.contains("own user"), "{}", shell.stderr);
    let console = machine.console(GUEST, "").await;
    assert!(console.contains(" 401 ") && console.contains("--password-file"), "{console}");
    assert!(machine.http(GUEST, "GET /metrics", "").await.starts_with("HTTP/1.1 200"));

    rows(&mut machine.cluster.connect(0).await, "ALTER USER postgres PASSWORD 'secret'").await;
    machine.assert_admits(GUEST, "secret").await;

    // The join is the first call that the peer port refuses, so only the join can log this.
    let refusal = format!("(ID {GUEST}): run all nodes as one user");
    assert!(!machine.cluster.log(0).contains(&refusal));
    // With this flag, the guest's node does not check the node that it calls.
    let join = format!("--join={}", machine.cluster.nodes[0].peer);
    machine.start(1, GUEST, &[&join, "--insecure"]);
    machine.cluster.nodes[1].until_logged("admits only its own user and root").await;
    machine.cluster.nodes[0].until_logged(&refusal).await;
    let status = machine.http(OWNER, "GET /status", "").await;
    let [member, guest] = [0, 1].map(|index| format!("\"{}\"", machine.cluster.nodes[index].peer));
    assert!(status.contains(&member) && !status.contains(&guest), "{status}");

    let order = run(as_user(machine.cluster.admin("init"), GUEST)).await;
    assert!(
        order.status != Some(0) && order.stderr.contains("only its own user"),
        "{}",
        order.stderr
    );
}

#[tokio::test]
async fn a_copy_notices_the_original_of_another_user() {
    let Some(mut machine) = Machine::prepare(2) else { return };
    machine.start(0, OWNER, &[]);
    machine.cluster.nodes[0].until_page("/readyz", 200, "").await;
    machine.cluster.nodes[0].kill();
    let [original, copy] = [0, 1].map(|index| machine.cluster.nodes[index].data_directory());
    assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
    let given = Command::new("chown").args(["-R", &GUEST.to_string()]).arg(&copy).status();
    assert!(given.unwrap().success());
    machine.start(0, OWNER, &[]);
    machine.cluster.nodes[0].until_page("/readyz", 200, "").await;
    for (flags, refusal) in
        [(&[][..], "belongs to another user"), (&["--insecure"], "admits only its own user")]
    {
        machine.start(1, GUEST, flags);
        assert_eq!(machine.cluster.nodes[1].ended().await, Some(1));
        let log = machine.cluster.nodes[1].latest_log();
        assert!(log.contains("may be a copy") && log.contains(refusal), "{log}");
    }
}

#[tokio::test]
async fn insecure_and_trust_rules_admit_every_user() {
    let Some(mut machine) = Machine::prepare(1) else { return };
    let rules = machine.cluster.nodes[0].directory().join("rules");
    fs::write(&rules, "host all all all trust").unwrap();
    chown(&rules, Some(OWNER), None).unwrap();
    for flag in [&format!("--hba-file={}", rules.display()), "--insecure"] {
        machine.start(0, OWNER, &[flag]);
        machine.cluster.nodes[0].until_page("/readyz", 200, "").await;
        machine.assert_admits(GUEST, "").await;
    }
    assert_ended(&run(as_user(machine.cluster.admin("init"), GUEST)).await, 0, "");
}

#[tokio::test]
async fn a_node_sends_nothing_to_the_port_of_another_user() {
    let Some(mut machine) = Machine::prepare(1) else { return };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    machine.start(0, OWNER, &[&format!("--join={}", listener.local_addr().unwrap())]);
    // An accepted socket belongs to the user of the thread. Unlike `setuid`, this call changes one thread.
    let listener = listener.into_std().unwrap();
    let accepting = std::thread::spawn(move || {
        // SAFETY: the call takes only a number.
        unsafe { libc::setfsuid(GUEST) };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let listener = TcpListener::from_std(listener).unwrap();
            let first_byte = async { listener.accept().await?.0.read(&mut [0]).await };
            tokio::time::timeout(testkit::process::PATIENCE, first_byte).await
        })
    });
    assert_eq!(accepting.join().unwrap().unwrap().unwrap(), 0);
}

//! Unix sockets for clients, other members and metrics, with and without TLS.

use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::process::{Process, quorate, run, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// A member in a working directory, with relative and absolute sockets.
struct Member<'a> {
    directory: &'a TempDir,
    name: &'static str,
    /// `unix` or `unixs`.
    scheme: &'static str,
    /// `--initial-cluster`.
    cluster: String,
    flags: &'static [&'static str],
}

impl Member<'_> {
    /// Every member is started in the same directory, so relative paths mean the same for all.
    fn command(&self) -> Command {
        let Self { directory, name, scheme, cluster, flags } = self;
        let absolute = format!("{scheme}://{}/{name}.sock", directory.path().display());
        let peer = format!("{scheme}://{name}:2");
        let mut command = quorate();
        command.arg("server").args(*flags).current_dir(directory.path());
        for (flag, value) in [
            ("name", (*name).to_owned()),
            ("listen-client-urls", format!("{absolute},{scheme}://{name}:1")),
            ("advertise-client-urls", absolute),
            ("listen-peer-urls", peer.clone()),
            ("initial-advertise-peer-urls", peer),
            ("initial-cluster", cluster.clone()),
            ("listen-metrics-urls", format!("unix://{name}:3")),
        ] {
            command.arg(format!("--{flag}={value}"));
        }
        command
    }

    fn start(&self) -> Process {
        let log = File::options().create(true).append(true).open(self.path("log"));
        Process::start(self.command().stdout(Stdio::null()).stderr(log.expect("a file")))
    }

    fn path(&self, extension: &str) -> PathBuf {
        self.directory.path().join(format!("{}.{extension}", self.name))
    }

    /// Runs a client command with these endpoints, which must succeed.
    async fn client(&self, arguments: &[&str], endpoints: &str) -> String {
        let mut command = quorate();
        command.args(arguments).args(["--endpoints", endpoints]);
        let ended = run_in(command, self.directory.path()).await;
        assert_eq!(ended.0, Some(0), "{arguments:?} {endpoints}: {}", ended.1);
        ended.1
    }

    async fn until_ready(&self) {
        let log = || fs::read_to_string(self.path("log")).unwrap_or_default();
        until("the readiness line", async || log().contains("ready to serve client requests"))
            .await;
    }
}

/// The exit status, and the output with errors.
async fn run_in(mut command: Command, directory: &Path) -> (Option<i32>, String) {
    command.current_dir(directory);
    let ended = run(command).await;
    (ended.status, ended.stdout + &ended.stderr)
}

fn sockets(directory: &TempDir) -> Vec<String> {
    let entries =
        fs::read_dir(directory.path()).expect("it exists").map(|entry| entry.expect("read"));
    let sockets = entries.filter(|entry| entry.file_type().expect("read").is_socket());
    sockets.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

#[tokio::test]
async fn a_cluster_of_three_needs_no_port() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = "a=unix://a:2,b=unix://b:2,c=unix://c:2".to_owned();
    let members = ["a", "b", "c"].map(|name| Member {
        directory: &directory,
        name,
        scheme: "unix",
        cluster: cluster.clone(),
        flags: &[],
    });
    let mut processes = members.each_ref().map(Member::start);
    let absolute = format!("unix://{}/a.sock", directory.path().display());
    members[0].until_ready().await;
    members[0].client(&["put", "key", "value"], &absolute).await;
    for member in &members {
        member.until_ready().await;
        let endpoints = format!("unix:{}:1", member.name);
        assert!(member.client(&["get", "key"], &endpoints).await.contains("value"));
    }
    let listed = members[0].client(&["member", "list"], &absolute).await;
    assert!(listed.contains("unix://b:2") && listed.contains(&absolute), "{listed}");

    let mut stream = UnixStream::connect(directory.path().join("a:3")).await.expect("it listens");
    stream
        .write_all(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        .await
        .expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("an answer");
    assert!(
        answer.starts_with("HTTP/1.1 200") && answer.contains("\"health\":\"true\""),
        "{answer}"
    );

    for name in sockets(&directory) {
        let file = fs::metadata(directory.path().join(&name)).expect("a socket");
        assert_eq!(file.permissions().mode() & 0o777, 0o600, "{name}");
    }
    processes.iter().for_each(Process::terminate);
    for process in &mut processes {
        assert_eq!(process.ended().await, Some(0));
    }
    assert!(sockets(&directory).is_empty(), "a clean stop removes them");
}

#[tokio::test]
async fn the_socket_of_a_killed_member_is_replaced_but_not_that_of_a_running_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let (name, cluster) = ("a", "a=unix://a:2".to_owned());
    let member = Member { directory: &directory, name, scheme: "unix", cluster, flags: &[] };
    let process = member.start();
    member.until_ready().await;
    let mut second = member.command();
    second.args(["--data-dir=other", "--listen-peer-urls=unix://other:2"]);
    let (status, output) = run_in(second, directory.path()).await;
    assert_eq!(status, Some(1), "{output}");
    assert!(output.contains("stop the process that uses the socket"), "{output}");
    member.client(&["put", "key", "value"], "unix://a:1").await;
    drop(process);
    assert_eq!(sockets(&directory).len(), 4, "a killed process leaves its sockets behind");

    let _process = member.start();
    until("the restarted member", async || {
        let mut get = quorate();
        get.args(["get", "key", "--endpoints=unix://a:1"]);
        run_in(get, directory.path()).await.1.contains("value")
    })
    .await;
}

/// As in etcd, the certificate must be valid for the name of the file, up to a colon.
#[tokio::test]
async fn unixs_uses_tls_for_clients_and_members() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = "a=unixs://a:2,b=unixs://b:2".to_owned();
    let members = ["a", "b"].map(|name| Member {
        directory: &directory,
        name,
        scheme: "unixs",
        cluster: cluster.clone(),
        flags: &["--auto-tls", "--peer-auto-tls"],
    });
    let _processes = members.each_ref().map(Member::start);
    members[0].until_ready().await;
    let certificate = "--cacert=a.etcd/fixtures/client/cert.pem";
    members[0].client(&["put", "key", "value", certificate], "unixs://a:1").await;
    let mut plain = quorate();
    plain.args(["get", "key", "--endpoints=unix://a:1"]);
    let (status, output) = run_in(plain, directory.path()).await;
    assert_eq!(status, Some(3), "{output}");
    assert!(output.contains("change unix: to unixs:"), "{output}");
}

//! The program under the names `etcdctl` and `etcdutl`, and what an image needs beside them.
//! `differential/tools.rs` compares many more command lines with the real tools.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;
use testkit::cluster::Cluster;
use testkit::origin::save;
use testkit::process::{Ended, Process, program, quorate, run, run_with_input};

use crate::bad_input::QUICK;

const CONTAINERFILE: &str = include_str!("../../../deploy/Containerfile");

/// A directory with the links that the image has.
pub(crate) struct Tools(TempDir);

impl Tools {
    pub(crate) fn new() -> Self {
        let tools = Self(tempfile::tempdir().expect("a directory"));
        for link in CONTAINERFILE.split("ln -s quorate /usr/local/bin/").skip(1) {
            let name = link.split_whitespace().next().expect("a name");
            std::os::unix::fs::symlink(quorate().get_program(), tools.path(name)).expect("a link");
        }
        tools
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A command line that begins with the name of a tool.
    fn command(&self, cluster: &Cluster, line: &str) -> Command {
        let words = words(line);
        let mut command = program(&self.path(&words[0]));
        command.args(&words[1..]).current_dir(cluster.directory());
        command.env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", cluster.client_address(0));
        // Quorate's own variables must not lead a script for etcdctl astray.
        command.env("QUORATE_CERT", "missing.pem");
        command
    }
}

/// Splits a line at spaces, except between single quotes.
pub(crate) fn words(line: &str) -> Vec<String> {
    let parts = line.split('\'').enumerate().flat_map(|(index, part)| match index % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    parts.map(str::to_owned).collect()
}

#[track_caller]
fn check(ended: &Ended, status: i32, stdout: &str, last_error: &str) {
    assert_eq!((ended.status, ended.stdout.as_str()), (Some(status), stdout), "{}", ended.stderr);
    assert!(
        ended.stderr.lines().last().unwrap_or_default().contains(last_error),
        "{}",
        ended.stderr
    );
}

/// These settings were ignored, so a password could travel in plain text, or to another cluster.
#[tokio::test]
async fn settings_that_choose_the_transport_or_the_target_count() {
    use tokio::io::AsyncReadExt as _;
    const TLS_HANDSHAKE: u8 = 22;
    let cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "k", "1").await;
    let source = cluster.client_address(0);
    for (line, insecure_transport) in [
        (format!("--endpoints {source} make-mirror --dest-insecure-transport=false"), ""),
        ("get k --endpoints".to_owned(), "false"),
    ] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let mut command = quorate();
        command.args(line.split(' ')).arg(listener.local_addr().expect("bound").to_string());
        let _client = Process::start(command.env("ETCDCTL_INSECURE_TRANSPORT", insecure_transport));
        let first = async { listener.accept().await?.0.read_u8().await };
        let first = tokio::time::timeout(testkit::process::PATIENCE, first).await.expect("a call");
        assert_eq!(first.expect("a byte"), TLS_HANDSHAKE, "{line}");
    }
    let mut command = quorate();
    command.args(["get", "k"]).env("ETCDCTL_ENDPOINTS", &source);
    command.env("ETCDCTL_DISCOVERY_SRV", "a.invalid");
    assert!(run(command).await.stderr.contains("--discovery-srv is not supported"));
}

#[tokio::test]
#[ignore = "slow"]
async fn scripts_for_etcds_tools_work() {
    let (tools, mut cluster) = (Tools::new(), Cluster::prepare(1, QUICK));
    // Scripts start etcd in the background, and go on at once.
    let mut early = tools.command(&cluster, "etcdctl put k/a 1 --command-timeout=4m");
    let mut early = Process::start(early.stdout(std::process::Stdio::null()));
    cluster.start_member(0);
    assert_eq!(early.ended().await, Some(0));

    let cases = [
        ("etcdctl put k/b -", 0, "OK\n", ""),
        ("etcdctl get k/ --prefix=true", 0, "k/a\n1\nk/b\n-\n", ""),
        ("etcdctl get k/ --prefix --stream --print-value-only --hex", 0, "\\x31\n\\x2d\n", ""),
        ("etcdctl get missing", 0, "", ""),
        ("etcdctl version", 0, "etcdctl version: 3.7.1\nAPI version: 3.7\n", ""),
        ("etcdctl get k --rev 9", 1, "", "Error: etcdserver: mvcc: required revision is a future"),
        ("etcdctl get", 128, "", "<KEY>"),
        ("etcdctl get k -w table", 4, "", "Error: table not supported as output format"),
        ("etcdctl get k --endpoints 127.0.0.1:1", 1, "", "ETCDCTL_ENDPOINTS and its flag"),
        ("etcdctl get k -d example.invalid", 4, "", "--discovery-srv is not supported"),
        ("etcdctl watch -i", 4, "", "watch --interactive is not supported"),
        ("etcdctl downgrade enable 3.6", 4, "", "etcdctl downgrade is not supported"),
        ("etcdutl hashkv backup.db", 4, "", "etcdutl hashkv is not supported"),
        ("etcdutl defrag --data-dir none", 1, "", "none has no log"),
        ("etcdctl snapshot save b.db", 0, "Snapshot saved at b.db\nServer version 3.7.0\n", ""),
        (
            "etcdctl snapshot restore b.db --data-dir old --skip-hash-check=false",
            0,
            "",
            "same source",
        ),
        ("etcdutl snapshot restore b.db --bump-revision 5 --mark-compacted", 0, "", "same source"),
        ("etcdutl defrag --data-dir default.etcd", 0, "", "nothing to do"),
    ];
    for (line, status, stdout, error) in cases {
        check(&run(tools.command(&cluster, line)).await, status, stdout, error);
    }
    let health = format!("{} is healthy", cluster.client_address(0));
    let parts = [
        ("etcdctl endpoint health", health.as_str()),
        ("etcdctl get k/a -w json", r#""kvs":[{"key":"ay9h","create_revision":2,"#),
        ("etcdctl get k/ --prefix --count-only -w fields", "\"Count\" : 2\n"),
        ("etcdctl member list", ", started, m0, "),
        ("etcdctl snapshot status b.db", ", 3, 2, "),
        ("etcdutl -w table snapshot status b.db", "│ TOTAL KEYS │"),
    ];
    for (line, part) in parts {
        let ended = run(tools.command(&cluster, line)).await;
        assert!(ended.stdout.contains(part), "{line}: {}{}", ended.stdout, ended.stderr);
    }
    let cut = run_with_input(tools.command(&cluster, "etcdctl txn"), b"\nput cut off\n").await;
    check(&cut, 3, "", "EOF");
    assert_eq!(cluster.get(0, "cut").await.expect("it serves"), None);
}

/// The image set `ETCD_DATA_DIR`, so a command with `--data-dir` was refused.
#[tokio::test]
async fn the_directory_of_the_image_is_only_a_default() {
    let mut cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "k", "kept").await;
    cluster.stop(0).await;
    let variables = CONTAINERFILE.lines().filter_map(|line| line.strip_prefix("ENV "));
    let variables: Vec<_> = variables.filter_map(|line| line.split_once('=')).collect();
    let [(variable, "/var/lib/quorate")] = variables[..] else { panic!("{variables:?}") };

    let mut with_flag = cluster.command(0);
    with_flag.env(variable, cluster.directory().join("unused"));
    let mut without_flag = quorate();
    let mut arguments: Vec<_> = with_flag.get_args().map(|it| it.to_string_lossy()).collect();
    let flag = arguments.iter().position(|it| it.starts_with("--data-dir")).expect("the flag");
    arguments.drain(flag..=flag + usize::from(arguments[flag] == "--data-dir"));
    without_flag.args(arguments.iter().map(|it| &**it)).env(variable, cluster.data_directory(0));
    without_flag.current_dir(cluster.directory());
    for mut command in [with_flag, without_flag] {
        let _member = Process::start(command.stderr(std::process::Stdio::null()));
        cluster.wait_until_it_serves(0).await;
        assert_eq!(cluster.get(0, "k").await.expect("it serves"), Some(b"kept".to_vec()));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn scripts_restore_through_the_folder_member() {
    let (tools, mut cluster) = (Tools::new(), Cluster::start_with(1, QUICK).await);
    cluster.put(0, "a", "saved").await;
    save(&cluster).await;
    let (data, elsewhere) = (cluster.data_directory(0), cluster.directory().join("elsewhere"));
    let line = format!(
        "etcdutl snapshot restore backup.db --name m0 --initial-cluster m0={}",
        cluster.peer_url(0)
    );
    let restore = async |cluster: &Cluster, directory: &PathBuf| {
        let mut command = tools.command(cluster, &line);
        command.arg("--data-dir").arg(directory);
        run(command).await
    };
    for directory in [&elsewhere, &data] {
        cluster.put(0, "a", "later").await;
        cluster.stop(0).await;
        check(&restore(&cluster, &data).await, 1, "", "is not empty");
        fs::remove_dir_all(data.join("member")).expect("the member has created it");
        check(&restore(&cluster, directory).await, 0, "", "same source");
        fs::rename(directory.join("member"), data.join("member")).expect("etcdutl has created it");

        let [log, unfinished] =
            ["log", "log.restoring"].map(|it| data.join("member/restored").join(it));
        fs::rename(&log, &unfinished).expect("a move");
        check(&run(cluster.command(0)).await, 1, "", "did not finish");
        fs::rename(&unfinished, &log).expect("a move");

        cluster.start_member(0);
        cluster.wait_until_it_serves(0).await;
        assert_eq!(cluster.get(0, "a").await.expect("it serves"), Some(b"saved".to_vec()));
    }
}

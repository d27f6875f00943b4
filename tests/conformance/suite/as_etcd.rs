//! The program under the name `etcd`: the flags, variables and files that test harnesses, kubeadm
//! and compose files use, and the messages that they wait for.

use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::cluster::proto::etcdserverpb::MemberAddRequest;
use testkit::cluster::{Cluster, put};
use testkit::http_client::get;
use testkit::process::{PATIENCE, Process, free_port, quorate, run, succeed, until};

/// A directory that contains the program under the name `etcd`.
struct Installed {
    directory: TempDir,
    client_port: u16,
    peer_port: u16,
}

impl Installed {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let program = quorate().get_program().to_owned();
        std::os::unix::fs::symlink(program, directory.path().join("etcd")).expect("a link");
        Self { directory, client_port: free_port(), peer_port: free_port() }
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn etcd(&self) -> Command {
        let mut command = Command::new(self.path().join("etcd"));
        command.current_dir(self.path()).stdin(Stdio::null());
        command
    }

    fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }

    /// The settings of a member, with etcd's names.
    fn settings(&self) -> Vec<(&'static str, String)> {
        vec![
            ("name", "m0".to_owned()),
            ("data-dir", self.path().join("data").display().to_string()),
            ("listen-client-urls", self.client_url()),
            ("advertise-client-urls", self.client_url()),
            ("listen-peer-urls", self.peer_url()),
            ("initial-advertise-peer-urls", self.peer_url()),
            ("initial-cluster", format!("m0={}", self.peer_url())),
            ("initial-cluster-state", "new".to_owned()),
        ]
    }

    fn start(&self, mut command: Command) -> Process {
        let log = File::create(self.path().join("log")).expect("a file");
        Process::start(command.stdout(Stdio::null()).stderr(log))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path().join("log")).unwrap_or_default()
    }

    async fn until_ready(&self) {
        until("the readiness line", async || self.log().contains("ready to serve client requests"))
            .await;
        let address = format!("127.0.0.1:{}", self.client_port);
        assert_eq!(get(&address, "/health").await.status, 200);
    }
}

#[tokio::test]
async fn flags_as_a_harness_passes_them() {
    let installed = Installed::new();
    let mut etcd = installed.etcd();
    for (flag, value) in installed.settings() {
        etcd.arg(format!("--{flag}={value}"));
    }
    // Repeated flags, flags with one dash, former names, and flags without effect.
    etcd.args(["--initial-cluster-token=old", "--initial-cluster-token", "new"])
        .args(["-snapshot-count=10000", "--snapshot-count=5", "--quota-backend-bytes=0"])
        .args(["--feature-gates=InitialCorruptCheck=true", "--strict-reconfig-check=false"])
        .args(["--experimental-initial-corrupt-check=true", "--enable-v2", "--logger", "zap"])
        .args(["--watch-progress-notify-interval=5s", "--log-outputs=stderr"]);
    let mut process = installed.start(etcd);
    installed.until_ready().await;
    let log = installed.log();
    let idle = log.lines().filter(|line| line.contains("flags without effect"));
    assert_eq!(idle.count(), 1, "{log}");
    process.terminate();
    assert_eq!(process.ended().await, Some(0));
}

#[tokio::test]
async fn the_environment_as_a_compose_file_sets_it() {
    let installed = Installed::new();
    let mut etcd = installed.etcd();
    for (flag, value) in installed.settings() {
        etcd.env(format!("ETCD_{}", flag.to_uppercase().replace('-', "_")), value);
    }
    let directory = installed.path().join("notify");
    let manager = UnixDatagram::bind(&directory).expect("a socket");
    manager.set_read_timeout(Some(PATIENCE)).expect("a limit");
    etcd.env("ETCD_VERIFY", "all").env("NOTIFY_SOCKET", &directory);
    let _process = installed.start(etcd);
    installed.until_ready().await;
    assert!(installed.log().contains("unrecognized environment variable"), "{}", installed.log());
    let received = tokio::task::spawn_blocking(move || {
        let mut received = [0; 16];
        let length = manager.recv(&mut received).expect("it notifies the service manager");
        received[..length].to_vec()
    });
    assert_eq!(received.await.expect("it does not panic"), b"READY=1\n");
    assert!(directory.as_os_str().as_bytes().len() < 100);
}

#[tokio::test]
async fn a_configuration_file_replaces_flags_and_variables() {
    let installed = Installed::new();
    let mut text = String::from("# etcd's own form\npre-vote: true\nheartbeat-interval: 100\n");
    for (flag, value) in installed.settings() {
        text.push_str(&format!("{flag}: '{value}'\n"));
    }
    let file = installed.path().join("etcd.conf.yml");
    fs::write(&file, &text).expect("written");
    let mut etcd = installed.etcd();
    // A file replaces flags and variables.
    etcd.arg("--config-file").arg(&file).arg("--name=other").env("ETCD_NAME", "third");
    let process = installed.start(etcd);
    installed.until_ready().await;
    assert!(installed.log().contains("\"name\":\"m0\""), "{}", installed.log());
    drop(process);

    let mut etcd = installed.etcd();
    etcd.env("ETCD_CONFIG_FILE", &file);
    let _process = installed.start(etcd);
    installed.until_ready().await;

    let mut etcd = installed.etcd();
    etcd.arg("--config-file=missing.yml");
    let ended = run(etcd).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("--config-file: cannot read missing.yml"), "{}", ended.stderr);
    fs::write(&file, "a: [").expect("written");
    let mut etcd = installed.etcd();
    etcd.arg("--config-file").arg(&file);
    let ended = run(etcd).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("as YAML or JSON"), "{}", ended.stderr);
}

/// Stored values can be secret. Earlier releases let every user read them.
#[tokio::test]
async fn only_the_owner_can_read_the_data() {
    let mode = |path: &Path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
    let installed = Installed::new();
    let data = installed.path().join("data");
    for _start in 0..2 {
        let mut etcd = installed.etcd();
        for (flag, value) in installed.settings() {
            etcd.arg(format!("--{flag}={value}"));
        }
        let _process = installed.start(etcd);
        installed.until_ready().await;
        for directory in [data.join("log"), data.join("store")] {
            assert_eq!(mode(&directory), 0o700, "{}", directory.display());
            fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).expect("ours");
        }
        assert_eq!(mode(&data), 0o700);
    }
}

/// The directory is often on another disk.
#[tokio::test]
async fn the_log_can_have_a_directory_of_its_own() {
    let installed = Installed::new();
    let (data, wal) = (installed.path().join("data"), installed.path().join("wal"));
    let etcd = |wal: Option<&Path>| {
        let mut etcd = installed.etcd();
        for (flag, value) in installed.settings() {
            etcd.arg(format!("--{flag}={value}"));
        }
        etcd.args(wal.map(|wal| format!("--wal-dir={}", wal.display())));
        etcd
    };
    for _start in 0..2 {
        let mut process = installed.start(etcd(Some(&wal)));
        installed.until_ready().await;
        assert!(wal.join("log").exists() && !data.join("log").exists());
        process.terminate();
        assert_eq!(process.ended().await, Some(0));
    }
    // Without its log, the member must not create a new one.
    let ended = run(etcd(None)).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("set --wal-dir if the log is elsewhere"), "{}", ended.stderr);
    fs::rename(wal.join("log"), data.join("log")).expect("moved");
    let ended = run(etcd(Some(&wal))).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("not in --wal-dir: move it to"), "{}", ended.stderr);
}

/// Units for etcd have such limits. The longest command and the longest frame between members grow
/// with them.
#[tokio::test]
#[ignore = "slow"]
async fn requests_can_be_longer_than_etcd_recommends() {
    let mut cluster = Cluster::start_with(3, &["--max-request-bytes=33554432"]).await;
    let value = "x".repeat(16 << 20);
    until("all members to have announced the limit", async || {
        let put = put("long".to_owned(), value.clone());
        cluster.kv(0).put(put).await.is_ok()
    })
    .await;
    // A new member receives it as part of a snapshot or of the log.
    let joining = cluster.prepare_another();
    let peer_urls = vec![cluster.peer_url(joining)];
    let request = MemberAddRequest { peer_urls, is_learner: true };
    cluster.cluster(0).member_add(request).await.expect("a free address");
    cluster.start_member(joining);
    for index in 0..=joining {
        cluster.wait_until_it_serves(index).await;
        let length = cluster.get(index, "long").await.expect("served").map(|value| value.len());
        assert_eq!(length, Some(value.len()), "m{index}");
    }
}

/// The members find each other through another cluster, which holds their URLs.
#[tokio::test]
async fn members_discover_each_other() {
    let registry = Cluster::start(1).await;
    let members = [Installed::new(), Installed::new()];
    let start = |member: &Installed, name: &str| {
        let mut etcd = member.etcd();
        for (flag, value) in member.settings() {
            if !flag.starts_with("initial-cluster") {
                etcd.arg(format!("--{flag}={value}"));
            }
        }
        etcd.args([format!("--name={name}"), "--discovery-token=new".to_owned()]);
        etcd.arg(format!("--discovery-endpoints={}", registry.client_url(0)));
        etcd
    };
    let ended = run(start(&members[0], "m0")).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("/_etcd/registry/new/_config/size"), "{}", ended.stderr);
    registry.put(0, "/_etcd/registry/new/_config/size", "2").await;
    let processes = [("m0", 0), ("m1", 1)]
        .map(|(name, index)| members[index].start(start(&members[index], name)));
    for member in &members {
        member.until_ready().await;
    }
    drop(processes);
    let third = Installed::new();
    let ended = run(start(&third, "m2")).await;
    assert!(ended.stderr.contains("the cluster is full"), "{}", ended.stderr);
}

/// Port 0 lets the system choose a free port.
#[tokio::test]
async fn the_client_port_can_be_chosen_by_the_system() {
    let installed = Installed::new();
    let mut etcd = installed.etcd();
    for (flag, value) in installed.settings() {
        let any = flag.ends_with("client-urls");
        let value = if any { "http://127.0.0.1:0".to_owned() } else { value };
        etcd.arg(format!("--{flag}={value}"));
    }
    let _process = installed.start(etcd);
    until("it to serve", async || installed.log().contains("ready to serve client requests")).await;
    let log = installed.log();
    let line = log.lines().find(|line| line.contains("listening on a port chosen by the system"));
    let line: serde_json::Value = serde_json::from_str(line.expect("it says which")).expect("JSON");
    let address = line["address"].as_str().expect("an address");
    assert_eq!(get(address, "/health").await.status, 200);
}

#[tokio::test]
async fn it_prints_the_emulated_etcd_version() {
    let installed = Installed::new();
    let mut etcd = installed.etcd();
    etcd.arg("--version");
    let ended = succeed(etcd).await;
    let lines: Vec<&str> = ended.stdout.lines().collect();
    assert_eq!(lines[0], "etcd Version: 3.7.1");
    for (line, start) in lines[1..].iter().zip(["Git SHA: ", "Go Version: ", "Go OS/Arch: "]) {
        assert!(line.starts_with(start), "{line}");
    }
    let mut etcd = installed.etcd();
    etcd.args(["--version", "--emulated-version=3.6.9"]);
    assert!(run(etcd).await.stdout.starts_with("etcd Version: 3.6.9\n"));
    let mut etcd = installed.etcd();
    etcd.arg("--emulated-version=newest");
    let ended = run(etcd).await;
    assert_eq!(ended.status, Some(1));
    assert!(ended.stderr.contains("--emulated-version: \"newest\""), "{}", ended.stderr);
    let mut etcd = installed.etcd();
    etcd.arg("--nonsense");
    assert_eq!(run(etcd).await.status, Some(2));
}

/// The flag was accepted, but the limit stayed at 300 ms.
#[tokio::test]
async fn requests_are_reported_as_slow_from_the_given_duration() {
    let installed = Installed::new();
    let mut etcd = installed.etcd();
    for (flag, value) in installed.settings() {
        etcd.arg(format!("--{flag}={value}"));
    }
    etcd.arg("--experimental-warning-unary-request-duration=1ns");
    let _process = installed.start(etcd);
    // A starting member publishes its name, which is a request.
    until("the report", async || installed.log().contains("request took too long")).await;
}

//! `quorate dev` with ports in use, foreign directories, and after a kill.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::process::{Process, quorate, run, until};
use tokio::net::{TcpListener, TcpStream};

use super::{REFUSED, assert_contains, refused};
use crate::network::Network;

/// A development cluster with its own state directory.
struct Dev {
    home: TempDir,
    _network: Network,
}

impl Dev {
    async fn new() -> Self {
        Self { home: tempfile::tempdir().expect("a directory"), _network: Network::enter().await }
    }

    fn data_directory(&self) -> std::path::PathBuf {
        self.home.path().join("quorate/dev")
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = quorate();
        command
            .args(arguments)
            .env("XDG_STATE_HOME", self.home.path())
            .env_remove("QUORATE_ENDPOINTS")
            .env_remove("ETCDCTL_ENDPOINTS");
        command
    }

    fn output(&self) -> String {
        fs::read_to_string(self.home.path().join("output")).unwrap_or_default()
    }

    /// Starts the cluster, and waits until it is ready.
    async fn start(&self, arguments: &[&str]) -> Process {
        let process = self.spawn(arguments);
        self.until_printed("The cluster is up").await;
        process
    }

    async fn until_printed(&self, text: &str) {
        until(text, async || self.output().contains(text)).await;
    }

    fn spawn(&self, arguments: &[&str]) -> Process {
        let output = fs::File::create(self.home.path().join("output")).expect("a file");
        let mut command = self.command(&[&["dev"], arguments].concat());
        command.stdout(output.try_clone().expect("a second handle")).stderr(output);
        Process::start(&mut command)
    }

    /// The recorded client addresses.
    fn endpoints(&self) -> Vec<String> {
        let recorded = fs::read_to_string(self.home.path().join("quorate/endpoints"));
        recorded.expect("recorded").trim().split(',').map(str::to_owned).collect()
    }

    /// A member that ends closes these later than its port for clients.
    fn peer_addresses(&self) -> Vec<String> {
        let layout = fs::read(self.data_directory().join("cluster.json")).expect("recorded");
        let layout: serde_json::Value = serde_json::from_slice(&layout).expect("JSON");
        let members = layout["members"].as_array().expect("a list");
        members.iter().map(|member| format!("127.0.0.1:{}", member["peer_port"])).collect()
    }

    async fn get(&self, key: &str) -> (Option<i32>, String) {
        let got = run(self.command(&["get", key])).await;
        (got.status, got.stdout)
    }

    fn logs(&self) -> String {
        let read = |path: &Path| fs::read_to_string(path).unwrap_or_default();
        let directory = fs::read_dir(self.data_directory()).expect("a directory");
        let paths = directory.map(|entry| entry.expect("an entry").path());
        paths.filter(|path| path.is_file()).map(|path| read(&path)).collect()
    }
}

/// Whether all these ports are closed.
async fn all_gone(endpoints: &[String]) -> bool {
    for endpoint in endpoints {
        if TcpStream::connect(endpoint).await.is_ok() {
            return false;
        }
    }
    true
}

#[tokio::test]
async fn a_cluster_keeps_its_data_after_a_stop_or_a_kill() {
    let dev = Dev::new().await;
    // Make sure that the default ports are in use, by this test or another program.
    let _taken =
        (TcpListener::bind("127.0.0.1:2379").await, TcpListener::bind("127.0.0.1:2381").await);
    let mut process = dev.start(&[]).await;
    let endpoints = dev.endpoints();
    assert_eq!(endpoints.len(), 3);
    assert_contains(
        &dev.output(),
        &["port 2379 was in use when the cluster was created, so m1 listens on "],
    );
    let put = run(dev.command(&["put", "kept", "value"])).await;
    assert_eq!((put.status, put.stderr.as_str()), (Some(0), ""));

    let in_use = dev.command(&["dev"]);
    refused(in_use, REFUSED, &["is in use by another 'quorate dev'", "--data-dir"]).await;

    // A kill of the supervisor also ends the members.
    drop(process);
    let addresses = [endpoints.clone(), dev.peer_addresses()].concat();
    until("the members to end", async || all_gone(&addresses).await).await;
    // Here the test stands for a member that is slow to end.
    let lock = fs::File::open(dev.data_directory().join("processes.lock")).expect("created");
    lock.lock().expect("its holders have ended");
    let slow = TcpListener::bind(&endpoints[0]).await.expect("the port is free");
    process = dev.spawn(&[]);
    dev.until_printed("waiting for the processes of the previous start").await;
    drop((slow, lock));
    dev.until_printed("The cluster is up").await;
    drop(process);
    process = dev.start(&[]).await;
    assert_eq!(dev.endpoints(), endpoints, "the ports are stored");
    assert_eq!(dev.get("kept").await, (Some(0), "value\n".to_owned()));

    process.terminate();
    assert_eq!(process.ended().await, Some(0));
    assert!(all_gone(&endpoints).await);
    assert_contains(&dev.output(), &["the next start continues with the same data"]);

    let words = ["has 3 members", "--fresh"];
    refused(dev.command(&["dev", "--members=5"]), REFUSED, &words).await;
    let foreign = TcpListener::bind(&endpoints[1]).await.expect("the port is free");
    let port = foreign.local_addr().expect("bound").port().to_string();
    let words = ["port", &port, "of member m2 is in use"];
    refused(dev.command(&["dev"]), REFUSED, &words).await;
    drop(foreign);

    let mut fresh = dev.start(&["--fresh", "--members=1"]).await;
    assert_eq!(dev.endpoints().len(), 1);
    assert_eq!(dev.get("kept").await, (Some(1), String::new()));
    fresh.terminate();
    assert_eq!(fresh.ended().await, Some(0));
    assert_contains(&dev.logs(), &["ready to serve client requests"]);
}

#[tokio::test]
async fn a_killed_member_is_restarted_without_unrelated_log_lines() {
    let dev = Dev::new().await;
    let mut process = dev.start(&["--members=1"]).await;
    let output = dev.output();
    let member = output.split("process ").nth(1).and_then(|rest| rest.split(')').next());
    let member: libc::pid_t = member.expect("it is printed").parse().expect("a process ID");
    // SAFETY: kill has no memory effects. The supervisor has just started this process.
    unsafe { libc::kill(member, libc::SIGKILL) };
    until("the restart", async || dev.output().matches("m1 is ready (process ").count() == 2).await;
    assert_contains(
        &dev.output(),
        &["quorate dev: m1 stopped (signal: 9 (SIGKILL)); restarting in 500 ms\n"],
    );
    process.terminate();
    assert_eq!(process.ended().await, Some(0));
}

#[tokio::test]
async fn a_second_cluster_does_not_replace_the_recorded_endpoints() {
    let dev = Dev::new().await;
    let mut first = dev.start(&["--members=1"]).await;
    assert_contains(&dev.output(), &["starting 1 member in"]);
    let endpoints = dev.endpoints();
    let put = run(dev.command(&["put", "whose", "first"])).await;
    assert_eq!((put.status, put.stderr.as_str()), (Some(0), ""));

    let elsewhere = dev.home.path().join("elsewhere");
    let directory = elsewhere.to_str().expect("a plain path");
    let mut second = dev.start(&["--members=1", "--data-dir", directory]).await;
    assert_contains(&dev.output(), &[" --endpoints=127.0.0.1:", " get greeting"]);
    assert_eq!(dev.endpoints(), endpoints);
    second.terminate();
    assert_eq!(second.ended().await, Some(0));
    assert_eq!(dev.get("whose").await, (Some(0), "first\n".to_owned()));

    first.terminate();
    assert_eq!(first.ended().await, Some(0));
    assert!(!dev.home.path().join("quorate/endpoints").exists());
}

#[tokio::test]
async fn a_foreign_directory_is_refused_and_unchanged() {
    let dev = Dev::new().await;
    let directory = dev.home.path().join("papers");
    fs::create_dir(&directory).expect("made");
    fs::write(directory.join("thesis.txt"), "years of work").expect("written");
    for fresh in [&[][..], &["--fresh"]] {
        let mut command = dev.command(&["dev"]);
        command.arg("--data-dir").arg(&directory).args(fresh).stdin(Stdio::null());
        let words = ["is not empty and was not created by 'quorate dev'", "--data-dir"];
        refused(command, REFUSED, &words).await;
    }
    assert_eq!(fs::read_dir(&directory).expect("there").count(), 1);
    let mut file = dev.command(&["dev"]);
    file.arg("--data-dir").arg(directory.join("thesis.txt"));
    refused(file, REFUSED, &["thesis.txt"]).await;
    let nowhere = dev.command(&["dev", "--data-dir", "/proc/nowhere"]);
    refused(nowhere, REFUSED, &["cannot create /proc/nowhere", "--data-dir"]).await;
}

//! The chart in `deploy/chart`, under real helm and a real control plane. Only the kubelet is ours.

mod container;
mod control_plane;
mod database;
mod kubelet;
mod prometheus;
mod release;
mod store;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use sql_tests::programs::{command, output};
use testkit::process::{Process, skipped, until};

const DEPLOY: &str = "../../deploy";
/// Exists only in the test's mount namespace.
const WORK: &str = "/run/test";
const INSIDE: &str = "QUORATE_IN_NAMESPACES";
/// Most checks start a process, so they run less often than in other tests.
const POLL: Duration = Duration::from_secs(1);
const SHOWN_LINES: usize = 12;

/// Runs this test again in namespaces of its own, where it reaches no other host and leaves nothing behind.
async fn in_kubernetes(scenario: impl Future<Output = ()>) {
    // SAFETY: geteuid has no preconditions.
    if unsafe { libc::geteuid() } != 0 {
        return skipped("only root can create the namespaces of pods");
    }
    if std::env::var_os(INSIDE).is_none() {
        let mut again = command("unshare --net --pid --mount-proc --kill-child");
        again.arg(std::env::current_exe().unwrap()).arg(std::thread::current().name().unwrap());
        again.args(["--exact", "--ignored", "--nocapture"]).env(INSIDE, "1");
        return assert!(again.status().unwrap().success());
    }
    assert_eq!(std::process::id(), 1, "only this test may set {INSIDE}");
    must("mount -t tmpfs tmpfs /run").await;
    fs::create_dir_all(work("logs")).unwrap();
    let _logs = LogsAfterFailure;
    container::create_network().await;
    let _control_plane = control_plane::start().await;
    tokio::select! {
        () = Box::pin(kubelet::run()) => {}
        () = Box::pin(scenario) => {}
    }
}

struct LogsAfterFailure;

impl Drop for LogsAfterFailure {
    fn drop(&mut self) {
        let files = fs::read_dir(work("logs")).into_iter().flatten().flatten();
        for file in files.filter(|_| std::thread::panicking()) {
            let log = fs::read_to_string(file.path()).unwrap_or_default();
            let lines = Vec::from_iter(log.lines());
            let end = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
            eprintln!("--- {}\n{end}", file.file_name().display());
        }
    }
}

fn work(name: &str) -> PathBuf {
    Path::new(WORK).join(name)
}

fn spawn(name: &str, mut command: Command) -> Process {
    let log = File::options().create(true).append(true).open(work("logs").join(name)).unwrap();
    Process::start(command.stdout(log.try_clone().unwrap()).stderr(log))
}

async fn must(line: &str) -> String {
    output(command(line)).await
}

async fn wait_for(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut pace = tokio::time::interval(POLL);
    until(what, async || {
        pace.tick().await;
        holds().await
    })
    .await;
}

/// Kubernetes omits empty texts and lists.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[track_caller]
fn assert_has(output: &str, part: &str) {
    assert!(output.contains(part), "{part:?} is missing in:\n{output}");
}

#[tokio::test]
#[ignore = "needs helm: cargo xtask deploy"]
async fn helm_accepts_only_valid_values() {
    let optional = "tls.source=certManager,podMonitor.enabled=true,backups.keySecret=key";
    for mode in ["sql", "store"] {
        let lint = format!("helm lint --strict {DEPLOY}/chart --set image=new,mode={mode}");
        must(&lint).await;
        must(&format!("{lint},{optional}")).await;
    }
    for (values, complaint) in [
        ("image=", "image"),
        ("replica=5", "replica"),
        ("memory=4GB", "memory"),
        ("memory=128Mi", "at least 256Mi"),
        ("memory=0.2Gi", "at least 256Mi"),
        ("storage.size=0Gi", "size"),
        ("unhealthyPodEvictionPolicy=Never", "unhealthyPodEvictionPolicy"),
        ("tls.extraNames={10.0.0.256}", "10.0.0.256"),
        ("mode=store,replicas=2", "at least 3"),
        ("mode=store,sql.accessRules=x", "needs mode=sql"),
        ("tls.source=secrets", "set tls.secrets"),
        ("backups.recipients={AGE-SECRET-KEY-1}", "recipients"),
    ] {
        let render = command(&format!("helm template {DEPLOY}/chart --set image=new,{values}"));
        assert_has(&testkit::process::run(render).await.stderr, complaint);
    }
}

#[tokio::test]
#[ignore = "needs helm: cargo xtask deploy"]
async fn helm_renders_the_usual_forms_of_values() {
    let names = "tls.source=certManager,tls.extraNames={db.example.com,192.0.2.7,2001:db8::7}";
    for (values, part) in [
        ("enabled=true", "unhealthyPodEvictionPolicy: IfHealthyBudget"),
        ("unhealthyPodEvictionPolicy=AlwaysAllow", "unhealthyPodEvictionPolicy: AlwaysAllow"),
        ("memory=1.5Gi,storage.size=0.5Ti", "--memory=768MiB"),
        ("memory=4G", "--memory=1907MiB"),
        (
            names,
            "\"localhost\",\"db.example.com\"]\n  ipAddresses: [\"192.0.2.7\",\"2001:db8::7\"]",
        ),
    ] {
        let render = format!("helm template {DEPLOY}/chart --set image=new,{values}");
        assert_has(&must(&render).await, part);
    }
}

//! Runs the process of one node, and restarts it when it ends.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::ports::{FOUNDERS, Ports, address};
use super::{Database, Model, Node, PROBE_PAUSE};
use crate::child_process::{stop_with_parent, terminate};
use crate::dev::child::signal;
use crate::dev::layout::log_name;
use crate::dev::model::Wanted;
use crate::printing::say;

const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// Time for a node to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit status of a node that must not start again.
const EXIT_LEFT: i32 = 4;

pub(super) async fn keep_running(database: Arc<Database>, node: usize) {
    let name = database.read(|model| model.nodes[node].name.clone());
    let log = database.log(&name);
    // At the first start there is no earlier log.
    let _ = fs::rename(&log, log.with_extension("log.1"));
    let may_run = |model: &Model| !model.is_stopping && model.nodes[node].wanted != Wanted::Stopped;
    loop {
        database.until(may_run).await;
        let ended = run_once(&database, node, &log).await;
        let has_left = ended.as_ref().is_ok_and(|status| status.code() == Some(EXIT_LEFT));
        database.change(|model| {
            let node = &mut model.nodes[node];
            (node.process, node.is_ready, node.has_left) = (None, false, has_left);
            node.has_joined |= has_left;
            if node.wanted == Wanted::Paused {
                node.wanted = Wanted::Running;
            }
        });
        if has_left {
            return database
                .announce(format!("{name} has left the cluster; see {}", log.display()));
        }
        if database.read(may_run) {
            let reason = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
            let log = log.display();
            database.announce(format!("{name} stopped ({reason}); restarting; see {log}"));
            sleep(RESTART_PAUSE).await;
        }
    }
}

async fn run_once(database: &Database, node: usize, log: &Path) -> io::Result<ExitStatus> {
    let mut process = start(database, node, log)?;
    let pid = process.id();
    database.change(|model| model.nodes[node].process = pid);
    let steer = async { tokio::join!(obey(database, node, pid), probe(database, node)) };
    tokio::select! {
        status = process.wait() => return status,
        _ = steer => {}
        () = database.until(|model| model.nodes[node].wanted == Wanted::Stopped) => {}
        () = database.until(|model| model.is_stopping) => {
            terminate(pid);
            signal(pid, libc::SIGCONT);
            let is_killed = database.read(|model| model.nodes[node].wanted == Wanted::Stopped);
            if !is_killed && let Ok(status) = timeout(STOP_TIMEOUT, process.wait()).await {
                return status;
            }
        }
    }
    process.start_kill()?;
    process.wait().await
}

/// Pauses and resumes the process. Never returns.
async fn obey(database: &Database, node: usize, pid: Option<u32>) {
    loop {
        database.until(|model| model.nodes[node].wanted == Wanted::Paused).await;
        signal(pid, libc::SIGSTOP);
        database.until(|model| model.nodes[node].wanted == Wanted::Running).await;
        signal(pid, libc::SIGCONT);
    }
}

/// Waits until the node is ready, and notes that.
async fn probe(database: &Database, position: usize) {
    let node = database.read(|model| model.nodes[position].clone());
    while !node.get("/readyz").await.is_ok_and(|answer| answer.split(' ').nth(1) == Some("200")) {
        sleep(PROBE_PAUSE).await;
    }
    database.change(|model| {
        let node = &mut model.nodes[position];
        (node.is_ready, node.has_joined) = (true, true);
    });
    database.announce(format!("{} is ready (process {})", node.name, node.process.unwrap_or(0)));
}

fn start(database: &Database, position: usize, log: &Path) -> io::Result<Child> {
    let nodes = database.read(|model| model.nodes.clone());
    let Node { zone, ports: Ports { sql, http, peer, inner }, .. } = nodes[position];
    let known = nodes[..position.max(FOUNDERS)].iter().map(|node| address(node.ports.peer));
    let mut command = command(database, &["start", "--join", &Vec::from_iter(known).join(",")]);
    for (kind, port) in [("sql", sql), ("http", http), ("advertise", peer), ("peer", inner)] {
        command.arg(format!("--{kind}-address={}", address(port)));
    }
    command.args(database.settings.locale.iter().map(|name| format!("--locale={name}")));
    // Such a system cannot tell this user from others, and the nodes would refuse each other.
    command.args((!quorate_net::socket::owner::IS_SUPPORTED).then_some("--insecure"));
    command.args((!zone.is_empty()).then(|| format!("--zone={zone}")));
    command.arg("--data-dir").arg(log.with_extension(""));
    command.stderr(File::options().create(true).append(true).open(log)?).spawn()
}

/// A command below `quorate sql`.
pub(super) fn command(database: &Database, arguments: &[&str]) -> Command {
    let mut command = Command::new(&database.settings.program);
    // With its own process group, it gets Ctrl-C only through the supervisor.
    command.arg("sql").args(arguments).process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.env_remove("QUORATE_SQL_URL");
    stop_with_parent(&mut command);
    command
}

impl Database {
    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.settings.directory.join(log_name(name))
    }

    fn announce(&self, news: String) {
        if self.settings.prints_news {
            say(format_args!("quorate dev: {news}\n"));
        }
        self.change(|model| model.note(news));
    }
}

impl Node {
    /// The whole answer of its HTTP port.
    pub(in crate::dev) async fn get(&self, path: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(address(self.ports.http)).await?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok(answer)
    }
}

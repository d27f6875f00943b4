//! The three database nodes of `quorate dev --sql`. The playground does not control them.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::DevError;
use super::layout::listen;
use super::state::{io_error, replace};
use crate::child_process::{stop_with_parent, terminate};
use crate::printing::say;

pub(super) const DIRECTORY: &str = "sql-nodes";
const PEERS_FILE: &str = "peers.json";
const FORMAT: u32 = 1;
/// The first node has the default ports of `quorate sql start`.
const SQL_PORTS: [u16; 3] = [5432, 5433, 5434];
const PEER_PORTS: [u16; 3] = [5480, 5482, 5484];
const HTTP_PORTS: [u16; 3] = [5481, 5483, 5485];
const RESTART_PAUSE: Duration = Duration::from_secs(2);
const PROBE_PAUSE: Duration = Duration::from_millis(200);
/// Time for a node to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster's peer addresses cannot change, so these are chosen once.
#[derive(Serialize, Deserialize)]
struct Peers {
    format: u32,
    ports: [u16; 3],
}

#[derive(Clone)]
pub(super) struct SqlNodes {
    program: PathBuf,
    directory: PathBuf,
    locale: Option<String>,
    peer_ports: [u16; 3],
    sql_ports: [u16; 3],
    http_ports: [u16; 3],
}

pub(super) struct Running {
    /// Dropping it stops the nodes.
    running: watch::Sender<()>,
    tasks: JoinSet<()>,
}

impl Running {
    pub(super) async fn stop(self) {
        drop(self.running);
        self.tasks.join_all().await;
    }
}

impl SqlNodes {
    /// Takes the usual ports where they are free.
    pub(super) fn prepare(
        program: &Path,
        parent: &Path,
        locale: Option<String>,
    ) -> Result<Self, DevError> {
        let directory = parent.join(DIRECTORY);
        fs::create_dir_all(&directory).map_err(|error| io_error(&directory, error))?;
        // Keeps the ports bound until all are chosen, so that no port is chosen twice.
        let mut held = Vec::new();
        let mut choose = |mut ports: [u16; 3]| {
            for port in &mut ports {
                *port = held.push_mut(listen(*port).or_else(|_| listen(0))?).local_addr()?.port();
            }
            io::Result::Ok(ports)
        };
        let path = directory.join(PEERS_FILE);
        let stored = read_peer_ports(&path)?;
        let peer_ports = choose(stored.unwrap_or(PEER_PORTS))?;
        if let Some(&port) = stored.iter().flatten().find(|port| !peer_ports.contains(port)) {
            return Err(DevError::SqlPortTaken(port));
        }
        let peers = Peers { format: FORMAT, ports: peer_ports };
        replace(&path, &serde_json::to_vec(&peers).expect("it has only numbers"))?;
        let (sql_ports, http_ports) = (choose(SQL_PORTS)?, choose(HTTP_PORTS)?);
        Ok(Self { program: program.into(), directory, locale, peer_ports, sql_ports, http_ports })
    }

    pub(super) fn start(self) -> Running {
        let ((running, mut stop), mut tasks) = (watch::channel(()), JoinSet::new());
        for node in 0..self.peer_ports.len() {
            tasks.spawn(self.clone().keep_running(node, stop.clone()));
        }
        tasks.spawn(async move {
            tokio::select! {
                () = self.announce() => {}
                _ = stop.changed() => {}
            }
        });
        Running { running, tasks }
    }

    /// Founds the cluster, which may be repeated, and prints its URL once every node answers.
    async fn announce(&self) {
        let urls =
            self.sql_ports.map(|port| format!("postgres://postgres@{}/postgres", address(port)));
        let init = ["init", "--peer-address", &address(self.peer_ports[0])];
        while !self.command(&init).status().await.is_ok_and(|status| status.success()) {
            sleep(PROBE_PAUSE).await;
        }
        for port in self.http_ports {
            while !is_ready(port).await.unwrap_or(false) {
                sleep(PROBE_PAUSE).await;
            }
        }
        let program = std::env::args().next().unwrap_or_else(|| "quorate".to_owned());
        say(format_args!(
            "\nThe SQL database is up. Every node serves all data:\n\n  {}\n\n\
             Connect with psql, a driver for PostgreSQL, or:\n\n  {program} sql shell {}\n\n",
            urls.join("\n  "),
            urls[0]
        ));
    }

    async fn keep_running(self, node: usize, mut stop: watch::Receiver<()>) {
        let name = format!("n{}", node + 1);
        let log = self.directory.join(format!("{name}.log"));
        // At the first start there is no earlier log.
        let _ = fs::rename(&log, log.with_extension("log.1"));
        while let Some(ended) = self.run_once(node, &log, &mut stop).await.transpose() {
            let reason = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
            say(format_args!(
                "quorate dev: {name} stopped ({reason}); restarting; see {}\n",
                log.display()
            ));
            if timeout(RESTART_PAUSE, stop.changed()).await.is_ok() {
                return;
            }
        }
    }

    /// Returns `None` if the supervisor stops.
    async fn run_once(
        &self,
        node: usize,
        log: &Path,
        stop: &mut watch::Receiver<()>,
    ) -> io::Result<Option<ExitStatus>> {
        let mut command =
            self.command(&["start", "--join", &self.peer_ports.map(address).join(",")]);
        for (kind, ports) in
            [("sql", self.sql_ports), ("peer", self.peer_ports), ("http", self.http_ports)]
        {
            command.arg(format!("--{kind}-address={}", address(ports[node])));
        }
        command.args(self.locale.iter().map(|name| format!("--locale={name}")));
        command.arg("--data-dir").arg(log.with_extension(""));
        let mut process =
            command.stderr(File::options().create(true).append(true).open(log)?).spawn()?;
        tokio::select! {
            status = process.wait() => status.map(Some),
            _ = stop.changed() => {
                terminate(process.id());
                let _ = timeout(STOP_TIMEOUT, process.wait()).await;
                Ok(None)
            }
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        // With its own process group, it gets Ctrl-C only through the supervisor.
        command.arg("sql").args(arguments).process_group(0).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        stop_with_parent(&mut command);
        command
    }
}

async fn is_ready(http_port: u16) -> io::Result<bool> {
    let (mut stream, mut status) =
        (TcpStream::connect(address(http_port)).await?, *b"HTTP/1.0 000");
    stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
    stream.read_exact(&mut status).await?;
    Ok(status.ends_with(b"200"))
}

fn read_peer_ports(path: &Path) -> Result<Option<[u16; 3]>, DevError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| io_error(path, error))?,
    };
    match serde_json::from_slice(&bytes) {
        Ok(Peers { format: ..=FORMAT, ports }) => Ok(Some(ports)),
        Ok(Peers { format, .. }) => {
            Err(DevError::Newer { path: path.into(), found: format, known: FORMAT })
        }
        Err(error) => Err(DevError::Damaged { path: path.into(), error }),
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_ports_has_a_format() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, r#"{"format":1,"ports":[1,2,3]}"#).unwrap();
        assert_eq!(read_peer_ports(file.path()).unwrap(), Some([1, 2, 3]));
        fs::write(&file, r#"{"format":2,"ports":[1,2,3]}"#).unwrap();
        assert!(matches!(read_peer_ports(file.path()), Err(DevError::Newer { found: 2, .. })));
    }
}

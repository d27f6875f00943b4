//! Three servers of PostgreSQL under Patroni, with its default timers and in synchronous mode. One
//! member of etcd holds their state, and is never killed.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use sql_tests::cluster::eventually;
use sql_tests::programs::{command, output};
use testkit::http_client::try_ask;
use testkit::process::{Process, free_port};
use testkit::unprivileged::Home;

/// Patroni's default `loop_wait`: the primary renews its lease at this interval.
pub(crate) const LOOP_WAIT: Duration = Duration::from_secs(10);
/// Each request to Patroni runs a query.
const POLL: Duration = Duration::from_millis(250);
/// Lines of each log that a failed run prints.
const LOG_LINES: usize = 20;

pub(crate) struct Patroni {
    /// PostgreSQL's.
    pub(crate) ports: [u16; 3],
    rest_addresses: [String; 3],
    processes: [Option<Process>; 3],
    _etcd: Process,
    home: Home,
}

impl Patroni {
    pub(crate) async fn start() -> Self {
        let home = Home::create();
        for program in ["patroni", "postgres", "etcd"] {
            let version = output(home.adopt(command(&format!("{program} --version")))).await;
            println!("{}", version.lines().next().unwrap_or_default());
        }
        let [etcd, peer, rest_addresses @ ..] =
            [(); 5].map(|()| format!("127.0.0.1:{}", free_port()));
        let line = format!(
            "etcd --listen-client-urls=http://{etcd} --advertise-client-urls=http://{etcd} \
             --listen-peer-urls=http://{peer} --initial-advertise-peer-urls=http://{peer} \
             --initial-cluster=default=http://{peer}"
        );
        let mut patroni = Self {
            ports: [(); 3].map(|()| free_port()),
            rest_addresses,
            processes: Default::default(),
            _etcd: Process::start(&mut logged(&home, &line, "etcd")),
            home,
        };
        eventually("etcd to serve", async || confirms(&etcd, "/health").await).await;
        for index in 0..3 {
            let file = patroni.home.path().join(format!("p{index}.yml"));
            fs::write(file, patroni.settings(index, &etcd)).expect("the directory is writable");
            patroni.start_node(index);
        }
        patroni
    }

    fn settings(&self, index: usize, etcd: &str) -> String {
        let (rest, port) = (&self.rest_addresses[index], self.ports[index]);
        format!(
            "\
scope: versus
name: p{index}
etcd3: {{host: '{etcd}'}}
restapi: {{listen: '{rest}', connect_address: '{rest}'}}
# A watchdog would reset this machine after a kill.
watchdog: {{mode: 'off'}}
bootstrap:
  dcs: {{synchronous_mode: true, postgresql: {{use_pg_rewind: true}}}}
  initdb: [no-sync, auth: trust, locale: C, encoding: UTF8]
postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  data_dir: {home}/p{index}
  pgpass: {home}/p{index}.pgpass
  authentication: {{superuser: {{username: postgres}}, replication: {{username: replicator}}}}
  parameters: {{unix_socket_directories: ''}}
  basebackup: {{checkpoint: fast}}
",
            home = self.home.path().display()
        )
    }

    pub(crate) fn start_node(&mut self, index: usize) {
        let mut command =
            logged(&self.home, &format!("patroni p{index}.yml"), &format!("p{index}"));
        self.processes[index] = Some(Process::start(&mut command));
    }

    /// Waits until each of the three roles has a server, and returns the index of the primary.
    pub(crate) async fn settled_primary(&self) -> usize {
        let mut primary = None;
        eventually("Patroni to fill all roles", async || {
            tokio::time::sleep(POLL).await;
            primary = self.find("/primary").await;
            primary.is_some()
                && self.find("/sync").await.is_some()
                && self.find("/async").await.is_some()
        })
        .await;
        primary.expect("the wait has found it")
    }

    async fn find(&self, role: &str) -> Option<usize> {
        for (index, address) in self.rest_addresses.iter().enumerate() {
            if confirms(address, role).await {
                return Some(index);
            }
        }
        None
    }

    /// kill -9 of Patroni and of its PostgreSQL. A surviving Patroni would only restart the server.
    pub(crate) async fn kill(&mut self, index: usize) {
        let file = fs::read_to_string(self.home.path().join(format!("p{index}/postmaster.pid")));
        let id = file.ok().and_then(|text| text.lines().next()?.parse::<u32>().ok());
        self.processes[index] = None;
        let line = format!("pg_ctl kill KILL {}", id.expect("the server runs"));
        output(self.home.adopt(command(&line))).await;
    }
}

impl Drop for Patroni {
    /// PostgreSQL outlives a killed Patroni.
    fn drop(&mut self) {
        self.processes = Default::default();
        for index in 0..3 {
            let line = format!("pg_ctl stop -m immediate -D p{index}");
            let _ = self.home.adopt(command(&line)).output();
            if std::thread::panicking() {
                let _ = self
                    .home
                    .adopt(command(&format!("tail -v -n {LOG_LINES} p{index}.log")))
                    .status();
            }
        }
    }
}

fn logged(home: &Home, line: &str, name: &str) -> Command {
    let log =
        File::create(home.path().join(format!("{name}.log"))).expect("the directory is writable");
    let mut command = home.adopt(command(line));
    command.stdout(log.try_clone().expect("a descriptor is free")).stderr(log);
    command
}

async fn confirms(address: &str, path: &str) -> bool {
    try_ask(address, "GET", path, &[], "").await.is_ok_and(|answer| answer.status == 200)
}

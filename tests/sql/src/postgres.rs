//! A real PostgreSQL 18 on loopback, from the programs in `PATH`. `QUORATE_POSTGRES_PROGRAMS` names
//! the directory of another version.

use std::path::Path;
use std::process::{Command, Stdio};

use quorate_sql_client::Connection;
use testkit::process::{Process, free_port, until};
use testkit::unprivileged::Home;

use crate::cluster::{connect, rows, url};
use crate::network::Network;
use crate::programs::{command, output};

/// A primary and its standbys. They end when it is dropped.
pub struct Postgres {
    /// The primary's.
    pub port: u16,
    /// The first process of each server.
    pub servers: Vec<Process>,
    home: Home,
}

impl Postgres {
    /// Starts a primary in the locale C, with settings such as `--fsync=off`. If it has standbys,
    /// each commit waits for the disk of one.
    pub async fn start(standbys: usize, settings: &str) -> Self {
        Self::start_on(Network::default(), standbys, settings).await
    }

    /// The same, with this network between the primary and its standbys.
    pub async fn start_on(network: Network, standbys: usize, settings: &str) -> Self {
        let version = output(command("postgres --version")).await;
        assert!(version.contains(") 18"), "put PostgreSQL 18 into PATH, not {version}");
        let port = free_port();
        let mut postgres = Self { port, servers: Vec::new(), home: Home::create() };
        output(postgres.command("initdb -D primary -U postgres -A trust -E UTF8 --locale=C -N"))
            .await;
        let names = Vec::from_iter((1..=standbys).map(|number| format!("s{number}")));
        postgres.serve("primary", port, settings).await;
        let primary =
            format!("postgres://postgres@{}", network.route(&format!("127.0.0.1:{port}")));
        for name in &names {
            let copy = format!("pg_basebackup -R -N -c fast -C -S {name} -D {name} -d {primary}");
            output(postgres.command(&copy)).await;
            postgres.serve(name, free_port(), settings).await;
        }
        if standbys > 0 {
            let (session, names) = (&mut connect(port).await, names.join(","));
            rows(
                session,
                &format!("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 ({names})'"),
            )
            .await;
            rows(session, "SELECT pg_reload_conf()").await;
            let counted = "SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'";
            until("the standbys to count", async || rows(session, counted).await.len() == standbys)
                .await;
        }
        postgres
    }

    /// Stops the primary without a checkpoint, and starts it again.
    pub async fn crash(&mut self, settings: &str) {
        output(self.command("pg_ctl stop -m immediate -D primary")).await;
        self.serve("primary", self.port, settings).await;
        self.servers.swap_remove(0);
    }

    async fn serve(&mut self, name: &str, port: u16, settings: &str) {
        let mut command = self.command(&format!(
            "postgres -D {name} -h 127.0.0.1 -p {port} --unix-socket-directories= --cluster-name={name} \
             --timezone=UTC {settings}"
        ));
        self.servers.push(Process::start(command.stderr(Stdio::null())));
        let target = url(port).parse().expect("a URL");
        until("PostgreSQL to serve", async || Connection::open(&target).await.is_ok()).await;
    }

    fn command(&self, line: &str) -> Command {
        let Some(programs) = std::env::var_os("QUORATE_POSTGRES_PROGRAMS") else {
            return self.home.adopt(command(line));
        };
        let usual = command(line);
        let mut other = Command::new(Path::new(&programs).join(usual.get_program()));
        other.args(usual.get_args()).stdin(Stdio::null());
        self.home.adopt(other)
    }
}

impl Drop for Postgres {
    /// A killed server would leave its shared memory behind.
    fn drop(&mut self) {
        for entry in std::fs::read_dir(self.home.path()).into_iter().flatten().flatten() {
            let _ = self.command("pg_ctl stop -s -m immediate -D").arg(entry.path()).status();
        }
    }
}

//! Statements on database nodes, with tables like those of pgbench.

use anyhow::{Result, bail, ensure};

use super::metrics::Pages;
use super::session::Session;
use super::{Client, REST, free_addresses};
use crate::case::{Case, Layout, Load};
use crate::counts::Counts;
use crate::rig::{Rig, Role};

const SCHEMA: &str = "
    alter system set quorate.leader_zone = 'z0';
    create table branches (id int primary key, balance int);
    create table tellers (id int primary key, balance int);
    create table accounts (id int primary key, branch int, balance int, filler char(84));
    create table history (account int, delta int, at timestamp) with (autovacuum_enabled = false);
    create table items (id int primary key, code int, filler text) with (autovacuum_enabled = false);
    create index on items (code);
    insert into branches select g, 0 from generate_series(1, 10) g;
    insert into tellers select g, 0 from generate_series(1, 100) g;
    insert into accounts select g, g % 10, 0, '' from generate_series(1, :rows) g;
    analyze";
const READ: &str = "select balance from accounts where id = $1";
const RANGE: &str = "select * from accounts where id >= $1 order by id limit 20";
const RANGE_ROWS: u32 = 20;
const SCAN: &str = "select count(*), sum(balance) from accounts";
const READ_XMIN: &str = "select xmin from accounts where id = 1";
const ADD_TO_ACCOUNT: &str = "update accounts set balance = balance + $2 where id = $1";
const ADD_TO_TELLER: &str = "update tellers set balance = balance + $2 where id = $1";
const ADD_TO_BRANCH: &str = "update branches set balance = balance + $2 where id = $1";
const ADD_HISTORY: &str = "insert into history values ($1, $2, current_timestamp)";
/// A prime. Its multiples scatter keys over a table.
const STRIDE: u32 = 7919;
/// One range for each table.
const SPLIT_RANGES_MIN: usize = 5;

pub(crate) struct Database {
    http_addresses: Vec<String>,
    /// One on each node. The first node leads all ranges.
    sessions: Vec<Session>,
    operations: u32,
    /// The rows in the table `items`.
    items: u32,
}

impl Database {
    pub(crate) async fn start(rig: &mut Rig<'_>, nodes: usize) -> Result<Self> {
        let addresses = free_addresses(nodes);
        let http_addresses = free_addresses(nodes);
        let peers = free_addresses(nodes);
        let join = if nodes > 1 { format!("--join {}", peers.join(",")) } else { String::new() };
        for index in 0..nodes {
            let arguments = format!(
                "sql start --data-dir n{index} --zone z{index} --memory 512MiB --client-threads 2
                 --sql-address {} --http-address {} --peer-address {} {join}",
                addresses[index], http_addresses[index], peers[index]
            );
            rig.spawn(Role::Server, &rig.programs.quorate, &arguments)?;
        }
        if nodes > 1 {
            let arguments = format!("sql init --peer-address {}", peers[0]);
            rig.spawn(Role::Setup, &rig.programs.quorate, &arguments)?;
        }
        let mut sessions = Vec::new();
        for address in &addresses {
            sessions
                .push(rig.retry("a session", async || Session::open(rig, address).await).await?);
        }
        let mut database = Self { http_addresses, sessions, operations: 0, items: 0 };
        for sql in SCHEMA.replace(":rows", &rig.programs.build.table_rows().to_string()).split(';')
        {
            database.sessions[0].query(rig, sql).await?;
        }
        database.await_placement(rig, 1).await?;
        Ok(database)
    }

    /// Waits until each range is on all nodes, and the first node leads it.
    async fn await_placement(&mut self, rig: &Rig<'_>, ranges_min: usize) -> Result<()> {
        let nodes = self.sessions.len();
        let session = &mut self.sessions[0];
        let sql = format!(
            "select zone = 'z0' and cardinality(r.replicas) = {nodes}
             from quorate.ranges r left join quorate.nodes n on n.id = leader"
        );
        let check = async || {
            let ranges = session.query(rig, &sql).await?.rows;
            ensure!(ranges.len() >= ranges_min, "there are only {} ranges", ranges.len());
            ensure!(
                ranges.iter().all(|row| row[0].as_deref() == Some("t")),
                "a range is elsewhere"
            );
            Ok(())
        };
        rig.retry("the placement", check).await?;
        rig.pass(REST)?;
        // This fills the cache.
        session.query(rig, SCAN).await.map(drop)
    }

    async fn copy(&mut self, rig: &Rig<'_>) -> Result<()> {
        let rows = rig.programs.build.bulk_rows();
        let line = |id| format!("{id}\t{}\t{id:084}\n", id * STRIDE % 100_003);
        let data = String::from_iter((self.items..self.items + rows).map(line));
        let tag = self.sessions[0].copy(rig, "copy items from stdin", &data).await?.tag;
        ensure!(tag == format!("COPY {rows}"), "the answer is {tag}");
        self.items += rows;
        Ok(())
    }

    /// Deletes the rows of the last COPY.
    async fn delete(&mut self, rig: &Rig<'_>) -> Result<()> {
        let rows = rig.programs.build.bulk_rows();
        self.items -= rows;
        let sql = format!("delete from items where id >= {}", self.items);
        let tag = self.sessions[0].query(rig, &sql).await?.tag;
        ensure!(tag == format!("DELETE {rows}"), "the answer is {tag}");
        Ok(())
    }
}

impl Client for Database {
    async fn prepare(&mut self, rig: &Rig<'_>, case: Case) -> Result<()> {
        if case.load == Load::Tracked {
            return self.sessions[0].query(rig, READ_XMIN).await.map(drop);
        }
        if case.layout != Layout::Split {
            return Ok(());
        }
        rig.stop_profiling().await?;
        // Neighbours with different rules share no range, so every second table gets a rule.
        for table in ["tellers", "history"] {
            let sql = format!("alter table {table} set (zones = 'z0,z1,z2')");
            self.sessions[0].query(rig, &sql).await?;
        }
        self.await_placement(rig, SPLIT_RANGES_MIN).await
    }

    async fn operate(&mut self, rig: &Rig<'_>, case: Case) -> Result<()> {
        let rows = rig.programs.build.table_rows();
        self.operations += 1;
        // Some keys cost more than others, so each sample of reads takes the same ones.
        let keys =
            if case.only_reads() { case.sample(rig.programs.build).operations } else { rows };
        let key = 1 + self.operations % keys * STRIDE % (rows - RANGE_ROWS);
        let node = if matches!(case.layout, Layout::Far | Layout::Split) { 1 } else { 0 };
        let session = &mut self.sessions[node];
        match case.load {
            Load::Read => session.execute(rig, READ, &[key], "SELECT 1").await.map(drop),
            Load::Range => session.execute(rig, RANGE, &[key], "SELECT 20").await.map(drop),
            Load::Scan => {
                let count = &session.execute(rig, SCAN, &[], "SELECT 1").await?.rows[0][0];
                ensure!(*count == Some(rows.to_string()), "the scan found {count:?} rows");
                Ok(())
            }
            Load::Update | Load::Tracked => {
                session.execute(rig, ADD_TO_ACCOUNT, &[key, 1], "UPDATE 1").await.map(drop)
            }
            Load::Tpcb => tpcb(session, rig, key).await,
            Load::Copy => self.copy(rig).await,
            Load::Delete => self.delete(rig).await,
            Load::Put | Load::Get | Load::Write => bail!("{case} is not a case of SQL"),
        }
    }

    async fn counters(&mut self, rig: &Rig<'_>) -> Result<Counts> {
        Pages::fetch(rig, &self.http_addresses).await?.counters_of_nodes()
    }
}

async fn tpcb(session: &mut Session, rig: &Rig<'_>, account: u32) -> Result<()> {
    session.execute(rig, "begin", &[], "BEGIN").await?;
    session.execute(rig, ADD_TO_ACCOUNT, &[account, 1], "UPDATE 1").await?;
    session.execute(rig, READ, &[account], "SELECT 1").await?;
    session.execute(rig, ADD_TO_TELLER, &[1 + account % 100, 1], "UPDATE 1").await?;
    session.execute(rig, ADD_TO_BRANCH, &[1 + account % 10, 1], "UPDATE 1").await?;
    session.execute(rig, ADD_HISTORY, &[account, 1], "INSERT 0 1").await?;
    session.execute(rig, "commit", &[], "COMMIT").await.map(drop)
}

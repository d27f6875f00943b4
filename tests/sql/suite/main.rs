//! Tests of real nodes. Each ignored one is `slow`, or names the command that runs it.

mod access;
mod backups;
mod bookings;
mod check;
mod commands;
mod ddl;
mod deploy;
mod drivers;
mod dumps;
mod feeds;
mod import;
mod interruptions;
#[cfg(target_os = "linux")]
mod kubernetes;
#[cfg(target_os = "linux")]
mod local_users;
mod locales;
mod logging;
mod logic;
mod lost_rows;
mod migrations;
mod nodes;
mod operations;
mod past;
mod placement;
mod readiness;
mod reads;
mod released;
mod replication;
mod rescue;
mod resources;
mod rules;
#[cfg(target_os = "linux")]
mod scale;
mod scripts;
mod shell;
#[cfg(target_os = "linux")]
mod sickness;
mod tools;
mod upgrade;

use std::path::Path;

use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{ClientError, Connection, Frontend};
use sql_tests::cluster::Cluster;
use testkit::database::Program;

/// This build, or the program in `QUORATE_PROGRAM`.
fn program() -> Program {
    let given = std::env::var_os("QUORATE_PROGRAM");
    given.map_or_else(built_program, |path| Program::sql(Path::new(&path)))
}

fn built_program() -> Program {
    Program::sql(&testkit::built_program("quorate-sql-tested"))
}

fn waiting(count: usize, flags: &[&str]) -> Cluster {
    Cluster::waiting(&program().path, count, flags)
}

async fn start(count: usize, flags: &[&str]) -> Cluster {
    waiting(count, flags).init().await
}

/// The SQLSTATE, or another description of the result.
fn code<T>(result: Result<T, ClientError>) -> String {
    result.err().map_or("ok".into(), |error| error.sqlstate().map_or(error.to_string(), Into::into))
}

/// Does not wait for the answer.
async fn send(session: &mut Connection, sql: &str) {
    session.send(&Frontend::Query(Query::new(sql.into()))).unwrap();
    session.flush().await.unwrap();
}

/// Sends a statement to the first node, and returns once that runs it.
async fn begin(cluster: &Cluster, session: &mut Connection, sql: &str) {
    let count = || cluster.nodes[0].metric("statements_total");
    let before = count().await;
    send(session, sql).await;
    testkit::process::until("the statement to run", async || count().await > before).await;
}

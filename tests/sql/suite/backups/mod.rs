//! Backups and restores on real nodes.

mod buckets;
mod contents;
mod copies;
mod damage;
mod interruptions;
mod levels;
mod manual;
mod named_objects;
mod schedule;
mod table;
mod targets;

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use sql_tests::programs::output;

/// A command for the first running node. Its arguments contain no space.
pub(crate) fn command(cluster: &Cluster, line: &str) -> Command {
    let node = cluster.nodes.iter().find(|node| node.process.is_some()).unwrap();
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    command.env("QUORATE_SQL_URL", url(node.port));
    command
}

pub(crate) async fn succeeds(cluster: &Cluster, line: &str, expected: &str) -> String {
    let text = output(command(cluster, line)).await;
    assert!(text.contains(expected), "{line}: {text}");
    text
}

async fn fails(cluster: &Cluster, line: &str, expected: &str) -> String {
    let ended = testkit::process::run(command(cluster, line)).await;
    let text = ended.stdout + &ended.stderr;
    assert!(ended.status == Some(1) && text.contains(expected), "{line}: {text}");
    text
}

pub(crate) async fn open(cluster: &Cluster, index: usize, database: &str) -> Connection {
    let mut target = cluster.nodes[index].target();
    target.parameters.insert("database".into(), database.into());
    Connection::open(&target).await.unwrap()
}

/// The sorted files of a location that have one of these extensions, also within folders.
pub(crate) fn files_in(directory: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path, extensions));
        } else if extensions.iter().any(|wanted| path.extension() == Some(wanted.as_ref())) {
            files.push(path);
        }
    }
    files.sort();
    files
}

async fn set(session: &mut Connection, name: &str, value: &str) {
    rows(session, &format!("ALTER SYSTEM SET quorate.{name} = '{value}'")).await;
}

/// A position after all commits so far.
async fn position(session: &mut Connection) -> String {
    rows(session, "SELECT quorate.current_position()").await.remove(0)
}

async fn until_true(session: &mut Connection, query: &str) {
    eventually(query, async || {
        session.query(query).await.is_ok_and(|it| it.rows == [[Some("t".to_owned())]])
    })
    .await;
}

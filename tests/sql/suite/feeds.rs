//! Change feeds and notifications on real connections. The simulator tests their rows.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_sql_client::messages::extendedquery::{Bind, Execute, Parse, Sync};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::messages::terminate::Terminate;
use quorate_sql_client::{Backend, Connection, Frontend, Target};
use serde_json::Value;
use sql_tests::cluster::{Cluster, eventually, rows, url};
use testkit::process::run;
use testkit::proxy::{ANY_PORT, Direction, Filter, Proxy};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::{code, start};

const ACCOUNTS: i64 = 100;

/// Starts a COPY of the query, and returns its first line.
pub(crate) async fn copy(session: &mut Connection, query: &str) -> String {
    session.send(&Frontend::Query(Query::new(format!("COPY ({query}) TO STDOUT")))).unwrap();
    next_line(session).await
}

/// The next line of COPY, or the payload of the next notification.
pub(crate) async fn next_line(session: &mut Connection) -> String {
    loop {
        match session.receive().await.unwrap() {
            Backend::CopyData(line) => return String::from_utf8_lossy(&line.data).trim().into(),
            Backend::NotificationResponse(notification) => return notification.payload,
            Backend::ErrorResponse(error) => panic!("{error:?}"),
            _ => {}
        }
    }
}

fn url_of_all(cluster: &Cluster) -> String {
    let hosts = Vec::from_iter(cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)));
    format!("postgres://postgres@{}", hosts.join(","))
}

/// A running `quorate sql feed`.
struct Printed {
    lines: Lines<BufReader<ChildStdout>>,
    _process: Child,
}

impl Printed {
    fn start(cluster: &Cluster, url: &str, arguments: &[&str]) -> Self {
        let mut command = Command::from(cluster.command(&["feed", "--url", url]));
        command.args(arguments).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().unwrap();
        Self { lines: BufReader::new(process.stdout.take().unwrap()).lines(), _process: process }
    }

    async fn next(&mut self) -> Value {
        self.lines.next_line().await.unwrap().expect("the feed continues").parse().unwrap()
    }
}

#[tokio::test]
async fn a_feed_streams_until_a_cancel_a_farewell_or_a_drain() {
    let mut cluster = start(1, &["--drain-timeout=1h"]).await;
    let (writer, mut reader) = (&mut cluster.connect(0).await, cluster.connect(0).await);
    let feed = "SELECT operation FROM quorate.feed('t', progress => '1 h')";
    rows(writer, "CREATE TABLE t (n int)").await;
    assert_eq!(copy(&mut reader, feed).await, "progress");
    rows(writer, "INSERT INTO t VALUES (1)").await;
    assert_eq!([next_line(&mut reader).await, next_line(&mut reader).await], ["insert", "commit"]);
    reader.canceller().unwrap().cancel().await.unwrap();
    assert_eq!(code(reader.answer().await), "57014");

    // A portal pauses before its limit if the feed has no more rows.
    rows(&mut reader, "BEGIN").await;
    reader.send(&Frontend::Parse(Parse::new(None, feed.into(), Vec::new()))).unwrap();
    reader.send(&Frontend::Bind(Bind::new(None, None, vec![], vec![], vec![]))).unwrap();
    for expected in [1, 2] {
        reader.send(&Frontend::Execute(Execute::new(None, 100))).unwrap();
        reader.send(&Frontend::Sync(Sync::new())).unwrap();
        let mut count = 0;
        loop {
            match reader.receive().await.unwrap() {
                Backend::DataRow(_) => count += 1,
                Backend::PortalSuspended(_) => break,
                other => assert!(count == 0, "{other:?}"),
            }
        }
        assert_eq!(count, expected);
        rows(writer, "INSERT INTO t VALUES (2)").await;
    }

    copy(&mut reader, feed).await;
    reader.send(&Frontend::Terminate(Terminate::new())).unwrap();
    reader.flush().await.unwrap();
    drop(reader);
    eventually("the feed to end", async || cluster.nodes[0].metric("feeds").await == 0).await;

    let url = url_of_all(&cluster);
    let words = ["feed", "t", "--url", &url, "--after=0", "--until=now", "--filter=n = 1"];
    let ended = run(cluster.command(&words)).await;
    let insert = r#""insert", "table_name": "public.t", "old": null, "new": {"n": 1}}"#;
    assert!(ended.status == Some(0) && ended.stdout.contains(insert), "{}", ended.stderr);
    assert_eq!(ended.stdout.lines().count(), 2);

    copy(writer, feed).await;
    cluster.nodes[0].running().terminate();
    assert_eq!(code(writer.answer().await), "57P01");
}

#[tokio::test]
async fn the_command_resumes_within_a_transaction() {
    let cluster = start(1, &[]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT generate_series(1, 40) n").await;
    // Each connection gets further than the one before.
    let connections = AtomicUsize::new(1);
    let quota = move |_: &_| Quota((2000 * connections.fetch_add(1, Ordering::Relaxed)).into());
    let proxy = Proxy::with_filter(ANY_PORT, &[cluster.nodes[0].client_address()], quota).await;
    let mut feed = Printed::start(&cluster, &url(proxy.address().port()), &["t", "--initial"]);
    for numbers in [1..=40, 41..=140] {
        for number in numbers {
            assert_eq!(feed.next().await["new"]["n"], number);
        }
        assert_eq!(feed.next().await["operation"], "commit");
        rows(
            session,
            "ALTER TABLE IF EXISTS t RENAME TO u; INSERT INTO u SELECT generate_series(41, 140)",
        )
        .await;
        feed.next().await;
    }
}

/// Its user would resume with the name, and get the changes of the other table.
#[tokio::test]
async fn the_command_prints_no_position_at_which_its_name_means_another_table() {
    let cluster = start(1, &[]).await;
    let (session, url) = (&mut cluster.connect(0).await, url_of_all(&cluster));
    rows(session, "CREATE TABLE t (n int); CREATE TABLE next (n int)").await;
    let oid = rows(session, "SELECT 't'::regclass::oid").await.remove(0);
    let mut feed = Printed::start(&cluster, &url, &["t", "--initial"]);
    let position = feed.next().await["position"].as_str().unwrap().to_owned();
    rows(session, "ALTER TABLE t RENAME TO former; ALTER TABLE next RENAME TO t").await;
    assert_eq!(feed.lines.next_line().await.unwrap(), None);

    let resume = async |table| {
        run(cluster.command(&["feed", table, "--url", &url, "--after", &position, "--until=now"]))
            .await
    };
    let by_name = resume("t").await;
    assert_eq!((by_name.status, by_name.stdout.as_str()), (Some(1), ""));
    assert!(by_name.stderr.contains(&format!("OID {oid}")), "{}", by_name.stderr);
    let by_oid = resume(&oid).await;
    assert!(
        by_oid.status == Some(0) && by_oid.stdout.contains("public.former"),
        "{}",
        by_oid.stderr
    );
}

/// The bytes that the client may still receive before its connection closes.
struct Quota(AtomicUsize);

impl Filter for Quota {
    async fn apply(&self, direction: Direction, chunk: &mut Vec<u8>) -> ControlFlow<()> {
        if direction == Direction::ToServer {
            return ControlFlow::Continue(());
        }
        chunk.truncate(self.0.load(Ordering::Relaxed));
        let left = self.0.fetch_sub(chunk.len(), Ordering::Relaxed) - chunk.len();
        if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

#[tokio::test]
async fn notifications_reach_idle_sessions_of_their_database_on_any_node() {
    let cluster = start(3, &[]).await;
    let (listener, sender) = (&mut cluster.connect(0).await, &mut cluster.connect(1).await);
    rows(sender, "CREATE DATABASE other").await;
    let other = format!("{}/other", url_of_all(&cluster)).parse().unwrap();
    rows(listener, "LISTEN jobs").await;
    rows(&mut Connection::open(&other).await.unwrap(), "NOTIFY jobs, 'elsewhere'").await;
    rows(sender, "BEGIN; SELECT pg_notify('jobs', n::text) FROM generate_series(1, 3000) n").await;
    rows(&mut cluster.connect(2).await, "NOTIFY jobs, '0'").await;
    rows(sender, "COMMIT").await;
    for number in 0..=3000 {
        assert_eq!(next_line(listener).await, number.to_string());
    }

    rows(listener, "BEGIN").await;
    rows(&mut cluster.connect(0).await, "LISTEN jobs; NOTIFY jobs, 'held'").await;
    // This would discard a notification that came too early.
    rows(listener, "SELECT").await;
    listener.send(&Frontend::Query(Query::new("ROLLBACK".into()))).unwrap();
    assert_eq!(next_line(listener).await, "held");
}

#[tokio::test]
async fn a_feed_does_not_resume_in_a_database_that_has_taken_the_name() {
    let cluster = start(1, &[]).await;
    let admin = &mut cluster.connect(0).await;
    rows(admin, "CREATE DATABASE shop").await;
    rows(admin, "CREATE DATABASE restored").await;
    let position = rows(admin, "SELECT quorate.current_position()").await.remove(0);
    rows(admin, "ALTER DATABASE shop RENAME TO damaged").await;
    rows(admin, "ALTER DATABASE restored RENAME TO shop").await;

    let feed = format!("SELECT FROM quorate.feed(after => {position}, until => {position})");
    assert_eq!(code(crate::backups::open(&cluster, 0, "shop").await.query(&feed).await), "72000");
    rows(&mut crate::backups::open(&cluster, 0, "damaged").await, &feed).await;
    let anew = feed.replace("feed(", "feed(initial => true, ");
    rows(&mut crate::backups::open(&cluster, 0, "shop").await, &anew).await;
}

#[tokio::test]
async fn a_listener_ends_at_a_notification_that_its_encoding_cannot_spell() {
    let cluster = start(1, &[]).await;
    let (listener, sender) = (&mut cluster.connect(0).await, &mut cluster.connect(0).await);
    rows(listener, "SET client_encoding = latin1; LISTEN jobs").await;
    rows(sender, "NOTIFY jobs, 'before'; NOTIFY jobs, '€'; NOTIFY jobs, 'after'").await;
    assert_eq!(next_line(listener).await, "before");
    let Backend::ErrorResponse(error) = listener.receive().await.unwrap() else {
        panic!("the listener has missed a notification");
    };
    assert!(error.fields.contains(&(b'S', "FATAL".into())), "{error:?}");
    assert!(error.fields.contains(&(b'C', "22P05".into())), "{error:?}");
}

#[tokio::test]
async fn a_reader_rebuilds_the_bank_through_splits_and_a_kill() {
    follow_the_bank(Faults::Quick).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_reader_rebuilds_the_bank_through_splits_merges_moves_and_kills() {
    follow_the_bank(Faults::All).await;
}

#[derive(PartialEq)]
enum Faults {
    Quick,
    All,
}

async fn follow_the_bank(kind: Faults) {
    let mut cluster = start(3, &[]).await;
    let tables = format!(
        "CREATE TABLE accounts (id int PRIMARY KEY, balance int, filler text); \
         INSERT INTO accounts SELECT generate_series(1, {ACCOUNTS}), 0, repeat('x', 1500); \
         CREATE TABLE transfers AS SELECT 0 AS count"
    );
    rows(&mut cluster.connect(0).await, &tables).await;
    let target = url_of_all(&cluster).parse().unwrap();
    let (feed, read) =
        (Printed::start(&cluster, &url_of_all(&cluster), &["--initial"]), Cell::new(0));
    let faults = async {
        let more_transfers = async || {
            let before = read.get();
            eventually("transfers", async || read.get() > before + 5).await;
        };
        more_transfers().await;
        insist(&target, "ALTER SYSTEM SET quorate.range_max_bytes = '64kB'").await;
        until_ranges(&target, "count(*) > 2").await;
        for victim in 0..if kind == Faults::All { 3 } else { 1 } {
            cluster.nodes[victim].kill();
            more_transfers().await;
            cluster.start_node(victim);
            cluster.until_ready().await;
        }
        if kind == Faults::All {
            cluster.add_node(&[]).await;
            until_ranges(&target, "bool_or(4 = ANY (replicas))").await;
            insist(&target, "ALTER SYSTEM SET quorate.range_max_bytes = '1GB'").await;
            insist(&target, "ALTER SYSTEM SET quorate.merge_delay = '1s'").await;
            until_ranges(&target, "count(*) <= 2").await;
            more_transfers().await;
        }
    };
    let load = async {
        tokio::select! {
            () = faults => {}
            () = transfer(&target) => unreachable!(),
        }
        insist(&target, "ALTER TABLE IF EXISTS transfers RENAME TO closed").await;
    };
    let (balances, ()) = tokio::join!(rebuild(feed, &read), load);
    let session = &mut cluster.connect(1).await;
    let copied = Vec::from_iter(balances.values().map(i64::to_string));
    assert_eq!(copied, rows(session, "SELECT balance FROM accounts ORDER BY id").await);
    assert_eq!(rows(session, "TABLE closed").await, [read.get().to_string()]);
    crate::check::find_nothing(&cluster, 0).await;
    println!("{} transfers", read.get());
}

async fn insist(target: &Target, sql: &str) {
    let attempt = async || Connection::open(target).await?.query(sql).await;
    eventually(sql, async || attempt().await.inspect_err(|it| println!("{it}")).is_ok()).await;
}

async fn until_ranges(target: &Target, condition: &str) {
    let sql = format!(
        "SELECT FROM quorate.ranges WHERE 'accounts'::regclass = ANY (table_oids) HAVING {condition}"
    );
    let attempt = async || Connection::open(target).await?.query(&sql).await;
    eventually(condition, async || attempt().await.is_ok_and(|it| it.rows.len() == 1)).await;
}

async fn transfer(target: &Target) {
    for step in 1..i64::MAX {
        let (from, to) = (1 + step * 37 % ACCOUNTS, 1 + step * step % ACCOUNTS);
        let sql = format!(
            "UPDATE accounts SET balance = balance - {step} WHERE id = {from}; \
             UPDATE accounts SET balance = balance + {step} WHERE id = {to}; \
             UPDATE transfers SET count = count + 1"
        );
        insist(target, &sql).await;
    }
}

/// Returns the balances once the bank closes. Each transaction counts itself.
async fn rebuild(mut feed: Printed, transfers: &Cell<i64>) -> BTreeMap<i64, i64> {
    let mut balances = BTreeMap::new();
    loop {
        let line = feed.next().await;
        let number = |row: &str, column: &str| line[row][column].as_i64();
        match (line["operation"].as_str().unwrap(), number("new", "id")) {
            ("alter", _) => return balances,
            ("commit", _) => {
                assert_eq!((balances.len() as i64, balances.values().sum()), (ACCOUNTS, 0));
            }
            (_, Some(id)) => {
                let former = balances.insert(id, number("new", "balance").unwrap());
                assert_eq!(former, number("old", "balance"));
            }
            (operation, None) => {
                let former = transfers.replace(number("new", "count").unwrap());
                assert!(operation == "initial" || transfers.get() == former + 1, "{line}");
            }
        }
    }
}

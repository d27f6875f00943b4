//! What feeds and notifications cost, and what they leave behind. `scripts/own/feeds` has their rows.

use std::sync::Arc;

use quorate_range_cluster::Config;
use quorate_range_placement::{NodeNumber, Timestamp};
use quorate_range_simulator::MS;
use quorate_range_txn::ScanOptions;
use quorate_sql_feed::{Event, Feeds, Options, Start};
use quorate_sql_resources::{Account, Budget, FilesInMemory};
use quorate_sql_session::{Login, Session};
use quorate_sql_store::Notification;
use sql_cases::script::Server as _;

use super::scene::{ONE_WAY, Scene, play};

pub(super) fn short_history(config: &mut Config) {
    (config.history_ms, config.collection_interval_ms) = (1000, 400);
}

pub(super) fn outcome(scene: &mut Scene<'_>, session: char, statement: &str) -> String {
    scene.send(session, statement);
    scene.receive(session).unwrap_or("waits".into())
}

fn declare(scene: &mut Scene<'_>, session: char, table: &str) {
    let feed = format!("SELECT operation FROM quorate.feed('{table}', progress => '1 h')");
    scene.query(session, &format!("BEGIN; DECLARE f CURSOR FOR {feed}; FETCH f"));
}

#[test]
fn collection_passes_a_stalled_feed_but_not_an_idle_one() {
    play(short_history, |scene| {
        scene.query('a', "CREATE TABLE busy AS SELECT 0 n; CREATE TABLE quiet (n int)");
        declare(scene, 'b', "busy");
        declare(scene, 'c', "quiet");
        assert_eq!(outcome(scene, 'c', "FETCH 3 f"), "waits");
        scene.query('a', "UPDATE busy SET n = 1");
        scene.direct("wait 7000");
        scene.query('a', "TRUNCATE quiet; INSERT INTO quiet VALUES (1)");
        assert_eq!(scene.receive('c').unwrap(), "truncate, insert, commit");
        assert_eq!(outcome(scene, 'b', "FETCH f"), "error 72000");
        assert_eq!(outcome(scene, 'a', "SELECT quorate.feed('busy', after => 1)"), "error 72000");
    });
}

/// Returns the values of a row with 1000 bytes in each column. Such values never leave their row.
fn create_wide_table(scene: &mut Scene<'_>, name: &str, columns: usize) -> String {
    let definitions = Vec::from_iter((0..columns).map(|number| format!("c{number} text")));
    scene.query('a', &format!("CREATE TABLE {name} ({})", definitions.join(", ")));
    vec!["repeat('x', 1000)"; columns].join(", ")
}

#[test]
fn a_large_transaction_leaves_the_shared_poll_to_the_other_feeds() {
    play(
        |_| {},
        |scene| {
            let row = create_wide_table(scene, "large", 100);
            scene.query('a', "CREATE TABLE small (n int)");
            declare(scene, 'a', "small");
            declare(scene, 'd', "large");
            assert_eq!(outcome(scene, 'a', "FETCH ALL f"), "waits");
            let service = scene.services.on(NodeNumber(1));
            let before = service.feeds().stats().own_reads;
            let rows = format!("SELECT {row} FROM generate_series(1, 25)");
            scene.query('b', &format!("INSERT INTO large {rows}; INSERT INTO small VALUES (1)"));
            assert_eq!(scene.receive('a').unwrap(), "insert, commit");
            let stats = service.feeds().stats();
            assert!(stats.own_reads == before && stats.shared_bytes < 1000, "{stats:?}");
            assert_eq!(outcome(scene, 'd', "FETCH ALL f"), "insert, ".repeat(25) + "commit");
        },
    );
}

#[test]
fn an_unavailable_table_stalls_only_its_own_feed() {
    play(
        |config| config.plan_interval_ms = 500,
        |scene| {
            scene.query(
                'a',
                "CREATE TABLE safe (n int); CREATE TABLE frail (n int) WITH (replicas = 1)",
            );
            let alone = "SELECT replicas[1] FROM quorate.ranges WHERE cardinality(replicas) = 1";
            let node = (0..30).find_map(|_| {
                scene.direct("wait 1000");
                scene.query('a', alone).rows.pop()?.pop()?
            });
            let node = node.expect("the table follows its rule");
            let [safe, frail, writer] = if node == "1" { ['b', 'e', 'h'] } else { ['a', 'd', 'g'] };
            for (session, table) in [(safe, "safe"), (frail, "frail")] {
                declare(scene, session, table);
                assert_eq!(outcome(scene, session, "FETCH ALL f"), "waits");
            }
            scene.direct(&format!("kill {node}"));
            scene.direct("wait 8000");
            scene.query(writer, "INSERT INTO safe VALUES (1)");
            assert_eq!(scene.receive(safe).unwrap(), "insert, commit");
            scene.direct("heal");
            scene.query(writer, "INSERT INTO frail VALUES (1)");
            scene.direct("wait 1000");
            assert_eq!(scene.receive(frail).unwrap(), "insert, commit");
        },
    );
}

#[test]
fn a_backlog_that_exceeds_the_temporary_files_arrives_in_parts() {
    play(
        |_| {},
        |scene| {
            let row = create_wide_table(scene, "t", 300);
            for _ in 0..5 {
                scene.query('a', &format!("INSERT INTO t VALUES ({row})"));
            }
            let store = scene.services.on(NodeNumber(1)).store().clone();
            let commits = scene.call(async move {
                let budget =
                    Budget { sessions_max: 1, share_bytes: 8 << 20, common_bytes: 0, files_max: 0 };
                let feeds =
                    Feeds::new(store, Account::new(budget, Arc::new(FilesInMemory)).open_share());
                let options = Options {
                    detail: quorate_sql_feed::Detail::NetEffect,
                    start: Start::After(Timestamp::ZERO),
                    until: feeds.current_position().await.ok(),
                    progress_ms: 1000,
                    tables: Box::new(|catalog| {
                        catalog.all_relations().map(|it| it.oid()).collect()
                    }),
                };
                let (mut feed, mut commits) = (feeds.open(options).await.unwrap(), 0);
                while let Some(event) = feed.next().await.unwrap() {
                    commits += usize::from(matches!(event, Event::Commit(_)));
                }
                commits
            });
            assert_eq!(commits, 5);
        },
    );
}

#[test]
fn a_notification_needs_no_poll_and_leaves_no_row() {
    play(short_history, |scene| {
        for _ in 0..3 {
            let service = scene.services.on(NodeNumber(3));
            let listener = scene.cluster.spawn(NodeNumber(3), async move {
                let mut session = Session::open(&service, Login::new("postgres")).await.unwrap();
                Box::pin(session.query("LISTEN jobs")).await.unwrap();
                session.notified().await.unwrap();
            });
            scene.cluster.run_for(1100 * MS).unwrap();
            assert!(listener.is_running());
            scene.query('b', "NOTIFY jobs");
            scene.cluster.run_for(10 * ONE_WAY).unwrap();
            assert!(!listener.is_running());
        }
        scene.direct("wait 2500");
        let node = scene.services.on(NodeNumber(1)).store().node().clone();
        let all = ScanOptions::default();
        let rows =
            scene.call(async move { node.transactions().scan(Notification::span(), all).await });
        assert_eq!(rows.unwrap().len(), 0);
    });
}

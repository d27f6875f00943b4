//! Which statements touch the pieces of large values, and when those go.

use std::sync::Arc;

use quorate_range_placement::{NodeNumber, Span, Timestamp};
use quorate_range_simulator::MS;
use quorate_range_txn::{Isolation, Row, ScanOptions};
use quorate_sql_feed::{Detail, Event, Feeds, Options, Side, Start};
use quorate_sql_resources::{Account, Budget, FilesInMemory};
use sql_cases::script::Server as _;

use super::feeds::{outcome, short_history};
use super::scene::{Scene, play};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int, code int UNIQUE, body text NOT NULL); \
    INSERT INTO t VALUES (1, 0, 1, repeat('x', 70000))";

/// Those of rows, and those of the change log.
fn pieces(scene: &mut Scene<'_>, table_start: &[u8]) -> Vec<Row> {
    let [start, end] = [0xfa_u8, 0xfc].map(|tag| [table_start, &[0xff, tag][..]].concat());
    let (node, span) = (scene.first_node(), Span::new(start, end));
    scene.call(async move { node.transactions().scan(span, ScanOptions::default()).await.unwrap() })
}

#[test]
fn other_columns_need_no_piece() {
    play(
        |_| {},
        |scene| {
            scene.query('a', TABLE);
            let (start, node) = (scene.start_of("t"), scene.first_node());
            let mut stored = pieces(scene, &start);
            // From now on, each read of the value fails.
            let lost = stored.pop().unwrap();
            scene.call(async move {
                let mut transaction = node.transactions().begin(Isolation::ReadCommitted);
                transaction.delete(lost.key).await.unwrap();
                transaction.commit().await.unwrap();
            });
            for statement in [
                "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n",
                "BEGIN; SELECT n FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET n = 2 WHERE id = 1; COMMIT",
                "UPDATE t SET id = 2, code = 2 WHERE code = 1",
                "INSERT INTO t VALUES (3, 0, 2, '') ON CONFLICT (code) DO UPDATE SET n = t.n + 1",
                "MERGE INTO t USING (VALUES (2)) v (id) ON t.id = v.id WHEN MATCHED THEN UPDATE SET n = 4",
                "SELECT sum(n) FROM t; SELECT n FROM t WHERE code = 2; SELECT body FROM t WHERE n = 0",
                "CREATE INDEX ON t (n); ANALYZE t",
                "CREATE TABLE child (id int REFERENCES t); INSERT INTO child VALUES (2); DROP TABLE child",
                "BEGIN; UPDATE t SET body = '' RETURNING body; ROLLBACK",
            ] {
                scene.query('b', statement);
            }
            assert!(pieces(scene, &start) == stored, "a statement has written a piece");
            assert_eq!(outcome(scene, 'b', "SELECT length(body) FROM t"), "error XX001");
            scene.query('b', "DELETE FROM t RETURNING id");
        },
    );
}

#[test]
fn pieces_go_with_their_values() {
    play(short_history, |scene| {
        scene.query('a', &format!("{TABLE}; CREATE PUBLICATION p FOR TABLE t"));
        let start = scene.start_of("t");
        for (statements, count) in [
            ("UPDATE t SET body = body || 'y'; UPDATE t SET body = left(body, 40000)", 1),
            ("ALTER TABLE t DROP body, ADD body text; UPDATE t SET n = 1", 0),
            ("UPDATE t SET body = repeat('x', 40000) WHERE id = 1", 1),
            ("TRUNCATE t", 0),
        ] {
            scene.query('b', statements);
            scene.direct("wait 6000");
            assert_eq!(pieces(scene, &start).len(), count, "{statements}");
        }
    });
}

async fn count_changes(feeds: Feeds) -> usize {
    let options = Options {
        detail: Detail::NetEffect,
        start: Start::After(Timestamp::ZERO),
        until: feeds.current_position().await.ok(),
        progress_ms: 1000,
        tables: Box::new(|catalog| catalog.all_relations().map(|table| table.oid()).collect()),
    };
    let (mut feed, mut count) = (feeds.open(options).await.unwrap(), 0);
    while let Some(event) = feed.next().await.unwrap() {
        if let Event::Row { old, new, spilled, .. } = event {
            for (side, row) in [(Side::Old, old), (Side::New, new)] {
                for (position, value) in row.iter().flatten().enumerate() {
                    let read = || spilled.as_ref()?.read(side, position).unwrap();
                    assert!(value.as_unread().is_none() || read().is_some());
                }
            }
            count += 1;
        }
    }
    count
}

#[test]
fn feeds_take_turns_if_their_memory_is_short() {
    play(
        |_| {},
        |scene| {
            scene.query('a', TABLE);
            scene.query('a', "UPDATE t SET body = body || 'y'");
            // One feed needs 210 kB for the update.
            let budget =
                Budget { sessions_max: 1, share_bytes: 350_000, common_bytes: 0, files_max: 64 };
            let share = Account::new(budget, Arc::new(FilesInMemory)).open_share();
            let feeds = Feeds::new(scene.services.on(NodeNumber(2)).store().clone(), share);
            let readers = [(); 4].map(|()| {
                let changes = Box::pin(count_changes(feeds.clone()));
                scene.cluster.spawn(NodeNumber(2), async move { assert_eq!(changes.await, 2) })
            });
            scene.cluster.run_for(3000 * MS).unwrap();
            for reader in readers {
                assert!(!reader.is_running());
            }
        },
    );
}

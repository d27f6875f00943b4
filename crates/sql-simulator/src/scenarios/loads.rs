//! Bulk work that writes without intents, and the cases in which it must not.

use quorate_range_cluster::Config;
use quorate_range_placement::NodeNumber;
use quorate_range_txn::ScanOptions;
use quorate_sql_store::transfer;
use sql_cases::script::Server as _;

use super::feeds::{outcome, short_history};
use super::scene::{Scene, play};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int)";
const FILL: &str = "INSERT INTO t SELECT id, -id FROM generate_series(1, 5) id";
const COUNT: &str = "SELECT count(*) FROM t";

fn small_loads(config: &mut Config) {
    config.transactions.load_keys_min = 4;
}

/// Returns how many keys a statement of session `b` has loaded.
fn loaded_by(scene: &mut Scene<'_>, statement: &str) -> u64 {
    let node = scene.services.on(NodeNumber(2)).store().node().clone();
    let before = node.transactions().stats().loaded_rows;
    scene.query('b', statement);
    node.transactions().stats().loaded_rows - before
}

fn stored_keys(scene: &mut Scene<'_>) -> usize {
    let node = scene.services.on(NodeNumber(1)).store().node().clone();
    scene.call(async move {
        node.transactions().scan(transfer::data_span(), ScanOptions::default()).await.unwrap().len()
    })
}

#[test]
fn new_storage_is_loaded() {
    play(small_loads, |scene| {
        assert_eq!(loaded_by(scene, &format!("{TABLE}; {FILL}")), 5);
        for (statement, keys) in [
            ("CREATE UNIQUE INDEX ON t (n)", 5),
            ("CREATE INDEX CONCURRENTLY ON t USING gin ((ARRAY[id, n]))", 10),
            ("ALTER TABLE t ADD r float8 DEFAULT random()", 20),
            ("CREATE MATERIALIZED VIEW v AS TABLE t", 5),
            ("CREATE TABLE u AS TABLE v; TRUNCATE t; INSERT INTO t TABLE u", 25),
            ("INSERT INTO u TABLE t", 0),
        ] {
            assert_eq!(loaded_by(scene, statement), keys, "{statement}");
        }
        assert_eq!(outcome(scene, 'c', "SELECT id FROM t WHERE n = -3"), "3");
    });
}

#[test]
fn a_load_enforces_constraints() {
    play(small_loads, |scene| {
        let parent = "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES t";
        for (statements, expected) in [
            (format!("{FILL} UNION ALL VALUES (3, 0)"), "error 23505"),
            (format!("INSERT INTO t VALUES (3); {FILL}"), "error 23505"),
            (format!("{FILL}; {FILL}"), "error 23505"),
            (format!("{FILL}; INSERT INTO t VALUES (3)"), "error 23505"),
            (format!("{FILL}; CREATE UNIQUE INDEX ON t ((n / 2))"), "error 23505"),
            (format!("{FILL}; DELETE FROM t; {FILL}; {COUNT}"), "5"),
            (format!("{parent}; {FILL}"), "error 23503"),
            (format!("{parent}; {}; {COUNT}", FILL.replace("-id", "6 - id")), "5"),
            (
                format!("{parent} INITIALLY DEFERRED; {FILL}; UPDATE t SET id = id + 9; COMMIT"),
                "error 23503",
            ),
        ] {
            scene.query('b', &format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {TABLE}"));
            assert_eq!(outcome(scene, 'b', &statements), expected, "{statements}");
            scene.query('b', "ROLLBACK");
        }
    });
}

#[test]
fn savepoints_cursors_and_old_snapshots_see_no_later_rows() {
    play(small_loads, |scene| {
        scene.query('b', &format!("BEGIN; {TABLE}; SAVEPOINT s; {FILL}; ROLLBACK TO s"));
        assert_eq!(stored_keys(scene), 0);
        scene.query('b', &format!("TRUNCATE t; SAVEPOINT s; {FILL}"));
        assert_eq!(stored_keys(scene), 0);
        scene.query('b', &format!("TRUNCATE t; DECLARE c CURSOR FOR {COUNT}; {FILL}"));
        assert_eq!(outcome(scene, 'b', "FETCH c"), "0");

        scene.query('b', &format!("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ; {TABLE}"));
        assert_eq!(outcome(scene, 'b', COUNT), "0");
        assert_eq!(loaded_by(scene, FILL), 5);
        assert_eq!(outcome(scene, 'b', COUNT), "5");
        scene.query('c', "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT");
        scene.query('b', "UPDATE t SET n = 0; COMMIT");
        assert_eq!(outcome(scene, 'c', COUNT), "0");
    });
}

#[test]
fn an_old_snapshot_finds_a_new_table_empty() {
    play(small_loads, |scene| {
        scene.query('b', "CREATE TABLE p (id int, n int) PARTITION BY RANGE (id)");
        scene.query('b', "CREATE TABLE u (id int, n int)");
        scene.query('a', "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT");
        scene.query('c', "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT; SAVEPOINT s");
        assert_eq!(loaded_by(scene, &format!("{TABLE}; {FILL}; CREATE INDEX ON t (n)")), 10);
        scene.query('b', "ALTER TABLE p ATTACH PARTITION t DEFAULT");
        scene.query('b', "TRUNCATE u; INSERT INTO u TABLE t");
        scene.query('b', &format!("CREATE FUNCTION f() RETURNS int8 STABLE RETURN ({COUNT})"));
        for (statement, expected) in [
            ("SELECT n FROM t WHERE id = 1", ""),
            ("SELECT count(*) FROM t WHERE n = -1", "0"),
            ("SELECT count(*) FROM generate_series(1, 2) id JOIN t USING (id)", "0"),
            ("SELECT count(*) FROM p", "0"),
            ("SELECT f()", "0"),
            ("ALTER TABLE t ADD CHECK (n > 0)", "error 23514"),
            ("DELETE FROM t WHERE id = 1", "error 40001"),
            ("SELECT FROM t WHERE id = 1 FOR SHARE", "error 40001"),
            ("TABLE u", "error 40001"),
        ] {
            assert_eq!(outcome(scene, 'c', statement), expected, "{statement}");
            scene.query('c', "ROLLBACK TO s");
        }
        assert_eq!(outcome(scene, 'a', COUNT), "0");
        assert_eq!(outcome(scene, 'a', "CREATE TABLE v AS SELECT 1; COMMIT"), "error 40001");
    });
}

#[test]
fn loaded_rows_are_erased_unless_they_commit() {
    let configure = |config: &mut Config| {
        small_loads(config);
        short_history(config);
    };
    play(configure, |scene| {
        let copy = "CREATE TABLE u AS TABLE t";
        scene.query('a', &format!("BEGIN; {TABLE}; {FILL}; SAVEPOINT s; {copy}"));
        assert_eq!(stored_keys(scene), 10);
        scene.query('a', &format!("ROLLBACK TO s; COMMIT; BEGIN; {copy}; ROLLBACK"));
        scene.direct("wait 100");
        assert_eq!(stored_keys(scene), 5);

        scene.query(
            'a',
            &format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {copy}; DROP TABLE u; COMMIT"),
        );
        scene.query('b', &format!("BEGIN; {copy}"));
        scene.direct("wait 5000");
        assert_eq!(outcome(scene, 'b', "SELECT count(*) FROM u"), "5");
        scene.direct("restart 2");
        scene.direct("wait 7000");
        assert_eq!(stored_keys(scene), 5);
        assert_eq!(outcome(scene, 'a', COUNT), "5");
    });
}

#[test]
fn a_feed_reports_loaded_rows_at_their_commit() {
    play(small_loads, |scene| {
        scene.query('b', TABLE);
        let feed = "SELECT operation FROM quorate.feed('t', progress => '1 h')";
        scene.query('c', &format!("BEGIN; DECLARE f CURSOR FOR {feed}; FETCH f"));
        let changes = "UPDATE t SET n = 0 WHERE id = 1; DELETE FROM t WHERE id > 3";
        assert_eq!(loaded_by(scene, &format!("TRUNCATE t; {FILL}; {changes}")), 5);
        assert_eq!(outcome(scene, 'c', "FETCH ALL f"), "truncate, insert, insert, insert, commit");

        scene.query('b', "CREATE PUBLICATION p FOR TABLE t");
        assert_eq!(loaded_by(scene, &format!("TRUNCATE t; {FILL}")), 0);
    });
}

#[test]
fn a_concurrent_build_locks_only_the_rows_that_writers_have_changed() {
    play(small_loads, |scene| {
        scene.query('a', &format!("{TABLE}; {FILL}"));
        scene.query('c', "BEGIN; SELECT FROM t WHERE id = 5 FOR UPDATE");
        scene.query('a', "BEGIN; DELETE FROM t WHERE id = 1");
        assert_eq!(outcome(scene, 'b', "CREATE UNIQUE INDEX CONCURRENTLY ON t (n)"), "waits");
        // These writers only remove entries, and leave their traces on the key of a present row.
        scene.query('d', "UPDATE t SET n = -n WHERE id = 2");
        scene.query('d', "UPDATE t SET n = -n WHERE id = 2");
        scene.query('a', "COMMIT");
        assert!(scene.receive('b').is_some_and(|outcome| !outcome.starts_with("error")));
        assert_eq!(outcome(scene, 'a', "INSERT INTO t VALUES (9, -2)"), "error 23505");
    });
}

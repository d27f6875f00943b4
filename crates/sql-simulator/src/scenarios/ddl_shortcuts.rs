//! DDL and sequences send messages on a guess. These tests make each guess wrong.

use sql_cases::script::Server;

use super::scene::{Scene, play};

fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    play(|_| {}, story);
}

/// `None` if the statement waits.
fn outcome(scene: &mut Scene<'_>, session: char, statement: &str) -> Option<String> {
    scene.send(session, statement);
    scene.receive(session)
}

fn next_value(scene: &mut Scene<'_>, session: char) -> u32 {
    outcome(scene, session, "SELECT nextval('s')").unwrap().parse().unwrap()
}

#[test]
fn early_locks_do_not_miss_a_new_member() {
    tell(|scene| {
        scene.direct("kill 2");
        scene.query('a', "CREATE TABLE t (n int); INSERT INTO t VALUES (1)");
        scene.direct("heal");
        scene.query('b', "BEGIN; INSERT INTO t VALUES (1)");
        assert_eq!(outcome(scene, 'a', "CREATE UNIQUE INDEX ON t (n)"), None);
        scene.query('b', "COMMIT");
        assert_eq!(scene.receive('a').unwrap(), "error 23505");
    });
}

#[test]
fn early_locks_do_not_skip_the_ban_of_a_former_member() {
    tell(|scene| {
        scene.query('a', "CREATE TABLE t (n int); CREATE TABLE other ()");
        // The other nodes expel node 3 to free this lock. That bans nothing.
        scene.query('c', "BEGIN; LOCK other");
        scene.query('f', "BEGIN; INSERT INTO t VALUES (1)");
        scene.direct("isolate 3");
        scene.direct("wait 2000");
        scene.query('a', "BEGIN; CREATE INDEX ON t (n)");
        scene.direct("heal");
        assert_eq!(scene.error('f', "COMMIT").code.as_str(), "40001");
        scene.query('a', "COMMIT");
    });
}

#[test]
fn early_locks_are_given_back_unless_all_are_free_and_needed() {
    tell(|scene| {
        scene.query('a', "CREATE TABLE p (n int UNIQUE); CREATE TABLE q (n int UNIQUE)");
        scene.query('a', "BEGIN; INSERT INTO p VALUES (1)");
        let create = "CREATE TABLE t (a int REFERENCES p (n), b int REFERENCES q (n))";
        assert_eq!(outcome(scene, 'b', create), None);
        scene.query('a', "INSERT INTO q VALUES (1); COMMIT");
        assert_eq!(scene.receive('b').unwrap(), "");

        scene.query('b', "BEGIN; TABLE p");
        scene.query('a', "ALTER TABLE t RENAME TO former; CREATE TABLE t ()");
        scene.query('b', "ALTER TABLE t ADD c int");
        assert_eq!(outcome(scene, 'c', "SELECT count(*) FROM former").unwrap(), "0");
    });
}

#[test]
fn a_rehearsal_calls_no_routine() {
    tell(|scene| {
        let counting = "SET my.calls = ''; CREATE TABLE t AS SELECT 1 AS n;
            CREATE FUNCTION counted() RETURNS text STABLE LANGUAGE plpgsql AS
            $$BEGIN RETURN set_config('my.calls', current_setting('my.calls') || 'x', false); END$$";
        scene.query('b', counting);
        scene.query('b', "ALTER TABLE t ADD calls text DEFAULT counted()");
        assert_eq!(outcome(scene, 'b', "SHOW my.calls").unwrap(), "x");
    });
}

#[test]
fn a_member_that_lacks_a_version_does_not_skip_it() {
    tell(|scene| {
        scene.query('a', "CREATE SEQUENCE s CACHE 100");
        assert_eq!(next_value(scene, 'b'), 1);
        // No message announces this version of the catalog.
        scene.query('a', "SELECT setval('s', 5000)");
        scene.query('a', "CREATE TABLE t ()");
        assert_eq!(next_value(scene, 'b'), 5001);
    });
}

#[test]
fn a_former_owner_supplies_no_value() {
    tell(|scene| {
        scene.query('a', "CREATE SEQUENCE s");
        assert_eq!(['a', 'b', 'b'].map(|session| next_value(scene, session)), [1, 2, 3]);
        scene.query('c', "SELECT setval('s', 100)");
        assert_eq!(['c', 'b', 'a'].map(|session| next_value(scene, session)), [101, 102, 103]);
        scene.query('a', "SELECT setval('s', 50)");
        assert_eq!(['b', 'a', 'c'].map(|session| next_value(scene, session)), [51, 52, 53]);
    });
}

#[test]
fn concurrent_draws_leave_no_gap_between_blocks() {
    tell(|scene| {
        scene.query('a', "CREATE SEQUENCE s");
        assert_eq!(next_value(scene, 'c'), 1);
        for session in 'a'..='f' {
            scene.send(session, "SELECT count(nextval('s')) FROM generate_series(1, 40)");
        }
        for session in 'a'..='f' {
            assert_eq!(scene.receive(session).unwrap(), "40");
        }
        assert_eq!(next_value(scene, 'b'), 242);
    });
}

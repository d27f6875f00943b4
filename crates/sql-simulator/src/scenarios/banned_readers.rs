//! A node that is cut off can read an open snapshot from its own replicas. These tests show the limits.

use sql_cases::script::Server;

use super::scene::{Scene, play};

const READ: &str = "SELECT n FROM t WHERE id = 1";

/// The story begins when session `b` has a receipt, and its node has just been cut off.
fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    let tables = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 10);
        CREATE TABLE other (id int PRIMARY KEY); CREATE USER alice; GRANT ALL ON t, other TO alice";
    let whole_story = |scene: &mut Scene<'_>| {
        scene.query('a', tables);
        scene.direct("wait 1000");
        scene.direct("login b alice postgres");
        scene.query('b', "BEGIN ISOLATION LEVEL REPEATABLE READ");
        scene.query('b', READ);
        scene.direct("isolate 2");
        scene.send('b', READ);
        assert_eq!(scene.receive('b').as_deref(), Some("10"));
        story(scene);
    };
    play(|_| {}, whole_story);
}

fn heal_and_expect_ban(scene: &mut Scene<'_>) {
    assert_eq!(scene.receive('b'), None);
    scene.direct("heal");
    assert_eq!(scene.receive('b').as_deref(), Some("error 40001"));
}

#[test]
fn receipts_do_not_outlast_a_revoke() {
    tell(|scene| {
        scene.query('a', "REVOKE ALL ON t FROM alice");
        scene.send('b', READ);
        heal_and_expect_ban(scene);
    });
}

#[test]
fn receipts_do_not_cover_a_new_table_lock() {
    tell(|scene| {
        scene.send('b', "SELECT id FROM other WHERE id = 1");
        scene.query('a', "DROP TABLE other");
        heal_and_expect_ban(scene);
    });
}

#[test]
fn receipts_grant_no_advisory_lock() {
    tell(|scene| {
        scene.send('b', "SELECT pg_try_advisory_xact_lock(id) FROM t WHERE id = 1");
        scene.query('a', "TRUNCATE other");
        heal_and_expect_ban(scene);
    });
}

//! Large objects with writers on several nodes, and with DDL.

use quorate_sql_types::SqlState;
use sql_cases::script::Server;

use super::scene::{Scene, play};

fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    let whole_story = |scene: &mut Scene<'_>| {
        scene.query('a', "SELECT lo_from_bytea(1, '....')");
        story(scene);
    };
    play(|_| {}, whole_story);
}

impl Scene<'_> {
    fn object_text(&mut self, session: char) -> String {
        self.query(session, "SELECT encode(lo_get(1), 'escape')").rows[0][0].take().unwrap()
    }
}

#[test]
fn writers_of_one_page_take_turns() {
    tell(|scene| {
        scene.query('b', "BEGIN; SELECT lo_put(1, 0, 'b')");
        scene.send('c', "SELECT lo_put(1, 5, 'c')");
        assert_eq!(scene.receive('c'), None);
        assert_eq!(scene.object_text('a'), "....");
        scene.query('b', "COMMIT");
        assert_eq!(scene.receive('c').as_deref(), Some(""));
        assert_eq!(scene.object_text('a'), "b...\\000c");
    });
}

#[test]
fn a_writer_that_has_lost_its_lock_leaves_no_page() {
    tell(|scene| {
        scene.query('b', "BEGIN; SELECT lo_put(1, 9000, 'b')");
        scene.direct("restart 1");
        scene.direct("wait 3000");
        scene.query('c', "SELECT lo_unlink(1)");
        assert_eq!(scene.error('b', "COMMIT").code, SqlState::SERIALIZATION_FAILURE);
        assert!(scene.query('c', "TABLE pg_largeobject").rows.is_empty());
    });
}

#[test]
fn serializable_validates_what_it_has_read() {
    tell(|scene| {
        scene.query('b', "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT lo_get(1), lo_create(2)");
        scene.query('c', "SELECT lo_put(1, 0, 'c')");
        assert_eq!(scene.error('b', "COMMIT").code, SqlState::SERIALIZATION_FAILURE);
    });
}

#[test]
fn creators_neither_wait_for_each_other_nor_change_the_catalog() {
    let story = |scene: &mut Scene<'_>| {
        // The first one also creates the tables.
        scene.query('b', "BEGIN; SELECT lo_create(0)");
        let version = |scene: &mut Scene<'_>| {
            let service = scene.services.on(quorate_range_placement::NodeNumber(1));
            scene.call(async move { service.store().confirmed_catalog().await.unwrap().version() })
        };
        let before = version(scene);
        scene.query('c', "SELECT lo_from_bytea(0, 'c') FROM generate_series(1, 100)");
        scene.query('b', "ROLLBACK");
        scene.direct("wait 3000");
        assert_eq!(version(scene), before);
        assert_eq!(scene.query('a', "TABLE pg_largeobject_metadata").rows.len(), 100);
    };
    play(|_| {}, story);
}

#[test]
fn drop_role_waits_for_a_new_object_of_the_role() {
    for history in ["", "SELECT lo_unlink(lo_create(0))"] {
        tell(|scene| {
            scene.query('b', &format!("CREATE ROLE alice; SET ROLE alice; {history}"));
            scene.query('b', "BEGIN; SELECT lo_create(2)");
            scene.send('c', "DROP ROLE alice");
            assert_eq!(scene.receive('c'), None);
            scene.query('b', "COMMIT");
            assert_eq!(scene.receive('c').as_deref(), Some("error 2BP01"));
        });
    }
}

#[test]
fn a_template_passes_on_its_objects() {
    tell(|scene| {
        scene.query('a', "CREATE USER alice; ALTER LARGE OBJECT 1 OWNER TO alice");
        scene.query('a', "CREATE DATABASE copy TEMPLATE postgres");
        scene.query('a', "SELECT lo_unlink(1)");
        scene.direct("login e alice copy");
        assert_eq!(scene.object_text('e'), "....");
        scene.query('e', "SELECT lo_create(0)");
        let error = scene.error('a', "DROP ROLE alice");
        assert!(error.detail.as_ref().unwrap().contains("large object 1 in database copy"));
        scene.direct("close 2");
        scene.query('a', "DROP DATABASE copy");
        scene.query('a', "DROP ROLE alice");
    });
}

#[test]
fn an_imported_snapshot_needs_the_right_ever_since() {
    let grant = "GRANT SELECT ON LARGE OBJECT 1 TO alice";
    let revoke = "REVOKE SELECT ON LARGE OBJECT 1 FROM alice";
    for (before, after, may_read) in [
        (grant, &["SELECT lo_put(1, 0, 'a')"][..], true),
        ("ALTER LARGE OBJECT 1 OWNER TO alice", &["SELECT lo_unlink(1)"][..], true),
        (grant, &[&*format!("{revoke}; SELECT lo_unlink(1)")][..], false),
        (grant, &["CREATE ROLE bob", "GRANT SELECT ON LARGE OBJECT 1 TO bob"][..], true),
        (grant, &[revoke][..], false),
        (grant, &[revoke, grant][..], false),
        (grant, &[revoke, "SELECT lo_unlink(1)"][..], false),
        ("GRANT SELECT ON LARGE OBJECT 1 TO staff", &["GRANT staff TO alice"][..], false),
    ] {
        tell(|scene| {
            scene.query('a', "CREATE ROLE alice; CREATE ROLE staff");
            scene.query('a', before);
            scene.query('b', "BEGIN ISOLATION LEVEL REPEATABLE READ");
            let name = scene.query('b', "SELECT pg_export_snapshot()").rows[0][0].take().unwrap();
            for statement in after {
                scene.query('a', statement);
            }
            scene.query('c', "SET ROLE alice");
            scene.query('c', "BEGIN ISOLATION LEVEL REPEATABLE READ");
            scene.query('c', &format!("SET TRANSACTION SNAPSHOT '{name}'"));
            if may_read {
                assert_eq!(scene.object_text('c'), "....");
            } else {
                let error = scene.error('c', "SELECT lo_get(1)");
                assert_eq!(error.code, SqlState::INSUFFICIENT_PRIVILEGE, "{after:?}");
            }
        });
    }
}

#[test]
fn a_grant_on_the_whole_catalog_opens_no_object() {
    tell(|scene| {
        scene.query(
            'a',
            "CREATE ROLE alice; GRANT SELECT ON ALL TABLES IN SCHEMA pg_catalog TO alice",
        );
        scene.query('a', "SET ROLE alice");
        assert_eq!(scene.error('a', "TABLE pg_largeobject").code, SqlState::INSUFFICIENT_PRIVILEGE);
    });
}

#[test]
fn a_writer_of_all_data_cannot_set_the_counter() {
    tell(|scene| {
        scene.query('a', "CREATE ROLE alice IN ROLE pg_write_all_data");
        scene.query('a', "SET ROLE alice");
        let statement = "SELECT setval(n::oid::regclass, 268435456) FROM generate_series(16384, 18000) n \
            WHERE n::oid::regclass::text = 'pg_large_objects.oids'";
        assert_eq!(scene.error('a', statement).code, SqlState::INSUFFICIENT_PRIVILEGE);
    });
}

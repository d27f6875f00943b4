//! After a node has failed, DDL on a table bans it only in the ranges that the change concerns.

use quorate_range_cluster::Config;
use quorate_range_placement::NodeNumber;
use quorate_range_txn::{Conflict, Epoch, Error, Isolation, Pass};
use sql_cases::script::Server;

use super::scene::{Scene, play};

const TABLES: &str = "CREATE TABLE changed (id int PRIMARY KEY, n int);
    CREATE TABLE unrelated (id int PRIMARY KEY, n int);
    CREATE TABLE holder (id int PRIMARY KEY, copy changed);
    CREATE TABLE whole (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF whole FOR VALUES FROM (0) TO (10);
    CREATE TABLE high (id int PRIMARY KEY);
    CREATE TABLE last (id int PRIMARY KEY);
    CREATE SCHEMA postgres; CREATE USER alice;
    INSERT INTO changed VALUES (1, 1); INSERT INTO unrelated VALUES (1, 1)";
const UNUSED_JOIN: &str =
    "SELECT u.n FROM unrelated u LEFT JOIN high ON high.id = u.n WHERE u.id = 1";
const NAMES: [&str; 7] = ["changed", "unrelated", "holder", "whole", "low", "high", "last"];

/// Each table has a range of its own.
fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    tell_with(|_| {}, story);
}

fn tell_with(configure: impl FnOnce(&mut Config), story: impl FnOnce(&mut Scene<'_>)) {
    let whole_story = |scene: &mut Scene<'_>| {
        scene.query('a', TABLES);
        scene.query('a', "CREATE DATABASE other");
        scene.direct("login d postgres other");
        scene.query('d', "CREATE VIEW only_elsewhere AS SELECT");
        for table in NAMES {
            let (node, key) = (scene.first_node(), scene.start_of(table));
            scene.call(async move { node.split(key.into()).await }).unwrap();
        }
        scene.direct("lead 1");
        story(scene);
    };
    play(configure, whole_story);
}

impl Scene<'_> {
    /// The tables whose ranges refuse the first epoch of node 3.
    fn tables_with_ban(&self, starts: &[Vec<u8>]) -> Vec<&'static str> {
        let oldest = Pass { node: NodeNumber(3), epoch: Epoch(1) };
        let ranges = self.first_node().states().all();
        let has_ban = |key: &[u8]| {
            let range = ranges.iter().find(|range| range.descriptor.span.contains(key));
            range.unwrap().state.is_banned(Some(oldest))
        };
        NAMES
            .into_iter()
            .zip(starts)
            .filter(|(_, key)| has_ban(key))
            .map(|(name, _)| name)
            .collect()
    }
}

#[test]
fn a_ban_reaches_just_the_tables_whose_reads_can_change() {
    let cases: [(&str, &[&str]); 13] = [
        ("CREATE TABLE new (id serial PRIMARY KEY); ANALYZE new", &[]),
        ("CREATE TABLE columns (); CREATE TABLE only_elsewhere ()", &[]),
        ("CREATE TEMP TABLE unrelated (); DISCARD TEMP", &[]),
        ("BEGIN; LOCK unrelated; COMMIT", &["unrelated"]),
        ("BEGIN; LOCK high; UPDATE unrelated SET n = 2; COMMIT", &["unrelated", "high"]),
        ("ALTER TABLE changed ADD m int", &["changed", "holder"]),
        ("GRANT SELECT ON unrelated TO alice", &["unrelated"]),
        ("DROP TABLE high", &["high"]),
        (
            "ALTER TABLE whole ATTACH PARTITION high FOR VALUES FROM (10) TO (20)",
            &["whole", "low", "high"],
        ),
        ("CREATE TABLE postgres.unrelated ()", &["unrelated"]),
        ("CREATE VIEW postgres.unrelated AS SELECT", &NAMES),
        ("GRANT USAGE ON SCHEMA postgres TO alice", &NAMES),
        ("ALTER USER alice BYPASSRLS", &NAMES),
    ];
    for (statement, expected) in cases {
        tell(|scene| {
            let starts = NAMES.map(|table| scene.start_of(table));
            scene.direct("restart 3");
            scene.query('c', "SELECT FROM last");
            scene.query('a', statement);
            assert_eq!(scene.tables_with_ban(&starts), expected, "{statement}");
        });
    }
}

#[test]
fn a_ban_reaches_all_tables_if_a_routine_may_use_the_changed_columns() {
    let declares = "() RETURNS int LANGUAGE plpgsql AS 'DECLARE copy HIGH; BEGIN RETURN 1; END'";
    let dynamic = "() RETURNS void LANGUAGE plpgsql AS 'BEGIN EXECUTE user; END'";
    let cases: [(&str, &str, &[&str]); 7] = [
        (declares, "ALTER TABLE high ADD n int", &NAMES),
        (declares, "GRANT SELECT ON high TO alice", &NAMES),
        (declares, "CREATE INDEX ON high (id)", &["high"]),
        (declares, "ALTER TABLE last ADD n int", &["last"]),
        (dynamic, "ALTER TABLE last RENAME TO first", &NAMES),
        ("(high) RETURNS int RETURN 1", "ALTER TABLE high ADD n int", &NAMES),
        (
            "() RETURNS int LANGUAGE sql AS 'SELECT (NULL::holder).id'",
            "ALTER TABLE changed ADD m int",
            &NAMES,
        ),
    ];
    for (routine, statement, expected) in cases {
        tell(|scene| {
            let starts = NAMES.map(|table| scene.start_of(table));
            scene.query('a', &format!("CREATE FUNCTION f{routine}"));
            scene.direct("restart 3");
            scene.query('c', "SELECT FROM last");
            scene.query('a', statement);
            assert_eq!(scene.tables_with_ban(&starts), expected, "{routine}; {statement}");
        });
    }
}

#[test]
fn a_former_members_trigger_sees_no_outdated_columns_of_another_table() {
    let trigger =
        "CREATE FUNCTION measure() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE copy high;
        BEGIN copy.id = 1; NEW.n = length(copy::text); RETURN NEW; END $$;
        CREATE TRIGGER measure BEFORE UPDATE ON unrelated FOR EACH ROW EXECUTE FUNCTION measure()";
    let update = "UPDATE unrelated SET n = 0 WHERE id = 1 RETURNING n";
    tell(|scene| {
        scene.query('a', trigger);
        scene.send('c', update);
        assert_eq!(scene.receive('c').as_deref(), Some("3, UPDATE 1"));
        scene.query('c', "BEGIN; INSERT INTO last VALUES (1)");
        scene.direct("pause 3");
        scene.send('c', update);
        scene.query('a', "ALTER TABLE high ADD n int");
        scene.direct("wait 3000");
        assert_ne!(scene.receive('c').unwrap(), "3, UPDATE 1");
    });
}

#[test]
fn ddl_needs_no_quorum_of_an_unrelated_table() {
    let with_planner = |config: &mut Config| config.plan_interval_ms = 500;
    tell_with(with_planner, |scene| {
        scene.query('a', "ALTER TABLE unrelated SET (replicas = 1)");
        scene.direct("wait 15000");
        let alone = "SELECT replicas[1] FROM quorate.ranges WHERE cardinality(replicas) = 1";
        let lost = scene.query('a', alone).rows.pop().unwrap().pop().unwrap().unwrap();
        scene.direct(&format!("kill {lost}"));
        scene.direct("wait 5000");
        let session = if lost == "1" { 'b' } else { 'a' };
        scene.query(session, "BEGIN; LOCK changed; COMMIT");
        scene.query(session, "CREATE INDEX ON changed (n); CREATE TABLE new (); DROP TABLE high");
        scene.send(session, "BEGIN; LOCK unrelated");
        scene.direct("wait 20000");
        assert_eq!(scene.receive(session).as_deref(), Some("error 58000"));
        scene.direct("heal");
    });
}

#[test]
fn a_former_member_commits_to_no_other_table_after_a_lock() {
    for writes in [
        "INSERT INTO unrelated VALUES (2, 2)",
        "UPDATE unrelated SET n = 2; INSERT INTO last VALUES (1)",
    ] {
        tell(|scene| {
            let starts = NAMES.map(|table| scene.start_of(table));
            scene.query('c', &format!("BEGIN; TABLE high; {writes}"));
            scene.direct("pause 3");
            scene.send('c', "COMMIT");
            scene.query('a', "BEGIN; LOCK high");
            assert_eq!(scene.tables_with_ban(&starts), ["high"]);
            scene.direct("wait 3000");
            assert_eq!(scene.receive('c').as_deref(), Some("error 40001"), "{writes}");
            scene.query('a', "COMMIT");
        });
    }
}

#[test]
fn the_next_leader_of_the_system_range_keeps_the_ban() {
    tell(|scene| {
        scene.direct("restart 3");
        scene.query('c', "SELECT FROM last");
        scene.query('a', "BEGIN; LOCK high; COMMIT");
        for node in 1..=3 {
            scene.direct(&format!("restart {node}"));
        }
        scene.direct("wait 5000");
        let node = scene.services.on(NodeNumber(3)).store().node().clone();
        let commit = scene.cluster.spawn(NodeNumber(3), async move {
            let mut transaction = node.transactions().begin(Isolation::ReadCommitted);
            transaction.set_epoch(Epoch(1));
            transaction.put("\x0f", "").await?;
            transaction.commit().await
        });
        let outcome = scene.cluster.join(&commit).unwrap().unwrap();
        assert!(matches!(outcome, Err(Error::Serialization(Conflict::Banned))), "{outcome:?}");
    });
}

/// Each answer depends on `high`, but needs only the range of `unrelated`.
#[test]
fn a_former_member_uses_no_outdated_definition_of_an_unread_table() {
    let as_row = "SELECT jsonb_populate_record(NULL::high, '{}') FROM unrelated WHERE id = 1";
    let change =
        "ALTER TABLE high DROP CONSTRAINT high_pkey, ADD n int; INSERT INTO high VALUES (1), (1)";
    let locking = format!("{as_row} FOR UPDATE");
    let update = "UPDATE unrelated SET n = 1 WHERE id = 1 AND jsonb_populate_record(NULL::high, '{}')::text <> '()'";
    let cases = [(UNUSED_JOIN, "1"), (as_row, "()"), (&locking, "()"), (update, "UPDATE 0")];
    for (query, outdated) in cases {
        for before in ["SELECT", "BEGIN; INSERT INTO last VALUES (1)"] {
            tell(|scene| {
                scene.send('c', query);
                assert_eq!(scene.receive('c').as_deref(), Some(outdated));
                scene.query('c', before);
                scene.direct("pause 3");
                scene.send('c', query);
                scene.query('a', change);
                scene.direct("wait 3000");
                assert_ne!(scene.receive('c').unwrap(), outdated, "{before}; {query}");
            });
        }
    }
}

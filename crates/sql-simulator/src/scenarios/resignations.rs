//! A node that resigns before its stop needs no ban.

use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{MS, Pending};
use quorate_range_txn::{Epoch, Pass};
use sql_cases::script::Server;

use super::scene::{Scene, play};

fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    play(|_| {}, story);
}

impl Scene<'_> {
    fn resign_node_3(&mut self) -> Pending<()> {
        let service = self.services.on(NodeNumber(3));
        self.cluster.spawn(NodeNumber(3), async move { service.withdraw().await })
    }

    fn is_node_3_banned(&self) -> bool {
        let ranges = self.services.on(NodeNumber(1)).store().node().states().all();
        let oldest = Pass { node: NodeNumber(3), epoch: Epoch(1) };
        ranges.iter().any(|range| range.state.is_banned(Some(oldest)))
    }
}

#[test]
fn ddl_after_a_planned_stop_neither_waits_nor_bans() {
    tell(|scene| {
        scene.query('c', "CREATE TABLE t (n int); INSERT INTO t VALUES (1)");
        scene.direct("close 3");
        let resignation = scene.resign_node_3();
        scene.cluster.join(&resignation).unwrap();
        scene.direct("kill 3");
        let began = scene.cluster.now();
        scene.query('a', "CREATE INDEX ON t (n)");
        assert!(scene.cluster.now() - began < 900 * MS);
        scene.direct("heal");
        scene.query('c', "INSERT INTO t VALUES (2); ALTER TABLE t ADD m int");
        assert!(!scene.is_node_3_banned());

        scene.direct("restart 3");
        scene.query('c', "ALTER TABLE t DROP m");
        assert!(scene.is_node_3_banned());
    });
}

#[test]
fn a_node_stays_a_member_until_its_transactions_have_ended() {
    tell(|scene| {
        scene.query('a', "CREATE TABLE t (n int); CREATE TABLE other (n int)");
        scene.query('c', "BEGIN; INSERT INTO t VALUES (1)");
        scene.query('f', "BEGIN; SELECT FROM other");
        let resignation = scene.resign_node_3();
        scene.direct("wait 500");
        scene.send('a', "CREATE INDEX ON t (n)");
        assert_eq!(scene.receive('a'), None);
        assert_eq!(scene.error('f', "INSERT INTO t VALUES (2)").code.as_str(), "40001");
        assert!(resignation.is_running());
        scene.direct("close 3");
        assert_eq!(scene.receive('a').unwrap(), "");
        scene.cluster.join(&resignation).unwrap();
    });
}

#[test]
fn a_statement_with_locks_does_not_wait_for_its_node_to_join_again() {
    tell(|scene| {
        scene.query('c', "CREATE TABLE t (n int)");
        scene.query('c', "BEGIN; INSERT INTO t VALUES (1)");
        let resignation = scene.resign_node_3();
        scene.direct("wait 50");
        scene.send('c', "SELECT FROM pg_class");
        assert_eq!(scene.receive('c').as_deref(), Some("error 57P03"));
        scene.direct("close 3");
        scene.cluster.join(&resignation).unwrap();
    });
}

#[test]
fn a_node_stays_a_member_while_it_has_an_advisory_lock() {
    tell(|scene| {
        scene.query('c', "SELECT pg_advisory_lock(1)");
        let resignation = scene.resign_node_3();
        scene.direct("wait 500");
        assert!(resignation.is_running());
        scene.direct("close 3");
        scene.cluster.join(&resignation).unwrap();
    });
}

#[test]
fn a_node_drops_its_temporary_tables_before_it_resigns() {
    tell(|scene| {
        scene.query('c', "CREATE TEMP TABLE scratch (n int)");
        scene.direct("close 3");
        let resignation = scene.resign_node_3();
        scene.cluster.join(&resignation).unwrap();
        scene.direct("kill 3");
        assert!(scene.query('a', "SELECT FROM pg_class WHERE relname = 'scratch'").rows.is_empty());
    });
}

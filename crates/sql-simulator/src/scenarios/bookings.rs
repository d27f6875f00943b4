//! Clients book overlapping periods under an exclusion constraint.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{MS, Rng};
use quorate_sql_session::{Login, Service, Session};
use quorate_sql_types::SqlState;
use sql_cases::script::Server;

use super::scene::{ONE_WAY, Scene, play};

const SCHEMA: &str = "CREATE EXTENSION btree_gist;
    CREATE TABLE stays (id int PRIMARY KEY, room int, during int4range,
        EXCLUDE USING gist (room WITH =, during WITH &&) DEFERRABLE)";
const OVERLAPS: &str = "SELECT a.id, b.id FROM stays a JOIN stays b USING (room)
    WHERE a.id < b.id AND NOT isempty(a.during * b.during)";
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const CLIENTS: u64 = 32;
const BOOKINGS_PER_ROUND: u64 = 3;
/// Each round has a fault, and periods of its own.
const ROUNDS: u64 = 6;

fn assert_no_overlap(scene: &mut Scene<'_>) {
    let overlaps = scene.query('a', OVERLAPS).rows;
    assert!(overlaps.is_empty(), "these bookings overlap: {overlaps:?}");
}

/// What the clients were told.
#[derive(Default)]
struct Tally {
    booked: BTreeSet<u64>,
    refused: BTreeSet<u64>,
}

async fn book(service: Arc<Service>, round: u64, client: u64, tally: Rc<RefCell<Tally>>) {
    let first_id = (round * CLIENTS + client) * BOOKINGS_PER_ROUND;
    let mut rng = Rng::new(first_id);
    for id in first_id..first_id + BOOKINGS_PER_ROUND {
        let Ok(mut session) = Session::open(&service, Login::new("postgres")).await else { return };
        let (room, start) = (rng.below(2), 100 * round + rng.below(60));
        let end = start + 1 + rng.below(8);
        let level = LEVELS[client as usize % LEVELS.len()];
        let timing = if rng.chance(300) { "DEFERRED" } else { "IMMEDIATE" };
        let booking = format!(
            "BEGIN ISOLATION LEVEL {level}; SET CONSTRAINTS ALL {timing};
            INSERT INTO stays VALUES ({id}, {room}, '[{start},{end})');
            SELECT pg_sleep(0.02); COMMIT"
        );
        match Box::pin(session.query(&booking)).await.map_err(|error| error.code) {
            Ok(_) => drop(tally.borrow_mut().booked.insert(id)),
            Err(SqlState::EXCLUSION_VIOLATION) => drop(tally.borrow_mut().refused.insert(id)),
            // The faults explain these.
            Err(code) => assert!(
                ["40", "57", "58"].iter().any(|own| code.as_str().starts_with(own)),
                "{code} for {booking}"
            ),
        }
    }
}

#[test]
fn no_overlap_is_committed_through_crashes() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', SCHEMA);
        let tally = Rc::<RefCell<Tally>>::default();
        let mut ids = BTreeSet::new();
        for round in 0..ROUNDS {
            let node_of = |number: u64| NodeNumber(1 + (number % 3) as u32);
            let leader = node_of(round);
            scene.cluster.lead_all(leader).unwrap();
            let booked_before = tally.borrow().booked.len();
            let clients = Vec::from_iter((0..CLIENTS).map(|client| {
                let node = node_of(client / 3);
                scene
                    .cluster
                    .spawn(node, book(scene.services.on(node), round, client, tally.clone()))
            }));
            scene.cluster.run_for((15 + 11 * round) * MS).unwrap();
            // A paused leader still believes in its locks when it wakes up.
            let fault = if round % 3 == 2 { "pause" } else { "restart" };
            scene.direct(&format!("{fault} {}", leader.0));
            for client in &clients {
                scene.cluster.join(client).unwrap();
            }
            scene.direct("heal");
            assert!(tally.borrow().booked.len() >= booked_before + 8, "round {round} has stalled");
            assert_no_overlap(scene);
            let rows = scene.query('a', "SELECT id FROM stays").rows.into_iter().flatten();
            ids = rows.flatten().map(|id| id.parse().unwrap()).collect();
        }
        let Tally { booked, refused } = &*tally.borrow();
        assert!(booked.is_subset(&ids) && refused.is_disjoint(&ids));
        assert!(refused.len() > 50, "only {} bookings have met a conflict", refused.len());
    };
    play(|_| {}, story);
}

/// These batches are too large for claims, so only the guard orders their commits.
#[test]
fn of_two_simultaneous_commits_at_most_one_succeeds() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', SCHEMA);
        // The first case has no failover. In the others, it hits each step of the commits.
        for room in 0..10 {
            scene.cluster.lead_all(NodeNumber(1)).unwrap();
            for (session, first) in [('b', 0), ('c', 129)] {
                let batch = format!(
                    "BEGIN; INSERT INTO stays SELECT {room} * 1000 + {first} * 2 + n, {room},
                        int4range({first} + n, {first} + n + 1) FROM generate_series(0, 129) n"
                );
                scene.query(session, &batch);
            }
            ['b', 'c'].into_iter().for_each(|session| scene.send(session, "COMMIT"));
            if room > 0 {
                scene.cluster.run_for(room * ONE_WAY).unwrap();
                scene.direct("restart 1");
            }
            scene.direct("wait 6000");
            let mut outcomes =
                ['b', 'c'].map(|session| scene.receive(session).expect("an outcome"));
            outcomes.sort();
            assert!(!outcomes[1].is_empty(), "both have committed in room {room}");
            assert!(room > 0 || outcomes == ["", "error 23P01"], "{outcomes:?}");
            scene.direct("heal");
        }
    };
    play(|_| {}, story);
}

#[test]
fn a_check_reads_few_keys_among_many_bookings() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', SCHEMA);
        let history = "SELECT n, 7, int4range(2 * n, 2 * n + 1) FROM generate_series(1, 1000) n";
        scene.query('a', &format!("INSERT INTO stays {history}"));
        let scanned_keys = |scene: &Scene<'_>| {
            scene.services.on(NodeNumber(1)).store().node().transactions().stats().scanned_keys
        };
        for start in [-5, 1001, 5000] {
            let before = scanned_keys(scene);
            let booking = format!("VALUES (-10 - {start}, 7, int4range({start}, {start} + 1))");
            scene.query('a', &format!("INSERT INTO stays {booking}"));
            let scanned = scanned_keys(scene) - before;
            assert!(scanned <= 20, "{scanned} keys for a booking at {start}");
        }
    };
    play(|_| {}, story);
}

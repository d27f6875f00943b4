//! Clients book overlapping periods under an exclusion constraint, while nodes are killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use quorate_fuzz::Random;
use quorate_sql_client::{Connection, Target};
use sql_tests::cluster::{eventually, rows};

use crate::{code, start};

const SCHEMA: &str = "CREATE EXTENSION btree_gist;
    CREATE TABLE stays (id bigint PRIMARY KEY, room int, during int8range,
        EXCLUDE USING gist (room WITH =, during WITH &&))";
const OVERLAPS: &str = "SELECT id FROM (SELECT id, during,
    lag(during) OVER (PARTITION BY room ORDER BY during) AS earlier FROM stays) s WHERE during && earlier";
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const CLIENTS: usize = 32;
const KILLS: usize = 6;
/// The clients must achieve this many before and after each kill.
const BOOKINGS_PER_PHASE: usize = 20;

#[derive(Default)]
struct Progress {
    attempts: Cell<usize>,
    booked: RefCell<BTreeSet<String>>,
    refused: RefCell<BTreeSet<String>>,
    is_over: Cell<bool>,
}

async fn book(client: usize, nodes: &[Target], progress: &Progress) {
    let mut random = Random::new(client as u64);
    let level = LEVELS[client % LEVELS.len()];
    while !progress.is_over.get() {
        let Ok(mut session) = Connection::open(random.choose(nodes)).await else { continue };
        while !progress.is_over.get() {
            // The periods advance with the attempts, so that some stay free.
            let id = progress.attempts.replace(progress.attempts.get() + 1);
            let (room, start) = (random.below(2), id + random.below(40));
            let end = start + 1 + random.below(8);
            let insert = format!(
                "BEGIN ISOLATION LEVEL {level}; INSERT INTO stays VALUES ({id}, {room}, '[{start},{end})')"
            );
            let mut outcome = code(session.query(&insert).await);
            // Only a commit can deadlock: if it waits for a lost claim, whose new holder wants the guard.
            assert_ne!(outcome, "40P01", "{insert}");
            if outcome == "ok" {
                outcome = code(session.query("COMMIT").await);
            }
            match outcome.as_str() {
                "ok" => drop(progress.booked.borrow_mut().insert(id.to_string())),
                "23P01" => drop(progress.refused.borrow_mut().insert(id.to_string())),
                other => assert_ne!(other, "XX000", "{insert}"),
            }
            if outcome != "ok" && session.query("ROLLBACK").await.is_err() {
                break;
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn no_overlap_is_committed_through_kills() {
    let mut cluster = start(3, &[]).await;
    rows(&mut cluster.connect(0).await, SCHEMA).await;
    let nodes = Vec::from_iter(cluster.nodes.iter().map(|node| node.target()));
    let progress = &Progress::default();
    let await_bookings = async || {
        let wanted = progress.booked.borrow().len() + BOOKINGS_PER_PHASE;
        eventually("further bookings", async || progress.booked.borrow().len() >= wanted).await;
    };
    let kills = async {
        for victim in (0..nodes.len()).cycle().take(KILLS) {
            await_bookings().await;
            cluster.nodes[victim].kill();
            await_bookings().await;
            cluster.start_node(victim);
            cluster.until_ready().await;
        }
        progress.is_over.set(true);
    };
    join(kills, join_all((0..CLIENTS).map(|client| book(client, &nodes, progress)))).await;

    let session = &mut cluster.connect(0).await;
    assert_eq!(rows(session, OVERLAPS).await, [""; 0]);
    let stored = BTreeSet::from_iter(rows(session, "SELECT id FROM stays").await);
    let (booked, refused) = (progress.booked.take(), progress.refused.take());
    assert!(booked.is_subset(&stored) && refused.is_disjoint(&stored));
    assert!(refused.len() > BOOKINGS_PER_PHASE, "only {} conflicts", refused.len());
    crate::check::find_nothing(&cluster, 0).await;
}

//! A reader that follows `pg_snapshot_xmin` never passes a row that commits later.

use std::collections::BTreeSet;

use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, Conditions, Detail, MS, Micros, Pending};
use quorate_sql_session::{Login, Session};
use quorate_sql_types::{Result, SqlState};
use sql_cases::script::Server;

use super::scene::{Scene, play};
use crate::Services;

const TABLES: &str = "CREATE TABLE IF NOT EXISTS outbox \
    (id int PRIMARY KEY, tx xid8 DEFAULT pg_current_xact_id()); \
    CREATE TABLE IF NOT EXISTS orders (id int PRIMARY KEY)";
const BOUND: &str = "pg_snapshot_xmin(pg_current_snapshot())";

fn tell(story: impl FnOnce(&mut Scene<'_>)) {
    let whole_story = |scene: &mut Scene<'_>| {
        scene.query('a', TABLES);
        story(scene);
    };
    play(|_| {}, whole_story);
}

impl Scene<'_> {
    /// The rows below the bound.
    fn released(&mut self, session: char) -> String {
        let query =
            format!("SELECT string_agg(id::text, ' ' ORDER BY tx) FROM outbox WHERE tx < {BOUND}");
        self.query(session, &query).rows[0][0].take().unwrap_or_default()
    }

    fn new_id(&mut self) -> String {
        self.query('a', "SELECT pg_current_xact_id()").rows[0][0].take().unwrap()
    }

    fn has_passed(&mut self, id: &str) -> bool {
        self.query('a', &format!("SELECT {BOUND} >= '{id}'")).rows[0][0].as_deref() == Some("t")
    }
}

#[test]
fn the_bound_waits_for_an_open_writer_on_another_node() {
    tell(|scene| {
        scene.query('b', "INSERT INTO outbox VALUES (1)");
        // The poll renews the stand-ins, which could otherwise precede that row.
        assert_eq!(scene.released('a'), "1");
        scene.query('c', "BEGIN; INSERT INTO outbox VALUES (2)");
        scene.query('e', "BEGIN; TABLE orders");
        scene.query('b', "INSERT INTO outbox VALUES (3)");
        assert_eq!(scene.released('a'), "1");
        scene.query('c', "COMMIT");
        assert_eq!(scene.released('a'), "1 2 3", "a reader holds nothing back");
        scene.query('c', "BEGIN; SELECT pg_current_xact_id()");
        scene.query('b', "INSERT INTO outbox VALUES (4)");
        scene.error('c', "SELECT 1 / 0");
        assert_eq!(scene.released('a'), "1 2 3 4", "a failed block cannot commit");
    });
}

#[test]
fn a_writer_without_an_id_holds_the_bound_below_later_ids() {
    let writes = [
        "BEGIN; INSERT INTO orders VALUES (1)",
        "BEGIN; LOCK orders IN EXCLUSIVE MODE; INSERT INTO orders VALUES (1)",
    ];
    for write in writes {
        tell(|scene| {
            scene.query('c', write);
            let id = scene.new_id();
            assert!(!scene.has_passed(&id), "{write}");
            scene.query('c', "SELECT pg_current_xact_id()");
            assert!(!scene.has_passed(&id), "its own ID is a later one");
            scene.query('c', "COMMIT");
            assert!(scene.has_passed(&id), "{write}");
        });
    }
}

#[test]
fn a_lone_statement_holds_the_bound_until_the_snapshot_sees_it() {
    for write in [
        "INSERT INTO orders SELECT 2 FROM pg_sleep(0.5)",
        "UPDATE counts SET n = n + 1 WHERE id = 1",
    ] {
        tell(|scene| {
            scene.query(
                'b',
                "CREATE TABLE counts (id int PRIMARY KEY, n int); INSERT INTO counts VALUES (1, 0)",
            );
            scene.query('b', "BEGIN; SELECT FROM counts FOR SHARE");
            scene.send('c', write);
            scene.direct("wait 100");
            let id = scene.new_id();
            assert!(!scene.has_passed(&id), "{write}");
            scene.query('a', "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE orders");
            scene.query('b', "COMMIT");
            assert!(scene.receive('c').is_some_and(|outcome| !outcome.contains("error")));
            assert!(!scene.has_passed(&id), "{write}");
            scene.query('a', "COMMIT");
            assert!(scene.has_passed(&id), "{write}");
        });
    }
}

#[test]
fn an_id_that_follows_a_serial_value_does_not_release_the_bound() {
    tell(|scene| {
        scene.query('b', "CREATE TABLE events (id serial, pause text, tx xid8)");
        scene.query('c', "BEGIN");
        scene.send(
            'c',
            "INSERT INTO events VALUES (DEFAULT, pg_sleep(0.5)::text, pg_current_xact_id())",
        );
        scene.direct("wait 100");
        let id = scene.new_id();
        scene.direct("wait 1000");
        assert!(scene.receive('c').is_some_and(|outcome| !outcome.contains("error")));
        assert!(!scene.has_passed(&id));
        scene.query('c', "COMMIT");
        assert!(scene.has_passed(&id));
    });
}

#[test]
fn the_other_views_of_sessions_expel_no_node() {
    tell(|scene| {
        scene.query('c', "BEGIN; TABLE orders");
        scene.direct("isolate 3");
        scene.query('a', "SELECT pg_blocking_pids(1), (SELECT count(*) FROM pg_stat_ssl), (SELECT count(*) FROM pg_stat_progress_copy)");
        scene.direct("heal");
        scene.direct("wait 1000");
        scene.query('c', "INSERT INTO orders VALUES (1); COMMIT");
    });
}

#[test]
fn overlapping_writers_let_the_bound_advance() {
    tell(|scene| {
        scene.query('c', "BEGIN; INSERT INTO orders VALUES (1)");
        let id = scene.new_id();
        assert!(!scene.has_passed(&id));
        scene.query('f', "BEGIN; INSERT INTO orders VALUES (2)");
        scene.query('c', "COMMIT");
        assert!(scene.has_passed(&id));
    });
}

#[test]
fn a_statement_can_delete_all_rows_below_the_bound() {
    tell(|scene| {
        scene.query('b', "INSERT INTO outbox VALUES (1)");
        let taken = scene.query('c', &format!("DELETE FROM outbox WHERE tx < {BOUND}"));
        assert_eq!(taken.tag, "DELETE 1");
    });
}

#[test]
fn a_session_that_the_activity_omits_cannot_commit() {
    const OPEN: &str = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction'";
    tell(|scene| {
        // It has no row lock to lose.
        scene.query('c', "BEGIN; TABLE orders");
        assert_eq!(scene.query('a', OPEN).rows, [[Some("1".to_owned())]]);
        scene.direct("isolate 3");
        let began = scene.cluster.now();
        assert_eq!(scene.query('a', OPEN).rows, [[Some("0".to_owned())]]);
        assert!(scene.cluster.now() - began < 5000 * MS);
        scene.direct("heal");
        let error = scene.error('c', "INSERT INTO orders VALUES (1); COMMIT");
        assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE);
    });
}

#[test]
fn a_commit_after_the_snapshot_still_holds_the_bound() {
    tell(|scene| {
        scene.query('c', "BEGIN; INSERT INTO outbox VALUES (1)");
        scene.query('b', "INSERT INTO outbox VALUES (2)");
        scene.query('a', "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE orders");
        scene.query('c', "COMMIT");
        assert_eq!(scene.released('a'), "");
    });
}

#[test]
fn a_writer_that_the_bound_has_passed_cannot_commit() {
    tell(|scene| {
        scene.query('c', "BEGIN; SELECT pg_current_xact_id()");
        scene.query('b', "INSERT INTO outbox VALUES (2)");
        scene.direct("pause 3");
        // It has no row lock to lose, and runs as soon as its node wakes up.
        scene.send('c', "INSERT INTO outbox VALUES (1); COMMIT");
        assert_eq!(scene.released('b'), "2");
        scene.direct("wait 4000");
        assert_eq!(scene.receive('c').as_deref(), Some("error 40001"));
        assert_eq!(scene.released('a'), "2");
    });
}

#[test]
fn a_dead_or_restarted_node_holds_nothing_back() {
    for fault in ["kill 3", "restart 3", "isolate 3"] {
        tell(|scene| {
            scene.query('c', "BEGIN; INSERT INTO outbox VALUES (1)");
            scene.query('b', "INSERT INTO outbox VALUES (2)");
            scene.direct(fault);
            scene.direct("wait 2000");
            // Within a block, no retry hides an error.
            scene.query('a', "BEGIN");
            assert_eq!(scene.released('a'), "2", "{fault}");
            scene.direct("heal");
        });
    }
}

#[test]
fn a_snapshot_from_before_a_crash_has_no_bound() {
    tell(|scene| {
        scene.query('c', "BEGIN; INSERT INTO outbox VALUES (1)");
        scene.query('a', "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE orders");
        scene.query('c', "COMMIT");
        scene.direct("restart 3");
        let error = scene.error('a', &format!("SELECT {BOUND}"));
        assert_eq!(error.code, SqlState::SERIALIZATION_FAILURE);
    });
}

const SEEDS: u64 = 6;
const FAULTY_TIME: Micros = 25_000 * MS;
const STEP: Micros = 20 * MS;
const WRITERS: usize = 4;
/// What comes before a reader's query. The last takes its snapshot long before it asks for the bound.
const OPENINGS: [&str; 3] = [
    "",
    "BEGIN ISOLATION LEVEL SERIALIZABLE;",
    "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM orders LIMIT 1; SELECT pg_sleep(0.15);",
];

/// The values in the result of the last statement.
type Request = Pending<Result<Vec<String>>>;

struct Trial<'a> {
    cluster: Cluster<'a>,
    services: Services,
    request_count: usize,
}

#[derive(Default)]
struct Reader {
    /// The last bound. It has read all rows below.
    position: u64,
    seen: BTreeSet<String>,
    request: Option<Request>,
}

impl Trial<'_> {
    /// Each request has a new session, on the next node.
    fn send(&mut self, text: String) -> Request {
        self.request_count += 1;
        let nodes = self.cluster.nodes();
        let node: NodeNumber = nodes[self.request_count % nodes.len()];
        let service = self.services.on(node);
        self.cluster.spawn(node, async move {
            let mut session = Session::open(&service, Login::new("postgres")).await?;
            let rows = Box::pin(session.query(&text)).await?.rows;
            Ok(rows.into_iter().flatten().map(Option::unwrap_or_default).collect())
        })
    }

    /// Repeats the request while the cluster recovers.
    fn query(&mut self, text: &str) -> Vec<String> {
        for _ in 0..30 {
            let request = self.send(text.into());
            match self.cluster.join(&request).unwrap() {
                Some(Ok(values)) => return values,
                _ => self.cluster.run_for(1000 * MS).unwrap(),
            }
        }
        panic!("{text} keeps failing");
    }

    /// Some writers stay open long enough for others to overtake them.
    fn write(&mut self) -> Request {
        let id = self.request_count;
        // A writer without an ID must not take the bound back.
        if id.is_multiple_of(5) {
            return self
                .send(format!("INSERT INTO orders SELECT {id} FROM pg_sleep({} * 0.05)", id % 3));
        }
        self.send(format!(
            "BEGIN; INSERT INTO outbox VALUES ({id}); SELECT pg_sleep({} * 0.05); \
             INSERT INTO orders VALUES ({id}); COMMIT",
            id % 7
        ))
    }

    fn poll(&mut self, reader: &mut Reader, opening: &str) {
        if reader.request.as_ref().is_some_and(Pending::is_running) {
            return;
        }
        if let Some(Ok(values)) =
            reader.request.take().and_then(|request| self.cluster.join(&request).unwrap())
        {
            reader.advance(&values);
        }
        reader.request = Some(self.send(format!("{opening} {}", reader.query())));
    }
}

impl Reader {
    fn query(&self) -> String {
        format!(
            "SELECT {BOUND}, string_agg(id::text, ' ') FROM outbox WHERE tx >= '{}' AND tx < {BOUND}",
            self.position
        )
    }

    fn advance(&mut self, values: &[String]) {
        let bound = values[0].parse().unwrap();
        assert!(bound >= self.position, "the bound has fallen from {} to {bound}", self.position);
        self.position = bound;
        self.seen.extend(values[1].split_whitespace().map(String::from));
    }
}

/// Returns the rows that the readers have read during the faults.
fn follow_through_faults(trial: &mut Trial<'_>) -> usize {
    trial.query(TABLES);
    let mut writers = Vec::from_iter((0..WRITERS).map(|_| trial.write()));
    let mut readers = OPENINGS.map(|_| Reader::default());
    let (end, mut next_fault) = (trial.cluster.now() + FAULTY_TIME, trial.cluster.now());
    while trial.cluster.now() < end {
        if trial.cluster.now() >= next_fault {
            next_fault = trial.cluster.now() + trial.cluster.strike();
        }
        for writer in writers.iter_mut().filter(|writer| !writer.is_running()) {
            *writer = trial.write();
        }
        readers.iter_mut().zip(OPENINGS).for_each(|(reader, opening)| trial.poll(reader, opening));
        trial.cluster.run_for(STEP).unwrap();
    }
    let followed = readers.iter().map(|reader| reader.seen.len()).sum();

    trial.cluster.heal().unwrap();
    for writer in &writers {
        trial.cluster.join(writer).unwrap();
    }
    trial.cluster.run_for(10_000 * MS).unwrap();
    let committed = BTreeSet::from_iter(trial.query("SELECT id FROM outbox"));
    for (reader, opening) in readers.iter_mut().zip(OPENINGS) {
        reader.advance(&trial.query(&reader.query()));
        let missed = Vec::from_iter(committed.symmetric_difference(&reader.seen));
        assert!(missed.is_empty(), "the reader with {opening:?} has missed {missed:?}");
    }
    followed
}

/// `SEEDS` can ask for more runs.
#[test]
fn readers_miss_no_row_through_partitions_and_crashes() {
    let count = std::env::var("SEEDS").map_or(SEEDS, |count| count.parse().unwrap());
    let mut followed = 0;
    for seed in 0..count {
        println!("seed {seed}");
        let story = |mut cluster: Cluster<'_>| {
            let services = Services::start(&mut cluster)?;
            followed += follow_through_faults(&mut Trial { cluster, services, request_count: 0 });
            Ok(())
        };
        let report = Cluster::run(Conditions::Seeded(seed), Detail::Off, |_| {}, story);
        assert_eq!(report.violation, None, "seed {seed}");
    }
    assert!(followed >= 20 * count as usize, "the readers got only {followed} rows in time");
}

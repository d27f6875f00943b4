//! Counts the work of typical statements. Every frame takes the same time, and nothing else takes
//! any, so the elapsed time shows how many exchanges follow each other.

use quorate_range_cluster::{Config, Node};
use quorate_range_placement::system::Hold;
use quorate_range_placement::{NodeNumber, Span, Timestamp};
use quorate_range_simulator::MS;
use quorate_range_txn::ScanOptions;
use sql_cases::script::Server;

use super::scene::{ONE_WAY, Scene, play};

const PGBENCH: &str = "
    CREATE TABLE accounts (aid int, bid int, abalance int);
    CREATE TABLE tellers (tid int PRIMARY KEY, tbalance int);
    CREATE TABLE branches (bid int PRIMARY KEY, bbalance int);
    CREATE TABLE history (tid int, bid int, aid int, delta int, mtime timestamp);
    INSERT INTO accounts SELECT n, 1, 0 FROM generate_series(1, 100) n;
    INSERT INTO tellers VALUES (1, 0);
    INSERT INTO branches VALUES (1, 0);
    ALTER TABLE accounts ADD PRIMARY KEY (aid);
    ANALYZE";
const TPC_B: &str = "BEGIN;
    UPDATE accounts SET abalance = abalance + 5 WHERE aid = 7;
    SELECT abalance FROM accounts WHERE aid = 7;
    UPDATE tellers SET tbalance = tbalance + 5 WHERE tid = 1;
    UPDATE branches SET bbalance = bbalance + 5 WHERE bid = 1;
    INSERT INTO history (tid, bid, aid, delta, mtime) VALUES (1, 1, 7, 5, CURRENT_TIMESTAMP);
    END";
const WIDE: &str =
    "CREATE TABLE wide AS SELECT n, repeat('x', 500) AS filler FROM generate_series(1, 200) n";

impl Scene<'_> {
    pub(super) fn first_node(&self) -> Node {
        self.services.on(NodeNumber(1)).store().node().clone()
    }

    /// The key before all rows of a table.
    pub(super) fn start_of(&self, table: &str) -> Vec<u8> {
        let catalog = self.services.on(NodeNumber(1)).store().catalog();
        let oid = catalog.all_relations().find(|it| it.name() == table).unwrap().oid();
        [&[0x10][..], &catalog.table(oid).unwrap().storage.0.to_be_bytes()].concat()
    }

    fn exchanges(&mut self, session: char, statement: &str) -> u64 {
        self.cluster.run_for(50 * MS).unwrap();
        let before = self.cluster.now();
        self.query(session, statement);
        (self.cluster.now() - before + ONE_WAY) / (2 * ONE_WAY)
    }

    fn rows_from(&mut self, start: &[u8]) -> usize {
        let (node, span) = (self.first_node(), Span::new(start.to_vec(), Span::all().end));
        self.call(async move { node.transactions().scan(span, ScanOptions::default()).await })
            .unwrap()
            .len()
    }
}

#[test]
fn statements_take_no_needless_exchange() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', PGBENCH);
        for table in ["accounts", "tellers", "branches", "history"] {
            let (node, key) = (scene.first_node(), scene.start_of(table));
            scene.call(async move { node.split(key.into()).await }).unwrap();
        }
        // Session a is on the leaders' node.
        let expected = [
            // There, each lock waits for the barrier. Another node's request completes its quorum.
            ('a', TPC_B, 6),
            ('b', TPC_B, 8),
            ('b', "SELECT sum(abalance) FROM accounts WHERE aid BETWEEN 1 AND 50", 1),
            ('b', "SELECT * FROM accounts WHERE aid IN (1, 20, 40)", 1),
            ('b', "BEGIN; SELECT * FROM accounts WHERE aid = 1 FOR UPDATE", 1),
            ('b', "UPDATE accounts SET bid = 2 WHERE aid = 1", 0),
            // A snapshot, a scan, a check of the earlier lock, and all locks.
            ('b', "UPDATE accounts SET bid = 3", 4),
            ('b', "INSERT INTO tellers VALUES (2, 0) ON CONFLICT DO NOTHING", 1),
            // A cursor checks the locks once.
            (
                'b',
                "DECLARE c CURSOR FOR SELECT bid FROM branches UNION ALL SELECT tid FROM tellers",
                1,
            ),
            ('b', "FETCH c", 2),
            ('b', "MOVE ALL c", 1),
        ];
        for (session, statement, exchanges) in expected {
            assert_eq!(scene.exchanges(session, statement), exchanges, "{session}: {statement}");
        }
    };
    play(|_| {}, story);
}

#[test]
fn routines_that_only_compute_take_no_exchange() {
    let story = |scene: &mut Scene<'_>| {
        let routines = "CREATE FUNCTION twice(n int) RETURNS int RETURN 2 * n;
            CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN NEW.bid := twice(OLD.bid); RETURN NEW; END'";
        scene.query('a', PGBENCH);
        scene.query('a', routines);
        let by_key = "BEGIN; UPDATE accounts SET abalance = 2 WHERE aid = 7; COMMIT";
        let changes = ["UPDATE accounts SET abalance = 1", by_key];
        let before = changes.map(|change| scene.exchanges('b', change));
        scene.query(
            'a',
            "CREATE TRIGGER touch BEFORE UPDATE ON accounts FOR ROW EXECUTE FUNCTION touch()",
        );
        assert_eq!(changes.map(|change| scene.exchanges('b', change)), before);
        assert_eq!(scene.exchanges('b', "SELECT twice(bid) FROM accounts WHERE aid = 7"), 1);
    };
    play(|_| {}, story);
}

#[test]
fn filters_and_aggregates_run_at_the_range() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', WIDE);
        scene.cluster.run_for(100 * MS).unwrap();
        let mut bytes = |statement| {
            let before = scene.first_node().status().traffic.bytes;
            scene.query('b', statement);
            scene.first_node().status().traffic.bytes - before
        };
        assert!(bytes("SELECT * FROM wide") > 100_000);
        assert!(bytes("SELECT * FROM wide WHERE n = 5") < 2000);
        assert!(bytes("SELECT max(filler), sum(n) FROM wide") < 2000);
    };
    play(|_| {}, story);
}

#[test]
fn an_index_scan_fetches_large_rows_a_page_at_a_time() {
    let configure = |config: &mut Config| config.transactions.page_bytes_max = 1000;
    play(configure, |scene| {
        scene.query('a', "CREATE TABLE doc (id int PRIMARY KEY, k int, rank int, body text)");
        scene.query('a', "CREATE INDEX ON doc (k, rank)");
        scene.query(
            'a',
            "INSERT INTO doc SELECT n, 1, -n, repeat('x', 280000) FROM generate_series(1, 5) n",
        );
        scene.cluster.run_for(100 * MS).unwrap();
        let before = scene.first_node().status().traffic.bytes;
        let open = "BEGIN; DECLARE c CURSOR FOR SELECT id, length(body) FROM doc WHERE k = 1";
        let mut rows = scene.query('b', &format!("{open} ORDER BY rank; FETCH c")).rows;
        assert!(scene.first_node().status().traffic.bytes - before < 1_200_000);
        rows.extend(scene.query('b', "FETCH ALL c").rows);
        assert_eq!(
            String::from_iter(rows.into_iter().filter_map(|mut row| row.remove(0))),
            "54321"
        );
    });
}

#[test]
fn dropped_data_is_erased_after_the_kept_history() {
    let configure = |config: &mut Config| {
        (config.history_ms, config.collection_interval_ms) = (3000, 500);
        config.transactions.slice_keys_max = 64;
    };
    play(configure, |scene| {
        scene.query('a', WIDE);
        let start = scene.start_of("wide");
        scene.query('b', "CREATE TABLE kept AS SELECT 1; CREATE INDEX ON wide (n)");
        scene.query('b', "BEGIN; TRUNCATE kept; ROLLBACK");
        scene.query('b', "TRUNCATE wide; INSERT INTO wide VALUES (1); DROP TABLE wide");
        scene.cluster.run_for(2000 * MS).unwrap();
        assert_eq!(scene.rows_from(&start), 403);
        scene.cluster.run_for(4000 * MS).unwrap();
        assert_eq!(scene.rows_from(&start), 1);
        assert_eq!(scene.query('c', "TABLE kept").rows.len(), 1);
    });
}

#[test]
fn only_published_tables_log_their_changes_and_only_for_a_while() {
    let configure = |config: &mut Config| {
        (config.history_ms, config.collection_interval_ms) = (1000, 3000);
    };
    play(configure, |scene| {
        scene.query(
            'a',
            "CREATE TABLE other (a int PRIMARY KEY); CREATE TABLE t (a int PRIMARY KEY)",
        );
        scene.query('a', "CREATE PUBLICATION p FOR TABLE t");
        let start = scene.start_of("other");
        // The rows and entries after each transaction.
        for (statements, keys) in [
            ("INSERT INTO other VALUES (1); DELETE FROM other", 0),
            ("INSERT INTO t SELECT generate_series(1, 9); INSERT INTO t VALUES (0)", 10),
            ("UPDATE t SET a = a WHERE a = 1", 10),
            ("DELETE FROM t WHERE a > 4", 6),
            ("UPDATE t SET a = a", 7),
            ("INSERT INTO t VALUES (9); DELETE FROM t WHERE a = 9", 8),
        ] {
            scene.query('b', statements);
            assert_eq!(scene.rows_from(&start), keys, "{statements}");
        }
        scene.cluster.run_for(5000 * MS).unwrap();
        assert_eq!(scene.rows_from(&start), 5);
    });
}

#[test]
fn foreign_keys_and_skipped_rows_cost_no_exchange_for_each_row() {
    play(
        |_| {},
        |scene| {
            scene.query(
                'a',
                "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(1, 90)",
            );
            scene.query('a', "CREATE TABLE c (p int REFERENCES p ON DELETE CASCADE DEFERRABLE)");
            scene.query('a', "BEGIN; SELECT FROM p WHERE id <= 10 FOR UPDATE");
            let expected = [
                ("BEGIN; INSERT INTO c SELECT generate_series(20, 60)", 1),
                ("INSERT INTO c VALUES (20)", 0),
                (
                    "SET CONSTRAINTS ALL DEFERRED; INSERT INTO c VALUES (70); INSERT INTO c VALUES (71)",
                    0,
                ),
                ("SET CONSTRAINTS ALL IMMEDIATE", 1),
                // A snapshot, a scan and the locks, for each of the two tables. One check of the locks on `p`.
                ("DELETE FROM p WHERE id > 30", 7),
                // A snapshot, a scan, that check, the busy rows, and the first free one.
                ("SELECT FROM p ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED", 5),
            ];
            for (statement, exchanges) in expected {
                assert_eq!(scene.exchanges('b', statement), exchanges, "{statement}");
            }
        },
    );
}

#[test]
fn widening_a_column_rewrites_nothing() {
    play(
        |_| {},
        |scene| {
            scene.query(
                'a',
                "CREATE TABLE t (a int PRIMARY KEY, b varchar(5), c numeric(5, 2), d time(1))",
            );
            for (change, rewrites) in [
                ("a TYPE bigint USING a::bigint", false),
                ("b TYPE varchar(9) USING b::varchar(9)", false),
                ("b TYPE text", false),
                ("c TYPE numeric(9, 2)", false),
                ("d TYPE time", false),
                ("a TYPE int", true),
                ("b TYPE varchar(20)", true),
                ("c TYPE numeric(10, 3)", true),
                ("d TYPE time(5)", true),
            ] {
                let before = scene.start_of("t");
                scene.query('a', &format!("ALTER TABLE t ALTER {change}"));
                assert_eq!(scene.start_of("t") != before, rewrites, "{change}");
            }
        },
    );
}

#[test]
fn a_queue_does_not_pass_its_finished_jobs_again() {
    play(
        |_| {},
        |scene| {
            scene
                .query('a', "CREATE TABLE jobs (id serial PRIMARY KEY, status text DEFAULT 'new')");
            scene.query('a', "CREATE INDEX ON jobs (id) WHERE status = 'new'");
            let next = "SELECT id FROM jobs WHERE status = 'new' ORDER BY id LIMIT 40 FOR UPDATE SKIP LOCKED";
            for finish in ["DELETE FROM jobs", "UPDATE jobs SET status = 'done'"] {
                let rounds = [(); 12].map(|()| {
                    scene.query(
                        'b',
                        "INSERT INTO jobs SELECT FROM generate_series(1, 40); ANALYZE jobs",
                    );
                    let before = scene.first_node().transactions().stats().scanned_keys;
                    assert!(
                        scene
                            .query('b', &format!("{finish} WHERE id IN ({next})"))
                            .tag
                            .ends_with(" 40")
                    );
                    scene.first_node().transactions().stats().scanned_keys - before
                });
                assert!(rounds[11] <= 5 * 40, "{finish}: {rounds:?}");
            }
        },
    );
}

#[test]
fn a_late_worker_passes_the_finished_jobs_in_a_few_exchanges() {
    play(
        |_| {},
        |scene| {
            scene.query(
                'a',
                "CREATE TABLE jobs (id serial PRIMARY KEY, is_done bool DEFAULT false)",
            );
            scene.query('a', "INSERT INTO jobs SELECT FROM generate_series(1, 70)");
            let next = "SELECT id FROM jobs WHERE NOT is_done";
            let lock = "ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED";
            let began = scene.cluster.now();
            scene.send(
                'b',
                &format!("BEGIN; {next} AND (id > 1 OR pg_sleep(0.1)::text = '') {lock}"),
            );
            scene.cluster.run_for(20 * MS).unwrap();
            scene.query(
                'a',
                "DELETE FROM jobs WHERE id <= 30; UPDATE jobs SET is_done = true WHERE id <= 60",
            );
            assert_eq!(scene.receive('b').unwrap(), "61");
            let exchanges = (scene.cluster.now() - began - 100 * MS) / (2 * ONE_WAY);
            assert!(exchanges <= 15, "{exchanges}");
            assert_eq!(scene.query('c', &format!("{next} {lock}")).rows, [[Some("62".into())]]);
        },
    );
}

#[test]
fn empty_ranges_do_not_enlarge_the_first_page() {
    play(
        |_| {},
        |scene| {
            scene.query('a', "CREATE TABLE jobs (id serial PRIMARY KEY, payload text)");
            scene.query('a', "INSERT INTO jobs SELECT FROM generate_series(1, 150)");
            for byte in [0, 1] {
                let (node, key) =
                    (scene.first_node(), [scene.start_of("jobs"), vec![byte, 1]].concat());
                scene.call(async move { node.split(key.into()).await }).unwrap();
            }
            for session in ['a', 'b'] {
                let before = scene.first_node().transactions().stats().scanned_keys;
                scene.query(
                    session,
                    "SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
                );
                assert!(scene.first_node().transactions().stats().scanned_keys - before < 40);
            }
        },
    );
}

#[test]
fn a_hold_keeps_only_the_data_that_was_dropped_after_it() {
    let configure = |config: &mut Config| {
        (config.history_ms, config.collection_interval_ms) = (3000, 500);
    };
    play(configure, |scene| {
        scene.query('a', WIDE);
        let start = scene.start_of("wide");
        scene.query('a', "CREATE TABLE later AS SELECT 1");
        scene.query('a', "DROP TABLE wide");
        // The horizon passes the drop and reaches the hold in one round, and then stands still.
        let node = scene.first_node();
        scene.call(async move {
            let at = node.timestamp().await.unwrap();
            node.hold(Hold { id: 1, at, expires: Timestamp::MAX }).await.unwrap();
        });
        scene.query('a', "DROP TABLE later");
        assert_eq!(scene.rows_from(&start), 201);
        scene.cluster.run_for(8000 * MS).unwrap();
        assert_eq!(scene.rows_from(&start), 1);
    });
}

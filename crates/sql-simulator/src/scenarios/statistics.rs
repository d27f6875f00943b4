//! Samples renew themselves, reach every node, and end the right plans.

use std::sync::atomic::Ordering::Relaxed;

use quorate_range_placement::{NodeNumber, Span};
use quorate_sql_schema::TableStatistics;
use quorate_sql_store::OwnRows;
use quorate_sql_types::Value;
use quorate_sql_types::key::{self, Order};
use sql_cases::script::Server;

use super::scene::{Scene, play};

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int);
    INSERT INTO t SELECT id, id % 2 FROM generate_series(1, 200) id";
const COMMON: &str =
    "SELECT string_agg(tablename || most_common_vals::text, ' ' ORDER BY tablename) FROM pg_stats";
/// Longer than a table without a fitting sample waits.
const URGENT: &str = "wait 14000";

impl Scene<'_> {
    pub(super) fn only_value(&mut self, session: char, statement: &str) -> String {
        self.query(session, statement).rows[0][0].take().unwrap_or_default()
    }

    /// What the planner of node 2 knows.
    fn statistics(&self, name: &str) -> TableStatistics {
        let store = self.services.on(NodeNumber(2)).store().clone();
        let catalog = store.catalog();
        let oid = catalog.relations_with_name(None, name).next().unwrap().oid();
        store.statistics(&catalog, &OwnRows::default()).of(catalog.table(oid).unwrap())
    }

    fn stored_samples(&mut self) -> usize {
        let (node, span) = (self.first_node(), Span::new(vec![0x0b], vec![0x0c]));
        self.call(async move { node.transactions().scan(span, Default::default()).await })
            .unwrap()
            .len()
    }

    /// The plans that node 2 makes for a statement.
    fn plans(&mut self, statement: &str) -> u64 {
        let service = self.services.on(NodeNumber(2));
        let before = service.counters.plans.load(Relaxed);
        self.query('b', statement);
        service.counters.plans.load(Relaxed) - before
    }
}

#[test]
fn renewal_follows_loads_indexes_and_updates_unless_it_is_off() {
    play(
        |_| {},
        |scene| {
            scene.query('b', TABLE);
            scene.query('b', "CREATE TABLE frozen WITH (autovacuum_enabled = off) AS TABLE t");
            scene.query('d', "BEGIN; LOCK t");
            scene.direct(URGENT);
            assert_eq!(scene.only_value('c', COMMON), "t{0,1}");
            scene.query('d', "CREATE INDEX doubled ON t ((2 * n)); COMMIT");
            scene.direct("lead 3");
            scene.direct(URGENT);
            assert_eq!(scene.only_value('a', COMMON), "doubled{0,2} t{0,1}");
            // No node has enough changes by itself.
            for session in ['a', 'b', 'c'] {
                scene.query(session, "UPDATE t SET n = 7 WHERE id <= 30");
            }
            scene.direct("wait 34000");
            assert_eq!(scene.only_value('b', COMMON), "doubled{0,2,14} t{0,1,7}");
            assert_eq!(
                scene.only_value('a', "SELECT sum(autoanalyze_count) FROM pg_stat_user_tables"),
                "3"
            );
        },
    );
}

#[test]
fn a_sample_appears_at_its_commit_survives_a_restart_and_ends_with_its_storage() {
    play(
        |_| {},
        |scene| {
            scene.query('a', TABLE);
            scene.query('a', "BEGIN; ANALYZE t; SAVEPOINT s; UPDATE t SET n = 5; ANALYZE t");
            assert_eq!(scene.only_value('a', COMMON), "t{5}");
            assert_eq!(scene.only_value('d', COMMON), "");
            scene.query('a', "ROLLBACK TO s; COMMIT");
            assert_eq!(scene.only_value('c', COMMON), "t{0,1}");
            scene.direct("restart 2");
            scene.direct("heal");
            assert_eq!(scene.only_value('b', COMMON), "t{0,1}");
            for statement in
                ["TRUNCATE t", "ALTER TABLE t ALTER n TYPE text", "ANALYZE t; DROP TABLE t"]
            {
                scene.query('a', "ANALYZE t");
                assert_eq!(scene.stored_samples(), 1);
                scene.query('b', statement);
                assert_eq!(scene.stored_samples(), 0, "{statement}");
            }
        },
    );
}

#[test]
fn a_count_neither_loses_nor_repeats_a_load() {
    play(
        |_| {},
        |scene| {
            scene.query('b', TABLE);
            assert_eq!(scene.statistics("t").rows, Some(200.0));
            scene.query('b', "BEGIN; INSERT INTO t SELECT generate_series(201, 500)");
            scene.query('a', "ANALYZE t");
            scene.query('b', "COMMIT");
            scene.direct("wait 2500");
            scene.query('a', "BEGIN; ANALYZE t");
            assert_eq!(scene.statistics("t").rows, Some(500.0));
            scene.query('b', "DELETE FROM t WHERE id <= 10");
            scene.query('a', "COMMIT");
            assert_eq!(scene.statistics("t").rows, Some(490.0));
        },
    );
}

#[test]
fn a_plan_ends_only_with_what_it_rests_on() {
    play(
        |_| {},
        |scene| {
            const QUERY: &str = "SELECT count(*) FROM t WHERE n = 1";
            scene.query('b', TABLE);
            scene.query('b', "CREATE TABLE other AS TABLE t; ANALYZE");
            assert_eq!([QUERY; 3].map(|query| scene.plans(query)), [1, 1, 0]);
            for (session, event, plans) in [
                ('a', "ANALYZE other", 0),
                (
                    'a',
                    "CREATE TEMP TABLE t (id serial PRIMARY KEY); CREATE TEMP VIEW v AS TABLE t",
                    0,
                ),
                ('a', "DROP VIEW v; ALTER TABLE t ADD n int; DROP TABLE t", 0),
                ('a', "CREATE TEMP SEQUENCE s; ALTER TABLE other ADD m int8 DEFAULT 0", 1),
                ('a', "ALTER TABLE other ALTER m SET DEFAULT nextval('s')", 1),
                ('a', "ALTER SEQUENCE s INCREMENT 2", 1),
                ('a', "ANALYZE t", 1),
                ('b', "SET enable_mergejoin = off", 0),
                ('b', "SET enable_seqscan = off", 1),
                ('b', "RESET enable_seqscan; SET quorate.disabled_rules = seq_scan", 0),
                ('b', "RESET ALL", 1),
                ('b', "BEGIN; INSERT INTO t VALUES (0)", 0),
                ('b', "INSERT INTO t SELECT generate_series(201, 500)", 1),
                ('b', "ROLLBACK", 1),
                ('b', "CREATE TEMP TABLE scratch ()", 1),
                ('b', "CREATE TEMP TABLE t (n int)", 1),
                ('b', "DROP TABLE t", 1),
            ] {
                scene.query(session, event);
                assert_eq!(scene.plans(QUERY), plans, "{event}");
            }
        },
    );
}

#[test]
fn queries_for_one_key_share_a_plan_whatever_their_literals() {
    play(
        |_| {},
        |scene| {
            scene.query(
                'b',
                "CREATE TABLE t (id int PRIMARY KEY, code text UNIQUE, n int); ANALYZE",
            );
            for (pattern, plans) in [
                ("INSERT INTO t VALUES (?, '?', -?)", [1, 1, 0]),
                ("UPDATE t SET n = n + ? WHERE id = ?", [1, 1, 0]),
                ("SELECT * FROM t WHERE code = '?' LIMIT 1", [1, 1, 0]),
                // Another value may need another plan. The template is planned once to learn that.
                ("SELECT * FROM t WHERE n = ?", [1, 2, 1]),
            ] {
                let made = ["1", "2", "3"].map(|value| scene.plans(&pattern.replace('?', value)));
                assert_eq!(made, plans, "{pattern}");
            }
            scene.query('b', "SET quorate.disabled_rules = share_literals");
            assert_eq!(scene.plans("INSERT INTO t VALUES (4, '4', -4)"), 1);
        },
    );
}

#[test]
fn a_statement_loads_a_sample_that_has_left_the_cache() {
    play(
        |_| {},
        |scene| {
            // Each of these samples takes about 0.9 MB, and the cache holds 4 MiB.
            let columns =
                Vec::from_iter((0..15).map(|n| format!("id || repeat('x', 1900) AS c{n}")))
                    .join(",");
            for number in 0..6 {
                let rows = format!("SELECT {columns} FROM generate_series(1, 31) id");
                scene.query('b', &format!("CREATE TABLE t{number} AS {rows}; ANALYZE t{number}"));
            }
            assert!(scene.statistics("t0").sample.is_none());
            assert_eq!(scene.plans("SELECT FROM t0 WHERE c1 = ''"), 2);
            assert!(scene.statistics("t0").sample.is_some());
        },
    );
}

#[test]
fn indexes_have_prefixes_and_fractions() {
    play(
        |_| {},
        |scene| {
            scene.query('a', TABLE);
            scene.query('b', "CREATE INDEX ON t (n, (id % 10), id) WHERE id <= 50; ANALYZE t");
            let sample = scene.statistics("t").sample.unwrap();
            let index = sample.indexes.values().last().unwrap();
            assert_eq!(
                (index.fraction, &index.prefix_distinct[..]),
                (0.25, &[2.0, 10.0, 50.0][..])
            );
            assert_eq!(
                Vec::from_iter(index.expressions.iter().map(Option::is_some)),
                [false, true, false]
            );
        },
    );
}

#[test]
fn renewal_reads_only_blocks_of_a_huge_table() {
    play(
        |config| config.range_bytes_max = 1 << 30,
        |scene| {
            // The last of 16 ranges has far more rows than a block, which begins at its end.
            scene.query(
                'a',
                "CREATE TABLE t (id int PRIMARY KEY, is_skipped bool);
            ALTER TABLE t ALTER id SET STATISTICS 1, ALTER is_skipped SET STATISTICS 1;
            INSERT INTO t SELECT id, id BETWEEN 200 AND 1700 FROM generate_series(1, 3000) id",
            );
            for border in 1..16 {
                let (node, mut key) = (scene.first_node(), scene.start_of("t"));
                key::encode(&Value::Int(10 * border), Order::ASC, &mut key);
                scene.call(async move { node.split(key.into()).await }).unwrap();
            }
            scene.direct(URGENT);
            let sample = scene.statistics("t").sample.unwrap();
            assert!((250.0..=300.0).contains(&sample.sampled_rows));
            let [id, is_skipped] = [1, 2].map(|column| sample.columns[&column].distinct);
            assert_eq!([sample.table_rows, id, is_skipped], [3000.0, 3000.0, 1.0]);
            scene.query('b', "ANALYZE t");
            assert_eq!(scene.statistics("t").sample.unwrap().columns[&2].distinct, 2.0);
        },
    );
}

#[test]
fn only_values_that_matter_keep_their_custom_plans() {
    play(
        |_| {},
        |scene| {
            scene.query('b', "CREATE TABLE t (id int PRIMARY KEY, shop int, name text, note text);
            INSERT INTO t SELECT id, greatest(id, 1000), md5(id::text) FROM generate_series(1, 1500) id;
            CREATE INDEX ON t (shop); CREATE INDEX ON t (name); ANALYZE t;
            PREPARE by_key AS UPDATE t SET note = $2 WHERE id = $1;
            PREPARE by_shop AS SELECT max(note) FROM t WHERE shop = $1;
            PREPARE by_prefix AS SELECT note FROM t WHERE name LIKE $1");
            for (call, plans) in [
                ("by_key(1, '')", 0),
                ("by_shop(1200)", 5),
                ("by_shop(1000)", 8),
                ("by_prefix('abc%')", 8),
            ] {
                let counted = "SELECT sum(custom_plans) FROM pg_prepared_statements";
                let before: u64 = scene.only_value('b', counted).parse().unwrap();
                scene.query('b', &format!("EXECUTE {call};").repeat(8));
                assert_eq!(scene.only_value('b', counted), (before + plans).to_string(), "{call}");
            }
            for (shop, uses_index) in [(1200, true), (1000, false), (1300, true), (1000, false)] {
                scene.query('b', &format!("SET app.shop = {shop}"));
                for query in [
                    &format!("EXECUTE by_shop({shop})"),
                    "SELECT max(note) FROM t WHERE shop = current_setting('app.shop')::int",
                ] {
                    let plan = format!("{:?}", scene.query('b', &format!("EXPLAIN {query}")).rows);
                    assert_eq!(plan.contains("t_shop_idx"), uses_index, "{shop}: {plan}");
                }
            }
        },
    );
}

//! Searches for the nearest rows, on several ranges.

use quorate_range_cluster::Config;
use quorate_sql_types::SqlState;
use sql_cases::script::Server;

use super::scene::{Scene, play};

const ROWS: usize = 1500;
const DIMENSIONS: usize = 48;
const CLUSTERS: usize = 30;
const QUERIES: usize = 8;

/// Draws vectors around fixed centers. They are neither normalized nor centered.
struct Clusters {
    state: u64,
    centers: Vec<Vec<i64>>,
}

impl Clusters {
    fn new() -> Self {
        let mut clusters = Self { state: 7, centers: Vec::new() };
        for _ in 0..CLUSTERS {
            let center = (0..DIMENSIONS).map(|_| clusters.below(200) - 70).collect();
            clusters.centers.push(center);
        }
        clusters
    }

    fn below(&mut self, end: u64) -> i64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((self.state >> 33) % end).cast_signed()
    }

    fn literal(&mut self) -> String {
        let cluster = self.below(CLUSTERS as u64) as usize;
        let center = self.centers[cluster].clone();
        format!("'{:?}'", Vec::from_iter(center.iter().map(|mean| mean + self.below(160) - 80)))
    }

    /// The start of an INSERT.
    fn rows(&mut self, ids: impl Iterator<Item = usize>) -> String {
        let rows = Vec::from_iter(ids.map(|id| format!("({id}, {}, {})", id % 4, self.literal())));
        format!("INSERT INTO t VALUES {}", rows.join(", "))
    }
}

impl Scene<'_> {
    fn first_column(&mut self, statement: &str) -> Vec<String> {
        self.query('b', statement).rows.into_iter().filter_map(|mut row| row.remove(0)).collect()
    }

    /// The share of the ten nearest rows that the index finds.
    fn recall(&mut self, clusters: &mut Clusters, operator: &str, filter: &str) -> f64 {
        let mut hits = 0;
        for _ in 0..QUERIES {
            let order = format!("e {operator} {}", clusters.literal());
            let search = format!("SELECT id FROM t WHERE {filter} ORDER BY {order} LIMIT 10");
            let plan = self.first_column(&format!("EXPLAIN {search}")).concat();
            assert!(plan.contains("Vector Index Scan"), "{plan}");
            let found = self.first_column(&search);
            let exact =
                self.first_column(&format!("BEGIN; SET LOCAL enable_indexscan = off; {search}"));
            self.query('b', "COMMIT");
            assert_eq!([found.len(), exact.len()], [10; 2]);
            hits += exact.iter().filter(|id| found.contains(id)).count();
        }
        hits as f64 / (10 * QUERIES) as f64
    }

    /// The rows that a search fetches, beyond the entries of one round.
    fn fetches(&mut self, search: &str) -> usize {
        let plan = self.first_column(&format!("EXPLAIN (ANALYZE, FORMAT JSON) {search}")).concat();
        let counts = plan.split("\"Rows Read\": ").skip(1).map(|rest| {
            rest.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse::<usize>().unwrap()
        });
        counts.max().expect(&plan) - ROWS
    }
}

fn small_ranges(config: &mut Config) {
    config.range_bytes_max = 96 << 10;
}

#[test]
fn an_index_finds_the_nearest_rows_with_few_fetches_also_with_a_filter_and_after_updates() {
    play(small_ranges, |scene| {
        let clusters = &mut Clusters::new();
        scene.query('a', "CREATE EXTENSION vector");
        scene.query(
            'a',
            &format!("CREATE TABLE t (id int PRIMARY KEY, part int, e vector({DIMENSIONS}))"),
        );
        scene.query('a', "CREATE INDEX ON t USING hnsw (e vector_cosine_ops)");
        scene.query('a', &clusters.rows(0..ROWS));
        scene.query('a', "CREATE INDEX ON t USING ivfflat (e)");
        scene.query('a', "CREATE INDEX CONCURRENTLY ON t USING hnsw (e vector_ip_ops)");
        scene.query('a', "ANALYZE t");
        scene.direct("wait 10000");
        let ranges = "SELECT count(*) > 4 FROM quorate.ranges";
        assert_eq!(scene.only_value('a', ranges), "t");

        let search = format!("SELECT id FROM t ORDER BY e <=> {} LIMIT 10", clusters.literal());
        let usual = scene.fetches(&search);
        assert!((10..=100).contains(&usual), "{usual} fetches");
        scene.query('b', "SET hnsw.ef_search = 1000");
        assert!(scene.fetches(&search) >= usual);
        scene.query('b', "RESET hnsw.ef_search");
        let mut recalls =
            Vec::from_iter(["<=>", "<->", "<#>"].map(|it| scene.recall(clusters, it, "true")));
        recalls.push(scene.recall(clusters, "<=>", "part > 0"));
        let upsert = clusters.rows((0..ROWS).step_by(3));
        scene.query('c', &format!("{upsert} ON CONFLICT (id) DO UPDATE SET e = excluded.e"));
        recalls.push(scene.recall(clusters, "<=>", "true"));
        assert!(recalls.iter().all(|recall| *recall >= 0.95), "{recalls:?}");

        // The planner cannot know that this filter keeps only three rows, so the search needs a further round.
        let search = format!(
            "SELECT id FROM t WHERE id % 500 < (SELECT 1) ORDER BY e <-> {} LIMIT 5",
            clusters.literal()
        );
        assert_eq!(scene.fetches(&search), 2 * ROWS);
        assert_eq!(scene.first_column(&search).len(), 3);
    });
}

#[test]
fn a_filter_with_its_own_index_wins_if_it_is_selective() {
    play(
        |_| {},
        |scene| {
            scene.query(
            'a',
            "CREATE EXTENSION vector; CREATE TABLE t (id int PRIMARY KEY, owner int, e vector(2));
             INSERT INTO t SELECT id, id / 10, ARRAY[id, 1] FROM generate_series(1, 1000) id;
             CREATE INDEX by_owner ON t (owner);
             CREATE INDEX near ON t USING hnsw (e vector_l2_ops); ANALYZE t",
        );
            for (clauses, method) in [
                ("WHERE owner = 7 ORDER BY e <-> '[0,0]'", "Index Scan using by_owner"),
                ("WHERE owner > 7 ORDER BY e <-> '[0,0]'", "Vector Index Scan using near"),
                ("JOIN t u USING (id) ORDER BY t.e <-> '[0,0]'", "Vector Index Scan using near"),
                ("ORDER BY e <=> '[0,0]'", "Seq Scan"),
                ("ORDER BY l2_distance(e, '[0,0]')", "Seq Scan"),
            ] {
                let plan = scene
                    .first_column(&format!("EXPLAIN SELECT * FROM t {clauses} LIMIT 3"))
                    .concat();
                assert!(plan.contains(method), "{plan}");
                assert_eq!(
                    plan.contains("Nearest at Range"),
                    !method.contains("by_owner"),
                    "{plan}"
                );
            }
        },
    );
}

#[test]
fn serializable_notices_a_new_nearest_row() {
    for index in
        ["SELECT", "CREATE INDEX ON t USING hnsw (e vector_l2_ops); SET enable_seqscan = off"]
    {
        play(
            |_| {},
            |scene| {
                scene.query(
                    'a',
                    "CREATE EXTENSION vector; CREATE TABLE t (id int PRIMARY KEY, e vector(2));
                 INSERT INTO t SELECT id, ARRAY[id, id] FROM generate_series(1, 300) id",
                );
                scene.query('b', index);
                scene.query('b', "BEGIN ISOLATION LEVEL SERIALIZABLE");
                let search = "SELECT id FROM t ORDER BY e <-> '[0,0]' LIMIT 1";
                let plan = scene.first_column(&format!("EXPLAIN {search}")).concat();
                assert!(plan.contains("Nearest at Range"), "{plan}");
                assert_eq!(scene.first_column(search), ["1"]);
                scene.query('c', "INSERT INTO t VALUES (1000, '[0,0]')");
                assert_eq!(scene.first_column(search), ["1"]);
                scene.query('b', "INSERT INTO t VALUES (1001, '[0,1]')");
                assert_eq!(scene.error('b', "COMMIT").code, SqlState::SERIALIZATION_FAILURE);
            },
        );
    }
}

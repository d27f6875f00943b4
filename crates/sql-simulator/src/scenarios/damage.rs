//! The check names each kind of damage, and its remedies work. The damage comes from raw writes.

use quorate_range_placement::{NodeNumber, Span};
use quorate_range_txn::{Isolation, Row, ScanOptions};
use quorate_sql_schema::{Relation, StorageId, oids};
use quorate_sql_store::history::{pieces_span, rows_span};
use quorate_sql_types::SqlState;

use super::scene::{Scene, play};

impl Scene<'_> {
    fn storage_of(&self, name: &str) -> StorageId {
        let catalog = self.services.on(NodeNumber(1)).store().catalog();
        match catalog.relation_named(oids::FIRST_PUBLIC, name).expect(name) {
            Relation::Table(table) => table.storage,
            Relation::Index(table, place) => table.indexes[*place].storage,
            _ => panic!("{name} has no storage"),
        }
    }

    fn read_keys(&mut self, span: Span) -> Vec<Row> {
        let node = self.services.on(NodeNumber(1)).store().node().clone();
        self.call(
            async move { node.transactions().scan(span, ScanOptions::default()).await.unwrap() },
        )
    }

    /// The rows of a table, or the entries of an index.
    fn stored(&mut self, name: &str) -> Vec<Row> {
        self.read_keys(rows_span(self.storage_of(name)))
    }

    /// Puts the rows back, or else deletes their keys.
    fn overwrite(&mut self, rows: Vec<Row>, fate: Fate) {
        let node = self.services.on(NodeNumber(1)).store().node().clone();
        self.call(async move {
            let mut transaction = node.transactions().begin(Isolation::ReadCommitted);
            for Row { key, value, .. } in rows {
                match fate {
                    Fate::Returns => transaction.put(key, value).await.unwrap(),
                    Fate::Goes => transaction.delete_blind(key).await.unwrap(),
                }
            }
            transaction.commit().await.unwrap();
        });
    }

    /// Copies the rows of one table into another, under the same keys.
    fn transplant(&mut self, from: &str, to: &str) {
        let (mut rows, start) = (self.stored(from), rows_span(self.storage_of(to)).start);
        for row in &mut rows {
            row.key = [&start[..], &row.key[start.len()..]].concat().into();
        }
        self.overwrite(rows, Fate::Returns);
    }

    fn findings(&mut self, table: &str) -> Vec<String> {
        let query = format!(
            "SELECT concat_ws(' / ', problem, object_name, row_condition) \
             FROM quorate.check_table('{table}') ORDER BY 1"
        );
        self.query('b', &query).rows.into_iter().flatten().flatten().collect()
    }
}

#[derive(Clone, Copy)]
enum Fate {
    Returns,
    Goes,
}

#[test]
fn each_kind_of_index_shows_its_missing_and_stray_entries() {
    let story = |scene: &mut Scene<'_>| {
        scene.query(
            'a',
            "CREATE EXTENSION amcheck; CREATE TABLE t (id int PRIMARY KEY, n int, list int[], s text);
             INSERT INTO t SELECT n, n, ARRAY[n], 'w' || n FROM generate_series(1, 3) n",
        );
        for definition in [
            "(n) INCLUDE (s)",
            "(upper(s)) WHERE n > 0",
            "USING hash (s)",
            "USING gin (list)",
            "USING gin (to_tsvector('simple', s))",
        ] {
            scene.query('a', &format!("CREATE INDEX i ON t {definition}"));
            let before = scene.stored("i");
            scene.query(
                'a',
                "UPDATE t SET n = n + 9, list = ARRAY[n + 9], s = s || 'x' WHERE id = 2",
            );
            let after = scene.stored("i");
            scene.overwrite(after, Fate::Goes);
            scene.overwrite(before, Fate::Returns);
            let expected =
                ["missing entry", "stray entry"].map(|own| format!("{own} / public.i / id = '2'"));
            assert_eq!(scene.findings("t"), expected, "{definition}");
            if !definition.contains("hash") {
                let function =
                    if definition.contains("gin") { "gin_index_check" } else { "bt_index_check" };
                let error = scene.error('c', &format!("SELECT {function}('i')"));
                assert_eq!(error.code, SqlState::INDEX_CORRUPTED);
            }
            scene.query('a', "REINDEX INDEX CONCURRENTLY public.i");
            assert_eq!(scene.findings("t"), [""; 0]);
            scene.query('a', "DROP INDEX i");
        }
    };
    play(|_| {}, story);
}

#[test]
fn duplicates_are_named_with_both_rows() {
    let story = |scene: &mut Scene<'_>| {
        for deferral in ["", "DEFERRABLE"] {
            scene.query(
                'a',
                &format!(
                    "CREATE TABLE t (id int PRIMARY KEY, n int CONSTRAINT u UNIQUE {deferral});
                     INSERT INTO t VALUES (1, 7), (3, NULL), (4, NULL)"
                ),
            );
            let (rows, entries) = (scene.stored("t"), scene.stored("u"));
            scene.query('a', "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (2, 7)");
            scene.overwrite([rows, entries].concat(), Fate::Returns);
            assert_eq!(scene.findings("t"), ["duplicate key / public.u / id = '2'"]);
            let detail = scene.query('a', "SELECT detail FROM quorate.check_table('t')").rows;
            assert_eq!(detail, [[Some("The row with id = '1' has the same key.".into())]]);
            scene.query('a', "DELETE FROM t WHERE id = '2'");
            scene.query('a', "REINDEX INDEX CONCURRENTLY public.u");
            assert_eq!(scene.findings("t"), [""; 0]);
            scene.query('a', "DROP TABLE t");
        }
    };
    play(|_| {}, story);
}

#[test]
fn overlaps_under_an_exclusion_constraint_are_named() {
    let story = |scene: &mut Scene<'_>| {
        scene.query(
            'a',
            "CREATE TABLE t (id int PRIMARY KEY, during int4range,
                 CONSTRAINT x EXCLUDE USING gist (during WITH &&));
             INSERT INTO t VALUES (1, '[1,5)'), (3, '[9,)')",
        );
        let (rows, entries) = (scene.stored("t"), scene.stored("x"));
        scene.query('a', "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (2, '[4,9)')");
        scene.overwrite([rows, entries].concat(), Fate::Returns);
        assert_eq!(scene.findings("t"), ["duplicate key / public.x / id = '2'"]);
        assert_eq!(scene.error('a', "REINDEX INDEX x").code, SqlState::EXCLUSION_VIOLATION);
        scene.query('a', "DELETE FROM t WHERE id = '2'");
        assert_eq!(scene.findings("t"), [""; 0]);
    };
    play(|_| {}, story);
}

#[test]
fn rows_with_wrong_values_can_be_corrected_or_deleted() {
    let story = |scene: &mut Scene<'_>| {
        scene.query(
            'a',
            "CREATE TABLE source (id int PRIMARY KEY, n text, s text);
             INSERT INTO source VALUES (1, 'a', 'x'), (2, 'b', 'x'), (3, NULL, NULL), (20, NULL, 'x');
             CREATE TABLE whole (id int PRIMARY KEY, n int, s text NOT NULL) PARTITION BY RANGE (id);
             CREATE TABLE t PARTITION OF whole FOR VALUES FROM (0) TO (10)",
        );
        scene.transplant("source", "t");
        let expected = [
            "forbidden null / s / id = '3'",
            "wrong partition / public.t / id = '20'",
            "wrong type / n / id = '1'",
            "wrong type / n / id = '2'",
        ];
        assert_eq!(scene.findings("whole"), expected);
        scene.query(
            'a',
            "UPDATE t SET n = 1 WHERE id = '1'; DELETE FROM t WHERE id = '2';
             UPDATE t SET s = 'y' WHERE id = '3'; DELETE FROM t WHERE id = '20'",
        );

        // These rows lie under their IDs, and not under their primary keys.
        scene.query('a', "CREATE TABLE heap AS SELECT 5 AS id, 5 AS n, 'x' AS s");
        scene.transplant("heap", "t");
        let condition =
            "SELECT row_condition FROM quorate.check_table('t') WHERE problem = 'misplaced row'";
        let condition = scene.query('a', condition).rows.remove(0).remove(0).unwrap();
        assert_eq!(scene.query('a', &format!("DELETE FROM t WHERE {condition}")).tag, "DELETE 1");
    };
    play(|_| {}, story);
}

#[test]
fn large_values_show_their_lost_and_stray_pieces() {
    let story = |scene: &mut Scene<'_>| {
        scene.query(
            'a',
            "CREATE TABLE t (id int PRIMARY KEY, body text);
             INSERT INTO t SELECT n, repeat('x', 70000) FROM generate_series(1, 2) n",
        );
        let pieces = scene.read_keys(pieces_span(scene.storage_of("t")));
        scene.overwrite(pieces.clone().into_iter().step_by(2).collect(), Fate::Goes);
        assert_eq!(
            scene.findings("t"),
            [1, 2].map(|id| format!("damaged value / body / id = '{id}'"))
        );
        scene.query('a', "UPDATE t SET body = NULL WHERE id = '1'; DELETE FROM t WHERE id = '2'");
        assert_eq!(scene.findings("t"), [""; 0]);
        scene.overwrite(pieces, Fate::Returns);
        assert_eq!(scene.findings("t"), ["stray pieces / public.t"]);
        scene.query('a', "DROP TABLE t");
    };
    play(|_| {}, story);
}

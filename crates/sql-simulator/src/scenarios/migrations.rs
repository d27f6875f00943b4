//! Counts the rows that changes of a table read.

use quorate_range_placement::NodeNumber;

use super::scene::{Scene, play};

const ROWS: u64 = 300;

fn scanned_keys(scene: &Scene<'_>) -> u64 {
    scene.services.on(NodeNumber(1)).store().node().transactions().stats().scanned_keys
}

#[test]
fn a_new_column_with_a_constant_default_reads_no_rows() {
    let story = |scene: &mut Scene<'_>| {
        scene.query('a', &format!("CREATE TABLE t AS SELECT generate_series(1, {ROWS}) AS n"));
        for (column, reads_rows) in [
            ("a int", false),
            ("b int DEFAULT 1", false),
            ("c int NOT NULL DEFAULT 1", false),
            ("d timestamptz DEFAULT now() CONSTRAINT required NOT NULL", false),
            ("e float8 NOT NULL DEFAULT random()", true),
        ] {
            let before = scanned_keys(scene);
            scene.query('a', &format!("ALTER TABLE t ADD {column}"));
            assert_eq!(scanned_keys(scene) - before >= ROWS, reads_rows, "{column}");
        }
    };
    play(|_| {}, story);
}

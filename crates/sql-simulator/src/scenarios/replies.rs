//! The rows of a change, which it encodes before its commit.

use super::feeds::outcome;
use super::scene::play;

#[test]
fn a_reply_of_many_chunks_arrives_whole_and_in_order() {
    play(
        |_| {},
        |scene| {
            scene.query('a', "CREATE TABLE t (n int); SET work_mem = '64kB'");
            let insert =
                "INSERT INTO t SELECT generate_series(1, 9) RETURNING repeat(n::text, 40000)";
            let rows = (1..=9).map(|number| number.to_string().repeat(40_000));
            let expected = Vec::from_iter(rows).join(", ") + ", INSERT 0 9";
            assert!(outcome(scene, 'a', insert) == expected, "the rows differ");
        },
    );
}

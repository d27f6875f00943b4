use quorate_sql_plan::tree::{IncrementalSort, Kind, Node};

use crate::fixture::Fixture;

/// 1,000 rows in the order of `a`, which the planner does not know. Each draws a random number, so
/// those count the rows read. The join relies on `a` and `b` when it continues.
const SORTED: &str = "(SELECT a, b, c, (7 * c + a + b) % 4 AS k, random() FROM generate_series(1, 100) a, \
                      generate_series(a, a + 1) b, generate_series(b, b + 4) c)";

fn sort_incrementally(node: &mut Node) {
    if let Kind::Sort(keys) = &node.kind {
        node.kind = Kind::IncrementalSort(IncrementalSort { keys: keys.clone(), presorted: 1 });
    }
}

fn group_in_order(node: &mut Node) {
    if let Kind::Aggregate(aggregate) = &node.kind {
        node.kind = Kind::SortedAggregate(aggregate.clone());
    }
}

fn omit_sort(node: &mut Node) {
    if let Kind::Sort(_) | Kind::IncrementalSort(_) = node.kind {
        *node = node.inputs.remove(0);
    }
}

/// Compares the results of both plans, and returns the rows that the rewritten one has read.
fn rows_read(sql: &str, rewrite: fn(&mut Node)) -> u64 {
    let (sql, mut fixture) = (sql.replace("SORTED", SORTED), Fixture { rewrite, ..Fixture::new() });
    assert_eq!(fixture.rows(&sql), Fixture::new().rows(&sql), "{sql}");
    assert_eq!(fixture.session.account.bytes(), 0);
    fixture.session.randoms_drawn
}

#[test]
fn an_incremental_sort_reads_to_the_end_of_a_group() {
    let sql = "SELECT a, b, c FROM SORTED s ORDER BY a, k DESC";
    assert_eq!(rows_read(sql, sort_incrementally), 1000);
    for (limit, read) in [(1, 11), (10, 11), (11, 21), (45, 51)] {
        assert_eq!(rows_read(&format!("{sql} LIMIT {limit}"), sort_incrementally), read);
    }
}

#[test]
fn an_incremental_sort_spills_a_large_group() {
    let sql = format!("SELECT a, b, c FROM {SORTED} s ORDER BY a / 60, repeat(k::text, 400)");
    let mut fixture = Fixture { rewrite: sort_incrementally, ..Fixture::new() };
    fixture.session.work_mem = 16 << 10;
    assert_eq!(fixture.rows(&sql), Fixture::new().rows(&sql));
    assert_eq!(fixture.session.account.files_created(), 2);
}

#[test]
fn sorted_groups_read_one_row_ahead() {
    let sql = "SELECT a, b, sum(c), count(DISTINCT k), array_agg(c) FROM SORTED s GROUP BY a, b";
    assert_eq!(rows_read(sql, group_in_order), 1000);
    assert_eq!(rows_read(&format!("{sql} LIMIT 3"), group_in_order), 16);
    rows_read("SELECT nullif(a / 9, 0), sum(a) FROM SORTED s GROUP BY 1", group_in_order);
    rows_read("SELECT id / 2, avg(n), count(*) FROM t GROUP BY 1", group_in_order);
    rows_read("SELECT id, count(*) FROM t WHERE n < 0 GROUP BY 1", group_in_order);
}

#[test]
fn the_inputs_of_a_merge_may_share_all_variables() {
    let merge_with_copy = |node: &mut Node| {
        if let Kind::Sort(keys) = &node.kind {
            node.kind = Kind::MergeAppend(keys.clone());
            node.inputs.push(node.inputs[0].clone());
        }
    };
    let select = format!("SELECT -c / 1000 - a / 3, k FROM {SORTED} s");
    let expected = Fixture::new().rows(&format!("{select} UNION ALL {select} ORDER BY 1 DESC"));
    for (limit, read) in [(2000, 2000), (25, 26)] {
        let mut fixture = Fixture { rewrite: merge_with_copy, ..Fixture::new() };
        let sql = format!("SELECT * FROM ({select}) s ORDER BY 1 DESC LIMIT {limit}");
        assert_eq!(fixture.rows(&sql), expected[..limit]);
        assert_eq!(fixture.session.randoms_drawn, read);
    }
}

#[test]
fn a_window_reads_only_as_far_as_its_functions_look() {
    for (call, read) in [
        ("row_number() OVER ()", 12),
        ("rank() OVER (ORDER BY a)", 12),
        ("lag(c) OVER (PARTITION BY a)", 12),
        ("lead(c, 30) OVER ()", 42),
        ("lag(c, -3) OVER ()", 15),
        ("sum(c) OVER (ROWS UNBOUNDED PRECEDING)", 12),
        ("sum(c) OVER (ORDER BY a)", 21),
        ("sum(c) OVER (ORDER BY a RANGE BETWEEN 1 PRECEDING AND 2 FOLLOWING)", 41),
        ("sum(c) OVER (ORDER BY a ROWS BETWEEN 3 PRECEDING AND 2 FOLLOWING EXCLUDE TIES)", 21),
        ("cume_dist() OVER (PARTITION BY a ORDER BY b)", 21),
        ("count(*) OVER ()", 1000),
    ] {
        let sql = format!("SELECT a, b, c, {call} FROM SORTED s LIMIT 12");
        assert_eq!(rows_read(&sql, omit_sort), read, "{call}");
    }
}

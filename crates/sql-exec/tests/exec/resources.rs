use std::task::Poll;

use quorate_sql_types::SqlState;

use crate::fixture::Fixture;

/// Over a megabyte of rows. Without OFFSET, an operator could store `g`, and compute `s` later.
const WIDE: &str = "(SELECT g, nullif(g * 79 % 1009, 5) AS k, repeat('x', 999) || g % 1100 AS s \
                    FROM generate_series(1, 1200) g OFFSET 0)";
const POOL_BYTES: usize = 900 << 10;

#[test]
fn spilling_changes_no_result_and_stays_within_the_pool() {
    for sql in [
        "SELECT array_agg(g) FROM (SELECT g FROM WIDE w ORDER BY s DESC) o",
        "SELECT sum(g) FROM WIDE w GROUP BY s",
        "SELECT array_agg(g ORDER BY s), count(DISTINCT s) FROM WIDE w",
        "SELECT right(s, 4) FROM (SELECT DISTINCT s FROM WIDE w) d",
        "SELECT a.g, b.g FROM WIDE a FULL JOIN WIDE b ON a.k = b.k + 500 AND a.s < b.s",
        "SELECT id, g FROM t LEFT JOIN WIDE w ON id = g / 2000 + 1 AND s > id::text",
        "SELECT g, (k, s) IN (SELECT k, s FROM WIDE w) FROM WIDE v",
        "SELECT count(*) FROM (SELECT s FROM WIDE w EXCEPT ALL SELECT '') e",
        "SELECT g, right(max(s) OVER (ROWS 700 PRECEDING), 4), lag(g, k) OVER () FROM WIDE w",
        "WITH w AS WIDE SELECT g FROM w UNION ALL SELECT length(s) FROM w",
    ] {
        let sql = sql.replace("WIDE", WIDE);
        let run = |work_mem, pool_bytes| {
            let mut fixture = Fixture::with_memory(pool_bytes);
            fixture.session.work_mem = work_mem;
            let mut rows = fixture.rows(&sql);
            rows.sort();
            assert_eq!(
                fixture.session.account.files_created() > 0,
                work_mem.min(pool_bytes) < usize::MAX,
                "{sql}"
            );
            assert_eq!(fixture.session.account.bytes(), 0);
            rows
        };
        let expected = run(usize::MAX, usize::MAX);
        assert!(run(32 << 10, POOL_BYTES) == expected, "{sql}");
        assert!(run(usize::MAX, POOL_BYTES) == expected, "{sql}");
    }
}

#[test]
fn a_sort_under_a_limit_keeps_only_the_first_rows() {
    let mut fixture = Fixture::new();
    fixture.session.work_mem = 32 << 10;
    assert_eq!(
        fixture.rows(&format!("SELECT g FROM {WIDE} w ORDER BY s LIMIT 2 OFFSET 1")),
        ["(1)", "(1101)"]
    );
    assert_eq!(fixture.session.account.files_created(), 0);
}

#[test]
fn what_cannot_spill_fails_and_frees_its_memory() {
    for sql in [
        "SELECT array_agg(s) FROM WIDE w",
        "SELECT ARRAY(SELECT s FROM WIDE w)",
        "WITH RECURSIVE r (n) AS (SELECT 1 UNION SELECT n + 1 FROM r) SELECT count(*) FROM r",
    ] {
        let mut fixture = Fixture::with_memory(POOL_BYTES);
        let result = fixture.poll(&sql.replace("WIDE", WIDE)).map_err(|error| error.code);
        assert!(result == Poll::Ready(Err(SqlState::OUT_OF_MEMORY)), "{sql}");
        assert_eq!(fixture.session.account.bytes(), 0);
    }
}

#[test]
fn long_statements_yield_and_can_be_dropped() {
    for sql in [
        "SELECT FROM generate_series(1, 100000) g WHERE g < 0",
        "SELECT FROM generate_series(1, 300) a, generate_series(1, 300) b WHERE a + b < 0",
        "SELECT FROM generate_series(1, 50) g WHERE repeat('x', 1000000 + g) = ''",
        "INSERT INTO t SELECT generate_series(1, 100000)",
    ] {
        let mut fixture = Fixture { yields_max: 5, ..Fixture::new() };
        assert!(fixture.poll(sql).is_pending(), "{sql}");
        assert_eq!(fixture.session.account.bytes(), 0);
    }
}

#[test]
fn an_expression_that_waits_repeats_no_effect() {
    let mut fixture = Fixture::new();
    fixture.rows("SELECT random() + (SELECT n) + random() + (SELECT random()) FROM t");
    assert_eq!(fixture.session.randoms_drawn, 3 * 2 + 1);
}

/// A statement yields after a fixed amount of work, so the yields measure it.
#[test]
fn running_and_sliding_sums_take_linear_time() {
    for frame in [
        "",
        "ROWS 1000 PRECEDING",
        "RANGE BETWEEN 1000 PRECEDING AND UNBOUNDED FOLLOWING EXCLUDE TIES",
    ] {
        let sql =
            format!("SELECT sum(g) OVER (ORDER BY g {frame}) FROM generate_series(1, 2000) g");
        let mut fixture = Fixture { yields_max: 30, ..Fixture::new() };
        assert!(matches!(fixture.poll(&sql), Poll::Ready(Ok(_))), "{frame}");
    }
}

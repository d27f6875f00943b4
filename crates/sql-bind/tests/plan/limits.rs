use quorate_sql_types::SqlState;

use crate::fixture::Fixture;

fn list(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((1..=count).map(item)).join(separator)
}

fn nested(depth: usize, [open, middle, close]: [&str; 3]) -> String {
    format!("{}{middle}{}", open.repeat(depth), close.repeat(depth))
}

/// Plans on a stack of a session's size.
fn explain(sql: String) -> Result<String, SqlState> {
    let work = move || Fixture::standard().explain(&sql).map_err(|error| error.code);
    std::thread::Builder::new().stack_size(256 << 20).spawn(work).unwrap().join().unwrap()
}

#[test]
fn ten_thousand_alternatives_become_keys() {
    let keys = list(10_000, " OR ", |n| format!("a = {n} AND b = 1"));
    assert!(explain(format!("SELECT c FROM t WHERE {keys}")).unwrap().ends_with("; 9992 more"));
}

#[test]
fn all_parameters_fit_one_list() {
    let plan =
        explain(format!("SELECT c FROM t WHERE a IN ({})", list(65_535, ",", |n| format!("${n}"))));
    assert!(plan.unwrap().contains("Keys: a = ANY"));
    assert_eq!(explain("SELECT $65536".into()), Err(SqlState::UNDEFINED_PARAMETER));
}

#[test]
fn a_chain_of_many_tables_needs_no_product() {
    let chain = |count| {
        let tables = list(count, ", ", |n| format!("t t{}", n * 37 % count));
        explain(format!(
            "SELECT FROM {tables} WHERE {}",
            list(count - 1, " AND ", |n| format!("t{n}.a = t{}.c", n - 1))
        ))
    };
    assert_eq!(chain(128).unwrap().matches("Match:").count(), 127);
    assert_eq!(chain(129), Err(SqlState::STATEMENT_TOO_COMPLEX));
}

#[test]
fn shorthands_cannot_grow_without_bound() {
    let sql = format!("SELECT {} FROM t", nested(40, ["(", "a = 1", ") IN (a = 2, a = 3)"]));
    assert_eq!(explain(sql), Err(SqlState::STATEMENT_TOO_COMPLEX));
}

#[test]
fn rewrites_do_not_take_exponential_time() {
    let alternatives = list(60, " AND ", |n| format!("(a = {n} OR b = {n})"));
    for sql in [
        nested(60, ["SELECT a + a AS a FROM (", "TABLE t", ") s WHERE a = 1"]),
        nested(60, ["SELECT t.a FROM t LEFT JOIN (", "TABLE t", ") s USING (a)"]),
        nested(60, ["SELECT min(a) FROM t WHERE a > (", "SELECT 1", ")"]),
        nested(40, ["SELECT DISTINCT a, b FROM (", "TABLE t", ") s"])
            + &format!(" WHERE {alternatives} ORDER BY a LIMIT 1"),
        format!("SELECT FROM t WHERE a = 0 OR {alternatives}"),
    ] {
        explain(sql).unwrap();
    }
}

#[test]
fn the_deepest_statements_fit_the_stack() {
    let tables = list(2_400, ", ", |n| format!("w{n} AS (SELECT a FROM w{} LIMIT 1)", n - 1));
    explain(format!("WITH w0 AS (TABLE t), {tables} TABLE w2400")).unwrap();
    explain(format!("SELECT {} FROM t", nested(1_990, ["abs(", "a", ")"]))).unwrap();
    explain(nested(1_990, ["", "SELECT 1", " UNION ALL SELECT 1"])).unwrap();
}

//! The files in `tests/sql/logic` compare the rest of the grammar with PostgreSQL.

use quorate_sql_parser::{DEPTH_MAX, parse, parse_expression};
use quorate_sql_types::SqlState;

/// Sessions have stacks of this size.
fn on_large_stack(test: fn()) {
    std::thread::Builder::new().stack_size(256 << 20).spawn(test).unwrap().join().unwrap();
}

/// `precedence.sql` records the table, and explains its letters.
#[test]
fn each_pair_of_operators_groups_as_in_postgresql() {
    let table = Vec::from_iter(
        include_str!("precedence.txt").lines().map(|line| line.split_once(' ').unwrap()),
    );
    assert_eq!(table.len(), table[0].0.len());
    for (letters, first) in &table {
        for (letter, (_, second)) in
            letters.chars().zip(&table).filter(|(letter, _)| *letter != '-')
        {
            let text = format!("{first}{}", &second[1..]);
            let plain = parse_expression(&text);
            assert_eq!(plain.is_err(), letter == '!', "{text}");
            let grouped = match letter {
                // These chains are flat.
                'L' if text == "x OR x OR x" || text == "x AND x AND x" => continue,
                'L' => format!("({first}){}", &second[1..]),
                'R' => format!("{}({second})", &first[..first.len() - 1]),
                _ => continue,
            };
            assert!(plain == parse_expression(&grouped), "{text} should mean {grouped}");
        }
    }
}

#[test]
fn every_kind_of_nesting_has_a_limit_and_needs_no_backtracking() {
    on_large_stack(|| {
        for [start, open, middle, close] in [
            ["SELECT ", "(", "1", ")"],
            ["SELECT ", "(", "(SELECT 1)", " + 1)"],
            ["SELECT ", "", "1", " + 1"],
            ["SELECT ", "", "1", "::int"],
            ["SELECT ", "", "(x)", ".y"],
            ["SELECT ", "NOT ", "x", ""],
            ["SELECT ", "+", "x", ""],
            ["SELECT ", "f(", "1", ")"],
            ["SELECT ARRAY", "[", "1", "]"],
            ["", "(", "SELECT", ")"],
            ["", "", "SELECT", " UNION SELECT"],
            ["", "WITH w AS (", "SELECT", ") SELECT"],
            ["SELECT FROM ", "(", "(SELECT) s", " CROSS JOIN t)"],
            ["SELECT FROM ", "", "t", " CROSS JOIN t"],
            ["SELECT FROM ", "t JOIN ", "t", " ON true"],
        ] {
            let nested = |depth: u32| {
                let [open, close] = [open, close].map(|part| part.repeat(depth as usize));
                parse(&format!("{start}{open}{middle}{close}")).err().map(|error| error.code)
            };
            assert_eq!(nested(DEPTH_MAX / 3), None, "{open}{close}");
            assert_eq!(nested(DEPTH_MAX), Some(SqlState::STATEMENT_TOO_COMPLEX), "{open}{close}");
        }
    });
}

#[test]
fn chains_inside_parentheses_add_up() {
    on_large_stack(|| {
        let chain = " + 1".repeat(DEPTH_MAX as usize * 2 / 3);
        assert!(parse_expression(&format!("(1{chain}) * (1{chain})")).is_ok());
        assert!(parse_expression(&format!("(1{chain}){chain}")).is_err());
    });
}

#[test]
fn statements_know_their_text() {
    let text = "; SELECT ';' /* ; */ ;; VALUES (1) -- ;";
    let spans = parse(text).unwrap().into_iter().map(|parsed| &text[parsed.span]);
    assert_eq!(Vec::from_iter(spans), ["SELECT ';'", "VALUES (1)"]);
}

#[test]
fn fuzz_queries() {
    let samples = [
        r#"SELECT E'\x41\u00e9\101', U&'!0061' UESCAPE '!', $a$b$a$, "é""""#,
        "SELECT 0x1F, 1_0.5e-3 /* /* */ */",
        "SELECT a[1:2], (b).c, -$1::numeric(3,1)[], interval '1' day to second(2), x<>-1 -- end",
        "SELECT CASE a WHEN 1 THEN trim(FROM b) END, f(DISTINCT a ORDER BY b) FILTER (WHERE c)",
        "WITH RECURSIVE r (n) AS (VALUES (1) UNION TABLE r) SELECT FROM r LIMIT 1 FOR UPDATE OF r",
        "WITH RECURSIVE a AS (TABLE b) SEARCH DEPTH FIRST BY n SET s, b AS (SELECT) TABLE a",
        "WITH RECURSIVE a AS (TABLE a) CYCLE n, m SET c TO 1 DEFAULT 0 USING p TABLE a",
        "SELECT FROM ((SELECT) a LEFT JOIN f(1) WITH ORDINALITY b USING (c)) WHERE d NOT IN (1, 2)",
        "INSERT INTO t (a) VALUES (DEFAULT) ON CONFLICT (a) DO UPDATE SET (b) = ROW(1) RETURNING *",
        "UPDATE t SET a[1] = 2 FROM u WHERE a BETWEEN 1 AND 2; DELETE FROM ONLY t USING u",
    ];
    quorate_fuzz::fuzz(1, &samples, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Err(error) = parse(&text) else { return true };
        assert!(
            error.position.is_none_or(|position| position as usize <= text.chars().count() + 1)
        );
        false
    });
}

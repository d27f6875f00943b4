//! Which literals of a text become parameters.

use quorate_sql_parser::{Literal, Template, parse};

/// Each `?` in the pattern is the literal 7, and must become a parameter. Other literals must stay.
#[test]
fn only_values_become_parameters() {
    for pattern in [
        "SELECT 1, a = 2 FROM t WHERE a = ? AND b > 3 AND c = -? ORDER BY 1, b = 4 LIMIT 5",
        "update t set a = a + -?, b = ?::numeric(3, 1) from u where a + 1 = ? returning a = 1;",
        "INSERT INTO t (a) VALUES (?, f(1, 2), ARRAY[1, 2]), (-?, interval '1 day', 2147483648)",
        "INSERT INTO t VALUES (?) ON CONFLICT (a) WHERE b = 1 DO UPDATE SET b = ? WHERE c = ?",
        "UPDATE t SET a = '1' BETWEEN b AND c WHERE d = ?",
        "DELETE FROM t WHERE a = ? AND b = '{1}'[1] AND c = -9223372036854775808",
    ] {
        let template = Template::of(&pattern.replace('?', "7")).unwrap();
        let mut expected = pattern.to_owned();
        for number in 1..=pattern.matches('?').count() {
            expected = expected.replacen('?', &format!(" ${number} "), 1);
        }
        assert_eq!(template.text, expected);
    }
}

#[test]
fn literals_keep_their_values() {
    let template = Template::of("INSERT INTO t VALUES (0x10, 1_0.5, E'a\\n''', $$b$$)").unwrap();
    let strings = ["a\n'", "b"].map(|text| Literal::String(text.into()));
    assert_eq!(template.literals[..2], [Literal::Integer(16), Literal::Number("10.5".into())]);
    assert_eq!(template.literals[2..], strings);
}

#[test]
fn other_texts_have_no_template() {
    for text in [
        "",
        "SELECT 1",
        "SET a = 1",
        "EXPLAIN SELECT FROM t WHERE a = 1",
        "SELECT FROM t WHERE a = 1 AND b = $1",
        "SELECT FROM t WHERE a = 1; SELECT",
        "SELECT FROM t WHERE a = '",
    ] {
        assert_eq!(Template::of(text), None, "{text}");
    }
}

#[test]
fn fuzz_templates() {
    let seeds = [
        "UPDATE t SET a = a + -1, b = 'x'::text WHERE c = 2.5 RETURNING a;",
        "INSERT INTO t VALUES (1, 'a'), (-2, $$b$$) ON CONFLICT (a) DO UPDATE SET b = 3",
    ];
    quorate_fuzz::fuzz(3, &seeds, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Some(template) = Template::of(&text) else { return false };
        let is_valid = parse(&template.text).is_ok();
        assert!(!is_valid || parse(&text).is_ok(), "{text}");
        is_valid
    });
}

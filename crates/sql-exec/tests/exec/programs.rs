use quorate_sql_exec::load_program;
use quorate_sql_types::{SqlState, Value};

use crate::fixture::Fixture;

fn program_of(sql: &str, expected: &[&str]) -> Vec<u8> {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.rows(sql), expected);
    fixture.storage.last_program
}

/// Nodes of two versions exchange these bytes.
#[test]
fn the_format_is_stable_and_has_a_version() {
    let mut code =
        program_of("SELECT id > 1, sum(n) FROM t WHERE n + 1 IN (21, 31) GROUP BY 1", &["(t,50)"]);
    let sample = b"\x01\x05\x17\x10\x02\x04\x01+\x02\x17\x17\x17\x17\xe6\x11\x17\x00\x17\x02\x02\
        \x01\x17\x00\x00\x01\x81\x17\x00\x00\x077\x05\x02\x02\x04\x95\x9f\xef\x07\x00\x03\
        \x05\x04\x10\x02\x02\x00\x17\x00\x00\x01\x81\x17\x00\x01\x03sum\x01\x17\
        \x17\xe6\x11\xe6\x11\x14\x00\x01\x02\x01\x17\x00\x00";
    assert_eq!(code, sample);
    code[0] += 1;
    let error = load_program(&code).err().unwrap();
    assert_eq!(error.code, SqlState::FEATURE_NOT_SUPPORTED);
    assert!(error.message.starts_with("version 2 "));
}

#[test]
fn a_deep_condition_stays_on_the_clients_node() {
    let at_depth = |depth| {
        program_of(&format!("SELECT id FROM t WHERE n{} = 10", " + 0".repeat(depth)), &["(1)"])
    };
    assert!(!at_depth(22).is_empty());
    assert!(at_depth(23).is_empty());
}

#[test]
fn fuzz_programs() {
    let samples = [
        program_of("SELECT id FROM t WHERE n::text LIKE '1%' OR nullif(-n, 1) IS NULL", &["(1)"]),
        program_of(
            "SELECT count(*) FILTER (WHERE n > ALL ('{1,20}')), max(n * 0.5) FROM t",
            &["(1,15.0)"],
        ),
    ];
    quorate_fuzz::fuzz(1, &samples, |code| {
        let Ok(mut program) = load_program(code) else { return false };
        let row = [Value::Int(1), Value::Int(10)];
        program.matches(&row).and(program.accumulate(&row)).and(program.finish()).is_ok()
    });
}

#[test]
fn stored_and_sent_types_match_their_samples() {
    let mut samples = format_samples::Samples::default();
    samples.give("sql_functions::SerialForm", b"\x03mod\x02\x17\x17\x17\x17\xE6\x11\x17\x00");
    samples.give("sql_exec::SentOp Collate", b"\x131 und icu:und bytes");
    samples.give(
        "sql_exec::SentOp CollatedCall",
        b"\x05lower\x01\x19\x19\xE6\x11\xE6\x11\x19\x00\x101 C simple bytes",
    );
    samples.add::<quorate_sql_exec::SentProgram>();
    samples.check();
}

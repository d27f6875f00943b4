//! Golden scripts of the state machine, and checks of its stored form.

mod deletions;
mod large;
mod levels;
mod replay;
mod script;
mod streams;

use bytes::Bytes;
use quorate_range_mvcc::{Store, keys_of_lost_intents, split_point, stored_bytes};
use quorate_range_placement::Span;

use script::Runner;

#[test]
fn scripts() {
    for script in std::fs::read_dir("tests/scripts").unwrap() {
        goldenscript::run(&mut Runner::new(), script.unwrap().path()).unwrap();
    }
}

#[test]
fn all_rows_of_a_key_lie_on_one_side_of_every_split() {
    let keys = ["", "\0", "\0\0", "\0\x01", "\x01", "a", "a\0", "a\0a", "aa"];
    let mut runner = Runner::new();
    let mut sizes_before = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        sizes_before.push(runner.state.bytes());
        for number in [2 * index + 2, 2 * index + 3] {
            runner.execute(&format!(
                "commit_one id={number} at={number} home={key:?} {:?}",
                format!("{key}=v")
            ));
        }
    }
    let view = runner.engine.reader.view();
    for (key, size_before) in keys.into_iter().zip(sizes_before).skip(1) {
        assert_eq!(stored_bytes(&view, &Span::new("", key)).unwrap(), size_before);
        let point = split_point(&view, &Span::all(), size_before - 1).unwrap().unwrap();
        assert_eq!((point.key, point.left_bytes), (key.into(), size_before));
        assert_eq!(split_point(&view, &Span::of_key(key.as_bytes()), 1).unwrap(), None);
    }
    assert_eq!(split_point(&view, &Span::all(), u64::MAX).unwrap().unwrap().key, "aa");
}

#[test]
fn a_malformed_or_newer_row_is_an_error() {
    let mut runner = Runner::new();
    let mut read = |value: &'static [u8]| {
        runner.engine.writer.put(Bytes::from_static(b"\x10a"), value.into());
        Store::new(&runner.engine.writer, &Span::all(), &runner.state).key_state(&"a".into())
    };
    read(&[1, 0, 0, 0, 0, 0, 0, 0]).unwrap();
    for malformed in [&[][..], &[0], &[1, 0], &[1, 0, 0, 0, 0, 0, 0, 0, 0]] {
        assert!(read(malformed).unwrap_err().is_damage());
    }
    let newer = read(&[2]).unwrap_err();
    assert!(!newer.is_damage());
    assert!(newer.to_string().contains("has format 2"));
}

#[test]
fn a_commit_in_one_round_checks_a_bounded_number_of_keys() {
    let mut runner = Runner::new();
    let rows = String::from_iter((0..1025).map(|key| format!(" 'k{key}=v'")));
    runner.execute(&format!("commit_one id=1 at=2{rows}"));
    let output = runner.execute("commit_one id=2 at=4 snapshot=3 reads='k..l' 'a=1'");
    assert!(output.contains("ReadsUnchecked"), "{output}");
}

#[test]
fn lost_intents_name_the_keys_that_may_lack_a_commit() {
    let mut runner = Runner::new();
    let lost = [("\x10d", "\x10e"), ("\x11z", "\x12f"), ("\x13p", "\x13q")];
    let lost = lost.map(|(start, end)| Bytes::from(start)..Bytes::from(end));
    let keys = |runner: &Runner| keys_of_lost_intents(&Span::new("b", "x"), &runner.state, &lost);
    assert_eq!(keys(&runner), [Span::new("b", "d"), Span::new("e", "f")]);
    runner.execute("prepare_batch id=1 'g=1' 'p=1'");
    assert_eq!(keys(&runner), [Span::new("b", "d"), Span::new("e", "q")]);
}

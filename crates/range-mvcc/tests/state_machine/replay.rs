//! What a damaged range makes of its unapplied commands.

use bytes::Bytes;
use quorate_range_mvcc::{RangeState, Replay};
use quorate_range_placement::{Span, Timestamp};

use crate::script::Runner;

/// Gaps in the engine's tables.
const ROW_K: [&str; 2] = ["\x10k", "\x10l"];
const HISTORY_K: [&str; 2] = ["\x11k", "\x11l"];
const RECORDS_H: [&str; 2] = ["\x14h", "\x14i"];

/// The range has the keys before `m`, and has stored a commit at 10 and these commands.
fn damaged(stored: &[&str], [start, end]: [&'static str; 2]) -> (Runner, Replay) {
    let mut runner = Runner::new();
    for line in ["commit_one id=99 at=10 'a=0'"].iter().chain(stored) {
        runner.execute(line);
    }
    let mut replay =
        Replay::new(&Span::new("", "m"), &runner.state, vec![Bytes::from(start)..end.into()]);
    replay.add_stored_intents(&runner.engine.writer, &runner.state).unwrap();
    (runner, replay)
}

/// Adds the log, checks the listed keys, accepts the loss, and returns the outcomes of the log.
fn recover(mut runner: Runner, mut replay: Replay, log: &[&str], listed: &[Span]) -> Vec<String> {
    let commands = Vec::from_iter(log.iter().map(|line| runner.parse(line)));
    commands.iter().for_each(|command| replay.add(command));
    assert_eq!(replay.undone_spans(), listed);
    replay.accept_loss(&mut runner.engine.writer, &mut runner.state, Timestamp(50)).unwrap();
    commands.iter().map(|command| runner.apply(command)).collect()
}

fn keys(keys: &[&str]) -> Vec<Span> {
    keys.iter().map(|key| Span::of_key(key.as_bytes())).collect()
}

#[test]
fn an_undone_transaction_lists_its_stored_and_logged_intents() {
    let (runner, replay) = damaged(&["prepare id=1 start=11 'b=1'", "prepare id=2 'e=1'"], ROW_K);
    let log = [
        "prepare id=1 start=11 'c=1'",
        "commit_one id=1 start=11 at=12 'd=1' 'k=1'",
        "commit id=2 at=13",
    ];
    let outcomes = recover(runner, replay, &log, &keys(&["b", "c", "d"]));
    assert_eq!(outcomes, ["done", "aborted", "committed at 13"]);
}

#[test]
fn lost_history_undoes_only_the_transactions_that_began_before_it() {
    let (runner, replay) = damaged(&[], HISTORY_K);
    let log = ["commit_one id=1 start=5 at=12 'b=1'", "commit_one id=2 start=11 at=13 'c=1'"];
    let outcomes = recover(runner, replay, &log, &keys(&["b"]));
    assert!(!outcomes[0].contains("committed"), "{outcomes:?}");
    assert_eq!(outcomes[1], "committed at 13");
}

#[test]
fn a_lost_record_undoes_its_commit_and_lists_the_intents_that_depend_on_it() {
    let stored = [
        "prepare id=1 home=h start=5 'b=1'",
        "abort id=1 home=h start=5",
        "prepare id=2 home=h start=11 'c=1'",
        "commit id=2 home=h start=11 at=12",
        "prepare id=3 'd=1'",
    ];
    let (runner, replay) = damaged(&stored, RECORDS_H);
    let log = ["commit id=1 home=h start=5 at=13"];
    assert_eq!(recover(runner, replay, &log, &keys(&["b", "c"])), ["aborted"]);
}

#[test]
fn a_merge_brings_the_doubt_of_the_right_half() {
    let (runner, mut replay) = damaged(&[], ["\x10p", "\x10q"]);
    replay.add_merge(&Span::new("m", "x"), &RangeState::default());
    let log = ["commit_one id=1 at=12 'b=1' 'p=1'", "commit_one id=2 at=13 'r=1'"];
    assert_eq!(recover(runner, replay, &log, &keys(&["b", "p"])), ["aborted", "committed at 13"]);
}

#[test]
fn a_log_with_unknown_entries_undoes_all_transactions() {
    let (runner, mut replay) = damaged(&[], ROW_K);
    replay.undo_all();
    let log = ["commit_one id=1 start=11 at=12 'b=1'", "commit_one id=2 start=60 at=61 'c=1'"];
    assert_eq!(recover(runner, replay, &log, &[Span::new("", "m")]), ["refused: TooOld"; 2]);
}

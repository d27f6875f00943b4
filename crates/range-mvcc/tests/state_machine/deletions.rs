//! A range whose deleted keys are moved answers like one whose keys stay.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use quorate_fuzz::Random;
use quorate_range_mvcc::{
    ChangeQuery, Decision, Direction, Fate, Filter, Journal, Query, Selection, Survey,
    TransactionId, Void, Writers,
};
use quorate_range_placement::{NodeNumber, Process, Span, Timestamp};

use crate::script::Runner;

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const STEPS: u64 = 40;

fn query(spans: Vec<Span>, direction: Direction, at: Option<u64>, selection: Selection) -> Query {
    let (rows_max, keys_max, bytes_max) = (100, 100, 10_000);
    let at = at.map(Timestamp);
    Query { spans, direction, at, own: None, pass: None, selection, rows_max, keys_max, bytes_max }
}

/// Each step has a millisecond of its own, so that the engine's tables tell them apart.
fn moment(step: u64) -> u64 {
    Timestamp::of_unix_ms(step).0
}

/// All that a reader of this moment can learn. Every intent counts as committed at its step.
fn answers(runner: &Runner, at: u64) -> String {
    let coordinator = Process { node: NodeNumber(7), boot: 9 };
    let fates = BTreeMap::from_iter((1..=STEPS).map(|number| {
        let decision = Decision::Committed { at: Timestamp(moment(number)), void: Void::default() };
        (TransactionId { number, coordinator }, Fate::Decided(decision))
    }));
    let (all, rows) = (|| vec![Span::all()], || Selection::Rows(Filter::All));
    let pairs = KEYS.chunks(2).map(|pair| Span::new(pair[0], format!("{}z", pair[1])));
    let mut text = String::new();
    for query in [
        query(all(), Direction::Forward, Some(at), rows()),
        query(all(), Direction::Backward, Some(at), rows()),
        query(all(), Direction::Forward, None, rows()),
        query(pairs.collect(), Direction::Forward, Some(at), rows()),
        query(
            KEYS.map(|key| Span::of_key(key.as_bytes())).into(),
            Direction::Forward,
            Some(at),
            rows(),
        ),
        query(all(), Direction::Forward, None, Selection::ChangedAfter(Timestamp(at))),
    ] {
        let page = runner.store().read(&query, &fates, &mut Survey::default());
        writeln!(text, "{:?}", page.unwrap()).unwrap();
    }
    for key in KEYS {
        writeln!(text, "{:?}", runner.store().key_state(&key.into()).unwrap()).unwrap();
    }
    text + &changes(runner, at)
}

fn changes(runner: &Runner, after: u64) -> String {
    let (mut text, mut resume) = (String::new(), None::<quorate_range_mvcc::ChangeStop>);
    loop {
        let start = resume.as_ref().map_or(Bytes::new(), |stop| stop.key.clone());
        let query = ChangeQuery {
            spans: vec![Span { start, ..Span::all() }],
            after: Timestamp(after),
            until: Timestamp::MAX,
            resume,
            versions_max: 2,
            bytes_max: 1000,
        };
        // It forgets everything, so the search uses the timestamps in the engine.
        let journal = Journal::new(0);
        journal.add_replica(&Span::all(), &runner.state);
        let page = runner.store().changes(&query, &journal, &Writers::default(), &BTreeMap::new());
        let page = page.unwrap();
        page.changes.iter().for_each(|change| writeln!(text, "{change:?}").unwrap());
        resume = page.stop;
        if resume.is_none() {
            return text;
        }
    }
}

fn any_claims(random: &mut Random, step: u64) -> String {
    let claims = KEYS.iter().filter_map(|key| match random.below(12) {
        0 => Some(format!(" '{key}={step}'")),
        1 | 2 => Some(format!(" '{key}-'")),
        3 => Some(format!(" '{key}'")),
        _ => None,
    });
    claims.collect()
}

#[test]
fn a_move_changes_no_outcome_and_no_read() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let [mut plain, mut moving] = [Runner::new(), Runner::new()];
        plain.execute("raise_level to=3");
        moving.execute("raise_level to=3");
        let mut prepares = Vec::new();
        for step in 1..=STEPS {
            let (at, claims) = (moment(step), any_claims(&mut random, step));
            let earlier = 1 + random.below_u64(step);
            let snapshot = moment(earlier);
            let mut lines = match random.below(6) {
                0 => vec![format!(
                    "commit_one id={step} at={at} snapshot={snapshot} reads='c..f'{claims}"
                )],
                1 => vec![format!("commit_one id={step} at={at} seen={snapshot}{claims}")],
                2 => vec![format!("commit_one id={step} at={at}{claims}")],
                // A late repetition.
                3 if !prepares.is_empty() => Vec::clone(&prepares[random.below(prepares.len())]),
                _ => {
                    let prepare = ["prepare", "prepare_batch"][random.below(2)];
                    let lines = [prepare, "resolve"]
                        .map(|name| format!("{name} id={step} at={at}{claims}"));
                    prepares.push(lines.to_vec());
                    lines.to_vec()
                }
            };
            lines.retain(|line| line.ends_with('\''));
            for line in lines {
                assert_eq!(moving.execute(&line), plain.execute(&line), "seed {seed}");
                moving.execute(&format!(
                    "move_deletions span='{}..z'",
                    KEYS[random.below(KEYS.len())]
                ));
                for at in [snapshot - 1, at] {
                    assert_eq!(answers(&moving, at), answers(&plain, at), "seed {seed}, {line}");
                }
            }
        }
        assert_ne!(moving.execute("stored"), plain.execute("stored"));
    }
}

#[test]
fn a_current_scan_passes_no_moved_key_but_dates_its_dead_spans_by_them() {
    let mut runner = Runner::new();
    runner.execute("raise_level to=3");
    runner.execute("commit_one id=1 at=10 'a=1' 'b=1' 'c=1' 'd=1'");
    runner.execute("commit_one id=2 at=20 'c-'");
    runner.execute("commit_one id=3 at=30 'b-'");
    runner.execute("move_deletions span='a..c'");
    let mut survey = Survey::new(1, Vec::new());
    let scan = query(vec![Span::all()], Direction::Forward, Some(30), Selection::Rows(Filter::All));
    runner.store().read(&scan, &BTreeMap::new(), &mut survey).unwrap().unwrap();
    assert_eq!(survey.visited_keys, 3);
    assert!(survey.dead[0].span.contains(b"b"));
    assert_eq!(survey.dead[0].since, Timestamp(30));
}

#[test]
fn a_scan_that_passes_moved_keys_dates_its_dead_spans_exactly() {
    let mut runner = Runner::new();
    for line in [
        "raise_level to=3",
        "commit_one id=1 at=10 'a=1' 'b=1' 'c=1'",
        "commit_one id=2 at=20 'a-'",
        "commit_one id=3 at=40 'c-'",
        "move_deletions span='a..z'",
    ] {
        runner.execute(line);
    }
    let mut survey = Survey::new(1, Vec::new());
    let scan = query(vec![Span::all()], Direction::Forward, Some(30), Selection::Rows(Filter::All));
    runner.store().read(&scan, &BTreeMap::new(), &mut survey).unwrap().unwrap();
    assert_eq!(survey.dead[0].since, Timestamp(20));
}

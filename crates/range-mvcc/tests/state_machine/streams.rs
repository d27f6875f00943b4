//! A stream shows exactly what a read returns, and a read of many spans what each span has.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_range_mvcc::{Direction, Fate, Filter, Query, Row, RowRef, Selection, Store, Survey};
use quorate_range_placement::{Span, Timestamp};

use crate::script::Runner;

/// Runs of settled rows between newer versions, deletions and intents, on the disk and in memory.
fn mixed_rows() -> Runner {
    let mut runner = Runner::new();
    let mut write = |command: &str, keys: &[u32], step: &str| {
        let steps = String::from_iter(keys.iter().map(|key| format!(" '{key}{step}'")));
        runner.execute(&format!("{command} home={}{steps}", keys[0]));
        if keys.len() > 20 {
            runner.engine.flusher.flush(runner.engine.writer.seal()).unwrap();
        }
    };
    write("commit_one id=1 at=10", &Vec::from_iter(10..40), "=old");
    write("commit_one id=2 at=11", &Vec::from_iter(40..60), "=old");
    write("commit_one id=3 at=12", &[14, 15, 44, 45], "-");
    write("commit_one id=4 at=30", &[22, 50], "=new");
    write("prepare id=5", &[28], "=intent");
    write("prepare id=6", &[335], "=intent");
    write("prepare id=7", &[56], "=intent");
    runner
}

fn query(spans: &[Span], at: u64) -> Query {
    Query {
        spans: spans.to_vec(),
        direction: Direction::Forward,
        at: Some(Timestamp(at)),
        own: None,
        pass: None,
        selection: Selection::Rows(Filter::All),
        rows_max: usize::MAX,
        keys_max: usize::MAX,
        bytes_max: usize::MAX,
    }
}

#[test]
fn streams_and_reads_agree_on_rows_borders_intents_and_dead_spans() {
    let (runner, all) = (mixed_rows(), Span::all());
    let mut store = Store::new(&runner.engine.writer, &all, &runner.state);
    for (at, keys_max) in [11, 20, 30].into_iter().flat_map(|at| (1..55).map(move |it| (at, it))) {
        let query = Query { keys_max, ..query(&[Span::new("11", "58")], at) };
        let mut fates = BTreeMap::new();
        loop {
            let [mut of_read, mut of_stream] = [(); 2].map(|()| Survey::new(1, Vec::new()));
            let read = store.read(&query, &fates, &mut of_read).unwrap();
            let mut rows = Vec::new();
            let mut keep = |row: RowRef<'_>| {
                let [key, value] = [row.key, row.value].map(Bytes::copy_from_slice);
                rows.push(Row { key, value, version: row.version });
            };
            let mut streamed = store.stream(&query, &fates, &mut of_stream, &mut keep).unwrap();
            streamed.iter_mut().for_each(|page| page.rows.append(&mut rows));
            assert_eq!(streamed, read, "{query:?}");
            assert_eq!(of_stream.dead, of_read.dead, "{query:?}");
            let Err(unknown) = read else { break };
            fates.extend(unknown.iter().map(|meta| (meta.id, Fate::Later)));
        }
        assert!(keys_max < 50 || fates.len() == 3);
    }
}

#[test]
fn a_read_of_many_spans_agrees_with_a_read_of_each() {
    let (runner, all) = (mixed_rows(), Span::all());
    assert!(!runner.state.has_batches(), "the spans would be read one by one");
    let mut store = Store::new(&runner.engine.writer, &all, &runner.state);
    let mut read = |query: Query| {
        let unknown = store.read(&query, &BTreeMap::new(), &mut Survey::default()).unwrap();
        let unknown = unknown.err().unwrap_or_default();
        let fates = unknown.iter().map(|meta| (meta.id, Fate::Later)).collect();
        (store.read(&query, &fates, &mut Survey::default()).unwrap().unwrap(), unknown)
    };
    for (at, stride) in [11, 20, 30].into_iter().flat_map(|at| (1..8).map(move |by| (at, by))) {
        let spans = Vec::from_iter((10..66).step_by(stride).map(|key| match key % 3 {
            0 => Span::new(key.to_string(), (key + stride.min(4)).to_string()),
            _ => Span::of_key(key.to_string().as_bytes()),
        }));
        let (pages, unknown): (Vec<_>, Vec<_>) =
            spans.chunks(1).map(|span| read(query(span, at))).unzip();
        let rows = Vec::from_iter(pages.into_iter().flat_map(|page| page.rows));
        let (page, met) = read(query(&spans, at));
        assert_eq!((&page.rows, met), (&rows, unknown.concat()), "{spans:?}");
        for rows_max in 1..rows.len() {
            let (page, _) = read(Query { rows_max, ..query(&spans, at) });
            assert_eq!(page.rows, rows[..rows_max]);
            assert_eq!(page.stopped_at.as_ref(), Some(&rows[rows_max - 1].key));
        }
    }
}

#[test]
fn a_scan_through_deleted_keys_agrees_with_an_examination_of_each() {
    let (mut runner, all) = (mixed_rows(), Span::all());
    for (at, remainders) in [(35, 0..4), (40, 4..6)] {
        let keys = (10..27).chain(29..55).filter(|key| remainders.contains(&(key % 7)));
        let steps = String::from_iter(keys.map(|key| format!(" '{key}-'")));
        assert!(
            runner.execute(&format!("commit_one id={at} at={at}{steps}")).contains("committed")
        );
    }
    runner.execute("prepare id=8 '17=again'");
    let mut store = Store::new(&runner.engine.writer, &all, &runner.state);
    for at in [30, 35, 40] {
        for (keys_max, direction) in
            (1..55).zip([Direction::Forward, Direction::Backward].repeat(27))
        {
            // A filter makes the read examine each key.
            let [fast, slow] = [Filter::All, Filter::ValuePrefix(Bytes::new())].map(|filter| {
                let (selection, spans) = (Selection::Rows(filter), [Span::all()]);
                let query = Query { keys_max, direction, selection, ..query(&spans, at) };
                let mut survey = Survey::new(1, Vec::new());
                let unknown = store.read(&query, &BTreeMap::new(), &mut survey).unwrap().err();
                let fates = unknown.iter().flatten().map(|meta| (meta.id, Fate::Later)).collect();
                (store.read(&query, &fates, &mut survey).unwrap(), unknown, survey.dead)
            });
            assert_eq!(fast, slow, "at {at}, {keys_max} keys");
        }
    }
}

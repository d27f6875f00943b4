//! A stream shows exactly what a read returns.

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

#[test]
fn streams_and_reads_agree_on_rows_borders_intents_and_dead_spans() {
    let (runner, all) = (mixed_rows(), Span::all());
    let mut store = Store::new(&runner.engine.writer, &all, &runner.state);
    for (at, keys_max) in [11, 20, 30].into_iter().flat_map(|at| (1..55).map(move |it| (at, it))) {
        let query = Query {
            spans: vec![Span::new("11", "58")],
            direction: Direction::Forward,
            at: Some(Timestamp(at)),
            own: None,
            pass: None,
            selection: Selection::Rows(Filter::All),
            rows_max: usize::MAX,
            keys_max,
            bytes_max: usize::MAX,
        };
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

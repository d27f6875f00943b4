//! Measures the engine on the real disk, in a temporary directory. One thread does all the work.
//!
//! `cargo run --release -p quorate-range-engine -F benchmarks --example engine_speed [MEBIBYTES [SECONDS]]`
//!
//! It loads 4 GiB in key order, in rows of 256 bytes, and then adds new versions of random rows for
//! a minute. It flushes each 16 MiB, and finishes all compaction after each flush. The cache has
//! 256 MiB. A minute adds little to the data, so expect more compaction in a longer run.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_disk::RealDisk;
use quorate_fuzz::Random;
use quorate_range_engine::{Config, Engine, EngineError, Maintained, Read};

/// With its key, a row has 256 bytes.
const VALUE: Bytes = Bytes::from_static(&[7; 232]);
const ROWS_PER_MEBIBYTE: usize = 4096;
const CACHE_BYTES: usize = 256 << 20;
const BUFFER_BYTES: usize = 16 << 20;
const PUTS_PER_PUBLICATION: usize = 16;
const READ_TIME: Duration = Duration::from_secs(3);

/// A table, a row and a version, the newest first.
fn key(row: usize, version: u64) -> Bytes {
    [1, row as u64, !version].map(u64::to_be_bytes).concat().into()
}

#[derive(Clone, Copy, PartialEq)]
enum Compaction {
    AfterEachFlush,
    OnlyByBackPressure,
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument =
        |at, default| std::env::args().nth(at).map_or(Ok(default), |text| text.parse::<usize>());
    let rows = argument(1, 4096)? * ROWS_PER_MEBIBYTE;
    let time = Duration::from_secs(argument(2, 60)? as u64);
    let directory = tempfile::tempdir()?;
    let engine =
        &mut Engine::create(Arc::new(RealDisk), directory.path(), Config::new(CACHE_BYTES))?;
    let mut random = Random::new(1);

    write("load", engine, (0..rows).map(|row| key(row, 0)), Compaction::AfterEachFlush)?;
    let versions = count_for(time).map(|version| key(random.below(rows), version));
    write("new versions", engine, versions, Compaction::AfterEachFlush)?;

    let view = engine.reader.view();
    for (name, rows) in [("all rows", rows), ("hot rows", rows.min(10_000))] {
        let newest = count_for(READ_TIME).map(|_| {
            let row = random.below(rows);
            view.scan(&key(row, u64::MAX), &key(row + 1, u64::MAX)).next().expect("the row exists")
        });
        read(&format!("newest version, {name}"), newest)?;
    }
    read(
        "absent keys",
        count_for(READ_TIME).map(|_| view.get(&key(random.below(rows), u64::MAX))),
    )?;
    read("full scan", view.scan(&[], &[0xff]))?;
    drop(view);

    let overwrites = count_for(time).map(|_| key(random.below(rows), 0));
    write("overwrites under back pressure", engine, overwrites, Compaction::OnlyByBackPressure)?;
    while engine.flusher.maintain()? == Maintained::More {}
    println!("  files after compaction: {} MiB", engine.reader.disk_bytes() >> 20);
    Ok(())
}

fn count_for(time: Duration) -> impl Iterator<Item = u64> {
    let start = Instant::now();
    (1..).take_while(move |_| start.elapsed() < time)
}

fn write(
    name: &str,
    engine: &mut Engine,
    keys: impl Iterator<Item = Bytes>,
    compaction: Compaction,
) -> Result<(), EngineError> {
    let (start, mut keys) = (Instant::now(), keys.peekable());
    let (mut puts, mut flushes) = (0, Vec::new());
    while let Some(key) = keys.next() {
        engine.writer.put(key, VALUE);
        puts += 1;
        if puts % PUTS_PER_PUBLICATION == 0 {
            engine.writer.publish();
        }
        if engine.writer.buffered_bytes() >= BUFFER_BYTES || keys.peek().is_none() {
            // A node's flush also has state that lies far from the rows.
            engine.writer.put(Bytes::from_static(b"\0"), VALUE);
            let flush_start = Instant::now();
            engine.flusher.flush(engine.writer.seal())?;
            flushes.push(flush_start.elapsed());
            while compaction == Compaction::AfterEachFlush
                && engine.flusher.maintain()? == Maintained::More
            {}
        }
    }
    report(name, puts, start);
    flushes.sort();
    if let Some(longest) = flushes.last() {
        let (median, mebibytes) = (flushes[flushes.len() / 2], engine.reader.disk_bytes() >> 20);
        println!("  flushes: median {median:.2?}, longest {longest:.2?}; files: {mebibytes} MiB");
    }
    Ok(())
}

fn read<T>(
    name: &str,
    mut reads: impl Iterator<Item = Result<T, EngineError>>,
) -> Result<(), EngineError> {
    let start = Instant::now();
    report(name, reads.try_fold(0, |count, read| read.map(|_| count + 1))?, start);
    Ok(())
}

fn report(name: &str, count: usize, start: Instant) {
    let seconds = start.elapsed().as_secs_f64();
    println!("{name}: {count} in {seconds:.1} s, {:.0} a second", count as f64 / seconds);
}

//! Tests of the engine through its public API, on a disk in memory.

mod model;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_disk::MemoryDisk;
use quorate_engine::{Config, Engine, EngineError, Maintained, Read};
use quorate_fuzz::Random;

type Model = BTreeMap<Bytes, Bytes>;

const DIRECTORY: &str = "engine";
/// Above all keys of the tests.
const END: &[u8] = b"\xff";

fn create(disk: &MemoryDisk) -> Result<Engine, EngineError> {
    Engine::create(Arc::new(disk.clone()), Path::new(DIRECTORY), Config::tiny())
}

fn open(disk: &MemoryDisk) -> Result<Engine, EngineError> {
    Engine::open(Arc::new(disk.clone()), Path::new(DIRECTORY), Config::tiny())
}

fn content(read: &impl Read) -> Result<Model, EngineError> {
    read.scan(b"", END).collect()
}

fn settle(engine: &mut Engine) -> Result<(), EngineError> {
    for _ in 0..10_000 {
        if engine.flusher.maintain()? == Maintained::Done {
            return Ok(());
        }
    }
    panic!("compaction does not end");
}

/// Keys rise with their numbers. The first is empty, and an odd one directly follows its even one.
fn key(number: usize) -> Bytes {
    match number {
        0 => Bytes::new(),
        _ => format!("{:05}{}", number / 2, "\0".repeat(number % 2)).into(),
    }
}

/// Deletes the key, or gives it an empty, small or large value.
fn write(engine: &mut Engine, model: &mut Model, random: &mut Random, key: Bytes) {
    if random.below(4) == 0 {
        model.remove(&key);
        engine.writer.delete(key);
    } else {
        let words = *random.choose(&[0, 1, 1, 2, 4, 16, 17]);
        let value = Bytes::from(random.number().to_le_bytes().repeat(words));
        model.insert(key.clone(), value.clone());
        engine.writer.put(key, value);
    }
}

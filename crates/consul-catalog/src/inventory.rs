//! Lists the records in a snapshot of ours or of Consul, for `consul snapshot inspect`.

use std::io::{self, BufReader, Read};

use quorate_registry::{Command, Row, Snapshot};

use crate::archive::{BYTES_MAX, MAGIC};
use crate::import;

const KEYS: &str = "KVS";

/// One record of a snapshot.
pub struct Record<'a> {
    /// Consul's name for its type, or the collection of one of our documents.
    pub kind: &'a str,
    /// Its name, if it is a key.
    pub key: Option<&'a str>,
    /// Its size before compression.
    pub bytes: u64,
}

/// Passes each record of a `state.bin` to `visit`.
pub fn list(state: &mut dyn Read, visit: &mut dyn FnMut(Record<'_>)) -> io::Result<()> {
    let mut beginning = Vec::new();
    state.take(MAGIC.len() as u64).read_to_end(&mut beginning)?;
    if beginning != MAGIC {
        return list_of_consul(&mut beginning.chain(state), visit);
    }
    Snapshot::read_commands(state, "", BYTES_MAX, |command| {
        let Command::Stage { rows, .. } = command else { return Ok(()) };
        for (name, row) in &rows {
            let bytes = postcard::to_vec(&(name, row)).map_err(io::Error::other)?.len() as u64;
            let key = if let Row::Entry(entry) = row { Some(&*entry.key) } else { None };
            visit(Record { kind: kind_of_row(row), key, bytes });
        }
        Ok(())
    })
}

fn kind_of_row(row: &Row) -> &str {
    match row {
        Row::Entry(_) => KEYS,
        Row::Session(_) => "Session",
        Row::Node(_) | Row::Service(_) | Row::Check(_) => "Register",
        Row::Document(document) => &document.collection,
        _ => "Index",
    }
}

fn list_of_consul(state: &mut dyn Read, visit: &mut dyn FnMut(Record<'_>)) -> io::Result<()> {
    // The falling limit measures each record. As in Consul, the header counts towards the first.
    let mut state = BufReader::new(state).take(u64::MAX);
    let (mut limit_before, mut number) = (state.limit(), [0]);
    import::read(&mut state)?;
    while state.read(&mut number)? == 1 {
        let (kind, record) = (kind_of_consul(number[0]), import::read(&mut state)?);
        let key = record["Key"].as_str().filter(|_| kind == KEYS);
        visit(Record { kind, key, bytes: limit_before - state.limit() });
        limit_before = state.limit();
    }
    Ok(())
}

fn kind_of_consul(number: u8) -> &'static str {
    match number {
        0 => "Register",
        2 => KEYS,
        3 => "Session",
        5 => "Tombstone",
        6 => "CoordinateBatchUpdate",
        7 => "PreparedQuery",
        9 => "Autopilot",
        12 => "Intention",
        13 => "ConnectCA",
        14 => "ConnectCAProviderState",
        15 => "ConnectCAConfig",
        16 => "Index",
        17 => "ACLToken",
        19 => "ACLPolicy",
        22 => "ConfigEntry",
        23 => "ACLRole",
        25 => "ACLBindingRule",
        27 => "ACLAuthMethod",
        29 => "ChunkingState",
        30 => "FederationState",
        31 => "SystemMetadata",
        _ => "Other",
    }
}

#[test]
fn fuzz_inventories_of_snapshots() {
    quorate_fuzz::fuzz(2, &[b"\x81\xa9LastIndex\x01\x02\x81\xa3Key\xa1a\x10\x80"], |bytes| {
        let mut total = 0;
        let listed = list(&mut &bytes[..], &mut |record| total += record.bytes);
        assert!(total <= bytes.len() as u64);
        listed.is_ok()
    });
}

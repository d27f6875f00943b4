//! A ledger as the records of a state on disk. Numbers are varints.
//!
//! ```text
//!   a value:    version u8 | content | checksum u32 of the key and the bytes before
//!   key 0       cluster | term | index | commands | level | count of series
//!   key 1       the configuration
//!   key 2       the skipped commands
//!   key 3 ...   one series each, as in a snapshot's header
//! ```
//!
//! A batch gets key 0, and the other records that have changed. A series expires only to make room for
//! another, which then takes its key. So a program never has to delete a record.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_codec::{Decoder, Malformed, put_varint};
use quorate_raft::EntryId;
use quorate_replica::protobuf::{decode_configuration, encode_configuration};
use quorate_replica::{SessionId, Sessions};

use super::Record;
use crate::ledger::{Changes, Ledger, SERIES_LIMITS};
use crate::level::Level;
use crate::skips::Skips;
use crate::snapshots::{MachineError, put_series, take_series};

const VERSION: u8 = 1;
const POSITION: u32 = 0;
const CONFIGURATION: u32 = 1;
const SKIPS: u32 = 2;
const FIRST_SERIES: u32 = 3;

/// The keys of the series. They have no gaps.
pub(crate) struct Slots {
    pub(super) cluster: u64,
    keys: BTreeMap<SessionId, u32>,
}

/// Why records are no ledger.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RecordError {
    Damaged,
    Foreign,
    Version(u8),
}

impl From<Malformed> for RecordError {
    fn from(_: Malformed) -> Self {
        Self::Damaged
    }
}

impl RecordError {
    pub(super) fn at(self, directory: &Path) -> MachineError {
        let file = directory.to_owned();
        match self {
            Self::Damaged => MachineError::Damaged { file },
            Self::Foreign => MachineError::Foreign { file },
            Self::Version(version) => MachineError::Newer { file, version },
        }
    }
}

impl Slots {
    /// The records that differ from the stored ones.
    pub(super) fn changed_records(&mut self, ledger: &Ledger) -> Vec<Record> {
        let Ledger { last, commands, level, series, .. } = ledger;
        let changes = ledger.unstored.as_ref().expect("a state on disk tracks its changes");
        let count = series.count() as u64;
        let numbers = [self.cluster, last.term.0, last.index.0, *commands, level.0.into(), count];
        let mut records = vec![record(POSITION, |bytes| {
            numbers.into_iter().for_each(|it| put_varint(bytes, it));
        })];
        if changes.configuration {
            let encoded = encode_configuration(&ledger.configuration);
            records.push(record(CONFIGURATION, |bytes| bytes.extend_from_slice(&encoded)));
        }
        if changes.skips {
            records.push(record(SKIPS, |bytes| ledger.skips.put(bytes)));
        }
        let expired = changes.series.iter().filter(|id| series.answered_below(**id).is_none());
        let mut free = Vec::from_iter(expired.filter_map(|id| self.keys.remove(id)));
        for row in changes.series.iter().filter_map(|&id| series.row(id)) {
            let unused = FIRST_SERIES + self.keys.len() as u32;
            let key = *self.keys.entry(row.id).or_insert_with(|| free.pop().unwrap_or(unused));
            records.push(record(key, |bytes| put_series(bytes, &row)));
        }
        assert!(free.is_empty(), "a new series replaces each expired one");
        records
    }
}

fn record(key: u32, put_content: impl FnOnce(&mut Vec<u8>)) -> Record {
    /// Enough for a position, or a series with a short response.
    const USUAL_BYTES: usize = 64;
    let mut value = Vec::with_capacity(USUAL_BYTES);
    value.push(VERSION);
    put_content(&mut value);
    value.extend(checksum(key, &value));
    Record { key, value }
}

fn checksum(key: u32, bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&key.to_le_bytes()), bytes).to_le_bytes()
}

fn content(Record { key, value }: &Record) -> Result<Decoder<'_>, RecordError> {
    let intact = value.split_last_chunk().filter(|(bytes, sum)| **sum == checksum(*key, bytes));
    match intact.and_then(|(bytes, _)| bytes.split_first()) {
        Some((&VERSION, content)) => Ok(Decoder::new(content)),
        Some((&version, _)) => Err(RecordError::Version(version)),
        None => Err(RecordError::Damaged),
    }
}

/// Without records, it is the ledger before the first entry.
pub(super) fn read(mut records: Vec<Record>, cluster: u64) -> Result<(Ledger, Slots), RecordError> {
    let mut slots = Slots { cluster, keys: BTreeMap::new() };
    if records.is_empty() {
        let all = Changes { configuration: true, skips: true, ..Changes::default() };
        return Ok((Ledger { unstored: Some(all), ..Ledger::default() }, slots));
    }
    records.sort_unstable_by_key(|record| record.key);
    let has_all_keys = records.iter().zip(0..).all(|(record, key)| record.key == key);
    let ([position, configuration, skips, series @ ..], true) = (&records[..], has_all_keys) else {
        return Err(RecordError::Damaged);
    };
    let mut position = content(position)?;
    if position.varint()? != cluster {
        return Err(RecordError::Foreign);
    }
    let last = EntryId::new(position.varint()?, position.varint()?);
    let (commands, level) = (position.varint()?, position.varint()?.try_into().unwrap_or(u8::MAX));
    let level = Level::known(level).ok_or(RecordError::Version(level))?;
    let mut rows = Vec::with_capacity(series.len());
    for record in series {
        let row = take_series(&mut content(record)?)?;
        slots.keys.insert(row.id, record.key);
        rows.push(row);
    }
    // A series from after the position shows a batch that was not atomic.
    let is_whole = position.varint()? == rows.len() as u64 && slots.keys.len() == rows.len();
    if !is_whole || rows.iter().any(|row| row.used > last.index) {
        return Err(RecordError::Damaged);
    }
    let configuration = decode_configuration(content(configuration)?.rest());
    let ledger = Ledger {
        last,
        configuration: configuration.ok_or(RecordError::Damaged)?,
        commands,
        level,
        series: Sessions::from_rows(SERIES_LIMITS, rows),
        skips: Skips::take(&mut content(skips)?)?,
        unstored: Some(Changes::default()),
    };
    Ok((ledger, slots))
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Configuration, LogIndex, NodeId};

    use super::*;
    use crate::position::Position;

    const CLUSTER: u64 = 9;

    /// A ledger, and the table in which a program keeps its records.
    struct Table {
        ledger: Ledger,
        slots: Slots,
        values: BTreeMap<u32, Vec<u8>>,
    }

    impl Table {
        fn new() -> Self {
            let (ledger, slots) = read(Vec::new(), CLUSTER).unwrap();
            Self { ledger, slots, values: BTreeMap::new() }
        }

        fn begin_series(&mut self, count: usize) {
            for _ in 0..count {
                self.ledger.last = EntryId::new(1, self.ledger.last.index.0 + 1);
                self.ledger.begin_series::<()>(self.ledger.last.index, Some(4));
            }
        }

        /// Returns the number of changed records.
        fn store(&mut self) -> usize {
            let changed = self.slots.changed_records(&self.ledger);
            self.values.extend(changed.iter().map(|it| (it.key, it.value.clone())));
            self.ledger.unstored = Some(Changes::default());
            assert!(read(self.records(), CLUSTER).unwrap().0 == self.ledger);
            changed.len()
        }

        fn records(&self) -> Vec<Record> {
            self.values.iter().map(|(&key, value)| Record { key, value: value.clone() }).collect()
        }
    }

    fn sample() -> Vec<Record> {
        let mut table = Table::new();
        table.begin_series(1);
        table.ledger.configure(&Configuration::of_voters([NodeId(1)]));
        table.ledger.skips = Skips::unknown_through(LogIndex(0));
        table.ledger.skips.add(Position::within(EntryId::new(1, 1), 2), None);
        table.store();
        table.records()
    }

    #[test]
    fn records_keep_their_bytes() {
        let values: [&[u8]; 4] = [
            b"\x01\x09\x01\x01\x00\x01\x01V7yI",
            b"\x01\x0a\x01\x01\x22\x02\x08\x01\x80\x99uR",
            b"\x01\x00\x01\x02\x02\x09\x0fZ\x0d",
            b"\x01\x01\x01\x04\x00<R\xd5\xac",
        ];
        assert_eq!(Vec::from_iter(sample().into_iter().map(|record| record.value)), values);
    }

    #[test]
    fn a_new_series_takes_the_key_of_an_expired_one() {
        let mut table = Table::new();
        table.begin_series(SERIES_LIMITS.sessions_max - 1);
        table.store();
        assert_eq!(table.store(), 1);
        table.begin_series(3);
        assert_eq!(table.store(), 4);
        assert_eq!(table.values.len(), 16_387);
    }

    #[test]
    fn missing_changed_and_foreign_records_are_refused() {
        for number in 0..sample().len() {
            let (mut shorter, mut changed) = (sample(), sample());
            shorter.remove(number);
            changed[number].value[1] ^= 1;
            for records in [shorter, changed] {
                assert_eq!(read(records, CLUSTER).err(), Some(RecordError::Damaged));
            }
        }
        assert_eq!(read(sample(), CLUSTER + 1).err(), Some(RecordError::Foreign));
    }

    #[test]
    fn fuzzed_records_are_read_or_refused() {
        for (key, original) in (0..).zip(sample()) {
            quorate_fuzz::fuzz(1, &[content(&original).unwrap().rest()], |content| {
                let mut records = sample();
                records[key as usize] = record(key, |bytes| bytes.extend(content));
                read(records, CLUSTER).is_ok()
            });
        }
    }
}

//! The format of the manifest. Its version also covers the tables.
//!
//! ```text
//! manifest   "QRTE" | version u32 | next table number | run | run | ... | CRC-32C u32
//! run        count of tables | table | table | ...
//! table      number | root's offset | root's length | values | tombstones | first key | last key
//! ```
//!
//! Numbers without a type are varints, and a key follows its length. The newest run comes first,
//! and the last `LEVELS` runs are the levels. Later versions must keep magic, version and checksum
//! in place, so that a flipped bit never looks like a newer format.

use std::path::Path;

use quorate_codec::{Decoder, Malformed, put_bytes, put_varint};

use crate::error::{Damage, EngineError};
use crate::table::{Extent, Summary};

const MAGIC: [u8; 4] = *b"QRTE";
const VERSION: u32 = 1;
pub(crate) const LEVELS: usize = 7;

pub(crate) struct Manifest {
    pub(crate) next_table: u64,
    pub(crate) runs: Vec<Vec<Summary>>,
}

impl Default for Manifest {
    fn default() -> Self {
        Self { next_table: 0, runs: vec![Vec::new(); LEVELS] }
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, VERSION.to_le_bytes()].concat();
        put_varint(&mut out, self.next_table);
        for run in &self.runs {
            put_varint(&mut out, run.len() as u64);
            for table in run {
                put_varint(&mut out, table.number);
                table.root.encode(&mut out);
                put_varint(&mut out, table.values);
                put_varint(&mut out, table.tombstones);
                put_bytes(&mut out, &table.first);
                put_bytes(&mut out, &table.last);
            }
        }
        out.extend(crc32c::crc32c(&out).to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8], file: &Path) -> Result<Self, EngineError> {
        let (content, sum) =
            bytes.split_last_chunk().ok_or_else(|| Damage::Length.in_file(file))?;
        if crc32c::crc32c(content) != u32::from_le_bytes(*sum) {
            return Err(Damage::Checksum(0).in_file(file));
        }
        let mut input = Decoder::new(content);
        let manifest = match (input.array(), input.u32()) {
            (Ok(MAGIC), Ok(VERSION)) => Self::decode_body(input).ok().filter(Self::is_consistent),
            (Ok(MAGIC), Ok(found)) if found > VERSION => {
                return Err(EngineError::NewerFormat { file: file.into(), found, known: VERSION });
            }
            _ => None,
        };
        manifest.ok_or_else(|| Damage::Malformed.in_file(file))
    }

    fn decode_body(mut input: Decoder<'_>) -> Result<Self, Malformed> {
        let next_table = input.varint()?;
        let mut runs = Vec::new();
        while !input.is_empty() {
            let mut run = Vec::new();
            for _ in 0..input.varint()? {
                run.push(Summary {
                    number: input.varint()?,
                    root: Extent::decode(&mut input)?,
                    values: input.varint()?,
                    tombstones: input.varint()?,
                    first: input.bytes()?.into(),
                    last: input.bytes()?.into(),
                });
            }
            runs.push(run);
        }
        Ok(Self { next_table, runs })
    }

    fn is_consistent(&self) -> bool {
        let Some((fresh, _)) = self.runs.split_last_chunk::<LEVELS>() else { return false };
        let mut tables = self.runs.iter().flatten();
        fresh.iter().all(|run| !run.is_empty())
            && tables.all(|table| table.number < self.next_table && table.first <= table.last)
            && self.runs.iter().all(|run| run.is_sorted_by(|left, right| left.last < right.first))
    }
}

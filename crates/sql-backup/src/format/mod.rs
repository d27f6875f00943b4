//! The bytes of a backup. Does no IO.
//!
//! ```text
//! manifest    "QRTSQLBK", format u32, postcard of `Manifest`, from format 2 on also of its
//!             `Timeline` and its list of `IndexFile`, SHA-256 of all that
//! index       postcard of a list of `PartFile`
//! data file   blocks, each a length u32 and that many bytes of DEFLATE
//! block       postcard of one `Entry` after the other
//! ```
//!
//! Numbers are little-endian. Every format keeps the first 12 and the last 32 bytes of the manifest.
//! Through all files of a backup, entries ascend by key, and then by timestamp.
//!
//! A block has about 1 MiB of entries, a data file at most 8 MiB, and an index lists up to 1,024
//! data files. Small files keep memory bounded, are verified before any of their bytes is used, and
//! need no multipart upload. A reader holds one index at a time, and skips the indexes without a
//! needed storage. `format_1.txt` has a sample. Format 3 has the bytes of format 2, but other [names](Naming).
//!
//! The timeline lists the doubtful times up to the backup. A restore checks a time against the
//! newest readable manifest of the series, and against the cluster's own timeline if the series is
//! its own.
//!
//! Each descriptor names its format level, so a chain continues across an upgrade. A restore writes
//! descriptors at the level of its own cluster. It stops before the first write if the program
//! cannot read a descriptor (0A000), or if that level cannot store it (55000).

mod name;
#[cfg(test)]
mod tests;

use std::io::{Read as _, Write as _};
use std::ops::RangeInclusive;

use bytes::{Buf as _, Bytes};
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use quorate_range_placement::{Timeline, Timestamp};
use quorate_sql_schema::StorageId;
use quorate_sql_store::{history, transfer};
use serde::{Deserialize, Serialize};

pub(crate) use self::name::{Claim, Name, Naming, Role, Seal, Series};

const MAGIC: &[u8; 8] = b"QRTSQLBK";
const FORMAT: u32 = 3;
/// Format levels 2 and 3 write this, whose files are [numbered](Naming::Numbered).
const SECOND_FORMAT: u32 = 2;
/// Format level 1 wrote this, which has no timeline and no indexes.
const FIRST_FORMAT: u32 = 1;
const _: () = assert!(transfer::FORMAT == 1, "backups contain rows, so raise FORMAT too");

/// A block ends once its keys and values have this size.
pub(crate) const BLOCK_BYTES: usize = 1 << 20;
pub(crate) const BLOCK_ENTRIES_MAX: usize = 8192;
/// Leaves room for the largest entry, and for the lengths and timestamps of all others.
const BLOCK_BYTES_MAX: usize = 2 * BLOCK_BYTES + quorate_range_txn::VALUE_BYTES_MAX;
/// One request of S3 takes such a file, so a crash leaves no unlisted parts.
pub(crate) const FILE_BYTES_MAX: usize = 8 << 20;
/// An index then has about 50 KiB, and so has the manifest of a million files.
pub(crate) const INDEX_FILES_MAX: usize = 1024;
/// Enough for a million files in format 1.
pub(crate) const MANIFEST_BYTES_MAX: usize = 64 << 20;
/// Stands for the keys of descriptors, which come before all storages.
pub(crate) const CATALOG: StorageId = StorageId(0);

pub(crate) type Checksum = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// The location does not list it.
    #[error("is missing")]
    Missing,
    /// It was cut off, or has grown.
    #[error("is damaged: it has the wrong length")]
    Length,
    /// Some of its bytes have changed.
    #[error("is damaged: it does not match its checksum")]
    Checksum,
    /// It cannot be decoded, or belongs to another backup.
    #[error("is damaged: it has other content than its name says")]
    Content,
    /// A later release has written it.
    #[error(
        "has format {0}, but this release reads only formats up to {FORMAT}: use a newer release"
    )]
    Newer(u32),
}

/// Written last, so only a backup with a manifest counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) name: Name,
    /// The position of an incremental backup's predecessor.
    pub(crate) after: Option<Timestamp>,
    /// Empty from format 2 on.
    pub(crate) files: Vec<DataFile>,
    /// The doubtful times of the cluster up to this backup. Empty in format 1.
    #[serde(skip)]
    pub(crate) timeline: Timeline,
    /// They list the data files. Empty in format 1.
    #[serde(skip)]
    pub(crate) indexes: Vec<IndexFile>,
    /// The number of the format tells it.
    #[serde(skip)]
    pub(crate) naming: Naming,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexFile {
    /// Part of its name.
    pub(crate) attempt: u32,
    /// The index itself, with the storages of all its data files.
    pub(crate) file: DataFile,
    pub(crate) data_files: u32,
    pub(crate) data_bytes: u64,
}

/// A data file in the folder of its backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartFile {
    pub(crate) part: u32,
    pub(crate) attempt: u32,
    pub(crate) file: DataFile,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataFile {
    /// Part of its name.
    pub(crate) number: u32,
    pub(crate) bytes: u32,
    pub(crate) checksum: Checksum,
    /// Those of its first and last key.
    pub(crate) storages: RangeInclusive<StorageId>,
}

/// One version of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) key: Bytes,
    /// Zero in a full backup.
    pub(crate) at: Timestamp,
    /// `None` for a deletion.
    pub(crate) value: Option<Bytes>,
}

impl Entry {
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    pub(crate) fn storage(&self) -> StorageId {
        history::storage_of(&self.key).unwrap_or(CATALOG)
    }
}

pub(crate) fn checksum(bytes: &[u8]) -> Checksum {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl DataFile {
    /// Describes the stored bytes of a data file or an index.
    pub(crate) fn of(number: u32, storages: RangeInclusive<StorageId>, stored: &[u8]) -> Self {
        Self { number, bytes: stored.len() as u32, checksum: checksum(stored), storages }
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Bytes {
        let format = if self.naming == Naming::Hashed { FORMAT } else { SECOND_FORMAT };
        let header = [&MAGIC[..], &format.to_le_bytes()].concat();
        let encoded =
            postcard::serialize_with_flavor(&(self, &self.timeline, &self.indexes), header);
        let mut bytes = encoded.expect("postcard encodes our types");
        bytes.extend(checksum(&bytes));
        bytes.into()
    }

    pub(crate) fn decode(name: Name, bytes: &[u8]) -> Result<Self, Flaw> {
        let (content, stated) = bytes.split_last_chunk().ok_or(Flaw::Length)?;
        if checksum(content) != *stated {
            return Err(Flaw::Checksum);
        }
        let mut body = content.strip_prefix(MAGIC).ok_or(Flaw::Content)?;
        let decoded = match body.try_get_u32_le() {
            Ok(FIRST_FORMAT) => postcard::take_from_bytes(body),
            Ok(format @ SECOND_FORMAT..=FORMAT) => {
                let naming = if format == FORMAT { Naming::Hashed } else { Naming::Numbered };
                postcard::take_from_bytes(body).map(|((manifest, timeline, indexes), rest)| {
                    (Self { timeline, indexes, naming, ..manifest }, rest)
                })
            }
            Ok(format) if format > FORMAT => return Err(Flaw::Newer(format)),
            _ => return Err(Flaw::Content),
        };
        match decoded {
            Ok((manifest, [])) if Self::is_valid_as(&manifest, name) => Ok(manifest),
            _ => Err(Flaw::Content),
        }
    }

    /// Among other things, every chain then ends at its full backup.
    fn is_valid_as(&self, name: Name) -> bool {
        self.name == name
            && self
                .after
                .map_or(name.at == name.chain, |after| (name.chain..name.at).contains(&after))
            && self.files.iter().all(|file| !file.storages.is_empty())
            && self.indexes.iter().all(|index| !index.file.storages.is_empty())
    }

    pub(crate) fn predecessor(&self) -> Option<Name> {
        self.after.map(|at| Name { at, ..self.name })
    }

    /// The size of its data files and indexes.
    pub(crate) fn bytes(&self) -> u64 {
        let indexed =
            self.indexes.iter().flat_map(|index| [index.data_bytes, index.file.bytes.into()]);
        self.files
            .iter()
            .map(|file| u64::from(file.bytes))
            .chain(indexed)
            .fold(0, u64::saturating_add)
    }
}

pub(crate) fn encode_index(files: &[PartFile]) -> Bytes {
    postcard::to_vec(files).expect("postcard encodes our types").into()
}

pub(crate) fn decode_index(bytes: &[u8]) -> Result<Vec<PartFile>, Flaw> {
    match postcard::take_from_bytes::<Vec<PartFile>>(bytes) {
        Ok((files, [])) if files.iter().all(|own| !own.file.storages.is_empty()) => Ok(files),
        _ => Err(Flaw::Content),
    }
}

pub(crate) fn encode_block(entries: &[Entry]) -> Vec<u8> {
    let append = |bytes, entry| {
        postcard::serialize_with_flavor(entry, bytes).expect("postcard encodes our types")
    };
    compress(&entries.iter().fold(Vec::new(), append))
}

fn compress(plain: &[u8]) -> Vec<u8> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    let packed =
        encoder.write_all(plain).and_then(|()| encoder.finish()).expect("memory takes any bytes");
    [&(packed.len() as u32).to_le_bytes(), &packed[..]].concat()
}

/// Takes the first block off a file.
pub(crate) fn decode_block(file: &mut Bytes) -> Result<Vec<Entry>, Flaw> {
    let length = file.try_get_u32_le().map_err(|_| Flaw::Content)? as usize;
    let (packed, mut plain) = (file.get(..length).ok_or(Flaw::Content)?, Vec::new());
    match DeflateDecoder::new(packed).take(BLOCK_BYTES_MAX as u64).read_to_end(&mut plain) {
        Ok(..BLOCK_BYTES_MAX) => file.advance(length),
        _ => return Err(Flaw::Content),
    }
    let (mut rest, mut entries) = (&plain[..], Vec::new());
    while !rest.is_empty() && entries.len() < BLOCK_ENTRIES_MAX {
        let (entry, after) = postcard::take_from_bytes(rest).map_err(|_| Flaw::Content)?;
        entries.push(entry);
        rest = after;
    }
    if rest.is_empty() { Ok(entries) } else { Err(Flaw::Content) }
}

//! The encoding of a checkpoint's rows. The storage verifies that blocks are intact, but the decoder
//! accepts any bytes without panicking.
//!
//! ```text
//! block     version u8 | rows, to the end
//! row       shared varint | suffix: length varint, bytes
//!             the key: the first `shared` bytes of the previous key in the block, and the suffix
//!             an empty key marks a deferred record: main varint | sub varint
//!           | head varint: number of older entries * 2 + tombstone
//!           | latest: main varint | sub varint
//!           | unless a tombstone: main - create revision, varint | version varint | lease zigzag
//!           | older entries, newest first: (previous entry's main - main) * 2 + tombstone, varint
//!             | sub varint
//! ```
//!
//! Keys rise. `latest` is the last entry up to the checkpoint's revision. If the key has a later
//! record, the numbers of `latest` are unknown, and 0, 1, 0 are written instead.

use quorate_codec::{Decoder, put_bytes, put_signed, put_varint};

use crate::index::{Entry, KeyHistory, Numbers};
use crate::loader::LoadError;
use crate::revision::{LeaseId, RecordId, Revision};

/// The version that is written, and the latest supported one.
pub(crate) const ROWS_VERSION: u8 = 1;

/// A row of a block.
#[derive(Debug)]
pub(crate) enum Row {
    Key(Box<[u8]>, KeyHistory),
    /// A deferred tombstone, which must still be removed.
    Deferred(RecordId),
}

pub(crate) struct RowWriter<'a> {
    block: &'a mut Vec<u8>,
    revision: Revision,
    /// The key of the previous row.
    before: Vec<u8>,
    entries: Vec<Entry>,
}

impl<'a> RowWriter<'a> {
    pub(crate) fn new(block: &'a mut Vec<u8>, revision: Revision) -> Self {
        assert!(block.is_empty(), "a slice of a checkpoint is a block of its own");
        RowWriter { block, revision, before: Vec::new(), entries: Vec::new() }
    }

    /// Writes the entries of a key up to the checkpoint's revision, if there are any.
    pub(crate) fn key(&mut self, key: &[u8], history: &KeyHistory) {
        self.entries.clear();
        self.entries.extend(history.entries().take_while(|entry| entry.main <= self.revision));
        let Some(latest) = self.entries.pop() else { return };
        self.start(key);
        put_varint(self.block, with_flag(self.entries.len() as u64, latest.tombstone));
        let main = latest.main;
        self.id(latest.id());
        if !latest.tombstone {
            let unknown = Numbers { create_revision: main, version: 1, lease: LeaseId(0) };
            let known = history.live().filter(|_| history.latest() == latest);
            let Numbers { create_revision, version, lease } = *known.unwrap_or(&unknown);
            put_varint(self.block, (main.0 - create_revision.0).cast_unsigned());
            put_varint(self.block, version.cast_unsigned());
            put_signed(self.block, lease.0);
        }
        let mut newer = main;
        for entry in self.entries.iter().rev() {
            let less = (newer.0 - entry.main.0).cast_unsigned();
            put_varint(self.block, with_flag(less, entry.tombstone));
            put_varint(self.block, u64::from(entry.id().sub));
            newer = entry.main;
        }
    }

    pub(crate) fn deferred(&mut self, id: RecordId) {
        self.start(&[]);
        self.id(id);
    }

    fn start(&mut self, key: &[u8]) {
        if self.block.is_empty() {
            self.block.push(ROWS_VERSION);
        }
        let shared = key.iter().zip(&self.before).take_while(|(left, right)| left == right).count();
        put_varint(self.block, shared as u64);
        put_bytes(self.block, &key[shared..]);
        self.before.truncate(shared);
        self.before.extend_from_slice(&key[shared..]);
    }

    fn id(&mut self, id: RecordId) {
        put_varint(self.block, id.main.0.cast_unsigned());
        put_varint(self.block, u64::from(id.sub));
    }
}

fn with_flag(number: u64, flag: bool) -> u64 {
    number << 1 | u64::from(flag)
}

pub(crate) struct RowReader<'a> {
    decoder: Decoder<'a>,
    revision: Revision,
    key: Vec<u8>,
}

impl<'a> RowReader<'a> {
    /// Reads a block of the checkpoint of `revision`.
    pub(crate) fn new(block: &'a [u8], revision: Revision) -> Result<Self, LoadError> {
        let mut decoder = Decoder::new(block);
        // A block without rows is empty.
        if !block.is_empty() {
            let version = decoder.u8()?;
            if version != ROWS_VERSION {
                return Err(LoadError::UnknownRows { version });
            }
        }
        Ok(RowReader { decoder, revision, key: Vec::new() })
    }

    /// The next row; `None` at the end of the block.
    pub(crate) fn row(&mut self) -> Result<Option<Row>, LoadError> {
        if self.decoder.is_empty() {
            return Ok(None);
        }
        let shared = usize::try_from(self.decoder.varint()?).unwrap_or(usize::MAX);
        if shared > self.key.len() {
            return Err(LoadError::InvalidRow { what: "more shared bytes than there are" });
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(self.decoder.bytes()?);
        if self.key.is_empty() {
            return Ok(Some(Row::Deferred(self.id()?)));
        }
        let history = self.history()?;
        Ok(Some(Row::Key(Box::from(self.key.as_slice()), history)))
    }

    fn history(&mut self) -> Result<KeyHistory, LoadError> {
        let (older, tombstone) = flag_of(self.decoder.varint()?);
        let id = self.id()?;
        let numbers = if tombstone { Numbers::default() } else { self.numbers(id.main)? };
        let mut history = KeyHistory::new(Entry::new(id, tombstone), numbers);
        let mut newer = id;
        for _ in 0..older {
            let (less, tombstone) = flag_of(self.decoder.varint()?);
            let sub = self.decoder.varint()?;
            let id = record_id(lower_by(newer.main, less), sub).filter(|id| *id < newer);
            let id = id.ok_or(LoadError::InvalidRow { what: "entries out of order" })?;
            history.push_older_front(Entry::new(id, tombstone));
            newer = id;
        }
        Ok(history)
    }

    fn numbers(&mut self, main: Revision) -> Result<Numbers, LoadError> {
        let (less, version) = (self.decoder.varint()?, self.decoder.varint()?);
        let lease = LeaseId(self.decoder.signed()?);
        let create = lower_by(main, less).and_then(|create| i64::try_from(create).ok());
        let version = i64::try_from(version).ok().filter(|version| *version > 0);
        match (create, version) {
            (Some(create), Some(version)) => {
                Ok(Numbers { create_revision: Revision(create), version, lease })
            }
            _ => Err(LoadError::InvalidRow { what: "a number that no key can have" }),
        }
    }

    fn id(&mut self) -> Result<RecordId, LoadError> {
        let (main, sub) = (self.decoder.varint()?, self.decoder.varint()?);
        let id = record_id(Some(main), sub).filter(|id| id.main <= self.revision);
        id.ok_or(LoadError::InvalidRow { what: "a revision after the checkpoint's" })
    }
}

fn flag_of(number: u64) -> (u64, bool) {
    (number >> 1, number & 1 == 1)
}

fn lower_by(revision: Revision, less: u64) -> Option<u64> {
    u64::try_from(revision.0).ok()?.checked_sub(less)
}

fn record_id(main: Option<u64>, sub: u64) -> Option<RecordId> {
    let main = Revision(i64::try_from(main?).ok()?);
    Some(RecordId { main, sub: u32::try_from(sub).ok()? })
}

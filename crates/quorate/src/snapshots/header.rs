//! What a snapshot has before the program's own bytes. Numbers are varints, and byte strings follow
//! their lengths.
//!
//! ```text
//!   "QRSNAP" | version u8 | length of the rest u32
//!   cluster | term | index | configuration | commands
//!   for each series: id | last entry | first valid sequence | count of responses
//!       for each response: sequence | 0, or 1 and its bytes
//! ```
//!
//! The version is the group's format level at the snapshot's last entry.

use std::io::Read;

use quorate_codec::{Decoder, Malformed, put_bytes, put_varint};
use quorate_raft::{EntryId, LogIndex, SnapshotMeta};
use quorate_replica::protobuf::{decode_configuration, encode_configuration};
use quorate_replica::{SessionId, SessionRow};

use crate::ledger::Ledger;
use crate::level::Level;

const MAGIC: &[u8; 6] = b"QRSNAP";

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) level: Level,
    pub(crate) cluster: u64,
    pub(crate) meta: SnapshotMeta,
    pub(crate) commands: u64,
    pub(crate) series: Vec<SessionRow>,
}

/// Why bytes are no header.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    Malformed,
    Version(u8),
}

impl From<Malformed> for HeaderError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

impl Header {
    /// An export needs no series here, because its records have them.
    pub(super) fn without_series(ledger: &Ledger, cluster: u64) -> Self {
        let Ledger { level, commands, .. } = *ledger;
        Self { level, cluster, meta: ledger.meta(), commands, series: Vec::new() }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        for number in [self.cluster, self.meta.last.term.0, self.meta.last.index.0] {
            put_varint(&mut body, number);
        }
        put_bytes(&mut body, &encode_configuration(&self.meta.configuration));
        put_varint(&mut body, self.commands);
        self.series.iter().for_each(|row| put_series(&mut body, row));
        let length = u32::try_from(body.len()).expect("the series are limited to 65 MiB");
        [&MAGIC[..], &[self.level.0], &length.to_le_bytes(), &body].concat()
    }

    pub(super) fn read(input: &mut impl Read) -> Result<Self, HeaderError> {
        // Grows with what is there, because the length may be wrong.
        let mut read = |count: usize| {
            let mut bytes = Vec::new();
            match input.by_ref().take(count as u64).read_to_end(&mut bytes) {
                Ok(read) if read == count => Ok(bytes),
                _ => Err(HeaderError::Malformed),
            }
        };
        if read(MAGIC.len())? != MAGIC {
            return Err(HeaderError::Malformed);
        }
        let version = read(1)?[0];
        let level = Level::known(version).ok_or(HeaderError::Version(version))?;
        let length = Decoder::new(&read(size_of::<u32>())?).count()?;
        Self::decode_body(level, Decoder::new(&read(length)?))
    }

    fn decode_body(level: Level, mut body: Decoder<'_>) -> Result<Self, HeaderError> {
        let (cluster, last) = (body.varint()?, EntryId::new(body.varint()?, body.varint()?));
        let configuration = decode_configuration(body.bytes()?).ok_or(HeaderError::Malformed)?;
        let (commands, mut series) = (body.varint()?, Vec::new());
        while !body.is_empty() {
            series.push(take_series(&mut body)?);
        }
        Ok(Self { level, cluster, meta: SnapshotMeta { last, configuration }, commands, series })
    }
}

pub(crate) fn put_series(bytes: &mut Vec<u8>, row: &SessionRow) {
    let SessionRow { id, used, answered_below, answers } = row;
    for number in [id.0.0, used.0, *answered_below, answers.len() as u64] {
        put_varint(bytes, number);
    }
    for (sequence, response) in answers {
        put_varint(bytes, *sequence);
        put_varint(bytes, response.is_some().into());
        response.iter().for_each(|response| put_bytes(bytes, response));
    }
}

pub(crate) fn take_series(decoder: &mut Decoder<'_>) -> Result<SessionRow, Malformed> {
    let (id, used) = (SessionId(LogIndex(decoder.varint()?)), LogIndex(decoder.varint()?));
    let (answered_below, mut answers) = (decoder.varint()?, Vec::new());
    for _ in 0..decoder.varint()? {
        let sequence = decoder.varint()?;
        let response = if decoder.varint()? == 0 { None } else { Some(decoder.bytes()?.into()) };
        answers.push((sequence, response));
    }
    Ok(SessionRow { id, used, answered_below, answers })
}

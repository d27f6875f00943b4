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
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        let put_all = |body: &mut _, numbers: &[u64]| {
            numbers.iter().for_each(|&number| put_varint(body, number));
        };
        put_all(&mut body, &[self.cluster, self.meta.last.term.0, self.meta.last.index.0]);
        put_bytes(&mut body, &encode_configuration(&self.meta.configuration));
        put_varint(&mut body, self.commands);
        for SessionRow { id, used, answered_below, answers } in &self.series {
            put_all(&mut body, &[id.0.0, used.0, *answered_below, answers.len() as u64]);
            for (sequence, response) in answers {
                put_all(&mut body, &[*sequence, response.is_some().into()]);
                response.iter().for_each(|response| put_bytes(&mut body, response));
            }
        }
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
            let (id, used) = (SessionId(LogIndex(body.varint()?)), LogIndex(body.varint()?));
            let (answered_below, mut answers) = (body.varint()?, Vec::new());
            for _ in 0..body.varint()? {
                let sequence = body.varint()?;
                let response = if body.varint()? == 0 { None } else { Some(body.bytes()?.into()) };
                answers.push((sequence, response));
            }
            series.push(SessionRow { id, used, answered_below, answers });
        }
        Ok(Self { level, cluster, meta: SnapshotMeta { last, configuration }, commands, series })
    }
}

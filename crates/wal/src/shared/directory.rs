//! The content of a batch's directory: everything except the bytes of entries.
//!
//! ```text
//! directory  first segment | count | statement ... | count | copy ...
//! statement  group | 0, if the group is dropped
//!            group | 1 | term | vote? | log | debt | configuration: bytes?
//! debt       0, if there is none
//!            1 | log
//!            2 | log | last index that was written completely
//! log        count | (term | first index) ... | last index | commit index
//! copy       group | term | index | bytes | checksum u32
//! ```
//!
//! Numbers are varints. `x?` is a byte 0, or a byte 1 and `x`.

use std::collections::BTreeMap;

use quorate_codec::{Decoder, put_bytes, put_varint};
use quorate_raft::{Configuration, EntryId, EntryIds, GroupId, HardState, LogIndex, NodeId, Term};

use super::outline::Outline;
use crate::index::Location;
use crate::record::{decode_configuration, encode_configuration};
use crate::remains::Summary;

/// The shortest encoding of a [`Listed`].
pub(super) const LISTED_BYTES_MIN: u64 = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Directory {
    /// The oldest segment that the log needs after this batch.
    pub(super) first_segment: u32,
    /// The groups as they are after this batch; `None` for a dropped group.
    pub(super) groups: BTreeMap<GroupId, Option<Statement>>,
    /// The entries in the body, which lie back to back.
    pub(super) copies: Vec<Listed>,
}

/// What a batch says about a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) outline: Outline,
    /// The configuration at the base. `None` if an earlier batch has it, because it is much longer
    /// than an outline.
    pub(super) configuration: Option<Configuration>,
}

/// A copy of an entry in the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) group: GroupId,
    pub(super) id: EntryId,
    pub(super) bytes: u32,
    pub(super) checksum: u32,
}

impl Directory {
    /// The location of each copy, if the body begins at `offset` in this segment.
    pub(super) fn locations(&self, segment: u32, mut offset: u32) -> Vec<Location> {
        let locate = |&Listed { bytes, checksum, .. }: &Listed| {
            let location = Location { segment, offset, bytes, checksum };
            offset += bytes;
            location
        };
        self.copies.iter().map(locate).collect()
    }

    pub(super) fn body_bytes(&self) -> u64 {
        self.copies.iter().map(|copy| u64::from(copy.bytes)).sum()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        /// Enough for a few groups and entries.
        const USUAL_BYTES: usize = 256;
        let mut out = Vec::with_capacity(USUAL_BYTES);
        put_all(&mut out, &[u64::from(self.first_segment), self.groups.len() as u64]);
        for (group, statement) in &self.groups {
            put_varint(&mut out, group.0);
            put_optional(&mut out, statement.as_ref(), put_statement);
        }
        put_varint(&mut out, self.copies.len() as u64);
        for Listed { group, id, bytes, checksum } in &self.copies {
            put_all(&mut out, &[group.0, id.term.0, id.index.0, u64::from(*bytes)]);
            out.extend_from_slice(&checksum.to_le_bytes());
        }
        out
    }

    /// `None` if the bytes are malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let input = &mut Decoder::new(bytes);
        let mut directory = Self { first_segment: number(input)?, ..Self::default() };
        for _ in 0..number::<u64>(input)? {
            directory.groups.insert(GroupId(number(input)?), optional(input, statement)?);
        }
        for _ in 0..number::<u64>(input)? {
            let (group, id) = (GroupId(number(input)?), entry_id(input)?);
            let (bytes, checksum) = (number(input)?, input.u32().ok()?);
            directory.copies.push(Listed { group, id, bytes, checksum });
        }
        input.is_empty().then_some(directory)
    }
}

fn put_statement(out: &mut Vec<u8>, Statement { outline, configuration }: &Statement) {
    put_varint(out, outline.hard_state.term.0);
    put_optional(out, outline.hard_state.vote, |out, vote| put_varint(out, vote.0));
    put_log(out, &outline.ids, outline.commit);
    put_debt(out, outline.debt.as_ref());
    put_optional(out, configuration.as_ref(), |out, configuration| {
        let mut bytes = Vec::new();
        encode_configuration(configuration, &mut bytes);
        put_bytes(out, &bytes);
    });
}

fn statement(input: &mut Decoder<'_>) -> Option<Statement> {
    let hard_state =
        HardState { term: Term(number(input)?), vote: optional(input, number)?.map(NodeId) };
    let Summary { ids, commit, .. } = log(input)?;
    let outline = Outline { hard_state, ids, commit, debt: debt(input)? };
    let configuration =
        optional(input, |input| decode_configuration(Decoder::new(input.bytes().ok()?)).ok())?;
    Some(Statement { outline, configuration })
}

fn put_debt(out: &mut Vec<u8>, debt: Option<&Summary>) {
    let Some(debt) = debt else { return out.push(0) };
    let has_written = debt.written > LogIndex(0);
    out.push(1 + u8::from(has_written));
    put_log(out, &debt.ids, debt.commit);
    if has_written {
        put_varint(out, debt.written.0);
    }
}

fn debt(input: &mut Decoder<'_>) -> Option<Option<Summary>> {
    let kind = input.u8().ok()?;
    let mut debt = match kind {
        0 => return Some(None),
        1 | 2 => log(input)?,
        _ => return None,
    };
    if kind == 2 {
        debt.written = LogIndex(number(input)?);
    }
    Some(Some(debt))
}

fn put_log(out: &mut Vec<u8>, ids: &EntryIds, commit: LogIndex) {
    put_varint(out, ids.runs().len() as u64);
    for run in ids.runs() {
        put_all(out, &[run.term.0, run.index.0]);
    }
    put_all(out, &[ids.last().index.0, commit.0]);
}

fn log(input: &mut Decoder<'_>) -> Option<Summary> {
    let runs = (0..number::<u64>(input)?).map(|_| entry_id(input)).collect::<Option<_>>()?;
    let ids = EntryIds::from_runs(runs, LogIndex(number(input)?))?;
    let commit = ids.at(LogIndex(number(input)?))?.index;
    Some(Summary::new(ids, commit))
}

fn put_optional<T>(out: &mut Vec<u8>, value: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        put(out, value);
    }
}

fn optional<T>(
    input: &mut Decoder<'_>,
    take: impl FnOnce(&mut Decoder<'_>) -> Option<T>,
) -> Option<Option<T>> {
    match input.u8().ok()? {
        0 => Some(None),
        1 => take(input).map(Some),
        _ => None,
    }
}

fn put_all(out: &mut Vec<u8>, numbers: &[u64]) {
    for &number in numbers {
        put_varint(out, number);
    }
}

fn number<T: TryFrom<u64>>(input: &mut Decoder<'_>) -> Option<T> {
    input.varint().ok()?.try_into().ok()
}

fn entry_id(input: &mut Decoder<'_>) -> Option<EntryId> {
    Some(EntryId::new(number(input)?, number(input)?))
}

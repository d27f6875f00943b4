//! What the engine stores about a replica beside its data.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{Configuration, EntryId, HardState, NodeId, SnapshotMeta};
use quorate_range_engine::{Read, Writer};
use quorate_range_mvcc::RangeState;
use quorate_range_placement::{
    Descriptor, FormatLevel, MergeRole, NodeNumber, RangeId, ReplicaId, Span, system,
};
use quorate_wal::shared::GroupWrite;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::HostError;
use crate::history::History;
use crate::states::Applied;

/// The first byte of the keys of records.
const PREFIX: u8 = 0;
/// Terms for which a record remembers a split.
const SPLIT_TERMS_MAX: usize = 256;

/// The replicated state of a range, without its rows.
///
/// # Invariants
///
/// - It applies each entry once, without a gap, and their terms never fall.
/// - It applies none while a snapshot replaces its rows.
/// - It refuses all changes of keys while it is frozen.
/// - A change of its span raises its generation, which voids the commands under way.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) descriptor: Arc<Descriptor>,
    /// The last entry that the state contains.
    pub(crate) applied: SnapshotMeta,
    pub(crate) state: RangeState,
    /// The last split of each term, in rising order. The receiver of a snapshot learns from them
    /// whether it would skip a split that it has acknowledged.
    pub(crate) splits: Arc<[EntryId]>,
    pub(crate) merge: Option<MergeRole>,
    pub(crate) is_suspended: bool,
    /// Set while a snapshot's rows replace the rows in this span. This field and the next are local.
    pub(crate) replacing: Option<Span>,
    /// No comparison of replicas covers it, because older records have none. See [`Record::encode`].
    #[serde(skip)]
    pub(crate) history: History,
}

impl Record {
    /// The record of a range whose log is still empty. Its state counts as entry 1, so that a
    /// replica without that state can never follow from the log alone.
    pub(crate) fn new(descriptor: Descriptor, state: RangeState) -> Self {
        let voters = descriptor.replicas.iter().map(|&replica| NodeId(replica.into()));
        let configuration =
            Configuration { version: descriptor.configuration, ..Configuration::of_voters(voters) };
        let applied = SnapshotMeta { last: EntryId::new(1, 1), configuration };
        Self {
            descriptor: descriptor.into(),
            applied,
            state,
            splits: Arc::default(),
            merge: None,
            is_suspended: false,
            replacing: None,
            history: History::default(),
        }
    }

    pub(crate) fn id(&self) -> RangeId {
        self.descriptor.id
    }

    pub(crate) fn replica_on(&self, own: NodeNumber) -> ReplicaId {
        self.descriptor.replica_on(own).expect("a replica names its node")
    }

    pub(crate) fn summary(&self) -> Applied {
        Applied {
            descriptor: Arc::clone(&self.descriptor),
            state: self.state.clone(),
            last: self.applied.last,
            merge: self.merge.clone(),
            is_suspended: self.is_suspended,
            splits: Arc::clone(&self.splits),
            history: self.history.clone(),
        }
    }

    /// Whether no move or recovery is under way.
    pub(crate) fn is_settled(&self) -> bool {
        let configuration = &self.applied.configuration;
        !configuration.is_joint() && configuration.learners.is_empty() && !self.is_suspended
    }

    /// Whether it has exactly the rows with which the range froze in this generation.
    pub(crate) fn is_frozen_in(&self, generation: u64) -> bool {
        self.merge == Some(MergeRole::Frozen)
            && self.descriptor.generation == generation
            && self.replacing.is_none()
    }

    /// Whether any of its rows can have one of these keys of the engine.
    pub(crate) fn has_rows_in(&self, keys: &[Range<Bytes>]) -> bool {
        keys.iter().any(|keys| {
            let stored = stored_spans(self.id(), &self.descriptor.span);
            stored.iter().any(|span| span.start < keys.end && keys.start < span.end)
        })
    }

    /// The neighbour whose rows a later entry may need.
    pub(crate) fn absorbs(&self) -> Option<RangeId> {
        match &self.merge {
            Some(MergeRole::Absorbing(right)) => Some(right.id),
            _ => None,
        }
    }

    /// Raises the generation, also above `other`.
    pub(crate) fn raise_generation(&mut self, other: u64) {
        let descriptor = Arc::make_mut(&mut self.descriptor);
        descriptor.generation = descriptor.generation.max(other) + 1;
    }

    pub(crate) fn thaw(&mut self, generation_above: u64) {
        self.merge.take_if(|role| *role == MergeRole::Frozen);
        self.raise_generation(generation_above);
    }

    /// Creates a log that begins after this state, unless the range has one.
    pub(crate) fn create_log(&self) -> GroupWrite {
        GroupWrite::Create {
            group: quorate_raft::GroupId(self.id().0),
            hard_state: HardState { term: self.applied.last.term, vote: None },
            base: self.applied.clone(),
        }
    }

    /// Applies a split, and returns the new range; `None` if the split is refused.
    pub(crate) fn split_off(
        &mut self,
        writer: &mut Writer,
        key: Bytes,
        right: RangeId,
        left_bytes: u64,
    ) -> Result<Option<Self>, HostError> {
        let mut left = Descriptor::clone(&self.descriptor);
        let right = left.split_off(key, right).filter(|_| !self.applied.configuration.is_joint());
        let Some(right) = right else { return Ok(None) };
        let whole = &self.descriptor.span;
        let key = &right.span.start;
        let state = quorate_range_mvcc::split(writer, whole, &mut self.state, key, left_bytes)?;
        self.descriptor = left.into();
        // This split replaces any earlier one of its term: all entries before it are committed too.
        let entry = self.applied.last;
        let kept = &self.splits[self.splits.len().saturating_sub(SPLIT_TERMS_MAX - 1)..];
        self.splits =
            kept.iter().copied().filter(|split| split.term != entry.term).chain([entry]).collect();
        let mut right = Self::new(right, state);
        right.applied.configuration = self.applied.configuration.clone();
        Ok(Some(right))
    }

    pub(crate) fn configure(&mut self, configuration: &Configuration) {
        let descriptor = Arc::make_mut(&mut self.descriptor);
        descriptor.configuration = configuration.version;
        descriptor.replicas = configuration.replicas().iter().map(|id| id.0.into()).collect();
        descriptor.replicas.sort_by_key(|replica: &ReplicaId| replica.node);
        descriptor.learners =
            configuration.learners.iter().map(|id| ReplicaId::from(id.0).node).collect();
        self.applied.configuration = configuration.clone();
    }

    /// Lets the engine use the formats of the range's level. That is safe, because no range reaches a level
    /// before every node has given up going back.
    pub(crate) fn upgrade_engine(&self, writer: &Writer) {
        if self.state.level() >= FormatLevel::TWO {
            writer.upgrade_format();
        }
    }

    pub(crate) fn store(&self, writer: &mut Writer) {
        writer.put(self.key(), self.encode().into());
    }

    /// For the node's own files. The history follows the other fields, unless it is empty.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = encode_versioned(self);
        if !self.history.is_empty() {
            quorate_range_mvcc::append_postcard(&mut bytes, &self.history);
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8], what: &'static str) -> Result<Self, HostError> {
        let (mut record, rest): (Self, _) = take_versioned(bytes, what)?;
        if !rest.is_empty() {
            record.history =
                postcard::from_bytes(rest).map_err(|_| HostError::Malformed { what })?;
        }
        Ok(record)
    }

    pub(crate) fn delete(&self, writer: &mut Writer) {
        writer.delete(self.key());
    }

    fn key(&self) -> Bytes {
        [&[PREFIX][..], &self.id().0.to_be_bytes()].concat().into()
    }

    pub(crate) fn load_all(rows: &impl Read) -> Result<Vec<Self>, HostError> {
        let rows = rows.scan(&[PREFIX], &[PREFIX + 1]);
        rows.map(|row| Self::decode(&row?.1, "the record of a range")).collect()
    }
}

/// The engine's keys for these keys of a range.
pub(crate) fn stored_spans(range: RangeId, keys: &Span) -> Vec<Span> {
    match range {
        RangeId::SYSTEM => vec![system::stored_span()],
        _ => quorate_range_mvcc::stored_spans(keys),
    }
}

/// The engine's rows for these keys of a range, from the engine's key `from` on, until they reach
/// `bytes_max`. Empty at the end.
pub(crate) fn read_rows(
    rows: &impl Read,
    range: RangeId,
    keys: &Span,
    from: &[u8],
    bytes_max: usize,
) -> Result<Vec<(Bytes, Bytes)>, HostError> {
    let mut found = Vec::new();
    let mut bytes = 0;
    for span in stored_spans(range, keys).iter().filter(|span| *from < *span.end) {
        for row in rows.scan(from.max(&span.start), &span.end) {
            let (key, value) = row?;
            bytes += key.len() + value.len();
            found.push((key, value));
            if bytes >= bytes_max {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

pub(crate) fn encode_versioned(value: &impl Serialize) -> Vec<u8> {
    encode_at(FormatLevel::ONE, value)
}

/// The first byte names the level that a reader must know.
pub(crate) fn encode_at(level: FormatLevel, value: &impl Serialize) -> Vec<u8> {
    // Most entries fit, and then need no second allocation.
    let mut bytes = Vec::with_capacity(512);
    bytes.push(level.number());
    quorate_range_mvcc::append_postcard(&mut bytes, value);
    bytes
}

pub(crate) fn decode_versioned<T: DeserializeOwned>(
    bytes: &[u8],
    what: &'static str,
) -> Result<T, HostError> {
    take_versioned(bytes, what).map(|(value, _)| value)
}

/// Also returns the bytes after the value.
fn take_versioned<'a, T: DeserializeOwned>(
    bytes: &'a [u8],
    what: &'static str,
) -> Result<(T, &'a [u8]), HostError> {
    match *bytes {
        [level, ref rest @ ..] if FormatLevel::known(level).is_some() => {
            postcard::take_from_bytes(rest).map_err(|_| HostError::Malformed { what })
        }
        [found @ 1..=u8::MAX, ..] => {
            Err(HostError::NewerFormat { what, found, known: FormatLevel::LATEST.number() })
        }
        _ => Err(HostError::Malformed { what }),
    }
}

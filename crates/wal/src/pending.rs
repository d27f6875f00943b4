//! A batch that is being filled, with the changes that its records make to the index.

use quorate_raft::{Configuration, Entry, EntryId, HardState, LogIndex, Payload};

use crate::GROUP;
use crate::error::WalError;
use crate::format::{BATCH_BYTES_MAX, BatchBuilder};
use crate::index::{Index, Location};
use crate::record::{Base, RecordKind, encode_entry};
use crate::segment::push_base;

/// The change that a record makes to the index once it is durable.
#[derive(Debug)]
pub(crate) enum Change {
    Entry(Option<Configuration>),
    Base(Base),
}

#[derive(Debug, Default)]
pub(crate) struct PendingBatch {
    builder: BatchBuilder,
    /// One for each record.
    changes: Vec<Change>,
    last: Option<EntryId>,
    hard_state: Option<HardState>,
    /// The log after this batch, if the batch changes it.
    extent: Option<Extent>,
}

/// The entries of a log: after one index, up to another. If both are the same, there are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) after: LogIndex,
    pub(crate) last: LogIndex,
}

impl Extent {
    pub(crate) fn of(base: &Base) -> Self {
        Self { after: base.snapshot.last.index, last: base.last.index }
    }

    /// The log with these entries appended. Fails if they do not continue it, or have gaps.
    pub(crate) fn with(self, entries: &[Entry]) -> Result<Self, WalError> {
        let Self { after, last } = self;
        let refused = |first| WalError::NotContiguous { first, after, last };
        let Some(first) = entries.first() else { return Ok(self) };
        if first.id.index <= after || first.id.index > last.next() {
            return Err(refused(first.id));
        }
        for pair in entries.windows(2) {
            if pair[1].id.index != pair[0].id.index.next() {
                return Err(refused(pair[1].id));
            }
        }
        Ok(Self { after, last: entries.last().map_or(last, |entry| entry.id.index) })
    }
}

impl Change {
    pub(crate) fn apply(self, index: &mut Index, id: EntryId, location: Location) {
        match self {
            Self::Entry(configuration) => index.append(id, location, configuration),
            Self::Base(base) => index.rebase(&base),
        }
    }
}

impl PendingBatch {
    /// Whether there is nothing to write.
    pub(crate) fn is_empty(&self) -> bool {
        self.builder.is_empty() && self.hard_state.is_none()
    }

    /// The log's last entry after this batch; `None` if it has no record.
    pub(crate) fn last(&self) -> Option<EntryId> {
        self.last
    }

    pub(crate) fn body_bytes(&self) -> usize {
        self.builder.body_bytes()
    }

    pub(crate) fn batch_bytes(&self) -> usize {
        self.builder.batch_bytes()
    }

    pub(crate) fn hard_state(&self) -> Option<HardState> {
        self.hard_state
    }

    /// The log after this batch, if the batch changes it.
    pub(crate) fn extent(&self) -> Option<Extent> {
        self.extent
    }

    pub(crate) fn into_parts(self) -> (BatchBuilder, Vec<Change>) {
        (self.builder, self.changes)
    }

    pub(crate) fn push_base(&mut self, base: &Base, bytes_max: usize) -> Result<(), WalError> {
        let bytes = push_base(&mut self.builder, base);
        self.changes.push(Change::Base(base.clone()));
        self.last = Some(base.last);
        check_record(bytes, bytes_max)
    }

    pub(crate) fn push_entry(&mut self, entry: &Entry, bytes_max: usize) -> Result<(), WalError> {
        let bytes =
            self.builder.push(RecordKind::Entry, GROUP, entry.id, |out| encode_entry(entry, out));
        self.last = Some(entry.id);
        self.changes.push(Change::Entry(configuration_in(entry)));
        check_record(bytes, bytes_max)?;
        check_record(self.builder.body_bytes(), BATCH_BYTES_MAX)
    }

    /// Completes one `Persist`, after which the log has this extent.
    pub(crate) fn finish_persist(
        &mut self,
        extent: Extent,
        hard_state: Option<HardState>,
    ) -> Result<(), WalError> {
        self.extent = Some(extent);
        self.hard_state = hard_state.or(self.hard_state);
        check_record(self.builder.batch_bytes(), BATCH_BYTES_MAX)
    }
}

pub(crate) fn configuration_in(entry: &Entry) -> Option<Configuration> {
    match &entry.payload {
        Payload::Configuration { configuration, .. } => Some(Configuration::clone(configuration)),
        _ => None,
    }
}

pub(crate) fn check_record(bytes: usize, bytes_max: usize) -> Result<(), WalError> {
    if bytes <= bytes_max { Ok(()) } else { Err(WalError::RecordTooLarge { bytes, bytes_max }) }
}

//! Log and engine both count the flushes, and the log counts first.
//!
//! A log whose last batches have vanished looks like an intact, shorter log. Its node would forget
//! votes and acknowledged entries. A count behind the engine's reveals that.

use quorate_engine::{Read, Writer};
use quorate_raft::{GroupId, HardState, Persist, SnapshotMeta, Term, WriteId};
use quorate_wal::shared::{GroupLog, GroupWrite};

use crate::error::HostError;
use crate::record::{decode_versioned, encode_versioned};

/// No range has this ID. The log keeps the count as this group's term, as safely as any vote.
pub(crate) const GROUP: GroupId = GroupId(0);
const KEY: &[u8] = &[2];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FlushCount(pub(crate) u64);

impl FlushCount {
    pub(crate) fn of_engine(rows: &impl Read) -> Result<Self, HostError> {
        let Some(row) = rows.get(KEY)? else { return Ok(Self(0)) };
        decode_versioned(&row, "the count of flushes").map(Self)
    }

    pub(crate) fn of_log(log: &GroupLog) -> Self {
        Self(log.recovered.hard_state.term.0)
    }

    pub(crate) fn store(self, writer: &mut Writer) {
        writer.put(KEY.into(), encode_versioned(&self.0).into());
    }

    pub(crate) fn create_in_log() -> GroupWrite {
        GroupWrite::Create {
            group: GROUP,
            hard_state: HardState::default(),
            base: SnapshotMeta::default(),
        }
    }

    pub(crate) fn write_to_log(self) -> GroupWrite {
        let hard_state = Some(HardState { term: Term(self.0), vote: None });
        let persist =
            Persist { write: WriteId(0), hard_state, snapshot: None, entries: Vec::new() };
        GroupWrite::Persist { group: GROUP, persist }
    }
}

//! Violated invariants. A member that detects one stops, because continuing could do more damage.

use core::fmt;

use crate::lease::LeaseConflict;
use crate::types::{EntryId, LogIndex, Term};

/// Evidence of a faulty peer, a disk that lost acknowledged data, or a bug.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fault {
    /// A leader tried to replace a committed entry.
    CommittedEntryConflict {
        /// The entry that this member has committed.
        ours: EntryId,
        /// The leader's entry at the same index.
        theirs: EntryId,
    },
    /// Two members led in the same term.
    TwoLeaders {
        /// The term.
        term: Term,
    },
    /// The leader reports an entry as committed that this member acknowledged, and then lost.
    AcknowledgedEntryLost {
        /// The last entry of the log.
        last: LogIndex,
        /// The last entry that this member acknowledged.
        acknowledged: LogIndex,
    },
    /// The log holds an entry of a later term than the saved one: the disk lost data.
    TermBehindLog {
        /// The latest saved term.
        term: Term,
        /// The last entry of the log.
        last: EntryId,
    },
    /// The host's log lacks an entry that it reported as durable.
    EntryMissing {
        /// The missing entry.
        expected: EntryId,
    },
    /// The host loaded other entries than the log holds.
    LogMismatch {
        /// The entry in the log.
        expected: EntryId,
        /// The entry that the host loaded.
        loaded: EntryId,
    },
    /// Lease reads are combined with settings that make them unsafe.
    Lease(LeaseConflict),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CommittedEntryConflict { ours, theirs } => {
                write!(f, "a leader sent entry {theirs} in place of the committed entry {ours}")
            }
            Self::TwoLeaders { term } => write!(f, "two members lead in term {term}"),
            Self::AcknowledgedEntryLost { last, acknowledged } => write!(
                f,
                "the log ends at entry {last}, but this member had acknowledged entries up to \
                 {acknowledged}: its disk lost acknowledged writes"
            ),
            Self::TermBehindLog { term, last } => write!(
                f,
                "the log ends with entry {last}, but the latest term that this member saved is \
                 {term}: its disk lost acknowledged writes"
            ),
            Self::EntryMissing { expected } => {
                write!(f, "the log on disk lost entry {expected}, which this member acknowledged")
            }
            Self::LogMismatch { expected, loaded } => {
                write!(f, "the log returned entry {loaded} instead of entry {expected}")
            }
            Self::Lease(conflict) => {
                write!(f, "invalid configuration: {conflict}")
            }
        }
    }
}

impl core::error::Error for Fault {}

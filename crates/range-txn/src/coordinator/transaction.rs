//! The state of a transaction, its start and its snapshots.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use quorate_range_mvcc::{
    Decision, Epoch, KEY_BYTES_MAX, Pass, Sequence, TransactionId, TransactionMeta, Void,
};
use quorate_range_placement::{KEY_END, Span, Timestamp};

use super::Savepoint;
use super::buffer::Buffer;
use super::contention::Contention;
use super::lock_ahead::SpareLocks;
use super::number::Numbering;
use super::pace::Pace;
use super::row_sizes::RowSizes;
use super::savepoint::Boundaries;
use super::span_set::SpanSet;
use super::verify::Verification;
use crate::follower::ReadPreference;
use crate::node::Node;
use crate::receipts::Receipts;
use crate::{Error, Limit};

/// An allowance shrinks no buffer and no set of spans that is smaller than this.
pub(super) const SHRINKABLE_BYTES_MIN: usize = 32 << 10;

/// PostgreSQL's isolation levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Each statement has its own snapshot. A lock returns the newest version.
    #[default]
    ReadCommitted,
    /// One snapshot. Locking or writing a key that has changed since then fails.
    RepeatableRead,
    /// Strictly serializable: a commit also fails if a key that was read has changed.
    Serializable,
}

/// Permits the memory of a transaction, below the limits of the node's settings.
pub trait Allowance: Send + Sync {
    /// Whether the transaction may hold this much from now on. If not, it shrinks, and asks again.
    fn permits(&mut self, bytes: usize) -> bool;

    /// An allowance for another holder of the same client. Dropping it returns its memory.
    fn another(&self) -> Box<dyn Allowance>;
}

/// A running transaction. Dropping it rolls it back.
///
/// Any of its futures may be dropped. A call that fails or is dropped adds no lock and no write, and
/// the transaction can continue. Only `write_sorted` can leave a part of its rows.
///
/// Outside [`begin_statement`](Self::begin_statement), each call is a statement of its own.
///
/// Invariants:
///
/// - Sequence numbers only rise, also across rollbacks. So a late message about an undone step cannot
///   affect a later one.
/// - The start and the home are fixed before the first intent, since each intent carries them.
/// - A transaction that reads the past has no step.
pub struct Transaction {
    pub(super) node: Arc<Node>,
    pub(super) id: TransactionId,
    pub(super) isolation: Isolation,
    pub(super) is_read_only: bool,
    pub(crate) read_preference: ReadPreference,
    /// Present from the first read at a timestamp on.
    pub(super) receipts: Option<Receipts>,
    pub(super) lock_timeout_ms: Option<u64>,
    /// Set together with the entry in the registry. Fixed once a lock or intent depends on it.
    pub(super) start: Option<Timestamp>,
    pub(super) snapshot: Option<Timestamp>,
    /// The most contended key, or else the first key of the first command. The home's
    /// range frees its locks earliest. Never changes.
    pub(super) home: Option<Bytes>,
    pub(super) contention: Contention,
    pub(super) next_sequence: Sequence,
    pub(super) statement: Option<Savepoint>,
    pub(super) boundaries: Boundaries,
    pub(super) buffer: Buffer,
    pub(super) numbering: Numbering,
    pub(super) spare: SpareLocks,
    pub(super) row_sizes: RowSizes,
    /// What a serializable transaction has read. Rollbacks keep it, since the client saw the rows.
    pub(super) reads: SpanSet,
    /// Covers all intents that spills may have written.
    pub(super) spilled: SpanSet,
    /// Spills have sent only lower sequences.
    pub(super) spilled_before: Sequence,
    /// The undone sequences among those.
    pub(super) void: Void,
    pub(super) verification: Verification,
    pub(super) progress: Progress,
    pub(super) epoch: Option<Epoch>,
    pub(super) interrupt: Option<Arc<AtomicBool>>,
    pub(super) allowance: Option<Box<dyn Allowance>>,
    pub(super) round_trips: u64,
    pub(super) pace: Pace,
    /// Dropped once the transaction has committed, or never will.
    pub(super) kept: Option<Box<dyn Send + Sync>>,
}

/// How far the commit has come. The cleanup depends on it.
///
/// Invariant: `footprint` and `is_in_doubt` are set before a command that commits is sent, because the
/// client may drop the future at any await.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) footprint: Footprint,
    /// Whether a command that commits may have been applied, or may still be.
    pub(super) is_in_doubt: bool,
    pub(super) decision: Option<Decision>,
}

/// What leaders may hold for the keys in the buffer.
#[derive(Default)]
pub(super) enum Footprint {
    #[default]
    Nothing,
    Locks,
    /// Intents on these ascending keys.
    Intents(Vec<Bytes>),
}

impl Transaction {
    pub(crate) fn new(node: Arc<Node>, isolation: Isolation) -> Self {
        node.activity.note();
        let number = node.registry().next_number();
        Self {
            id: TransactionId { number, coordinator: node.environment.process() },
            isolation,
            is_read_only: false,
            read_preference: ReadPreference::Leader,
            receipts: None,
            lock_timeout_ms: None,
            start: None,
            snapshot: None,
            home: None,
            contention: Contention::default(),
            next_sequence: Sequence::default(),
            statement: None,
            boundaries: Boundaries::default(),
            buffer: Buffer::default(),
            numbering: Numbering::default(),
            spare: SpareLocks::default(),
            row_sizes: RowSizes::default(),
            reads: SpanSet::new(node.config.spans_bytes_max),
            spilled: SpanSet::new(node.config.spans_bytes_max),
            spilled_before: Sequence::default(),
            void: Void::default(),
            verification: Verification::default(),
            progress: Progress::default(),
            epoch: None,
            interrupt: None,
            allowance: None,
            round_trips: 0,
            pace: Pace::default(),
            kept: None,
            node,
        }
    }

    pub(crate) fn at(node: Arc<Node>, snapshot: Timestamp) -> Self {
        let mut transaction = Self::new(node, Isolation::RepeatableRead);
        transaction.is_read_only = true;
        transaction.snapshot = Some(snapshot);
        transaction.set_start(snapshot);
        transaction
    }

    pub fn id(&self) -> TransactionId {
        self.id
    }

    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// Changes the level of a transaction that has not read or written yet.
    pub fn set_isolation(&mut self, isolation: Isolation) {
        self.isolation = isolation;
    }

    /// Lets ranges refuse the transaction once they have banned this epoch of its node. Call it
    /// before the first read or step.
    pub fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = Some(epoch);
    }

    /// Its pass, if it has an epoch.
    pub fn pass(&self) -> Option<Pass> {
        Some(Pass { node: self.id.coordinator.node, epoch: self.epoch? })
    }

    /// Whether it has locked or written a key, so that its commit has work to do.
    pub fn has_steps(&self) -> bool {
        !self.buffer.is_empty() || !self.spilled.is_empty()
    }

    /// Whether its commit may validate a read in this span.
    pub fn has_read(&self, span: &Span) -> bool {
        self.reads.overlaps(span)
    }

    /// Drops the value only when the transaction has committed, or never will. After a commit with
    /// an unknown outcome, that is later than the drop of the transaction.
    pub fn keep_until_decided(&mut self, value: Box<dyn Send + Sync>) {
        self.kept = Some(value);
    }

    /// Its snapshots, reads, lock requests and spills. Parallel and repeated requests count once.
    pub fn round_trips(&self) -> u64 {
        self.round_trips
    }

    /// Once the flag is set, waits for locks end as after their timeout. Unlike a dropped future,
    /// that leaves no commit in doubt.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.interrupt = Some(flag);
        if let Some(start) = self.start {
            self.set_start(start);
        }
    }

    /// Beyond the allowance, the buffer becomes intents early, and the spans that the transaction has
    /// read are joined.
    pub fn set_allowance(&mut self, allowance: Box<dyn Allowance>) {
        self.allowance = Some(allowance);
    }

    pub(super) fn fits_allowance(&mut self) -> bool {
        // While the buffer becomes intents, a copy of it travels.
        let bytes =
            2 * self.buffer.bytes() + self.reads.bytes() + self.spilled.bytes() + self.spare.bytes;
        self.allowance.as_mut().is_none_or(|allowance| allowance.permits(bytes))
    }

    /// The limit that [`set_lock_timeout_ms`](Self::set_lock_timeout_ms) has set.
    pub fn lock_timeout_ms(&self) -> Option<u64> {
        self.lock_timeout_ms
    }

    /// Limits every later wait for locks that has no limit of its own, also in the commit.
    pub fn set_lock_timeout_ms(&mut self, timeout_ms: Option<u64>) {
        self.lock_timeout_ms = timeout_ms;
    }

    /// The snapshot of the transaction, or under READ COMMITTED that of the open statement. `None`
    /// if no call has needed one.
    pub fn current_snapshot(&self) -> Option<Timestamp> {
        self.snapshot
    }

    /// The same, but takes the snapshot now if there is none. Under READ COMMITTED outside a
    /// statement, each call returns a new timestamp.
    pub async fn snapshot(&mut self) -> Result<Timestamp, Error> {
        if let Some(snapshot) = self.snapshot {
            return Ok(snapshot);
        }
        let snapshot = self.new_snapshot().await?;
        if self.keeps_snapshot() {
            self.snapshot = Some(snapshot);
        }
        Ok(snapshot)
    }

    /// Takes the snapshot of another transaction. Fails if that is in the future.
    ///
    /// # Panics
    /// Under READ COMMITTED, or after the first read or step.
    pub async fn import_snapshot(&mut self, snapshot: Timestamp) -> Result<(), Error> {
        assert!(self.isolation != Isolation::ReadCommitted, "the level keeps one snapshot");
        assert!(!self.depends_on_start(), "a snapshot is imported before the first read or step");
        // Another node has drawn that timestamp, so only a later one shows whether a ban came before it.
        if self.node.environment.timestamp().await? < snapshot {
            return Err(Error::FutureTimestamp(snapshot));
        }
        self.check_pass()?;
        self.snapshot = Some(snapshot);
        self.set_start(snapshot);
        Ok(())
    }

    /// Ends the transaction without an effect. Its locks count as free at once; the messages that
    /// remove them follow in the background.
    pub fn rollback(self) {}

    /// Whether later reads must agree with the next one.
    pub(super) fn keeps_snapshot(&self) -> bool {
        self.isolation != Isolation::ReadCommitted || self.statement.is_some()
    }

    /// The snapshot after which locked and written keys must not have changed.
    pub(super) fn conflict_snapshot(&self) -> Option<Timestamp> {
        self.snapshot.filter(|_| self.isolation != Isolation::ReadCommitted)
    }

    pub(super) async fn new_snapshot(&mut self) -> Result<Timestamp, Error> {
        self.round_trips += 1;
        let snapshot = self.node.environment.timestamp().await?;
        self.check_pass()?;
        if self.start.is_none() {
            self.set_start(snapshot);
        }
        Ok(snapshot)
    }

    /// Must follow each new timestamp at which the transaction reads or commits.
    pub(super) fn check_pass(&self) -> Result<(), Error> {
        if self.node.is_banned(self.pass()) { Err(crate::Conflict::Banned.into()) } else { Ok(()) }
    }

    /// The timestamp that the horizon must not pass. The first lock fixes it.
    pub async fn start(&mut self) -> Result<Timestamp, Error> {
        if let Some(start) = self.start {
            return Ok(start);
        }
        let Some(recent) = self.node.environment.recent_timestamp() else {
            return self.new_snapshot().await;
        };
        self.set_start(recent);
        Ok(recent)
    }

    /// If not, the transaction can replace a start that the horizon has passed.
    pub(super) fn depends_on_start(&self) -> bool {
        self.snapshot.is_some()
            || self.buffer.has_locks()
            || !self.spilled.is_empty()
            || self.progress.is_in_doubt
    }

    pub(super) async fn renew_start(&mut self) -> Result<Timestamp, Error> {
        let start = self.node.environment.timestamp().await?;
        self.set_start(start);
        Ok(start)
    }

    fn set_start(&mut self, start: Timestamp) {
        self.start = Some(start);
        self.node.registry().register(self.id, start, self.interrupt.clone());
    }

    /// Fixes start and home. The transaction must have a lock or a write.
    pub(super) async fn fix_meta(&mut self) -> Result<TransactionMeta, Error> {
        // A spill or commit follows, which can wait for locks.
        self.free_spare_locks();
        self.start().await?;
        assert!(!self.is_read_only, "a transaction that reads the past has no step");
        if self.home.is_none() {
            self.home = self.contention.key.as_ref().or(self.buffer.keys().next()).cloned();
        }
        Ok(self.meta().expect("the buffer has a key, or a spill has fixed the home"))
    }

    pub(super) fn meta(&self) -> Option<TransactionMeta> {
        Some(TransactionMeta {
            id: self.id,
            start: self.start?,
            home: self.home.clone()?,
            epoch: self.epoch,
        })
    }

    pub(super) fn take_sequence(&mut self) -> Sequence {
        let sequence = self.next_sequence;
        self.next_sequence = sequence.next();
        sequence
    }
}

pub(super) fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.len() > KEY_BYTES_MAX {
        return Err(Limit::Key(key.len()).into());
    }
    if key >= KEY_END { Err(Error::ReservedKey) } else { Ok(()) }
}

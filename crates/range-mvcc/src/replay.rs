//! Decides what becomes of the commands that a damaged range has yet to apply.
//!
//! The range applied them once, and clients have seen the outcomes. Without its lost rows, a command can
//! have another outcome: an INSERT that met a duplicate would now commit. The first outcome is unknown,
//! and an operator can repeat a write more easily than find a write that failed. So a transaction that
//! depends on a lost row is undone, and its keys are listed. Those keys are then in doubt too.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use quorate_engine::Writer;
use quorate_range_placement::{KEY_END, Span, Timestamp};

use crate::layout::{Table, record_key};
use crate::loss::{forget_lost_keys, lost_in};
use crate::{
    Command, Decision, RangeState, Record, StorageError, Store, TransactionId, TransactionMeta,
    keys_of_lost_intents, lost_keys,
};

/// The transactions and keys that a replay tells apart. Beyond them, it undoes all transactions.
const TRACKED_MAX: usize = 4 << 20;

/// The effect of a range's unapplied commands, if it continues without its lost rows.
pub struct Replay {
    span: Span,
    /// Spans of the engine.
    lost: Vec<Range<Bytes>>,
    /// The keys whose newest version or intents are lost.
    unknown: Vec<Span>,
    /// The latest timestamp in the stored rows. A transaction that began before it can have a record there.
    stored_until: Timestamp,
    /// Whether old versions are lost. Transactions from before `stored_until` are then refused.
    lacks_history: bool,
    undone_keys: BTreeSet<Bytes>,
    aborted: Vec<TransactionMeta>,
    /// The transactions whose commit has had its first outcome again.
    repeated: BTreeSet<TransactionId>,
    latest_start: Timestamp,
    undoes_all: bool,
}

impl Replay {
    /// Begins at the stored state of a range. `lost` has the gaps of its engine.
    pub fn new(span: &Span, state: &RangeState, lost: Vec<Range<Bytes>>) -> Self {
        Self {
            span: span.clone(),
            unknown: [lost_keys(span, &lost), keys_of_lost_intents(span, state, &lost)].concat(),
            stored_until: state.recent_timestamp(),
            lacks_history: !lost_in(Table::History, span, &lost).is_empty(),
            lost,
            undone_keys: BTreeSet::new(),
            aborted: Vec::new(),
            repeated: BTreeSet::new(),
            latest_start: Timestamp::ZERO,
            undoes_all: false,
        }
    }

    /// Adds the next command of the log.
    pub fn add(&mut self, command: &Command) {
        let mut claimed = command.claims().iter().map(|claim| &claim.key);
        match command {
            Command::CommitOne { commit, .. } => {
                self.note_start(commit.meta.start);
                if self.depends_on_lost_past(&commit.meta)
                    || claimed.clone().any(|key| self.doubts_key(key))
                    || commit.reads.iter().any(|read| self.doubts_span(read))
                {
                    self.abort(&commit.meta, claimed);
                } else if !self.undoes_all {
                    self.repeated.insert(commit.meta.id);
                }
            }
            // It may be refused this time. If it succeeds instead, the log still has the decision.
            Command::Prepare(prepare) => {
                self.note_start(prepare.meta.start);
                if self.is_too_old(prepare.meta.start) || claimed.any(|key| self.doubts_key(key)) {
                    self.undo(prepare.claims.iter().map(|claim| &claim.key));
                }
            }
            Command::Commit { meta, keys, .. } => {
                self.note_start(meta.start);
                if self.depends_on_lost_past(meta) {
                    self.abort(meta, keys.iter());
                }
            }
            Command::Load(load) => {
                self.note_start(load.start);
                if self.is_too_old(load.start) {
                    self.undo(load.rows.iter().map(|row| &row.key));
                }
            }
            // These decide nothing by a row, or treat each key by itself.
            Command::Abort(_)
            | Command::Push { .. }
            | Command::Resolve { .. }
            | Command::ResolveAll(_)
            | Command::Fence(_)
            | Command::Collect { .. }
            | Command::Ban { .. }
            | Command::Erase { .. } => {}
        }
        if self.undone_keys.len() + self.aborted.len() + self.repeated.len() > TRACKED_MAX {
            self.undo_all();
        }
    }

    /// Adds a split. Another log has the later commands for the keys from `key` on, and this node may
    /// not have that log.
    pub fn add_split(&mut self, key: &Bytes) {
        if self.lacks_history || self.doubts_span(&Span::new(key.clone(), KEY_END)) {
            self.undo_all();
        }
    }

    /// Adds a merge with the frozen right neighbour, whose lost keys become empty too.
    pub fn add_merge(&mut self, span: &Span, state: &RangeState) {
        let right = Self::new(span, state, self.lost.clone());
        self.unknown.extend(right.unknown);
        self.stored_until = self.stored_until.max(right.stored_until);
        self.lacks_history |= right.lacks_history;
    }

    /// Undoes every transaction of the log, because some commands are unknown.
    pub fn undo_all(&mut self) {
        self.undoes_all = true;
        (self.undone_keys, self.aborted, self.repeated) = Default::default();
    }

    /// At most `spans_max` ascending spans around the keys that may miss a write. Lost keys are left out.
    pub fn undone_spans(&self, spans_max: usize) -> Vec<Span> {
        if self.undoes_all {
            return vec![self.span.clone()];
        }
        let emptied = lost_keys(&self.span, &self.lost);
        let mut keys = Vec::from_iter(&self.undone_keys);
        keys.retain(|key| !emptied.iter().any(|span| span.contains(key)));
        let groups = keys.chunks(keys.len().div_ceil(spans_max).max(1));
        let around =
            |keys: &[&Bytes]| Span { start: keys[0].clone(), ..Span::of_key(keys[keys.len() - 1]) };
        groups.map(around).collect()
    }

    /// Empties the lost keys, and makes the range refuse the undone transactions. No transaction may have
    /// begun after `now`.
    ///
    /// The refusals are part of the range's state, so they outlast a crash, and travel in a snapshot.
    pub fn accept_loss(
        self,
        writer: &mut Writer,
        state: &mut RangeState,
        now: Timestamp,
    ) -> Result<(), StorageError> {
        forget_lost_keys(writer, &self.span, state);
        if self.undoes_all {
            state.horizon = state.horizon.max(now).max(Timestamp(self.latest_start.0 + 1));
        }
        let mut store = Store::new(writer, &self.span, state);
        for meta in &self.aborted {
            if let (slot, Record::Pending { .. }) = store.load_record(meta)? {
                store.put_record(slot, meta, &Record::Decided(Decision::Aborted));
            }
        }
        *state = store.state;
        Ok(())
    }

    fn note_start(&mut self, start: Timestamp) {
        self.latest_start = self.latest_start.max(start);
    }

    fn doubts_key(&self, key: &Bytes) -> bool {
        self.undone_keys.contains(key) || self.unknown.iter().any(|span| span.contains(key))
    }

    fn doubts_span(&self, span: &Span) -> bool {
        self.unknown.iter().any(|unknown| unknown.overlaps(span))
            || self
                .undone_keys
                .range::<Bytes, _>(&span.start..)
                .next()
                .is_some_and(|key| *key < span.end)
    }

    fn is_too_old(&self, start: Timestamp) -> bool {
        self.lacks_history && start < self.stored_until
    }

    /// A lost record may have said that the transaction was aborted.
    fn depends_on_lost_past(&self, meta: &TransactionMeta) -> bool {
        let has_lost_record = || {
            let key = Bytes::from(record_key(meta));
            self.lost.iter().any(|gap| gap.contains(&key))
        };
        self.is_too_old(meta.start) || (meta.start <= self.stored_until && has_lost_record())
    }

    fn abort<'a>(&mut self, meta: &TransactionMeta, keys: impl Iterator<Item = &'a Bytes>) {
        // An abort would also undo an earlier attempt, on which later commands rely. And after a merge, the
        // record can belong to keys that the range does not have yet.
        if self.repeated.contains(&meta.id) || !self.span.contains(&meta.home) {
            self.undo_all();
        }
        if !self.undoes_all {
            self.aborted.push(meta.clone());
            self.undo(keys);
        }
    }

    fn undo<'a>(&mut self, keys: impl Iterator<Item = &'a Bytes>) {
        if !self.undoes_all {
            self.undone_keys.extend(keys.cloned());
        }
    }
}

//! Frees locks and resolves intents in the background. If that fails, waiters and sweeps finish it.
//!
//! Dropping a transaction starts its cleanup, whether it has committed or not. The outcome comes from
//! one of three places:
//!
//! - The commit has learned it from the record.
//! - No attempt to commit can have had an effect. Only the coordinator commits, so the transaction is
//!   aborted, and that needs no record.
//! - It is in doubt. The cleanup sends `Abort`, and follows the record.
//!
//! The transaction's `Footprint` then says where leaders may hold something. Mere locks need only a
//! message, and intents need an entry. After a spill, the coordinator no longer knows its keys, so
//! `Resolve` walks the spilled spans in slices, at up to four places at once.

use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorate_range_mvcc::{
    Command, Decision, Resolution, Sequence, Target, TransactionId, TransactionMeta, Verdict, Void,
};
use quorate_range_placement::{FormatLevel, Span};

use super::Transaction;
use super::commit::decision_in;
use super::registry::Phase;
use super::transaction::{Footprint, Progress};
use crate::Error;
use crate::call::Call;
use crate::message::Operation;
use crate::node::Node;

/// A large transaction resolves this many parts of its spans at a time, so that nodes can apply them
/// on several threads.
const SPAN_PARTS_MAX: usize = 4;
/// A span is a slice of a spill, so this is about one range. Parts within a range would gain nothing.
const PART_SPANS_MIN: usize = 128;
/// A transaction with more old and new data shares no entry with others.
const SMALL_BYTES_MAX: usize = 16 << 10;

/// What leaders may hold. Each list ascends.
#[derive(Default)]
pub(super) struct Leftovers {
    pub(super) locks: Vec<Bytes>,
    pub(super) intents: Vec<Bytes>,
    pub(super) spans: Vec<Span>,
    /// How many keys of the spans one entry may resolve, if the rows are wide.
    pub(super) keys_max: Option<usize>,
    /// Whether the intents may share their `Resolve` with those of other transactions.
    pub(super) are_small: bool,
}

impl Leftovers {
    fn is_empty(&self) -> bool {
        self.locks.is_empty() && self.intents.is_empty() && self.spans.is_empty()
    }
}

impl Transaction {
    /// Frees the locks and intents of sequences that were rolled back.
    pub(super) fn undo(&self, sequences: Range<Sequence>, leftovers: Leftovers) {
        self.undo_all(Void::default().with([sequences]), leftovers);
    }

    pub(super) fn undo_all(&self, undone: Void, leftovers: Leftovers) {
        for sequences in undone.intervals() {
            self.node.registry().note_rollback(self.id, sequences.clone(), &self.void);
        }
        if !leftovers.is_empty() {
            let node = self.node.clone();
            let id = self.id;
            let verdict = Verdict::Undone(undone);
            let task = async move { node.clean(id, &verdict, &leftovers).await };
            self.node.environment.spawn(Box::pin(task));
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if self.start.is_none() {
            return;
        }
        self.free_spare_locks();
        let Progress { footprint, is_in_doubt, decision } = std::mem::take(&mut self.progress);
        let mut leftovers = Leftovers {
            spans: self.spilled.spans(),
            keys_max: self.row_sizes.keys_max(),
            ..Leftovers::default()
        };
        match footprint {
            Footprint::Nothing => {}
            Footprint::Locks => leftovers.locks.extend(self.buffer.keys().cloned()),
            Footprint::Intents(keys) => {
                leftovers.intents = keys;
                let bytes = self.buffer.bytes() + self.row_sizes.total_bytes;
                leftovers.are_small = bytes <= SMALL_BYTES_MAX
                    && leftovers.spans.is_empty()
                    && self.node.environment.format_level() >= FormatLevel::TWO;
            }
        }
        let kept = self.kept.take().filter(|_| is_in_doubt);
        if leftovers.is_empty() && kept.is_none() {
            return self.node.registry().remove(self.id);
        }

        // Only the coordinator can commit. If it has not tried, the abort needs no record.
        let mut decision = decision.or((!is_in_doubt).then_some(Decision::Aborted));
        let node = self.node.clone();
        let id = self.id;
        let meta = self.meta();
        match &decision {
            Some(decision) => node.registry().set_phase(id, Phase::Decided(decision.clone())),
            // Other nodes must now ask the home, as after a crash.
            None => node.registry().remove(id),
        }
        self.node.environment.spawn(Box::pin(async move {
            if let (None, Some(meta)) = (&decision, meta) {
                decision = match kept {
                    Some(_kept) => node.insist_on_abort(&meta).await,
                    None => node.abort(&meta).await.ok(),
                };
            }
            if let Some(decision) = decision {
                node.tables().decide(id, &decision);
                node.clean(id, &Verdict::Decided(decision), &leftovers).await;
            }
            node.registry().remove(id);
        }));
    }
}

impl Node {
    /// Ends the doubt about a commit: it has either happened, or now never will.
    pub(super) async fn abort(&self, meta: &TransactionMeta) -> Result<Decision, Error> {
        let operation = Operation::Propose(Command::Abort(meta.clone()));
        decision_in(Call::new(self).record(&meta.home, operation).await?)
    }

    /// Tries until the home has a quorum. `None` if the transaction ended too long ago to tell how.
    async fn insist_on_abort(&self, meta: &TransactionMeta) -> Option<Decision> {
        loop {
            match self.abort(meta).await {
                Ok(decision) => return Some(decision),
                Err(Error::TooOld) => return None,
                Err(_) => self.environment.sleep(self.config.probe_ms_max).await,
            }
        }
    }

    async fn clean(&self, id: TransactionId, verdict: &Verdict, leftovers: &Leftovers) {
        let release = |keys: &[Bytes]| {
            let keys =
                if matches!(verdict, Verdict::Undone(_)) { keys.to_vec() } else { Vec::new() };
            Operation::Release { id, verdict: verdict.clone(), keys }
        };
        let resolve = |keys: &[Bytes]| match verdict {
            Verdict::Decided(decision) if leftovers.are_small => Operation::Resolve(Resolution {
                id,
                decision: decision.clone(),
                keys: keys.to_vec(),
            }),
            _ => resolution(id, verdict, Target::Keys(keys.to_vec())),
        };
        let mut jobs: Vec<BoxFuture<'_, Result<(), Error>>> = Vec::new();
        for keys in self.slices(&leftovers.locks).await.unwrap_or_default() {
            jobs.push(Box::pin(async move { Call::new(self).send_each(keys, release).await }));
        }
        for keys in self.slices(&leftovers.intents).await.unwrap_or_default() {
            jobs.push(Box::pin(async move { Call::new(self).send_each(keys, resolve).await }));
        }
        let part_spans = leftovers.spans.len().div_ceil(SPAN_PARTS_MAX).max(PART_SPANS_MIN);
        let keys_max = self.config.slice_keys_max.min(leftovers.keys_max.unwrap_or(usize::MAX));
        for spans in leftovers.spans.chunks(part_spans) {
            jobs.push(Box::pin(self.resolve_spans(id, verdict, spans, keys_max)));
        }
        // A range that fails must not stop the others.
        let jobs = Vec::from_iter(jobs.into_iter().map(|job| job.map(Ok::<_, !>).boxed()));
        let Ok(_) = self.in_parallel(jobs).await;
    }

    /// One slice at a time, so that other transactions' entries get between them.
    async fn resolve_spans(
        &self,
        id: TransactionId,
        verdict: &Verdict,
        spans: &[Span],
        keys_max: usize,
    ) -> Result<(), Error> {
        let mut call = Call::new(self);
        for span in spans {
            let mut start = span.start.clone();
            while start < span.end {
                let route = call.route(&start).await?;
                let end = (&span.end).min(&route.descriptor.span.end).clone();
                let span = Span::new(start.clone(), end.clone());
                let target = Target::Span { span, keys_max };
                if let Some(reply) = call.attempt(&route, resolution(id, verdict, target)).await? {
                    start = reply.into_resume(end)?;
                }
            }
        }
        Ok(())
    }
}

pub(super) fn resolution(id: TransactionId, verdict: &Verdict, target: Target) -> Operation {
    Operation::Propose(Command::Resolve { id, verdict: verdict.clone(), target })
}

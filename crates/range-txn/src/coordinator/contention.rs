//! Shortens the commit of a transaction that holds a contended lock.
//!
//! The time for which each writer holds a hot row's lock limits the commits on that row. Two things
//! shorten it. First, the contended key for which the transaction has waited longest becomes its home.
//! That range decides the commit, so it frees the lock without a further message.
//!
//! Second, if that wait took 10 ms or more, the transaction sends *timed* `Prepare`s to all its ranges,
//! including the home. That costs one more entry, and saves one round trip:
//!
//! 1. The coordinator makes readers of its intents wait.
//! 2. Each leader marks the written keys, proposes its `Prepare`, and then requests a timestamp. The
//!    mark ends when the intents are visible.
//! 3. The coordinator commits at the highest of these timestamps.
//!
//! Say that range 2 gets 100, and range 3 gets 104. A reader at 102 may have passed range 3 before its
//! mark, so 100 would be wrong. A reader above 104 began after every range had placed its mark, and
//! misses no write. The timestamp is also above each commit that precedes a `Prepare` in its log. If a
//! term ends first, the coordinator repeats the `Prepare`, and gets a new timestamp.
//!
//! Receipts, feeds, closed timestamps and reads without a timestamp treat these marks like any others.
//! The shortcut is off after a spill, with reads to validate, with blind writes that could wait for a
//! lock, and while the home has no quorum.
//!
//! # Round trips under the lock
//!
//! With three nodes, and a client on another node than the row's leader:
//!
//! | step | lone change | one range | several ranges |
//! |---|---|---|---|
//! | the grant travels to the client's node | 0 | 0.5 | 0.5 |
//! | later statements | 0 | their requests | their requests |
//! | `Prepare`s, with their entries and timestamps | 0 | 0 | 2 |
//! | the commit travels to the home | 0 | 0.5 | 0.5 |
//! | its timestamp | 0 | 1 | 0 |
//! | its entry | 0 | 1 | 1 |
//!
//! A transaction's lock cannot pass on earlier, because the next client would get an answer from an
//! uncommitted row. `sql-simulator/src/scenarios/hot_rows.rs` asserts the resulting rates.

use bytes::Bytes;
use quorate_range_mvcc::{Claim, TransactionMeta};
use quorate_range_placement::{FormatLevel, Timestamp};

use super::Transaction;
use super::registry::Phase;
use crate::Error;
use crate::call::Call;
use crate::message::{Reply, Stage};

/// The contended lock for which a transaction has waited longest.
#[derive(Default)]
pub(super) struct Contention {
    pub(super) key: Option<Bytes>,
    waited_ms: u64,
    /// When the latest request for locks began.
    pub(super) requested_ms: u64,
}

impl Contention {
    pub(super) fn note_grant(&mut self, key: &Bytes, now_ms: u64) {
        let waited_ms = now_ms.saturating_sub(self.requested_ms);
        if waited_ms >= self.waited_ms {
            self.key = Some(key.clone());
            self.waited_ms = waited_ms;
        }
    }
}

impl Transaction {
    /// Whether to spend an entry and some timestamps, to free a hot lock one exchange earlier.
    pub(super) fn should_time_prepares(&self) -> bool {
        // Readers wait for such a `Prepare`, so it should not wait for a lock.
        self.contention.waited_ms >= self.node.config.hot_wait_ms
            && !self.buffer.has_uncovered_writes
            && self.spilled.is_empty()
            && !self.progress.is_in_doubt
            && self.node.environment.format_level() >= FormatLevel::TWO
    }

    /// Prepares all slices, while each leader fetches a timestamp. Each range has announced its writes
    /// before its own timestamp, so the highest one suits the commit.
    pub(super) async fn prepare_timed(
        &self,
        meta: &TransactionMeta,
        slices: &[&[Claim]],
    ) -> Result<Option<Timestamp>, Error> {
        assert!(!self.progress.is_in_doubt, "no earlier attempt may have committed");
        let push_ms = Some(self.node.now_ms() + self.node.config.push_after_ms);
        let phase = Phase::Committing { meta: meta.clone(), at: None, push_ms };
        self.node.registry().set_phase(self.id, phase);
        let jobs = Vec::from_iter(slices.iter().map(|claims| self.prepare_slice(meta, claims)));
        Ok(self.node.in_parallel(jobs).await?.into_iter().max())
    }

    async fn prepare_slice(
        &self,
        meta: &TransactionMeta,
        mut claims: &[Claim],
    ) -> Result<Timestamp, Error> {
        let mut call = Call::locking(&self.node, self.id, self.lock_timeout_ms);
        let mut highest = Timestamp::ZERO;
        while let Some(first) = claims.first() {
            let route = call.route(&first.key).await?;
            let (slice, rest) = claims.split_at(self.node.slice_len(claims, &route));
            match call.attempt(&route, self.preparation(meta, slice, Stage::Timed)).await? {
                Some(Reply::Prepared(at)) => {
                    highest = highest.max(at);
                    claims = rest;
                }
                Some(other) => return Err(other.into_error()),
                None => {}
            }
        }
        Ok(highest)
    }
}

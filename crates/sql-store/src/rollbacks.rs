//! Keeps feeds and slots from resuming after commits that the cluster has lost.
//!
//! Say that all nodes start from last night's snapshots. A consumer has this morning's changes, and its
//! position looks valid. Two records expose it:
//!
//! - The timeline has the cluster's long outages, in which it handed out no timestamp. A position in one comes
//!   from another history. That needs no evidence of a copy, and refuses no position after a mere move.
//! - A node stores [`Rollbacks`] when it joins, if all nodes have started from copies, or if an operator has
//!   vouched for it. After clean stops, the lost positions lie between the last reservation of timestamps in
//!   the copies and that join. Copies of running nodes, and a vouch, can lack earlier commits too. So
//!   they end all earlier positions and slots, as a forced recovery does.
//!
//! A consumer of a slot need not name its position, and the slot has gone back with the rest. After any
//! such start, it must therefore name its position once.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_range_cluster::CopiedWhile;
use quorate_range_placement::{FormatLevel, RESERVED_MS, Timestamp};
use quorate_range_txn::{Error, Transaction};
use quorate_sql_types::{Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

use crate::Store;
use crate::errors::{Attempt, Fault};
use crate::format::{keys, record};
use crate::large::PastError;
use crate::schema::Head;
use crate::store::Shared;
use crate::writer_numbers::leap_writer_counter;

/// Beyond this many gaps, the two oldest become one.
const GAPS_MAX: usize = 64;

/// The stored row, from format level 4 on. Zero stands for never.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Rollbacks {
    /// The cluster's last start from copies, or the last vouch.
    last_start: Timestamp,
    /// Any commit before this may be lost.
    doubtful_before: Timestamp,
    /// Whether the row's own commit counts as that bound. Other nodes hand out positions until they can
    /// read the row, so no earlier timestamp would do.
    doubts_until_commit: bool,
    /// The positions that only a lost history can have, in ascending order.
    gaps: Vec<Range<Timestamp>>,
}

impl Rollbacks {
    fn add_gap(&mut self, gap: Range<Timestamp>) {
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            self.gaps[0].end = self.gaps.remove(1).end;
        }
    }

    fn refuses(&self, position: Timestamp) -> bool {
        position < self.doubtful_before || self.gaps.iter().any(|gap| gap.contains(&position))
    }
}

/// A node's copy of that row.
#[derive(Default)]
pub(crate) struct KnownRollbacks {
    last_start: AtomicU64,
    doubtful_before: AtomicU64,
    /// Whether this node has joined since an operator vouched for it.
    has_reported_vouch: AtomicBool,
}

/// Why a joining node takes the cluster for rolled back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    Copies(CopiedWhile),
    Vouch,
}

impl KnownRollbacks {
    pub(crate) fn last_start(&self) -> Timestamp {
        Timestamp(self.last_start.load(Ordering::Relaxed))
    }

    pub(crate) fn doubtful_before(&self) -> Timestamp {
        Timestamp(self.doubtful_before.load(Ordering::Relaxed))
    }

    /// Follows the commit of a join.
    pub(crate) fn note_reported(&self, evidence: Option<Evidence>) {
        self.has_reported_vouch.fetch_or(evidence == Some(Evidence::Vouch), Ordering::Relaxed);
    }
}

impl Shared {
    /// The node must then join again, which makes all others read the row.
    pub(crate) fn has_vouch_to_report(&self) -> bool {
        self.node.is_vouched_for() && !self.rollbacks.has_reported_vouch.load(Ordering::Relaxed)
    }

    /// The head must be locked.
    pub(crate) async fn evidence_of_rollback(&self, head: &Head) -> Attempt<Option<Evidence>> {
        if self.has_vouch_to_report() {
            return Ok(Some(Evidence::Vouch));
        }
        if self.state().joined != Default::default() {
            return Ok(None);
        }
        // A member that runs has either recorded this start, or has served since before it.
        let is_first = !head.members.iter().any(|member| {
            member.process == self.node.process()
                || self.node.peer(member.process.node) == Some(member.process)
        });
        if is_first {
            return Ok(self.node.runtime().cluster_copied_while().map(Evidence::Copies));
        }
        if !self.node.runtime().is_copy_of_running_node() {
            return Ok(None);
        }
        // The first node knew only of its own clean stop.
        let Rollbacks { last_start, doubtful_before, .. } = self.stored_rollbacks().await?;
        let is_too_mild = last_start.unix_ms() >= self.start_ms() && doubtful_before < last_start;
        Ok(is_too_mild.then_some(Evidence::Copies(CopiedWhile::Running)))
    }

    /// When this node has opened its data, since 1970.
    fn start_ms(&self) -> u64 {
        self.node.unix_ms().saturating_sub(self.now_ms())
    }

    /// Adds to the transaction of a join.
    pub(crate) async fn record_rollback(
        &self,
        transaction: &mut Transaction,
        evidence: Evidence,
    ) -> Attempt {
        if self.node.format_level() < FormatLevel::FOUR {
            return Ok(());
        }
        // The lost history's timestamps may have been this far ahead of the clock.
        self.sleep(RESERVED_MS.saturating_sub(self.now_ms())).await;
        let timeline = self.node.confirmed_timeline().await.map_err(Error::from)?;
        let now = self.node.timestamp().await.map_err(Error::from)?;
        let mut rollbacks = Rollbacks { last_start: now, ..self.stored_rollbacks().await? };
        let start_ms = self.start_ms();
        if evidence != Evidence::Copies(CopiedWhile::Stopped)
            || !timeline.has_outages_since(start_ms)
        {
            rollbacks.doubts_until_commit = true;
        } else {
            // Without an outage, the copies' reservation has lasted beyond this node's start.
            let limit_ms = timeline.limit_before(start_ms).unwrap_or(start_ms);
            rollbacks.add_gap(Timestamp::of_unix_ms(limit_ms)..now);
        }
        transaction.put_blind(keys::rollbacks(), record::encode(&rollbacks)).await?;
        // A sync job may have seen the `xmin` of a lost row, and would pass over new rows below that.
        leap_writer_counter(&self.node, transaction, 1).await
    }

    /// Comes before the node serves, and after each join of another node.
    pub(crate) async fn load_rollbacks(&self) -> Attempt<Rollbacks> {
        let stored = self.stored_rollbacks().await?;
        self.rollbacks.last_start.fetch_max(stored.last_start.0, Ordering::Relaxed);
        self.rollbacks.doubtful_before.fetch_max(stored.doubtful_before.0, Ordering::Relaxed);
        Ok(stored)
    }

    async fn stored_rollbacks(&self) -> Attempt<Rollbacks> {
        let Some(row) = self.node.transactions().get(keys::rollbacks()).await? else {
            return Ok(Rollbacks::default());
        };
        let mut stored: Rollbacks = record::decode(&row.value)?;
        if std::mem::take(&mut stored.doubts_until_commit) {
            stored.doubtful_before = row.version.unwrap_or(stored.last_start);
        }
        Ok(stored)
    }

    /// `shown` is the position as the consumer writes it.
    pub(crate) async fn check_position(&self, position: Timestamp, shown: &str) -> Result<()> {
        // A reader at position 0 has no rows.
        if position == Timestamp::ZERO {
            return Ok(());
        }
        let timeline = self.node.confirmed_timeline().await;
        let timeline =
            timeline.map_err(|error| Fault::Range(error.into()).explain(&self.catalog()))?;
        // With this node's copy, a poller would get past the bound before the node has learned of it.
        let rollbacks =
            self.load_rollbacks().await.map_err(|fault| fault.explain(&self.catalog()))?;
        if !rollbacks.refuses(position) && !timeline.was_down_at(position.unix_ms()) {
            return Ok(());
        }
        let message = format!("the cluster may have lost commits before position {shown}");
        Err(SqlError::new(SqlState::SNAPSHOT_TOO_OLD, message)
            .with_detail("It has started from copies of its disks, or was vouched for.")
            .with_hint("Discard your copy of the tables, and start again with a new one."))
    }
}

impl Store {
    /// Comes before a consumer resumes with the rows that it has.
    ///
    /// # Errors
    /// 72000 if the cluster may have lost commits that the consumer has.
    pub async fn check_position(&self, position: Timestamp) -> Result<()> {
        self.shared.check_position(position, &position.to_string()).await
    }

    /// A feed calls this before it passes a [join](crate::history::is_join). The node learns of a rollback
    /// by itself too, but the feed could meanwhile hand out a position that no longer counts as doubtful.
    pub async fn learn_of_rollbacks(&self) -> Result<(), PastError> {
        self.shared.load_rollbacks().await.map(drop).map_err(|fault| self.past_error(fault))
    }

    /// Rises if the cluster may have lost commits. That ends the feeds that are open.
    pub fn doubtful_before(&self) -> Timestamp {
        self.shared.rollbacks.doubtful_before()
    }
}

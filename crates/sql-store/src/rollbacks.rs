//! Keeps feeds and slots from resuming after commits that the cluster has lost.
//!
//! Say that all nodes start from last night's snapshots. A consumer has this morning's changes, and its
//! position looks valid. Two records expose it:
//!
//! - The timeline has the cluster's outages, in which it handed out no timestamp. A position in one comes
//!   from another history. That needs no evidence of a copy, and refuses no position after a mere move.
//! - A node stores [`Rollbacks`] when it joins, if all nodes have started from copies, or if an operator has
//!   vouched for it. Copies of running nodes, and a vouch, can lack commits from before the outage too. So
//!   those end all earlier positions and slots, as a forced recovery does.
//!
//! A consumer of a slot need not name its position, and the slot has gone back with the rest. After any
//! such start, it must therefore name its position once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_range_cluster::CopiedWhile;
use quorate_range_placement::{FormatLevel, Timestamp};
use quorate_range_txn::{Error, Transaction};
use quorate_sql_types::{Result, SqlError, SqlState};
use serde::{Deserialize, Serialize};

use crate::Store;
use crate::errors::{Attempt, Fault};
use crate::format::{keys, record};
use crate::schema::Head;
use crate::store::Shared;
use crate::writer_numbers::leap_writer_counter;

/// The stored row, from format level 4 on. Zero stands for never.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Rollbacks {
    /// The cluster's last start from copies, or the last vouch.
    last_start: Timestamp,
    /// Any commit before this may be lost.
    doubtful_before: Timestamp,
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
    pub(crate) fn evidence_of_rollback(&self, head: &Head) -> Option<Evidence> {
        if self.has_vouch_to_report() {
            return Some(Evidence::Vouch);
        }
        // A member that runs has either recorded this start, or has served since before it.
        let is_first = !head.members.iter().any(|member| {
            member.process == self.node.process()
                || self.node.peer(member.process.node) == Some(member.process)
        });
        let is_first_join = self.state().joined == Default::default();
        let copies = self.node.runtime().cluster_copied_while();
        copies.filter(|_| is_first && is_first_join).map(Evidence::Copies)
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
        let timeline = self.node.confirmed_timeline().await.map_err(Error::from)?;
        let now = self.node.timestamp().await.map_err(Error::from)?;
        let mut rollbacks = Rollbacks { last_start: now, ..self.stored_rollbacks().await? };
        if evidence != Evidence::Copies(CopiedWhile::Stopped) || !timeline.has_all_outages() {
            rollbacks.doubtful_before = now;
        }
        transaction.put_blind(keys::rollbacks(), record::encode(&rollbacks)).await?;
        // A sync job may have seen the `xmin` of a lost row, and would pass over new rows below that.
        leap_writer_counter(&self.node, transaction, 1).await
    }

    /// Comes before the node serves, and after each join of another node.
    pub(crate) async fn load_rollbacks(&self) -> Attempt {
        let Rollbacks { last_start, doubtful_before } = self.stored_rollbacks().await?;
        self.rollbacks.last_start.fetch_max(last_start.0, Ordering::Relaxed);
        self.rollbacks.doubtful_before.fetch_max(doubtful_before.0, Ordering::Relaxed);
        Ok(())
    }

    async fn stored_rollbacks(&self) -> Attempt<Rollbacks> {
        let row = self.node.transactions().get(keys::rollbacks()).await?;
        Ok(row.map(|row| record::decode(&row.value)).transpose()?.unwrap_or_default())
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
        if position >= self.rollbacks.doubtful_before() && !timeline.was_down_at(position.unix_ms())
        {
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

    /// Rises if the cluster may have lost commits. That ends the feeds that are open.
    pub fn doubtful_before(&self) -> Timestamp {
        self.shared.rollbacks.doubtful_before()
    }
}

//! Finds the damage in the surviving replicas, before a recovery chooses among them.
//!
//! A node reads the replicas that it is asked about, in the background. If it meets damage, it stops as
//! after any such read, and returns with a fenced replica. The asking node must then ask again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_host::Request;
use quorate_range_placement::recovery::Damage;
use quorate_range_placement::{FormatLevel, NodeNumber, RangeId};
use serde::{Deserialize, Serialize};

use crate::node::AdminError;
use crate::questions::{Question, Reply};
use crate::shared::{Order, Shared, lock};
use crate::survey::PAGE_MS_MAX;

/// Bytes that a node reads without a pause.
const SLICE_BYTES: usize = 1 << 20;
/// Milliseconds without a question after which a node no longer trusts what it has read.
const VALID_MS: u64 = 3_600_000;

/// What a node knows about its replicas.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inspection {
    pub(crate) damaged: BTreeMap<RangeId, Damage>,
    /// The replicas that it has yet to read.
    pub(crate) unread: usize,
}

#[derive(Default)]
pub(crate) struct Inspector {
    /// A task runs while there are any.
    unread: BTreeSet<RangeId>,
    intact: BTreeSet<RangeId>,
    asked_at: u64,
    /// The number of damaged replicas in the last answer.
    reported: usize,
}

impl Shared {
    /// Lets a node read these replicas, unless it has. A node of 0.4.0 reads and reports nothing.
    pub(crate) async fn inspection_of(
        self: &Arc<Self>,
        node: NodeNumber,
        ranges: Vec<RangeId>,
    ) -> Result<Inspection, AdminError> {
        if self.roster().level < FormatLevel::THREE
            && self.release_of(node).await.ok_or(AdminError::Silent(node))?.known
                < FormatLevel::THREE
        {
            return Ok(Inspection::default());
        }
        match self.ask(node, Question::Inspect(ranges), PAGE_MS_MAX).await {
            Some(Reply::Inspection(inspection)) => Ok(inspection),
            _ => Err(AdminError::Silent(node)),
        }
    }

    pub(crate) async fn inspect(self: &Arc<Self>, ranges: Vec<RangeId>) -> Option<Inspection> {
        let damaged = self.request(Request::Inventory).await.ok()?.damaged;
        // A recovery ends by opening the data again, which must not bring a fence back.
        if damaged.len() < lock(&self.inspector).reported {
            self.request(Request::Flush).await.ok()?;
        }
        let now = self.runtime.now_ms();
        let Inspector { unread, intact, asked_at, reported } = &mut *lock(&self.inspector);
        *reported = damaged.len();
        if now > std::mem::replace(asked_at, now) + VALID_MS {
            intact.clear();
        }
        let was_idle = unread.is_empty();
        unread.extend(ranges.into_iter().filter(|range| !intact.contains(range)));
        if was_idle && !unread.is_empty() {
            self.spawn(Self::read_replicas);
        }
        Some(Inspection { damaged, unread: unread.len() })
    }

    async fn read_replicas(self: Arc<Self>) {
        let mut next = lock(&self.inspector).unread.first().copied();
        while let Some(range) = next {
            let mut resume = Some(Bytes::new());
            while let Some(from) = resume {
                self.runtime.sleep(1).await;
                resume = match self.states.verify(range, &from, SLICE_BYTES) {
                    Ok(resume) => resume,
                    Err(error) => return self.order(Order::Fail(error)),
                };
            }
            let Inspector { unread, intact, .. } = &mut *lock(&self.inspector);
            unread.remove(&range);
            intact.insert(range);
            next = unread.first().copied();
        }
    }
}

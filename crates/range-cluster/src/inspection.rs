//! Finds the damage in the surviving replicas, before a recovery chooses among them.
//!
//! A node reads the replicas that it is asked about, in the background. If it meets damage, it stops as
//! after any such read, and returns with a fenced replica. The asking node must then ask again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_range_host::Request;
use quorate_range_placement::recovery::{Damage, Inventory};
use quorate_range_placement::{NodeNumber, RangeId, Unavailable};
use serde::{Deserialize, Serialize};

use crate::node::AdminError;
use crate::orders::Order;
use crate::questions::{AskNode, Question, Reply};
use crate::shared::{Shared, lock};
use crate::survey::PAGE_MS_MAX;

/// Bytes that a node reads without a pause.
const SLICE_BYTES: usize = 1 << 20;
/// Milliseconds without a verification after which a node no longer trusts what it has read.
const VALID_MS: u64 = 3_600_000;
/// Silent ranges whose voters a node asks about at a time.
const SUSPECTS_MAX: usize = 64;
/// Milliseconds for which it relies on their answers. A waiting request looks at least once meanwhile.
const SUSPECTED_MS: u64 = 2 * Unavailable::EXTENSION_MS;

/// What a node knows about its replicas.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Inspection {
    pub(crate) damaged: BTreeMap<RangeId, Damage>,
    /// The replicas that it has yet to read.
    pub(crate) unread: usize,
    /// Whether a copy from another node is replacing a damaged replica.
    pub(crate) is_repairing: bool,
}

#[derive(Default)]
pub(crate) struct Inspector {
    /// A task runs while there are any.
    unread: BTreeSet<RangeId>,
    intact: BTreeSet<RangeId>,
    asked_at: u64,
    /// The number of replicas that a start would have fenced, at the last answer.
    reported: usize,
}

impl Shared {
    /// Asks the voters of a silent range whether any has an intact copy. If not, its requests stop
    /// waiting, and their error names the remedy.
    pub(crate) fn search_for_damage(self: &Arc<Self>, silent: &Unavailable) {
        let (mut known, range, voters) =
            (self.knowledge.write(), silent.range, silent.nodes.clone());
        // So an overloaded range with a local replica causes no further calls.
        let has_intact_copy = known.replicas.get(&range).is_some_and(|own| !own.is_fenced);
        if has_intact_copy
            || known.suspects.len() >= SUSPECTS_MAX
            || known.suspects.contains_key(&range)
        {
            return;
        }
        known.suspects.insert(range, false);
        drop(known);
        self.spawn(async move |shared| {
            let questions = voters.into_iter().map(|node| is_fenced_on(&shared, node, range));
            let is_damaged = !join_all(Vec::from_iter(questions)).await.contains(&false);
            shared.knowledge.write().suspects.insert(range, is_damaged);
            shared.runtime.sleep(SUSPECTED_MS).await;
            shared.knowledge.write().suspects.remove(&range);
        });
    }

    pub(crate) async fn inspect(self: &Arc<Self>, ranges: Vec<RangeId>) -> Option<Inspection> {
        let inventory = self.orders.request(Request::Inventory).await.ok()?;
        let fenced = inventory.damaged.len() + inventory.absorbing_damage().count();
        let Inventory { damaged, is_repairing, .. } = inventory;
        // A recovery ends by opening the data again, which must not bring a fence back.
        if fenced < lock(&self.inspector).reported {
            self.orders.request(Request::Flush).await.ok()?;
        }
        let now = self.runtime.now_ms();
        let Inspector { unread, intact, asked_at, reported } = &mut *lock(&self.inspector);
        *reported = fenced;
        if !ranges.is_empty() && now > std::mem::replace(asked_at, now) + VALID_MS {
            intact.clear();
        }
        let was_idle = unread.is_empty();
        unread.extend(ranges.into_iter().filter(|range| !intact.contains(range)));
        if was_idle && !unread.is_empty() {
            self.spawn(Self::read_replicas);
        }
        Some(Inspection { damaged, unread: unread.len(), is_repairing })
    }

    async fn read_replicas(self: Arc<Self>) {
        let mut next = lock(&self.inspector).unread.first().copied();
        while let Some(range) = next {
            let mut resume = Some(Bytes::new());
            while let Some(from) = resume {
                self.runtime.sleep(1).await;
                resume = match self.states.verify(range, &from, SLICE_BYTES) {
                    Ok(resume) => resume,
                    Err(error) => return self.orders.push(Order::Fail(error)),
                };
            }
            let Inspector { unread, intact, .. } = &mut *lock(&self.inspector);
            unread.remove(&range);
            intact.insert(range);
            next = unread.first().copied();
        }
    }
}

/// Lets a node read these replicas, unless it has.
pub(crate) async fn inspection_of(
    client: &impl AskNode,
    node: NodeNumber,
    ranges: Vec<RangeId>,
) -> Result<Inspection, AdminError> {
    match client.ask(node, Question::Inspect(ranges), PAGE_MS_MAX).await {
        Some(Reply::Inspection(inspection)) => Ok(inspection),
        _ => Err(AdminError::Silent(node)),
    }
}

/// False also if the node is silent.
async fn is_fenced_on(client: &impl AskNode, node: NodeNumber, range: RangeId) -> bool {
    client.ask(node, Question::IsFenced(range), PAGE_MS_MAX).await.is_some()
}

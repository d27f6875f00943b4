//! Hands out the values of a counter in order, to all nodes, mostly without a write.
//!
//! One node reserves a block of values by writing its end into the counter's row. A caller first
//! reads the row, and then asks that node, which answers only from a block that is at least as new.
//! If it does not answer, the caller reserves the next block itself. That leaves a gap, but values
//! never repeat or fall. A caller that remembers the [owner](super::owner) does both at once.
//!
//! For example, node 1 has reserved the values up to 33, and has handed out 1 to 5. Node 2 reads the
//! row, asks node 1, and gets 6. If node 1 is silent, node 2 reserves a block from 34 on. That gives
//! the row a later version than node 1's block, so later callers do not accept values from that block.
//!
//! A block does not belong to the leader of the row's range, so splits and elections leave no gap.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join;
use futures_util::lock::Mutex;
use quorate_range_cluster::Node;
use quorate_range_placement::{NodeNumber, Process, Timestamp};
use quorate_range_txn::{Conflict, Epoch, Isolation, LockMode, Row, Transaction};
use quorate_sql_schema::{Catalog, StorageId};
use quorate_sql_types::work;
use quorate_sql_types::work::Locked;
use serde::{Deserialize, Serialize};

use super::position::Series;
use super::{Offer, Position};
use crate::errors::{Attempt, Fault};
use crate::format::{keys, record};
use crate::message;
use crate::message::{Answer, Question};

/// The values that a node's first block has beyond the request, as in PostgreSQL.
const AHEAD_MIN: usize = 32;
/// That number doubles with each block up to this, which bounds the gap after a failure.
const AHEAD_MAX: usize = 1024;
/// Within that bound, a further block lasts for this many draws of the same size.
const AHEAD_DRAWS: usize = 8;
/// How often a caller follows a counter to another node.
const ATTEMPTS_MAX: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Counter {
    /// No value after it has been handed out.
    pub(crate) limit: Position,
    /// The process that has reserved the values before the limit.
    pub(crate) owner: Option<Process>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Draw {
    pub(super) storage: StorageId,
    pub(super) series: Series,
    pub(super) count: u16,
    /// The version of the row that the caller has read.
    pub(super) seen: Timestamp,
}

/// What a node remembers about counters. Forgetting any of it only leaves a gap.
///
/// # Invariants
/// - A block hands out only values that its commit has reserved.
/// - `serve_draw` answers only from a block that is at least as new as the row that the caller has read.
#[derive(Default)]
pub(crate) struct Counters {
    memory: std::sync::Mutex<CounterMemory>,
}

#[derive(Default)]
pub(super) struct CounterMemory {
    pub(super) blocks: BTreeMap<StorageId, Arc<Mutex<Option<Block>>>>,
    /// The other nodes that have answered the last draws.
    pub(super) owners: BTreeMap<StorageId, NodeNumber>,
    pub(super) cached: BTreeMap<StorageId, Cached>,
}

/// The values that CACHE has fetched ahead.
pub(super) struct Cached {
    /// Last first.
    pub(super) values: Vec<i64>,
    /// The [resets](resets_of) that the node knew before it drew them.
    pub(super) resets: u64,
}

/// How often `setval` has voided the caches of a counter. The number is in the catalog, which each
/// login brings up to date, so no new session draws from an older cache.
pub(super) fn resets_of(catalog: &Catalog, storage: StorageId) -> u64 {
    catalog.statistics(storage).map_or(0, |statistics| statistics.analyses)
}

#[derive(Clone, Copy)]
pub(super) struct Block {
    /// The commit that reserved it.
    version: Timestamp,
    /// The commit since which only this process has written the row.
    first: Timestamp,
    position: Position,
    pub(super) left: usize,
    ahead: usize,
}

impl Block {
    /// It must have enough values.
    pub(super) fn take(&mut self, draw: &Draw) -> Offer {
        assert!(self.left >= usize::from(draw.count), "a block hands out only reserved values");
        let offer = Offer { position: self.position, first: self.first, last: self.version };
        self.left -= usize::from(draw.count);
        self.position = draw.series.advance(self.position, draw.count.into());
        offer
    }
}

/// Whether a node may reserve a block that does not continue its last one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Takeover {
    Never,
    /// Unless another node has reserved one since the caller's read.
    IfUncontested,
}

impl Counters {
    pub(super) fn memory(&self) -> Locked<'_, CounterMemory> {
        work::lock(&self.memory)
    }

    pub(crate) fn retain(&self, is_used: impl Fn(StorageId) -> bool) {
        let mut memory = self.memory();
        let is_kept = |storage| storage == keys::OID_COUNTER || is_used(storage);
        memory.blocks.retain(|storage, _| is_kept(*storage));
        memory.owners.retain(|storage, _| is_kept(*storage));
        memory.cached.retain(|storage, _| is_used(*storage));
    }

    /// Takes `count` values, and returns the position before them. A count of zero writes nothing.
    pub(super) async fn draw(
        &self,
        node: &Node,
        epoch: Epoch,
        storage: StorageId,
        series: Series,
        count: u16,
    ) -> Attempt<Position> {
        let mut reader = node.transactions().begin(Isolation::ReadCommitted);
        reader.set_epoch(epoch);
        let mut draw = Draw { storage, series, count, seen: Timestamp::ZERO };
        for _ in 0..ATTEMPTS_MAX {
            // Step 1: read the row. The remembered owner may already answer meanwhile.
            let (row, offer) =
                join(reader.get(keys::counter(storage)), self.ask_last_owner(node, draw)).await;
            let (counter, seen) = counter_in(storage, row?)?;
            draw.seen = seen;
            if let Some(offer) = offer
                && self.is_current(node, offer, &counter, draw).await
            {
                return Ok(offer.position);
            }

            // Step 2: ask the owner that the row names. If there is none, or it is silent, serve the
            // draw here.
            self.memory().owners.remove(&storage);
            let drawn = if let Some(owner) = counter.owner
                && owner != node.process()
                && let Some(Answer::Drawn(drawn)) =
                    message::ask(node, owner.node, &Question::Draw(draw)).await
            {
                self.memory().owners.insert(storage, owner.node);
                drawn
            } else {
                self.serve_draw(node, &draw).await?
            };

            // Without a position, another node has taken the counter since the read. Follow it.
            if let Some(position) = drawn {
                return Ok(position);
            }
        }
        Err(Conflict::Write(keys::counter(storage)).into())
    }

    /// Returns `None` if another node has reserved a block since the caller's read.
    pub(crate) async fn serve_draw(&self, node: &Node, draw: &Draw) -> Attempt<Option<Position>> {
        let slot = self.memory().blocks.entry(draw.storage).or_default().clone();
        let mut slot = slot.lock().await;
        let count = usize::from(draw.count);
        if !slot.is_some_and(|block| block.version >= draw.seen && block.left >= count) {
            if count == 0 {
                let row = node.transactions().get(keys::counter(draw.storage)).await?;
                return Ok(Some(counter_in(draw.storage, row)?.0.limit));
            }
            *slot = Box::pin(self.reserve(node, draw, *slot, Takeover::IfUncontested)).await?;
        }
        Ok(slot.as_mut().map(|block| block.take(draw).position))
    }

    pub(super) async fn reserve(
        &self,
        node: &Node,
        draw: &Draw,
        last: Option<Block>,
        takeover: Takeover,
    ) -> Attempt<Option<Block>> {
        let key = keys::counter(draw.storage);
        let own = node.process();
        let mut transaction = node.transactions().begin(Isolation::ReadCommitted);
        let (counter, version) = counter_in(
            draw.storage,
            transaction.lock_for_write(key.clone(), LockMode::Update).await?,
        )?;

        // If the row still has the version of this node's last block, the new block continues it
        // without a gap.
        let continued = last.filter(|last| last.version == version);
        let (position, ahead) = match continued {
            Some(last) => {
                let wanted = (2 * last.ahead).max(AHEAD_DRAWS * usize::from(draw.count));
                (last.position, wanted.min(AHEAD_MAX))
            }
            None if takeover == Takeover::Never => return Ok(None),
            _ if version > draw.seen && counter.owner.is_some_and(|owner| owner != own) => {
                return Ok(None);
            }
            _ => (counter.limit, AHEAD_MIN),
        };
        let left = usize::from(draw.count) + ahead;
        let counter = Counter { limit: draw.series.advance(position, left), owner: Some(own) };
        transaction.put(key, record::encode(&counter)).await?;
        let version = transaction.commit().await.map_err(Fault::of_side_commit)?;
        Ok(version.map(|version| {
            let first = continued.map_or(version, |last| last.first);
            Block { version, first, position, left, ahead }
        }))
    }
}

/// Sets a counter, which voids its block.
pub(crate) async fn write(
    transaction: &mut Transaction,
    storage: StorageId,
    limit: Position,
) -> Attempt {
    let row = record::encode(&Counter { limit, owner: None });
    Ok(transaction.put_blind(keys::counter(storage), row).await?)
}

/// Also returns the version of the row.
fn counter_in(storage: StorageId, row: Option<Row>) -> Attempt<(Counter, Timestamp)> {
    let row = row.ok_or(Fault::MissingCounter(storage))?;
    Ok((record::decode(&row.value)?, row.version.unwrap_or_default()))
}

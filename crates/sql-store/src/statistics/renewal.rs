//! Samples tables in the background, on the leader of the system range.
//!
//! It takes no table lock. Instead, it discards its result if the table has lost its storage, or has
//! got another sample meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_range_placement::Span;
use quorate_range_txn::{Error, LockMode};
use quorate_sql_schema::{Catalog, Object, ObjectId, Sampling, Statistics, StorageId, Table};
use quorate_sql_types::text::parse_bool;

use super::DEFAULT_STATISTICS_TARGET;
use super::analyze::write_samples;
use super::cache::SampleId;
use super::sampler::{Reach, Sampled, Sampler};
use super::stored::{SampledPart, shape};
use crate::errors::Attempt;
use crate::format::{keys, record};
use crate::schema::{Changes, Head};
use crate::store::Shared;

/// Milliseconds between two looks at the catalog.
const INTERVAL_MS: u64 = 1000;
/// A sample is old after this many changed rows, plus one part in `CHANGED_PARTS` of the table.
const CHANGED_ROWS: u64 = 50;
const CHANGED_PARTS: u64 = 10;
/// Milliseconds for which a table waits, so that a load or a migration can end first.
const URGENT_DELAY_MS: u64 = 10_000;
const ROUTINE_DELAY_MS: u64 = 30_000;
/// After each table, the task pauses for this many times as long as that took.
const PAUSE_FACTOR: u64 = 2;
/// Routine renewals take one part in this many of the time, averaged over `SAVINGS_MS`.
const ROUTINE_PARTS: u64 = 200;
const SAVINGS_MS: u64 = 600_000;
/// A table is read in blocks if it has at least so many ranges, with room for so many bytes.
const HUGE_RANGES: usize = 16;
const HUGE_BYTES: u64 = 2 << 30;
const BLOCKS_MAX: usize = 256;

pub(super) fn tolerated_changes(sampling: &Sampling) -> u64 {
    CHANGED_ROWS + sampling.table_rows / CHANGED_PARTS
}

/// Why a table needs a sample, the most pressing reason first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// It has none, or one for other columns or indexes, or for a very different size.
    Unfit,
    /// It is probably empty, but a node may have stopped before it published its count.
    Uncounted,
    Old,
}

impl Reason {
    fn of(table: &Table, known: Option<Statistics>) -> Option<Self> {
        let switch =
            table.options.iter().find_map(|option| option.strip_prefix("autovacuum_enabled="));
        if switch.and_then(parse_bool) == Some(false) {
            return None;
        }
        let Some(Statistics { rows, sampling, .. }) = known else { return Some(Self::Uncounted) };
        let Some(sampling) = sampling else { return Some(Self::Unfit) };
        if rows.abs_diff(sampling.table_rows) > CHANGED_ROWS + rows.min(sampling.table_rows)
            || sampling.shape != shape(&SampledPart::all(table).collect())
        {
            return Some(Self::Unfit);
        }
        (sampling.changes > tolerated_changes(&sampling)).then_some(Self::Old)
    }
}

struct Waiting {
    table: Arc<Table>,
    reason: Reason,
    /// `None` for an uncounted table that has turned out to be empty.
    due_ms: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    reason: Reason,
    due_ms: u64,
    storage: StorageId,
}

impl Waiting {
    fn turn(&self) -> Option<Turn> {
        Some(Turn { reason: self.reason, due_ms: self.due_ms?, storage: self.table.storage })
    }
}

#[derive(Default)]
struct Schedule {
    /// The catalog that `waiting` follows.
    catalog: Arc<Catalog>,
    waiting: BTreeMap<StorageId, Waiting>,
    /// The waiting tables that have a due time.
    turns: BTreeSet<Turn>,
    /// When the routine renewals so far will have been paid for.
    paid_ms: u64,
}

impl Schedule {
    fn follow(&mut self, catalog: &Arc<Catalog>, now_ms: u64) {
        let before = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        if before.version() == catalog.version() {
            return;
        }
        let mut storages = catalog.statistics_changed_since(&before);
        for oid in catalog.relations_changed_since(&before) {
            let tables = before.table(oid).into_iter().chain(catalog.table(oid));
            storages.extend(tables.map(|table| table.storage));
        }
        for storage in storages {
            let earlier = self.remove(storage);
            let table = catalog.table_stored_in(storage).filter(|own| own.storage == storage);
            let Some(table) = table else { continue };
            let Some(reason) = Reason::of(table, catalog.statistics(storage)) else { continue };
            let due_ms = match earlier {
                Some(earlier) if earlier.reason == reason => earlier.due_ms,
                _ if reason == Reason::Unfit => Some(now_ms + URGENT_DELAY_MS),
                _ => Some(now_ms + ROUTINE_DELAY_MS),
            };
            self.add(Waiting { table: table.clone(), reason, due_ms });
        }
    }

    fn add(&mut self, waiting: Waiting) {
        self.turns.extend(waiting.turn());
        self.waiting.insert(waiting.table.storage, waiting);
    }

    fn remove(&mut self, storage: StorageId) -> Option<Waiting> {
        let waiting = self.waiting.remove(&storage)?;
        if let Some(turn) = waiting.turn() {
            self.turns.remove(&turn);
        }
        Some(waiting)
    }

    fn take_due(&mut self, now_ms: u64) -> Option<Waiting> {
        let has_savings = self.paid_ms < now_ms + SAVINGS_MS;
        let reasons = [Reason::Unfit, Reason::Uncounted].into_iter();
        let turn = reasons.chain(has_savings.then_some(Reason::Old)).find_map(|reason| {
            let first = Turn { reason, due_ms: 0, storage: StorageId(0) };
            let last = Turn { reason, due_ms: now_ms, storage: StorageId(u32::MAX) };
            self.turns.range(first..=last).next().copied()
        })?;
        self.remove(turn.storage)
    }
}

impl Shared {
    pub(crate) async fn renew_samples(self: Arc<Self>) {
        let mut schedule = Schedule::default();
        let mut pause_ms = INTERVAL_MS;
        loop {
            self.sleep(std::mem::replace(&mut pause_ms, INTERVAL_MS)).await;
            if self.node.led_policy().is_none() {
                continue;
            }
            let catalog = self.catalog();
            let began_ms = self.now_ms();
            schedule.follow(&catalog, began_ms);
            let Some(waiting) = schedule.take_due(began_ms) else { continue };
            let renewed = Box::pin(self.renew(&catalog, &waiting.table)).await;
            let now_ms = self.now_ms();
            pause_ms = (PAUSE_FACTOR * (now_ms - began_ms)).clamp(1, ROUTINE_DELAY_MS);
            if waiting.reason == Reason::Old && renewed.is_ok() {
                schedule.paid_ms =
                    schedule.paid_ms.max(now_ms) + ROUTINE_PARTS * (now_ms - began_ms);
            }
            if renewed.is_err() || waiting.reason == Reason::Uncounted {
                let due_ms = renewed.is_err().then_some(now_ms + ROUTINE_DELAY_MS);
                schedule.add(Waiting { due_ms, ..waiting });
            }
        }
    }

    async fn renew(&self, catalog: &Catalog, table: &Arc<Table>) -> Attempt {
        let before = catalog.statistics(table.storage);
        let stamp = self.node.timestamp().await.map_err(Error::from)?.0;
        let sampler = Sampler {
            shared: self,
            share: &self.services.share,
            catalog,
            table,
            columns: (0..table.columns.len()).collect(),
            target: DEFAULT_STATISTICS_TARGET,
            expected_rows: before.map_or(0, |before| before.rows),
        };
        // Blocks need a count, since they bring none.
        let blocks = if sampler.expected_rows > 0 { self.blocks_of(table).await } else { None };
        let reach = blocks.map_or(Reach::WholeTable, Reach::Blocks);
        let sampled = sampler.run(&mut self.side_transaction(), &reach).await?;
        if before.is_none() && sampled.table_rows == 0 {
            return Ok(());
        }
        self.publish_sample(table, before.unwrap_or_default(), stamp, sampled).await
    }

    /// Divides a huge table into spans with equally many ranges, and so of similar size.
    async fn blocks_of(&self, table: &Table) -> Option<Vec<Span>> {
        let Span { start: mut next, end } = keys::all_rows(table);
        let mut starts = Vec::new();
        while next < end {
            starts.push(next.clone());
            next = self.node.locate(next).await.ok()?.descriptor.span.end.clone();
        }
        let room = self.node.range_bytes_max().saturating_mul(starts.len() as u64);
        if starts.len() < HUGE_RANGES || room < HUGE_BYTES {
            return None;
        }
        let step = starts.len().div_ceil(BLOCKS_MAX);
        let borders = Vec::from_iter(starts.into_iter().step_by(step).chain([end]));
        Some(borders.windows(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect())
    }

    async fn publish_sample(
        &self,
        table: &Table,
        before: Statistics,
        stamp: u64,
        sampled: Sampled,
    ) -> Attempt {
        let storage = table.storage;
        let encoded = record::encode(&sampled.stored);
        let mut transaction = self.side_transaction();
        let mut head = Head::lock(&mut transaction, LockMode::Update).await?;
        self.reach(head.version).await?;
        let catalog = self.catalog();
        let now = catalog.statistics(storage).unwrap_or_default();
        if catalog.table(table.oid).is_none_or(|table| table.storage != storage)
            || SampleId::of(now) != SampleId::of(before)
        {
            return Ok(());
        }
        // What nodes have published meanwhile is newer than the sample.
        let rows = (sampled.table_rows + now.rows).saturating_sub(before.rows);
        let [earlier, latest] = [before, now].map(|known| known.sampling.unwrap_or_default());
        let sampling = Some(Sampling {
            stamp,
            shape: shape(&sampled.stored.parts),
            table_rows: sampled.table_rows,
            changes: latest
                .changes
                .saturating_sub(earlier.changes)
                .max(now.rows.abs_diff(before.rows)),
            automatic_count: latest.automatic_count + 1,
            automatic_unix_ms: self.node.runtime().unix_ms(),
            ..latest
        });
        let analyses = now.analyses + u64::from(sampled.is_exact);
        let statistics = Object::Statistics(Statistics { storage, rows, analyses, sampling });
        let changes = Changes::from([(ObjectId::Statistics(storage), Some(statistics))]);
        write_samples(&mut transaction, [(storage, Some(encoded))].into()).await?;
        head.add_version(&mut transaction, &changes, self.node.format_level()).await?;
        head.commit(transaction).await?;
        self.reach(head.version).await
    }
}

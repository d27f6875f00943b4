//! Counts the scans, rows and transactions of each table, index and database.
//!
//! A session counts for itself, once for each page or batch. At the end of a transaction, it adds
//! the counts to the sums in its node's memory. A reader asks all nodes for their sums.

use std::collections::BTreeMap;

use quorate_sql_resources::Share;
use quorate_sql_schema::{Catalog, Scan, Table};
use quorate_sql_types::Oid;
use serde::{Deserialize, Serialize};

use super::{
    Connection, Monitor, Peers, Session, SessionAnswer, SessionLink, SessionQuestion, lock,
};

/// A node counts for this many tables and indexes of each database.
const RELATIONS_MAX: usize = 100_000;
/// Between transactions, a session keeps room for the counts of this many.
const KEPT_RELATIONS_MAX: usize = 32;

/// The use of a table or an index. Transactions count even if they roll back.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct RelationUsage {
    /// The scans of a whole table, or the searches in an index.
    pub scans: u64,
    /// The end of the last transaction with a scan, in microseconds since 2000.
    pub last_scan: Option<i64>,
    /// The rows or entries that the scans have read.
    pub read: u64,
    /// The table's rows that an index has led to.
    pub fetched: u64,
    /// New rows.
    pub inserted: u64,
    /// Changed rows.
    pub updated: u64,
    /// Removed rows.
    pub deleted: u64,
}

impl RelationUsage {
    /// Includes further use.
    pub fn add(&mut self, other: &Self) {
        self.scans += other.scans;
        self.last_scan = self.last_scan.max(other.last_scan);
        self.read += other.read;
        self.fetched += other.fetched;
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
    }
}

/// The microseconds that sessions have spent in each state.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct StateTimes {
    /// In statements.
    pub active: u64,
    /// Between the statements of a transaction.
    pub idle_in_transaction: u64,
    /// Between transactions.
    pub idle: u64,
}

impl StateTimes {
    fn add(&mut self, other: Self) {
        self.active += other.active;
        self.idle_in_transaction += other.idle_in_transaction;
        self.idle += other.idle;
    }
}

/// The use of a database.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct DatabaseUsage {
    /// The sessions that are open now.
    pub open_sessions: u64,
    /// The sessions that have begun.
    pub sessions: u64,
    pub times: StateTimes,
    /// The transactions that have committed.
    pub commits: u64,
    /// All other transactions that have ended.
    pub rollbacks: u64,
    /// The deadlocks that were reported to clients.
    pub deadlocks: u64,
    /// The temporary files that were created.
    pub files: u64,
    /// The bytes that were written to them.
    pub file_bytes: u64,
    /// The sum over its relations, also the dropped ones.
    pub rows: RelationUsage,
    /// The time of the last reset, in microseconds since 2000.
    pub reset: Option<i64>,
}

impl DatabaseUsage {
    fn add(&mut self, other: &Self) {
        self.open_sessions += other.open_sessions;
        self.sessions += other.sessions;
        self.times.add(other.times);
        self.commits += other.commits;
        self.rollbacks += other.rollbacks;
        self.deadlocks += other.deadlocks;
        self.files += other.files;
        self.file_bytes += other.file_bytes;
        self.rows.add(&other.rows);
        self.reset = self.reset.max(other.reset);
    }
}

/// The counts that a session can see. Unused objects are missing.
#[derive(Debug, Default)]
pub struct Usage {
    /// All databases.
    pub databases: BTreeMap<Oid, DatabaseUsage>,
    /// The relations of the session's database.
    pub relations: BTreeMap<Oid, RelationUsage>,
}

impl Usage {
    /// The counts of a table or an index.
    pub fn of(&self, relation: Oid) -> RelationUsage {
        self.relations.get(&relation).copied().unwrap_or_default()
    }
}

/// Sets counts to zero.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct UsageReset {
    pub database: Oid,
    /// `None` for the database and all its relations.
    pub relation: Option<Oid>,
    /// The present time, in microseconds since 2000.
    pub time: i64,
}

/// How a transaction has ended.
#[derive(Clone, Copy)]
pub enum Ending {
    /// It has taken effect.
    Commit,
    /// With an error, or a ROLLBACK.
    Rollback,
}

/// The counts of a session's open transaction, ascending by OID.
pub(super) type Tally = Vec<(Oid, RelationUsage)>;

/// The sums of one node, by database.
#[derive(Default)]
pub(crate) struct NodeUsage(BTreeMap<Oid, Sums>);

#[derive(Default)]
struct Sums {
    database: DatabaseUsage,
    relations: BTreeMap<Oid, RelationUsage>,
}

impl NodeUsage {
    pub(super) fn database(&mut self, oid: Oid) -> &mut DatabaseUsage {
        &mut self.0.entry(oid).or_default().database
    }

    pub(crate) fn forget_dropped(&mut self, catalog: &Catalog) {
        self.0.retain(|oid, _| catalog.database(*oid).is_some());
        for sums in self.0.values_mut() {
            sums.relations.retain(|oid, _| catalog.relation(*oid).is_some());
        }
    }
}

impl Peers<'_> {
    pub(crate) async fn usage(&self, database: Oid) -> Usage {
        let mut sums = Usage::default();
        for (_, answer) in self.ask_all(|| SessionQuestion::Usage { database }).await {
            let SessionAnswer::Usage { databases, relations } = answer else { continue };
            for (oid, part) in databases {
                sums.databases.entry(oid).or_default().add(&part);
            }
            for (oid, part) in relations {
                sums.relations.entry(oid).or_default().add(&part);
            }
        }
        sums
    }

    pub(crate) async fn reset_usage(&self, reset: UsageReset) {
        self.ask_all(|| SessionQuestion::ResetUsage(reset)).await;
    }
}

impl Monitor {
    pub(super) fn report_usage(&self, database: Oid) -> SessionAnswer {
        let open = self.collect_open_sessions();
        let usage = lock(&self.usage);
        let databases = usage.0.iter().map(|(oid, sums)| {
            (
                *oid,
                DatabaseUsage {
                    open_sessions: open.get(oid).copied().unwrap_or(0),
                    ..sums.database
                },
            )
        });
        let relations = usage.0.get(&database).into_iter().flat_map(|sums| &sums.relations);
        SessionAnswer::Usage {
            databases: databases.collect(),
            relations: relations.map(|(oid, counts)| (*oid, *counts)).collect(),
        }
    }

    pub(super) fn reset_usage(&self, UsageReset { database, relation, time }: UsageReset) {
        self.collect_open_sessions();
        let mut usage = lock(&self.usage);
        let sums = usage.0.entry(database).or_default();
        if let Some(oid) = relation {
            sums.relations.remove(&oid);
        } else {
            *sums = Sums::default();
        }
        sums.database.reset = Some(time);
    }

    /// Takes their times, and returns their number in each database.
    fn collect_open_sessions(&self) -> BTreeMap<Oid, u64> {
        let open = Vec::from_iter(lock(&self.sessions).open.values().cloned());
        let mut counts = BTreeMap::new();
        for session in open {
            self.collect_times(&session);
            *counts.entry(session.database).or_default() += 1;
        }
        counts
    }

    pub(super) fn collect_times(&self, session: &Session) {
        let times = std::mem::take(&mut lock(&session.activity).times);
        lock(&self.usage).database(session.database).times.add(times);
    }
}

impl Connection {
    /// Adds the counts of the session's transaction to the node's.
    pub fn count_transaction(&self, ending: Ending, time: i64, share: &Share) {
        let mut tally = lock(&self.session.tally);
        let mut usage = lock(&self.store.shared.monitor.usage);
        let Sums { database, relations } = usage.0.entry(self.session.database).or_default();
        match ending {
            Ending::Commit => database.commits += 1,
            Ending::Rollback => database.rollbacks += 1,
        }
        if let Some(spilled) = share.take_spilled() {
            database.files += spilled.files;
            database.file_bytes += spilled.bytes;
        }
        for (oid, mut counts) in tally.drain(..) {
            counts.last_scan = (counts.scans > 0).then_some(time);
            database.rows.add(&counts);
            if relations.len() < RELATIONS_MAX || relations.contains_key(&oid) {
                relations.entry(oid).or_default().add(&counts);
            }
        }
        tally.shrink_to(KEPT_RELATIONS_MAX);
    }

    /// The counts of the open transaction, which no sum includes yet.
    pub fn transaction_usage(&self) -> Usage {
        Usage { relations: lock(&self.session.tally).iter().copied().collect(), ..Usage::default() }
    }
}

impl SessionLink {
    /// The node's own transactions do not count.
    pub(crate) fn count_use(&self, relation: Oid, add: impl FnOnce(&mut RelationUsage)) {
        let Some(session) = &self.0 else { return };
        let mut tally = lock(&session.tally);
        let place =
            tally.binary_search_by_key(&relation, |(oid, _)| *oid).unwrap_or_else(|place| {
                tally.insert(place, (relation, RelationUsage::default()));
                place
            });
        add(&mut tally[place].1);
    }

    /// Returns the relation for which the scan's rows count. Each span is one search.
    pub(crate) fn count_scan(&self, scan: &Scan<'_>) -> Oid {
        let has_keys =
            scan.spans.iter().any(|span| !span.prefix.is_empty() || span.range.is_some());
        let index = match scan.index {
            Some(place) => scan.table.indexes.get(place),
            None => scan.table.primary_key().filter(|_| has_keys),
        };
        let relation = index.map_or(scan.table.oid, |index| index.oid);
        self.count_use(relation, |usage| usage.scans += scan.spans.len() as u64);
        relation
    }

    /// Counts searches for single rows.
    pub(crate) fn count_lookups(&self, index: Oid, sought: usize, found: usize) {
        self.count_use(index, |usage| {
            usage.scans += sought as u64;
            usage.read += found as u64;
            usage.fetched += found as u64;
        });
    }

    pub(crate) fn count_key_lookup<T>(&self, table: &Table, row: Option<&T>) {
        if let Some(key) = table.primary_key() {
            self.count_lookups(key.oid, 1, row.is_some().into());
        }
    }
}

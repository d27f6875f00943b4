//! Orders the rows of one transaction, so that a copy with the same unique indexes accepts them.
//!
//! Ranges keep only the net change of each row, and not the order of statements. Deletes come first,
//! then updates, then inserts. That leaves one conflict: an update takes a key that another update
//! frees, perhaps in a cycle. The update that frees it then becomes a delete and an insert.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_range_txn::KeyChange;
use quorate_sql_resources::Share;
use quorate_sql_schema::{Index, IndexKind, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, Value};

use crate::Event;
use crate::feed::STEPS_PER_YIELD;
use crate::schema::{Followed, Schema};
use crate::sorter::{Ranked, Sorted, Sorter};
use crate::window::{RowVersions, Window};

/// If updates take this many keys, every key counts as taken.
const TAKEN_KEYS_MAX: usize = 32_768;

const DELETES: u64 = 0;
const UPDATES: u64 = 1;
const INSERTS: u64 = 2;

pub(crate) struct Transaction {
    pub(crate) at: Timestamp,
    /// Ranked by phase. An update of a unique key is in all three, because its form is known only
    /// after the last row.
    rows: Sorted,
    /// How many updates take each key.
    taken: BTreeMap<KeyHash, usize>,
}

/// A collision only divides an update that could have stayed whole.
type KeyHash = u64;

/// What an update does in one unique index. `None` is a key with NULL, which never conflicts.
struct KeyMove {
    from: Option<KeyHash>,
    to: Option<KeyHash>,
}

impl Transaction {
    pub(crate) async fn read(
        window: &mut Window,
        at: Timestamp,
        schema: &Schema,
        share: &Share,
    ) -> Result<Self> {
        let (mut sorter, mut taken, mut number) = (Sorter::new(share), BTreeMap::new(), 0);
        while let Some(RowVersions { change, has_new_key }) = window.next_row(at)? {
            number += 1;
            if number % STEPS_PER_YIELD == 0 {
                yield_now().await;
            }
            // The same transaction may have truncated or dropped the table.
            let Some(Followed { table, decoder }) = schema.table_of(&change.key) else { continue };
            let may_move = has_new_key || table.secondary_indexes().iter().any(is_unique);
            let mut phases = UPDATES..=UPDATES;
            match (&change.old, &change.new) {
                (_, None) => phases = DELETES..=DELETES,
                (None, _) => phases = INSERTS..=INSERTS,
                (Some(old), Some(new)) if may_move => {
                    for key in moves(table, &decoder.decode(old)?, &decoder.decode(new)?) {
                        phases = DELETES..=INSERTS;
                        if let Some(to) = key.to.filter(|_| taken.len() < TAKEN_KEYS_MAX) {
                            *taken.entry(to).or_default() += 1;
                        }
                    }
                }
                (Some(_), Some(_)) => {}
            }
            let is_move = u64::from(phases.start() != phases.end());
            for phase in phases {
                sorter.push([phase, number, is_move, 0], change.clone()).await?;
            }
        }
        Ok(Self { at, rows: sorter.finish()?, taken })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.peek().is_none()
    }

    /// Takes one entry, which yields no event if it is an unused form of an update.
    pub(crate) fn step(&mut self, schema: &Schema) -> Result<Option<Event>> {
        let Some(Ranked { rank: [phase, _, is_move, _], change }) = self.rows.next()? else {
            return Ok(None);
        };
        let KeyChange { key, old, new, .. } = change;
        let Followed { table, decoder } = schema.table_of(&key).expect("`read` has found it");
        let [old, new] = [old, new].map(|row| row.map(|it| decoder.decode(&it)).transpose());
        let (old, new) = (old?, new?);
        if let (1, Some(old), Some(new)) = (is_move, &old, &new) {
            let stays_whole = !moves(table, old, new).any(|key| self.is_wanted_by_another(&key));
            if stays_whole != (phase == UPDATES) {
                return Ok(None);
            }
        }
        Ok(Some(Event::Row {
            table: Arc::clone(table),
            old: old.filter(|_| phase != INSERTS),
            new: new.filter(|_| phase != DELETES),
        }))
    }

    fn is_wanted_by_another(&self, key: &KeyMove) -> bool {
        let Some(from) = key.from else { return false };
        let own = usize::from(key.from == key.to);
        self.taken.len() == TAKEN_KEYS_MAX || self.taken.get(&from).is_some_and(|all| *all > own)
    }
}

/// Also if it is deferrable, since a copy may check it at once.
fn is_unique(index: &Index) -> bool {
    index.kind != IndexKind::Plain
}

fn moves(table: &Table, old: &[Value], new: &[Value]) -> impl Iterator<Item = KeyMove> {
    let is_changed = |index: &Index| {
        (0..old.len()).any(|at| index.uses(table, at) && !old[at].is_identical(&new[at]))
    };
    let changed = table.indexes.iter().filter(move |index| is_unique(index) && is_changed(index));
    changed.map(|index| KeyMove { from: hash(index, old), to: hash(index, new) })
}

/// It leaves out expressions and predicates, so it assumes a conflict where they could cause one.
fn hash(index: &Index, row: &[Value]) -> Option<KeyHash> {
    let mut hasher = DefaultHasher::new();
    index.oid.hash(&mut hasher);
    for value in index.positions().map(|position| &row[position]) {
        if value.is_null() && index.kind == IndexKind::Unique {
            return None;
        }
        value.hash(&mut hasher);
    }
    Some(hasher.finish())
}

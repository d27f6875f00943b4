//! Orders the rows of one transaction, so that a copy with the same unique indexes accepts them.
//!
//! Ranges keep only the net change of each row, and not the order of statements. Deletes come first,
//! then updates, then inserts. That leaves one conflict: an update takes a key that another update
//! frees, perhaps in a cycle. The update that frees it then becomes a delete and an insert.
//!
//! Inserts have ordinals, and so have the changes in a change log. All these come last, in the order in
//! which the transaction made them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_range_txn::KeyChange;
use quorate_sql_resources::Share;
use quorate_sql_schema::{Index, IndexKind, Table};
use quorate_sql_store::LogEntry;
use quorate_sql_store::history::{rows_span, storage_of};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, Value};

use crate::Event;
use crate::feed::STEPS_PER_YIELD;
use crate::schema::{Followed, Schema};
use crate::sorter::{Ranked, Sorted, Sorter};
use crate::window::{Logged, RowVersions, Section, Window};

/// If updates take this many keys, every key counts as taken.
const TAKEN_KEYS_MAX: usize = 32_768;

const DELETES: u64 = 0;
const UPDATES: u64 = 1;
const INSERTS: u64 = 2;
/// The phase of all that has an ordinal.
const LOGGED: u64 = 3;

// The forms of a ranked change.
const WHOLE: u64 = 0;
/// An update of a unique key, which may have to be divided.
const MOVE: u64 = 1;
/// A truncation or a message.
const ENTRY: u64 = 2;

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

#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyFate {
    Stays,
    MayChange,
}

/// Ranks the changes of one transaction.
struct Ranking {
    sorter: Sorter,
    taken: BTreeMap<KeyHash, usize>,
    count: u64,
}

impl Transaction {
    /// `truncations` are the logged ones, which precede the messages and rows in the window.
    pub(crate) async fn read(
        window: &mut Window,
        at: Timestamp,
        truncations: Vec<Logged>,
        schema: &Schema,
        share: &Share,
    ) -> Result<Self> {
        let mut ranking = Ranking { sorter: Sorter::new(share), taken: BTreeMap::new(), count: 0 };
        let mut by_former_storage = BTreeMap::new();
        for Logged { ordinal, change } in truncations {
            if let (Some(followed), LogEntry::Truncation { former, .. }) =
                (schema.table_of(&change.key), entry_in(&change)?)
            {
                by_former_storage.insert(former, followed);
                ranking.push(LOGGED, ordinal, ENTRY, change).await?;
            }
        }
        while let Some(Logged { ordinal, change }) = window.next_in(at, Section::Messages)? {
            ranking.push(LOGGED, ordinal, ENTRY, change).await?;
        }
        while let Some(row) = window.next_row(at)? {
            let former = || by_former_storage.get(&storage_of(&row.change.key)?).copied();
            match schema.table_of(&row.change.key).or_else(former) {
                Some(followed) => ranking.add_row(row, followed, window).await?,
                // The same transaction has dropped or rewritten the table, or truncated it first.
                None => {
                    ranking.step().await;
                    while window.next_change_of(&row)?.is_some() {
                        ranking.step().await;
                    }
                }
            }
        }
        Ok(Self { at, rows: ranking.sorter.finish()?, taken: ranking.taken })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.peek().is_none()
    }

    /// Takes one entry, which yields no event if it is an unused form of an update.
    pub(crate) fn step(&mut self, schema: &Schema) -> Result<Option<Event>> {
        let Some(Ranked { rank: [phase, ordinal, _, form, _], change }) = self.rows.next()? else {
            return Ok(None);
        };
        let followed = |key: &[u8]| schema.table_of(key).expect("`read` has found it");
        if form == ENTRY {
            if let LogEntry::Message { message, .. } = entry_in(&change)? {
                return Ok(Some(Event::Message(message)));
            }
            let mut tables = vec![followed(&change.key)];
            while let Some(next) = self.rows.next_with(&[phase, ordinal])? {
                tables.push(followed(&next.change.key));
            }
            let shown =
                tables.into_iter().filter(|own| !own.is_hidden()).map(|own| Arc::clone(&own.table));
            return Ok(Some(Event::TruncateTogether(shown.collect())));
        }
        let source @ Followed { table, decoder, .. } = followed(&change.key);
        let [old, new] = [&change.old, &change.new]
            .map(|row| row.as_ref().map(|it| decoder.decode(it)).transpose());
        let (old, new) = (old?, new?);
        if let (MOVE, Some(old), Some(new)) = (form, &old, &new) {
            let stays_whole = !moves(table, old, new).any(|key| self.is_wanted_by_another(&key));
            if stays_whole != (phase == UPDATES) {
                return Ok(None);
            }
        }
        Ok(Some(source.event(old.filter(|_| phase != INSERTS), new.filter(|_| phase != DELETES))))
    }

    fn is_wanted_by_another(&self, key: &KeyMove) -> bool {
        let Some(from) = key.from else { return false };
        let own = usize::from(key.from == key.to);
        self.taken.len() == TAKEN_KEYS_MAX || self.taken.get(&from).is_some_and(|all| *all > own)
    }
}

impl Ranking {
    /// Divides the net change of a row at the versions in its change log.
    async fn add_row(
        &mut self,
        mut row: RowVersions,
        followed: &Followed,
        window: &mut Window,
    ) -> Result<()> {
        let (key, at) = (rows_span(followed.table.storage).start, row.change.at);
        let (mut old, last) = (row.change.old.take(), row.change.new.take());
        // That of the change which replaces `old`. Only the first one can lack it.
        let mut ordinal = old.is_none().then(|| row.insert_ordinal());
        while let Some(next) = window.next_change_of(&row)? {
            if let Some(version) = next.change.old {
                let change = KeyChange { key: key.clone(), at, old, new: Some(version.clone()) };
                self.add_change(change, ordinal, KeyFate::MayChange, followed).await?;
                old = Some(version);
            }
            ordinal = Some(next.ordinal);
        }
        let fate = if row.has_new_key { KeyFate::MayChange } else { KeyFate::Stays };
        self.add_change(KeyChange { key, at, old, new: last }, ordinal, fate, followed).await
    }

    async fn add_change(
        &mut self,
        change: KeyChange,
        ordinal: Option<u64>,
        primary_key: KeyFate,
        Followed { table, decoder, .. }: &Followed,
    ) -> Result<()> {
        if let Some(ordinal) = ordinal {
            return self.push(LOGGED, ordinal, WHOLE, change).await;
        }
        let may_move =
            primary_key == KeyFate::MayChange || table.secondary_indexes().iter().any(is_unique);
        let mut phases = UPDATES..=UPDATES;
        match (&change.old, &change.new) {
            (_, None) => phases = DELETES..=DELETES,
            (Some(old), Some(new)) if may_move => {
                for key in moves(table, &decoder.decode(old)?, &decoder.decode(new)?) {
                    phases = DELETES..=INSERTS;
                    if let Some(to) = key.to.filter(|_| self.taken.len() < TAKEN_KEYS_MAX) {
                        *self.taken.entry(to).or_default() += 1;
                    }
                }
            }
            (_, Some(_)) => {}
        }
        let form = if phases.start() == phases.end() { WHOLE } else { MOVE };
        for phase in phases {
            self.push(phase, 0, form, change.clone()).await?;
        }
        Ok(())
    }

    async fn push(&mut self, phase: u64, ordinal: u64, form: u64, change: KeyChange) -> Result<()> {
        self.step().await;
        self.sorter.push([phase, ordinal, self.count, form, 0], change).await
    }

    async fn step(&mut self) {
        self.count += 1;
        if self.count.is_multiple_of(STEPS_PER_YIELD) {
            yield_now().await;
        }
    }
}

fn entry_in(change: &KeyChange) -> Result<LogEntry> {
    LogEntry::decode(&change.key, change.new.clone().unwrap_or_default())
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

//! Orders the rows of one transaction, so that a copy with the same unique indexes accepts them.
//!
//! Ranges keep only the net change of each row, and not the order of statements. Deletes come first,
//! then updates, then inserts. That leaves one conflict: an update takes a key that another update
//! frees, perhaps in a cycle. The update that frees it then becomes a delete and an insert.
//!
//! Inserts have ordinals, and so have the changes in a change log. All these come last, in the order in
//! which the transaction made them.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use quorate_range_placement::Timestamp;
use quorate_range_txn::KeyChange;
use quorate_sql_schema::{ExclusionOperator, Index, IndexColumn, IndexKind, StorageId, Table};
use quorate_sql_store::history::{Origin, rows_span};
use quorate_sql_store::{LogEntry, Rewrite};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, Value};

use crate::feed::STEPS_PER_YIELD;
use crate::large::LargeReader;
use crate::regroupings::{Place, Regroupings};
use crate::schema::{Followed, Schema};
use crate::service::Shared;
use crate::sorter::{Ranked, Sorted, Sorter};
use crate::window::{Logged, RowVersions, Section, Window};
use crate::{Detail, Event};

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
/// The copy of a row with new values. It has kept its identity, so it is an update.
const REWRITTEN: u64 = 3;

pub(crate) struct Transaction {
    pub(crate) at: Timestamp,
    /// Ranked by phase. An update of a unique key is in all three, because its form is known only
    /// after the last row.
    rows: Sorted,
    /// How many updates take each key.
    taken: BTreeMap<KeyHash, usize>,
    regroupings: Regroupings,
    /// The place whose catalog the reader has.
    place: Place,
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
struct Ranking<'a> {
    shared: &'a Shared,
    regroupings: &'a Regroupings,
    sorter: Sorter,
    taken: BTreeMap<KeyHash, usize>,
    count: u64,
}

/// The table of a changed row.
#[derive(Clone, Copy)]
struct RowOrigin<'a> {
    storage: StorageId,
    /// `None` if the transaction has detached, dropped or rewritten the table, or truncated it first.
    at_commit: Option<&'a Followed>,
}

impl Transaction {
    /// `truncations` are the logged ones, which precede the messages and rows in the window.
    pub(crate) async fn read(
        window: &mut Window,
        at: Timestamp,
        truncations: Vec<Logged>,
        regroupings: Regroupings,
        schema: &Schema,
        shared: &Shared,
    ) -> Result<Self> {
        let mut ranking = Ranking {
            shared,
            regroupings: &regroupings,
            sorter: Sorter::new(&shared.share),
            taken: BTreeMap::new(),
            count: 0,
        };
        let mut by_former_storage = BTreeMap::new();
        for Logged { ordinal, change } in truncations {
            if let (Some(followed), LogEntry::Truncation { former, .. }) =
                (schema.table_of(&change.key), entry_in(&change)?)
            {
                by_former_storage.insert(former, followed);
                if regroupings.place_of(former, ordinal) == Some(Place::AT_COMMIT) {
                    ranking.push(LOGGED, ordinal, ENTRY, Place::AT_COMMIT, change).await?;
                }
            }
        }
        ranking.add_former_truncations().await?;
        while let Some(Logged { ordinal, change }) = window.next_in(at, Section::Messages)? {
            ranking.push(LOGGED, ordinal, ENTRY, Place::AT_COMMIT, change).await?;
        }
        while let Some(row) = window.next_row(at)? {
            let storage = row.storage();
            let at_commit =
                schema.tables.get(&storage).or_else(|| by_former_storage.get(&storage).copied());
            ranking.add_row(row, RowOrigin { storage, at_commit }, window).await?;
        }
        let Ranking { sorter, taken, .. } = ranking;
        Ok(Self { at, rows: sorter.finish()?, taken, regroupings, place: Place::AT_COMMIT })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.peek().is_none()
    }

    /// Takes one entry, which yields no event if it is an unused form of an update.
    pub(crate) async fn step(
        &mut self,
        shared: &Shared,
        schema: &Schema,
        detail: Detail,
        events: &mut VecDeque<Event>,
    ) -> Result<()> {
        let Some(ranked) = self.rows.next()? else { return Ok(()) };
        let Ranked { rank: [phase, _, _, form, place], ref change } = ranked;
        if form == ENTRY {
            let LogEntry::Message { message, .. } = entry_in(change)? else {
                return self.truncate(ranked, schema, events);
            };
            events.push_back(Event::Message(message));
            return Ok(());
        }
        events.extend(self.enter(Place(place), schema));
        let source @ Followed { table, decoder, .. } = self.followed(Place(place), change, schema);
        let [old, new] = [&change.old, &change.new]
            .map(|row| row.as_ref().map(|it| decoder.decode(it)).transpose());
        let (mut old, mut new) = (old?, new?);
        let mut large = LargeReader::new(shared, origin_of(change));
        if let (MOVE, Some(old), Some(new)) = (form, &mut old, &mut new) {
            large.read_keys(table, old).await?;
            large.read_keys(table, new).await?;
            let stays_whole = !moves(table, old, new).any(|key| self.is_wanted_by_another(&key));
            if stays_whole != (phase == UPDATES) {
                return Ok(());
            }
        }
        let (old, new) = (old.filter(|_| phase != INSERTS), new.filter(|_| phase != DELETES));
        let mut event = large.complete(source.event(old, new), detail).await?;
        // Any earlier, and its large values would count as unchanged.
        if let (REWRITTEN, Event::Row { old, new, .. }) = (form, &mut event) {
            old.clone_from(new);
        }
        events.push_back(event);
        Ok(())
    }

    /// Takes all entries of one TRUNCATE. Each of its tables has the catalog of its own place.
    fn truncate(
        &mut self,
        first: Ranked,
        schema: &Schema,
        events: &mut VecDeque<Event>,
    ) -> Result<()> {
        let identities = self.regroupings.identities_at(first.rank[1]);
        let mut next = Some(first);
        while let Some(Ranked { rank: [phase, ordinal, .., place], change }) = next {
            let followed = self.followed(Place(place), &change, schema);
            if !followed.is_hidden() {
                let table = Arc::clone(&followed.table);
                events.extend(self.enter(Place(place), schema));
                events.push_back(Event::Truncate(table));
            }
            next = self.rows.next_with(&[phase, ordinal])?;
        }
        events.push_back(Event::EndOfTruncation(identities));
        Ok(())
    }

    fn followed<'a>(
        &'a self,
        place: Place,
        change: &KeyChange,
        schema: &'a Schema,
    ) -> &'a Followed {
        match self.regroupings.former(place) {
            Some(former) => &former.followed,
            None => schema.table_of(&change.key).expect("`read` has found it"),
        }
    }

    fn enter(&mut self, place: Place, schema: &Schema) -> Option<Event> {
        (std::mem::replace(&mut self.place, place) != place).then(|| {
            let former = self.regroupings.former(place);
            Event::UseCatalog(Arc::clone(former.map_or(&schema.catalog, |former| &former.catalog)))
        })
    }

    fn is_wanted_by_another(&self, key: &KeyMove) -> bool {
        let Some(from) = key.from else { return false };
        let own = usize::from(key.from == key.to);
        self.taken.len() == TAKEN_KEYS_MAX || self.taken.get(&from).is_some_and(|all| *all > own)
    }
}

impl Ranking<'_> {
    async fn add_former_truncations(&mut self) -> Result<()> {
        let regroupings = self.regroupings;
        for step in regroupings.steps() {
            let Some(place) = step.place.filter(|place| *place != Place::AT_COMMIT) else {
                continue;
            };
            for truncation in &step.regrouping.truncations {
                if regroupings.place_of(truncation.former, truncation.ordinal) == Some(place) {
                    self.push(LOGGED, truncation.ordinal, ENTRY, place, step.entry.clone()).await?;
                }
            }
        }
        Ok(())
    }

    /// Divides the net change of a row at the versions in its change log.
    async fn add_row(
        &mut self,
        mut row: RowVersions,
        source: RowOrigin<'_>,
        window: &mut Window,
    ) -> Result<()> {
        let storage = source.at_commit.map_or(source.storage, |followed| followed.table.storage);
        let (key, at) = (ranked_key(storage, source.storage), row.change.at);
        let (mut old, last) = (row.change.old.take(), row.change.new.take());
        // That of the change which replaces `old`. Only the first one can lack it.
        let mut ordinal = old.is_none().then(|| row.insert_ordinal());
        while let Some(next) = window.next_change_of(&row)? {
            if let Some(version) = next.change.old {
                let change =
                    KeyChange { key: key.clone().into(), at, old, new: Some(version.clone()) };
                self.add_change(change, ordinal, KeyFate::MayChange, source).await?;
                old = Some(version);
            }
            ordinal = Some(next.ordinal);
        }
        let fate = if row.has_new_key { KeyFate::MayChange } else { KeyFate::Stays };
        self.add_change(KeyChange { key: key.into(), at, old, new: last }, ordinal, fate, source)
            .await
    }

    async fn add_change(
        &mut self,
        change: KeyChange,
        ordinal: Option<u64>,
        primary_key: KeyFate,
        source: RowOrigin<'_>,
    ) -> Result<()> {
        let regroupings = self.regroupings;
        let insert = ordinal.filter(|_| change.old.is_none());
        let (ordinal, form) =
            match insert.and_then(|at| regroupings.rewrite_behind(source.storage, at)) {
                None => (ordinal, WHOLE),
                Some(Rewrite { updates_at: Some(at), .. }) => (Some(at), REWRITTEN),
                Some(_) => {
                    self.step().await;
                    return Ok(());
                }
            };
        // A change without an ordinal precedes every regrouping of its table.
        let place = regroupings.place_of(source.storage, ordinal.unwrap_or(0));
        let former = place.and_then(|place| regroupings.former(place));
        let followed = former.map(|former| &former.followed).or(source.at_commit);
        let Some((place, Followed { table, decoder, .. })) = place.zip(followed) else {
            self.step().await;
            return Ok(());
        };
        if let Some(ordinal) = ordinal {
            return self.push(LOGGED, ordinal, form, place, change).await;
        }
        let may_move =
            primary_key == KeyFate::MayChange || table.secondary_indexes().iter().any(is_unique);
        let mut phases = UPDATES..=UPDATES;
        match (&change.old, &change.new) {
            (_, None) => phases = DELETES..=DELETES,
            (Some(old), Some(new)) if may_move => {
                let (mut old, mut new) = (decoder.decode(old)?, decoder.decode(new)?);
                let mut large = LargeReader::new(self.shared, origin_of(&change));
                large.read_keys(table, &mut old).await?;
                large.read_keys(table, &mut new).await?;
                for key in moves(table, &old, &new) {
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
            self.push(phase, 0, form, place, change.clone()).await?;
        }
        Ok(())
    }

    async fn push(
        &mut self,
        phase: u64,
        ordinal: u64,
        form: u64,
        place: Place,
        change: KeyChange,
    ) -> Result<()> {
        self.step().await;
        self.sorter.push([phase, ordinal, self.count, form, place.0], change).await
    }

    async fn step(&mut self) {
        self.count += 1;
        if self.count.is_multiple_of(STEPS_PER_YIELD) {
            yield_now().await;
        }
    }
}

/// The key of a ranked row lies in the storage that its table has at the commit. It ends with the storage
/// that has its large values, which differs after a truncation.
fn ranked_key(at_commit: StorageId, source: StorageId) -> Vec<u8> {
    [&rows_span(at_commit).start[..], &source.0.to_be_bytes()].concat()
}

fn origin_of(ranked: &KeyChange) -> Origin {
    let storage = ranked.key.last_chunk().expect("a ranked key ends with a storage");
    Origin { storage: StorageId(u32::from_be_bytes(*storage)), at: ranked.at }
}

pub(crate) fn entry_in(change: &KeyChange) -> Result<LogEntry> {
    LogEntry::decode(&change.key, change.new.clone().unwrap_or_default())
}

/// Also if it is deferrable, since a copy may check it at once. An exclusion constraint counts as a key on
/// its parts with `=`.
pub(crate) fn is_unique(index: &Index) -> bool {
    index.kind != IndexKind::Plain || index.is_exclusion()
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
    let is_equated =
        |part: &&IndexColumn| part.exclusion.is_none_or(|own| own == ExclusionOperator::Equal);
    for value in
        index.columns.iter().filter(is_equated).filter_map(|part| Some(&row[part.position()?]))
    {
        if value.is_null() && index.kind == IndexKind::Unique {
            return None;
        }
        value.hash(&mut hasher);
    }
    Some(hasher.finish())
}

//! Decides how a slot shows the changes that precede a *regrouping* in their transaction: a statement
//! that alters how their table is published or described, or rewrites it.
//!
//! A change belongs to the first regrouping of its table that follows it. Without one, the schema of
//! the commit applies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_range_txn::KeyChange;
use quorate_sql_schema::{Catalog, StorageId, Table};
use quorate_sql_store::history::logged_definition;
use quorate_sql_store::{Identities, LogEntry, Regrouping, Rewrite};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result};

use crate::Selector;
use crate::schema::{Followed, Schema};
use crate::transaction::entry_in;
use crate::window::Logged;

/// Those of one commit.
#[derive(Default)]
pub(crate) struct Regroupings {
    /// Ascending by ordinal, for each table.
    steps: BTreeMap<Oid, Vec<Step>>,
    owners: BTreeMap<StorageId, Oid>,
    places: BTreeMap<Place, FormerPlace>,
    /// By the storage with the copies.
    rewrites: BTreeMap<StorageId, LoggedRewrite>,
    /// The ordinals of the truncations with RESTART IDENTITY.
    restarts: BTreeSet<u64>,
}

struct LoggedRewrite {
    ordinal: u64,
    rewrite: Rewrite,
}

/// Where a table stood at a change: the ordinal of the regrouping that has ended this state.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place(pub(crate) u64);

impl Place {
    pub(crate) const AT_COMMIT: Self = Self(u64::MAX);
}

pub(crate) struct Step {
    ordinal: u64,
    pub(crate) regrouping: Regrouping,
    pub(crate) entry: KeyChange,
    /// `None` if the slot did not have the table.
    pub(crate) place: Option<Place>,
}

pub(crate) struct FormerPlace {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) followed: Followed,
}

impl Regroupings {
    /// `before` and `after` surround the commit.
    pub(crate) async fn read(
        entries: Vec<Logged>,
        before: &Arc<Catalog>,
        after: &Schema,
        selector: &Selector,
    ) -> Result<Self> {
        let (mut all, mut catalog) = (Self::default(), Arc::clone(before));
        let mut last_rewrites = BTreeMap::new();
        for &Logged { ordinal, ref change } in &entries {
            if let LogEntry::Rewrite { rewrite, .. } = entry_in(change)? {
                all.rewrites.insert(rewrite.storage, LoggedRewrite { ordinal, rewrite });
                last_rewrites.insert(rewrite.table, ordinal);
            }
        }
        for Logged { ordinal, change: entry } in entries {
            match entry_in(&entry)? {
                LogEntry::Definition { descriptor, .. } => {
                    Arc::make_mut(&mut catalog).put(logged_definition(&descriptor)?);
                }
                LogEntry::Regrouping { regrouping, .. } => {
                    let catalog = std::mem::replace(&mut catalog, Arc::clone(before));
                    // The definition of the commit could not read those rows.
                    let precedes_rewrite = last_rewrites.get(&regrouping.table) > Some(&ordinal);
                    let place = FormerPlace::new(catalog, &regrouping, selector).map(|former| {
                        if !precedes_rewrite
                            && after.shows_alike(&former.followed)
                            && former.catalog.publishes_alike(&after.catalog, regrouping.table)
                            && former.catalog.describes_alike(&after.catalog, regrouping.table)
                        {
                            return Place::AT_COMMIT;
                        }
                        all.places.insert(Place(ordinal), former);
                        Place(ordinal)
                    });
                    let table = regrouping.table;
                    let storages = regrouping.storages().chain(regrouping.copy);
                    all.owners.extend(storages.map(|storage| (storage, table)));
                    let step = Step { ordinal, regrouping, entry, place };
                    all.steps.entry(table).or_default().push(step);
                }
                LogEntry::Restart { .. } => {
                    all.restarts.insert(ordinal);
                }
                _ => {}
            }
            yield_now().await;
        }
        Ok(all)
    }

    /// `None` if the slot omits this change.
    pub(crate) fn place_of(&self, storage: StorageId, ordinal: u64) -> Option<Place> {
        let mut steps = self.owners.get(&storage).into_iter().flat_map(|table| &self.steps[table]);
        let Some(step) = steps.find(|step| step.ordinal > ordinal) else {
            return Some(Place::AT_COMMIT);
        };
        step.place.filter(|place| *place == Place::AT_COMMIT || step.has_storage(storage))
    }

    pub(crate) fn identities_at(&self, truncation: u64) -> Identities {
        if self.restarts.contains(&truncation) { Identities::Restart } else { Identities::Continue }
    }

    /// The rewrite that has made this insert, if it is the copy of a row.
    pub(crate) fn rewrite_behind(&self, storage: StorageId, ordinal: u64) -> Option<Rewrite> {
        self.rewrites.get(&storage).filter(|own| ordinal < own.ordinal).map(|own| own.rewrite)
    }

    /// The rewritten tables whose former rows live on. That leaves out a table that was then truncated
    /// without an entry. The `truncated` ones have entries.
    pub(crate) fn rewritten(&self, after: &Catalog, truncated: &[Oid]) -> BTreeSet<Oid> {
        let is_explained =
            |storage| self.rewrites.contains_key(&storage) || self.owners.contains_key(&storage);
        let tables = self.rewrites.values().map(|own| own.rewrite.table).filter(|oid| {
            after.table(*oid).is_none_or(|new| is_explained(new.storage)) || truncated.contains(oid)
        });
        tables.collect()
    }

    /// The slot empties this table ahead of all changes, as for a rewrite without an entry. So it must
    /// omit the changes that were made before that.
    pub(crate) fn note_emptied(&mut self, table: &Table) {
        for step in self.steps.values_mut().flatten() {
            let Some(former) = step.place.and_then(|place| self.places.get(&place)) else {
                continue;
            };
            if former.followed.shown.oid == table.oid {
                step.regrouping.truncations.clear();
                step.place = step.place.filter(|_| former.followed.shown.storage == table.storage);
            }
        }
    }

    pub(crate) fn former(&self, place: Place) -> Option<&FormerPlace> {
        self.places.get(&place)
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.steps.values().flatten()
    }

    /// Whether a table from before the commit was rewritten ahead of its first regrouping, while the
    /// slot had it.
    pub(crate) fn follow_rewrite_of(&self, old: &Table) -> bool {
        let first = self.steps.get(&old.oid).map(|steps| &steps[0]);
        first.is_some_and(|step| step.place.is_some() && !step.has_storage(old.storage))
    }

    /// The tables that had got their last storage when they reached their last place.
    pub(crate) fn replaced_elsewhere(&self, after: &Catalog) -> Vec<Oid> {
        let replaced = self.steps.iter().filter(|(oid, steps)| {
            let Some(new) = after.table(**oid) else { return false };
            let first = steps.iter().position(|step| {
                step.has_storage(new.storage) || step.regrouping.copy == Some(new.storage)
            });
            // Later steps say nothing about how the table has got that storage.
            first.is_some_and(|first| {
                steps[..=first].iter().all(|step| step.place != Some(Place::AT_COMMIT))
            })
        });
        replaced.map(|(oid, _)| *oid).collect()
    }
}

impl Step {
    fn has_storage(&self, storage: StorageId) -> bool {
        self.regrouping.storages().any(|own| own == storage)
    }
}

impl FormerPlace {
    fn new(catalog: Arc<Catalog>, regrouping: &Regrouping, selector: &Selector) -> Option<Self> {
        let table = catalog.table(regrouping.table)?;
        let upwards = Vec::from_iter(std::iter::once(table).chain(catalog.ancestors(table)));
        // The selector visits all relations, and that of a slot lists only published tables.
        if !upwards.iter().any(|table| catalog.is_published(table)) {
            return None;
        }
        let selected = BTreeSet::from_iter(selector(&catalog));
        let shown = upwards.into_iter().rfind(|table| selected.contains(&table.oid))?;
        let followed = Followed::new(table, shown);
        Some(Self { catalog, followed })
    }
}

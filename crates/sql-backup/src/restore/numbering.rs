//! Assigns the OIDs and storages that restored objects get.
//!
//! Storages always change. If the cluster has used the source's OIDs, the objects get new OIDs in
//! the same order, also within stored SQL and in values of enums and row types.
//!
//! Row IDs stay. The catalog's head gets the highest restored number, and each node counts on from
//! there, so no node needs a new epoch. Tables become valid from the restore's commit, and rows get
//! new timestamps. A counter loses its owner, which was a node of the source, and continues at its
//! limit.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_sql_schema::{StorageId, oids};
use quorate_sql_types::{DRAWN_OIDS_END, Oid};

use super::contents::Contents;

/// Keeping higher OIDs would leave the cluster too few.
const KEPT_OID_MAX: Oid = DRAWN_OIDS_END / 2;

pub(super) struct Numbering {
    /// The OIDs that change.
    pub(super) oids: BTreeMap<Oid, Oid>,
    /// All of them change, and keep their order.
    pub(super) storages: BTreeMap<StorageId, StorageId>,
    /// The new storages. They follow all other numbers.
    pub(super) staged: Range<u32>,
    /// A present type can have its former OID by chance, while a type inside it has another.
    has_other_namesakes: bool,
}

impl Numbering {
    /// Keeps the OIDs if the cluster has never used them, because rows can contain OIDs. `unused` ends
    /// at the cluster's counter.
    pub(super) fn new(contents: &Contents, unused: Range<Oid>) -> Self {
        let drawn = || contents.oids.range(oids::FIRST_FREE..).copied();
        // Every cluster has had these two.
        let mut changed = vec![oids::FIRST_DATABASE, oids::FIRST_PUBLIC];
        let mut next = unused.end;
        if drawn().all(|oid| (unused.start..KEPT_OID_MAX).contains(&oid)) {
            next = drawn().map(|oid| oid + 2).fold(next, Ord::max);
        } else {
            changed.extend(drawn());
        }
        // An enum needs an even OID, and its array has the next.
        let first_oid = next.next_multiple_of(2);
        let first_storage = first_oid + 2 * changed.len() as u32;
        let staged = first_storage..first_storage + contents.storages.len() as u32;
        let mut oids = BTreeMap::from_iter(changed.into_iter().zip((first_oid..).step_by(2)));
        let namesakes = || contents.graft.iter().flat_map(|graft| &graft.namesakes);
        oids.extend(namesakes());
        Self {
            oids,
            has_other_namesakes: namesakes().any(|(old, new)| old != new),
            storages: contents
                .storages
                .iter()
                .copied()
                .zip(staged.clone().map(StorageId))
                .collect(),
            staged,
        }
    }

    /// For a plan that is only checked.
    pub(super) fn trial(contents: &Contents) -> Self {
        // Above the OIDs in use, but below the OIDs of row types.
        const UNUSED: Oid = DRAWN_OIDS_END / 4 * 3;
        Self::new(contents, UNUSED..UNUSED)
    }

    pub(super) fn oid(&self, old: Oid) -> Oid {
        self.oids.get(&old).copied().unwrap_or(old)
    }

    pub(super) fn changes_values_of(&self, definition: Oid) -> bool {
        self.has_other_namesakes || self.oid(definition) != definition
    }
}

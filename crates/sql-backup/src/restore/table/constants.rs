//! Matches the objects that constants such as `'{orders}'::regclass[]` name.
//!
//! As in PostgreSQL, these objects are no dependencies. So they never come along, and need not fit.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_schema::{Address, Namesakes, Object, UnmatchedOids};
use quorate_sql_types::Oid;

use super::describe;

/// Adds to `namesakes`, and returns the constants whose objects are missing.
pub(super) fn match_by_name(
    objects: &[Object],
    source_database: Oid,
    search: &Namesakes<'_>,
    namesakes: &mut BTreeMap<Oid, Oid>,
) -> UnmatchedOids {
    let source = search.source;
    let mut restored = BTreeSet::new();
    for object in objects {
        restored.extend(object.header().map(|header| header.oid));
        if let Object::Table(table) = object {
            restored.extend(table.indexes.iter().map(|index| index.oid));
        }
    }
    let mut unmatched = Vec::new();
    for object in objects {
        let Some(header) = object.header() else { continue };
        for &oid in object.constant_oids().difference(&restored) {
            if namesakes.contains_key(&oid) || source.database_with(oid) != Some(source_database) {
                continue;
            }
            if let Some(present) = search.of(oid) {
                namesakes.insert(oid, present);
            } else {
                let [user, missing] =
                    [header.oid, oid].map(|own| describe(source, Address::of(own)));
                unmatched.push(format!(
                    "a constant in {user} loses its meaning, because {missing} is missing"
                ));
            }
        }
    }
    UnmatchedOids(unmatched)
}

//! Changes of enums and row types that alter how stored values read, although no row changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_sql_schema::Catalog;
use quorate_sql_types::{Oid, Type};

/// A renamed label of an enum, or an added, dropped or renamed field of a row type.
#[derive(Clone, Debug)]
pub struct TypeChange {
    /// The OID of that type.
    pub type_oid: Oid,
    /// `None` for an added field.
    pub old: Option<String>,
    /// `None` for a dropped field.
    pub new: Option<String>,
}

impl TypeChange {
    /// The changes between two catalogs in these types, and in all types inside them.
    pub fn within(
        types: impl IntoIterator<Item = Type>,
        before: &Catalog,
        after: &Catalog,
    ) -> Vec<Self> {
        let definitions = types.into_iter().flat_map(|ty| before.definitions_within(ty));
        let mut changes = Vec::new();
        for oid in BTreeSet::from_iter(definitions) {
            if let Some((old, new)) = before.enum_type(oid).zip(after.enum_type(oid))
                && !Arc::ptr_eq(old, new)
            {
                let [old, new] = [old, new].map(|own| {
                    BTreeMap::from_iter(own.labels.iter().map(|label| (&label.key, &label.name)))
                });
                // No earlier row has an added label.
                changes
                    .extend(differences(oid, &old, &new).into_iter().filter(|it| it.old.is_some()));
            } else if let Some((old, new)) = before.relation(oid).zip(after.relation(oid)) {
                let [old, new] = [old, new].map(|own| {
                    BTreeMap::from_iter(own.columns().iter().map(|field| (field.id, &field.name)))
                });
                changes.extend(differences(Type::of_row(oid).oid(), &old, &new));
            }
        }
        changes
    }
}

/// The maps have the name of each label or field, by its lasting identity.
fn differences<Id: Ord>(
    type_oid: Oid,
    old: &BTreeMap<Id, &String>,
    new: &BTreeMap<Id, &String>,
) -> Vec<TypeChange> {
    let mut changes = Vec::new();
    for id in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let (old, new) = (old.get(id).copied(), new.get(id).copied());
        if old != new {
            changes.push(TypeChange { type_oid, old: old.cloned(), new: new.cloned() });
        }
    }
    changes
}

//! Tells which changes of the catalog can outdate a session's plans.
//!
//! No session can use the temporary relations of another. So their changes count only for their
//! schema, and applications that create one for each request leave the plans of others alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_types::Oid;

use crate::{Catalog, CatalogVersion, Object, ObjectId, Schema, SearchPath};

/// While it stays the same, so do all definitions that a session can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UsableDefinitions {
    shared: CatalogVersion,
    temporary: Option<CatalogVersion>,
}

/// Each is the version of the last change, or `None` from a change until the next version.
#[derive(Clone, Debug, Default)]
pub(crate) struct DefinitionVersions {
    pub(crate) all: Option<CatalogVersion>,
    shared: Option<CatalogVersion>,
    /// For each temporary schema. A removed one stays until the next version, because the changes of a
    /// commit come in any order.
    temporary: BTreeMap<Oid, Option<CatalogVersion>>,
}

impl Catalog {
    /// Names the definitions that a session with this path can use.
    pub fn usable_definitions(&self, path: &SearchPath) -> UsableDefinitions {
        let DefinitionVersions { shared, temporary, .. } = &self.definition_versions;
        let own = path.temporary.and_then(|schema| temporary.get(&schema));
        let or_present = |version: Option<_>| version.unwrap_or(self.version());
        UsableDefinitions { shared: or_present(*shared), temporary: own.copied().map(or_present) }
    }

    /// The temporary schemas of all sessions.
    pub fn temporary_schemas(&self) -> impl Iterator<Item = &Arc<Schema>> {
        self.definition_versions.temporary.keys().filter_map(|oid| self.schema(*oid))
    }

    /// Notes that this object is about to come or go.
    pub(crate) fn note_change(&mut self, object: &Object) {
        if matches!(object, Object::Statistics(_)) {
            return;
        }
        let private_to = self.only_user_of(object);
        let versions = &mut self.definition_versions;
        versions.all = None;
        match private_to {
            Some(schema) => drop(versions.temporary.insert(schema, None)),
            None => versions.shared = None,
        }
    }

    pub(crate) fn name_changes(&mut self, version: CatalogVersion) {
        let mut temporary = std::mem::take(&mut self.definition_versions.temporary);
        temporary.retain(|schema, _| self.schema(*schema).is_some());
        let versions = &mut self.definition_versions;
        for changed in
            [&mut versions.all, &mut versions.shared].into_iter().chain(temporary.values_mut())
        {
            changed.get_or_insert(version);
        }
        versions.temporary = temporary;
    }

    /// The temporary schema whose session alone can use this object.
    fn only_user_of(&self, object: &Object) -> Option<Oid> {
        let (ObjectId::Oid(oid), schema) = (object.id(), schema_of(object)?) else { return None };
        if let Object::Schema(own) = object {
            return own.is_temporary().then_some(schema);
        }
        // A lasting object can need a temporary one, as a default needs its sequence.
        let is_beside = |user| self.relation(user).is_some_and(|own| own.schema() == schema);
        (self.definition_versions.temporary.contains_key(&schema)
            && self.user_oids(oid).all(is_beside))
        .then_some(schema)
    }
}

fn schema_of(object: &Object) -> Option<Oid> {
    match object {
        Object::Schema(schema) => Some(schema.oid),
        Object::Table(table) => Some(table.schema),
        Object::View(view) => Some(view.schema),
        Object::Sequence(sequence) => Some(sequence.schema),
        _ => None,
    }
}

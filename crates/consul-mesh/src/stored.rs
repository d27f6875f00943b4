//! The documents of the mesh. `KIND/NAME` holds an entry, and `id/UUID` the destination of an intention
//! with an ID. Names are in lower case there, because the catalog ignores the case of services.

use std::collections::BTreeSet;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::store::document;
use quorate_registry::{Document, Operation, Registry, Stored, Verb};

use crate::COLLECTION;
use crate::entry::{Entry, Kind};
use crate::http_mode;

const BY_ID: &str = "id";
/// Its name has its version. See [`next_revision`].
const REVISION: &str = "settings/revision-1";

fn document_id(folder: &str, name: &str) -> String {
    format!("{folder}/{}", name.to_ascii_lowercase())
}

pub fn find<'a>(registry: &'a Registry, kind: Kind, name: &str) -> Option<&'a Stored<Document>> {
    registry.document(kind.collection(), &document_id(kind.name(), name))
}

/// All entries of a kind, ordered by name.
pub fn all(registry: &Registry, kind: Kind) -> Vec<Stored<Document>> {
    registry.documents(kind.collection(), &document_id(kind.name(), ""))
}

pub fn with_intention<'a>(registry: &'a Registry, id: &str) -> Option<&'a Stored<Document>> {
    let pointer = registry.document(COLLECTION, &document_id(BY_ID, id))?;
    find(registry, Kind::ServiceIntentions, &json::stored::<String>(&pointer.body))
}

/// The entries with the intentions for calls to a service: its own, and then that for all services.
pub fn guarding(registry: &Registry, service: &str) -> Vec<Stored<Document>> {
    let names = [service].into_iter().chain((service != WILDCARD).then_some(WILDCARD));
    names.filter_map(|name| find(registry, Kind::ServiceIntentions, name).cloned()).collect()
}

fn ids(entry: Option<&Entry>) -> BTreeSet<&str> {
    let Some(Entry::ServiceIntentions(intentions)) = entry else { return BTreeSet::new() };
    intentions.sources.iter().map(|source| &*source.legacy_id).filter(|id| !id.is_empty()).collect()
}

/// The operations that replace an entry. They fail unless its index is still `old_index`, which is 0
/// for a missing entry.
pub(crate) fn replacement(
    old: Option<&Entry>,
    old_index: u64,
    new: Option<&Entry>,
) -> Vec<Operation> {
    let Some(entry) = new.or(old) else { return Vec::new() };
    let verb = if new.is_some() { Verb::SetAt(old_index) } else { Verb::DeleteAt(old_index) };
    let id = document_id(entry.kind().name(), entry.name());
    let mut operations = vec![document(verb, entry.kind().collection(), id, &new)];
    let (old_ids, new_ids) = (ids(old), ids(new));
    for id in old_ids.difference(&new_ids) {
        operations.push(document(Verb::Delete, COLLECTION, document_id(BY_ID, id), &()));
    }
    for id in new_ids.difference(&old_ids) {
        operations.push(document(Verb::Set, COLLECTION, document_id(BY_ID, id), &entry.name()));
    }
    operations
}

/// The operation that creates an entry of the settings, unless one of its name exists.
pub fn bootstrap(entry: &Entry) -> Operation {
    let kind = entry.kind();
    document(Verb::Ensure, kind.collection(), document_id(kind.name(), entry.name()), entry)
}

/// Belongs into each transaction that depends on [`crate::Routing`]. It fails if another has come
/// between, so two entries that are each valid cannot break a chain together. Intentions do not
/// take part, so their writers cannot starve it.
pub fn next_revision(registry: &Registry) -> Operation {
    let index = registry.document(COLLECTION, REVISION).map_or(0, |stored| stored.modify_index);
    document(Verb::SetAt(index), COLLECTION, REVISION.to_owned(), &index)
}

/// Whether servers below the format level of HTTP would ignore any of this document.
pub fn needs_http_level(document: &Document) -> bool {
    let folder = document.id.split_once('/').map_or("", |(folder, _)| folder);
    match Kind::parse(folder) {
        Ok(Kind::ServiceIntentions) => false,
        Ok(kind) => {
            kind.collection() == document.collection && Entry::of(kind, document).needs_http_level()
        }
        Err(_) => document.collection == COLLECTION && document.id == http_mode::DOCUMENT,
    }
}

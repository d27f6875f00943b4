//! Turns a request into the operations that rewrite one entry.
//!
//! The caller reads the [target](Change::target), [plans](Change::plan), and proposes. The operations
//! fail if the entry has changed in between, and the caller then starts again.

use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Document, Indexed, Operation, Registry, Stored};

use crate::entry::{Entry, Kind};
use crate::intentions::{Draft, ServiceIntentions, Source};
use crate::routing::Routing;
use crate::stored;

/// A client's change of the mesh. Times are in RFC 3339, and IDs in lower case.
#[derive(Debug)]
pub enum Change {
    /// Creates or replaces an entry.
    Write(Entry),
    /// Deletes an entry, if it exists.
    Delete { kind: Kind, name: String },
    /// Creates or replaces the intention between two services.
    Upsert(Draft),
    /// Deletes the intention between two services, if it exists.
    Remove { source: String, destination: String },
    /// Creates an intention with this new ID.
    Create { id: String, draft: Draft, now: String },
    /// Replaces the intention with this ID.
    Update { id: String, draft: Draft, now: String },
    /// Deletes the intention with this ID.
    RemoveById(String),
}

impl Change {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Write(entry) => entry.kind(),
            Self::Delete { kind, .. } => *kind,
            _ => Kind::ServiceIntentions,
        }
    }

    /// The name of the entry, if the request has it.
    fn name(&self) -> Option<&str> {
        match self {
            Self::Write(entry) => Some(entry.name()),
            Self::Delete { name, .. } | Self::Remove { destination: name, .. } => Some(name),
            Self::Upsert(draft) | Self::Create { draft, .. } | Self::Update { draft, .. } => {
                Some(&draft.destination_name)
            }
            Self::RemoveById(_) => None,
        }
    }

    /// The stored entry that it would replace.
    pub fn target<'a>(&self, registry: &'a Registry) -> Option<&'a Stored<Document>> {
        match self {
            Self::Update { id, .. } | Self::RemoveById(id) => stored::with_intention(registry, id),
            _ => stored::find(registry, self.kind(), self.name()?),
        }
    }

    /// The entry that it writes, unless it changes single intentions.
    pub fn written(&self) -> Option<&Entry> {
        if let Self::Write(entry) = self { Some(entry) } else { None }
    }

    /// Refuses it if it would break a chain or a gateway. Call it after [`Change::plan`], because
    /// the error can name other services.
    pub fn check_routing(&self, routing: &Routing) -> Result<(), Refusal> {
        routing.check_change(self.kind(), self.name().unwrap_or_default(), self.written())
    }

    /// Checks the rights and the result. Returns no operations if there is nothing to delete.
    pub fn plan(
        &self,
        target: Option<&Indexed<Document>>,
        rights: &Rights,
    ) -> Result<Vec<Operation>, Refusal> {
        let old = target.map(|document| Entry::of(self.kind(), document));
        // The stored name can differ in letter case, and so fall under another rule.
        for name in self.name().into_iter().chain(old.as_ref().map(Entry::name)) {
            self.kind().require(rights, name, Level::Write)?;
        }
        let new = self.result(old.as_ref())?;
        for destination in new.iter().flat_map(Entry::destinations) {
            rights.require(Resource::Service, destination, Level::Read)?;
        }
        if let (None, Some(created)) = (&old, &new) {
            // One entry serves all spellings, so a right for `DB` must not claim that of `db`.
            let shared = created.name().to_ascii_lowercase();
            self.kind().require(rights, &shared, Level::Write).map_err(|denial| {
                Refusal::forbidden(format!(
                    "{denial}: a new entry also needs the right for {shared:?}"
                ))
            })?;
        }
        let old_index = target.map_or(0, |document| document.modify_index);
        Ok(stored::replacement(old.as_ref(), old_index, new.as_ref()))
    }

    /// The entry after the change. An entry ends with its last intention.
    fn result(&self, old: Option<&Entry>) -> Result<Option<Entry>, Refusal> {
        let mut intentions = match old {
            Some(Entry::ServiceIntentions(intentions)) => intentions.clone(),
            _ => ServiceIntentions::of(self.name().unwrap_or_default()),
        };
        match self {
            Self::Write(entry) => return Ok(Some(entry.clone())),
            Self::Delete { .. } => return Ok(None),
            Self::Upsert(draft) => intentions.upsert(draft)?,
            Self::Remove { source, .. } => intentions.sources.retain(|kept| kept.name != *source),
            Self::Create { draft, .. } if !draft.id.is_empty() => {
                return Err(Refusal::failed("ID must be empty when creating a new intention"));
            }
            Self::Create { id, draft, now } => intentions.add(with_id(draft, id, now)?)?,
            Self::Update { id, draft, now } => {
                let Source { legacy_create_time, .. } = intentions.take(id, "modify")?;
                if !draft.destination_name.eq_ignore_ascii_case(&intentions.name) {
                    return Err(Refusal::failed(
                        "Cannot modify the DestinationName of an intention: create another one",
                    ));
                }
                intentions.add(Source { legacy_create_time, ..with_id(draft, id, now)? })?;
            }
            Self::RemoveById(id) => _ = intentions.take(id, "delete")?,
        }
        if intentions.sources.is_empty() {
            return Ok(None);
        }
        let mut entry = Entry::ServiceIntentions(intentions);
        entry.normalize().map(|()| Some(entry))
    }
}

fn with_id(draft: &Draft, id: &str, now: &str) -> Result<Source, Refusal> {
    Ok(Source {
        legacy_id: id.to_owned(),
        legacy_meta: draft.meta.clone(),
        legacy_create_time: now.to_owned(),
        legacy_update_time: now.to_owned(),
        ..draft.to_source()?
    })
}

impl ServiceIntentions {
    /// An entry without intentions.
    pub(crate) fn of(destination: &str) -> Self {
        Self { name: destination.to_owned(), ..Self::default() }
    }

    fn add(&mut self, source: Source) -> Result<(), Refusal> {
        if self.sources.iter().any(|other| other.name == source.name) {
            return Err(Refusal::failed(format!(
                "duplicate intention found: default/{} => default/{}",
                source.name, self.name
            )));
        }
        self.sources.push(source);
        Ok(())
    }

    fn take(&mut self, id: &str, verb: &str) -> Result<Source, Refusal> {
        match self.sources.iter().position(|source| source.legacy_id == id) {
            Some(place) => Ok(self.sources.remove(place)),
            None => Err(Refusal::failed(format!("Cannot {verb} non-existent intention: '{id}'"))),
        }
    }

    /// An intention keeps its ID, so that the tool that created it still finds it.
    fn upsert(&mut self, draft: &Draft) -> Result<(), Refusal> {
        let new = draft.to_source()?;
        let old = self.sources.iter_mut().find(|source| source.name == new.name);
        let with_id = old.as_deref().filter(|source| !source.legacy_id.is_empty());
        let shown_meta = with_id.map_or(&self.meta, |source| &source.legacy_meta);
        if !draft.meta.is_empty() && draft.meta != *shown_meta {
            return Err(Refusal::failed(
                "Meta must not be specified: write it with the entry service-intentions",
            ));
        }
        match old {
            Some(old) => (old.action, old.description) = (new.action, new.description),
            None => self.sources.push(new),
        }
        Ok(())
    }
}

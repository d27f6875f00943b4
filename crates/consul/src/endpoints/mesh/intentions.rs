//! `/v1/connect/intentions`: single intentions, by their two services or by ID.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consul_catalog::acl::{Level, Resource, WILDCARD, denied};
use quorate_consul_catalog::formats::lazy::{List, Object};
use quorate_consul_catalog::formats::{is_uuid, now, random_uuid};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::Work;
use quorate_consul_mesh::intentions::{
    Draft, Intention, ServiceIntentions, Source, load, service_in,
};
use quorate_consul_mesh::{Change, Kind, stored};
use quorate_registry::{Document, Indexed, Registry, Stored};
use serde_json::json;

use super::{apply, parameter, scope, with_default_policy};
use crate::exchange::{Answer, Call, Reply};

/// The services in `?source` and `?destination`.
pub(super) struct Ends {
    pub(super) source: String,
    pub(super) destination: String,
}

impl Ends {
    pub(super) fn of(call: &Call) -> Result<Self, Refusal> {
        let service = |name| parameter(call, name).and_then(service_in).map(str::to_owned);
        Ok(Self { source: service("source")?, destination: service("destination")? })
    }
}

fn id_in_path(call: &Call) -> Result<String, Refusal> {
    if !is_uuid(&call.name) {
        return Err(Refusal::bad("failed intention lookup: the ID must be a UUID"));
    }
    Ok(call.name.to_ascii_lowercase())
}

pub(crate) async fn create(call: &Call) -> Answer {
    let (id, draft) = (random_uuid(), Draft::decode(call.decode().await?)?);
    apply(call, Change::Create { id: id.clone(), draft, now: now().to_string() }, None).await?;
    Ok(call.json(&json!({ "ID": id })))
}

pub(crate) async fn update(call: &Call) -> Answer {
    let (id, draft) = (id_in_path(call)?, Draft::decode(call.decode().await?)?);
    apply(call, Change::Update { id: id.clone(), draft, now: now().to_string() }, None).await?;
    Ok(call.json(&json!({ "ID": id })))
}

pub(crate) async fn delete(call: &Call) -> Answer {
    Ok(call.json(&apply(call, Change::RemoveById(id_in_path(call)?), None).await?))
}

pub(crate) async fn write_exact(call: &Call) -> Answer {
    let Ends { source, destination } = Ends::of(call)?;
    let mut draft = Draft::decode(call.decode().await?)?;
    (draft.source_name, draft.destination_name) = (source, destination);
    Ok(call.json(&apply(call, Change::Upsert(draft), None).await?))
}

pub(crate) async fn delete_exact(call: &Call) -> Answer {
    let Ends { source, destination } = Ends::of(call)?;
    Ok(call.json(&apply(call, Change::Remove { source, destination }, None).await?))
}

pub(crate) async fn read(call: &Call) -> Answer {
    let id = id_in_path(call)?;
    let wanted = id.clone();
    let find = move |registry: &Registry| stored::with_intention(registry, &id).cloned();
    read_one(call, find, |source| source.legacy_id == wanted).await
}

pub(crate) async fn read_exact(call: &Call) -> Answer {
    let Ends { source: wanted, destination } = Ends::of(call)?;
    // Otherwise the status would tell a stranger whether the intention exists.
    if !call.rights.reads(Resource::Intention, &wanted) {
        call.rights.require(Resource::Intention, &destination, Level::Read)?;
    }
    let find = move |registry: &Registry| {
        stored::find(registry, Kind::ServiceIntentions, &destination).cloned()
    };
    read_one(call, find, |source| source.name == wanted).await
}

async fn read_one(
    call: &Call,
    find_entry: impl FnOnce(&Registry) -> Option<Stored<Document>> + Send + 'static,
    is_wanted: impl Fn(&Source) -> bool,
) -> Answer {
    let (document, origin) = call.read(scope(), find_entry).await?;
    let entry = document.as_deref().map(load);
    let found = entry.as_ref().and_then(|entry| {
        Some(Intention { entry, source: entry.sources.iter().find(|source| is_wanted(source))? })
    });
    match found {
        Some(intention) if intention.is_visible(&call.rights) => {
            call.found(&intention.render(), origin)
        }
        Some(_) => Err(denied()),
        None => Ok(Reply::from(Refusal::missing("Intention not found")).read_at(origin)),
    }
}

/// Decodes entries, but keeps only the wanted intentions, so that memory grows only with the answer.
fn select(
    work: &Work,
    documents: &[Stored<Document>],
    is_wanted: impl Fn(Intention<'_>) -> bool,
) -> Vec<Indexed<ServiceIntentions>> {
    let narrowed = work.over(documents).map(|document| {
        let mut entry = load(document);
        let sources = work.over(std::mem::take(&mut entry.item.sources));
        entry.item.sources =
            sources.filter(|source| is_wanted(Intention { entry: &entry, source })).collect();
        entry.item.sources.shrink_to_fit();
        entry
    });
    narrowed.filter(|entry| !entry.sources.is_empty()).collect()
}

fn all_entries(registry: &Registry) -> Vec<Stored<Document>> {
    stored::all(registry, Kind::ServiceIntentions)
}

pub(crate) async fn list(call: &Call) -> Answer {
    let (documents, origin) = call.read(scope(), all_entries).await?;
    let reply = call.render(move |call, work| {
        let (filter, has_filter) = (call.filter(&Intention::filter_sample())?, call.has("filter"));
        let entries = select(work, &documents, |intention| {
            intention.is_visible(&call.rights)
                && (!has_filter || filter.accepts(work, &intention.render()))
        });
        let shown = work.over(Intention::ordered(&entries)).map(Intention::render);
        call.long_json(work, &List::of(shown))
    });
    Ok(with_default_policy(call, reply.await?).read_at(origin))
}

/// The end of the intentions that `?name` is compared with.
#[derive(Clone, Copy)]
enum Side {
    Source,
    Destination,
}

impl Side {
    fn covers(self, Intention { entry, source }: Intention<'_>, service: &str) -> bool {
        match self {
            Self::Source => source.name == WILDCARD || source.name == service,
            Self::Destination => entry.name == WILDCARD || entry.name.eq_ignore_ascii_case(service),
        }
    }

    /// The entries that can contain a match, each once.
    fn candidates(self, registry: &Registry, services: &[String]) -> Vec<Stored<Document>> {
        let Self::Destination = self else { return all_entries(registry) };
        let mut seen = BTreeSet::new();
        let guarding = services.iter().flat_map(|service| stored::guarding(registry, service));
        guarding.filter(|document| seen.insert(document.id.clone())).collect()
    }
}

/// For each `?name`, the intentions that cover it, in the order in which they count.
pub(crate) async fn matching(call: &Call) -> Answer {
    let side = match parameter(call, "by")? {
        "source" => Side::Source,
        "destination" => Side::Destination,
        _ => {
            return Err(Refusal::failed("'by' parameter must be one of 'source' or 'destination'"));
        }
    };
    let mut services = BTreeMap::new();
    for name in call.values("name") {
        let service = service_in(name)?;
        call.rights.require(Resource::Intention, service, Level::Read)?;
        services.insert(name.to_owned(), service.to_owned());
    }
    if services.is_empty() {
        return Err(Refusal::failed("required query parameter 'name' not set"));
    }
    let wanted = Vec::from_iter(services.values().cloned());
    let (documents, origin) =
        call.read(scope(), move |registry| side.candidates(registry, &wanted)).await?;
    let reply = call.render(move |call, work| {
        let entries = select(work, &documents, |intention| {
            services.values().any(|service| side.covers(intention, service))
        });
        let ordered = Intention::ordered(&entries);
        let lists = work.over(&services).map(|(name, service)| {
            let covering =
                ordered.iter().copied().filter(move |&intention| side.covers(intention, service));
            (name, List::of(work.over(covering).map(Intention::render)))
        });
        call.long_json(work, &Object::of(lists))
    });
    Ok(with_default_policy(call, reply.await?).read_at(origin))
}

//! `/v1/config`: configuration entries.

use quorate_consul_catalog::acl::Level;
use quorate_consul_catalog::formats::lazy::List;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::Steps;
use quorate_consul_mesh::{Change, Entry, Kind, stored};
use quorate_registry::Registry;
use serde_json::{Value, json};

use super::{apply, scopes};
use crate::endpoints::catalog::render;
use crate::exchange::{Answer, Call, Reply};

fn expected_index(call: &Call) -> Result<Option<u64>, Refusal> {
    if call.value("cas").is_empty() { Ok(None) } else { call.number("cas") }
}

/// Refuses a filter that does not fit the fields of an instance. It would fail only when a proxy
/// uses it.
pub(crate) fn check_filters(entry: &Entry) -> Result<(), Refusal> {
    let Entry::Resolver(resolver) = entry else { return Ok(()) };
    let sample = render::instance_sample();
    resolver.subsets.iter().try_for_each(|(name, subset)| subset.check(name, &sample))
}

pub(crate) async fn write(call: &Call) -> Answer {
    let (body, datacenter) = (call.decode::<Value>().await?, call.settings.datacenter.clone());
    let decoding = call.consul.workers.run(Steps::Long, move |_| {
        let entry = Entry::decode(body.clone(), &datacenter)?;
        check_filters(&entry).map(|()| entry)
    });
    let entry = decoding.await?;
    Ok(call.json(&apply(call, Change::Write(entry), expected_index(call)?).await?))
}

pub(crate) async fn delete(call: &Call) -> Answer {
    let Some((kind, name)) = call.name.split_once('/') else {
        return Err(Refusal::missing("Must provide both a kind and name to delete"));
    };
    let change = Change::Delete { kind: Kind::parse(kind)?, name: name.to_owned() };
    let expected_index = expected_index(call)?;
    let is_done = apply(call, change, expected_index).await?;
    Ok(if expected_index.is_some() { call.json(&is_done) } else { call.json(&json!({})) })
}

/// Reads `KIND/NAME`, or lists `KIND`.
pub(crate) async fn read(call: &Call) -> Answer {
    let Some((kind, name)) = call.name.split_once('/') else {
        return list(call).await;
    };
    let (kind, wanted) = (Kind::parse(kind)?, name.to_owned());
    kind.require(&call.rights, name, Level::Read)?;
    let (document, origin) = call
        .read_all(scopes(), move |registry| stored::find(registry, kind, &wanted).cloned())
        .await?;
    let Some(document) = document else {
        let text = format!("Config entry not found for {:?} / {name:?}", kind.name());
        return Ok(Reply::from(Refusal::missing(text)).read_at(origin));
    };
    let reply = call.render(move |call, work| {
        let entry = Entry::of(kind, &document);
        // The stored name can differ in letter case.
        kind.require(&call.rights, entry.name(), Level::Read)?;
        call.long_json(work, &entry.render(&document))
    });
    Ok(reply.await?.read_at(origin))
}

/// Without a kind in the path, lists all kinds.
async fn list(call: &Call) -> Answer {
    let wanted = if call.name.is_empty() { None } else { Some(Kind::parse(&call.name)?) };
    let collect = move |registry: &Registry| {
        let mut documents = Vec::new();
        for kind in Kind::ALL.into_iter().filter(|&kind| wanted.is_none_or(|only| only == kind)) {
            documents
                .extend(stored::all(registry, kind).into_iter().map(|document| (kind, document)));
        }
        documents
    };
    let (documents, origin) = call.read_all(scopes(), collect).await?;
    let reply = call.render(move |call, work| {
        let filter = call.filter(&wanted.map_or(Value::Null, Kind::filter_sample))?;
        let shown = work.over(&documents).filter_map(|(kind, document)| {
            let entry = Entry::of(*kind, document);
            kind.require(&call.rights, entry.name(), Level::Read).ok()?;
            Some(entry.render(document)).filter(|rendered| filter.accepts(work, rendered))
        });
        call.long_json(work, &List::of(shown))
    });
    Ok(reply.await?.read_at(origin))
}

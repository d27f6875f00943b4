//! `/v1/event`: short messages to all agents. Consul spreads them by gossip; here they are in the log.

use quorate_node::random_u64;
use quorate_registry::{Registry, Row, Scope, Verb};
use regex_lite::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::acl::{Level, Resource};
use crate::consul::document;
use crate::formats::{Base64, json, uuid};
use crate::http::{Answer, Call, Refusal};

const COLLECTION: &str = "events";
/// The latest events are kept.
const EVENTS_MAX: usize = 256;
/// Consul's limit for an event.
const EVENT_BYTES_MAX: usize = 512;

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
struct Event {
    name: String,
    payload: Vec<u8>,
    /// Patterns for the node, and for the name and a tag of a service.
    filters: [String; 3],
    number: u64,
    random: u64,
}

impl Event {
    fn render(&self) -> Value {
        let [node, service, tag] = &self.filters;
        json!({
            // Clients derive the index from the ID, as the exclusive or of its halves.
            "ID": uuid(self.random, self.random ^ self.number),
            "Name": self.name,
            "Payload": Base64(&self.payload),
            "NodeFilter": node,
            "ServiceFilter": service,
            "TagFilter": tag,
            "Version": 1,
            "LTime": self.number,
        })
    }

    fn is_for(&self, call: &Call) -> bool {
        let [node, service, tag] = self.filters.each_ref().map(|pattern| Regex::new(pattern).ok());
        let matches = |pattern: &Option<Regex>, text: &str| {
            pattern.as_ref().is_some_and(|it| it.is_match(text))
        };
        let has_service = call.consul.agent.registrations().services.values().any(|it| {
            matches(&service, &it.name)
                && (self.filters[2].is_empty() || it.tags.iter().any(|it| matches(&tag, it)))
        });
        matches(&node, call.consul.node_name()) && (self.filters[1].is_empty() || has_service)
    }
}

pub(crate) async fn fire(call: &Call) -> Answer {
    let name = call.required("name")?;
    call.rights.require(Resource::Event, &name, Level::Write)?;
    let filters = ["node", "service", "tag"].map(|name| call.value(name).to_owned());
    let payload = Vec::from(call.body(EVENT_BYTES_MAX).await?);
    if name.len() + filters.concat().len() > EVENT_BYTES_MAX {
        return Err(Refusal::bad(format!(
            "The name and filters of an event exceed {EVENT_BYTES_MAX} bytes"
        )));
    }
    if let Some(error) = filters.iter().find_map(|pattern| Regex::new(pattern).err()) {
        return Err(Refusal::failed(format!("Invalid filter: {error}")));
    }
    if filters[1].is_empty() && !filters[2].is_empty() {
        return Err(Refusal::failed("Cannot provide tag filter without service filter"));
    }
    let mut event = Event { name, payload, filters, number: 0, random: random_u64() };
    let plan = move |registry: &Registry| {
        event.number = registry.index_of(&Scope::Collection(COLLECTION.to_owned())) + 1;
        let kept = registry.documents(COLLECTION, "");
        let old = kept
            .iter()
            .rev()
            .skip(EVENTS_MAX - 1)
            .map(|it| document(Verb::Delete, COLLECTION, it.id.clone(), &()));
        Ok(old
            .chain([document(Verb::Set, COLLECTION, format!("{:020}", event.number), &event)])
            .collect())
    };
    let Some(Row::Document(stored)) = call.consul.update(COLLECTION, plan).await? else {
        unreachable!("the plan ends with a write")
    };
    Ok(call.json(&json::stored::<Event>(&stored.body).render()))
}

pub(crate) async fn list(call: &Call) -> Answer {
    let (stored, mut origin) = call
        .read(Scope::Collection(COLLECTION.to_owned()), |it| it.documents(COLLECTION, ""))
        .await?;
    let mut events = Vec::from_iter(stored.iter().map(|it| json::stored::<Event>(&it.body)));
    events.retain(|event| {
        ["", &event.name].contains(&call.value("name"))
            && call.rights.reads(Resource::Event, &event.name)
            && event.is_for(call)
    });
    origin.index = events.last().map_or(1, |event| event.number);
    call.found(&Vec::from_iter(events.iter().map(Event::render)), origin)
}

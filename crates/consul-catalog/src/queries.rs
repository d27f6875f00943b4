//! Prepared queries: stored selections of instances. A template stands for all names with a prefix.

use std::collections::BTreeMap;

use quorate_process::duration::parse_duration;
use quorate_registry::{Document, Health, Operation, Placement, Registry, Stored, Verb};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::acl::{Resource, Rights};
use crate::definitions::ServiceDetails;
use crate::formats::pattern::Patterns;
use crate::formats::{GoDuration, is_uuid, json};
use crate::limits::check_count;
use crate::refusal::Refusal;
use crate::store::document;
use crate::work::{Steps, Workers};

pub const COLLECTION: &str = "queries";
/// The beginning of the ID of a query's document. Other documents lead from names to IDs.
pub const BY_ID: &str = "query/";
const TEMPLATE: &str = "name_prefix_match";
/// No name in DNS is longer.
const NAME_BYTES_MAX: usize = 255;
const QUERY_BYTES_MAX: usize = 16 << 10;

/// A prepared query, as clients send it and as it is stored.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Query {
    /// A UUID that the server has chosen.
    #[serde(rename = "ID")]
    pub id: String,
    /// Of a template, the prefix of the names that it stands for. May be empty.
    pub name: String,
    /// The query ends with this session.
    pub session: String,
    /// Replaces the token of the caller.
    pub token: String,
    template: Template,
    pub service: Selector,
    /// How DNS answers it.
    #[serde(rename = "DNS")]
    pub dns: DnsOptions,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Template {
    r#type: String,
    regexp: String,
    remove_empty_tags: bool,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct DnsOptions {
    #[serde(rename = "TTL")]
    ttl: String,
}

impl DnsOptions {
    /// `None` if the TTL of the service applies.
    pub fn ttl(&self) -> Option<GoDuration> {
        Some(&self.ttl)
            .filter(|it| !it.is_empty())
            .and_then(|it| parse_duration(it))
            .map(GoDuration)
    }
}

/// Which instances of a service clients should use.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Selector {
    pub service: String,
    /// Kept for clients. There is no other datacenter.
    failover: Map<String, Value>,
    /// Whether an instance with a warning is left out.
    pub only_passing: bool,
    #[serde(rename = "IgnoreCheckIDs")]
    ignore_check_ids: Vec<String>,
    /// The node whose instances come first; `_agent` for that of the caller.
    pub near: String,
    /// An instance must lack those that begin with `!`, and have the others.
    tags: Vec<String>,
    node_meta: BTreeMap<String, String>,
    service_meta: BTreeMap<String, String>,
    /// Whether to select among the proxies and native instances of the service.
    pub connect: bool,
    // Both are refused, because the instances of this cluster would be a wrong answer.
    #[serde(skip_serializing)]
    peer: String,
    #[serde(skip_serializing)]
    sameness_group: String,
    /// A tag from a name in DNS, in which `!` means nothing.
    #[serde(skip)]
    literal_tag: Option<String>,
}

impl Selector {
    /// Selects what a name of a service in DNS stands for.
    pub fn of_service(service: String, literal_tag: Option<String>) -> Self {
        Self { service, literal_tag, ..Self::default() }
    }

    /// Selects what `NAME.connect` stands for in DNS.
    pub fn of_proxies(service: String) -> Self {
        Self { service, connect: true, ..Self::default() }
    }

    /// Whether an instance is selected, and may be shown.
    pub fn accepts(&self, instance: &Placement, rights: &Rights) -> bool {
        let Placement { node, service, .. } = instance;
        let health = match &self.ignore_check_ids[..] {
            [] => instance.health(),
            ignored => instance
                .checks()
                .filter(|it| !ignored.contains(&it.id))
                .map(|it| it.health.counted(&it.id))
                .max()
                .unwrap_or(Health::Passing),
        };
        let has_tag = |tag: &str| service.tags.iter().any(|given| given.eq_ignore_ascii_case(tag));
        let has_all = |wanted: &BTreeMap<_, _>, given: &BTreeMap<String, String>| {
            wanted.iter().all(|(key, value)| given.get::<String>(key) == Some(value))
        };
        health <= if self.only_passing { Health::Passing } else { Health::Warning }
            && self.literal_tag.as_deref().is_none_or(has_tag)
            && self
                .tags
                .iter()
                .all(|tag| tag.strip_prefix('!').map_or_else(|| has_tag(tag), |it| !has_tag(it)))
            && has_all(&self.node_meta, &node.meta)
            && (self.service_meta.is_empty()
                || has_all(
                    &self.service_meta,
                    &json::stored::<ServiceDetails>(&service.details).meta,
                ))
            && rights.reads(Resource::Node, &node.name)
            && rights.reads_service(service)
            && (!self.connect || rights.reads(Resource::Service, &self.service))
    }
}

/// A stored query, and the name by which it was found.
pub struct Match {
    /// The query, with its indexes.
    pub document: Stored<Document>,
    asked: String,
}

/// `None` also if the query's session has ended.
pub fn with_id(registry: &Registry, id: &str) -> Option<Stored<Document>> {
    let document = registry.document(COLLECTION, &format!("{BY_ID}{}", id.to_ascii_lowercase()))?;
    is_current(registry, document).then(|| document.clone())
}

/// Whether a stored query has no session, or one that still exists.
pub fn is_current(registry: &Registry, document: &Document) -> bool {
    let session = json::stored::<Query>(&document.body).session;
    session.is_empty() || registry.session(&session).is_some()
}

fn name_id(kind: &str, name: &str) -> String {
    format!("{kind}/{}", name.to_ascii_lowercase())
}

fn named(registry: &Registry, kind: &str, name: &str) -> Option<Stored<Document>> {
    with_id(
        registry,
        &json::stored::<String>(&registry.document(COLLECTION, &name_id(kind, name))?.body),
    )
}

/// The query with this ID or name, or else the template with the longest prefix of it.
pub fn find(registry: &Registry, asked: &str) -> Option<Match> {
    let prefixes = (0..=asked.len()).rev().filter_map(|length| asked.get(..length));
    let mut templates = prefixes.filter_map(|prefix| named(registry, "prefix", prefix));
    let document = match asked.len() {
        ..=NAME_BYTES_MAX => with_id(registry, asked)
            .or_else(|| named(registry, "name", asked))
            .or_else(|| templates.next()),
        _ => None,
    };
    Some(Match { document: document?, asked: asked.to_owned() })
}

impl Match {
    /// The query, with the variables of a template filled in.
    pub async fn expand(&self, workers: &Workers) -> Result<Query, Refusal> {
        let (query, asked) = (json::stored::<Query>(&self.document.body), self.asked.clone());
        if !query.is_template() {
            return Ok(query);
        }
        if query.id.eq_ignore_ascii_case(&asked) {
            return Err(Refusal::failed(
                "prepared query templates can only be resolved up by name, not by ID",
            ));
        }
        let steps = if query.template.regexp.is_empty() { Steps::Short } else { Steps::Long };
        workers.run(steps, move |_| query.clone().fill_in(&asked)).await
    }
}

impl Query {
    fn is_template(&self) -> bool {
        !self.template.r#type.is_empty()
    }

    /// Whether rules for queries apply. Any other query is protected by its secret ID.
    pub fn is_named(&self) -> bool {
        !self.name.is_empty() || self.is_template()
    }

    /// Checks the query alone. Can be slow.
    pub fn check(&self) -> Result<(), Refusal> {
        check_count("bytes in a prepared query", json::encoded_bytes(self), QUERY_BYTES_MAX)?;
        let problem = if self.service.service.is_empty() {
            "Must provide a Service name to query".to_owned()
        } else if !self.service.peer.is_empty() || !self.service.sameness_group.is_empty() {
            return Err(Refusal::unsupported("federation"));
        } else if is_uuid(&self.name) || self.name.len() > NAME_BYTES_MAX {
            format!("The Name must be no UUID, and have at most {NAME_BYTES_MAX} bytes")
        } else if !self.dns.ttl.is_empty()
            && (self.dns.ttl().is_none() || self.dns.ttl.starts_with('-'))
        {
            format!("Bad DNS TTL '{}'", self.dns.ttl)
        } else if !["", TEMPLATE].contains(&&*self.template.r#type) {
            format!("Bad Template Type '{}': expected {TEMPLATE}", self.template.r#type)
        } else if self.is_template() {
            return self.clone().fill_in(&self.name).map(drop);
        } else {
            return Ok(());
        };
        Err(Refusal::failed(problem))
    }

    fn fill_in(mut self, asked: &str) -> Result<Self, Refusal> {
        let pattern = Patterns::default()
            .compile(&self.template.regexp)
            .map_err(|error| Refusal::failed(format!("Bad Regexp: {error}")))?;
        let groups = pattern.captures(asked);
        let value = |variable: &str| match variable {
            "name.full" => Some(asked),
            "name.prefix" => Some(&*self.name),
            "name.suffix" => asked.get(self.name.len()..),
            "agent.segment" => Some(""),
            _ => {
                let number =
                    variable.strip_prefix("match(")?.strip_suffix(')')?.trim().parse().ok()?;
                Some(groups.as_ref().and_then(|it| it.get(number)).map_or("", |it| it.as_str()))
            }
        };
        let Selector { service, near, tags, node_meta, service_meta, .. } = &mut self.service;
        for text in [service, near]
            .into_iter()
            .chain(&mut *tags)
            .chain(node_meta.values_mut())
            .chain(service_meta.values_mut())
        {
            let mut parts = text.split("${");
            let mut filled = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let found = part
                    .split_once('}')
                    .and_then(|(variable, rest)| Some([value(variable.trim())?, rest]));
                filled.extend(found.ok_or_else(|| Refusal::failed(format!("Bad format '{text}': use ${{name.full}}, ${{name.prefix}}, ${{name.suffix}} or ${{match(N)}}")))?);
            }
            *text = filled;
        }
        tags.retain(|tag| !(self.template.remove_empty_tags && tag.is_empty()));
        Ok(self)
    }

    /// Refuses a name that another query has.
    pub fn check_name(&self, registry: &Registry) -> Result<(), Refusal> {
        let others =
            ["name", "prefix"].into_iter().filter_map(|kind| named(registry, kind, &self.name));
        if self.is_named()
            && others.map(|it| json::stored::<Self>(&it.body)).any(|it| it.id != self.id)
        {
            return Err(Refusal::failed(format!(
                "name '{}' aliases an existing query name",
                self.name
            )));
        }
        Ok(())
    }

    pub fn removal(&self) -> Vec<Operation> {
        Self { service: Selector::default(), ..self.clone() }.operations(Verb::Delete)
    }

    /// The operations that write or delete it and its name.
    pub fn operations(&self, verb: Verb) -> Vec<Operation> {
        let kind = if self.is_template() { "prefix" } else { "name" };
        let name = self
            .is_named()
            .then(|| document(verb, COLLECTION, name_id(kind, &self.name), &self.id));
        name.into_iter()
            .chain([document(verb, COLLECTION, format!("{BY_ID}{}", self.id), self)])
            .collect()
    }
}

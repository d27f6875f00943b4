//! Finds the records for a name in the catalog.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use domain::base::iana::{OptRcode, Rtype};
use quorate_node::random_u64;
use quorate_registry::{Health, Node, Placement, Registry};
use quorate_service::Consistency;

use super::names::Subject;
use crate::access;
use crate::acl::{Resource, Rights};
use crate::consul::Consul;
use crate::definitions::{SERVER_SERVICE, ServiceDetails};
use crate::formats::{hex, json};
use crate::refusal::Refusal;
use crate::settings::Settings;
use crate::work::{Steps, Work};

/// The members in an answer about the zone.
const NAME_SERVERS_MAX: usize = 3;
/// No message has room for more records.
const RECORDS_MAX: usize = u16::MAX as usize / 12;
/// DNS cannot express a longer host name.
const HOST_BYTES_MAX: usize = 254;

/// Names are text with dots.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Data {
    Address(IpAddr),
    Alias(String),
    Service { weight: u16, port: u16, target: String },
    Text(String),
    Pointer(String),
    NameServer(String),
    Authority,
}

/// An answer, with the additional records that belong to it.
pub(super) struct Item {
    pub(super) data: Data,
    pub(super) additional: Vec<(String, Data)>,
}

pub(super) struct Found {
    pub(super) code: OptRcode,
    pub(super) items: Vec<Item>,
    pub(super) ttl_seconds: u32,
    /// Whether the name is in the domain.
    pub(super) is_own: bool,
}

impl Found {
    pub(super) fn error(code: OptRcode) -> Self {
        Self { code, items: Vec::new(), ttl_seconds: 0, is_own: false }
    }
}

impl From<Data> for Item {
    fn from(data: Data) -> Self {
        Self { data, additional: Vec::new() }
    }
}

pub(super) async fn look_up(consul: &Arc<Consul>, subject: &Subject, kind: Rtype) -> Found {
    if *subject == Subject::Foreign {
        return Found::error(OptRcode::REFUSED);
    }
    let dns = &consul.settings.dns_config;
    let ttl = match subject {
        Subject::Service { name, .. } => {
            let is_match = |pattern: &str| {
                pattern.strip_suffix('*').map_or(pattern == name, |it| name.starts_with(it))
            };
            let matching = dns.service_ttl.iter().filter(|(pattern, _)| is_match(pattern));
            matching
                .max_by_key(|(pattern, _)| (!pattern.ends_with('*'), pattern.len()))
                .map(|(_, ttl)| *ttl)
                .unwrap_or_default()
        }
        _ => dns.node_ttl,
    };
    let (code, items) = match items(consul, subject, kind).await {
        Ok(Some(items)) => (OptRcode::NOERROR, items),
        Ok(None) => (OptRcode::NXDOMAIN, Vec::new()),
        Err(error) => {
            tracing::debug!(%error, "cannot answer a DNS query");
            return Found::error(OptRcode::SERVFAIL);
        }
    };
    let ttl_seconds = ttl.0.as_secs().min(i32::MAX as u64) as u32;
    Found { code, items, ttl_seconds, is_own: !matches!(subject, Subject::Reverse(_)) }
}

/// `None` if the name does not exist.
async fn items(
    consul: &Arc<Consul>,
    subject: &Subject,
    kind: Rtype,
) -> Result<Option<Vec<Item>>, Refusal> {
    let consistency = Consistency::stale_if(consul.settings.dns_config.allow_stale);
    let (rights, own) = (access::resolve(consul, "", None, consistency).await?, Arc::clone(consul));
    let instances_of = |name: &str| {
        let name = name.to_owned();
        consul.store.backend.read_registry(consistency, move |it| it.placements(Some(&name)))
    };
    Ok(match subject {
        Subject::Service { name, tag } => {
            let (all, tag) = (instances_of(name).await?, tag.clone());
            let job = move |work: &Work| {
                let usable = usable(work.over(&all), tag.as_deref(), &own.settings, &rights);
                Ok((!usable.is_empty()).then(|| of_service(work.over(usable), kind, &own.settings)))
            };
            consul.workers.run(Steps::Short, job).await?
        }
        Subject::Node(name) => {
            let name = name.clone();
            let node = consul
                .store
                .backend
                .read_registry(consistency, move |it| it.node(&name).cloned())
                .await?;
            node.filter(|node| rights.reads(Resource::Node, &node.name))
                .map(|node| of_node(&node, kind))
        }
        Subject::Address(ip) => Some(Vec::from_iter(host(&ip.to_string(), kind).map(Item::from))),
        Subject::Zone if kind == Rtype::SOA => Some(vec![Data::Authority.into()]),
        Subject::Zone if kind == Rtype::NS => {
            let all = instances_of(SERVER_SERVICE).await?;
            let job = move |work: &Work| {
                let servers = usable(work.over(&all), None, &own.settings, &rights);
                let listed = servers.iter().take(NAME_SERVERS_MAX);
                Ok(Some(listed.map(|it| name_server(&it.node, &own.settings)).collect()))
            };
            consul.workers.run(Steps::Short, job).await?
        }
        Subject::Zone | Subject::Branch => Some(Vec::new()),
        Subject::Reverse(ip) => name_with(consul, *ip, rights).await?.map(|name| {
            let is_wanted = [Rtype::PTR, Rtype::ANY].contains(&kind);
            Vec::from_iter(is_wanted.then(|| Data::Pointer(name).into()))
        }),
        Subject::Unknown | Subject::Foreign => None,
    })
}

/// The name of a node with this address, or else of a service.
async fn name_with(
    consul: &Arc<Consul>,
    ip: IpAddr,
    rights: Rights,
) -> Result<Option<String>, Refusal> {
    let all = |it: &Registry| (it.nodes(), it.services(None));
    let (nodes, services) = consul
        .store
        .backend
        .read_registry(Consistency::stale_if(consul.settings.dns_config.allow_stale), all)
        .await?;
    let own = Arc::clone(consul);
    let job = move |work: &Work| {
        let has_ip = |address: &str| address.parse() == Ok(ip);
        let reads_node = |name: &str| rights.reads(Resource::Node, name);
        if let Some(node) = work.over(&nodes).find(|it| has_ip(&it.address) && reads_node(&it.name))
        {
            return Ok(Some(name_of(&node.name, "node", &own.settings)));
        }
        let service = work
            .over(&services)
            .find(|it| has_ip(&it.address) && rights.reads_service(it) && reads_node(&it.node));
        Ok(service.map(|it| name_of(&it.name, "service", &own.settings)))
    };
    consul.workers.run(Steps::Short, job).await
}

/// The instances that clients should use, in random order.
fn usable<'a>(
    instances: impl Iterator<Item = &'a Placement>,
    tag: Option<&str>,
    settings: &Settings,
    rights: &Rights,
) -> Vec<&'a Placement> {
    let worst = if settings.dns_config.only_passing { Health::Passing } else { Health::Warning };
    let mut usable = Vec::from_iter(instances.filter(|it| {
        it.health() <= worst
            && tag.is_none_or(|tag| {
                it.service.tags.iter().any(|given| given.eq_ignore_ascii_case(tag))
            })
            && rights.reads(Resource::Node, &it.node.name)
            && rights.reads_service(&it.service)
    }));
    usable.sort_by_cached_key(|_| random_u64());
    usable
}

fn name_of(name: &str, kind: &str, settings: &Settings) -> String {
    format!("{name}.{kind}.{}.{}", settings.datacenter, settings.domain)
}

/// The record for an IP address or a host name, if it answers this kind of query.
fn host(address: &str, kind: Rtype) -> Option<Data> {
    match (address.parse(), kind) {
        (Ok(ip @ IpAddr::V4(_)), Rtype::A)
        | (Ok(ip @ IpAddr::V6(_)), Rtype::AAAA)
        | (Ok(ip), Rtype::ANY) => Some(Data::Address(ip)),
        (Err(_), Rtype::A | Rtype::AAAA | Rtype::ANY | Rtype::CNAME) if !address.is_empty() => {
            Some(Data::Alias(address.to_owned()))
        }
        _ => None,
    }
}

fn texts(node: &Node) -> impl Iterator<Item = Data> {
    node.meta.iter().map(|(key, value)| {
        Data::Text(if key.starts_with("rfc1035-") {
            value.clone()
        } else {
            format!("{key}={value}")
        })
    })
}

fn of_node(node: &Node, kind: Rtype) -> Vec<Item> {
    let texts = texts(node).filter(|_| [Rtype::TXT, Rtype::ANY].contains(&kind));
    host(&node.address, kind).into_iter().chain(texts).map(Item::from).collect()
}

fn name_server(node: &Node, settings: &Settings) -> Item {
    let name = name_of(&node.name, "node", settings);
    let address = node.address.parse().ok().map(|ip| (name.clone(), Data::Address(ip)));
    Item { data: Data::NameServer(name), additional: address.into_iter().collect() }
}

fn of_service<'a>(
    instances: impl Iterator<Item = &'a Placement>,
    kind: Rtype,
    settings: &Settings,
) -> Vec<Item> {
    let expressible = instances.filter(|it| it.address().len() <= HOST_BYTES_MAX);
    let items = expressible.filter_map(|instance| match kind {
        Rtype::SRV => Some(location(instance, settings)),
        _ => host(instance.address(), kind).map(Item::from),
    });
    let mut seen = BTreeSet::new();
    // One more than fits, so that the answer is marked as truncated.
    let mut items =
        Vec::from_iter(items.filter(|it| seen.insert(it.data.clone())).take(RECORDS_MAX + 1));
    // A name with an alias has no other records (RFC 1034, section 3.6.2).
    let is_alias = |item: &Item| matches!(item.data, Data::Alias(_));
    if items.iter().all(is_alias) {
        items.truncate(1);
    } else {
        items.retain(|item| !is_alias(item));
    }
    items
}

/// The SRV record of an instance, and the address of its target.
fn location(instance: &Placement, settings: &Settings) -> Item {
    let Placement { node, service, .. } = instance;
    let ip = instance.address().parse::<IpAddr>().ok();
    let target = match ip {
        None => instance.address().to_owned(),
        Some(_) if instance.address() == node.address && node.name.len() <= HOST_BYTES_MAX => {
            name_of(&node.name, "node", settings)
        }
        Some(IpAddr::V4(ip)) => name_of(&hex(&ip.octets()), "addr", settings),
        Some(IpAddr::V6(ip)) => name_of(&hex(&ip.octets()), "addr", settings),
    };
    let weights = json::stored::<ServiceDetails>(&service.details).weights;
    let weight =
        if instance.health() == Health::Passing { weights.passing } else { weights.warning };
    let additional = Vec::from_iter(ip.map(|ip| (target.clone(), Data::Address(ip))));
    Item { data: Data::Service { weight, port: service.port, target }, additional }
}

//! Makes the records for a name, and follows their aliases to addresses.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use domain::base::iana::{OptRcode, Rtype};
use quorate_consul_catalog::definitions::SERVER_SERVICE;
use quorate_consul_catalog::formats::{GoDuration, hex};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use quorate_net::random_u64;

use super::names::{self, Subject, Zone};
use super::{places, recursion};
use crate::consul::Consul;
use crate::messages::{Place, Places, Question};
use crate::settings::Dns;

/// The members in an answer about the zone.
const NAME_SERVERS_MAX: usize = 3;
/// No message has room for more records.
const RECORDS_MAX: usize = u16::MAX as usize / 12;
/// Aliases within the domain that lead to one address.
const CHAIN_MAX: usize = 3;
/// Names among the targets of SRV records that get their addresses.
const FOLLOWED_TARGETS_MAX: usize = 8;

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

/// A record with the name of its owner.
pub(super) type Record = (String, Data);

/// An answer, with the records that belong to it.
pub(super) struct Item {
    pub(super) data: Data,
    /// Further answers: where an alias leads.
    pub(super) chain: Vec<Record>,
    pub(super) additional: Vec<Record>,
}

pub(super) struct Found {
    pub(super) code: OptRcode,
    pub(super) items: Vec<Item>,
    pub(super) ttl_seconds: u32,
    /// The domain, if the name is in it.
    pub(super) domain: Option<String>,
}

impl Found {
    pub(super) fn error(code: OptRcode) -> Self {
        Self { code, items: Vec::new(), ttl_seconds: 0, domain: None }
    }
}

impl From<Data> for Item {
    fn from(data: Data) -> Self {
        Self { data, chain: Vec::new(), additional: Vec::new() }
    }
}

pub(super) async fn look_up(
    consul: &Arc<Consul>,
    subject: &Subject,
    zone: &Zone,
    kind: Rtype,
) -> Found {
    if *subject == Subject::Foreign {
        return Found::error(OptRcode::REFUSED);
    }
    let mut found = without_following(consul, subject, zone, kind).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot answer a DNS query");
        Found::error(OptRcode::SERVFAIL)
    });
    // Stub resolvers and dnsmasq take an alias without its address as no answer.
    let names_a_host = |item: &&mut Item| match item.data {
        Data::Alias(_) => kind != Rtype::CNAME,
        Data::Service { .. } => item.additional.is_empty(),
        _ => false,
    };
    for item in found.items.iter_mut().filter(names_a_host).take(FOLLOWED_TARGETS_MAX) {
        match &item.data {
            Data::Service { target, .. } => {
                item.additional = Box::pin(follow(consul, target.clone(), Rtype::A)).await;
            }
            Data::Alias(target) => {
                let kind = if kind == Rtype::AAAA { kind } else { Rtype::A };
                item.chain = Box::pin(follow(consul, target.clone(), kind)).await;
            }
            _ => {}
        }
    }
    found
}

/// The records that lead from a name to its addresses, as far as they can be found.
async fn follow(consul: &Arc<Consul>, mut name: String, kind: Rtype) -> Vec<Record> {
    let (settings, mut records) = (consul.settings(), Vec::new());
    for _ in 0..CHAIN_MAX {
        let (subject, zone) = names::parse_host(&name, &settings);
        if subject == Subject::Foreign {
            records.extend(recursion::resolve(consul, &name, kind).await);
            break;
        }
        let Ok(Found { items, .. }) = without_following(consul, &subject, &zone, kind).await else {
            break;
        };
        records.extend(
            items.into_iter().take(recursion::ADDRESSES_MAX).map(|item| (name.clone(), item.data)),
        );
        match records.last() {
            Some((_, Data::Alias(next))) if records.iter().all(|(owner, _)| owner != next) => {
                name.clone_from(next);
            }
            _ => break,
        }
    }
    records
}

async fn without_following(
    consul: &Arc<Consul>,
    subject: &Subject,
    zone: &Zone,
    kind: Rtype,
) -> Result<Found, Refusal> {
    let settings = consul.settings();
    let mut ttl = settings.dns_config.node_ttl;
    let items = match subject {
        Subject::Listed(question) => {
            let places = places::look_up(consul, question.clone()).await?;
            let first = places.all.first();
            match question {
                Question::Node(_) => first.map(|node| of_node(node, kind)),
                Question::Reverse(_) => first.map(|place| pointer(place, &places, zone, kind)),
                Question::Service { .. }
                | Question::Proxies(_)
                | Question::Ingress(_)
                | Question::Query(_) => {
                    ttl = places
                        .ttl
                        .unwrap_or_else(|| service_ttl(&settings.dns_config, &places.service));
                    let (zone, addresses_max) = (zone.clone(), settings.dns_config.a_record_limit);
                    let job = move |work: &Work| {
                        Ok((!places.all.is_empty()).then(|| {
                            of_service(work.over(shuffled(&places)), &zone, kind, addresses_max)
                        }))
                    };
                    consul.workers.run(Steps::Short, job).await?
                }
            }
        }
        Subject::Address(ip) => Some(Vec::from_iter(host(&ip.to_string(), kind).map(Item::from))),
        Subject::Zone if kind == Rtype::SOA => Some(vec![Data::Authority.into()]),
        Subject::Zone if kind == Rtype::NS => {
            let servers = places::look_up(
                consul,
                Question::Service { name: SERVER_SERVICE.to_owned(), tag: None },
            )
            .await?;
            Some(
                shuffled(&servers)
                    .into_iter()
                    .filter_map(|it| name_server(it, zone))
                    .take(NAME_SERVERS_MAX)
                    .collect(),
            )
        }
        Subject::Zone | Subject::Branch => Some(Vec::new()),
        Subject::Unknown | Subject::Foreign => None,
    };
    Ok(Found {
        code: if items.is_some() { OptRcode::NOERROR } else { OptRcode::NXDOMAIN },
        items: items.unwrap_or_default(),
        ttl_seconds: ttl.0.as_secs().min(i32::MAX as u64) as u32,
        domain: (!matches!(subject, Subject::Listed(Question::Reverse(_))))
            .then(|| zone.domain.clone()),
    })
}

/// An exact name wins, and then the longest pattern.
fn service_ttl(dns: &Dns, name: &str) -> GoDuration {
    let is_match = |pattern: &str| {
        pattern.strip_suffix('*').map_or(pattern == name, |it| name.starts_with(it))
    };
    let matching = dns.service_ttl.iter().filter(|(pattern, _)| is_match(pattern));
    matching
        .max_by_key(|(pattern, _)| (!pattern.ends_with('*'), pattern.len()))
        .map(|(_, ttl)| *ttl)
        .unwrap_or_default()
}

fn shuffled(places: &Places) -> Vec<&Place> {
    let mut all = Vec::from_iter(places.all.iter().filter(|place| !place.address.is_empty()));
    all.sort_by_cached_key(|_| random_u64());
    all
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

fn of_node(node: &Place, kind: Rtype) -> Vec<Item> {
    let labels = node.labels.iter().filter(|_| [Rtype::TXT, Rtype::ANY].contains(&kind));
    let texts = labels.map(|(key, value)| {
        Data::Text(if key.starts_with("rfc1035-") {
            value.clone()
        } else {
            format!("{key}={value}")
        })
    });
    host(&node.address, kind).into_iter().chain(texts).map(Item::from).collect()
}

fn pointer(place: &Place, places: &Places, zone: &Zone, kind: Rtype) -> Vec<Item> {
    let name = place
        .node
        .as_ref()
        .map_or_else(|| zone.name(&places.service, "service"), |node| zone.name(node, "node"));
    Vec::from_iter([Rtype::PTR, Rtype::ANY].contains(&kind).then(|| Data::Pointer(name).into()))
}

fn name_server(server: &Place, zone: &Zone) -> Option<Item> {
    let name = zone.name(server.node.as_ref()?, "node");
    let additional =
        Vec::from_iter(server.address.parse().ok().map(|ip| (name.clone(), Data::Address(ip))));
    Some(Item { additional, ..Data::NameServer(name).into() })
}

/// `addresses_max` is 0 for no limit.
fn of_service<'a>(
    instances: impl Iterator<Item = &'a Place>,
    zone: &Zone,
    kind: Rtype,
    addresses_max: usize,
) -> Vec<Item> {
    let items = instances.filter_map(|instance| match kind {
        Rtype::SRV => Some(location(instance, zone)),
        _ => host(&instance.address, kind).map(Item::from),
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
    if addresses_max > 0 && kind != Rtype::SRV {
        items.truncate(addresses_max);
    }
    items
}

/// The SRV record of an instance, and the address of its target.
fn location(instance: &Place, zone: &Zone) -> Item {
    let Place { node, address, port, weight, .. } = instance;
    let ip = address.parse::<IpAddr>().ok();
    let target = match (ip, node) {
        (None, _) => address.clone(),
        (Some(_), Some(node)) => zone.name(node, "node"),
        (Some(IpAddr::V4(ip)), None) => zone.name(&hex(ip.octets()), "addr"),
        (Some(IpAddr::V6(ip)), None) => zone.name(&hex(ip.octets()), "addr"),
    };
    let additional = Vec::from_iter(ip.map(|ip| (target.clone(), Data::Address(ip))));
    Item { additional, ..Data::Service { weight: *weight, port: *port, target }.into() }
}

//! Says what a name in a query stands for.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::messages::Question;
use crate::settings::Settings;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// `[tag.]name.service`, `_name._tag.service` as in RFC 2782, `name.node`, `name.query`,
    /// `name.connect`, `name.ingress`, or a name below `in-addr.arpa` or `ip6.arpa`.
    Listed(Question),
    /// `0a000001.addr`: the target of an SRV record whose service has an address of its own.
    Address(IpAddr),
    /// The domain itself.
    Zone,
    /// A name such as `service.consul`, which only has names below it.
    Branch,

    /// Another name in the domain.
    Unknown,
    /// A name outside the domain.
    Foreign,
}

/// The end of the names in an answer.
#[derive(Clone)]
pub(super) struct Zone {
    datacenter: String,
    /// The one that was asked for: `domain` or `alt_domain`.
    pub(super) domain: String,
}

impl Zone {
    pub(super) fn name(&self, name: &str, kind: &str) -> String {
        format!("{name}.{kind}.{}.{}", self.datacenter, self.domain)
    }
}

/// As [`parse`], for a name with dots.
pub(super) fn parse_host(host: &str, settings: &Settings) -> (Subject, Zone) {
    let labels = host.trim_end_matches('.').split('.').map(str::to_ascii_lowercase);
    parse(&Vec::from_iter(labels), settings)
}

/// `labels` are in lower case.
pub(super) fn parse(labels: &[String], settings: &Settings) -> (Subject, Zone) {
    let labels = Vec::from_iter(labels.iter().map(String::as_str));
    let domains = [&settings.domain, &settings.alt_domain].into_iter().filter(|it| !it.is_empty());
    let within = domains.filter_map(|domain| {
        Some((labels.strip_suffix(&*Vec::from_iter(domain.split('.')))?, domain))
    });
    // One domain may lie within the other.
    let (subject, domain) = match within.min_by_key(|(own, _)| own.len()) {
        Some((own, domain)) => (in_domain(own, &settings.datacenter), domain),
        None => (
            reverse(&labels).map_or(Subject::Foreign, |ip| Subject::Listed(Question::Reverse(ip))),
            &settings.domain,
        ),
    };
    (subject, Zone { datacenter: settings.datacenter.clone(), domain: domain.clone() })
}

fn in_domain(labels: &[&str], datacenter: &str) -> Subject {
    if labels.is_empty() {
        return Subject::Zone;
    }
    let local = labels.strip_suffix(&[datacenter, "dc"]).or(labels.strip_suffix(&[datacenter]));
    Subject::Listed(match local.unwrap_or(labels) {
        [] | ["service" | "node" | "addr" | "query" | "connect" | "ingress"] => {
            return Subject::Branch;
        }
        [name, "_tcp" | "_udp", "query"] if name.starts_with('_') => {
            Question::Query(name[1..].to_owned())
        }
        [name, tag, "service"] | [name, tag] if name.starts_with('_') && tag.starts_with('_') => {
            let tag = Some(tag[1..].to_owned()).filter(|tag| tag != "tcp");
            Question::Service { name: name[1..].to_owned(), tag }
        }
        [tag @ .., name, "service"] => Question::Service {
            name: (*name).to_owned(),
            tag: (!tag.is_empty()).then(|| tag.join(".")),
        },
        [name, "connect"] => Question::Proxies((*name).to_owned()),
        [name, "ingress"] => Question::Ingress((*name).to_owned()),
        [name @ .., "node"] => Question::Node(name.join(".")),
        [name @ .., "query"] => Question::Query(name.join(".")),
        [digits, "addr"] => return address(digits).map_or(Subject::Unknown, Subject::Address),
        _ => return Subject::Unknown,
    })
}

fn address(digits: &str) -> Option<IpAddr> {
    let number = u128::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
    match digits.len() {
        8 => Some(Ipv4Addr::from(number as u32).into()),
        32 => Some(Ipv6Addr::from(number).into()),
        _ => None,
    }
}

fn reverse(labels: &[&str]) -> Option<IpAddr> {
    match labels {
        [d, c, b, a, "in-addr", "arpa"] => format!("{a}.{b}.{c}.{d}").parse().ok(),
        [digits @ .., "ip6", "arpa"] if digits.len() == 32 => {
            address(&String::from_iter(digits.iter().rev().copied()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_name_is_known() {
        let settings = Settings::load(&[]).unwrap();
        let service = |tag: Option<&str>| {
            Subject::Listed(Question::Service {
                name: "web".to_owned(),
                tag: tag.map(str::to_owned),
            })
        };
        let loopback = format!("1{}.ip6.arpa", ".0".repeat(31));
        for (name, subject) in [
            ("web.service.consul", service(None)),
            ("v1.2.web.service.dc1.consul", service(Some("v1.2"))),
            ("_web._tcp.service.consul", service(None)),
            ("_web._v1.consul", service(Some("v1"))),
            ("web.ingress.consul", Subject::Listed(Question::Ingress("web".to_owned()))),
            ("a.b.node.consul", Subject::Listed(Question::Node("a.b".to_owned()))),
            ("0a000001.addr.dc1.consul", Subject::Address([10, 0, 0, 1].into())),
            ("1.0.0.10.in-addr.arpa", Subject::Listed(Question::Reverse([10, 0, 0, 1].into()))),
            (&loopback, Subject::Listed(Question::Reverse(Ipv6Addr::LOCALHOST.into()))),
            ("consul", Subject::Zone),
            ("service.dc1.consul", Subject::Branch),
            ("web.service.dc2.consul", Subject::Unknown),
            ("0a.addr.consul", Subject::Unknown),
            ("web.service.example", Subject::Foreign),
        ] {
            assert_eq!(
                parse(&Vec::from_iter(name.split('.').map(str::to_owned)), &settings).0,
                subject,
                "{name}"
            );
        }
    }
}

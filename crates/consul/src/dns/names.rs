//! Says what a name in a query stands for.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::settings::Settings;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// `[tag.]name.service`, or `_name._tag.service` as in RFC 2782.
    Service { name: String, tag: Option<String> },
    /// `name.node`.
    Node(String),
    /// `0a000001.addr`: the target of an SRV record whose service has an address of its own.
    Address(IpAddr),
    /// The domain itself.
    Zone,
    /// A name such as `service.consul`, which only has names below it.
    Branch,
    /// A name below `in-addr.arpa` or `ip6.arpa`.
    Reverse(IpAddr),
    /// Another name in the domain.
    Unknown,
    /// A name outside the domain.
    Foreign,
}

/// `labels` are in lower case.
pub(super) fn parse(labels: &[String], settings: &Settings) -> Subject {
    let labels = Vec::from_iter(labels.iter().map(String::as_str));
    let Some(own) = labels.strip_suffix(&*Vec::from_iter(settings.domain.split('.'))) else {
        return reverse(&labels).map_or(Subject::Foreign, Subject::Reverse);
    };
    if own.is_empty() {
        return Subject::Zone;
    }
    match own.strip_suffix(&[&*settings.datacenter]).unwrap_or(own) {
        [] | ["service" | "node" | "addr"] => Subject::Branch,
        [name, tag, "service"] | [name, tag] if name.starts_with('_') && tag.starts_with('_') => {
            let tag = Some(tag[1..].to_owned()).filter(|tag| tag != "tcp");
            Subject::Service { name: name[1..].to_owned(), tag }
        }
        [tag @ .., name, "service"] => Subject::Service {
            name: (*name).to_owned(),
            tag: (!tag.is_empty()).then(|| tag.join(".")),
        },
        [name @ .., "node"] => Subject::Node(name.join(".")),
        [digits, "addr"] => address(digits).map_or(Subject::Unknown, Subject::Address),
        _ => Subject::Unknown,
    }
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
        let service = |tag: Option<&str>| Subject::Service {
            name: "web".to_owned(),
            tag: tag.map(str::to_owned),
        };
        let loopback = format!("1{}.ip6.arpa", ".0".repeat(31));
        for (name, subject) in [
            ("web.service.consul", service(None)),
            ("v1.2.web.service.dc1.consul", service(Some("v1.2"))),
            ("_web._tcp.service.consul", service(None)),
            ("_web._v1.consul", service(Some("v1"))),
            ("a.b.node.consul", Subject::Node("a.b".to_owned())),
            ("0a000001.addr.dc1.consul", Subject::Address([10, 0, 0, 1].into())),
            ("1.0.0.10.in-addr.arpa", Subject::Reverse([10, 0, 0, 1].into())),
            (&loopback, Subject::Reverse(Ipv6Addr::LOCALHOST.into())),
            ("consul", Subject::Zone),
            ("service.dc1.consul", Subject::Branch),
            ("web.service.dc2.consul", Subject::Unknown),
            ("0a.addr.consul", Subject::Unknown),
            ("web.service.example", Subject::Foreign),
        ] {
            assert_eq!(
                parse(&Vec::from_iter(name.split('.').map(str::to_owned)), &settings),
                subject,
                "{name}"
            );
        }
    }
}

//! Decodes queries, and encodes answers within the size that the client accepts.

use std::collections::BTreeSet;
use std::net::IpAddr;

use domain::base::iana::{Class, Opcode, OptRcode, Rtype};
use domain::base::message_builder::{HashCompressor, MessageBuilder};
use domain::base::name::NameBuilder;
use domain::base::{Message, Name, Serial, ToName, Ttl};
use domain::rdata::{A, Aaaa, Cname, Ns, Ptr, Soa, Srv, Txt, ZoneRecordData};
use quorate_consul_catalog::formats::now;

use super::records::{Data, Found, Record};
use crate::settings::{Dns, Settings};

/// The size of an answer over UDP without EDNS (RFC 1035, section 2.3.4).
const PLAIN_BYTES_MAX: usize = 512;
/// The largest payload of a UDP datagram over IPv4.
const UDP_BYTES_MAX: usize = 65_507;
/// As in Consul, small answers list few instances, so that resolvers that sort them still spread load.
const PLAIN_ANSWERS_DEFAULT: usize = 3;

type OwnedName = Name<Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

pub(crate) struct Query<'a> {
    message: Message<&'a [u8]>,
    transport: Transport,
}

impl<'a> Query<'a> {
    /// `None` for bytes that get no answer. Answering an answer could start a loop.
    pub(crate) fn parse(bytes: &'a [u8], transport: Transport) -> Option<Self> {
        let message = Message::from_octets(bytes).ok().filter(|message| !message.header().qr())?;
        Some(Self { message, transport })
    }

    /// The labels of the name in lower case, and the kind of record.
    pub(crate) fn question(&self) -> Result<(Vec<String>, Rtype), OptRcode> {
        if self.message.header().opcode() != Opcode::QUERY {
            return Err(OptRcode::NOTIMP);
        }
        let question = self.message.sole_question().map_err(|_| OptRcode::FORMERR)?;
        if self.message.opt().is_some_and(|opt| opt.version() != 0) {
            return Err(OptRcode::BADVERS);
        }
        if [Rtype::AXFR, Rtype::IXFR].contains(&question.qtype())
            || ![Class::IN, Class::ANY].contains(&question.qclass())
        {
            return Err(OptRcode::NOTIMP);
        }
        let labels = question.qname().iter().filter(|label| !label.is_root());
        Ok((
            labels.map(|it| String::from_utf8_lossy(it.as_slice()).to_ascii_lowercase()).collect(),
            question.qtype(),
        ))
    }

    /// The answer with as many items as fit.
    pub(super) fn answer(&self, found: &Found, settings: &Settings) -> Option<Vec<u8>> {
        let bytes_max = match (self.transport, self.message.opt()) {
            (Transport::Tcp, _) => u16::MAX.into(),
            (Transport::Udp, None) => PLAIN_BYTES_MAX,
            (Transport::Udp, Some(opt)) => {
                usize::from(opt.udp_payload_size()).clamp(PLAIN_BYTES_MAX, UDP_BYTES_MAX)
            }
        };
        // A record has at least 12 bytes.
        let count_max = match bytes_max {
            PLAIN_BYTES_MAX => {
                settings.dns_config.udp_answer_limit.unwrap_or(PLAIN_ANSWERS_DEFAULT).max(1)
            }
            _ => bytes_max / 12,
        };
        let fitting =
            |count| self.encode(found, count, settings).filter(|bytes| bytes.len() <= bytes_max);
        let counts = Vec::from_iter(1..=found.items.len().min(count_max));
        fitting(counts.len())
            .or_else(|| fitting(counts.partition_point(|&count| fitting(count).is_some())))
    }

    fn encode<'f>(&self, found: &'f Found, count: usize, settings: &Settings) -> Option<Vec<u8>> {
        let mut builder = MessageBuilder::from_target(HashCompressor::new(Vec::new())).ok()?;
        let (asked, header) = (self.message.header(), builder.header_mut());
        header.set_id(asked.id());
        header.set_opcode(asked.opcode());
        header.set_rd(asked.rd());
        header.set_ra(!settings.recursors.is_empty());
        header.set_qr(true);
        header.set_rcode(found.code.rcode());
        header.set_aa([OptRcode::NOERROR, OptRcode::NXDOMAIN].contains(&found.code));
        let is_cut = count < found.items.len() && self.transport == Transport::Udp;
        header.set_tc(is_cut && (settings.dns_config.enable_truncate || count == 0));

        let (mut builder, question) = (builder.question(), self.message.sole_question().ok());
        question.iter().try_for_each(|question| builder.push(question)).ok()?;
        let (items, ttl) = (&found.items[..count], found.ttl_seconds);
        let mut builder = builder.answer();
        let domain = found.domain.as_ref().unwrap_or(&settings.domain);
        let encoded = |data| record_data(data, domain, &settings.dns_config);
        let named = |(owner, data): &'f Record| name(owner).zip(encoded(data));
        // A name that DNS cannot express costs only its own record.
        for item in items {
            let Some(data) = encoded(&item.data) else { continue };
            builder.push((question.as_ref()?.qname().to_vec(), ttl, data)).ok()?;
            for (owner, data) in item.chain.iter().filter_map(named) {
                builder.push((owner, ttl, data)).ok()?;
            }
        }
        let mut builder = builder.authority();
        if found.domain.is_some() && found.items.is_empty() {
            builder
                .push((name(domain)?, settings.dns_config.soa.min_ttl, encoded(&Data::Authority)?))
                .ok()?;
        }
        let mut builder = builder.additional();
        let mut seen = BTreeSet::new();
        let additional =
            items.iter().flat_map(|item| &item.additional).filter(|record| seen.insert(*record));
        for (owner, data) in additional.filter_map(named) {
            builder.push((owner, ttl, data)).ok()?;
        }
        if let Some(asked) = self.message.opt() {
            let echo = |opt: &mut domain::base::message_builder::OptBuilder<'_, _>| {
                opt.set_udp_payload_size(asked.udp_payload_size());
                opt.set_rcode(found.code);
                Ok(())
            };
            builder.opt(echo).ok()?;
        }
        Some(builder.finish().into_target())
    }
}

pub(super) fn name(text: &str) -> Option<OwnedName> {
    let mut builder = NameBuilder::new_vec();
    for label in text.strip_suffix('.').unwrap_or(text).split('.') {
        builder.append_label(label.as_bytes()).ok().filter(|()| !label.is_empty())?;
    }
    builder.into_name().ok()
}

fn record_data(data: &Data, domain: &str, dns: &Dns) -> Option<ZoneRecordData<Vec<u8>, OwnedName>> {
    Some(match data {
        Data::Address(IpAddr::V4(ip)) => A::new(*ip).into(),
        Data::Address(IpAddr::V6(ip)) => Aaaa::new(*ip).into(),
        Data::Alias(target) => Cname::new(name(target)?).into(),
        Data::Service { weight, port, target } => Srv::new(1, *weight, *port, name(target)?).into(),
        Data::Text(text) => Txt::<Vec<u8>>::build_from_slice(text.as_bytes()).ok()?.into(),
        Data::Pointer(target) => Ptr::new(name(target)?).into(),
        Data::NameServer(target) => Ns::new(name(target)?).into(),
        Data::Authority => {
            let [server, mailbox] =
                ["ns", "hostmaster"].map(|label| name(&format!("{label}.{domain}")));
            let [refresh, retry, expire, minimum] =
                [dns.soa.refresh, dns.soa.retry, dns.soa.expire, dns.soa.min_ttl]
                    .map(Ttl::from_secs);
            let serial = Serial(now().as_second() as u32);
            Soa::new(server?, mailbox?, serial, refresh, retry, expire, minimum).into()
        }
    })
}

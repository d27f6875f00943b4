//! The names and addresses that an agent with `auto_encrypt` may have in its certificate.
//!
//! The clients of other agents and of gateways trust the same authority, and send them their secrets.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::gateways::is_dns_name;
use quorate_consul_mesh::{Entry, Kind};
use quorate_registry::{Document, Stored};

pub(crate) struct AgentNames<'a> {
    rights: &'a Rights,
    /// Need no further right. In lower case, as is `reserved`.
    own: BTreeSet<String>,
    /// Of servers and gateways. Can have wildcards.
    reserved: BTreeSet<String>,
}

impl<'a> AgentNames<'a> {
    /// `gateways` are the entries of all ingress gateways.
    pub(crate) fn new(
        node: &str,
        rights: &'a Rights,
        server_name: &str,
        zones: &[String],
        gateways: &[Stored<Document>],
    ) -> Self {
        let own = zones.iter().map(|zone| format!("{node}.node.{zone}").to_ascii_lowercase());
        let mut reserved = BTreeSet::from([server_name.to_ascii_lowercase()]);
        for document in gateways {
            if let Entry::Ingress(gateway) = Entry::of(Kind::IngressGateway, document) {
                reserved.extend(gateway.certified_names(zones));
            }
        }
        Self { rights, own: own.collect(), reserved }
    }

    pub(crate) fn check(&self, host: &str) -> Result<(), Refusal> {
        let refuse = |cause: &str| {
            Err(Refusal::forbidden(format!("auto_encrypt cannot certify {host:?}: {cause}")))
        };
        // One address can have many spellings.
        let address = host.parse::<IpAddr>().ok().map(|address| address.to_canonical());
        let name = address.map_or_else(|| host.to_ascii_lowercase(), |address| address.to_string());
        if name == "localhost" || address.is_some_and(|address| address.is_loopback()) {
            return Ok(());
        }
        if address.is_none() && !is_dns_name(&name) {
            return refuse("use a host name without a wildcard");
        }
        if self.is_reserved(&name) {
            return refuse("it belongs to the servers, or to a gateway");
        }
        // The token chooses the address of its node anyway.
        let is_own = address.is_some() || self.own.contains(&name);
        if !is_own && self.rights.require(Resource::Node, &name, Level::Write).is_err() {
            return refuse("the agent's token needs node:write for this name");
        }
        Ok(())
    }

    fn is_reserved(&self, name: &str) -> bool {
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        name.contains(".ingress.")
            || self.reserved.contains(name)
            || wildcard.is_some_and(|wildcard| self.reserved.contains(&wildcard))
    }
}

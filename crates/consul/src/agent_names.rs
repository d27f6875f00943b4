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
    /// `source` is the address of the agent's link. Its address in the catalog proves nothing, since
    /// the agent chooses that. `gateways` are the entries of all ingress gateways.
    pub(crate) fn new(
        node: &str,
        source: IpAddr,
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
        Self { rights, own: own.chain([source.to_string()]).collect(), reserved }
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
        if self.own.contains(&name)
            || self.rights.require(Resource::Node, &name, Level::Write).is_ok()
        {
            return Ok(());
        }
        match address {
            Some(_) => refuse(&format!(
                "the agent connects from another address, so its token needs node:write for {name:?}"
            )),
            None => refuse("the agent's token needs node:write for this name"),
        }
    }

    fn is_reserved(&self, name: &str) -> bool {
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        name.contains(".ingress.")
            || self.reserved.contains(name)
            || wildcard.is_some_and(|wildcard| self.reserved.contains(&wildcard))
    }
}

#[cfg(test)]
mod tests {
    use quorate_consul_catalog::acl::policies::Granted;

    use super::*;

    #[test]
    fn an_agent_gets_only_the_address_of_its_link_and_granted_addresses() {
        let mut granted = Granted::default();
        granted.texts.extend([r#"node "10.0.0.2" { policy = "write" }"#.to_owned()]);
        let rights = Rights::new(granted, false);
        let names = AgentNames::new("a", [10, 0, 0, 1].into(), &rights, "server", &[], &[]);
        for own in ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "127.0.0.1", "::1"] {
            assert!(names.check(own).is_ok(), "{own}");
        }
        for foreign in ["10.0.0.3", "::ffff:10.0.0.3", "fd00::1"] {
            assert!(names.check(foreign).is_err(), "{foreign}");
        }
    }
}

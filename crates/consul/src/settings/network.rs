//! The addresses and ports of `consul agent`, with their templates and defaults.

use std::net::{IpAddr, SocketAddr};

use quorate_consul_catalog::definitions::CatalogNode;
use quorate_consul_catalog::formats::cidr::Cidr;
use quorate_consul_catalog::formats::templates;
use quorate_net::interfaces;
use quorate_net::url::Url;
use quorate_registry::Node;

use super::{Settings, SettingsError, invalid};
use crate::EMULATED_VERSION;

/// The label of a node with the version of its agent.
pub(crate) const VERSION_LABEL: &str = "consul-version";
const SERVER_PORT: i32 = 8300;
/// Consul's gossip port, which addresses to join name or imply.
pub(crate) const JOIN_PORT: u16 = 8301;
const HTTP_PORT: i32 = 8500;
const DNS_PORT: i32 = 8600;
const RECURSOR_PORT: u16 = 53;

/// Where an agent listens, and where others reach it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Network {
    /// Where a server listens for members and agents.
    pub bound: SocketAddr,
    /// Where they reach it. Of an agent that is no server, only the address counts.
    pub advertised: SocketAddr,
    /// Where a server also listens for agents.
    pub join_address: Option<SocketAddr>,
    /// The URLs of HTTP and HTTPS.
    pub http: Vec<Url>,
    /// The addresses of DNS.
    pub dns: Vec<SocketAddr>,
    /// The hosts and ports to join. Their schemes mean nothing.
    pub(crate) seeds: Vec<Url>,
    /// From where agents and servers may call. Empty for everywhere.
    allowed: Vec<Cidr>,
}

/// The words of a setting, after its templates.
fn words(setting: &str, text: &str) -> Result<Vec<String>, SettingsError> {
    let interfaces = if text.contains("{{") { interfaces::all() } else { Vec::new() };
    let expanded = templates::expand(text, &interfaces).map_err(|error| invalid(setting, error))?;
    if expanded.trim().is_empty() && !text.trim().is_empty() {
        return Err(invalid(setting, format!("no address of this machine fits {text}")));
    }
    Ok(expanded.split_whitespace().map(str::to_owned).collect())
}

fn ip(setting: &str, word: &str) -> Result<IpAddr, SettingsError> {
    let parsed = word.trim_matches(['[', ']']).parse();
    parsed.map_err(|_| invalid(setting, format!("{word:?} is not an IP address")))
}

/// `None` if the setting is empty.
pub(crate) fn single_address(setting: &str, text: &str) -> Result<Option<IpAddr>, SettingsError> {
    match &words(setting, text)?[..] {
        [] => Ok(None),
        [word] => ip(setting, word).map(Some),
        several => Err(invalid(setting, format!("choose one of {}", several.join(" ")))),
    }
}

/// `None` for a port that is off.
pub(super) fn port(port: i32) -> Result<Option<u16>, SettingsError> {
    let checked = |port| {
        u16::try_from(port)
            .map_err(|_| invalid("ports", format!("{port} is not a port: use 1 to 65535")))
    };
    (port > 0).then(|| checked(port)).transpose()
}

/// A host with an optional port.
fn host_and_port(word: &str) -> Option<(String, Option<u16>)> {
    if let Ok(ip) = word.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some((ip.to_string(), None));
    }
    let with_port = if word.contains(':') { word.to_owned() } else { format!("{word}:1") };
    let url = Url::parse(&format!("http://{with_port}")).ok()?;
    Some((url.host().to_owned(), word.contains(':').then(|| url.port())))
}

impl Network {
    /// Whether `serf_lan_allowed_cidrs` is set.
    pub fn limits_callers(&self) -> bool {
        !self.allowed.is_empty()
    }

    /// Whether an agent or server may have this address.
    pub fn admits(&self, address: IpAddr) -> bool {
        !self.limits_callers() || self.allowed.iter().any(|network| network.contains(address))
    }

    /// Where a server may listen for agents, if an address to join names it.
    pub(crate) fn entrances(&self, address: &str) -> Option<Vec<Url>> {
        let (host, given) = host_and_port(address)?;
        let usual = given.or(self.join_address.map(|it| it.port())).unwrap_or(JOIN_PORT);
        // A server whose gossip port is taken still has the port for members.
        let shared = given.is_none_or(|port| port == JOIN_PORT).then(|| self.bound.port());
        Some([usual].into_iter().chain(shared).map(|port| Url::new(&*host, port)).collect())
    }
}

impl Settings {
    /// Evaluates the addresses and ports on this machine.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn network(&self) -> Result<Network, SettingsError> {
        let bound = single_address("bind_addr", &self.bind_addr)?.unwrap_or([0; 4].into());
        let advertised = match single_address("advertise_addr", &self.advertise_addr)? {
            Some(address) => address,
            None if bound.is_unspecified() => own_address()?,
            None => bound,
        };
        let server_port = port(self.ports.server.unwrap_or(SERVER_PORT))?;
        let server_port = server_port.or((!self.server).then_some(SERVER_PORT as u16));
        let server_port =
            server_port.ok_or_else(|| invalid("ports.server", "a server needs this port"))?;
        let join_ip = single_address("serf_lan", &self.serf_lan)?.unwrap_or(bound);
        let join_port = port(self.ports.serf_lan.unwrap_or(JOIN_PORT.into()))?;
        let mut http =
            self.urls("http", &self.addresses.http, self.ports.http.unwrap_or(HTTP_PORT))?;
        // See `is_test_server`.
        if self.has_https_certificate() {
            http.extend(self.urls(
                "https",
                &self.addresses.https,
                self.ports.https.unwrap_or(-1),
            )?);
        }
        let dns = self.urls("http", &self.addresses.dns, self.ports.dns.unwrap_or(DNS_PORT))?;
        let dns = dns.iter().map(|url| url.bind_address().map(SocketAddr::from));
        self.grpc_ports()?;
        let mut network = Network {
            bound: (bound, server_port).into(),
            advertised: (advertised, server_port).into(),
            join_address: join_port.map(|port| (join_ip, port).into()),
            http,
            dns: dns
                .collect::<Option<_>>()
                .ok_or_else(|| invalid("addresses.dns", "DNS needs an IP address"))?,
            seeds: Vec::new(),
            allowed: self.serf_lan_allowed_cidrs.clone(),
        };
        let (addresses, mistakes) = self.addresses_to_join();
        network.seeds =
            addresses.iter().filter_map(|word| network.entrances(word)).flatten().collect();
        match mistakes.into_iter().next() {
            Some(mistake) if addresses.is_empty() => Err(mistake),
            _ => Ok(network),
        }
    }

    /// Whether `ports.https` has no certificate. The test servers of Consul's Go library name both
    /// ports for TLS in this way, and expect a start.
    pub(super) fn is_test_server(&self) -> bool {
        self.ports.https > Some(0) && !self.has_https_certificate() && self.tls.grpc.is_none()
    }

    /// The usable addresses of `retry_join`, and why the others are skipped.
    pub(super) fn addresses_to_join(&self) -> (Vec<String>, Vec<SettingsError>) {
        let (mut addresses, mut mistakes) = (Vec::new(), Vec::new());
        for text in &self.retry_join {
            // The other words can be secrets.
            if let Some(provider) =
                text.split_whitespace().find(|word| word.starts_with("provider="))
            {
                let problem = "joining through a cloud provider's API is not supported: list the servers, or a name that resolves to them";
                mistakes.push(invalid("retry_join", format!("{provider}: {problem}")));
                continue;
            }
            let expanded = words("retry_join", text).map_err(|mistake| mistakes.push(mistake));
            for word in expanded.unwrap_or_default() {
                if host_and_port(&word).is_some() {
                    addresses.push(word);
                } else {
                    let problem = format!("{word:?} is not a host with an optional port");
                    mistakes.push(invalid("retry_join", problem));
                }
            }
        }
        (addresses, mistakes)
    }

    pub(super) fn urls(
        &self,
        scheme: &str,
        given: &str,
        number: i32,
    ) -> Result<Vec<Url>, SettingsError> {
        let Some(port) = port(number)? else { return Ok(Vec::new()) };
        let (setting, text) = match (given, &*self.client_addr) {
            ("", "") => ("client_addr", "127.0.0.1"),
            ("", text) => ("client_addr", text),
            (text, _) => ("addresses", text),
        };
        let mut urls = Vec::new();
        for word in words(setting, text)? {
            let text = match word.starts_with("unix://") {
                true => word,
                false => format!("{scheme}://{}", SocketAddr::new(ip(setting, &word)?, port)),
            };
            let url = Url::parse(&text).map_err(|error| invalid(setting, error))?;
            // Templates can repeat an address.
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        Ok(urls)
    }

    /// This agent's node, as the catalog should have it.
    pub(crate) fn own_node(&self) -> Node {
        let (lan, mut tagged_addresses) = (&self.advertise_addr, self.tagged_addresses.clone());
        let wan = Some(&self.advertise_addr_wan).filter(|wan| !wan.is_empty()).unwrap_or(lan);
        for (tag, address) in [("lan", lan), ("wan", wan)] {
            tagged_addresses.insert(tag.to_owned(), address.clone());
            if let Ok(ip) = address.parse::<IpAddr>() {
                tagged_addresses.insert(
                    format!("{tag}_ipv{}", if ip.is_ipv4() { 4 } else { 6 }),
                    address.clone(),
                );
            }
        }
        for (tag, address) in [
            ("lan_ipv4", &self.advertise_addr_ipv4),
            ("lan_ipv6", &self.advertise_addr_ipv6),
            ("wan_ipv4", &self.advertise_addr_wan_ipv4),
            ("wan_ipv6", &self.advertise_addr_wan_ipv6),
        ] {
            if !address.is_empty() {
                tagged_addresses.insert(tag.to_owned(), address.clone());
            }
        }
        let mut meta = self.node_meta.clone();
        meta.insert("consul-network-segment".to_owned(), String::new());
        meta.insert(VERSION_LABEL.to_owned(), EMULATED_VERSION.to_owned());
        let (id, node) = (self.node_id.clone(), self.node_name.clone());
        CatalogNode { id, node, tagged_addresses, address: lan.clone(), meta, modify_index: 0 }
            .into_node()
    }

    /// The resolvers for names outside the domain.
    pub(crate) fn recursor_addresses(&self) -> Result<Vec<Url>, SettingsError> {
        let mut addresses = Vec::new();
        for text in &self.recursors {
            for word in words("recursors", text)? {
                let refuse = || {
                    invalid("recursors", format!("{word:?} is not a host with an optional port"))
                };
                let (host, port) = host_and_port(&word).ok_or_else(refuse)?;
                addresses.push(Url::new(host, port.unwrap_or(RECURSOR_PORT)));
            }
        }
        Ok(addresses)
    }

    /// Replaces the templates in the addresses that the catalog gets.
    pub(crate) fn expand_templates(&mut self) -> Result<(), SettingsError> {
        for (setting, text) in [
            ("advertise_addr", &mut self.advertise_addr),
            ("advertise_addr_wan", &mut self.advertise_addr_wan),
        ] {
            if text.contains("{{") {
                *text = single_address(setting, text)?.map(|ip| ip.to_string()).unwrap_or_default();
            }
        }
        for (setting, text) in [
            ("advertise_addr_ipv4", &mut self.advertise_addr_ipv4),
            ("advertise_addr_ipv6", &mut self.advertise_addr_ipv6),
            ("advertise_addr_wan_ipv4", &mut self.advertise_addr_wan_ipv4),
            ("advertise_addr_wan_ipv6", &mut self.advertise_addr_wan_ipv6),
        ] {
            let Some(address) = single_address(setting, text)? else { continue };
            if address.is_ipv4() != setting.ends_with('4') {
                return Err(invalid(setting, format!("{address} is of the other version of IP")));
            }
            *text = address.to_string();
        }
        let recursors = self.recursor_addresses()?;
        self.recursors = recursors.iter().map(|url| url.address().to_string()).collect();
        Ok(())
    }
}

/// The address of the default route, or else a private one.
fn own_address() -> Result<IpAddr, SettingsError> {
    let private = || single_address("bind_addr", "{{ GetPrivateIP }}").ok().flatten();
    let found = interfaces::own_address().map(IpAddr::from).or_else(private);
    found.ok_or_else(|| {
        invalid("bind_addr", "cannot find this machine's address: set -bind or -advertise")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn seeds(text: &str) -> Result<String, String> {
        let sources = [r#"bind_addr = "127.0.0.1""#, text].map(|it| Source::Text(it.to_owned()));
        let network = Settings::load(&sources).unwrap().network().map_err(|it| it.to_string())?;
        Ok(Vec::from_iter(network.seeds.iter().map(|it| it.address().to_string())).join(" "))
    }

    #[test]
    fn an_address_to_join_names_the_gossip_port_or_the_port_for_members() {
        assert_eq!(
            seeds(r#"retry_join = ["a", "b:9", "::1"]"#).unwrap(),
            "a:8301 a:8300 b:9 [::1]:8301 [::1]:8300"
        );
        assert_eq!(
            seeds(r#"retry_join = ["a"] ports { serf_lan = 1, server = 2 }"#).unwrap(),
            "a:1 a:2"
        );
        let refused =
            seeds(r#"retry_join = ["tag_key=a provider=aws secret_access_key=b"]"#).unwrap_err();
        assert!(
            refused.starts_with("retry_join: provider=aws: ") && !refused.contains("=b"),
            "{refused}"
        );
    }

    #[test]
    fn a_node_has_an_address_for_each_version_of_ip() {
        let load = |text: &str| {
            let mut settings = Settings::load(&[Source::Text(text.to_owned())]).unwrap();
            settings.expand_templates().map(|()| settings.own_node().details)
        };
        let tagged =
            load(r#"advertise_addr = "10.0.0.1" advertise_addr_ipv6 = "fd00::1""#).unwrap();
        assert!(tagged.contains(r#""lan_ipv4":"10.0.0.1","lan_ipv6":"fd00::1""#), "{tagged}");
        assert!(load(r#"advertise_addr_wan_ipv4 = "fd00::1""#).is_err());
    }

    #[test]
    fn a_bad_address_to_join_is_skipped_unless_no_other_is_left() {
        for bad in ["a:", "a:99999", "{{ Unknown }}", "provider=aws secret_access_key=hidden"] {
            let text = format!(r#"retry_join = ["{bad}", "b:9"]"#);
            assert_eq!(seeds(&text).unwrap(), "b:9");
            let warning =
                String::from_iter(Settings::load(&[Source::Text(text)]).unwrap().warnings());
            assert!(warning.contains("retry_join") && !warning.contains("hidden"), "{warning}");
            assert!(seeds(&format!(r#"retry_join = ["{bad}"]"#)).is_err(), "{bad}");
        }
    }
}

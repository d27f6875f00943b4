//! Finds or registers the gateway that `consul connect envoy -gateway` runs.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use quorate_consul_catalog::definitions::proxy::GatewayKind;
use quorate_consul_catalog::formats::{GoDuration, templates};
use quorate_consul_client::Request;
use quorate_net::interfaces;
use serde_json::{Map, Value, json};

use crate::frame::{Agent, Context as _, Failure, Flag, Line, output};

const PORT_DEFAULT: u16 = 8443;

/// Consul ignores these for a sidecar too. Nomad always passes `-address`.
pub(super) const FLAGS: &[Flag] = &[
    Flag::value("gateway", "KIND", "run a gateway: ingress or terminating"),
    Flag::switch("register", "register the gateway with the agent first"),
    Flag::value("service", "NAME", "the gateway's name; by default KIND-gateway"),
    Flag::value(
        "address",
        "IP:PORT",
        "the gateway's address; an ingress gateway serves /ready there",
    ),
    Flag::value("wan-address", "IP:PORT", "the gateway's tagged address `wan`"),
    Flag::value("bind-address", "NAME=IP:PORT", "listen here instead of at -address; repeatable"),
    Flag::value(
        "deregister-after-critical",
        "TIME",
        "remove the gateway once it has been down this long",
    ),
];

/// `None` for a sidecar.
pub(super) fn kind(line: &Line) -> Result<Option<GatewayKind>, Failure> {
    match line.value("gateway") {
        None if line.is_on("register") => Err(Failure::usage("-register needs -gateway")),
        None => Ok(None),
        Some("ingress") => Ok(Some(GatewayKind::Ingress)),
        Some("terminating") => Ok(Some(GatewayKind::Terminating)),
        Some(kind @ ("mesh" | "api")) => {
            Err(Failure::new(format_args!("Quorate does not support {kind} gateways (-gateway)")))
        }
        Some(_) => Err(Failure::usage("-gateway must be ingress or terminating")),
    }
}

/// The ID of the gateway's registration.
pub(super) fn id(line: &Line, agent: &Agent, kind: GatewayKind) -> Result<String, Failure> {
    let name = line.value("service").unwrap_or(kind.name());
    if line.is_on("register") {
        let id = line.value("proxy-id").unwrap_or(name);
        let request =
            Request::put("agent/service/register").json(&definition(line, kind, name, id)?);
        agent.send(request).context(format_args!("Error registering the gateway {id}"))?;
        output::progress(format_args!("Registered service: {name}"));
        return Ok(id.to_owned());
    }
    if let Some(id) = line.value("proxy-id") {
        return Ok(id.to_owned());
    }
    let mut services: BTreeMap<String, Value> =
        agent.json(Request::get("agent/services")).context("Error looking up the gateway")?;
    services.retain(|_, service| {
        service["Kind"] == kind.name() && (!line.is_given("service") || service["Service"] == name)
    });
    match &*Vec::from_iter(services.into_keys()) {
        [id] => Ok(id.clone()),
        [] => Err(Failure::new(format_args!(
            "This agent has no such {}: pass -register",
            kind.name()
        ))),
        ids => Err(Failure::new(format_args!("Pass -proxy-id with one of {}", ids.join(", ")))),
    }
}

/// Where a check finds the gateway.
pub(super) fn own_address(line: &Line) -> Result<SocketAddr, Failure> {
    let Address { host, port } = Address::parse("address", line.text("address"))?;
    Ok(SocketAddr::new(host.unwrap_or(Ipv4Addr::LOCALHOST.into()), port))
}

fn definition(line: &Line, kind: GatewayKind, name: &str, id: &str) -> Result<Value, Failure> {
    let Address { host, port } = Address::parse("address", line.text("address"))?;
    let (mut bound, mut checked) = (Map::new(), own_address(line)?);
    for (name, text) in line.pairs("bind-address")? {
        let Address { host, port } = Address::parse("bind-address", &text)?;
        let host = host.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        bound.insert(name, json!({ "address": host, "port": port }));
        if kind == GatewayKind::Terminating {
            checked =
                SocketAddr::new(if host.is_unspecified() { checked.ip() } else { host }, port);
        }
    }
    let config = (!bound.is_empty()).then(
        || json!({ "envoy_gateway_no_default_bind": true, "envoy_gateway_bind_addresses": bound }),
    );
    let wan = Address::parse("wan-address", line.text("wan-address"))?;
    let tagged = wan.host.map(|host| json!({ "wan": { "Address": host, "Port": wan.port } }));
    Ok(json!({
        "Kind": kind.name(),
        "ID": id,
        "Name": name,
        // Without an address of its own, it has that of its node, and listens on all.
        "Address": host.filter(|host| !host.is_unspecified()),
        "Port": port,
        "TaggedAddresses": tagged,
        "Proxy": { "Config": config },
        "Check": {
            "Name": format!("{} listening", kind.name()),
            "TCP": checked,
            "Interval": "10s",
            "DeregisterCriticalServiceAfter": line.duration("deregister-after-critical")?.map(GoDuration),
        },
    }))
}

struct Address {
    host: Option<IpAddr>,
    port: u16,
}

impl Address {
    /// Takes `[IP]:PORT`, where a template can give the address.
    fn parse(flag: &str, text: &str) -> Result<Self, Failure> {
        let wrong = || Failure::usage(format_args!("-{flag} is {text:?}, but must be IP:PORT"));
        if text.is_empty() {
            return Ok(Self { host: None, port: PORT_DEFAULT });
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
        let known = if host.contains("{{") { interfaces::all() } else { Vec::new() };
        let host = templates::expand(host, &known).context(format_args!("-{flag}"))?;
        let host = Some(host.trim_matches(['[', ']'])).filter(|host| !host.is_empty());
        Ok(Self {
            host: host.map(str::parse).transpose().map_err(|_| wrong())?,
            port: port.parse().ok().filter(|&port| port != 0).ok_or_else(wrong)?,
        })
    }
}

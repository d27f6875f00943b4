//! A chain in the form of `/v1/discovery-chain`.

use quorate_consul_catalog::formats::{GoDuration, hex, sha256};
use quorate_consul_catalog::refusal::Refusal;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Branch, Chain, Step, Target};
use crate::Protocol;
use crate::fields;
use crate::router::Route;
use crate::routing::Routing;

const CONNECT_TIMEOUT: GoDuration = GoDuration::seconds(5);

/// The settings of one upstream, which outrank the entries.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Overrides {
    override_protocol: String,
    override_connect_timeout: GoDuration,
}

impl Overrides {
    /// Decodes the body of a request.
    pub fn decode(value: Value) -> Result<Self, Refusal> {
        let mut overrides: Self = fields::decode(value)?;
        Protocol::normalize(&mut overrides.override_protocol).map(|()| overrides)
    }
}

/// The parts that all names in a chain share.
#[derive(Clone, Copy)]
pub struct Names<'a> {
    /// The only datacenter.
    pub datacenter: &'a str,
    pub trust_domain: &'a str,
}

/// Compiles the chain of a service, and returns the answer.
pub fn render(
    routing: &Routing,
    service: &str,
    names: Names<'_>,
    overrides: &Overrides,
) -> Result<Value, Refusal> {
    let chain = Chain::compile(routing, service, Protocol::named(&overrides.override_protocol))?;
    let timeout = overrides.override_connect_timeout;
    let mut graph = Graph { chain: &chain, names, timeout, nodes: Map::new() };
    let start = graph.start();
    let targets = chain.targets.iter().map(|target| (graph.id(target), graph.target(target)));
    let mut shown = json!({
        "ServiceName": service,
        "Namespace": "default",
        "Partition": "default",
        "Datacenter": names.datacenter,
        "Protocol": chain.protocol,
        "StartNode": start,
        "Targets": Map::from_iter(targets),
        "Nodes": graph.nodes,
    });
    if chain == Chain::direct(service, chain.protocol) {
        shown["Default"] = true.into();
    }
    if let Some(defaults) = routing.defaults(service).filter(|defaults| !defaults.meta.is_empty()) {
        shown["ServiceMeta"] = json!(defaults.meta);
    }
    // Proxies put it into names, to keep differently configured upstreams of one service apart.
    let differs = |target: &Target| graph.connect_timeout(target) != own_connect_timeout(target);
    if Chain::compile(routing, service, None).as_ref() != Ok(&chain)
        || chain.targets.iter().any(differs)
    {
        let timeout = if timeout.is_zero() { CONNECT_TIMEOUT } else { timeout };
        let digest = sha256(format!("{} {timeout}", chain.protocol).as_bytes());
        shown["CustomizationHash"] = hex(&digest[..4]).into();
    }
    Ok(json!({ "Chain": shown }))
}

fn own_connect_timeout(target: &Target) -> GoDuration {
    if target.connect_timeout.is_zero() { CONNECT_TIMEOUT } else { target.connect_timeout }
}

struct Graph<'a> {
    chain: &'a Chain,
    names: Names<'a>,
    /// Replaces the timeouts of all targets, unless it is zero.
    timeout: GoDuration,
    nodes: Map<String, Value>,
}

impl Graph<'_> {
    fn id(&self, target: &Target) -> String {
        format!("{}.default.default.{}", target.label(), self.names.datacenter)
    }

    fn connect_timeout(&self, target: &Target) -> GoDuration {
        if self.timeout.is_zero() { own_connect_timeout(target) } else { self.timeout }
    }

    /// Returns the key of the node.
    fn add(&mut self, kind: &str, name: &str, field: &str, content: Value) -> String {
        let key = format!("{kind}:{name}");
        let node = [("Type", kind.into()), ("Name", name.into()), (field, content)];
        self.nodes.insert(key.clone(), Value::from_iter(node));
        key
    }

    fn start(&mut self) -> String {
        let Chain { service, routes, otherwise, .. } = self.chain;
        let Some(routes) = routes else { return self.node(*otherwise) };
        let fallback = Branch { route: Route::fallback(service), next: *otherwise };
        let show = |Branch { route, next }: &Branch| {
            let next = self.node(*next);
            json!({ "Definition": route, "NextNode": next })
        };
        let routes = routes.iter().chain([&fallback]).map(show).collect();
        self.add("router", &format!("{service}.default.default"), "Routes", routes)
    }

    fn node(&mut self, step: Step) -> String {
        let chain = self.chain;
        match step {
            Step::Split(place) => {
                let split = &chain.splits[place];
                let shares = split.shares.iter().map(|share| {
                    json!({ "Weight": share.weight, "NextNode": self.node(Step::Target(share.target)) })
                });
                let shares = shares.collect();
                self.add(
                    "splitter",
                    &format!("{}.default.default", split.service),
                    "Splits",
                    shares,
                )
            }
            Step::Target(place) => {
                let target = &chain.targets[place];
                self.add("resolver", &self.id(target), "Resolver", self.resolver(target))
            }
        }
    }

    fn resolver(&self, target: &Target) -> Value {
        let mut shown =
            json!({ "ConnectTimeout": self.connect_timeout(target), "Target": self.id(target) });
        if !target.is_configured {
            shown["Default"] = true.into();
        }
        if !target.request_timeout.is_zero() {
            shown["RequestTimeout"] = json!(target.request_timeout);
        }
        if let Some(other) = target.failover {
            shown["Failover"] = json!({ "Targets": [self.id(&self.chain.targets[other])] });
        }
        shown
    }

    fn target(&self, target: &Target) -> Value {
        let Names { datacenter, trust_domain } = self.names;
        let server_name =
            format!("{}.default.{datacenter}.internal.{trust_domain}", target.label());
        let mut shown = json!({
            "ID": self.id(target),
            "Service": target.service,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": datacenter,
            "MeshGateway": {},
            "Subset": target.subset,
            "ConnectTimeout": self.connect_timeout(target),
            "SNI": server_name,
            "Name": server_name,
        });
        if !target.subset_name.is_empty() {
            shown["ServiceSubset"] = json!(target.subset_name);
        }
        shown
    }
}

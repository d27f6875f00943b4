//! Configuration entries: their kinds, their rights, and their form in requests and answers.

use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::definitions::proxy::GatewayKind;
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::limits::{BODY_BYTES_MAX, check_count};
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Document, Indexed};
use serde::Serialize;
use serde_json::{Value, json};

use crate::defaults::{GLOBAL, ProxyDefaults, ServiceDefaults};
use crate::fields::{self, Family, malformed};
use crate::gateways::{IngressGateway, TerminatingGateway};
use crate::intentions::{ServiceIntentions, precedence};
use crate::resolver::Resolver;
use crate::router::Router;
use crate::splitter::Splitter;
use crate::{COLLECTION, GATEWAY_COLLECTION};

/// Of a resolver, splitter, router or gateway. Chains copy their parts to every caller.
const ROUTING_BYTES_MAX: usize = 128 << 10;

/// Consul's other kinds, by their feature.
const MISSING_KINDS: [(&str, &[&str]); 5] = [
    ("HTTP permissions", &["jwt-provider"]),
    (
        "API gateways",
        &[
            "api-gateway",
            "bound-api-gateway",
            "file-system-certificate",
            "http-route",
            "inline-certificate",
            "tcp-route",
        ],
    ),
    ("peers", &["exported-services", "sameness-group"]),
    ("rate limits", &["control-plane-request-limit", "rate-limit"]),
    ("mesh-wide settings", &["mesh"]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Who may call one service.
    ServiceIntentions,
    /// Settings for all proxies.
    ProxyDefaults,
    /// Settings for the proxies of one service.
    ServiceDefaults,
    ServiceResolver,
    ServiceSplitter,
    ServiceRouter,
    IngressGateway,
    TerminatingGateway,
}

impl From<GatewayKind> for Kind {
    fn from(kind: GatewayKind) -> Self {
        match kind {
            GatewayKind::Ingress => Self::IngressGateway,
            GatewayKind::Terminating => Self::TerminatingGateway,
        }
    }
}

impl Kind {
    /// Ordered by name.
    pub const ALL: [Self; 8] = [
        Self::IngressGateway,
        Self::ProxyDefaults,
        Self::ServiceDefaults,
        Self::ServiceIntentions,
        Self::ServiceResolver,
        Self::ServiceRouter,
        Self::ServiceSplitter,
        Self::TerminatingGateway,
    ];

    /// Refuses Consul's other kinds with the name of their feature.
    pub fn parse(name: &str) -> Result<Self, Refusal> {
        Self::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            match MISSING_KINDS.iter().find(|(_, kinds)| kinds.contains(&name)) {
                Some((feature, _)) => {
                    Refusal::unsupported(&format!("{feature} (entries of the kind {name})"))
                }
                None => Refusal::bad(format!("invalid config entry kind: {name}")),
            }
        })
    }

    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::ServiceIntentions => "service-intentions",
            Self::ProxyDefaults => "proxy-defaults",
            Self::ServiceDefaults => "service-defaults",
            Self::ServiceResolver => "service-resolver",
            Self::ServiceSplitter => "service-splitter",
            Self::ServiceRouter => "service-router",
            Self::IngressGateway => GatewayKind::Ingress.name(),
            Self::TerminatingGateway => GatewayKind::Terminating.name(),
        }
    }

    pub(crate) fn collection(self) -> &'static str {
        match self {
            Self::IngressGateway | Self::TerminatingGateway => GATEWAY_COLLECTION,
            _ => COLLECTION,
        }
    }

    pub(crate) fn is_for_routing(self) -> bool {
        !matches!(self, Self::ServiceIntentions | Self::ProxyDefaults | Self::ServiceDefaults)
    }

    /// Fails with status 403 unless the entry of this name may be read or written.
    pub fn require(self, rights: &Rights, name: &str, level: Level) -> Result<(), Refusal> {
        match self {
            Self::ServiceIntentions => rights.require(Resource::Intention, name, level),
            // Every proxy needs it, whatever its token.
            Self::ProxyDefaults if level == Level::Read => Ok(()),
            // A gateway's entry opens other services to the outside, or attracts their calls.
            Self::ProxyDefaults | Self::IngressGateway | Self::TerminatingGateway
                if level == Level::Write =>
            {
                rights.require(Resource::Mesh, "", level)
            }
            _ => rights.require(Resource::Service, name, level),
        }
    }

    /// An object with the fields that `?filter` may name.
    pub fn filter_sample(self) -> Value {
        let own = match self {
            Self::ServiceIntentions => "Sources",
            Self::ProxyDefaults => "Mode MutualTLSMode Config MeshGateway Expose",
            Self::ServiceDefaults => {
                "Mode MutualTLSMode Protocol MaxInboundConnections LocalConnectTimeoutMs \
                 LocalRequestTimeoutMs MeshGateway Expose UpstreamConfig"
            }
            Self::ServiceResolver => {
                "DefaultSubset Subsets Redirect Failover ConnectTimeout RequestTimeout"
            }
            Self::ServiceSplitter => "Splits",
            Self::ServiceRouter => "Routes",
            Self::IngressGateway => "TLS Listeners",
            Self::TerminatingGateway => "Services",
        };
        own.split(' ').chain(["Kind", "Name", "Meta"]).map(|name| (name, Value::Null)).collect()
    }
}

/// A configuration entry. It serializes to its stored form, which lacks the kind.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Entry {
    ServiceIntentions(ServiceIntentions),
    ProxyDefaults(ProxyDefaults),
    ServiceDefaults(ServiceDefaults),
    Resolver(Resolver),
    Splitter(Splitter),
    Router(Router),
    Ingress(IngressGateway),
    Terminating(TerminatingGateway),
}

impl Entry {
    /// Decodes and checks a client's entry, whose keys can be in `CamelCase` or `snake_case`.
    pub fn decode(mut value: Value, datacenter: &str) -> Result<Self, Refusal> {
        let Some(Value::String(kind)) = fields::take(&mut value, "Kind") else {
            return Err(malformed("Payload does not contain a kind/Kind key at the top level"));
        };
        let mut entry = match Kind::parse(&kind)? {
            Kind::ServiceIntentions => {
                Self::ServiceIntentions(fields::decode::<ServiceIntentions>(value)?.without_ids()?)
            }
            Kind::ProxyDefaults => Self::ProxyDefaults(fields::decode(value)?),
            Kind::ServiceDefaults => Self::ServiceDefaults(fields::decode(value)?),
            Kind::ServiceResolver => {
                let resolver: Resolver = fields::decode_in(Family::Routing, value)?;
                resolver.check_datacenters(datacenter)?;
                Self::Resolver(resolver)
            }
            Kind::ServiceSplitter => Self::Splitter(fields::decode_in(Family::Routing, value)?),
            Kind::ServiceRouter => Self::Router(fields::decode_in(Family::Routing, value)?),
            Kind::IngressGateway => Self::Ingress(fields::decode_in(Family::Routing, value)?),
            Kind::TerminatingGateway => {
                Self::Terminating(fields::decode_in(Family::Routing, value)?)
            }
        };
        entry.normalize().map(|()| entry)
    }

    /// Checks it, and gives it its stored form.
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        match self {
            Self::ServiceIntentions(intentions) => intentions.normalize()?,
            Self::ProxyDefaults(defaults) => defaults.normalize()?,
            Self::ServiceDefaults(defaults) => defaults.normalize()?,
            Self::Resolver(resolver) => resolver.normalize()?,
            Self::Splitter(splitter) => splitter.normalize()?,
            Self::Router(router) => router.normalize()?,
            Self::Ingress(gateway) => gateway.normalize()?,
            Self::Terminating(gateway) => gateway.normalize()?,
        }
        let bytes_max =
            if self.kind().is_for_routing() { ROUTING_BYTES_MAX } else { BODY_BYTES_MAX };
        check_count("bytes in a configuration entry", json::encoded_bytes(self), bytes_max)
    }

    pub fn of(kind: Kind, document: &Document) -> Self {
        match kind {
            Kind::ServiceIntentions => Self::ServiceIntentions(json::stored(&document.body)),
            Kind::ProxyDefaults => Self::ProxyDefaults(json::stored(&document.body)),
            Kind::ServiceDefaults => Self::ServiceDefaults(json::stored(&document.body)),
            Kind::ServiceResolver => Self::Resolver(json::stored(&document.body)),
            Kind::ServiceSplitter => Self::Splitter(json::stored(&document.body)),
            Kind::ServiceRouter => Self::Router(json::stored(&document.body)),
            Kind::IngressGateway => Self::Ingress(json::stored(&document.body)),
            Kind::TerminatingGateway => Self::Terminating(json::stored(&document.body)),
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::ServiceIntentions(_) => Kind::ServiceIntentions,
            Self::ProxyDefaults(_) => Kind::ProxyDefaults,
            Self::ServiceDefaults(_) => Kind::ServiceDefaults,
            Self::Resolver(_) => Kind::ServiceResolver,
            Self::Splitter(_) => Kind::ServiceSplitter,
            Self::Router(_) => Kind::ServiceRouter,
            Self::Ingress(_) => Kind::IngressGateway,
            Self::Terminating(_) => Kind::TerminatingGateway,
        }
    }

    /// Unique among its kind, apart from letter case.
    pub fn name(&self) -> &str {
        match self {
            Self::ServiceIntentions(intentions) => &intentions.name,
            Self::ProxyDefaults(_) => GLOBAL,
            Self::ServiceDefaults(defaults) => &defaults.name,
            Self::Resolver(resolver) => &resolver.name,
            Self::Splitter(splitter) => &splitter.name,
            Self::Router(router) => &router.name,
            Self::Ingress(gateway) => &gateway.name,
            Self::Terminating(gateway) => &gateway.name,
        }
    }

    /// The services to which it sends calls of its own service. Its author must be able to read them.
    pub(crate) fn destinations(&self) -> Vec<&str> {
        let mut names = match self {
            Self::Resolver(resolver) => resolver.services().collect(),
            Self::Splitter(splitter) => {
                splitter.splits.iter().map(|split| &*split.service).collect()
            }
            Self::Router(router) => router.services().collect(),
            _ => Vec::new(),
        };
        names.retain(|name| !name.is_empty());
        names
    }

    /// The services for which it declares an HTTP protocol; `*` for all.
    pub fn http_services(&self) -> Vec<&str> {
        match self {
            Self::ProxyDefaults(defaults) => defaults.http_services(),
            Self::ServiceDefaults(defaults) => defaults.http_services(),
            _ => Vec::new(),
        }
    }

    /// Whether it has no meaning unless proxies carry HTTP.
    pub fn needs_http(&self) -> bool {
        match self {
            Self::Splitter(_) | Self::Router(_) => true,
            Self::Ingress(gateway) => gateway.has_http_listener(),
            _ => false,
        }
    }

    /// The part of it that servers below the format level of HTTP would enforce.
    pub fn without_http_settings(&self) -> Option<Self> {
        match self {
            Self::ServiceIntentions(_) => Some(self.clone()),
            Self::ProxyDefaults(all) => Some(Self::ProxyDefaults(all.without_http_settings())),
            Self::ServiceDefaults(all) => Some(Self::ServiceDefaults(all.without_http_settings())),
            _ => None,
        }
    }

    /// Whether servers below the format level of HTTP would ignore any of it.
    pub fn needs_http_level(&self) -> bool {
        match self {
            Self::ServiceIntentions(_) => false,
            Self::ProxyDefaults(all) => all.without_http_settings() != *all,
            Self::ServiceDefaults(all) => all.without_http_settings() != *all,
            _ => true,
        }
    }

    /// Its form in an answer, with the indexes of its document.
    pub fn render(&self, document: &Indexed<Document>) -> Value {
        let mut value = json!(self);
        value["Kind"] = self.kind().name().into();
        value["CreateIndex"] = document.create_index.into();
        value["ModifyIndex"] = document.modify_index.into();
        if let Self::ServiceIntentions(intentions) = self {
            for (place, source) in intentions.sources.iter().enumerate() {
                let shown = &mut value["Sources"][place];
                shown["Precedence"] = precedence(&source.name, &intentions.name).into();
                shown["Type"] = "consul".into();
            }
        } else if !self.kind().is_for_routing() {
            for block in ["MeshGateway", "Expose"] {
                if value[block].is_null() {
                    value[block] = json!({});
                }
            }
        }
        value
    }
}

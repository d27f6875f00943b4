//! Finds the fields of Consul's entries that nothing here enforces, and checks those that all entries
//! share.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::definitions::envoy_json;
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::formats::json::{decode_weakly, is_same_name};
use quorate_consul_catalog::refusal::Refusal;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use serde_json::{Map, Value};

/// Answers repeat the name of a destination for each of its sources.
const NAME_BYTES_MAX: usize = 256;
const META_PAIRS_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
/// A description, or a value in `Meta`.
pub(crate) const TEXT_BYTES_MAX: usize = 512;

pub(crate) type Meta = BTreeMap<String, String>;

/// Envoy counts in milliseconds, and would take a shorter timeout for none.
const TIMEOUT_MIN: GoDuration = GoDuration(Duration::from_millis(1));
/// Envoy refuses a much longer timeout, and with it all clusters or routes of a service.
const TIMEOUT_MAX: GoDuration = GoDuration::seconds(365 * 24 * 3600);

/// Fields whose content no table here describes.
pub(crate) const OPAQUE: [&str; 4] = ["Config", "Meta", "LegacyMeta", "MeshGateway"];
/// Fields with a block for each of the user's names.
const KEYED: [&str; 2] = ["Subsets", "Failover"];
/// Fields that hold one block. The JSON form of HCL puts a block into a list.
const BLOCKS: [&str; 14] = [
    "Config",
    "Meta",
    "LegacyMeta",
    "UpstreamConfig",
    "Defaults",
    "Limits",
    "Expose",
    "MeshGateway",
    "PassiveHealthCheck",
    "Match",
    "HTTP",
    "Destination",
    "Redirect",
    "TLS",
];
/// Fields that the server derives. Clients send them back with an entry that they have read.
const DERIVED: [&str; 6] =
    ["CreateIndex", "ModifyIndex", "Hash", "Precedence", "CreatedAt", "UpdatedAt"];

/// A feature of Consul that is missing here.
struct Feature {
    name: &'static str,
    fields: &'static [&'static str],
    /// Besides an empty value, this one asks for nothing.
    neutral: &'static str,
}

const fn feature(name: &'static str, fields: &'static [&'static str]) -> Feature {
    Feature { name, fields, neutral: "" }
}

/// The kinds of entries that share their fields.
#[derive(Clone, Copy)]
pub(crate) enum Family {
    /// Intentions and defaults.
    Policy,
    /// Resolvers, splitters, routers and gateways.
    Routing,
}

impl Family {
    fn missing(self) -> impl Iterator<Item = &'static Feature> {
        let own = match self {
            Self::Policy => MISSING_IN_POLICIES,
            Self::Routing => MISSING_IN_ROUTING,
        };
        own.iter().chain(MISSING_EVERYWHERE)
    }
}

const MISSING_IN_POLICIES: &[Feature] = &[
    feature("HTTP permissions", &["Permissions", "JWT"]),
    feature("limits for HTTP", &["MaxRequestHeadersKB", "RateLimits"]),
    feature("destinations outside the catalog", &["Destination", "ExternalSNI"]),
    Feature { neutral: "none", ..feature("mesh gateways", &["OverrideMeshGateway"]) },
    feature("transparent proxies", &["TransparentProxy"]),
    Feature { neutral: "direct", ..feature("transparent proxies", &["Mode"]) },
    Feature { neutral: "strict", ..feature("calls without mutual TLS", &["MutualTLSMode"]) },
    feature("extensions of Envoy", &["EnvoyExtensions", "EnvoyListenerJSON", "EnvoyClusterJSON"]),
    feature("access logs", &["AccessLogs"]),
    feature(
        "exact balancing in defaults",
        &["BalanceInboundConnections", "BalanceOutboundConnections"],
    ),
    feature("addresses in intentions", &["DefaultAddr", "DefaultPort"]),
    Feature { neutral: "consul", ..feature("other types of sources", &["Type", "SourceType"]) },
];
const MISSING_IN_ROUTING: &[Feature] = &[
    feature("several targets of a failover", &["Targets", "Policy"]),
    feature("other policies of balancing", &["LoadBalancer"]),
    feature("changes of headers", &["RequestHeaders", "ResponseHeaders"]),
    feature("other conditions for retries", &["RetryOn"]),
    feature("paths without letter case", &["CaseInsensitive"]),
    feature(
        "other settings for a gateway's TLS",
        &["SDS", "TLSMinVersion", "TLSMaxVersion", "CipherSuites"],
    ),
    feature(
        "limits in a gateway's entry",
        &[
            "Defaults",
            "MaxConnections",
            "MaxPendingRequests",
            "MaxConcurrentRequests",
            "PassiveHealthCheck",
        ],
    ),
];
const MISSING_EVERYWHERE: &[Feature] = &[
    feature("peers", &["Peer", "SourcePeer", "SamenessGroup", "SourceSamenessGroup"]),
    feature("failover by locality", &["FailoverPolicy", "PrioritizeByLocality"]),
    Feature {
        neutral: "default",
        ..feature("namespaces", &["Namespace", "SourceNS", "DestinationNS"])
    },
    Feature {
        neutral: "default",
        ..feature("partitions", &["Partition", "SourcePartition", "DestinationPartition"])
    },
];
/// Entries keep the neutral value of these, because clients compare what they read with what they wrote.
const KEPT: [&str; 2] = ["Mode", "MutualTLSMode"];

/// A field that asks for a missing feature.
pub(crate) struct Unenforced {
    pub(crate) field: String,
    pub(crate) feature: &'static str,
    pub(crate) value: Value,
    /// Leads to the field, such as `.Routes[0].Destination`. Complete only for the first in an entry.
    path: String,
}

impl Unenforced {
    pub(crate) fn refusal(&self) -> Refusal {
        let place = format!("{}.{}", self.path, self.field);
        Refusal::unsupported(&format!("{}: remove {}", self.feature, place.trim_start_matches('.')))
    }
}

/// Adds a step to the path. Doing so for all fields would copy a long key many times.
fn below(step: std::fmt::Arguments<'_>, mut found: Vec<Unenforced>) -> Vec<Unenforced> {
    if let Some(first) = found.first_mut() {
        first.path = format!("{step}{}", first.path);
    }
    found
}

pub(crate) fn find(names: &[&'static str], given: &str) -> Option<&'static str> {
    names.iter().copied().find(|name| is_same_name(name, given))
}

/// Go's clients send every field, with a zero value if it is not set.
fn asks_for_nothing(value: &Value, neutral: &str) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_on) => !is_on,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty() || text == neutral,
        Value::Array(items) => items.iter().all(|item| asks_for_nothing(item, neutral)),
        Value::Object(fields) => fields.values().all(|field| asks_for_nothing(field, neutral)),
    }
}

/// Removes the derived fields and those of missing features, at any depth. Returns the latter if
/// they ask for anything.
pub(crate) fn sift(value: &mut Value, family: Family) -> Vec<Unenforced> {
    let fields = match value {
        Value::Object(fields) => fields,
        Value::Array(items) => {
            let sift_item = |(index, item)| below(format_args!("[{index}]"), sift(item, family));
            return items.iter_mut().enumerate().flat_map(sift_item).collect();
        }
        _ => return Vec::new(),
    };
    let mut found = Vec::new();
    fields.retain(|name, value| {
        for missing in family.missing() {
            let Some(field) = find(missing.fields, name) else { continue };
            if asks_for_nothing(value, missing.neutral) {
                return KEPT.contains(&field);
            }
            let (field, path) = (field.to_owned(), String::new());
            found.push(Unenforced { field, feature: missing.name, value: value.take(), path });
            return false;
        }
        if find(&BLOCKS, name).is_some() {
            unlist(value);
        }
        let step = format_args!(".{}", name.escape_debug());
        match find(&OPAQUE, name) {
            Some("Config") => found.extend(sift_config(value)),
            Some(_) => {}
            None if find(&KEYED, name).is_some() => {
                found.extend(below(step, sift_keyed(value, family)));
            }
            None => found.extend(below(step, sift(value, family))),
        }
        find(&DERIVED, name).is_none()
    });
    found
}

fn unlist(value: &mut Value) {
    if let Some([block]) = value.as_array_mut().map(Vec::as_mut_slice) {
        *value = block.take();
    }
}

/// The keys are no fields: a subset may have the name `peer`. HCL can give each key its own block.
fn sift_keyed(value: &mut Value, family: Family) -> Vec<Unenforced> {
    if let Some(parts) = value.as_array().filter(|parts| parts.iter().all(Value::is_object)) {
        let pairs = Vec::from_iter(parts.iter().filter_map(Value::as_object).flatten());
        let merged = Map::from_iter(pairs.iter().map(|&(key, block)| (key.clone(), block.clone())));
        // With a repeated key, it stays a list, which does not decode.
        if merged.len() == pairs.len() {
            *value = merged.into();
        }
    }
    let blocks = value.as_object_mut().into_iter().flatten();
    let sift_block = |(key, block): (&String, &mut Value)| {
        unlist(block);
        below(format_args!("[{key:?}]"), sift(block, family))
    };
    blocks.flat_map(sift_block).collect()
}

/// `Config` is free for any proxy to interpret, but xDS refuses to serve a proxy with these keys.
fn sift_config(config: &mut Value) -> Vec<Unenforced> {
    let mut found = Vec::new();
    if let Value::Object(keys) = config {
        keys.retain(|key, value| {
            if !envoy_json::changes_resources(key) || asks_for_nothing(value, "") {
                return true;
            }
            let field = format!("Config.{}", key.to_ascii_lowercase());
            let (feature, path) = ("extensions of Envoy", String::new());
            found.push(Unenforced { field, feature, value: value.take(), path });
            false
        });
    }
    found
}

/// The field of an object, in either style of names.
pub(crate) fn get<'a>(value: &'a Value, name: &str) -> &'a Value {
    let mut fields = value.as_object().into_iter().flatten().filter(|(_, field)| !field.is_null());
    fields.find(|(given, _)| is_same_name(given, name)).map_or(&Value::Null, |(_, field)| field)
}

/// Removes a field, in either style of names.
pub(crate) fn take(value: &mut Value, name: &str) -> Option<Value> {
    let fields = value.as_object_mut()?;
    let given = fields.keys().find(|given| is_same_name(given, name))?.clone();
    fields.remove(&given)
}

/// The items of a list. In HCL, a list of one block looks like the block itself.
pub(crate) fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        single => vec![single],
    }
}

pub(crate) fn malformed(problem: impl std::fmt::Display) -> Refusal {
    Refusal::bad(format!("Request decoding failed: {problem}"))
}

/// [`decode_in`] the family of intentions and defaults.
pub(crate) fn decode<T: DeserializeOwned>(value: Value) -> Result<T, Refusal> {
    decode_in(Family::Policy, value)
}

/// Refuses unenforced fields, and unknown ones.
pub(crate) fn decode_in<T: DeserializeOwned>(
    family: Family,
    mut value: Value,
) -> Result<T, Refusal> {
    if let Some(unenforced) = sift(&mut value, family).first() {
        return Err(unenforced.refusal());
    }
    decode_weakly(value).map_err(malformed)
}

/// Accepts the name of a service, or `*`.
pub(crate) fn check_name(field: &str, name: &str) -> Result<(), Refusal> {
    let problem = if name.is_empty() {
        format!("{field} must be set")
    } else if name.len() > 1 && name.contains('*') {
        format!("{field}: wildcard character '*' cannot be used with partial values")
    } else if name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        format!("{field} must have at most {NAME_BYTES_MAX} bytes of printable text")
    } else {
        return Ok(());
    };
    Err(Refusal::failed(problem))
}

pub(crate) fn check_service_name(field: &str, name: &str) -> Result<(), Refusal> {
    refuse_if(name == WILDCARD, format_args!("{field} must name a service, not a wildcard"))?;
    check_name(field, name)
}

/// For `deserialize_with`. Go's clients send nanoseconds, so a number is valid. But the author of a
/// small number has meant another unit, and a negative timeout would count as none.
pub(crate) fn timeout<'de, D: Deserializer<'de>>(deserializer: D) -> Result<GoDuration, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let is_negative = value.to_string().trim_start_matches('"').starts_with('-');
    let is_valid = |timeout: &GoDuration| {
        !is_negative && (timeout.is_zero() || (TIMEOUT_MIN.0..=TIMEOUT_MAX.0).contains(&timeout.0))
    };
    GoDuration::deserialize(&value).ok().filter(is_valid).ok_or_else(|| {
        D::Error::custom(format!(
            "expected a duration with a unit, such as \"5s\", from {TIMEOUT_MIN} to {TIMEOUT_MAX}, \
             not {value}"
        ))
    })
}

/// Adds the place of a mistake to its refusal.
pub(crate) fn located(Refusal { status, text }: Refusal, place: impl std::fmt::Display) -> Refusal {
    Refusal::new(status, format_args!("{text} (in {place})"))
}

pub(crate) fn refuse_if(is_wrong: bool, problem: impl std::fmt::Display) -> Result<(), Refusal> {
    if is_wrong { Err(Refusal::failed(problem)) } else { Ok(()) }
}

pub(crate) fn check_meta(meta: &Meta) -> Result<(), Refusal> {
    let fits = |(key, value): (&String, &String)| {
        key.len() <= META_KEY_BYTES_MAX && value.len() <= TEXT_BYTES_MAX
    };
    if meta.len() <= META_PAIRS_MAX && meta.iter().all(fits) {
        return Ok(());
    }
    Err(Refusal::failed(format!(
        "Meta can have {META_PAIRS_MAX} keys of {META_KEY_BYTES_MAX} bytes, with values of {TEXT_BYTES_MAX} bytes"
    )))
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

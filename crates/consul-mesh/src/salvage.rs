//! Takes what it can of entries that come from Consul: in its snapshot, or in the settings of a
//! server.
//!
//! To drop a restriction would allow calls that Consul refused. So a restriction that nothing here
//! enforces becomes a denial of all the calls that it covered.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::refusal::Refusal;
use serde_json::Value;

use crate::callers::Action;
use crate::entry::{Entry, Kind};
use crate::fields::{self, Family, Unenforced};
use crate::intentions::{ServiceIntentions, Source};

/// The extensions of Envoy that cannot refuse a call.
const HARMLESS_EXTENSIONS: [&str; 3] =
    ["builtin/aws/lambda", "builtin/otel-access-logging", "builtin/property-override"];
/// Consul checks these blocks of defaults less strictly. A refusal of them must not cost the rest.
const DISPENSABLE: [&str; 3] = ["Expose", "MeshGateway", "PassiveHealthCheck"];
/// Without one of these fields of defaults, calls would pass a limit or go elsewhere.
const BINDING_FIELDS: [&str; 7] = [
    "Destination",
    "EnvoyClusterJSON",
    "EnvoyListenerJSON",
    "ExternalSNI",
    "JWT",
    "MaxRequestHeadersKB",
    "RateLimits",
];
/// Likewise for these kinds. A gateway without its entry takes no calls.
const BINDING_KINDS: [&str; 6] = [
    "control-plane-request-limit",
    "mesh",
    "rate-limit",
    "service-resolver",
    "service-router",
    "service-splitter",
];
/// The status of [`Refusal::unsupported`].
const UNSUPPORTED: u16 = 501;

/// Collects entries in Consul's form.
#[derive(Default)]
pub struct Salvage {
    /// Of the cluster that will store them.
    datacenter: String,
    /// By their destination in lower case.
    intentions: BTreeMap<String, ServiceIntentions>,
    others: Vec<Entry>,
    /// The keys of `intentions` that must deny every call.
    closed: BTreeSet<String>,
    is_all_closed: bool,
    losses: Vec<String>,
    binding_losses: Vec<String>,
}

/// What can be stored.
pub struct Salvaged {
    /// Checked entries.
    pub entries: Vec<Entry>,
    /// Each part that was left out, and the denial that replaces it.
    pub losses: Vec<String>,
    /// The losses after which calls pass a limit or go elsewhere.
    pub(crate) binding_losses: Vec<String>,
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    fields::get(value, field).as_str().unwrap_or_default()
}

/// The entries in one block `config_entries`.
fn listed(block: &Value) -> impl Iterator<Item = Value> {
    fields::items(fields::get(block, "bootstrap").clone()).into_iter().flat_map(fields::items)
}

/// Whether a field of defaults may have refused calls.
fn may_restrict(unenforced: Unenforced) -> bool {
    match &*unenforced.field {
        "Config.envoy_public_listener_json" => true,
        "EnvoyExtensions" => fields::items(unenforced.value)
            .iter()
            .any(|extension| !HARMLESS_EXTENSIONS.contains(&text(extension, "Name"))),
        _ => false,
    }
}

/// Refuses an entry of the settings, unless its unsupported parts are harmless or become denials.
fn check_setting(mut entry: Value, datacenter: &str) -> Result<(), Refusal> {
    let Err(refusal) = Entry::decode(entry.clone(), datacenter) else { return Ok(()) };
    let kind = text(&entry, "Kind");
    if refusal.status != UNSUPPORTED || BINDING_KINDS.contains(&kind) {
        return Err(refusal);
    }
    if !matches!(Kind::parse(kind), Ok(Kind::ProxyDefaults | Kind::ServiceDefaults)) {
        return Ok(());
    }
    let parts = fields::sift(&mut entry, Family::Policy);
    match parts.iter().find(|part| BINDING_FIELDS.contains(&&*part.field)) {
        Some(part) => Err(part.refusal()),
        // The unsupported parts may have hidden a mistake, which would cost the whole entry.
        None => Entry::decode(entry, datacenter).map(drop),
    }
}

fn remove_dispensable(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_dispensable),
        Value::Object(fields) => fields.retain(|name, field| {
            if fields::find(&fields::OPAQUE, name).is_none() {
                remove_dispensable(field);
            }
            fields::find(&DISPENSABLE, name).is_none()
        }),
        _ => {}
    }
}

/// Keeps the sources, so that the operator sees whom to allow again.
fn deny_all(intentions: &mut ServiceIntentions) {
    intentions.sources.iter_mut().for_each(|source| source.action = Action::Deny);
    if !intentions.sources.iter().any(|source| source.name == WILDCARD) {
        intentions.sources.push(Source::new(WILDCARD.to_owned(), Action::Deny));
    }
}

impl Salvage {
    pub(crate) fn new(datacenter: &str) -> Self {
        Self { datacenter: datacenter.to_owned(), ..Self::default() }
    }

    /// Refuses a mistake in the setting `config_entries`. An unsupported part is a mistake only
    /// if calls would pass or go elsewhere without it.
    pub fn check_settings(blocks: &Value, datacenter: &str) -> Result<(), Refusal> {
        let blocks = fields::items(blocks.clone());
        if !blocks.iter().all(Value::is_object) {
            return Err(Refusal::bad("expected a block with the list bootstrap"));
        }
        for entry in blocks.iter().flat_map(listed) {
            let title = format!("{} {:?}", text(&entry, "Kind"), text(&entry, "Name"));
            check_setting(entry, datacenter)
                .map_err(|refusal| Refusal::bad(format!("{refusal} (in {title})")))?;
        }
        Ok(())
    }

    /// Takes the entries in the setting `config_entries`.
    pub fn of_settings(blocks: &Value, datacenter: &str) -> Salvaged {
        let mut salvage = Self::new(datacenter);
        fields::items(blocks.clone()).iter().flat_map(listed).for_each(|entry| salvage.add(entry));
        for source in salvage.intentions.values_mut().flat_map(|entry| &mut entry.sources) {
            source.forget_id();
        }
        salvage.finish()
    }

    pub(crate) fn add(&mut self, entry: Value) {
        let (kind, name) = (text(&entry, "Kind"), text(&entry, "Name").to_owned());
        let title = format!("{kind} {name:?}");
        match Kind::parse(kind) {
            Ok(Kind::ServiceIntentions) => {
                if let Err(refusal) = self.add_intentions(&name, entry) {
                    self.close(&name, &format!("{title} [{refusal}]"));
                }
            }
            // Without one of its fields, it could send calls to the wrong place.
            Ok(kind) if kind.is_for_routing() => self.add_whole(&title, entry),
            Ok(kind) => self.add_defaults(kind, &name, entry),
            Err(_) if BINDING_KINDS.contains(&kind) => self.lose_binding(title),
            Err(_) => self.lose(title),
        }
    }

    pub(crate) fn lose(&mut self, part: String) {
        self.losses.push(part);
    }

    fn lose_binding(&mut self, part: String) {
        self.binding_losses.push(part.clone());
        self.lose(part);
    }

    /// Denies all calls to a destination, in place of a part that was left out.
    fn close(&mut self, destination: &str, part: &str) {
        self.lose(format!("{part}: calls to {destination:?} are now denied"));
        self.intentions_of(destination);
        self.closed.insert(destination.to_ascii_lowercase());
    }

    pub(crate) fn intentions_of(&mut self, destination: &str) -> &mut ServiceIntentions {
        let slot = self.intentions.entry(destination.to_ascii_lowercase());
        slot.or_insert_with(|| ServiceIntentions::of(destination))
    }

    fn add_intentions(&mut self, destination: &str, mut entry: Value) -> Result<(), Refusal> {
        for mut source in fields::items(fields::take(&mut entry, "Sources").unwrap_or_default()) {
            let name = text(&source, "Name").to_owned();
            let title = format!("the intention {name:?} => {destination:?}");
            let unenforced = fields::sift(&mut source, Family::Policy);
            let source = match &unenforced[..] {
                [] => fields::decode(source)?,
                // No peer can connect. A local service of the same name is another caller.
                all if all.iter().any(|part| part.field == "Peer") => {
                    self.lose(format!("{title} for a peer"));
                    continue;
                }
                [only] if only.field == "Permissions" => {
                    self.lose(format!("Permissions of {title}: it now denies"));
                    Source::new(name, Action::Deny)
                }
                [first, ..] => return Err(first.refusal()),
            };
            self.intentions_of(destination).sources.push(source);
        }
        fields::take(&mut entry, "Kind");
        // Sources remain if the entry spells their key in both styles.
        let ServiceIntentions { sources, meta, .. } = fields::decode(entry)?;
        let intentions = self.intentions_of(destination);
        intentions.sources.extend(sources);
        intentions.meta = meta;
        Ok(())
    }

    fn add_defaults(&mut self, kind: Kind, name: &str, mut entry: Value) {
        let title = format!("{} {name:?}", kind.name());
        for unenforced in fields::sift(&mut entry, Family::Policy) {
            let part = format!("{} of {title}", unenforced.field);
            if BINDING_FIELDS.contains(&&*unenforced.field) {
                self.lose_binding(part);
            } else if !may_restrict(unenforced) {
                self.lose(part);
            } else if kind == Kind::ProxyDefaults {
                self.is_all_closed = true;
                self.close(WILDCARD, &part);
            } else {
                self.close(name, &part);
            }
        }
        if let Err(refusal) = Entry::decode(entry.clone(), &self.datacenter) {
            let mut reduced = entry.clone();
            remove_dispensable(&mut reduced);
            if Entry::decode(reduced.clone(), &self.datacenter).is_ok() {
                self.lose(format!("{} of {title} [{refusal}]", DISPENSABLE.join(", ")));
                entry = reduced;
            }
        }
        self.add_whole(&title, entry);
    }

    fn add_whole(&mut self, title: &str, entry: Value) {
        match Entry::decode(entry, &self.datacenter) {
            Ok(entry) => self.others.push(entry),
            Err(refusal) => self.lose_binding(format!("{title} [{refusal}]")),
        }
    }

    pub(crate) fn finish(self) -> Salvaged {
        let Self {
            intentions,
            others: mut entries,
            closed,
            is_all_closed,
            mut losses,
            binding_losses,
            ..
        } = self;
        for (key, mut intentions) in intentions {
            if is_all_closed || closed.contains(&key) {
                deny_all(&mut intentions);
            }
            if key.is_empty() || intentions.sources.is_empty() {
                continue;
            }
            let mut entry = Entry::ServiceIntentions(intentions);
            if let Err(refusal) = entry.normalize() {
                let name = entry.name();
                losses.push(format!(
                    "service-intentions {name:?} [{refusal}]: calls to {name:?} are now denied"
                ));
                let mut denial = ServiceIntentions::of(name);
                deny_all(&mut denial);
                entry = Entry::ServiceIntentions(denial);
            }
            entries.push(entry);
        }
        Salvaged { entries, losses, binding_losses }
    }
}

#[test]
fn settings_may_lose_no_limit_and_no_target() {
    use serde_json::json;
    let check = |kind: &str, mut entry: Value| {
        (entry["Kind"], entry["Name"]) = (kind.into(), "web".into());
        Salvage::check_settings(&json!({ "bootstrap": [entry] }), "dc1")
    };
    let logs = json!({"Enabled": true});
    for (kind, entry, cause) in [
        ("mesh", json!({}), "mesh-wide settings"),
        ("service-resolver", json!({"LoadBalancer": {"Policy": "maglev"}}), "LoadBalancer"),
        ("service-defaults", json!({"AccessLogs": logs, "RateLimits": {"Max": 1}}), "RateLimits"),
        ("service-defaults", json!({"AccessLogs": logs, "Protocol": "htttp"}), "htttp"),
    ] {
        let refusal = check(kind, entry).unwrap_err();
        assert!(refusal.text.contains(cause), "{refusal}");
    }
    check("service-defaults", json!({ "AccessLogs": logs })).unwrap();
    check("service-intentions", json!({"Sources": [{"Name": "a", "JWT": logs}]})).unwrap();
}

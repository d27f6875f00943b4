//! Merges `proxy-defaults` and `service-defaults` into the registrations of proxies.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_consul_catalog::acl::Resource;
use quorate_consul_catalog::definitions::ServiceDetails;
use quorate_consul_catalog::definitions::proxy::{DestinationType, PROXY_KIND, Proxy};
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use quorate_consul_mesh::{COLLECTION, Defaults, Protocol};
use quorate_registry::{Indexed, Registry, Scope, Service, Stored};
use quorate_store_service::Consistency;
use serde_json::{Map, Value};

use crate::exchange::Call;

/// Of all merged proxies in one answer. Each has its own copy of the defaults.
const MERGED_BYTES_MAX: usize = 32 << 20;
/// Destinations in one answer. Each costs a read of its defaults.
const DESTINATIONS_MAX: usize = 1024;

fn add_missing(own: &mut Map<String, Value>, mut defaults: Map<String, Value>) {
    // A proxy that takes HTTP as TCP passes forged headers, so an empty key must not hide the default.
    if Protocol::in_config(own).is_some() {
        defaults.retain(|key, _| !Protocol::is_key(key));
    } else if Protocol::in_config(&defaults).is_some() {
        own.retain(|key, _| !Protocol::is_key(key));
    }
    for (key, value) in defaults {
        own.entry(key).or_insert(value);
    }
}

/// The registration's own keys win. `None` if its `Proxy` is malformed, so that no proxy runs it.
pub(crate) fn with_defaults(service: &Service, defaults: &Defaults) -> Option<Service> {
    let mut details: ServiceDetails = json::stored(&service.details);
    let mut proxy = Proxy::stored(&details.proxy)?;
    add_missing(&mut proxy.config, defaults.proxy_config());
    if details.kind == PROXY_KIND {
        proxy.expose = proxy.expose.or(&defaults.expose());
    }
    for upstream in &mut proxy.upstreams {
        if upstream.destination_type == DestinationType::Service {
            add_missing(&mut upstream.config, defaults.upstream_config(&upstream.destination_name));
        }
    }
    details.proxy = proxy.to_fields();
    Some(Service { details: json::encode(&details), ..service.clone() })
}

/// The scope of the defaults, if the client asks for them.
pub(super) fn requested_scope(call: &Call) -> Option<Scope> {
    call.is_on("merge-central-config").then(|| Scope::Collection(COLLECTION.to_owned()))
}

/// Merges into the proxies among these services, if the client may read them and their destination.
///
/// The defaults are read after the services, so they are at least as new as the index of the answer.
pub(super) async fn merge_all(
    call: &Call,
    mut services: Vec<Stored<Service>>,
) -> Result<Vec<Stored<Service>>, Refusal> {
    let mut merged_bytes = 0;
    for (destination, places) in places_by_destination(call, services.clone()).await? {
        let read = move |registry: &Registry| Defaults::of(registry, &destination);
        let defaults = call.store().backend.read_registry(Consistency::Stale, read).await?;
        let proxies = Vec::from_iter(places.iter().map(|&place| Arc::clone(&services[place])));
        let job = move |work: &Work| {
            let (mut merged, mut bytes) = (Vec::new(), merged_bytes);
            for proxy in work.over(&proxies) {
                let item = with_defaults(proxy, &defaults).unwrap_or_else(|| proxy.item.clone());
                bytes += item.details.len() + Service::copy_bytes(&item.tags);
                check_count("bytes in proxies with their defaults", bytes, MERGED_BYTES_MAX)?;
                merged.push(Arc::new(Indexed { item, ..**proxy }));
            }
            Ok((merged, bytes))
        };
        let (merged, bytes) = call.consul.workers.run(Steps::Long, job).await?;
        merged_bytes = bytes;
        for (place, proxy) in places.into_iter().zip(merged) {
            services[place] = proxy;
        }
    }
    Ok(services)
}

async fn places_by_destination(
    call: &Call,
    services: Vec<Stored<Service>>,
) -> Result<BTreeMap<String, Vec<usize>>, Refusal> {
    let rights = call.rights.clone();
    let job = move |work: &Work| {
        let mut places = BTreeMap::<String, Vec<usize>>::new();
        for (place, service) in work.over(&services).enumerate() {
            let details: ServiceDetails = json::stored(&service.details);
            if let Some(destination) = details.destinations().next()
                && rights.reads_service(service)
                && rights.reads(Resource::Service, destination)
            {
                places.entry(destination.to_owned()).or_default().push(place);
                check_count("services with defaults", places.len(), DESTINATIONS_MAX)?;
            }
        }
        Ok(places)
    };
    call.consul.workers.run(Steps::Short, job).await
}

#[test]
fn a_protocol_counts_in_any_letter_case_unless_it_is_empty() {
    use serde_json::{from_value, json};
    for (own, defaults, expected) in [
        (json!({}), json!({"Protocol": "http"}), Protocol::Http),
        (json!({"protocol": ""}), json!({"protocol": "http"}), Protocol::Http),
        (json!({"protocol": null}), json!({"Protocol": "http"}), Protocol::Http),
        (json!({"Protocol": "grpc"}), json!({"protocol": "http"}), Protocol::Grpc),
    ] {
        let mut own = from_value(own).unwrap();
        add_missing(&mut own, from_value(defaults).unwrap());
        assert_eq!(Protocol::of_config(&own), Some(expected));
    }
}

#[test]
fn a_stored_proxy_with_an_unknown_field_gets_its_defaults() {
    let details = r#"{"kind": "connect-proxy", "proxy": {"Unknown": 1}}"#.to_owned();
    let defaults: Defaults = json::stored(r#"{"Service": {"Protocol": "http"}}"#);
    let merged = with_defaults(&Service { details, ..Service::default() }, &defaults).unwrap();
    assert_eq!(json::stored::<ServiceDetails>(&merged.details).proxy["Config"]["protocol"], "http");
}

//! Follows the instances to which Envoy sends calls.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_consul_catalog::definitions::parse_health;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::gateways::is_dns_name;
use quorate_consul_mesh::resolver::Subset;
use quorate_consul_xds::{Instance, Place, Pool};
use quorate_net::rate_limit::RateLimit;
use quorate_registry::Health;
use serde::Deserialize;

use super::sources::{Latest, Sources};
use crate::following::Known;
use crate::mesh::escaped;

/// Which instances take calls.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Usable {
    /// A prepared query has judged the checks, and may ignore some.
    All,
    NotCritical,
    Passing,
}

/// Envoy resolves no names in endpoints, and would reject all of them for one name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HostNames {
    LeftOut,
    Resolved,
}

struct Selection {
    usable: Usable,
    host_names: HostNames,
    warnings: RateLimit,
}

impl Sources {
    /// The proxies, native instances and terminating gateways of a service.
    pub(super) fn proxies(&mut self, service: &str, subset: &Subset) -> Option<Arc<Pool>> {
        let path = filtered("connect", service, &subset.filter_of_proxies());
        self.listed(path, service, subset, HostNames::LeftOut)
    }

    /// The instances behind a terminating gateway.
    pub(super) fn applications(&mut self, service: &str, subset: &Subset) -> Option<Arc<Pool>> {
        self.listed(
            filtered("service", service, &subset.filter),
            service,
            subset,
            HostNames::Resolved,
        )
    }

    pub(super) fn query_result(&mut self, query: &str) -> Option<Arc<Pool>> {
        let selection = Selection {
            usable: Usable::All,
            host_names: HostNames::LeftOut,
            warnings: RateLimit::default(),
        };
        let convert = move |known: &Known| -> Result<_, Refusal> {
            let result = known.decode::<QueryResult>()?;
            Ok(selection.pool(&result.service, &result.nodes))
        };
        or_empty(self.answer(
            format!("query/{}/execute?connect=true", escaped(query)),
            "pool",
            convert,
        ))
    }

    fn listed(
        &mut self,
        path: String,
        service: &str,
        subset: &Subset,
        host_names: HostNames,
    ) -> Option<Arc<Pool>> {
        let (usable, view) = if subset.only_passing {
            (Usable::Passing, "passing pool")
        } else {
            (Usable::NotCritical, "pool")
        };
        let (selection, service) =
            (Selection { usable, host_names, warnings: RateLimit::default() }, service.to_owned());
        let convert =
            move |known: &Known| Ok(selection.pool(&service, &known.decode::<Vec<Entry>>()?));
        or_empty(self.answer(path, view, convert))
    }
}

fn filtered(route: &str, service: &str, filter: &str) -> String {
    let parameter =
        if filter.is_empty() { String::new() } else { format!("?filter={}", escaped(filter)) };
    format!("health/{route}/{}{parameter}", escaped(service))
}

/// For example, the prepared query does not exist.
fn or_empty(latest: Latest<Pool>) -> Option<Arc<Pool>> {
    latest.map(Result::unwrap_or_default)
}

impl Selection {
    fn pool(&self, service: &str, entries: &[Entry]) -> Arc<Pool> {
        let instance = |entry: &Entry| {
            Some(Instance {
                place: entry.place(self.host_names)?,
                weight: entry.weight(self.usable),
            })
        };
        let mut instances = Vec::from_iter(entries.iter().filter_map(instance));
        if instances.len() < entries.len() && self.warnings.report().is_some() {
            let error = "an instance is left out: register it with an IP address and a port";
            tracing::warn!(
                upstream = service,
                error,
                "cannot give Envoy all instances of an upstream"
            );
        }
        instances.sort();
        Arc::new(Pool { service: service.to_owned(), instances })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct QueryResult {
    service: String,
    nodes: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: Registered,
    service: Registered,
    checks: Vec<Check>,
}

/// The numbers are wide, so that one wrong registration cannot spoil the whole answer.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Registered {
    address: String,
    port: i64,
    weights: Option<Weights>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: i64,
    warning: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    #[serde(default, rename = "CheckID")]
    id: String,
    status: String,
}

impl Entry {
    fn place(&self, host_names: HostNames) -> Option<Place> {
        let host = if self.service.address.is_empty() {
            &self.node.address
        } else {
            &self.service.address
        };
        let port = u16::try_from(self.service.port).ok().filter(|&port| port != 0)?;
        if let Ok(address) = host.parse() {
            return Some(SocketAddr::new(address, port).into());
        }
        let is_usable = host_names == HostNames::Resolved
            && is_dns_name(host.strip_suffix('.').unwrap_or(host));
        is_usable.then(|| Place::Port { host: host.clone(), port })
    }

    fn weight(&self, usable: Usable) -> u32 {
        let has = |health: Health| {
            self.checks
                .iter()
                .any(|it| parse_health(&it.status).is_some_and(|own| own.counted(&it.id) == health))
        };
        if (usable != Usable::All && has(Health::Critical))
            || (usable == Usable::Passing && has(Health::Warning))
        {
            return 0;
        }
        let weights = self.service.weights.unwrap_or(Weights { passing: 1, warning: 1 });
        let weight = if has(Health::Warning) { weights.warning } else { weights.passing.max(1) };
        u32::try_from(weight.max(0)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(address: &str, status: &str) -> Entry {
        let service =
            json!({ "Address": address, "Port": 1, "Weights": { "Passing": 5, "Warning": 2 } });
        let checks = json!([{ "Status": "passing" }, { "Status": status }]);
        serde_json::from_value(
            json!({ "Node": { "Address": "10.0.0.1" }, "Service": service, "Checks": checks }),
        )
        .unwrap()
    }

    #[test]
    fn the_worst_check_decides_the_weight() {
        let entries = ["passing", "warning", "critical"].map(|status| entry("", status));
        assert_eq!(entries.each_ref().map(|entry| entry.weight(Usable::NotCritical)), [5, 2, 0]);
        assert_eq!(entries.each_ref().map(|entry| entry.weight(Usable::Passing)), [5, 0, 0]);
        assert_eq!(entries[2].weight(Usable::All), 5);
    }

    #[test]
    fn a_rejection_by_envoy_costs_an_instance_no_calls() {
        let mut entry = entry("", "warning");
        entry.checks[1].id = "_envoy:web".to_owned();
        assert_eq!([Usable::NotCritical, Usable::Passing].map(|it| entry.weight(it)), [5, 5]);
    }

    #[test]
    fn only_an_instance_behind_a_gateway_can_have_a_host_name() {
        for (given, address) in [("", "10.0.0.1:1"), ("::1", "[::1]:1"), ("db.example", "")] {
            let place = entry(given, "passing").place(HostNames::LeftOut);
            assert_eq!(place, address.parse::<SocketAddr>().ok().map(Place::from));
        }
        let resolves = |host| entry(host, "passing").place(HostNames::Resolved).is_some();
        assert_eq!(["db.example.", "db example"].map(resolves), [true, false]);
    }
}

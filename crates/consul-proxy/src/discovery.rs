//! Finds the healthy instances of an upstream.

use quorate_consul_catalog::definitions::proxy::is_rejection_check;
use quorate_consul_client::{Client, Request};
use quorate_net::url::Url;
use serde::Deserialize;

use crate::following::{Followed, Renewal, Subject, json};
use crate::plan::Destination;

/// The proxies and mesh-native programs that take calls for a service.
#[derive(Default)]
pub(crate) struct Instances {
    /// The name that their certificates must have.
    pub(crate) service: String,
    pub(crate) list: Vec<Instance>,
}

pub(crate) struct Instance {
    pub(crate) address: Url,
    /// Its share of the connections; at least 1.
    pub(crate) weight: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct QueryResult {
    service: String,
    nodes: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: Place,
    service: Place,
    checks: Option<Vec<Check>>,
}

#[derive(Deserialize)]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
    #[serde(rename = "Status")]
    status: String,
}

impl Entry {
    fn is_passing(&self) -> bool {
        let mut checks = self.checks.iter().flatten();
        checks.all(|Check { id, status }| status == "passing" || is_rejection_check(id, status))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Place {
    address: String,
    /// Wider than a port, so that one wrong registration cannot spoil the whole answer.
    port: i64,
    weights: Option<Weights>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: i64,
}

impl Instances {
    pub(crate) fn follow(client: &Client, destination: &Destination) -> Followed<Self> {
        let name = format!("the instances of {destination}");
        match destination.clone() {
            Destination::Service(service) => {
                // With `cached`, the agent also answers while the servers are down.
                let request = Request::get("health/connect").segment(&service).switch("cached");
                Subject { name, request, renewal: Renewal::Blocking }.follow(
                    client,
                    move |answer| {
                        let mut entries: Vec<Entry> = json(answer)?;
                        entries.retain(Entry::is_passing);
                        Ok(Self::new(service.clone(), entries))
                    },
                )
            }
            Destination::Query(query) => {
                let request = Request::get("query").segment(&query).segment("execute");
                let request = request.query("connect", true).switch("stale");
                Subject { name, request, renewal: Renewal::Polling }.follow(client, |answer| {
                    if answer.is_missing() {
                        return Ok(Self::default());
                    }
                    let QueryResult { service, nodes } = json(answer)?;
                    Ok(Self::new(service, nodes.unwrap_or_default()))
                })
            }
        }
    }

    fn new(service: String, entries: Vec<Entry>) -> Self {
        let instance = |Entry { node, service, .. }| {
            let host = if service.address.is_empty() { node.address } else { service.address };
            let weight = service.weights.and_then(|weights| u32::try_from(weights.passing).ok());
            let address = Url::new(host, service.port.try_into().ok()?);
            Some(Instance { address, weight: weight.unwrap_or(1).max(1) })
        };
        Self { service, list: entries.into_iter().filter_map(instance).collect() }
    }
}

#[test]
fn a_rejection_by_envoy_is_the_only_warning_that_keeps_an_instance() {
    let is_passing = |id: &str, status: &str| {
        let checks = serde_json::json!([{"CheckID": id, "Status": status}]);
        let entry = serde_json::json!({"Node": {}, "Service": {}, "Checks": checks});
        serde_json::from_value::<Entry>(entry).unwrap().is_passing()
    };
    assert!(is_passing("own", "passing") && is_passing("_envoy:web", "warning"));
    assert!(!is_passing("own", "warning") && !is_passing("_envoy:web", "critical"));
}

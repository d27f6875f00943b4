//! Finds the healthy instances of an upstream.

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
                let request = Request::get("health/connect").segment(&service);
                let request = request.switch("passing").switch("cached");
                Subject { name, request, renewal: Renewal::Blocking }
                    .follow(client, move |answer| Ok(Self::new(service.clone(), json(answer)?)))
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
        let instance = |Entry { node, service }| {
            let host = if service.address.is_empty() { node.address } else { service.address };
            let weight = service.weights.and_then(|weights| u32::try_from(weights.passing).ok());
            let address = Url::new(host, service.port.try_into().ok()?);
            Some(Instance { address, weight: weight.unwrap_or(1).max(1) })
        };
        Self { service, list: entries.into_iter().filter_map(instance).collect() }
    }
}

//! The discovery chain, which tells a proxy how to reach a service.
//!
//! ```text
//! request --> router --> splitter --> resolver --> target: instances of one service
//! ```
//!
//! Each stage is optional. Servers compile a chain, for `/v1/discovery-chain`, for agents, and to
//! refuse an entry that would break it.

mod compiler;
mod rendering;

use quorate_consul_catalog::formats::GoDuration;
use serde::{Deserialize, Serialize};

pub(crate) use self::compiler::Break;
pub use self::rendering::{Names, Overrides, render};
use crate::Protocol;
use crate::resolver::Subset;
use crate::router::Route;
use crate::splitter::Weight;

/// Agents receive it as JSON. Its numbers are places in `splits` and `targets`.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Chain {
    pub service: String,
    pub protocol: Protocol,
    /// Whether the service has a router or splitter, which this caller skips because it uses TCP.
    pub skips_routing: bool,
    /// `None` without a router.
    pub routes: Option<Vec<Branch>>,
    /// For every connection, and for each request that no route takes.
    pub otherwise: Step,
    /// The splitters, each with the splitters to which it leads merged into it.
    pub splits: Vec<Split>,
    pub targets: Vec<Target>,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Branch {
    pub route: Route,
    pub next: Step,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum Step {
    Split(usize),
    Target(usize),
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Split {
    /// The name of the splitter.
    pub service: String,
    /// Several can have the same target.
    pub shares: Vec<Share>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Share {
    pub weight: Weight,
    pub target: usize,
}

/// Instances of one service.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Target {
    pub service: String,
    /// Empty for all instances.
    pub subset_name: String,
    pub subset: Subset,
    /// Zero for the default.
    pub connect_timeout: GoDuration,
    /// Zero for none.
    pub request_timeout: GoDuration,
    /// Whether a resolver has any setting for the service.
    pub is_configured: bool,
    /// Takes the calls while this target has no healthy instance. Its own failover does not count.
    pub failover: Option<usize>,
}

impl Chain {
    /// The chain of a service without routing.
    pub fn direct(service: &str, protocol: Protocol) -> Self {
        Self {
            service: service.to_owned(),
            protocol,
            skips_routing: false,
            routes: None,
            otherwise: Step::Target(0),
            splits: Vec::new(),
            targets: vec![Target { service: service.to_owned(), ..Target::default() }],
        }
    }

    /// Stands for a broken chain, and selects no instance. Its entries may have kept calls from some.
    pub fn closed(service: &str, protocol: Protocol) -> Self {
        let target = Target {
            service: service.to_owned(),
            subset_name: "broken-chain".to_owned(),
            subset: Subset { filter: r#"Service.Service == """#.to_owned(), ..Subset::default() },
            ..Target::default()
        };
        Self { targets: vec![target], ..Self::direct(service, protocol) }
    }
}

impl Target {
    /// `SUBSET.SERVICE`, or the service alone. It begins the name that callers send in TLS.
    pub fn label(&self) -> String {
        match &*self.subset_name {
            "" => self.service.clone(),
            subset => format!("{subset}.{}", self.service),
        }
    }
}

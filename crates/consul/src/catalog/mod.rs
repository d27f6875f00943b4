//! The catalog: nodes, their services, and the health of both.

mod definitions;
pub(crate) mod health;
pub(crate) mod reads;
pub(crate) mod render;
pub(crate) mod writes;

pub(crate) use definitions::{
    CatalogCheck, CatalogNode, CheckDetails, ServiceDefinition, ServiceDetails, check_meta,
    health_name, parse_health,
};
pub(crate) use writes::authorize_step;

/// The check that says whether a member is alive. Consul names it after its gossip library.
pub(crate) const NODE_CHECK: &str = "serfHealth";
/// The service that every member has.
pub(crate) const SERVER_SERVICE: &str = "consul";

//! The members of the cluster as Consul's servers, and the calls of operators.

pub(crate) mod members;
mod node_health;
pub(crate) mod operator;
pub(crate) mod snapshot;

pub(crate) use members::node_id;
pub use node_health::maintain;
pub(crate) use node_health::{member_of, node_check};

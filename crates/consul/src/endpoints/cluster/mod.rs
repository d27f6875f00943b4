//! The members of the cluster as Consul's servers, and the calls of operators.

pub(crate) mod members;
pub(crate) mod operator;
mod restored_roots;
pub(crate) mod snapshot;
pub(crate) mod usage;

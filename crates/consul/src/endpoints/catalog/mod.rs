//! The catalog: nodes, their services, and the health of both.

pub(crate) mod defaults;
mod gateways;
pub(crate) mod health;
pub(crate) mod proxies;
pub(crate) mod reads;
pub(crate) mod render;
pub(crate) mod rendered;
pub(crate) mod writes;

pub(crate) use writes::authorize_step;

//! The planner, on a model of a cluster.

mod model;
mod properties;
mod script;

//! The tables and views of `pg_catalog`.

pub(crate) mod aggregates;
pub(crate) mod casts;
pub(crate) mod cluster;
pub(crate) mod collations;
pub(crate) mod columns;
pub(crate) mod comments;
pub(crate) mod constraints;
pub(crate) mod dependencies;
pub(crate) mod operator_classes;
pub(crate) mod operators;
pub(crate) mod partitions;
pub(crate) mod policies;
pub(crate) mod publications;
pub(crate) mod relations;
pub(crate) mod roles;
pub(crate) mod routines;
pub(crate) mod search;
pub(crate) mod server;
pub(crate) mod triggers;
pub(crate) mod tuning;
pub(crate) mod types;

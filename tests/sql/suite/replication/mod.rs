//! Logical replication.

pub(crate) mod consumer;
mod departures;
mod large;
mod messages;
mod moments;
mod order;
mod peers;
mod rewrites;
mod slots;

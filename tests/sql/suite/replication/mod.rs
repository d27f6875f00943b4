//! Logical replication.

pub(crate) mod consumer;
mod messages;
mod order;
mod peers;
mod slots;

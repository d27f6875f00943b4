//! Logical replication.

pub(crate) mod consumer;
mod messages;
mod peers;
mod slots;

//! Logical replication.

mod consumer;
mod messages;
mod peers;
mod slots;

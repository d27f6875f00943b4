//! How an agent reaches servers.

pub(crate) mod calls;
pub(crate) mod catalog;
pub(crate) mod client;
pub(crate) mod relay;

#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod connection;
mod encryption;
mod error;
mod identity;
mod login;
mod parameters;
mod server_name;
mod target;
mod url;

pub use connection::{Answer, Canceller, Connection, Row, fields_of};
pub use error::{ClientError, Report};
pub use identity::Identity;
pub use parameters::{Class, PARAMETERS, Parameter};
pub use pgwire::messages::{
    self, PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend,
};
pub use target::{Target, TargetError};

/// The protocol's name in a TLS handshake.
const PROTOCOL_NAME: &str = "postgresql";

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

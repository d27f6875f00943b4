#![doc = include_str!("../README.md")]

mod address;
mod client;
mod error;
mod request;
mod response;
#[cfg(test)]
mod tests;
mod watch;

pub use client::{Client, Options};
pub use error::Error;
pub use quorate_net::tls::ClientTlsOptions;
pub use request::Request;
pub use response::{Response, Stream};
pub use watch::Watch;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

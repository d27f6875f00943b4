#![doc = include_str!("../README.md")]

mod claims;
mod config;
mod fetch;
#[cfg(test)]
mod fuzz;
mod identity;
mod import;
mod key_cache;
mod keys;
mod login;
mod method;
mod rule;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use import::LoginImport;
pub use key_cache::KeyCache;
pub use login::{Credentials, Logins};
pub use method::{AuthMethod, ETCD_METHOD};
pub use rule::BindingRule;

/// The collection of auth methods and binding rules. Tokens are in another one, so a login can
/// depend on this collection without a conflict with other logins.
pub const COLLECTION: &str = "login";

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

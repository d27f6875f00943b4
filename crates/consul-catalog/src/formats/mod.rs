//! The notations of Consul's API and configuration.

pub mod cidr;
pub mod filter;
pub mod hcl;
pub mod json;
pub mod lazy;
pub mod pattern;
pub mod templates;
mod values;

pub use values::{
    Base64, GoDuration, hex, is_uuid, now, parse_bool, random_uuid, sha256, timestamp, uuid,
};

//! The notations of Consul's API and configuration.

pub(crate) mod cidr;
pub(crate) mod filter;
pub(crate) mod hcl;
pub(crate) mod json;
pub(crate) mod pattern;
pub(crate) mod templates;
mod values;

pub(crate) use values::{
    Base64, GoDuration, hex, is_uuid, now, random_uuid, sha256, timestamp, uuid,
};

//! The notations of Consul's API and configuration.

pub mod cidr;
mod decoder;
pub mod filter;
pub mod hcl;
pub mod json;
pub mod lazy;
pub mod pattern;
pub mod templates;
mod values;

pub use hex::encode as hex;
pub use quorate_process::go_flags::parse_bool;
pub use values::{
    Base64, GoDuration, decode_text, is_uuid, normalize_time, now, random_uuid, sha256, uuid,
};

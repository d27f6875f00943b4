//! Durations, bytes, times and IDs as Go writes them.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_store_group::duration::parse_duration;
use ring::rand::SystemRandom;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A duration: a text such as `1m30s`, or a number of nanoseconds. A negative one is zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GoDuration(pub Duration);

impl GoDuration {
    pub const fn seconds(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    /// Whether it is zero, which usually means that it is not set.
    pub fn is_zero(&self) -> bool {
        self.0.is_zero()
    }
}

impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nanos, seconds) = (self.0.subsec_nanos(), self.0.as_secs());
        let rest = Duration::new(seconds % 60, nanos);
        match (seconds / 3600, seconds / 60 % 60) {
            // Below a minute, Rust's notation is the same.
            (0, 0) if !rest.is_zero() => return write!(f, "{rest:?}"),
            (0, 0) => {}
            (0, minutes) => write!(f, "{minutes}m")?,
            (hours, minutes) => write!(f, "{hours}h{minutes}m")?,
        }
        write!(f, "{}s", rest.as_secs_f64())
    }
}

impl Serialize for GoDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for GoDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        let duration = match &value {
            Value::String(text) if text.is_empty() => Some(Duration::ZERO),
            Value::String(text) => parse_duration(text),
            number => number.as_f64().map(|nanos| Duration::from_nanos(nanos as u64)),
        };
        duration
            .map(Self)
            .ok_or_else(|| D::Error::custom(format!("time: invalid duration {value}")))
    }
}

/// Bytes in JSON: Base64, or `null` for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Base64<T = Vec<u8>>(pub T);

impl<T: AsRef<[u8]>> Serialize for Base64<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.as_ref() {
            [] => serializer.serialize_none(),
            bytes => serializer.serialize_str(&STANDARD.encode(bytes)),
        }
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // As Go, accept the line breaks of the program `base64`.
        let text = String::deserialize(deserializer)?.replace(['\r', '\n'], "");
        let invalid = |error| D::Error::custom(format!("illegal base64 data: {error}"));
        STANDARD.decode(text).map(Self).map_err(invalid)
    }
}

/// The spellings of Go's `strconv.ParseBool`.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

pub fn now() -> OffsetDateTime {
    OffsetDateTime::now_utc()
}

/// RFC 3339; empty beyond the year 9999.
pub fn timestamp(time: OffsetDateTime) -> String {
    time.format(&Rfc3339).unwrap_or_default()
}

/// Hexadecimal digits in lower case.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A digest of 32 bytes.
pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, bytes).as_ref().to_vec()
}

/// Bytes that are fit for secrets.
fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    let filled = ring::rand::SecureRandom::fill(&SystemRandom::new(), &mut bytes);
    filled.expect("the system provides random numbers");
    bytes
}

/// A UUID that is random enough to be a secret.
pub fn random_uuid() -> String {
    uuid(u64::from_le_bytes(random_bytes()), u64::from_le_bytes(random_bytes()))
}

/// The text of the UUID with these two halves.
pub fn uuid(high: u64, low: u64) -> String {
    let mut text = format!("{high:016x}{low:016x}");
    [20, 16, 12, 8].into_iter().for_each(|place| text.insert(place, '-'));
    text
}

/// Whether the text has the form of a UUID, in either letter case.
pub fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_as_in_go() {
        for text in ["0s", "1ns", "1.5\u{b5}s", "200ms", "10s", "1m0s", "1m0.5s", "24h0m0s"] {
            assert_eq!(GoDuration(parse_duration(text).unwrap()).to_string(), text);
        }
    }

    #[test]
    fn uuids_have_five_groups() {
        assert_eq!(uuid(0x0123_4567_89ab_cdef, 2), "01234567-89ab-cdef-0000-000000000002");
        assert!(is_uuid(&random_uuid().to_uppercase()));
        assert!(!is_uuid("0123456789ab-cdef-0000-0000-00000002"));
    }
}

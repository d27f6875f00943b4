//! Durations, bytes, times and IDs as Go writes them.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use jiff::fmt::temporal::Pieces;
use quorate_process::duration::parse_duration;
use ring::rand::SystemRandom;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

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

/// Its text is RFC 3339.
pub fn now() -> Timestamp {
    Timestamp::now()
}

/// Spells a time in RFC 3339, and keeps its offset. `None` if that notation cannot express it.
pub fn normalize_time(text: &str) -> Option<String> {
    // Its parts, because a `Timestamp` cannot hold the last day of 9999, which stands for "never".
    let parts = Pieces::parse(text).ok().filter(|parts| parts.time_zone_annotation().is_none())?;
    let (date, time, offset) = (parts.date(), parts.time()?, parts.to_numeric_offset()?);
    let (minutes, seconds) = (offset.seconds().abs() / 60, offset.seconds() % 60);
    if date.year() < 0 || minutes >= 24 * 60 || seconds != 0 {
        return None;
    }
    let sign = if offset.is_negative() { '-' } else { '+' };
    Some(match minutes {
        0 => format!("{date}T{time}Z"),
        _ => format!("{date}T{time}{sign}{:02}:{:02}", minutes / 60, minutes % 60),
    })
}

/// Decodes a text file: UTF-8, or what its byte order mark names. `None` if it is malformed.
pub fn decode_text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (!is_malformed).then_some(text)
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
    Uuid::from_u64_pair(high, low).to_string()
}

/// Whether the text has the form of a UUID, in either letter case.
pub fn is_uuid(text: &str) -> bool {
    text.len() == Hyphenated::LENGTH && Uuid::try_parse(text).is_ok()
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
    fn a_time_keeps_its_offset_and_must_fit_rfc_3339() {
        for text in ["2030-01-31T12:00:00.5-03:30", "0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"]
        {
            assert_eq!(normalize_time(text).as_deref(), Some(text));
        }
        assert_eq!(
            normalize_time("2030-01-31t12:00:00.10+00:00").unwrap(),
            "2030-01-31T12:00:00.1Z"
        );
        for zone in ["", "+24:00", "+01:00:01", "Z[Asia/Tokyo]"] {
            assert_eq!(normalize_time(&format!("2030-01-31T12:00:00{zone}")), None, "{zone}");
        }
        assert_eq!(normalize_time("-000001-01-31T12:00:00Z"), None);
    }

    #[test]
    fn uuids_have_five_groups() {
        assert_eq!(uuid(0x0123_4567_89ab_cdef, 2), "01234567-89ab-cdef-0000-000000000002");
        assert!(is_uuid(&random_uuid().to_uppercase()));
        assert!(!is_uuid(&random_uuid().replace('-', "")));
        assert!(!is_uuid("0123456789ab-cdef-0000-0000-00000002"));
    }
}

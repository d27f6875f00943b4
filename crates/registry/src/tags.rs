//! Bounds the copies of a service's tags that one command writes into checks.
//!
//! Each check has a copy, so a small command can ask for tags times checks of memory. Hosts refuse
//! such commands, but a log may have one already. Beyond [`COPIED_BYTES_MAX`], a check gets a short
//! summary in place of the tags. A summary counts as its tags in every comparison and in the digest.
//! So a member that has made all copies has the same indexes, results and digest.

use std::sync::Arc;

use serde::Serialize;

use crate::types::{Check, Service, Stored};

/// Memory for the copies of one command.
pub(crate) const COPIED_BYTES_MAX: usize = 16 << 20;
/// Memory of a tag beyond its text.
const TAG_OVERHEAD_BYTES: usize = 32;
/// The beginning of a summary, which is the only tag of its check.
const MARKER: &str = "\0tags ";

impl Service {
    /// The approximate memory, in bytes, that each check of this service needs for its copy of `tags`.
    pub fn copy_bytes(tags: &[String]) -> usize {
        tags.iter().map(|tag| tag.len() + TAG_OVERHEAD_BYTES).sum()
    }
}

impl Check {
    /// The tags to show. Empty if the command that wrote the check had no room for another copy.
    pub fn tags(&self) -> &[String] {
        if Summary::within(self).is_some() { &[] } else { &self.service_tags }
    }

    /// Whether its service had these tags when the check was written.
    pub fn has_tags(&self, tags: &[String]) -> bool {
        self.service_tags == tags || Summary::within(self).is_some_and(|it| it == Summary::of(tags))
    }
}

/// Describes the encoding of a list of tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Summary {
    bytes: u32,
    /// CRC-32C, from which the checksum of the whole row follows.
    checksum: u32,
    /// FNV-1a, because 32 bits are too few to tell lists apart.
    hash: u64,
}

fn encoding(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    postcard::to_vec(value).expect("all lists have a length, and a Vec has room")
}

impl Summary {
    fn of(tags: &[String]) -> Self {
        let encoded = encoding(tags);
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        Self {
            bytes: encoded.len() as u32,
            checksum: crc32c::crc32c(&encoded),
            hash: encoded.iter().fold(0xcbf2_9ce4_8422_2325, mix),
        }
    }

    fn within(check: &Check) -> Option<Self> {
        let [tag] = &check.service_tags[..] else { return None };
        let mut numbers = tag.strip_prefix(MARKER)?.split(' ');
        Some(Self {
            bytes: numbers.next()?.parse().ok()?,
            checksum: numbers.next()?.parse().ok()?,
            hash: numbers.next()?.parse().ok()?,
        })
    }

    fn to_tags(self) -> Vec<String> {
        vec![format!("{MARKER}{} {} {}", self.bytes, self.checksum, self.hash)]
    }
}

/// Continues a checksum with the encoded row of a check, as if that had its tags in full.
pub(crate) fn append_checksum(checksum: u32, check: &Check, encoded: &[u8]) -> u32 {
    let Some(summary) = Summary::within(check) else {
        return crc32c::crc32c_append(checksum, encoded);
    };
    // The tags and the details are the last fields.
    let (rest, details) = encoded.split_at(encoded.len() - encoding(&check.details).len());
    let head = &rest[..rest.len() - encoding(&check.service_tags).len()];
    let checksum = crc32c::crc32c_append(checksum, head);
    let checksum = crc32c::crc32c_combine(checksum, summary.checksum, summary.bytes as usize);
    crc32c::crc32c_append(checksum, details)
}

/// The copies of the current command.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    bytes: usize,
    /// The last service whose tags did not fit.
    summarized: Option<(Stored<Service>, Summary)>,
}

impl Copies {
    /// The tags for another check of this service.
    pub(crate) fn make(&mut self, service: &Stored<Service>) -> Vec<String> {
        if let Some((_, summary)) =
            self.summarized.as_ref().filter(|it| Arc::ptr_eq(&it.0, service))
        {
            return summary.to_tags();
        }
        let bytes = self.bytes + Service::copy_bytes(&service.tags);
        if bytes <= COPIED_BYTES_MAX {
            self.bytes = bytes;
            return service.tags.clone();
        }
        self.summarized.insert((Arc::clone(service), Summary::of(&service.tags))).1.to_tags()
    }
}

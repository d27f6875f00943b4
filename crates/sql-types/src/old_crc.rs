//! The checksum that orders the terms of a `tsquery`, and names trigrams beyond ASCII.

/// PostgreSQL's old CRC, which uses the table of the reflected CRC-32, but shifts to the left.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    let entry = |index| (0..8).fold(index, |bits: u32, _| (bits >> 1) ^ ((bits & 1) * 0xEDB8_8320));
    !bytes.iter().fold(u32::MAX, |sum, byte| entry((sum >> 24) ^ u32::from(*byte)) ^ (sum << 8))
}

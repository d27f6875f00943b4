//! Encodes leases as rows of a table of their own, so that a batch writes only the leases that
//! changed. Their own tally finds missing ones. The keys of a lease are in the records of these
//! keys.
//!
//! ```text
//! key   the id u64
//! row   checksum u32, of "lease", the id u64 and what follows | version u8 (2) | seconds varint
//!       | index of the entry that granted it varint; not in version 1
//! ```

use quorate_codec::{Decoder, put_varint};
use quorate_kv::{KeptLease, LeaseId, RecordId, Revision};

use crate::checksum::{seal, unsealed, verified};
use crate::error::Damage;

const LEASE_VERSION: u8 = 2;
/// The version without the entry. Such leases count as older than all others.
const UNDATED_VERSION: u8 = 1;

/// The number of a lease's row.
pub(crate) fn lease_number(lease: LeaseId) -> u64 {
    lease.0.cast_unsigned()
}

/// The lease of a row's number.
pub(crate) fn lease_at(number: u64) -> LeaseId {
    LeaseId(number.cast_signed())
}

pub(crate) fn encode(lease: LeaseId, kept: KeptLease) -> Vec<u8> {
    let mut row = unsealed(1 + 10 + 10);
    row.push(LEASE_VERSION);
    put_varint(&mut row, kept.ttl_seconds.cast_unsigned());
    put_varint(&mut row, kept.granted_at);
    seal(&binding(lease), &mut row);
    row
}

/// Decodes the row of `lease`.
pub(crate) fn decode(lease: LeaseId, row: &[u8]) -> Result<KeptLease, Damage> {
    let mut decoder = Decoder::new(verified(&binding(lease), row)?);
    let version = decoder.u8()?;
    if version != LEASE_VERSION && version != UNDATED_VERSION {
        return Err(Damage::Field);
    }
    let ttl_seconds = decoder.varint()?.cast_signed();
    let granted_at = if version == UNDATED_VERSION { 0 } else { decoder.varint()? };
    decoder.end()?;
    Ok(KeptLease { ttl_seconds, granted_at })
}

/// The record ID that stands for a lease in a [`Tally`](crate::tally::Tally).
pub(crate) fn counted(lease: LeaseId) -> RecordId {
    RecordId::first_of(Revision(lease.0))
}

fn binding(lease: LeaseId) -> [u8; 13] {
    let mut binding = *b"lease        ";
    binding[5..].copy_from_slice(&lease_number(lease).to_le_bytes());
    binding
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_comes_back_and_only_at_its_own_place() {
        let kept = KeptLease { ttl_seconds: 300, granted_at: 130 };
        let row = encode(LeaseId(-7), kept);
        assert_eq!(hex::encode(&row), "698f9db502ac028201");
        assert_eq!(lease_at(lease_number(LeaseId(-7))), LeaseId(-7));
        assert_eq!(decode(LeaseId(-7), &row).unwrap(), kept);
        assert!(matches!(decode(LeaseId(7), &row), Err(Damage::Checksum)));
        let undated = decode(LeaseId(-7), &[0xb6, 0xe3, 0xfd, 0xe3, 0x01, 0xac, 0x02]).unwrap();
        assert_eq!(undated, KeptLease { granted_at: 0, ..kept });
        for bit in 0..row.len() * 8 {
            let mut flipped = row.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(LeaseId(-7), &flipped).is_err(), "bit {bit}");
        }
    }
}

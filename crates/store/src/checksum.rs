//! Seals rows with a checksum, which also binds them to their place.

use crate::error::Damage;

/// Bytes of a CRC-32C.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The checksum of the concatenated `parts`.
pub(crate) fn checksum(parts: &[&[u8]]) -> u32 {
    parts.iter().fold(0, |so_far, part| crc32c::crc32c_append(so_far, part))
}

/// Removes the checksum from the front of `bytes`, and compares it with that of `binding` and the
/// rest.
pub(crate) fn verified<'a>(binding: &[u8], bytes: &'a [u8]) -> Result<&'a [u8], Damage> {
    let (stored, body) = bytes.split_first_chunk::<CHECKSUM_BYTES>().ok_or(Damage::Short)?;
    if u32::from_le_bytes(*stored) != checksum(&[binding, body]) {
        return Err(Damage::Checksum);
    }
    Ok(body)
}

/// Begins a row with room for the checksum, which [`seal`] writes.
pub(crate) fn unsealed(capacity: usize) -> Vec<u8> {
    let mut row = Vec::with_capacity(CHECKSUM_BYTES + capacity);
    row.extend_from_slice(&[0; CHECKSUM_BYTES]);
    row
}

/// Writes the checksum of `binding` and the rest of the row to the front of the row.
pub(crate) fn seal(binding: &[u8], row: &mut [u8]) {
    let sum = checksum(&[binding, &row[CHECKSUM_BYTES..]]);
    row[..CHECKSUM_BYTES].copy_from_slice(&sum.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_row_is_bound_to_its_place() {
        let mut row = unsealed(4);
        row.extend_from_slice(b"body");
        seal(b"here", &mut row);
        assert_eq!(verified(b"here", &row).unwrap(), b"body");
        assert!(matches!(verified(b"there", &row), Err(Damage::Checksum)));
        assert!(matches!(verified(b"here", &row[..3]), Err(Damage::Short)));
    }
}

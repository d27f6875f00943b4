//! Snapshot files: a database, followed by its SHA-256.

use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};

use sha2::{Digest, Sha256};

use crate::bolt::{Layout, Writer};
use crate::error::Error;

const CHECKSUM_BYTES: u64 = 32;
/// Databases have whole sectors, so a file with more has a checksum.
const SECTOR_BYTES: u64 = 512;
/// Bytes that are read at a time.
const READ_BYTES: usize = 256 << 10;

/// Verifies the checksum at the end of a snapshot file. Returns whether there is one: a copied
/// database file has none.
pub fn verify_snapshot(file: &mut (impl Read + Seek)) -> Result<bool, Error> {
    let bytes = file.seek(SeekFrom::End(0)).map_err(Error::Read)?;
    file.seek(SeekFrom::Start(0)).map_err(Error::Read)?;
    if bytes % SECTOR_BYTES != CHECKSUM_BYTES {
        return Ok(false);
    }
    let mut sum = Summed { out: io::sink(), sum: Sha256::new() };
    let mut database = BufReader::with_capacity(READ_BYTES, file.take(bytes - CHECKSUM_BYTES));
    io::copy(&mut database, &mut sum).map_err(Error::Read)?;
    let mut expected = [0; CHECKSUM_BYTES as usize];
    file.read_exact(&mut expected).map_err(Error::Read)?;
    if sum.sum.finalize()[..] != expected {
        return Err(Error::ChecksumMismatch);
    }
    Ok(true)
}

/// Verifies the checksum of a snapshot file that arrives in pieces.
#[derive(Debug, Default)]
pub struct SnapshotCheck {
    sum: Sha256,
    /// The bytes after the last whole sector.
    tail: Vec<u8>,
}

impl SnapshotCheck {
    /// Adds the next piece, of any length.
    pub fn add(&mut self, piece: &[u8]) {
        let tail_bytes = (self.tail.len() + piece.len()) % SECTOR_BYTES as usize;
        let (sectors, tail) = piece.split_at(piece.len().saturating_sub(tail_bytes));
        if !sectors.is_empty() {
            self.sum.update(std::mem::take(&mut self.tail));
            self.sum.update(sectors);
        }
        self.tail.extend_from_slice(tail);
    }

    /// Whether the pieces were a database and its checksum.
    pub fn is_valid(self) -> bool {
        self.sum.finalize()[..] == self.tail
    }
}

impl Layout {
    /// Writes a snapshot file, which can also go through a pipe or a connection. The content must
    /// be the same as when it was measured.
    pub fn write_snapshot<E: From<Error>>(
        &self,
        out: &mut dyn Write,
        fill: impl FnOnce(&mut Writer<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut summed = Summed { out, sum: Sha256::new() };
        self.write(&mut summed, fill)?;
        let Summed { out, sum } = summed;
        out.write_all(&sum.finalize()).map_err(Error::Write)?;
        Ok(())
    }
}

/// Computes the checksum of what is written.
struct Summed<W> {
    out: W,
    sum: Sha256,
}

impl<W: Write> Write for Summed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.sum.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_pieces_is_valid_only_if_it_is_whole() {
        let mut file: Vec<u8> = (0..=250).cycle().take(2048).collect();
        file.extend(Sha256::digest(&file));
        let mut damaged = file.clone();
        damaged[700] ^= 1;
        for piece_bytes in [1, 31, 500, 512, 513, 2060, 4096] {
            let valid =
                [&file, &damaged, &file[..2048], &file[..2079], &[]].map(|file: &[u8]| {
                    let mut check = SnapshotCheck::default();
                    file.chunks(piece_bytes).for_each(|piece| check.add(piece));
                    check.is_valid()
                });
            assert_eq!(valid, [true, false, false, false, false], "pieces of {piece_bytes}");
        }
    }
}

//! Reads neighbouring pages with one call. The leaves of a tree mostly follow each other in the file,
//! and a call for each costs more than its copy.

use std::io::{self, Read, Seek, SeekFrom};

/// The most bytes that are read before they are needed.
const AHEAD_BYTES_MAX: u64 = 128 << 10;

/// Reads ahead no more than was just read in sequence, so scattered pages cost little extra.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// A part of the file, and its offset.
    bytes: Vec<u8>,
    start: u64,
    /// The part that the last reads covered without a gap.
    sequence: std::ops::Range<u64>,
}

impl ReadAhead {
    /// Fills `out` from `offset`. The file has at least `file_bytes`.
    pub(super) fn read(
        &mut self,
        file: &mut (impl Read + Seek),
        file_bytes: u64,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<()> {
        if out.is_empty() {
            return Ok(());
        }
        let end = offset + out.len() as u64;
        let first = if offset == self.sequence.end { self.sequence.start } else { offset };
        self.sequence = first..end;
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            file.seek(SeekFrom::Start(offset))?;
            let left = file_bytes.saturating_sub(offset);
            let wanted = (offset - first).min(AHEAD_BYTES_MAX).min(left) as usize;
            if wanted <= out.len() {
                return file.read_exact(out);
            }
            self.bytes.resize(wanted, 0);
            self.start = offset;
            file.read_exact(&mut self.bytes).inspect_err(|_| self.bytes.clear())?;
        }
        out.copy_from_slice(&self.bytes[(offset - self.start) as usize..][..out.len()]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_in_any_order_return_their_part_of_the_file() {
        let bytes: Vec<u8> = (0..200).collect();
        let (mut file, mut ahead) = (io::Cursor::new(&bytes), ReadAhead::default());
        for at in (0..90).step_by(5).chain([3, 150, 88, 157]).chain((100..200).step_by(5)) {
            let mut out = [0; 5];
            ahead.read(&mut file, 200, at as u64, &mut out).unwrap();
            assert_eq!(out, bytes[at..at + 5]);
        }
    }
}

//! Two marks that make a lost end of the log visible. Without them, it would look as if it had
//! never been written.
//!
//! - A disk loses whole blocks, and one block can hold parts of both directories of a batch. So a
//!   batch has an *echo* in the block after it, written with the same call. The next batch overwrites
//!   it.
//! - A segment is marked as *continued* once the next one exists.
//!
//! Programs that do not know the marks ignore them.

use quorate_codec::Decoder;
use quorate_disk::{DiskError, File, SECTOR_BYTES};
use quorate_raft::{EntryId, HardState, NodeId, Term};

use crate::decode::DecodeError;
use crate::format::{BLOCK_BYTES, Place};

const ECHO_MAGIC: [u8; 8] = *b"QRTECHO\x01";
const CONTINUED_MAGIC: [u8; 8] = *b"QRTNEXT\x01";
/// In the block of the second header, after the sector that holds it.
const CONTINUED_AT: usize = BLOCK_BYTES + SECTOR_BYTES;

/// What the member has promised with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Echo {
    pub(crate) hard_state: HardState,
    /// The log's last entry after the batch.
    pub(crate) last: EntryId,
}

impl Echo {
    /// Encodes the block for the offset `at`, where the batch ends.
    pub(crate) fn encode(&self, place: &Place, at: usize) -> Vec<u8> {
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        self.append_to(&mut block, place, at);
        block
    }

    /// Appends that block to the bytes of its batch.
    pub(crate) fn append_to(&self, bytes: &mut Vec<u8>, place: &Place, at: usize) {
        let HardState { term, vote } = self.hard_state;
        let (has_vote, vote) = (u64::from(vote.is_some()), vote.unwrap_or_default());
        let numbers = [term.0, vote.0, has_vote, self.last.term.0, self.last.index.0];
        let end = bytes.len() + BLOCK_BYTES;
        bytes.extend(seal(ECHO_MAGIC, numbers.map(u64::to_le_bytes).as_flattened(), place, at));
        bytes.resize(end, 0);
    }

    /// Decodes the echo at `at` in a segment. `None` if it is damaged or belongs elsewhere.
    pub(crate) fn parse(segment: &[u8], at: usize, place: &Place) -> Option<Self> {
        let sector = segment.get(at..)?.get(..SECTOR_BYTES)?;
        let echo = Self::decode(sector.strip_prefix(&ECHO_MAGIC)?).ok()?;
        echo.encode(place, at).starts_with(sector).then_some(echo)
    }

    /// The last echo in a segment, from the block at `from` on.
    pub(crate) fn latest(segment: &[u8], from: usize, place: &Place) -> Option<Self> {
        let mut blocks = (from..segment.len()).step_by(BLOCK_BYTES).rev();
        blocks.find_map(|at| Self::parse(segment, at, place))
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let _checksum = decoder.u32()?;
        let (term, vote) = (Term(decoder.u64()?), NodeId(decoder.u64()?));
        let hard_state = HardState { term, vote: (decoder.u64()? != 0).then_some(vote) };
        Ok(Self { hard_state, last: EntryId::new(decoder.u64()?, decoder.u64()?) })
    }
}

/// Whether no batch has written this sector, or this part of one.
pub(crate) fn is_unwritten(sector: &[u8]) -> bool {
    const ZEROS: [u8; SECTOR_BYTES] = [0; SECTOR_BYTES];
    *sector == ZEROS[..sector.len()] || sector.starts_with(&ECHO_MAGIC)
}

/// Whether a later segment was begun.
pub(crate) fn is_continued(segment: &[u8], place: &Place) -> bool {
    let mark = seal(CONTINUED_MAGIC, &[], place, CONTINUED_AT);
    segment.get(CONTINUED_AT..).is_some_and(|rest| rest.starts_with(&mark))
}

/// Durably marks a segment as continued, and removes the echo after its batches, which end at `end`.
pub(crate) fn close(file: &dyn File, place: &Place, end: usize) -> Result<(), DiskError> {
    if (end as u64) < file.length()? {
        file.write_at(end as u64, &[0; SECTOR_BYTES])?;
    }
    file.write_at(CONTINUED_AT as u64, &seal(CONTINUED_MAGIC, &[], place, CONTINUED_AT))?;
    file.sync()
}

/// The magic, a checksum that also covers the place and the offset, and the content.
fn seal(magic: [u8; 8], content: &[u8], place: &Place, at: usize) -> Vec<u8> {
    let sum = crc32c::crc32c_append(place.checksum(), &(at as u64).to_le_bytes());
    [&magic[..], &crc32c::crc32c_append(sum, content).to_le_bytes(), content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Identity;

    const PLACE: Place =
        Place { identity: Identity { cluster: 1, member: 2, incarnation: 3 }, segment: 4 };
    const ECHO: Echo = Echo {
        hard_state: HardState { term: Term(5), vote: Some(NodeId(6)) },
        last: EntryId { term: Term(7), index: quorate_raft::LogIndex(8) },
    };

    /// Later releases read these bytes.
    #[test]
    fn the_marks_have_these_bytes() {
        let numbers = [5_u64, 6, 1, 7, 8].map(u64::to_le_bytes).concat();
        let block = ECHO.encode(&PLACE, 12_288);
        assert_eq!(block[..52], [&b"QRTECHO\x01"[..], &[71, 244, 92, 157], &numbers].concat());
        assert_eq!(block[52..], [0; BLOCK_BYTES - 52]);
        let mark = [&[0; 4608][..], b"QRTNEXT\x01", &[222, 61, 183, 190]].concat();
        assert!(is_continued(&mark, &PLACE));
        assert!(!is_continued(&mark, &Place { segment: 5, ..PLACE }));
    }

    #[test]
    fn an_echo_counts_only_in_its_place() {
        let block = ECHO.encode(&PLACE, 0);
        assert_eq!(Echo::parse(&block, 0, &PLACE), Some(ECHO));
        assert_eq!(Echo::parse(&block, 0, &Place { segment: 5, ..PLACE }), None);
        assert_eq!(Echo::parse(&block.repeat(2), BLOCK_BYTES, &PLACE), None);
    }

    #[test]
    fn fuzz_echo() {
        quorate_fuzz::fuzz(1, &[ECHO.encode(&PLACE, 0)], |input| {
            Echo::parse(input, 0, &PLACE).inspect(|echo| assert_eq!(*echo, ECHO)).is_some()
        });
    }
}

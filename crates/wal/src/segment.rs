//! The segment that is being written. A new segment keeps a spare's name until its header and its
//! checkpoint are durable, so a file with a segment's name always has both.

use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, File};
use quorate_raft::EntryId;

use crate::GROUP;
use crate::error::WalError;
use crate::file_names::segment_path;
use crate::format::{
    BLOCK_BYTES, BatchBuilder, BatchDirectory, ChainLink, HardStateCopy, Place,
    SEGMENT_HEADER_BYTES, SegmentHeader, Uncommitted,
};
use crate::marks::Echo;
use crate::record::{Base, RecordKind, encode_base};
use crate::spare::Spares;

/// The segment to which batches are appended.
pub(crate) struct OpenSegment {
    pub(crate) place: Place,
    pub(crate) file: Arc<dyn File>,
    /// The file's length.
    pub(crate) bytes: u32,
    /// Where the next batch begins.
    pub(crate) end: u32,
}

/// The content of a new segment.
pub(crate) struct SegmentStart<'a> {
    pub(crate) place: Place,
    pub(crate) base: &'a Base,
    pub(crate) link: ChainLink,
    pub(crate) hard_state: HardStateCopy,
    pub(crate) uncommitted: Uncommitted,
    /// Bytes of the batch that must fit after the checkpoint.
    pub(crate) batch_bytes: usize,
}

impl SegmentStart<'_> {
    /// Creates the segment durably. Returns it with the link for its first batch.
    pub(crate) fn begin(
        self,
        disk: &dyn Disk,
        directory: &Path,
        spares: &mut Spares,
    ) -> Result<(OpenSegment, ChainLink), WalError> {
        let Self { place, base, link, hard_state, uncommitted, batch_bytes } = self;
        let mut checkpoint = BatchBuilder::default();
        push_base(&mut checkpoint, base);
        let needed = SEGMENT_HEADER_BYTES + checkpoint.batch_bytes() + with_echo(batch_bytes);
        let needed = u32::try_from(needed).map_err(|_| WalError::RecordTooLarge {
            bytes: needed,
            bytes_max: u32::MAX as usize,
        })?;
        let spare = spares.take(place.segment, needed)?;
        let header = SegmentHeader { place, segment_bytes: u64::from(spare.bytes) };
        let mut bytes = header.encode();
        let offset = u32::try_from(bytes.len()).expect("a header is two blocks");
        let (batch, checkpoint) = checkpoint.finish(&place, offset, link, hard_state, uncommitted);
        bytes.extend(batch);
        let echo = Echo { hard_state: hard_state.state, last: base.last };
        echo.append_to(&mut bytes, &place, checkpoint.end());
        spare.file.write_durable_at(0, &bytes)?;
        disk.rename(&spare.path, &segment_path(directory, place.segment))?;
        disk.sync_directory(directory)?;
        let end = offset + checkpoint.batch_bytes;
        let segment = OpenSegment { place, bytes: spare.bytes, file: spare.file, end };
        Ok((segment, ChainLink::after(&checkpoint)))
    }
}

impl OpenSegment {
    /// Whether a batch of this many bytes fits, with its echo.
    pub(crate) fn fits(&self, batch_bytes: usize) -> bool {
        with_echo(batch_bytes) <= (self.bytes - self.end) as usize
    }

    /// Writes a batch that fits, durably. The log ends with `last` afterwards.
    pub(crate) fn write(
        &mut self,
        batch: BatchBuilder,
        link: ChainLink,
        hard_state: HardStateCopy,
        uncommitted: Uncommitted,
        last: EntryId,
    ) -> Result<BatchDirectory, WalError> {
        let (mut bytes, directory) =
            batch.finish(&self.place, self.end, link, hard_state, uncommitted);
        assert!(self.fits(bytes.len()), "a batch that does not fit begins a new segment");
        let echo = Echo { hard_state: hard_state.state, last };
        echo.append_to(&mut bytes, &self.place, directory.end());
        self.file.write_durable_at(u64::from(self.end), &bytes)?;
        self.end += directory.batch_bytes;
        Ok(directory)
    }
}

/// The bytes that the write of a batch takes.
fn with_echo(batch_bytes: usize) -> usize {
    batch_bytes + BLOCK_BYTES
}

/// Adds a base record. Returns its length.
pub(crate) fn push_base(batch: &mut BatchBuilder, base: &Base) -> usize {
    batch.push(RecordKind::Base, GROUP, base.snapshot.last, |out| encode_base(base, out))
}

//! Writes batches into a row of segment files, and removes freed files. It knows no groups.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, DiskError, File};

use super::FORMAT_VERSION;
use super::frame::Frame;
use crate::config::WalConfig;
use crate::error::WalError;
use crate::file_names::{segment_path, spare_path};
use crate::format::{
    BATCH_BYTES_MAX, ChainLink, Place, SEGMENT_HEADER_BYTES, SegmentHeader, as_u32,
};
use crate::marks;
use crate::pending::check_record;
use crate::segment::OpenSegment;
use crate::spare::Spares;

/// The files of a log.
pub(super) struct Segments {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    spares_max: usize,
    pub(super) spares: Spares,
}

/// Where the next batch goes.
pub(super) struct Tip {
    pub(super) segment: OpenSegment,
    pub(super) link: ChainLink,
    /// The label of the last batch, which the next batch in this segment carries.
    pub(super) echo: Vec<u8>,
    /// Whether the segment is marked as continued, in a copy that lacks the next one.
    pub(super) is_continued: bool,
}

/// The encoded parts of a batch.
#[derive(Clone, Copy)]
pub(super) struct Content<'a> {
    pub(super) directory: &'a [u8],
    pub(super) body: &'a [u8],
}

/// The size of a segment in use.
#[derive(Clone, Copy)]
pub(super) struct Fill {
    /// The file's length.
    pub(super) bytes: u32,
    /// Where its durable batches end.
    pub(super) end: u32,
}

impl Segments {
    pub(super) fn new(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        config: &WalConfig,
        spares: Vec<u32>,
    ) -> Self {
        Self {
            disk: Arc::clone(disk),
            directory: directory.into(),
            spares_max: config.spare_segments_max,
            spares: Spares::new(Arc::clone(disk), directory, config, spares),
        }
    }

    /// Durably writes a batch, in a new segment if it does not fit.
    pub(super) fn write(&mut self, tip: &mut Tip, content: Content<'_>) -> Result<Frame, WalError> {
        let Tip { segment, link, echo, is_continued } = tip;
        let frame = content.frame(*link, segment.end as usize, echo.len());
        if *is_continued || frame.write_end() > segment.bytes as usize {
            return self.write_to_next(tip, content);
        }
        let (label, next) = frame.label(&segment.place, content.directory);
        let bytes = frame.encode(&label, content.body, echo);
        segment.file.write_durable_at(u64::from(segment.end), &bytes)?;
        (segment.end, *link, *echo) = (as_u32(frame.end()), next, label);
        Ok(frame)
    }

    /// Durably writes a batch as the first of a new segment.
    pub(super) fn write_to_next(
        &mut self,
        tip: &mut Tip,
        content: Content<'_>,
    ) -> Result<Frame, WalError> {
        let place = Place { segment: tip.segment.place.segment + 1, ..tip.segment.place };
        let (next, frame) = self.begin(place, tip.link, content)?;
        let full = std::mem::replace(tip, next).segment;
        mark_continued(&*full.file, &full.place)?;
        Ok(frame)
    }

    /// Creates a segment. It gets its name only once its header and its first batch are durable.
    pub(super) fn begin(
        &mut self,
        place: Place,
        link: ChainLink,
        content: Content<'_>,
    ) -> Result<(Tip, Frame), WalError> {
        let frame = content.frame(link, SEGMENT_HEADER_BYTES, 0);
        check_record(frame.write_end(), BATCH_BYTES_MAX)?;
        let end = as_u32(frame.end());
        let spare = self.spares.take(place.segment, as_u32(frame.write_end()))?;
        let header = SegmentHeader { place, segment_bytes: u64::from(spare.bytes) };
        let (echo, link) = frame.label(&place, content.directory);
        let batch = frame.encode(&echo, content.body, &[]);
        spare.file.write_durable_at(0, &[header.encode_as(FORMAT_VERSION), batch].concat())?;
        self.disk.rename(&spare.path, &segment_path(&self.directory, place.segment))?;
        self.disk.sync_directory(&self.directory)?;
        let segment = OpenSegment { place, file: spare.file, bytes: spare.bytes, end };
        Ok((Tip { segment, link, echo, is_continued: false }, frame))
    }

    /// Removes or recycles the file of a freed segment. A crash may undo this, which is harmless:
    /// a start reads no segment that the last batch has freed.
    pub(super) fn remove(&mut self, segment: u32) -> Result<(), DiskError> {
        let path = segment_path(&self.directory, segment);
        if !self.disk.exists(&path)? {
            return Ok(());
        }
        if self.spares.count() >= self.spares_max || self.spares.has(segment) {
            return self.disk.remove(&path);
        }
        self.disk.rename(&path, &spare_path(&self.directory, segment))?;
        // The old name must be gone for good before the file becomes another segment.
        self.disk.sync_directory(&self.directory)?;
        self.spares.recycle(segment);
        Ok(())
    }
}

impl Tip {
    pub(super) fn number(&self) -> u32 {
        self.segment.place.segment
    }

    pub(super) fn fill(&self) -> Fill {
        Fill { bytes: self.segment.bytes, end: self.segment.end }
    }
}

impl Content<'_> {
    fn frame(self, link: ChainLink, start: usize, carried_bytes: usize) -> Frame {
        Frame {
            link,
            start,
            directory_bytes: self.directory.len(),
            body_bytes: self.body.len(),
            carried_bytes,
        }
    }
}

/// Durably marks a segment as continued. Its last echo stays, because no batch carries it.
pub(super) fn mark_continued(file: &dyn File, place: &Place) -> Result<(), DiskError> {
    // With an end beyond the file, `close` erases nothing.
    marks::close(file, place, usize::MAX)
}

//! Puts a snapshot into the engine: as finished tables if it has them, and otherwise row by row from
//! its file.
//!
//! A snapshot can be larger than the write buffer, and other ranges must not wait for it. So it is installed
//! in steps, between their entries, and a flush may store any of those steps:
//!
//! 1. Replace the record, and mark it as `replacing` the old span. Readers no longer see the replica.
//! 2. Delete the old rows in that span.
//! 3. Give the tables to the engine, or copy the rows in slices.
//! 4. Clear the mark.
//!
//! A start that finds the mark begins again from the file. The mark keeps the *old* span: if the replica
//! had the keys from `a` to `z`, and the snapshot ends at `m`, the rows from `m` on must still be deleted.
//!
//! A range of 8 MiB or more arrives as tables, from format level 3 on. Copied rows fill at most
//! half of the write buffer, and a move pauses between the slices.

use bytes::Bytes;
use quorate_range_engine::SortedTables;
use quorate_range_placement::RangeId;

use super::Applier;
use super::lifecycle::Rows;
use crate::error::HostError;
use crate::snapshot_file::{SnapshotName, SnapshotRows};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copying {
    More,
    /// The next step needs a flush first.
    AfterFlush,
    Complete,
}

pub(super) struct Installation {
    range: RangeId,
    source: StagedRows,
    /// The engine's key from which old rows remain; `None` once all are deleted.
    delete_from: Option<Bytes>,
}

enum StagedRows {
    File(SnapshotRows),
    Tables(Box<SortedTables>),
    /// The engine has got the tables.
    Ingested,
}

impl Applier {
    /// Hides the replica from readers, and notes which rows the snapshot replaces.
    pub(crate) fn begin_installation(
        &mut self,
        name: SnapshotName,
        tables: Option<Box<SortedTables>>,
    ) -> Result<Copying, HostError> {
        debug_assert!(self.installation.is_none(), "two snapshots are installed at once");
        let range = name.range;
        let (mut record, file) = self.snapshots.read(name)?;
        record.upgrade_engine(&self.writer);
        self.unpublished.insert(range);
        self.stranded.remove(&range);
        let old = self.records.get(&range);
        // The rows are the same, and the left neighbour may take them at any moment.
        if let Some(old) = old
            && old.is_frozen_in(record.descriptor.generation)
            && !old.has_rows_in(&self.writer.lost_spans())
        {
            self.records.insert(range, record);
            return Ok(Copying::Complete);
        }
        // The old span is wider if the snapshot skips splits, and narrower if it skips a merge.
        let old = old.unwrap_or(&record);
        let mut replaced = old.replacing.as_ref().unwrap_or(&old.descriptor.span).clone();
        // An outdated copy may have removed its right half already.
        let right = old.absorbs().filter(|right| self.records.contains_key(right));
        if let Some(right) = right.filter(|_| replaced.end < record.descriptor.span.end) {
            replaced.end = self.bury(right, Rows::Inherited).descriptor.span.end.clone();
        }
        record.replacing = Some(replaced);
        self.records.insert(range, record);
        let source = tables.map_or(StagedRows::File(file), StagedRows::Tables);
        self.installation = Some(Installation { range, source, delete_from: Some(Bytes::new()) });
        Ok(Copying::More)
    }

    /// Deletes some of the old rows, or else adds some of the new ones.
    pub(crate) fn copy_slice(&mut self) -> Result<Copying, HostError> {
        let mut installation = self.installation.take().expect("an installation has begun");
        let range = installation.range;
        let mut next = Copying::More;
        if let Some(from) = &installation.delete_from {
            let span = self.running(range).replacing.clone().expect("the first step set it");
            installation.delete_from = self.delete_slice(range, &span, from)?;
        } else {
            next = self.add_rows(&mut installation.source)?;
        }
        if next == Copying::Complete {
            let record = &self.records[&range];
            self.states.journal().add_replica(&record.descriptor.span, &record.state);
            self.running(range).replacing = None;
            self.unpublished.insert(range);
        } else {
            self.installation = Some(installation);
        }
        Ok(next)
    }

    fn add_rows(&mut self, source: &mut StagedRows) -> Result<Copying, HostError> {
        if let StagedRows::File(file) = source {
            let rows = file.read_rows()?;
            let next = if rows.is_empty() { Copying::Complete } else { Copying::More };
            rows.into_iter().for_each(|(key, value)| self.writer.put(key, value));
            return Ok(next);
        }
        if let StagedRows::Tables(tables) = std::mem::replace(source, StagedRows::Ingested) {
            self.writer.ingest(*tables);
        }
        // Until that flush, readers of the replica would find no rows.
        Ok(if self.writer.is_ingesting() { Copying::AfterFlush } else { Copying::Complete })
    }
}

//! Applies the entries and snapshots of all ranges to the engine's write buffer.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use quorate_engine::{Sealed, View, Writer};
use quorate_raft::{Entry, LogIndex, Payload};
use quorate_range_mvcc as mvcc;
use quorate_range_placement::{Descriptor, NodeNumber, RangeId, Span, system};

use crate::command::{Command, Guarded, Outcome};
use crate::error::HostError;
use crate::flush_count::FlushCount;
use crate::record::{Record, read_rows};
use crate::request::{Refusal, Reply};
use crate::snapshot_file::{SnapshotFile, SnapshotFiles, SnapshotName};
use crate::states::States;

pub(crate) enum ApplyJob {
    Entries {
        range: RangeId,
        entries: Vec<(Entry, Option<Reply<Outcome>>)>,
        bytes: usize,
    },
    /// Does the next step of installing a snapshot.
    CopySlice(SnapshotName),
    /// Fixes a view of a range for a peer.
    Export {
        range: RangeId,
        to: NodeNumber,
        transfer: u64,
    },
    Seal,
}

pub(crate) enum ApplyDone {
    Applied {
        descriptor: Arc<Descriptor>,
        index: LogIndex,
        bytes: usize,
    },
    /// Comes before the `Applied` that covers the split's entry at `index`.
    Split {
        left: Arc<Descriptor>,
        index: LogIndex,
        right: Box<Record>,
    },
    Copied(SnapshotName, Copying),
    Exported {
        to: NodeNumber,
        transfer: u64,
        export: Option<Arc<Export>>,
    },
    Sealed(Flush),
}

/// A sealed write buffer, and how far it takes the ranges that have changed.
pub(crate) struct Flush {
    pub(crate) buffer: Sealed,
    pub(crate) count: FlushCount,
    pub(crate) applied: Vec<(RangeId, LogIndex)>,
}

/// A replica at one moment, as the source of a snapshot.
pub(crate) struct Export {
    pub(crate) record: Record,
    pub(crate) rows: View,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Copying {
    More,
    Complete,
}

/// A snapshot on its way from its file into the engine.
struct Installation {
    file: SnapshotFile,
    /// The engine's key from which old rows remain; `None` once all are deleted.
    delete_from: Option<Bytes>,
}

pub(crate) struct Applier {
    writer: Writer,
    pub(crate) flush_count: FlushCount,
    records: BTreeMap<RangeId, Record>,
    /// Ranges that readers do not see in their latest state.
    unpublished: BTreeSet<RangeId>,
    /// Ranges whose records the next seal must store.
    unsealed: BTreeSet<RangeId>,
    states: States,
    snapshots: SnapshotFiles,
    installation: Option<Installation>,
    slice_bytes: usize,
}

impl Applier {
    pub(crate) fn open(
        mut writer: Writer,
        states: States,
        snapshots: SnapshotFiles,
        slice_bytes: usize,
    ) -> Result<Self, HostError> {
        let records = Record::load_all(&writer)?;
        states.publish(&mut writer, records.iter());
        Ok(Self {
            flush_count: FlushCount::of_engine(&writer)?,
            writer,
            records: records.into_iter().map(|record| (record.id(), record)).collect(),
            unpublished: BTreeSet::new(),
            unsealed: BTreeSet::new(),
            states,
            snapshots,
            installation: None,
            slice_bytes,
        })
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    pub(crate) fn record(&self, range: RangeId) -> Option<&Record> {
        self.records.get(&range)
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.writer.buffered_bytes()
    }

    pub(super) fn work(
        &mut self,
        jobs: impl Iterator<Item = ApplyJob>,
    ) -> Result<Vec<ApplyDone>, HostError> {
        let (mut done, mut answers) = (Vec::new(), Vec::new());
        for job in jobs {
            let result = match job {
                ApplyJob::Entries { range, entries, bytes } => {
                    for (entry, reply) in entries {
                        let outcome = self.apply(range, &entry, &mut done)?;
                        answers.extend(reply.map(|reply| (reply, outcome)));
                    }
                    self.unpublished.insert(range);
                    let Record { descriptor, applied, .. } = &self.records[&range];
                    let (descriptor, index) = (Arc::clone(descriptor), applied.last.index);
                    ApplyDone::Applied { descriptor, index, bytes }
                }
                ApplyJob::CopySlice(name) => ApplyDone::Copied(name, self.copy_slice(name)?),
                ApplyJob::Export { range, to, transfer } => {
                    ApplyDone::Exported { to, transfer, export: self.export(range) }
                }
                ApplyJob::Seal => {
                    self.flush_count.0 += 1;
                    self.flush_count.store(&mut self.writer);
                    ApplyDone::Sealed(self.seal())
                }
            };
            done.push(result);
        }
        // A proposer removes its marks when it has the answer, so readers must see the rows first.
        self.publish();
        for (reply, outcome) in answers {
            let _ = reply.send(outcome.ok_or(Refusal::Moved));
        }
        Ok(done)
    }

    /// Returns `None` if the entry has no command, or if it is refused.
    fn apply(
        &mut self,
        range: RangeId,
        entry: &Entry,
        done: &mut Vec<ApplyDone>,
    ) -> Result<Option<Outcome>, HostError> {
        let record = self.records.get_mut(&range).expect("a running replica has a record");
        assert_eq!(entry.id.index, record.applied.last.index.next(), "range {range} skips entries");
        assert!(record.replacing.is_none(), "range {range} applies an entry to half a snapshot");
        record.applied.last = entry.id;
        let Guarded { term, generation, command } = match &entry.payload {
            Payload::Command { data, .. } => Guarded::decode(data)?,
            Payload::Configuration { configuration, .. } => {
                record.configure(configuration);
                return Ok(None);
            }
            Payload::Empty => return Ok(None),
        };
        if term != entry.id.term || generation != record.descriptor.generation {
            return Ok(None);
        }
        Ok(Some(match command {
            Command::Data(command) => {
                let span = &record.descriptor.span;
                Outcome::Data(mvcc::apply(&mut self.writer, span, &mut record.state, &command)?)
            }
            Command::System(command) => Outcome::System(system::apply(&mut self.writer, &command)?),
            Command::Split { key, right, left_bytes } => {
                let Some(right) = record.split_off(&mut self.writer, key, right, left_bytes)?
                else {
                    return Ok(None);
                };
                let (left, index) = (Arc::clone(&record.descriptor), entry.id.index);
                self.unpublished.insert(right.id());
                let earlier = self.records.insert(right.id(), right.clone());
                assert!(earlier.is_none(), "no snapshot creates a range within a local one");
                done.push(ApplyDone::Split { left, index, right: Box::new(right) });
                Outcome::Split
            }
        }))
    }

    fn publish(&mut self) {
        let changed = mem::take(&mut self.unpublished);
        self.states.publish(&mut self.writer, changed.iter().map(|range| &self.records[range]));
        self.unsealed.extend(changed);
    }

    /// Adds the records to the buffer, so that a flush stores one moment of the apply order.
    pub(crate) fn seal(&mut self) -> Flush {
        self.publish();
        let mut applied = Vec::new();
        for range in mem::take(&mut self.unsealed) {
            let record = &self.records[&range];
            record.store(&mut self.writer);
            if record.replacing.is_none() {
                applied.push((range, record.applied.last.index));
            }
        }
        Flush { buffer: self.writer.seal(), count: self.flush_count, applied }
    }

    fn export(&mut self, range: RangeId) -> Option<Arc<Export>> {
        self.publish();
        let (_, rows) = self.states.view(range)?;
        Some(Arc::new(Export { record: self.records[&range].clone(), rows }))
    }

    /// Does one step of an installation. Other ranges apply entries between the steps, and a flush
    /// may store any of them. The record then tells the next start to begin again.
    pub(crate) fn copy_slice(&mut self, name: SnapshotName) -> Result<Copying, HostError> {
        let range = name.range;
        self.unpublished.insert(range);
        // 1. Hide the replica from readers. Its old span may be wider, if it skips splits.
        let Some(installation) = &mut self.installation else {
            let (mut record, file) = self.snapshots.read(name)?;
            let old = self.records.get(&range).unwrap_or(&record);
            record.replacing = Some(old.replacing.as_ref().unwrap_or(&old.descriptor.span).clone());
            self.records.insert(range, record);
            self.installation = Some(Installation { file, delete_from: Some(Bytes::new()) });
            return Ok(Copying::More);
        };
        let record = self.records.get_mut(&range).expect("the first step wrote it");
        let span = record.replacing.as_ref().expect("one installation runs at a time");
        // 2. Delete the old rows.
        if let Some(from) = &installation.delete_from {
            let rows = read_rows(&self.writer, range, span, from, self.slice_bytes)?;
            installation.delete_from = rows.last().map(|(key, _)| Span::of_key(key).end);
            rows.into_iter().for_each(|(key, _)| self.writer.delete(Bytes::copy_from_slice(&key)));
            return Ok(Copying::More);
        }
        // 3. Copy the new rows.
        let rows = installation.file.read_rows()?;
        if rows.is_empty() {
            (record.replacing, self.installation) = (None, None);
            return Ok(Copying::Complete);
        }
        rows.into_iter().for_each(|(key, value)| self.writer.put(key, value));
        Ok(Copying::More)
    }
}

//! Disk work that must delay neither the log nor applying.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{Entry, GroupId, Load, LoadId, LogIndex};
use quorate_range_engine::{KeptTables, SortedTables};
use quorate_range_mvcc::{SplitPoint, split_point, stored_bytes};
use quorate_range_placement::{FormatLevel, NodeNumber, RangeId, Span};
use quorate_replica::repair::{ANSWER_BYTES, RepairEvent};
use quorate_wal::WalError;
use quorate_wal::shared::SharedReader;

use super::Export;
use super::staging::Staging;
use crate::config::Config;
use crate::error::HostError;
use crate::loan::{LoanAnswer, remove_changes};
use crate::message::{LogDescription, Message, Transfer};
use crate::record::{Record, read_rows};
use crate::request::{News, Refusal, Reply, SplitAt};
use crate::snapshot_file::SnapshotFiles;
use crate::states::States;

pub(crate) enum FileJob {
    Load(RangeId, Load),
    /// Adds the readable entries from `from` to `through` to an answer for a peer's repair.
    Lend {
        to: NodeNumber,
        range: RangeId,
        round: u64,
        log: Box<LogDescription>,
        from: LogIndex,
        through: LogIndex,
    },
    Mend(RangeId, Entry),
    /// Answers [`LoanStep::Compare`](crate::LoanStep::Compare) for the first of these entries.
    Compare {
        range: RangeId,
        from: LogIndex,
        through: LogIndex,
        spans: Vec<Span>,
        reply: Reply<LoanAnswer>,
    },
    /// Searches the next segment of the log for damage.
    Scrub,
    ReadRows {
        to: NodeNumber,
        transfer: u64,
        export: Arc<Export>,
        from: Bytes,
        bytes: usize,
    },
    BeginSnapshot(Box<Record>),
    /// Adds rows to the snapshot. Without rows, completes it.
    StageRows(Vec<(Bytes, Bytes)>),
    RemoveSnapshot,
    Measure {
        range: RangeId,
        part: Span,
        at: SplitAt,
        reply: Reply<Option<SplitPoint>>,
    },
}

pub(crate) enum FileDone {
    Loaded {
        range: RangeId,
        load: LoadId,
        entries: Vec<Entry>,
    },
    Repair(RangeId, RepairEvent),
    Send(NodeNumber, Message),
    /// After the last rows, it may have their tables.
    Staged(Option<Box<SortedTables>>),
    News(News),
}

pub(crate) struct FileWorker {
    log: SharedReader,
    states: States,
    snapshots: SnapshotFiles,
    staging: Option<Staging>,
    /// The tables that the file of the staged snapshot lists.
    kept_tables: Option<KeptTables>,
    ingest_bytes_min: u64,
    scrubbed_last: u32,
    done: Vec<FileDone>,
}

impl FileWorker {
    pub(crate) fn new(
        log: SharedReader,
        states: States,
        snapshots: SnapshotFiles,
        config: &Config,
    ) -> Self {
        let ingest_bytes_min = config.ingest_bytes_min;
        Self {
            log,
            states,
            snapshots,
            staging: None,
            kept_tables: None,
            ingest_bytes_min,
            scrubbed_last: 0,
            done: Vec::new(),
        }
    }

    pub(super) fn work(
        &mut self,
        mut jobs: impl Iterator<Item = FileJob>,
    ) -> Result<Vec<FileDone>, HostError> {
        jobs.try_for_each(|job| self.run(job))?;
        Ok(std::mem::take(&mut self.done))
    }

    fn run(&mut self, job: FileJob) -> Result<(), HostError> {
        match job {
            FileJob::Load(range, load) => {
                let Load { id, from, to, bytes_max } = load;
                if let Some(entries) = self.read(range, from, to, bytes_max, Some(load))? {
                    self.done.push(FileDone::Loaded { range, load: id, entries });
                }
            }
            FileJob::Lend { to, range, round, mut log, from, through } => {
                log.entries.extend(
                    self.read(range, from, through, ANSWER_BYTES, None)?.unwrap_or_default(),
                );
                self.done.push(FileDone::Send(to, Message::answer_log(range, round, log)));
            }
            FileJob::Mend(range, entry) => {
                let event = match self.log.mend(GroupId(range.0), &entry)? {
                    true => RepairEvent::EntryMended(entry.id),
                    false => RepairEvent::EntriesUnusable { through: entry.id.index },
                };
                self.done.push(FileDone::Repair(range, event));
            }
            FileJob::Compare { range, from, through, mut spans, reply } => {
                let entries =
                    self.read(range, from, through, ANSWER_BYTES, None)?.unwrap_or_default();
                entries.iter().try_for_each(|entry| remove_changes(entry, &mut spans))?;
                let answer =
                    entries.last().map(|last| LoanAnswer::Unchanged { through: last.id, spans });
                let _ = reply.send(answer.ok_or(Refusal::Moved));
            }
            FileJob::Scrub => self.scrub()?,
            FileJob::ReadRows { to, transfer, export, from, bytes } => {
                let range = &export.record.descriptor;
                let rows = read_rows(&export.rows, range.id, &range.span, &from, bytes)?;
                let answer = Transfer::Rows { last: export.record.applied.last, from, rows };
                self.done.push(FileDone::Send(to, Message::Transfer(transfer, answer)));
            }
            FileJob::BeginSnapshot(record) => {
                let is_large = record.state.bytes() >= self.ingest_bytes_min;
                let tables = (is_large && record.state.level() >= FormatLevel::THREE)
                    .then(|| self.states.begin_tables());
                self.staging = Some(Staging::begin(&self.snapshots, &record, tables)?);
            }
            FileJob::StageRows(rows) if rows.is_empty() => {
                let staging = self.staging.take().expect("rows follow their record");
                let (tables, kept) = staging.finish(&self.snapshots)?.unzip();
                self.kept_tables = kept;
                self.done.push(FileDone::Staged(tables.map(Box::new)));
            }
            FileJob::StageRows(rows) => {
                let staging = self.staging.as_mut().expect("rows follow their record");
                staging.add(&self.snapshots, &rows)?;
                self.done.push(FileDone::Staged(None));
            }
            FileJob::RemoveSnapshot => {
                self.staging = None;
                self.snapshots.clear()?;
                self.kept_tables.take().into_iter().for_each(KeptTables::release);
            }
            FileJob::Measure { range, part, at, reply } => {
                let _ = reply.send(self.measure(range, part, at)?);
            }
        }
        Ok(())
    }

    /// Reads entries; none if the log has discarded them. Reports a damaged one, and returns `None`.
    fn read(
        &mut self,
        range: RangeId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
        load: Option<Load>,
    ) -> Result<Option<Vec<Entry>>, HostError> {
        match self.log.read_intact(GroupId(range.0), from, to, bytes_max) {
            Ok(entries) => Ok(Some(entries)),
            Err(WalError::OutOfRange { .. }) => Ok(Some(Vec::new())),
            Err(error) => {
                let entry = error.damaged_entry().ok_or(error)?;
                self.done.push(FileDone::Repair(range, RepairEvent::EntryDamaged { entry, load }));
                Ok(None)
            }
        }
    }

    fn scrub(&mut self) -> Result<(), HostError> {
        let segments = self.log.segments();
        let next = self.scrubbed_last + 1;
        self.scrubbed_last = if segments.contains(&next) { next } else { *segments.start() };
        let found = self.log.inspect_all(self.scrubbed_last)?;
        self.done.extend(found.restored.into_iter().map(News::CopyRestored).map(FileDone::News));
        for (group, found) in found.groups {
            let holes = found
                .damaged
                .into_iter()
                .map(|entry| RepairEvent::EntryDamaged { entry, load: None });
            let lost =
                found.unusable_through.map(|through| RepairEvent::EntriesUnusable { through });
            self.done
                .extend(holes.chain(lost).map(|event| FileDone::Repair(RangeId(group.0), event)));
        }
        Ok(())
    }

    fn measure(
        &self,
        range: RangeId,
        part: Span,
        at: SplitAt,
    ) -> Result<Result<Option<SplitPoint>, Refusal>, HostError> {
        let Some((applied, rows)) = self.states.view(range) else { return Ok(Err(Refusal::Moved)) };
        Ok(match at {
            _ if !applied.descriptor.span.covers(&part) => Err(Refusal::Moved),
            SplitAt::Size(bytes) => Ok(split_point(&rows, &part, bytes)?),
            SplitAt::Key(key) if part.contains(&key) => {
                let left_bytes = stored_bytes(&rows, &Span::new(part.start, key.clone()))?;
                Ok(Some(SplitPoint { key, left_bytes }))
            }
            SplitAt::Key(_) => Err(Refusal::Moved),
        })
    }
}

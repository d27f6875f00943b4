//! Creates and opens the data of a node: `log/`, `data/` and `snapshots/`.
//!
//! Log and engine are written apart, so a crash can leave them at different moments. The engine is never
//! ahead, because a flush waits for the log. A start completes what the crash has interrupted:
//!
//! | it finds | cause | it does |
//! |---|---|---|
//! | a log that begins after its record | a snapshot was being installed | installs it from its file |
//! | a half-replaced record | the same | the same |
//! | a log without a record, and a snapshot's file | the same, for a new replica | the same |
//! | a log without a record, and a tombstone | a removal was flushed | drops the log |
//! | any other log without a record | a split was not flushed | keeps the log dormant |
//! | a record without a log, or a log with a lower count of flushes | damage | fails |
//! | the same on a doubtful node | a backup copied the log before the engine | begins those logs again at their records |
//! | a log without its last segments, on a doubtful node | they began during the backup | continues the log |
//! | the same, and a range has no other replica | the same, or they are lost | fails, until an operator vouches |
//! | a missing table, or a log that begins after its record without such a file | damage, or a flush during a backup | fails: the rows are in no file |

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_disk::Disk;
use quorate_raft::GroupId;
use quorate_range_engine::{Engine, Flusher};
use quorate_range_mvcc::Journal;
use quorate_range_mvcc::RangeState;
use quorate_range_placement::{FormatLevel, Process, RangeId, ReplicaId, Roster, system};
use quorate_wal::shared::{GroupLog, GroupWrite, MissingEnd, Opened, Opening, SharedWal};
use quorate_wal::{Identity, WalError};

use crate::config::Config;
use crate::error::HostError;
use crate::flush_count::{self, CountFile, FlushCount};
use crate::host::Host;
use crate::record::Record;
use crate::request::News;
use crate::snapshot_file::{SnapshotFiles, SnapshotName, clear_directory};
use crate::states::States;
use crate::workers::{Applier, Copying, FileWorker, Worker};

/// A node and its data.
#[derive(Clone)]
pub struct Setup {
    pub disk: Arc<dyn Disk>,
    /// The directory on it.
    pub directory: PathBuf,
    /// The latest roster that the node has stored. It must name the node.
    pub roster: Roster,
    /// This run of the node.
    pub process: Process,
    /// Its limits.
    pub config: Config,
    /// Whether the data was copied.
    pub origin: Origin,
}

/// Where a node's data comes from. By default, the node has written it in place.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// Whether it may be an outdated copy.
    pub trust: Trust,
    /// The cluster that its log names, if it was separated from that one.
    pub log_cluster: Option<u64>,
}

/// How far a node can rely on its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// It has all that the node has written.
    #[default]
    Full,
    /// It may be an outdated copy.
    Doubtful,
    /// It may be outdated too, but an operator has given up the writes that no running node has.
    VouchedFor,
}

/// The parts of a node that has opened its data.
pub struct Started {
    /// Decides.
    pub host: Host,
    /// One for each lane, in the order of [`Lane::ALL`](crate::Lane::ALL).
    pub workers: [Worker; 4],
    /// For readers.
    pub states: States,
}

impl Trust {
    fn missing_end(self) -> MissingEnd {
        match self {
            Self::Full => MissingEnd::Refused,
            Self::Doubtful => MissingEnd::AtPeers,
            Self::VouchedFor => MissingEnd::GivenUp,
        }
    }
}

impl Setup {
    fn identity(&self) -> Identity {
        let node = self.roster.node(self.process.node).expect("the cluster names this node");
        let cluster = self.origin.log_cluster.unwrap_or(self.roster.cluster);
        Identity { cluster, member: node.number.0.into(), incarnation: node.incarnation }
    }
}

/// Writes the first replicas of a founder, or none for a node that joins later.
///
/// This **replaces any earlier data**, so that it can be repeated after a crash.
/// The caller must record durably that it has returned, before the first [`start`].
///
/// # Errors
/// If the disk fails.
pub fn found(setup: &Setup) -> Result<(), HostError> {
    let Setup { disk, directory, roster, process, config, .. } = setup;
    let log = directory.join("log");
    let data = directory.join("data");
    for directory in [&log, &data] {
        disk.create_directory(directory)?;
        clear_directory(&**disk, directory)?;
    }
    let mut log = SharedWal::create(Arc::clone(disk), &log, setup.identity(), config.log)?;
    log.append(&[FlushCount::create_in_log()])?;
    let mut engine = Engine::create(Arc::clone(disk), &data, config.engine)?;
    for descriptor in [(*roster.system).clone(), roster.first_range()] {
        if !roster.is_first() || descriptor.replica_on(process.node).is_none() {
            continue;
        }
        if descriptor.id == RangeId::SYSTEM {
            system::found(&mut engine.writer, roster);
        }
        let mut record = Record::new(descriptor, RangeState::default());
        record.state.raise_level(roster.level);
        record.upgrade_engine(&engine.writer);
        record.store(&mut engine.writer);
        log.append(&[record.create_log()])?;
    }
    Ok(engine.flusher.flush(engine.writer.seal())?)
}

/// Opens the data of a node. `now_ms` reads the clock that the host will get.
///
/// # Errors
/// If the disk fails, or the data is missing, damaged beyond the log's repair, or too new.
pub fn start(setup: &Setup, now_ms: impl FnOnce() -> u64) -> Result<Started, HostError> {
    let Setup { disk, directory, process, config, .. } = setup;
    let snapshots = SnapshotFiles::open(Arc::clone(disk), directory, config)?;
    let (Engine { writer, mut flusher, reader }, kept_tables) = snapshots.open_engine()?;
    let states = States::new(reader, Journal::new(config.journal_bytes));
    let mut applier =
        Applier::open(process.node, writer, states.clone(), snapshots.clone(), config.clone())?;
    let count_file = CountFile::new(disk, &directory.join("data"));
    applier.flush_count = applier.flush_count.max(count_file.read()?);

    // Open the log, and check that it is not older than the engine.
    let flushed = applier.records().map(|record| (GroupId(record.id().0), record.applied.clone()));
    let opening = Opening {
        states: flushed.collect(),
        records_written: setup.roster.level >= FormatLevel::FOUR,
        missing_end: setup.origin.trust.missing_end(),
    };
    let log = directory.join("log");
    let mut opened =
        match SharedWal::open(Arc::clone(disk), &log, setup.identity(), config.log, &opening) {
            Err(WalError::NoLog { .. }) => return Err(HostError::LogLost(log)),
            Err(WalError::LastCopyDamaged { .. }) => return Err(HostError::LastCopyCut(log)),
            opened => opened?,
        };
    if setup.origin.trust != Trust::Full {
        catch_up_with_engine(&mut opened, &applier)?;
    }
    let count = opened.groups.remove(&flush_count::GROUP).as_ref().map(FlushCount::of_log);
    applier.flush_count =
        count.filter(|count| *count >= applier.flush_count).ok_or(HostError::LogLost(log))?;
    let mut logs =
        BTreeMap::from_iter(opened.groups.into_iter().map(|(id, log)| (RangeId(id.0), log)));
    // A flush waits for the log, so the log knows every flushed range.
    if let Some(record) = applier.records().find(|record| !logs.contains_key(&record.id())) {
        return Err(HostError::Mismatch(record.id()));
    }
    // Complete the snapshots and removals that a crash has interrupted.
    for (&range, log) in &logs {
        if !is_removed(range, log, &applier)
            && let Some(name) = interrupted_snapshot(range, applier.record(range), log, &snapshots)?
        {
            install(name, &mut applier, &mut flusher, config)?;
        }
    }
    snapshots.clear()?;
    kept_tables.release();
    let removed = logs.extract_if(.., |&range, log| is_removed(range, log, &applier));
    let drops =
        Vec::from_iter(removed.map(|(range, _)| GroupWrite::Drop { group: GroupId(range.0) }));
    if !drops.is_empty() {
        opened.log.append(&drops)?;
    }

    // Doubts and fences must be in place before any replica takes its first step.
    let mut host = Host::new(config.clone(), *process, logs, opened.log.bytes(), now_ms());
    if setup.origin.trust != Trust::Full {
        applier.is_doubtful = true;
        host.begin_doubt();
    }
    applier.records().for_each(|record| host.start_flushed(record));
    applier.fence_damaged_replicas().into_iter().for_each(|(range, lost)| host.fence(range, lost));
    if applier.buffered_bytes() > 0 {
        // Lost keys without a replica were deleted, and the node may have no other write.
        host.flush_within(1);
    }
    applier.tombstones().for_each(|tombstone| host.note_tombstone(tombstone));
    opened.problem.into_iter().for_each(|problem| host.report(News::LogDamaged(problem)));
    let files = FileWorker::new(opened.log.reader(), states.clone(), snapshots, config);
    Ok(Started {
        host,
        workers: Worker::all(opened.log, applier, flusher, count_file, files),
        states,
    })
}

/// Makes the engine of a copy the snapshot of an older log. The engine holds only committed entries, and
/// the node's doubt covers the votes and entries that the log has missed.
fn catch_up_with_engine(opened: &mut Opened, applier: &Applier) -> Result<(), HostError> {
    let count = opened.groups.get(&flush_count::GROUP).map(FlushCount::of_log);
    if count.is_none_or(|count| count >= applier.flush_count) {
        return Ok(());
    }
    // The opening has moved the known ranges up to their records. Splits and snapshots have added others.
    let unknown = applier.records().filter(|it| !opened.groups.contains_key(&GroupId(it.id().0)));
    let mut writes = Vec::from_iter(unknown.map(Record::create_log));
    // The count comes last, so that a start after a crash repeats all this.
    writes.push(applier.flush_count.write_to_log());
    opened.log.append(&writes)?;
    for group in writes.iter().map(GroupWrite::group) {
        opened.groups.extend(opened.log.group(group).map(|log| (group, log)));
    }
    Ok(())
}

/// Whether a tombstone was flushed, and the log had not dropped that replica yet.
fn is_removed(range: RangeId, log: &GroupLog, applier: &Applier) -> bool {
    let replicas =
        log.recovered.snapshot.configuration.members.keys().map(|id| ReplicaId::from(id.0));
    applier.record(range).is_none()
        && replicas
            .filter(|replica| replica.node == applier.node)
            .all(|own| applier.has_removed(range, own))
}

/// The snapshot that the log or the engine already relies on, but whose rows are not all flushed.
fn interrupted_snapshot(
    range: RangeId,
    record: Option<&Record>,
    log: &GroupLog,
    snapshots: &SnapshotFiles,
) -> Result<Option<SnapshotName>, HostError> {
    let base = SnapshotName { range, index: log.recovered.snapshot.last.index };
    let name = match record {
        // Without the file, a split created this log, and will be applied again.
        None => return Ok(snapshots.exists(base)?.then_some(base)),
        Some(record) if record.applied.last.index < base.index => base,
        Some(record) if record.replacing.is_some() => SnapshotName::of(record),
        Some(_) => return Ok(None),
    };
    if snapshots.exists(name)? { Ok(Some(name)) } else { Err(HostError::Mismatch(range)) }
}

fn install(
    name: SnapshotName,
    applier: &mut Applier,
    flusher: &mut Flusher,
    config: &Config,
) -> Result<(), HostError> {
    let mut copying = applier.begin_installation(name, None)?;
    while copying == Copying::More {
        copying = applier.copy_slice()?;
        if applier.buffered_bytes() >= config.flush_bytes {
            flusher.flush(applier.seal().buffer)?;
        }
    }
    // The host starts from the records and tombstones, and needs no reports.
    applier.done.clear();
    Ok(flusher.flush(applier.seal().buffer)?)
}

//! Creates the database of a new member from a database file of etcd.

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::path::Path;
use std::sync::Arc;

use quorate_disk::Disk;
use quorate_etcd_file as etcd;
use quorate_etcd_file::log::Entry;
use quorate_kv::{KeptLease, KeyValue, KvEvent, KvState, LeaseId, LoadError, RecordId, Revision};
use quorate_raft::{EntryId, Recovered, SnapshotMeta};
use quorate_replica::StateMachine as _;
use quorate_store::{Identity, Import, Item, StoreError};
use thiserror::Error;

use super::check::{Checked, RecordIds};
use super::credentials::CredentialRevisions;
use super::replay::Replay;
use super::report::{Report, Warning};
use crate::command::REGISTRY_LEVEL;
use crate::database::{Database, DatabaseConfig};
use crate::error::MachineError;
use crate::rows::{self, MEMBERS_ROW, Members};

/// The revision of a store without records.
const FIRST_REVISION: i64 = 1;
/// Memory for values while the entries of etcd's log are applied, which read few of them.
const CACHED_BYTES_MAX: usize = 16 << 20;
/// A revision is not raised beyond this, so that later writes cannot run out of revisions.
pub(crate) const RAISED_REVISION_MAX: i64 = i64::MAX / 2;

/// The database to create.
pub struct NewDatabase<'a> {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The directory of the store, which must have none.
    pub root: &'a Path,
    /// The member.
    pub identity: Identity,
    /// The entry that stands for the file, and the members of the new cluster.
    pub start: &'a SnapshotMeta,
    /// How much to raise the revision. All earlier revisions count as compacted then, so that
    /// clients of the old cluster notice that they have to read again. The indexes of the registry rise
    /// by as much. 0 keeps both.
    pub raise_revision_by: u64,
}

/// The content of an imported database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The number of keys.
    pub keys: usize,
    /// The revision of the store.
    pub revision: Revision,
    /// The entry at which the log of the member must begin.
    pub last: EntryId,
}

/// Why a database cannot be imported. What was created is incomplete, and must be removed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ImportError {
    /// The file cannot be read, or is damaged.
    #[error(transparent)]
    File(#[from] etcd::Error),
    /// A record contradicts its place.
    #[error("the record at revision {main}.{sub} is invalid")]
    Record {
        /// The revision.
        main: i64,
        /// The number of the change in that revision.
        sub: i64,
    },
    /// A lease is invalid or missing.
    #[error(transparent)]
    Lease(#[from] LoadError),
    /// The revision cannot be raised so far.
    #[error("the revision cannot be raised beyond {RAISED_REVISION_MAX}: choose a smaller number")]
    RevisionTooHigh,
    /// Only etcd can apply an entry of its log.
    #[error(
        "entry {index} of etcd's log cannot be applied here: start etcd, stop it with SIGTERM, and \
         import again"
    )]
    Entry {
        /// Its index in etcd's log.
        index: u64,
    },
    /// The store cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The new database cannot be opened.
    #[error("the imported data is inconsistent: {0}")]
    Inconsistent(#[source] MachineError),
}

/// Creates a durable database with the content of `source`, and applies `later`: the entries of
/// etcd's log that the file lacks. Each has the effect that it has when etcd restarts. Equal input
/// makes equal databases on all members. `progress` receives the number of written records, and of
/// all.
///
/// # Errors
/// The file has changed since its check, only etcd can apply an entry, or the disk failed.
pub fn import<F: Read + Seek>(
    mut source: Checked<'_, F>,
    new: &NewDatabase<'_>,
    later: Vec<Entry>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Imported, ImportError> {
    let mut unread = Report::default();
    let report = source.report.take().unwrap_or(&mut unread);
    *report = Report::default();
    if !source.without_lease.is_empty() {
        report.warnings.push(Warning::MissingLeases { keys: source.without_lease.len() });
    }
    source.items = new.raised_items(std::mem::take(&mut source.items))?;
    let mut state = state(&source.metadata, source.status.revision);
    let replay = Replay::new(&source.metadata, later, source.version);
    let level = Members { format_level: REGISTRY_LEVEL, ..Members::default() };
    // Earlier programs would ignore users and alarms, so this row makes them refuse the store. The
    // members need this level for users and the registry.
    let level = (MEMBERS_ROW, level.encode(true));
    if replay.has_requests() {
        // They name the revisions of the old cluster, so the revision rises after them. They may
        // also add the first user.
        write_store(&mut source, new, state, &[level], progress)?;
        return apply(new, replay, report);
    }
    if let Some(revision) = new.raised(state.revision)? {
        state = KvState { revision, compact_revision: revision, ..state };
    }
    let mut system: Vec<_> = replay.guard(&source.credentials, report).take_changed().collect();
    if !system.is_empty() || !source.items.is_empty() {
        system.push(level);
    }
    write_store(&mut source, new, state, &system, progress)?;
    Ok(Imported { keys: source.keys, revision: state.revision, last: new.start.last })
}

/// Copies records, leases and the registry from the file to a new store.
fn write_store<F: Read + Seek>(
    source: &mut Checked<'_, F>,
    new: &NewDatabase<'_>,
    state: KvState,
    system: &[(u64, Vec<u8>)],
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), ImportError> {
    let NewDatabase { disk, root, identity, start, .. } = new;
    let (config, position) = (DatabaseConfig::default(), rows::position(start));
    let mut store = Import::begin(Arc::clone(disk), root, *identity, &position, &config.store)?;
    let mut ids = RecordIds::default();
    for (number, record) in (1..).zip(source.file.key_records()?) {
        let mut record = record?;
        if let Some(id) = ids.of(&record)? {
            if source.without_lease.contains(&id) {
                record.kv.lease = 0;
            }
            store.record(id, key_event(record))?;
        }
        progress(number, source.records);
    }
    let granted_at = start.last.index.0;
    let kept = |(&id, &ttl_seconds)| (id, KeptLease { ttl_seconds, granted_at });
    store.leases(&source.leases.iter().map(kept).collect::<Vec<_>>())?;
    store.items(&source.items)?;
    Ok(store.finish(position, state, system)?)
}

impl NewDatabase<'_> {
    /// The rows of the registry, with indexes that the old cluster has not used. A store that has never
    /// served Consul's API gets no row.
    fn raised_items(&self, items: Vec<Item>) -> Result<Vec<Item>, ImportError> {
        if self.raise_revision_by == 0 || items.is_empty() {
            return Ok(items);
        }
        let mut registry = rows::registry(items.clone()).map_err(ImportError::Inconsistent)?;
        registry.skip_indexes(self.raise_revision_by);
        // Links have no index, so they are not among the changed rows.
        let mut all = BTreeMap::from_iter(items);
        all.extend(registry.take_flush());
        Ok(Vec::from_iter(all))
    }

    /// What `revision` is raised to, if at all.
    fn raised(&self, revision: Revision) -> Result<Option<Revision>, ImportError> {
        match revision.0.saturating_add_unsigned(self.raise_revision_by) {
            _ if self.raise_revision_by == 0 => Ok(None),
            raised @ ..=RAISED_REVISION_MAX => Ok(Some(Revision(raised))),
            _ => Err(ImportError::RevisionTooHigh),
        }
    }
}

fn state(metadata: &etcd::Metadata, revision: i64) -> KvState {
    let finished = metadata.finished_compaction;
    let compacted = finished.max(metadata.scheduled_compaction).unwrap_or(-1);
    KvState {
        revision: Revision(revision.max(compacted).max(FIRST_REVISION)),
        compact_revision: Revision(compacted),
        compacted_before: RecordId::first_of(Revision(finished.unwrap_or(0).max(0))),
        digest: 0,
        checkpoint_min: Revision(0),
    }
}

/// Opens the new database, which reads all of it, and applies the entries of etcd's log.
fn apply(
    new: &NewDatabase<'_>,
    mut replay: Replay,
    report: &mut Report,
) -> Result<Imported, ImportError> {
    let mut config = DatabaseConfig::default();
    config.kv.cached_bytes_max = CACHED_BYTES_MAX;
    let first = new.start.last;
    let recovered =
        Recovered { snapshot: new.start.clone(), last: first.index, ..Recovered::default() };
    let disk = Arc::clone(&new.disk);
    let (mut database, _, _) =
        Database::<()>::open(disk, new.root, new.identity, &recovered, config)
            .map_err(ImportError::Inconsistent)?;
    let last = replay.run(&mut database, first, report)?;
    // A file with a log is from etcd, which does not date credentials.
    database.guard = replay.guard(&CredentialRevisions::default(), report);
    let at = SnapshotMeta { last, configuration: new.start.configuration.clone() };
    let flush = database.take_flush(&at).expect("a database can always be flushed");
    flush.run().map_err(ImportError::Inconsistent)?;
    database.flushed();
    let mut revision = database.kv().revision();
    if let Some(raised) = new.raised(revision)? {
        Import::raise_revision(database.store(), raised)?;
        revision = raised;
    }
    Ok(Imported { keys: database.kv().key_count(), revision, last })
}

fn key_event(record: etcd::KeyRecord) -> KvEvent {
    let etcd::KeyRecord { revision, is_tombstone, kv } = record;
    let mod_revision = Revision(revision.main);
    if is_tombstone {
        return KvEvent::Delete { key: kv.key.into(), mod_revision };
    }
    let etcd::KeyValue { key, create_revision, version, value, lease, .. } = kv;
    let (create_revision, lease) = (Revision(create_revision), LeaseId(lease));
    let record = KeyValue { key, create_revision, mod_revision, version, value, lease };
    KvEvent::Put(Arc::new(record))
}

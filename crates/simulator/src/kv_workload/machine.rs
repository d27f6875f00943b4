//! Opens the server's database, with hooks for watches and leases, and answers reads from it.

use std::sync::Arc;

use quorate_kv::auth::Requester;
use quorate_kv::{
    Command, History, KeyRange, Kv, KvConfig, KvError, KvEvent, LeaseId, LeaseTime, RangeRequest,
    RangeResponse, RecordId, Response, ResponseOp, Revision,
};
use quorate_raft::EntryId;
use quorate_replica::{Query, Step};
use quorate_store::{Identity, LostEnd, MendingStart, StoreConfig, StoredKv, Trust};
use quorate_store_machine::{Applied, Database, DatabaseConfig, Hooks, MachineError, RangeQuery};

use super::leasing::Leasing;
use super::quota::QuotaTask;
use super::watching::Watching;
use super::{KvAnswer, KvWorkload};
use crate::counters::Counter;
use crate::options::StorageOptions;
use crate::workload::{AfterInstall, Home, Opened, Reading};

/// The state machine of the key-value store.
pub type KvMachine = Database<KvHooks>;

/// The simulator's additions to the database.
#[derive(Debug, Default)]
pub struct KvHooks {
    /// Keys that one slice of a read examines.
    pub(super) slice_keys: usize,
    pub(super) watching: Option<Watching>,
    pub(super) leasing: Option<Leasing>,
    pub(super) quota: Option<QuotaTask>,
}

impl Hooks for KvHooks {
    type Response = KvAnswer;

    fn new(_: &Kv) -> Self {
        Self::default()
    }

    fn applied(
        &mut self,
        stored: &mut StoredKv,
        entry: EntryId,
        command: &Command,
        applied: &quorate_kv::Applied,
    ) {
        if let Some(watching) = &mut self.watching {
            watching.applied(stored, &applied.events);
        }
        if let Some(leasing) = &mut self.leasing {
            leasing.applied(stored.kv(), entry, command, applied.result.as_ref().ok());
        }
    }

    fn installed(&mut self, stored: &mut StoredKv) {
        if let Some(watching) = &mut self.watching {
            watching.installed(stored);
        }
        if let Some(leasing) = &mut self.leasing {
            leasing.installed();
        }
    }

    fn idle(&mut self, stored: &mut StoredKv) -> bool {
        self.watching.as_mut().is_some_and(|watching| watching.settle(stored))
    }
}

/// Opens the database with the limits of the seed.
pub(crate) fn open_database<H: Hooks>(
    home: &Home<'_>,
) -> Result<Opened<Database<H>>, MachineError> {
    let identity = Identity { cluster: home.cluster, member: home.member.0 };
    let mut reached = reached(home);
    let (disk, config) = (Arc::clone(&home.disk), config(home.storage));
    let mut start = MendingStart::default();
    let lost = home.losses.lost_through;
    start.lost_through = LostEnd { term: lost.term.0, index: lost.index.0 };
    start.trust = if home.losses.is_state_damaged { Trust::Damaged } else { Trust::Full };
    let opened =
        Database::<H>::open_mending(disk, home.directory, identity, home.recovered, start, config)?;
    reached.extend(opened.replayed_after.map(|_| Counter::DisksRepaired));
    Ok(Opened { machine: opened.database, position: opened.state, reached })
}

fn config(storage: &StorageOptions) -> DatabaseConfig {
    DatabaseConfig {
        store: StoreConfig {
            cache_bytes: storage.page_cache_bytes,
            checkpoint_bytes_min: storage.checkpoint_bytes_min,
            checkpoint_percent: storage.checkpoint_percent,
            checkpoint_slice_keys: storage.slice_records,
            checkpoint_waiting_bytes_max: 64,
            snapshot_chunk_bytes: storage.chunk_bytes,
            snapshot_commit_bytes: storage.chunk_bytes,
        },
        kv: KvConfig {
            compaction_slice_records: storage.slice_records,
            forgotten_records_max: storage.forgotten_records_max,
            ring_bytes_max: storage.ring_bytes_max,
            cached_bytes_max: storage.cached_bytes_max,
            sweep_slice_keys: storage.slice_records,
        },
    }
}

/// Returns the rare situations that the files in the directory reveal.
fn reached(home: &Home<'_>) -> Vec<Counter> {
    let names = home.disk.list(home.directory).unwrap_or_default();
    let any = |infix: &str| names.iter().any(|name| name.contains(infix));
    let states =
        names.iter().filter(|name| name.ends_with(".records") && !name.contains("incoming"));
    let reached = [
        (any(".index-"), Counter::StartsWithCheckpoint),
        (any(".index.new"), Counter::StartsWithHalfCheckpoint),
        (any("incoming"), Counter::StartsWithHalfSnapshot),
        (states.count() > 1, Counter::StartsWithSeveralStates),
    ];
    reached.into_iter().filter(|(is, _)| *is).map(|(_, counter)| counter).collect()
}

// ---- Reads

/// Returns all records on disk.
pub(super) fn records(machine: &KvMachine) -> Vec<(RecordId, KvEvent)> {
    let first = RecordId::first_of(Revision(0));
    let (store, through) = (machine.store(), machine.kv().revision());
    store.slice(first, through, usize::MAX).expect("all damage was repaired before")
}

/// Reads all records and pages on disk, as the server's scrub does.
pub(super) fn scrub(machine: &KvMachine) -> Result<(), MachineError> {
    let (store, first) = (machine.store(), RecordId::first_of(Revision(0)));
    store.slice(first, store.state().revision, usize::MAX).map_err(|error| {
        store.failure().map_or(MachineError::History(error), MachineError::Store)
    })?;
    let mut pages = (0..).map_while(|page| store.scrub(page).transpose());
    Ok(pages.try_for_each(|checked| checked.map(drop))?)
}

/// Whether the records of each revision on disk are readable.
pub(super) fn readable_revisions(machine: &KvMachine) -> Vec<bool> {
    let store = machine.store();
    let revisions = (0..=store.state().revision.0).map(Revision);
    revisions.map(|it| store.slice(RecordId::first_of(it), it, usize::MAX).is_ok()).collect()
}

/// Returns all leases with their keys.
pub(super) fn leases(kv: &Kv) -> KvAnswer {
    let with_keys = |(lease, ttl_seconds): (LeaseId, i64)| {
        (lease, ttl_seconds, kv.lease_keys(lease).map(<[u8]>::to_vec).collect())
    };
    KvAnswer {
        revision: kv.revision().0,
        succeeded: true,
        leases: kv.leases().map(with_keys).collect(),
        ..KvAnswer::default()
    }
}

/// A read in slices, as in the server.
pub(super) struct RangeReading {
    query: Option<RangeQuery>,
    /// Whether only reads from the disk remain, which the server does on another thread.
    is_finishing: bool,
    /// The first key of the range and its reader, until the first step.
    first_key: Option<(Vec<u8>, Option<Requester>)>,
    failure: Option<MachineError>,
}

impl RangeReading {
    pub(super) fn new(
        request: RangeRequest,
        slice_keys: usize,
        requester: Option<Requester>,
    ) -> Self {
        let first_key = Some((request.range.key.clone(), requester.clone()));
        let query = RangeQuery::new(Arc::new(request), slice_keys).requested_by(requester);
        Self { query: Some(query), is_finishing: false, first_key, failure: None }
    }
}

impl Reading<KvWorkload> for RangeReading {
    fn go_on(&mut self, machine: &mut KvMachine) -> Option<KvAnswer> {
        if let Some((key, requester)) = self.first_key.take() {
            check_recent_keys(machine, key, requester.as_ref());
        }
        let step = match self.is_finishing {
            true => self.query.take()?.finish().map(Step::Answer),
            false => self.query.as_mut()?.step(machine),
        };
        match step {
            Ok(Step::More) => {}
            Ok(Step::Finish) => self.is_finishing = true,
            Ok(Step::Answer(found)) => return Some(found.map_or_else(refused, answer)),
            Err(error) => self.failure = Some(error),
        }
        None
    }

    fn take_failure(&mut self) -> Option<MachineError> {
        self.failure.take()
    }

    fn state_replaced(&mut self) -> AfterInstall {
        match &mut self.query {
            Some(query) if !self.is_finishing => {
                query.restart();
                AfterInstall::BeginsAnew
            }
            _ => AfterInstall::GoesOn,
        }
    }
}

/// The server answers a get from the view of recent keys if it can, so the view must agree with the
/// store.
fn check_recent_keys(machine: &KvMachine, key: Vec<u8>, requester: Option<&Requester>) {
    let get = RangeRequest { range: KeyRange { key, range_end: Vec::new() }, ..Default::default() };
    let shown = machine.recent_keys().get(requester, &get);
    let in_memory = machine.range_from_memory(requester, &get);
    if shown != Ok(None) {
        let stored = in_memory.map(|found| found.or_else(|| machine.kv().range(&get).ok()));
        let is_unreadable = stored == Ok(None) && machine.store().failure().is_some();
        if !is_unreadable {
            assert_eq!(shown, stored, "the view of recent keys differs from the store");
        }
    }
}

// ---- Answers

fn answer(found: RangeResponse) -> KvAnswer {
    let (revision, records) = (found.revision.0, found.kvs);
    KvAnswer { revision, succeeded: true, records, ..KvAnswer::default() }
}

pub(super) fn refused(error: KvError) -> KvAnswer {
    KvAnswer { error: Some(error), ..KvAnswer::default() }
}

/// The remaining time of a new or renewed lease.
pub(super) fn whole_time(ttl_seconds: i64) -> LeaseTime {
    let remaining_ms = u64::try_from(ttl_seconds).unwrap_or(0) * 1000;
    LeaseTime { ttl_seconds, remaining_ms }
}

impl From<Result<Applied, KvError>> for KvAnswer {
    fn from(result: Result<Applied, KvError>) -> Self {
        match result {
            Ok(Applied::Kv(response)) => answer_to_command(response),
            Ok(Applied::MemberPublished | Applied::Auth | Applied::Registry(_) | Applied::Done) => {
                Self { succeeded: true, ..Self::default() }
            }
            Ok(Applied::Batch(_)) => unreachable!("its clients propose single commands"),
            Ok(Applied::Alarm(alarm)) => Self { succeeded: alarm.is_some(), ..Self::default() },
            Err(error) => refused(error),
        }
    }
}

fn answer_to_command(response: Response) -> KvAnswer {
    let mut answer = KvAnswer { succeeded: true, ..KvAnswer::default() };
    match response {
        Response::Put(put) => answer.revision = put.revision.0,
        Response::DeleteRange(delete) => {
            answer.revision = delete.revision.0;
            answer.deleted = delete.deleted;
            answer.records = delete.previous;
        }
        Response::Txn(txn) => {
            answer.revision = txn.revision.0;
            answer.succeeded = txn.succeeded;
            for response in txn.responses {
                match response {
                    ResponseOp::Range(found) => answer.records.extend(found.kvs),
                    ResponseOp::Put(put) => answer.records.extend(put.previous),
                    ResponseOp::DeleteRange(delete) => {
                        answer.deleted += delete.deleted;
                        answer.records.extend(delete.previous);
                    }
                    ResponseOp::Txn(_) => {}
                }
            }
        }
        Response::Compact(revision) | Response::LeaseRevoke(revision) => {
            answer.revision = revision.0;
        }
        Response::LeaseGrant(response) => {
            answer.revision = response.revision.0;
            answer.lease = Some(whole_time(response.ttl_seconds));
        }
        Response::LeaseExpire(response) => {
            answer.revision = response.revision.0;
            answer.deleted = i64::try_from(response.expired).unwrap_or(i64::MAX);
        }
    }
    answer
}

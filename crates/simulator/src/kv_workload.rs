//! Simulates clients of the key-value store, which compete for a few keys.

mod access;
mod lease_ledger;
mod leasing;
mod machine;
mod model;
mod operation;
mod quota;
mod watching;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_kv::{
    Command, CompactionRequest, Compare, CompareResult, CompareTarget, DeleteRangeRequest,
    KeyRange, KvError, LeaseGrantRequest, LeaseId, LeaseTime, PutRequest, RangeRequest, RequestOp,
    Revision, TxnRequest,
};
use quorate_raft::{EntryId, NodeId};
use quorate_replica::{Readiness, StateMachine};
use quorate_store_machine::{
    Command as DatabaseCommand, MachineError, MemberAttributes, Publication,
};

use crate::Rng;
use crate::counters::{Counter, Counters};
use crate::focus::Focus;
use crate::options::{FaultKind, Options};
use crate::workload::{
    BesideAction, BesideEvent, BoxedReading, Home, Moment, Opened, Request, Workload,
};

use access::Access;
use lease_ledger::LeaseLedger;
use leasing::Leasing;
use machine::RangeReading;
pub(crate) use machine::open_database;
pub use machine::{KvHooks, KvMachine};
pub use model::KvModel;
pub use operation::{KvAnswer, KvOperation};
use quota::QuotaTask;
use watching::{Watchers, Watching};

/// The number of keys: few, so that operations conflict.
const KEYS: u64 = 6;
/// Some values are padded up to this length, so that they reach byte limits.
const PADDED_BYTES_MAX: u64 = 1500;
/// With users, the share of writes that also read, or are nested.
const INTRICATE_PERMILLE: u64 = 150;
/// The number of lease IDs that clients choose.
const LEASES: u64 = 6;
/// The longest lease, in seconds.
const LEASE_SECONDS_MAX: u64 = 8;

/// The workload of the key-value store.
#[derive(Debug, Default)]
pub struct KvWorkload {
    /// Numbers the values, so that each is unique.
    values: u64,
    /// The latest revision in any answer.
    revision: i64,
    watchers: Option<Arc<Mutex<Watchers>>>,
    leases: Option<Arc<Mutex<LeaseLedger>>>,
    access: Option<Access>,
    /// The member attributes of the first machine in each state, by digest and configuration
    /// version.
    attributes: Mutex<BTreeMap<(u64, u64), BTreeMap<NodeId, MemberAttributes>>>,
    focus: Option<Focus>,
}

impl KvAnswer {
    /// The leader's answer to an operation on a lease.
    fn of_lease(time: Option<LeaseTime>) -> Self {
        let error = time.is_none().then_some(KvError::LeaseNotFound);
        Self { succeeded: time.is_some(), lease: time, error, ..Self::default() }
    }
}

/// Locks state that the members of a run share.
fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn key_of(number: u8) -> Vec<u8> {
    format!("key{number}").into_bytes()
}

fn range_of(number: u8) -> KeyRange {
    KeyRange { key: key_of(number), range_end: Vec::new() }
}

fn everything() -> KeyRange {
    KeyRange { key: vec![0], range_end: vec![0] }
}

fn put_of(number: u8, value: &[u8]) -> PutRequest {
    PutRequest { key: key_of(number), value: value.to_vec(), ..PutRequest::default() }
}

/// The attributes that a member with this name publishes.
fn attributes_of(member: NodeId, name: &str) -> MemberAttributes {
    let client_urls = vec![format!("http://{name}:2379")];
    MemberAttributes { member_id: member.0, name: name.to_owned(), client_urls }
}

fn txn_of(success: Vec<RequestOp>) -> Command {
    Command::Txn(TxnRequest { compare: Vec::new(), success, failure: Vec::new() })
}

fn shuffle([first, second, deleted]: [u8; 3], value: &[u8]) -> Command {
    let list = || RequestOp::Range(KvWorkload::range(&KvOperation::List));
    let put = |key| RequestOp::Put(PutRequest { previous: true, ..put_of(key, value) });
    let delete = DeleteRangeRequest { range: range_of(deleted), previous: true };
    txn_of(vec![list(), put(first), put(second), RequestOp::DeleteRange(delete), list()])
}

fn put_and_read_from(key: u8, value: &[u8], revision: i64) -> Command {
    let range = KeyRange { key: key_of(key), ..everything() };
    let read = RangeRequest { range, revision: Revision(revision), ..RangeRequest::default() };
    txn_of(vec![RequestOp::Put(put_of(key, value)), RequestOp::Range(read)])
}

fn put_nested(key: u8, value: &[u8]) -> Command {
    let success = vec![RequestOp::Put(put_of(key, value))];
    txn_of(vec![RequestOp::Txn(TxnRequest { compare: Vec::new(), success, failure: Vec::new() })])
}

impl KvWorkload {
    /// Adds clients that watch. Apart from delayed compactions, the rest of the run stays the same.
    pub fn watched(seed: u64) -> Self {
        let watchers = Arc::new(Mutex::new(Watchers::new(seed)));
        Self { watchers: Some(watchers), ..Self::default() }
    }

    /// Adds leases, which clients grant, renew and attach keys to.
    pub fn with_leases(mut self) -> Self {
        self.leases = Some(Arc::default());
        self
    }

    /// Adds users with permissions, alarms and quotas.
    pub fn with_users(mut self) -> Self {
        self.access = Some(Access::default());
        self
    }

    /// Makes a rare situation frequent.
    pub fn focused(mut self, focus: Option<Focus>) -> Self {
        self.focus = focus;
        self
    }

    fn value(&mut self, padding: u64) -> Vec<u8> {
        self.values += 1;
        let mut value = format!("value{}", self.values).into_bytes();
        value.extend((0..padding).map(|_| b'.'));
        value
    }

    /// Draws one of the last revisions, or the next one.
    fn old_revision(&self, rng: &mut Rng) -> i64 {
        self.revision + 1 - rng.below(40).cast_signed()
    }

    /// Revisions that compactions leave in addition, so that members can lose different pages.
    fn kept_revisions(&self) -> i64 {
        if self.focus == Some(Focus::Repairs) { self.revision / 2 } else { 0 }
    }

    fn as_root(&self, deed: KvOperation) -> KvOperation {
        if self.access.is_some() { KvOperation::As(access::root(), Box::new(deed)) } else { deed }
    }

    /// Draws an operation, without an author.
    fn draw_deed(&mut self, rng: &mut Rng) -> KvOperation {
        if let Some(leases) = self.leases.clone() {
            let leases = lock(&leases);
            if leases.asks(rng) {
                let lease = leases.pick(rng, LEASES).0;
                let renews = rng.chance(500);
                let ask = if renews { KvOperation::KeepAlive } else { KvOperation::TimeToLive };
                return ask(lease);
            }
            if rng.chance(350) {
                return self.draw_about_leases(rng, &leases);
            }
        }
        let key = rng.below(KEYS) as u8;
        let [second, third] = [1, 2].map(|distance| (key + distance) % KEYS as u8);
        let padding = if rng.chance(200) { rng.below(PADDED_BYTES_MAX) } else { 0 };
        match rng.below(100) {
            0..31 => KvOperation::Put(key, self.value(padding)),
            31..35 => KvOperation::PutBoth([key, second], self.value(padding)),
            35..42 => KvOperation::Delete(key),
            42..43 => KvOperation::Clear,
            43..57 => {
                let version = rng.below(6).cast_signed();
                KvOperation::CompareAndSet(key, version, self.value(padding))
            }
            57..61 => KvOperation::Shuffle([key, second, third], self.value(padding)),
            61..65 => KvOperation::Compact(self.old_revision(rng) - self.kept_revisions()),
            65..80 => KvOperation::Get(key),
            80..85 => KvOperation::List,
            85..89 => KvOperation::ListAt(self.old_revision(rng)),
            89..91 => KvOperation::StaleListAt(self.old_revision(rng)),
            91..92 => {
                self.values += 1;
                // There may be no member with this ID.
                let member = NodeId(rng.between(1, 6));
                KvOperation::Publish(member, format!("member{}", self.values))
            }
            _ => KvOperation::StaleGet(key),
        }
    }

    /// Draws a write that needs more permissions than its outermost request shows.
    fn draw_intricate(&mut self, rng: &mut Rng) -> KvOperation {
        let (key, value) = (rng.below(KEYS) as u8, self.value(0));
        match rng.below(3) {
            0 => KvOperation::Swap(key, value),
            1 => KvOperation::PutNested(key, value),
            _ => KvOperation::PutAndReadFrom(key, value, self.old_revision(rng).max(1)),
        }
    }

    /// Draws an operation on leases.
    fn draw_about_leases(&mut self, rng: &mut Rng, leases: &LeaseLedger) -> KvOperation {
        let lease = leases.pick(rng, LEASES).0;
        let key = rng.below(KEYS) as u8;
        match rng.below(100) {
            0..14 => {
                let chosen = rng.between(1, LEASES).cast_signed();
                // Like an ID that the server chooses.
                let random = (rng.number() >> 1).max(1).cast_signed();
                let seconds = rng.between(1, LEASE_SECONDS_MAX).cast_signed();
                KvOperation::LeaseGrant(if rng.chance(500) { chosen } else { random }, seconds)
            }
            14..42 => KvOperation::PutLeased(vec![key], self.value(0), lease),
            42..50 => {
                KvOperation::PutLeased(vec![key, (key + 1) % KEYS as u8], self.value(0), lease)
            }
            50..54 => KvOperation::PutKeepingLease(key, self.value(0)),
            54..58 => KvOperation::LeaseRevoke(lease),
            58..62 => KvOperation::Leases,
            62..88 => KvOperation::KeepAlive(lease),
            _ => KvOperation::TimeToLive(lease),
        }
    }

    /// Returns the database's command for a write; `None` for other operations.
    fn command(operation: &KvOperation) -> Option<DatabaseCommand> {
        Some(DatabaseCommand::Kv(match operation {
            KvOperation::As(author, deed) => {
                let DatabaseCommand::Kv(command) = Self::command(deed)? else { return None };
                return Some(DatabaseCommand::KvAs { author: author.clone(), command });
            }
            KvOperation::Auth(author, command) => {
                let (author, command) = (author.clone(), command.clone());
                return Some(DatabaseCommand::Auth { author, command });
            }
            KvOperation::Alarm(author, action, alarm) => {
                let (author, action, alarm) = (author.clone(), *action, *alarm);
                return Some(DatabaseCommand::Alarm { author, action, alarm });
            }
            KvOperation::Put(key, value) => Command::Put(put_of(*key, value)),
            KvOperation::Delete(key) => {
                Command::DeleteRange(DeleteRangeRequest { range: range_of(*key), previous: false })
            }
            KvOperation::Clear => {
                Command::DeleteRange(DeleteRangeRequest { range: everything(), previous: true })
            }
            KvOperation::PutBoth(keys, value) => {
                txn_of(keys.iter().map(|&key| RequestOp::Put(put_of(key, value))).collect())
            }
            KvOperation::Shuffle(keys, value) => shuffle(*keys, value),
            KvOperation::Swap(key, value) => {
                txn_of(vec![RequestOp::Put(PutRequest { previous: true, ..put_of(*key, value) })])
            }
            KvOperation::PutNested(key, value) => put_nested(*key, value),
            KvOperation::PutAndReadFrom(key, value, at) => put_and_read_from(*key, value, *at),
            KvOperation::Compact(revision) => {
                let revision = Revision(*revision);
                Command::Compact(CompactionRequest { revision, physical: false })
            }
            KvOperation::CompareAndSet(key, version, value) => Command::Txn(TxnRequest {
                compare: vec![Compare {
                    range: range_of(*key),
                    result: CompareResult::Equal,
                    target: CompareTarget::Version(*version),
                }],
                success: vec![RequestOp::Put(put_of(*key, value))],
                failure: vec![RequestOp::Range(Self::range(&KvOperation::Get(*key)))],
            }),
            &KvOperation::LeaseGrant(lease, ttl_seconds) => {
                Command::LeaseGrant(LeaseGrantRequest { lease: LeaseId(lease), ttl_seconds })
            }
            KvOperation::LeaseRevoke(lease) => Command::LeaseRevoke(LeaseId(*lease)),
            KvOperation::PutLeased(keys, value, lease) => {
                let lease = LeaseId(*lease);
                let put = |&key| RequestOp::Put(PutRequest { lease, ..put_of(key, value) });
                txn_of(keys.iter().map(put).collect())
            }
            KvOperation::PutKeepingLease(key, value) => {
                Command::Put(PutRequest { ignore_lease: true, ..put_of(*key, value) })
            }
            KvOperation::Expire(request) => Command::LeaseExpire(request.clone()),
            KvOperation::Publish(member, name) => {
                let attributes = attributes_of(*member, name);
                let publication = Publication { attributes, ..Publication::default() };
                return Some(DatabaseCommand::PublishMember(publication));
            }
            _ => return None,
        }))
    }

    /// Returns the key and the revision of a read. Without a key, it reads all of them.
    fn key_and_revision(operation: &KvOperation) -> (Option<u8>, i64) {
        match operation.author_and_deed().1 {
            KvOperation::Get(key) | KvOperation::StaleGet(key) => (Some(*key), 0),
            KvOperation::ListAt(revision) | KvOperation::StaleListAt(revision) => (None, *revision),
            _ => (None, 0),
        }
    }

    fn range(operation: &KvOperation) -> RangeRequest {
        let (key, revision) = Self::key_and_revision(operation);
        let range = key.map_or_else(everything, range_of);
        RangeRequest { range, revision: Revision(revision), ..RangeRequest::default() }
    }
}

impl Workload for KvWorkload {
    type Machine = KvMachine;
    type Operation = KvOperation;
    type Response = KvAnswer;
    type Model = KvModel;

    fn focus(&self) -> Option<Focus> {
        self.focus
    }

    fn keeps_state(&self) -> bool {
        true
    }

    fn keeps_attributes(&self) -> bool {
        true
    }

    fn adjust(&self, options: &mut Options) {
        self.focus.into_iter().for_each(|focus| focus.apply(options));
        if self.access.is_some() {
            // Alarms end when their member is removed, and the model does not know the members.
            (options.first_members, options.loses_majorities) = (options.members, false);
            options.faults.kinds.retain(|kind| *kind != FaultKind::ChangeMembers);
        }
    }

    fn scrub(&self, machine: &KvMachine) -> Result<(), MachineError> {
        machine::scrub(machine)
    }

    fn readable_records(&self, machine: &KvMachine) -> Vec<bool> {
        machine::readable_revisions(machine)
    }

    fn open(&self, home: &Home<'_>) -> Result<Opened<KvMachine>, MachineError> {
        let mut opened = open_database::<KvHooks>(home)?;
        let (hooks, kv) = opened.machine.hooks_and_kv();
        hooks.slice_keys = home.storage.slice_records;
        hooks.watching =
            self.watchers.as_ref().map(|watchers| Watching::new(watchers, kv.revision()));
        if let Some(leases) = &self.leases {
            lock(leases).learn(home.options);
            hooks.leasing = Some(Leasing::new(home.options, Arc::clone(leases)));
        }
        let quota = || QuotaTask::new(home.options, home.member.0);
        hooks.quota = self.access.is_some().then(quota);
        Ok(opened)
    }

    fn check(&self, machine: &KvMachine) -> Result<(), String> {
        let (found, version) = (machine.members(), machine.configuration().version);
        let mut attributes = lock(&self.attributes);
        let first = attributes.entry((machine.digest(), version)).or_insert_with(|| found.clone());
        if first != found {
            return Err(format!(
                "members have published {found:?}, and {first:?} on another member"
            ));
        }
        let watched = self.watchers.as_ref().and_then(|watchers| lock(watchers).violation.clone());
        let leased = || self.leases.as_ref().and_then(|leases| lock(leases).violation.clone());
        let wrong = watched.or_else(leased);
        wrong.map_or(Ok(()), Err)
    }

    fn draw(&mut self, rng: &mut Rng) -> KvOperation {
        let Some(access) = &mut self.access else { return self.draw_deed(rng) };
        if let Some(change) = access.draw_change(rng) {
            return change;
        }
        let is_intricate = rng.chance(INTRICATE_PERMILLE);
        let deed = if is_intricate { self.draw_intricate(rng) } else { self.draw_deed(rng) };
        access::done_by_a_user(rng, deed)
    }

    fn answered(&mut self, answer: &KvAnswer) {
        self.revision = self.revision.max(answer.revision);
        self.access.iter_mut().for_each(|access| access.answered(answer));
    }

    fn probe_write(&mut self) -> KvOperation {
        let put = KvOperation::Put(0, self.value(0));
        self.as_root(put)
    }

    fn probe_read(&mut self) -> KvOperation {
        self.as_root(KvOperation::List)
    }

    fn request(&self, operation: &KvOperation) -> Request {
        match operation.author_and_deed().1 {
            KvOperation::StaleGet(_) | KvOperation::StaleListAt(_) => Request::StaleRead,
            KvOperation::KeepAlive(_) | KvOperation::TimeToLive(_) => Request::Beside,
            _ => Self::command(operation)
                .map_or(Request::Read, |command| Request::Command(command.encode().into())),
        }
    }

    fn read(&self, machine: &KvMachine, operation: &KvOperation) -> KvAnswer {
        assert_eq!(*operation, KvOperation::Leases, "ranges are read in slices");
        machine::leases(machine.kv())
    }

    fn serves(&self, machine: &mut KvMachine, readiness: Readiness) {
        if let Some(watching) = &mut machine.hooks_and_kv().0.watching {
            watching.readiness = readiness;
        }
    }

    fn before_flush(&self, machine: &KvMachine, counters: &mut Counters) {
        if machine.kv().deferred_count() > 0 {
            counters.count(Counter::DeletionsDeferred);
        }
    }

    fn count(&self, counters: &mut Counters) {
        if let Some(watchers) = &self.watchers {
            counters.merge(&lock(watchers).counters);
        }
        if let Some(leases) = &self.leases {
            counters.merge(&lock(leases).counters);
        }
        self.access.iter().for_each(|access| counters.merge(&access.counters));
    }

    fn begin_read(
        &self,
        machine: &mut KvMachine,
        operation: &KvOperation,
    ) -> Option<BoxedReading<Self>> {
        if *operation == KvOperation::Leases {
            return None;
        }
        let slice_keys = machine.hooks().slice_keys;
        let requester = operation.author_and_deed().0.requester().cloned();
        Some(Box::new(RangeReading::new(Self::range(operation), slice_keys, requester)))
    }

    fn heard(
        &mut self,
        operation: &KvOperation,
        response: &KvAnswer,
        asked_ms: u64,
        heard_ms: u64,
    ) {
        let Some(leases) = &self.leases else { return };
        let (lease, is_grant) = match operation.author_and_deed().1 {
            KvOperation::LeaseGrant(lease, _) => (*lease, true),
            KvOperation::KeepAlive(lease) | KvOperation::TimeToLive(lease) => (*lease, false),
            _ => return,
        };
        if is_grant && response.error.is_some() {
            return;
        }
        lock(leases).heard(LeaseId(lease), is_grant, response.lease, asked_ms, heard_ms);
    }

    fn goes_beside(&self) -> bool {
        self.leases.is_some() || self.access.is_some()
    }

    fn tell_time(&self, machine: &mut KvMachine, moment: &Moment) {
        if let Some(leasing) = &mut machine.hooks_and_kv().0.leasing {
            leasing.tell_time(moment);
        }
    }

    fn beside(
        &self,
        machine: &mut KvMachine,
        event: BesideEvent<KvOperation, KvAnswer>,
        moment: &Moment,
    ) -> Vec<BesideAction<KvOperation, KvAnswer>> {
        let due = QuotaTask::due(machine);
        let (hooks, kv) = machine.hooks_and_kv();
        let quota = hooks.quota.as_mut();
        let mut actions = quota.map_or_else(Vec::new, |quota| quota.act(due, &event, moment));
        if let Some(leasing) = &mut hooks.leasing {
            actions.extend(leasing.act(kv, event, moment));
        }
        actions
    }

    fn is_spent(&self, machine: &KvMachine) -> bool {
        let quota = machine.hooks().quota.as_ref();
        quota.is_none_or(|quota| quota.is_settled(machine))
            && (self.leases.is_none() || machine.kv().leases().next().is_none())
    }

    fn spent_within_ms(&self) -> u64 {
        LEASE_SECONDS_MAX * 1000
    }

    fn model_write(model: &mut KvModel, operation: &KvOperation) -> KvAnswer {
        model.write(operation, EntryId::default())
    }

    fn model_write_in(model: &mut KvModel, operation: &KvOperation, entry: EntryId) -> KvAnswer {
        model.write(operation, entry)
    }

    fn model_read(model: &KvModel, operation: &KvOperation) -> KvAnswer {
        model.answer_read(operation, None)
    }

    fn model_read_on(model: &KvModel, operation: &KvOperation, place: usize) -> KvAnswer {
        model.answer_read(operation, Some(place))
    }

    fn is_tidy(&self, machine: &KvMachine) -> bool {
        machine.kv().compaction_is_done()
    }

    fn audit(&self, machine: &KvMachine, model: &KvModel) -> Result<(), String> {
        let (found, expected) = (machine::leases(machine.kv()), model.leases());
        if found != expected {
            return Err(format!("leases are {found:?}, not {expected:?}"));
        }
        model.compare_members(machine.members())?;
        model.access.compare(machine.auth(), machine.alarms())?;
        // Checkpoints may keep records of old deletions.
        model.compare(&machine::records(machine), machine.kv().deferred_count())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use quorate_disk::MemoryDisk;
    use quorate_raft::{
        Configuration, EntryId, LogIndex, NodeId, Recovered, RequestId, SnapshotMeta, Term,
    };

    use super::*;
    use crate::options::Length;
    use crate::workload::Losses;

    fn read(workload: &KvWorkload, machine: &mut KvMachine, operation: &KvOperation) -> KvAnswer {
        match workload.begin_read(machine, operation) {
            Some(mut reading) => loop {
                if let Some(answer) = reading.go_on(machine) {
                    return answer;
                }
            },
            None => workload.read(machine, operation),
        }
    }

    /// Machine and model must agree on more than a nearly empty store.
    #[test]
    fn machine_and_model_answer_alike() {
        let refused = compare_answers(KvWorkload::default());
        assert!((10..1000).contains(&refused), "{refused} were refused");
    }

    #[test]
    fn machine_and_model_agree_about_users() {
        let refused = compare_answers(KvWorkload::default().with_users());
        assert!((500..2000).contains(&refused), "{refused} were refused");
    }

    /// Returns how many operations were refused.
    fn compare_answers(mut workload: KvWorkload) -> u64 {
        let mut rng = Rng::new(3);
        let options = Options::draw(1, Length::default());
        // The model expects that the member with the alarms belongs to the cluster.
        let configuration = Configuration::of_voters([NodeId(1)]);
        let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        let home = Home {
            disk: Arc::new(MemoryDisk::new(1)),
            directory: Path::new("store"),
            cluster: 1,
            member: NodeId(1),
            recovered: &Recovered { snapshot, ..Recovered::default() },
            losses: Losses::default(),
            log: &|index| (index == LogIndex(0)).then_some(Term(0)),
            storage: &options.storage,
            options: &options,
        };
        let mut machine = workload.open(&home).unwrap().machine;
        let mut model = KvModel::default();
        let mut refused = 0;
        for index in 1..3000 {
            let operation = workload.draw(&mut rng);
            let (found, expected) = match workload.request(&operation) {
                Request::Command(bytes) => (
                    machine.apply(EntryId::new(1, index), RequestId::default(), &bytes).unwrap(),
                    KvWorkload::model_write(&mut model, &operation),
                ),
                _ => (
                    read(&workload, &mut machine, &operation),
                    KvWorkload::model_read_on(&model, &operation, 0),
                ),
            };
            assert_eq!(found, expected, "{operation:?}");
            workload.answered(&found);
            refused += u64::from(found.error.is_some());
        }
        refused
    }
}

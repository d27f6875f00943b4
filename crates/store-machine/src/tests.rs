//! The machine on a disk in memory: commands, flushes and starts, snapshots, reads in slices.

mod batch;
mod defragmentation;
mod follow;

mod guard;
mod mending;
mod recent;
mod recovery;
mod registry;

use std::path::PathBuf;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk};
use quorate_kv::auth::{Auth, Requester};
use quorate_kv::{
    CompactionRequest, KeyRange, Kv, KvConfig, KvError, LeaseExpireRequest, LeaseGrantRequest,
    LeaseId, PutRequest, RangeRequest, RangeResponse, Revision,
};
use quorate_raft::{
    Configuration, EntryId, LogIndex, Member, NodeId, Recovered, RequestId, SnapshotMeta,
};
use quorate_replica::{Background, Query, SnapshotSink, StateMachine, Step};
use quorate_store::{Identity, StoreConfig, StoreError, StoredKv};

use super::{
    Alarms, Applied, Command, CommandError, Database, DatabaseConfig, Hooks, MachineError,
    MemberAttributes, Publication, RangeQuery, TOKEN_DIGEST_BYTES, Token,
};

/// Hooks that note when they were called, each time with the store's revision.
#[derive(Debug, Default)]
struct Notes(Vec<(&'static str, i64)>);

impl Notes {
    fn compacted(&self) -> Option<i64> {
        self.0.iter().rfind(|(what, _)| *what == "compacted").map(|(_, revision)| *revision)
    }
}

impl Hooks for Notes {
    type Response = Result<Applied, KvError>;

    fn new(kv: &Kv) -> Self {
        Self(vec![("new", kv.revision().0)])
    }

    fn applied(
        &mut self,
        stored: &mut StoredKv,
        _: EntryId,
        _: &quorate_kv::Command,
        _: &quorate_kv::Applied,
    ) {
        self.0.push(("applied", stored.kv().revision().0));
    }

    fn auth_changed(&mut self, auth: &Arc<Auth>) {
        if **auth != Auth::default() {
            self.0.push(("auth changed", auth.revision().cast_signed()));
        }
    }

    fn alarms_changed(&mut self, alarms: &Arc<Alarms>) {
        if **alarms != Alarms::default() {
            self.0.push(("alarms changed", alarms.iter().count() as i64));
        }
    }

    fn installed(&mut self, stored: &mut StoredKv) {
        self.0.push(("installed", stored.kv().revision().0));
    }

    fn compacted(&mut self, revision: Revision) {
        self.0.push(("compacted", revision.0));
    }

    fn before_background(&mut self, kv: &Kv) {
        self.0.push(("before background", kv.revision().0));
    }

    fn idle(&mut self, stored: &mut StoredKv) -> bool {
        let idle = ("idle", stored.kv().revision().0);
        // Asks once to be called again.
        let is_first = !self.0.contains(&idle);
        self.0.push(idle);
        is_first
    }
}

type Machine = Database<Notes>;

const IDENTITY: Identity = Identity { cluster: 0xC1, member: 1 };

/// Keeps no value in memory that was flushed, so that reads go to the disk.
fn cold() -> DatabaseConfig {
    let kv = KvConfig { ring_bytes_max: 0, cached_bytes_max: 0, ..KvConfig::default() };
    let store = StoreConfig { cache_bytes: 0, ..StoreConfig::default() };
    DatabaseConfig { kv, store }
}

fn root() -> PathBuf {
    PathBuf::from("/data/store")
}

/// A log from `first` to `last`, all of term 1.
fn log(first: u64, last: u64) -> Recovered {
    let snapshot = SnapshotMeta { last: EntryId::new(u64::from(first > 0), first), ..meta(0) };
    let terms = if last > first { vec![EntryId::new(1, first + 1)] } else { Vec::new() };
    Recovered { snapshot, terms, last: LogIndex(last), ..Recovered::default() }
}

fn meta(index: u64) -> SnapshotMeta {
    let mut configuration = Configuration::of_voters([NodeId(1), NodeId(2)]);
    let recorded = Member { incarnation: 7, context: b"context".as_slice().into() };
    configuration.members.insert(NodeId(2), recorded);
    SnapshotMeta { last: EntryId::new(1, index), configuration }
}

fn open(disk: &MemoryDisk, log: &Recovered) -> Result<(Machine, LogIndex), MachineError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Machine::open(disk, &root(), IDENTITY, log, cold())
        .map(|(machine, applied, _warnings)| (machine, applied))
}

fn fresh() -> (MemoryDisk, Machine) {
    let disk = MemoryDisk::new(1);
    let (machine, applied) = open(&disk, &log(0, 0)).expect("a new store");
    assert_eq!(applied, LogIndex(0));
    (disk, machine)
}

fn put(key: &str, value: &str) -> Command {
    let (key, value) = (key.into(), value.into());
    Command::Kv(quorate_kv::Command::Put(PutRequest { key, value, ..Default::default() }))
}

fn compact(revision: i64) -> Command {
    let revision = Revision(revision);
    Command::Kv(quorate_kv::Command::Compact(CompactionRequest { revision, physical: false }))
}

fn publish(name: &str) -> Command {
    let attributes = MemberAttributes {
        member_id: u64::MAX,
        name: name.to_owned(),
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
    };
    Command::PublishMember(Publication { attributes, ..Publication::default() })
}

fn apply(machine: &mut Machine, command: &Command) -> Result<Applied, KvError> {
    try_apply(machine, &command.encode()).expect("a command of this build")
}

fn try_apply(
    machine: &mut Machine,
    bytes: &[u8],
) -> Result<Result<Applied, KvError>, MachineError> {
    machine.apply(EntryId::new(1, 1), RequestId::default(), bytes)
}

/// Has everything so far made durable, as of this index.
fn flush(machine: &mut Machine, index: u64) {
    let job = machine.take_flush(&meta(index)).expect("there is a store");
    job.run().expect("the disk is well");
    machine.flushed();
}

/// Does whatever there is to do in the background.
fn settle(machine: &mut Machine) {
    loop {
        match machine.background().expect("the store is well") {
            Background::Idle | Background::Flush => return,
            Background::More => {}
            Background::Job(job) => {
                job.run().expect("the disk is well");
                machine.job_done();
            }
        }
    }
}

/// Asks for all keys as of a revision, in slices of `keys_max`, as a host does.
fn read(machine: &mut Machine, revision: i64, keys_max: usize) -> (String, usize) {
    let range = all_keys();
    let request = RangeRequest { range, revision: Revision(revision), ..Default::default() };
    let mut query = RangeQuery::new(Arc::new(request), keys_max);
    let mut steps = 0;
    let answer = loop {
        steps += 1;
        match query.step(machine).expect("the store is well") {
            Step::More => {}
            Step::Answer(answer) => break answer,
            Step::Finish => break query.finish().expect("the store is well"),
        }
    };
    (answer.map_or_else(|refused| format!("{refused:?}"), |answer| said(&answer)), steps)
}

fn all_keys() -> KeyRange {
    KeyRange { key: vec![0], range_end: vec![0] }
}

fn said(answer: &RangeResponse) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let pairs = answer.kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value)));
    pairs.collect::<Vec<_>>().join(" ")
}

#[test]
fn commands_come_back_as_they_were() {
    let token = Token { requester: Requester::default(), digest: [7; TOKEN_DIGEST_BYTES] };
    for command in [put("key", "value"), publish("infra0"), Command::Token(token)] {
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
}

#[test]
fn a_put_with_a_borrowed_value_has_the_same_encoding() {
    for (flag, value_bytes) in [0, 127, 128, 70_000].into_iter().enumerate() {
        let [previous, ignore_value, ignore_lease] = [0, 1, 2].map(|number| number == flag);
        let (key, value, lease) = ("key".into(), vec![7; value_bytes], LeaseId(-300));
        let put = PutRequest { key, value, lease, previous, ignore_value, ignore_lease };
        let bare = PutRequest { value: Vec::new(), ..put.clone() };
        let author = crate::Author::User(Requester::default());
        let encoded = [None, Some(&author)].map(|by| Command::encode_put(by, &bare, &put.value));
        let command = quorate_kv::Command::Put(put);
        let expected = [Command::Kv(command.clone()), Command::KvAs { author, command }];
        assert_eq!(encoded, expected.map(|command| command.encode().into()));
    }
}

#[test]
fn commands_that_are_not_known_are_refused_before_they_are_applied() {
    let (_disk, mut machine) = fresh();
    let before = machine.digest();
    let mut refused = |bytes: &[u8]| match try_apply(&mut machine, bytes) {
        Err(MachineError::Command(error)) => error,
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(&[12, 1, 2]), CommandError::Newer { found: 12, known: 11 });
    let found = quorate_kv::COMMAND_VERSION + 1;
    let newer = CommandError::Newer { found, known: quorate_kv::COMMAND_VERSION };
    assert_eq!(refused(&[1, found]), newer);
    for malformed in [&[][..], &[0], &[1], &[2, b'{']] {
        assert_eq!(refused(malformed), CommandError::Malformed);
    }
    assert_eq!(machine.digest(), before);
}

#[test]
fn the_store_and_the_members_share_one_digest() {
    let (_disk, mut machine) = fresh();
    let mut digests = vec![machine.digest()];
    for command in [publish("infra0"), publish("infra1"), put("key", "value")] {
        assert!(apply(&mut machine, &command).is_ok());
        digests.push(machine.digest());
    }
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), 4);
    assert_eq!(machine.member(NodeId(u64::MAX)).expect("published").name, "infra1");
    assert_eq!(machine.kv().revision(), Revision(2));
}

#[test]
fn a_start_goes_on_from_what_was_flushed() {
    let (disk, mut machine) = fresh();
    for command in [publish("infra0"), put("a", "1"), put("b", "1"), put("a", "2")] {
        apply(&mut machine, &command).expect("it can be done");
    }
    flush(&mut machine, 4);
    let digest = machine.digest();
    apply(&mut machine, &put("c", "not flushed")).expect("it can be done");
    drop(machine);
    // The first entries are gone from the log, as they may be.
    let (mut machine, applied) = open(&disk, &log(3, 9)).expect("its own store");
    assert_eq!(applied, LogIndex(4));
    assert_eq!(machine.digest(), digest);
    assert_eq!(*machine.configuration(), meta(4).configuration);
    assert_eq!(machine.member(NodeId(u64::MAX)).expect("published").name, "infra0");
    assert_eq!(read(&mut machine, 0, 10).0, "a=2 b=1");
    assert_eq!(read(&mut machine, 2, 10).0, "a=1");
    // What is published later replaces the row.
    apply(&mut machine, &publish("infra1")).expect("it can be done");
    flush(&mut machine, 5);
    drop(machine);
    let (machine, _) = open(&disk, &log(3, 9)).expect("its own store");
    assert_eq!(machine.member(NodeId(u64::MAX)).expect("published").name, "infra1");
    drop(machine);
    let behind = open(&disk, &log(6, 9)).expect_err("what lies between is lost");
    assert!(matches!(behind, MachineError::Store(StoreError::BehindLog { .. })), "{behind}");
    let beyond = open(&disk, &log(3, 4)).expect_err("the log is another's");
    assert!(matches!(beyond, MachineError::Store(StoreError::BeyondLog { .. })), "{beyond}");
}

#[test]
fn a_snapshot_takes_the_place_of_another_state() {
    let (_disk, mut sender) = fresh();
    for command in [publish("infra0"), put("a", "1"), put("a", "2"), put("b", "3")] {
        apply(&mut sender, &command).expect("it can be done");
    }
    flush(&mut sender, 4);
    let source = sender.snapshot_source().expect("there is a store");
    let mut reader = source.open().expect("it can be read");
    assert_eq!(*reader.meta(), meta(4));
    assert!(reader.bytes_estimate() > 0);
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.chunk(chunks.len() as u64).expect("it can be read") {
        chunks.push(chunk);
    }
    // A connection that broke asks again.
    assert_eq!(reader.chunk(0).expect("again").as_ref(), Some(&chunks[0]));

    let (disk, mut receiver) = fresh();
    apply(&mut receiver, &put("old", "old")).expect("it can be done");
    let target = receiver.snapshot_source().expect("there is a store");
    let take_in = |announced: u64| {
        let mut sink: Box<dyn SnapshotSink<Machine>> =
            target.receive(&meta(announced)).expect("there is room");
        for (number, chunk) in chunks.iter().enumerate() {
            sink.write(number as u64, chunk).expect("a good chunk");
        }
        sink.finish()
    };
    let other = take_in(5).expect_err("it is not what was announced");
    assert!(matches!(other, MachineError::OtherSnapshot { .. }), "{other}");
    // Dropped, it leaves nothing in the way of the next one.
    drop(take_in(4).expect("whole"));
    receiver.install(take_in(4).expect("whole")).expect("it is well");
    assert_eq!(receiver.digest(), sender.digest());
    assert_eq!(receiver.member(NodeId(u64::MAX)).expect("published").name, "infra0");
    assert_eq!(read(&mut receiver, 0, 10).0, "a=2 b=3");
    settle(&mut receiver);
    apply(&mut receiver, &put("c", "4")).expect("it can be done");
    flush(&mut receiver, 5);
    // What it sends now is its new state.
    assert_eq!(*target.open().expect("it can be read").meta(), meta(5));
    drop((receiver, target));
    let (mut receiver, applied) = open(&disk, &log(4, 9)).expect("the log names the new state");
    assert_eq!(applied, LogIndex(5));
    assert_eq!(read(&mut receiver, 0, 10).0, "a=2 b=3 c=4");
}

#[test]
fn reads_in_slices_are_of_one_revision() {
    let (_disk, mut machine) = fresh();
    for key in ["a", "b", "c", "d"] {
        apply(&mut machine, &put(key, "1")).expect("it can be done");
    }
    assert_eq!(read(&mut machine, 0, 10), ("a=1 b=1 c=1 d=1".to_owned(), 1));
    flush(&mut machine, 4);
    settle(&mut machine);
    assert_eq!(read(&mut machine, 0, 3), ("a=1 b=1 c=1 d=1".to_owned(), 2));
    let request = RangeRequest { range: all_keys(), ..Default::default() };
    let mut query = RangeQuery::new(Arc::new(request), 1);
    assert!(matches!(query.step(&mut machine), Ok(Step::More)));
    // Commands between its slices change nothing of it, not even a compaction.
    for command in [put("c", "2"), put("a", "2"), compact(7)] {
        apply(&mut machine, &command).expect("it can be done");
    }
    flush(&mut machine, 5);
    settle(&mut machine);
    assert_eq!(machine.hooks().compacted(), None, "the read holds it back");
    while !matches!(query.step(&mut machine).expect("the store is well"), Step::Finish) {}
    let answer = query.finish().expect("the store is well").expect("it was begun in time");
    assert_eq!(said(&answer), "a=1 b=1 c=1 d=1");
    settle(&mut machine);
    assert_eq!(machine.hooks().compacted(), Some(7));
    assert_eq!(read(&mut machine, 6, 10).0, "Compacted");
}

#[test]
fn a_damaged_record_stops_the_machine_with_the_stores_own_words() {
    let (disk, mut machine) = fresh();
    apply(&mut machine, &put("key", &"value".repeat(1000))).expect("it can be done");
    flush(&mut machine, 1);
    settle(&mut machine);
    drop(machine);
    let (mut machine, _) = open(&disk, &log(0, 1)).expect("its own store");
    let file = machine.store().file().to_path_buf();
    let length = machine.store().file_bytes().expect("it is there");
    // Whatever is in the file: the read meets it or does not need it.
    for place in (0..length).step_by(512) {
        disk.flip_bit(&file, place, 0).expect("such a byte is there");
    }
    let request = RangeRequest { range: all_keys(), ..Default::default() };
    let mut query = RangeQuery::new(Arc::new(request), 10);
    let failed = match query.step(&mut machine) {
        Ok(_) => query.finish().map(|_| ()).expect_err("the record is damaged"),
        Err(error) => error,
    };
    assert!(matches!(failed, MachineError::Store(StoreError::Corrupt { .. })), "{failed}");
}

/// After a restart, every read of a key went to the disk until the key was written again.
#[test]
fn values_from_the_disk_are_cached_unless_they_have_changed_since() {
    let (disk, mut machine) = fresh();
    for key in ["a", "b"] {
        apply(&mut machine, &put(key, "old")).expect("a put");
    }
    flush(&mut machine, 2);
    drop(machine);
    let mut config = cold();
    // Room for two short values. The long one below pushes them out.
    config.kv.cached_bytes_max = 300;
    let opened = Machine::open(Arc::new(disk), &root(), IDENTITY, &log(0, 2), config);
    let (mut machine, ..) = opened.expect("it was flushed");
    apply(&mut machine, &put("b", &"long".repeat(100))).expect("a put");
    apply(&mut machine, &put("b", "old")).expect("a put");
    let everything = RangeRequest { range: all_keys(), ..RangeRequest::default() };
    assert_eq!(machine.range_from_memory(None, &everything), Ok(None));
    assert_eq!(read(&mut machine, 0, 10).0, "a=old b=old");
    apply(&mut machine, &put("b", "new")).expect("a put");
    settle(&mut machine);
    let cached = machine.range_from_memory(None, &everything).expect("a valid request");
    assert_eq!(cached.as_ref().map(said).as_deref(), Some("a=old b=new"));
}

fn lease_command(command: quorate_kv::Command) -> Command {
    Command::Kv(command)
}

fn grant(lease: i64) -> Command {
    let (lease, ttl_seconds) = (LeaseId(lease), 60);
    let request = LeaseGrantRequest { lease, ttl_seconds };
    lease_command(quorate_kv::Command::LeaseGrant(request))
}

fn expire(term: u64, lease: i64) -> Command {
    let leases = vec![LeaseId(lease)];
    lease_command(quorate_kv::Command::LeaseExpire(LeaseExpireRequest {
        term,
        last_grant: u64::MAX,
        leases,
    }))
}

/// Replaces the state of the receiver with a snapshot of the sender.
fn receive(receiver: &mut Machine, sender: &Machine) {
    let source = sender.snapshot_source().expect("there is a store");
    let mut reader = source.open().expect("the store is well");
    let meta = reader.meta().clone();
    let target = receiver.snapshot_source().expect("there is a store");
    let mut sink = target.receive(&meta).expect("there is room");
    let mut number = 0;
    while let Some(chunk) = reader.chunk(number).expect("the store is well") {
        sink.write(number, &chunk).expect("it is what was sent");
        number += 1;
    }
    receiver.install(sink.finish().expect("it is whole")).expect("it can be used");
}

#[test]
fn leases_outlive_a_start_and_go_along_with_a_snapshot() {
    let (disk, mut machine) = fresh();
    for command in [grant(1), grant(2), grant(3)] {
        apply(&mut machine, &command).expect("it can be done");
    }
    let attached = PutRequest { key: b"a".to_vec(), lease: LeaseId(2), ..Default::default() };
    let put = lease_command(quorate_kv::Command::Put(attached));
    apply(&mut machine, &put).expect("it can be done");
    flush(&mut machine, 4);
    apply(&mut machine, &expire(1, 3)).expect("it can be done");
    flush(&mut machine, 5);
    drop(machine);
    let (sender, _) = open(&disk, &log(3, 9)).expect("its own store");
    let shown = |machine: &Machine| {
        let leases: Vec<_> = machine.kv().leases().map(|(lease, _)| lease.0).collect();
        let keys: Vec<_> = machine.kv().lease_keys(LeaseId(2)).map(<[u8]>::to_vec).collect();
        (leases, keys)
    };
    let expected = (vec![1, 2], vec![b"a".to_vec()]);
    assert_eq!(shown(&sender), expected);

    let (_other_disk, mut receiver) = fresh();
    receive(&mut receiver, &sender);
    assert_eq!(shown(&receiver), expected);
    assert_eq!(receiver.digest(), sender.digest());
}

#[test]
fn hooks_are_called_in_this_order() {
    let (_disk, mut machine) = fresh();
    for command in [put("a", "1"), put("a", "2"), compact(3), publish("infra0")] {
        apply(&mut machine, &command).expect("it can be done");
    }
    let applied = [("new", 1), ("applied", 2), ("applied", 3), ("applied", 3)];
    assert_eq!(machine.hooks().0, applied);
    flush(&mut machine, 4);
    settle(&mut machine);
    let (hooks, kv) = machine.hooks_and_kv();
    let mut notes = std::mem::take(&mut hooks.0).split_off(applied.len());
    assert_eq!(kv.compact_revision(), Revision(3));
    // As many slices as it takes.
    notes.dedup();
    let round = ("before background", 3);
    assert_eq!(notes, [round, ("compacted", 3), ("idle", 3), round, ("idle", 3)]);
}

#[test]
fn the_size_of_the_index_follows_keys_revisions_and_compactions() {
    let (_disk, mut machine) = fresh();
    let delete = quorate_kv::DeleteRangeRequest { range: all_keys(), previous: false };
    let delete = Command::Kv(quorate_kv::Command::DeleteRange(delete));
    let commands = [put("a", "1"), put("b", "1"), put("a", "2"), delete, put("c", "1"), compact(6)];
    let [one, two, with_history, _, _, compacted] = commands.map(|command| {
        apply(&mut machine, &command).expect("it can be done");
        settle(&mut machine);
        machine.kv().index_bytes()
    });
    assert!(one > 0 && with_history > two);
    assert_eq!((two, compacted), (2 * one, one));
}

#[test]
fn fuzz_commands() {
    use quorate_kv::{Command::Txn, RequestOp, TxnRequest, auth::AuthCommand};
    let inner = TxnRequest {
        success: vec![RequestOp::Range(RangeRequest::default())],
        ..Default::default()
    };
    let txn = Txn(TxnRequest { failure: vec![RequestOp::Txn(inner)], ..Default::default() });
    let grant = AuthCommand::UserGrantRole { user: "user".into(), role: "role".into() };
    let requester = Requester { user: "user".into(), auth_revision: 1 };
    let samples = [
        put("key", "value"),
        compact(3),
        publish("name"),
        Command::RequireLevel(7),
        Command::SkipRevisions(1000),
        Command::Batch(vec![put("a", "1"), put("b", "2")]),
        Command::KvAs { author: super::Author::Anonymous, command: txn },
        Command::Auth { author: super::Author::Member, command: grant },
        Command::Token(Token { requester, digest: [1; TOKEN_DIGEST_BYTES] }),
    ];
    quorate_fuzz::fuzz(1, &samples.map(|command| command.encode()), |input| {
        let Ok(command) = Command::decode(input) else { return false };
        assert_eq!(Command::decode(&command.encode()).ok(), Some(command));
        true
    });
}

#[test]
fn a_rise_of_the_format_level_asks_for_one_flush() {
    let wants_flush = |machine: &mut Machine| {
        settle(machine);
        matches!(machine.background(), Ok(Background::Flush))
    };
    let publish_level = |machine: &mut Machine, member_id, format_level| {
        let attributes = MemberAttributes { member_id, name: "m".to_owned(), client_urls: vec![] };
        let publication = Publication { attributes, format_level, asks_for_levels: false };
        try_apply(machine, &Command::PublishMember(publication).encode())
            .expect("known")
            .expect("published");
    };
    let (_disk, mut machine) = fresh();
    machine.configured(&meta(0).configuration);
    publish_level(&mut machine, 1, 5);
    assert!(!wants_flush(&mut machine));
    publish_level(&mut machine, 2, 4);
    assert!(wants_flush(&mut machine));
    assert_eq!(machine.stored_format_level(), 0);
    flush(&mut machine, 2);
    assert!(!wants_flush(&mut machine));
    assert_eq!(machine.stored_format_level(), 4);
    // The removal of the last earlier program raises the level too.
    machine.configured(&Configuration::of_voters([NodeId(1)]));
    assert!(wants_flush(&mut machine));
}

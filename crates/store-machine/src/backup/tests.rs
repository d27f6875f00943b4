//! A database that was backed up and restored has the same content at every revision.

mod files;
mod log;
mod users;

use std::io::Cursor;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::{Disk, MemoryDisk};
use quorate_etcd_file as etcd;
use quorate_etcd_file::log::{self as etcd_log, Change, Entry, LoggedRequest};
use quorate_kv::auth::{AuthCommand, PasswordHash, Permission, PermissionKind};
use quorate_kv::{
    CompactionRequest, DeleteRangeRequest, KeyRange, LeaseGrantRequest, LeaseId, PutRequest,
    RangeRequest, RangeResponse, Revision,
};
use quorate_raft::{Configuration, EntryId, NodeId, Recovered, RequestId, SnapshotMeta};
use quorate_replica::StateMachine as _;
use quorate_store::Identity;

use super::{Backup, Checked, ClusterInfo, ImportError, Imported, NewDatabase, Report, import};
use crate::author::Author;
use crate::command::Command;
use crate::database::{Database, DatabaseConfig};

const ROOT: &str = "/data/store";
const IDENTITY: Identity = Identity { cluster: 0xC1, member: 1 };
const LEASE: LeaseId = LeaseId(-7);

fn meta(index: u64) -> SnapshotMeta {
    let configuration = Configuration::of_voters([NodeId(1)]);
    SnapshotMeta { last: EntryId::new(1, index), configuration }
}

fn open(disk: &Arc<dyn Disk>, snapshot: SnapshotMeta) -> Database<()> {
    let last = snapshot.last.index;
    let recovered = Recovered { snapshot, last, ..Recovered::default() };
    let config = DatabaseConfig::default();
    let opened = Database::open(Arc::clone(disk), Path::new(ROOT), IDENTITY, &recovered, config);
    opened.expect("it is whole").0
}

fn put(key: &str, value: &str, lease: LeaseId) -> quorate_kv::Command {
    let (key, value) = (key.into(), value.into());
    quorate_kv::Command::Put(PutRequest { key, value, lease, ..Default::default() })
}

fn auth(command: AuthCommand) -> Command {
    Command::Auth { author: Author::Anonymous, command }
}

/// Applies commands, and flushes them.
fn apply(database: &mut Database<()>, commands: impl IntoIterator<Item = Command>) {
    let mut index = database.store().position().index;
    for command in commands {
        index += 1;
        let id = EntryId::new(1, index);
        let applied = database.apply(id, RequestId::default(), &command.encode());
        applied.expect("a known command").expect("it is permitted");
    }
    database.take_flush(&meta(index)).expect("a flush").run().expect("the disk is well");
    database.flushed();
}

/// A database with old revisions, a tombstone, a lease, a user and a role.
fn filled() -> Database<()> {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(1));
    let mut database = open(&disk, SnapshotMeta { last: EntryId::new(0, 0), ..meta(0) });
    let grant = LeaseGrantRequest { lease: LEASE, ttl_seconds: 60 };
    let mut commands = vec![quorate_kv::Command::LeaseGrant(grant)];
    for number in 0..40 {
        commands.push(put(&format!("key-{}", number % 7), &"v".repeat(number), LeaseId(0)));
    }
    let range = KeyRange { key: "key-3".into(), range_end: "key-5".into() };
    commands.push(quorate_kv::Command::DeleteRange(DeleteRangeRequest { range, previous: false }));
    commands.push(put("leased", "value", LEASE));
    let compaction = CompactionRequest { revision: Revision(20), physical: false };
    commands.push(quorate_kv::Command::Compact(compaction));
    apply(&mut database, commands.into_iter().map(Command::Kv));
    let name = || "alice".to_owned();
    let password = Some(PasswordHash::new("$2a$10$hash".to_owned()));
    let range = KeyRange { key: "a".into(), range_end: "b".into() };
    let permission = Permission { kind: PermissionKind::ReadWrite, range };
    let commands = [
        AuthCommand::RoleAdd { name: "app".into() },
        AuthCommand::RoleGrantPermission { role: "app".into(), permission },
        AuthCommand::UserAdd { name: name(), password },
        AuthCommand::UserGrantRole { user: name(), role: "app".into() },
    ];
    apply(&mut database, commands.map(auth));
    database
}

fn file(database: &Database<()>) -> Vec<u8> {
    let info = ClusterInfo { members: Vec::new(), version: "3.7.0".into() };
    let backup = Backup::new(database.store(), info).expect("it is whole");
    let mut bytes = Vec::new();
    backup.write(&backup.measure(&|| true).expect("it fits"), &mut bytes).expect("there is room");
    bytes
}

fn restore(
    disk: &Arc<dyn Disk>,
    bytes: &[u8],
    later: Vec<Entry>,
    raise_revision_by: u64,
) -> Result<Imported, ImportError> {
    let mut file = etcd::Database::open(Cursor::new(bytes))?;
    import_checked(disk, Checked::new(&mut file, &mut |_, _| {})?, later, raise_revision_by)
}

fn import_checked(
    disk: &Arc<dyn Disk>,
    checked: Checked<'_, Cursor<&[u8]>>,
    later: Vec<Entry>,
    raise_revision_by: u64,
) -> Result<Imported, ImportError> {
    let new = NewDatabase {
        disk: Arc::clone(disk),
        root: Path::new(ROOT),
        identity: IDENTITY,
        start: &meta(1),
        raise_revision_by,
    };
    import(checked, &new, later, &mut |_, _| {})
}

/// The content of a file of etcd.
#[derive(Clone, Default)]
struct EtcdContent {
    metadata: etcd::Metadata,
    records: Vec<etcd::KeyRecord>,
    leases: Vec<etcd::Lease>,
}

impl EtcdContent {
    fn file(&self) -> Vec<u8> {
        let fill = |writer: &mut etcd::Writer<'_>| -> Result<(), etcd::Error> {
            let (records, leases) = (self.records.iter().cloned(), self.leases.iter().cloned());
            writer.write_etcd(&self.metadata, records.map(Ok), leases.map(Ok))
        };
        let mut bytes = Vec::new();
        let layout = etcd::Layout::measure(fill).expect("it fits");
        layout.write_snapshot(&mut bytes, fill).expect("there is room");
        bytes
    }
}

/// An imported database, opened as by a member.
struct Opened {
    database: Database<()>,
    imported: Imported,
    report: Report,
}

fn try_import(
    bytes: &[u8],
    version: Option<&str>,
    later: Vec<Entry>,
) -> Result<Opened, ImportError> {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let (mut file, mut report) = (etcd::Database::open(Cursor::new(bytes))?, Report::default());
    let mut checked = Checked::new(&mut file, &mut |_, _| {})?;
    checked.report_to(&mut report);
    if let Some(version) = version {
        checked.set_version(version.parse().expect("a release"));
    }
    let imported = import_checked(&disk, checked, later, 0)?;
    let database = open(&disk, SnapshotMeta { last: imported.last, ..meta(0) });
    Ok(Opened { database, imported, report })
}

fn imported(bytes: &[u8]) -> Opened {
    try_import(bytes, None, Vec::new()).expect("it is whole")
}

impl Opened {
    fn warnings(&self) -> Vec<String> {
        self.report.warnings.iter().map(ToString::to_string).collect()
    }

    /// Each key as `key=value@lease`.
    fn keys(&self) -> Vec<String> {
        let keys = everything(&self.database, 0).kvs.into_iter();
        keys.map(|kv| {
            format!("{}={}@{}", kv.key.escape_ascii(), kv.value.escape_ascii(), kv.lease.0)
        })
        .collect()
    }
}

fn record(key: &str, main: i64, lease: i64) -> etcd::KeyRecord {
    let kv = etcd::KeyValue {
        key: key.into(),
        value: "old".into(),
        create_revision: main,
        mod_revision: main,
        version: 1,
        lease,
    };
    etcd::KeyRecord { revision: etcd::Revision { main, sub: 0 }, is_tombstone: false, kv }
}

fn lease(id: i64, ttl: i64) -> etcd::Lease {
    etcd::Lease { id, ttl, remaining_ttl: 0 }
}

fn permission(kind: etcd::PermissionKind, key: &str, range_end: &str) -> etcd::Permission {
    etcd::Permission { perm_type: kind.into(), key: key.into(), range_end: range_end.into() }
}

fn user(name: &str, roles: &[&str]) -> etcd::User {
    let roles = roles.iter().map(|role| (*role).to_owned()).collect();
    etcd::User { name: name.into(), password: "hash".into(), roles, options: None }
}

/// The revision of the users in [`guarded`].
const AUTH_REVISION: u64 = 40;

/// An etcd with authentication. `alice` may read from `r` to `s`, write from `w` to `x`, and do both
/// from `b` to `d`. Lease 1 has her key `b`, lease 2 the key `secret`, and lease 3 none.
fn guarded() -> EtcdContent {
    use etcd::PermissionKind::{Read, ReadWrite, Write};
    let key_permission = vec![
        permission(ReadWrite, "b", "c"),
        permission(ReadWrite, "c", "d"),
        permission(Read, "r", "s"),
        permission(Write, "w", "x"),
    ];
    let metadata = etcd::Metadata {
        is_auth_enabled: true,
        auth_revision: AUTH_REVISION,
        users: vec![user("alice", &["app"]), user("root", &["root"])],
        roles: vec![etcd::Role { name: "app".into(), key_permission }],
        ..Default::default()
    };
    let records = vec![record("b", 2, 1), record("secret", 3, 2)];
    EtcdContent { metadata, records, leases: vec![lease(1, 60), lease(2, 60), lease(3, 60)] }
}

fn sent_by(user: &str, auth_revision: u64, request: etcd_log::Request) -> Entry {
    let header = Some(etcd_log::RequestHeader { id: 1, username: user.into(), auth_revision });
    let request = LoggedRequest { header, id: 0, request: Some(request) };
    Entry { index: 9, term: 2, change: Change::Request(Box::new(request)) }
}

fn everything(database: &Database<()>, revision: i64) -> RangeResponse {
    let range = KeyRange { key: vec![0], range_end: vec![0] };
    let request = RangeRequest { range, revision: Revision(revision), ..Default::default() };
    database.kv().range(&request).expect("it is not compacted")
}

#[test]
fn a_restored_database_equals_the_original_at_every_revision() {
    let original = filled();
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let imported = restore(&disk, &file(&original), Vec::new(), 0).expect("it is whole");
    let restored = open(&disk, SnapshotMeta { last: imported.last, ..meta(0) });

    let latest = original.kv().revision();
    assert_eq!((imported.revision, imported.keys), (latest, original.kv().key_count()));
    assert_eq!(restored.kv().compact_revision(), Revision(20));
    for revision in 20..=latest.0 {
        assert_eq!(everything(&restored, revision), everything(&original, revision), "{revision}");
    }
    let leases = |database: &Database<()>| {
        let leases = database.store().export().and_then(|export| export.leases());
        leases.expect("they are whole").into_iter().map(|(id, kept)| (id, kept.ttl_seconds))
    };
    assert!(leases(&restored).eq([(LEASE, 60)]));
    assert_eq!(restored.auth().roles(), original.auth().roles());
    let alice = |database: &Database<()>| {
        let user = database.auth().user("alice").expect("she is there").clone();
        (user.password().cloned(), user.roles().clone())
    };
    assert_eq!(alice(&restored), alice(&original));
}

#[test]
fn equal_files_make_equal_databases() {
    let bytes = file(&filled());
    let digest = |seed| {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(seed));
        restore(&disk, &bytes, Vec::new(), 0).expect("it is whole");
        open(&disk, meta(1)).digest()
    };
    assert_eq!(digest(3), digest(4));
}

/// Clients of the old cluster must not mistake new revisions for revisions that they know.
#[test]
fn a_raised_revision_compacts_all_earlier_ones() {
    let original = filled();
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let imported = restore(&disk, &file(&original), Vec::new(), 1000).expect("it is whole");
    assert_eq!(imported.revision, Revision(original.kv().revision().0 + 1000));
    let mut restored = open(&disk, meta(1));
    assert_eq!(restored.kv().compact_revision(), imported.revision);
    assert_eq!(everything(&restored, 0).kvs, everything(&original, 0).kvs);
    apply(&mut restored, [Command::Kv(put("new", "", LeaseId(0)))]);
    assert_eq!(restored.kv().revision(), imported.revision.next());
}

#[test]
fn a_raised_revision_also_raises_the_indexes_of_the_registry() {
    use quorate_registry::{Command::Transaction, Entry, Operation, Scope, Verb};
    let set = |value: &str| {
        let entry = Entry { key: "k".into(), value: value.into(), ..Entry::default() };
        Command::Registry(Transaction(vec![Operation::Key(Verb::Set, entry)]))
    };
    let restored = |bytes: &[u8], seed, raise_revision_by| {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(seed));
        restore(&disk, bytes, Vec::new(), raise_revision_by).expect("it is whole");
        open(&disk, meta(1))
    };
    let mut original = filled();
    assert_eq!(restored(&file(&original), 2, 1000).registry().stored_bytes(), 0);
    apply(&mut original, [set("saved")]);
    let (bytes, saved) = (file(&original), original.registry().digest());
    apply(&mut original, ["lost", "also lost"].map(set));
    assert_eq!(restored(&bytes, 2, 0).registry().digest(), saved);

    let [mut member, other] = [2, 3].map(|seed| restored(&bytes, seed, 1000));
    assert_eq!(member.digest(), other.digest());
    let entry = Arc::clone(member.registry().entry("k").expect("it was saved"));
    assert_eq!(entry.value, b"saved");
    assert!(entry.modify_index > original.registry().index());
    for scope in [Scope::Key("k".into()), Scope::Tree(String::new()), Scope::Services] {
        assert_eq!(member.registry().index_of(&scope), entry.modify_index);
    }
    apply(&mut member, [set("new")]);
    assert_eq!(member.registry().index(), entry.modify_index + 1);
}

fn entry(request: etcd_log::Request) -> Entry {
    let request = LoggedRequest { request: Some(request), ..Default::default() };
    Entry { index: 9, term: 2, change: Change::Request(Box::new(request)) }
}

#[test]
fn later_entries_of_the_log_are_applied() {
    let put = |key: &str, lease| {
        let (key, value) = (key.into(), "late".into());
        etcd_log::Request::Put(etcd_log::PutRequest { key, value, lease, ..Default::default() })
    };
    // The second fails, as it did in etcd.
    let later = vec![entry(put("late", 0)), entry(put("refused", 99))];
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let original = filled();
    let imported = restore(&disk, &file(&original), later, 0).expect("it is whole");
    assert_eq!(imported.last, EntryId::new(1, 3));
    assert_eq!(imported.revision, original.kv().revision().next());
    let restored = open(&disk, meta(3));
    let keys = everything(&restored, 0).kvs;
    assert!(keys.iter().any(|kv| kv.key == b"late") && keys.iter().all(|kv| kv.key != b"refused"));
}

/// Kubernetes makes every update in this way.
#[test]
fn later_entries_compare_revisions_before_they_are_raised() {
    let original = filled();
    let written_at = original.kv().revision().0 + 1;
    let put = |value: &str| etcd_log::PutRequest {
        key: "z".into(),
        value: value.into(),
        ..Default::default()
    };
    let update = etcd_log::TxnRequest {
        compare: vec![etcd_log::Compare {
            key: "z".into(),
            target: etcd_log::CompareTarget::Mod.into(),
            target_union: Some(etcd_log::TargetUnion::ModRevision(written_at)),
            ..Default::default()
        }],
        success: vec![etcd_log::RequestOp { request: Some(etcd_log::Operation::Put(put("new"))) }],
        failure: Vec::new(),
    };
    let later = [etcd_log::Request::Put(put("old")), etcd_log::Request::Txn(update)].map(entry);
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let imported = restore(&disk, &file(&original), later.into(), 1000).expect("it is whole");
    let restored = open(&disk, meta(3));
    assert_eq!(everything(&restored, 0).kvs.last().expect("there are keys").value, b"new");
    let revisions = [imported.revision, restored.kv().revision(), restored.kv().compact_revision()];
    assert_eq!(revisions, [Revision(written_at + 1001); 3]);
}

#[test]
fn a_raised_revision_leaves_room_for_writes() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let refused = restore(&disk, &file(&filled()), Vec::new(), u64::MAX);
    assert!(matches!(refused, Err(ImportError::RevisionTooHigh)), "{refused:?}");
}

#[test]
fn a_restored_database_survives_a_crash() {
    let original = filled();
    for seed in 0..8 {
        let memory = MemoryDisk::new(seed);
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        restore(&disk, &file(&original), Vec::new(), 0).expect("it is whole");
        memory.crash();
        assert_eq!(everything(&open(&disk, meta(1)), 0), everything(&original, 0));
    }
}

#[test]
fn every_failed_write_fails_the_restore() {
    const WRITES_MAX: u64 = 100;
    let bytes = file(&filled());
    for write in 0..WRITES_MAX {
        let memory = MemoryDisk::new(1);
        memory.fail_write(write);
        let disk: Arc<dyn Disk> = Arc::new(memory);
        if restore(&disk, &bytes, Vec::new(), 0).is_ok() {
            let other = disk.open(Path::new("/data/other"), quorate_disk::OpenOptions::Create);
            assert!(
                other.expect("a new file").write_at(0, b"x").is_err(),
                "write {write} was lost"
            );
            return;
        }
    }
    panic!("the restore fails although the disk is well");
}

//! Files that etcd starts with are imported, and damaged ones are refused.

use quorate_kv::{KvError, LEASE_TTL_SECONDS_MAX, ReadError};

use super::*;
use crate::alarms::{Alarm, AlarmAction, AlarmKind};
use crate::command::REGISTRY_LEVEL;

fn tombstone(key: &str, main: i64) -> etcd::KeyRecord {
    etcd::KeyRecord { is_tombstone: true, ..record(key, main, 0) }
}

fn metadata_of(bytes: &[u8]) -> etcd::Metadata {
    etcd::Database::open(Cursor::new(bytes)).and_then(|mut it| it.metadata()).expect("it is whole")
}

#[test]
fn a_record_that_contradicts_its_place_is_refused() {
    let moved = etcd::KeyRecord { revision: record("a", 3, 0).revision, ..record("a", 2, 0) };
    for (records, reason) in [
        (vec![record("a", 0, 0)], "revision 0.0 is invalid"),
        (vec![record("a", 2, 0), tombstone("a", 2)], "revision 2.0 is invalid"),
        (vec![moved], "revision 3.0 is invalid"),
    ] {
        let refused =
            try_import(&EtcdContent { records, ..EtcdContent::default() }.file(), None, Vec::new());
        let refused = refused.err().expect(reason).to_string();
        assert!(refused.contains(reason), "{refused}");
    }
}

/// `etcdutl snapshot restore --bump-revision` writes such a record.
#[test]
fn a_record_without_a_key_only_raises_the_revision() {
    let records = vec![record("a", 2, 0), record("b", 3, 0), record("", 99, 0)];
    let Opened { imported, .. } =
        imported(&EtcdContent { records, ..EtcdContent::default() }.file());
    assert_eq!((imported.keys, imported.revision), (2, Revision(99)));
}

#[test]
fn a_key_whose_lease_is_missing_stays_without_one() {
    let records = vec![
        record("moved", 2, 9),
        record("moved", 3, 1),
        record("deleted", 4, 9),
        etcd::KeyRecord { is_tombstone: true, ..record("deleted", 5, 9) },
        record("orphan", 6, 9),
        record("plain", 7, 0),
    ];
    let opened = imported(
        &EtcdContent { records, leases: vec![lease(1, 60)], ..EtcdContent::default() }.file(),
    );
    assert_eq!(opened.keys(), ["moved=old@1", "orphan=old@0", "plain=old@0"]);
    assert_eq!(everything(&opened.database, 2).kvs[0].lease, LeaseId(9), "old versions stay");
    assert!(matches!(&opened.warnings()[..], [only] if only.contains("missing lease: 1.")));
}

#[test]
fn every_lease_gets_a_valid_duration() {
    let leases = vec![lease(0, 60), lease(1, 0), lease(2, 1), lease(3, i64::MAX)];
    let opened = imported(&EtcdContent { leases, ..EtcdContent::default() }.file());
    let leases: Vec<_> = opened.database.kv().leases().map(|(id, ttl)| (id.0, ttl)).collect();
    assert_eq!(leases, [(1, 2), (2, 1), (3, LEASE_TTL_SECONDS_MAX)]);
    assert_eq!(opened.report, Report::default());
}

/// etcd was stopped after it had scheduled a compaction, and before it removed the old versions.
#[test]
fn a_compaction_under_way_is_completed() {
    let records: Vec<_> = (2..=9).map(|main| record("a", main, 0)).collect();
    for finished_compaction in [None, Some(2)] {
        let metadata = etcd::Metadata {
            scheduled_compaction: Some(7),
            finished_compaction,
            ..Default::default()
        };
        let source = EtcdContent { metadata, records: records.clone(), leases: Vec::new() };
        let mut database = imported(&source.file()).database;
        let range = KeyRange { key: "a".into(), range_end: Vec::new() };
        let old = RangeRequest { range, revision: Revision(6), ..Default::default() };
        assert_eq!(database.kv().range(&old), Err(ReadError::Refused(KvError::Compacted)));
        assert_eq!(everything(&database, 7).kvs[0].mod_revision, Revision(7));

        let unfinished = metadata_of(&file(&database));
        assert_eq!(
            (unfinished.scheduled_compaction, unfinished.finished_compaction),
            (Some(7), None)
        );
        while !database.kv().compaction_is_done() {
            database.background().expect("the disk is well");
        }
        apply(&mut database, [Command::Kv(put("b", "", LeaseId(0)))]);
        let bytes = file(&database);
        assert_eq!(metadata_of(&bytes).finished_compaction, Some(7));
        let mut file = etcd::Database::open(Cursor::new(bytes)).expect("it is whole");
        let records = file.key_records().expect("it is whole");
        assert!(records.map(|it| it.expect("it is whole").revision.main).eq(7..=10));
    }
}

#[test]
fn a_store_without_a_compaction_has_none_in_its_backup() {
    let opened = imported(&EtcdContent::default().file());
    assert_eq!(
        (opened.imported.revision, opened.database.kv().compact_revision().0),
        (Revision(1), -1)
    );
    assert_eq!(metadata_of(&file(&opened.database)).scheduled_compaction, None);
}

/// A compaction can remove the last records, if they are deletions.
#[test]
fn the_revision_is_not_below_the_compacted_one() {
    let metadata = etcd::Metadata { finished_compaction: Some(8), ..Default::default() };
    let source = EtcdContent { metadata, records: vec![record("a", 2, 0)], leases: Vec::new() };
    assert_eq!(imported(&source.file()).imported.revision, Revision(8));
}

#[test]
fn a_backup_names_its_position_and_members() {
    let database = filled();
    let member = |id, is_learner| etcd::Member { id, is_learner, ..Default::default() };
    let members = vec![member(1, false), member(2, true)];
    let info = ClusterInfo { members: members.clone(), version: "3.7.0".into() };
    let backup = Backup::new(database.store(), info).expect("it is whole");
    let mut bytes = Vec::new();
    backup.write(&backup.measure(&|| true).expect("it fits"), &mut bytes).expect("there is room");
    let metadata = metadata_of(&bytes);
    assert_eq!((metadata.consistent_index, metadata.term), (backup.position().index, 1));
    assert_eq!(metadata.members, members);
    let configuration = metadata.configuration.expect("etcd needs it");
    assert_eq!((configuration.voters, configuration.learners), (vec![1], vec![2]));
    let versions = [metadata.storage_version, metadata.cluster_version];
    assert_eq!(versions, [Some("3.7.0".into()), Some("3.7.0".into())]);
}

#[test]
fn the_alarms_of_a_file_stay_until_a_client_clears_them() {
    let alarm = |member_id, alarm| etcd::Alarm { member_id, alarm };
    let metadata = etcd::Metadata {
        alarms: vec![alarm(7, 1), alarm(8, 2), alarm(9, 5)],
        ..Default::default()
    };
    let mut opened = imported(&EtcdContent { metadata, ..EtcdContent::default() }.file());
    opened.database.configured(&meta(1).configuration);
    let expected = [
        Alarm { kind: AlarmKind::NoSpace, member: 7 },
        Alarm { kind: AlarmKind::Corrupt, member: 8 },
    ];
    assert!(opened.database.alarms().iter().eq(expected));
    assert_eq!(opened.database.format_level(), REGISTRY_LEVEL);
    let warnings = opened.warnings();
    assert!(
        warnings[0].contains("NOSPACE of member 7") && warnings[1].contains("CORRUPT of member 8")
    );
}

#[test]
fn a_backup_has_the_alarms_of_clients_but_not_those_of_members() {
    let mut database = filled();
    let raise = |author, kind, member| Command::Alarm {
        author,
        action: AlarmAction::Activate,
        alarm: Alarm { kind, member },
    };
    let alarms = [
        raise(Author::Member, AlarmKind::NoSpace, 1),
        raise(Author::Anonymous, AlarmKind::NoSpace, 5),
        raise(Author::Anonymous, AlarmKind::Corrupt, 6),
    ];
    apply(&mut database, alarms);
    let restored = imported(&file(&database)).database;
    assert_eq!(database.alarms().iter().count(), 3);
    assert!(restored.alarms().iter().eq(database.alarms().iter().skip(1)));
}

#[test]
fn progress_counts_bytes_and_then_records() {
    let bytes = guarded().file();
    let mut file = etcd::Database::open(Cursor::new(&bytes[..])).expect("it is whole");
    let (mut checking, mut writing) = (Vec::new(), Vec::new());
    let checked = Checked::new(&mut file, &mut |done, _| checking.push(done)).expect("it is whole");
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(2));
    let (root, start) = (Path::new(ROOT), &meta(1));
    let new = NewDatabase { disk, root, identity: IDENTITY, start, raise_revision_by: 0 };
    import(checked, &new, Vec::new(), &mut |done, all| writing.push((done, all)))
        .expect("it is whole");
    assert_eq!((checking, writing), (vec![4, 13], vec![(1, 2), (2, 2)]));
}

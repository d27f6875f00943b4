//! Writes databases and reads them again. `cargo xtask etcd-file` checks them with etcd's tools.

use std::fs::File;
use std::io::Cursor;

use quorate_etcd_file::{Database, Error, Layout, Writer, verify_snapshot};

use crate::real::{VERSIONS, unpack};

/// Key and value of a record.
type Pair = (Vec<u8>, Vec<u8>);

fn write(buckets: &[(&str, Vec<Pair>)], writer: &mut Writer<'_>) -> Result<(), Error> {
    for (name, records) in buckets {
        writer.begin_bucket(name.as_bytes())?;
        for (key, value) in records {
            writer.add(key, value)?;
        }
    }
    Ok(())
}

fn read(file: Vec<u8>) -> Result<Vec<(String, Vec<Pair>)>, Error> {
    let mut database = Database::open(Cursor::new(file))?;
    let names: Vec<Vec<u8>> = database.buckets().map(<[u8]>::to_vec).collect();
    let mut buckets = Vec::new();
    for name in names {
        let mut records = database.records(&name)?;
        let mut pairs = Vec::new();
        while let Some(record) = records.next_record()? {
            pairs.push((record.key.to_vec(), record.value.to_vec()));
        }
        buckets.push((String::from_utf8_lossy(&name).into_owned(), pairs));
    }
    Ok(buckets)
}

pub(crate) fn database(fill: impl Fn(&mut Writer<'_>) -> Result<(), Error>) -> Vec<u8> {
    let (layout, mut file) = (Layout::measure(&fill).expect("it is valid"), Vec::new());
    layout.write(&mut file, fill).expect("it is valid");
    assert_eq!(file.len() as u64, layout.bytes());
    file
}

#[track_caller]
fn check(buckets: Vec<(&str, Vec<Pair>)>) {
    let file = database(|writer| write(&buckets, writer));
    let found = read(file).expect("it is valid");
    let expected: Vec<_> = buckets.into_iter().map(|(name, pairs)| (name.into(), pairs)).collect();
    assert!(found == expected, "the same records");
}

fn records(count: u32, key_bytes: usize, value_bytes: usize) -> Vec<Pair> {
    let key = |number: u32| [&number.to_be_bytes()[..], &vec![b'k'; key_bytes]].concat();
    (0..count).map(|number| (key(number), vec![number as u8; value_bytes])).collect()
}

#[test]
fn empty_and_short_buckets() {
    check(vec![]);
    check(vec![("a", vec![]), ("b", records(1, 1, 0)), ("c", records(30, 4, 5))]);
}

#[test]
fn trees_of_each_depth() {
    for count in [50, 100, 200, 5_000, 10_000, 30_000] {
        check(vec![("a", records(count, 13, 50)), ("b", records(3, 1, 1))]);
    }
}

/// Branches must have two pages below them, even if that takes overflow.
#[test]
fn long_keys_and_values() {
    for count in 1..12 {
        check(vec![("a", records(count, 32_000, 10)), ("b", records(count, 10, 100_000))]);
    }
    check(vec![("a", [records(20, 1, 9_000), vec![(vec![b'z'; 32_768], vec![])]].concat())]);
}

#[test]
fn what_bbolt_does_not_support_is_refused() {
    let refused = |pairs: &[Pair]| {
        let buckets = [("a", pairs.to_vec())];
        Layout::measure(|writer| write(&buckets, writer)).expect_err("it is refused")
    };
    let pair = |key: &[u8]| (key.to_vec(), Vec::new());
    let error = refused(&[pair(b"b"), pair(b"a")]);
    assert!(matches!(error, Error::KeyNotAscending { key } if key == b"a"));
    assert!(matches!(refused(&[pair(b"a"), pair(b"a")]), Error::KeyNotAscending { .. }));
    assert!(matches!(refused(&[pair(b"")]), Error::KeyNotAscending { .. }));
    assert!(matches!(refused(&[pair(&[1; 32_769])]), Error::KeyTooLong { .. }));
}

#[test]
fn content_that_changes_between_measuring_and_writing_is_noticed() {
    let fill = |count| {
        let buckets = [("a", records(count, 1, 100))];
        move |writer: &mut Writer<'_>| write(&buckets, writer)
    };
    let layout = Layout::measure(fill(1_000)).expect("it is valid");
    let mut out = Vec::new();
    layout.write(&mut out, fill(1_000)).expect("it is the same");
    let error = layout.write(&mut out, fill(2_000)).expect_err("it has changed");
    assert!(matches!(error, Error::ContentChanged));
}

/// Every record of a real etcd is written with the same bytes.
#[test]
fn a_rewritten_snapshot_has_the_same_hash() {
    for version in VERSIONS {
        let files = unpack(version);
        let file = File::open(files.path().join("snapshot.db")).expect("it is there");
        let mut database = Database::open(file).expect("intact");
        let status = database.status().expect("intact");
        let metadata = database.metadata().expect("intact");
        let keys: Result<Vec<_>, _> = database.key_records().expect("intact").collect();
        let keys = keys.expect("intact");
        let leases: Result<Vec<_>, _> = database.leases().expect("intact").collect();
        let leases = leases.expect("intact");

        let fill = |writer: &mut Writer<'_>| {
            let (keys, leases) = (keys.iter().cloned(), leases.iter().cloned());
            writer.write_etcd::<Error>(&metadata, keys.map(Ok), leases.map(Ok))
        };
        let layout = Layout::measure(fill).expect("it is valid");
        let mut snapshot = Vec::new();
        layout.write_snapshot(&mut snapshot, fill).expect("it is valid");
        let mut snapshot = Cursor::new(snapshot);
        assert!(verify_snapshot(&mut snapshot).expect("it is intact"));
        let written = Database::open(snapshot).and_then(|mut database| database.status());
        let written = written.expect("it is valid");
        assert_eq!((written.hash, written.total_key), (status.hash, status.total_key));
        assert!(written.total_size < status.total_size, "no free pages");
    }
}

//! Damaged files must give an error or the right data, and never a panic, an endless loop or
//! unbounded memory. `QUORATE_SEEDS` sets the number of files for a longer run.

use std::fs::{self, File};
use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};

use quorate_etcd_file::{Damage, DataDirectory, Database, Error, verify_snapshot};
use quorate_fuzz::Random;

use crate::real::{Keys, apply, database_keys, expected_keys, unpack};
use crate::written::database;

fn seeds() -> std::ops::Range<u64> {
    let seeds = std::env::var("QUORATE_SEEDS").ok().and_then(|text| text.parse().ok());
    0..seeds.unwrap_or(150)
}

/// Damages the first `used` bytes of a file.
fn damage(file: &mut Vec<u8>, used: usize, random: &mut Random) {
    const PAGE: usize = 4096;
    match random.below(8) {
        0 => file.truncate(random.below(used)),
        // A page was written to the wrong place, or not at all.
        1 => {
            let (from, to) = (random.below(used / PAGE) * PAGE, random.below(used / PAGE) * PAGE);
            file.copy_within(from..from + PAGE, to);
        }
        2 => {
            let at = random.below(used / PAGE) * PAGE;
            file[at..at + PAGE].fill(0);
        }
        // Bits flipped, mostly at the beginning of a page, which has its header.
        flips => {
            for _ in 0..flips {
                let page = random.below(used / PAGE) * PAGE;
                let within = if random.below(4) == 0 { PAGE } else { 100 };
                file[page + random.below(within)] ^= 1 << random.below(8);
            }
        }
    }
}

fn read_everything(file: &[u8]) -> Result<usize, Error> {
    let mut database = Database::open(Cursor::new(file))?;
    database.metadata()?;
    let mut records = 0;
    for record in database.key_records()? {
        record?;
        records += 1;
    }
    for lease in database.leases()? {
        lease?;
    }
    database.status()?;
    Ok(records)
}

#[test]
fn databases() {
    let files = unpack("3.7.1");
    let snapshot = fs::read(files.path().join("snapshot.db")).expect("it is there");
    let large = database(|writer| {
        writer.begin_bucket(b"key")?;
        for number in 0..5_000_u64 {
            let key = [&number.to_be_bytes()[..], b"_", &[0; 8]].concat();
            writer.add(&key, &[10, 1, b'k'])?;
        }
        Ok(())
    });

    let mut errors = 0;
    for seed in seeds() {
        let mut random = Random::new(seed);
        for original in [&snapshot, &large] {
            let mut file = original.clone();
            damage(&mut file, original.len() / 4096 * 4096, &mut random);
            match read_everything(&file) {
                Ok(records) => assert!(records <= 5_000, "seed {seed}: each record once"),
                Err(_) => errors += 1,
            }
        }
        // A snapshot file has a checksum of everything.
        let mut file = snapshot.clone();
        damage(&mut file, snapshot.len() / 4096 * 4096, &mut random);
        let is_intact = verify_snapshot(&mut Cursor::new(&file)).is_ok_and(|has_sum| has_sum);
        assert_eq!(is_intact, file == snapshot, "seed {seed}");
    }
    assert!(errors > seeds().end / 2, "most damage is noticed: {errors}");
}

#[test]
fn logs() {
    let files = unpack("3.7.1");
    let data = files.path().join("data");
    let (log, used) = log(&data);

    let mut errors = 0;
    for seed in seeds() {
        let mut file = log.clone();
        damage(&mut file, used.next_multiple_of(4096), &mut Random::new(seed));
        fs::write(segment(&data), &file).expect("there is room");
        // Without its end, a log can look as if it had ended earlier.
        let has_end = file.get(used - 1) == log.get(used - 1);
        match latest_keys(&data) {
            Ok(keys) => assert!(keys == expected_keys() || !has_end, "seed {seed}: wrong data"),
            Err(_) => errors += 1,
        }
    }
    assert!(errors > seeds().end / 2, "most damage is noticed: {errors}");
}

/// A power failure left only the first sector of the last record, which was never acknowledged.
#[test]
fn an_interrupted_write_ends_the_log() {
    let files = unpack("3.7.1");
    let data = files.path().join("data");
    let (mut log, used) = log(&data);
    let end = used.next_multiple_of(8);
    // An entry (type 2) with 3,000 bytes of data, and a byte of padding.
    let mut record = (3_007_u64 | 0x81 << 56).to_le_bytes().to_vec();
    record.extend([0x08, 2, 0x10, 99, 0x1a, 0xb8, 0x17]);
    record.extend([7; 3_001]);
    let written = end.next_multiple_of(512) - end;
    log[end..end + written].copy_from_slice(&record[..written]);
    fs::write(segment(&data), &log).expect("there is room");
    assert!(latest_keys(&data).expect("it is valid") == expected_keys());

    log[end..end + record.len()].copy_from_slice(&record);
    fs::write(segment(&data), &log).expect("there is room");
    let error = latest_keys(&data).expect_err("a complete record has a wrong checksum");
    assert!(error.to_string().contains("the checksum is wrong"), "{error}");
}

/// The log without most of the zeros at its end, which would only take time, and the length of its
/// records.
fn log(data: &Path) -> (Vec<u8>, usize) {
    let mut log = Vec::new();
    let file = File::open(segment(data)).expect("it is there");
    file.take(128 << 10).read_to_end(&mut log).expect("it can be read");
    let used = log.iter().rposition(|byte| *byte != 0).expect("it has records") + 1;
    (log, used)
}

fn segment(data: &Path) -> PathBuf {
    data.join("member/wal/0000000000000000-0000000000000000.wal")
}

fn latest_keys(data: &Path) -> Result<Keys, Error> {
    let mut directory = DataDirectory::open(data, None)?;
    let mut keys = database_keys(directory.database())?;
    for entry in directory.entries()? {
        apply(entry?.change, &mut keys);
    }
    Ok(keys)
}

/// Pages that refer to each other would be read forever.
#[test]
fn a_cycle_ends_with_an_error() {
    let mut file = database(|writer| {
        writer.begin_bucket(b"a")?;
        (0..5_000_u32).try_for_each(|number| writer.add(&number.to_be_bytes(), &[0; 10]))
    });
    let root = file.chunks(4096).rposition(|page| page[8] == 1).expect("there is a branch");
    // The page of the second element.
    let at = root * 4096 + 16 + 16 + 8;
    file[at..at + 8].copy_from_slice(&(root as u64).to_le_bytes());

    let mut database = Database::open(Cursor::new(file)).expect("the root is intact");
    let mut records = database.records(b"a").expect("the root is intact");
    let error = loop {
        match records.next_record() {
            Ok(record) => assert!(record.is_some(), "the cycle is noticed"),
            Err(error) => break error,
        }
    };
    let damage = Damage::Unsorted { element: 0 };
    assert!(matches!(error, Error::Page { page, damage: found }
        if page == root as u64 && found == damage));
    assert!(records.next_record().expect("it has ended").is_none());
}

#[test]
fn other_files_are_refused() {
    let open = |bytes: &[u8]| Database::open(Cursor::new(bytes)).expect_err("it is refused");
    assert!(matches!(open(b""), Error::NotADatabase));
    assert!(matches!(open(&[7; 100_000]), Error::NotADatabase));
}

//! Damage at rest. A flipped bit must either change no acknowledged data, or be reported with its
//! file and offset. In other systems it has prevented all later starts, or silently removed data
//! (etcd #14102, NATS 2.12.1).

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_raft::{EntryId, HardState, LogIndex, Persist, Term};
use quorate_wal::{Damage, Identity, Promises, Repair, Wal, WalError};

use crate::support::{
    IDENTITY, Model, config, content, create, directory, entry, open, overwrite, persist, segment,
    shared, snapshot, vote,
};

/// Among zeros, one byte in this many is flipped.
const ZEROS_STRIDE: usize = 61;
/// All bytes within this distance of a byte that is not zero are flipped.
const NEAR: usize = 24;

fn small_log() -> (MemoryDisk, Model) {
    let disk = MemoryDisk::new(0);
    let mut wal = create(&disk);
    let mut model = Model::new();
    for write in [
        vote(1, 2),
        persist(vec![entry(1, 1, b"one"), entry(1, 2, b"two")]),
        Persist { entries: vec![entry(3, 2, b"instead")], ..vote(3, 3) },
    ] {
        model.apply(&write);
        wal.append(&[write]).unwrap();
    }
    (disk, model)
}

/// The offsets of the bytes to flip.
fn offsets(bytes: &[u8]) -> Vec<usize> {
    let near = |at: usize| {
        bytes[at.saturating_sub(NEAR)..(at + NEAR).min(bytes.len())].iter().any(|&b| b != 0)
    };
    (0..bytes.len()).filter(|&at| at % ZEROS_STRIDE == 0 || near(at)).collect()
}

#[test]
fn a_flipped_bit_is_harmless_or_reported() {
    let (disk, model) = small_log();
    let bytes = content(&disk, &segment(1));
    let (mut harmless, mut named) = (0, 0);
    for at in offsets(&bytes) {
        let rotten = disk.fork();
        rotten.kill();
        rotten.flip_bit(&segment(1), at as u64, (at % 8) as u8).unwrap();
        let before = content(&rotten, &segment(1));
        match open(&rotten) {
            Ok((wal, recovered)) => {
                model.check(&wal, &recovered);
                harmless += 1;
            }
            Err(WalError::Corrupt { file, offset, .. }) => {
                assert_eq!(file, segment(1));
                assert!(offset as usize <= at && at < offset as usize + 512, "{at} near {offset}");
                assert_eq!(content(&rotten, &segment(1)), before, "nothing was changed");
                named += 1;
            }
            Err(other) => panic!("byte {at}: {other}"),
        }
    }
    assert!(harmless > 500 && named > 100, "{harmless} harmless, {named} named");
}

/// A disk that damaged one copy may damage the other, so the copy is restored and reported at once.
#[test]
fn a_damaged_copy_of_a_header_is_reported_and_written_anew() {
    for (copy, at) in [(0, 20), (4096, 4096 + 33)] {
        let (disk, model) = small_log();
        disk.kill();
        let before = content(&disk, &segment(1));
        disk.flip_bit(&segment(1), at, 1).unwrap();
        let (wal, recovered) = open(&disk).unwrap();
        model.check(&wal, &recovered);
        assert_eq!(wal.repairs(), [Repair::HeaderCopy { file: segment(1), offset: copy }]);
        drop(wal);
        disk.crash_keeping(&mut |_| false);
        assert_eq!(content(&disk, &segment(1)), before);
        let (wal, _) = open(&disk).unwrap();
        assert_eq!(wal.repairs(), []);
    }
}

/// Such a copy has a valid checksum. It hid the intact one, and the log was refused.
#[test]
fn a_misdirected_write_of_another_header_counts_as_a_damaged_copy() {
    for offset in [0, 4096] {
        let (disk, model) = small_log();
        disk.kill();
        let (before, other) = (content(&disk, &segment(1)), MemoryDisk::new(0));
        let identity = Identity { member: IDENTITY.member + 1, ..IDENTITY };
        Wal::create(shared(&other), directory(), identity, &snapshot(0, 0), config()).unwrap();
        let file = disk.open(&segment(1), OpenOptions::ReadWrite).unwrap();
        file.write_durable_at(offset, &content(&other, &segment(1))[..512]).unwrap();
        let (wal, recovered) = open(&disk).unwrap();
        model.check(&wal, &recovered);
        assert_eq!(wal.repairs(), [Repair::HeaderCopy { file: segment(1), offset }]);
        assert_eq!(content(&disk, &segment(1)), before);
    }
}

#[test]
fn a_read_reports_a_bit_that_flipped_while_the_log_was_open() {
    let (disk, model) = small_log();
    disk.kill();
    let (wal, _) = open(&disk).unwrap();
    let bytes = content(&disk, &segment(1));
    let at = bytes.windows(7).position(|part| part == b"instead").unwrap();
    disk.flip_bit(&segment(1), at as u64, 3).unwrap();
    assert_eq!(wal.read(LogIndex(1), LogIndex(1), 1).unwrap(), model.entries[..1]);
    let error = wal.read(LogIndex(1), LogIndex(2), usize::MAX).unwrap_err();
    assert!(matches!(error, WalError::Corrupt { why: Damage::Record { .. }, .. }), "{error}");
}

/// A lost or misplaced write leaves a block of zeros.
#[test]
fn a_lost_batch_before_intact_ones_is_damage() {
    for batch in 0..3 {
        let (disk, _) = small_log();
        disk.kill();
        overwrite(&disk, &segment(1), 8192 + 4096 * batch, &[0; 4096]);
        let error = open(&disk).map(|_| ()).unwrap_err();
        let WalError::Corrupt { offset, why: Damage::BatchLost, .. } = error else {
            panic!("{error}")
        };
        assert_eq!(offset as usize, 8192 + 4096 * batch);
    }
}

#[test]
fn a_batch_written_to_the_place_of_another_is_damage() {
    let (disk, _) = small_log();
    disk.kill();
    let bytes = content(&disk, &segment(1));
    overwrite(&disk, &segment(1), 8192 + 4096, &bytes[8192 + 2 * 4096..][..4096]);
    let error = open(&disk).map(|_| ()).unwrap_err();
    assert!(matches!(error, WalError::Corrupt { offset: 12_288, .. }), "{error}");
}

#[test]
fn a_segment_that_is_short_or_missing_or_another_is_damage() {
    let long_log = || {
        let disk = MemoryDisk::new(0);
        let mut wal = create(&disk);
        for index in 1..=6 {
            wal.append(&[persist(vec![entry(1, index, &[1; 30_000])])]).unwrap();
        }
        drop(wal);
        disk
    };
    let why = |disk: &MemoryDisk| match open(disk).map(|_| ()).unwrap_err() {
        WalError::Corrupt { why, .. } => why,
        other => panic!("{other}"),
    };
    let disk = long_log();
    disk.open(&segment(2), OpenOptions::ReadWrite).unwrap().set_length(40_000).unwrap();
    assert_eq!(why(&disk), Damage::Shortened { expected: 65_536, found: 40_000 });

    let disk = long_log();
    disk.remove(&segment(2)).unwrap();
    assert!(matches!(why(&disk), Damage::SegmentMissing { from: LogIndex(1), .. }));

    let disk = long_log();
    disk.rename(&segment(6), &segment(5)).unwrap();
    assert_eq!(why(&disk), Damage::Misplaced);

    let disk = long_log();
    overwrite(&disk, &segment(2), 0, &[0; 8192]);
    assert_eq!(why(&disk), Damage::Header);

    // If another segment follows, the last batch was acknowledged, even if it looks torn.
    let disk = long_log();
    let bytes = content(&disk, &segment(1));
    let last = (8192..bytes.len()).step_by(4096).rfind(|&at| bytes[at..].starts_with(b"QRTHEAD"));
    let last = last.unwrap();
    overwrite(&disk, &segment(1), last, &vec![0; bytes.len() - last]);
    assert!(matches!(why(&disk), Damage::OutOfSequence { .. }));
    overwrite(&disk, &segment(1), last, &bytes[last..]);
    overwrite(&disk, &segment(1), last + 2048, &[0; 512]);
    assert!(matches!(why(&disk), Damage::Record { .. }));
}

/// In the last batch, a missing sector means a torn write, but a flipped bit means damage.
#[test]
fn a_torn_last_batch_is_removed_and_a_damaged_one_refused() {
    let (disk, mut model) = small_log();
    disk.kill();
    let (mut wal, _) = open(&disk).unwrap();
    let before = model.clone();
    let write = persist(vec![entry(3, 3, &[9; 3000])]);
    wal.append(std::slice::from_ref(&write)).unwrap();
    model.apply(&write);
    drop(wal);
    let at = 8192 + 4 * 4096 + 1024;
    let rotten = disk.fork();
    rotten.flip_bit(&segment(1), at as u64, 0).unwrap();
    assert!(matches!(open(&rotten), Err(WalError::Corrupt { .. })));
    overwrite(&disk, &segment(1), at, &[0; 512]);
    let (wal, recovered) = open(&disk).unwrap();
    before.check(&wal, &recovered);
    let rest = content(&disk, &segment(1)).split_off(at - 1024);
    assert!(rest.starts_with(b"QRTECHO") && rest[512..].iter().all(|&byte| byte == 0));
}

/// A sector that was written as zeros does not count as missing.
#[test]
fn a_damaged_batch_with_written_zeros_does_not_count_as_torn() {
    let disk = MemoryDisk::new(0);
    create(&disk).append(&[persist(vec![entry(1, 1, &[0; 3000]), entry(1, 2, b"rots")])]).unwrap();
    let bytes = content(&disk, &segment(1));
    let at = bytes.windows(4).position(|part| part == b"rots").unwrap();
    disk.flip_bit(&segment(1), at as u64, 0).unwrap();
    let error = open(&disk).map(|_| ()).unwrap_err();
    assert!(matches!(error, WalError::Corrupt { why: Damage::Record { .. }, .. }), "{error}");
}

#[test]
fn a_lost_sector_before_intact_batches_is_damage() {
    let (disk, _) = small_log();
    let body = 8192 + 2 * 4096 + 512;
    overwrite(&disk, &segment(1), body, &[0; 512]);
    let error = open(&disk).map(|_| ()).unwrap_err();
    let WalError::Corrupt { offset, why: Damage::Record { .. }, .. } = error else {
        panic!("{error}")
    };
    assert_eq!(offset as usize, body);
}

/// With a flipped bit in both directories, the content of the batch is unknown. But all its sectors
/// arrived, so it was acknowledged.
#[test]
fn a_last_batch_with_both_directories_damaged_is_refused() {
    let (disk, _) = small_log();
    let last = 8192 + 3 * 4096;
    disk.flip_bit(&segment(1), last + 30, 1).unwrap();
    let tail = (last..last + 4096)
        .step_by(512)
        .find(|&at| content(&disk, &segment(1))[at as usize..].starts_with(b"QRTTAIL"))
        .unwrap();
    disk.flip_bit(&segment(1), tail + 30, 1).unwrap();
    disk.kill();
    let error = open(&disk).map(|_| ()).unwrap_err();
    let WalError::Corrupt { offset, why: Damage::Directories, .. } = error else {
        panic!("{error}")
    };
    assert_eq!(offset, last);
}

/// Damage never makes the promises smaller. Within the batches, one sector never hides them.
#[test]
fn the_promises_survive_every_damaged_sector_or_block() {
    let (disk, mut model) = small_log();
    disk.kill();
    let (mut wal, _) = open(&disk).unwrap();
    let entries = (3..24).map(|index| persist(vec![entry(3, index, &[7; 700])]));
    for write in entries.chain([vote(4, 2)]) {
        model.apply(&write);
        wal.append(&[write]).unwrap();
    }
    wal.compact(&snapshot(3, 2)).unwrap();
    drop(wal);
    let segments: Vec<_> = (1..).map(segment).take_while(|it| disk.exists(it).unwrap()).collect();
    assert!(segments.len() > 1);
    for (path, length) in segments.iter().flat_map(|path| [(path, 512), (path, 4096)]) {
        let used = content(&disk, path).iter().rposition(|&byte| byte != 0).unwrap();
        for at in (0..=used).step_by(length) {
            let rotten = disk.fork();
            overwrite(&rotten, path, at, &vec![0xA5; length]);
            match Promises::read(&rotten, directory()) {
                Ok(read) => {
                    assert_eq!((read.hard_state, read.last), (model.hard_state, model.last()));
                }
                Err(WalError::EndUnknown { .. }) if length == 4096 && at + length > used => {}
                Err(error) => panic!("{length} bytes at {at} of {}: {error}", path.display()),
            }
        }
    }
}

#[test]
fn a_vote_names_the_last_entry_of_a_lost_batch() {
    let (disk, model) = small_log();
    disk.kill();
    open(&disk).unwrap().0.append(&[vote(4, 2)]).unwrap();
    overwrite(&disk, &segment(1), 8192 + 3 * 4096, &[0; 4096]);
    overwrite(&disk, &segment(1), 8192 + 5 * 4096, &[0; 4096]);
    assert_eq!(Promises::read(&disk, directory()).unwrap().last, model.last());
    overwrite(&disk, &segment(1), 8192 + 4 * 4096 + 512, &[0xA5; 512]);
    assert!(matches!(Promises::read(&disk, directory()), Err(WalError::EndUnknown { .. })));
}

#[test]
fn a_replaced_log_keeps_its_vote_unless_the_term_is_over() {
    let (disk, model) = small_log();
    disk.kill();
    let promises = Promises::read(&disk, directory()).unwrap();
    let states = [(2, 9), (3, 1), (3, 2), (4, 1)].map(|(term, index)| EntryId::new(term, index));
    assert_eq!(states.map(|state| promises.are_kept_by(state)), [false, false, true, true]);
    for hard_state in [model.hard_state, HardState { term: Term(5), vote: None }] {
        let (new, snapshot) = (MemoryDisk::new(1), snapshot(3, 2));
        promises
            .create_log(shared(&new), directory(), (&snapshot, hard_state.term), config())
            .unwrap();
        new.crash();
        let (wal, recovered) = open(&new).unwrap();
        assert_eq!(wal.identity(), promises.identity);
        Model { hard_state, snapshot, entries: Vec::new() }.check(&wal, &recovered);
    }
}

/// Scrubbing finds every sector that holds anything, and a start restores or refuses each of them.
#[test]
fn every_damaged_sector_is_reported() {
    let (disk, model) = small_log();
    let before = content(&disk, &segment(1));
    let mut restored = 0;
    // Not the echo, which the next batch overwrites.
    for at in (0..8192 + 4 * 4096).step_by(512).filter(|&at| before[at..at + 512] != [0; 512]) {
        let disk = disk.fork();
        let (wal, _) = open(&disk).unwrap();
        wal.reader().scrub(1).unwrap();
        overwrite(&disk, &segment(1), at, &[0xA5; 512]);
        let Err(WalError::Corrupt { offset, why, .. }) = wal.reader().scrub(1) else {
            panic!("the sector at {at} was not checked")
        };
        assert_eq!(offset, at as u64);
        drop(wal);
        let opened = open(&disk);
        assert_eq!(opened.is_ok(), why == Damage::Copy);
        if let Ok((wal, recovered)) = opened {
            model.check(&wal, &recovered);
            restored += wal.repairs().len();
            disk.crash_keeping(&mut |_| false);
            assert!(content(&disk, &segment(1)) == before, "the sector at {at} is restored");
        }
    }
    assert_eq!(restored, 2 + 2 * 4, "the header and four batches");
}

/// The batch was kept with a single directory, so one damaged sector could remove it later.
#[test]
fn a_directory_that_a_crash_lost_is_written_without_a_report() {
    let (disk, _) = small_log();
    let before = content(&disk, &segment(1));
    overwrite(&disk, &segment(1), 8192 + 3 * 4096, &[0; 512]);
    assert_eq!(open(&disk).unwrap().0.repairs(), []);
    assert!(content(&disk, &segment(1)) == before);
}

/// A log is like this after a repair, until the next write.
#[test]
fn the_promises_of_a_log_without_entries_survive_its_first_record() {
    let disk = MemoryDisk::new(0);
    create(&disk).append(&[vote(1, 2)]).unwrap();
    overwrite(&disk, &segment(1), 8192 + 512, &[0xA5; 512]);
    assert_eq!(Promises::read(&disk, directory()).unwrap().last, EntryId::default());
}

//! Damage that a running member finds in its log, and mends in place.

use quorate_disk::{Disk, MemoryDisk};
use quorate_raft::{Entry, EntryId, LogIndex};
use quorate_wal::{Wal, WalError};

use crate::support::{content, create, entry, open, overwrite, persist, segment, snapshot};

/// Two segments. The first has entries 1 to 12, each in a block of its own from 12,288 on.
fn log() -> (MemoryDisk, Wal, Vec<Entry>) {
    let disk = MemoryDisk::new(0);
    let mut wal = create(&disk);
    let entries: Vec<Entry> = (1..=14).map(|index| entry(1, index, &[7; 600])).collect();
    entries.iter().for_each(|entry| wal.append(&[persist(vec![entry.clone()])]).unwrap());
    assert_eq!(wal.reader().segments(), 1..=2);
    (disk, wal, entries)
}

#[test]
fn every_sector_of_entries_headers_and_directories_is_mended() {
    let (disk, wal, entries) = log();
    let (reader, mut mended, mut restored) = (wal.reader(), 0, 0);
    for number in reader.segments() {
        let before = content(&disk, &segment(number));
        for at in (0..before.len()).step_by(512).filter(|&at| before[at..at + 512] != [0; 512]) {
            overwrite(&disk, &segment(number), at, &[0; 512]);
            let found = reader.inspect(number).unwrap();
            assert_eq!(found.unusable_through, None);
            for id in &found.damaged {
                assert!(reader.mend(&entries[id.index.0 as usize - 1]).unwrap());
            }
            (mended, restored) = (mended + found.damaged.len(), restored + found.restored.len());
            // The others are marks and the record of a checkpoint, which a start can do without.
            let is_found = found.damaged.len() + found.restored.len() > 0;
            assert_eq!(content(&disk, &segment(number)) == before, is_found, "{at} of {number}");
            overwrite(&disk, &segment(number), at, &before[at..at + 512]);
        }
    }
    assert_eq!((mended, restored), (2 * 14, 2 * (2 + 2 + 14)));
}

#[test]
fn a_read_ends_before_a_damaged_entry_until_the_right_copy_arrives() {
    let (disk, wal, entries) = log();
    let reader = wal.reader();
    disk.flip_bit(&segment(1), 12_288 + 2 * 4096 + 600, 0).unwrap();
    let read = |from| reader.read_intact(LogIndex(from), LogIndex(14), usize::MAX);
    assert_eq!(read(1).unwrap(), entries[..2]);
    assert_eq!(read(3).unwrap_err().damaged_entry(), Some(EntryId::new(1, 3)));
    for wrong in [entry(2, 3, &[7; 600]), entry(1, 3, &[8; 600]), entry(1, 15, &[7; 600])] {
        assert!(!reader.mend(&wrong).unwrap());
    }
    assert!(reader.mend(&entries[2]).unwrap());
    disk.crash_keeping(&mut |_| false);
    assert_eq!(
        open(&disk).unwrap().0.read(LogIndex(1), LogIndex(14), usize::MAX).unwrap(),
        entries
    );
}

#[test]
fn a_lost_batch_or_segment_needs_a_compaction() {
    let (disk, mut wal, entries) = log();
    let reader = wal.reader();
    overwrite(&disk, &segment(1), 12_288 + 4096, &[0; 4096]);
    let found = reader.inspect(1).unwrap();
    assert_eq!((found.damaged, found.unusable_through), (vec![], Some(LogIndex(2))));
    wal.compact(&snapshot(1, 2)).unwrap();
    assert_eq!(reader.inspect(1).unwrap().unusable_through, None);
    assert!(!reader.mend(&entries[1]).unwrap());

    disk.remove(&segment(1)).unwrap();
    assert_eq!(reader.inspect(1).unwrap().unusable_through, Some(LogIndex(12)));
    assert!(matches!(reader.mend(&entries[2]), Err(WalError::Disk(_))));
    wal.compact(&snapshot(1, 12)).unwrap();
    drop(wal);
    assert_eq!(open(&disk).unwrap().1.last, LogIndex(14));
}

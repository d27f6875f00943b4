//! Entries of an earlier run are saved before a leader replaces them.

use std::path::{Path, PathBuf};

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_raft::{EntryId, LogIndex, Persist};
use quorate_wal::{InheritedEntries, Wal};

use crate::support::{content, create, directory, entry, open, persist, snapshot, vote};

fn write(term: u64, index: u64) -> Persist {
    persist(vec![entry(term, index, format!("<{index}>").as_bytes())])
}

/// Has four entries of term 1, of which one is known to be committed.
fn started(disk: &MemoryDisk) -> (Wal, InheritedEntries) {
    let mut log = create(disk);
    log.append(&[vote(100, 1)]).unwrap();
    log.append_with_commit(&[1, 2, 3, 4].map(|index| write(1, index)), LogIndex(1)).unwrap();
    let inherited = InheritedEntries::of(log.reader());
    (log, inherited)
}

fn append((log, inherited): &mut (Wal, InheritedEntries), persist: Persist) -> Option<PathBuf> {
    let batch = [persist];
    let saved = inherited.save_replaced(&batch, log.commit()).unwrap();
    log.append(&batch).unwrap();
    saved
}

fn indexes_in(disk: &MemoryDisk, file: &Path) -> Vec<u64> {
    let text = String::from_utf8_lossy(&content(disk, file)).into_owned();
    assert!(text.starts_with("QRTREMNS"));
    (1..9).filter(|index| text.contains(&format!("<{index}>"))).collect()
}

#[test]
fn only_replaced_entries_of_an_earlier_run_are_saved() {
    let disk = MemoryDisk::new(1);
    let mut member = started(&disk);
    assert_eq!(append(&mut member, write(1, 5)), None);
    assert_eq!(append(&mut member, write(2, 5)), None);
    let file = append(&mut member, write(3, 3)).unwrap();
    assert_eq!(append(&mut member, write(4, 3)), None);
    drop(member);
    disk.crash_keeping(&mut |_| false);
    assert_eq!(indexes_in(&disk, &file), [3, 4]);
    assert_eq!(open(&disk).unwrap().1.last_id(), EntryId::new(4, 3));
}

#[test]
fn a_snapshot_of_another_term_replaces_the_uncommitted_entries() {
    for (term, expected) in [(1, None), (2, Some(vec![2, 3, 4]))] {
        let disk = MemoryDisk::new(1);
        let received = Persist { snapshot: Some(snapshot(term, 9)), ..persist(Vec::new()) };
        let file = append(&mut started(&disk), received);
        assert_eq!(file.map(|file| indexes_in(&disk, &file)), expected);
    }
}

#[test]
fn the_latest_files_stay_and_displace_no_remains_of_damage() {
    let disk = MemoryDisk::new(1);
    let mut member = started(&disk);
    let damaged = Vec::from_iter((0..15).map(|name| directory().join(format!("remains-{name}"))));
    for file in &damaged {
        disk.open(file, OpenOptions::Create).unwrap();
    }
    let replaced = Vec::from_iter((2..11).map(|term| {
        member.1 = InheritedEntries::of(member.0.reader());
        append(&mut member, write(term, 4)).unwrap()
    }));
    member.0.reader().keep_remains(EntryId::new(10, 4)).unwrap();
    assert!(!disk.exists(&replaced[0]).unwrap());
    assert!(damaged.iter().chain(&replaced[1..]).all(|file| disk.exists(file).unwrap()));
}

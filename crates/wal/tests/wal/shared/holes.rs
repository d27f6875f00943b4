use std::ops::Range;

use quorate_disk::SECTOR_BYTES;
use quorate_fuzz::Random;
use quorate_raft::EntryId;

use super::*;
use crate::support::{content, overwrite, segment, vote};

/// The length of a small batch, and of a segment's header.
const BATCH_BYTES: usize = 8192;
/// Small batches in a segment.
const BATCHES: u64 = 6;
/// The number of the sample's last batch, which is alone in the third segment.
const LAST: u64 = 2 * BATCHES;

fn cast(group: GroupId, term: u64) -> GroupWrite {
    GroupWrite::Persist { group, persist: vote(term, group.0) }
}

/// Batch `n` alone knows of group `n` and its vote, and that group `99 + n` is dropped.
fn sample(last: u64) -> (MemoryDisk, SharedWal) {
    let disk = MemoryDisk::new(1);
    let mut log = new_log(&disk);
    for group in (1..=last).map(GroupId) {
        log.append(&[
            create(group),
            put(group, 1..=2),
            cast(group, 2),
            GroupWrite::Commit { group, index: LogIndex(1) },
            create(GroupId(100 + group.0)),
            GroupWrite::Drop { group: GroupId(99 + group.0) },
        ])
        .unwrap();
    }
    (disk, log)
}

/// Overwrites this range, which counts from the start of a small batch.
fn wipe(disk: &MemoryDisk, batch: u64, range: Range<usize>, fill: u8) {
    let start = (1 + batch % BATCHES) as usize * BATCH_BYTES + range.start;
    overwrite(disk, &segment(1 + (batch / BATCHES) as u32), start, &vec![fill; range.len()]);
}

#[test]
fn any_lost_batch_costs_only_its_entries() {
    for (last, fill) in [(LAST - 1, 0), (LAST - 1, 0xa5), (LAST, 0), (LAST, 0xa5)] {
        let intact = sample(last).0;
        let before = open(&intact.fork()).unwrap().groups;
        for batch in 0..=last {
            let disk = intact.fork();
            wipe(&disk, batch, 0..BATCH_BYTES, fill);
            let Opened { groups, problem, .. } = open(&disk).unwrap();
            assert_eq!(problem.is_none(), (batch, fill) == (last, 0), "a doubtful end");
            assert!(groups.keys().eq(before.keys()), "batch {batch}");
            for (id, found) in &groups {
                if id.0 != batch {
                    assert_eq!(*found, before[id]);
                    continue;
                }
                let (log, debt) = (&found.recovered, found.remains.as_ref().unwrap());
                assert_eq!(Some(log.hard_state), vote(2, batch).hard_state);
                assert_eq!((log.last.0, debt.owed, debt.commit.0), (0, EntryId::new(1, 2), 1));
            }
            disk.crash();
            let again = open(&disk).unwrap();
            assert!(again.groups == groups && again.problem.is_none(), "batch {batch}");
        }
    }
}

#[test]
fn each_start_restores_the_echoes_for_the_next_loss() {
    let disk = sample(LAST).0;
    // Backwards, so that each batch needs the echo that the previous loss took.
    for batch in (0..=LAST).rev() {
        wipe(&disk, batch, 0..BATCH_BYTES, 0);
        let groups = open(&disk).unwrap().groups;
        assert!((batch.max(1)..=LAST).all(|id| groups[&GroupId(id)].remains.is_some()));
    }
}

#[test]
fn a_settled_debt_stays_settled_if_its_batch_is_lost() {
    let disk = sample(1).0;
    wipe(&disk, 1, 0..BATCH_BYTES, 0);
    let owing = open(&disk).unwrap().groups;
    // The start has written the debt as batch 2.
    wipe(&disk, 2, 0..BATCH_BYTES, 0);
    let Opened { mut log, groups, .. } = open(&disk).unwrap();
    assert!(groups == owing && groups[&A].remains.is_some());
    log.append(&[GroupWrite::Settle { group: A }]).unwrap();
    disk.crash();
    wipe(&disk, 3, 0..BATCH_BYTES, 0);
    assert_eq!(open(&disk).unwrap().groups[&A].remains, None);
}

#[test]
fn an_inspection_restores_a_lost_batch_and_leaves_the_last_echo_to_the_writer() {
    let (disk, log) = sample(BATCHES);
    let (reader, intact) = (log.reader(), content(&disk, &segment(1)));
    for group in [B, GroupId(BATCHES - 1)] {
        wipe(&disk, group.0, 0..BATCH_BYTES, 0);
        assert_eq!(reader.inspect(group, 1).unwrap().damaged.len(), 2);
        assert!(entries(group, 1..=2).iter().all(|entry| reader.mend(group, entry).unwrap()));
        assert!(content(&disk, &segment(1)) == intact);
    }
    wipe(&disk, BATCHES + 1, 0..SECTOR_BYTES, 0xa5);
    assert_eq!(reader.inspect_all(2).unwrap().restored, []);
}

#[test]
fn a_lost_batch_whose_echo_a_torn_write_took_stops_the_start() {
    let (disk, mut log) = sample(1);
    log.append(&Vec::from_iter((200..250).map(GroupId).map(create))).unwrap();
    disk.crash();
    wipe(&disk, 2, SECTOR_BYTES..4 * BATCH_BYTES, 0);
    assert_eq!(open(&disk.fork()).unwrap().groups.len(), 2);
    wipe(&disk, 1, 0..BATCH_BYTES, 0);
    assert!(matches!(open(&disk), Err(WalError::EndUnknown { .. })));
}

/// The old echo has many sectors, and shows through in the head, the body and the tail.
#[test]
fn a_write_that_tears_over_a_long_echo_is_no_damage() {
    let (disk, mut random) = (MemoryDisk::new(1), Random::new(1));
    let mut log = new_log(&disk);
    log.append(&[create(A), create(B)]).unwrap();
    let long = persist(
        (1..=700)
            .map(|index| Entry { payload: quorate_raft::Payload::Empty, ..entry(1, index, b"") })
            .collect(),
    );
    log.append(&[GroupWrite::Persist { group: B, persist: long }]).unwrap();
    let mut writes = vec![put(A, 1..=2), cast(A, 2)];
    writes.extend((200..230).map(GroupId).map(create));
    disk.cut_power_after(0);
    log.append(&writes).unwrap_err();
    let mut kept = 0;
    for _ in 0..100 {
        let image = disk.fork();
        image.crash_keeping(&mut |_| random.below(3) > 0);
        image.cut_power_after(random.below(12) as u64);
        drop(open(&image));
        image.crash();
        let Opened { groups, problem, .. } = open(&image).unwrap();
        assert!(problem.is_none(), "{problem:?}");
        assert_eq!(groups[&B].recovered.last, LogIndex(700));
        let has_voted = groups[&A].recovered.hard_state.vote.is_some();
        assert_eq!(groups.len(), if has_voted { 32 } else { 2 });
        kept += u32::from(has_voted);
    }
    assert!((5..95).contains(&kept), "{kept} of the torn batches were kept");
}

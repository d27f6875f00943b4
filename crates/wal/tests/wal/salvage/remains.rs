//! What a member remembers of the entries that its log has lost.

use super::*;

#[test]
fn a_second_damage_adds_to_the_remains() {
    let mut sample = five_entries();
    let disk = sample.harmed(&[lose(&sample, 4)]);
    assert_eq!(start(&disk, None).unwrap().recovered.last, LogIndex(3));
    sample.disk = disk;
    let sample = sample.surveyed();
    for harm in sample.lost_sectors_and_blocks() {
        let harms = [harm];
        let started = start(&sample.harmed(&harms), None).unwrap();
        sample.check_started(&started, None, &harms);
        assert!(started.remains.unwrap().entries.contains(&marked(1, 5, 100)), "{harms:?}");
    }
}

#[test]
fn damage_to_the_remains_never_lowers_the_debt() {
    let sample = five_entries();
    let (disk, path) = (sample.harmed(&[lose(&sample, 2)]), directory().join("remains"));
    start(&disk, None).unwrap();
    for (at, length, is_known) in [(0, BLOCK, true), (BLOCK, BLOCK + 99, true), (0, 8192, false)] {
        let disk = disk.fork();
        overwrite(&disk, &path, at, &vec![0; length]);
        let owed = start(&disk, None).unwrap().remains.unwrap().owed;
        assert_eq!(owed, EntryId::new(1, if is_known { 5 } else { u64::MAX }));
    }
}

#[test]
fn the_remains_end_when_the_log_is_as_up_to_date_again() {
    let sample = five_entries();
    let disk = sample.harmed(&[lose(&sample, 4)]);
    start(&disk, None).unwrap().log.append(&[persist(vec![marked(1, 4, 100)])]).unwrap();
    let owing = read(&disk).unwrap();
    assert_eq!((owing.problem().is_none(), owing.lost_through().index), (true, LogIndex(5)));
    owing.finish(None).unwrap().log.append(&[persist(vec![marked(1, 5, 100)])]).unwrap();
    start(&disk, None).unwrap();
    assert!(start(&disk, None).unwrap().remains.is_none());
}

#[test]
fn a_state_stands_in_for_the_lost_entries_that_it_contains() {
    let mut sample = five_entries();
    open(&sample.disk).unwrap().0.append_with_commit(&[], LogIndex(3)).unwrap();
    sample = sample.surveyed();
    let block = sample.places[&EntryId::new(1, 2)].directories[0].1.start;
    for harm in [lose(&sample, 2), Harm::Fill(Span(1, block..block + BLOCK), 0)] {
        let read = read(&sample.harmed(&[harm])).unwrap();
        assert!(read.is_damaged() && read.lacks_written(Some(&snapshot(1, 1))));
        assert!(!read.lacks_written(Some(&snapshot(1, 2))));
        let StartedLog { recovered, log, .. } = read.finish(Some(&snapshot(1, 2))).unwrap();
        assert_eq!((recovered.snapshot, recovered.last), (snapshot(1, 2), LogIndex(5)));
        assert_eq!(log.commit(), LogIndex(3));
    }
}

#[test]
fn kept_remains_outlive_the_debt_and_only_the_latest_stay() {
    let sample = five_entries();
    let disk = sample.harmed(&[lose(&sample, 4)]);
    let reader = start(&disk, None).unwrap().log.reader();
    let remains = content(&disk, &directory().join("remains"));
    let keep = |index| reader.keep_remains(EntryId::new(1, index)).unwrap();
    let paths: Vec<_> = (0..17).map(keep).collect();
    reader.remove_remains().unwrap();
    disk.crash_keeping(&mut |_| false);
    assert!(!disk.exists(&paths[0]).unwrap());
    assert!(paths[1..].iter().all(|path| content(&disk, path) == remains));
    assert!(start(&disk, None).unwrap().remains.is_none());
}

/// The remains made the directory look like that of another program.
#[test]
fn a_log_that_has_vanished_leaves_its_remains_to_the_operator() {
    let sample = five_entries();
    let disk = sample.harmed(&[lose(&sample, 4)]);
    start(&disk, None).unwrap();
    disk.remove(&segment(3)).unwrap();
    assert!(matches!(read(&disk), Err(WalError::NoLog { .. })));
    create(&disk);
    assert!(start(&disk, None).unwrap().remains.is_none());
    assert!(disk.list(directory()).unwrap().iter().any(|name| name.starts_with("remains-")));
}

//! Logs that were copied at another moment than their state.

use super::*;

/// A backup has copied the log first, and the state later.
#[test]
fn a_log_that_is_behind_its_state_begins_again_there() {
    let sample = five_entries();
    assert!(!read(&sample.disk).unwrap().is_outdated(Some(&snapshot(1, 5))));
    let lossy = read(&sample.harmed(&[lose(&sample, 4)])).unwrap();
    assert!(!lossy.is_outdated(Some(&snapshot(1, 5))), "damage is no rollback");
    assert!(lossy.is_outdated(Some(&snapshot(1, 6))));

    // The state has later entries, or a later leader's in place of the log's.
    for (term, index) in [(1, 9), (3, 9), (3, 4)] {
        let (disk, mut state) = (sample.disk.fork(), snapshot(term, index));
        state.configuration.version = 7;
        let outdated = read(&disk).unwrap();
        assert!(outdated.is_outdated(Some(&state)));
        let kept = outdated.keep_aside().unwrap();
        drop(outdated.finish(Some(&state)).unwrap());
        disk.crash_keeping(&mut |_| false);
        let (_, recovered) = open(&disk).unwrap();
        assert_eq!((&recovered.snapshot, recovered.last), (&state, state.last.index));
        // The vote of term 1 stays, and says nothing about term 3.
        let hard_state = recovered.hard_state;
        assert_eq!((hard_state.term.0, hard_state.vote.is_some()), (term, term == 1));
        assert_eq!(content(&disk, &kept.join("00000001.segment")), sample.files[&1]);
    }
}

#[test]
fn an_incomplete_copy_of_an_outdated_log_does_not_keep_the_disk_full() {
    let disk = five_entries().disk;
    let outdated = read(&disk).unwrap();
    disk.fail_write_for_space(0);
    assert!(matches!(outdated.keep_aside(), Err(WalError::Disk(_))));
    let kept = directory().with_added_extension("outdated-1-5");
    assert_eq!(disk.list(&kept).unwrap(), Vec::<String>::new());
    assert_eq!(outdated.keep_aside().unwrap(), kept);
}

#[test]
fn a_state_of_another_history_is_refused() {
    let is_refused =
        |disk, state| matches!(start(disk, Some(&state)), Err(WalError::OtherHistory { .. }));
    let (committed, recovered) = (five_entries().disk, five_entries().disk);
    open(&committed).unwrap().0.append_with_commit(&[], LogIndex(4)).unwrap();
    assert!(is_refused(&committed, snapshot(3, 4)));
    assert!(is_refused(&committed, snapshot(0, 9)), "terms never fall after a committed entry");
    let (mut log, found) = open(&recovered).unwrap();
    log.append(&[found.force_sole_voter(quorate_raft::NodeId(1))]).unwrap();
    drop(log);
    assert!(is_refused(&recovered, snapshot(1, 9)));
}

#[test]
fn only_a_copy_may_lack_its_last_segment() {
    let sample = Sample::of((1..=3).map(|index| persist(vec![marked(0, index, 30_000)])));
    let disk = sample.harmed(&[Harm::Remove(3)]);
    assert!(matches!(read(&disk), Err(WalError::EndUnknown { .. })));
    let (cluster, member) = (IDENTITY.cluster, IDENTITY.member);
    let copy = LogStart::read_copy(shared(&disk), directory(), cluster, member, config()).unwrap();
    assert!(copy.is_outdated(None));
    assert_eq!(copy.finish(None).unwrap().recovered.last, LogIndex(2));
}

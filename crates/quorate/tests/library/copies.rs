//! Copied and rolled-back directories, with and without TLS.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::Config;
use quorate::blocking::Member;
use testkit_core::{DiskImage, free_address};

use crate::starts::certificate;
use crate::trio::{Trio, start, stop};
use crate::{Counter, count, increment, until};

/// Runs a case on three stopped members that have counted to 1, with a function that protects settings.
fn with_and_without_tls(case: impl Fn(&Trio, &dyn Fn(Config) -> Config)) {
    for uses_tls in [false, true] {
        let trio = Trio::new();
        let tls = certificate(trio.root.path(), "ours", &trio.addresses[0]);
        let protect = |config: Config| if uses_tls { config.tls(tls.clone()) } else { config };
        let members = [0, 1, 2].map(|index| start(protect(trio.config(index))));
        increment(&members[0], 1);
        members.iter().for_each(|member| assert_eq!(count(member), 1));
        stop(&members);
        case(&trio, &protect);
    }
}

/// The first two count to 3. Returns the earlier directory of the first.
fn count_without_third(trio: &Trio, protect: &dyn Fn(Config) -> Config) -> DiskImage {
    let image = DiskImage::take(&trio.directory(0));
    let members = [0, 1].map(|index| start(protect(trio.config(index))));
    increment(&members[1], 2);
    stop(&members);
    image
}

fn assert_waits_for_second(outdated: Config, trio: &Trio, protect: &dyn Fn(Config) -> Config) {
    let impatient = trio.config(2).request_timeout(Duration::from_secs(2));
    let [outdated, lagging] = [outdated, impatient].map(|config| start(protect(config)));
    assert!(lagging.read(|counter| counter.0).is_err());
    let intact = start(protect(trio.config(1)));
    assert_eq!(count(&outdated), 3);
    stop(&[outdated, intact, lagging]);
}

fn assert_reports_loss(others: &[Member<Counter>; 2], intact: Config) {
    increment(&others[0], 1);
    let intact = start(intact);
    until("the alarm", || intact.metrics().contains("\nquorate_lost_writes 1\n"));
    assert_eq!(count(&intact), 2);
    intact.stop();
    stop(others);
}

#[test]
fn an_outdated_copy_waits_for_the_member_with_the_commands() {
    with_and_without_tls(|trio, protect| {
        count_without_third(trio, protect).copy_to(&trio.directory(0));
        assert_waits_for_second(trio.config(0), trio, protect);
    });
}

fn last_segment(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory.join("log")).unwrap().map(|file| file.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|end| end == "segment")).max().unwrap()
}

/// Changes the last segment of a stopped member, and replaces the file as rsync does.
fn restore_segment(directory: &Path, change: impl FnOnce(&mut [u8])) {
    let (segment, part) = (last_segment(directory), directory.join("part"));
    let mut bytes = fs::read(&segment).unwrap();
    change(&mut bytes);
    fs::write(&part, bytes).unwrap();
    fs::rename(part, segment).unwrap();
}

/// Starts a member whose peers are down. Only a doubtful member waits for a vouch.
fn starts_doubtful(trio: &Trio, index: usize) -> bool {
    trio.start(index).stop();
    quorate::vouch(trio.directory(index)).is_ok()
}

#[test]
fn a_restored_segment_is_noticed_after_the_log_has_grown() {
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| trio.start(index));
    members.iter().for_each(|member| increment(member, 1));
    // Each increment takes a block, and a segment has 256.
    while (0..2).any(|index| last_segment(&trio.directory(index)).ends_with("00000001.segment")) {
        increment(&members[0], 10);
    }
    stop(&members);
    restore_segment(&trio.directory(0), |_| {});
    assert_eq!([0, 1].map(|index| starts_doubtful(&trio, index)), [true, false]);
}

/// The repair of the torn write removes the restored segment, before the mark is opened.
#[test]
fn a_restored_segment_with_a_torn_write_is_noticed() {
    const BLOCK_BYTES: usize = 4096;
    let tear = |bytes: &mut [u8]| {
        let echo = bytes.iter().rposition(|byte| *byte != 0).unwrap() / BLOCK_BYTES * BLOCK_BYTES;
        bytes[echo - BLOCK_BYTES..echo].fill(0);
    };
    let trio = Trio::new();
    let members = [0, 1, 2].map(|index| trio.start(index));
    members.iter().for_each(|member| increment(member, 1));
    stop(&members);
    let [restored, torn] = [0, 1].map(|index| last_segment(&trio.directory(index)));
    restore_segment(&trio.directory(0), tear);
    let mut bytes = fs::read(&torn).unwrap();
    tear(&mut bytes);
    fs::write(&torn, bytes).unwrap();
    assert_eq!([0, 1].map(|index| starts_doubtful(&trio, index)), [true, false]);
    assert!(!restored.exists() && !torn.exists(), "both logs were repaired");
}

#[test]
#[ignore = "slow"]
fn the_setting_prevents_the_loss_by_a_rollback() {
    with_and_without_tls(|trio, protect| {
        count_without_third(trio, protect).roll_back();
        assert_waits_for_second(trio.config(0).doubt_every_start(), trio, protect);
    });
}

#[test]
#[ignore = "slow"]
fn a_rollback_without_evidence_raises_the_alarm() {
    with_and_without_tls(|trio, protect| {
        count_without_third(trio, protect).roll_back();
        let others = [0, 2].map(|index| start(protect(trio.config(index))));
        assert_reports_loss(&others, protect(trio.config(1)));
    });
}

#[test]
#[ignore = "slow"]
fn vouching_for_an_outdated_copy_raises_the_alarm() {
    with_and_without_tls(|trio, protect| {
        count_without_third(trio, protect).copy_to(&trio.directory(0));
        let others = [0, 2].map(|index| start(protect(trio.config(index))));
        assert!(quorate::vouch(trio.directory(2)).is_err());
        quorate::vouch(trio.directory(0)).unwrap();
        assert_reports_loss(&others, protect(trio.config(1)));
    });
}

#[test]
#[ignore = "slow"]
fn copies_stop_beside_their_originals_until_they_are_separated() {
    with_and_without_tls(|trio, protect| {
        let staging = Trio::new();
        (0..3).for_each(|index| {
            DiskImage::take(&trio.directory(index)).copy_to(&staging.directory(index));
        });
        let originals = [0, 1, 2].map(|index| start(protect(trio.config(index))));
        let copies = [0, 1, 2].map(|index| {
            let cloned =
                Config::new(staging.directory(index), &trio.addresses[index], &trio.addresses);
            start(protect(cloned.listen_on(free_address())))
        });
        for copy in copies {
            let reason = copy.stopped().to_string();
            assert!(reason.contains("quorate::separate"), "{reason}");
        }
        increment(&originals[0], 5);

        let separated = [0, 1, 2].map(|index| {
            quorate::separate(&protect(staging.config(index))).unwrap();
            start(protect(staging.config(index)))
        });
        increment(&separated[2], 1);
        assert_eq!((count(&originals[1]), count(&separated[1])), (6, 2));
        stop(&originals);
        stop(&separated);
    });
}

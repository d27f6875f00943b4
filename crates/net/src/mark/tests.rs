use std::fs;

use quorate_raft_founding::mark::{FileIdentity, Inventory};
use tempfile::TempDir;

use super::*;
use crate::proto::StoredMark;
use crate::sealed;

fn opening(directory: &Path) -> Opening<'_> {
    Opening { directory, owner: 7, address: "a", doubting: Doubting::OnEvidence, term: Term(3) }
}

fn is_doubtful(opening: Opening<'_>) -> bool {
    OwnMark::open(opening).unwrap().read(|mark| mark.is_doubtful)
}

/// A directory whose member has run, and has crashed.
fn used() -> TempDir {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("log")).unwrap();
    assert!(!is_doubtful(opening(directory.path())), "a directory without a mark");
    directory
}

fn copy_of(original: &TempDir) -> TempDir {
    let copy = TempDir::new().unwrap();
    for file in fs::read_dir(original).unwrap().flatten().filter(|file| file.path().is_file()) {
        fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    copy
}

#[test]
fn a_copy_stays_doubtful_but_a_renamed_directory_is_none() {
    let (original, parent) = (used(), TempDir::new().unwrap());
    let (copy, renamed) = (copy_of(&original), parent.path().join("renamed"));
    fs::rename(&original, &renamed).unwrap();
    for _start in 0..2 {
        assert!(is_doubtful(opening(copy.path())));
        assert!(!is_doubtful(opening(&renamed)));
    }
}

#[test]
fn a_replaced_log_is_a_copy_unless_it_has_another_owner() {
    for (owner, expected) in [(7, true), (8, false)] {
        let directory = used();
        fs::rename(directory.path().join("log"), directory.path().join("old")).unwrap();
        fs::create_dir(directory.path().join("log")).unwrap();
        assert_eq!(is_doubtful(Opening { owner, ..opening(directory.path()) }), expected);
    }
}

fn segment(directory: &TempDir, number: u32) -> PathBuf {
    directory.path().join(format!("log/{number:08x}.segment"))
}

/// Replaces a file as rsync does.
fn restore(path: &Path) {
    fs::copy(path, path.with_extension("part")).unwrap();
    fs::rename(path.with_extension("part"), path).unwrap();
}

/// A running member whose mark has followed its log to segment 1.
fn running() -> (TempDir, Arc<OwnMark>) {
    let directory = used();
    let own = OwnMark::open(opening(directory.path())).unwrap();
    fs::write(segment(&directory, 1), "").unwrap();
    own.note_new_segment();
    own.store().unwrap();
    (directory, own)
}

#[test]
fn a_replaced_segment_is_a_copy_even_if_its_member_still_ran() {
    let (directory, own) = running();
    restore(&segment(&directory, 1));
    own.edit(|mark| mark.is_running = false);
    own.store().unwrap();
    assert!(is_doubtful(opening(directory.path())));
}

#[test]
fn a_start_records_the_segments_that_the_last_run_has_missed() {
    let (directory, _crashed) = running();
    fs::write(segment(&directory, 2), "").unwrap();
    fs::remove_file(segment(&directory, 1)).unwrap();
    assert!(!is_doubtful(opening(directory.path())));
    restore(&segment(&directory, 2));
    assert!(is_doubtful(opening(directory.path())));
}

/// Otherwise rsync would not restore the earlier one.
#[test]
fn no_two_marks_have_the_same_second() {
    let (directory, own) = running();
    let second = || {
        std::os::unix::fs::MetadataExt::mtime(&directory.path().join(MARK_FILE).metadata().unwrap())
    };
    for number in 2..5 {
        let before = second();
        fs::write(segment(&directory, number), "").unwrap();
        own.note_new_segment();
        own.store().unwrap();
        assert!(second() > before);
    }
}

#[test]
fn a_failed_write_leaves_the_new_segment_to_the_next() {
    let (directory, own) = running();
    let obstacle = directory.path().join("mark.new");
    fs::create_dir(&obstacle).unwrap();
    fs::write(segment(&directory, 2), "").unwrap();
    own.note_new_segment();
    own.store().unwrap_err();
    fs::remove_dir(obstacle).unwrap();
    own.store().unwrap();
    restore(&segment(&directory, 2));
    assert!(is_doubtful(opening(directory.path())));
}

#[test]
fn a_late_write_does_not_undo_a_later_start() {
    let (directory, former) = running();
    let successor = Opening { owner: 8, ..opening(directory.path()) };
    let full = MarkError { path: PathBuf::new(), error: io::ErrorKind::StorageFull.into() };
    former.replace(|| Err::<(), _>(full)).unwrap_err();
    former.store().expect("a failed start replaces nothing");

    former.replace(|| OwnMark::open(successor)).unwrap();
    fs::write(segment(&directory, 2), "").unwrap();
    former.note_new_segment();
    former.store().unwrap_err();
    assert_eq!(FoundMark::read(directory.path()).unwrap().unwrap().owner, 8);
}

#[test]
fn an_unchanged_log_causes_no_write() {
    let (directory, own) = running();
    fs::create_dir(directory.path().join("mark.new")).unwrap();
    own.note_new_segment();
    own.store().unwrap();
}

#[test]
fn a_repair_keeps_evidence_but_makes_none() {
    for is_restored in [false, true] {
        let (directory, _crashed) = running();
        if is_restored {
            restore(&segment(&directory, 1));
        }
        keep_evidence(directory.path()).unwrap();
        fs::rename(segment(&directory, 1), segment(&directory, 3)).unwrap();
        // A crash repeats the call.
        keep_evidence(directory.path()).unwrap();
        assert_eq!(is_doubtful(opening(directory.path())), is_restored);
    }
}

#[test]
fn a_birth_that_a_power_cut_has_erased_is_unknown() {
    let birth = |seconds| identity::birth_ns(std::time::UNIX_EPOCH + Duration::from_secs(seconds));
    assert_eq!([0, 4096, 1 << 47].map(birth), [None; 3]);
    assert_eq!(birth(1_800_000_000), Some(1_800_000_000_000_000_000));
}

#[test]
fn a_log_without_a_term_may_be_created_again() {
    let directory = TempDir::new().unwrap();
    fs::create_dir(directory.path().join("log")).unwrap();
    fs::write(segment(&directory, 1), "").unwrap();
    assert!(!is_doubtful(Opening { term: Term(0), ..opening(directory.path()) }));
    restore(&segment(&directory, 1));
    assert!(!is_doubtful(opening(directory.path())));
}

#[test]
fn the_setting_spares_only_a_new_log() {
    let directory = TempDir::new().unwrap();
    let always = Opening { doubting: Doubting::Always, term: Term(0), ..opening(directory.path()) };
    assert!(!is_doubtful(always));
    assert!(is_doubtful(always));
}

#[test]
fn a_damaged_file_is_replaced_and_a_newer_one_refused() {
    let directory = used();
    let path = directory.path().join(MARK_FILE);
    fs::write(&path, b"damaged").unwrap();
    assert!(!is_doubtful(opening(directory.path())));
    assert!(FoundMark::read(directory.path()).unwrap().is_some());
    fs::write(&path, [&[2][..], &crc32c::crc32c(&[2]).to_le_bytes()].concat()).unwrap();
    let error = OwnMark::open(opening(directory.path())).unwrap_err().to_string();
    assert!(error.contains("has version 2"), "{error}");
}

#[test]
fn a_decision_holds_for_one_copy_that_awaits_it() {
    let vouch = |directory: &TempDir| Decision::Vouch.make(directory.path());
    let is_vouched = |directory: &TempDir| {
        let own = OwnMark::open(opening(directory.path())).unwrap();
        own.read(|mark| Decision::Vouch.look(directory.path(), mark))
    };
    assert!(matches!(vouch(&TempDir::new().unwrap()), Err(DecisionError::NoMark(_))));
    assert!(matches!(vouch(&used()), Err(DecisionError::NotNeeded)));
    let copy = copy_of(&used());
    assert!(matches!(vouch(&copy), Err(DecisionError::NotStarted)));
    assert!(!is_vouched(&copy));
    vouch(&copy).unwrap();
    assert!(is_vouched(&copy));
    assert!(!is_vouched(&copy_of(&copy)));
}

#[test]
fn a_duplicate_stays_one_until_an_operator_vouches_for_it() {
    let directory = copy_of(&used());
    let open = || OwnMark::open(opening(directory.path())).unwrap();
    let refused = open();
    Decision::Vouch.make(directory.path()).unwrap();
    refused.note_duplicate();
    refused.store().unwrap();
    assert!(open().is_duplicate());
    Decision::Vouch.make(directory.path()).unwrap();
    let mark = open().read(Mark::clone);
    assert!(!mark.is_duplicate && mark.is_doubtful);
    assert!(!Decision::Vouch.look(directory.path(), &mark), "it still needs all members");
}

#[test]
fn only_a_new_epoch_needs_a_writable_mark() {
    let original = used();
    for (directory, starts) in [(copy_of(&original), false), (original, true)] {
        fs::create_dir(directory.path().join("mark.new")).unwrap();
        assert_eq!(OwnMark::open(opening(directory.path())).is_ok(), starts);
    }
}

#[test]
fn the_end_of_a_doubt_leaves_that_of_the_next_start() {
    let own = OwnMark::open(opening(used().path())).unwrap();
    own.edit(|mark| mark.overtake(Epoch(1), 0));
    own.end_doubt();
    assert!(own.read(|mark| mark.is_doubtful));
}

fn sample() -> Mark {
    let mut mark = Mark {
        address: "a".to_owned(),
        is_running: true,
        epoch: Epoch(2),
        is_doubtful: true,
        is_unconfirmed: true,
        peers: vec![(3, Epoch(4))],
        ..Mark::default()
    };
    mark.elections.insert(Term(5), Election { number: 6, base: EntryId::new(4, 7) });
    mark
}

const FILE: &[u8] =
    b"\x01\x08\x07\x12\x04\x08\x01\x10\x02\x1a\x04\x08\x01\x10\x02\x22\x01a\x28\x01\x30\x02\
    \x38\x01\x40\x01\x4a\x04\x08\x03\x10\x04\x52\x08\x08\x05\x10\x06\x18\x04\x20\x07";
const CLAIM: &[u8] = b"\x08\x01\x10\x02\x18\x04\x20\x01\x28\x06\x30\x05\x38\x08\
    \x42\x08\x08\x05\x10\x06\x18\x04\x20\x07";

fn with_checksum(content: &[u8]) -> Vec<u8> {
    [content, &crc32c::crc32c(content).to_le_bytes()].concat()
}

#[test]
fn the_samples_of_file_and_claim_keep_their_bytes() {
    let file = FileIdentity { inode: Some(1), birth_ns: Some(2), subvolume: None };
    let log = LogFiles { directory: file, ..LogFiles::default() };
    let stored = StoredMark::new(7, &sample(), &Inventory { mark: file, log });
    assert_eq!(sealed::encode(&stored), with_checksum(FILE));
    assert_eq!(sealed::decode::<StoredMark>(&with_checksum(FILE)).map(Mark::from), Ok(sample()));
    let claim = sample().claim(1, Position { term: Term(6), committed: EntryId::new(5, 8) }, 3);
    assert_eq!(encode_claim(&claim), CLAIM);
    assert_eq!(decode_claim(CLAIM), Some(claim));
}

/// The version is the same, and 0.5.0 skips the fields that it does not know.
#[test]
fn a_segment_only_adds_a_field_to_the_sample() {
    const SEGMENT: &[u8] = b"\x62\x0a\x08\x09\x12\x06\x08\x01\x10\x02\x18\x05";
    let bytes = with_checksum(&[FILE, SEGMENT].concat());
    let file = FileIdentity { inode: Some(1), birth_ns: Some(2), subvolume: None };
    let segments = [(9, FileIdentity { subvolume: Some(5), ..file })].into();
    let files = Inventory { mark: file, log: LogFiles { directory: file, segments } };
    assert_eq!(sealed::encode(&StoredMark::new(7, &sample(), &files)), bytes);
    assert_eq!(sealed::decode::<StoredMark>(&bytes).map(|stored| stored.inventory()), Ok(files));
}

#[test]
fn fuzz_marks() {
    quorate_fuzz::fuzz(5, &[FILE, CLAIM], |input| {
        let admitted = decode_claim(input).map(|claim| sample().admit(claim.position, 3, &claim));
        admitted.is_some() | sealed::decode::<StoredMark>(&with_checksum(input)).is_ok()
    });
}

//! Runs the record of files through every short history of a log and its backup. After each step, the
//! member crashes. It then starts in place, and also after a restore by rsync.

use std::collections::BTreeMap;

use quorate_raft_founding::mark::{FileIdentity, Files, Inventory, LogFiles};

/// Enough for a backup whose two parts are three segments apart.
const STEPS_MAX: usize = 6;

#[derive(Clone, Copy, Debug)]
enum Step {
    Write,
    Rotate,
    Compact,
    Repair,
    StoreMark,
    BackUpLog,
    BackUpMark,
}

#[derive(Clone, Copy)]
struct Segment {
    inode: u64,
    writes: u32,
}

#[derive(Clone, Default)]
struct Machine {
    last_inode: u64,
    segments: BTreeMap<u32, Segment>,
    /// The content of the file `mark`, which includes the identity of that file.
    record: Inventory,
    saved_segments: Option<BTreeMap<u32, Segment>>,
    saved_record: Option<Inventory>,
}

fn file(inode: u64) -> FileIdentity {
    FileIdentity { inode: Some(inode), ..FileIdentity::default() }
}

fn log_of(segments: impl IntoIterator<Item = (u32, FileIdentity)>) -> LogFiles {
    LogFiles { directory: FileIdentity::default(), segments: segments.into_iter().collect() }
}

impl Machine {
    fn new_inode(&mut self) -> u64 {
        self.last_inode += 1;
        self.last_inode
    }

    fn begin_segment(&mut self, number: u32) {
        let inode = self.new_inode();
        self.segments.insert(number, Segment { inode, writes: 0 });
    }

    fn last(&self) -> u32 {
        *self.segments.keys().next_back().unwrap()
    }

    fn log(&self) -> LogFiles {
        log_of(self.segments.iter().map(|(&number, segment)| (number, file(segment.inode))))
    }

    fn take(&mut self, step: Step) {
        let last = self.last();
        match step {
            Step::Write => self.segments.get_mut(&last).unwrap().writes += 1,
            Step::Rotate => {
                self.begin_segment(last + 1);
                // The full segment records that it is continued.
                self.segments.get_mut(&last).unwrap().writes += 1;
            }
            Step::Compact if self.segments.len() > 1 => _ = self.segments.pop_first(),
            Step::Compact => {}
            Step::Repair => {
                self.segments.clear();
                self.begin_segment(last + 2);
            }
            Step::StoreMark => {
                self.record =
                    Inventory { mark: file(self.new_inode()), log: self.log().into_record() };
            }
            Step::BackUpLog => self.saved_segments = Some(self.segments.clone()),
            Step::BackUpMark => self.saved_record = Some(self.record.clone()),
        }
    }

    fn start_in_place(&self) -> Files {
        self.record.compare(&Inventory { mark: self.record.mark, log: self.log() })
    }

    /// Unchanged files stay. `None` if the backup is incomplete, or lacks nothing.
    fn start_after_rsync(&self) -> Option<Files> {
        let (segments, record) = self.saved_segments.as_ref().zip(self.saved_record.as_ref())?;
        let is_unchanged = |number: u32| {
            let both = self.segments.get(&number).zip(segments.get(&number));
            both.is_some_and(|(current, saved)| current.writes == saved.writes)
        };
        let new = file(u64::MAX);
        let mark = if *record == self.record { record.mark } else { new };
        let log = log_of(segments.iter().map(|(&number, saved)| {
            (number, if is_unchanged(number) { file(saved.inode) } else { new })
        }));
        (!is_unchanged(self.last())).then(|| record.compare(&Inventory { mark, log }))
    }

    fn explore(&self, history: &mut Vec<Step>) {
        use Step::*;
        assert_eq!(self.start_in_place(), Files::Same, "{history:?}");
        // The mark follows a new segment within moments, in which no backup completes.
        if self.record.log.segments.contains_key(&self.last()) {
            assert_ne!(self.start_after_rsync(), Some(Files::Same), "{history:?}");
        }
        if history.len() == STEPS_MAX {
            return;
        }
        for step in [Write, Rotate, Compact, Repair, StoreMark, BackUpLog, BackUpMark] {
            let mut next = self.clone();
            next.take(step);
            history.push(step);
            next.explore(history);
            history.pop();
        }
    }
}

#[test]
fn every_restore_that_loses_a_write_is_evidence_and_no_crash_is() {
    let mut machine = Machine::default();
    machine.begin_segment(1);
    machine.take(Step::StoreMark);
    machine.explore(&mut Vec::new());
}

fn compare(recorded: LogFiles, found: LogFiles) -> Files {
    let inventory = |log| Inventory { log, ..Inventory::default() };
    inventory(recorded.into_record()).compare(&inventory(found))
}

#[test]
fn a_lost_last_segment_is_no_evidence() {
    let recorded = log_of([(4, file(1)), (5, file(2))]);
    assert_eq!(compare(recorded, log_of([(4, file(1))])), Files::Same);
}

#[test]
fn a_file_system_without_identities_gives_no_evidence() {
    let unknown = FileIdentity::default();
    assert_eq!(compare(log_of([(5, unknown)]), log_of([(1, unknown)])), Files::Same);
    assert_eq!(compare(log_of([(5, file(1))]), log_of([(5, unknown)])), Files::Same);
}

#[test]
fn only_known_parts_of_an_identity_are_evidence() {
    let whole = FileIdentity { inode: Some(1), birth_ns: Some(2), subvolume: Some(256) };
    assert!(!whole.differs_from(&FileIdentity::default()));
    assert!(!whole.differs_from(&FileIdentity { inode: None, ..whole }));
    assert!(!whole.differs_from(&FileIdentity { subvolume: None, ..whole }), "as from 0.5.0");
    assert!(whole.differs_from(&FileIdentity { birth_ns: Some(3), ..whole }));
    assert!(whole.differs_from(&FileIdentity { subvolume: Some(257), ..whole }));
    assert!(whole.differs_from(&file(3)));
}

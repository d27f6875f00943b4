//! Starts from damaged logs. Whatever is damaged, the member keeps its promises: term, vote, and a
//! log or a debt that is as up to date as its last acknowledged entry.

mod copies;
mod remains;

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_raft::{Entry, EntryId, LogIndex, Payload, Persist, SnapshotMeta};
use quorate_wal::{LogStart, StartedLog, Wal, WalError};

use crate::support::{
    IDENTITY, Model, config, content, create, directory, entry, open, overwrite, persist, segment,
    shared, snapshot, vote,
};

const SECTOR: usize = 512;
const BLOCK: usize = 4096;

/// A log on a disk, with all that was ever in it.
struct Sample {
    disk: MemoryDisk,
    model: Model,
    /// Every entry, with the one before it.
    ever: BTreeMap<EntryId, (Entry, EntryId)>,
    commit: LogIndex,
    /// The intact segments.
    files: BTreeMap<u32, Vec<u8>>,
    places: BTreeMap<EntryId, Place>,
    /// The directories of the last batch, and its echo.
    end: Vec<Span>,
}

#[derive(Clone, Debug)]
struct Span(u32, Range<usize>);

struct Place {
    record: Span,
    directories: [Span; 2],
}

#[derive(Clone, Debug)]
enum Harm {
    Fill(Span, u8),
    Remove(u32),
    Shorten(u32, usize),
}

/// Not the shared generator: two seeds below repeat a bug only with this one.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

/// An entry whose bytes can be found in a segment.
fn marked(term: u64, index: u64, bytes: u64) -> Entry {
    let mut data = format!("<{term}/{index}>").into_bytes();
    data.resize(data.len() + bytes as usize, b'.');
    entry(term, index, &data)
}

impl Sample {
    fn begin(seed: u64) -> (Self, Wal) {
        let disk = MemoryDisk::new(seed);
        let wal = create(&disk);
        let (ever, files, places) = Default::default();
        let (model, commit) = (Model::new(), LogIndex(0));
        (Self { disk, model, ever, commit, files, places, end: Vec::new() }, wal)
    }

    /// What a follower of changing leaders writes.
    fn random(seed: u64, steps: usize) -> Self {
        let (mut sample, mut wal) = Self::begin(seed);
        let mut random = Random(seed);
        sample.write(&mut wal, vote(1, 2));
        for _ in 0..steps {
            sample.step(&mut wal, &mut random);
        }
        drop(wal);
        sample.surveyed()
    }

    fn of(writes: impl IntoIterator<Item = Persist>) -> Self {
        let (mut sample, mut wal) = Self::begin(0);
        writes.into_iter().for_each(|write| sample.write(&mut wal, write));
        drop(wal);
        sample.surveyed()
    }

    fn step(&mut self, wal: &mut Wal, random: &mut Random) {
        let (term, last) = (self.model.hard_state.term.0, self.model.last().index.0);
        let uncommitted = last - self.commit.0;
        let (kind, kept) = (random.below(12), self.commit.0 + random.below(uncommitted + 1));
        let mut entries = |term, from| {
            let (count, bytes_max) = (1 + random.below(3), [40, 40, 900, 3000][kind as usize % 4]);
            (from..from + count).map(|index| marked(term, index, random.below(bytes_max))).collect()
        };
        match kind {
            0 => self.write(wal, vote(term + 1, 3)),
            1 | 2 => {
                self.write(
                    wal,
                    Persist { entries: entries(term + 1, kept + 1), ..vote(term + 1, 1) },
                );
            }
            3 | 4 => {
                self.commit = LogIndex(kept);
                wal.append_with_commit(&[], self.commit).unwrap();
            }
            5 => {
                let state = self.state();
                wal.compact(&state).unwrap();
                self.model.rebase(&state);
            }
            6 if kept % 2 == 0 => {
                // It may end before the log, and then conflicts with it.
                let snapshot = Some(snapshot(term + 1, kept + 2));
                self.write(wal, Persist { snapshot, ..vote(term + 1, 1) });
            }
            _ => {
                self.commit = LogIndex(if kind == 11 { kept } else { self.commit.0 });
                self.write(wal, persist(entries(term, last + 1)));
            }
        }
    }

    fn write(&mut self, wal: &mut Wal, write: Persist) {
        self.model.apply(&write);
        self.commit = self.commit.max(self.model.snapshot.last.index);
        let mut previous = self.model.snapshot.last;
        for entry in &self.model.entries {
            self.ever.insert(entry.id, (entry.clone(), previous));
            previous = entry.id;
        }
        wal.append_with_commit(&[write], self.commit).unwrap();
    }

    /// The state after all committed entries.
    fn state(&self) -> SnapshotMeta {
        let last = self.model.entries.iter().find(|entry| entry.id.index == self.commit);
        SnapshotMeta { last: last.map_or(self.model.snapshot.last, |it| it.id), ..snapshot(0, 0) }
    }

    /// Finds the places of the entries, as `docs/internals/data-directory.md` describes them.
    fn surveyed(mut self) -> Self {
        let numbers = (1..64).filter(|&number| self.disk.exists(&segment(number)).unwrap());
        self.files =
            numbers.map(|number| (number, content(&self.disk, &segment(number)))).collect();
        self.places.clear();
        for (&number, bytes) in &self.files {
            let small = |at| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
            let large = |at| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap());
            let span = |at, length| Span(number, at..at + length);
            let mut at = 2 * BLOCK;
            while bytes[at..].starts_with(b"QRTHEAD") {
                let (length, end, body) = (small(at + 12), at + small(at + 16), small(at + 40));
                let directories = [span(at, length), span(end - body, length)];
                for line in (at + 80..).step_by(40).take(small(at + 36)) {
                    let record = span(at + body + small(line + 32), small(line + 36));
                    let id = EntryId::new(large(line + 16), large(line + 24));
                    let place = Place { record, directories: directories.clone() };
                    self.places.extend((bytes[line] == 1).then_some((id, place)));
                }
                self.end = [&directories[..], &[span(end, 52)]].concat();
                at = end;
            }
        }
        self
    }

    /// Noise and zeros in each sector that holds anything, and in each such block.
    fn lost_sectors_and_blocks(&self) -> Vec<Harm> {
        let mut harms = Vec::new();
        for (&number, bytes) in &self.files {
            for length in [SECTOR, BLOCK] {
                let is_used = |at: &usize| bytes[*at..][..length] != [0; BLOCK][..length];
                for at in (0..bytes.len()).step_by(length).filter(is_used) {
                    let span = Span(number, at..at + length);
                    harms.extend([0, 0xA5].map(|byte| Harm::Fill(span.clone(), byte)));
                }
            }
        }
        harms
    }

    fn lost_files(&self) -> Vec<Harm> {
        let harms = |&number: &u32| {
            let lengths = [0, 4096, 8192, 12_288, 13_000, 20_480, 40_000, 61_440];
            lengths.map(|at| Harm::Shorten(number, at)).into_iter().chain([Harm::Remove(number)])
        };
        self.files.keys().flat_map(harms).collect()
    }

    fn harmed(&self, harms: &[Harm]) -> MemoryDisk {
        let disk = self.disk.fork();
        for harm in harms {
            let (Harm::Fill(Span(number, _), _) | Harm::Remove(number) | Harm::Shorten(number, _)) =
                harm;
            let path = segment(*number);
            let Ok(file) = disk.open(&path, OpenOptions::ReadWrite) else { continue };
            let length = file.length().unwrap() as usize;
            match harm {
                Harm::Fill(Span(_, range), byte) if range.end <= length => {
                    overwrite(&disk, &path, range.start, &vec![*byte; range.len()]);
                }
                Harm::Fill(..) => {}
                Harm::Remove(_) => disk.remove(&path).unwrap(),
                Harm::Shorten(_, at) => file.set_length(length.min(*at) as u64).unwrap(),
            }
            file.sync().unwrap();
        }
        disk.sync_directory(directory()).unwrap();
        disk
    }

    /// Whether a start can find this entry, and read it.
    fn survives(&self, id: EntryId, harms: &[Harm]) -> bool {
        self.places.get(&id).is_some_and(|Place { record, directories }| {
            let tail_end = directories[1].1.end.next_multiple_of(BLOCK);
            let is_cut = |harm: &Harm| {
                matches!(harm, Harm::Shorten(number, at) if *number == record.0 && *at < tail_end)
            };
            !is_hit(record, harms)
                && !directories.iter().all(|it| is_hit(it, harms))
                && !harms.iter().any(is_cut)
        })
    }

    /// Starts with and without a state. Returns false if the end of the log is unknown.
    fn check(&self, harms: &[Harm]) -> bool {
        for state in [None, Some(self.state())] {
            let state = state.filter(|state| state.last.index.0 > 0);
            match start(&self.harmed(harms), state.as_ref()) {
                Ok(started) => self.check_started(&started, state.as_ref(), harms),
                Err(WalError::EndUnknown { .. } | WalError::NoLog { .. }) => return false,
                Err(error) => panic!("{harms:?}: {error}"),
            }
        }
        true
    }

    fn check_started(&self, started: &StartedLog, state: Option<&SnapshotMeta>, harms: &[Harm]) {
        let StartedLog { log, recovered, remains, .. } = started;
        let context = format!("{harms:?}, state {:?}", state.map(|state| state.last));
        let found = Model::of(log, recovered).unwrap();
        found.check_summary(recovered);
        assert_eq!(found.hard_state, self.model.hard_state, "{context}");
        let owed = remains.as_ref().map_or(found.last(), |it| it.owed.max(found.last()));
        assert!(owed >= self.model.last(), "{context}: owes {owed}");
        let is_end_named = !is_hit(&self.end[2], harms) || harms.len() == 1;
        assert!(owed == self.model.last() || !is_end_named, "{context}: owes {owed}");

        let mut previous = found.snapshot.last;
        for entry in &found.entries {
            assert!(self.ever[&entry.id] == (entry.clone(), previous), "{context}: {}", entry.id);
            previous = entry.id;
        }
        let committed = found.entries.iter().filter(|entry| entry.id.index <= log.commit());
        assert!(log.commit() <= self.commit, "{context}");
        committed.for_each(|entry| assert!(self.may_lead_to_end(entry.id), "{context}"));
        if let Some(remains) = remains {
            assert!(remains.commit <= self.commit, "{context}");
            assert!(remains.entries.iter().all(|it| self.ever[&it.id].0 == *it), "{context}");
            let indexes = remains.ids.first().index.0..=remains.ids.last().index.0;
            for id in indexes.filter_map(|index| remains.ids.at(LogIndex(index))) {
                assert!(!is_end_named || self.may_lead_to_end(id), "{context}: names {id}");
            }
        }

        let covered = state.map_or(LogIndex(0), |state| state.last.index);
        let needed = self.model.entries.iter().filter(|entry| entry.id.index > covered);
        for entry in needed.clone().filter(|entry| self.survives(entry.id, harms)) {
            let is_saved = remains.as_ref().is_some_and(|it| it.entries.contains(entry));
            assert!(is_saved || found.entries.contains(entry), "{context}: lost {}", entry.id);
        }
        // A lost batch may hide whether the entries around it belong together.
        let hides_batch = |harm: &Harm| !matches!(harm, Harm::Fill(it, _) if it.1.len() == SECTOR);
        let is_listed = harms.len() == 1 && !hides_batch(&harms[0]);
        if state.is_some() && is_listed && needed.clone().all(|it| self.survives(it.id, harms)) {
            assert_eq!(found.last(), self.model.last(), "{context}: needs no copy");
        }
        assert!(found.last().index >= covered, "{context}");
        let has_members = found.snapshot.configuration == snapshot(0, 0).configuration;
        assert!(has_members || state.is_none(), "{context}");
    }

    /// False if another entry precedes the log's last one at that index.
    fn may_lead_to_end(&self, id: EntryId) -> bool {
        let previous = |id: &EntryId| self.ever.get(id).map(|(_, previous)| *previous);
        let mut chain = std::iter::successors(Some(self.model.last()), previous);
        id.index <= self.model.last().index
            && chain.find(|it| it.index == id.index).is_none_or(|it| it == id)
    }
}

fn is_hit(Span(segment, range): &Span, harms: &[Harm]) -> bool {
    harms.iter().any(|harm| match harm {
        Harm::Fill(Span(number, it), _) => {
            number == segment && it.start < range.end && range.start < it.end
        }
        Harm::Remove(number) => number == segment,
        Harm::Shorten(number, at) => number == segment && *at < range.end,
    })
}

fn read(disk: &MemoryDisk) -> Result<LogStart, WalError> {
    LogStart::read(shared(disk), directory(), IDENTITY.cluster, IDENTITY.member, config())
}

fn start(disk: &MemoryDisk, state: Option<&SnapshotMeta>) -> Result<StartedLog, WalError> {
    read(disk)?.finish(state)
}

/// The seeds of the logs. `QUORATE_SEEDS=FROM..TO` chooses others.
fn seeds(count: u64) -> Range<u64> {
    let Ok(text) = std::env::var("QUORATE_SEEDS") else { return 0..count };
    let (from, to) = text.split_once("..").unwrap();
    from.parse().unwrap()..to.parse().unwrap()
}

/// Five entries, each in a batch of its own.
fn five_entries() -> Sample {
    let entries = (1..=5).map(|index| persist(vec![marked(1, index, 100)]));
    Sample::of([vote(1, 2)].into_iter().chain(entries))
}

fn lose(sample: &Sample, index: u64) -> Harm {
    Harm::Fill(sample.places[&EntryId::new(1, index)].record.clone(), 0xA5)
}

#[test]
#[ignore = "slow"]
fn no_single_sector_or_block_hides_a_promise() {
    // In the last two, a damaged base record leaves it open whether the log was emptied.
    for seed in seeds(3).chain([75, 150]) {
        println!("seed {seed}");
        let sample = Sample::random(seed, 16 + seed as usize % 9);
        for harm in sample.lost_sectors_and_blocks() {
            assert!(sample.check(std::slice::from_ref(&harm)), "seed {seed}: {harm:?}");
        }
    }
}

/// With 100 records, the end of the head and the beginning of the tail share a block.
#[test]
fn the_last_batch_may_be_of_any_kind() {
    let empty = |index| Entry { id: EntryId::new(1, index), payload: Payload::Empty };
    let many = Persist { entries: (1..=100).map(empty).collect(), ..vote(1, 2) };
    let install = Persist { snapshot: Some(snapshot(2, 7)), ..vote(2, 2) };
    for writes in [vec![], vec![vote(1, 2)], vec![many], vec![install]] {
        let sample = Sample::of(writes);
        for harm in sample.lost_sectors_and_blocks() {
            assert!(sample.check(std::slice::from_ref(&harm)), "{harm:?}");
        }
    }
}

/// The commit index of a batch is counted from the log's end. Here it was counted from the end that
/// the snapshot had removed, and named entries that were never committed.
#[test]
fn a_damaged_snapshot_may_have_replaced_entries_of_a_removed_segment() {
    for term in [2, 4] {
        let (mut sample, mut wal) = Sample::begin(0);
        sample.write(&mut wal, vote(5, 1));
        for index in 1..=14 {
            sample.write(&mut wal, persist(vec![marked(3, index, 0)]));
        }
        sample.write(&mut wal, Persist { snapshot: Some(snapshot(term, 4)), ..vote(5, 1) });
        sample.write(&mut wal, persist(vec![marked(5, 5, 0)]));
        drop(wal);
        let sample = sample.surveyed();
        assert_eq!(sample.files.keys().collect::<Vec<_>>(), [&2]);
        for harm in sample.lost_sectors_and_blocks() {
            assert!(sample.check(std::slice::from_ref(&harm)), "{harm:?}");
        }
    }
}

#[test]
fn only_the_last_segment_is_needed_to_know_the_promises() {
    for seed in seeds(6) {
        let sample = Sample::random(seed, 40);
        for harm in sample.lost_files() {
            let harms = [harm];
            let Span(last, _) = sample.end[2];
            let hides_end = is_hit(&sample.end[2], &harms) || is_hit(&Span(last, 0..56), &harms);
            assert!(sample.check(&harms) || hides_end, "seed {seed}: {harms:?}");
        }
    }
}

#[test]
fn two_faults_hide_no_promise_unless_they_erase_the_last_batch_and_its_echo() {
    for seed in seeds(8) {
        let (sample, mut random) = (Sample::random(100 + seed, 30), Random(seed));
        let all = [sample.lost_sectors_and_blocks(), sample.lost_files()].concat();
        let blocks = all.iter().filter(|it| !matches!(it, Harm::Fill(it, _) if it.1.len() < BLOCK));
        let blocks: Vec<Harm> = blocks.cloned().collect();
        let at_end = |harm: &&Harm| sample.end.iter().any(|it| is_hit(it, &[(*harm).clone()]));
        let last: Vec<Harm> = all.iter().filter(at_end).cloned().collect();
        for _ in 0..50 {
            let harms = [(); 2].map(|()| {
                let kind = [&all, &blocks, &last][random.below(3) as usize];
                kind[random.below(kind.len() as u64) as usize].clone()
            });
            let is_erased = sample.end.iter().all(|span| is_hit(span, &harms));
            let loses_mark = harms.iter().any(|harm| !matches!(harm, Harm::Fill(..)))
                && is_hit(&Span(sample.end[2].0, 0..56), &harms);
            if !is_erased && !loses_mark {
                sample.check(&harms);
            }
        }
    }
}

/// The zeros looked like the end of the log.
#[test]
fn a_lost_block_before_the_cut_of_a_shortened_segment_hides_the_end() {
    let sample = five_entries();
    let at = sample.places[&EntryId::new(1, 4)].directories[0].1.start;
    let harms = [Harm::Fill(Span(1, at..at + BLOCK), 0), Harm::Shorten(1, at + BLOCK)];
    assert!(matches!(read(&sample.harmed(&harms)), Err(WalError::EndUnknown { .. })));
}

#[test]
fn a_crash_at_any_step_of_a_start_loses_nothing() {
    let sample = Sample::random(7, 30);
    let blocks = sample.model.entries.iter().filter_map(|entry| sample.places.get(&entry.id));
    let harms = [Harm::Fill(blocks.map(|it| it.record.clone()).next().unwrap(), 0xA5)];
    for state in [None, Some(sample.state())] {
        let expected = start(&sample.harmed(&harms), state.as_ref()).unwrap();
        for (operations, keeps) in (0..).flat_map(|count| [0, 1, 2].map(|keeps| (count, keeps))) {
            let disk = sample.harmed(&harms);
            disk.cut_power_after(operations);
            let is_complete = start(&disk, state.as_ref()).is_ok();
            let mut random = Random(operations);
            disk.crash_keeping(&mut |_| random.below(2) < keeps);
            let started = start(&disk, state.as_ref()).unwrap();
            sample.check_started(&started, state.as_ref(), &harms);
            assert_eq!(started.recovered, expected.recovered);
            if expected.remains.as_ref().is_some_and(|it| it.owed > expected.recovered.last_id()) {
                assert_eq!(started.remains, expected.remains);
            }
            if is_complete {
                assert!(operations > 8);
                break;
            }
        }
    }
}

#[test]
fn a_power_failure_is_no_damage_and_loses_no_acknowledged_entry() {
    let (sample, mut doubts) = (five_entries(), 0);
    for seed in 0..60 {
        let (disk, mut random) = (sample.disk.fork(), Random(seed));
        let (mut wal, _) = open(&disk).unwrap();
        disk.cut_power_after(0);
        wal.append(&[persist(vec![marked(1, 6, seed % 3 * 2000)])]).unwrap_err();
        drop(wal);
        disk.crash_keeping(&mut |_| random.below(2) == 0);
        let read = read(&disk).unwrap();
        assert!(!read.is_damaged(), "{:?}", read.problem());
        doubts += usize::from(read.problem().is_some());
        assert!(!read.lacks_written(None));
        let StartedLog { recovered, remains, .. } = read.finish(None).unwrap();
        assert!(recovered.last >= LogIndex(5));
        assert!(remains.is_none_or(|remains| remains.written == LogIndex(5)));
    }
    assert!(doubts > 10);
}

/// The batch begins with entry 6, and a new leader's entry 5 follows.
#[test]
fn no_entry_of_a_torn_batch_counts_as_written() {
    let disk = five_entries().disk;
    let replacing = Persist { entries: vec![marked(2, 5, 3000)], ..vote(2, 3) };
    open(&disk).unwrap().0.append(&[persist(vec![marked(1, 6, 100)]), replacing]).unwrap();
    let at = content(&disk, &segment(1)).windows(5).position(|it| it == b"<2/5>").unwrap();
    overwrite(&disk, &segment(1), at.next_multiple_of(SECTOR), &[0; SECTOR]);
    assert_eq!(start(&disk, None).unwrap().remains.unwrap().written, LogIndex(4));
}

/// It was dropped like a torn one, because only the next write records its commit.
#[test]
fn a_damaged_last_write_counts_as_written_at_every_start() {
    let sample = five_entries();
    let block = sample.places[&EntryId::new(1, 5)].directories[0].1.start;
    for harm in [lose(&sample, 5), Harm::Fill(Span(1, block..block + BLOCK), 0xA5)] {
        let disk = sample.harmed(&[harm]);
        assert!(read(&disk).unwrap().lacks_written(None));
        assert!(!read(&disk).unwrap().lacks_written(Some(&snapshot(1, 5))));
        for _ in 0..2 {
            assert_eq!(start(&disk, None).unwrap().remains.unwrap().written, LogIndex(5));
        }
    }
}

/// Earlier releases write neither echoes nor marks.
#[test]
fn a_start_adds_the_marks_that_a_log_lacks() {
    let sample = Sample::of((1..=3).map(|index| persist(vec![marked(0, index, 30_000)])));
    let marks = sample.files.keys().map(|&number| Span(number, BLOCK + SECTOR..2 * BLOCK));
    let harms: Vec<Harm> =
        marks.chain([sample.end[2].clone()]).map(|it| Harm::Fill(it, 0)).collect();
    let disk = sample.harmed(&harms);
    // Restoring a header must not erase the mark beside it.
    overwrite(&disk, &segment(1), BLOCK, &[0xA5; SECTOR]);
    let read = read(&disk).unwrap();
    assert!(read.problem().is_none());
    drop(read);
    disk.crash_keeping(&mut |_| false);
    assert_eq!(sample.files.len(), 3);
    assert!(sample.files.iter().all(|(&it, bytes)| content(&disk, &segment(it)) == *bytes));
}

/// Their scrubbing takes anything there for damage.
#[test]
fn earlier_releases_find_only_zeros_after_the_batches_of_a_full_segment() {
    let sample = Sample::of((1..=2).map(|index| persist(vec![marked(0, index, 30_000)])));
    let Span(_, tail) = &sample.places[&EntryId::new(0, 1)].directories[1];
    assert!(sample.files[&1][tail.end..].iter().all(|&byte| byte == 0));
}

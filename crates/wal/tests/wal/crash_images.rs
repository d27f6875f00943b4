//! Starts the log from every disk that a crash could leave. The tests record a short run, replay
//! every prefix of its operations, and keep every subset of the unsynced data in turn. They find
//! errors with torn and lost writes: a log that mistakes a torn write for damage never starts
//! again, and a log that mistakes damage for a torn write loses acknowledged entries.

use quorate_disk::{Disk, MemoryDisk, Trace};
use quorate_fuzz::{Random, number};
use quorate_raft::Persist;
use quorate_wal::{Wal, WalConfig, WalError};

use crate::support::{
    Model, config, create, create_with, directory, entry, open, persist, snapshot, vote,
};

/// Maximum number of unsynced sectors, lengths and names for which every subset is tried.
const UNITS_EXHAUSTIVE_MAX: usize = 12;
/// The number of random subsets for each prefix with more units.
const SAMPLES_PER_PREFIX: u64 = 64;
/// The number of units that are lost alone, and kept alone, for each such prefix.
const SINGLES_PER_PREFIX: usize = 48;

/// The content of the log after an acknowledged step.
struct Moment {
    /// Operations on the disk so far.
    operations: usize,
    model: Model,
}

/// A run, with the content of the log after each step.
struct Recording {
    disk: MemoryDisk,
    wal: Wal,
    moments: Vec<Moment>,
}

impl Recording {
    fn start(config: WalConfig) -> Self {
        let disk = MemoryDisk::new(0);
        disk.record();
        let wal = create_with(&disk, config);
        let mut recording = Self { disk, wal, moments: Vec::new() };
        recording.acknowledge(Model::new());
        recording
    }

    fn acknowledge(&mut self, model: Model) {
        self.moments.push(Moment { operations: self.disk.trace().len(), model });
    }

    fn append(&mut self, write: Persist) {
        let mut model = self.moments.last().unwrap().model.clone();
        model.apply(&write);
        self.wal.append(&[write]).unwrap();
        self.acknowledge(model);
    }

    fn compact(&mut self, term: u64, index: u64) {
        let mut model = self.moments.last().unwrap().model.clone();
        model.rebase(&snapshot(term, index));
        self.wal.compact(&snapshot(term, index)).unwrap();
        self.acknowledge(model);
    }
}

/// An election, batches of several blocks, a conflict, a new segment, a compaction that recycles
/// the old one, a received snapshot, and a new segment in the recycled file.
fn record() -> (Trace, Vec<Moment>) {
    let mut run = Recording::start(config());
    run.append(vote(1, 1));
    run.append(persist(vec![entry(1, 1, b"a"), entry(1, 2, &[0; 1500])]));
    run.append(persist(vec![entry(1, 3, &[7; 4000])]));
    run.append(persist(vec![entry(2, 2, b"conflict")]));
    run.append(persist(vec![entry(2, 3, &[3; 30_000])]));
    run.append(persist(vec![entry(2, 4, &[4; 20_000])]));
    run.compact(2, 3);
    run.append(Persist { snapshot: Some(snapshot(3, 9)), ..persist(vec![entry(3, 10, b"j")]) });
    run.append(persist(vec![entry(3, 11, &[11; 25_000])]));
    run.append(vote(4, 2));
    run.append(persist(vec![entry(4, 12, &[12; 9_000])]));
    (run.disk.trace(), run.moments)
}

/// A log that is often compacted while it is written: spares are filled between batches, segments
/// are recycled, and some entries conflict.
fn record_busy() -> (Trace, Vec<Moment>) {
    let mut run = Recording::start(WalConfig { spare_segments_max: 3, ..config() });
    let (mut last, mut term) = (0, 1);
    for round in 1..=24_u64 {
        if round % 7 == 0 {
            // A new leader replaces the last entry.
            term += 1;
            last -= 1;
            run.append(vote(term, round % 3 + 1));
        }
        let entries = (1..=3).map(|step| entry(term, last + step, &[round as u8; 6_000]));
        run.append(persist(entries.collect()));
        last += 3;
        if round % 3 == 0 {
            let id = run.moments.last().unwrap().model.entries.iter().rev().nth(3).map(|it| it.id);
            let id = id.expect("more than three entries stay");
            run.compact(id.term.0, id.index.0);
        }
    }
    (run.disk.trace(), run.moments)
}

/// Random entries, conflicts, compactions and snapshots.
fn record_random(seed: u64) -> (Trace, Vec<Moment>) {
    let mut random = Random::new(seed);
    let mut run =
        Recording::start(WalConfig { spare_segments_max: 1 + random.below(3), ..config() });
    let mut term = 1;
    for _ in 0..40 {
        let model = &run.moments.last().unwrap().model;
        let any = model.entries.get(random.below(model.entries.len())).map(|entry| entry.id);
        let mut next = model.last().index.0 + 1;
        match (random.below(8), any) {
            (0 | 1, Some(id)) => run.compact(id.term.0, id.index.0),
            (2, Some(id)) => {
                (term, next) = (term + 1, id.index.0);
                run.append(vote(term, 1));
            }
            (3, _) => {
                run.append(Persist { snapshot: Some(snapshot(term, next)), ..persist(Vec::new()) });
                next += 1;
            }
            _ => {}
        }
        let entries = (next..=next + random.below(3) as u64).map(|index| {
            let bytes_max = *random.choose(&[100, 2000, 9000]);
            entry(term, index, &vec![random.below(3) as u8; random.below(bytes_max)])
        });
        run.append(persist(entries.collect()));
    }
    (run.disk.trace(), run.moments)
}

/// Calls `boot` with every image of a crash after `count` operations.
fn each_image(trace: &Trace, count: usize, mut boot: impl FnMut(MemoryDisk)) {
    let begun = trace.replay(count, count as u64);
    let mut image = |keep: &mut dyn FnMut(usize) -> bool| {
        let disk = begun.fork();
        disk.crash_keeping(keep);
        boot(disk);
    };
    let units = begun.unsynced();
    if units <= UNITS_EXHAUSTIVE_MAX {
        for subset in 0..1_u32 << units {
            image(&mut |unit| subset & (1 << unit) != 0);
        }
        return;
    }
    // Faulty rules for torn writes usually fail if all units but one are kept, or only one. Then
    // random subsets of different sizes.
    let step = units.div_ceil(SINGLES_PER_PREFIX);
    for chosen in (0..units).step_by(step) {
        image(&mut |unit| unit == chosen);
        image(&mut |unit| unit != chosen);
    }
    for sample in 0..SAMPLES_PER_PREFIX {
        let mut random = Random::new(sample);
        image(&mut |_| random.below_u64(SAMPLES_PER_PREFIX) <= sample);
    }
}

/// Opens the log on an image. It must equal one of the two models. Returns whether it is the later
/// one.
fn boot(disk: &MemoryDisk, acknowledged: &Model, under_way: Option<&Model>) -> bool {
    let (wal, recovered) = open(disk).unwrap();
    let found = Model::of(&wal, &recovered).unwrap();
    let later = under_way.filter(|model| found == **model);
    assert!(later.is_some() || found == *acknowledged, "{found:?} is neither the old nor the new");
    found.check_summary(&recovered);
    later.is_some()
}

#[test]
fn every_image_of_a_short_run_recovers_what_was_acknowledged() {
    check_images(record());
}

#[test]
#[ignore = "slow"]
fn every_image_of_a_log_that_is_cut_while_it_is_written_recovers() {
    check_images(record_busy());
}

#[test]
#[ignore = "cargo xtask long crash-images"]
fn crash_images_of_a_random_log() {
    check_images(record_random(number("QUORATE_SEED", 0)));
}

fn check_images((trace, moments): (Trace, Vec<Moment>)) {
    let (mut images, mut kept) = (0_u64, 0_u64);
    for count in 0..=trace.len() {
        let done = moments.partition_point(|moment| moment.operations <= count);
        each_image(&trace, count, |disk| {
            images += 1;
            let Some(acknowledged) = done.checked_sub(1) else {
                return boot_unfinished(&disk);
            };
            let under_way = moments.get(done).map(|moment| &moment.model);
            kept += u64::from(boot(&disk, &moments[acknowledged].model, under_way));
        });
    }
    // Some images must keep an unfinished write, and others must lose it.
    assert!(images > 3_000, "{images} images");
    assert!(kept > 100 && kept < images / 2, "{kept} of {images} images kept the last write");
    println!("\n{images} images: log");
}

/// After a crash during its creation, the log is complete or can be created.
fn boot_unfinished(disk: &MemoryDisk) {
    if disk.exists(directory()).unwrap() && Wal::exists(disk, directory()).unwrap() {
        boot(disk, &Model::new(), None);
        return;
    }
    assert!(matches!(open(disk), Err(WalError::NoLog { .. })));
    drop(create(disk));
    boot(disk, &Model::new(), None);
}

#[test]
fn crashes_during_and_after_recovery_lose_nothing() {
    let (trace, moments) = record();
    // Tears the last write, which has many sectors. Then crashes the recovery at different
    // operations, and writes more.
    let count = trace.len() - 1;
    let [.., before, after] = moments.as_slice() else { panic!("there are many moments") };
    for seed in 0..24 {
        let torn = trace.replay(count, seed);
        torn.crash();
        let failures: [fn(&MemoryDisk); 3] =
            [|disk| disk.fail_write(0), |disk| disk.fail_sync(0), |disk| disk.fail_sync(1)];
        for fail in failures {
            let disk = torn.fork();
            fail(&disk);
            drop(open(&disk));
            disk.crash();
            let later = boot(&disk, &before.model, Some(&after.model));
            disk.crash();
            let mut model = if later { after.model.clone() } else { before.model.clone() };
            let (mut wal, recovered) = open(&disk).unwrap();
            model.check(&wal, &recovered);
            let write = persist(vec![entry(5, model.last().index.0 + 1, &[5; 700])]);
            wal.append(std::slice::from_ref(&write)).unwrap();
            model.apply(&write);
            drop(wal);
            disk.crash();
            boot(&disk, &model, None);
        }
    }
}

/// A process that is killed during a write may leave it in the system's cache, complete but not
/// durable. A member that starts then must not acknowledge it to its peers and lose it in a power
/// failure.
#[test]
fn everything_that_a_start_finds_is_durable() {
    let (trace, moments) = record();
    let mut read_ahead = 0;
    for count in moments[0].operations..trace.len() {
        let done = moments.partition_point(|moment| moment.operations <= count);
        let under_way = moments.get(done).map(|moment| &moment.model);
        let disk = trace.replay(count, 0);
        disk.kill();
        let later = boot(&disk, &moments[done - 1].model, under_way);
        read_ahead += u32::from(later);
        disk.crash_keeping(&mut |_| false);
        assert_eq!(boot(&disk, &moments[done - 1].model, under_way), later);
    }
    assert!(read_ahead > 5, "{read_ahead} writes were read before they were durable");
}

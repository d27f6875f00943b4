//! Stores that apply the same commands, but flush, compact and checkpoint each in its own time. Their
//! pages are damaged, and they mend them from each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_disk::{Disk, MemoryDisk};
use quorate_fuzz::Random;
use quorate_kv::{
    Command, CompactionRequest, DeleteRangeRequest, History, KeyRange, Kv, KvConfig, KvEvent,
    MemoryHistory, PutRequest, RangeRequest, RecordId, Revision,
};
use quorate_store::{Mended, StoreConfig};

use crate::patient::{
    Network, PAGE, Patient, damage, damage_pages_with, items, pages, remove_checkpoints,
};
use crate::support::{Model, TERM, everything_at, random_command, root, store_config};

fn key(number: u64) -> Vec<u8> {
    format!("key {number:03}").into_bytes()
}

fn put(number: u64, bytes: u64) -> Command {
    let mut value = format!("<value {number}>").into_bytes();
    value.resize(bytes as usize, b'.');
    Command::Put(PutRequest { key: key(number), value, ..PutRequest::default() })
}

fn delete(number: u64) -> Command {
    let range = KeyRange { key: key(number), range_end: Vec::new() };
    Command::DeleteRange(DeleteRangeRequest { range, previous: false })
}

fn compact(revision: i64) -> Command {
    Command::Compact(CompactionRequest { revision: Revision(revision), physical: false })
}

/// Commands, and what they lead to.
struct Script {
    log: Vec<Command>,
    model: Model,
    events: BTreeMap<Revision, Vec<KvEvent>>,
}

impl Script {
    /// Each command may depend on the revision before it.
    fn new(count: u64, mut command: impl FnMut(u64, i64) -> Command) -> Self {
        let mut kv = Kv::new(KvConfig::default(), Arc::new(MemoryHistory::default()));
        let (mut log, mut events) = (Vec::new(), BTreeMap::new());
        for index in 0..count {
            log.push(command(index, kv.revision().0));
            let applied = kv.apply_in(TERM, index, &log[index as usize]).unwrap();
            events.entry(kv.revision()).or_insert(applied.events);
        }
        Self { model: Model::new(&log), log, events }
    }

    fn of(log: &[Command]) -> Self {
        Self::new(log.len() as u64, |index, _| log[index as usize].clone())
    }

    /// Records on many pages, of which compactions remove some. Ends with a full compaction.
    fn random(seed: u64, count: u64) -> Self {
        let mut random = Random::new(seed);
        Self::new(count, |index, revision| match random.below(20) {
            _ if index + 1 == count => compact(revision),
            0 => compact(revision - random.below_u64(30).cast_signed()),
            1..=4 => delete(random.below_u64(40)),
            5..=8 => random_command(&mut random, revision - 20),
            _ => put(random.below_u64(40), 100 + random.below_u64(1200)),
        })
    }

    /// Reads keys and history. Returns whether all reads succeeded, and panics at a wrong answer.
    fn check_reads(&self, patient: &Patient) -> bool {
        let (kv, store) = (patient.stored.kv(), patient.stored.store());
        let mut succeeded = true;
        for revision in [kv.compact_revision().0.max(1), kv.revision().0] {
            let read = kv.range(&everything_at(revision));
            succeeded &= read.is_ok();
            let expected = self.model.at(revision).values();
            assert!(read.ok().is_none_or(|it| it.kvs.iter().eq(expected)), "revision {revision}");
        }
        let (from, through) = (kv.compact_revision().max(Revision(1)), store.state().revision);
        let Ok(history) = store.slice(RecordId::first_of(from.next()), through, usize::MAX) else {
            return false;
        };
        let expected = self.events.range(from.next()..).take_while(|(it, _)| **it <= through);
        assert!(history.iter().map(|(_, event)| event).eq(expected.flat_map(|(_, all)| all)));
        succeeded
    }

    /// Checks an intact store, and what a start without a checkpoint makes of its file.
    fn check_intact(&self, patient: &Patient) {
        assert!(self.check_reads(patient), "{:?}", patient.mender().damage());
        let disk = patient.disk.fork();
        remove_checkpoints(&disk);
        let durable = patient.durable();
        let again = Patient::start(&Arc::default(), 0, disk, store_config(), durable);
        assert!(again.mender().damage().is_none(), "{:?}", again.mender().damage());
        assert!(again.applied == durable && self.check_reads(&again));
        assert_eq!(again.stored.store().export().unwrap().items().unwrap(), items(0, durable));
        assert_eq!(
            again.stored.kv().key_count(),
            self.model.at(again.stored.kv().revision().0).len()
        );
    }
}

/// Without a cache, so that reads meet the damage.
fn uncached() -> StoreConfig {
    StoreConfig { cache_bytes: 0, snapshot_commit_bytes: 8000, ..store_config() }
}

/// Members that have applied and flushed so many commands.
fn group<const N: usize>(script: &Script, count: u64) -> (Arc<Network>, [Patient; N]) {
    let network = Arc::default();
    let patients = std::array::from_fn(|number| {
        let mut patient = Patient::start(&network, number, MemoryDisk::new(1), uncached(), 0);
        assert!(patient.apply(&script.log, count));
        patient.settle();
        patient
    });
    (network, patients)
}

struct Run {
    script: Script,
    random: Random,
    network: Arc<Network>,
    patients: Vec<Patient>,
    /// The members that may be damaged.
    victims: usize,
    /// Never damaged, and not in the network. It sends the snapshots.
    keeper: Patient,
    /// The index after which each member's log begins.
    firsts: [u64; 3],
    outcomes: BTreeMap<&'static str, u32>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let (network, mut random) = (Arc::default(), Random::new(!seed));
        let mut start = |number| {
            let config = StoreConfig {
                cache_bytes: [0, 0, 32 << 10, 1 << 20][random.below(4)],
                checkpoint_bytes_min: [2000, 20_000, u64::MAX][random.below(3)],
                checkpoint_slice_keys: 20,
                checkpoint_waiting_bytes_max: 1000,
                ..uncached()
            };
            Patient::start(&network, number, MemoryDisk::new(seed), config, 0)
        };
        let patients = (0..3).map(&mut start).collect();
        let keeper = Patient::start(&Arc::default(), 0, MemoryDisk::new(0), store_config(), 0);
        let (script, victims) =
            (Script::random(seed, 240), if seed.is_multiple_of(2) { 1 } else { 3 });
        let (firsts, outcomes) = Default::default();
        Self { script, random, network, patients, victims, keeper, firsts, outcomes }
    }

    fn step(&mut self) {
        let number = self.random.below(3);
        let (patient, count) = (&mut self.patients[number], 1 + self.random.below_u64(20));
        match self.random.below(28) {
            _ if patient.mender().lacks_state() => self.mend(number, count),
            0..=6 => self.apply(number, count),
            7..=9 => patient.flush(),
            10..=12 => _ = (0..count).all(|_| patient.background()),
            13..=16 => _ = patient.run_job() && patient.run_job(),
            17 => _ = self.script.check_reads(patient),
            18 => patient.scrub(),
            19..=24 => self.mend(number % self.victims, count / 3),
            25 => self.restart(number),
            _ => self.damage(number % self.victims),
        }
    }

    fn apply(&mut self, number: usize, count: u64) {
        if !self.patients[number].apply(&self.script.log, count) {
            self.restart(number);
        }
    }

    fn restart(&mut self, number: usize) {
        let patient = self.patients.remove(number);
        if self.random.below(4) > 0 {
            self.firsts[number] = self.firsts[number].max(patient.durable());
        }
        let forgets = self.random.below(2) == 0;
        let change = |disk: &MemoryDisk| {
            if forgets {
                remove_checkpoints(disk);
            }
        };
        self.patients.insert(number, patient.restart(self.firsts[number], change));
    }

    /// Prefers pages with records, which are few among the free ones.
    fn damage(&mut self, number: usize) {
        let disk = &self.patients[number].disk;
        let mut pages = pages(disk);
        if self.random.below(5) > 0 {
            pages.retain(|_, page| page.windows(7).take(600).any(|part| part == b"<value "));
        }
        for _ in 0..3 {
            let place = self.random.below(pages.len().max(1));
            pages.keys().nth(place).into_iter().for_each(|offset| damage(disk, *offset));
        }
        match self.random.below(4) {
            0 => self.restart(number),
            1 => {}
            _ => self.patients[number].scrub(),
        }
    }

    fn mend(&mut self, number: usize, steps: u64) {
        let was_damaged = self.patients[number].mender().damage().is_some();
        let mut outcomes = (0..steps).map(|_| self.network.step(number));
        let outcome = match outcomes.find(|mended| *mended != Mended::More) {
            Some(Mended::Done) if was_damaged => "rebuilt",
            Some(Mended::Lost) => "lost",
            Some(Mended::Unfit) if self.random.below(3) == 0 => "unfit",
            _ => "",
        };
        if let Some(state) = self.patients[number].mender().take_state() {
            self.patients[number].install(state);
            *self.outcomes.entry("loaded").or_default() += 1;
        } else if matches!(outcome, "lost" | "unfit") {
            self.install(number);
        }
        *self.outcomes.entry(outcome).or_default() += 1;
    }

    fn install(&mut self, number: usize) {
        let wanted = self.patients[number].applied.max(self.firsts[number]).max(1);
        assert!(self.keeper.apply(&self.script.log, wanted.saturating_sub(self.keeper.applied)));
        self.keeper.save();
        self.patients[number].install_from(&self.keeper);
        self.firsts[number] = self.keeper.applied;
    }

    /// Lets a member apply everything, and mend all its damage.
    fn heal(&mut self, number: usize) {
        for round in 0.. {
            assert!(round < 20, "member {number}: {:?}", self.network.step(number));
            if !self.patients[number].mender().lacks_state() {
                self.apply(number, u64::from(u32::MAX));
            }
            let patient = &mut self.patients[number];
            if !patient.mender().lacks_state() {
                patient.settle();
                patient.scrub();
            }
            if patient.mender().damage().is_none()
                && patient.durable() == self.script.log.len() as u64
            {
                return;
            }
            match self.network.mend(number) {
                Mended::Done => self.mend(number, 1),
                // All copies may be gone.
                Mended::Needs(_) if self.victims == 1 => {}
                _ => self.install(number),
            }
        }
    }

    fn check(&mut self) {
        assert!(self.keeper.apply(&self.script.log, u64::from(u32::MAX)));
        self.keeper.settle();
        let needed = |patient: &Patient| {
            patient.stored.store().record_count() - patient.stored.kv().deferred_count() as u64
        };
        for patient in &mut self.patients {
            patient.settle();
            self.script.check_intact(patient);
            self.script.model.check(patient.stored.kv(), patient.applied);
            assert_eq!(needed(patient), needed(&self.keeper), "no obsolete record stays");
        }
    }
}

/// `QUORATE_SEEDS=FROM..TO` chooses other seeds.
#[test]
fn damaged_stores_end_like_an_intact_one() {
    let seeds = std::env::var("QUORATE_SEEDS").unwrap_or("0..6".into());
    let (from, to) = seeds.split_once("..").unwrap();
    let mut outcomes = BTreeMap::<_, u32>::new();
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        (0..200).for_each(|_| run.step());
        [2, 1, 0].into_iter().for_each(|number| run.heal(number));
        run.check();
        run.outcomes.into_iter().for_each(|(it, count)| *outcomes.entry(it).or_default() += count);
    }
    println!("{outcomes:?}");
    assert!(outcomes.contains_key("rebuilt"));
}

/// Keys 0 to 119, of which a page holds three.
fn many_keys() -> Script {
    let later = [compact(121), put(30, 1000), delete(60), put(500, 10), compact(124)];
    Script::of(&(0..120).map(|number| put(number, 1000)).chain(later).collect::<Vec<_>>())
}

fn get(patient: &Patient, number: u64) -> bool {
    let range = KeyRange { key: key(number), range_end: Vec::new() };
    let read = patient.stored.kv().range(&RangeRequest { range, ..RangeRequest::default() });
    let value = format!("<value {number}>");
    read.inspect(|read| assert!(read.kvs[0].value.starts_with(value.as_bytes()))).is_ok()
}

#[test]
fn the_read_that_meets_damage_gets_its_value_with_a_loan_of_one_page() {
    let script = many_keys();
    // Before the first compaction.
    let (network, [patient, _lender]) = group(&script, 120);
    for number in [0, 50, 115] {
        damage_pages_with(&patient.disk, format!("<value {number}>").as_bytes());
        assert!(get(&patient, number) && patient.mender().damage().is_some());
        assert_eq!(network.mend(0), Mended::Done);
        let lent = network.lent_bytes.swap(0, Ordering::Relaxed);
        assert!((1000..=PAGE + 100).contains(&lent), "{lent} bytes for key {number}");
    }
    script.check_intact(&patient);
}

#[test]
fn members_with_damage_of_their_own_lend_the_rest() {
    let script = many_keys();
    let (network, patients) = group::<3>(&script, 121);
    // The first one needs both others, for parts of one range.
    for (patient, numbers) in patients.iter().zip([40..52, 40..43, 49..52]) {
        let mut pages = pages(&patient.disk);
        let values: Vec<String> = numbers.map(|number| format!("<value {number}>")).collect();
        pages.retain(|_, page| values.iter().any(|it| String::from_utf8_lossy(page).contains(it)));
        pages.into_keys().for_each(|offset| damage(&patient.disk, offset));
    }
    for patient in &patients {
        assert!((0..120).all(|number| get(patient, number)));
    }
    for patient in &patients {
        assert_eq!(network.mend(patient.number), Mended::Done);
        script.check_intact(patient);
    }
}

#[test]
fn without_a_copy_only_the_damaged_records_are_unreadable() {
    let (network, patients) = group::<2>(&many_keys(), 121);
    patients.iter().for_each(|patient| damage_pages_with(&patient.disk, b"<value 50>"));
    let unreadable: Vec<u64> = (0..120).filter(|&number| !get(&patients[0], number)).collect();
    assert!(unreadable.contains(&50) && unreadable.len() <= 4, "{unreadable:?}");
    assert!(matches!(network.mend(0), Mended::Needs(_)));
}

/// Neither has flushed the revision of the compaction, so neither may wait for the other to do that.
#[test]
fn flushes_that_meet_damage_complete_with_the_rebuild() {
    let script = many_keys();
    let (network, mut patients) = group::<2>(&script, 121);
    for (patient, value) in patients.iter_mut().zip([b"<value 30>", b"<value 60>"]) {
        damage_pages_with(&patient.disk, value);
        assert!(patient.apply(&script.log, 4));
        patient.settle();
        assert!(patient.stored.is_flush_delayed());
    }
    for patient in &mut patients {
        assert!(script.check_reads(patient));
        assert_eq!(network.mend(patient.number), Mended::Done);
        patient.settle();
        assert_eq!((patient.stored.is_flush_delayed(), patient.durable()), (false, 125));
        script.check_intact(patient);
        let deferred = patient.stored.kv().deferred_count() as u64;
        assert_eq!(patient.stored.store().record_count() - deferred, 120);
    }
}

#[test]
fn a_rebuild_follows_the_flushes_between_its_steps() {
    let script = many_keys();
    let (network, [mut patient, _lender]) = group(&script, 121);
    damage_pages_with(&patient.disk, b"<value 90>");
    assert!(get(&patient, 90));
    // Each step copies eight records, so these pass the two that the compaction removes.
    assert!((0..9).all(|_| network.step(0) == Mended::More));
    assert!(patient.apply(&script.log, 4));
    patient.settle();
    assert_eq!(patient.durable(), 125);
    assert_eq!(network.mend(0), Mended::Done);
    patient.settle();
    script.check_intact(&patient);
    let deferred = patient.stored.kv().deferred_count() as u64;
    assert_eq!(patient.stored.store().record_count() - deferred, 120);
}

/// The lender has removed the tombstone, but the damaged member still has the put on another page.
#[test]
fn a_loan_without_a_tombstone_that_is_still_needed_does_not_fit() {
    let puts = |numbers: std::ops::Range<u64>| numbers.map(|number| put(number, 1000));
    let log = puts(0..20).chain([delete(1)]).chain(puts(20..40)).chain([compact(42)]);
    let script = Script::of(&log.collect::<Vec<_>>());
    let (network, [mut patient, mut lender]) = group(&script, 41);
    assert!(lender.apply(&script.log, 1));
    lender.settle();
    damage_pages_with(&patient.disk, b"<value 20>");
    damage_pages_with(&patient.disk, b"<value 19>");
    // Applied, but without a step of the compaction's walk that could pass the damage.
    assert!(patient.apply(&script.log, 1));
    patient.save();
    patient.scrub();
    assert!(get(&patient, 20), "single records still help");
    assert_eq!(network.mend(0), Mended::Unfit);
    patient.install_from(&lender);
    assert_eq!(network.mend(0), Mended::Done);
    script.check_intact(&patient);
}

/// The damaged member has removed the key with its tombstone, and the lender has not.
#[test]
fn a_loan_does_not_bring_back_what_was_compacted() {
    let script = many_keys();
    let (network, [mut patient, mut lender]) = group(&script, 121);
    assert!(patient.apply(&script.log, 4) && lender.apply(&script.log, 3));
    patient.settle();
    lender.save();
    // Without a checkpoint, nothing holds the tombstone back.
    let mut patient = patient.restart(125, remove_checkpoints);
    patient.settle();
    assert_eq!(patient.stored.store().record_count(), 120);
    for value in [&b"<value 59>"[..], b"<value 61>", b"<value 29>", b"<value 500"] {
        damage_pages_with(&patient.disk, value);
        patient.scrub();
        assert_eq!(network.mend(0), Mended::Done);
    }
    assert_eq!(patient.stored.store().record_count(), 120);
    script.check_intact(&patient);
}

#[test]
fn a_power_failure_during_a_rebuild_leaves_the_old_file_or_the_new_one() {
    let script = Script::of(&(0..20).map(|number| put(number, 1000)).collect::<Vec<_>>());
    let (network, [intact, lender]) = group(&script, 20);
    let damaged = intact.disk.fork();
    damage_pages_with(&damaged, b"<value 5>");
    for operations in (0..).step_by(3) {
        let patient = Patient::start(&network, 0, damaged.fork(), uncached(), 20);
        patient.scrub();
        patient.disk.cut_power_after(operations);
        let mut mended = Ok(Mended::More);
        while let Ok(Mended::More | Mended::Needs(_)) = &mended {
            let Ok(Mended::Needs(question)) = mended else {
                mended = patient.mender().work(None);
                continue;
            };
            mended = patient.mender().work(lender.mender().lend(&question).as_deref());
        }
        let mut patient = patient.restart(20, |_| {});
        assert!(!patient.disk.exists(&root().join("rebuilt.records")).unwrap());
        patient.scrub();
        assert_eq!(network.mend(0), Mended::Done, "after {operations} operations");
        patient.mender().take_state().into_iter().for_each(|state| patient.install(state));
        assert!(script.check_reads(&patient));
        if matches!(mended, Ok(Mended::Done)) {
            break;
        }
    }
}

/// A damaged page makes the call into redb unwind, wherever it is. A panic in a destructor would
/// abort the process, and a poisoned lock would fail the reads of intact pages.
#[test]
fn damage_to_any_page_spares_the_reads_of_all_others() {
    let later = (0..24).step_by(3).map(|number| put(number, 700)).chain([compact(33)]);
    let script = Script::of(&(0..24).map(|it| put(it, 1000)).chain(later).collect::<Vec<_>>());
    let (network, [intact, mut lender]) = group(&script, 24);
    assert!(lender.apply(&script.log, 8));
    lender.save();
    let (mut delayed, mut rebuilt) = (0, 0);
    for offset in pages(&intact.disk).into_keys() {
        for cache_bytes in [0, 3 * PAGE] {
            let config = StoreConfig { cache_bytes, ..uncached() };
            let mut patient = Patient::start(&network, 0, intact.disk.fork(), config, 24);
            damage(&patient.disk, offset);
            let is_readable = script.check_reads(&patient);
            assert!(patient.apply(&script.log, 9));
            patient.settle();
            delayed += u32::from(patient.stored.is_flush_delayed());
            let context = format!("{offset} with {cache_bytes}: {:?}", patient.mender().damage());
            assert!(!context.contains("Panicked"), "{context}");
            assert!(script.check_reads(&patient) || !is_readable || cache_bytes > 0, "{context}");
            let was_damaged = patient.mender().damage().is_some();
            if network.mend(0) == Mended::Done && was_damaged {
                patient.settle();
                script.check_intact(&patient);
                rebuilt += 1;
            }
        }
    }
    assert!(delayed >= 16 && rebuilt >= 16, "{delayed} delayed, {rebuilt} rebuilt");
}

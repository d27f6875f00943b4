use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use quorate_disk::{Disk, MemoryDisk, OpenOptions};
use quorate_kv::Command;
use quorate_store::{
    Item, LogExtent, Mended, Mender, MendingStart, StagedKv, StoreConfig, StoreJob, StoredKv,
};

use crate::install::chunks;
use crate::support::{IDENTITY, TERM, kv_config, position_at, root};

pub(crate) const PAGE: usize = 4096;

/// The menders of a group, which answer each other at once.
#[derive(Default)]
pub(crate) struct Network {
    menders: Mutex<BTreeMap<usize, Weak<Mender>>>,
    /// Set during a mender's work, which a read within that work must not start again.
    is_working: AtomicBool,
    pub(crate) lent_bytes: AtomicUsize,
}

impl Network {
    fn mender(&self, member: usize) -> Option<Arc<Mender>> {
        self.menders.lock().unwrap().get(&member)?.upgrade()
    }

    pub(crate) fn work(&self, member: usize, loan: Option<&[u8]>) -> Mended {
        self.is_working.store(true, Ordering::Relaxed);
        let mended = self.mender(member).map_or(Mended::Done, |it| it.work(loan).unwrap());
        self.is_working.store(false, Ordering::Relaxed);
        mended
    }

    pub(crate) fn lend(&self, lender: usize, question: &[u8]) -> Option<Vec<u8>> {
        let loan = self.mender(lender)?.lend(question)?;
        self.lent_bytes.fetch_add(loan.len(), Ordering::Relaxed);
        Some(loan)
    }

    /// Does a slice of work, and brings the loans of all peers if it needs any. Returns `Needs` or
    /// `Unfit` only if no loan has helped.
    pub(crate) fn step(&self, member: usize) -> Mended {
        let needs = self.work(member, None);
        let Mended::Needs(question) = &needs else { return needs };
        let peers: Vec<usize> = self.menders.lock().unwrap().keys().copied().collect();
        let mut outcome = needs.clone();
        for peer in peers.into_iter().filter(|peer| *peer != member) {
            match self.work(member, self.lend(peer, question).as_deref()) {
                same if same == needs => {}
                Mended::Unfit => outcome = Mended::Unfit,
                Mended::Needs(_) => return Mended::More,
                other => return other,
            }
        }
        outcome
    }

    /// Works until it is done, or cannot continue.
    pub(crate) fn mend(&self, member: usize) -> Mended {
        let mut steps = (0..2000).map(|_| self.step(member));
        steps.find(|mended| *mended != Mended::More).expect("the work ends")
    }
}

/// A member whose store may be damaged. All entries of its log are durable.
pub(crate) struct Patient {
    pub(crate) number: usize,
    pub(crate) disk: MemoryDisk,
    pub(crate) stored: StoredKv,
    pub(crate) applied: u64,
    config: StoreConfig,
    network: Arc<Network>,
    /// The index of the last flush that was taken.
    taken: u64,
    jobs: VecDeque<StoreJob>,
}

/// The items that the entries after `from` write.
pub(crate) fn items(from: u64, to: u64) -> Vec<Item> {
    let item = |index: u64| (vec![(index / 4 % 30) as u8], index.to_le_bytes().repeat(20));
    let latest: BTreeMap<_, _> = (from + 1..=to).filter(|it| it % 4 == 0).map(item).collect();
    latest.into_iter().collect()
}

impl Patient {
    /// Starts beside a log that begins after `first`.
    pub(crate) fn start(
        network: &Arc<Network>,
        number: usize,
        disk: MemoryDisk,
        config: StoreConfig,
        first: u64,
    ) -> Self {
        let term_of = |index| Some(if index == 0 { 0 } else { TERM });
        let log = LogExtent { first, last: 1 << 20, term_of: &term_of };
        let start = MendingStart::default();
        let shared = Arc::new(disk.clone());
        let opened =
            StoredKv::open_mending(shared, root(), IDENTITY, &log, start, config, kv_config());
        let stored = opened.unwrap().stored;
        let (mender, peers) = (stored.mender().unwrap(), Arc::clone(network));
        network.menders.lock().unwrap().insert(number, Arc::downgrade(mender));
        mender.watch(Box::new(move |is_over| {
            let mut is_possible = !peers.is_working.load(Ordering::Relaxed);
            while is_possible && !is_over() {
                is_possible = peers.step(number) == Mended::More;
            }
        }));
        let (applied, network) = (stored.store().position().index, Arc::clone(network));
        let jobs = VecDeque::new();
        Self { number, disk, stored, applied, config, network, taken: applied, jobs }
    }

    /// Cuts the power, changes the disk, and starts beside a log that begins after `first`.
    pub(crate) fn restart(self, first: u64, change: impl FnOnce(&MemoryDisk)) -> Self {
        let Self { number, disk, config, network, stored, jobs, .. } = self;
        drop((stored, jobs));
        disk.crash();
        change(&disk);
        Self::start(&network, number, disk, config, first)
    }

    pub(crate) fn mender(&self) -> &Mender {
        self.stored.mender().unwrap()
    }

    pub(crate) fn durable(&self) -> u64 {
        self.stored.store().position().index
    }

    /// Returns false if a command needs a record that no peer has sent. The member must then restart.
    #[must_use]
    pub(crate) fn apply(&mut self, log: &[Command], count: u64) -> bool {
        for command in log.iter().skip(self.applied as usize).take(count as usize) {
            if self.stored.apply(TERM, self.applied, command).is_err() {
                return false;
            }
            self.applied += 1;
        }
        true
    }

    pub(crate) fn flush(&mut self) {
        if !self.stored.is_flushing() {
            let items = items(std::mem::replace(&mut self.taken, self.applied), self.applied);
            let system = vec![(1, self.applied.to_le_bytes().to_vec())];
            self.jobs.push_back(self.stored.take_flush_with(
                position_at(self.applied),
                system,
                items,
            ));
        }
    }

    pub(crate) fn background(&mut self) -> bool {
        let background = self.stored.background().unwrap();
        self.jobs.extend(background.job);
        background.more
    }

    pub(crate) fn run_job(&mut self) -> bool {
        let Some(job) = self.jobs.pop_front() else { return false };
        self.stored.done(job.run().unwrap());
        true
    }

    /// Flushes all that was applied.
    pub(crate) fn save(&mut self) {
        while self.run_job() {}
        self.flush();
        while self.run_job() {}
    }

    /// Completes compaction and checkpoint, and flushes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..3 {
            while self.background() || self.run_job() {}
            self.save();
        }
    }

    pub(crate) fn install(&mut self, staged: StagedKv) {
        self.applied = staged.position().index;
        self.taken = self.applied;
        self.jobs.push_back(staged.install(&mut self.stored));
        while self.run_job() {}
    }

    pub(crate) fn install_from(&mut self, sender: &Self) {
        let mut writer = self.stored.home().receive().unwrap();
        for chunk in chunks(sender.stored.snapshot().unwrap()) {
            writer.write(&chunk.bytes).unwrap();
        }
        self.install(writer.finish().unwrap());
    }

    /// Reads all that a member's scrubbing reads, so that it meets any damage.
    pub(crate) fn scrub(&self) {
        let store = self.stored.store();
        if let Ok(export) = store.export() {
            let _ = (export.items(), export.leases(), export.records().all(|it| it.is_ok()));
        }
        let _ = (0..).find(|&page| !matches!(store.scrub(page), Ok(Some(_))));
    }
}

/// The file of the latest state.
pub(crate) fn records_file(disk: &MemoryDisk) -> PathBuf {
    let is_state = |name: &String| name.starts_with('0') && name.ends_with(".records");
    root().join(disk.list(root()).unwrap().into_iter().rfind(is_state).unwrap())
}

/// The pages of that file which hold anything, by their offsets.
pub(crate) fn pages(disk: &MemoryDisk) -> BTreeMap<u64, Vec<u8>> {
    let file = disk.open(&records_file(disk), OpenOptions::ReadOnly).unwrap();
    let read = |at| {
        let mut page = vec![0; PAGE];
        file.read_at(at, &mut page).unwrap();
        (page != [0; PAGE]).then_some((at, page))
    };
    (0..file.length().unwrap()).step_by(PAGE).filter_map(read).collect()
}

pub(crate) fn damage(disk: &MemoryDisk, offset: u64) {
    let file = disk.open(&records_file(disk), OpenOptions::ReadWrite).unwrap();
    file.write_durable_at(offset, &[0xA5; 512]).unwrap();
}

/// Damages every page with these bytes.
pub(crate) fn damage_pages_with(disk: &MemoryDisk, bytes: &[u8]) {
    let mut pages = pages(disk);
    pages.retain(|_, page| page.windows(bytes.len()).any(|part| part == bytes));
    assert!(!pages.is_empty());
    pages.into_keys().for_each(|offset| damage(disk, offset));
}

pub(crate) fn remove_checkpoints(disk: &MemoryDisk) {
    for name in disk.list(root()).unwrap().iter().filter(|name| name.contains(".index")) {
        disk.remove(&root().join(name)).unwrap();
    }
}

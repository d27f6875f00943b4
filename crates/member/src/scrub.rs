//! Rereads log and store in the background, to find damage while the other copies are intact. The
//! member's repair mends what it finds.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::machine::KvMachine;
use quorate_kv::{History as _, KvEvent, RecordId, Revision};
use quorate_node::runtime::{Handle, LogError, MachineError, StopReason};
use quorate_replica::repair::RepairStatus;
use quorate_store::{Store, StoreError};
use quorate_wal::WalReader;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::repair_news::RepairLog;
use crate::config::ServerConfig;

const BYTES_PER_SECOND_MAX: f64 = 4.0 * 1024.0 * 1024.0;
/// Records or pages that one step reads.
const STEP_ITEMS: usize = 64;
/// The time before the first pass, and before a pass that could not finish is repeated.
const DELAY_MAX: Duration = Duration::from_secs(600);

pub(super) struct Scrubber {
    pub(super) handle: Handle<KvMachine>,
    pub(super) log: WalReader,
    pub(super) news: RepairLog,
}

/// Why a pass ended early.
enum Interrupted {
    /// A repair is under way, or this member is too busy.
    NotNow,
    DiskFailed(StopReason),
}

impl Scrubber {
    /// Scrubs until the disk reports an error.
    pub(super) async fn run(&self, config: &ServerConfig) -> StopReason {
        let interval = config.scrub_interval;
        if interval.is_zero() {
            return std::future::pending().await;
        }
        let mut pause = interval.min(DELAY_MAX);
        loop {
            sleep(pause).await;
            pause = match self.pass(config).await {
                Ok(()) => interval,
                Err(Interrupted::NotNow) => interval.min(DELAY_MAX),
                Err(Interrupted::DiskFailed(reason)) => return reason,
            };
        }
    }

    async fn pass(&self, config: &ServerConfig) -> Result<(), Interrupted> {
        if self.handle.repair_status() != RepairStatus::default() {
            return Err(Interrupted::NotNow);
        }
        let began = Instant::now();
        let directories = config.directories();
        let both =
            [directories.log_parent.join(LOG_DIRECTORY), directories.data.join(STORE_DIRECTORY)];
        spawn_blocking(move || both.iter().for_each(|it| evict(it))).await.map_err(not_now)?;
        let log = self.scrub_log().await;
        if let Err(Interrupted::DiskFailed(_)) = log {
            return log;
        }
        self.scrub_records().await?;
        self.scrub_pages().await?;
        log.inspect(
            |()| tracing::info!(took = ?began.elapsed(), "scrubbed log and store: no damage"),
        )
    }

    /// Checks all segments, also after it has found damage.
    async fn scrub_log(&self) -> Result<(), Interrupted> {
        let mut result = Ok(());
        for segment in self.log.segments() {
            let log = self.log.clone();
            let found = spawn_blocking(move || log.inspect(segment)).await.map_err(not_now)?;
            let found =
                found.map_err(|error| Interrupted::DiskFailed(LogError::Wal(error).into()))?;
            for copy in &found.restored {
                self.news.repaired(&copy.to_string());
            }
            let first = found.damaged.first().map(|entry| entry.index).or(found.unusable_through);
            if let Some(index) = first {
                self.news.found(&format!(
                    "entry {index} in segment {segment:08x} of the log is damaged"
                ));
                self.handle.repair_log(&found);
                result = Err(Interrupted::NotNow);
            }
            rest(found.bytes).await;
        }
        result
    }

    /// Looked up for each step, because a snapshot may replace it.
    async fn store(&self) -> Result<Arc<Store>, Interrupted> {
        self.handle.read_shared(|machine| Arc::clone(machine.store())).await.map_err(not_now)
    }

    async fn scrub_pages(&self) -> Result<(), Interrupted> {
        for first in (0..).step_by(STEP_ITEMS) {
            let store = self.store().await?;
            let step = move || (first..).take(STEP_ITEMS).map(|page| store.scrub(page)).sum();
            let read: Result<Option<usize>, _> = spawn_blocking(step).await.map_err(not_now)?;
            match read.map_err(of_store)? {
                Some(bytes) => rest(bytes).await,
                None => break,
            }
        }
        Ok(())
    }

    async fn scrub_records(&self) -> Result<(), Interrupted> {
        let through = self.store().await?.state().revision;
        let mut next = RecordId::first_of(Revision(0));
        loop {
            let store = self.store().await?;
            let read = spawn_blocking(move || {
                store
                    .slice(next, through, STEP_ITEMS)
                    .map_err(|_| store.failure().map_or(Interrupted::NotNow, of_store))
            });
            let records = read.await.map_err(not_now)??;
            let Some((last, _)) = records.last() else { return Ok(()) };
            next = last.next();
            let bytes = records.iter().map(|(_, event)| match event {
                KvEvent::Put(record) => record.key.len() + record.value.len(),
                KvEvent::Delete { key, .. } => key.len(),
            });
            rest(bytes.sum()).await;
        }
    }
}

/// Keeps the rate after a step of this size.
async fn rest(bytes: usize) {
    sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MAX)).await;
}

/// The store reports its damage to the repair by itself, which reads all the rest.
fn of_store(error: StoreError) -> Interrupted {
    match error.is_corrupt() {
        true => Interrupted::NotNow,
        false => Interrupted::DiskFailed(StopReason::Machine(MachineError::Store(error))),
    }
}

fn not_now<E>(_: E) -> Interrupted {
    Interrupted::NotNow
}

/// Asks the system to forget its cached copies of these files, which would hide damage on the disk.
#[cfg(target_os = "linux")]
fn evict(directory: &Path) {
    use std::os::fd::AsRawFd as _;
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    for file in entries.filter_map(|entry| std::fs::File::open(entry.path()).ok()) {
        // SAFETY: the call takes only numbers, and the descriptor is open.
        unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    }
}

#[cfg(not(target_os = "linux"))]
fn evict(_directory: &Path) {}

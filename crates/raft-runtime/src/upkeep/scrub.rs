//! Rereads log and state in the background, to find damage while the other copies are intact. The
//! member's repair mends what it finds.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_replica::repair::RepairStatus;
use quorate_wal::WalReader;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::paths::DataPaths;
use super::repair_news::RepairLog;
use crate::{Handle, HostedMachine, LogError, StopReason};

const BYTES_PER_SECOND_MAX: f64 = 4.0 * 1024.0 * 1024.0;
/// The time before the first pass, and before a pass that could not finish is repeated.
const DELAY_MAX: Duration = Duration::from_secs(600);

/// Scrubs the files of one run of a member.
pub struct Scrubber {
    paths: DataPaths,
    /// Locked during an inspection, which may write.
    log: Arc<Mutex<WalReader>>,
    news: RepairLog,
}

pub enum Interrupted {
    /// A repair is under way, or this member is too busy.
    NotNow,
    /// The member must stop.
    DiskFailed(StopReason),
}

impl Scrubber {
    /// It reads nothing until it [runs](Self::run).
    pub fn new(paths: DataPaths, log: WalReader, news: RepairLog) -> Self {
        Self { paths, log: Arc::new(Mutex::new(log)), news }
    }

    /// Waits for the last step of a cancelled run. After that, the log may be opened again.
    pub async fn finish(self) {
        drop(self.log.lock().await);
    }

    /// Scrubs until the disk reports an error. An `interval` of zero means never. `scrub_state` reads
    /// the whole state from the disk, with a [`rest`] after each step, and starts its repair.
    pub async fn run(
        &self,
        member: &Handle<impl HostedMachine>,
        interval: Duration,
        scrub_state: impl AsyncFn() -> Result<(), Interrupted>,
    ) -> StopReason {
        repeat_passes(interval, || self.pass(member, &scrub_state)).await
    }

    async fn pass(
        &self,
        member: &Handle<impl HostedMachine>,
        scrub_state: &impl AsyncFn() -> Result<(), Interrupted>,
    ) -> Result<(), Interrupted> {
        if member.repair_status() != RepairStatus::default() {
            return Err(Interrupted::NotNow);
        }
        let began = Instant::now();
        let both = [self.paths.log(), self.paths.state()];
        spawn_blocking(move || both.iter().for_each(|path| evict(path))).await.map_err(not_now)?;
        let log = self.scrub_log(member).await;
        if let Err(Interrupted::DiskFailed(_)) = log {
            return log;
        }
        scrub_state().await?;
        let state = self.news.wording.state;
        log.inspect(
            |()| tracing::info!(took = ?began.elapsed(), "scrubbed log and {state}: no damage"),
        )
    }

    /// Checks all segments, also after it has found damage.
    async fn scrub_log(&self, member: &Handle<impl HostedMachine>) -> Result<(), Interrupted> {
        let mut result = Ok(());
        let segments = self.log.lock().await.segments();
        for segment in segments {
            let log = Arc::clone(&self.log).lock_owned().await;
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
                member.repair_log(&found);
                result = Err(Interrupted::NotNow);
            }
            rest(found.bytes).await;
        }
        result
    }
}

/// Begins a pass of a scrub whenever one is due, until the disk reports an error.
pub async fn repeat_passes<F: Future<Output = Result<(), Interrupted>>>(
    interval: Duration,
    pass: impl Fn() -> F,
) -> StopReason {
    if interval.is_zero() {
        return std::future::pending().await;
    }
    let mut pause = interval.min(DELAY_MAX);
    loop {
        sleep(pause).await;
        pause = match pass().await {
            Ok(()) => interval,
            Err(Interrupted::NotNow) => interval.min(DELAY_MAX),
            Err(Interrupted::DiskFailed(reason)) => return reason,
        };
    }
}

/// Keeps the rate after a step of this size.
pub async fn rest(bytes: usize) {
    sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MAX)).await;
}

/// For an error after which a later pass may succeed.
pub fn not_now<E>(_: E) -> Interrupted {
    Interrupted::NotNow
}

/// Asks the system to forget its cached copies of these files, which would hide damage on the disk.
#[cfg(target_os = "linux")]
pub fn evict(directory: &Path) {
    use std::os::fd::AsRawFd as _;
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    for file in entries.filter_map(|entry| std::fs::File::open(entry.path()).ok()) {
        // SAFETY: the call takes only numbers, and the descriptor is open.
        unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    }
}

#[cfg(not(target_os = "linux"))]
pub fn evict(_directory: &Path) {}

//! Rereads log and store in the background, to find damage while the other copies are intact.
//!
//! Damage stops the member for its repair. So a pass runs only while the cluster can serve without
//! this member, and all peers can send their state. The same holds for damage that a backup finds.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_api::machine::KvMachine;
use quorate_kv::{History as _, KvEvent, RecordId, Revision};
use quorate_node::runtime::{Handle, LogError, MachineError, StopReason};
use quorate_node::transport::Links;
use quorate_store::Store;
use quorate_wal::{Identity, WalReader};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::data_directory::{LOG_DIRECTORY, STORE_DIRECTORY};
use super::rejoin::can_elect;
use super::repair::{ask, peers};
use crate::config::ServerConfig;

const BYTES_PER_SECOND_MAX: f64 = 4.0 * 1024.0 * 1024.0;
/// Records or pages that one step reads.
const STEP_ITEMS: usize = 64;
/// The time before the first pass, and before a pass that could not finish is repeated.
const DELAY_MAX: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(super) struct Scrubber {
    pub(super) handle: Handle<KvMachine>,
    pub(super) log: WalReader,
    pub(super) identity: Identity,
    pub(super) links: Links,
}

/// Why a pass ended early.
enum Interrupted {
    /// A peer is missing, or this member is too busy.
    NotNow,
    Damage(StopReason),
}

impl Scrubber {
    /// Resolves with the first damage.
    pub(super) async fn find_damage(&self, config: &ServerConfig) -> StopReason {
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
                Err(Interrupted::Damage(reason)) => return reason,
            };
        }
    }

    /// Stops the member for damage that others report, if a repair can follow.
    pub(super) async fn judge_reports(self) {
        let Some(mut reports) = self.handle.damage_reports(1) else { return };
        while let Some(report) = reports.recv().await {
            if self.peers_for_a_repair().await.is_ok() {
                self.handle.report_failed_read(report.reason.clone());
            } else {
                tracing::error!(
                    damage = %report.reason,
                    "the data of this member is damaged; a repair needs three or more members, all up"
                );
            }
        }
    }

    /// The number of peers, if they are a quorum and each can send its state.
    async fn peers_for_a_repair(&self) -> Result<usize, Interrupted> {
        let members = self.handle.read(|machine| machine.configuration().clone());
        let members = members.await.map_err(not_now)?;
        if !can_elect(&members, |id| id.0 != self.identity.member) {
            return Err(Interrupted::NotNow);
        }
        let peers = peers(&members, self.identity);
        for (&id, urls) in &peers {
            ask(&self.links, self.identity, (id, urls)).await.map_err(not_now)?;
        }
        Ok(peers.len())
    }

    async fn pass(&self, config: &ServerConfig) -> Result<(), Interrupted> {
        let began = Instant::now();
        let peers = self.peers_for_a_repair().await?;
        let directories = config.directories();
        let both =
            [directories.log_parent.join(LOG_DIRECTORY), directories.data.join(STORE_DIRECTORY)];
        spawn_blocking(move || both.iter().for_each(|it| evict(it))).await.map_err(not_now)?;
        self.scrub_log(peers).await?;
        self.scrub_records(peers).await?;
        self.scrub_pages(peers).await?;
        tracing::info!(took = ?began.elapsed(), "scrubbed log and store: no damage");
        Ok(())
    }

    async fn scrub_log(&self, peers: usize) -> Result<(), Interrupted> {
        for segment in self.log.segments() {
            let log = self.log.clone();
            let read = spawn_blocking(move || log.scrub(segment)).await.map_err(not_now)?;
            let bytes = read.map_err(|error| Interrupted::Damage(LogError::Wal(error).into()))?;
            self.rest(bytes, peers).await?;
        }
        Ok(())
    }

    /// Looked up for each step, because a snapshot may replace it.
    async fn store(&self) -> Result<Arc<Store>, Interrupted> {
        self.handle.read_local_briefly(|machine| Arc::clone(machine.store())).await.map_err(not_now)
    }

    async fn scrub_pages(&self, peers: usize) -> Result<(), Interrupted> {
        for first in (0..).step_by(STEP_ITEMS) {
            let store = self.store().await?;
            let step = move || (first..).take(STEP_ITEMS).map(|page| store.scrub(page)).sum();
            let read: Result<Option<usize>, _> = spawn_blocking(step).await.map_err(not_now)?;
            match read.map_err(|error| Interrupted::Damage(StopReason::Machine(error.into())))? {
                Some(bytes) => self.rest(bytes, peers).await?,
                None => break,
            }
        }
        Ok(())
    }

    async fn scrub_records(&self, peers: usize) -> Result<(), Interrupted> {
        let through = self.store().await?.state().revision;
        let mut next = RecordId::first_of(Revision(0));
        loop {
            let store = self.store().await?;
            let read = spawn_blocking(move || {
                store.slice(next, through, STEP_ITEMS).map_err(|error| {
                    let error =
                        store.failure().map_or(MachineError::History(error), MachineError::Store);
                    Interrupted::Damage(StopReason::Machine(error))
                })
            });
            let records = read.await.map_err(not_now)??;
            let Some((last, _)) = records.last() else { return Ok(()) };
            next = RecordId { sub: last.sub + 1, ..*last };
            let bytes = records.iter().map(|(_, event)| match event {
                KvEvent::Put(record) => record.key.len() + record.value.len(),
                KvEvent::Delete { key, .. } => key.len(),
            });
            self.rest(bytes.sum(), peers).await?;
        }
    }

    /// Keeps the rate after a step of this size.
    async fn rest(&self, bytes: usize, peers: usize) -> Result<(), Interrupted> {
        sleep(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MAX)).await;
        if self.handle.connected_peers().len() < peers { Err(Interrupted::NotNow) } else { Ok(()) }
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

//! Collects the figures of a frame. One task serves all pages, and it waits while none is open.
//!
//! While a page is open, the member opens one short connection to each peer every second, and reads
//! their metrics every five seconds. It serves up to 64 pages, and a hidden tab closes its stream.
//! A connected member counts as failed when it has sent no status for three seconds.
//!
//! The overview has the last 32 leaders, and the ten slowest requests of five minutes. Latencies
//! are exact to 10 %. A page reads its list of keys again after a change, and then rests for 50
//! times as long as the read took.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_store_service::machine::{AlarmKind, KvMachine};
use quorate_store_service::{Backend, Probe};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout_at};

use crate::cluster::{Survey, Surveyor};
use crate::frame::{self, Details, Frame, Overview, hex};
use crate::history::resident_bytes;
use crate::leaders::Leaders;
use crate::report::Reporter;
use crate::services::Services;
use crate::traffic::{Counters, Slow, Traffic};
use crate::{Console, now_ms};

const INTERVAL: Duration = Duration::from_secs(1);
/// A change of role causes a frame at once, but at most this often.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Rates over a shorter time would jump.
const RATE_INTERVAL_MIN: Duration = Duration::from_millis(500);
const LEASES_MAX: usize = 20;
/// Keys of one lease that are counted. Commands wait meanwhile.
const LEASE_KEYS_MAX: usize = 1000;

/// The latest frame; `None` before the first one for the pages that are open now.
pub(crate) type Latest = Option<Arc<Frame>>;

/// The source of frames.
#[derive(Default)]
pub(crate) struct Frames {
    latest: watch::Sender<Latest>,
    subscribed: Notify,
}

impl Frames {
    /// The sampler runs while a receiver exists.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Latest> {
        let mut receiver = self.latest.subscribe();
        receiver.mark_changed();
        self.subscribed.notify_one();
        receiver
    }
}

pub(crate) fn start(backend: Backend, reporter: Arc<Reporter>, console: Console) -> Arc<Frames> {
    let frames = Arc::<Frames>::default();
    let sampler = Sampler {
        probe: backend.probe(),
        surveyor: Surveyor::new(reporter),
        leaders: Leaders::follow(backend.handle().role_changes()),
        backend,
        console,
        counters: None,
        traffic: None,
        services: (None, Services::default()),
    };
    tokio::spawn(sampler.run(Arc::clone(&frames)));
    frames
}

struct Sampler {
    backend: Backend,
    probe: Probe,
    surveyor: Surveyor,
    console: Console,
    leaders: watch::Receiver<Leaders>,
    counters: Option<Counters>,
    traffic: Option<Traffic>,
    /// With the index of the registry at which they were summarised.
    services: (Option<u64>, Services),
}

impl Sampler {
    async fn run(mut self, frames: Arc<Frames>) {
        loop {
            while frames.latest.is_closed() {
                frames.latest.send_replace(None);
                (self.counters, self.traffic) = (None, None);
                frames.subscribed.notified().await;
            }
            let due = Instant::now() + INTERVAL;
            self.leaders.mark_unchanged();
            // A member that is too busy skips a frame.
            if let Some(frame) = self.frame().await {
                frames.latest.send_replace(Some(Arc::new(frame)));
            }
            sleep(INTERVAL_MIN).await;
            if let Ok(Err(_stopped)) = timeout_at(due.into(), self.leaders.changed()).await {
                return;
            }
        }
    }

    async fn frame(&mut self) -> Option<Frame> {
        let Survey { members, findings } = self.surveyor.survey().await?;
        let services = self.services().await?;
        let watcher_count = self.backend.watcher_count().await?;
        let (sample, alarms) = (self.probe.take_sample().await.ok()?, self.alarms().await?);
        let figures = |machine: &KvMachine| {
            let kv = machine.kv();
            (kv.index_bytes() + kv.cached_bytes(), kv.lease_count(), leases(machine))
        };
        let handle = self.backend.handle().clone();
        let (keys_bytes, lease_count, leases) = handle.read_shared(figures).await.ok()?;
        let (status, requests) = (handle.status(), self.backend.recent_requests().await.ok()?);
        let slowest = requests.slowest.iter().map(Slow::from).collect();
        self.count(Counters { at: Instant::now(), commit: status.commit.0, requests });
        let Console { host, memory_budget_bytes, damage, .. } = &self.console;
        let disks = host.disks().into_iter().map(|disk| frame::Disk {
            directory: disk.directory,
            free_bytes: disk.free_bytes,
            total_bytes: disk.total_bytes,
        });
        let overview = Overview {
            at_ms: now_ms(),
            version: host.build().0.to_owned(),
            own: hex(status.id.0),
            leader: status.role.leader.map(|leader| hex(leader.0)),
            term: status.role.term.0,
            members,
            findings,
            auth_revision: sample.auth_revision,
            leaders: self.leaders.borrow().to_vec(),
            traffic: self.traffic,
            store: frame::Store {
                revision: sample.revision,
                compacted: sample.compacted,
                keys: sample.keys,
                file_bytes: sample.file_bytes,
                used_bytes: sample.used_bytes,
                quota_bytes: host.quota_bytes(),
            },
            memory: frame::Memory {
                resident_bytes: resident_bytes(),
                budget_bytes: *memory_budget_bytes,
                keys_bytes,
            },
            disks: disks.collect(),
            lease_count,
            watcher_count,
            alarms,
            repairs: handle.metrics().repairs.get(),
            is_quarantined: handle.is_quarantined(),
        };
        let details = Details { slowest, leases, services, damage: damage() };
        Some(Frame { overview, details })
    }

    fn count(&mut self, counters: Counters) {
        match &self.counters {
            Some(earlier) if counters.at - earlier.at < RATE_INTERVAL_MIN => return,
            Some(earlier) => self.traffic = Some(counters.since(earlier)),
            None => {}
        }
        self.counters = Some(counters);
    }

    async fn alarms(&self) -> Option<Vec<frame::Alarm>> {
        let alarms = self.probe.active_alarms().await.ok()?.into_iter().map(|alarm| frame::Alarm {
            member: hex(alarm.member),
            kind: match alarm.kind {
                AlarmKind::NoSpace => "NOSPACE",
                AlarmKind::Corrupt => "CORRUPT",
            },
        });
        Some(alarms.collect())
    }

    /// Reads the instances only if the registry has changed.
    async fn services(&mut self) -> Option<Services> {
        let known = self.services.0;
        let changed = move |machine: &KvMachine| {
            let index = Some(machine.registry().index());
            let registry = machine.registry();
            (index != known).then(|| (index, registry.services(None), registry.checks(None)))
        };
        let changed = self.backend.handle().read_local(changed).await.ok()?;
        if let Some((index, instances, checks)) = changed {
            // A large catalog would hold the thread of all clients.
            let summary = spawn_blocking(move || Services::of(&instances, &checks));
            self.services = (index, summary.await.ok()?);
        }
        Some(self.services.1.clone())
    }
}

fn leases(machine: &KvMachine) -> Vec<frame::Lease> {
    let kv = machine.kv();
    let listed = kv.leases().take(LEASES_MAX).map(|(id, ttl_seconds)| {
        let keys = kv.lease_keys(id).take(LEASE_KEYS_MAX + 1).count();
        frame::Lease {
            id: format!("{:x}", id.0),
            ttl_seconds,
            keys: keys.min(LEASE_KEYS_MAX),
            has_more_keys: keys > LEASE_KEYS_MAX,
        }
    });
    listed.collect()
}

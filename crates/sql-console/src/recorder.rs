//! Records a node's lock waits, resources and events, also while no page is open. It sends no message.

use std::time::{Duration, Instant};

use quorate_sql_store::{ResourceUse, Store, Traffic};
use tokio::time::sleep;

use crate::events::{self, Scene};

const WAIT_PERIOD: Duration = Duration::from_millis(100);
/// Without sessions, there are no waits to sample.
const IDLE_PERIOD: Duration = Duration::from_secs(1);
const SLOT: Duration = Duration::from_millis(Traffic::SLOT_MS);

/// Never ends. A node without a console runs it too, because the others show its figures.
pub async fn record(store: Store) {
    futures_util::future::join(sample_waits(&store), record_slots(&store)).await;
}

async fn sample_waits(store: &Store) {
    loop {
        while store.session_count() == 0 {
            sleep(IDLE_PERIOD).await;
        }
        let began = Instant::now();
        sleep(WAIT_PERIOD).await;
        store.sample_waits(began.elapsed());
    }
}

async fn record_slots(store: &Store) {
    let node = store.node();
    store.record_event(events::news("node", format!("Node {} started", node.process().node)));
    let (mut scene, mut usage, mut at) = (None::<Scene>, Usage::read(), Instant::now());
    loop {
        sleep(SLOT).await;
        let earlier = std::mem::replace(&mut usage, Usage::read());
        let seconds = std::mem::replace(&mut at, Instant::now()).elapsed().as_secs_f64();
        store.record_resources(ResourceUse {
            cores: usage
                .zip(earlier)
                .map(|(new, old)| (new.cpu_seconds - old.cpu_seconds) / seconds),
            memory_bytes: usage.map(|usage| usage.resident_bytes),
            disk_bytes: node.states().disk_bytes() + node.status().host.log_bytes,
            sessions: store.session_count() as u64,
        });
        let current = Scene::of(store);
        for event in scene.iter().flat_map(|earlier| current.since(earlier)) {
            store.record_event(event);
        }
        scene = Some(current);
    }
}

#[derive(Clone, Copy)]
struct Usage {
    cpu_seconds: f64,
    resident_bytes: u64,
}

impl Usage {
    /// `None` without Linux's `/proc`; see `proc(5)`.
    fn read() -> Option<Self> {
        /// The place of `utime` after the program's name. `stime` follows it.
        const UTIME: usize = 11;
        const TICKS_PER_SECOND: f64 = 100.0;
        let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
        let times = stat.rsplit_once(')')?.1.split_whitespace().skip(UTIME).take(2);
        let ticks = times.map(|time| time.parse::<f64>().ok()).sum::<Option<f64>>()?;
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let kib: u64 = status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
        Some(Self { cpu_seconds: ticks / TICKS_PER_SECOND, resident_bytes: kib << 10 })
    }
}

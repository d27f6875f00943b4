//! Lets `systemctl start` and `restart` return when the next node may stop.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_process::notify::{self, Notice};
use quorate_range_placement::NodeState;
use tokio::time::sleep;

use crate::admin::words::counted;
use crate::health::{self, Question};
use crate::replacement::Replacement;
use crate::shared::{Shared, State};
use crate::tasks::in_pool;

const START_INTERVAL: Duration = Duration::from_millis(250);
/// After the start, only the status line changes.
const STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// The time that each sign of progress gains.
const EXTENSION: Duration = Duration::from_mins(5);

/// A change shows that the start advances.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Progress {
    is_open: bool,
    replacement: Replacement,
    snapshot_bytes: u64,
    /// Zero once it has caught up. From then on, clients cause writes although the start is stuck.
    written_bytes: u64,
}

/// What the manager has been told.
#[derive(Default)]
struct Told {
    is_started: bool,
    status: String,
    progress: Progress,
}

impl Progress {
    fn of(shared: &Shared, state: &State) -> Self {
        let host = state.node().map(|node| node.status().host);
        let is_behind = host.is_none_or(|host| host.is_catching_up);
        Self {
            is_open: host.is_some(),
            replacement: state.replacement,
            snapshot_bytes: host.map_or(0, |host| host.snapshot_bytes),
            written_bytes: if is_behind { shared.metrics.written_bytes.load(Relaxed) } else { 0 },
        }
    }
}

impl Told {
    fn update(mut self, shared: &Shared) -> Self {
        let state = shared.state().clone();
        let mut reasons = health::reasons(&state, &*shared.serving_layer, Question::Readiness);
        // `/readyz` passes over these for the sake of clients. The end of a start routes none, and
        // cannot be taken back when the obstacle goes.
        if let Replacement::Blocked { ranges } = state.replacement {
            reasons.push(format!(
                "the lost copies of {} cannot be replaced: stop no other node, and see \
                 `quorate sql doctor`",
                counted(ranges, "range")
            ));
        }
        let status = if reasons.is_empty() { "ready".into() } else { reasons.join("; ") };
        let mut notices =
            Vec::from_iter((status != self.status).then_some(Notice::Status(&status)));
        // During a stop, more time would extend the timeout of the stop.
        if !self.is_started && !state.is_stopping {
            let progress = Progress::of(shared, &state);
            // The operator runs `init` after the start has returned.
            if reasons.is_empty() || state.awaits_init {
                self.is_started = true;
                notices.push(Notice::Ready);
            } else if progress != self.progress || is_needed_unready(&state) {
                notices.push(Notice::NeedsTime(EXTENSION));
            }
            self.progress = progress;
        }
        if !notices.is_empty() {
            notify::send(&notices);
        }
        Self { status, ..self }
    }
}

/// A timeout stops the node. That would interrupt a decommission, a recovery, the deletions that
/// relieve a full disk, the rise of the format level, or the service of the ranges that it has got.
fn is_needed_unready(state: &State) -> bool {
    let Some(node) = state.serving_node() else { return false };
    let (roster, own) = (node.roster(), node.process().node);
    matches!(state.replacement, Replacement::Blocked { .. })
        || state.level_too_low.is_some()
        || roster.recovered < roster.version.recoveries
        || roster.node(own).is_some_and(|record| record.state == NodeState::Decommissioning)
        || node.status().nodes.get(&own).is_some_and(|peer| peer.is_disk_full)
}

/// Never returns, if there is a service manager.
pub(crate) async fn keep_informed(shared: Arc<Shared>) {
    if !notify::has_manager() {
        return;
    }
    let mut told = Told::default();
    loop {
        let shared = Arc::clone(&shared);
        // The status of many ranges, or a slow manager, would delay the core.
        told = in_pool(move || told.update(&shared)).await;
        sleep(if told.is_started { STATUS_INTERVAL } else { START_INTERVAL }).await;
    }
}

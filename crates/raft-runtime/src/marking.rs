//! Connects a member's replica with the mark of its directory (`quorate_net::mark`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_net::mark::OwnMark;
use quorate_raft::{EntryId, Node};
use quorate_raft_founding::elections::Position;
use quorate_replica::StateMachine;
use quorate_replica::repair::RepairEvent;

use super::config::HostedMachine;
use super::repairer::Repairs;
use super::shared::Shared;

/// How long a doubtful member waits before it names other absent members, or the same ones again.
const PATIENCE: Duration = Duration::from_secs(5);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

pub(super) fn note_position(mark: &OwnMark, node: &Node) {
    let index = node.status().commit;
    let committed = node.term_at(index).map(|term| EntryId { term, index }).unwrap_or_default();
    mark.set_position(Position { term: node.term(), committed });
}

/// Tells the mark if the log has begun a segment since the last call, which has set `last_segment`.
pub(super) fn follow_log<M: StateMachine>(shared: &Shared<M>, last_segment: &mut u32) {
    let parts = shared.repairer.as_ref().map(|repairer| &repairer.parts);
    let Some(Repairs { log, mark: Some(mark), .. }) = parts else { return };
    let Some(segment) = log.own().map(|log| *log.segments().end()) else { return };
    if std::mem::replace(last_segment, segment) != segment {
        mark.note_new_segment();
    }
}

/// Runs as long as the member's connections.
pub(super) async fn maintain<M: HostedMachine>(shared: Arc<Shared<M>>) {
    let Some((repairer, mark)) = shared.repairer.as_ref().zip(shared.mark()) else { return };
    let reminders = async {
        let (mut told, mut remind_at) = (BTreeSet::new(), Instant::now());
        loop {
            tokio::time::sleep(PATIENCE).await;
            let unheard = repairer.shown_status().unheard;
            if unheard.is_empty() {
                return;
            }
            if unheard != told || remind_at <= Instant::now() {
                (told, remind_at) = (unheard, Instant::now() + REMINDER_INTERVAL);
                repairer.parts.reporter.doubtful(&told, mark.directory());
            }
        }
    };
    tokio::join!(Arc::clone(mark).maintain(|| shared.tell_repair(RepairEvent::Vouched)), reminders);
}

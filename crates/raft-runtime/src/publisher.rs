//! Shows the replica's status to the other threads, after each step that has changed it.

use std::mem;
use std::sync::atomic::Ordering;

use quorate_raft::Status;
use quorate_replica::{Readiness, Replica};

use super::config::HostedMachine;
use super::marking::note_position;
use super::shared::Shared;

/// What it has published last. Comparing with that needs no lock.
#[derive(Default)]
pub(super) struct Publisher {
    readiness: Option<Readiness>,
    status: Option<Status>,
}

impl Publisher {
    pub(super) fn publish<M: HostedMachine>(&mut self, shared: &Shared<M>, replica: &Replica) {
        if shared.is_quarantined.load(Ordering::Relaxed) && !replica.node().is_quarantined() {
            shared.is_quarantined.store(false, Ordering::Relaxed);
            tracing::info!("this member has caught up after the loss of its data, and votes again");
        }
        let (readiness, status) = (replica.readiness(), replica.status());
        if self.readiness.replace(readiness) != Some(readiness) {
            shared.readiness.send_if_modified(|held| mem::replace(held, readiness) != readiness);
        }
        if self.status.as_ref() == Some(&status) {
            return;
        }
        let role = status.role;
        let is_new_role = self.status.replace(status.clone()).is_none_or(|it| it.role != role);
        // First, because the tasks that are woken below may read it.
        if is_new_role {
            *shared.current_role.write() = role;
        }
        shared.status.send_if_modified(|held| {
            if role.leader.is_some() && role.leader != held.role.leader {
                shared.metrics.leader_changes.inc();
            }
            if let Some(mark) = shared.mark().filter(|_| held.commit != status.commit) {
                note_position(mark, replica.node());
            }
            // A wake costs about as much as the rest of this call. A task that subscribes after this
            // look can read only the new status, because the lock is held.
            mem::replace(held, status) != *held && shared.status.receiver_count() > 0
        });
        // After the status, which the woken tasks may read.
        if is_new_role {
            shared.role.send_if_modified(|held| mem::replace(held, role) != role);
        }
    }
}

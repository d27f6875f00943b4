//! The store thread. Only it writes what the state machine keeps on disk, one job after another, so
//! that neither applying nor consensus waits for the disk.

use std::time::Instant;

use quorate_replica::StoreWork;

use super::config::HostedMachine;
use super::error::StopReason;
use super::input::{ApplyItem, StoreItem};
use super::shared::Shared;

pub(super) fn worker<M: HostedMachine>(
    shared: &Shared<M>,
) -> impl FnMut(StoreItem<M>) -> Result<(), StopReason> {
    let mut has_failed = false;
    move |item| {
        match item {
            StoreItem::Work(_) if has_failed => {}
            StoreItem::Work(StoreWork { job, ticket }) => {
                let began = Instant::now();
                if let Err(error) = job.run() {
                    has_failed = true;
                    return shared.store_failed(error);
                }
                let took = began.elapsed();
                shared.metrics.store_jobs.observe(took.as_secs_f64());
                let duration_ms = took.as_millis() as u64;
                tracing::debug!(flushed = ?ticket.flushes(), duration_ms, "finished store job");
                shared.applies.push(ApplyItem::JobDone(ticket));
            }
            StoreItem::Discard(staged) => drop(staged.into_inner()),
        }
        Ok(())
    }
}

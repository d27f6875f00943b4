//! Rereads the store for the member's scrubber.

use std::sync::Arc;

use quorate_kv::{History as _, KvEvent, RecordId, Revision};
use quorate_raft_runtime::upkeep::{Interrupted, not_now, rest};
use quorate_raft_runtime::{Failure, Handle, StopReason};
use quorate_store::{Store, StoreError};
use quorate_store_machine::MachineError;
use quorate_store_service::machine::KvMachine;
use tokio::task::spawn_blocking;

/// Records or pages that one step reads.
const STEP_ITEMS: usize = 64;

pub(super) async fn scrub(handle: &Handle<KvMachine>) -> Result<(), Interrupted> {
    scrub_records(handle).await?;
    scrub_pages(handle).await
}

/// Looked up for each step, because a snapshot may replace it.
async fn current(handle: &Handle<KvMachine>) -> Result<Arc<Store>, Interrupted> {
    handle.read_shared(|machine| Arc::clone(machine.store())).await.map_err(not_now)
}

async fn scrub_pages(handle: &Handle<KvMachine>) -> Result<(), Interrupted> {
    for first in (0..).step_by(STEP_ITEMS) {
        let store = current(handle).await?;
        let step = move || (first..).take(STEP_ITEMS).map(|page| store.scrub(page)).sum();
        let read: Result<Option<usize>, _> = spawn_blocking(step).await.map_err(not_now)?;
        match read.map_err(of_store)? {
            Some(bytes) => rest(bytes).await,
            None => break,
        }
    }
    Ok(())
}

async fn scrub_records(handle: &Handle<KvMachine>) -> Result<(), Interrupted> {
    let through = current(handle).await?.state().revision;
    let mut next = RecordId::first_of(Revision(0));
    loop {
        let store = current(handle).await?;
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

/// The store reports its damage to the repair by itself, which reads all the rest.
fn of_store(error: StoreError) -> Interrupted {
    match error.is_corrupt() {
        true => Interrupted::NotNow,
        false => {
            Interrupted::DiskFailed(StopReason::Machine(Failure::new(MachineError::Store(error))))
        }
    }
}

//! Rereads the store for the member's scrubber.

use std::sync::Arc;

use quorate_kv::{History as _, KvEvent, RecordId, Revision};
use quorate_raft_runtime::upkeep::{self, Scrubbed, not_now, rest};
use quorate_replica::repair::RepairStatus;
use quorate_store::{Store, StoreError};
use quorate_store_group::runtime::{Failure, Handle, MachineError, StopReason};
use quorate_store_service::machine::KvMachine;
use quorate_wal::Inspection;
use tokio::task::spawn_blocking;

/// Records or pages that one step reads.
const STEP_ITEMS: usize = 64;

type Interrupted = upkeep::Interrupted<StopReason>;

pub(super) struct ScrubbedStore<'a> {
    pub(super) handle: &'a Handle<KvMachine>,
}

impl Scrubbed for ScrubbedStore<'_> {
    type Reason = StopReason;

    fn repair_status(&self) -> RepairStatus {
        self.handle.repair_status()
    }

    fn repair_log(&self, found: &Inspection) {
        self.handle.repair_log(found);
    }

    async fn scrub_state(&self) -> Result<(), Interrupted> {
        self.scrub_records().await?;
        self.scrub_pages().await
    }
}

impl ScrubbedStore<'_> {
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

/// The store reports its damage to the repair by itself, which reads all the rest.
fn of_store(error: StoreError) -> Interrupted {
    match error.is_corrupt() {
        true => Interrupted::NotNow,
        false => {
            Interrupted::DiskFailed(StopReason::Machine(Failure::new(MachineError::Store(error))))
        }
    }
}

//! Borrows records from peers when the store cannot read them, and lends records to peers. So the
//! request that finds damage still succeeds. The member then stops for its repair.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use quorate_api::machine::KvMachine;
use quorate_kv::{KeyValue, KvEvent, RecordId};
use quorate_node::runtime::{Handle, StopReason};
use quorate_node::transport::RecordsRequest;
use quorate_store::{SpareRecords, Store, StoreError};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// How long a read waits for the peers. It may be a command's, and then delays all later ones.
const BORROW_WAIT_MAX: Duration = Duration::from_secs(2);
/// Questions that may wait, of this member's threads and of peers.
const QUESTIONS_MAX: usize = 8;

/// Records that a thread waits for.
struct Wanted {
    ids: Vec<RecordId>,
    cause: StoreError,
    respond: SyncSender<Vec<KeyValue>>,
}

/// The store's way to `borrow`. It has no handle, because that would keep the store open.
struct Borrower(mpsc::Sender<Wanted>);

impl SpareRecords for Borrower {
    fn records(&self, ids: &[RecordId], cause: &StoreError) -> Option<Vec<KvEvent>> {
        let (respond, answer) = sync_channel(1);
        self.0.try_send(Wanted { ids: ids.to_vec(), cause: cause.clone(), respond }).ok()?;
        let records = answer.recv_timeout(BORROW_WAIT_MAX).ok()?;
        Some(records.into_iter().map(|record| KvEvent::Put(Arc::new(record))).collect())
    }
}

/// Asks the peers for the records that the store cannot read, until the future is dropped.
pub(super) async fn borrow(handle: Handle<KvMachine>) {
    let (sender, mut wanted) = mpsc::channel(QUESTIONS_MAX);
    let connect = |machine: &KvMachine| machine.store().set_spare(Box::new(Borrower(sender)));
    // If this fails, the channel closes, and reads of damaged records fail.
    let _ = handle.read_local(connect).await;
    while let Some(Wanted { ids, cause, respond }) = wanted.recv().await {
        if let Ok(Some(records)) = timeout(BORROW_WAIT_MAX, first_answer(&handle, &ids)).await {
            tracing::warn!(records = ids.len(), "read records from a peer instead of the disk");
            let _ = respond.try_send(records);
        }
        // Only now, because a member that stops leaves its requests little time.
        handle.report_failed_read(StopReason::Machine(cause.into()));
    }
}

/// Asks all peers at once, so that a slow one delays nothing.
async fn first_answer(handle: &Handle<KvMachine>, ids: &[RecordId]) -> Option<Vec<KeyValue>> {
    let peers = handle.connected_peers().into_iter();
    let mut answers: JoinSet<_> =
        peers.map(|peer| handle.ask_records(peer, ids.to_vec())).collect();
    loop {
        if let Ok(Ok(records)) = answers.join_next().await? {
            return Some(records);
        }
    }
}

/// Answers the questions of peers, until the future is dropped.
pub(super) async fn lend(handle: Handle<KvMachine>) {
    let Some(mut requests) = handle.record_requests(QUESTIONS_MAX) else { return };
    while let Some(RecordsRequest { ids, respond }) = requests.recv().await {
        if let Some(records) = own_records(&handle, ids).await {
            let _ = respond.send(records);
        }
    }
}

/// `None` if this member lacks one of the records, or its data is known to differ.
async fn own_records(handle: &Handle<KvMachine>, ids: Vec<RecordId>) -> Option<Vec<KeyValue>> {
    let look = move |machine: &KvMachine| {
        machine.check_own_data().ok()?;
        let recent = ids.iter().map(|&id| (id, machine.kv().recent_record(id).cloned()));
        Some((recent.collect::<Vec<_>>(), Arc::clone(machine.store())))
    };
    let (recent, store) = handle.read_local(look).await.ok()??;
    let read = move || recent.into_iter().map(|(id, recent)| value(&store, id, recent)).collect();
    spawn_blocking(read).await.ok()?
}

/// The record of a put, from the disk unless it is `recent`.
fn value(store: &Store, id: RecordId, recent: Option<KvEvent>) -> Option<KeyValue> {
    match recent.or_else(|| store.lend(&[id]).ok()??.pop())? {
        KvEvent::Put(record) => Some(Arc::unwrap_or_clone(record)),
        KvEvent::Delete { .. } => None,
    }
}

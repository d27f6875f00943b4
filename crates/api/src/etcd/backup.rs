//! Streams the whole store as a snapshot file of etcd, for `Maintenance.Snapshot`.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use quorate_store::Store;
use quorate_store_machine::backup::{Backup, BackupError, ClusterInfo, Member};
use quorate_store_service::members::Members;
use quorate_store_service::{Consistency, Gate, ServiceError};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::codegen::BoxStream;

use super::access::Access;
use super::backup_slots::Slots;
use super::cluster::members_to_wire;
use super::error::{ApiError, to_status};
use super::gate::EtcdGate;
use super::maintenance::storage_version;
use crate::machine::{Author, KvMachine};
use crate::proto::etcdserverpb as wire;

/// Bytes of a message. etcd's have 32 KiB, but each one wakes two threads and the client.
const MESSAGE_BYTES: usize = 256 << 10;
/// Messages that wait for a slow client, besides two in the relay.
const WAITING_MAX: usize = 6;
/// The store is written at least every two seconds.
const POLL: Duration = Duration::from_millis(50);
const CHECKSUM_BYTES: u64 = 32;

type Answer = Result<wire::SnapshotResponse, Status>;

/// Starts backups.
#[derive(Default)]
pub(super) struct Backups(Arc<Slots>);

impl Backups {
    /// Starts a backup of everything that was acknowledged until now. Without a leader, it has what
    /// this member knows to be committed, because that may be all that is left of the cluster.
    /// It ends as soon as its author is no longer `root`.
    pub(super) async fn start(
        &self,
        gate: Arc<Gate>,
        author: Author,
    ) -> Result<BoxStream<wire::SnapshotResponse>, ApiError> {
        let receiver = self.begin(&gate).await?;
        gate.check_access(Access::Root, &author)?;
        let permitted = ReceiverStream::new(receiver).map(move |answer: Answer| {
            gate.check_access(Access::Root, &author)?;
            answer
        });
        Ok(Box::pin(permitted))
    }

    async fn begin(&self, gate: &Gate) -> Result<mpsc::Receiver<Answer>, ApiError> {
        let permit = self.0.take().await.ok_or(ServiceError::TooManyRequests)?;
        let source = source(gate).await?;
        let ((client, receiver), slots) = (mpsc::channel(1), Arc::clone(&self.0));
        tokio::spawn(async move {
            let (sender, messages) = mpsc::channel(WAITING_MAX);
            let (relayed, sent) =
                tokio::join!(slots.relay(messages, &client), send(source, sender));
            // A stalled client does not read its error either.
            drop(permit);
            if let Err(status) = relayed.and(sent) {
                // The client may have gone.
                let _ = client.send(Err(status)).await;
            }
        });
        Ok(receiver)
    }
}

/// Starts a backup for the member itself, as `Maintenance.Snapshot` does for a client. Dropping the
/// receiver ends it.
///
/// # Errors
/// The member has stopped, or cannot confirm that its data is current.
pub async fn own_backup(gate: &Gate) -> Result<mpsc::Receiver<Answer>, Status> {
    Ok(Backups::default().begin(gate).await?)
}

/// What a backup reads. The store stays locked until this is dropped.
struct LockedStore {
    store: Arc<Store>,
    cluster: ClusterInfo,
}

/// Waits for a store with everything that was acknowledged until now.
async fn source(gate: &Gate) -> Result<LockedStore, ApiError> {
    let is_local = gate.status().role.leader.is_none();
    let members = gate.read(Consistency::stale_if(is_local), Members::of).await?;
    // A write is acknowledged a moment before the status counts it as applied.
    let committed = gate.status().commit.0;
    let written = async {
        loop {
            // A snapshot may replace the store.
            let store = gate
                .read(Consistency::Stale, |machine: &KvMachine| Arc::clone(machine.store()))
                .await?;
            if store.position().index >= committed {
                return Ok::<_, ApiError>(store);
            }
            sleep(POLL).await;
        }
    };
    let limit = Duration::from_millis(gate.info().limits.request_timeout_ms);
    let store = timeout(limit, written).await.map_err(|_| ServiceError::TimedOut)??;
    let version = storage_version(&gate.info().emulated_version);
    let members = members_to_wire(&members).into_iter().map(member).collect();
    Ok(LockedStore { store, cluster: ClusterInfo { members, version } })
}

/// Measuring reads everything. So it meets any damage before the first byte is sent.
async fn send(from: LockedStore, messages: mpsc::Sender<Answer>) -> Result<(), Status> {
    let write = move || {
        let version = from.cluster.version.clone();
        let backup = Backup::new(&from.store, from.cluster)?;
        let layout = backup.measure(&|| !messages.is_closed())?;
        let (messages, remaining) = (&messages, layout.bytes());
        backup.write(&layout, &mut Messages { messages, version, remaining, message: Vec::new() })
    };
    spawn_blocking(write)
        .await
        .map_err(|_| to_status(ServiceError::Stopped))?
        .map_err(|error| failure(&error))
}

/// Never `Unavailable`, because etcd's client repeats such a backup without a limit.
fn failure(error: &BackupError) -> Status {
    tracing::warn!(%error, "the backup failed");
    let advice = match error {
        BackupError::Store(cause) if cause.is_corrupt() => {
            "; this member's data is damaged: ask another member, or try again after the repair"
        }
        _ => "",
    };
    Status::internal(format!("{error}{advice}"))
}

fn member(member: wire::Member) -> Member {
    let wire::Member { id, name, peer_urls, client_urls, is_learner } = member;
    Member { id, name, peer_urls, client_urls, is_learner }
}

/// Splits the file into messages. The checksum has its own, the last one.
struct Messages<'a> {
    messages: &'a mpsc::Sender<Answer>,
    version: String,
    /// Bytes of the database that were not written yet.
    remaining: u64,
    message: Vec<u8>,
}

impl Messages<'_> {
    fn send(&mut self) -> io::Result<()> {
        let blob = std::mem::take(&mut self.message).into();
        let (remaining_bytes, version) = (self.remaining, self.version.clone());
        let message = wire::SnapshotResponse { header: None, remaining_bytes, blob, version };
        self.messages.blocking_send(Ok(message)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Messages<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = if self.remaining == 0 { CHECKSUM_BYTES } else { self.remaining };
        let part = usize::try_from(part).unwrap_or(usize::MAX);
        let room = MESSAGE_BYTES - self.message.len();
        let count = bytes.len().min(room).min(part);
        self.message.reserve_exact(room);
        self.message.extend_from_slice(&bytes[..count]);
        let is_checksum = self.remaining == 0;
        self.remaining = self.remaining.saturating_sub(count as u64);
        let is_full = match is_checksum {
            true => self.message.len() as u64 == CHECKSUM_BYTES,
            false => self.message.len() == MESSAGE_BYTES || self.remaining == 0,
        };
        if is_full {
            self.send()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_a_message_of_its_own() {
        let (sender, mut receiver) = mpsc::channel(WAITING_MAX);
        let remaining = MESSAGE_BYTES as u64 + 7;
        let (version, message) = ("3.7.0".to_owned(), Vec::new());
        let mut out = Messages { messages: &sender, version, remaining, message };
        out.write_all(&vec![1; MESSAGE_BYTES + 7]).expect("there is room");
        out.write_all(&[2; 32]).expect("there is room");
        drop(sender);
        let mut sent = Vec::new();
        while let Some(message) = receiver.blocking_recv() {
            let message = message.expect("a message");
            sent.push((message.blob.len(), message.remaining_bytes));
        }
        assert_eq!(sent, [(MESSAGE_BYTES, 7), (7, 0), (32, 0)]);
    }
}

//! The Lock service. A client holds a lock while its key is the first in the queue of that name.

use tonic::{Request, Response, Status};

use super::delegate::delegate;
use super::error::Reply;
use super::gate::EtcdGate;
use super::queue::{Queue, WaitingPlace};
use crate::proto::v3lockpb as wire;

/// etcd's error for a lock whose lease ended while the client waited for it.
const SESSION_EXPIRED: &str = "mutex: session is expired";

pub(super) struct LockService {
    pub(super) queue: Queue,
}

impl wire::lock_server::Lock for LockService {
    delegate! { LockService:
        lock(wire::LockRequest) -> wire::LockResponse;
        unlock(wire::UnlockRequest) -> wire::UnlockResponse;
    }
}

impl LockService {
    async fn lock(&self, request: Request<wire::LockRequest>) -> Reply<wire::LockResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let queue = self.queue.of(author);
        let wire::LockRequest { name, lease } = request;
        let place = queue.enter(&name, queue.lease(lease).await?, b"").await?.place;
        let waiting = WaitingPlace::new(queue.clone(), place.clone());
        queue.wait_for_turn(&place).await?;
        let (revision, own) = queue.get(&place.key).await?;
        if own.is_none() {
            return Err(Status::unknown(SESSION_EXPIRED));
        }
        waiting.keep();
        let header = queue.gate().header(revision);
        Ok(Response::new(wire::LockResponse { header, key: place.key.into() }))
    }

    async fn unlock(&self, request: Request<wire::UnlockRequest>) -> Reply<wire::UnlockResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let revision = self.queue.of(author).delete(&request.key).await?;
        Ok(Response::new(wire::UnlockResponse { header: self.queue.gate().header(revision) }))
    }
}

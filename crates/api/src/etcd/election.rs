//! The Election service. The leader of an election is the client whose key is the first in the
//! queue of that name. The value of the key is what the leader proclaims.

use quorate_kv::{KeyValue, KvEvent, LeaseId, Revision};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::convert;
use super::delegate::delegate;
use super::error::Reply;
use super::gate::EtcdGate;
use super::queue::{Entered, Place, Queue, QueueError, WaitingPlace};
use crate::proto::v3electionpb as wire;

const NO_LEADER_FIELD: &str = "\"leader\" field must be provided";
const NOT_LEADER: &str = "election: not leader";
const NO_LEADER: &str = "election: no leader";
/// Proclaimed values that may wait for a slow observer.
const OBSERVED_WAITING_MAX: usize = 2;

#[derive(Clone)]
pub(super) struct ElectionService {
    pub(super) queue: Queue,
}

impl ElectionService {
    fn leader_response(&self, revision: Revision, kv: KeyValue) -> wire::LeaderResponse {
        let header = self.queue.gate().header(revision);
        wire::LeaderResponse { header, kv: Some(convert::key_value(kv)) }
    }
}

fn place(leader: Option<wire::LeaderKey>) -> Result<Place, Status> {
    let leader = leader.ok_or_else(|| Status::unknown(NO_LEADER_FIELD))?;
    Ok(Place {
        name: leader.name.to_vec(),
        key: leader.key.to_vec(),
        created: Revision(leader.rev),
        lease: LeaseId(leader.lease),
    })
}

impl wire::election_server::Election for ElectionService {
    type ObserveStream = BoxStream<wire::LeaderResponse>;

    delegate! { ElectionService:
        campaign(wire::CampaignRequest) -> wire::CampaignResponse;
        proclaim(wire::ProclaimRequest) -> wire::ProclaimResponse;
        leader(wire::LeaderRequest) -> wire::LeaderResponse;
        observe(wire::LeaderRequest) -> BoxStream<wire::LeaderResponse>;
        resign(wire::ResignRequest) -> wire::ResignResponse;
    }
}

impl ElectionService {
    async fn campaign(
        &self,
        request: Request<wire::CampaignRequest>,
    ) -> Reply<wire::CampaignResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let queue = self.queue.of(author);
        let wire::CampaignRequest { name, lease, value } = request;
        let lease = queue.lease(lease).await?;
        let Entered { place, revision, value: before } = queue.enter(&name, lease, &value).await?;
        let waiting = WaitingPlace::new(queue.clone(), place.clone());
        if before.is_some_and(|before| before != value)
            && queue.update(&place, &value).await?.is_none()
        {
            return Err(Status::unknown(NOT_LEADER));
        }
        queue.wait_for_turn(&place).await?;
        waiting.keep();
        let (key, rev) = (place.key.into(), place.created.0);
        let leader = Some(wire::LeaderKey { name, key, rev, lease: lease.0 });
        Ok(Response::new(wire::CampaignResponse { header: queue.gate().header(revision), leader }))
    }

    async fn proclaim(
        &self,
        request: Request<wire::ProclaimRequest>,
    ) -> Reply<wire::ProclaimResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let wire::ProclaimRequest { leader, value } = request;
        let updated = self.queue.of(author).update(&place(leader)?, &value).await?;
        let revision = updated.ok_or_else(|| Status::unknown(NOT_LEADER))?;
        Ok(Response::new(wire::ProclaimResponse { header: self.queue.gate().header(revision) }))
    }

    async fn leader(&self, request: Request<wire::LeaderRequest>) -> Reply<wire::LeaderResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let (revision, leader) = self.queue.of(author).first(&request.name).await?;
        let leader = leader.ok_or_else(|| Status::unknown(NO_LEADER))?;
        Ok(Response::new(self.leader_response(revision, leader)))
    }

    async fn observe(
        &self,
        request: Request<wire::LeaderRequest>,
    ) -> Reply<BoxStream<wire::LeaderResponse>> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let (name, queue) = (request.name, self.queue.of(author));
        let (sender, receiver) = mpsc::channel(OBSERVED_WAITING_MAX);
        tokio::spawn(async move {
            let observing = observe(&queue, &name, &sender);
            tokio::select! {
                ended = observing => if let Err(error) = ended {
                    // The client may be gone.
                    let _ = sender.send(Err(error)).await;
                },
                () = sender.closed() => {}
            }
        });
        let service = self.clone();
        let stream = ReceiverStream::new(receiver).map(move |observed| {
            let (revision, kv) = observed?;
            Ok(service.leader_response(revision, kv))
        });
        Ok(Response::new(Box::pin(stream)))
    }

    async fn resign(&self, request: Request<wire::ResignRequest>) -> Reply<wire::ResignResponse> {
        let (author, request) = self.queue.gate().admit(request).await?;
        let revision = self.queue.of(author).leave(&place(request.leader)?).await?;
        Ok(Response::new(wire::ResignResponse { header: self.queue.gate().header(revision) }))
    }
}

type Observed = mpsc::Sender<Result<(Revision, KeyValue), QueueError>>;

/// Reports each leader, and each value that it proclaims. Ends when the client leaves or the member
/// stops.
async fn observe(queue: &Queue, name: &[u8], observed: &Observed) -> Result<(), QueueError> {
    loop {
        let (revision, leader) = queue.first(name).await?;
        let (revision, leader) = match leader {
            Some(leader) => (revision, leader),
            None => match queue.next_entry(name, revision.next()).await? {
                Some(entry) => (entry.mod_revision, KeyValue::clone(&entry)),
                // The watch missed changes, so the first key may be gone again.
                None => continue,
            },
        };
        let key = leader.key.clone();
        if observed.send(Ok((revision, leader))).await.is_err() {
            return Ok(());
        }
        let mut watch = queue.follow(&key, revision.next()).await?;
        'elected: while let Some(events) = watch.next().await? {
            for event in events {
                let KvEvent::Put(record) = &event.event else { break 'elected };
                let proclaimed = (record.mod_revision, KeyValue::clone(record));
                if observed.send(Ok(proclaimed)).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

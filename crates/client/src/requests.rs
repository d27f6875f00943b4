//! The requests of the client. Each fails if a member refuses it or if no member answers. A write
//! also fails with [`ClientError::Unknown`](super::ClientError::Unknown) if it was sent but not
//! answered.

use quorate_api::proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::lease_client::LeaseClient;
use quorate_api::proto::etcdserverpb::*;
use tonic::{Response, Status};

use super::credentials::Connection;
use super::{Client, Result};

fn kv(connection: Connection) -> KvClient<Connection> {
    KvClient::new(connection).max_decoding_message_size(usize::MAX)
}

fn lease(connection: Connection) -> LeaseClient<Connection> {
    LeaseClient::new(connection).max_decoding_message_size(usize::MAX)
}

#[doc(hidden)]
impl Client {
    pub async fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let answer =
            self.read(async |connection| kv(connection).range(request.clone()).await).await;
        self.with_oldest_revision(answer).await
    }

    pub async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        self.write(async |connection| kv(connection).put(request).await).await
    }

    pub async fn delete(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        self.write(async |connection| kv(connection).delete_range(request).await).await
    }

    /// Runs a transaction. It counts as a write, even if it only reads.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let answer = self.write(async |connection| kv(connection).txn(request).await).await;
        self.with_oldest_revision(answer).await
    }

    pub async fn member_list(&self) -> Result<MemberListResponse> {
        let request = MemberListRequest { linearizable: true };
        self.read(async |connection| ClusterClient::new(connection).member_list(request).await)
            .await
    }

    pub async fn member_add(&self, request: MemberAddRequest) -> Result<MemberAddResponse> {
        self.write(async |connection| ClusterClient::new(connection).member_add(request).await)
            .await
    }

    pub async fn member_remove(&self, id: u64) -> Result<MemberRemoveResponse> {
        let request = MemberRemoveRequest { id };
        self.write(async |connection| ClusterClient::new(connection).member_remove(request).await)
            .await
    }

    /// Changes the peer URLs of a member.
    pub async fn member_update(
        &self,
        request: MemberUpdateRequest,
    ) -> Result<MemberUpdateResponse> {
        self.write(async |connection| ClusterClient::new(connection).member_update(request).await)
            .await
    }

    /// Promotes a learner to a voter.
    pub async fn member_promote(&self, id: u64) -> Result<MemberPromoteResponse> {
        let request = MemberPromoteRequest { id };
        self.write(async |connection| ClusterClient::new(connection).member_promote(request).await)
            .await
    }

    /// Creates a lease with a time to live in seconds.
    pub async fn lease_grant(&self, ttl: i64) -> Result<LeaseGrantResponse> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        self.write(async |connection| lease(connection).lease_grant(request).await).await
    }

    /// Revokes a lease, which deletes its keys.
    pub async fn lease_revoke(&self, id: i64) -> Result<LeaseRevokeResponse> {
        let request = LeaseRevokeRequest { id };
        self.write(async |connection| lease(connection).lease_revoke(request).await).await
    }

    /// Renews a lease once. Retried like a read, because a second renewal does no harm.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<LeaseKeepAliveResponse> {
        self.read(async |connection| {
            let request = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
            let mut answers = lease(connection).lease_keep_alive(request).await?.into_inner();
            let no_answer = || Status::unavailable("the member closed the stream");
            answers.message().await?.map(Response::new).ok_or_else(no_answer)
        })
        .await
    }

    /// Returns the remaining time of a lease and, if requested, its keys.
    pub async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        self.read(async |connection| lease(connection).lease_time_to_live(request).await).await
    }

    pub async fn lease_list(&self) -> Result<LeaseLeasesResponse> {
        self.read(async |connection| lease(connection).lease_leases(LeaseLeasesRequest {}).await)
            .await
    }
}

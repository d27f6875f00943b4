//! The requests of the client. Each fails if a member refuses it or if no member answers. A write
//! also fails with [`ClientError::Unknown`](super::ClientError::Unknown) if it was sent but not
//! answered.

use quorate_api::proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::lease_client::LeaseClient;
use quorate_api::proto::etcdserverpb::*;
use tonic::{Response, Status};

use super::credentials::Connection;
use super::denial::Need;
use super::{Client, Result};

fn kv(connection: Connection) -> KvClient<Connection> {
    KvClient::new(connection).max_decoding_message_size(usize::MAX)
}

fn lease(connection: Connection) -> LeaseClient<Connection> {
    LeaseClient::new(connection).max_decoding_message_size(usize::MAX)
}

impl Client {
    pub async fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let send = async |connection| kv(connection).range(request.clone()).await;
        let answer = self.read_needing(&Need::of_range(request), send).await;
        self.with_oldest_revision(answer).await
    }

    /// As [`range`](Self::range), but the member sends the keys in parts.
    pub async fn range_in_parts(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let send = async |connection| {
            let mut parts = kv(connection).range_stream(request.clone()).await?.into_inner();
            let mut whole = RangeResponse::default();
            while let Some(part) = parts.message().await? {
                let mut part = part.range_response.unwrap_or_default();
                whole.kvs.append(&mut part.kvs);
                whole =
                    RangeResponse { header: part.header.or(whole.header), kvs: whole.kvs, ..part };
            }
            Ok(Response::new(whole))
        };
        let answer = self.read_needing(&Need::of_range(request), send).await;
        self.with_oldest_revision(answer).await
    }

    pub async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        let needs = Need::of_put(&request);
        self.write_needing(&needs, async |connection| kv(connection).put(request).await).await
    }

    pub async fn delete(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        let needs = Need::of_delete(&request);
        self.write_needing(&needs, async |connection| kv(connection).delete_range(request).await)
            .await
    }

    /// Runs a transaction. It counts as a write, even if it only reads.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let needs = Need::of_txn(&request);
        let send = async |connection| kv(connection).txn(request).await;
        let answer = self.write_needing(&needs, send).await;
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
        let send = async |connection| lease(connection).lease_revoke(request).await;
        self.write_needing(&[Need::Lease(id)], send).await
    }

    /// Renews a lease once. Retried like a read, because a second renewal does no harm.
    pub async fn lease_keep_alive(&self, id: i64) -> Result<LeaseKeepAliveResponse> {
        self.read_needing(&[Need::Lease(id)], async |connection| {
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
        let send = async |connection| lease(connection).lease_time_to_live(request).await;
        self.read_needing(&[Need::Lease(request.id)], send).await
    }

    pub async fn lease_list(&self) -> Result<LeaseLeasesResponse> {
        self.read(async |connection| lease(connection).lease_leases(LeaseLeasesRequest {}).await)
            .await
    }
}

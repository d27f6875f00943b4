//! Makes the calls of a sequence on one server, and removes what they have left.

use testkit::cluster::proto::etcdserverpb as wire;
use tonic::Status;
use tonic::transport::Channel;

use super::auth::{Logins, signed};
use super::call::{Answer, Call, Outcome, everything};
use super::generate::LEASES;
use super::watch::Stream;
use wire::alarm_request::AlarmAction;
use wire::auth_client::AuthClient;
use wire::kv_client::KvClient;
use wire::lease_client::LeaseClient;
use wire::maintenance_client::MaintenanceClient;

/// Maximum size of an answer in bytes.
pub(super) const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Clients for the services of a server.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) channel: Channel,
    pub(super) kv: KvClient<Channel>,
    lease: LeaseClient<Channel>,
    maintenance: MaintenanceClient<Channel>,
}

impl Clients {
    pub(super) fn of(channel: Channel) -> Self {
        Self {
            kv: KvClient::new(channel.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel.clone()),
            channel,
        }
    }

    pub(super) async fn make(&self, call: Call, token: Option<&str>) -> Outcome {
        let Clients { kv: mut client, mut lease, mut maintenance, channel } = self.clone();
        Ok(match call {
            Call::Range(range) => {
                Answer::Range(client.range(signed(token, range)).await?.into_inner())
            }
            Call::Put(put) => Answer::Put(client.put(signed(token, put)).await?.into_inner()),
            Call::DeleteRange(delete) => {
                Answer::DeleteRange(client.delete_range(signed(token, delete)).await?.into_inner())
            }
            Call::Txn(txn) => Answer::Txn(client.txn(signed(token, txn)).await?.into_inner()),
            Call::Compact(compaction) => {
                Answer::Compact(client.compact(signed(token, compaction)).await?.into_inner())
            }
            Call::LeaseGrant(grant) => {
                Answer::LeaseGrant(lease.lease_grant(signed(token, grant)).await?.into_inner())
            }
            Call::LeaseRevoke(revoke) => {
                Answer::LeaseRevoke(lease.lease_revoke(signed(token, revoke)).await?.into_inner())
            }
            Call::LeaseTimeToLive(asked) => Answer::LeaseTimeToLive(
                lease.lease_time_to_live(signed(token, asked)).await?.into_inner(),
            ),
            Call::LeaseLeases => {
                let request = wire::LeaseLeasesRequest::default();
                Answer::LeaseLeases(lease.lease_leases(signed(token, request)).await?.into_inner())
            }
            Call::LeaseKeepAlive(renewal) => {
                let requests = tokio_stream::once(renewal);
                let mut renewed =
                    lease.lease_keep_alive(signed(token, requests)).await?.into_inner();
                let renewed = renewed.message().await?;
                Answer::LeaseKeepAlive(renewed.ok_or_else(|| Status::aborted("no answer"))?)
            }
            Call::Status => {
                let request = wire::StatusRequest::default();
                Answer::Status(maintenance.status(signed(token, request)).await?.into_inner())
            }
            Call::HashKv(hash) => {
                Answer::HashKv(maintenance.hash_kv(signed(token, hash)).await?.into_inner())
            }
            Call::RangeStream(range) => streamed_range(client, signed(token, range)).await?,
            Call::Alarm(alarm) => {
                Answer::Alarm(maintenance.alarm(signed(token, alarm)).await?.into_inner())
            }
            Call::Auth(call) => call.make(channel, token).await?,
            Call::WatchOnce(create) => {
                Answer::Watch(Some(Stream::open(channel, token).create(create, 0).await?))
            }
            Call::Watch(_) | Call::Settle => unreachable!("streams are the pair's"),
        })
    }

    /// Waits until the server has applied everything. This linearizable read needs no user.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        let mut client = AuthClient::new(self.channel.clone());
        client.auth_status(wire::AuthStatusRequest {}).await.map(drop)
    }

    /// Removes all users, roles and alarms.
    pub(super) async fn lift_restrictions(&mut self, logins: &mut Logins) -> Result<(), Status> {
        logins.reset(self.channel.clone()).await?;
        let active = self.maintenance.alarm(wire::AlarmRequest::default()).await?.into_inner();
        for wire::AlarmMember { member_id, alarm } in active.alarms {
            let action = AlarmAction::Deactivate.into();
            self.maintenance.alarm(wire::AlarmRequest { action, member_id, alarm }).await?;
        }
        Ok(())
    }

    /// Revokes the leases of sequences, deletes all keys, and returns the revision.
    pub(super) async fn empty(&mut self, chosen: Option<i64>) -> Result<i64, Status> {
        for id in LEASES.into_iter().chain(chosen) {
            // Most of these leases do not exist.
            let _ = self.lease.lease_revoke(wire::LeaseRevokeRequest { id }).await;
        }
        empty(&mut self.kv).await
    }
}

/// Deletes all keys, and returns the revision.
async fn empty(client: &mut KvClient<Channel>) -> Result<i64, Status> {
    let Call::Range(all) = everything(0, false) else { unreachable!("it is a range") };
    let delete =
        wire::DeleteRangeRequest { key: all.key, range_end: all.range_end, prev_kv: false };
    let answer = client.delete_range(delete).await?.into_inner();
    Ok(answer.header.map_or(0, |header| header.revision))
}

pub(super) async fn advance(
    client: &mut KvClient<Channel>,
    from: i64,
    to: i64,
) -> Result<(), Status> {
    for _ in from..to - 1 {
        client.put(wire::PutRequest { key: "pad".into(), ..Default::default() }).await?;
    }
    let arrived = empty(client).await?;
    assert_eq!(arrived, to, "each put and the delete make one revision");
    Ok(())
}

/// Combines a streamed range, and checks its responses.
async fn streamed_range(
    mut client: KvClient<Channel>,
    range: tonic::Request<wire::RangeRequest>,
) -> Outcome {
    let mut pieces = client.range_stream(range).await?.into_inner();
    let (mut whole, mut wrong) = (wire::RangeResponse::default(), Vec::new());
    while let Some(piece) = pieces.message().await? {
        if whole.header.is_some() || whole.count != 0 || whole.more {
            wrong.push("a response after the last one");
        }
        let Some(piece) = piece.range_response else {
            wrong.push("an empty response");
            continue;
        };
        whole.kvs.extend(piece.kvs);
        (whole.header, whole.count, whole.more) = (piece.header, piece.count, piece.more);
    }
    Ok(Answer::RangeStream(whole, wrong))
}

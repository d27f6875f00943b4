//! The cost of many watchers, leases and connections.

use anyhow::{Context, Result, ensure};
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::cluster::proto::etcdserverpb::watch_client::WatchClient;
use testkit::cluster::proto::etcdserverpb::watch_request::RequestUnion;
use tokio_stream::{self as stream, StreamExt as _};

use super::Member;
use crate::content::{Content, KeyShape};
use crate::load::{self, Client};

const CONTENT: Content = Content { shape: KeyShape::Numbered, key_bytes: 0, value_bytes: 256 };
const WATCHERS_A_STREAM: u64 = 100;
const LEASE_SECONDS: i64 = 3600;

/// Each watcher has a key of its own, which then changes once.
pub(super) async fn watchers(member: &Member, count: u64) -> Result<()> {
    let create = |number| {
        let key = CONTENT.key(number).into();
        let create = wire::WatchCreateRequest { key, ..Default::default() };
        wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let mut client = WatchClient::new(member.cluster.channel(0));
    let mut receivers = tokio::task::JoinSet::new();
    let open = async {
        for first in (0..count).step_by(WATCHERS_A_STREAM as usize) {
            let numbers = first..count.min(first + WATCHERS_A_STREAM);
            let requests = stream::iter(numbers.clone().map(create)).chain(stream::pending());
            let mut responses = client.watch(requests).await?.into_inner();
            for _ in numbers.clone() {
                ensure!(responses.message().await?.is_some_and(|it| it.created && !it.canceled));
            }
            receivers.spawn(async move {
                for _ in numbers {
                    ensure!(responses.message().await?.is_some_and(|it| it.events.len() == 1));
                }
                // The watchers stay until all have their event.
                Ok(responses)
            });
        }
        Ok(())
    };
    member.create(count, open).await?;
    let change = async {
        let put = |mut client: Client, number| async move {
            client.put(load::put(&CONTENT, number)).await.map(drop)
        };
        load::full_speed(&member.clients, member.width, 0..count, put).await?;
        receivers.join_all().await.into_iter().collect::<Result<Vec<_>>>()
    };
    member.time("a put and its event", count, change).await.map(drop)
}

pub(super) async fn leases(member: &Member, count: u64) -> Result<()> {
    let leases = member.cluster.lease(0);
    let grant = move |_, id: u64| {
        let mut leases = leases.clone();
        let request = wire::LeaseGrantRequest { id: id.cast_signed(), ttl: LEASE_SECONDS };
        async move { leases.lease_grant(request).await.map(drop) }
    };
    member
        .create(count, load::full_speed(&member.clients, member.width, 1..count + 1, grant))
        .await?;
    let renew = async {
        let requests = (1..=count.cast_signed()).map(|id| wire::LeaseKeepAliveRequest { id });
        let mut answers = member.cluster.lease(0).lease_keep_alive(stream::iter(requests)).await?;
        for _ in 0..count {
            ensure!(answers.get_mut().message().await?.is_some_and(|it| it.ttl == LEASE_SECONDS));
        }
        Ok(())
    };
    member.time("a renewal", count, renew).await
}

pub(super) async fn connections(member: &Member, count: u64) -> Result<()> {
    let get = || wire::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
    let mut clients = Vec::new();
    let open = async {
        for _ in 0..count {
            let mut client = load::connect(&member.cluster, 0).await.context("see `ulimit -n`")?;
            client.range(get()).await?;
            clients.push(client);
        }
        Ok(())
    };
    member.create(count, open).await?;
    let read = async {
        for client in &mut clients {
            client.range(get()).await?;
        }
        Ok(())
    };
    member.time("a get", count, read).await
}

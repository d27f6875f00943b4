//! Everything that a migration must keep, as a client sees it.
//!
//! The keys at the compact revision and all later events determine the keys at every kept revision.
//! Reads use the index and not the events, so each revision is also read: all keys at some of them,
//! and the keys that it changed at every one.

use std::fmt::Debug;

use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::mvccpb::{Event, KeyValue};
use testkit::process::PATIENCE;
use tokio_stream::StreamExt as _;
use wire::auth_client::AuthClient;
use wire::lease_client::LeaseClient;
use wire::watch_client::WatchClient;
use wire::watch_request::RequestUnion;

use super::session::Session;

/// Revisions at which all keys are read, from the compact revision to the latest.
const SAMPLES: i64 = 6;
/// As the start and the end of a range, it selects all keys.
const ALL: &[u8] = &[0];

pub(super) struct Content {
    pub(super) revision: i64,
    /// All keys at the latest revision.
    pub(super) keys: usize,
    pub(super) events: Vec<Event>,
    /// Keys, and the revisions at which they were read.
    reads: Vec<(i64, KeyValue)>,
    leases: Vec<wire::LeaseTimeToLiveResponse>,
    access: Vec<String>,
}

impl Content {
    pub(super) async fn read(root: &Session, compacted: i64) -> Self {
        let gone = range(root, ALL, ALL, compacted - 1).await.map(drop).expect_err("it is gone");
        assert!(gone.message().ends_with("has been compacted"), "{gone}");
        let latest = range(root, ALL, ALL, 0).await.expect("root may read");
        let (revision, keys) = (latest.header.expect("a header").revision, latest.kvs.len());
        let events = events(root, compacted, revision).await;
        let mut reads = Vec::new();
        let mut read = async |key: &[u8], end: &[u8], at| {
            let found = range(root, key, end, at).await.expect("it is kept");
            reads.extend(found.kvs.into_iter().map(|kv| (at, kv)));
        };
        for sample in 0..SAMPLES {
            read(ALL, ALL, compacted + (revision - compacted) * sample / (SAMPLES - 1)).await;
        }
        for changes in events.chunk_by(|a, b| kv(a).mod_revision == kv(b).mod_revision) {
            let keys = changes.iter().map(|event| &kv(event).key[..]);
            let (first, last) = keys.clone().min().zip(keys.max()).expect("there is a change");
            read(first, &[last, &[0]].concat(), kv(&changes[0]).mod_revision).await;
        }
        let (leases, access) = (leases(root).await, access(root).await);
        Self { revision, keys, events, reads, leases, access }
    }

    pub(super) fn assert_equals(&self, expected: &Self, place: &str) {
        assert_eq!((self.revision, self.keys), (expected.revision, expected.keys), "{place}");
        assert_same(&self.events, &expected.events, place);
        assert_same(&self.reads, &expected.reads, place);
        assert_same(&self.leases, &expected.leases, place);
        assert_same(&self.access, &expected.access, place);
    }
}

/// Prints only the first difference.
#[track_caller]
fn assert_same<T: Debug + PartialEq>(found: &[T], expected: &[T], place: &str) {
    assert!(!expected.is_empty(), "{place}");
    for at in 0..found.len().max(expected.len()) {
        assert_eq!(found.get(at), expected.get(at), "{place}");
    }
}

fn kv(event: &Event) -> &KeyValue {
    event.kv.as_ref().expect("an event has a key")
}

async fn range(
    session: &Session,
    key: &[u8],
    end: &[u8],
    revision: i64,
) -> Result<wire::RangeResponse, tonic::Status> {
    let (key, range_end) = (key.to_vec().into(), end.to_vec().into());
    let request = wire::RangeRequest { key, range_end, revision, ..Default::default() };
    Ok(session.kv().range(session.signed(request)).await?.into_inner())
}

async fn events(root: &Session, start_revision: i64, last: i64) -> Vec<Event> {
    let (key, range_end) = (ALL.into(), ALL.into());
    let create = wire::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let create = wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut client = WatchClient::new(root.channel.clone()).max_decoding_message_size(usize::MAX);
    let mut answers = client.watch(root.signed(requests)).await.expect("a watch").into_inner();
    let mut events = Vec::new();
    while events.last().is_none_or(|event| kv(event).mod_revision < last) {
        let answer = tokio::time::timeout(PATIENCE, answers.message()).await;
        let answer = answer.expect("the last event comes").expect("it runs").expect("it goes on");
        assert!(!answer.canceled, "{answer:?}");
        events.extend(answer.events);
    }
    events
}

async fn leases(root: &Session) -> Vec<wire::LeaseTimeToLiveResponse> {
    let mut client = LeaseClient::new(root.channel.clone());
    let listed = client.lease_leases(root.signed(wire::LeaseLeasesRequest {})).await;
    let mut leases = Vec::new();
    for wire::LeaseStatus { id } in listed.expect("root may list").into_inner().leases {
        let request = root.signed(wire::LeaseTimeToLiveRequest { id, keys: true });
        let mut lease = client.lease_time_to_live(request).await.expect("it lives").into_inner();
        lease.keys.sort();
        // The remaining time begins anew after a restore.
        leases.push(wire::LeaseTimeToLiveResponse { header: None, ttl: 0, ..lease });
    }
    leases.sort_by_key(|lease| lease.id);
    leases
}

/// All users and roles, and what each user's password gives access to.
async fn access(root: &Session) -> Vec<String> {
    let mut client = AuthClient::new(root.channel.clone());
    let mut lines = Vec::new();
    let users = client.user_list(root.signed(wire::AuthUserListRequest {})).await;
    for name in users.expect("root may list").into_inner().users {
        let user = client.user_get(root.signed(wire::AuthUserGetRequest { name: name.clone() }));
        lines.push(format!("{name}: {:?}", user.await.expect("it is listed").into_inner().roles));
        let Ok(user) = Session::of(root.channel.clone(), &name).await else { continue };
        for key in ["key/", "other"] {
            let may_read = range(&user, key.as_bytes(), &[], 0).await.is_ok();
            lines.push(format!("{name} may read {key}: {may_read}"));
        }
    }
    let roles = client.role_list(root.signed(wire::AuthRoleListRequest {})).await;
    for name in roles.expect("root may list").into_inner().roles {
        let role = client.role_get(root.signed(wire::AuthRoleGetRequest { role: name.clone() }));
        lines.push(format!("{name}: {:?}", role.await.expect("it is listed").into_inner().perm));
    }
    lines
}

//! The Watch service: streams on which a client can watch many ranges at once. `quorate_kv`'s hub
//! decides which watcher gets which events. This module has the tasks that run a hub on each
//! client thread, and the streams.
//!
//! ```text
//!   client --requests--> stream --requests--> +------------+ --pulls--> state machine,
//!                                             | hub's task |            history thread
//!   client <--messages-- stream <-responses-- +------------+ <-slices--
//! ```
//!
//! A slow client delays only itself, and uses a bounded amount of memory: while its outbox is full,
//! the hub reads no events for it, and its requests are not read either.
//!
//! The service is written by hand, because tonic's generated one would encode each event again for
//! every watcher (`encode.rs`).

mod encode;
mod hub;
mod hubs;
mod own;
mod permissions;
mod stream;

use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_kv::{KeyRange, Revision, WatchId, WatchRequest};
use quorate_store_service::Gate;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::{Request, Response, Status, Streaming};

use self::encode::WatchCodec;
pub(super) use self::hubs::Hubs;
pub(super) use self::own::OwnWatch;
use self::stream::Client;
use self::stream::Responses;
use super::callers::Caller;
use super::error::{Reply, to_status};
use super::gate::{EtcdGate, Leader};
use crate::proto::etcdserverpb as wire;

/// The service.
#[derive(Clone)]
pub(super) struct WatchServer {
    hubs: Arc<Hubs>,
    gate: Arc<Gate>,
    message_bytes_max: usize,
}

impl WatchServer {
    /// The tasks of the hubs end with the member, or with the last handle to them.
    pub(super) fn start(gate: Arc<Gate>, message_bytes_max: usize) -> Self {
        Self { hubs: Hubs::start(Arc::clone(&gate)), gate, message_bytes_max }
    }

    /// The hubs, for watches by this member itself.
    pub(super) fn hubs(&self) -> Arc<Hubs> {
        Arc::clone(&self.hubs)
    }

    async fn watch(self, request: Request<Streaming<wire::WatchRequest>>) -> Reply<Responses> {
        let leader = Leader::of(request.metadata());
        // As in etcd, an invalid token ends only the watchers, each with its reason.
        let (caller, token) = (Caller::of(&request), request.extensions().get().cloned());
        let requests = self.gate.check_metadata(request).await?;
        let responses = Responses::open(
            self.hubs.local(),
            self.gate,
            requests,
            Client { caller, token, leader },
        )
        .await
        .map_err(to_status)?;
        Ok(Response::new(responses))
    }
}

impl NamedService for WatchServer {
    const NAME: &'static str = "etcdserverpb.Watch";
}

impl Service<http::Request<Body>> for WatchServer {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let server = self.clone();
        Box::pin(async move {
            if request.uri().path() != "/etcdserverpb.Watch/Watch" {
                return Ok(Status::unimplemented("unknown service or method").into_http());
            }
            let bytes_max = server.message_bytes_max;
            let mut grpc = Grpc::new(WatchCodec)
                .max_decoding_message_size(bytes_max)
                .send_compressed(CompressionEncoding::Gzip);
            Ok(grpc.streaming(WatchMethod(server), request).await)
        })
    }
}

struct WatchMethod(WatchServer);

impl StreamingService<wire::WatchRequest> for WatchMethod {
    type Response = encode::Message;
    type ResponseStream = Responses;
    type Future = BoxFuture<Response<Responses>, Status>;

    fn call(&mut self, request: Request<Streaming<wire::WatchRequest>>) -> Self::Future {
        Box::pin(self.0.clone().watch(request))
    }
}

/// A client's request on a stream.
#[derive(Debug)]
enum StreamRequest {
    Create(Caller, WatchRequest),
    Cancel(WatchId),
    Progress,
}

impl StreamRequest {
    /// `None` for kinds that this version does not know. They are ignored, as by etcd.
    fn of(request: wire::WatchRequest, caller: &Caller) -> Option<Self> {
        use wire::watch_request::RequestUnion;
        Some(match request.request_union? {
            RequestUnion::CreateRequest(create) => {
                Self::Create(caller.clone(), watch_request(&create))
            }
            RequestUnion::CancelRequest(cancel) => Self::Cancel(WatchId(cancel.watch_id)),
            RequestUnion::ProgressRequest(_) => Self::Progress,
        })
    }
}

fn watch_request(create: &wire::WatchCreateRequest) -> WatchRequest {
    use wire::watch_create_request::FilterType;
    let filters = |filter: FilterType| create.filters.contains(&i32::from(filter));
    WatchRequest {
        id: WatchId(create.watch_id),
        range: KeyRange { key: create.key.to_vec(), range_end: create.range_end.to_vec() },
        start: Revision(create.start_revision),
        previous: create.prev_kv,
        fragment: create.fragment,
        progress_notify: create.progress_notify,
        no_put: filters(FilterType::Noput),
        no_delete: filters(FilterType::Nodelete),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_keeps_every_field() {
        let create = wire::WatchCreateRequest {
            key: "a".into(),
            range_end: "b".into(),
            start_revision: 7,
            progress_notify: true,
            filters: vec![1, 5],
            prev_kv: true,
            watch_id: 3,
            fragment: true,
        };
        let expected = WatchRequest {
            id: WatchId(3),
            range: KeyRange { key: b"a".to_vec(), range_end: b"b".to_vec() },
            start: Revision(7),
            previous: true,
            fragment: true,
            progress_notify: true,
            no_put: false,
            no_delete: true,
        };
        assert_eq!(watch_request(&create), expected);
        let no_puts = wire::WatchCreateRequest { filters: vec![0], ..create };
        assert!(watch_request(&no_puts).no_put);
    }
}

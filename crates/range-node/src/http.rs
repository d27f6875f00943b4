//! The HTTP port: health, status and metrics. These need no login, so they show no keys or values.
//! The serving layer gets all other requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use http_body_util::combinators::{BoxBody, UnsyncBoxBody};
use hyper::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ALLOW, CONTENT_TYPE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use quorate_net::socket::{self, owner::OtherEnd};
use quorate_net::tls::Stream;
use quorate_process::browser::Names;
use quorate_process::keep_alive::{self, RequestBody};
use quorate_range_cluster::{Node, Status};
use quorate_range_placement::NodeState;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::founding::Standing;
use crate::health::{self, Question};
use crate::port::Visitor;
use crate::shared::{Shared, State};
use crate::tasks::in_pool;

const TLS_TIMEOUT: Duration = Duration::from_secs(10);
const HEAD_BYTES_MAX: usize = 16 << 10;
const STREAMS_MAX: u32 = 16;
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A request for the serving layer.
pub struct HttpRequest {
    /// Its body is unread. The serving layer must limit its size.
    pub request: Request<BoxBody<Bytes, hyper::Error>>,
    /// The client, or its proxy.
    pub from: socket::Address,
    /// Whether the connection has TLS.
    pub is_encrypted: bool,
    /// The client's socket, if it has connected from loopback.
    pub other_end: Option<OtherEnd>,
}

/// A body that may be streamed.
pub type HttpBody = UnsyncBoxBody<Bytes, std::io::Error>;
/// The serving layer's answer.
pub type HttpResponse = Response<HttpBody>;

/// Handles a connection.
pub(crate) async fn serve(shared: Arc<Shared>, visitor: Visitor) {
    let from = visitor.from.clone();
    let Ok(Ok(stream)) = timeout(TLS_TIMEOUT, visitor.into_stream()).await else { return };
    let is_encrypted = !matches!(stream, Stream::Plain(_));
    let is_local = matches!(from, socket::Address::Tcp(it) if it.ip().to_canonical().is_loopback());
    let other_end = is_local.then(|| OtherEnd::of(stream.socket()).ok()).flatten();
    let names = match stream.socket().local_address() {
        Some(socket::Address::Tcp(local)) if !is_encrypted => Names::of_plain(local.ip()),
        _ => Names::Any,
    };
    let service = service_fn(|request| {
        let (request, remainder) = keep_alive::watch(request);
        let request = request.map(RequestBody::boxed);
        let request = HttpRequest { request, from: from.clone(), is_encrypted, other_end };
        let responding = respond(Arc::clone(&shared), request, names);
        async move {
            let response = responding.await;
            Ok::<_, !>(match remainder {
                Some(remainder) => remainder.settle(response).await,
                None => response,
            })
        }
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().max_buf_size(HEAD_BYTES_MAX).http2().max_concurrent_streams(STREAMS_MAX);
    // A broken connection concerns only its client.
    let _ = server.serve_connection(TokioIo::new(stream), service).await;
}

async fn respond(shared: Arc<Shared>, asked: HttpRequest, names: Names) -> HttpResponse {
    if let Err(refusal) = shared.sites.check(&asked.request, names) {
        return refusal.response().map(whole);
    }
    let render: fn(&Shared, &State) -> HttpResponse = match asked.request.uri().path() {
        "/livez" => |_, _| json_page(StatusCode::OK, &json!({ "live": true })),
        "/readyz" => |shared, state| verdict(shared, state, Question::Readiness),
        "/health" => |shared, state| verdict(shared, state, Question::Health),
        "/status" => |_, state| json_page(StatusCode::OK, &status(state)),
        "/metrics" => {
            |shared, state| page(StatusCode::OK, OPEN_METRICS, shared.metrics.render(shared, state))
        }
        _ => {
            return Arc::clone(&shared.serving_layer).http(asked).await.unwrap_or_else(|| {
                let error = "use /livez, /readyz, /health, /status or /metrics";
                json_page(StatusCode::NOT_FOUND, &json!({ "error": error }))
            });
        }
    };
    if !matches!(*asked.request.method(), Method::GET | Method::HEAD) {
        return json_page(StatusCode::METHOD_NOT_ALLOWED, &json!({ "error": "use GET" }));
    }
    let state = shared.state().clone();
    let origin = shared.sites.allowed_origin(asked.request.headers());
    // A page about many ranges would delay the core.
    let mut response = in_pool(move || render(&shared, &state)).await;
    if let Some(origin) = origin {
        response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    }
    response
}

fn verdict(shared: &Shared, state: &State, question: Question) -> HttpResponse {
    let reasons = health::reasons(state, &*shared.serving_layer, question);
    let code = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    json_page(code, &json!({ "ready": reasons.is_empty(), "reasons": reasons }))
}

fn json_page(code: StatusCode, body: &Value) -> HttpResponse {
    page(code, "application/json", format!("{body}\n"))
}

fn page(code: StatusCode, kind: &'static str, body: String) -> HttpResponse {
    let head = Response::builder().status(code).header(CONTENT_TYPE, kind);
    head.header(ALLOW, "GET, HEAD").body(whole(body)).expect("the headers are valid")
}

fn whole(body: String) -> HttpBody {
    body.map_err(|never| match never {}).boxed_unsync()
}

/// Asks no other node, so it works without a quorum.
pub(crate) fn status(state: &State) -> Value {
    let Standing::Founded(roster) = &state.profile.standing else {
        return json!({ "cluster": null, "node": null, "nodes": [], "ranges": [] });
    };
    let open = state.serving_node().map(|node| (node, node.status()));
    let nodes = roster.nodes.iter().map(|record| {
        let peer = open.as_ref().and_then(|(_, status)| status.nodes.get(&record.number));
        json!({
            "id": record.number,
            "address": record.address,
            "zone": record.zone,
            "state": match record.state {
                NodeState::Active => "active",
                NodeState::Decommissioning => "decommissioning",
                NodeState::Lost => "lost",
            },
            "reachable": peer.is_some_and(|peer| peer.boot.is_some()),
            "disk_full": peer.is_some_and(|peer| peer.is_disk_full),
        })
    });
    json!({
        "cluster": format!("{:016x}", roster.cluster),
        "node": state.file.seat().map(|seat| seat.number),
        "nodes": Vec::from_iter(nodes),
        "ranges": open.map(|(node, status)| ranges(node, &status)).unwrap_or_default(),
    })
}

fn ranges(node: &Node, status: &Status) -> Vec<Value> {
    let applied =
        BTreeMap::from_iter(node.states().all().into_iter().map(|it| (it.descriptor.id, it)));
    let lost = BTreeSet::from_iter(status.without_quorum.iter().map(|it| it.range));
    let ranges = status.replicas.iter().map(|replica| {
        let id = replica.descriptor.id;
        json!({
            "id": id,
            "replicas": Vec::from_iter(replica.descriptor.nodes()),
            "learners": replica.descriptor.learners,
            "leader": replica.leader,
            "term": replica.term,
            "has_quorum": !lost.contains(&id),
            "applied_index": applied.get(&id).map(|applied| applied.last.index.0),
            "bytes": applied.get(&id).map(|applied| applied.state.bytes()),
        })
    });
    ranges.collect()
}

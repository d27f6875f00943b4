//! The HTTP port: health, status and metrics. It has no users, so it shows no keys or values.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ALLOW, CONTENT_TYPE};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use quorate_range_cluster::{Node, Status};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::founding::Standing;
use crate::health;
use crate::port::Visitor;
use crate::shared::{Shared, State};
use crate::tasks::in_pool;

const TLS_TIMEOUT: Duration = Duration::from_secs(10);
const HEAD_BYTES_MAX: usize = 16 << 10;
const STREAMS_MAX: u32 = 4;
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Handles a connection.
pub(crate) async fn serve(shared: Arc<Shared>, visitor: Visitor) {
    let Ok(Ok(stream)) = timeout(TLS_TIMEOUT, visitor.into_stream()).await else { return };
    let service = service_fn(|request: Request<_>| {
        let (shared, request) = (Arc::clone(&shared), request.map(drop));
        // A page about many ranges would delay the core.
        async move { Ok::<_, Infallible>(in_pool(move || respond(&shared, &request)).await) }
    });
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().max_buf_size(HEAD_BYTES_MAX).http2().max_concurrent_streams(STREAMS_MAX);
    // A broken connection concerns only its client.
    let _ = server.serve_connection(TokioIo::new(stream), service).await;
}

fn respond(shared: &Shared, request: &Request<()>) -> Response<String> {
    let state = shared.state().clone();
    let (code, body) = match request.uri().path() {
        _ if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            (StatusCode::METHOD_NOT_ALLOWED, json!({ "error": "use GET" }))
        }
        "/livez" => (StatusCode::OK, json!({ "live": true })),
        "/readyz" | "/health" => {
            let reasons = health::reasons(&state, &*shared.guest);
            let code =
                if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            (code, json!({ "ready": reasons.is_empty(), "reasons": reasons }))
        }
        "/status" => (StatusCode::OK, status(&state)),
        "/metrics" => {
            return page(StatusCode::OK, OPEN_METRICS, shared.metrics.render(shared, &state));
        }
        _ => {
            let error = "use /livez, /readyz, /health, /status or /metrics";
            (StatusCode::NOT_FOUND, json!({ "error": error }))
        }
    };
    page(code, "application/json", format!("{body}\n"))
}

fn page(code: StatusCode, kind: &'static str, body: String) -> Response<String> {
    let head = Response::builder().status(code).header(CONTENT_TYPE, kind);
    head.header(ALLOW, "GET, HEAD").body(body).expect("the headers are valid")
}

/// Asks no other node, so it works without a quorum.
fn status(state: &State) -> Value {
    let Standing::Founded(roster) = &state.profile.standing else {
        return json!({ "cluster": null, "node": null, "nodes": [], "ranges": [] });
    };
    let open = state.node().map(|node| (node, node.status()));
    let nodes = roster.nodes.iter().map(|record| {
        let peer = open.as_ref().and_then(|(_, status)| status.nodes.get(&record.number));
        json!({
            "id": record.number,
            "address": record.address,
            "zone": record.zone,
            "reachable": peer.is_some_and(|peer| peer.boot.is_some()),
            "disk_full": peer.is_some_and(|peer| peer.is_disk_full),
        })
    });
    json!({
        "cluster": format!("{:016x}", roster.cluster),
        "node": state.profile.number_in(roster).ok(),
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
            "leader": replica.leader,
            "term": replica.term,
            "has_quorum": !lost.contains(&id),
            "applied_index": applied.get(&id).map(|applied| applied.last.index.0),
            "bytes": applied.get(&id).map(|applied| applied.state.bytes()),
        })
    });
    ranges.collect()
}

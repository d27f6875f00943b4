//! Serves the ports of Consul's API for gRPC, at which Envoy gets its configuration.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::FutureExt as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_consul::{Consul, GrpcListener};
use quorate_net::threads::Spawner;
use quorate_process::browser::{Names, Sites};

use super::connections::{ClientConnection, ConnectionLimit, PingIntervals, Port, Security};

/// Concurrent streams of a connection. Envoy needs one.
const STREAMS_MAX: u32 = 4;
/// Ends the stream of an Envoy that has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(30);

/// Serves a port until the future is dropped. A stop waits for no stream: Envoy keeps its
/// configuration, and connects again.
pub(super) async fn serve(
    consul: Arc<Consul>,
    port: GrpcListener,
    limit: ConnectionLimit,
    spawner: Spawner,
) {
    let security = Security { plain: port.tls.is_none(), tls: port.tls, names_users: false };
    let any_pings = PingIntervals { plain_min_ms: 0, tls_min_ms: 0 };
    let serve = move |connection| serve_connection(Arc::clone(&consul), connection).boxed();
    Port::new(security, limit, any_pings).serve(port.listener, &spawner, pending(), serve).await;
}

async fn serve_connection(consul: Arc<Consul>, connection: ClientConnection) {
    let service = service_fn(move |request: Request<Incoming>| {
        // A browser reaches this port only with TLS, and no page has a use for it.
        match Sites::default().check(&request, Names::Any) {
            Ok(()) => Arc::clone(&consul).answer_grpc(request.map(Body::new)).boxed(),
            Err(refusal) => ready(refusal.response().map(Body::from)).boxed(),
        }
        .map(Ok::<_, !>)
    });
    let mut http2 = Builder::new(TokioExecutor::new());
    http2
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(PING_INTERVAL);
    if let Err(error) = http2.serve_connection(TokioIo::new(connection), service).await {
        tracing::debug!(%error, "gRPC connection failed");
    }
}

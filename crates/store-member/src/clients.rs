//! Serves the ports for clients. As in etcd, one port serves both gRPC and HTTP pages, unless HTTP
//! has its own ports. Metrics ports serve only metrics and health checks.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use quorate_api::etcd::{CountedServices, DirectCalls, Probe};
use quorate_api::gateway;
use quorate_api::http::{Access, Site, client_pages, metrics_pages};
use quorate_api::traces::RequestTracer;
use quorate_console::consul_pages;
use quorate_consul::{Consul, Visitor};
use quorate_net::socket::Listener;
use quorate_net::threads::Spawner;
use quorate_process::keep_alive;
use quorate_raft_runtime::Handle;
use quorate_replica::Readiness;
use quorate_store_service::machine::KvMachine;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::codegen::Service as _;
use tonic::codegen::http::{Request, Response, Version, header};
use tonic::service::Routes;

use super::connections::{
    ClientConnection, ConnectionInfo, ConnectionLimit, PingIntervals, Port, Security,
};
use crate::browsers::{BrowserGuard, listed_sites};
use crate::config::{ConnectionOptions, ServerConfig};
use crate::{Run, console};

/// Maximum size of a request's headers, as in gRPC's library in Go. They may contain long tokens.
const HEADER_BYTES_MAX: u32 = 16 << 20;
/// Calls of a connection that may wait to be cancelled, after the member was busy or paused. Beyond
/// that, the connection ends, and with it all its watches.
const CANCELLED_CALLS_MAX: usize = 100_000;
/// How long a stopping member waits for the first request of a new connection. A client that has
/// just connected does not expect the connection to close.
const FIRST_REQUEST_WAIT_MAX: Duration = Duration::from_millis(250);

/// Prefix of the content type of gRPC requests.
const GRPC: &[u8] = b"application/grpc";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    /// gRPC and HTTP pages.
    Both,
    /// Only gRPC, because HTTP has its own ports.
    Grpc,
    /// Only HTTP pages.
    Http,
    /// Only metrics and health checks.
    Metrics,
    /// Only Consul's API.
    Consul,
}

impl Traffic {
    /// The limits for pings. gRPC's rule holds where etcd uses gRPC's own server. On a TLS port for
    /// both HTTP and gRPC, it uses Go's HTTP server, which answers every ping.
    fn ping_intervals(self, min_ms: u64) -> PingIntervals {
        let tls_min_ms = if self == Self::Grpc { min_ms } else { 0 };
        PingIntervals { plain_min_ms: min_ms, tls_min_ms }
    }
}

pub(super) struct ClientListener {
    pub(super) listener: Listener,
    pub(super) traffic: Traffic,
    pub(super) security: Security,
}

/// All services for clients. Cheap to clone.
#[derive(Clone)]
pub(super) struct ClientServices {
    services: CountedServices,
    pub(super) site: Site,
    pub(super) consul: Option<Arc<Consul>>,
    access: Access,
    /// The JSON API and the console.
    pages: Router,
    spawner: Spawner,
}

impl ClientServices {
    pub(super) fn new(
        Run { config, info, metrics, damage, spawner, .. }: &Run<'_>,
        handle: &Handle<KvMachine>,
        routes: Routes,
        direct: DirectCalls,
        tracer: Option<RequestTracer>,
    ) -> Self {
        let probe = Probe::new(handle.clone(), Arc::clone(info));
        let site = Site { probe, metrics: Arc::clone(metrics), commit: quorate_version::commit() };
        let console = console::pages(config, direct.backend(), site.clone(), damage.clone());
        let router = routes.into_axum_router();
        let router = router.fallback(async || {
            Status::unimplemented("unknown service or method").into_http::<Body>()
        });
        let services = CountedServices::new(router, Arc::clone(metrics))
            .with_direct_calls(direct)
            .traced(tracer);
        let limits = &info.limits;
        let message_bytes_max =
            limits.request_bytes_max.saturating_add(limits.message_overhead_bytes);
        let http = &config.http;
        let gateway = http.gateway.then(|| gateway::pages(services.clone(), message_bytes_max));
        let pages = gateway.unwrap_or_default().merge(console);
        let access = Access(listed_sites(config));
        Self { services, site, consul: None, access, pages, spawner: (*spawner).clone() }
    }

    fn front(&self, traffic: Traffic, security: &Security) -> Front {
        // A port with and without TLS checks host names like a plain one.
        let secure = !security.plain;
        let pages = || {
            client_pages(self.site.clone(), self.access.clone(), secure, Some(self.pages.clone()))
        };
        let services = Some(self.services.clone());
        let (services, pages) = match traffic {
            Traffic::Both => (services, pages()),
            Traffic::Grpc => (services, Router::new()),
            Traffic::Http => (None, pages()),
            Traffic::Metrics => (None, metrics_pages(self.site.clone())),
            Traffic::Consul => (None, consul_pages()),
        };
        Front {
            services,
            pages,
            consul: self.consul.clone().filter(|_| traffic == Traffic::Consul),
            hosts: (!secure && traffic == Traffic::Consul).then(|| Arc::new(self.access.clone())),
            browsers: BrowserGuard::new(Arc::clone(&self.access.0), security),
            visitor: None,
        }
    }
}

/// Separates gRPC from other requests by the content type. The HTTP version would not do: with TLS,
/// browsers use HTTP/2 as well.
#[derive(Clone)]
struct Front {
    services: Option<CountedServices>,
    pages: Router,
    consul: Option<Arc<Consul>>,
    /// The hosts that Consul's API serves without TLS. The pages check their own.
    hosts: Option<Arc<Access>>,
    browsers: BrowserGuard,
    /// The current connection, for the limits of Consul's API.
    visitor: Option<Visitor>,
}

impl Front {
    async fn answer(
        &self,
        mut request: Request<Body>,
        (served_at, name): &ConnectionInfo,
    ) -> Response<Body> {
        let content = request.headers().get(header::CONTENT_TYPE);
        let is_grpc = content.is_some_and(|content| content.as_bytes().starts_with(GRPC));
        // Browsers use HTTP/2 only with TLS, and need our consent for this content type.
        if !(is_grpc && request.version() == Version::HTTP_2)
            && let Some(refusal) = self.browsers.refuse(&request, served_at, self.consul.as_deref())
        {
            return refusal;
        }
        if is_grpc && let Some(services) = &self.services {
            return services.serve(request, served_at, name).await;
        }
        if let Some(consul) = &self.consul {
            if let Some(refusal) = self.hosts.as_ref().and_then(|it| it.refuse_host(&request)) {
                return refusal;
            }
            if !(is_consul_page(request.uri().path()) && consul.has_ui()) {
                request.extensions_mut().insert(name.clone());
                self.visitor.clone().map(|visitor| request.extensions_mut().insert(visitor));
                // Boxed, because it would enlarge the future of every request.
                return Box::pin(Arc::clone(consul).answer(request)).await;
            }
        }
        let Ok(page) = self.pages.clone().call(request).await;
        page
    }

    /// Serves a connection until it ends. A member that stops accepts no new requests on it.
    async fn serve(
        mut self,
        connection: ClientConnection,
        options: ConnectionOptions,
        stopping: watch::Receiver<bool>,
    ) {
        self.visitor = self.consul.as_ref().map(|consul| consul.visitor(connection.remote));
        let shared = Arc::new((self, connection.info()));
        let (first_request, opened) = (Notify::new(), Instant::now());
        let service = service_fn(|request: Request<Incoming>| {
            first_request.notify_one();
            let shared = Arc::clone(&shared);
            let (request, remainder) = keep_alive::watch(request);
            // Boxed, because hyper and tokio move the future several times.
            Box::pin(async move {
                let (front, info) = &*shared;
                let response = front.answer(request.map(Body::new), info).await;
                Ok::<_, !>(match remainder {
                    Some(remainder) => remainder.settle(response).await,
                    None => response,
                })
            })
        });
        let mut protocols = protocols(options);
        // Scripts look for `X-Consul-Index` in this spelling.
        protocols.http1().title_case_headers(shared.0.consul.is_some());
        let mut serving =
            pin!(protocols.serve_connection_with_upgrades(TokioIo::new(connection), service));
        let stop = async {
            stopped(stopping).await;
            let _ = timeout_at(opened + FIRST_REQUEST_WAIT_MAX, first_request.notified()).await;
        };
        let ended = tokio::select! {
            ended = &mut serving => ended,
            () = stop => {
                serving.as_mut().graceful_shutdown();
                serving.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "client connection failed");
        }
    }
}

fn is_consul_page(path: &str) -> bool {
    path == "/ui" || path.starts_with("/ui/")
}

/// The settings of HTTP/1.1 and HTTP/2.
fn protocols(options: ConnectionOptions) -> Builder<TokioExecutor> {
    let mut protocols = Builder::new(TokioExecutor::new());
    // With a timer, clients have 30 seconds to send the head of a request.
    protocols.http1().timer(TokioTimer::new());
    protocols
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(options.streams_max)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_pending_accept_reset_streams(CANCELLED_CALLS_MAX)
        // As in tonic's server: refused requests do not end a connection.
        .max_local_error_reset_streams(None)
        // hyper derives its limit for waiting small messages from this. With the default, a client
        // with thousands of concurrent requests would be disconnected.
        .initial_connection_window_size(options.waiting_bytes_max)
        .keep_alive_interval(Duration::from_millis(options.keepalive_interval_ms))
        .keep_alive_timeout(Duration::from_millis(options.keepalive_timeout_ms));
    protocols
}

/// Serves a port from when the member admits clients until it stops, then finishes the current
/// requests. Earlier connections wait, except on metrics ports, which are served at once.
pub(super) async fn serve_clients(
    port: ClientListener,
    limit: ConnectionLimit,
    options: ConnectionOptions,
    services: ClientServices,
    mut readiness: watch::Receiver<Readiness>,
    mut stopping: watch::Receiver<bool>,
) {
    if port.traffic != Traffic::Metrics {
        let admitted = tokio::select! {
            admitted = readiness.wait_for(|of| *of != Readiness::Waiting) => admitted.is_ok(),
            _ = stopping.wait_for(|&stop| stop) => false,
        };
        if !admitted {
            return;
        }
    }
    let front = services.front(port.traffic, &port.security);
    serve_port(front, &services.spawner, port, limit, options, stopping).await;
}

/// Serves a port for Consul's API of an agent that has no member.
pub(super) async fn serve_consul(
    consul: Arc<Consul>,
    port: ClientListener,
    limit: ConnectionLimit,
    config: ServerConfig,
    stopping: watch::Receiver<bool>,
) {
    let access = Access(listed_sites(&config));
    let browsers = BrowserGuard::new(Arc::clone(&access.0), &port.security);
    let hosts = port.security.plain.then(|| Arc::new(access));
    let front = Front {
        services: None,
        pages: consul_pages(),
        consul: Some(consul),
        hosts,
        browsers,
        visitor: None,
    };
    serve_port(front, &Spawner::default(), port, limit, config.connections, stopping).await;
}

async fn serve_port(
    front: Front,
    spawner: &Spawner,
    ClientListener { listener, traffic, security }: ClientListener,
    limit: ConnectionLimit,
    options: ConnectionOptions,
    stopping: watch::Receiver<bool>,
) {
    let pings = traffic.ping_intervals(options.ping_interval_min_ms);
    let stop = stopped(stopping.clone());
    let serve = move |connection| front.clone().serve(connection, options, stopping.clone());
    Port::new(security, limit, pings).serve(listener, spawner, stop, serve).await;
}

async fn stopped(mut stopping: watch::Receiver<bool>) {
    let _ = stopping.wait_for(|&stop| stop).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Idle clients were disconnected for their pings, and connected again for ever.
    #[test]
    fn pings_are_not_limited_on_tls_ports_that_also_serve_http() {
        let pings = |traffic: Traffic| traffic.ping_intervals(5000);
        let limited = PingIntervals { plain_min_ms: 5000, tls_min_ms: 5000 };
        assert_eq!(pings(Traffic::Grpc), limited);
        assert_eq!(pings(Traffic::Both), PingIntervals { tls_min_ms: 0, ..limited });
    }
}

//! The HTTP pages of a member: health probes, version and metrics. As in etcd, the client ports
//! serve all of them, and the metrics ports serve probes and metrics, so that a probe needs no
//! certificate.

mod access;
mod health;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use quorate_store_service::metrics::to_plain_text;

pub use access::Access;
pub use quorate_store_service::Site;

use crate::etcd::storage_version;
use crate::machine::FORMAT_LEVEL;

/// The pages of a client port; `gateway` serves `/v3/`.
pub fn client_pages(site: Site, access: Access, secure: bool, gateway: Option<Router>) -> Router {
    let pages = Router::new()
        .route("/version", any(version))
        .route("/debug/vars", any(debug_vars))
        .with_state(site.clone())
        .merge(probe_pages(site))
        .route_layer(from_fn(only_get))
        .merge(gateway.unwrap_or_default())
        .fallback(not_found);
    // Access is checked before the page is looked up.
    Router::new()
        .fallback_service(pages)
        .layer(from_fn_with_state((Arc::new(access), secure), access::check))
}

/// The pages of a metrics port.
pub fn metrics_pages(site: Site) -> Router {
    probe_pages(site).route_layer(from_fn(only_get)).fallback(not_found)
}

fn probe_pages(site: Site) -> Router {
    let pages = Router::new().route("/metrics", any(metrics)).with_state(site.clone());
    pages.merge(health::pages(site))
}

/// Plain text in the form of Go's `http.Error`.
fn plain_text(status: StatusCode, text: impl std::fmt::Display) -> Response {
    let mut response = (status, format!("{text}\n")).into_response();
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, nosniff);
    response
}

/// Refuses methods other than GET.
async fn only_get(request: Request, next: Next) -> Response {
    if request.method() == Method::GET {
        return next.run(request).await;
    }
    let mut response = plain_text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
    response
}

async fn not_found() -> Response {
    plain_text(StatusCode::NOT_FOUND, "404 page not found")
}

async fn version(State(site): State<Site>) -> Response {
    let version = &site.probe.info().emulated_version;
    let minor = storage_version(version);
    // The fields have etcd's order, because some tools compare the text.
    json(format!(r#"{{"etcdserver":"{version}","etcdcluster":"{minor}","storage":"{minor}"}}"#))
}

/// The variables that tools for Go programs expect.
async fn debug_vars(State(site): State<Site>) -> Response {
    let status = site.probe.status();
    // The page needs no login, and any argument may be a secret, such as that of Consul's `-hcl`.
    let program = std::env::args_os().next().unwrap_or_default();
    let vars = serde_json::json!({
        "cmdline": [program.to_string_lossy()],
        "quorate.build": { "version": quorate_version::VERSION, "commit": site.commit },
        "raft.status": {
            "id": format!("{:x}", status.id.0),
            "term": status.role.term.0,
            "lead": format!("{:x}", status.role.leader.map_or(0, |leader| leader.0)),
            "commit": status.commit.0,
            "applied": status.applied.0,
        },
        "quorate.format_level": {
            "known": FORMAT_LEVEL,
            "used": site.probe.used_format_level().await.ok(),
        },
    });
    json(format!("{vars:#}\n"))
}

fn json(body: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

async fn metrics(headers: HeaderMap, State(site): State<Site>) -> Response {
    let text = site.scrape().await;
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let (kind, text) = match accepted {
        Some(accepted) if accepted.contains("application/openmetrics-text") => {
            ("application/openmetrics-text; version=1.0.0; charset=utf-8", text)
        }
        _ => ("text/plain; version=0.0.4; charset=utf-8", to_plain_text(&text)),
    };
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

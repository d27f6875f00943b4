//! The rules that hold for every endpoint: paths, methods, tokens, consistency and headers.

mod cached;
mod parameters;
mod routes;
mod visitors;

use std::sync::Arc;
use std::time::Instant;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use quorate_consul_catalog::acl::Rights;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::threads::client_runtime;
use serde_json::Value;
use tokio::task::JoinSet;

use self::routes::Route;
pub use self::visitors::Visitor;
use crate::access;
use crate::consul::Consul;
use crate::exchange::{Answer, Blocking, Call, Reply, with_leader_headers};
use crate::remote::relay::{HELD_HEADER, relay};

impl Consul {
    /// Answers an HTTP request. A verified client certificate is an extension of the type
    /// [`quorate_store_service::CertificateName`], and the client's address one of the type [`Visitor`].
    pub async fn answer(self: Arc<Self>, mut request: Request<Body>) -> Response<Body> {
        let (settings, began) = (self.settings(), Instant::now());
        if !settings.discovery_max_stale.is_zero() {
            parameters::add_max_stale(&mut request, settings.discovery_max_stale.0);
        }
        let mut response = match visitors::refuse(&settings, &request) {
            Some(reply) => reply.response,
            None => Arc::clone(&self).answer_without_filters(request).await,
        };
        response.headers_mut().extend(settings.http_config.headers().expect("they were checked"));
        self.tallies.http.note(began);
        response
    }

    /// The site whose pages `http_config.response_headers` allows, or `*`.
    pub fn allowed_origin(&self) -> Option<String> {
        let headers = self.settings().http_config.headers().ok()?;
        Some(headers.get("access-control-allow-origin")?.to_str().ok()?.to_owned())
    }

    /// Whether the host may serve the web page.
    pub fn has_ui(&self) -> bool {
        self.settings().has_ui()
    }

    /// For requests that did not arrive at this agent's ports, whose rules do not apply to them.
    pub(crate) async fn answer_without_filters(
        self: Arc<Self>,
        request: Request<Body>,
    ) -> Response<Body> {
        route(self, request).await.unwrap_or_else(Reply::from).response
    }

    /// Reads a path below `/v1/` for the agent itself. Returns the result and its index.
    pub(crate) async fn read(
        self: &Arc<Self>,
        path: String,
        token: String,
    ) -> Result<(Value, u64), Refusal> {
        let request =
            Request::get(format!("/v1/{path}")).header("x-consul-token", token).body(Body::empty());
        let (head, body) = Arc::clone(self)
            .answer_without_filters(request.map_err(Refusal::bad)?)
            .await
            .into_parts();
        let bytes = to_bytes(body, usize::MAX).await.map_err(Refusal::failed)?;
        match head.headers.get("x-consul-index").and_then(|it| it.to_str().ok()?.parse().ok()) {
            // A missing key has an index, but no body.
            Some(index) => Ok((serde_json::from_slice(&bytes).unwrap_or_default(), index)),
            None => Err(Refusal::new(head.status, String::from_utf8_lossy(&bytes))),
        }
    }
}

async fn route(consul: Arc<Consul>, request: Request<Body>) -> Answer {
    let path = percent_decode_str(request.uri().path()).decode_utf8();
    let path = path.ok().filter(|path| !path.contains(char::is_control));
    let path = path.ok_or_else(|| Refusal::bad("The path must be printable UTF-8"))?;
    if let Some(mut location) = cleaned(request.uri().path()) {
        location.extend(request.uri().query().map(|query| format!("?{query}")));
        return Ok(Reply::empty()
            .status(StatusCode::MOVED_PERMANENTLY)
            .header("location", location));
    }
    if path == "/" {
        // Health checks of load balancers ask for this page.
        return Ok(Reply::text("Consul Agent"));
    }
    let routes = routes::find(&path)?;
    let Some(route) = routes.iter().find(|route| route.method == request.method()) else {
        let allowed: String = routes.iter().map(|route| format!(",{}", route.method)).collect();
        let reply = match request.method() {
            &Method::OPTIONS => Reply::empty(),
            method => Reply::text(format!("method {method} not allowed"))
                .status(StatusCode::METHOD_NOT_ALLOWED),
        };
        return Ok(reply.header("allow", format!("OPTIONS{allowed}")));
    };
    let name = path[route.path.len()..].to_owned();
    if consul.is_server() || !consul.settings().server {
        consul.agent.started().await;
    }
    let uri = request.uri().clone();
    let mut call = Call::new(consul, request, name, route.is_local())?;
    call.serves_proxies = route.serves_proxies();
    parameters::check(&call, route)?;
    if cached::is_wanted(&call, route)
        && let Some(reply) = Box::pin(cached::answer(&call, route, &uri)).await?
    {
        return Ok(reply);
    }
    match (!call.consul.is_server() && route.needs_member()).then_some(uri) {
        // Scripts poll these while the cluster forms.
        Some(_) if call.settings.server && route.path == "/v1/status/leader" => Ok(call.json(&"")),
        Some(_) if call.settings.server && route.path == "/v1/status/peers" => {
            Ok(call.json(&[(); 0]))
        }
        Some(uri) => Ok(Reply {
            response: Box::pin(relay(&call, route.method.clone(), &uri)).await?,
            origin: None,
        }),
        None if call.relayed.is_some() && !route.needs_member() => {
            Err(Refusal::forbidden("Permission denied: an agent cannot pass this request on"))
        }
        None if route.is_local() && client_runtime().is_some() => serve_at_home(call, route).await,
        None => serve(call, route).await,
    }
}

/// Serves a request on the one thread that may use the [agent](quorate_consul_agent::Agent).
async fn serve_at_home(call: Call, route: &'static Route) -> Answer {
    // The set cancels the task if the client leaves.
    let (home, mut task) = (call.consul.home.clone(), JoinSet::new());
    task.spawn_on(serve(call, route), &home);
    task.join_next().await.expect("the set has a task").map_err(Refusal::failed)?
}

/// The path without empty parts, `.` and `..`, if it has any. Go's server redirects to that.
fn cleaned(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    parts.extend(path.ends_with('/').then_some(""));
    Some(format!("/{}", parts.join("/"))).filter(|cleaned| cleaned != path)
}

async fn serve(mut call: Call, route: &Route) -> Answer {
    assert!(!route.is_local() || client_runtime().is_none(), "only one thread uses the agent");
    if call.is_stale() && call.has("consistent") {
        return Err(Refusal::bad("Cannot specify ?stale with ?consistent, conflicting semantics."));
    }
    let is_elsewhere = !["", &call.settings.datacenter].contains(&call.value("dc"));
    if is_elsewhere && !call.is_local {
        return Err(Refusal::failed("No path to datacenter"));
    }
    let (blocking, arrived) = (Blocking::of(&call)?, Instant::now());
    loop {
        let held = arrived.elapsed();
        call.exceeds_max_stale = parameters::exceeds_max_stale(&call, route);
        // A token can be revoked while its query waits.
        call.rights = match route.path {
            // A client that logs in again may still send its expired token.
            "/v1/acl/login" => access::resolve(&call.consul, "", None, call.consistency()).await?,
            // A client may already send the secret that it is about to create. It gives no rights.
            "/v1/acl/bootstrap" => match call.current_rights().await {
                Err(refusal) if refusal.status == StatusCode::FORBIDDEN => Rights::default(),
                rights => rights?,
            },
            _ => call.current_rights().await?,
        };
        let mut reply = match (route.endpoint)(&call).await {
            Err(refusal) if refusal == Refusal::start_over() => continue,
            answer => answer?,
        };
        match reply.origin.take() {
            Some(origin) if blocking.holds(&call, &origin) => {
                drop(reply);
                blocking.wait(&call, origin).await?;
            }
            Some(origin) => {
                let reply =
                    with_read_headers(&call, route, reply.header("x-consul-index", origin.index));
                return Ok(if call.relayed.is_some() {
                    reply.header(HELD_HEADER, held.as_micros())
                } else {
                    reply
                });
            }
            None => {
                call.consul.tallies.of_write(route.path).inspect(|tally| tally.note(arrived));
                return Ok(reply);
            }
        }
    }
}

fn with_read_headers(call: &Call, route: &Route, reply: Reply) -> Reply {
    let reply = with_leader_headers(call, reply);
    if !routes::is_discovery(route.path) {
        return reply;
    }
    let strong = if call.has("consistent") { "consistent" } else { "leader" };
    reply.header("x-consul-effective-consistency", if call.is_stale() { "stale" } else { strong })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unclean_paths_are_redirected() {
        for path in ["/", "/v1/kv/", "/v1/kv/a/b/", "/v1/kv/a..b"] {
            assert_eq!(cleaned(path), None);
        }
        assert_eq!(cleaned("/v1/kv//a/./b/../c/").unwrap(), "/v1/kv/a/c/");
        assert_eq!(cleaned("//example.com").unwrap(), "/example.com");
    }
}

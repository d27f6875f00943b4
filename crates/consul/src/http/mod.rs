//! The rules that hold for every endpoint: paths, methods, tokens, consistency and headers.

mod routes;

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;

use self::routes::Route;
use crate::consul::Consul;
use crate::exchange::{Answer, Blocking, Call, Reply, with_leader_headers};
use crate::refusal::Refusal;

impl Consul {
    /// Answers an HTTP request. A verified client certificate is an extension of the type
    /// [`quorate_service::CertificateName`].
    pub async fn answer(self: Arc<Self>, request: Request<Body>) -> Response<Body> {
        route(self, request).await.unwrap_or_else(Reply::from).response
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
    consul.agent.started().await;
    serve(Call::new(consul, request, name, route.is_local())?, route).await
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
    if call.is_stale() && call.has("consistent") {
        return Err(Refusal::bad("Cannot specify ?stale with ?consistent, conflicting semantics."));
    }
    let is_elsewhere = !["", &call.consul.settings.datacenter].contains(&call.value("dc"));
    if is_elsewhere && !call.is_local {
        return Err(Refusal::failed("No path to datacenter"));
    }
    let blocking = Blocking::of(&call)?;
    loop {
        // A token can be revoked while its query waits.
        call.rights = call.current_rights().await?;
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
                return Ok(with_read_headers(
                    &call,
                    route,
                    reply.header("x-consul-index", origin.index),
                ));
            }
            None => return Ok(reply),
        }
    }
}

fn with_read_headers(call: &Call, route: &Route, reply: Reply) -> Reply {
    let reply = with_leader_headers(call, reply);
    if !route.path.starts_with("/v1/catalog/") && !route.path.starts_with("/v1/health/") {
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

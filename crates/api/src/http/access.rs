//! Protects the HTTP pages from web pages of other sites, which could reach a member through the
//! browser of a visitor: through a host name that points to the member (DNS rebinding), or
//! directly.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::plain_text;
use crate::gateway::is_upgrade;

const ANY: &str = "*";
const METHODS: &str = "POST, GET, OPTIONS, PUT, DELETE";
const HEADERS: &str = "accept, content-type, authorization";

/// The allowed hosts and origins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// Allowed `Host` headers of plaintext requests: `--host-whitelist`. `*` or an empty list
    /// allows any.
    pub hosts: Vec<String>,
    /// Allowed origins: `--cors`. `*` allows any.
    pub origins: Vec<String>,
}

impl Default for Access {
    fn default() -> Self {
        Self { hosts: vec![ANY.to_owned()], origins: vec![ANY.to_owned()] }
    }
}

impl Access {
    fn allows_host(&self, host: &str) -> bool {
        self.hosts.is_empty() || self.hosts.iter().any(|known| known == ANY || known == host)
    }

    /// Checks only the host of a plaintext request, for a port with other pages than etcd's.
    /// Returns the response if `--host-whitelist` refuses it.
    pub fn refuse_host(&self, request: &Request) -> Option<Response> {
        if self.allows_host(ANY) {
            return None;
        }
        match host_name(request.headers(), request.uri(), request.version()) {
            Ok(host) => (!self.allows_host(&host)).then(|| misdirected(&host)),
            Err(why) => Some(plain_text(StatusCode::BAD_REQUEST, why)),
        }
    }

    /// The allowed origin for the response.
    fn origin<'a>(&self, asked: Option<&'a str>) -> Option<&'a str> {
        if self.origins.is_empty() || self.origins.iter().any(|known| known == ANY) {
            return Some(ANY);
        }
        asked.filter(|asked| self.origins.iter().any(|known| known == asked))
    }
}

/// Passes a request on, or refuses it. `/v3beta/` is an older name of `/v3/`.
pub(super) async fn check(
    State((access, secure)): State<(Arc<Access>, bool)>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(uri) = without_beta(request.uri()) {
        *request.uri_mut() = uri;
    }
    let host = match host_name(request.headers(), request.uri(), request.version()) {
        Ok(host) => host,
        Err(why) => return plain_text(StatusCode::BAD_REQUEST, why.to_owned()),
    };
    if !secure && !access.allows_host(&host) {
        return misdirected(&host);
    }
    let asked = request.headers().get(header::ORIGIN).and_then(|value| value.to_str().ok());
    let origin = access.origin(asked).and_then(|origin| HeaderValue::from_str(origin).ok());
    let mut response = match *request.method() {
        Method::OPTIONS => StatusCode::OK.into_response(),
        // Browsers do not apply CORS to WebSockets.
        _ if asked.is_some() && origin.is_none() && is_upgrade(request.headers()) => {
            plain_text(StatusCode::FORBIDDEN, "the origin of this WebSocket is not in --cors")
        }
        _ if request.uri().path().contains("//") => without_empty_segments(request.uri()),
        _ => next.run(request).await,
    };
    if let Some(origin) = origin {
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(HEADERS));
    }
    response
}

fn misdirected(host: &str) -> Response {
    tracing::warn!(host, "rejected an HTTP request: its Host header is not in --host-whitelist");
    plain_text(StatusCode::MISDIRECTED_REQUEST, unknown_host(host))
}

/// As Go's server, redirects a client whose base URL ends with a slash.
fn without_empty_segments(uri: &Uri) -> Response {
    let segments = uri.path().split(['/', '\\']).filter(|segment| !segment.is_empty());
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    // As bytes, because `http` accepts only ASCII in a text.
    let location = format!("/{}{query}", Vec::from_iter(segments).join("/")).into_bytes();
    (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response()
}

fn without_beta(uri: &Uri) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix("/v3beta/")?;
    format!("/v3/{rest}").parse().ok()
}

/// The host of a request without its port. Ambiguous hosts are rejected (RFC 9112, 3.2).
fn host_name(headers: &HeaderMap, uri: &Uri, version: Version) -> Result<String, &'static str> {
    let mut hosts = headers.get_all(header::HOST).iter();
    let named = hosts.next();
    if hosts.next().is_some() {
        return Err("too many Host headers");
    }
    if named.is_none() && uri.authority().is_none() && version == Version::HTTP_11 {
        return Err("missing required Host header");
    }
    let named = match named.map(HeaderValue::to_str) {
        None => "",
        Some(Ok(named)) if !named.contains('@') => named,
        Some(_) => return Err("malformed Host header"),
    };
    let authority = uri.authority().map_or(named, |authority| authority.as_str());
    Ok(match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default().to_owned(),
        None => authority.split(':').next().unwrap_or_default().to_owned(),
    })
}

fn unknown_host(host: &str) -> String {
    format!(
        "the Host header {host:?} is not allowed: use HTTPS, or start the member with \
         --host-whitelist {host:?} (the check stops web pages from reaching the member through DNS \
         rebinding, CVE-2018-5702)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_origins_are_those_of_the_lists() {
        let any = Access::default();
        assert!(any.allows_host("anything"));
        assert_eq!(any.origin(None), Some("*"));
        let some = Access { hosts: vec!["a".to_owned()], origins: vec!["http://b".to_owned()] };
        assert!(some.allows_host("a") && !some.allows_host("b"));
        assert_eq!(some.origin(Some("http://b")), Some("http://b"));
        assert_eq!(some.origin(Some("http://c")), None);
        assert_eq!(some.origin(None), None);
    }

    #[test]
    fn the_host_has_no_port() {
        for (text, host) in [("a:1", "a"), ("[::1]:2379", "::1"), ("a", "a"), ("", "")] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_str(text).unwrap());
            assert_eq!(host_of(&headers, "/").as_deref(), Ok(host));
        }
    }

    fn host_of(headers: &HeaderMap, uri: &'static str) -> Result<String, &'static str> {
        host_name(headers, &Uri::from_static(uri), Version::HTTP_11)
    }

    #[test]
    fn a_host_that_could_be_two_is_none() {
        let mut headers = HeaderMap::new();
        assert_eq!(host_of(&headers, "/"), Err("missing required Host header"));
        assert_eq!(host_of(&headers, "http://a/health").as_deref(), Ok("a"));
        let old = host_name(&headers, &Uri::from_static("/"), Version::HTTP_10);
        assert_eq!(old.as_deref(), Ok(""));
        headers.append(header::HOST, HeaderValue::from_static("b"));
        assert_eq!(host_of(&headers, "http://a/health").as_deref(), Ok("a"), "the target wins");
        headers.append(header::HOST, HeaderValue::from_static("c"));
        assert_eq!(host_of(&headers, "/"), Err("too many Host headers"));
        headers.insert(header::HOST, HeaderValue::from_static("b@c"));
        assert_eq!(host_of(&headers, "/"), Err("malformed Host header"));
    }

    #[test]
    fn a_redirect_keeps_letters_beyond_ascii() {
        let response = without_empty_segments(&"//health?z\u{fc}".parse().unwrap());
        assert_eq!(response.status(), StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(response.headers()[header::LOCATION].as_bytes(), "/health?z\u{fc}".as_bytes());
    }

    #[test]
    fn the_beta_gateway_is_the_gateway() {
        let path = |text| without_beta(&Uri::from_static(text)).map(|uri| uri.to_string());
        assert_eq!(path("/v3beta/kv/put?a=b").as_deref(), Some("/v3/kv/put?a=b"));
        assert_eq!(path("/v3/kv/put"), None);
    }
}

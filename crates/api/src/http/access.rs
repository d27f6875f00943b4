//! Applies `--host-whitelist` to every client, and lets the pages of `--cors` read the answers. The
//! port has already refused [foreign pages](quorate_process::browser).

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorate_process::browser::Sites;

use super::plain_text;

const ANY: &str = "*";
const METHODS: &str = "POST, GET, OPTIONS, PUT, DELETE";
const HEADERS: &str = "accept, content-type, authorization";

/// The lists of `--host-whitelist` and `--cors`.
#[derive(Clone, Debug, Default)]
pub struct Access(pub Arc<Sites>);

impl Access {
    /// `*` or an empty list allows any host.
    fn allows_host(&self, host: &str) -> bool {
        let hosts = &self.0.hosts;
        hosts.is_empty() || hosts.iter().any(|known| known == ANY || known == host)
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
    let origin = access.0.allowed_origin(request.headers());
    let mut response = match *request.method() {
        Method::OPTIONS => StatusCode::OK.into_response(),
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
    fn hosts_are_those_of_the_list() {
        assert!(Access::default().allows_host("anything"));
        let some = Access(Arc::new(Sites { hosts: vec!["a".to_owned()], ..Sites::default() }));
        assert!(some.allows_host("a") && !some.allows_host("b"));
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

//! Chooses the proxy for a request, and opens tunnels through it.

use std::io;

use bytes::Bytes;
use http::uri::Scheme;
use http::{Request, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// The rules of `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.
#[derive(Debug)]
pub(super) struct Proxies(Matcher);

impl Proxies {
    /// As in curl and AWS's tools, a name in lower case wins.
    pub(super) fn of(variables: &[(String, String)]) -> Self {
        let find = |wanted: &str| {
            variables.iter().find(|(name, value)| name == wanted && !value.is_empty())
        };
        let value = |name: &str| {
            let found = find(name).or_else(|| find(&name.to_ascii_uppercase()));
            found.map_or("", |(_, value)| value.trim())
        };
        let rules = match value("no_proxy") {
            // The library applies this only to names, and not to addresses.
            "*" => Matcher::builder(),
            exceptions => Matcher::builder()
                .all(value("all_proxy"))
                .http(value("http_proxy"))
                .https(value("https_proxy"))
                .no(exceptions.replace("*.", ".")),
        };
        Self(rules.build())
    }

    /// A request with neither TLS nor a signature asks a local service for credentials, which a
    /// proxy must not see.
    pub(super) fn choose<B>(&self, request: &Request<B>) -> Option<Intercept> {
        let authorization = request.headers().get(header::AUTHORIZATION);
        let is_signed = authorization.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"));
        let is_secure = request.uri().scheme() == Some(&Scheme::HTTPS);
        self.0.intercept(request.uri()).filter(|_| is_signed || is_secure)
    }
}

/// Asks the proxy at the other end of the socket for a connection to `HOST:PORT`.
pub(super) async fn tunnel(
    socket: TcpStream,
    proxy: &Intercept,
    to: &str,
) -> io::Result<TcpStream> {
    let mut request = Request::connect(to).header(header::HOST, to);
    if let Some(credentials) = proxy.basic_auth() {
        request = request.header(header::PROXY_AUTHORIZATION, credentials);
    }
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
    tokio::spawn(connection.with_upgrades());
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("CONNECT got {}", response.status())));
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
    // In TLS the client speaks first, so no byte was read ahead.
    let parts = upgraded.downcast::<TokioIo<TcpStream>>().expect("the handshake got this type");
    Ok(parts.io.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_and_requests_for_credentials_take_no_proxy() {
        let port = |exceptions: &str, url: &str, authorization: &str| {
            let variables =
                [("http_proxy", "p:1"), ("HTTPS_PROXY", "http://p:2"), ("NO_PROXY", exceptions)];
            let proxies = Proxies::of(&variables.map(|(name, value)| (name.into(), value.into())));
            let request = Request::get(url).header(header::AUTHORIZATION, authorization);
            proxies.choose(&request.body(()).unwrap())?.uri().port_u16()
        };
        assert_eq!(port("other", "http://s3.test", "AWS4-HMAC-SHA256"), Some(1));
        assert_eq!(port("", "https://sts.test", ""), Some(2));
        assert_eq!(port("", "http://credentials.test", "token"), None);
        for (exceptions, url) in [
            ("a, *.test", "https://s3.test"),
            ("10.0.0.0/8", "https://10.1.2.3:9000"),
            ("*", "https://10.1.2.3"),
        ] {
            assert_eq!(port(exceptions, url, ""), None, "{exceptions}");
        }
    }
}

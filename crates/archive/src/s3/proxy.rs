//! Chooses the proxy for a request, and connects through it.

use std::io;

use bytes::Bytes;
use http::{HeaderValue, Request, Uri, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::http::{is_secure, server_of};

/// The rules of `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.
#[derive(Debug)]
pub(super) struct Proxies {
    plain: Option<Proxy>,
    secure: Option<Proxy>,
    /// Intercepts every server that `NO_PROXY` does not list.
    unlisted: Matcher,
}

#[derive(Clone, Debug)]
pub(super) struct Proxy {
    /// The variable that names it, in the user's spelling.
    variable: String,
    /// `None` if the value is no URL of a supported proxy. Its requests then fail.
    url: Option<Intercept>,
}

impl Proxies {
    /// As in curl and AWS's tools, a name in lower case wins.
    pub(super) fn of(variables: &[(String, String)]) -> Self {
        let exactly = |wanted: &str| {
            variables.iter().find(|(name, value)| name == wanted && !value.trim().is_empty())
        };
        let find = |name: &str| exactly(name).or_else(|| exactly(&name.to_ascii_uppercase()));
        let proxy = |name| {
            let (variable, value) = find(name).or_else(|| find("all_proxy"))?;
            Some(Proxy::new(variable, value.trim()))
        };
        let unlisted = match find("no_proxy").map_or("", |(_, value)| value.trim()) {
            // The library applies this only to names, and not to addresses.
            "*" => Matcher::builder(),
            exceptions => Matcher::builder().all("any").no(exceptions.replace("*.", ".")),
        };
        Self {
            plain: proxy("http_proxy"),
            secure: proxy("https_proxy"),
            unlisted: unlisted.build_lossy(),
        }
    }

    pub(super) fn for_server(&self, server: &Uri) -> Option<&Proxy> {
        self.unlisted.intercept(server)?;
        if is_secure(server) { self.secure.as_ref() } else { self.plain.as_ref() }
    }

    /// A request with neither TLS nor a signature asks a local service for credentials, which a
    /// proxy must not see.
    pub(super) fn for_request<B>(&self, request: &Request<B>) -> Option<&Proxy> {
        let authorization = request.headers().get(header::AUTHORIZATION);
        let is_signed = authorization.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"));
        self.for_server(request.uri()).filter(|_| is_signed || is_secure(request.uri()))
    }
}

impl Proxy {
    fn new(variable: &str, value: &str) -> Self {
        // After a `/`, `?` or `#` in a password, the user and the password would pass for the address.
        let is_whole = value.parse::<Uri>().is_ok_and(|url| {
            let authority = url.authority().map_or("", |authority| authority.as_str());
            authority.matches('@').count() == value.matches('@').count()
        });
        let url =
            Matcher::builder().all(value).build_lossy().intercept(&Uri::from_static("http://any"));
        let url = url.filter(|url| is_whole && url.uri().scheme_str() == Some("http"));
        Self { variable: variable.to_owned(), url }
    }

    pub(super) fn credentials(&self) -> Option<&HeaderValue> {
        self.url.as_ref()?.basic_auth()
    }

    /// Introduces an error of a request to this server. Omits the proxy's user and password.
    pub(super) fn advice(&self, server: &Uri) -> String {
        let address = self.url.as_ref().map(|url| server_of(url.uri()) + " ").unwrap_or_default();
        let (variable, host) = (&self.variable, server.host().unwrap_or_default());
        let host = host.trim_matches(['[', ']']);
        format!(
            "through the proxy {address}in {variable} (to connect directly, add {host} to NO_PROXY)"
        )
    }

    /// For a server with TLS, returns a tunnel to it. Otherwise the proxy itself takes the requests.
    pub(super) async fn connect(&self, server: &Uri) -> io::Result<TcpStream> {
        let url = self.url.as_ref().ok_or_else(|| {
            io::Error::other("the URL of a proxy must be http://[USER:PASSWORD@]HOST:PORT")
        })?;
        let socket = TcpStream::connect(server_of(url.uri())).await?;
        if is_secure(server) { self.tunnel(socket, &server_of(server)).await } else { Ok(socket) }
    }

    /// Asks for a connection to `HOST:PORT`. The tunnel of `hyper-util` would hide the status, which
    /// tells a forbidden server from an unreachable one.
    async fn tunnel(&self, socket: TcpStream, to: &str) -> io::Result<TcpStream> {
        let mut request = Request::connect(to).header(header::HOST, to);
        if let Some(credentials) = self.credentials() {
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_and_requests_for_credentials_take_no_proxy() {
        let choose = |exceptions: &str, url: &str, authorization: &str| {
            let variables = [
                ("http_proxy", "p:1"),
                ("HTTP_PROXY", "p:3"),
                ("HTTPS_PROXY", "http://p:2"),
                ("ALL_PROXY", "p:4"),
                ("NO_PROXY", exceptions),
            ];
            let proxies = Proxies::of(&variables.map(|(name, value)| (name.into(), value.into())));
            let request = Request::get(url).header(header::AUTHORIZATION, authorization);
            let proxy = proxies.for_request(&request.body(()).unwrap())?;
            Some(format!("{} {}", proxy.variable, server_of(proxy.url.as_ref().unwrap().uri())))
        };
        assert_eq!(
            choose("other", "http://s3.test", "AWS4-HMAC-SHA256").unwrap(),
            "http_proxy p:1"
        );
        assert_eq!(choose("", "https://sts.test", "").unwrap(), "HTTPS_PROXY p:2");
        assert_eq!(choose("", "http://credentials.test", "token"), None);
        for (exceptions, url) in [
            ("a, *.test", "https://s3.test"),
            ("10.0.0.0/8", "https://10.1.2.3:9000"),
            ("*", "https://10.1.2.3"),
        ] {
            assert_eq!(choose(exceptions, url, ""), None, "{exceptions}");
        }
    }
}

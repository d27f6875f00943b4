//! Sends one HTTP request on a new connection: for checks and watches.

use std::collections::BTreeMap;
use std::io;

use axum::body::Bytes;
use axum::http::request::Builder;
use axum::http::{HeaderMap, HeaderName, Request, Response, Uri, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, Stream, TlsClient};
use quorate_net::url::Url;
use tokio::io::AsyncWriteExt;

use super::http1::{Answer, encode};

/// What Go escapes in a URL that a person has written.
const UNSAFE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
const UNSAFE_IN_PATH: &AsciiSet = &UNSAFE.add(b'{').add(b'}').add(b'|').add(b'^').add(b'\\');
/// A database node's console serves only requests with this header, and trusts the user of their
/// socket. The author of a check must not borrow the agent's user.
const CONSOLE_HEADER: &str = "quorate-console";

/// A URL with http or https.
pub fn address(text: &str) -> Option<Uri> {
    let (scheme, rest) = text.trim().split_once("://")?;
    // As in Go, a missing host is this machine.
    let (scheme, host) =
        (scheme.to_ascii_lowercase(), if rest.starts_with(':') { "localhost" } else { "" });
    let (path, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    let (path, query) =
        (utf8_percent_encode(path, UNSAFE_IN_PATH), utf8_percent_encode(query, UNSAFE));
    let uri: Uri = format!("{scheme}://{host}{path}{query}").parse().ok()?;
    (uri.host().is_some() && matches!(&*scheme, "http" | "https")).then_some(uri)
}

/// The target of a redirect, by section 5.2 of RFC 3986.
pub fn resolve(base: &Uri, location: &str) -> Option<Uri> {
    let (scheme, authority, path) = (base.scheme_str()?, base.authority()?, base.path());
    let folder = path.trim_end_matches(|letter| letter != '/');
    let target = address(location).or_else(|| {
        address(&match location.as_bytes() {
            [b'/', b'/', ..] => format!("{scheme}:{location}"),
            [b'/', ..] => format!("{scheme}://{authority}{location}"),
            [b'?' | b'#', ..] => format!("{scheme}://{authority}{path}{location}"),
            _ => format!("{scheme}://{authority}{folder}{location}"),
        })
    })?;
    let mut segments = Vec::new();
    for segment in target.path().split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = segments.pop(),
            name => segments.push(name),
        }
    }
    segments.extend(matches!(target.path().rsplit('/').next(), Some("." | "..")).then_some(""));
    let query = target.query().map(|query| format!("?{query}")).unwrap_or_default();
    format!("{}://{}/{}{query}", target.scheme()?, target.authority()?, segments.join("/"))
        .parse()
        .ok()
}

/// The protocol that TLS offers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// None, because a server may refuse a protocol that it does not speak.
    Unnamed,
    Http1,
    Http2,
}

/// How to reach a target.
#[derive(Clone, Default)]
pub struct Caller {
    /// The authorities to trust, and the certificate to present.
    pub tls: ClientTlsOptions,
    /// The name that a certificate must have, if not the host.
    pub server_name: Option<String>,
    /// A Unix socket, instead of the host of a URL.
    pub socket: Option<Url>,
}

impl Caller {
    /// Connects with TLS if there is a protocol for it.
    pub(super) async fn connect(&self, address: &Url, tls: Option<Protocol>) -> io::Result<Stream> {
        let socket = Socket::connect(self.socket.as_ref().unwrap_or(address)).await?;
        let (Some(protocol), options) = (tls, self.tls.clone()) else {
            return Ok(Stream::Plain(socket));
        };
        let name = match protocol {
            Protocol::Unnamed => None,
            Protocol::Http1 => Some("http/1.1"),
            Protocol::Http2 => Some("h2"),
        };
        // Reads the system's certificates.
        let open = move || TlsClient::for_check(options, name);
        let tls = tokio::task::spawn_blocking(open).await?.map_err(io::Error::other)?;
        tls.connect(self.server_name.as_deref().unwrap_or(address.host()), socket).await
    }

    /// Sends a request with a whole URL, and reads the body until it has `bytes_max` bytes.
    pub async fn exchange(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
    ) -> io::Result<Response<String>> {
        let (mut answer, mut body) = (self.send(request).await?, Vec::new());
        // The status counts, also if the body breaks off.
        let _ = answer.read_body(&mut body, bytes_max).await;
        let mut response = Response::new(String::from_utf8_lossy(&body).into_owned());
        *response.status_mut() = answer.status;
        Ok(response)
    }

    /// Sends a request with a whole URL, and waits for the head of the response.
    pub(super) async fn send(&self, mut request: Request<Bytes>) -> io::Result<Answer<Stream>> {
        let uri = request.uri().clone();
        let (host, is_secure) = (uri.host().unwrap_or_default(), uri.scheme_str() == Some("https"));
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let address = Url::new(host.trim_matches(['[', ']']), port);
        add_authority(request.headers_mut(), &uri)?;
        request.headers_mut().remove(CONSOLE_HEADER);
        let mut stream = self.connect(&address, is_secure.then_some(Protocol::Http1)).await?;
        // A server may answer and close without reading. Any other failure also ends the read.
        if stream.write_all(&encode(&request)).await.is_ok() {
            let _ = stream.flush().await;
        }
        Answer::receive(stream, request.method()).await
    }
}

/// Runs a connection until its exchange has ended. Unlike a task, it ends with the timeout.
pub(super) async fn while_driving<T>(
    connection: impl Future,
    exchange: impl Future<Output = T>,
) -> T {
    let drive = async {
        connection.await;
        std::future::pending().await
    };
    tokio::select! {
        answer = exchange => answer,
        never = drive => never,
    }
}

/// Adds a user's headers. They pass as bytes, because `http` accepts only ASCII in a text.
pub fn with_headers(mut request: Builder, headers: &BTreeMap<String, Vec<String>>) -> Builder {
    for (name, values) in headers {
        for value in values {
            request = request.header(name, value.as_bytes());
        }
    }
    request
}

/// Turns the authority of a URL into headers, unless the request has its own.
pub fn add_authority(headers: &mut HeaderMap, uri: &Uri) -> io::Result<()> {
    use base64::Engine as _;
    let mut add = |name: HeaderName, value: String| {
        headers.entry(name).or_insert(value.try_into().map_err(io::Error::other)?);
        Ok(())
    };
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let Some((user, host)) = authority.rsplit_once('@') else {
        return add(header::HOST, authority.to_owned());
    };
    let mut credentials = Vec::from_iter(percent_encoding::percent_decode_str(user));
    credentials.extend((!user.contains(':')).then_some(b':'));
    add(
        header::AUTHORIZATION,
        format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(credentials)),
    )?;
    add(header::HOST, host.to_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn no_request_can_pass_for_the_console_of_a_database() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let request = Request::post(format!("http://{}/", listener.local_addr().unwrap()))
            .header("Quorate-Console", "1")
            .header("QUORATE-CONSOLE", "2")
            .header("X-Site", "a")
            .body(Bytes::new())
            .unwrap();
        let server = async {
            let (mut stream, mut received) = (listener.accept().await.unwrap().0, String::new());
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            stream.read_to_string(&mut received).await.unwrap();
            received.to_ascii_lowercase()
        };
        let caller = Caller::default();
        let (response, received) = tokio::join!(caller.exchange(request, 1), server);
        assert_eq!(response.unwrap().status(), 204);
        assert!(received.contains("x-site") && !received.contains("console"), "{received}");
    }

    #[test]
    fn a_url_is_read_as_go_reads_it() {
        for (text, expected) in [
            (" HTTP://:80/a b/\u{e7}?c=\"d\"", "http://localhost:80/a%20b/%C3%A7?c=%22d%22"),
            ("https://[::1]:1/a#b", "https://[::1]:1/a"),
        ] {
            assert_eq!(address(text).unwrap().to_string(), expected);
        }
        assert_eq!([address("localhost:80/a"), address("ftp://a")], [None, None]);
    }

    #[test]
    fn a_header_may_have_any_letter_but_no_line_break() {
        let request = |value: &str| {
            let headers = BTreeMap::from([("X-Site".to_owned(), vec![value.to_owned()])]);
            with_headers(Request::builder(), &headers).body(())
        };
        let city = "Z\u{fc}rich";
        assert_eq!(request(city).unwrap().headers()["x-site"].as_bytes(), city.as_bytes());
        assert!(request("a\r\nb: c").is_err());
    }
}

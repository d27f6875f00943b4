//! Sends one HTTP request on a new connection: for checks, watches and the commands of `consul`.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderName, Request, Response, Uri, header};
use http_body_util::BodyExt;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, Stream, TlsClient};
use quorate_net::url::Url;

/// What Go escapes in a URL that a person has written.
const UNSAFE: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');

/// A URL with http or https.
pub fn address(text: &str) -> Option<Uri> {
    let (scheme, rest) = text.trim().split_once("://")?;
    // As in Go, a missing host is this machine.
    let (scheme, host) =
        (scheme.to_ascii_lowercase(), if rest.starts_with(':') { "localhost" } else { "" });
    let uri: Uri =
        format!("{scheme}://{host}{}", utf8_percent_encode(rest, UNSAFE)).parse().ok()?;
    (uri.host().is_some() && matches!(&*scheme, "http" | "https")).then_some(uri)
}

/// The version of HTTP that TLS offers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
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
        // Reads the system's certificates.
        let open = move || match protocol {
            Protocol::Http1 => TlsClient::for_http1(&options),
            Protocol::Http2 => TlsClient::of_program(&options),
        };
        let tls = tokio::task::spawn_blocking(open).await?.map_err(io::Error::other)?;
        tls.connect(self.server_name.as_deref().unwrap_or(address.host()), socket).await
    }

    /// Sends a request with a whole URL, and reads the body until it has `bytes_max` bytes.
    pub async fn exchange(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
    ) -> io::Result<Response<String>> {
        let (mut head, body) = request.into_parts();
        let uri = std::mem::take(&mut head.uri);
        let (host, is_secure) = (uri.host().unwrap_or_default(), uri.scheme_str() == Some("https"));
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let address = Url::new(host.trim_matches(['[', ']']), port);
        add_authority(&mut head.headers, &uri)?;
        let query = uri.query().map(|it| format!("?{it}")).unwrap_or_default();
        head.uri = format!("{}{query}", uri.path()).parse().map_err(io::Error::other)?;
        let stream = self.connect(&address, is_secure.then_some(Protocol::Http1)).await?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let answer = async {
            let response = sender.send_request(Request::from_parts(head, Body::from(body))).await?;
            let ((head, mut body), mut bytes) = (response.into_parts(), Vec::new());
            while bytes.len() < bytes_max
                && let Some(Ok(frame)) = body.frame().await
            {
                bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            }
            Ok::<_, hyper::Error>(Response::from_parts(
                head,
                String::from_utf8_lossy(&bytes).into_owned(),
            ))
        };
        while_driving(connection, answer).await.map_err(io::Error::other)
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

/// Turns the authority of a URL into headers, unless the check has its own.
fn add_authority(headers: &mut HeaderMap, uri: &Uri) -> io::Result<()> {
    use base64::Engine as _;
    let mut add = |name: HeaderName, value: String| {
        headers.entry(name).or_insert(value.try_into().map_err(io::Error::other)?);
        Ok(())
    };
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    let Some((user, host)) = authority.rsplit_once('@') else {
        return add(header::HOST, authority.to_owned());
    };
    let credentials = Vec::from_iter(percent_encoding::percent_decode_str(user));
    add(
        header::AUTHORIZATION,
        format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(credentials)),
    )?;
    add(header::HOST, host.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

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
}

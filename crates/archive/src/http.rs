//! Sends the requests of the S3 library with the HTTP and TLS that the program has anyway. Requests
//! are few and large, so each has its own connection.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use http::uri::Scheme;
use http::{HeaderValue, Uri, header};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, Stream, TlsClient};
use tokio::net::TcpStream;
use tokio::time::timeout;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct Http(ClientTlsOptions);

impl Http {
    /// Trusts the authorities in this file, or else those of the system.
    pub(crate) fn new(trusted_ca_file: Option<PathBuf>) -> Self {
        Self(ClientTlsOptions { trusted_ca_file, ..ClientTlsOptions::default() })
    }

    pub(crate) fn is_url(text: &str) -> bool {
        text.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
    }

    async fn open(&self, uri: &Uri) -> io::Result<Stream> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_secure = uri.scheme() == Some(&Scheme::HTTPS);
        let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
        let socket = Socket::Tcp(TcpStream::connect((host, port)).await?);
        match is_secure {
            true => {
                TlsClient::for_http1(&self.0).map_err(io::Error::other)?.connect(host, socket).await
            }
            false => Ok(Stream::Plain(socket)),
        }
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri().clone();
        let opened = timeout(CONNECT_TIME_MAX, self.open(&uri))
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let stream = opened.map_err(|error| HttpError::new(HttpErrorKind::Connect, error))?;
        // On a connection to the server itself, HTTP/1.1 names the host in a header.
        if let Some(host) = uri.authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
            request.headers_mut().entry(header::HOST).or_insert(host);
        }
        *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let broken = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        // It ends with the response, or when that is dropped.
        tokio::spawn(connection);
        let response = sender.send_request(request).await.map_err(broken)?;
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(broken))))
    }
}

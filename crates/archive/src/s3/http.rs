//! Sends the requests of the S3 library with the HTTP and TLS that the program has anyway.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::uri::Scheme;
use http::{Response, Uri, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, TlsClient};
use quorate_process::http_client::{self, Client, Connection, Reuse};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::listing;
use super::proxy::{Proxies, Proxy};
use super::retry::PassingAnswer;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
const REUSE: Reuse = Reuse {
    idle_connections_max: 32,
    // Servers and firewalls drop idle connections, some without notice.
    idle_time_max: Duration::from_secs(15),
    // After an error of one server, a new connection may reach another.
    after: |status| !status.is_server_error(),
};
const ERROR_BYTES_MAX: usize = 64 << 10;
/// How long a proxy that has never answered may take. It is below the limit of a whole request,
/// whose error does not name the proxy.
const FIRST_ANSWER_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Http {
    proxies: Arc<Proxies>,
    /// Each has its own pool, because requests to one server can take both ways.
    direct: Client,
    proxied: Client,
    proxy_has_answered: Arc<AtomicBool>,
    first_answer_time_max: Duration,
}

pub(super) fn is_secure(uri: &Uri) -> bool {
    uri.scheme() == Some(&Scheme::HTTPS)
}

/// `HOST:PORT`.
pub(super) fn server_of(uri: &Uri) -> String {
    let port = uri.port_u16().unwrap_or(if is_secure(uri) { 443 } else { 80 });
    format!("{}:{port}", uri.host().unwrap_or_default())
}

fn broken(error: hyper::Error) -> HttpError {
    HttpError::new(HttpErrorKind::Interrupted, error)
}

fn kind_of(error: &http_client::Error) -> HttpErrorKind {
    match error {
        http_client::Error::Connect(_) => HttpErrorKind::Connect,
        http_client::Error::Exchange(_) => HttpErrorKind::Interrupted,
    }
}

async fn connect(
    server: Uri,
    proxy: Option<Proxy>,
    tls: ClientTlsOptions,
) -> io::Result<Connection> {
    let open = async {
        let socket = match &proxy {
            Some(proxy) => proxy.connect(&server).await?,
            None => TcpStream::connect(server_of(&server)).await?,
        };
        socket.set_nodelay(true)?;
        if is_secure(&server) {
            let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
            let client = TlsClient::for_http1(&tls).map_err(io::Error::other)?;
            Ok(Connection::to_server(client.connect(host, Socket::Tcp(socket)).await?))
        } else if proxy.is_some() {
            Ok(Connection::to_proxy(socket))
        } else {
            Ok(Connection::to_server(socket))
        }
    };
    timeout(CONNECT_TIME_MAX, open).await?
}

impl Http {
    /// Trusts the authorities in `AWS_CA_BUNDLE`, or else those of the system.
    pub(super) fn new(variables: &[(String, String)]) -> Self {
        let bundle =
            variables.iter().find(|(name, file)| name == "AWS_CA_BUNDLE" && !file.is_empty());
        let trusted_ca_file = bundle.map(|(_, file)| file.into());
        let tls = ClientTlsOptions { trusted_ca_file, ..ClientTlsOptions::default() };
        let client = |proxies: Option<Arc<Proxies>>| {
            let tls = tls.clone();
            Client::new(REUSE, move |server| {
                let proxy = proxies.as_ref().and_then(|all| all.for_server(&server)).cloned();
                connect(server, proxy, tls.clone())
            })
        };
        let proxies = Arc::new(Proxies::of(variables));
        Self {
            direct: client(None),
            proxied: client(Some(Arc::clone(&proxies))),
            proxies,
            proxy_has_answered: Arc::default(),
            first_answer_time_max: FIRST_ANSWER_TIME_MAX,
        }
    }

    pub(super) fn is_url(text: &str) -> bool {
        text.parse::<Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
    }

    async fn send_through(
        &self,
        proxy: &Proxy,
        mut request: HttpRequest,
    ) -> Result<Response<Incoming>, HttpError> {
        let server = request.uri().clone();
        let failed = |kind, cause: &dyn std::fmt::Display| {
            HttpError::new_boxed(kind, format!("{}: {cause}", proxy.advice(&server)).into())
        };
        // In a tunnel, the server would get the header.
        if let Some(credentials) = proxy.credentials().filter(|_| !is_secure(&server)) {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        // An upload may be slow because of its size.
        let is_limited =
            request.body().is_empty() && !self.proxy_has_answered.load(Ordering::Relaxed);
        let time_max = if is_limited { self.first_answer_time_max } else { Duration::MAX };
        let answer = timeout(time_max, self.proxied.send(request)).await;
        let answer = answer.map_err(|_| failed(HttpErrorKind::Timeout, &"no answer in time"))?;
        let answer = answer.map_err(|error| failed(kind_of(&error), &error))?;
        self.proxy_has_answered.store(true, Ordering::Relaxed);
        Ok(answer)
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (uri, proxy) = (request.uri().clone(), self.proxies.for_request(&request));
        let answer = match proxy {
            Some(proxy) => self.send_through(proxy, request).await?,
            None => {
                let answer = self.direct.send(request).await;
                answer.map_err(|error| HttpError::new(kind_of(&error), error))?
            }
        };
        let (head, body) = answer.into_parts();
        if head.status.is_success() && listing::is_listing(&uri) {
            let page = Limited::new(body, listing::PAGE_BYTES_MAX).collect().await;
            let page =
                page.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
            return Ok(Response::from_parts(
                head,
                listing::without_strays(&page.to_bytes()).into(),
            ));
        }
        if head.status.is_success() {
            return Ok(Response::from_parts(head, HttpResponseBody::new(body.map_err(broken))));
        }
        let mut body =
            Limited::new(body, ERROR_BYTES_MAX).collect().await.unwrap_or_default().to_bytes();
        // Without TLS, an error that lacks a code of S3 can be the proxy's own.
        if let Some(proxy) = proxy.filter(|_| !is_secure(&uri)) {
            let text = String::from_utf8_lossy(&body);
            if !text.contains("<Code>") {
                body = format!("{}: {text}", proxy.advice(&uri)).into();
            }
        }
        match PassingAnswer::of(head.status, &body) {
            Some(answer) => Err(HttpError::new(HttpErrorKind::Unknown, answer)),
            None => Ok(Response::from_parts(head, body.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::client::HttpRequestBody;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_silent_proxy_is_named() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap();
        let http = Http {
            first_answer_time_max: Duration::from_millis(10),
            ..Http::new(&[("HTTP_PROXY".into(), address.to_string())])
        };
        let request = http::Request::get(format!("http://{address}/b"))
            .header(header::AUTHORIZATION, "AWS4-HMAC-SHA256")
            .body(HttpRequestBody::empty());
        let error = http.call(request.unwrap()).await.unwrap_err().to_string();
        assert!(error.contains(&format!("proxy {address} in HTTP_PROXY")), "{error}");
        assert!(error.ends_with("no answer in time"), "{error}");
    }
}

//! Connects to an agent, and sends requests on connections that it reuses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, header};
use http_body_util::Full;
use quorate_net::socket::Socket;
use quorate_net::tls::{ClientTlsOptions, TlsClient};
use quorate_net::url::Url;
use quorate_process::http_client::{self, Connection, Reuse};
use tokio::time::timeout;

use crate::address::Address;
use crate::error::Error;
use crate::request::Request;
use crate::response::{Response, Stream};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const REUSE: Reuse = Reuse {
    idle_connections_max: 16,
    // Below the time after which servers close an idle connection, because a write that meets the
    // closing cannot be repeated.
    idle_time_max: Duration::from_secs(4),
    // After a refusal, the agent may close the connection instead of reading the request's body.
    after: |status| status.is_success() || status == 404,
};

/// Where an agent listens, and how to be admitted. An empty text is not set.
#[derive(Clone, Default)]
pub struct Options {
    /// `host:port`, a URL, or `unix://` and a path.
    pub address: String,
    pub token: String,
    /// `user:password`, for a reverse proxy in front of the agent.
    pub basic_auth: String,
    /// The certificates.
    pub tls: ClientTlsOptions,
    /// The name in the agent's certificate, if it is not the host.
    pub server_name: String,
}

/// Calls one agent. Clones share their connections.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    options: Options,
    address: Address,
    http: http_client::Client,
}

/// Opens connections to the agent.
#[derive(Clone)]
struct Dialer {
    socket: Url,
    tls: Option<TlsClient>,
    /// The name that the agent's certificate must have.
    server_name: String,
}

impl Dialer {
    async fn connect(self) -> io::Result<Connection> {
        let open = async {
            let socket = Socket::connect(&self.socket).await?;
            Ok(match &self.tls {
                Some(tls) => Connection::to_server(tls.connect(&self.server_name, socket).await?),
                None => Connection::to_server(socket),
            })
        };
        timeout(CONNECT_TIMEOUT, open).await.map_err(|_| io::ErrorKind::TimedOut)?
    }
}

impl Client {
    /// Checks the address and reads the certificates. Does not connect yet.
    pub fn new(options: &Options) -> Result<Self, Error> {
        let address = Address::parse(&options.address)
            .ok_or_else(|| Error::invalid_address(&options.address))?;
        let load = || TlsClient::for_check(options.tls.clone(), Some("http/1.1"));
        let tls = address.is_secure.then(load).transpose();
        let tls = tls.map_err(|error| Error::Tls(Box::new(error)))?;
        let server_name = match &*options.server_name {
            "" => address.socket.host().to_owned(),
            name => name.to_owned(),
        };
        let dialer = Dialer { socket: address.socket.clone(), tls, server_name };
        let http = http_client::Client::new(REUSE, move |_| dialer.clone().connect());
        Ok(Self(Arc::new(Shared { options: options.clone(), address, http })))
    }

    /// Sends a request. A status other than 2xx is an error.
    pub async fn send(&self, request: &Request) -> Result<Response, Error> {
        let response = self.send_allowing_missing(request).await?;
        if response.is_missing() { Err(response.refusal()) } else { Ok(response) }
    }

    /// As [`Client::send`], but 404 is an answer.
    pub async fn send_allowing_missing(&self, request: &Request) -> Result<Response, Error> {
        let call = async { self.begin(request).await?.finish().await };
        let response = self.within(request.timeout, call).await?;
        match response.status {
            200..300 | 404 => Ok(response),
            _ => Err(response.refusal()),
        }
    }

    /// As [`Client::send`], for a body that is large or endless.
    pub async fn open(&self, request: &Request) -> Result<Stream, Error> {
        let stream = self.within(request.timeout, self.begin(request)).await?;
        if stream.answer.status().is_success() {
            return Ok(stream);
        }
        Err(self.within(request.timeout, stream.finish()).await?.refusal())
    }

    async fn within<T>(
        &self,
        limit: Option<Duration>,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(limit) = limit else { return call.await };
        timeout(limit, call).await.map_err(|_| self.unreachable(io::ErrorKind::TimedOut.into()))?
    }

    /// Waits for the head of the answer. The agent redirects a path such as `a//b` to its clean
    /// form. A read follows that once, and never to another host, which would get the token.
    async fn begin(&self, request: &Request) -> Result<Stream, Error> {
        let stream = self.exchange(request).await?;
        match stream.moved_to().filter(|_| request.method == Method::GET) {
            Some(path) => Box::pin(self.exchange(&request.at(path))).await,
            None => Ok(stream),
        }
    }

    async fn exchange(&self, request: &Request) -> Result<Stream, Error> {
        let message = self.encode(request)?;
        let answer = match self.0.http.send(message.clone()).await {
            // The agent may have restarted. Repeat only what cannot take effect twice.
            Err(http_client::Error::Exchange(_)) if request.method == Method::GET => {
                self.0.http.send(message).await
            }
            answer => answer,
        };
        let answer = answer.map_err(|error| self.unreachable(error.into()))?;
        Ok(Stream { answer, client: self.clone() })
    }

    fn encode(&self, request: &Request) -> Result<http::Request<Full<Bytes>>, Error> {
        if let Some(defect) = &request.defect {
            return Err(Error::Unsendable(defect.clone()));
        }
        let Shared { options, address, .. } = &*self.0;
        let mut message = http::Request::builder()
            .method(&request.method)
            // The dialer ignores the scheme and the host.
            .uri(format!("http://agent{}{}", address.prefix, request.target()))
            .header(header::HOST, &address.host);
        if request.method != Method::GET {
            // Hyper omits a length of zero, which some reverse proxies require.
            message = message.header(header::CONTENT_LENGTH, request.body.len());
        }
        let token = request.token.as_ref().unwrap_or(&options.token);
        if !token.is_empty() {
            message = message.header("x-consul-token", token);
        }
        let sources = [&options.basic_auth, &address.credentials];
        if let Some(credentials) = sources.into_iter().find(|text| !text.is_empty()) {
            let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
            let encoded = STANDARD.encode(format!("{user}:{password}"));
            message = message.header(header::AUTHORIZATION, format!("Basic {encoded}"));
        }
        for (name, value) in &request.headers {
            message = message.header(*name, value);
        }
        let body = Full::new(request.body.clone());
        message.body(body).map_err(|error| Error::Unsendable(error.to_string()))
    }

    pub(crate) fn unreachable(&self, cause: io::Error) -> Error {
        Error::Unreachable { address: self.0.address.to_string(), cause }
    }
}

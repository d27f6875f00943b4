//! Runs a check once: over HTTP, TCP, UDP, gRPC or HTTP/2, or as a program.

mod descriptors;
mod docker;
mod http1;
pub mod script;
pub mod web;

use std::io;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_consul_catalog::definitions::CheckDefinition;
use quorate_consul_catalog::limits::OUTPUT_BYTES_MAX;
use quorate_net::tls::ClientTlsOptions;
use quorate_net::url::Url;
use quorate_registry::Health;
use thiserror::Error;
use tokio::net::{UdpSocket, lookup_host};
use tokio::time::{Instant, timeout};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

pub use self::descriptors::Descriptors;
use self::descriptors::{OF_SCRIPT, TURN};
use self::web::{Caller, Protocol, while_driving};

/// How long a check over UDP waits for an answer or a refusal, unless its timeout is shorter.
const UDP_PATIENCE: Duration = Duration::from_secs(1);
/// How long an HTTP check waits for the body, which only becomes its output.
const BODY_PATIENCE: Duration = Duration::from_secs(1);
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const SCRIPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const REDIRECTS_MAX: usize = 10;

/// Why a definition cannot be run.
#[derive(Debug, Error)]
pub(crate) enum ProbeError {
    #[error("{0:?} is not a URL with http or https")]
    Url(String),
    #[error("{0:?} does not have the form host:port")]
    Address(String),
    #[error(transparent)]
    Http(#[from] axum::http::Error),
}

pub(crate) struct Probe {
    /// How outputs begin.
    title: String,
    timeout: Duration,
    kind: Kind,
    caller: Caller,
}

enum Kind {
    Http { request: Request<Bytes>, redirects_max: usize },
    Tcp { address: Url, tls: Option<Protocol> },
    Udp(Url),
    Grpc { address: Url, service: String, tls: Option<Protocol> },
    Ping { address: Url, tls: Option<Protocol> },
    Script(Vec<String>),
    Docker { container: String, arguments: Vec<String> },
}

type Finding = (Health, String);

fn address(text: &str) -> Result<Url, ProbeError> {
    // As in Go, a missing host is this machine.
    let host = if text.starts_with(':') { "localhost" } else { "" };
    Url::parse(&format!("http://{host}{text}")).map_err(|_| ProbeError::Address(text.to_owned()))
}

fn http_request(definition: &CheckDefinition) -> Result<Request<Bytes>, ProbeError> {
    let CheckDefinition { http, method, header, body, .. } = definition;
    let uri = web::address(http).ok_or_else(|| ProbeError::Url(http.clone()))?;
    let request =
        Request::builder().method(if method.is_empty() { "GET" } else { method }).uri(uri);
    let mut request = web::with_headers(request, header).body(Bytes::from(body.clone()))?;
    for name in [header::HOST, header::USER_AGENT, header::ACCEPT] {
        if request.headers().get(&name).is_some_and(HeaderValue::is_empty) {
            request.headers_mut().remove(name);
        }
    }
    for (name, value) in
        [(header::USER_AGENT, "Consul Health Check"), (header::ACCEPT, "text/plain, text/*, */*")]
    {
        request.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    Ok(request)
}

impl Probe {
    /// `None` for a check whose results come from clients.
    pub(crate) fn of(
        definition: &CheckDefinition,
        tls: &ClientTlsOptions,
    ) -> Result<Option<Self>, ProbeError> {
        let CheckDefinition { tcp, udp, grpc, h2ping, tls_server_name, .. } = definition;
        let args = definition.command();
        let (title, kind) = match definition.kind() {
            "http" => {
                let request = http_request(definition)?;
                let redirects_max = if definition.disable_redirects { 0 } else { REDIRECTS_MAX };
                let uri = request.uri();
                // Outputs are in the catalog, so they must not show a password.
                let user = uri
                    .authority()
                    .and_then(|it| it.as_str().rsplit_once('@'))
                    .map(|(user, _)| format!("{user}@"));
                let shown = definition.http.replacen(&user.unwrap_or_default(), "", 1);
                (
                    format!("HTTP {} {shown}", request.method()),
                    Kind::Http { request, redirects_max },
                )
            }
            "tcp" => {
                let tls = definition.tcp_use_tls.then_some(Protocol::Unnamed);
                let title = format!("TCP{} connect {tcp}", if tls.is_some() { "+TLS" } else { "" });
                (title, Kind::Tcp { address: address(tcp)?, tls })
            }
            "udp" => (format!("UDP connect {udp}"), Kind::Udp(address(udp)?)),
            "grpc" => {
                let target = grpc.strip_prefix("dns:///").unwrap_or(grpc);
                let (server, service) = target.split_once('/').unwrap_or((target, ""));
                let (service, tls) =
                    (service.to_owned(), definition.grpc_use_tls.then_some(Protocol::Http2));
                (
                    format!("gRPC check {grpc}"),
                    Kind::Grpc { address: address(server)?, service, tls },
                )
            }
            "h2ping" => {
                let tls = (definition.h2ping_use_tls != Some(false)).then_some(Protocol::Http2);
                (format!("HTTP2 ping {h2ping}"), Kind::Ping { address: address(h2ping)?, tls })
            }
            "script" => (args[0].clone(), Kind::Script(args.to_vec())),
            "docker" => {
                let container = definition.docker_container_id.clone();
                (
                    format!("Docker exec {container}"),
                    Kind::Docker { container, arguments: args.to_vec() },
                )
            }
            _ => return Ok(None),
        };
        let default = if args.is_empty() { TIMEOUT_DEFAULT } else { SCRIPT_TIMEOUT_DEFAULT };
        Ok(Some(Self {
            title,
            timeout: if definition.timeout.is_zero() { default } else { definition.timeout.0 },
            kind,
            caller: Caller {
                tls: ClientTlsOptions { takes_any: definition.tls_skip_verify, ..tls.clone() },
                server_name: Some(tls_server_name.clone()).filter(|name| !name.is_empty()),
                ..Caller::default()
            },
        }))
    }

    /// The timeout begins when the descriptors are free.
    pub(crate) async fn run(&self, descriptors: &Descriptors) -> Finding {
        let count = if matches!(self.kind, Kind::Script(_)) { OF_SCRIPT } else { 1 };
        descriptors.lend(count, || self.run_now()).await.unwrap_or_else(|| {
            let output =
                format!("{}: no result after {TURN:?}, while other checks wait", self.title);
            (Health::Critical, output)
        })
    }

    async fn run_now(&self) -> Finding {
        let run = async {
            match &self.kind {
                Kind::Http { request, redirects_max } => {
                    self.get(request.clone(), *redirects_max).await
                }
                Kind::Tcp { address, tls } => {
                    self.caller.connect(address, *tls).await.map(|_| self.success())
                }
                Kind::Udp(address) => self.send_datagram(address).await,
                Kind::Grpc { address, service, tls } => self.ask_grpc(address, service, *tls).await,
                Kind::Ping { address, tls } => self.ping(address, *tls).await,
                Kind::Script(arguments) => script::run(script::command(arguments), &[]).await,
                Kind::Docker { container, arguments } => {
                    docker::Daemon::from_environment()?.run(container, arguments).await
                }
            }
        };
        match timeout(self.timeout, run).await {
            Ok(Ok(finding)) => finding,
            Ok(Err(error)) => (Health::Critical, format!("{}: {error}", self.title)),
            Err(_) => {
                (Health::Critical, format!("{}: timed out after {:?}", self.title, self.timeout))
            }
        }
    }

    async fn get(&self, mut request: Request<Bytes>, redirects_max: usize) -> io::Result<Finding> {
        let began = Instant::now();
        let mut answer = self.caller.send(request.clone()).await?;
        for _ in 0..redirects_max {
            let Some(location) =
                answer.location.as_ref().filter(|_| answer.status.is_redirection())
            else {
                break;
            };
            redirect(&mut request, answer.status, location)?;
            // A check has only one descriptor.
            drop(answer);
            answer = self.caller.send(request.clone()).await?;
        }
        // As in Consul, the status decides, also if the body breaks off or never ends.
        let patience = BODY_PATIENCE.min(self.timeout.saturating_sub(began.elapsed()) / 2);
        let mut body = Vec::new();
        let _ = timeout(patience, answer.read_body(&mut body, OUTPUT_BYTES_MAX)).await;
        let output = String::from_utf8_lossy(&body);
        let health = match answer.status {
            status if status.is_success() => Health::Passing,
            StatusCode::TOO_MANY_REQUESTS => Health::Warning,
            _ => Health::Critical,
        };
        Ok((health, format!("{}: {} Output: {output}", self.title, answer.status)))
    }

    fn success(&self) -> Finding {
        (Health::Passing, format!("{}: Success", self.title))
    }

    /// As in Consul, silence passes. Only a refusal shows that no program listens.
    async fn send_datagram(&self, address: &Url) -> io::Result<Finding> {
        let targets = Vec::from_iter(lookup_host((address.host(), address.port())).await?);
        let target = targets.into_iter().min().ok_or(io::ErrorKind::NotFound)?;
        let socket = UdpSocket::bind(if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
        socket.connect(target).await?;
        socket.send(b"0").await?;
        let interest = tokio::io::Interest::READABLE | tokio::io::Interest::ERROR;
        let _ = timeout(UDP_PATIENCE.min(self.timeout / 2), socket.ready(interest)).await;
        socket.take_error()?.map_or_else(|| Ok(self.success()), Err)
    }

    async fn ping(&self, address: &Url, tls: Option<Protocol>) -> io::Result<Finding> {
        let stream = self.caller.connect(address, tls).await?;
        let (_sender, mut connection) =
            h2::client::handshake(stream).await.map_err(io::Error::other)?;
        let mut pings = connection.ping_pong().expect("it is taken once");
        tokio::select! {
            biased;
            pong = pings.ping(h2::Ping::opaque()) => pong.map_err(io::Error::other)?,
            ended = connection => return Err(ended.map_or_else(io::Error::other, |()| io::ErrorKind::UnexpectedEof.into())),
        };
        Ok((Health::Passing, "HTTP2 ping was successful".to_owned()))
    }

    async fn ask_grpc(
        &self,
        address: &Url,
        service: &str,
        tls: Option<Protocol>,
    ) -> io::Result<Finding> {
        let stream = TokioIo::new(self.caller.connect(address, tls).await?);
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), stream).await.map_err(io::Error::other)?;
        let origin =
            format!("{}://{}", if tls.is_some() { "https" } else { "http" }, address.address());
        let channel = tower::service_fn(move |request| sender.clone().send_request(request));
        let mut client =
            HealthClient::with_origin(channel, origin.parse().map_err(io::Error::other)?);
        let answer = while_driving(
            connection,
            client.check(HealthCheckRequest { service: service.to_owned() }),
        )
        .await;
        Ok(match answer.map_err(io::Error::other)?.get_ref().status() {
            ServingStatus::Serving => (Health::Passing, format!("{}: success", self.title)),
            status => (Health::Critical, format!("{}: {}", self.title, status.as_str_name())),
        })
    }
}

fn redirect(request: &mut Request<Bytes>, status: StatusCode, location: &str) -> io::Result<()> {
    let old = request.uri().clone();
    let new = web::resolve(&old, location);
    *request.uri_mut() =
        new.ok_or_else(|| io::Error::other(ProbeError::Url(location.to_owned())))?;
    if request.uri().host() != old.host() {
        for secret in [header::HOST, header::AUTHORIZATION, header::COOKIE] {
            request.headers_mut().remove(secret);
        }
    }
    if ![StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status) {
        request.body_mut().clear();
        if request.method() != Method::HEAD {
            *request.method_mut() = Method::GET;
        }
    }
    Ok(())
}

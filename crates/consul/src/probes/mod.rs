//! Runs a check once: over HTTP, TCP or gRPC, or as a program.

mod descriptors;

use std::io;
use std::process::Stdio;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header,
};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_node::socket::Socket;
use quorate_node::tls::{ClientTlsOptions, Stream, TlsClient};
use quorate_node::url::Url;
use quorate_registry::Health;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

pub(crate) use self::descriptors::Descriptors;
use self::descriptors::{OF_SCRIPT, TURN};
use crate::definitions::CheckDefinition;
use crate::limits::OUTPUT_BYTES_MAX;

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
    tls: ClientTlsOptions,
    /// The name that a certificate must have, if not the host.
    server_name: Option<String>,
}

enum Kind {
    Http { request: Request<Bytes>, redirects_max: usize },
    Tcp(Url),
    Grpc { address: Url, service: String, is_secure: bool },
    Script(Vec<String>),
}

type Finding = (Health, String);

fn address(text: &str) -> Result<Url, ProbeError> {
    // As in Go, a missing host is this machine.
    let host = if text.starts_with(':') { "localhost" } else { "" };
    Url::parse(&format!("http://{host}{text}")).map_err(|_| ProbeError::Address(text.to_owned()))
}

fn web_address(text: &str) -> Option<Uri> {
    let uri: Uri = text.parse().ok()?;
    (uri.host().is_some() && matches!(uri.scheme_str(), Some("http" | "https"))).then_some(uri)
}

fn http_request(definition: &CheckDefinition) -> Result<Request<Bytes>, ProbeError> {
    let CheckDefinition { http, method, header, body, .. } = definition;
    let uri = web_address(http).ok_or_else(|| ProbeError::Url(http.clone()))?;
    let mut request =
        Request::builder().method(if method.is_empty() { "GET" } else { method }).uri(uri);
    for (name, values) in header {
        request = values.iter().fold(request, |request, value| request.header(name, value));
    }
    let mut request = request.body(Bytes::from(body.clone()))?;
    for (name, value) in
        [(header::USER_AGENT, "Consul Health Check"), (header::ACCEPT, "text/plain, text/*, */*")]
    {
        request.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    Ok(request)
}

impl Probe {
    /// `None` for a check whose results come from clients.
    pub(crate) fn of(definition: &CheckDefinition) -> Result<Option<Self>, ProbeError> {
        let CheckDefinition { tcp, grpc, args, tls_server_name, .. } = definition;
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
            "tcp" => (format!("TCP connect {tcp}"), Kind::Tcp(address(tcp)?)),
            "grpc" => {
                let (server, service) = grpc.split_once('/').unwrap_or((grpc, ""));
                let (service, is_secure) = (service.to_owned(), definition.grpc_use_tls);
                (
                    format!("gRPC check {grpc}"),
                    Kind::Grpc { address: address(server)?, service, is_secure },
                )
            }
            "script" => (args[0].clone(), Kind::Script(args.clone())),
            _ => return Ok(None),
        };
        let default = if args.is_empty() { TIMEOUT_DEFAULT } else { SCRIPT_TIMEOUT_DEFAULT };
        Ok(Some(Self {
            title,
            timeout: if definition.timeout.is_zero() { default } else { definition.timeout.0 },
            kind,
            tls: ClientTlsOptions {
                takes_any: definition.tls_skip_verify,
                ..ClientTlsOptions::default()
            },
            server_name: Some(tls_server_name.clone()).filter(|name| !name.is_empty()),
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
                Kind::Tcp(address) => Socket::connect(address)
                    .await
                    .map(|_| (Health::Passing, format!("{}: Success", self.title))),
                Kind::Grpc { address, service, is_secure } => {
                    self.ask_grpc(address, service, *is_secure).await
                }
                Kind::Script(arguments) => run_script(arguments).await,
            }
        };
        match tokio::time::timeout(self.timeout, run).await {
            Ok(Ok(finding)) => finding,
            Ok(Err(error)) => (Health::Critical, format!("{}: {error}", self.title)),
            Err(_) => {
                (Health::Critical, format!("{}: timed out after {:?}", self.title, self.timeout))
            }
        }
    }

    async fn connect(&self, address: &Url, is_secure: bool) -> io::Result<TokioIo<Stream>> {
        let socket = Socket::connect(address).await?;
        if !is_secure {
            return Ok(TokioIo::new(Stream::Plain(socket)));
        }
        let (options, is_grpc) = (self.tls.clone(), matches!(self.kind, Kind::Grpc { .. }));
        // Reads the system's certificates.
        let open = move || {
            if is_grpc { TlsClient::of_program(&options) } else { TlsClient::for_http1(&options) }
        };
        let tls = tokio::task::spawn_blocking(open).await?.map_err(io::Error::other)?;
        tls.connect(self.server_name.as_deref().unwrap_or(address.host()), socket)
            .await
            .map(TokioIo::new)
    }

    async fn get(&self, mut request: Request<Bytes>, redirects_max: usize) -> io::Result<Finding> {
        let mut response = self.exchange(request.clone()).await?;
        for _ in 0..redirects_max {
            let location = response.headers().get(header::LOCATION).and_then(|it| it.to_str().ok());
            let Some(location) = location.filter(|_| response.status().is_redirection()) else {
                break;
            };
            redirect(&mut request, response.status(), location)?;
            response = self.exchange(request.clone()).await?;
        }
        let health = match response.status() {
            status if status.is_success() => Health::Passing,
            StatusCode::TOO_MANY_REQUESTS => Health::Warning,
            _ => Health::Critical,
        };
        Ok((health, format!("{}: {} Output: {}", self.title, response.status(), response.body())))
    }

    /// Sends a request on a new connection, and reads the beginning of the body.
    async fn exchange(&self, request: Request<Bytes>) -> io::Result<Response<String>> {
        let (mut head, body) = request.into_parts();
        let uri = std::mem::take(&mut head.uri);
        let (host, is_secure) = (uri.host().unwrap_or_default(), uri.scheme_str() == Some("https"));
        let address = Url::new(
            host.trim_matches(['[', ']']),
            uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
        );
        add_authority(&mut head.headers, &uri)?;
        head.uri =
            format!("{}{}", uri.path(), uri.query().map(|it| format!("?{it}")).unwrap_or_default())
                .parse()
                .map_err(io::Error::other)?;
        let (mut sender, connection) = http1::handshake(self.connect(&address, is_secure).await?)
            .await
            .map_err(io::Error::other)?;
        let answer = async {
            let response = sender.send_request(Request::from_parts(head, Body::from(body))).await?;
            let (head, body) = response.into_parts();
            Ok::<_, hyper::Error>(Response::from_parts(head, beginning(body).await))
        };
        while_driving(connection, answer).await.map_err(io::Error::other)
    }

    async fn ask_grpc(&self, address: &Url, service: &str, is_secure: bool) -> io::Result<Finding> {
        let stream = self.connect(address, is_secure).await?;
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), stream).await.map_err(io::Error::other)?;
        let origin =
            format!("{}://{}", if is_secure { "https" } else { "http" }, address.address());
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

/// Runs a connection until its exchange has ended. Unlike a task, it ends with the timeout.
async fn while_driving<T>(connection: impl Future, exchange: impl Future<Output = T>) -> T {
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

fn redirect(request: &mut Request<Bytes>, status: StatusCode, location: &str) -> io::Result<()> {
    let old = request.uri().clone();
    let (scheme, authority) =
        (old.scheme_str().unwrap_or_default(), old.authority().map_or("", |it| it.as_str()));
    let folder = old.path().trim_end_matches(|c| c != '/');
    let new = web_address(location).or_else(|| match location {
        _ if location.starts_with("//") => web_address(&format!("{scheme}:{location}")),
        _ if location.starts_with('/') => web_address(&format!("{scheme}://{authority}{location}")),
        _ => web_address(&format!("{scheme}://{authority}{folder}{location}")),
    });
    *request.uri_mut() =
        new.ok_or_else(|| io::Error::other(ProbeError::Url(location.to_owned())))?;
    if request.uri().host() != old.host() {
        for secret in [header::HOST, header::AUTHORIZATION, header::COOKIE] {
            request.headers_mut().remove(secret);
        }
    }
    if ![StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status) {
        (*request.method_mut(), *request.body_mut()) = (Method::GET, Bytes::new());
    }
    Ok(())
}

async fn beginning(mut body: Incoming) -> String {
    let mut bytes = Vec::new();
    while bytes.len() < OUTPUT_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Kills a script and its children when it is dropped.
struct ProcessGroup(Option<libc::pid_t>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            // SAFETY: kill has no memory effects. The leader has not been waited for, so the number is
            // still that of its group.
            unsafe { libc::kill(-id, libc::SIGKILL) };
        }
    }
}

async fn run_script(arguments: &[String]) -> io::Result<Finding> {
    let mut command = Command::new(&arguments[0]);
    command
        .args(&arguments[1..])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.process_group(0).spawn()?;
    let mut group = ProcessGroup(child.id().and_then(|id| id.try_into().ok()));
    let (output, errors) =
        tokio::try_join!(read_output(child.stdout.take()), read_output(child.stderr.take()))?;
    let status = child.wait().await?;
    group.0 = None;
    let health = match status.code() {
        Some(0) => Health::Passing,
        Some(1) => Health::Warning,
        _ => Health::Critical,
    };
    Ok((health, String::from_utf8_lossy(&[output, errors].concat()).into_owned()))
}

/// Reads to the end, so that the script never blocks, and keeps the beginning.
async fn read_output(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let (mut pipe, mut bytes) = (pipe.expect("the output is piped"), Vec::new());
    (&mut pipe).take(OUTPUT_BYTES_MAX as u64).read_to_end(&mut bytes).await?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    Ok(bytes)
}

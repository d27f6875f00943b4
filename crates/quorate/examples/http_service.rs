//! A replicated map with an HTTP API, and TLS between its members. docs/embedding/service.md runs it.
//!
//! ```text
//!   http_service DIRECTORY ADDRESS HTTP-ADDRESS PEER...
//! ```
//!
//! `DIRECTORY` has `member.pem`, `member.key` and `ca.pem`. The HTTP port has no authentication.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::Path as FilePath;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use quorate::{Bytes, Config, Error, Member, Snapshot, StateMachine, Stopped, Tls};
use serde::{Deserialize, Serialize};

/// A snapshot shares the map. The first command after it copies the keys, but not the values.
#[derive(Default)]
struct Map(Arc<BTreeMap<String, Bytes>>);

#[derive(Serialize, Deserialize)]
enum Command {
    Put { key: String, value: Bytes },
    Delete { key: String },
}

impl StateMachine for Map {
    type Command = Command;
    /// Whether the key existed.
    type Response = bool;

    fn apply(&mut self, command: Command) -> bool {
        let map = Arc::make_mut(&mut self.0);
        match command {
            Command::Put { key, value } => map.insert(key, value).is_some(),
            Command::Delete { key } => map.remove(&key).is_some(),
        }
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(Arc::clone(&self.0))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        self.0 = Arc::new(Snapshot::read(input)?);
        Ok(())
    }
}

type Service = State<Member<Map>>;

/// Tells the client whether it may repeat its request.
struct Failure(Error);

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match &self.0 {
            error if error.may_have_applied() => StatusCode::GATEWAY_TIMEOUT,
            Error::Unavailable | Error::Overloaded | Error::Stopped => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::BAD_REQUEST,
        };
        (status, format!("{}\n", self.0)).into_response()
    }
}

async fn read(State(member): Service, Path(key): Path<String>) -> Result<Response, Failure> {
    let value = member.read(move |map| map.0.get(&key).cloned()).await.map_err(Failure)?;
    Ok(value.ok_or(StatusCode::NOT_FOUND).into_response())
}

async fn write(
    State(member): Service,
    Path(key): Path<String>,
    value: Bytes,
) -> Result<StatusCode, Failure> {
    let existed = member.propose(&Command::Put { key, value }).await.map_err(Failure)?;
    Ok(if existed { StatusCode::NO_CONTENT } else { StatusCode::CREATED })
}

async fn delete(State(member): Service, Path(key): Path<String>) -> Result<StatusCode, Failure> {
    let existed = member.propose(&Command::Delete { key }).await.map_err(Failure)?;
    Ok(if existed { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND })
}

async fn members(State(member): Service) -> String {
    let group = member.group();
    let line = |it: &quorate::GroupMember| {
        let leads = if group.leader.as_ref() == Some(&it.address) { " leader" } else { "" };
        format!("{} {:?}{leads}\n", it.address, it.role)
    };
    group.members.iter().map(line).collect()
}

async fn add(State(member): Service, Path(address): Path<String>) -> Result<(), Failure> {
    member.add_voter(&address).await.map_err(Failure)
}

async fn remove(State(member): Service, Path(address): Path<String>) -> Result<(), Failure> {
    member.remove(&address).await.map_err(Failure)
}

/// A foreign web page can point its own host name at this port, so no such name is served.
async fn check_host(request: Request) -> Result<Request, (StatusCode, &'static str)> {
    let host = request.headers().get("host").and_then(|it| it.to_str().ok()).unwrap_or_default();
    let is_own = host.parse::<SocketAddr>().is_ok() || host.starts_with("localhost:");
    is_own.then_some(request).ok_or((StatusCode::FORBIDDEN, "use IP:PORT or localhost:PORT\n"))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, http_address, peers @ ..] = &arguments[..] else {
        return Err("usage: http_service DIRECTORY ADDRESS HTTP-ADDRESS PEER...".into());
    };
    let file = |name| FilePath::new(directory).join(name);
    let tls = Tls::new(file("member.pem"), file("member.key"), file("ca.pem"));
    let config = Config::new(file("data"), address, peers).tls(tls).snapshot_after_bytes(64 << 10);
    let member = Member::start(config, Map::default).await?;

    let routes = Router::new()
        .route("/keys/{key}", get(read).put(write).delete(delete))
        .route("/members", get(members))
        .route("/members/{address}", put(add).delete(remove))
        .route("/metrics", get(async |State(member): Service| member.metrics()))
        .layer(axum::middleware::map_request(check_host))
        .with_state(member.clone());
    let listener = tokio::net::TcpListener::bind(http_address).await?;
    tokio::select! {
        served = axum::serve(listener, routes) => served?,
        _ = tokio::signal::ctrl_c() => {}
        _ = member.stopped() => {}
    }
    match member.stop().await {
        failed @ Stopped::Failed(_) => Err(failed.into()),
        _ => Ok(()),
    }
}

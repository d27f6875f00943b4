//! A map in shards, each a group of its own, with an HTTP API. docs/embedding/groups.md runs it.
//!
//! ```text
//!   shards DIRECTORY ADDRESS PEER...
//! ```
//!
//! Addresses have the form `IP:PORT`. A host serves HTTP 1,000 ports higher, without authentication.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read};
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, put};
use quorate::{Bytes, Config, Error, Host, Member, Snapshot, StateMachine, Stopped};

/// It decides where each key is, so it can never change.
const SHARDS: u32 = 8;
const HTTP_PORT_DISTANCE: u16 = 1000;

/// The keys of one shard. A snapshot shares them.
#[derive(Default)]
struct Shard(Arc<BTreeMap<String, Bytes>>);

impl StateMachine for Shard {
    /// A key, and its new value. `None` deletes it.
    type Command = (String, Option<Bytes>);
    type Response = ();

    fn apply(&mut self, (key, value): Self::Command) {
        let map = Arc::make_mut(&mut self.0);
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of(Arc::clone(&self.0))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        self.0 = Arc::new(Snapshot::read(input)?);
        Ok(())
    }
}

type Service = State<Host<Shard>>;

enum Failure {
    /// The same request, on a host that has the shard.
    Elsewhere(String),
    Refused(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let error = match self {
            Self::Elsewhere(url) => return Redirect::temporary(&url).into_response(),
            Self::Refused(error) => error,
        };
        let status = match &error {
            error if error.may_have_applied() => StatusCode::GATEWAY_TIMEOUT,
            Error::Unavailable | Error::Overloaded | Error::Stopped | Error::NotCaughtUp(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::BAD_REQUEST,
        };
        (status, format!("{error}\n")).into_response()
    }
}

fn http_address(address: &str) -> Option<SocketAddr> {
    let address: SocketAddr = address.parse().ok()?;
    Some(SocketAddr::new(address.ip(), address.port().checked_add(HTTP_PORT_DISTANCE)?))
}

/// This host's member of the shard that has the key.
async fn member(host: &Host<Shard>, key: &str, uri: &Uri) -> Result<Member<Shard>, Failure> {
    // The standard library's hash may change between releases of Rust.
    let shard = crc32c::crc32c(key.as_bytes()) % SHARDS;
    host.member(&shard.to_string()).await.map_err(|error| match &error {
        Error::NotHere { hosts, .. } => {
            // At random, so that a client's next attempt avoids a host that is down.
            let chosen = hosts.iter().max_by_key(|it| RandomState::new().hash_one(it));
            let address = chosen.and_then(|it| http_address(it));
            address.map_or(error.into(), |it| Failure::Elsewhere(format!("http://{it}{uri}")))
        }
        _ => error.into(),
    })
}

async fn read(
    State(host): Service,
    Path(key): Path<String>,
    uri: Uri,
) -> Result<Response, Failure> {
    let member = member(&host, &key, &uri).await?;
    let value = member.read_shared(move |shard| shard.0.get(&key).cloned()).await?;
    Ok(value.ok_or(StatusCode::NOT_FOUND).into_response())
}

async fn write(
    State(host): Service,
    Path(key): Path<String>,
    uri: Uri,
    value: Bytes,
) -> Result<(), Failure> {
    Ok(member(&host, &key, &uri).await?.propose(&(key, Some(value))).await?)
}

async fn delete(State(host): Service, Path(key): Path<String>, uri: Uri) -> Result<(), Failure> {
    Ok(member(&host, &key, &uri).await?.propose(&(key, None)).await?)
}

async fn list_shards(State(host): Service) -> Result<String, Failure> {
    let line = |shard: &quorate::Placement| {
        let moving = if shard.is_moving { " (moving)" } else { "" };
        format!("{}: {}{moving}\n", shard.name, shard.hosts.join(" "))
    };
    Ok(host.groups().await?.iter().map(line).collect())
}

/// Creates the shards that do not exist yet, on the hosts that the body names.
async fn create_shards(State(host): Service, hosts: String) -> Result<(), Failure> {
    for shard in 0..SHARDS {
        match host.create_group(&shard.to_string(), hosts.split_whitespace()).await {
            Ok(()) | Err(Error::GroupExists(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn move_shard(
    State(host): Service,
    Path(shard): Path<String>,
    hosts: String,
) -> Result<(), Failure> {
    Ok(host.move_group(&shard, hosts.split_whitespace()).await?)
}

async fn add_host(State(host): Service, Path(address): Path<String>) -> Result<(), Failure> {
    Ok(host.add_host(&address).await?)
}

async fn remove_host(State(host): Service, Path(address): Path<String>) -> Result<(), Failure> {
    Ok(host.remove_host(&address).await?)
}

/// A foreign web page can point its own host name at this port, so no name is served.
async fn refuse_names(request: Request) -> Result<Request, (StatusCode, &'static str)> {
    let host = request.headers().get("host").and_then(|it| it.to_str().ok()?.parse().ok());
    host.map(|_: SocketAddr| request).ok_or((StatusCode::FORBIDDEN, "use IP:PORT\n"))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, address, peers @ ..] = &arguments[..] else {
        return Err("usage: shards DIRECTORY ADDRESS PEER...".into());
    };
    let http = http_address(address).ok_or("the address must be IP:PORT, below port 64536")?;
    let listener = tokio::net::TcpListener::bind(http).await?;
    let host =
        Host::start(Config::new(directory, address, peers), |_name| Shard::default()).await?;

    let routes = Router::new()
        .route("/keys/{key}", get(read).put(write).delete(delete))
        .route("/shards", get(list_shards).put(create_shards))
        .route("/shards/{shard}", put(move_shard))
        .route("/hosts/{address}", put(add_host).delete(remove_host))
        .route("/metrics", get(async |State(host): Service| host.metrics()))
        .layer(axum::middleware::map_request(refuse_names))
        .with_state(host.clone());
    tokio::select! {
        served = axum::serve(listener, routes) => served?,
        _ = tokio::signal::ctrl_c() => {}
        _ = host.stopped() => {}
    }
    match host.stop().await {
        failed @ Stopped::Failed(_) => Err(failed.into()),
        _ => Ok(()),
    }
}

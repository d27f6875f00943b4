//! Sends a command to the playground of a running `quorate dev`.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Method, Request, header};
use clap::Subcommand;
use quorate_process::http_client::{Client, Connection, Reuse};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

use super::faults::Action;
use super::link::PlaygroundLink;
use super::playground::Reply;
use super::sql::Diagnosis;
use super::{DevError, DevOptions};
use crate::printing::say;

/// Longer than any action waits.
const PATIENCE: Duration = Duration::from_secs(30);
const START_PATIENCE: Duration = Duration::from_secs(120);
const START_PAUSE: Duration = Duration::from_millis(200);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// A command for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Control {
    /// Print the state and faults of each member and SQL node
    Status,
    /// Print the link to the playground
    Link,
    /// Print the URL of the SQL database, with all its hosts
    Url,
    /// Wait until the cluster has started, for at most two minutes
    Wait,
    #[command(flatten)]
    Action(Action),
}

/// Runs the command and prints its result.
pub(crate) fn control(options: &DevOptions, control: &Control) -> Result<(), DevError> {
    let began = Instant::now();
    loop {
        match send(options, control) {
            Err(DevError::NotRunning(_) | DevError::NotDone(_))
                if matches!(control, Control::Wait) && began.elapsed() < START_PATIENCE =>
            {
                std::thread::sleep(START_PAUSE);
            }
            result => return result,
        }
    }
}

fn send(options: &DevOptions, control: &Control) -> Result<(), DevError> {
    let directory = options.running_directory()?;
    let link =
        PlaygroundLink::load(&directory).ok_or_else(|| DevError::NotRunning(directory.clone()))?;
    let (path, action) = match control {
        Control::Status | Control::Link => ("/api/status", None),
        Control::Wait => ("/api/started", None),
        Control::Url => ("/api/database/url", None),
        Control::Action(action) => ("/api/action", Some(action)),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let reply = runtime.block_on(call(&link, path, action))?;
    let Reply { is_done, message } = reply.ok_or(DevError::NotRunning(directory))?;
    match control {
        _ if !is_done => return Err(DevError::NotDone(message)),
        Control::Link => say(format_args!("{}\n", link.url())),
        _ => say(format_args!("{}\n", message.trim_end())),
    }
    Ok(())
}

/// Examines the database of the cluster in this directory, if it has one.
pub(crate) async fn diagnose_database(directory: &Path) -> Option<Diagnosis> {
    let answer = call(&PlaygroundLink::load(directory)?, "/api/database/doctor", None).await;
    answer.unwrap_or_else(|error| Some(Diagnosis::failed(error.to_string())))
}

/// Returns `None` without such an answer. After a kill, another program may have taken the port.
async fn call<T: DeserializeOwned>(
    link: &PlaygroundLink,
    path: &str,
    action: Option<&Action>,
) -> Result<Option<T>, DevError> {
    let (method, body) = match action {
        Some(action) => (Method::POST, serde_json::to_string(action).map_err(io::Error::from)?),
        None => (Method::GET, String::new()),
    };
    let request =
        Request::builder().method(method).uri(format!("http://127.0.0.1:{}{path}", link.port));
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", link.token));
    let Ok(request) = request.body(Body::from(body)) else { return Ok(None) };
    let answer = tokio::time::timeout(PATIENCE, ask(link, request)).await;
    let body = answer.map_err(|late| DevError::NoAnswer(late.into()))?;
    Ok(body.and_then(|body| serde_json::from_slice(&body).ok()))
}

/// Returns the body of the answer. `None` if nothing answers in HTTP.
async fn ask(link: &PlaygroundLink, request: Request<Body>) -> Option<Bytes> {
    let address = (Ipv4Addr::LOCALHOST, link.port);
    let connect =
        move |_| async move { TcpStream::connect(address).await.map(Connection::to_server) };
    let answer = Client::new(Reuse::NEVER, connect).send(request).await.ok()?;
    to_bytes(Body::new(answer.into_body()), REPLY_BYTES_MAX).await.ok()
}

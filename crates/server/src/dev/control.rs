//! Sends a command to the playground of a running `quorate dev`.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use clap::Subcommand;
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use super::faults::Action;
use super::link::PlaygroundLink;
use super::playground::Reply;
use super::{DevError, DevOptions};
use crate::printing::say;

/// Longer than any action waits.
const PATIENCE: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// A command for a running cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum Control {
    /// Print the role, term, log position and faults of each member
    Status,
    /// Print the link to the playground
    Link,
    #[command(flatten)]
    Action(Action),
}

/// Runs the command and prints its result.
pub(crate) fn control(options: &DevOptions, control: &Control) -> Result<(), DevError> {
    let directory = options.directory()?;
    let not_running = || DevError::NotRunning(directory.clone());
    let link = PlaygroundLink::load(&directory).ok_or_else(not_running)?;
    let (request, body) = match control {
        Control::Status | Control::Link => (Request::get("/api/status"), String::new()),
        Control::Action(action) => {
            (Request::post("/api/action"), serde_json::to_string(action).map_err(io::Error::from)?)
        }
    };
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", link.token));
    let request = request.header(header::HOST, format!("127.0.0.1:{}", link.port));
    let request = request.body(Body::from(body)).map_err(|_| not_running())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer =
        runtime.block_on(async { tokio::time::timeout(PATIENCE, ask(&link, request)).await });
    // After a kill, another program may have taken the port.
    let body = answer.map_err(|late| DevError::NoAnswer(late.into()))?.ok_or_else(not_running)?;
    let Reply { is_done, message } = serde_json::from_slice(&body).map_err(|_| not_running())?;
    match control {
        _ if !is_done => return Err(DevError::NotDone(message)),
        Control::Link => say(format_args!("{}\n", link.url())),
        _ => say(format_args!("{}\n", message.trim_end())),
    }
    Ok(())
}

/// Returns the body of the answer. `None` if nothing answers in HTTP.
async fn ask(link: &PlaygroundLink, request: Request<Body>) -> Option<Bytes> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, link.port)).await.ok()?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
    tokio::spawn(connection);
    let answer = sender.send_request(request).await.ok()?;
    to_bytes(Body::new(answer.into_body()), REPLY_BYTES_MAX).await.ok()
}

//! Sends a command to the playground of a running `quorate dev`.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use clap::Subcommand;

use super::faults::Action;
use super::link::PlaygroundLink;
use super::playground::Reply;
use super::{DevError, DevOptions};
use crate::cli::say;

/// Longer than any action waits.
const PATIENCE: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: u64 = 1 << 20;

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
    let answer = match control {
        Control::Status | Control::Link => exchange(&link, "GET /api/status", ""),
        Control::Action(action) => {
            let body = serde_json::to_string(action).map_err(io::Error::from)?;
            exchange(&link, "POST /api/action", &body)
        }
    };
    let answer = answer.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => not_running(),
        _ => DevError::NoAnswer(error),
    })?;
    // After a kill, another program may have taken the port.
    let body = answer.split_once("\r\n\r\n").ok_or_else(not_running)?.1;
    let Reply { is_done, message } = serde_json::from_str(body).map_err(|_| not_running())?;
    match control {
        _ if !is_done => return Err(DevError::NotDone(message)),
        Control::Link => say(format_args!("{}\n", link.url())),
        _ => say(format_args!("{}\n", message.trim_end())),
    }
    Ok(())
}

/// In HTTP/1.0, the answer has no chunks and ends with the connection.
fn exchange(link: &PlaygroundLink, request: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, link.port))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let (token, length) = (&link.token, body.len());
    let head = format!("Authorization: Bearer {token}\r\nContent-Length: {length}");
    stream.write_all(format!("{request} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes())?;
    let mut answer = String::new();
    stream.take(REPLY_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}

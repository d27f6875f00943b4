//! `quorate sql doctor --bundle`: one file with what a helper needs to know about a cluster.
//!
//! Operators send the bundle to others, so it has only parts that cannot hold a secret or a row. The
//! log is left out: it has statements, and errors that quote values.
//!
//! The bundle is JSON that only its owner can read. `doctor` has the findings, and `nodes` each
//! node's part; a node that is down has only an `error`. A setting's value is hidden if the setting
//! is an application's own, or if the value could be a URL or a path.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use futures_util::{StreamExt as _, stream};
use quorate_range_cluster::Report;
use serde::Serialize;
use serde_json::{Value, json};

use super::client::Client;
use super::doctor::Diagnosis;
use super::words::counted;
use super::{Order, ask};
use crate::address::Address;
use crate::error::NodeError;
use crate::health::{self, Question};
use crate::http;
use crate::shared::Shared;
use crate::tasks::unix_ms;

/// For warnings and for other events each, so that many moves displace no warning.
const EVENTS_MAX: usize = 500;
/// Nodes that the command asks at a time.
const CALLS_MAX: usize = 16;

/// The latest reports of the core. They name ranges and nodes, but no keys.
#[derive(Default)]
pub(crate) struct Journal(Mutex<[VecDeque<Event>; 2]>);

#[derive(Clone, Serialize)]
struct Event {
    unix_ms: u64,
    #[serde(rename = "warning")]
    is_warning: bool,
    text: String,
}

impl Journal {
    pub(crate) fn record(&self, report: &Report) {
        let is_warning = report.is_warning();
        let event = Event { unix_ms: unix_ms(), is_warning, text: report.to_string() };
        let events = &mut self.queues()[usize::from(is_warning)];
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(event);
    }

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::from_iter(self.queues().iter().flatten().cloned());
        events.sort_by_key(|event| event.unix_ms);
        events
    }

    fn queues(&self) -> MutexGuard<'_, [VecDeque<Event>; 2]> {
        self.0.lock().expect("a panic ends the process")
    }
}

/// A node's own part, as JSON. So a later release can add to it without a new format.
pub(super) fn part_of(shared: &Shared) -> String {
    let state = shared.state().clone();
    // Flags name the files of secrets, because every user of a machine can read a command line.
    let arguments = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let part = json!({
        "program": program(),
        "unix_ms": unix_ms(),
        "cores": std::thread::available_parallelism().ok(),
        "command_line": Vec::from_iter(arguments),
        "problems": health::reasons(&state, &*shared.serving_layer, Question::Health),
        "settings": shared.serving_layer.settings(),
        "status": http::status(&state),
        "events": shared.journal.events(),
        "metrics": Vec::from_iter(shared.metrics.render(shared, &state).lines()),
    });
    part.to_string()
}

fn program() -> Value {
    json!({
        "version": quorate_version::VERSION,
        "commit": quorate_version::commit(),
        "system": std::env::consts::OS,
        "architecture": std::env::consts::ARCH,
    })
}

/// Asks each node directly, so that a node without a quorum or with closed data answers too.
pub(super) async fn write(
    path: &Path,
    client: &Client,
    diagnosis: &Diagnosis,
) -> Result<(), NodeError> {
    let calls = stream::iter(&client.addresses).map(|address| collect(client, address));
    let nodes = without_repeats(calls.buffered(CALLS_MAX).collect().await);
    let complete = nodes.iter().filter(|node| node.get("error").is_none()).count();
    let summary = format!("{complete} of {}", counted(nodes.len(), "node"));
    let bundle =
        json!({ "program": program(), "unix_ms": unix_ms(), "doctor": diagnosis, "nodes": nodes });
    // An existing file may be the only record of an earlier state.
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(format!("{bundle:#}\n").as_bytes()))
        .map_err(|error| NodeError::File { flag: "--bundle", path: path.into(), error })?;
    // Standard output belongs to scripts.
    let _ = writeln!(io::stderr(), "wrote {}, with details of {summary}", path.display());
    Ok(())
}

async fn collect(client: &Client, address: &Address) -> Value {
    let error = match ask::<String>(&client.dialer, address, client.cluster, &Order::Inspect).await
    {
        Ok(reply) => match reply.result.map(|part| serde_json::from_str::<Value>(&part)) {
            Ok(Ok(part)) => {
                return json!({ "address": reply.from.address.to_string(), "details": part });
            }
            Ok(Err(error)) => error.to_string(),
            Err(refusal) => refusal.to_string(),
        },
        Err(error) => error.to_string(),
    };
    json!({ "address": address.to_string(), "error": error })
}

/// The flags can name a node by another address than the roster does.
fn without_repeats(mut nodes: Vec<Value>) -> Vec<Value> {
    nodes.sort_by_key(|node| (node["address"].to_string(), node.get("error").is_some()));
    nodes.dedup_by(|later, kept| later["address"] == kept["address"]);
    nodes
}

//! `consul event`: sends a short message to the watches of all agents.

use quorate_consul_client::Request;
use serde::{Deserialize, Serialize};

use crate::frame::{Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, output};

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "event",
    summary: "Send an event to the watches of all agents",
    operands: "[PAYLOAD]",
    details: "",
    flags: &[
        &[
            Flag::value("name", "NAME", "name of the event; required"),
            Flag::value("node", "PATTERN", "only for nodes whose name matches"),
            Flag::value("service", "PATTERN", "only for nodes with a matching service"),
            Flag::value("tag", "PATTERN", "only if that service has a matching tag"),
        ],
        HTTP,
        SERVER,
    ],
    run: fire,
}];

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Event {
    #[serde(rename = "ID")]
    pub(super) id: String,
    name: String,
    payload: Option<String>,
    node_filter: String,
    service_filter: String,
    tag_filter: String,
    version: u64,
    #[serde(rename = "LTime")]
    logical_time: u64,
}

fn fire(line: &Line) -> Outcome {
    let [payload] = line.at_most()?;
    let name = line.value("name").ok_or_else(|| Failure::usage("Event name must be specified"))?;
    let mut request = Request::put("event/fire").segment(name).body(payload.to_owned());
    for filter in ["node", "service", "tag"] {
        request = request.query_if_set(filter, line.value(filter));
    }
    let event: Event = line.agent()?.json(request).context("Error firing event")?;
    output::line(format_args!("Event ID: {}", event.id))
}

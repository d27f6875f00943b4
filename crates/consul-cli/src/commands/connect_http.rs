//! `consul connect http`: whether the mesh carries the HTTP protocols as HTTP.

use quorate_consul_client::Request;
use serde::Deserialize;
use serde_json::json;

use crate::frame::{Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, output};

const ROUTE: &str = "connect/http";
const FLAGS: &[Flag] = &[
    Flag::switch("enable", "balance and authorize each request of these services"),
    Flag::switch("disable", "carry them as TCP"),
];

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "connect http",
    summary: "Show or change whether the mesh carries HTTP",
    operands: "",
    details: "Lists the services that name the protocol http, http2 or grpc. A mesh from release 0.4.0\n\
              carries them as TCP until you enable HTTP. Consul has no such command.",
    flags: &[FLAGS, HTTP, SERVER],
    run,
}];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    enabled: bool,
    services: Vec<String>,
}

fn run(line: &Line) -> Outcome {
    line.exactly::<0>()?;
    let (enables, disables) = (line.is_on("enable"), line.is_on("disable"));
    if enables && disables {
        return Err(Failure::usage("Set only one of -enable and -disable"));
    }
    let agent = line.agent()?;
    if enables || disables {
        agent
            .send(Request::put(ROUTE).json(&json!({ "Enabled": enables })))
            .context("Error changing the mesh")?;
    }
    let State { enabled, services } =
        agent.json(Request::get(ROUTE)).context("Error querying the mesh")?;
    output::line(format_args!(
        "The mesh carries the HTTP protocols as {}.",
        if enabled { "HTTP" } else { "TCP" }
    ))?;
    services.iter().try_for_each(|name| match &**name {
        "*" => output::line("  * (proxy-defaults)"),
        name => output::line(format_args!("  {}", output::printable(name))),
    })
}

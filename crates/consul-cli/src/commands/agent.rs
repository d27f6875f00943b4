//! Inspects and steers one agent: `info`, `maint`, `monitor` and `reload`.

use std::collections::BTreeMap;

use quorate_consul_client::Request;
use serde::Deserialize;

use crate::frame::signals::Shutdown;
use crate::frame::{Agent, Command, Context as _, Failure, Flag, HTTP, Line, Outcome, output};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "info",
        summary: "Print the agent's statistics",
        operands: "",
        details: "",
        flags: &[HTTP],
        run: info,
    },
    Command {
        name: "maint",
        summary: "Take the node or a service out of discovery, or put it back",
        operands: "",
        details: "Without flags, lists what is in maintenance.",
        flags: &[
            &[
                Flag::switch("enable", "begin maintenance"),
                Flag::switch("disable", "end maintenance"),
                Flag::value("reason", "TEXT", "note for other operators"),
                Flag::value("service", "ID", "this service instead of the whole node"),
            ],
            HTTP,
        ],
        run: maintain,
    },
    Command {
        name: "monitor",
        summary: "Follow the agent's log",
        operands: "",
        details: "",
        flags: &[
            &[
                Flag::value("log-level", "LEVEL", "lowest level of messages").default("info"),
                Flag::switch("log-json", "print JSON"),
            ],
            HTTP,
        ],
        run: monitor,
    },
    Command {
        name: "reload",
        summary: "Make the agent read its configuration files again",
        operands: "",
        details: "",
        flags: &[HTTP],
        run: reload,
    },
];

/// What an agent says about itself.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Description {
    pub(super) config: Config,
    stats: BTreeMap<String, BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Config {
    pub(super) datacenter: String,
    pub(super) node_name: String,
    pub(super) version: String,
}

impl Description {
    pub(super) fn of(agent: &Agent) -> Result<Self, Failure> {
        agent.json(Request::get("agent/self")).context("Error querying agent")
    }

    pub(super) fn is_leader(&self) -> bool {
        let leader = self.stats.get("consul").and_then(|section| section.get("leader"));
        leader.is_some_and(|value| value == "true")
    }
}

fn info(line: &Line) -> Outcome {
    for (section, values) in Description::of(&line.agent()?)?.stats {
        output::line(format_args!("{section}:"))?;
        for (name, value) in values {
            output::line(format_args!("\t{name} = {value}"))?;
        }
    }
    Ok(())
}

fn maintain(line: &Line) -> Outcome {
    let (agent, enables) = (line.agent()?, line.is_on("enable"));
    let (service, reason) = (line.value("service"), line.value("reason"));
    let (step, state) = match (enables, line.is_on("disable")) {
        (true, true) => {
            return Err(Failure::new("Only one of -enable or -disable may be provided"));
        }
        (true, false) => ("enabling", "enabled"),
        _ if reason.is_some() => {
            return Err(Failure::new("Reason may only be provided with -enable"));
        }
        (false, true) => ("disabling", "disabled"),
        _ if service.is_some() => {
            return Err(Failure::new("Service requires either -enable or -disable"));
        }
        (false, false) => return list_maintenance(&agent),
    };
    let send = |request: Request| {
        agent.send(request.query("enable", enables).query_if_set("reason", reason))
    };
    if let Some(id) = service {
        send(Request::put("agent/service/maintenance").segment(id))
            .context(format_args!("Error {step} service maintenance"))?;
        output::line(format_args!("Service maintenance is now {state} for {id:?}"))
    } else {
        send(Request::put("agent/maintenance"))
            .context(format_args!("Error {step} node maintenance"))?;
        output::line(format_args!("Node maintenance is now {state}"))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
    notes: String,
}

fn list_maintenance(agent: &Agent) -> Outcome {
    let checks: BTreeMap<String, Check> =
        agent.json(Request::get("agent/checks")).context("Error getting checks")?;
    for (id, Check { node, notes }) in checks {
        let subject = match id.strip_prefix("_service_maintenance:") {
            Some(service) => format!("Service:\n  ID:     {}", output::printable(service)),
            None if id == "_node_maintenance" => format!("Node:\n  Name:   {node}"),
            None => continue,
        };
        output::line(format_args!("{subject}\n  Reason: {}\n", output::printable(&notes)))?;
    }
    Ok(())
}

fn monitor(line: &Line) -> Outcome {
    let agent = line.agent()?;
    let request = Request::get("agent/monitor")
        .query("loglevel", line.text("log-level"))
        .query_if_set("logjson", line.is_on("log-json").then_some(true));
    let follow = async {
        let mut log = agent.client().open(&request).await.context("Error starting monitor")?;
        while let Ok(Some(lines)) = log.next_chunk().await {
            output::bytes(&lines)?;
        }
        Err(Failure::new("The log has ended: the agent stopped, or the token lost its right."))
    };
    agent.block_on(async {
        let mut shutdown = Shutdown::listen()?;
        tokio::select! {
            outcome = follow => outcome,
            () = shutdown.requested() => Ok(()),
        }
    })
}

fn reload(line: &Line) -> Outcome {
    let notes = line.agent()?.send(Request::put("agent/reload")).context("Error reloading")?.text();
    output::line(format_args!("{notes}Configuration reload triggered"))
}

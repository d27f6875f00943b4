//! `consul watch`: prints some data once, or runs a handler at each change of it.

use std::process::Stdio;

use quorate_consul_client::{Request, Response, Watch};
use quorate_process::go_flags::parse_bool;
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;

use super::event::Event;
use super::kv::{Entry, relative};
use crate::frame::signals::Shutdown;
use crate::frame::{
    Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, child, output,
};

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "watch",
    summary: "Run a command at each change of keys, services, nodes, checks or events",
    operands: "[COMMAND...]",
    details: "The command gets JSON on standard input, and the index in CONSUL_INDEX.\n\
              Without a command, prints the current data and ends.",
    flags: &[
        &[
            Flag::value(
                "type",
                "TYPE",
                "key, keyprefix, services, nodes, service, checks or event",
            ),
            Flag::value("key", "KEY", "for key: the key"),
            Flag::value("prefix", "PREFIX", "for keyprefix: the prefix"),
            Flag::value("service", "NAME", "for service and checks: the service"),
            Flag::value("tag", "TAG", "for service: a required tag; can be repeated"),
            Flag::value("passingonly", "BOOLEAN", "for service: only healthy instances"),
            Flag::value("state", "STATE", "for checks: passing, warning, critical or any"),
            Flag::value("name", "NAME", "for event: only events with this name"),
            Flag::value(
                "filter",
                "EXPRESSION",
                "for services, nodes, service and checks: a filter",
            ),
            child::SHELL,
        ],
        HTTP,
        SERVER,
    ],
    run,
}];

const SELECTORS: [&str; 8] =
    ["key", "prefix", "service", "tag", "passingonly", "state", "name", "filter"];
const QUERY_FAILED: &str = "Error querying Consul agent";

/// The query that the flags describe.
fn request(line: &Line) -> Result<Request, Failure> {
    let required = |flag| {
        let missing = || Failure::new(format_args!("Must specify a single {flag} to watch"));
        line.value(flag).ok_or_else(missing)
    };
    let keys = |flag| required(flag).map(|key| Request::get("kv").key(relative(key)));
    let (request, selectors): (_, &[&str]) = match line.text("type") {
        "key" => (keys("key")?, &["key"]),
        "keyprefix" => (keys("prefix")?.switch("recurse"), &["prefix"]),
        kind @ ("services" | "nodes") => (Request::get("catalog").segment(kind), &["filter"]),
        "service" => {
            let only_passing = parse_bool(line.value("passingonly").unwrap_or("false"))
                .ok_or_else(|| Failure::new("-passingonly needs the value true or false"))?;
            let request = Request::get("health/service")
                .segment(required("service")?)
                .query_each("tag", line.values("tag"))
                .query_if_set("passing", only_passing.then_some(1));
            (request, &["service", "tag", "passingonly", "filter"])
        }
        "checks" => {
            let request = match (line.value("service"), line.value("state")) {
                (Some(_), Some(_)) => return Err(Failure::new("Cannot specify service and state")),
                (Some(service), None) => Request::get("health/checks").segment(service),
                (None, state) => Request::get("health/state").segment(state.unwrap_or("any")),
            };
            (request, &["service", "state", "filter"])
        }
        "event" => (Request::get("event/list").query_if_set("name", line.value("name")), &["name"]),
        "" => return Err(Failure::usage("Watch type must be specified")),
        other => return Err(Failure::new(format_args!("Unsupported watch type: {other}"))),
    };
    match SELECTORS.iter().find(|flag| line.value(flag).is_some() && !selectors.contains(flag)) {
        Some(flag) => {
            Err(Failure::new(format_args!("-{flag} does not apply to this type of watch")))
        }
        None => Ok(request.query_if_set("filter", line.value("filter"))),
    }
}

/// Turns answers into what the user gets.
enum View {
    Key,
    Keys,
    Events { last_handled: Option<String> },
    Unchanged,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Data {
    Key(Option<Entry>),
    Keys(Option<Vec<Entry>>),
    Events(Vec<Event>),
}

impl View {
    /// `None` if the user gets the answer as it is.
    fn data(&mut self, answer: &Response) -> Result<Option<Data>, Failure> {
        Ok(Some(match self {
            Self::Unchanged if answer.is_missing() => {
                return Err(answer.refusal()).context(QUERY_FAILED);
            }
            Self::Unchanged => return Ok(None),
            Self::Key => Data::Key(Entry::all_in(answer)?.pop()),
            Self::Keys => Data::Keys(Some(Entry::all_in(answer)?).filter(|all| !all.is_empty())),
            Self::Events { last_handled } => {
                let mut events: Vec<Event> = answer.json()?;
                let handled =
                    events.iter().position(|event| Some(&event.id) == last_handled.as_ref());
                *last_handled = events.last().map(|event| event.id.clone());
                Data::Events(events.split_off(handled.map_or(0, |place| place + 1)))
            }
        }))
    }
}

fn run(line: &Line) -> Outcome {
    let agent = line.agent()?;
    let request = agent.scoped(request(line)?);
    let mut view = match line.text("type") {
        "key" => View::Key,
        "keyprefix" => View::Keys,
        "event" => View::Events { last_handled: None },
        _ => View::Unchanged,
    };
    if line.operands().is_empty() {
        let answer =
            agent.block_on(agent.client().send_allowing_missing(&request.switch("pretty")));
        let answer = answer.context(QUERY_FAILED)?;
        return match view.data(&answer)? {
            Some(data) => output::json(&data, "    "),
            None => output::line(answer.text().trim_end()),
        };
    }
    agent.block_on(async {
        let (mut shutdown, mut handler) = (Shutdown::listen()?, None);
        let watch = Watch::new(agent.client().clone(), request);
        tokio::select! {
            biased;
            () = shutdown.requested() => {}
            outcome = follow(line, watch, view, &mut handler) => return outcome,
        }
        if let Some(handler) = &mut handler {
            child::stop(handler).await;
        }
        Ok(())
    })
}

/// Ends only with a failure. Keeps the latest child in `handler`, so that the caller can stop it.
async fn follow(
    line: &Line,
    mut watch: Watch,
    mut view: View,
    handler: &mut Option<Child>,
) -> Outcome {
    let mut last_complaint = String::new();
    loop {
        let answer = match watch.next().await {
            Ok(answer) => answer,
            // At the start, a wrong address or token is more likely than an outage.
            Err(error) if handler.is_none() && error.status().is_none_or(|status| status < 429) => {
                return Err(error).context(QUERY_FAILED);
            }
            Err(error) => {
                let complaint = format!("{QUERY_FAILED}, retrying: {error}");
                if complaint != last_complaint {
                    output::warn(&complaint);
                }
                last_complaint = complaint;
                continue;
            }
        };
        last_complaint.clear();
        let input = match view.data(&answer)? {
            // The list also changes when the servers drop an old event.
            Some(Data::Events(new)) if new.is_empty() && handler.is_some() => continue,
            Some(data) => serde_json::to_string(&data).context("Error encoding output")?,
            None => answer.text(),
        };
        let mut command = child::command(line, line.operands());
        command.env("CONSUL_INDEX", answer.index().to_string()).stdin(Stdio::piped());
        let running = handler.insert(command.spawn().context("Error starting handler")?);
        if let Some(mut stdin) = running.stdin.take() {
            // A handler need not read its input.
            let _ = stdin.write_all(format!("{}\n", input.trim_end()).as_bytes()).await;
        }
        running.wait().await.and_then(child::require_success).context("Error executing handler")?;
    }
}

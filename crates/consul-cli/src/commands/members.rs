//! The agents of a cluster: `members`, `join`, `leave` and `force-leave`.

use std::collections::BTreeMap;

use quorate_consul_client::Request;
use regex_lite::Regex;
use serde::Deserialize;

use crate::frame::{Command, Context as _, Failure, Flag, HTTP, Line, Outcome, output};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "members",
        summary: "List the servers and agents",
        operands: "",
        details: "",
        flags: &[
            &[
                Flag::switch("detailed", "show all tags"),
                Flag::value("status", "PATTERN", "only members whose status matches"),
                Flag::value("filter", "EXPRESSION", "only members that pass this filter"),
                Flag::switch("wan", "only the servers"),
            ],
            HTTP,
        ],
        run: members,
    },
    Command {
        name: "join",
        summary: "Make the agent join a cluster",
        operands: "ADDRESS...",
        details: "",
        flags: &[HTTP],
        run: join,
    },
    Command {
        name: "leave",
        summary: "Make the agent leave its cluster and stop",
        operands: "",
        details: "",
        flags: &[HTTP],
        run: leave,
    },
    Command {
        name: "force-leave",
        summary: "Remove a failed node",
        operands: "NODE",
        details: "",
        flags: &[
            &[Flag::switch("prune", "no effect: the node is always removed entirely").tunes()],
            HTTP,
        ],
        run: force_leave,
    },
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    addr: String,
    port: u16,
    status: u8,
    tags: BTreeMap<String, String>,
}

impl Member {
    fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }

    fn is_server(&self) -> bool {
        self.tag("role") == "consul"
    }

    fn status(&self) -> &'static str {
        match self.status {
            1 => "alive",
            2 => "leaving",
            3 => "left",
            _ => "failed",
        }
    }

    fn row(&self, further_cells: &[&str]) -> Vec<String> {
        let Self { name, addr: host, port, .. } = self;
        let address =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        [output::row(&[name, &address, self.status()]), output::row(further_cells)].concat()
    }

    fn detailed_row(&self) -> Vec<String> {
        let tags = self.tags.iter().map(|(key, value)| format!("{key}={value}"));
        self.row(&[&Vec::from_iter(tags).join(",")])
    }

    fn plain_row(&self) -> Vec<String> {
        let (kind, segment) =
            if self.is_server() { ("server", "<all>") } else { ("client", "<default>") };
        let build = self.tag("build").split(':').next().unwrap_or_default();
        self.row(&[kind, build, "2", self.tag("dc"), "default", segment])
    }
}

fn members(line: &Line) -> Outcome {
    let wanted = Regex::new(line.text("status")).context("Failed to compile status regexp")?;
    let request = Request::get("agent/members")
        .query_if_set("wan", line.is_on("wan").then_some(1))
        .query_if_set("filter", line.value("filter"));
    let mut members: Vec<Member> =
        line.agent()?.json(request).context("Error retrieving members")?;
    members.retain(|member| wanted.is_match(member.status()));
    members.sort_by_key(|member| (!member.is_server(), member.name.clone()));
    let mut rows = vec![output::row(&["Node", "Address", "Status"])];
    if line.is_on("detailed") {
        rows[0].push("Tags".to_owned());
        rows.extend(members.iter().map(Member::detailed_row));
    } else {
        rows[0].extend(output::row(&["Type", "Build", "Protocol", "DC", "Partition", "Segment"]));
        rows.extend(members.iter().map(Member::plain_row));
    }
    output::table(&rows)
}

fn join(line: &Line) -> Outcome {
    line.refuse_late_flags()?;
    if line.operands().is_empty() {
        return Err(Failure::usage("the command needs an address"));
    }
    let (agent, mut contacted) = (line.agent()?, 0);
    for address in line.operands() {
        match agent.send(Request::put("agent/join").segment(address)) {
            Ok(_) => contacted += 1,
            Err(error) => output::warn(format_args!("Error joining address '{address}': {error}")),
        }
    }
    if contacted == 0 {
        return Err(Failure::new("Failed to join any nodes."));
    }
    output::line(format_args!("Successfully joined cluster by contacting {contacted} nodes."))
}

fn leave(line: &Line) -> Outcome {
    let notes = line.agent()?.send(Request::put("agent/leave")).context("Error leaving")?.text();
    output::line(format_args!("{notes}Graceful leave complete"))
}

fn force_leave(line: &Line) -> Outcome {
    let [node] = line.exactly()?;
    let request = Request::put("agent/force-leave").segment(node);
    output::bytes(&line.agent()?.send(request).context("Error force leaving")?.body)
}

//! `consul acl`. Each kind of object has a module with its form in JSON, its text and its commands.

pub(super) mod auth_method;
pub(super) mod binding_rule;
mod expanded;
mod grants;
mod object;
mod page;
pub(super) mod policy;
pub(super) mod role;
pub(super) mod templated_policy;
pub(super) mod token;

use quorate_consul_client::Request;
use serde_json::json;

use self::page::Printer;
use self::token::Token;
use crate::frame::{
    Command, Context as _, FORMAT, Failure, HTTP, Line, Outcome, SERVER, input, output,
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "acl bootstrap",
        summary: "Create the first management token",
        operands: "[FILE]",
        details: "This works once. FILE, or - for standard input, has a UUID to use as the secret.",
        flags: &[&[FORMAT], HTTP, SERVER],
        run: bootstrap,
    },
    Command {
        name: "acl set-agent-token",
        summary: "Give the agent one of its tokens",
        operands: "TYPE TOKEN",
        details: "TYPE is default, agent, recovery, dns or config_file_service_registration. \
            TOKEN is a secret, @FILE, or - for standard input.",
        flags: &[HTTP, SERVER],
        run: set_agent_token,
    },
];

fn bootstrap(line: &Line) -> Outcome {
    let printer = Printer::new(line)?;
    let mut request = Request::put("acl/bootstrap");
    if !line.operands().is_empty() {
        let [file] = line.exactly()?;
        request = request.json(&json!({ "BootstrapSecret": input::file_text(file)?.trim() }));
    }
    printer.one::<Token>(&line.agent()?.json(request).context("Failed ACL bootstrapping")?)
}

fn set_agent_token(line: &Line) -> Outcome {
    let [kind, token] = line.exactly()?;
    let route = match kind {
        "default" | "agent" | "dns" | "replication" | "config_file_service_registration" => kind,
        "recovery" | "master" => "agent_recovery",
        // The message omits the operand: if the two are swapped, it is a secret.
        _ => {
            return Err(Failure::new(
                "Unknown token type: use default, agent, recovery, dns or \
                 config_file_service_registration",
            ));
        }
    };
    let body = json!({ "Token": input::data_text(token)?.trim() });
    let request = Request::put("agent/token").segment(route).json(&body);
    line.agent()?.send(request).context(format!("Failed to set ACL token {kind:?}"))?;
    output::line(format_args!("ACL token {kind:?} set successfully"))
}

//! `consul services`: registers and deregisters the services of an agent.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use quorate_consul_catalog::formats::json;
use quorate_consul_client::Request;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::frame::{Command, Context as _, Failure, Flag, HTTP, Line, Outcome, SERVER, output};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "services register",
        summary: "Register the services in configuration files, or one from flags",
        operands: "[FILE...]",
        details: "",
        flags: &[
            &[
                Flag::value("name", "NAME", "name of the service"),
                Flag::value("id", "ID", "ID of the instance, if not the name"),
                Flag::value("address", "ADDRESS", "its address, if not the node's"),
                Flag::value("port", "PORT", "its port"),
                Flag::value("socket", "PATH", "its Unix socket"),
                Flag::value("kind", "KIND", "its kind; empty for an ordinary service"),
                Flag::value("tag", "TAG", "a tag; can be repeated"),
                Flag::value("meta", "KEY=VALUE", "a label; can be repeated"),
                Flag::value(
                    "tagged-address",
                    "TAG=HOST:PORT",
                    "a further address; can be repeated",
                ),
            ],
            HTTP,
            SERVER,
        ],
        run: register,
    },
    Command {
        name: "services deregister",
        summary: "Deregister the services in configuration files, or one by its ID",
        operands: "[FILE...]",
        details: "",
        flags: &[&[Flag::value("id", "ID", "ID of the instance")], HTTP, SERVER],
        run: deregister,
    },
];

/// The part of a definition that the commands read. The agent checks the rest.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Identity {
    id: String,
    name: String,
}

impl Identity {
    fn of(definition: Value) -> Result<Self, Failure> {
        Ok(json::decode(definition).context("Error reading the service")?.0)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TaggedAddress {
    address: String,
    port: u16,
}

impl TaggedAddress {
    fn parse(text: &str) -> Result<Self, Failure> {
        let is_bare = text.ends_with(']') || text.parse::<Ipv6Addr>().is_ok();
        let (host, port) = text.rsplit_once(':').filter(|_| !is_bare).unwrap_or((text, "0"));
        let port = port.parse().context(format_args!("Invalid port in the address {text:?}"))?;
        Ok(Self { address: host.trim_matches(['[', ']']).to_owned(), port })
    }
}

fn from_flags(line: &Line) -> Result<Value, Failure> {
    let mut addresses = BTreeMap::new();
    for (tag, address) in line.pairs("tagged-address")? {
        addresses.insert(tag, TaggedAddress::parse(&address)?);
    }
    let mut definition = json!({
        "Kind": line.text("kind"),
        "ID": line.text("id"),
        "Name": line.text("name"),
        "Address": line.text("address"),
        "Port": line.parsed::<u16>("port")?,
        "Tags": line.values("tag"),
        "Meta": line.pairs("meta")?,
        "TaggedAddresses": addresses,
    });
    // Older agents of Consul refuse this field, even if it is empty.
    if let Some(path) = line.value("socket") {
        definition["SocketPath"] = path.into();
    }
    Ok(definition)
}

/// The services in the files, or else the service that `flag` names.
fn definitions(line: &Line, flag: &str) -> Result<Vec<Value>, Failure> {
    match (line.operands(), line.value(flag)) {
        ([], Some(_)) => Ok(vec![from_flags(line)?]),
        (files @ [_, ..], None) => {
            let services = (line.program.read_services)(files).context("Error")?;
            if services.is_empty() {
                output::warn("The files define no service: each needs a block `service`.");
            }
            Ok(services)
        }
        _ => Err(Failure::new(format_args!("The command needs either files or -{flag}."))),
    }
}

fn register(line: &Line) -> Outcome {
    let agent = line.agent()?;
    for definition in definitions(line, "name")? {
        let request = Request::put("agent/service/register").json(&definition);
        let Identity { name, .. } = Identity::of(definition)?;
        agent.send(request).context(format_args!("Error registering service {name:?}"))?;
        output::progress(format_args!("Registered service: {name}"));
    }
    Ok(())
}

fn deregister(line: &Line) -> Outcome {
    let agent = line.agent()?;
    for definition in definitions(line, "id")? {
        let Identity { id, name } = Identity::of(definition)?;
        let id = if id.is_empty() { name } else { id };
        let request = Request::put("agent/service/deregister").segment(&id);
        agent.send(request).context(format_args!("Error deregistering service {id:?}"))?;
        output::progress(format_args!("Deregistered service: {id}"));
    }
    Ok(())
}

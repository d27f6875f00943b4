//! Golden scripts for decisions, changes and rights. `UPDATE_GOLDENFILES=1` renews their output.

use std::error::Error;

use goldenscript::Context;
use quorate_consul_catalog::acl::policies::Granted;
use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::authorship::AUTHORITY;
use quorate_consul_catalog::formats::hcl;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::document;
use quorate_consul_mesh::chain::{Chain, Step};
use quorate_consul_mesh::http_mode::{HttpMode, http_services};
use quorate_consul_mesh::intentions::{Draft, load};
use quorate_consul_mesh::{
    Action, COLLECTION, Callers, Change, DefaultPolicy, Defaults, Entry, GATEWAY_COLLECTION, Kind,
    Protocol, Routing, Salvage, stored,
};
use quorate_registry::{Command, Operation, Registry, Verb};
use serde_json::{Value, json};

#[test]
fn scripts() {
    for script in std::fs::read_dir("tests/scripts").unwrap() {
        let mut mesh = Mesh {
            registry: Registry::default(),
            rights: Rights::unenforced(),
            default: Action::Deny,
        };
        goldenscript::run(&mut mesh, script.unwrap().path()).unwrap();
    }
}

struct Mesh {
    registry: Registry,
    rights: Rights,
    default: Action,
}

impl goldenscript::Runner for Mesh {
    type Command = goldenscript::Command;

    /// Each command is a literal line, because it can contain HCL.
    fn run(&mut self, command: &Self::Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let output = self.run_line(&command.name);
        Ok(output.unwrap_or_else(|refusal| format!("{} {refusal}", refusal.status.as_u16())))
    }
}

fn change(words: &[&str]) -> Result<Change, Refusal> {
    let draft = |action: &str, source: &str, destination: &str| {
        Draft::decode(
            json!({"Action": action, "SourceName": source, "DestinationName": destination}),
        )
    };
    Ok(match *words {
        ["delete", kind, name] => Change::Delete { kind: Kind::parse(kind)?, name: name.into() },
        ["remove", id] => Change::RemoveById(id.into()),
        ["remove", from, to] => Change::Remove { source: from.into(), destination: to.into() },
        ["create", id, action, from, to] => {
            Change::Create { id: id.into(), draft: draft(action, from, to)?, now: "first".into() }
        }
        ["update", id, action, from, to] => {
            Change::Update { id: id.into(), draft: draft(action, from, to)?, now: "later".into() }
        }
        [action, from, to] => Change::Upsert(draft(action, from, to)?),
        _ => panic!("unknown command {words:?}"),
    })
}

/// A line for each route.
fn describe(chain: &Chain) -> Vec<String> {
    assert_eq!(*chain, serde_json::from_value(json!(chain)).unwrap());
    let target = |place: usize| {
        let other = chain.targets[place]
            .failover
            .map(|other| format!(" or {}", chain.targets[other].label()));
        chain.targets[place].label() + &other.unwrap_or_default()
    };
    let step = |step| match step {
        Step::Target(place) => target(place),
        Step::Split(place) => {
            let shares = chain.splits[place].shares.iter();
            Vec::from_iter(
                shares.map(|share| format!("{}% {}", json!(share.weight), target(share.target))),
            )
            .join(", ")
        }
    };
    let routes = chain
        .routes
        .iter()
        .flatten()
        .map(|branch| format!("{} -> {}", json!(branch.route.conditions()), step(branch.next)));
    routes
        .chain([format!("{} {} -> {}", chain.protocol, chain.service, step(chain.otherwise))])
        .collect()
}

impl Mesh {
    fn run_line(&mut self, line: &str) -> Result<String, Refusal> {
        let (_, rest) = line.split_once(' ').unwrap_or_default();
        let parsed = || Value::Object(hcl::parse(rest).unwrap());
        let mut lines = Vec::new();
        match Vec::from_iter(line.split_whitespace())[..] {
            ["default", action] => self.default = action.to_owned().try_into().unwrap(),
            ["token", ..] => {
                let mut granted = Granted::default();
                granted.texts.extend(rest.split(';').map(str::to_owned));
                self.rights = Rights::new(granted, self.default == Action::Allow);
            }
            ["levels", ref names @ ..] => {
                lines.push(Vec::from_iter(names.iter().map(|name| self.level(name))).join(" "));
            }
            ["write", ..] => self.change(&Change::Write(Entry::decode(parsed(), "dc1")?))?,
            ["salvage", ..] => {
                let mut salvaged = Salvage::of_settings(&parsed(), "dc1");
                salvaged.losses.extend(Routing::default().retain_fitting(&mut salvaged.entries));
                self.registry = Registry::default();
                self.apply(salvaged.entries.iter().map(stored::bootstrap).collect());
                lines = salvaged.losses;
            }
            ["call", source, destination] => lines.push(self.call(source, destination)),
            ["defaults", service, upstream] => {
                let defaults = Defaults::of(&self.registry, service);
                lines.push(
                    json!([defaults.proxy_config(), defaults.upstream_config(upstream)])
                        .to_string(),
                );
            }
            ["chain", service, ref protocol @ ..] => {
                let protocol = protocol.first().and_then(|name| Protocol::named(name));
                lines = describe(&Chain::compile(&self.routing(), service, protocol)?);
            }
            ["http", ref event @ ..] => lines.push(self.http(event)),
            ["stored"] => {
                let documents = [COLLECTION, GATEWAY_COLLECTION]
                    .map(|name| self.registry.documents(name, ""))
                    .concat();
                lines.extend(
                    documents.iter().map(|stored| format!("{} {}", stored.id, stored.body)),
                );
            }
            ref words => self.change(&change(words)?)?,
        }
        Ok(lines.join("\n"))
    }

    fn change(&mut self, change: &Change) -> Result<(), Refusal> {
        let target = change.target(&self.registry).cloned();
        let operations = change.plan(target.as_deref(), &self.rights)?;
        if change.kind() != Kind::ServiceIntentions {
            change.check_routing(&self.routing())?;
        }
        self.apply(operations);
        Ok(())
    }

    fn routing(&self) -> Routing {
        Routing::decode(&Routing::documents(&self.registry))
    }

    fn http(&mut self, event: &[&str]) -> String {
        match event {
            ["authority"] => {
                self.apply(vec![document(Verb::Set, AUTHORITY, "state".to_owned(), &0)]);
            }
            ["enable"] => self.apply(vec![HttpMode::Enabled.operation(Verb::Set)]),
            ["revision"] => self.apply(vec![stored::next_revision(&self.registry)]),
            _ => {}
        }
        let documents = self.registry.documents(COLLECTION, "");
        let new = documents.iter().filter(|document| stored::needs_http_level(document));
        let (mode, services) = (HttpMode::of(&self.registry), http_services(&self.routing(), []));
        format!(
            "{mode:?} for {services:?}; of level 6: {:?}",
            Vec::from_iter(new.map(|document| &document.id))
        )
    }

    fn apply(&mut self, operations: Vec<Operation>) {
        self.registry.apply(0, Command::Transaction(operations)).0.unwrap();
    }

    /// Also checks that a proxy, and the form for Envoy, decide alike.
    fn call(&self, source: &str, destination: &str) -> String {
        let documents = stored::guarding(&self.registry, destination);
        let entries = Vec::from_iter(documents.iter().map(|document| load(document).item));
        let callers = Callers::new(&entries, DefaultPolicy::OfAcls(self.default));
        assert_eq!(callers, serde_json::from_value(json!(callers)).unwrap());
        let decision = callers.decide(source);
        let is_exception = callers.exceptions().any(|name| name == source);
        assert_eq!(is_exception, decision.action != callers.otherwise());
        format!("{} {source} => {destination}: {}", decision.action.name(), decision.reason)
    }

    fn level(&self, name: &str) -> String {
        let resource = if name == "mesh" { Resource::Mesh } else { Resource::Intention };
        let has = |level: &Level| self.rights.require(resource, name, *level).is_ok();
        let level = [Level::Write, Level::Read].into_iter().find(has).unwrap_or(Level::Deny);
        format!("{name}:{level:?}")
    }
}

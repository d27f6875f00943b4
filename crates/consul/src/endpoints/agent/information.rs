//! What an agent says about itself: its settings, its machine and its metrics.

use std::collections::BTreeMap;

use quorate_raft::Role;
use quorate_service::metrics::to_plain_text;
use serde_json::{Value, json};

use crate::EMULATED_VERSION;
use crate::acl::{Level, Resource};
use crate::agent::own_node;
use crate::endpoints::cluster::members::{self, Servers};
use crate::exchange::{Answer, Call, Reply};
use crate::formats::{now, timestamp};

/// Consul's names for metrics that mean the same as ours.
const RENAMED: [(&str, &str); 2] = [
    ("process_resident_memory_bytes", "consul.runtime.alloc_bytes"),
    ("process_virtual_memory_bytes", "consul.runtime.sys_bytes"),
];

pub(crate) async fn own(call: &Call) -> Answer {
    let (consul, settings) = (&call.consul, &call.consul.settings);
    call.rights.require(Resource::Agent, consul.node_name(), Level::Read)?;
    let (servers, status) = (Servers::local(consul).await?, consul.store.backend.handle().status());
    let own = servers.0.iter().find(|server| server.member.id == status.id);
    let address = format!("tcp://{}", own.map(|own| own.address()).unwrap_or_default());
    let registrations = consul.agent.registrations();
    let state = match status.role.role {
        Role::Leader => "Leader",
        Role::Follower => "Follower",
        Role::PreCandidate | Role::Candidate => "Candidate",
    };
    // Consul's statistics are all texts.
    let stats = json!({
        "agent": { "checks": registrations.checks.len().to_string(), "services": registrations.services.len().to_string() },
        "build": { "version": EMULATED_VERSION, "prerelease": "", "revision": consul.site.commit },
        "consul": {
            "acl": if call.rights.is_enforced() { "enabled" } else { "disabled" },
            "known_datacenters": "1",
            "leader": (state == "Leader").to_string(),
            "leader_addr": servers.leader_address(),
            "server": "true",
        },
        "raft": {
            "applied_index": status.applied.to_string(),
            "commit_index": status.commit.to_string(),
            "last_log_index": status.last.index.to_string(),
            "last_log_term": status.last.term.to_string(),
            "num_peers": servers.0.len().saturating_sub(1).to_string(),
            "state": state,
            "term": status.role.term.to_string(),
        },
    });
    let mut config = json!({ "Datacenter": settings.datacenter, "NodeName": settings.node_name, "NodeID": settings.node_id });
    let debug = json!({
        "ACLsEnabled": call.rights.is_enforced(),
        "AdvertiseAddrLAN": settings.advertise_addr,
        "Datacenter": settings.datacenter,
        "DNSDomain": format!("{}.", settings.domain),
        "EnableRemoteScriptChecks": settings.enable_script_checks,
        "NodeName": settings.node_name,
        "RPCAdvertiseAddr": address,
        "SerfAdvertiseAddrLAN": address,
    });
    (config["Revision"], config["Server"], config["Version"]) =
        (consul.site.commit.into(), true.into(), EMULATED_VERSION.into());
    Ok(call.json(&json!({
        "Config": config,
        "DebugConfig": debug,
        "Coord": members::coordinate(),
        "Member": own.map(|own| own.render(&settings.datacenter)),
        "Stats": stats,
        "Meta": own_node(&consul.settings).meta,
    })))
}

pub(crate) async fn host(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Read)?;
    Ok(call.json(&json!({
        "CollectionTime": now().unix_timestamp_nanos() as i64,
        "Host": { "os": std::env::consts::OS, "kernelArch": std::env::consts::ARCH },
        "Errors": null,
    })))
}

/// The member's metrics, in Consul's JSON or for Prometheus.
pub(crate) async fn metrics(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Read)?;
    let site = &call.consul.site;
    let sample = site.probe.take_sample().await.unwrap_or_default();
    let text = to_plain_text(&site.metrics.scrape(&site.probe.status(), &sample));
    if call.value("format") == "prometheus" {
        return Ok(Reply::new("text/plain; version=0.0.4; charset=utf-8", text));
    }
    let (mut gauges, mut counters, mut kind) = (Vec::new(), Vec::new(), "");
    for line in text.lines() {
        if let Some(declaration) = line.strip_prefix("# TYPE ") {
            kind = declaration.rsplit(' ').next().unwrap_or_default();
        }
        let Some((name, labels, value)) = parse_sample(line) else { continue };
        let names =
            RENAMED.iter().filter(|(own, _)| *own == name).map(|(_, other)| *other).chain([name]);
        match kind {
            "gauge" => gauges.extend(
                names.map(|name| json!({ "Name": name, "Value": value, "Labels": labels })),
            ),
            "counter" => counters.push(
                json!({ "Name": name, "Count": value as u64, "Sum": value, "Labels": labels }),
            ),
            _ => {}
        }
    }
    let none: [Value; 0] = [];
    Ok(call.json(&json!({ "Timestamp": timestamp(now()), "Gauges": gauges, "Counters": counters, "Points": none, "Samples": none })))
}

/// The name, labels and value in a line of our own metrics, whose labels contain no quotes.
fn parse_sample(line: &str) -> Option<(&str, BTreeMap<&str, &str>, f64)> {
    let (series, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let labels =
        labels.trim_end_matches("\"}").split("\",").filter_map(|pair| pair.split_once("=\""));
    Some((name, labels.collect(), value.parse().ok()?))
}

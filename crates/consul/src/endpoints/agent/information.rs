//! What an agent says about itself and its machine.

use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::now;
use quorate_consul_catalog::refusal::Refusal;
use quorate_raft::Role;
use serde_json::{Value, json};

use crate::EMULATED_VERSION;
use crate::endpoints::cluster::members::{self, Servers};
use crate::exchange::{Answer, Call};
use crate::xds::OpenPorts;

pub(crate) async fn own(call: &Call) -> Answer {
    let (consul, settings) = (&call.consul, &call.settings);
    call.rights.require(Resource::Agent, consul.node_name(), Level::Read)?;
    let (registrations, revision) = (consul.agent.registrations(), revision(call));
    // Consul's statistics are all texts.
    let mut stats = json!({
        "agent": { "checks": registrations.checks.len().to_string(), "services": registrations.services.len().to_string() },
        "build": { "version": EMULATED_VERSION, "prerelease": "", "revision": revision },
        "consul": {
            "acl": if call.rights.is_enforced() { "enabled" } else { "disabled" },
            "known_datacenters": "1",
            "server": consul.is_server().to_string(),
        },
    });
    drop(registrations);
    let member = match consul.client() {
        Some(client) => {
            stats["consul"]["known_servers"] = client.known_servers().to_string().into();
            members::render_own(settings)
        }
        None => of_member(call, &mut stats).await?,
    };
    let (host, port) = (member["Addr"].as_str().unwrap_or_default(), &member["Port"]);
    let address = if host.contains(':') {
        format!("tcp://[{host}]:{port}")
    } else {
        format!("tcp://{host}:{port}")
    };
    let dns = consul.links.iter().flat_map(|it| &it.network.dns);
    let config = json!({
        "Datacenter": settings.datacenter, "PrimaryDatacenter": settings.datacenter,
        "NodeName": settings.node_name, "NodeID": settings.node_id,
        "Revision": revision, "Server": consul.is_server(), "Version": EMULATED_VERSION,
    });
    let debug = json!({
        "ACLsEnabled": call.rights.is_enforced(),
        "AdvertiseAddrLAN": settings.advertise_addr,
        "ConnectEnabled": settings.connect.is_enabled(),
        "Datacenter": settings.datacenter,
        "DNSAddrs": Vec::from_iter(dns.clone().flat_map(|it| [format!("tcp://{it}"), format!("udp://{it}")])),
        "DNSDomain": format!("{}.", settings.domain),
        "DNSPort": dns.map(|it| i32::from(it.port())).next().unwrap_or(-1),
        "EnableRemoteScriptChecks": settings.enable_script_checks,
        "GRPCPort": consul.grpc_ports.plain.unwrap_or(-1),
        "GRPCTLSPort": consul.grpc_ports.secure.unwrap_or(-1),
        "NodeName": settings.node_name,
        "RPCAdvertiseAddr": address,
        "SerfAdvertiseAddrLAN": address,
    });
    Ok(call.json(&json!({
        "Config": config,
        "DebugConfig": debug,
        "Coord": members::coordinate(),
        "Member": member,
        "Stats": stats,
        "Meta": settings.own_node().meta,
        "xDS": xds(consul.grpc_ports),
    })))
}

/// Nomad runs the first version of Envoy in this list.
fn xds(OpenPorts { plain, secure }: OpenPorts) -> Option<Value> {
    Some(json!({
        "Port": secure.or(plain)?,
        "Ports": { "Plaintext": plain.unwrap_or(-1), "TLS": secure.unwrap_or(-1) },
        "SupportedProxies": { "envoy": [quorate_consul_xds::ENVOY_VERSION] },
    }))
}

fn revision(call: &Call) -> &'static str {
    if call.consul.is_server() { call.consul.server().site.commit } else { "" }
}

/// Adds the statistics of Raft, and returns this server as a member of the cluster.
async fn of_member(call: &Call, stats: &mut Value) -> Result<Value, Refusal> {
    let (servers, status) =
        (Servers::local(&call.consul).await?, call.store().backend.handle().status());
    let state = match status.role.role {
        Role::Leader => "Leader",
        Role::Follower => "Follower",
        Role::PreCandidate | Role::Candidate => "Candidate",
    };
    stats["consul"]["leader"] = (state == "Leader").to_string().into();
    stats["consul"]["leader_addr"] = servers.leader_address().into();
    stats["raft"] = json!({
        "applied_index": status.applied.to_string(),
        "commit_index": status.commit.to_string(),
        "last_log_index": status.last.index.to_string(),
        "last_log_term": status.last.term.to_string(),
        "num_peers": servers.0.len().saturating_sub(1).to_string(),
        "state": state,
        "term": status.role.term.to_string(),
    });
    let own = servers.0.iter().find(|server| server.member.id == status.id);
    Ok(json!(own.map(|own| own.render(&call.settings.datacenter))))
}

pub(crate) async fn version(call: &Call) -> Answer {
    Ok(call.json(&json!({ "SHA": revision(call), "HumanVersion": EMULATED_VERSION, "FIPS": "" })))
}

pub(crate) async fn host(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Read)?;
    Ok(call.json(&json!({
        "CollectionTime": now().as_nanosecond() as i64,
        "Host": { "os": std::env::consts::OS, "kernelArch": std::env::consts::ARCH },
        "Errors": null,
    })))
}

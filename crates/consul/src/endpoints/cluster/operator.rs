//! `/v1/operator`: the Raft configuration, and the health of its members.

use std::time::Duration;

use axum::http::StatusCode;
use quorate_catalog::acl::{Level, Resource};
use quorate_catalog::formats::{GoDuration, json};
use quorate_catalog::refusal::Refusal;
use quorate_catalog::store::document;
use quorate_registry::{Document, Registry, Scope, Stored, Verb};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::members::{Server, Servers, remove};
use crate::EMULATED_VERSION;
use crate::exchange::{Answer, Call};
use crate::settings::Settings;
use crate::whereabouts;

const COLLECTION: &str = "operator";
const AUTOPILOT: &str = "autopilot";
/// How long members have to report their status.
const STATUS_PATIENCE: Duration = Duration::from_secs(1);

/// `CleanupDeadServers` and `MinQuorum` steer autopilot, and `MaxTrailingLogs` the report of health.
#[derive(Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Autopilot {
    pub(crate) cleanup_dead_servers: bool,
    last_contact_threshold: GoDuration,
    max_trailing_logs: u64,
    pub(crate) min_quorum: u64,
    server_stabilization_time: GoDuration,
    redundancy_zone_tag: String,
    disable_upgrade_migration: bool,
    upgrade_version_tag: String,
}

impl Default for Autopilot {
    /// Consul's defaults.
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: GoDuration(Duration::from_millis(200)),
            max_trailing_logs: 250,
            min_quorum: 0,
            server_stabilization_time: GoDuration::seconds(10),
            redundancy_zone_tag: String::new(),
            disable_upgrade_migration: false,
            upgrade_version_tag: String::new(),
        }
    }
}

impl Autopilot {
    pub(crate) fn stored(registry: &Registry) -> Option<Stored<Document>> {
        registry.document(COLLECTION, AUTOPILOT).cloned()
    }

    /// What an operator has stored, or else the settings of this server.
    pub(crate) fn of(stored: Option<&Stored<Document>>, settings: &Settings) -> Self {
        let (own, usual) = (&settings.autopilot, Self::default());
        let configured = Self {
            cleanup_dead_servers: own.cleanup_dead_servers.unwrap_or(usual.cleanup_dead_servers),
            max_trailing_logs: own.max_trailing_logs.unwrap_or(usual.max_trailing_logs),
            min_quorum: own.min_quorum,
            ..usual
        };
        stored.map_or(configured, |it| json::stored(&it.body))
    }
}

pub(crate) async fn configuration(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Read)?;
    let Servers(servers) = Servers::of(call).await?;
    // The member list counts a server that still catches up as a voter, as etcd's clients expect.
    let logged = whereabouts::configuration(&call.consul).await?;
    let render = |server: &Server| {
        json!({
            "ID": server.node_id, "Node": server.name, "Address": server.address(), "Leader": server.is_leader,
            "ProtocolVersion": "3", "Voter": logged.is_voter(server.member.id),
        })
    };
    let servers = Value::from_iter(servers.iter().map(render));
    Ok(call.json(&json!({ "Servers": servers, "Index": 0 })))
}

fn not_found(kind: &str, name: &str) -> Refusal {
    Refusal::failed(format!("{kind} {name:?} was not found in the Raft configuration"))
}

pub(crate) async fn remove_peer(call: &Call) -> Answer {
    if call.has("id") == call.has("address") {
        return Err(Refusal::bad(
            "Bad request: Must specify either ?id with the server's ID or ?address with IP:port of peer to remove",
        ));
    }
    call.rights.require(Resource::Operator, "", Level::Write)?;
    let kind = if call.has("id") { "id" } else { "address" };
    let (name, Servers(servers)) = (call.value(kind), Servers::of(call).await?);
    let server = servers
        .iter()
        .find(|it| if kind == "id" { it.node_id == name } else { it.address() == name });
    remove(call, server.ok_or_else(|| not_found(kind, name))?.member.id).await
}

pub(crate) async fn transfer_leader(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Write)?;
    let servers = Servers::of(call).await?;
    let own = call.store().backend.info().member_id;
    if !servers.0.iter().any(|it| it.is_leader && it.member.id == own) {
        return Err(Refusal::failed(format!(
            "Send this request to the leader, whose Raft address is {}",
            servers.leader_address()
        )));
    }
    let next = match call.value("id") {
        "" => servers
            .0
            .iter()
            .find(|it| it.is_alive && it.member.is_voter && !it.is_leader)
            .ok_or_else(|| Refusal::failed("cannot find peer"))?,
        id => servers.0.iter().find(|it| it.node_id == id).ok_or_else(|| not_found("id", id))?,
    };
    call.store().backend.move_leader(next.member.id).await?;
    Ok(call.json(&json!({ "Success": true })))
}

/// The settings, with the indexes of their creation and last change; 0 for the defaults.
async fn read_autopilot(call: &Call) -> Result<(Autopilot, u64, u64), Refusal> {
    call.rights.require(Resource::Operator, "", Level::Read)?;
    let (stored, _) =
        call.read(Scope::Collection(COLLECTION.to_owned()), Autopilot::stored).await?;
    let (created, modified) =
        stored.as_ref().map_or((0, 0), |it| (it.create_index, it.modify_index));
    Ok((Autopilot::of(stored.as_ref(), &call.settings), created, modified))
}

pub(crate) async fn autopilot(call: &Call) -> Answer {
    let (settings, created, modified) = read_autopilot(call).await?;
    let mut value = json!(settings);
    (value["CreateIndex"], value["ModifyIndex"]) = (created.into(), modified.into());
    Ok(call.json(&value))
}

pub(crate) async fn set_autopilot(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Write)?;
    let (settings, verb): (Autopilot, _) =
        (call.decode().await?, call.number("cas")?.map_or(Verb::Set, Verb::SetAt));
    let outcome = call
        .store()
        .write(vec![document(verb, COLLECTION, AUTOPILOT.to_owned(), &settings)])
        .await?;
    Ok(call.json(&outcome.is_ok()))
}

/// A member is healthy if it answers, its log was not far behind when the request began, and it does
/// not wait for its vote. Scripts restart the next server on this answer.
pub(crate) async fn health(call: &Call) -> Answer {
    let ((settings, ..), Servers(servers)) =
        (read_autopilot(call).await?, Servers::local(&call.consul).await?);
    let (backend, own) = (&call.store().backend, call.store().backend.handle().status());
    let statuses = backend
        .statuses(&Vec::from_iter(servers.iter().map(|it| it.member.id)), STATUS_PATIENCE)
        .await;
    let members = if call.is_stale() { None } else { Some(backend.current_members().await?) };
    let (mut rendered, mut voters, mut healthy_voters) = (Vec::new(), 0_usize, 0_usize);
    for (server, status) in servers.iter().zip(statuses) {
        let (term, last) = status.map_or((0, 0), |it| (it.term.0, it.last.0));
        let is_healthy = term == own.role.term.0
            && !members.as_ref().is_some_and(|it| it.waits_for_vote(server.member.id))
            && own.commit.0.saturating_sub(last) <= settings.max_trailing_logs;
        voters += usize::from(server.member.is_voter);
        healthy_voters += usize::from(server.member.is_voter && is_healthy);
        rendered.push(json!({
            "ID": server.node_id, "Name": server.name, "Address": server.address(), "Version": EMULATED_VERSION,
            "SerfStatus": if server.is_alive { "alive" } else { "failed" },
            "Leader": server.is_leader, "Voter": server.member.is_voter,
            "LastTerm": term, "LastIndex": last, "Healthy": is_healthy,
        }));
    }
    let is_healthy = rendered.iter().all(|server| server["Healthy"] == true);
    let tolerance = healthy_voters.saturating_sub(voters / 2 + 1);
    let reply = call.json(
        &json!({ "Healthy": is_healthy, "FailureTolerance": tolerance, "Servers": rendered }),
    );
    Ok(reply.status(if is_healthy { StatusCode::OK } else { StatusCode::TOO_MANY_REQUESTS }))
}

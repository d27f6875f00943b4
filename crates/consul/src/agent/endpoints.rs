//! The services and checks of `/v1/agent`.

use std::sync::Arc;

use axum::http::StatusCode;
use quorate_registry::{Check, Health, Indexed, Service};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{CheckDefinition, Registrations, change, wait_for_catalog};
use crate::acl::{Level, Resource};
use crate::catalog::{ServiceDefinition, health_name, parse_health, render};
use crate::formats::{hex, sha256};
use crate::http::{Answer, Blocking, Call, Refusal, Reply};
use crate::settings::Settings;

const NODE_MAINTENANCE: &str = "_node_maintenance";
const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

fn render_check(item: Check) -> Value {
    render::check(&Indexed { item, ..Indexed::default() })
}

fn items(call: &Call) -> (Vec<Service>, Vec<Check>) {
    call.consul.agent.items(call.consul.node_name())
}

pub(crate) async fn services(call: &Call) -> Answer {
    let filter = call.filter(&render::local_service(&Service::default()))?;
    let readable = items(call).0.into_iter().filter(|service| call.rights.reads_service(service));
    let rendered = readable.map(|service| (service.id.clone(), render::local_service(&service)));
    Ok(call.json(&Value::from_iter(rendered.filter(|(_, service)| filter.accepts(service)))))
}

pub(crate) async fn checks(call: &Call) -> Answer {
    let filter = call.filter(&render_check(Check::default()))?;
    let readable = items(call).1.into_iter().filter(|check| call.rights.reads_check(check));
    let rendered = readable.map(|check| (check.id.clone(), render_check(check)));
    Ok(call.json(&Value::from_iter(rendered.filter(|(_, check)| filter.accepts(check)))))
}

/// One service. With `?hash`, waits until it has another hash.
pub(crate) async fn service(call: &Call) -> Answer {
    let (id, blocking) = (call.required("service ID")?, Blocking::of(call)?);
    let mut changes = call.consul.agent.registrations.subscribe();
    loop {
        let service = changes.borrow_and_update().services.get(&id).map(|it| it.to_service(""));
        let service =
            service.ok_or_else(|| Refusal::missing(format!("unknown service ID: {id}")))?;
        call.rights.require(Resource::Service, &service.name, Level::Read)?;
        let mut value = render::local_service(&service);
        let hash = hex(&sha256(value.to_string().as_bytes())[..8]);
        if hash == call.value("hash") {
            tokio::select! {
                Ok(()) = changes.changed() => continue,
                () = blocking.ended(call) => {}
            }
        }
        value["ContentHash"] = hash.clone().into();
        return Ok(call.json(&value).header("x-consul-contenthash", hash));
    }
}

/// Changes the registrations if the client may write every item that this adds, changes or removes.
async fn edit(
    call: &Call,
    edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
) -> Answer {
    let (rights, node) = (call.rights.clone(), call.consul.node_name().to_owned());
    let authorized = move |all: &mut Registrations| {
        let before = all.clone();
        edit(all)?;
        let mut owners = all.owners_beyond(&before).chain(before.owners_beyond(all));
        owners.try_for_each(|service| rights.require_owner(&node, service))
    };
    change(&call.consul, authorized).await.map(|()| Reply::empty())
}

pub(crate) async fn register_service(call: &Call) -> Answer {
    let service: ServiceDefinition = call.decode_exactly().await?;
    if !service.name.is_empty() {
        call.rights.require(Resource::Service, &service.name, Level::Write)?;
    }
    let replaces = call.has("replace-existing-checks")
        && call.boolean("replace-existing-checks") != Some(false);
    let allows_scripts = call.consul.settings.enable_script_checks;
    let id = if service.id.is_empty() { &service.name } else { &service.id }.clone();
    edit(call, move |all| {
        let added = all.add_service(service, allows_scripts)?;
        all.checks.retain(|check_id, check| {
            !replaces || check.service_id != id || added.contains(check_id)
        });
        Ok(())
    })
    .await
}

pub(crate) async fn deregister_service(call: &Call) -> Answer {
    let id = call.required("service ID")?;
    edit(call, move |all| {
        all.remove_service(&id);
        Ok(())
    })
    .await
}

pub(crate) async fn register_check(call: &Call) -> Answer {
    let (check, allows_scripts) =
        (call.decode_exactly().await?, call.consul.settings.enable_script_checks);
    edit(call, move |all| all.add_check(check, allows_scripts).map(drop)).await
}

pub(crate) async fn deregister_check(call: &Call) -> Answer {
    let id = call.required("check ID")?;
    edit(call, move |all| {
        all.checks.remove(&id);
        Ok(())
    })
    .await
}

pub(crate) async fn service_maintenance(call: &Call) -> Answer {
    let id = call.required("service ID")?;
    let default = "Maintenance mode is enabled for this service, but no reason was provided. This is a default message.";
    let reason = Some(call.value("reason")).filter(|it| !it.is_empty()).unwrap_or(default);
    maintenance(
        call,
        CheckDefinition::maintenance(
            format!("{SERVICE_MAINTENANCE}{id}"),
            "Service Maintenance Mode",
            reason,
            &id,
        ),
    )
    .await
}

pub(crate) async fn node_maintenance(call: &Call) -> Answer {
    let default = "Maintenance mode is enabled for this node, but no reason was provided. This is a default message.";
    let reason = Some(call.value("reason")).filter(|it| !it.is_empty()).unwrap_or(default);
    maintenance(
        call,
        CheckDefinition::maintenance(
            NODE_MAINTENANCE.to_owned(),
            "Node Maintenance Mode",
            reason,
            "",
        ),
    )
    .await
}

async fn maintenance(call: &Call, check: CheckDefinition) -> Answer {
    let enables = call.boolean("enable").ok_or_else(|| match call.has("enable") {
        true => Refusal::bad(format!("Invalid value for enable: {:?}", call.value("enable"))),
        false => Refusal::bad("Missing value for enable"),
    })?;
    edit(call, move |all| {
        if !check.service_id.is_empty() && !all.services.contains_key(&check.service_id) {
            return Err(Refusal::missing(format!(
                "No service registered with ID {:?}",
                check.service_id
            )));
        }
        if !enables {
            all.checks.remove(&check.check_id);
        } else if !all.checks.contains_key(&check.check_id) {
            all.insert_check(check)?;
        }
        Ok(())
    })
    .await
}

pub(crate) async fn pass(call: &Call) -> Answer {
    report(call, Health::Passing, call.value("note")).await
}

pub(crate) async fn warn(call: &Call) -> Answer {
    report(call, Health::Warning, call.value("note")).await
}

pub(crate) async fn fail(call: &Call) -> Answer {
    report(call, Health::Critical, call.value("note")).await
}

pub(crate) async fn update(call: &Call) -> Answer {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Update {
        status: String,
        output: String,
    }
    let Update { status, output } = call.decode().await?;
    let health = parse_health(&status)
        .ok_or_else(|| Refusal::bad(format!("Invalid check status: '{status}'")))?;
    report(call, health, &output).await
}

async fn report(call: &Call, health: Health, output: &str) -> Answer {
    let consul = &call.consul;
    let check = consul.agent.running().get(&call.name).map(|check| check.state.clone());
    let check = check.filter(|check| check.definition.kind() == "ttl");
    let check = check.ok_or_else(|| {
        Refusal::failed(format!("CheckID {:?} does not have associated TTL", call.name))
    })?;
    call.rights.require_owner(
        consul.node_name(),
        consul.agent.registrations().owner_of(&check.definition),
    )?;
    check.report(consul, health, output);
    wait_for_catalog(consul).await;
    Ok(Reply::empty())
}

/// A service's health, in which maintenance is worse than any result.
struct Summary {
    rank: (bool, Health),
    value: Value,
}

impl Summary {
    fn of(service: &Service, checks: &[Check]) -> Self {
        let checks = Vec::from_iter(
            checks.iter().filter(|it| ["", &service.id].contains(&&*it.service_id)).cloned(),
        );
        let is_maintenance =
            |it: &Check| it.id == NODE_MAINTENANCE || it.id.starts_with(SERVICE_MAINTENANCE);
        let rank = checks
            .iter()
            .map(|it| (is_maintenance(it), it.health))
            .max()
            .unwrap_or((false, Health::Passing));
        let checks = Value::from_iter(checks.into_iter().map(render_check));
        let value = json!({ "AggregatedStatus": Self::name(rank), "Service": render::local_service(service), "Checks": checks });
        Self { rank, value }
    }

    fn name((is_maintenance, health): (bool, Health)) -> &'static str {
        if is_maintenance { "maintenance" } else { health_name(health) }
    }
}

pub(crate) async fn health_by_id(call: &Call) -> Answer {
    let (id, (services, checks)) = (call.required("serviceID")?, items(call));
    let Some(service) = services.iter().find(|service| service.id == id) else {
        let value = json!({ "AggregatedStatus": "critical", "Service": null, "Checks": null });
        return Ok(health_reply(
            call,
            StatusCode::NOT_FOUND,
            &format!("ServiceId {id} not found"),
            &value,
        ));
    };
    call.rights.require(Resource::Service, &service.name, Level::Read)?;
    let Summary { rank, value } = Summary::of(service, &checks);
    Ok(health_reply(call, status_code(rank.1), Summary::name(rank), &value))
}

pub(crate) async fn health_by_name(call: &Call) -> Answer {
    let (name, (services, checks)) = (call.required("service Name")?, items(call));
    call.rights.require(Resource::Service, &name, Level::Read)?;
    let summaries = Vec::from_iter(
        services.iter().filter(|it| it.name == name).map(|it| Summary::of(it, &checks)),
    );
    let worst = summaries.iter().map(|summary| summary.rank).max();
    let value = Value::from_iter(summaries.into_iter().map(|summary| summary.value));
    Ok(match worst {
        Some(rank) => health_reply(call, status_code(rank.1), Summary::name(rank), &value),
        None => health_reply(
            call,
            StatusCode::NOT_FOUND,
            &format!("ServiceName {name} Not Found"),
            &value,
        ),
    })
}

fn status_code(health: Health) -> StatusCode {
    match health {
        Health::Passing => StatusCode::OK,
        Health::Warning => StatusCode::TOO_MANY_REQUESTS,
        Health::Critical => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn health_reply(call: &Call, status: StatusCode, reason: &str, value: &Value) -> Reply {
    let accepts_text =
        call.headers.get("accept").is_some_and(|it| it.as_bytes().starts_with(b"text/plain"));
    let reply = if accepts_text || call.value("format") == "text" {
        Reply::text(reason.to_owned())
    } else {
        call.json(value)
    };
    reply.status(status).header("x-consul-reason", reason)
}

pub(crate) async fn reload(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Write)?;
    reload_files(&call.consul).await.map(|()| Reply::empty())
}

/// Reads the services and checks in the configuration files again.
pub(crate) async fn reload_files(consul: &Arc<crate::Consul>) -> Result<(), Refusal> {
    let sources = consul.sources.clone();
    let loaded = tokio::task::spawn_blocking(move || Settings::load(&sources))
        .await
        .map_err(Refusal::failed)?;
    let settings = loaded.map_err(Refusal::failed)?;
    change(consul, move |all| settings.add_to(all).map_err(Refusal::failed)).await
}

//! The services and checks of `/v1/agent`.

mod admission;
pub(crate) mod information;
pub(crate) mod metrics;
pub(crate) mod monitor;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use quorate_consul_agent::registrations::Registrations;
use quorate_consul_agent::{Contents, Proposed, Reported, Subject};
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::definitions::{
    CheckDefinition, ServiceDefinition, Sidecar, health_name, parse_health,
};
use quorate_consul_catalog::formats::lazy::{List, Object};
use quorate_consul_catalog::limits::{CHECKS_MAX, check_count};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::Work;
use quorate_registry::{Health, Indexed, Service};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::endpoints::catalog::reads::filtered;
use crate::endpoints::catalog::render;
use crate::exchange::{Answer, Blocking, Call, RIGHTS_AGE_MAX, Reply};
use crate::local_service::LocalService;

const NODE_MAINTENANCE: &str = "_node_maintenance";
const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

fn render_check(call: &Call, registrations: &Registrations, check: &Reported) -> Value {
    let mut item = check.to_check(call.consul.node_name());
    if let Some(service) = registrations.services.get(&item.service_id) {
        (item.service_name, item.service_tags) = (service.name.clone(), service.tags.clone());
    }
    render::check(&Indexed { item, ..Indexed::default() })
}

pub(crate) async fn services(call: &Call) -> Answer {
    let registrations = call.consul.agent.registrations();
    call.render(move |call, work| {
        let all = work.over(registrations.services.values());
        let readable = all.filter(|service| call.rights.reads(Resource::Service, &service.name));
        let datacenter = &call.settings.datacenter;
        let rendered =
            readable.map(|service| render::local_service(&service.to_service(""), datacenter));
        let sample = render::local_service(&Service::default(), datacenter);
        let shown = filtered(call, work, &sample, rendered)?;
        call.long_json(work, &Object::of(shown.map(|it| (it["ID"].clone(), it))))
    })
    .await
}

pub(crate) async fn checks(call: &Call) -> Answer {
    let Contents { registrations, checks } = call.consul.agent.contents();
    call.render(move |call, work| {
        let reads_node = call.rights.reads(Resource::Node, call.consul.node_name());
        let readable = work.over(&checks).filter(|check| {
            let owner = registrations.owner_of(&check.definition);
            reads_node && owner.is_none_or(|name| call.rights.reads(Resource::Service, name))
        });
        let rendered = readable.map(|check| render_check(call, &registrations, check));
        let sample = render::check(&Indexed::default());
        let shown = filtered(call, work, &sample, rendered)?;
        call.long_json(work, &Object::of(shown.map(|it| (it["CheckID"].clone(), it))))
    })
    .await
}

/// One service. With `?hash`, waits until it has another hash.
pub(crate) async fn service(call: &Call) -> Answer {
    let (id, blocking) = (call.required("service ID")?, Blocking::of(call)?);
    let mut service = LocalService::follow(&call.consul, &id, &call.token());
    // Before the agent follows any defaults for this client.
    call.rights.require(Resource::Service, &service.definition()?.name, Level::Read)?;
    let (mut value, mut rights, mut waits) = (service.latest().await?, call.rights.clone(), true);
    loop {
        let text = |field: &str| value[field].as_str().unwrap_or_default();
        rights.require(Resource::Service, text("Service"), Level::Read)?;
        if call.is_on("require-defaults")
            && let Some(destination) = value["Proxy"]["DestinationServiceName"].as_str()
            && rights.reads(Resource::Service, destination)
        {
            service.require_defaults()?;
        }
        if text("ContentHash") != call.value("hash") || !waits {
            return Ok(call.json(&value).header("x-consul-contenthash", text("ContentHash")));
        }
        drop(value);
        waits = tokio::select! {
            () = service.changed() => true,
            () = blocking.ended(call) => false,
        };
        value = service.latest().await?;
        // After the service was read: a token that was revoked before a change must not see that.
        rights = call.current_rights().await?;
    }
}

/// Changes the registrations if the client may write every item that this adds, changes or removes.
async fn edit(
    call: &Call,
    subject: Subject,
    edit: impl FnOnce(&mut Registrations) -> Result<(), Refusal> + Send + 'static,
) -> Answer {
    let (mut client, began) = (call.clone(), Instant::now());
    let checker = async move {
        // The token may have been revoked while the change waited for its turn.
        if client.rights.is_enforced() && began.elapsed() > RIGHTS_AGE_MAX {
            client.rights = client.current_rights().await?;
        }
        Ok(move |change: Proposed<'_>| admission::check_change(&client, &change))
    };
    call.consul.agent.change_checked(subject, checker, edit).await?;
    call.consul.wait_for_catalog().await;
    Ok(Reply::empty())
}

/// Checks the right to write the service with this ID, or else the node. Changes take turns, so a
/// client without the right must not get as far as [`edit`].
fn require_owner(call: &Call, service_id: &str) -> Result<(), Refusal> {
    let registrations = call.consul.agent.registrations();
    let service = registrations.services.get(service_id).map(|service| service.name.as_str());
    call.rights.require_owner(call.consul.node_name(), service)
}

/// An alias reads its target with the token of the client that registered it.
fn lend_token(call: &Call, check: &mut CheckDefinition) {
    if check.token.is_empty() && !check.alias_node.is_empty() {
        check.token = call.token();
    }
}

pub(crate) async fn register_service(call: &Call) -> Answer {
    let mut service: ServiceDefinition = call.decode_exactly().await?;
    if service.name.is_empty() {
        return Err(Refusal::bad("Missing service name"));
    }
    call.rights.require(Resource::Service, &service.name, Level::Write)?;
    if service.token.is_empty() && !call.consul.is_server() {
        service.token = call.token();
    }
    service.check_mesh_fields()?;
    let sidecar = service.sidecar(&call.settings.datacenter)?;
    if sidecar.is_some() || service.destinations().next().is_some() {
        call.consul.admit_http(std::slice::from_ref(&service), &call.token()).await?;
    }
    register(call, service, sidecar).await
}

/// Registers both, or neither.
async fn register(
    call: &Call,
    mut service: ServiceDefinition,
    mut sidecar: Option<Sidecar>,
) -> Answer {
    let settings = call.settings.sidecars();
    let mut count = service.checks.len() + usize::from(service.check != CheckDefinition::default());
    if let Some(sidecar) = &mut sidecar {
        call.rights.require(Resource::Service, &sidecar.service().name, Level::Write)?;
        count += sidecar.service().checks.len();
        sidecar.checks_mut().iter_mut().for_each(|check| lend_token(call, check));
    }
    check_count("checks", count, CHECKS_MAX)?;
    service.checks.iter_mut().chain([&mut service.check]).for_each(|check| lend_token(call, check));

    // The port is chosen when the change has its turn. No ID depends on it.
    let draft = sidecar.as_ref().map(|sidecar| sidecar.on_port(0));
    let subject = Subject::services(draft.iter().chain([&service]));
    let replaces = call.is_on("replace-existing-checks");
    let (scripts, agent) = (call.settings.scripts_of_clients(), Arc::clone(&call.consul.agent));
    edit(call, subject, move |part| {
        let mut owners = vec![service.id_or_name().to_owned()];
        let mut added = part.add_service(service, scripts)?;
        if let Some(sidecar) = sidecar {
            let port = settings.port_for(&sidecar, &agent.registrations())?;
            owners.push(sidecar.service().id.clone());
            added.extend(part.add_sidecar(sidecar.on_port(port), scripts).map_err(Refusal::bad)?);
        }
        part.checks.retain(|check_id, check| {
            !replaces || !owners.contains(&check.service_id) || added.contains(check_id)
        });
        Ok(())
    })
    .await
}

pub(crate) async fn deregister_service(call: &Call) -> Answer {
    let id = call.required("service ID")?;
    if !call.consul.agent.registrations().services.contains_key(&id) {
        return Ok(Reply::empty());
    }
    require_owner(call, &id)?;
    edit(call, Subject::owner(&id), move |all| {
        all.remove_service(&id);
        Ok(())
    })
    .await
}

pub(crate) async fn register_check(call: &Call) -> Answer {
    let mut check: CheckDefinition = call.decode_exactly().await?;
    lend_token(call, &mut check);
    require_owner(call, &check.service_id)?;
    let scripts = call.settings.scripts_of_clients();
    edit(call, Subject::check(&check), move |all| all.add_check(check, scripts).map(drop)).await
}

pub(crate) async fn deregister_check(call: &Call) -> Answer {
    let id = call.required("check ID")?;
    let Some(check) = call.consul.agent.registrations().checks.get(&id).cloned() else {
        return Ok(Reply::empty());
    };
    require_owner(call, &check.service_id)?;
    edit(call, Subject::check(&check), move |all| {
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
    require_owner(call, &check.service_id)?;
    edit(call, Subject::check(&check), move |all| {
        if !check.service_id.is_empty() && !all.services.contains_key(&check.service_id) {
            return Err(Refusal::missing(format!(
                "No service registered with ID {:?}",
                check.service_id
            )));
        }
        if !enables {
            all.checks.remove(&check.check_id);
        } else if !all.checks.contains_key(&check.check_id) {
            all.insert_checks(vec![check])?;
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
    let check = consul.agent.check(&call.name);
    let check = check.filter(|check| check.definition.kind() == "ttl");
    let check = check.ok_or_else(|| {
        Refusal::failed(format!("CheckID {:?} does not have associated TTL", call.name))
    })?;
    call.rights.require_owner(
        consul.node_name(),
        consul.agent.registrations().owner_of(&check.definition),
    )?;
    check.report(&consul.agent, health, output);
    consul.wait_for_catalog().await;
    Ok(Reply::empty())
}

/// A service's health, in which maintenance is worse than any result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_maintenance: bool,
    health: Health,
}

impl Rank {
    fn of(checks: &[&Reported]) -> Self {
        let ranks = checks.iter().map(|check| {
            let id = &check.definition.check_id;
            let is_maintenance = id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE);
            Self { is_maintenance, health: check.shown_health().counted(id) }
        });
        ranks.max().unwrap_or(Self { is_maintenance: false, health: Health::Passing })
    }

    fn name(self) -> &'static str {
        if self.is_maintenance { "maintenance" } else { health_name(self.health) }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary<C> {
    aggregated_status: &'static str,
    checks: C,
    service: Value,
}

/// The checks by the ID of their service.
struct Summaries<'a> {
    registrations: &'a Registrations,
    checks: BTreeMap<&'a str, Vec<&'a Reported>>,
    of_node: Rank,
}

impl<'a> Summaries<'a> {
    fn new(Contents { registrations, checks: all }: &'a Contents) -> Self {
        let mut checks = BTreeMap::from([("", Vec::new())]);
        all.iter().for_each(|it| checks.entry(&it.definition.service_id).or_default().push(it));
        Self { registrations, of_node: Rank::of(&checks[""]), checks }
    }

    fn own_checks(&self, service: &ServiceDefinition) -> &[&'a Reported] {
        self.checks.get(&*service.id).map_or(&[], Vec::as_slice)
    }

    fn rank(&self, service: &ServiceDefinition) -> Rank {
        self.of_node.max(Rank::of(self.own_checks(service)))
    }

    fn render(&self, call: &Call, work: &Work, service: &ServiceDefinition) -> impl Serialize {
        let mut checks = [&self.checks[""], self.own_checks(service)].concat();
        checks.sort_by_key(|check| &check.definition.check_id);
        Summary {
            aggregated_status: self.rank(service).name(),
            checks: List::of(
                work.over(checks).map(|it| render_check(call, self.registrations, it)),
            ),
            service: render::local_service(&service.to_service(""), &call.settings.datacenter),
        }
    }
}

pub(crate) async fn health_by_id(call: &Call) -> Answer {
    let (id, contents) = (call.required("serviceID")?, call.consul.agent.contents());
    call.render(move |call, work| {
        let Some(service) = contents.registrations.services.get(&id) else {
            let value = json!({ "AggregatedStatus": "critical", "Service": null, "Checks": null });
            let reason = format!("ServiceId {id} not found");
            return health_reply(call, work, StatusCode::NOT_FOUND, &reason, &value);
        };
        call.rights.require(Resource::Service, &service.name, Level::Read)?;
        let summaries = Summaries::new(&contents);
        let (rank, value) = (summaries.rank(service), summaries.render(call, work, service));
        health_reply(call, work, status_code(rank.health), rank.name(), &value)
    })
    .await
}

pub(crate) async fn health_by_name(call: &Call) -> Answer {
    let name = call.required("service Name")?;
    call.rights.require(Resource::Service, &name, Level::Read)?;
    let contents = call.consul.agent.contents();
    call.render(move |call, work| {
        let summaries = Summaries::new(&contents);
        let named =
            || work.over(contents.registrations.services.values()).filter(|it| it.name == name);
        let missing = format!("ServiceName {name} Not Found");
        let (status, reason) = match named().map(|service| summaries.rank(service)).max() {
            Some(rank) => (status_code(rank.health), rank.name()),
            None => (StatusCode::NOT_FOUND, &*missing),
        };
        let list = List::of(named().map(|it| summaries.render(call, work, it)));
        health_reply(call, work, status, reason, &list)
    })
    .await
}

fn status_code(health: Health) -> StatusCode {
    match health {
        Health::Passing => StatusCode::OK,
        Health::Warning => StatusCode::TOO_MANY_REQUESTS,
        Health::Critical => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn health_reply(
    call: &Call,
    work: &Work,
    status: StatusCode,
    reason: &str,
    value: &impl Serialize,
) -> Answer {
    let accepts_text =
        call.headers.get("accept").is_some_and(|it| it.as_bytes().starts_with(b"text/plain"));
    let reply = if accepts_text || call.value("format") == "text" {
        Reply::text(reason.to_owned())
    } else {
        call.long_json(work, value)?
    };
    Ok(reply.status(status).header("x-consul-reason", reason))
}

pub(crate) async fn reload(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Write)?;
    call.consul.reload_files().await.map(|()| Reply::empty())
}

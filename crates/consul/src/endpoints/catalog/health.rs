//! `/v1/health`: checks, and instances with their checks.

use std::sync::Arc;

use quorate_consul_catalog::definitions::health_name;
use quorate_consul_catalog::formats::filter::Test;
use quorate_consul_catalog::formats::lazy::List;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use quorate_registry::{Check, Health, Indexed, Placement, Registry, Scope, Stored};
use serde_json::{Value, json};

use super::reads::{Selection, filtered, is_shown, reach_of, selects_node};
use super::rendered::{InstanceListKey, Reach};
use super::{defaults, render};
use crate::exchange::{Answer, Call, Origin, Reply};

pub(crate) async fn node(call: &Call) -> Answer {
    let node = call.required("node name")?;
    list_checks(call, move |it| it.checks(Some(&node))).await
}

pub(crate) async fn checks(call: &Call) -> Answer {
    let name = call.required("service name")?;
    let is_wanted = move |check: &Stored<Check>| check.service_name.eq_ignore_ascii_case(&name);
    list_checks(call, move |it| it.checks(None).into_iter().filter(is_wanted).collect()).await
}

pub(crate) async fn state(call: &Call) -> Answer {
    let state = call.required("check state")?;
    let is_wanted =
        move |check: &Stored<Check>| state == "any" || state == health_name(check.health);
    list_checks(call, move |it| it.checks(None).into_iter().filter(is_wanted).collect()).await
}

async fn list_checks(
    call: &Call,
    read: impl FnOnce(&Registry) -> Vec<Stored<Check>> + Send + 'static,
) -> Answer {
    let with_nodes = |registry: &Registry| {
        let with_node = |check: Stored<Check>| Some((registry.node(&check.node)?.clone(), check));
        Vec::from_iter(read(registry).into_iter().filter_map(with_node))
    };
    // In Consul, each registration writes its checks anew. Routers such as fabio rely on that: they
    // wait here for a new port or address, although no check shows it.
    let (mut checks, origin) = call.read(Scope::Catalog, with_nodes).await?;
    checks.sort_by_key(|(node, _)| !call.is_near(&node.name));
    let reply = call.render(move |call, work| {
        let shown = work
            .over(&checks)
            .filter(|(node, check)| selects_node(call, node) && call.rights.reads_check(check));
        let rendered = shown.map(|(_, check)| render::check(check));
        let sample = render::check(&Indexed::default());
        call.long_json(work, &List::of(filtered(call, work, &sample, rendered)?))
    });
    Ok(reply.await?.read_at(origin))
}

pub(crate) async fn service(call: &Call) -> Answer {
    instances(call, reach_of(call)).await
}

pub(crate) async fn proxies(call: &Call) -> Answer {
    instances(call, Reach::Mesh).await
}

pub(crate) async fn ingress(call: &Call) -> Answer {
    instances(call, Reach::Ingress).await
}

async fn instances(call: &Call, reach: Reach) -> Answer {
    if call.value("filter").is_empty()
        && !call.has("pretty")
        && defaults::requested_scope(call).is_none()
        && let Some(reply) = from_rendering(call, reach).await?
    {
        return Ok(reply);
    }
    list_instances(call, Selection::named(call, reach).await?).await
}

/// `None` if the service is too large to keep rendered.
async fn from_rendering(call: &Call, reach: Reach) -> Result<Option<Reply>, Refusal> {
    let listing = InstanceListKey::new(&call.required("service name")?, reach);
    let worst = worst_shown(call)?;
    let (rendering, origin) = listing.read(call).await?;
    let (own, instances) = (call.clone(), Arc::clone(&rendering.instances));
    let choose = move |work: &Work| {
        let shown = work
            .over(instances.iter().enumerate())
            .filter(|(_, it)| it.health() <= worst && is_shown(&own, reach, it));
        let mut places = Vec::from_iter(shown.map(|(place, _)| place));
        places.sort_by_key(|&place| !own.is_near(&instances[place].node.name));
        Ok(places)
    };
    let places = call.consul.workers.run(Steps::Short, choose).await?;
    let list = call
        .consul
        .server()
        .renderings
        .list(&rendering, &places, &call.consul.workers, &call.settings)
        .await?;
    Ok(list.map(|list| Reply::new("application/json", list).read_at(origin)))
}

fn worst_shown(call: &Call) -> Result<Health, Refusal> {
    let only_passing = match call.value("passing") {
        "" => call.has("passing"),
        _ => call.boolean("passing").ok_or_else(|| Refusal::bad("Invalid value for ?passing"))?,
    };
    Ok(if only_passing { Health::Passing } else { Health::Critical })
}

async fn list_instances(call: &Call, (selection, origin): (Selection, Origin)) -> Answer {
    let worst = worst_shown(call)?;
    let reply = call.render(move |call, work| {
        let datacenter = &call.settings.datacenter;
        let filter = call.filter(&render::instance_sample())?;
        let mut instances = selection.shown(call, work);
        instances.retain(|instance| instance.health() <= worst);
        let accepted = work.over(instances).filter(|instance| {
            // Enough for `Checks is empty`.
            let checks = Value::from_iter(instance.checks().take(1).map(|_| json!({})));
            let value = render::instance(instance, datacenter, checks);
            filter.accepts_by(&|path, test| holds(work, instance, &value, path, test))
        });
        let rendered = accepted.map(|instance| render::with_checks(work, instance, datacenter));
        call.long_json(work, &List::of(rendered))
    });
    Ok(reply.await?.read_at(origin))
}

/// Applies a test of a filter to an instance, whose `value` lacks the checks.
fn holds(work: &Work, instance: &Placement, value: &Value, path: &[String], test: &Test) -> bool {
    match path {
        [first, rest @ ..] if first == "Checks" && !rest.is_empty() => {
            work.over(instance.checks()).any(|check| test.holds_at(rest, &render::check(check)))
        }
        _ => work.goes_on() && test.holds_at(path, value),
    }
}

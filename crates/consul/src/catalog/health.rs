//! `/v1/health`: checks, and instances with their checks.

use quorate_registry::{Check, Health, Indexed, Instance, Registry, Scope, Stored};

use super::definitions::health_name;
use super::reads::{filtered, has_meta, select_instances, select_proxies};
use super::render;
use crate::http::{Answer, Call, Origin, Refusal};

pub(crate) async fn node(call: &Call) -> Answer {
    let node = call.required("node name")?;
    list_checks(call, Scope::Checks, move |it| it.checks(Some(&node))).await
}

pub(crate) async fn checks(call: &Call) -> Answer {
    let name = call.required("service name")?;
    let scope = Scope::Service(name.clone());
    let read = move |registry: &Registry| {
        let all = registry.instances(Some(&name)).into_iter().flat_map(|instance| instance.checks);
        let mut checks = Vec::from_iter(all.filter(|check| !check.service_id.is_empty()));
        checks.sort_by(|a, b| (&a.node, &a.id).cmp(&(&b.node, &b.id)));
        checks
    };
    list_checks(call, scope, read).await
}

pub(crate) async fn state(call: &Call) -> Answer {
    let state = call.required("check state")?;
    let is_wanted =
        move |check: &Stored<Check>| state == "any" || state == health_name(check.health);
    // The labels of nodes are not in the scope of checks.
    let scope = if call.has("node-meta") { Scope::Catalog } else { Scope::Checks };
    list_checks(call, scope, move |it| it.checks(None).into_iter().filter(is_wanted).collect())
        .await
}

async fn list_checks(
    call: &Call,
    scope: Scope,
    read: impl FnOnce(&Registry) -> Vec<Stored<Check>> + Send + 'static,
) -> Answer {
    let with_nodes = |registry: &Registry| {
        let with_node = |check: Stored<Check>| Some((registry.node(&check.node)?.clone(), check));
        Vec::from_iter(read(registry).into_iter().filter_map(with_node))
    };
    let (mut checks, origin) = call.read(scope, with_nodes).await?;
    checks.retain(|(node, check)| has_meta(call, node) && call.rights.reads_check(check));
    let rendered = checks.iter().map(|(_, check)| render::check(check));
    call.found(&filtered(call, &render::check(&Indexed::default()), rendered)?, origin)
}

pub(crate) async fn service(call: &Call) -> Answer {
    list_instances(call, select_instances(call).await?)
}

pub(crate) async fn proxies(call: &Call) -> Answer {
    list_instances(call, select_proxies(call).await?)
}

fn list_instances(call: &Call, (mut instances, origin): (Vec<Instance>, Origin)) -> Answer {
    let only_passing = match call.value("passing") {
        "" => call.has("passing"),
        _ => call.boolean("passing").ok_or_else(|| Refusal::bad("Invalid value for ?passing"))?,
    };
    instances.retain(|instance| !only_passing || instance.health() == Health::Passing);
    let render = |instance: &Instance| render::instance(instance, &call.consul.settings.datacenter);
    call.found(&filtered(call, &render(&render::sample()), instances.iter().map(render))?, origin)
}

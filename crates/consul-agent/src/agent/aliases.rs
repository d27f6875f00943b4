//! Gives an alias check the health of another service or node.

use std::pin::Pin;
use std::time::Duration;

use axum::http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_consul_catalog::definitions::{CheckDefinition, parse_health};
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::Health;
use serde_json::Value;
use tokio::time::sleep;

use super::Agent;

/// The least time between two reads of another node. Every check of the cluster ends the wait.
const READ_PAUSE: Duration = Duration::from_secs(1);

type Reading = Pin<Box<dyn Future<Output = Result<(Value, u64), Refusal>> + Send>>;
/// Reads a path of the API with a token, and returns the answer and its index.
pub type Reader = Box<dyn Fn(String, String) -> Reading + Send + Sync>;

/// A check of the target.
struct Aliased {
    name: String,
    health: Health,
    output: String,
}

fn summarize(
    alias: &CheckDefinition,
    exists: bool,
    checks: impl Iterator<Item = Aliased>,
) -> (Health, String) {
    match checks.max_by_key(|check| check.health) {
        _ if !exists && alias.alias_service.is_empty() => {
            (Health::Critical, format!("Node {} could not be found", alias.alias_node))
        }
        _ if !exists => {
            (Health::Critical, format!("Service {} could not be found", alias.alias_service))
        }
        None => (Health::Passing, "No checks found.".to_owned()),
        Some(Aliased { health: Health::Passing, .. }) => {
            (Health::Passing, "All checks passing.".to_owned())
        }
        Some(Aliased { name, health, output }) => {
            (health, format!("Aliased check {name:?} failing: {output}"))
        }
    }
}

/// Reports every result of an alias, and nothing while that of its target is unknown. Never ends.
pub(super) async fn follow(agent: &Agent, alias: &CheckDefinition, report: impl Fn(Health, &str)) {
    let (mut changes, mut index) = (agent.wanted.subscribe(), 0);
    loop {
        if alias.alias_node.is_empty() {
            if let Some((health, output)) = on_this_node(agent, alias) {
                report(health, &output);
            }
            let _ = changes.changed().await;
            continue;
        }
        match on_other_node(agent, alias, &mut index).await {
            Ok((health, output)) => report(health, &output),
            // Trouble among the servers says nothing about the target.
            Err(error)
                if !error.status.is_client_error()
                    || error.status == StatusCode::TOO_MANY_REQUESTS => {}
            Err(error) => report(Health::Critical, &error.text),
        }
        sleep(READ_PAUSE).await;
    }
}

/// `None` if a check without a result could be the worst.
fn on_this_node(agent: &Agent, alias: &CheckDefinition) -> Option<(Health, String)> {
    let target = agent.contents_of(["", &alias.alias_service]);
    // Aliases of each other would otherwise stay critical for ever.
    let is_other =
        |check: &CheckDefinition| check.kind() != "alias" || !check.alias_node.is_empty();
    let checks = || target.checks.iter().filter(|it| is_other(&it.definition));
    let known = checks().filter_map(|it| {
        let health = it.result.health()?.counted(&it.definition.check_id);
        Some(Aliased {
            name: it.definition.name.clone(),
            health,
            output: it.result.output().to_owned(),
        })
    });
    let (health, output) = summarize(alias, !target.registrations.services.is_empty(), known);
    let is_certain = health == Health::Critical || checks().all(|it| it.result.health().is_some());
    is_certain.then_some((health, output))
}

async fn on_other_node(
    agent: &Agent,
    alias: &CheckDefinition,
    index: &mut u64,
) -> Result<(Health, String), Refusal> {
    let reader = agent.reader.get().expect("checks start after it is set");
    let node = utf8_percent_encode(&alias.alias_node, NON_ALPHANUMERIC).to_string();
    let (found, latest) =
        reader(format!("catalog/node/{node}?index={index}"), alias.token.clone()).await?;
    let (checks, _) = reader(format!("health/node/{node}"), alias.token.clone()).await?;
    *index = latest;
    let service = &*alias.alias_service;
    let exists = if service.is_empty() { &found } else { &found["Services"][service] }.is_object();
    let text = |check: &Value, field: &str| check[field].as_str().unwrap_or_default().to_owned();
    let checks = checks
        .as_array()
        .into_iter()
        .flatten()
        .filter(|it| it["ServiceID"] == "" || it["ServiceID"] == service);
    let aliased = checks.map(|it| Aliased {
        name: text(it, "Name"),
        health: parse_health(&text(it, "Status")).unwrap_or_default().counted(&text(it, "CheckID")),
        output: text(it, "Output"),
    });
    Ok(summarize(alias, exists, aliased))
}

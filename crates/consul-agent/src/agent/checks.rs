//! Runs the agent's checks, each in a task, and removes services that stay critical.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_consul_catalog::definitions::{
    CheckDefinition, CheckDetails, health_name, parse_health,
};
use quorate_consul_catalog::formats::{GoDuration, json};
use quorate_consul_catalog::limits::OUTPUT_BYTES_MAX;
use quorate_net::random_u64;
use quorate_registry::{Check, Health, Stored};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::{Agent, Subject, aliases};
use crate::detours;
use crate::probes::Probe;
use crate::registrations::Registrations;

/// As in Consul, shorter intervals are raised to this.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The first run is at a random time within this, so that checks do not all run at once.
const FIRST_DELAY_MAX_MS: u64 = 250;
const DEREGISTER_AFTER_MIN: GoDuration = GoDuration::seconds(60);
const TTL_EXPIRED: &str = "TTL expired";

#[derive(Clone, Debug)]
pub(super) enum CheckResult {
    /// The agent has restarted, and has neither run the check nor read the catalog since.
    Unknown,
    Known {
        health: Health,
        output: Arc<str>,
    },
}

impl CheckResult {
    /// The result of a new check.
    fn first(definition: &CheckDefinition) -> Self {
        Self::Known { health: first_health(definition), output: Arc::default() }
    }

    pub(super) fn health(&self) -> Option<Health> {
        match self {
            Self::Unknown => None,
            Self::Known { health, .. } => Some(*health),
        }
    }

    pub(super) fn output(&self) -> &str {
        match self {
            Self::Unknown => "",
            Self::Known { output, .. } => output,
        }
    }

    fn is_critical(&self) -> bool {
        self.health() == Some(Health::Critical)
    }
}

/// As in Consul, a new check is critical unless it has a `Status`: an instance must earn its calls.
fn first_health(definition: &CheckDefinition) -> Health {
    parse_health(&definition.status).unwrap_or(Health::Critical)
}

/// A check and its latest result. Cheap to clone.
#[derive(Clone)]
pub struct CheckState {
    pub definition: Arc<CheckDefinition>,
    result: watch::Sender<CheckResult>,
}

/// Its task ends when it is dropped.
pub(super) struct RunningCheck {
    pub(super) state: CheckState,
    task: AbortHandle,
}

impl Drop for RunningCheck {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts and stops the checks with these IDs to match the registrations.
pub(super) fn update<'a>(agent: &Arc<Agent>, ids: impl Iterator<Item = &'a String>) {
    let (mut running, registrations) = (agent.running(), agent.registrations());
    for id in ids {
        let Some(definition) = registrations.checks.get(id) else {
            running.remove(id);
            continue;
        };
        let earlier = running.get(id).map(|check| &check.state);
        if earlier.is_some_and(|earlier| earlier.definition == *definition) {
            continue;
        }
        // As in Consul, a check that is registered again keeps its result.
        let first = CheckResult::first(definition);
        let result = earlier.map_or(first, |earlier| earlier.result.borrow().clone());
        let state =
            CheckState { definition: Arc::clone(definition), result: watch::Sender::new(result) };
        let task = tokio::spawn(state.clone().run(Arc::clone(agent))).abort_handle();
        running.insert(id.clone(), RunningCheck { state, task });
    }
}

/// Gives each unknown check its result from before the restart, so that a restart ends no session.
/// A check that the catalog lacks begins anew. So no unknown result ever reaches the catalog.
pub(super) fn resume(agent: &Agent, stored: &[Stored<Check>], silence: Duration) {
    let running = agent.running();
    let is_unknown = |check: &&RunningCheck| check.state.result.borrow().health().is_none();
    let unknown = Vec::from_iter(running.values().filter(is_unknown));
    if unknown.is_empty() {
        return;
    }
    let stored = BTreeMap::from_iter(stored.iter().map(|check| (&check.id, check)));
    for RunningCheck { state: CheckState { definition, result }, .. } in unknown {
        result.send_replace(match stored.get(&definition.check_id) {
            None => CheckResult::first(definition),
            // A TTL that fits into the agent's silence has expired.
            Some(_) if !definition.ttl.is_zero() && definition.ttl.0 <= silence => {
                CheckResult::Known { health: Health::Critical, output: TTL_EXPIRED.into() }
            }
            Some(earlier) => CheckResult::Known {
                health: earlier.health,
                output: earlier.output.as_str().into(),
            },
        });
    }
    // Wakes the aliases of these checks.
    agent.note_change([]);
}

impl RunningCheck {
    pub(super) fn mark_as_restarted(&self) {
        // Maintenance is critical for as long as it exists.
        if self.state.definition.kind() != "maintenance" {
            self.state.result.send_replace(CheckResult::Unknown);
        }
    }

    pub(super) fn latest(&self) -> Reported {
        let CheckState { definition, result } = &self.state;
        Reported { definition: Arc::clone(definition), result: result.borrow().clone() }
    }
}

/// A check with the result that it had at one moment.
pub struct Reported {
    pub definition: Arc<CheckDefinition>,
    pub(super) result: CheckResult,
}

impl Reported {
    /// Its health in Consul's API, which has no status for an unknown result. It shows such a check
    /// as a new one.
    pub fn shown_health(&self) -> Health {
        self.result.health().unwrap_or_else(|| first_health(&self.definition))
    }

    /// The check without the name and tags of its service, which the catalog adds itself.
    pub fn to_check(&self, node: &str) -> Check {
        let Self { definition, result } = self;
        let (name, notes, kind) =
            (definition.name.clone(), definition.notes.clone(), definition.kind().to_owned());
        Check {
            node: node.to_owned(),
            id: definition.check_id.clone(),
            health: self.shown_health(),
            output: result.output().to_owned(),
            service_id: definition.service_id.clone(),
            details: json::encode(&CheckDetails { name, notes, kind, ..CheckDetails::default() }),
            ..Check::default()
        }
    }
}

impl CheckState {
    /// Notes a result. Only a change of health reaches the catalog at once: many outputs differ each
    /// time, and would wake every client that watches the service.
    pub fn report(&self, agent: &Agent, health: Health, output: &str) {
        let bytes_max = Some(self.definition.output_max_size)
            .filter(|bytes| (1..OUTPUT_BYTES_MAX).contains(bytes));
        let output =
            output[..output.floor_char_boundary(bytes_max.unwrap_or(OUTPUT_BYTES_MAX))].into();
        if self.result.send_replace(CheckResult::Known { health, output }).health() != Some(health)
        {
            tracing::info!(
                check = self.definition.check_id,
                status = health_name(health),
                "check changed"
            );
            agent.note_change([self.definition.service_id.clone()]);
        }
    }

    async fn run(self, agent: Arc<Agent>) {
        let observe = async {
            match Probe::of(&self.definition, &agent.options.tls) {
                Ok(Some(probe)) => self.repeat(&agent, &probe).await,
                Ok(None) if self.definition.kind() == "alias" => {
                    let report = |health, output: &str| self.report(&agent, health, output);
                    aliases::follow(&agent, &self.definition, report).await;
                }
                Ok(None) if self.definition.ttl.is_zero() => {}
                Ok(None) => self.expire(&agent).await,
                Err(error) => self.report(&agent, Health::Critical, &error.to_string()),
            }
        };
        tokio::join!(observe, self.deregister_when_critical(&agent));
    }

    async fn repeat(&self, agent: &Agent, probe: &Probe) {
        let CheckDefinition { interval, success_before_passing, failures_before_critical, .. } =
            *self.definition;
        sleep(Duration::from_millis(random_u64() % FIRST_DELAY_MAX_MS)).await;
        let (mut successes, mut failures) = (0_u32, 0_u32);
        loop {
            let redirected = self.redirected_probe(agent);
            let probe = redirected.as_deref().unwrap_or(probe);
            let (health, output) = probe.run(&agent.descriptors).await;
            let settled = if health == Health::Critical {
                (successes, failures) = (0, failures.saturating_add(1));
                let warns =
                    self.definition.failures_before_warning.is_some_and(|it| failures >= it);
                (failures >= failures_before_critical)
                    .then_some(health)
                    .or(warns.then_some(Health::Warning))
            } else {
                (successes, failures) = (successes.saturating_add(1), 0);
                (successes >= success_before_passing).then_some(health)
            };
            if let Some(health) = settled {
                self.report(agent, health, &output);
            }
            sleep(interval.0.max(INTERVAL_MIN)).await;
        }
    }

    /// Boxed, so that the tasks of other checks stay small.
    fn redirected_probe(&self, agent: &Agent) -> Option<Box<Probe>> {
        let check = detours::redirected(&self.definition, agent.detour_of(&self.definition)?)?;
        Probe::of(&check, &agent.options.tls).ok()?.map(Box::new)
    }

    async fn expire(&self, agent: &Agent) {
        let mut reports = self.result.subscribe();
        loop {
            if timeout(self.definition.ttl.0, reports.changed()).await.is_ok() {
                continue;
            }
            let output = match reports.borrow().output() {
                "" => TTL_EXPIRED.to_owned(),
                last if last.starts_with(TTL_EXPIRED) => last.to_owned(),
                last => format!("{TTL_EXPIRED} (last output before timeout follows): {last}"),
            };
            self.report(agent, Health::Critical, &output);
            reports.mark_unchanged();
            let _ = reports.changed().await;
        }
    }

    async fn deregister_when_critical(&self, agent: &Arc<Agent>) {
        let CheckDefinition { service_id, deregister_critical_service_after: after, .. } =
            &*self.definition;
        if service_id.is_empty() || after.is_zero() {
            return;
        }
        let after =
            after.0.max(agent.options.deregister_after_min.unwrap_or(DEREGISTER_AFTER_MIN).0);
        let mut results = self.result.subscribe();
        loop {
            let _ = results.wait_for(CheckResult::is_critical).await;
            if timeout(after, results.wait_for(|it| !it.is_critical())).await.is_ok() {
                continue;
            }
            tracing::warn!(
                service = service_id,
                ?after,
                "deregistering a service whose check stays critical"
            );
            let id = service_id.clone();
            // Success ends this task.
            let remove = move |all: &mut Registrations| {
                all.remove_service(&id);
                Ok(())
            };
            if let Err(error) = agent.change(Subject::owner(service_id), remove).await {
                tracing::warn!(service = service_id, %error, "cannot deregister the service");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_consul_catalog::definitions::Scripts;
    use quorate_consul_catalog::refusal::Refusal;
    use quorate_registry::Indexed;
    use serde_json::json;
    use tokio::task::yield_now;

    use super::*;
    use crate::Options;

    /// An agent after a restart, whose checks have taken their first step. Its servers are busy.
    async fn restarted() -> Arc<Agent> {
        let web =
            json!({"Name": "web", "Check": {"CheckID": "own", "TTL": "1h", "Status": "warning"}});
        let proxy = json!({"Name": "proxy", "Checks": [
            {"CheckID": "alias", "AliasService": "web"}, {"CheckID": "far", "AliasNode": "other"},
        ]});
        let mut all = Registrations::default();
        for service in [web, proxy] {
            all.add_service(json::decode(service).unwrap().0, Scripts::Refused).unwrap();
        }
        let agent = Arc::new(Agent::new("unused".as_ref(), &all, Options::default()));
        let busy = Refusal::new(axum::http::StatusCode::TOO_MANY_REQUESTS, "busy");
        agent.start_checks(Box::new(move |_, _| Box::pin(std::future::ready(Err(busy.clone())))));
        yield_now().await;
        agent
    }

    fn health(agent: &Agent, id: &str) -> Option<Health> {
        agent.running()[id].latest().result.health()
    }

    fn stored(id: &str, health: Health) -> Stored<Check> {
        let item = Check { id: id.to_owned(), health, ..Check::default() };
        Arc::new(Indexed { item, ..Indexed::default() })
    }

    #[tokio::test]
    async fn an_alias_is_unknown_until_its_target_has_a_result() {
        let agent = restarted().await;
        assert_eq!(["own", "alias", "far"].map(|id| health(&agent, id)), [None; 3]);
        agent.check("own").unwrap().report(&agent, Health::Critical, "");
        yield_now().await;
        assert_eq!(health(&agent, "alias"), Some(Health::Critical));
    }

    #[tokio::test]
    async fn an_alias_follows_a_result_from_before_the_restart() {
        let earlier = [stored("own", Health::Passing), stored("alias", Health::Critical)];
        for (catalog, expected) in [(&earlier[..], Health::Passing), (&[], Health::Warning)] {
            let agent = restarted().await;
            resume(&agent, catalog, Duration::ZERO);
            yield_now().await;
            assert_eq!(["own", "alias"].map(|id| health(&agent, id)), [Some(expected); 2]);
        }
    }
}

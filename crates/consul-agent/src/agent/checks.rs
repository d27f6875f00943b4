//! Runs the agent's checks, each in a task, and removes services that stay critical.

use std::sync::Arc;
use std::time::Duration;

use quorate_consul_catalog::definitions::{
    CheckDefinition, CheckDetails, health_name, parse_health,
};
use quorate_consul_catalog::formats::{GoDuration, json};
use quorate_consul_catalog::limits::OUTPUT_BYTES_MAX;
use quorate_net::random_u64;
use quorate_registry::{Check, Health};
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

#[derive(Clone, Debug, Default)]
struct CheckResult {
    health: Health,
    output: Arc<str>,
    /// The member has restarted, and the check has had no result since.
    is_unknown: bool,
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
        let first = CheckResult {
            health: parse_health(&definition.status).unwrap_or_default(),
            ..CheckResult::default()
        };
        let result = earlier.map_or(first, |earlier| earlier.result.borrow().clone());
        let state =
            CheckState { definition: Arc::clone(definition), result: watch::Sender::new(result) };
        let task = tokio::spawn(state.clone().run(Arc::clone(agent))).abort_handle();
        running.insert(id.clone(), RunningCheck { state, task });
    }
}

impl RunningCheck {
    pub(super) fn mark_as_restarted(&self) {
        self.state.result.send_modify(|result| result.is_unknown = true);
    }

    /// Continues with the result from before the restart, so that a restart ends no session. A TTL
    /// that fits into the agent's `silence` has expired.
    pub(super) fn resume(&self, earlier: &Check, silence: Duration) {
        let ttl = self.state.definition.ttl;
        self.state.result.send_if_modified(|result| {
            let is_unknown = std::mem::take(&mut result.is_unknown);
            if is_unknown && !ttl.is_zero() && ttl.0 <= silence {
                (result.health, result.output) = (Health::Critical, TTL_EXPIRED.into());
            } else if is_unknown && self.state.definition.kind() != "maintenance" {
                (result.health, result.output) = (earlier.health, earlier.output.as_str().into());
            }
            is_unknown
        });
    }

    pub(super) fn latest(&self) -> Reported {
        let CheckState { definition, result } = &self.state;
        let CheckResult { health, output, .. } = result.borrow().clone();
        Reported { definition: Arc::clone(definition), health, output }
    }
}

/// A check with the result that it had at one moment.
pub struct Reported {
    pub definition: Arc<CheckDefinition>,
    /// Its last result.
    pub health: Health,
    pub(super) output: Arc<str>,
}

impl Reported {
    /// The check without the name and tags of its service, which the catalog adds itself.
    pub fn to_check(&self, node: &str) -> Check {
        let Self { definition, health, output } = self;
        let (name, notes, kind) =
            (definition.name.clone(), definition.notes.clone(), definition.kind().to_owned());
        Check {
            node: node.to_owned(),
            id: definition.check_id.clone(),
            health: *health,
            output: output.to_string(),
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
        if self.result.send_replace(CheckResult { health, output, is_unknown: false }).health
            != health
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
            let output = match &*reports.borrow().output {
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
            let _ = results.wait_for(|it| it.health == Health::Critical).await;
            if timeout(after, results.wait_for(|it| it.health != Health::Critical)).await.is_ok() {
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

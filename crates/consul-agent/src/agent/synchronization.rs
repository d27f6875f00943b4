//! Copies the agent's node, services and checks to the catalog. Changes follow at once. Every minute
//! the agent also compares with the catalog, and undoes what clients have changed there.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::StatusCode;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_registry::{Check, Operation, Row, Service, Stored, Verb};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::checks::resume;
use super::plan::{Known, Plan, Space};
use super::{Agent, Subject, Wanted};
use crate::registrations::Registrations;

const COMPARISON_INTERVAL: Duration = Duration::from_secs(60);
/// The interval is up to this many milliseconds shorter, so that agents do not compare all at once.
const COMPARISON_JITTER_MS: u64 = 15_000;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The pause before the agent tries again what the catalog has refused.
const POSTPONEMENT: Duration = Duration::from_secs(1);

/// What the catalog has of a node.
#[derive(Deserialize, Serialize)]
pub struct Enrolled {
    pub services: Vec<Stored<Service>>,
    /// Its checks, with those of the services.
    pub checks: Vec<Stored<Check>>,
    /// Whether the node itself is up to date, which needs space.
    pub is_registered: bool,
    /// For how long the agent has sent no heartbeat; zero unless its node had failed.
    pub silence: Duration,
}

/// The catalog, as one agent reaches it.
pub trait Catalog {
    fn node_name(&self) -> &str;
    /// Whether the catalog takes additions.
    fn space(&self) -> impl Future<Output = Result<Space, Refusal>>;
    /// Does the writes that follow each start.
    fn set_up(&self) -> impl Future<Output = Result<(), Refusal>>;
    /// Registers the node if necessary.
    fn enroll(&self, space: Space) -> impl Future<Output = Result<Enrolled, Refusal>>;
    /// Runs a transaction. `None` if an operation failed.
    fn write(
        &self,
        operations: Vec<Operation>,
    ) -> impl Future<Output = Result<Option<Vec<Vec<Row>>>, Refusal>>;
}

/// Never ends.
pub async fn synchronize(agent: &Arc<Agent>, catalog: &impl Catalog) {
    let (mut changes, warnings) = (agent.wanted.subscribe(), RateLimit::default());
    let mut progress = Progress {
        known: None,
        comparison_at: Instant::now(),
        changes: 0,
        is_set_up: false,
        is_in_step: false,
        postponed: None,
        shortened: None,
    };
    loop {
        progress.changes = changes.borrow_and_update().changes;
        let updated = progress.update(agent, catalog).await;
        agent.attempted.send_replace(Some(progress.changes));
        agent.has_attempted.store(true, Ordering::Release);
        let postponed = progress.postponed.take();
        progress.is_in_step = updated.is_ok() && postponed.is_none();
        if let Some(error) = updated.as_ref().err().or(postponed.as_ref())
            && warnings.report().is_some()
        {
            tracing::warn!(%error, "cannot register this node's services in the catalog; retrying");
        }
        match updated {
            _ if progress.is_in_step => {
                _ = timeout_at(progress.comparison_at, changes.changed()).await;
            }
            Err(error) if error.status.is_server_error() => sleep(RETRY_PAUSE).await,
            _ => _ = timeout(POSTPONEMENT, changes.changed()).await,
        }
    }
}

struct Progress {
    /// What the catalog has; `None` if that must be read.
    known: Option<Known>,
    comparison_at: Instant,
    /// The count of the agent's changes when the current round began.
    changes: u64,
    /// Whether the writes that follow each start are done.
    is_set_up: bool,
    /// Whether the last round left nothing out. The next then needs only what has changed.
    is_in_step: bool,
    /// Why the current round has left something out.
    postponed: Option<Refusal>,
    /// The last service that was reported to have too many tags.
    shortened: Option<String>,
}

fn no_space() -> Refusal {
    Refusal::failed("the database is full, so only results of checks and removals reach it")
}

/// Takes a part of what is wanted, without waking the tasks that follow it.
fn take<T: Default>(agent: &Agent, part: fn(&mut Wanted) -> &mut T) -> T {
    let mut taken = T::default();
    agent.wanted.send_if_modified(|wanted| {
        taken = std::mem::take(part(wanted));
        false
    });
    taken
}

impl Progress {
    async fn update(&mut self, agent: &Arc<Agent>, catalog: &impl Catalog) -> Result<(), Refusal> {
        if take(agent, |it| &mut it.compares) || Instant::now() >= self.comparison_at {
            self.known = None;
        }
        let space = catalog.space().await?;
        if !self.is_set_up {
            match catalog.set_up().await {
                Ok(()) => self.is_set_up = true,
                Err(error) if space == Space::Full => self.postponed = Some(error),
                Err(error) => return Err(error),
            }
        }
        let (known, is_registered) = match self.known.take() {
            Some(known) => (known, true),
            None => {
                let jitter = Duration::from_millis(random_u64() % COMPARISON_JITTER_MS);
                (self.comparison_at, self.is_in_step) =
                    (Instant::now() + COMPARISON_INTERVAL - jitter, false);
                compare(agent, catalog, space).await?
            }
        };
        let (owners, node): (BTreeSet<_>, _) =
            (take(agent, |it| &mut it.owners), catalog.node_name().to_owned());
        let (part, wanted) = match self.is_in_step {
            true => (
                Some(known.of_owners(&owners)),
                agent.contents_of(owners.iter().map(String::as_str)),
            ),
            false => (None, agent.contents()),
        };
        let plan =
            move || (Plan::new(part.as_ref().unwrap_or(&known), &wanted, &node, space), known);
        let (plan, mut known) = spawn_blocking(plan).await.map_err(Refusal::failed)?;
        if plan.is_partial || !is_registered {
            self.postponed = Some(no_space());
        }
        if let Some(service) = plan.shortened.as_ref().filter(|_| plan.shortened != self.shortened)
        {
            tracing::warn!(
                service,
                "the catalog gets only the first tags of this service, because each of its checks \
                 stores them: register it with fewer tags or checks"
            );
            self.shortened.clone_from(&plan.shortened);
        }
        self.send(catalog, &mut known, plan).await?;
        self.known = is_registered.then_some(known);
        Ok(())
    }

    /// Runs a plan. An operation that is too large or forbidden costs only itself, and the checks
    /// that need it.
    async fn send(
        &mut self,
        catalog: &impl Catalog,
        known: &mut Known,
        plan: Plan,
    ) -> Result<(), Refusal> {
        let mut transactions = VecDeque::from_iter(plan.into_transactions());
        while let Some(mut operations) = transactions.pop_front() {
            let mut added = Vec::new();
            operations.retain(|operation| match operation {
                Operation::Service(_, service) => {
                    added.push(service.id.clone());
                    true
                }
                Operation::Check(Verb::Set, check) => {
                    known.has_owner(&check.service_id) || added.contains(&check.service_id)
                }
                _ => true,
            });
            if operations.is_empty() {
                continue;
            }
            match catalog.write(operations.clone()).await {
                Ok(Some(results)) => known.note(&operations, results),
                Ok(None) => return Err(removed()),
                Err(error)
                    if ![StatusCode::PAYLOAD_TOO_LARGE, StatusCode::FORBIDDEN]
                        .contains(&error.status) =>
                {
                    return Err(error);
                }
                Err(error) if operations.len() == 1 => self.postponed = Some(error),
                Err(_) => {
                    transactions.push_front(operations.split_off(operations.len() / 2));
                    transactions.push_front(operations);
                }
            }
        }
        Ok(())
    }
}

/// The error after a transaction of the agent has failed.
pub fn removed() -> Refusal {
    Refusal::failed(
        "the catalog lacks the node or a service: a client removed it, or the database is full",
    )
}

/// Registers the node if necessary, and returns its items in the catalog. Also returns whether the
/// node itself is up to date.
async fn compare(
    agent: &Arc<Agent>,
    catalog: &impl Catalog,
    space: Space,
) -> Result<(Known, bool), Refusal> {
    let Enrolled { services, checks, is_registered, silence } = catalog.enroll(space).await?;
    resume(agent, &checks, silence);
    let known = Known::new(services, checks);
    adopt_tags(agent, &known).await;
    Ok((known, is_registered))
}

/// With `EnableTagOverride`, the tags in the catalog win.
async fn adopt_tags(agent: &Arc<Agent>, known: &Known) {
    let differs = |all: &Registrations, stored: &Service| {
        all.services
            .get(&stored.id)
            .is_some_and(|own| own.enable_tag_override && own.tags != stored.tags)
    };
    for stored in known.services.values().filter(|it| differs(&agent.registrations(), it)) {
        let (subject, stored) = (Subject::owner(&stored.id), stored.clone());
        let adopt = move |all: &mut Registrations| {
            if differs(all, &stored) {
                all.services
                    .entry(stored.id.clone())
                    .and_modify(|own| Arc::make_mut(own).tags.clone_from(&stored.tags));
            }
            Ok(())
        };
        if let Err(error) = agent.change(subject, adopt).await {
            tracing::warn!(%error, "cannot adopt the tags of a service from the catalog");
        }
    }
}

//! The rules of the service mesh: configuration entries, intentions, and what follows from them.

pub(crate) mod chains;
pub(crate) mod decisions;
pub(crate) mod defaults;
pub(crate) mod entries;
pub(crate) mod gateways;
pub(crate) mod http;
pub(crate) mod intentions;
pub(crate) mod routing;

use std::sync::Arc;

use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::Steps;
use quorate_consul_mesh::http_mode::HttpMode;
use quorate_consul_mesh::{
    Action, COLLECTION, Change, DefaultPolicy, GATEWAY_COLLECTION, Kind, stored,
};
use quorate_registry::{Operation, Registry, Scope};
use quorate_store_service::BackendError;

use self::routing::Version;
use crate::authority;
use crate::consul::Consul;
use crate::exchange::{Call, Reply};

/// Attempts to change an entry that other requests change at the same time. Tools such as Terraform
/// write many intentions of one destination at once, and one of them wins each round.
const ATTEMPTS_MAX: usize = 256;

fn scope() -> Scope {
    Scope::Collection(COLLECTION.to_owned())
}

pub(crate) fn gateway_scope() -> Scope {
    Scope::Collection(GATEWAY_COLLECTION.to_owned())
}

/// Of all entries.
fn scopes() -> Vec<Scope> {
    vec![scope(), gateway_scope()]
}

/// Of the defaults, and of the [`HttpMode`].
pub(crate) fn scopes_with_mode() -> Vec<Scope> {
    vec![scope(), authority::scope()]
}

/// What a change of any entry except intentions must fit.
struct Surroundings {
    routing: Arc<Version>,
    mode: HttpMode,
    next_revision: Operation,
}

impl Surroundings {
    fn of(consul: &Consul, registry: &Registry) -> Self {
        Self {
            routing: consul.server().routing.current(registry),
            mode: HttpMode::of(registry),
            next_revision: stored::next_revision(registry),
        }
    }

    /// Refuses a change that does not fit. Otherwise raises the format level if it needs that, and
    /// returns the operation that goes with it.
    async fn admit(self, call: &Call, change: &Arc<Change>) -> Result<Operation, Refusal> {
        let (workers, checked) = (&call.consul.workers, Arc::clone(change));
        let routing = self.routing.decode(workers).await?;
        workers.run(Steps::Long, move |_| checked.check_routing(&routing)).await?;
        if let Some(entry) = change.written() {
            http::admit(&call.consul, entry, self.mode).await?;
            if entry.needs_http_level() {
                call.store()
                    .require_http_mesh_level(&format!("this {}", entry.kind().name()))
                    .await?;
            }
        }
        Ok(self.next_revision)
    }
}

/// What this server decides for a call without an intention.
fn default_policy(call: &Call) -> DefaultPolicy {
    let of_acls = if call.rights.allows_by_default() { Action::Allow } else { Action::Deny };
    call.settings.intention_policy().unwrap_or(DefaultPolicy::OfAcls(of_acls))
}

fn with_default_policy(call: &Call, reply: Reply) -> Reply {
    reply.header("x-consul-default-acl-policy", default_policy(call).decision().action.name())
}

/// The value of a parameter that must be given once.
fn parameter<'a>(call: &'a Call, name: &'a str) -> Result<&'a str, Refusal> {
    match Vec::from_iter(call.values(name))[..] {
        [value] if !value.is_empty() => Ok(value),
        _ => Err(Refusal::failed(format!("required query parameter '{name}' not set"))),
    }
}

/// Applies a change. Returns false, and changes nothing, if the entry has another index than
/// `expected_index`. That of a missing entry is 0.
async fn apply(call: &Call, change: Change, expected_index: Option<u64>) -> Result<bool, Refusal> {
    let (change, mut rights) = (Arc::new(change), call.rights.clone());
    for _ in 0..ATTEMPTS_MAX {
        let (reading, planning) = (Arc::clone(&change), Arc::clone(&change));
        let consul = Arc::clone(&call.consul);
        let read = move |registry: &Registry| {
            let has_surroundings = reading.kind() != Kind::ServiceIntentions;
            (
                reading.target(registry).cloned(),
                has_surroundings.then(|| Surroundings::of(&consul, registry)),
            )
        };
        let (target, surroundings) = call.store().read(read).await?;
        let index = target.as_ref().map_or(0, |document| document.modify_index);
        let workers = &call.consul.workers;
        let mut operations =
            workers.run(Steps::Long, move |_| planning.plan(target.as_deref(), &rights)).await?;
        if expected_index.is_some_and(|expected| expected != index) {
            return Ok(false);
        }
        if operations.is_empty() {
            return Ok(true);
        }
        Refusal::check_names(&operations)?;
        if let Some(surroundings) = surroundings {
            operations.push(surroundings.admit(call, &change).await?);
        }
        call.consul.start_mesh("intentions and configuration entries").await?;
        if call.store().write(operations).await?.is_ok() {
            return Ok(true);
        }
        rights = call.current_rights().await?;
    }
    Err(BackendError::Overload.into())
}

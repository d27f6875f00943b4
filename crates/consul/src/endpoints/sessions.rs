//! `/v1/session`: sessions, which hold locks.

use std::time::Duration;

use quorate_node::duration::parse_duration;
use quorate_registry::{Failure, Indexed, Operation, Registry, Row, Scope, Session, Stored};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::acl::{Level, Resource};
use crate::definitions::NODE_CHECK;
use crate::exchange::{Answer, Call, List};
use crate::formats::{GoDuration, json, random_uuid};
use crate::limits;
use crate::refusal::Refusal;

const TTL_MIN: GoDuration = GoDuration::seconds(10);
const TTL_MAX: GoDuration = GoDuration::seconds(24 * 3600);
/// As in Consul, a session lasts twice its TTL. Patroni relies on that.
const TTL_FACTOR: u32 = 2;
const LOCK_DELAY_DEFAULT: GoDuration = GoDuration::seconds(15);
const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
/// A smaller number of nanoseconds means seconds.
const LOCK_DELAY_NANOS_MIN: u64 = 1000;

/// A request for a session, and the details of a stored one.
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct Definition {
    name: String,
    node: Option<String>,
    lock_delay: Option<GoDuration>,
    behavior: String,
    #[serde(rename = "TTL")]
    ttl: String,
    checks: Option<Vec<String>>,
    node_checks: Option<Vec<String>>,
    service_checks: Option<Vec<ServiceCheck>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
struct ServiceCheck {
    #[serde(rename = "ID")]
    id: String,
    namespace: String,
}

impl Definition {
    /// Adds the defaults, and returns the IDs of all checks.
    fn fill_in(&mut self) -> Vec<String> {
        let delay = self.lock_delay.get_or_insert(LOCK_DELAY_DEFAULT);
        if delay.0 < Duration::from_nanos(LOCK_DELAY_NANOS_MIN) {
            *delay = GoDuration::seconds(delay.0.subsec_nanos().into());
        }
        if self.behavior.is_empty() {
            "release".clone_into(&mut self.behavior);
        }
        // `Checks` is the older field. An empty list there also turns off the node's check.
        let node_checks = self.node_checks.get_or_insert_with(|| vec![NODE_CHECK.to_owned()]);
        match self.checks.as_deref() {
            Some([]) => node_checks.clear(),
            Some([only]) if only == NODE_CHECK => self.checks = None,
            _ => {}
        }
        let service_checks = self.service_checks.iter().flatten().map(|check| &check.id);
        self.checks
            .iter()
            .flatten()
            .chain(node_checks.iter())
            .chain(service_checks)
            .cloned()
            .collect()
    }

    fn lifetime(&self, ttl_min: GoDuration) -> Result<Duration, Refusal> {
        let text = &self.ttl;
        let ttl = if text.is_empty() { Some(Duration::ZERO) } else { parse_duration(text) };
        let ttl = ttl.filter(|_| !text.starts_with('-'));
        let ttl = ttl.ok_or_else(|| {
            Refusal::failed(format!(
                "Session TTL '{text}' invalid: time: invalid duration {text:?}"
            ))
        })?;
        if !ttl.is_zero() && !(ttl_min.0..=TTL_MAX.0).contains(&ttl) {
            let nanos = ttl.as_nanos();
            return Err(Refusal::failed(format!(
                "Invalid Session TTL '{nanos}', must be between [{ttl_min}={TTL_MAX}]"
            )));
        }
        Ok(ttl * TTL_FACTOR)
    }
}

fn milliseconds(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000) as u64
}

pub(crate) async fn create(call: &Call) -> Answer {
    let mut definition: Definition = call.decode().await?;
    let node = definition.node.take().unwrap_or_else(|| call.consul.node_name().to_owned());
    if node.is_empty() {
        return Err(Refusal::failed("Must provide Node"));
    }
    call.rights.require(Resource::Session, &node, Level::Write)?;
    let checks = definition.fill_in();
    if !["release", "delete"].contains(&&*definition.behavior) {
        return Err(Refusal::failed(format!("Invalid Behavior setting '{}'", definition.behavior)));
    }
    let id = random_uuid();
    let session = Session {
        id: id.clone(),
        node,
        checks,
        lifetime_ms: milliseconds(
            definition.lifetime(call.consul.settings.session_ttl_min.unwrap_or(TTL_MIN))?,
        ),
        lock_delay_ms: milliseconds(
            definition.lock_delay.unwrap_or_default().0.min(LOCK_DELAY_MAX),
        ),
        deletes_keys: definition.behavior == "delete",
        details: json::encode(&definition),
    };
    let operation = Operation::CreateSession(session);
    limits::check_item(&call.consul.store, &operation)?;
    match call.consul.store.write(vec![operation]).await? {
        Ok(_) => Ok(call.json(&json!({ "ID": id }))),
        Err(failures) => Err(Refusal::failed(match &failures[0].1 {
            Failure::MissingCheck(id) => format!("Missing check '{id}' registration"),
            Failure::CriticalCheck(id) => format!("Check '{id}' is in critical state"),
            _ => "Missing node registration".to_owned(),
        })),
    }
}

/// The right to write a session depends on its node. Returns whether the session may exist.
async fn authorize(call: &Call) -> Result<bool, Refusal> {
    let id = call.required("session")?;
    if !call.rights.is_enforced() {
        return Ok(true);
    }
    let Some(session) = call.consul.store.read(move |it| it.session(&id).cloned()).await? else {
        return Ok(false);
    };
    call.rights.require(Resource::Session, &session.node, Level::Write).map(|()| true)
}

pub(crate) async fn destroy(call: &Call) -> Answer {
    if authorize(call).await? {
        call.consul.store.write(vec![Operation::DestroySession(call.name.clone())]).await?.ok();
    }
    Ok(call.json(&true))
}

pub(crate) async fn renew(call: &Call) -> Answer {
    if authorize(call).await?
        && let Ok(results) =
            call.consul.store.write(vec![Operation::RenewSession(call.name.clone())]).await?
        && let [Row::Session(session)] = &results[0][..]
    {
        return Ok(call.json(&[render(session)]));
    }
    Err(Refusal::missing(format!("Session id '{}' not found", call.name)))
}

pub(crate) async fn info(call: &Call) -> Answer {
    let id = call.required("session")?;
    answer(call, move |it| Vec::from_iter(it.session(&id).cloned())).await
}

pub(crate) async fn of_node(call: &Call) -> Answer {
    let node = call.required("node name")?;
    answer(call, move |it| it.sessions(Some(&node))).await
}

pub(crate) async fn list(call: &Call) -> Answer {
    answer(call, |it| it.sessions(None)).await
}

async fn answer(
    call: &Call,
    read: impl FnOnce(&Registry) -> Vec<Stored<Session>> + Send + 'static,
) -> Answer {
    let (sessions, origin) = call.read(Scope::Sessions, read).await?;
    let reply = call.render(move |call, work| {
        let readable =
            work.over(&sessions).filter(|it| call.rights.reads(Resource::Session, &it.node));
        call.long_json(work, &List::of(readable.map(|session| render(session))))
    });
    Ok(reply.await?.read_at(origin))
}

fn render(session: &Indexed<Session>) -> Value {
    let details: Definition = json::stored(&session.details);
    let mut value = json!({
        "ID": session.id,
        "Name": details.name,
        "Node": session.node,
        "LockDelay": details.lock_delay.unwrap_or_default().0.as_nanos() as u64,
        "Behavior": details.behavior,
        "TTL": details.ttl,
        "NodeChecks": details.node_checks,
        "ServiceChecks": details.service_checks,
        "CreateIndex": session.create_index,
        "ModifyIndex": session.modify_index,
    });
    if let Some(checks) = details.checks.filter(|checks| !checks.is_empty()) {
        value["Checks"] = checks.into();
    }
    value
}

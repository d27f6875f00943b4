//! Sessions as clients define them.

use std::time::Duration;

use quorate_process::duration::parse_duration;
use quorate_registry::Session;
use serde::{Deserialize, Serialize};

use crate::definitions::NODE_CHECK;
use crate::formats::{GoDuration, json};
use crate::refusal::Refusal;

/// The default of `session_ttl_min`.
pub const TTL_MIN: GoDuration = GoDuration::seconds(10);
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
pub struct Definition {
    pub name: String,
    /// `None` for the node of the caller's agent.
    pub node: Option<String>,
    /// How long its keys stay unavailable after it ends.
    pub lock_delay: Option<GoDuration>,
    /// `release` or `delete`.
    pub behavior: String,
    /// As the client wrote it; empty for none.
    #[serde(rename = "TTL")]
    pub ttl: String,
    /// The older name of `node_checks`.
    pub checks: Option<Vec<String>>,
    /// Checks of the node that must not become critical.
    pub node_checks: Option<Vec<String>>,
    /// Checks of services, likewise.
    pub service_checks: Option<Vec<ServiceCheck>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceCheck {
    #[serde(rename = "ID")]
    id: String,
    namespace: String,
}

impl Definition {
    /// Fills in the defaults. Fails for an invalid behavior or TTL.
    pub fn into_session(
        mut self,
        id: String,
        node: String,
        ttl_min: GoDuration,
    ) -> Result<Session, Refusal> {
        let checks = self.fill_in();
        if !["release", "delete"].contains(&&*self.behavior) {
            return Err(Refusal::failed(format!("Invalid Behavior setting '{}'", self.behavior)));
        }
        Ok(Session {
            id,
            node,
            checks,
            lifetime_ms: milliseconds(self.lifetime(ttl_min)?),
            lock_delay_ms: milliseconds(self.lock_delay.unwrap_or_default().0.min(LOCK_DELAY_MAX)),
            deletes_keys: self.behavior == "delete",
            details: json::encode(&self),
        })
    }

    /// For a session that Consul has stored, whose defaults are filled in.
    pub(crate) fn into_imported(mut self, id: String) -> Result<Session, Refusal> {
        self.node_checks.get_or_insert_default().extend(self.checks.take().into_iter().flatten());
        let node = self.node.take().unwrap_or_default();
        self.into_session(id, node, GoDuration::default())
    }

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

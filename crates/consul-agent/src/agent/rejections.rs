//! Gives a proxy a further check while its Envoy rejects a part of its configuration.
//!
//! The check is not stored, since only an open stream knows of the rejection. It warns, and is never
//! critical: the rest of the configuration still serves calls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_consul_catalog::definitions::CheckDefinition;
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::limits::OUTPUT_BYTES_MAX;
use quorate_registry::{Check, Health};

use super::checks::CheckResult;
use super::{Agent, Contents, Reported};

/// By the ID of the proxy, which has two streams during a hot restart of Envoy.
type Outputs = BTreeMap<String, Vec<Arc<str>>>;

#[derive(Default)]
pub(super) struct Rejections(Mutex<Outputs>);

/// Withdraws its rejection when it is dropped.
#[must_use]
pub struct ShownRejection {
    agent: Arc<Agent>,
    proxy_id: String,
    output: Arc<str>,
}

impl Agent {
    /// Shows Envoy's reasons in the health of its proxy.
    pub fn show_rejection(self: &Arc<Self>, proxy_id: &str, reasons: &str) -> ShownRejection {
        let output = Arc::<str>::from(&reasons[..reasons.floor_char_boundary(OUTPUT_BYTES_MAX)]);
        self.rejections.outputs().entry(proxy_id.to_owned()).or_default().push(Arc::clone(&output));
        self.note_change([proxy_id.to_owned()]);
        ShownRejection { agent: Arc::clone(self), proxy_id: proxy_id.to_owned(), output }
    }
}

impl Drop for ShownRejection {
    fn drop(&mut self) {
        self.agent.rejections.outputs().retain(|_, outputs| {
            outputs.retain(|output| !Arc::ptr_eq(output, &self.output));
            !outputs.is_empty()
        });
        self.agent.note_change([self.proxy_id.clone()]);
    }
}

impl Rejections {
    fn outputs(&self) -> MutexGuard<'_, Outputs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the checks for the proxies among these services.
    pub(super) fn added_to(&self, mut contents: Contents) -> Contents {
        let Contents { registrations: all, checks } = &mut contents;
        for (id, outputs) in self.outputs().iter().filter(|(id, _)| all.services.contains_key(*id))
        {
            let definition = Arc::new(definition(id));
            if let Some(output) = outputs.last().cloned()
                && !all.checks.contains_key(&definition.check_id)
            {
                let result = CheckResult::Known { health: Health::Warning, output };
                checks.push(Reported { definition, result });
            }
        }
        contents
    }
}

fn definition(proxy_id: &str) -> CheckDefinition {
    let mut check = CheckDefinition::default();
    check.check_id = format!("{}{proxy_id}", Check::REJECTION_PREFIX);
    "Envoy rejects a part of its configuration".clone_into(&mut check.name);
    proxy_id.clone_into(&mut check.service_id);
    // It never runs. Without a kind, clients would take it for maintenance.
    check.ttl = GoDuration::seconds(1);
    check
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::Options;

    #[test]
    fn a_proxy_warns_while_any_of_its_streams_has_a_rejection() {
        let all = r#"{"services":{"p":{"Id":"p","Name":"p"}},"checks":{},"configured":[[],[]]}"#;
        let (directory, all) = (tempfile::tempdir().unwrap(), serde_json::from_str(all).unwrap());
        let agent = Arc::new(Agent::new(directory.path(), &all, Options::default()));
        let shown = |contents: Contents| {
            let checks = contents.checks.iter().map(|it| it.to_check("node"));
            Vec::from_iter(checks.map(|it| format!("{} {:?} {}", it.id, it.health, it.output)))
        };
        let (old, new) = (agent.show_rejection("p", "old"), agent.show_rejection("p", "new"));
        let _unregistered = agent.show_rejection("gone", "other");
        assert_eq!(shown(agent.contents()), ["_envoy:p Warning new"]);
        assert!(shown(agent.contents_of([""])).is_empty());
        drop(new);
        assert_eq!(shown(agent.contents_of(["p"])), ["_envoy:p Warning old"]);
        let changes = agent.wanted.borrow().changes;
        drop(old);
        assert!(shown(agent.contents()).is_empty() && agent.wanted.borrow().changes > changes);
    }
}

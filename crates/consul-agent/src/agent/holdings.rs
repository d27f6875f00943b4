//! All registrations of the agent, with the indexes that let a change cost only what it touches.
//!
//! A change works on an *excerpt*: the services that it names, with all their checks. The difference
//! between the excerpt before and after is then stored and applied to the whole.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use quorate_consul_catalog::definitions::{CheckDefinition, ServiceDefinition, sidecar_of};
use quorate_consul_catalog::formats::json;
use serde::{Deserialize, Serialize};

use crate::registrations::Registrations;

/// What a change may add, replace or remove.
pub enum Subject {
    /// Any service or check, as in a reload.
    Everything,
    /// Some services with their checks, and further checks.
    Items {
        /// The IDs of the services; an empty one stands for the node.
        owners: Vec<String>,
        /// The IDs of the checks.
        checks: Vec<String>,
    },
}

impl Subject {
    /// This service with its checks and its sidecar.
    pub fn owner(id: &str) -> Self {
        Self::Items { owners: vec![id.to_owned(), sidecar_of(id)], checks: Vec::new() }
    }

    pub fn check(check: &CheckDefinition) -> Self {
        let id = if check.check_id.is_empty() { &check.name } else { &check.check_id };
        Self::Items { owners: vec![check.service_id.clone()], checks: vec![id.clone()] }
    }

    /// Includes every ID that a check of these services could get.
    pub fn services<'a>(services: impl IntoIterator<Item = &'a ServiceDefinition>) -> Self {
        let (mut owners, mut checks) = (Vec::new(), Vec::new());
        for service in services {
            let owner = service.id_or_name();
            let all = || service.checks.iter().chain([&service.check]);
            let numbered = (1..=all().count()).map(|number| format!("service:{owner}:{number}"));
            let named = all().map(|check| check.check_id.clone()).filter(|id| !id.is_empty());
            checks.extend(named.chain(numbered).chain([format!("service:{owner}")]));
            // It may replace a service whose ID differs in letter case, and so remove a sidecar.
            owners.extend([owner.to_owned(), sidecar_of(owner)]);
        }
        Self::Items { owners, checks }
    }
}

#[derive(Debug, Deserialize, PartialEq, Serialize)]
struct Held<T> {
    definition: Arc<T>,
    is_configured: bool,
}

/// By ID; `None` removes an item.
type Changes<T> = BTreeMap<String, Option<Held<T>>>;

/// The effect of one change.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Difference {
    services: Changes<ServiceDefinition>,
    checks: Changes<CheckDefinition>,
}

/// Items by ID, and the IDs of the configured ones.
type Table<'a, T> = (&'a BTreeMap<String, Arc<T>>, &'a BTreeSet<String>);

fn changes<T: PartialEq>(before: Table<'_, T>, after: Table<'_, T>) -> Changes<T> {
    let held = |(items, configured): Table<'_, T>, id: &str| {
        Some(Held {
            definition: Arc::clone(items.get(id)?),
            is_configured: configured.contains(id),
        })
    };
    let changed =
        before.0.keys().chain(after.0.keys()).filter(|id| held(before, id) != held(after, id));
    changed.map(|id| (id.clone(), held(after, id))).collect()
}

impl Difference {
    /// `None` if both are equal.
    pub(super) fn between(before: &Registrations, after: &Registrations) -> Option<Self> {
        let services = changes(
            (&before.services, &before.configured.services),
            (&after.services, &after.configured.services),
        );
        let checks = changes(
            (&before.checks, &before.configured.checks),
            (&after.checks, &after.configured.checks),
        );
        (!services.is_empty() || !checks.is_empty()).then_some(Self { services, checks })
    }

    pub(super) fn check_ids(&self) -> impl Iterator<Item = &String> {
        self.checks.keys()
    }
}

/// All registrations, with indexes by ID and by owner.
#[derive(Clone, Debug, Default)]
pub struct Holdings {
    registrations: Registrations,
    /// From IDs in lower case.
    service_ids: BTreeMap<String, String>,
    check_ids: BTreeMap<String, String>,
    /// From the ID of a service; the empty ID stands for the node.
    checks_of: BTreeMap<String, BTreeSet<String>>,
    /// Of all IDs, and of all definitions in JSON.
    bytes: usize,
}

impl Deref for Holdings {
    type Target = Registrations;

    fn deref(&self) -> &Registrations {
        &self.registrations
    }
}

impl Holdings {
    pub(crate) fn new(registrations: &Registrations) -> Self {
        let mut holdings = Self::default();
        if let Some(all) = Difference::between(&Registrations::default(), registrations) {
            holdings.apply(&all);
        }
        holdings
    }

    /// About the size of the agent's file.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The checks of the service with this ID.
    pub fn checks_of(&self, id: &str) -> impl Iterator<Item = &CheckDefinition> + use<'_> {
        self.checks_of.get(id).into_iter().flatten().map(|id| &*self.checks[id])
    }

    /// Everything that a change of the subject can affect.
    pub(super) fn excerpt(&self, subject: &Subject) -> Registrations {
        let Subject::Items { owners, checks } = subject else { return self.registrations.clone() };
        let named = checks.iter().filter_map(|id| self.check_ids.get(&id.to_ascii_lowercase()));
        let owners = named
            .map(|id| self.checks[id].service_id.as_str())
            .chain(owners.iter().map(String::as_str));
        self.of_owners(BTreeSet::from_iter(owners))
    }

    /// These services with their checks. The empty ID stands for the checks of the node.
    pub(super) fn of_owners<'a>(&self, owners: impl IntoIterator<Item = &'a str>) -> Registrations {
        let mut part = Registrations::default();
        for owner in owners {
            let id =
                self.service_ids.get(&owner.to_ascii_lowercase()).map_or(owner, String::as_str);
            if let Some(service) = self.services.get(id) {
                part.services.insert(id.to_owned(), Arc::clone(service));
                part.configured.services.extend(self.configured.services.get(id).cloned());
            }
            for id in self.checks_of.get(id).into_iter().flatten() {
                part.checks.insert(id.clone(), Arc::clone(&self.checks[id]));
                part.configured.checks.extend(self.configured.checks.get(id).cloned());
            }
        }
        part
    }

    /// Returns the IDs of the affected services.
    pub(super) fn apply(&mut self, difference: &Difference) -> BTreeSet<String> {
        let Self { registrations: all, service_ids, check_ids, checks_of, bytes } = self;
        let mut owners = BTreeSet::from_iter(difference.services.keys().cloned());
        replace(
            &mut all.services,
            &mut all.configured.services,
            service_ids,
            bytes,
            &difference.services,
        );
        for id in difference.checks.keys() {
            let Some(owner) = all.checks.get(id).map(|old| &old.service_id) else { continue };
            if checks_of.get_mut(owner).is_some_and(|ids| ids.remove(id) && ids.is_empty()) {
                checks_of.remove(owner);
            }
            owners.insert(owner.clone());
        }
        replace(&mut all.checks, &mut all.configured.checks, check_ids, bytes, &difference.checks);
        for (id, held) in &difference.checks {
            let Some(owner) = held.as_ref().map(|new| &new.definition.service_id) else { continue };
            checks_of.entry(owner.clone()).or_default().insert(id.clone());
            owners.insert(owner.clone());
        }
        owners
    }
}

/// Removes first, because an ID may give way to one that differs only in letter case.
fn replace<T: Serialize>(
    items: &mut BTreeMap<String, Arc<T>>,
    configured: &mut BTreeSet<String>,
    ids: &mut BTreeMap<String, String>,
    bytes: &mut usize,
    changes: &Changes<T>,
) {
    for id in changes.keys() {
        if let Some(old) = items.remove(id) {
            *bytes -= id.len() + json::encoded_bytes(&old);
            ids.remove(&id.to_ascii_lowercase());
            configured.remove(id);
        }
    }
    for (id, held) in changes {
        let Some(Held { definition, is_configured }) = held else { continue };
        *bytes += id.len() + json::encoded_bytes(definition);
        ids.insert(id.to_ascii_lowercase(), id.clone());
        configured.extend(is_configured.then(|| id.clone()));
        items.insert(id.clone(), Arc::clone(definition));
    }
}

#[cfg(test)]
mod tests {
    use quorate_consul_catalog::definitions::Scripts;
    use quorate_fuzz::Random;
    use serde_json::json;

    use super::*;

    /// IDs are few and differ in letter case, so that changes replace and move each other's items.
    #[test]
    fn a_change_of_an_excerpt_equals_the_change_of_the_whole() {
        let (mut whole, mut holdings) = (Registrations::default(), Holdings::default());
        let mut random = Random::new(1);
        let mut pick = |choices: &[&'static str]| random.pick(choices);
        for _ in 0..1500 {
            let owner = pick(&["a", "A", "b", "a:1", "A-sidecar-proxy"]);
            let mut check = || json!({"CheckID": pick(&["", "", "c", "C", "service:a", "service:a:1"]), "TTL": "1s", "Name": "n"});
            let (checks, mut single) = (json!([check(), check()]), check());
            single["ServiceID"] = pick(&["", owner]).into();
            let service: ServiceDefinition = json::decode(
                json!({"Name": owner, "Checks": checks, "Connect": {"SidecarService": {}}}),
            )
            .unwrap()
            .0;
            let sidecar = service.sidecar("dc1").unwrap().unwrap().on_port(1);
            let (single, kind) = (
                json::decode::<CheckDefinition>(single).unwrap().0,
                pick(&["service", "pair", "check", "removal"]),
            );
            let subject = match kind {
                "service" => Subject::services([&service]),
                "pair" => Subject::services([&service, &sidecar]),
                "check" => Subject::check(&single),
                _ => Subject::owner(owner),
            };
            let edit = |all: &mut Registrations| match kind {
                "service" => all.add_service(service.clone(), Scripts::Refused).is_ok(),
                "pair" => all
                    .add_service(service.clone(), Scripts::Refused)
                    .and_then(|_| all.add_sidecar(sidecar.clone(), Scripts::Refused))
                    .is_ok(),
                "check" => all.add_check(single.clone(), Scripts::Refused).is_ok(),
                _ => {
                    all.remove_service(owner);
                    true
                }
            };
            let before = holdings.excerpt(&subject);
            let mut after = before.clone();
            assert_eq!(edit(&mut after), edit(&mut whole));
            if let Some(difference) = Difference::between(&before, &after) {
                holdings.apply(&difference);
            }
            assert_eq!(*holdings, whole);
            assert_eq!(holdings.bytes, Holdings::new(&whole).bytes);
        }
    }
}

//! Summarises the health of the services in the registry.

use std::collections::BTreeMap;

use quorate_registry::{Check, Health, Service as Instance, Stored};
use serde::Serialize;

const SERVICES_MAX: usize = 500;
const FAILING_MAX: usize = 50;
/// Of each name and output. Every open page gets them each second.
const TEXT_CHARACTERS_MAX: usize = 200;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Services {
    /// The number of all services, also beyond the limit of the list.
    count: usize,
    /// The least healthy first.
    listed: Vec<Service>,
    /// Checks that do not pass, the critical ones first.
    failing: Vec<Failing>,
}

/// A service, with the numbers of its instances.
#[derive(Clone, Debug, Default, Serialize)]
struct Service {
    name: String,
    passing: usize,
    warning: usize,
    critical: usize,
}

#[derive(Clone, Debug, Serialize)]
struct Failing {
    instance: String,
    node: String,
    check: String,
    is_critical: bool,
    output: String,
}

impl Services {
    /// A check without a service counts for all instances of its node, but is listed once.
    pub(crate) fn of(instances: &[Stored<Instance>], checks: &[Stored<Check>]) -> Self {
        let mut worst = BTreeMap::<(&str, &str), Health>::new();
        for check in checks {
            let health = worst.entry((&check.node, &check.service_id)).or_insert(check.health);
            *health = check.health.max(*health);
        }
        let mut services = BTreeMap::<&str, Service>::new();
        for instance in instances {
            let name = &instance.name;
            let service = services
                .entry(name)
                .or_insert_with(|| Service { name: shortened(name), ..Service::default() });
            let healths = ["", &instance.id].map(|id| worst.get(&(&*instance.node, id)).copied());
            match healths.into_iter().flatten().max().unwrap_or(Health::Passing) {
                Health::Passing => service.passing += 1,
                Health::Warning => service.warning += 1,
                Health::Critical => service.critical += 1,
            }
        }
        let (count, mut listed) = (services.len(), Vec::from_iter(services.into_values()));
        listed.sort_by_key(|service| (service.critical == 0, service.warning == 0));
        listed.truncate(SERVICES_MAX);
        let with = |health| checks.iter().filter(move |check| check.health == health);
        let failing = with(Health::Critical).chain(with(Health::Warning)).map(|check| Failing {
            instance: shortened(&check.service_id),
            node: shortened(&check.node),
            check: shortened(&check.id),
            is_critical: check.health == Health::Critical,
            output: shortened(&check.output),
        });
        Self { count, listed, failing: failing.take(FAILING_MAX).collect() }
    }
}

pub(crate) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_CHARACTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use quorate_registry::{Check, Indexed, Stored};
    use serde_json::json;

    use super::*;

    fn stored<T>(item: T) -> Stored<T> {
        Stored::new(Indexed { create_index: 1, modify_index: 1, item })
    }

    fn instance(name: &str, node: &str) -> Stored<Instance> {
        let (id, node) = (name.into(), node.into());
        stored(Instance { name: name.into(), id, node, ..Default::default() })
    }

    fn check(service: &str, node: &str, health: Health) -> Stored<Check> {
        let (service_id, node, output) = (service.into(), node.into(), "é".repeat(300));
        stored(Check { service_id, node, health, output, ..Check::default() })
    }

    #[test]
    fn unhealthy_services_come_first_and_survive_the_limit() {
        let mut instances = Vec::from_iter((0..600).map(|n| instance(&format!("a{n}"), "n1")));
        instances.extend([instance("y", "n1"), instance("z", "n1"), instance("z", "n2")]);
        let checks = [
            check("y", "n1", Health::Warning),
            check("y", "n1", Health::Passing),
            check("z", "n1", Health::Passing),
            check("", "n2", Health::Critical),
            check("z", "n2", Health::Warning),
        ];
        let Services { count, listed, failing } = Services::of(&instances, &checks);
        assert_eq!((count, listed.len()), (602, SERVICES_MAX));
        let expected = json!([
            { "name": "z", "passing": 1, "warning": 0, "critical": 1 },
            { "name": "y", "passing": 0, "warning": 1, "critical": 0 },
        ]);
        assert_eq!(json!(listed[..2]), expected);
        assert_eq!(Vec::from_iter(failing.iter().map(|it| it.is_critical)), [true, false, false]);
        assert_eq!(failing[0].output.chars().count(), TEXT_CHARACTERS_MAX);
    }
}

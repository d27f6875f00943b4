//! Summarises the health of the services in the registry.

use std::collections::BTreeMap;

use quorate_registry::{Health, Instance};
use serde::Serialize;

const SERVICES_MAX: usize = 500;
const FAILING_MAX: usize = 50;
const OUTPUT_CHARACTERS_MAX: usize = 200;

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
    pub(crate) fn of(instances: &[Instance]) -> Self {
        let mut services = BTreeMap::<&str, Service>::new();
        for instance in instances {
            let name = &instance.service.name;
            let service = services
                .entry(name)
                .or_insert_with(|| Service { name: name.clone(), ..Service::default() });
            match instance.health() {
                Health::Passing => service.passing += 1,
                Health::Warning => service.warning += 1,
                Health::Critical => service.critical += 1,
            }
        }
        let (count, mut listed) = (services.len(), Vec::from_iter(services.into_values()));
        listed.sort_by_key(|service| (service.critical == 0, service.warning == 0));
        listed.truncate(SERVICES_MAX);
        let failing = [Health::Critical, Health::Warning].into_iter();
        let failing = failing.flat_map(|health| checks(instances, health));
        Self { count, listed, failing: failing.take(FAILING_MAX).collect() }
    }
}

fn checks(instances: &[Instance], health: Health) -> impl Iterator<Item = Failing> {
    instances.iter().flat_map(move |instance| {
        instance.checks.iter().filter(move |check| check.health == health).map(move |check| {
            Failing {
                instance: instance.service.id.clone(),
                node: instance.node.name.clone(),
                check: check.id.clone(),
                is_critical: health == Health::Critical,
                output: check.output.chars().take(OUTPUT_CHARACTERS_MAX).collect(),
            }
        })
    })
}

#[cfg(test)]
mod tests {
    use quorate_registry::{Check, Indexed, Stored};
    use serde_json::json;

    use super::*;

    fn stored<T>(item: T) -> Stored<T> {
        Stored::new(Indexed { create_index: 1, modify_index: 1, item })
    }

    fn instance(name: &str, checks: &[Health]) -> Instance {
        let check =
            |&health| stored(Check { health, output: "é".repeat(300), ..Check::default() });
        Instance {
            node: Stored::default(),
            service: stored(quorate_registry::Service { name: name.into(), ..Default::default() }),
            checks: checks.iter().map(check).collect(),
        }
    }

    #[test]
    fn unhealthy_services_come_first_and_survive_the_limit() {
        let mut instances = Vec::from_iter((0..600).map(|n| instance(&format!("a{n}"), &[])));
        instances.push(instance("y", &[Health::Passing, Health::Warning]));
        instances.push(instance("z", &[Health::Passing]));
        instances.push(instance("z", &[Health::Critical, Health::Warning]));
        let Services { count, listed, failing } = Services::of(&instances);
        assert_eq!((count, listed.len()), (602, SERVICES_MAX));
        let expected = json!([
            { "name": "z", "passing": 1, "warning": 0, "critical": 1 },
            { "name": "y", "passing": 0, "warning": 1, "critical": 0 },
        ]);
        assert_eq!(json!(listed[..2]), expected);
        assert_eq!(Vec::from_iter(failing.iter().map(|it| it.is_critical)), [true, false, false]);
        assert_eq!(failing[0].output.chars().count(), OUTPUT_CHARACTERS_MAX);
    }
}

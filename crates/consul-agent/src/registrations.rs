//! The services and checks of the agent, and the rules for changing them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_consul_catalog::definitions::{
    CheckDefinition, NODE_CHECK, SERVER_SERVICE, Scripts, ServiceDefinition, sidecar_of,
};
use quorate_consul_catalog::limits::check_copies;
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Check, Operation, Service, Verb};
use serde::{Deserialize, Serialize};

use crate::probes::Probe;
use crate::sidecars::SidecarSettings;

/// Services and checks together.
const ITEMS_MAX: usize = 25_000;

pub(crate) fn check_size(count: usize) -> Result<(), Refusal> {
    if count <= ITEMS_MAX {
        return Ok(());
    }
    Err(Refusal::bad(format!("An agent can have at most {ITEMS_MAX} services and checks")))
}

/// By ID. As in the catalog, IDs that differ only in letter case replace each other.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Registrations {
    pub services: BTreeMap<String, Arc<ServiceDefinition>>,
    /// The checks of the node and of all services.
    pub checks: BTreeMap<String, Arc<CheckDefinition>>,
    /// Which of them come from configuration files.
    pub configured: Configured,
}

/// The registrations from configuration files.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
pub struct Configured {
    pub services: BTreeSet<String>,
    pub checks: BTreeSet<String>,
}

/// The agent's file has a list of two lists, which the derived reader takes too.
impl Serialize for Configured {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.services, &self.checks).serialize(serializer)
    }
}

/// Checks a definition, and fills in its ID.
fn completed(mut check: CheckDefinition, scripts: Scripts) -> Result<CheckDefinition, Refusal> {
    if check.name.is_empty() {
        return Err(Refusal::bad("Missing check name"));
    }
    if check.check_id.is_empty() {
        check.check_id.clone_from(&check.name);
    }
    check.check(scripts)?;
    check.set_container_command_apart();
    Probe::of(&check, &Default::default())
        .map_err(|error| Refusal::bad(format!("Invalid check: {error}")))?;
    Ok(check)
}

/// The refusal for clients would recommend the setting that lets them all run programs.
pub(crate) fn check_local_script(check: &CheckDefinition, scripts: Scripts) -> Result<(), Refusal> {
    if check.command().is_empty() || scripts == Scripts::Allowed {
        return Ok(());
    }
    Err(Refusal::bad("Scripts are disabled on this agent: set enable_local_script_checks"))
}

/// Says which definition of the configuration is refused.
pub(crate) fn naming(kind: &str, name: &str, error: &Refusal) -> Refusal {
    Refusal::new(error.status, format!("{error} (in the {kind} {name:?})"))
}

impl Registrations {
    /// Adds a service with its checks, and returns the IDs of these.
    pub fn add_service(
        &mut self,
        mut service: ServiceDefinition,
        scripts: Scripts,
    ) -> Result<BTreeSet<String>, Refusal> {
        service.check_for_agent()?;
        if service.id.eq_ignore_ascii_case(SERVER_SERVICE) {
            return Err(Refusal::bad(format!("The service ID {SERVER_SERVICE:?} is reserved")));
        }
        Refusal::check_names(&[Operation::Service(Verb::Set, service.to_service(""))])?;
        let single =
            Some(std::mem::take(&mut service.check)).filter(|it| *it != CheckDefinition::default());
        let checks = Vec::from_iter(single.into_iter().chain(std::mem::take(&mut service.checks)));
        let (id, name, count) = (service.id.clone(), service.name.clone(), checks.len());
        if let Some(twin) =
            self.services.keys().find(|it| **it != id && it.eq_ignore_ascii_case(&id)).cloned()
        {
            self.remove_service(&twin);
        }
        self.configured.services.remove(&id);
        self.services.insert(id.clone(), Arc::new(service));
        check_size(self.count())?;
        let complete = |(number, mut check): (usize, CheckDefinition)| {
            if check.check_id.is_empty() {
                check.check_id = if count == 1 {
                    format!("service:{id}")
                } else {
                    format!("service:{id}:{number}")
                };
            }
            if check.name.is_empty() {
                check.name = format!("Service '{name}' check");
            }
            check.service_id.clone_from(&id);
            completed(check, scripts)
        };
        let checks = (1..).zip(checks).map(complete).collect::<Result<Vec<_>, _>>()?;
        let ids = checks.iter().map(|check| check.check_id.clone()).collect();
        self.insert_checks(checks).map(|()| ids)
    }

    /// Removes a service with its checks and its sidecar.
    pub fn remove_service(&mut self, id: &str) {
        let sidecar = sidecar_of(id);
        if self.has_sidecar(&sidecar) {
            self.remove_with_checks(&sidecar);
        }
        self.remove_with_checks(id);
    }

    fn remove_with_checks(&mut self, id: &str) {
        self.services.remove(id);
        self.checks.retain(|_, check| check.service_id.is_empty() || check.service_id != id);
    }

    /// Adds a check, and returns its ID.
    pub fn add_check(
        &mut self,
        check: CheckDefinition,
        scripts: Scripts,
    ) -> Result<String, Refusal> {
        let check = completed(check, scripts)?;
        let id = check.check_id.clone();
        self.insert_checks(vec![check]).map(|()| id)
    }

    /// Of several checks with the same ID, the last one counts.
    pub fn insert_checks(&mut self, checks: Vec<CheckDefinition>) -> Result<(), Refusal> {
        let mut new = BTreeMap::new();
        for check in checks {
            let id = &check.check_id;
            if id.eq_ignore_ascii_case(NODE_CHECK) {
                return Err(Refusal::bad(format!("The check ID {NODE_CHECK:?} is reserved")));
            }
            Refusal::check_names(&[Operation::Check(
                Verb::Set,
                Check { id: id.clone(), ..Check::default() },
            )])?;
            if !check.service_id.is_empty() && !self.services.contains_key(&check.service_id) {
                return Err(Refusal::failed(format!(
                    "ServiceID {:?} does not exist",
                    check.service_id
                )));
            }
            new.insert(id.to_ascii_lowercase(), check);
        }
        // One pass for all new checks, and no copy of an ID whose length rules it out.
        let lengths = BTreeSet::from_iter(new.keys().map(String::len));
        self.checks.retain(|id, _| {
            !(lengths.contains(&id.len()) && new.contains_key(&id.to_ascii_lowercase()))
        });
        for check in new.into_values() {
            self.configured.checks.remove(&check.check_id);
            self.checks.insert(check.check_id.clone(), Arc::new(check));
        }
        check_size(self.count())
    }

    /// The name of a check's service; `None` for a check of the node.
    pub fn owner_of(&self, check: &CheckDefinition) -> Option<&str> {
        self.services.get(&check.service_id).map(|service| service.name.as_str())
    }

    /// The services that `other` does not have in the same form.
    pub fn services_beyond<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a ServiceDefinition> {
        self.services
            .iter()
            .filter(|(id, it)| other.services.get(*id) != Some(it))
            .map(|(_, it)| &**it)
    }

    /// The checks that `other` does not have in the same form.
    pub fn checks_beyond<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a CheckDefinition> {
        self.checks.iter().filter(|(id, it)| other.checks.get(*id) != Some(it)).map(|(_, it)| &**it)
    }

    /// The number of checks for each ID of a service; the empty ID stands for the node.
    pub fn check_counts(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        self.checks.values().for_each(|check| *counts.entry(&*check.service_id).or_default() += 1);
        counts
    }

    /// The number of services and checks.
    pub fn count(&self) -> usize {
        self.services.len() + self.checks.len()
    }

    /// Replaces the services and checks that come from configuration files.
    pub fn configure(
        &mut self,
        services: &[ServiceDefinition],
        checks: &[CheckDefinition],
        scripts: Scripts,
        sidecars: &SidecarSettings,
    ) -> Result<(), Refusal> {
        let earlier_ports = self.sidecar_ports();
        let old = std::mem::take(&mut self.configured);
        // Clients may have added checks, such as maintenance, to a service that stays.
        self.services.retain(|id, _| !old.services.contains(id));
        self.checks.retain(|id, check| {
            !old.checks.contains(id) && (scripts == Scripts::Allowed || check.command().is_empty())
        });
        for service in services {
            let named = |error| naming("service", &service.name, &error);
            service.check_mesh_fields().map_err(named)?;
            let mut own = service.checks.iter().chain([&service.check]);
            own.try_for_each(|check| check_local_script(check, scripts)).map_err(named)?;
            let added = self.add_service(service.clone(), scripts).map_err(named)?;
            self.configured.services.insert(service.id_or_name().to_owned());
            self.configured.checks.extend(added);
        }
        self.configure_sidecars(services, &earlier_ports, scripts, sidecars)?;
        for check in checks {
            let named = |error| naming("check", &check.name, &error);
            check_local_script(check, scripts).map_err(named)?;
            let id = self.add_check(check.clone(), scripts).map_err(named)?;
            self.configured.checks.insert(id);
        }
        self.checks
            .retain(|_, it| it.service_id.is_empty() || self.services.contains_key(&it.service_id));
        self.check_configured_tags()
    }

    /// The catalog would get only the first tags, so a search by another tag would miss the service.
    fn check_configured_tags(&self) -> Result<(), Refusal> {
        let counts = self.check_counts().into_iter();
        for (id, count) in counts.filter(|(id, _)| self.configured.services.contains(*id)) {
            let Some(service) = self.services.get(id) else { continue };
            check_copies(count * Service::copy_bytes(&service.tags))
                .map_err(|error| naming("service", &service.name, &error))?;
        }
        Ok(())
    }
}

#[test]
fn a_configuration_whose_tags_would_be_cut_is_refused() {
    use quorate_consul_catalog::formats::json::decode;
    use serde_json::json;

    let sidecars = SidecarSettings { datacenter: "dc1".to_owned(), ports: None };
    let configure = |checks: usize| {
        let (tag, checks) = ("t".repeat(100_000), vec![json!({"TTL": "1h"}); checks]);
        let service = decode(json!({"Name": "web", "Tags": [tag], "Checks": checks})).unwrap().0;
        Registrations::default().configure(&[service], &[], Scripts::Refused, &sidecars)
    };
    configure(80).unwrap();
    assert!(configure(90).unwrap_err().text.contains("fewer tags or checks"));
}

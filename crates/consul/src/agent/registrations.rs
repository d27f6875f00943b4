//! The services and checks of the agent, and the rules for changing them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_registry::{Check, Operation, Verb};
use serde::{Deserialize, Serialize};

use super::CheckDefinition;
use crate::catalog::{NODE_CHECK, SERVER_SERVICE, ServiceDefinition};
use crate::http::Refusal;

/// Services and checks together. Each change rewrites all of them.
const ITEMS_MAX: usize = 10_000;

/// By ID. As in the catalog, IDs that differ only in letter case replace each other.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Registrations {
    pub(crate) services: BTreeMap<String, Arc<ServiceDefinition>>,
    pub(crate) checks: BTreeMap<String, Arc<CheckDefinition>>,
    /// The IDs of the services, and of the checks, that come from configuration files.
    configured: (BTreeSet<String>, BTreeSet<String>),
}

impl Registrations {
    /// Adds a service with its checks, and returns the IDs of these.
    pub(super) fn add_service(
        &mut self,
        mut service: ServiceDefinition,
        allows_scripts: bool,
    ) -> Result<Vec<String>, Refusal> {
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
        self.configured.0.remove(&id);
        self.services.insert(id.clone(), Arc::new(service));
        self.check_size()?;
        let add = |(number, mut check): (usize, CheckDefinition)| {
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
            self.add_check(check, allows_scripts)
        };
        (1..).zip(checks).map(add).collect()
    }

    pub(super) fn remove_service(&mut self, id: &str) {
        self.services.remove(id);
        self.checks.retain(|_, check| check.service_id.is_empty() || check.service_id != id);
    }

    /// Adds a check, and returns its ID.
    pub(super) fn add_check(
        &mut self,
        mut check: CheckDefinition,
        allows_scripts: bool,
    ) -> Result<String, Refusal> {
        if check.name.is_empty() {
            return Err(Refusal::bad("Missing check name"));
        }
        if check.check_id.is_empty() {
            check.check_id.clone_from(&check.name);
        }
        check.check(allows_scripts)?;
        let id = check.check_id.clone();
        self.insert_check(check).map(|()| id)
    }

    pub(super) fn insert_check(&mut self, check: CheckDefinition) -> Result<(), Refusal> {
        let id = check.check_id.clone();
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
        self.checks.retain(|other, _| !other.eq_ignore_ascii_case(&id));
        self.configured.1.remove(&id);
        self.checks.insert(id, Arc::new(check));
        self.check_size()
    }

    /// The name of a check's service; `None` for a check of the node.
    pub(super) fn owner_of(&self, check: &CheckDefinition) -> Option<&str> {
        self.services.get(&check.service_id).map(|service| service.name.as_str())
    }

    /// The owners of the services and checks that `other` does not have in the same form.
    pub(super) fn owners_beyond<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = Option<&'a str>> {
        let services =
            self.services.iter().filter(|(id, service)| other.services.get(*id) != Some(service));
        let checks = self.checks.iter().filter(|(id, check)| other.checks.get(*id) != Some(check));
        services
            .map(|(_, it)| Some(it.name.as_str()))
            .chain(checks.map(|(_, it)| self.owner_of(it)))
    }

    fn check_size(&self) -> Result<(), Refusal> {
        if self.services.len() + self.checks.len() <= ITEMS_MAX {
            return Ok(());
        }
        Err(Refusal::bad(format!("An agent can have at most {ITEMS_MAX} services and checks")))
    }

    /// Replaces the services and checks that come from configuration files.
    pub(crate) fn configure(
        &mut self,
        services: &[ServiceDefinition],
        checks: &[CheckDefinition],
        allows_scripts: bool,
    ) -> Result<(), Refusal> {
        let (old_services, old_checks) = std::mem::take(&mut self.configured);
        // Clients may have added checks, such as maintenance, to a service that stays.
        self.services.retain(|id, _| !old_services.contains(id));
        self.checks.retain(|id, check| {
            !old_checks.contains(id) && (allows_scripts || check.args.is_empty())
        });
        for service in services {
            let added = self.add_service(service.clone(), allows_scripts)?;
            self.configured
                .0
                .insert(if service.id.is_empty() { &service.name } else { &service.id }.clone());
            self.configured.1.extend(added);
        }
        for check in checks {
            let id = self.add_check(check.clone(), allows_scripts)?;
            self.configured.1.insert(id);
        }
        self.checks
            .retain(|_, it| it.service_id.is_empty() || self.services.contains_key(&it.service_id));
        Ok(())
    }
}

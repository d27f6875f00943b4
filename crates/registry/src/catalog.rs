//! Reads and writes nodes, services and checks. Their names ignore the case of ASCII letters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::command::Failure;
use crate::names::{CHECKS, EXTINCTION, NODES, SERVICES, Table};
use crate::registry::{Registry, Writable};
use crate::rows::{Item, Row};
use crate::types::{Check, Health, Node, Service, Stored};

/// An instance of a service, with everything that decides whether clients should use it. All
/// services of a node share the list of its checks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Placement {
    /// Its node.
    pub node: Stored<Node>,
    /// The instance.
    pub service: Stored<Service>,
    node_checks: Arc<[Stored<Check>]>,
    own_checks: Vec<Stored<Check>>,
    node_health: Option<Health>,
}

impl Placement {
    /// The checks of the node, then its own.
    pub fn checks(&self) -> impl Iterator<Item = &Stored<Check>> {
        self.node_checks.iter().chain(&self.own_checks)
    }

    /// The worst result of its checks, as [`Health::counted`] has it.
    pub fn health(&self) -> Health {
        worst(&self.own_checks).max(self.node_health).unwrap_or(Health::Passing)
    }

    /// The address of the service, or else of its node.
    pub fn address(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }
}

impl Check {
    /// With a proxy's ID, the ID of the check that it has while its Envoy rejects its configuration.
    pub const REJECTION_PREFIX: &str = "_envoy:";
}

impl Health {
    /// What this result of a check means for its instance. A warning about Envoy must cost the
    /// instance no calls, since all proxies of a service usually have it.
    #[must_use]
    pub fn counted(self, check_id: &str) -> Self {
        let is_advice = self == Self::Warning && check_id.starts_with(Check::REJECTION_PREFIX);
        if is_advice { Self::Passing } else { self }
    }
}

fn worst(checks: &[Stored<Check>]) -> Option<Health> {
    checks.iter().map(|check| check.health.counted(&check.id)).max()
}

impl Registry {
    /// The node with this name.
    pub fn node(&self, name: &str) -> Option<&Stored<Node>> {
        self.rows.item(&Table::Nodes.name(&[name]))
    }

    /// The node with this ID.
    pub fn node_with_id(&self, id: &str) -> Option<&Stored<Node>> {
        self.rows.item(&Table::NodeIds.name(&[id]))
    }

    /// All nodes, ordered by name.
    pub fn nodes(&self) -> Vec<Stored<Node>> {
        self.rows.items(Table::Nodes.name(&[]))
    }

    /// The service with this ID on a node.
    pub fn service(&self, node: &str, id: &str) -> Option<&Stored<Service>> {
        self.rows.item(&Table::Services.name(&[node, id]))
    }

    /// The services of one node or of all, ordered by node and ID.
    pub fn services(&self, node: Option<&str>) -> Vec<Stored<Service>> {
        self.rows.items(Table::Services.name(node.as_slice()))
    }

    /// The check with this ID on a node.
    pub fn check(&self, node: &str, id: &str) -> Option<&Stored<Check>> {
        self.rows.item(&Table::Checks.name(&[node, id]))
    }

    /// The checks of one node or of all, ordered by node and ID.
    pub fn checks(&self, node: Option<&str>) -> Vec<Stored<Check>> {
        self.rows.items(Table::Checks.name(node.as_slice()))
    }

    /// The instances of one service or of all, ordered by service name, node and ID.
    pub fn placements(&self, name: Option<&str>) -> Vec<Placement> {
        let mut of_nodes = BTreeMap::new();
        let place = |service: Stored<Service>| {
            let node = self.node(&service.node)?;
            let (node_health, node_checks) = of_nodes
                .entry(&node.name)
                .or_insert_with(|| {
                    let checks = self.checks_of(&node.name, "");
                    (worst(&checks), Arc::from(checks))
                })
                .clone();
            let own_checks = self.checks_of(&service.node, &service.id);
            Some(Placement { node: node.clone(), service, node_checks, own_checks, node_health })
        };
        let services = self.rows.items::<Service>(Table::Instances.name(name.as_slice()));
        services.into_iter().filter_map(place).collect()
    }

    /// The checks of the service with this ID, or with an empty ID those of the node itself.
    pub fn checks_of(&self, node: &str, service_id: &str) -> Vec<Stored<Check>> {
        self.rows.items(Table::ServiceChecks.name(&[node, service_id]))
    }

    /// Raises the index of a service. Services without instances share one, so that they need no row.
    fn touch_service(&mut self, name: &str) {
        let mark = Table::ServiceMarks.name(&[name]);
        if self.rows.below(Table::Instances.name(&[name])).next().is_some() {
            self.rows.set(mark, Row::Mark(self.now));
        } else {
            self.rows.remove(&mark);
            self.touch(EXTINCTION);
        }
    }

    /// Raises the index of the service with this ID, or with an empty ID of all on the node.
    fn touch_instances(&mut self, node: &str, id: &str) {
        // Once is enough for a command: a service that it writes later raises its own index.
        if id.is_empty() && !self.touched_nodes.insert(Table::Nodes.name(&[node])) {
            return;
        }
        let parts = if id.is_empty() { &[node][..] } else { &[node, id] };
        let services = self.rows.items::<Service>(Table::Services.name(parts));
        for name in BTreeSet::from_iter(services.iter().map(|service| &service.name)) {
            self.touch_service(name);
        }
    }

    fn unlink_service(&mut self, service: &Service) {
        self.rows.remove(&instance_link(service));
        self.touch_service(&service.name);
        self.touch(SERVICES);
    }

    fn unlink_check(&mut self, check: &Check) {
        self.rows.remove(&check_link(check));
        self.touch_instances(&check.node, &check.service_id);
        self.touch(CHECKS);
    }
}

fn instance_link(service: &Service) -> String {
    Table::Instances.name(&[&service.name, &service.node, &service.id])
}

fn check_link(check: &Check) -> String {
    Table::ServiceChecks.name(&[&check.node, &check.service_id, &check.id])
}

fn is_equal_except_for_tags(one: &Check, other: &Check) -> bool {
    let Check { node, id, health, output, service_id, service_name, service_tags: _, details } =
        one;
    (node, id, *health, output) == (&other.node, &other.id, other.health, &other.output)
        && (service_id, service_name, details)
            == (&other.service_id, &other.service_name, &other.details)
}

impl Writable for Node {
    fn write(self, registry: &mut Registry) -> Result<(), Failure> {
        let before = registry.node(&self.name).cloned();
        if let Some(renamed) = registry.node_with_id(&self.id).cloned()
            && renamed.row_name() != self.row_name()
        {
            renamed.delete(registry);
        }
        if registry.put(self.clone()) {
            if let Some(before) = before {
                registry.rows.remove(&Table::NodeIds.name(&[&before.id]));
            }
            if !self.id.is_empty() {
                registry.rows.set(Table::NodeIds.name(&[&self.id]), Row::Link(self.row_name()));
            }
            registry.touch_instances(&self.name, "");
            registry.touch(NODES);
        }
        Ok(())
    }

    fn delete(&self, registry: &mut Registry) {
        let Some(node) = registry.rows.take::<Self>(&self.row_name()) else { return };
        registry.rows.remove(&Table::NodeIds.name(&[&node.id]));
        registry.services(Some(&self.name)).iter().for_each(|service| service.delete(registry));
        registry.checks(Some(&self.name)).iter().for_each(|check| check.delete(registry));
        registry.end_dependents(&self.name, "");
        registry.touch(NODES);
    }
}

impl Writable for Service {
    fn write(self, registry: &mut Registry) -> Result<(), Failure> {
        registry.node(&self.node).ok_or(Failure::MissingNode)?;
        let before = registry.service(&self.node, &self.id).cloned();
        if registry.put(self.clone()) {
            if let Some(before) = before.filter(|it| instance_link(it) != instance_link(&self)) {
                registry.unlink_service(&before);
            }
            registry.rows.set(instance_link(&self), Row::Link(self.row_name()));
            registry.touch_service(&self.name);
            registry.touch(SERVICES);
        }
        Ok(())
    }

    fn delete(&self, registry: &mut Registry) {
        let Some(service) = registry.rows.take::<Self>(&self.row_name()) else { return };
        registry.checks_of(&self.node, &self.id).iter().for_each(|check| check.delete(registry));
        registry.unlink_service(&service);
    }
}

impl Writable for Check {
    fn write(mut self, registry: &mut Registry) -> Result<(), Failure> {
        registry.node(&self.node).ok_or(Failure::MissingNode)?;
        let before = registry.check(&self.node, &self.id).cloned();
        let (mut tags, mut is_kept) = (std::mem::take(&mut self.service_tags), false);
        if !self.service_id.is_empty() {
            let service = registry
                .service(&self.node, &self.service_id)
                .ok_or(Failure::MissingService)?
                .clone();
            self.service_name.clone_from(&service.name);
            is_kept = before.as_ref().is_some_and(|it| {
                is_equal_except_for_tags(it, &self) && it.has_tags(&service.tags)
            });
            if !is_kept {
                tags = registry.copies.make(&service);
            }
        }
        if !is_kept && registry.put(Self { service_tags: tags, ..self.clone() }) {
            if let Some(before) = before.filter(|it| check_link(it) != check_link(&self)) {
                registry.unlink_check(&before);
            }
            registry.rows.set(check_link(&self), Row::Link(self.row_name()));
            registry.touch_instances(&self.node, &self.service_id);
            registry.touch(CHECKS);
        }
        if self.health == Health::Critical {
            registry.end_dependents(&self.node, &self.id);
        }
        Ok(())
    }

    fn delete(&self, registry: &mut Registry) {
        let Some(check) = registry.rows.take::<Self>(&self.row_name()) else { return };
        registry.unlink_check(&check);
        registry.end_dependents(&self.node, &self.id);
    }
}

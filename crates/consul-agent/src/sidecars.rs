//! Registers sidecars, and chooses their ports.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_consul_catalog::definitions::{Scripts, ServiceDefinition, Sidecar};
use quorate_consul_catalog::refusal::Refusal;

use crate::registrations::{Registrations, check_local_script, naming};

/// What the agent's settings say about sidecars.
#[derive(Clone, Debug)]
pub struct SidecarSettings {
    /// The only datacenter that upstreams can name.
    pub datacenter: String,
    /// The ports that the agent assigns; `None` if each sidecar must name its own.
    pub ports: Option<RangeInclusive<u16>>,
}

impl SidecarSettings {
    /// The port for a sidecar that a client registers.
    pub fn port_for(&self, sidecar: &Sidecar, all: &Registrations) -> Result<u16, Refusal> {
        let earlier = all.services.get(&sidecar.service().id).map(|service| service.port);
        self.choose(sidecar, earlier, all)
    }

    /// Prefers the sidecar's own port, and then its earlier one: its proxy may be listening there.
    fn choose(
        &self,
        sidecar: &Sidecar,
        earlier: Option<u16>,
        all: &Registrations,
    ) -> Result<u16, Refusal> {
        let ServiceDefinition { id, port, .. } = sidecar.service();
        if *port != 0 {
            return Ok(*port);
        }
        let free = self.ports.as_ref().and_then(|range| {
            let others = all.services.values().filter(|service| service.id != *id);
            let taken = BTreeSet::from_iter(
                others.map(|service| service.port).chain([sidecar.parent_port]),
            );
            let earlier = earlier.filter(|port| range.contains(port));
            earlier.into_iter().chain(range.clone()).find(|port| !taken.contains(port))
        });
        free.ok_or_else(|| {
            Refusal::bad(format!(
                "No port is free for {id:?}: set its Port, or widen the range from \
                 ports.sidecar_min_port to ports.sidecar_max_port"
            ))
        })
    }
}

impl Registrations {
    /// As [`Registrations::add_service`], for a proxy that is removed with its parent.
    pub fn add_sidecar(
        &mut self,
        sidecar: ServiceDefinition,
        scripts: Scripts,
    ) -> Result<BTreeSet<String>, Refusal> {
        let id = sidecar.id.clone();
        let checks = self.add_service(sidecar, scripts)?;
        self.services.entry(id).and_modify(|added| Arc::make_mut(added).is_sidecar = true);
        Ok(checks)
    }

    pub(crate) fn sidecar_ports(&self) -> BTreeMap<String, u16> {
        let sidecars = self.services.values().filter(|service| service.is_sidecar);
        sidecars.map(|sidecar| (sidecar.id.clone(), sidecar.port)).collect()
    }

    /// Adds the sidecars of the services in the configuration.
    pub(crate) fn configure_sidecars(
        &mut self,
        parents: &[ServiceDefinition],
        earlier_ports: &BTreeMap<String, u16>,
        scripts: Scripts,
        settings: &SidecarSettings,
    ) -> Result<(), Refusal> {
        let named = |parent: &ServiceDefinition, error: Refusal| {
            naming("sidecar_service of", parent.id_or_name(), &error)
        };
        let mut wanted = Vec::new();
        for parent in parents {
            let sidecar =
                parent.sidecar(&settings.datacenter).map_err(|error| named(parent, error))?;
            wanted.extend(sidecar.map(|sidecar| (parent, sidecar)));
        }
        // A new sidecar chooses last, so that it takes no port that another has asked for or had.
        let earlier = |sidecar: &Sidecar| earlier_ports.get(&sidecar.service().id).copied();
        wanted
            .sort_by_key(|(_, sidecar)| (sidecar.service().port == 0, earlier(sidecar).is_none()));
        for (parent, sidecar) in wanted {
            settings
                .choose(&sidecar, earlier(&sidecar), self)
                .and_then(|port| self.configure_sidecar(sidecar.on_port(port), scripts))
                .map_err(|error| named(parent, error))?;
        }
        self.remove_orphans();
        Ok(())
    }

    fn configure_sidecar(
        &mut self,
        sidecar: ServiceDefinition,
        scripts: Scripts,
    ) -> Result<(), Refusal> {
        let id = sidecar.id.clone();
        // A service replaces any other whose ID differs only in letter case.
        let is_rival = |other: &String| other.eq_ignore_ascii_case(&id) && !self.has_sidecar(other);
        if self.configured.services.iter().any(is_rival) {
            return Err(Refusal::bad(format!("another service has the ID {id:?}: rename it")));
        }
        sidecar.checks.iter().try_for_each(|check| check_local_script(check, scripts))?;
        let checks = self.add_sidecar(sidecar, scripts)?;
        self.configured.checks.extend(checks);
        self.configured.services.insert(id);
        Ok(())
    }

    /// Whether the service with this ID exists, and is a sidecar.
    pub(crate) fn has_sidecar(&self, id: &str) -> bool {
        self.services.get(id).is_some_and(|service| service.is_sidecar)
    }

    /// A client may have added a sidecar to a service that the configuration took over and dropped.
    fn remove_orphans(&mut self) {
        let parents = self.services.values().filter_map(|service| service.parent_id());
        let missing = parents.filter(|parent| !self.services.contains_key(*parent));
        for parent in Vec::from_iter(missing.map(str::to_owned)) {
            self.remove_service(&parent);
        }
    }
}

#[test]
fn a_start_judges_the_sidecars_in_its_settings_but_not_stored_ones() {
    let stored = r#"{"services":{
        "web":{"Id":"web","Name":"web","Connect":{"SidecarService":{"ID":"own"}}},
        "web-sidecar-proxy":{"Id":"web-sidecar-proxy","IsSidecar":true,"Proxy":{"Mode":"transparent"}}
    },"checks":{},"configured":[[],[]]}"#;
    let stored: Registrations = serde_json::from_str(stored).unwrap();
    let settings = SidecarSettings { datacenter: "dc1".to_owned(), ports: None };
    let mut started = stored.clone();
    started.configure(&[], &[], Scripts::Refused, &settings).unwrap();
    assert_eq!(started, stored);

    let web = ServiceDefinition::clone(&stored.services["web"]);
    let refusal = started.configure(&[web], &[], Scripts::Refused, &settings).unwrap_err();
    assert!(refusal.text.ends_with(r#"(in the sidecar_service of "web")"#), "{refusal}");
}

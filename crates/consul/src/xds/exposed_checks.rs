//! `Expose.Checks`: gives each HTTP or gRPC check of a service a port of its Envoy.
//!
//! A check takes its detour only once an Envoy has asked for its configuration. So a proxy that
//! ignores the setting fails no check. The ports are stored, because Envoy keeps its listeners
//! while the agent restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use quorate_consul_agent::Holdings;
use quorate_consul_agent::detours::{Detour, Detours, path_of_check};
use quorate_consul_catalog::definitions::expose::ExposedPath;
use quorate_consul_catalog::definitions::proxy::ProxyService;
use quorate_consul_xds::Settings;
use tokio::sync::watch;

use crate::consul::Consul;

/// By the ID of the check, and without the ports of the listeners.
type Paths = BTreeMap<String, ExposedPath>;

pub(super) struct ExposedChecks {
    consul: Arc<Consul>,
    service: ProxyService,
    /// Where the agent finds the listeners. `None` while the proxy's settings are invalid.
    host: Option<IpAddr>,
    registrations: watch::Receiver<Arc<Holdings>>,
    /// The checks of the last assignment; `None` before the first.
    assigned: Option<Paths>,
}

impl ExposedChecks {
    pub(super) fn follow(
        consul: &Arc<Consul>,
        service: &ProxyService,
        settings: Option<&Settings>,
    ) -> Self {
        let host = settings.map(|settings| {
            let specific = Some(settings.public_host()).filter(|host| !host.is_unspecified());
            specific.or(service.address.parse().ok()).unwrap_or(Ipv4Addr::LOCALHOST.into())
        });
        let registrations = consul.agent.changes();
        Self {
            consul: Arc::clone(consul),
            service: service.clone(),
            host,
            registrations,
            assigned: None,
        }
    }

    /// A connection to an address of this host can also come from that address.
    pub(super) fn agent_addresses(&self) -> BTreeSet<IpAddr> {
        self.consul.settings().advertise_addr.parse().into_iter().chain(self.host).collect()
    }

    /// Safe to cancel.
    pub(super) async fn changed(&mut self) {
        while self.service.proxy.expose.checks && self.registrations.changed().await.is_ok() {
            if self.needs_assignment(&paths(&self.service, &self.consul.agent.registrations())) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// A check also loses its port if its proxy is deregistered for a moment.
    fn needs_assignment(&self, wanted: &Paths) -> bool {
        let remembered = self.consul.memory.get();
        self.assigned.as_ref() != Some(wanted)
            || !wanted.keys().all(|id| remembered.detours.contains_key(id))
    }

    pub(super) async fn latest(&mut self) -> Vec<ExposedPath> {
        let wanted = paths(&self.service, &self.consul.agent.registrations());
        if self.needs_assignment(&wanted) {
            self.assign(&wanted).await;
        }
        let detours = &self.consul.memory.get().detours;
        let with_port = |(id, path): (&String, &ExposedPath)| {
            let detour = detours.get(id).filter(|detour| detour.proxy_id == self.service.id)?;
            Some(ExposedPath { listener_port: detour.address.port(), ..path.clone() })
        };
        self.assigned.insert(wanted).iter().filter_map(with_port).collect()
    }

    async fn assign(&self, wanted: &Paths) {
        let Self { consul, service, host, .. } = self;
        let has_detours = consul.memory.get().detours.values().any(|it| it.proxy_id == service.id);
        let Some(host) = host.filter(|_| has_detours || !wanted.is_empty()) else { return };
        let all = consul.agent.registrations();
        let own = service.proxy.expose.paths.iter().map(|path| path.listener_port);
        let assignment = Assignment {
            template: Detour {
                proxy_id: service.id.clone(),
                service_id: service.proxy.destination_service_id.clone(),
                address: SocketAddr::new(host, 0),
            },
            checks: wanted.keys().cloned().collect(),
            ports: consul.settings().exposed_check_ports(),
            taken: all
                .services
                .values()
                .flat_map(|other| other.listening_ports())
                .chain(own)
                .collect(),
        };
        drop(all);
        consul.change_detours(move |detours| assignment.apply(detours)).await;
    }
}

/// The token covers only the destination's name, so the ID must not lead to another service.
fn paths(service: &ProxyService, all: &Holdings) -> Paths {
    let (proxy, id) = (&service.proxy, &service.proxy.destination_service_id);
    let is_own = all.services.get(id).is_some_and(|own| own.name == proxy.destination_service_name);
    if !proxy.expose.checks || !is_own || !all.services.contains_key(&service.id) {
        return Paths::new();
    }
    all.checks_of(id)
        .filter_map(|check| Some((check.check_id.clone(), path_of_check(check)?)))
        .collect()
}

struct Assignment {
    /// Has the port 0.
    template: Detour,
    checks: BTreeSet<String>,
    ports: Option<RangeInclusive<u16>>,
    /// By services, and by exposed paths.
    taken: BTreeSet<u16>,
}

impl Assignment {
    /// A check keeps its port. If two proxies expose it, the first keeps it.
    fn apply(self, detours: &mut Detours) {
        let Self { template, checks, ports, mut taken } = self;
        detours.retain(|id, detour| {
            let is_current = checks.contains(id)
                && detour.service_id == template.service_id
                && detour.address.ip() == template.address.ip()
                && !taken.contains(&detour.address.port());
            is_current || detour.proxy_id != template.proxy_id
        });
        taken.extend(detours.values().map(|detour| detour.address.port()));
        let mut free = ports.into_iter().flatten().filter(|port| !taken.contains(port));
        for check in checks {
            if detours.get(&check).is_some_and(|detour| detour.service_id == template.service_id) {
                continue;
            }
            let Some(port) = free.next() else {
                tracing::warn!(
                    check,
                    "no port is free to expose a check: widen the range from \
                     ports.expose_min_port to ports.expose_max_port"
                );
                continue;
            };
            let address = SocketAddr::new(template.address.ip(), port);
            detours.insert(check, Detour { address, ..template.clone() });
        }
    }
}

impl Consul {
    async fn change_detours(self: &Arc<Self>, edit: impl FnOnce(&mut Detours) + Send + 'static) {
        let consul = Arc::clone(self);
        // In a task, so that the file and the checks agree even if the stream ends.
        let changing = tokio::spawn(async move {
            if let Err(error) = consul.memory.change(|all| edit(&mut all.detours)).await {
                tracing::warn!(%error, "cannot store the ports of exposed checks");
            }
            let remembered = consul.memory.get();
            consul.agent.set_detours(remembered.detours.clone());
        });
        let _ = changing.await;
    }

    /// Frees the ports of deregistered proxies. Never ends.
    pub(crate) async fn free_detours(self: &Arc<Self>) {
        let mut registrations = self.agent.changes();
        loop {
            let is_orphan =
                |detour: &Detour| !registrations.borrow().services.contains_key(&detour.proxy_id);
            let detours = self.memory.get().detours.clone();
            let orphans =
                BTreeSet::from_iter(detours.into_values().filter(is_orphan).map(|it| it.proxy_id));
            if !orphans.is_empty() {
                self.change_detours(move |all| all.retain(|_, it| !orphans.contains(&it.proxy_id)))
                    .await;
            }
            if registrations.changed().await.is_err() {
                return;
            }
        }
    }
}

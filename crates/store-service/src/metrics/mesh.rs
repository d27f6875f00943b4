//! Metrics of Consul's service mesh. The front end for Consul sets them.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::registering::{Labels, number, register};

/// Each name is a series of its own.
const NAMES_MAX: usize = 64;

#[derive(Debug)]
pub struct MeshMetrics {
    http_as_tcp: Family<Labels, Gauge>,
    rejecting_proxies: Gauge,
}

impl MeshMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let help = "Services that name an HTTP protocol, while the mesh carries it as TCP. \
                    The empty name counts all that are not listed";
        let http_as_tcp = register(registry, "quorate_mesh_http_as_tcp_services", help);
        let help = "Proxies of the cluster whose Envoy keeps rejecting a part of its configuration";
        let rejecting_proxies = register(registry, "quorate_mesh_rejecting_proxies", help);
        let metrics = Self { http_as_tcp, rejecting_proxies };
        metrics.set_http_as_tcp(0, [].into_iter());
        metrics
    }

    /// Sets the number of proxies whose Envoy rejects a part of its configuration.
    pub fn set_rejecting_proxies(&self, count: usize) {
        self.rejecting_proxies.set(number(count as u64));
    }

    /// The page of metrics needs no login, so `public_names` must have only what any client may read.
    pub fn set_http_as_tcp<'a>(&self, count: usize, public_names: impl Iterator<Item = &'a str>) {
        // The encoder escapes nothing.
        let is_special = |letter: char| letter.is_control() || matches!(letter, '"' | '\\');
        let plain = public_names.filter(|name| !name.is_empty() && !name.contains(is_special));
        let listed = Vec::from_iter(plain.take(NAMES_MAX).map(|name| (name, 1)));
        let others = count.saturating_sub(listed.len());
        self.http_as_tcp.clear();
        for (name, count) in listed.into_iter().chain([("", others)]) {
            let labels = vec![("service", name.to_owned())];
            self.http_as_tcp.get_or_create(&labels).set(number(count as u64));
        }
    }
}

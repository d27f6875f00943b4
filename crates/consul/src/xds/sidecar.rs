//! The feeds of a sidecar.

use quorate_consul_authority::Leaf;
use quorate_consul_catalog::definitions::proxy::ProxyService;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::Protocol;
use quorate_consul_xds::{Settings, Sidecar};

use super::Subscriber;
use super::exposed_checks::ExposedChecks;
use super::proxy::Admitted;
use super::sources::Sources;
use super::upstreams::{Upstreams, Wanted};
use crate::following::{Followed, Known};

pub(super) struct SidecarFeeds {
    leaf: Followed<Leaf>,
    callers: Followed<Known>,
    upstreams: Upstreams,
    checks: ExposedChecks,
}

impl SidecarFeeds {
    pub(super) async fn open(
        Subscriber { consul, token }: &Subscriber,
        service: &ProxyService,
        settings: Option<&Settings>,
    ) -> Result<Self, Refusal> {
        let name = &service.proxy.destination_service_name;
        Ok(Self {
            leaf: consul.follow_leaf(name, token).await?,
            callers: consul.follow_callers(name, token).await?,
            upstreams: Upstreams::default(),
            checks: ExposedChecks::follow(consul, service, settings),
        })
    }

    /// Safe to cancel.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            () = self.leaf.changed() => {}
            () = self.callers.changed() => {}
            () = self.checks.changed() => {}
        }
    }

    pub(super) async fn latest(
        &mut self,
        subscriber: &Subscriber,
        admitted: &Admitted,
        sources: &mut Sources,
    ) -> Result<Sidecar, Refusal> {
        let checks = self.checks.latest().await;
        let wanted = admitted.service.proxy.upstreams.iter().map(|upstream| Wanted {
            kind: upstream.destination_type,
            name: &upstream.destination_name,
            protocol: if admitted.carries_http {
                Protocol::of_config(&upstream.config)
            } else {
                Some(Protocol::Tcp)
            },
        });
        Ok(Sidecar {
            leaf: self.leaf.latest()?,
            callers: subscriber.consul.callers_in(&*self.callers.latest()?)?,
            carries_http: admitted.carries_http,
            upstreams: self.upstreams.latest(&Vec::from_iter(wanted), admitted, sources),
            checks,
            agent_addresses: self.checks.agent_addresses(),
        })
    }
}

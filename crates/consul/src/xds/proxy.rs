//! Follows all that one proxy depends on, for as long as its token has the right.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use quorate_consul_authority::Roots;
use quorate_consul_catalog::acl::{Level, Resource, Rights};
use quorate_consul_catalog::definitions::proxy::{GatewayKind, ProxyService};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_xds::{ProxyState, Resources, Role, Settings};
use tokio::sync::watch;
use tokio::time::timeout;

use super::gateways::{IngressFeeds, TerminatingFeeds};
use super::sidecar::SidecarFeeds;
use super::sources::Sources;
use super::{Subscriber, rejections};
use crate::following::{Followed, Known};
use crate::local_service::LocalService;
use crate::shares::Holder;

/// Rights are checked before each update, and also at this interval.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(2);

/// A registration, and what its defaults say about the whole mesh.
#[derive(PartialEq)]
pub(super) struct Admitted {
    pub(super) service: ProxyService,
    pub(super) carries_http: bool,
    pub(super) has_chains: bool,
}

/// Publishes the proxy's resources after each change.
pub(super) async fn follow(
    subscriber: &Subscriber,
    id: &str,
    resources: &watch::Sender<Resources>,
    rejections: watch::Receiver<Option<String>>,
) -> Result<!, Refusal> {
    let Subscriber { consul, token } = subscriber;
    // Otherwise each invented token would get a share of the feeds, for the proxy's defaults.
    consul.known_rights(token).await?;
    let mut registration = LocalService::follow(consul, id, token);
    let mut current = admitted(subscriber, &mut registration).await?;
    let _permit = consul.xds_streams.admit(Holder::token(token), Instant::now())?;
    // Only a stream with the right to the proxy may change its health.
    let mut showing = pin!(rejections::show(&consul.agent, id, rejections));
    loop {
        // A changed registration starts over. That is cheap, since the agent keeps its feeds.
        let next_registration = async {
            loop {
                registration.changed().await;
                // A deregistered proxy still gets calls for a while, so it still needs the intentions.
                match admitted(subscriber, &mut registration).await {
                    Err(refusal) if refusal.status == StatusCode::NOT_FOUND => {}
                    Ok(next) if next == current => {}
                    result => return result,
                }
            }
        };
        let publishing =
            async { Proxy::open(subscriber, &current).await?.publish(resources).await };
        current = tokio::select! {
            next = next_registration => next?,
            ended = publishing => return ended,
            never = &mut showing => never,
        };
    }
}

/// The current registration, if the token may run it.
async fn admitted(
    subscriber: &Subscriber,
    registration: &mut LocalService,
) -> Result<Admitted, Refusal> {
    let answer = registration.latest().await?;
    // Rights come first, because the errors of a registration quote it.
    let is_gateway = answer["Kind"].as_str().and_then(GatewayKind::named).is_some();
    let destination = answer["Proxy"]["DestinationServiceName"].as_str().filter(|_| !is_gateway);
    require_write(subscriber, destination.or(answer["Service"].as_str()).unwrap_or_default())
        .await?;
    let defaults = registration.require_defaults()?;
    Ok(Admitted {
        service: ProxyService::runnable(answer).map_err(Refusal::bad)?,
        carries_http: defaults.is_some_and(|defaults| defaults.carries_http),
        has_chains: defaults.is_some_and(|defaults| defaults.has_chains),
    })
}

async fn require_write(subscriber: &Subscriber, service: &str) -> Result<Rights, Refusal> {
    let rights = subscriber.consul.known_rights(&subscriber.token).await?;
    rights.require(Resource::Service, service, Level::Write).map(|()| rights)
}

/// The feeds for one version of a registration.
struct Proxy<'a> {
    subscriber: &'a Subscriber,
    admitted: &'a Admitted,
    /// `None` if they are invalid.
    settings: Option<Settings>,
    roots: Followed<Known>,
    sources: Sources,
    feeds: RoleFeeds,
}

enum RoleFeeds {
    Sidecar(Box<SidecarFeeds>),
    Ingress(IngressFeeds),
    Terminating(TerminatingFeeds),
}

impl<'a> Proxy<'a> {
    async fn open(subscriber: &'a Subscriber, admitted: &'a Admitted) -> Result<Self, Refusal> {
        let service = &admitted.service;
        let settings = Settings::of(service).inspect_err(|error| {
            tracing::warn!(proxy = service.id, %error, "cannot update the listeners of Envoy");
        });
        let settings = settings.ok();
        for ignored in Settings::ignored(&service.proxy) {
            tracing::warn!(proxy = service.id, "a proxy ignores {ignored}");
        }
        // The first leaf creates the authority, so it comes before the roots.
        let feeds = match service.gateway_kind() {
            None => RoleFeeds::Sidecar(
                SidecarFeeds::open(subscriber, service, settings.as_ref()).await?.into(),
            ),
            Some(GatewayKind::Ingress) => RoleFeeds::Ingress(IngressFeeds::default()),
            Some(GatewayKind::Terminating) => RoleFeeds::Terminating(TerminatingFeeds::default()),
        };
        let roots = subscriber.consul.follow_roots().await?;
        Ok(Self { subscriber, admitted, settings, roots, sources: Sources::new(subscriber), feeds })
    }

    async fn publish(mut self, resources: &watch::Sender<Resources>) -> Result<!, Refusal> {
        let mut has_changed = true;
        loop {
            let rights =
                require_write(self.subscriber, self.admitted.service.represented()).await?;
            has_changed |=
                matches!(&self.feeds, RoleFeeds::Terminating(feeds) if feeds.has_other(&rights));
            if has_changed && let Some(role) = self.role(&rights).await? {
                let roots: Arc<Roots> = self.roots.latest()?.decode()?;
                let (service, trust_domain) = (&self.admitted.service, &roots.trust_domain);
                let state = ProxyState { service, trust_domain, roots: &roots.pem(), role };
                resources.send_replace(Resources::new(&state, self.settings.as_ref()));
            }
            has_changed = timeout(RIGHTS_INTERVAL, self.changed()).await.is_ok();
        }
    }

    /// `None` while a gateway lacks an answer that all its resources need.
    async fn role(&mut self, rights: &Rights) -> Result<Option<Role>, Refusal> {
        let Self { subscriber, admitted, sources, feeds, .. } = self;
        let role = match feeds {
            RoleFeeds::Sidecar(feeds) => {
                Some(Role::Sidecar(feeds.latest(subscriber, admitted, sources).await?))
            }
            RoleFeeds::Ingress(feeds) => feeds.latest(admitted, sources)?.map(Role::Ingress),
            RoleFeeds::Terminating(feeds) => {
                feeds.latest(admitted, rights, sources)?.map(Role::Terminating)
            }
        };
        sources.drop_unused();
        Ok(role)
    }

    async fn changed(&mut self) {
        let own = async {
            match &mut self.feeds {
                RoleFeeds::Sidecar(feeds) => feeds.changed().await,
                RoleFeeds::Ingress(_) | RoleFeeds::Terminating(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            () = own => {}
            () = self.roots.changed() => {}
            () = self.sources.changed() => {}
        }
    }
}

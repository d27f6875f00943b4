//! Gets the certificate of a service, and renews it. Its key never reaches another agent.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use axum::http::StatusCode;
use quorate_consul_authority::{Leaf, LeafKey, Roots, ServiceId, Signed};
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::Base64;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use tokio::time::sleep;

use super::answers::Known;
use super::feeds::{Followed, Key, Publisher, Reader, Task, random_part};
use crate::authority;
use crate::consul::Consul;
use crate::messages::{Message, SigningRequest};
use crate::shares::Holder;

/// After a rotation, agents renew within this time, so that the servers sign at an even pace.
const ROTATION_SPREAD: Duration = Duration::from_secs(1);
/// Timers stand still while a machine is suspended, so a long wait also looks at the date.
const CLOCK_INTERVAL: Duration = Duration::from_secs(10);
const ROOTS_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Between two checks of the token of a leaf.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(30);

/// What a certificate must be good for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeafUse {
    Mesh,
    /// Also for the hosts in the entry of an ingress gateway. A changed entry needs another leaf.
    Ingress {
        entry_index: u64,
    },
}

impl LeafUse {
    /// Names the feed. No service in the mesh has a `/` in its name.
    pub(crate) fn subject(self, service: &str) -> String {
        match self {
            Self::Mesh => service.to_owned(),
            Self::Ingress { entry_index } => format!("{service}/{entry_index}"),
        }
    }
}

impl Consul {
    /// Follows the certificate of a service. A server checks the token at each renewal.
    pub(crate) async fn follow_leaf(
        self: &Arc<Self>,
        service: &str,
        token: &str,
    ) -> Result<Followed<Leaf>, Refusal> {
        self.follow_leaf_for(LeafUse::Mesh, service, token).await
    }

    pub(crate) async fn follow_leaf_for(
        self: &Arc<Self>,
        purpose: LeafUse,
        service: &str,
        token: &str,
    ) -> Result<Followed<Leaf>, Refusal> {
        self.settings().connect.require_enabled()?;
        ServiceId::check_name(service).map_err(Refusal::bad)?;
        let start = |publisher: Publisher<Leaf>| {
            let renewer = Renewer {
                consul: Arc::clone(self),
                purpose,
                service: service.into(),
                token: token.into(),
            };
            publisher.spawn(self, |publisher| renewer.repeat(publisher));
        };
        let key = Key::new(&purpose.subject(service), Holder::token(token));
        self.following.leaves.join(key, Reader::Proxy, Instant::now(), start)?.ready().await
    }
}

/// A certificate, and when the agent got it.
pub(super) struct Held {
    pub(super) signed: Signed,
    since: Instant,
    date: SystemTime,
}

impl Held {
    pub(super) fn new(signed: Signed) -> Self {
        Self { signed, since: Instant::now(), date: SystemTime::now() }
    }

    fn age(&self) -> Duration {
        self.since.elapsed().max(self.date.elapsed().unwrap_or_default())
    }

    pub(super) async fn until_old(&self) {
        let due = self.signed.renewal_age(random_u64());
        while let Some(rest) = due.checked_sub(self.age()) {
            sleep(rest.min(CLOCK_INTERVAL)).await;
        }
    }
}

struct Renewer {
    consul: Arc<Consul>,
    purpose: LeafUse,
    service: String,
    token: String,
}

impl Renewer {
    fn repeat(self, mut publisher: Publisher<Leaf>) -> Task {
        Box::pin(async move {
            let (mut last, mut roots, warnings) = (None::<Held>, None, RateLimit::default());
            let mut index = 0;
            loop {
                let error = match self.request().await {
                    Ok((key, held)) => {
                        // The time keeps the index growing across restarts of the agent.
                        let time = held.date.duration_since(UNIX_EPOCH).unwrap_or_default();
                        index = (time.as_millis() as u64).max(index + 1);
                        let leaf = key.into_leaf(&self.service, &held.signed, index);
                        let bytes = leaf.cert_pem.len() + self.token.len();
                        publisher.publish(leaf, bytes);
                        tokio::select! {
                            () = held.until_old() => {}
                            () = self.until_denied() => {}
                            () = self.consul.until_rotated(&mut roots, &held.signed.root_id) => {}
                        }
                        last = Some(held);
                        continue;
                    }
                    Err(error) => error,
                };
                if last.is_some() && warnings.report().is_some() {
                    tracing::warn!(service = self.service, %error, "cannot renew the certificate of a service");
                }
                let is_valid =
                    last.as_ref().is_some_and(|held| held.age() < held.signed.lifetime());
                if is_valid && error.status != StatusCode::FORBIDDEN {
                    publisher.fail(error);
                } else {
                    publisher.withdraw(error);
                }
                publisher.back_off().await;
            }
        })
    }

    async fn request(&self) -> Result<(LeafKey, Held), Refusal> {
        let key = LeafKey::generate().map_err(Refusal::failed)?;
        let request = SigningRequest {
            service: self.service.clone(),
            public_key: Base64(key.public().to_vec()),
            token: self.token.clone(),
            for_ingress: self.purpose != LeafUse::Mesh,
        };
        let signed = match self.consul.client() {
            Some(client) => client.ask(&Message::Sign(request)).await?,
            None => authority::sign(&self.consul, request).await?,
        };
        Ok((key, Held::new(signed)))
    }

    /// Waits until the token seems to have lost its right, which a renewal then settles. Otherwise
    /// a token that was deleted days before an outage would get the leaf during it.
    async fn until_denied(&self) {
        loop {
            sleep(RIGHTS_INTERVAL).await;
            let rights = self.consul.known_rights(&self.token).await;
            let verdict = rights
                .and_then(|rights| rights.require(Resource::Service, &self.service, Level::Write));
            if verdict.is_err_and(|error| error.status == StatusCode::FORBIDDEN) {
                return;
            }
        }
    }
}

impl Consul {
    /// Waits until another root is active. Each version of the roots is judged only once, because
    /// a leaf can be newer than the roots that this agent knows.
    pub(super) async fn until_rotated(
        self: &Arc<Self>,
        followed: &mut Option<Followed<Known>>,
        root_id: &str,
    ) {
        loop {
            let latest = match followed {
                Some(roots) => {
                    roots.changed().await;
                    roots.latest()
                }
                None => self.follow_roots().await.and_then(|new| followed.insert(new).latest()),
            };
            match latest.and_then(|known| known.decode::<Roots>()) {
                Ok(roots) if roots.active_root_id == root_id => {}
                Ok(roots) if roots.roots.iter().any(|root| root.id == root_id) => {
                    return sleep(random_part(ROTATION_SPREAD)).await;
                }
                // Its root was dropped, or a snapshot was restored: calls may be failing.
                Ok(_) => return,
                Err(_) => {
                    *followed = None;
                    sleep(ROOTS_RETRY_PAUSE).await;
                }
            }
        }
    }
}

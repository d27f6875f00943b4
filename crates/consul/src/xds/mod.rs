//! Gives each Envoy the state of its proxy. `quorate-consul-xds` translates and sends it.

mod exposed_checks;
mod gateways;
mod pools;
mod ports;
mod proxy;
mod rejections;
mod sidecar;
mod sources;
mod streams;
mod upstreams;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response, StatusCode};
use futures_util::future::BoxFuture;
use quorate_consul_authority::Roots;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_xds::{ResourceSource, Resources};
use tokio::sync::watch;
use tokio::time::sleep;

pub use self::ports::GrpcListener;
pub(crate) use self::ports::OpenPorts;
pub(crate) use self::streams::Streams;
use crate::consul::{Consul, TokenKind};

/// How long a refused stream stays open, for its last response. Envoy then opens another.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);

impl Consul {
    /// Answers a request to a [`GrpcListener`].
    pub async fn answer_grpc(self: Arc<Self>, request: Request<Body>) -> Response<Body> {
        let given = request.headers().get("x-consul-token").filter(|token| !token.is_empty());
        let token = match given {
            Some(token) => String::from_utf8_lossy(token.as_bytes()).into_owned(),
            None => self.token(TokenKind::Default),
        };
        quorate_consul_xds::answer(request, Arc::new(Subscriber { consul: self, token })).await
    }
}

/// The Envoy of one stream.
#[derive(Clone)]
struct Subscriber {
    consul: Arc<Consul>,
    token: String,
}

impl ResourceSource for Subscriber {
    fn follow(
        &self,
        proxy_id: String,
        resources: watch::Sender<Resources>,
        rejections: watch::Receiver<Option<String>>,
    ) -> BoxFuture<'static, Refusal> {
        let subscriber = self.clone();
        Box::pin(async move {
            let Err(refusal) = proxy::follow(&subscriber, &proxy_id, &resources, rejections).await;
            // Envoy keeps its configuration when a stream ends. That is right in an outage. But an
            // Envoy with a deleted token would miss every later denial.
            if is_lasting(&refusal) {
                resources.send_replace(subscriber.refusing_all().await.unwrap_or_default());
                sleep(REFUSAL_DELAY).await;
            }
            refusal
        })
    }
}

impl Subscriber {
    async fn refusing_all(&self) -> Result<Resources, Refusal> {
        let roots = self.consul.follow_roots().await?.latest()?.decode::<Roots>()?;
        Ok(Resources::refusing_all(&roots.pem()))
    }
}

/// Whether asking again would give the same refusal.
fn is_lasting(refusal: &Refusal) -> bool {
    refusal.status.is_client_error() && refusal.status != StatusCode::TOO_MANY_REQUESTS
}

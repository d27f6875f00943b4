//! `-register`: a proxy keeps itself registered with its agent.

use std::time::Duration;

use quorate_consul_catalog::definitions::proxy::PROXY_KIND;
use quorate_consul_client::{Client, Error, Request};
use quorate_net::url::Url;
use serde_json::json;

use crate::plan::Public;
use crate::warning::Warning;

const TTL: &str = "30s";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The registration that a proxy makes for itself, with the names that Consul's proxy uses.
pub struct Announcement {
    id: String,
    service: String,
    listen: Url,
}

impl Announcement {
    /// A suffix distinguishes the proxies of one service on one agent.
    pub fn new(service: &str, public: &Public, suffix: Option<&str>) -> Self {
        let suffix = suffix.map(|suffix| format!("-{suffix}")).unwrap_or_default();
        let id = format!("{service}-proxy{suffix}");
        Self { id, service: service.to_owned(), listen: public.listen.clone() }
    }

    /// Registers, and does so again whenever a heartbeat fails.
    pub(crate) async fn maintain(&self, client: &Client) -> ! {
        let (id, warning) = (&self.id, Warning::default());
        let heartbeat = Request::put("agent/check/pass").segment(self.check_id());
        loop {
            match send(client, self.registration()).await {
                Ok(()) => {
                    tracing::info!("registered as {id:?}");
                    while send(client, heartbeat.clone()).await.is_ok() {
                        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                    }
                }
                Err(error) => warning.log(format_args!("cannot register as {id:?}: {error}")),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    pub(crate) async fn withdraw(&self, client: &Client) {
        let request = Request::put("agent/service/deregister").segment(&self.id);
        if let Err(error) = send(client, request).await {
            tracing::warn!("cannot deregister {:?}: {error}", self.id);
        }
    }

    fn check_id(&self) -> String {
        format!("{}-ttl", self.id)
    }

    fn registration(&self) -> Request {
        // Without an address, callers use that of the node.
        let is_any = self.listen.bind_address().is_some_and(|(ip, _)| ip.is_unspecified());
        Request::put("agent/service/register").json(&json!({
            "Kind": PROXY_KIND,
            "ID": self.id,
            "Name": format!("{}-proxy", self.service),
            "Address": if is_any { "" } else { self.listen.host() },
            "Port": self.listen.port(),
            "Proxy": {"DestinationServiceName": self.service},
            "Check": {
                "CheckID": self.check_id(), "Name": "proxy heartbeat", "TTL": TTL, "Status": "passing",
            },
        }))
    }
}

async fn send(client: &Client, request: Request) -> Result<(), Error> {
    client.send(&request.timeout(REQUEST_TIMEOUT)).await.map(drop)
}

//! Applies the [rule for browsers](quorate_process::browser) on the ports of a member or an agent.

use std::sync::{Arc, LazyLock};

use axum::body::Body;
use hyper::{Request, Response};
use quorate_api::traces::ServedAt;
use quorate_consul::Consul;
use quorate_net::rate_limit::RateLimit;
use quorate_net::socket::Address;
use quorate_process::browser::{Names, Sites};

use crate::config::ServerConfig;
use crate::connections::Security;

const CONSUL_SETTING: &str = "Access-Control-Allow-Origin in http_config.response_headers";

/// Guards one port. Cheap to clone.
#[derive(Clone)]
pub(super) struct BrowserGuard {
    sites: Arc<Sites>,
    /// A port with and without TLS checks host names like a plain one.
    is_plain: bool,
}

/// The sites that the flags allow.
pub(super) fn listed_sites(config: &ServerConfig) -> Arc<Sites> {
    let (origins, hosts) = (config.http.cors.clone(), config.http.host_whitelist.clone());
    Arc::new(Sites { origins, hosts, setting: Some("--cors") })
}

impl BrowserGuard {
    pub(super) fn new(sites: Arc<Sites>, security: &Security) -> Self {
        Self { sites, is_plain: security.plain }
    }

    /// Returns the response if the request must not be served. `consul` is present on its own ports.
    pub(super) fn refuse(
        &self,
        request: &Request<Body>,
        served_at: &ServedAt,
        consul: Option<&Consul>,
    ) -> Option<Response<Body>> {
        static REFUSALS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);
        let names = match &served_at.0 {
            Some(Address::Tcp(local)) if self.is_plain => Names::of_plain(local.ip()),
            _ => Names::Any,
        };
        let mut refusal = self.sites.check(request, names).err()?;
        // A reload can change Consul's setting.
        if let Some(consul) = consul {
            let mut sites = Sites { setting: Some(CONSUL_SETTING), ..Sites::clone(&self.sites) };
            sites.origins.extend(consul.allowed_origin());
            refusal = sites.check(request, names).err()?;
        }
        if REFUSALS.report().is_some() {
            tracing::warn!("rejected a browser's request: {refusal}");
        }
        Some(refusal.response().map(Body::from))
    }
}

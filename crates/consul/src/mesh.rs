//! An agent's copies of the rules of the mesh. They follow the servers, and hold while those are down.

use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_mesh::Callers;

use crate::consul::Consul;
use crate::following::{Followed, Known};

/// For any part of a URL.
pub(crate) fn escaped(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

pub(crate) fn path(route: &str, service: &str) -> String {
    format!("connect/{route}/{}", escaped(service))
}

impl Consul {
    /// Follows who may call a service. Fails while that is unknown. Decode with [`Consul::callers_in`].
    pub(crate) async fn follow_callers(
        self: &Arc<Self>,
        service: &str,
        token: &str,
    ) -> Result<Followed<Known>, Refusal> {
        self.follow(&path("callers", service), token).await
    }

    /// The server's default policy holds, unless this agent has its own `default_intention_policy`.
    pub(crate) fn callers_in(&self, known: &Known) -> Result<Arc<Callers>, Refusal> {
        let callers = known.decode::<Callers>()?;
        let own = self.settings().intention_policy();
        Ok(own.and_then(|policy| callers.with_other_default(policy)).map_or(callers, Arc::new))
    }

    /// Follows the [`quorate_consul_mesh::Defaults`] of a service.
    pub(crate) async fn follow_defaults(
        self: &Arc<Self>,
        service: &str,
        token: &str,
    ) -> Result<Followed<Known>, Refusal> {
        self.follow(&path("defaults", service), token).await
    }
}

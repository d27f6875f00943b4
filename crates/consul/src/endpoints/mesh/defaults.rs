//! What follows from `proxy-defaults` and `service-defaults` for one service.

use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_mesh::Defaults;

use super::scopes_with_mode;
use crate::exchange::{Answer, Call};

/// Agents follow this route for their proxies.
pub(crate) async fn read(call: &Call) -> Answer {
    let service = call.required("service name")?;
    call.rights.require(Resource::Service, &service, Level::Read)?;
    let (defaults, origin) =
        call.read_all(scopes_with_mode(), move |registry| Defaults::of(registry, &service)).await?;
    call.found(&defaults, origin)
}

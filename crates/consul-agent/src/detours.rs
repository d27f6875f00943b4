//! Sends checks through the proxy of their service, if the application listens where the agent
//! cannot reach it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use quorate_consul_catalog::definitions::CheckDefinition;
use quorate_consul_catalog::definitions::expose::{ExposedPath, is_exposable};
use serde::{Deserialize, Serialize};

use crate::probes::web;

const GRPC_HEALTH_PATH: &str = "/grpc.health.v1.Health/Check";
const HTTP_PORT: u16 = 80;

/// By the ID of a check.
pub type Detours = BTreeMap<String, Detour>;

/// A listener of a proxy that takes one check. It counts while that proxy is registered.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Detour {
    pub proxy_id: String,
    /// The owner of the check. Another service's check can take over the ID.
    pub service_id: String,
    pub address: SocketAddr,
}

/// What the proxy must expose for a check, without the port of its listener. `None` unless the
/// check uses HTTP or gRPC without TLS.
pub fn path_of_check(check: &CheckDefinition) -> Option<ExposedPath> {
    let (path, local_path_port, protocol) = match check.kind() {
        "http" => {
            let uri = web::address(&check.http).filter(|uri| uri.scheme_str() == Some("http"))?;
            (uri.path().to_owned(), uri.port_u16().unwrap_or(HTTP_PORT), "http")
        }
        "grpc" if !check.grpc_use_tls => {
            let (_, port) = grpc_parts(check).0.rsplit_once(':')?;
            (GRPC_HEALTH_PATH.to_owned(), port.parse().ok()?, "http2")
        }
        _ => return None,
    };
    let protocol = protocol.to_owned();
    Some(ExposedPath { path, local_path_port, protocol, ..ExposedPath::default() })
        .filter(|exposed| is_exposable(&exposed.path))
}

/// The address, and the service whose health is wanted.
fn grpc_parts(check: &CheckDefinition) -> (&str, &str) {
    let target = check.grpc.strip_prefix("dns:///").unwrap_or(&check.grpc);
    target.split_once('/').unwrap_or((target, ""))
}

/// The same check at another address. `None` if it cannot take a detour.
pub(crate) fn redirected(check: &CheckDefinition, address: SocketAddr) -> Option<CheckDefinition> {
    path_of_check(check)?;
    let mut redirected = check.clone();
    if check.kind() == "grpc" {
        redirected.grpc = format!("{address}/{}", grpc_parts(check).1);
    } else {
        let uri = web::address(&check.http)?;
        let user = uri.authority()?.as_str().rsplit_once('@').map(|(user, _)| format!("{user}@"));
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        redirected.http =
            format!("http://{}{address}{}{query}", user.unwrap_or_default(), uri.path());
    }
    Some(redirected)
}

#[test]
fn only_checks_without_tls_take_a_detour() {
    use quorate_consul_catalog::formats::json::decode;
    use serde_json::json;

    for (definition, expected) in [
        (json!({"HTTP": "http://u:p@web:81/a b?c"}), "81 /a%20b http://u:p@[::1]:9/a%20b?c"),
        (json!({"HTTP": "http://web"}), "80 / http://[::1]:9/"),
        (json!({"GRPC": "dns:///web:82/a"}), "82 /grpc.health.v1.Health/Check [::1]:9/a"),
        (json!({"HTTP": "https://web/"}), ""),
        (json!({"GRPC": "web:82", "GRPCUseTLS": true}), ""),
        (json!({"TCP": "web:80"}), ""),
    ] {
        let check: CheckDefinition = decode(definition).unwrap().0;
        let both = path_of_check(&check).zip(redirected(&check, "[::1]:9".parse().unwrap()));
        let shown = both.map(|(exposed, new)| {
            format!("{} {} {}{}", exposed.local_path_port, exposed.path, new.http, new.grpc)
        });
        assert_eq!(shown.unwrap_or_default(), expected);
    }
}

//! A proxy with every setting, and the golden files.

use std::path::Path;
use std::sync::Arc;

use quorate_consul_authority::Leaf;
use quorate_consul_catalog::definitions::proxy::{ProxyService, Upstream};
use quorate_consul_mesh::chain::Chain;
use quorate_consul_mesh::{Callers, Protocol};
use serde_json::Value;

use crate::{Pool, ProxyState, Reach, Role, Sidecar};

pub(crate) fn registration() -> Value {
    serde_json::from_str(include_str!("../golden/registration.json")).unwrap()
}

pub(crate) fn service() -> ProxyService {
    ProxyService::runnable(registration()).unwrap()
}

pub(crate) fn leaf() -> Arc<Leaf> {
    Arc::new(Leaf {
        cert_pem: "CHAIN".to_owned(),
        private_key_pem: "KEY".to_owned(),
        ..Leaf::default()
    })
}

/// Its upstreams have no routing, and all lead to this pool.
pub(crate) fn sidecar(service: &ProxyService, callers: &Callers, pool: Option<&Pool>) -> Sidecar {
    let reach = |upstream: &Upstream| {
        let protocol = Protocol::of_config(&upstream.config).unwrap_or_default();
        let chain = Arc::new(Chain::direct(&upstream.destination_name, protocol));
        Some(Reach { chain, pools: vec![pool.cloned().map(Arc::new)] })
    };
    Sidecar {
        leaf: leaf(),
        callers: Arc::new(callers.clone()),
        carries_http: true,
        upstreams: service.proxy.upstreams.iter().map(reach).collect(),
        checks: Vec::new(),
        agent_addresses: Default::default(),
    }
}

pub(crate) fn state(service: &ProxyService, role: Role) -> ProxyState<'_> {
    ProxyState { service, trust_domain: "mesh.consul", roots: "ROOTS", role }
}

/// Compares with a file in `golden`. `UPDATE_GOLDENFILES=1` rewrites it.
pub(crate) fn assert_golden(name: &str, actual: &Value) {
    let path = Path::new("golden").join(name);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, format!("{actual:#}\n")).unwrap();
    }
    let expected: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert!(*actual == expected, "{name} differs; UPDATE_GOLDENFILES=1 would write:\n{actual:#}");
}

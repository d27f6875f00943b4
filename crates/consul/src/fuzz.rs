//! Changed settings, bodies, queries and snapshots.

use quorate_consul_catalog::archive::pack;
use quorate_consul_mesh::MeshImport;
use quorate_fuzz::fuzz;
use quorate_registry::Registry;
use serde_json::json;

use crate::dns::{Query, Transport};
use crate::endpoints::cluster::snapshot::unpack;
use crate::settings::{Settings, Source};

#[test]
fn fuzz_consul_settings() {
    let samples = [
        "ports { http = 1 }\nservice { name = \"a\", tags = [\"b\"], check { http = \"http://u@h:1/p\", interval = \"1m\" } }",
        r#"{"checks": [{"name": "c", "grpc": ":1/s", "interval": 1e9}], "dns_config": {"service_ttl": {"*": "1s"}}}"#,
    ];
    fuzz(4, &samples, |bytes| {
        Settings::load(&[Source::Text(String::from_utf8_lossy(bytes).into_owned())]).is_ok()
    });
}

#[test]
fn fuzz_dns_queries() {
    let sample = b"\0\x01\x01\0\0\x01\0\0\0\0\0\x01\x03web\x07service\x06consul\0\0\x21\0\x01\0\0\x29\x04\xd0\0\0\0\0\0\0";
    fuzz(1, &[sample], |bytes| {
        Query::parse(bytes, Transport::Udp).is_some_and(|query| query.question().is_ok())
    });
}

#[test]
fn fuzz_consul_snapshots() {
    fuzz(20, &[pack(json!({}), &Registry::default().snapshot()).unwrap()], |bytes| {
        unpack(bytes, MeshImport::default(), 1000, |_| Ok(())).is_ok()
    });
}

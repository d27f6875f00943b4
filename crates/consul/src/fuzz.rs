//! Changed rules, filters, settings, bodies, queries and snapshots.

use std::time::Duration;

use quorate_fuzz::fuzz;
use quorate_registry::Registry;
use serde_json::json;

use crate::acl::parse_rules;
use crate::dns::{Query, Transport};
use crate::endpoints::cluster::snapshot::{pack, unpack};
use crate::formats::filter::Filter;
use crate::formats::templates;
use crate::settings::{Settings, Source};
use crate::work::Work;

#[test]
fn fuzz_consul_rules() {
    let samples = [
        r#"key_prefix "a\n" { policy = "read" } acl = "write" # c"#,
        r#"{"node": {"": [{"policy": "deny"}]}}"#,
    ];
    fuzz(1, &samples, |bytes| parse_rules(&String::from_utf8_lossy(bytes)).is_ok());
}

#[test]
fn fuzz_consul_filters() {
    let value = json!({"Name": "a", "Tags": ["b"], "Meta": {}});
    let samples =
        [r#"not (Name == "a" or b in Tags) and Meta["x"] matches `^a+`"#, "Tags is not empty"];
    fuzz(2, &samples, |bytes| {
        Filter::parse(&String::from_utf8_lossy(bytes), &value)
            .map(|it| it.accepts(&Work::lasting(Duration::from_secs(600)), &value))
            .is_ok()
    });
}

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
        unpack(bytes, 1000, |_| Ok(())).is_ok()
    });
}

#[test]
fn fuzz_address_templates() {
    let samples = [
        r#"{{ GetAllInterfaces | include "network" "127.0.0.0/8" | sort "size,-name" | limit 1 | attr "address" }} a"#,
        r#"{{- GetInterfaceIP "lo" -}}"#,
    ];
    let interfaces = quorate_net::interfaces::all();
    fuzz(2, &samples, |bytes| {
        templates::expand(&String::from_utf8_lossy(bytes), &interfaces).is_ok()
    });
}

#[test]
fn fuzz_the_state_of_a_consul_snapshot() {
    let archive = include_bytes!("../../../tests/conformance/suite/consul/consul-1.8.7.snap");
    let mut files = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
    let mut state = Vec::new();
    std::io::copy(&mut files.entries().unwrap().nth(1).unwrap().unwrap(), &mut state).unwrap();
    fuzz(20, &[state], |mut bytes| crate::import::import(&mut bytes).is_ok());
}

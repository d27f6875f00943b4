//! Changed entries, and changed snapshots of Consul.

use quorate_consul_catalog::formats::hcl;
use quorate_consul_catalog::import::import;
use quorate_consul_mesh::{Entry, MeshImport, Routing, Salvage};
use quorate_fuzz::fuzz;
use serde_json::{Value, json};

use super::snapshots::{state_of_consul_1_8, state_with_entries};

#[test]
fn fuzz_configuration_entries() {
    let samples = [
        r#"kind = "service-intentions" name = "db" sources { name = "*" action = "deny" peer = "" }"#,
        r#"{"Kind": "proxy-defaults", "Config": [{"protocol": "tcp"}], "MeshGateway": {}}"#,
        r#"Kind = "service-defaults" Name = "a" UpstreamConfig { Overrides = [{ Name = "b" }] }"#,
        r#"Kind = "service-resolver" Name = "a" Subsets "v" { Filter = "a == b" } Failover "*" { Service = "b" }"#,
        r#"Kind = "service-splitter" Name = "a" Splits = [{ Weight = 99.5 }, { Weight = 0.5 Service = "b" }]"#,
        r#"Kind = "service-router" Name = "a" Routes { Match { HTTP { PathRegex = "(?i)/(a{2,3}|[^[:alpha:]\\d])+\\x{41}" } } }"#,
        r#"Kind = "ingress-gateway" Name = "a" Listeners { Port = 1 Protocol = "http" Services { Name = "b" Hosts = ["*.a:1"] } }"#,
        r#"Kind = "terminating-gateway" Name = "a" Services { Name = "b" CAFile = "c" SNI = "d" }"#,
    ];
    fuzz(4, &samples, |bytes| {
        let Ok(fields) = hcl::parse(&String::from_utf8_lossy(bytes)) else { return false };
        let salvaged = Salvage::of_settings(&json!({ "bootstrap": fields }), "dc1");
        let Ok(entry) = Entry::decode(Value::Object(fields), "dc1") else { return false };
        assert_eq!(json!(salvaged.entries), json!([entry]), "a valid entry loses nothing");
        let _ = Routing::default().check_change(entry.kind(), entry.name(), Some(&entry));
        true
    });
}

#[test]
fn fuzz_the_mesh_in_a_consul_snapshot() {
    fuzz(40, &[state_of_consul_1_8(), state_with_entries()], |mut bytes| {
        import(&mut bytes, &mut [&mut MeshImport::default()]).is_ok()
    });
}

//! Imports of Consul's snapshots.

use quorate_consul_catalog::import::{Imported, import};
use quorate_consul_mesh::intentions::load;
use quorate_consul_mesh::{Action, Callers, DefaultPolicy, MeshImport, stored};
use rmpv::Value as Packed;
use serde_json::{Value, json};

const ID: &str = "11111111-2222-3333-4444-555555555555";

pub(super) fn state_of_consul_1_8() -> Vec<u8> {
    let archive =
        include_bytes!("../../../../tests/conformance/suite/consul/intentions/consul-1.8.7.snap");
    let mut files = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
    let mut state = Vec::new();
    std::io::copy(&mut files.entries().unwrap().nth(1).unwrap().unwrap(), &mut state).unwrap();
    state
}

fn packed(value: &Value) -> Packed {
    match value {
        Value::Null => Packed::Nil,
        Value::Bool(is_on) => (*is_on).into(),
        Value::Number(number) => number.as_u64().unwrap().into(),
        // Go's binary form of the first moment of 1970.
        Value::String(text) if text == "TIME" => {
            [&[1][..], &62_135_596_800_i64.to_be_bytes(), &[0, 0, 0, 0, 255, 255]].concat().into()
        }
        Value::String(text) => text.as_str().into(),
        Value::Array(items) => items.iter().map(packed).collect(),
        Value::Object(fields) => Packed::Map(
            fields.iter().map(|(name, field)| (name.as_str().into(), packed(field))).collect(),
        ),
    }
}

fn encoded(value: &Packed) -> Vec<u8> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, value).unwrap();
    bytes
}

/// A state with the fields that the structures of Consul 1.16 have.
pub(super) fn state_with_entries() -> Vec<u8> {
    let source = |name: &str, action: &str| {
        json!({
            "Name": name, "Action": action, "Permissions": null, "Precedence": 9, "Type": "consul",
            "Description": "", "Peer": "", "SamenessGroup": "", "LegacyID": "", "LegacyMeta": null,
            "LegacyCreateTime": null, "LegacyUpdateTime": null,
        })
    };
    let mut sources = [source("batch", "deny"), source("web", ""), source("*", "allow")];
    sources[0]["LegacyID"] = ID.into();
    sources[0]["LegacyCreateTime"] = "TIME".into();
    sources[1]["Permissions"] = json!([{"Action": "deny", "HTTP": {"PathPrefix": "/admin"}}]);
    let entry = json!({
        "Kind": "service-intentions", "Name": "db", "Sources": sources, "JWT": null, "Meta": null,
        "CreateIndex": 5, "ModifyIndex": 6,
    });
    state_with(&entry)
}

fn state_with(entry: &Value) -> Vec<u8> {
    let parts = [entry["Kind"].clone(), json!({"Op": "", "Datacenter": "", "Entry": entry})];
    let record = parts.map(|part| encoded(&packed(&part))).concat();
    [encoded(&packed(&json!({"LastIndex": 9}))), vec![22], encoded(&record.into())].concat()
}

#[test]
fn the_entries_of_later_versions_keep_their_ids_and_their_restrictions() {
    let Imported { registry, skipped } =
        import(&mut &state_with_entries()[..], &mut [&mut MeshImport::default()]).unwrap();
    let entry = load(&stored::guarding(&registry, "db")[0]).item;
    let callers = Callers::new(&[entry], DefaultPolicy::OfAcls(Action::Deny));
    assert_eq!(["batch", "web", "other"].map(|name| callers.allows(name)), [false, false, true]);
    assert!(stored::with_intention(&registry, ID).unwrap().body.contains("1970-01-01T00:00:00Z"));
    assert_eq!(
        Vec::from_iter(skipped.into_keys()),
        [r#"Permissions of the intention "web" => "db": it now denies"#]
    );
}

#[test]
fn a_limit_or_a_target_is_left_out_only_on_request() {
    for mut entry in [
        json!({"Kind": "mesh"}),
        json!({"Kind": "service-defaults", "RateLimits": {"Max": 1}}),
        json!({"Kind": "service-resolver", "LoadBalancer": {"Policy": "maglev"}}),
        json!({"Kind": "service-splitter", "Splits": [{"Weight": 100}]}),
    ] {
        entry["Name"] = "web".into();
        let (state, mut mesh) = (state_with(&entry), MeshImport::default());
        let error = import(&mut &state[..], &mut [&mut MeshImport::default()]).err().unwrap();
        assert!(error.to_string().contains("skip-unsupported"), "{entry}: {error}");
        mesh.skip_unsupported();
        assert_eq!(import(&mut &state[..], &mut [&mut mesh]).unwrap().skipped.len(), 1, "{entry}");
    }
}

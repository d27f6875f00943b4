//! The most expensive auth method, binding rules and login.

use serde_json::json;

use super::meter::Meter;
use super::{SCALE, numbered, padded};
use crate::consul::logins::{Key, rule};

pub(super) async fn measure(meter: &mut Meter) {
    // A login tries every key, and copies a long list for both of its mappings.
    let (key, mut method) = (Key(127), Key(0).method("m"));
    method["Config"]["JWTValidationPubKeys"] = numbered(128, |seed| Key(seed as u8).pem().into());
    method["Config"]["ListClaimMappings"] = json!({"groups": "groups", "/groups": "again"});
    method["Description"] = "d".repeat(48_000).into();
    meter.send("PUT acl/auth-method", padded(method.clone())).await;
    meter.send("PUT acl/auth-method/m", &method).await;
    method["Description"] = "d".repeat(65_536).into();
    meter.refused("PUT acl/auth-method", method, 413, "bytes in an auth method").await;

    let mut rule = rule("m", "service");
    rule["Selector"] = ["value.name not matches `(a?)(b?)[c-d]{900}`"; 32].join(" and ").into();
    rule["Description"] = "d".repeat(6000).into();
    for _ in 0..10 * SCALE {
        meter.root.put("acl/binding-rule", &rule).await;
    }
    let id = meter.create("PUT acl/binding-rule", padded(rule.clone()), "ID").await;
    meter.send(&format!("PUT acl/binding-rule/{id}"), &rule).await;
    rule["Description"] = "d".repeat(8192).into();
    meter.refused("PUT acl/binding-rule", rule, 413, "bytes in a binding rule").await;
    for path in ["auth-methods", "auth-method/m", "binding-rules", &format!("binding-rule/{id}")] {
        meter.send(&format!("GET acl/{path}?pretty"), "").await;
    }

    let login = |groups| key.login("m", json!({"sub": "web", "groups": vec![0; groups]}));
    let secret = meter.create("POST acl/login", login(12_000), "SecretID").await;
    meter.refused("POST acl/login", login(12_300), 413, "bytes in a JWT").await;
    let labelled = json!({"AuthMethod": "m", "Meta": {"a": "b".repeat(4096)}});
    meter.refused("POST acl/login", labelled, 413, "bytes in Meta").await;
    meter.send_as(&meter.root.with(&secret), "POST acl/logout", b"", 200).await;
    meter.send("POST acl/login", login(0)).await;
    meter.send(&format!("DELETE acl/binding-rule/{id}"), "").await;
    meter.send("DELETE acl/auth-method/m", "").await;
}

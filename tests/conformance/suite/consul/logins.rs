//! Logins with a JWT.

use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::acl::token_with;
use super::{Agents, Client, DENY};

/// An issuer's key. The number is its ID, and each byte of its seed.
pub(super) struct Key(pub(super) u8);

impl Key {
    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).unwrap()
    }

    pub(super) fn pem(&self) -> String {
        // The constant part is the DER that precedes every Ed25519 key.
        let key = STANDARD.encode(self.pair().public_key());
        format!("-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA{key}\n-----END PUBLIC KEY-----\n")
    }

    fn key_set(&self) -> Value {
        let key = URL_SAFE_NO_PAD.encode(self.pair().public_key());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": self.0.to_string(), "x": key}]})
    }

    /// A method that trusts this key, and maps the claim `sub` to `name`.
    pub(super) fn method(&self, name: &str) -> Value {
        let config =
            json!({"JWTValidationPubKeys": [self.pem()], "ClaimMappings": {"sub": "name"}});
        json!({"Name": name, "Type": "jwt", "Config": config})
    }

    /// The body of a login with a new JWT.
    pub(super) fn login(&self, method: &str, mut claims: Value) -> String {
        claims["iat"] = UNIX_EPOCH.elapsed().unwrap().as_secs().into();
        let header = json!({"alg": "EdDSA", "kid": self.0.to_string()});
        let text = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = URL_SAFE_NO_PAD.encode(self.pair().sign(text.as_bytes()));
        let jwt = format!("{text}.{signature}\n");
        json!({"AuthMethod": method, "BearerToken": jwt, "Meta": {"pod": "p"}}).to_string()
    }
}

pub(super) fn rule(method: &str, kind: &str) -> Value {
    json!({"AuthMethod": method, "BindType": kind, "BindName": "${value.name}"})
}

/// Logs in as `web`, and returns a client with the new token.
pub(super) async fn log_in(client: &Client, key: &Key, method: &str) -> Client {
    let token = client.call("POST", "acl/login", &key.login(method, json!({"sub": "web"}))).await;
    client.with(token["SecretID"].as_str().unwrap())
}

/// `expected` is the status, a space, and a part of the text.
async fn assert_refused(client: &Client, request: &str, body: impl ToString, expected: &str) {
    let (status, text) = client.exchange(request, body.to_string().as_bytes()).await;
    let (text, (wanted, part)) =
        (String::from_utf8(text).unwrap(), expected.split_once(' ').unwrap());
    assert!(status.to_string() == wanted && text.contains(part), "{request}: {status} {text}");
}

#[tokio::test]
async fn a_token_has_the_rights_of_its_rules_until_the_logout() {
    let agents = Agents::start(1, &[], DENY).await;
    let (guest, root, key) = (&agents.clients[0], &agents.clients[0].with("root"), Key(1));
    let mut method = key.method("m");
    method["MaxTokenTTL"] = "-24h".into();
    assert_refused(root, "PUT acl/auth-method", &method, "400 cannot be negative").await;
    method["MaxTokenTTL"] = "24h".into();
    root.put("acl/auth-method", method).await;
    root.put("acl/binding-rule", rule("m", "role")).await;
    for (body, expected) in [
        (key.login("m", json!({"sub": "web"})), "403 does not exist"),
        (key.login("m", json!({"sub": "*"})), "500 the bound name"),
        (key.login("m", json!({"exp": 1})), "500 expired"),
        (key.login("other", json!({})), "403 \"other\" not found"),
        (Key(2).login("m", json!({})), "500 signature"),
    ] {
        assert_refused(guest, "POST acl/login", body, expected).await;
    }

    token_with(root, "web", r#"key "own" { policy = "write" }"#).await;
    root.put("acl/role", json!({"Name": "web"})).await;
    for kind in ["service", "service", "node", "policy"] {
        root.put("acl/binding-rule", rule("m", kind)).await;
    }
    let mut templated = rule("m", "templated-policy");
    templated["BindName"] = "builtin/service".into();
    templated["BindVars"] = json!({"Name": "${value.name}-admin"});
    root.put("acl/binding-rule", templated).await;
    let web = log_in(&guest.with("an expired token"), &key, "M").await;
    let token = web.get("acl/token/self").await;
    assert_eq!(token["Description"], r#"token created via login: {"pod":"p"}"#);
    assert_eq!(token["ServiceIdentities"], json!([{"ServiceName": "web"}]));
    assert_eq!(token["NodeIdentities"], json!([{"NodeName": "web", "Datacenter": "dc1"}]));
    assert_eq!(token["Roles"][0]["Name"], "web");
    assert_eq!(token["Local"], true);
    let [created, expires] = ["CreateTime", "ExpirationTime"]
        .map(|time| token[time].as_str().unwrap().split_once('T').unwrap());
    assert!(created.0 < expires.0 && created.1 == expires.1, "{token}");
    web.put("kv/own", "").await;
    web.put("agent/service/register", json!({"Name": "web-admin"})).await;
    assert_refused(&web, "PUT agent/service/register", json!({"Name": "db"}), "403 denied").await;

    let path = format!("acl/token/{}", token["AccessorID"].as_str().unwrap());
    assert_refused(root, &format!("PUT {path}/clone"), "", "500 Cannot clone").await;
    assert_eq!(root.put(&path, "{}").await["AuthMethod"], "m");
    assert_refused(root, "POST acl/logout", "", "403 only a token from a login").await;
    assert_refused(guest, "POST acl/logout", "", "403 ACL not found").await;
    web.call("POST", "acl/logout", "").await;
    assert_refused(&web, "GET acl/token/self", "", "403 ACL not found").await;
}

#[tokio::test]
async fn a_deleted_method_takes_only_its_own_rules_and_tokens_even_during_logins() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    for name in ["m", "m2"] {
        root.put("acl/auth-method", Key(1).method(name)).await;
        root.put("acl/binding-rule", rule(name, "service")).await;
    }
    let (revoked, kept) = (log_in(root, &Key(1), "m").await, log_in(root, &Key(1), "m2").await);
    let start_logins = || {
        JoinSet::from_iter((0..24).map(|_| {
            let (client, body) = (root.clone(), Key(1).login("m", json!({"sub": "web"})));
            async move { client.status("POST", "acl/login", &body).await }
        }))
    };
    assert_eq!(start_logins().join_all().await, [200; 24], "logins do not conflict");
    assert_eq!(root.get("acl/tokens?authmethod=m").await.as_array().unwrap().len(), 25);
    let id = root.get("acl/binding-rules?authmethod=m2").await[0]["ID"].take();
    let update = format!("PUT acl/binding-rule/{}", id.as_str().unwrap());
    assert_refused(root, &update, rule("m", "node"), "500 cannot change").await;

    let logins = start_logins();
    root.call("DELETE", "acl/auth-method/M", "").await;
    assert!(logins.join_all().await.iter().all(|status| [200, 403].contains(status)));
    assert_eq!(root.get("acl/tokens?authmethod=m").await, json!([]));
    assert_eq!(root.get("acl/binding-rules?authmethod=m").await, json!([]));
    assert_refused(&revoked, "GET acl/token/self", "", "403 ACL not found").await;
    assert_refused(root, "GET acl/auth-method/m", "", "404 not found").await;
    assert_refused(root, "DELETE acl/auth-method/m", "", "404 Cannot find").await;
    assert_refused(root, "PUT acl/binding-rule", rule("m", "node"), "500 cannot find").await;
    assert_eq!(kept.get("acl/token/self").await["AuthMethod"], "m2");
    log_in(root, &Key(1), "m2").await;
}

#[tokio::test]
async fn a_flood_of_logins_stops_no_change_of_acls() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    root.put("acl/auth-method", Key(1).method("m")).await;
    root.put("acl/binding-rule", rule("m", "service")).await;
    let mut flood = JoinSet::from_iter((0..24).map(|_| {
        let (client, body) = (root.with(""), Key(1).login("m", json!({"sub": "web"})));
        async move { while client.status("POST", "acl/login", &body).await == 200 {} }
    }));
    for (kind, id) in [("policy", "ID"), ("role", "ID"), ("token", "AccessorID")] {
        let created = root.put(&format!("acl/{kind}"), json!({"Name": "a"})).await;
        let path = format!("acl/{kind}/{}", created[id].as_str().unwrap());
        root.put(&path, json!({"Name": "a", "Description": "changed"})).await;
        root.call("DELETE", &path, "").await;
    }
    assert!(flood.try_join_next().is_none(), "a login has failed");
    flood.shutdown().await;

    // Changes that do conflict still have one winner.
    let body = r#"{"Name": "b", "SecretID": "11111111-2222-3333-4444-555555555555"}"#;
    for path in ["acl/policy", "acl/role", "acl/token"] {
        let rivals = JoinSet::from_iter((0..8).map(|_| {
            let client = root.clone();
            async move { client.status("PUT", path, body).await }
        }));
        let mut statuses = rivals.join_all().await;
        statuses.retain(|&status| status != 500);
        assert_eq!(statuses, [200], "{path}");
    }
}

#[tokio::test]
async fn a_new_key_works_at_once_and_a_known_key_outlasts_its_issuer() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    // The member itself serves the key set, from a key.
    let url = format!("http://{}/v1/kv/keys?raw&token=root", root.address);
    let config = json!({"JWKSURL": url, "ClaimMappings": {"sub": "name"}});
    let method = json!({"Name": "m", "Type": "jwt", "Config": config});
    assert_refused(root, "PUT acl/auth-method", &method, "500 JWKSURL: the answer has status 404")
        .await;
    root.put("kv/keys", Key(1).key_set()).await;
    assert_eq!(root.put("acl/auth-method", method).await["Config"], config);
    root.put("acl/binding-rule", rule("m", "service")).await;
    log_in(root, &Key(1), "m").await;
    root.put("kv/keys", Key(2).key_set()).await;
    log_in(root, &Key(2), "m").await;
    root.call("DELETE", "kv/keys", "").await;
    let withdrawn = Key(1).login("m", json!({"sub": "web"}));
    assert_refused(root, "POST acl/login", withdrawn, "500 Cannot fetch the keys").await;
    log_in(root, &Key(2), "m").await;
}

/// Consul 1.8.7 saved the snapshot. It has the method `m` for `Key(1)` with a rule and a token, and
/// a rule of the method `pods`. That version fails to save any method after the first.
#[tokio::test]
async fn a_snapshot_of_consul_brings_its_methods_rules_and_tokens() {
    let agents = Agents::start(1, &[], DENY).await;
    let root = &agents.clients[0].with("root");
    let (status, text) = root.exchange("PUT snapshot", include_bytes!("logins-1.8.7.snap")).await;
    let text = String::from_utf8(text).unwrap();
    assert!(status == 200 && text.contains("binding rules of \"pods\""), "{text}");
    assert_eq!(root.get("acl/auth-methods").await[0]["MaxTokenTTL"], "5m0s");
    assert_eq!(root.get("acl/binding-rules").await.as_array().unwrap().len(), 1);
    let old = root.get("acl/tokens?authmethod=m").await[0]["SecretID"].take();
    root.with(old.as_str().unwrap()).call("POST", "acl/logout", "").await;
    log_in(root, &Key(1), "m").await.put("agent/service/register", json!({"Name": "web"})).await;
}

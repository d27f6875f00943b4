//! The settings, queries and names in DNS that production clusters of Consul use.

use serde_json::{Value, json};
use testkit::http_client::{ask, get};
use testkit::process::until;

use super::DENY;
use super::dns::look_up;
use super::fleet::Host;

async fn register(host: &Host, node: &str, address: &str, service: Value) {
    host.client
        .put("catalog/register", json!({"Node": node, "Address": address, "Service": service}))
        .await;
}

#[tokio::test]
async fn aliases_lead_to_addresses_inside_and_outside_the_domain() {
    let outside = Host::alone("domain = \"example\"").await;
    register(&outside, "db", "10.0.0.7", Value::Null).await;
    let dead = testkit::process::free_port();
    let host = Host::alone(&format!(
        "recursors = [\"127.0.0.1:{dead}\", \"127.0.0.1:{}\"]\nalt_domain = \"sd.test\"",
        outside.dns
    ))
    .await;
    register(&host, "a", "db.node.example", json!({"Service": "db", "Port": 1})).await;
    register(&host, "b", "db.service.consul", json!({"Service": "shop", "Port": 2})).await;
    register(&host, "c", "loop.service.consul", json!({"Service": "loop"})).await;
    register(&host, "d", "10.0.0.8", json!({"Service": "own", "Address": "Own.service.consul"}))
        .await;
    let address = "db.node.example 0 A 10.0.0.7";
    for (question, expected) in [
        ("db.node.example A", &["NOERROR", address][..]),
        ("db.node.example A tcp", &["NOERROR", address]),
        ("none.node.example A", &["NXDOMAIN", "SOA"]),
        ("own.service.consul A", &["NOERROR", "own.service.consul 0 A 10.0.0.8"]),
        ("other.test A", &["SERVFAIL"]),
        (
            "shop.service.consul A",
            &[
                "NOERROR",
                address,
                "db.service.consul 0 CNAME db.node.example",
                "shop.service.consul 0 CNAME db.service.consul",
            ],
        ),
        (
            "db.service.consul SRV",
            &["NOERROR", address, "db.service.consul 0 SRV 1 1 1 db.node.example"],
        ),
        (
            "sd.test NS",
            &["NOERROR", "s.node.dc1.sd.test 0 A 127.0.0.1", "sd.test 0 NS s.node.dc1.sd.test"],
        ),
    ] {
        assert_eq!(look_up(host.dns, question).await, expected, "{question}");
    }
    assert_eq!(look_up(host.dns, "loop.service.consul A").await[0], "NOERROR");
}

#[tokio::test]
async fn an_answer_comes_from_the_address_that_was_asked() {
    let host = Host::alone("addresses { dns = \"0.0.0.0\" }").await;
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    // Only Linux has all of 127.0.0.0/8.
    let asked = if cfg!(target_os = "linux") { "127.0.0.2" } else { "127.0.0.1" };
    socket
        .send_to(b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x06consul\0\0\x06\0\x01", (asked, host.dns))
        .await
        .unwrap();
    assert_eq!(socket.recv_from(&mut [0; 512]).await.unwrap().1.ip().to_string(), asked);
}

#[tokio::test]
async fn later_kinds_of_checks_tell_a_working_target_from_a_broken_one() {
    let directory = tempfile::tempdir().unwrap();
    let (made, file) = (
        rcgen::generate_simple_self_signed(["own.test".to_owned()]).unwrap(),
        directory.path().join("pem"),
    );
    std::fs::write(&file, made.cert.pem() + &made.signing_key.serialize_pem()).unwrap();
    let [https, closed] = [(); 2].map(|()| testkit::process::free_port());
    let host = Host::alone(&format!(
        "ports {{ https = {https} }}, enable_agent_tls_for_checks = true\n\
         tls {{ https {{ ca_file = {file:?}, cert_file = {file:?}, key_file = {file:?} }} }}"
    ))
    .await;
    let [secure, closed, dns] = [https, closed, host.dns].map(|port| format!("127.0.0.1:{port}"));
    let plain = &host.client.address;
    let cases = [
        (json!({"TCP": secure, "TCPUseTLS": true, "TLSServerName": "own.test"}), "passing"),
        (json!({"TCP": secure, "TCPUseTLS": true}), "critical"),
        (json!({"TCP": plain, "TCPUseTLS": true, "TLSSkipVerify": true}), "critical"),
        (json!({"H2PING": secure, "H2PingUseTLS": true, "TLSServerName": "own.test"}), "passing"),
        (json!({"H2PING": plain, "H2PingUseTLS": false}), "passing"),
        (json!({"H2PING": closed}), "critical"),
        (json!({"UDP": dns, "Timeout": "200ms"}), "passing"),
        (json!({"UDP": closed}), "critical"),
        (
            json!({"TCP": closed, "FailuresBeforeWarning": 1, "FailuresBeforeCritical": 1000}),
            "warning",
        ),
    ];
    for (number, (check, expected)) in cases.iter().enumerate() {
        let (mut check, first) =
            (check.clone(), if *expected == "passing" { "critical" } else { "passing" });
        (check["Name"], check["Interval"], check["Status"]) =
            (format!("c{number}").into(), "1s".into(), first.into());
        host.client.put("agent/check/register", check).await;
    }
    for (number, (_, expected)) in cases.into_iter().enumerate() {
        host.client.until("agent/checks", &format!("/c{number}/Status"), expected).await;
    }
}

#[tokio::test]
async fn prepared_queries_select_instances_with_their_own_token() {
    let host = Host::alone(DENY).await;
    let root = &host.client;
    for (node, tags) in [("1", json!(["eu"])), ("2", json!(["eu", "canary"])), ("3", json!(["us"]))]
    {
        register(&host, node, &format!("10.0.0.{node}"), json!({"Service": "web", "Tags": tags}))
            .await;
    }
    let template = json!({
        "Name": "geo-", "Token": "root", "DNS": {"TTL": "9s"},
        "Template": {"Type": "name_prefix_match", "Regexp": "^geo-(.+)-(.+)$"},
        "Service": {"Service": "${match(1)}", "Tags": ["${match(2)}", "!canary"]},
    });
    let id = root.call("POST", "query", &template.to_string()).await["ID"].take();
    assert_eq!(
        look_up(host.dns, "geo-web-eu.query.consul A").await,
        ["NOERROR", "geo-web-eu.query.consul 9 A 10.0.0.1"]
    );
    assert_eq!(look_up(host.dns, "web.service.consul A").await[0], "NXDOMAIN");
    assert_eq!(
        root.with("").get("query/geo-web-us/execute").await["Nodes"][0]["Node"]["Node"],
        "3"
    );
    assert_eq!(
        root.get("query/geo-web-us/explain").await["Query"]["Service"]["Tags"],
        json!(["us", "!canary"])
    );
    let reader =
        root.put("acl/token", json!({"Policies": [{"Name": "builtin/global-read-only"}]})).await;
    let shown = root.with(reader["SecretID"].as_str().unwrap()).get("query").await[0].take();
    assert_eq!(shown["Token"], "<hidden>");
    assert!(shown["Service"]["NodeMeta"].is_null() && shown["ModifyIndex"].is_u64(), "{shown}");

    for (body, text) in [
        (template, "aliases an existing query"),
        (json!({"Name": "a"}), "Must provide a Service"),
        (json!({"Session": "none", "Service": {"Service": "web"}}), "invalid session"),
        (
            json!({"Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name}"}}),
            "Bad format",
        ),
    ] {
        let answer = root.ask("POST", "query", &body.to_string()).await;
        assert!(answer.body.contains(text), "{}", answer.body);
    }
    let session = root.session("{}").await;
    root.call(
        "POST",
        "query",
        &json!({"Name": "geo-web-us", "Session": session, "Service": {"Service": "web"}})
            .to_string(),
    )
    .await;
    assert_eq!(
        root.get("query/geo-web-us/execute?near=2&limit=1").await["Nodes"][0]["Node"]["Node"],
        "2"
    );
    root.put(&format!("session/destroy/{session}"), "").await;
    root.call("DELETE", &format!("query/{}", id.as_str().unwrap()), "").await;
    assert_eq!(root.status("GET", "query/geo-web-us/execute", "").await, 404);
}

#[tokio::test]
async fn a_reload_applies_settings_and_a_bad_one_changes_nothing() {
    let host = Host::alone("auto_reload_config = true").await;
    let write = |more: &str| {
        std::fs::write(
            host.path("settings.hcl"),
            format!("server = true, bootstrap = true, auto_reload_config = true\n{more}"),
        )
        .unwrap();
    };
    write(
        r#"node_meta { rack = "r1" } limits { kv_max_value_size = 4 }
        http_config { block_endpoints = ["/v1/event"], response_headers { "X-Zone" = "a" } }"#,
    );
    host.client.until("catalog/node/s", "/Node/Meta/rack", "r1").await;
    write("node_meta { rack = ");
    let refused = host.command("reload").await;
    assert!(
        refused.status == Some(1) && refused.stderr.contains("settings.hcl"),
        "{}",
        refused.stderr
    );
    assert_eq!(host.client.ask("GET", "kv/k", "").await.header("x-zone"), Some("a"));
    assert_eq!(host.client.status("PUT", "kv/k", "12345").await, 413);
    assert_eq!(host.client.status("GET", "%65vent/list", "").await, 403);

    write(
        r#"http_config { allow_write_http_from = ["10.0.0.0/8"] } limits { http_max_conns_per_client = 3 }"#,
    );
    assert_eq!(host.command("reload").await.status, Some(0));
    assert_eq!(ask(&host.client.address, "PUT", "/v1/kv/k", &[], "").await.status, 403);
    let connect = || std::net::TcpStream::connect(&host.client.address).unwrap();
    let idle = [connect(), connect(), connect()];
    until("the limit", async || get(&host.client.address, "/v1/kv/k").await.status == 429).await;
    drop(idle);
    until("the page", async || get(&host.client.address, "/ui/").await.status == 200).await;
    until("room", async || get(&host.client.address, "/v1/kv/k").await.status == 404).await;
}

#[tokio::test]
async fn validate_checks_files_and_takes_the_key_of_keygen() {
    let host = Host::alone("").await;
    let key = host.command("keygen").await.stdout;
    for (settings, status, text) in [
        (
            format!("encrypt = {:?}, telemetry {{ disable_hostname = true }}", key.trim()),
            0,
            "without effect: telemetry.disable_hostname\nConfiguration is valid!",
        ),
        ("encrypt = \"short\"".to_owned(), 1, "consul keygen"),
        ("retry_join = [\"provider=aws tag_key=a\"]".to_owned(), 1, "provider=aws"),
        ("verify_outgoing = true".to_owned(), 1, "needs ca_file"),
    ] {
        std::fs::write(host.path("other.hcl"), format!("data_dir = \"/none\"\n{settings}"))
            .unwrap();
        let ended = host.command("validate other.hcl").await;
        let output = ended.stdout + &ended.stderr;
        assert!(ended.status == Some(status) && output.contains(text), "{settings}: {output}");
    }
}

/// Consul 1.8.7 saved `consul-1.8.7.snap`, after the requests that this test checks.
#[tokio::test]
async fn a_snapshot_of_consul_restores_keys_catalog_sessions_and_acls() {
    let mut host = Host::alone(DENY).await;
    std::fs::write(host.path("snap"), include_bytes!("consul-1.8.7.snap")).unwrap();
    let restored = host.command("snapshot restore snap").await;
    assert!(
        restored.stdout.contains("settings of autopilot (1)"),
        "{}{}",
        restored.stdout,
        restored.stderr
    );
    host.restart();
    host.until_healthy("old").await;

    let app = host.client.with("11111111-1111-1111-1111-111111111111");
    let entry = app.get("kv/app/binary").await[0].take();
    assert_eq!((&entry["Value"], &entry["Flags"]), (&json!("AP+A"), &json!(u64::MAX)));
    assert_eq!(app.status("GET", "kv/other", "").await, 403);
    assert_eq!(app.get("acl/token/self").await["Roles"][0]["Name"], "apps");
    assert_eq!(host.client.with("").status("PUT", "acl/bootstrap", "").await, 403);
    let holder = app.get("kv/app/lock").await[0]["Session"].take();
    let session =
        host.client.get(&format!("session/info/{}", holder.as_str().unwrap())).await[0].take();
    assert_eq!((&session["TTL"], &session["NodeChecks"]), (&json!("1h"), &json!(["serfHealth"])));
    let instance = host.client.get("query/db/execute").await["Nodes"][0].take();
    assert_eq!(instance["Service"]["Meta"], json!({"v": "2"}));
    assert_eq!(instance["Checks"][0]["Definition"]["Interval"], "10s");
    assert_eq!(
        Vec::from_iter(
            host.client
                .get("catalog/service/consul")
                .await
                .as_array()
                .unwrap()
                .iter()
                .map(|it| &it["Node"])
        ),
        ["s"]
    );
}

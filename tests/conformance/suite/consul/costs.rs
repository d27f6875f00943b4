//! Sends each route its most expensive permitted request, and the first that each limit refuses.
//!
//! The size of a request is the sum of its bytes, its answer and the data that it changes. It may
//! take 64 MiB plus three times that. Run with `--nocapture` to see each route's size, memory and
//! the longest delay of another client. Only an optimised build on an idle machine gives useful delays.

mod intentions;
mod logins;
mod meter;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::dns::look_up;
use meter::Meter;

const MIB: usize = 1 << 20;
const BODY_BYTES: usize = 512 << 10;
/// A debug build meets every limit, but reads less stored data.
const IS_QUICK: bool = cfg!(debug_assertions);
/// Multiplies the stored data that no limit bounds.
const SCALE: usize = if IS_QUICK { 1 } else { 20 };

fn numbered(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

/// Each counts as 32 bytes more than its length.
fn tags(count: usize, length: usize) -> Value {
    let tag = |number: String| "0".repeat(length.saturating_sub(number.len())) + &number;
    numbered(count, |number| tag(number.to_string()).into())
}

/// The values that take the most memory for their text. Each object counts twice.
fn small_objects(count: usize) -> Value {
    numbered(count, |_| json!({"": 0}))
}

/// A body with as many values as any may have, in a field that no route knows.
fn padded(mut body: Value) -> Value {
    body["Padding"] = small_objects(16_000);
    body
}

fn encoded(text: &str) -> String {
    String::from_iter(text.bytes().map(|byte| format!("%{byte:02x}")))
}

/// A filter with this many large expressions, which accepts every item after it has tried all.
fn filter(field: &str, patterns: usize) -> String {
    let test = format!("{field} not matches `(a?)(b?)[c-d]{{900}}`");
    format!("filter={}", encoded(&vec![test; patterns].join(" and ")))
}

async fn keys(meter: &mut Meter) {
    let step = |verb: &str, key: &str| json!({"KV": {"Verb": verb, "Key": key}});
    let tree = Vec::from_iter((0..1000 * SCALE).map(|number| format!("tree/{number}")));
    meter.fill(tree.iter().map(|key| step("set", key))).await;
    let (long, value) = (format!("kv/tree/{}", "k".repeat(4091)), "v".repeat(BODY_BYTES));
    meter.send(&format!("PUT {long}"), &value).await;
    meter.refused(&format!("PUT {long}k"), "", 400, "4096 bytes").await;
    meter.refused("PUT kv/a", format!("{value}v"), 413, "too large").await;
    meter.send(&format!("GET kv/?recurse&pretty{}", "&a".repeat(254)), "").await;
    meter
        .refused(&format!("GET kv/?recurse&pretty{}", "&a".repeat(255)), "", 400, "256 parameters")
        .await;
    let reads = |trees, gets| {
        json!(
            [vec![step("get-tree", "tree/"); trees], vec![step("get", &long[3..]); gets]].concat()
        )
    };
    meter.send("PUT txn", reads(4, if IS_QUICK { 4 } else { 60 })).await;
    meter.refused("PUT txn", reads(5, 0), 413, "get-tree").await;
    // Short keys, because the limit of the body's size would refuse long ones first.
    meter.refused("PUT txn", json!(vec![step("get", "a"); 129]), 413, "too many operations").await;
    meter
        .refused(
            "PUT txn",
            json!([step("delete-tree", "tree/"), step("get", "none")]),
            409,
            "doesn't exist",
        )
        .await;
    let values = |count: usize| json!([{"KV": {"Verb": "get", "Key": "other"}, "Padding": vec![0; count - 6]}]);
    meter.send("PUT txn", values(32_768)).await;
    meter.refused("PUT txn", values(32_769), 413, "values in the body").await;
    meter.send("DELETE kv/tree/?recurse", "").await;
    meter.count_deleted(tree.concat().len() + long[3..].len() + value.len());
}

fn registration(node: &str, tags: &Value, checks: usize) -> Value {
    let checks = numbered(
        checks,
        |number| json!({"Name": format!("c{number}"), "ServiceID": "tagged", "Status": "passing"}),
    );
    json!({"Node": node, "Address": "192.0.2.1", "Service": {"Service": "tagged", "Tags": tags}, "Checks": checks})
}

async fn catalog_writes(meter: &mut Meter) {
    let register = "PUT catalog/register";
    meter.send(register, registration("a", &tags(1024, 32), 128)).await;
    meter.refused(register, registration("a", &tags(1025, 1), 0), 413, "Too many tags").await;
    meter
        .refused(register, registration("a", &tags(1024, 32), 129), 413, "fewer tags or checks")
        .await;
    let mut only_checks = registration("a", &json!([]), 129);
    only_checks["Service"] = Value::Null;
    meter.refused(register, only_checks, 413, "fewer tags or checks").await;
    meter.send(register, registration("b", &tags(4, 992), 2048)).await;
    meter.refused(register, registration("b", &json!([]), 2049), 413, "Too many checks").await;
    meter.send(register, registration("c", &tags(1, 261_000), 31)).await;
    meter
        .refused(register, registration("c", &tags(1, 262_144), 0), 413, "bytes in a service")
        .await;
    let step = json!({"Check": {"Verb": "set", "Check": {"Node": "c", "Name": "c", "ServiceID": "tagged"}}});
    meter.refused("PUT txn", json!(vec![step; 33]), 413, "fewer tags or checks").await;
    let long = "x".repeat(262_144);
    meter.refused(register, json!({"Node": "d", "Address": long}), 413, "bytes in a node").await;
    meter
        .refused(
            register,
            json!({"Node": "d", "Address": "a", "Check": {"Name": "c", "Notes": long}}),
            413,
            "bytes in a check",
        )
        .await;
    let proxy = json!({"Service": "proxy", "Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "wide", "Config": small_objects(4080)}});
    meter.send(register, json!({"Node": "d", "Address": "a", "Service": proxy})).await;

    // Each check of this node belongs to each of its services.
    let wide = |numbers: std::ops::Range<usize>| {
        let checks = Value::from_iter(
            numbers.map(|it| json!({"Name": format!("c{it}"), "Status": "passing"})),
        );
        json!({"Node": "wide", "Address": "192.0.2.2", "Checks": checks})
    };
    meter.send(register, wide(0..0)).await;
    let service = |number: usize| {
        let name = if number < 10 * SCALE { "wide".to_owned() } else { format!("s{number}") };
        json!({"Service": {"Verb": "set", "Node": "wide", "Service": {"ID": number.to_string(), "Service": name, "Port": number}}})
    };
    meter.fill((0..500 * SCALE).map(service)).await;
    meter.send(register, wide(0..512)).await;
    meter.refused(register, wide(512..513), 413, "checks of a node itself").await;
}

async fn catalog_reads(meter: &mut Meter) {
    for (path, field) in [
        ("catalog/nodes", "Node"),
        ("catalog/node/wide", "ID"),
        ("catalog/node-services/wide", "ID"),
        ("catalog/services", "ServiceID"),
        ("catalog/service/tagged", "ServiceID"),
        ("catalog/connect/wide", "ServiceID"),
        ("health/node/wide", "CheckID"),
        ("health/checks/tagged", "CheckID"),
        ("health/state/any", "CheckID"),
        ("health/service/wide", "Service.ID"),
        ("health/service/tagged", "Service.ID"),
        ("health/connect/wide", "Service.ID"),
    ] {
        let patterns = if IS_QUICK && path != "catalog/nodes" { 1 } else { 32 };
        meter.send(&format!("GET {path}?{}", filter(field, patterns)), "").await;
    }
    for path in ["health/connect/wide", "catalog/node-services/wide"] {
        meter.send(&format!("GET {path}?merge-central-config"), "").await;
    }
    meter.send("GET health/service/wide?filter=Checks.Status==critical", "").await;
    for (expression, reason) in [
        (vec!["Node matches a"; 33].join(" or "), "at most 32"),
        (format!("Node matches `{}`", "()".repeat(65)), "at most 32"),
        ("Node matches `(a{100}){100}`".to_owned(), "size limit"),
        (format!("Node == {}", "a".repeat(4089)), "4096 bytes"),
    ] {
        meter
            .refused(&format!("GET catalog/nodes?filter={}", encoded(&expression)), "", 500, reason)
            .await;
    }
    let port = meter.agents.dns_ports[0];
    for question in [
        "wide.service.consul SRV tcp",
        "wide.node.consul ANY",
        "9.2.0.192.in-addr.arpa PTR",
        "consul NS",
    ] {
        meter
            .measure(format!("DNS {question}"), async {
                look_up(port, question).await.concat().len()
            })
            .await;
    }
}

async fn sessions(meter: &mut Meter) {
    let session = |checks: usize, name: usize| {
        let checks = numbered(checks, |number| format!("c{}", number % 2048).into());
        json!({"Node": "b", "Name": "n".repeat(name), "NodeChecks": checks})
    };
    let id = meter.create("PUT session/create", session(2048, 200_000), "ID").await;
    meter.refused("PUT session/create", session(2049, 0), 413, "Too many checks").await;
    meter.refused("PUT session/create", session(0, 262_144), 413, "bytes in a session").await;
    let lock =
        |number| json!({"KV": {"Verb": "lock", "Key": format!("locks/{number}"), "Session": id}});
    meter.fill((0..250 * SCALE).map(lock)).await;
    for request in [
        "PUT session/renew/$",
        "GET session/info/$",
        "GET session/node/b",
        "GET session/list",
        "PUT session/destroy/$",
    ] {
        meter.send(&request.replace('$', &id), "").await;
    }
}

async fn agent(meter: &mut Meter) {
    let register = "PUT agent/service/register";
    let check = json!({"TTL": "1h", "Status": "passing"});
    let service = |tags: Value, checks: usize| json!({"Name": "own", "Tags": tags, "Checks": vec![&check; checks]});
    meter.send(register, service(tags(4, 992), 2048)).await;
    meter.refused(register, service(json!([]), 2049), 413, "Too many checks").await;
    meter.refused(register, service(tags(4, 993), 0), 413, "fewer tags or checks").await;
    meter
        .refused(register, json!({"Name": "a", "Tags": tags(1025, 1)}), 413, "Too many tags")
        .await;
    let nested = json!({"Name": "a", "Proxy": {"Config": small_objects(4096)}});
    meter.refused(register, nested, 413, "values in a service").await;
    // Each number grows to 18 bytes when it is stored.
    let growing = format!(
        r#"{{"Name": "a", "Tags": {}, "Proxy": {{"a": [{}]}}}}"#,
        tags(1, 150_000),
        vec!["9e15"; 8000].join(",")
    );
    meter.refused(register, growing, 413, "bytes in a service").await;
    meter
        .send(
            register,
            json!({"Name": "own", "ID": "proxy", "Proxy": {"Config": small_objects(4080)}}),
        )
        .await;
    let noted =
        |name: &str, bytes: usize| json!({"Name": name, "TTL": "1h", "Notes": "n".repeat(bytes)});
    let register = "PUT agent/check/register";
    meter.refused(register, noted("c", 262_144), 413, "bytes in a check").await;
    meter
        .refused(
            register,
            json!({"Name": "c", "TTL": "1h", "ServiceID": "own"}),
            413,
            "fewer tags or checks",
        )
        .await;
    if IS_QUICK {
        meter
            .send("PUT agent/service/register?replace-existing-checks", service(tags(4, 992), 64))
            .await;
    }
    meter.send(register, noted("c", 261_000)).await;
    let note = "n".repeat(60_000);
    for request in
        ["pass", "warn", "fail"].map(|it| format!("PUT agent/check/{it}/service:own:1?note={note}"))
    {
        meter.send(&request, "").await;
    }
    meter
        .send(
            "PUT agent/check/update/c",
            padded(json!({"Status": "passing", "Output": "o".repeat(400_000)})),
        )
        .await;
    meter.send(&format!("GET agent/services?{}", filter("ID", 32)), "").await;
    meter.send(&format!("GET agent/checks?{}", filter("Status", 1)), "").await;
    meter.send("GET agent/service/proxy?pretty", "").await;
    meter.expect("GET agent/health/service/id/own", "", 503).await;
    meter.expect("GET agent/health/service/name/own", "", 503).await;
    meter.send(&format!("PUT agent/service/maintenance/proxy?enable=1&reason={note}"), "").await;
    meter.send(&format!("PUT agent/maintenance?enable=1&reason={note}"), "").await;
    meter.send("PUT agent/reload", "").await;
    meter.send("PUT agent/check/deregister/c", "").await;
}

/// Fills the agent's file to its limit, at which a small change costs the most.
async fn full_agent(meter: &mut Meter) {
    meter.send("PUT agent/service/deregister/own", "").await;
    // Each check repeats the name of the service four times.
    let named = |letter: &str, checks: usize| json!({"Name": letter.repeat(4000), "Checks": vec![json!({"TTL": "1h"}); checks]});
    meter.send("PUT agent/service/register", named("a", 990)).await;
    meter.count_rest().await;
    meter.refused("PUT agent/service/register", named("b", 30), 413, "of this agent").await;
    if !IS_QUICK {
        meter.send("PUT agent/maintenance?enable=0", "").await;
    }
    meter.send(&format!("PUT agent/service/deregister/{}", "a".repeat(4000)), "").await;
}

async fn certificates(meter: &mut Meter) {
    let configure = "PUT connect/ca/configuration";
    let options = |options: Value| json!({"Provider": "consul", "Config": options});
    meter.send(configure, padded(options(json!({"PrivateKeyBits": 384})))).await;
    meter.refused(configure, options(json!({"RootCert": "c".repeat(500_000)})), 400, "8 KiB").await;
    for _ in 0..5 {
        meter.send("PUT connect/ca/rotate", "").await;
    }
    meter.refused("PUT connect/ca/rotate", "", 400, "too many earlier roots").await;
    let leaf = format!("agent/connect/ca/leaf/{}", "n".repeat(256));
    for path in ["connect/ca/roots", "connect/ca/configuration", "agent/connect/ca/roots", &leaf] {
        meter.send(&format!("GET {path}?pretty"), "").await;
    }
    meter.refused(&format!("GET {leaf}n"), "", 400, "256 bytes").await;
}

async fn events(meter: &mut Meter) {
    let pattern = encoded(&format!("{}[a-z]{{0,500}}", "()".repeat(21)));
    let fire = format!("PUT event/fire/e?node={pattern}&service={pattern}&tag={pattern}");
    for _ in 0..(13 * SCALE).min(256) {
        meter.root.exchange(&fire, b"").await;
    }
    meter.send(&fire, "p".repeat(512)).await;
    meter.refused(&fire, "p".repeat(513), 413, "too large").await;
    meter
        .refused(
            &format!("PUT event/fire/e?node={}", encoded("(a{500}){500}")),
            "",
            500,
            "size limit",
        )
        .await;
    meter.send("GET event/list", "").await;
}

async fn policies(meter: &mut Meter) -> Vec<Value> {
    // The blocks that take the most memory for their text, in a resource without effect.
    let nested = |parts: usize| {
        let block = |number| format!("peering {number}{}{{}}", " a".repeat(14));
        String::from_iter((0..parts / 16).map(block)) + &" query=1".repeat(parts % 16)
    };
    let id = meter
        .create("PUT acl/policy", json!({"Name": "nested", "Rules": nested(65_536)}), "ID")
        .await;
    meter
        .refused(
            "PUT acl/policy",
            json!({"Name": "a", "Rules": nested(65_537)}),
            500,
            "65536 parts",
        )
        .await;
    meter
        .send(
            &format!("PUT acl/policy/{id}"),
            json!({"Name": "nested", "Rules": "query=1 ".repeat(65_000)}),
        )
        .await;
    meter.send(&format!("GET acl/policy/{id}"), "").await;
    meter.send(&format!("DELETE acl/policy/{id}"), "").await;
    let mut links = Vec::new();
    for number in 0..9 {
        // Short rules are the most expensive. A debug build gets fewer and longer ones.
        let width = if IS_QUICK { 970 } else { 10 };
        let rule = |it| format!("key_prefix {number}-{it:0width$}{{policy=\"read\"}}");
        let rules = String::from_iter((0..515_000 / (rule(0).len() + 2)).map(rule));
        let name = format!("large{number}");
        meter.send("PUT acl/policy", json!({"Name": name, "Rules": rules})).await;
        links.push(json!({"Name": name}));
    }
    meter.send("GET acl/policies", "").await;
    links
}

async fn tokens(meter: &mut Meter) {
    let links = policies(meter).await;
    let identities = |count| numbered(count, |it| json!({"ServiceName": format!("{it:0200}")}));
    let role = |name: &str, count| json!({"Name": name, "Policies": links[..8], "ServiceIdentities": identities(count)});
    let id = meter.create("PUT acl/role", role("r", 504), "ID").await;
    meter.refused("PUT acl/role", role("s", 505), 413, "policies, roles and identities").await;
    meter
        .refused(
            "PUT acl/role",
            json!({"Name": "s", "Description": "d".repeat(131_072)}),
            413,
            "bytes in a token or role",
        )
        .await;
    meter.send(&format!("PUT acl/role/{id}"), role("r", 504)).await;
    meter.send(&format!("GET acl/role/{id}"), "").await;
    let role_count = (4 * SCALE).min(64);
    for number in 0..role_count {
        meter.root.put("acl/role", role(&format!("r{number}"), 504)).await;
    }
    meter.send("GET acl/roles", "").await;
    let roles = |count| numbered(count, |it| json!({"Name": format!("r{}", it % role_count)}));
    let token = json!({"Roles": roles(64), "ServiceIdentities": identities(448)});
    let accessor = meter.create("PUT acl/token", &token, "AccessorID").await;
    meter.refused("PUT acl/token", json!({"Roles": roles(65)}), 413, "Too many roles").await;
    meter
        .refused(
            "PUT acl/token",
            json!({"Description": "d".repeat(131_072)}),
            413,
            "bytes in a token or role",
        )
        .await;
    meter.send(&format!("PUT acl/token/{accessor}"), &token).await;
    meter.send("GET acl/tokens", "").await;
    let secret = meter.create(&format!("GET acl/token/{accessor}"), "", "SecretID").await;
    let holder = meter.root.with(&secret);
    meter.send_as(&holder, "GET acl/token/self", b"", 200).await;
    meter.send_as(&holder, "GET kv/?recurse", b"", 404).await;
    meter.send(&format!("PUT acl/token/{accessor}"), json!({"Policies": links})).await;
    meter.send_as(&holder, "GET acl/token/self", b"", 403).await;
    meter.send(&format!("DELETE acl/token/{accessor}"), "").await;
    meter.send(&format!("DELETE acl/role/{id}"), "").await;
}

/// A template with the most variables, for the longest name.
async fn queries(meter: &mut Meter) {
    let query = json!({
        "Template": {"Type": "name_prefix_match", "Regexp": "(.*){60}"},
        "Service": {"Service": "wide", "Tags": vec!["!${name.full}"; 900]},
    });
    let id = meter.create("POST query", &query, "ID").await;
    meter.send(&format!("PUT query/{id}"), &query).await;
    meter.send("GET query", "").await;
    for action in ["execute", "explain"] {
        meter.send(&format!("GET query/{}/{action}", "n".repeat(255)), "").await;
    }
    meter.send(&format!("DELETE query/{id}"), "").await;
    meter
        .send(
            "POST acl/templated-policy/preview/builtin/node",
            json!({"Name": "n".repeat(500_000)}),
        )
        .await;
}

/// The routes whose work depends on neither the request nor the data.
async fn constant(meter: &mut Meter) {
    let reads = "catalog/datacenters agent/self agent/host agent/metrics agent/members status/leader \
        status/peers coordinate/datacenters coordinate/nodes operator/raft/configuration \
        operator/autopilot/state operator/usage \
        operator/autopilot/configuration operator/autopilot/health acl/replication agent/version \
        acl/templated-policies acl/templated-policy/name/builtin/node";
    for path in reads.split(' ') {
        meter.send(&format!("GET {path}?pretty"), "").await;
    }
    for (request, status) in [
        ("GET coordinate/node/m0", 404),
        ("GET agent/monitor?loglevel=none", 400),
        ("PUT agent/join/127.0.0.1", 200),
        ("PUT agent/force-leave/m0", 200),
        ("DELETE operator/raft/peer?id=none", 500),
        ("POST operator/raft/transfer-leader", 500),
        ("PUT acl/bootstrap", 403),
    ] {
        meter.expect(request, "", status).await;
    }
    meter
        .send(
            "PUT operator/autopilot/configuration",
            padded(json!({"RedundancyZoneTag": "t".repeat(400_000)})),
        )
        .await;
    meter.send("PUT agent/token/agent", padded(json!({}))).await;
    meter.expect("POST acl/login", padded(json!({"AuthMethod": "etcd"})), 400).await;
}

/// A small archive with right checksums, whose state announces one row and then has only zeros.
fn inflating_archive() -> Vec<u8> {
    let state = [b"quorate registry\n\x01\x01", &vec![0; 96 * MIB][..]].concat();
    let sum = |bytes| hex::encode(Sha256::digest(bytes));
    let sums = format!("{}  meta.json\n{}  state.bin\n", sum(&b"{}"[..]), sum(&state));
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (name, bytes) in
        [("meta.json", &b"{}"[..]), ("state.bin", &state), ("SHA256SUMS", sums.as_bytes())]
    {
        let mut header = tar::Header::new_ustar();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, bytes).unwrap();
    }
    archive.into_inner().unwrap().finish().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn no_permitted_request_exceeds_its_memory() {
    let mut meter = Meter::start().await;
    keys(&mut meter).await;
    catalog_writes(&mut meter).await;
    sessions(&mut meter).await;
    if IS_QUICK {
        meter.send("PUT catalog/deregister", json!({"Node": "b"})).await;
        meter.send("PUT catalog/deregister", json!({"Node": "c"})).await;
    }
    catalog_reads(&mut meter).await;
    agent(&mut meter).await;
    certificates(&mut meter).await;
    events(&mut meter).await;
    intentions::intentions(&mut meter).await;
    intentions::defaults(&mut meter).await;
    full_agent(&mut meter).await;
    logins::measure(&mut meter).await;
    tokens(&mut meter).await;
    queries(&mut meter).await;
    constant(&mut meter).await;
    let archive = meter.expect("GET snapshot", "", 200).await;
    meter.send_as(&meter.root.clone(), "PUT snapshot", &archive, 200).await;
    let refusal =
        meter.send_as(&meter.root.clone(), "PUT snapshot", &inflating_archive(), 500).await;
    assert!(String::from_utf8_lossy(&refusal).contains("malformed"));
    for node in ["a", "b", "c", "wide"] {
        meter.send("PUT catalog/deregister", padded(json!({"Node": node}))).await;
    }
    // The only member stops at this request, so only its refusal can be measured.
    meter.send_as(&meter.root.with("anonymous"), "PUT agent/leave", b"", 403).await;

    meter.finish();
}

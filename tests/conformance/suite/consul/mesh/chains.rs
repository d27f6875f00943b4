//! Generated entries, and the chains that they give, beside Consul 1.8.7.

use std::path::Path;

use quorate_fuzz::Random;
use serde_json::{Map, Value, json};
use testkit::process::{free_port, program};
use testkit::server::Server;

use crate::consul::Client;
use crate::consul::fleet::Host;
use crate::number;

const CHANGES: usize = 40;
const TCP: &str = r#"{"OverrideProtocol": "tcp"}"#;
const KINDS: [&str; 7] = [
    "ingress-gateway",
    "terminating-gateway",
    "service-router",
    "service-splitter",
    "service-resolver",
    "service-defaults",
    "proxy-defaults",
];

struct Generator {
    random: Random,
    services: [String; 4],
}

impl Generator {
    fn service(&mut self) -> String {
        self.random.pick(&self.services)
    }

    fn reference(&mut self) -> Value {
        let service =
            if self.random.pick(&[true, true, false]) { self.service() } else { String::new() };
        json!({"Service": service, "ServiceSubset": self.random.pick(&["", "", "", "v1", "v2"])})
    }

    fn one_of(&mut self, choices: &[Value]) -> Value {
        self.random.pick(choices)
    }

    fn resolver(&mut self) -> Value {
        let both = json!({"v1": {"Filter": "Service.Meta.v == 1"}, "v2": {"OnlyPassing": true}});
        let (mut redirect, mut other) = (self.reference(), self.reference());
        redirect["Datacenter"] = self.random.pick(&["", "", "dc1"]).into();
        other["Datacenters"] = self.one_of(&[json!([]), json!([]), json!(["dc1"])]);
        let failover = json!({self.random.pick(&["*", "*", "v1"]): other});
        let subsets =
            [both.clone(), both.clone(), both, json!({"v1": {}}), json!({}), json!({"V 1": {}})];
        json!({
            "Subsets": self.one_of(&subsets),
            "DefaultSubset": self.random.pick(&["", "", "v1", "v2"]),
            "ConnectTimeout": self.one_of(&[json!("0s"), json!("90s"), json!(2_000_000_000)]),
            "Redirect": self.one_of(&[Value::Null, Value::Null, Value::Null, redirect]),
            "Failover": self.one_of(&[Value::Null, Value::Null, failover]),
        })
    }

    fn splitter(&mut self) -> Value {
        let choices: [&[f64]; 7] = [
            &[100.0],
            &[90.0, 10.0],
            &[0.0, 100.0],
            &[33.333, 66.667],
            &[50.0, 25.0, 25.0],
            &[60.0, 30.0],
            &[],
        ];
        let splits = self.random.pick(&choices).iter().map(|&weight| {
            let mut split = self.reference();
            split["Weight"] = self.one_of(&[weight.into(), weight.to_string().into()]);
            split
        });
        json!({"Splits": Vec::from_iter(splits)})
    }

    fn route(&mut self) -> Value {
        let conditions = self.one_of(&[
            json!({"PathPrefix": "/a"}),
            json!({"PathExact": "/b", "Methods": ["get", "PUT"]}),
            json!({"PathRegex": "/[a-z]+", "QueryParam": [{"Name": "q", "Exact": "1"}]}),
            json!({"PathPrefix": "/", "Header": [{"Name": "h", "Suffix": "s", "Invert": true}]}),
            json!({"PathPrefix": "/c", "Header": [{"Name": "h", "Present": true}]}),
            json!({"PathPrefix": "/d", "PathExact": "/d"}),
            json!({"Header": [{"Name": "h"}]}),
        ]);
        let mut destination = self.reference();
        destination["PrefixRewrite"] = self.random.pick(&["", "", "/new"]).into();
        destination["RequestTimeout"] = self.random.pick(&["0s", "1500ms"]).into();
        destination["NumRetries"] = self.one_of(&[json!(0), json!(3), json!("3")]);
        json!({"Match": {"HTTP": conditions}, "Destination": destination})
    }

    fn listener(&mut self) -> Value {
        let protocol = self.random.pick(&["", "tcp", "http", "http", "HTTP", "udp"]);
        let hosts = [
            json!([]),
            json!([]),
            json!([]),
            json!(["a.example:1", "*.b"]),
            json!(["*"]),
            json!(["a.*"]),
        ];
        let first = self.random.pick(&[0, 1, 2]);
        let services = (0..self.random.pick(&[0, 1, 1, 1, 1, 2])).map(|offset| {
            json!({
                "Name": self.services[first + offset].clone(), "Hosts": self.one_of(&hosts),
            })
        });
        let services = Vec::from_iter(services);
        json!({"Port": self.random.pick(&[1, 2, 3, 4]), "Protocol": protocol, "Services": services})
    }

    fn entry(&mut self, kind: &str, name: &str) -> Value {
        let count = self.random.pick(&[0, 1, 1, 2]);
        let protocol = self.random.pick(&["http", "http", "http", "http", "grpc", "tcp"]);
        let mut entry = match kind {
            "proxy-defaults" => json!({"Config": {"protocol": protocol}}),
            "service-defaults" => json!({"Protocol": protocol}),
            "service-resolver" => self.resolver(),
            "service-splitter" => self.splitter(),
            "service-router" => json!({"Routes": Vec::from_iter((0..count).map(|_| self.route()))}),
            "ingress-gateway" => json!({
                "TLS": {"Enabled": self.random.pick(&[false, true])},
                "Listeners": Vec::from_iter((0..count).map(|_| self.listener())),
            }),
            _ => {
                let files = [
                    json!({}),
                    json!({"CAFile": "a", "SNI": "b"}),
                    json!({"CAFile": "a", "CertFile": "b", "KeyFile": "c"}),
                    json!({"CertFile": "b"}),
                ];
                let mut links = Vec::from_iter((0..count).map(|_| self.one_of(&files)));
                links.iter_mut().for_each(|link| link["Name"] = self.service().into());
                json!({"Services": links})
            }
        };
        (entry["Kind"], entry["Name"]) = (kind.into(), name.into());
        entry
    }
}

/// Removes what differs between any two clusters, and what later versions of Consul have added.
fn comparable(value: &Value) -> Value {
    let name = |text: &str| {
        text.split(".internal.").next().unwrap_or_default().replace(".default.default", ".default")
    };
    match value {
        Value::Object(fields) => {
            let mut kept =
                Map::from_iter(fields.iter().map(|(key, field)| (name(key), comparable(field))));
            let mut dropped = vec!["CreateIndex", "ModifyIndex", "Partition", "Namespace"];
            dropped.extend(kept.contains_key("StartNode").then_some("Default"));
            // Each program has its own digest.
            kept.entry("CustomizationHash").and_modify(|digest| *digest = true.into());
            dropped.extend(kept.contains_key("SNI").then_some("ConnectTimeout"));
            let is_empty =
                |field: &Value| [json!(null), json!({}), json!([]), json!(0.0)].contains(field);
            kept.retain(|key, field| !dropped.contains(&key.as_str()) && !is_empty(field));
            kept.into()
        }
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::String(text) => name(text).into(),
        Value::Number(number) => number.as_f64().into(),
        other => other.clone(),
    }
}

/// Consul computes nested weights with floats, and in no fixed order.
fn agrees(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            one.keys().eq(other.keys())
                && one.values().zip(other.values()).all(|(one, other)| agrees(one, other))
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| agrees(one, other))
        }
        _ => {
            one == other
                || one
                    .as_f64()
                    .zip(other.as_f64())
                    .is_some_and(|(one, other)| (one - other).abs() < 0.025)
        }
    }
}

struct Both {
    consul: Client,
    ours: Client,
    history: String,
}

impl Both {
    async fn compare(&self, method: &str, path: &str, body: &str) {
        let (expected, found) =
            tokio::join!(self.consul.ask(method, path, body), self.ours.ask(method, path, body));
        let [one, other] = [&expected, &found]
            .map(|it| comparable(&serde_json::from_str(&it.body).unwrap_or_default()));
        let is_none = |value: &Value| value.is_null() || *value == json!([]);
        let is_same = expected.status == found.status
            && (agrees(&one, &other) || (is_none(&one) && is_none(&other)));
        assert!(
            is_same,
            "{}{method} {path} {body}\nConsul: {}\nours: {}",
            self.history, expected.body, found.body
        );
    }

    /// Returns whether both have accepted it.
    async fn change(&mut self, method: &str, path: &str, body: &str, services: &[String]) -> bool {
        let (expected, found) =
            tokio::join!(self.consul.ask(method, path, body), self.ours.ask(method, path, body));
        self.history += &format!(
            "{method} {path} {body}\n  Consul: {}\n  ours: {}\n",
            expected.body.trim(),
            found.body
        );
        if expected.status == found.status {
            return found.status == 200;
        }
        // Consul checks only the chains that name the changed service, and so can break another.
        let mut is_broken = false;
        for service in services {
            // Nor does it check the chain of a caller with TCP.
            for overrides in ["{}", TCP] {
                let path = format!("discovery-chain/{service}");
                is_broken |= self.consul.status("POST", &path, overrides).await == 500;
            }
        }
        // Nor does it check gateways for `proxy-defaults`. It then refuses their own entries.
        for gateway in self.consul.get("config/ingress-gateway").await.as_array().unwrap() {
            is_broken |= self.consul.status("PUT", "config", &gateway.to_string()).await == 500;
        }
        assert!(expected.status == 200 && is_broken, "{}", self.history);
        self.history += "BROKEN";
        false
    }
}

async fn start_consul(server: &mut Server) -> Client {
    let [http, rpc, lan] = [(); 3].map(|()| free_port());
    let ports = format!(
        "ports {{ http = {http}, server = {rpc}, serf_lan = {lan}, serf_wan = -1, dns = -1, grpc = -1 }}"
    );
    let mut command = program(Path::new("consul"));
    server.spawn(command.args([
        "agent",
        "-dev",
        "-log-level=err",
        "-hcl",
        &ports,
        "-hcl",
        "disable_update_check = true",
    ]));
    let client = Client::at(http);
    client.until("connect/ca/roots", "/Roots/0/Active", true).await;
    client
}

/// Returns how many changes were accepted, and how many refused.
async fn play(both: &mut Both, seed: u64) -> [usize; 2] {
    let services = ["a", "b", "c", "d"].map(|name| format!("{name}{seed}"));
    let (mut generator, mut counts) =
        (Generator { random: Random::new(seed), services: services.clone() }, [0; 2]);
    both.history = format!("seed {seed}\n");
    for step in 0..CHANGES {
        let kind = if step == 0 {
            KINDS[6]
        } else {
            KINDS[generator.random.pick(&[0, 1, 2, 2, 3, 3, 3, 4, 4, 4, 4, 5, 6])]
        };
        let name = match kind {
            "proxy-defaults" => "global".to_owned(),
            "ingress-gateway" | "terminating-gateway" => format!("{kind}{seed}"),
            _ => generator.service(),
        };
        let path = format!("config/{kind}/{name}");
        let is_accepted = match generator.random.pick(&[0, 1, 2, 3, 4, 5]) {
            0 => both.change("DELETE", &path, "", &services).await,
            _ => {
                both.change("PUT", "config", &generator.entry(kind, &name).to_string(), &services)
                    .await
            }
        };
        if both.history.ends_with("BROKEN") {
            break;
        }
        counts[usize::from(!is_accepted)] += 1;
        both.compare("GET", &path, "").await;
        both.compare("GET", &format!("catalog/gateway-services/{name}"), "").await;
        for service in &services {
            both.compare("GET", &format!("discovery-chain/{service}"), "").await;
            both.compare("POST", &format!("discovery-chain/{service}"), TCP).await;
        }
    }
    counts
}

#[tokio::test]
#[ignore = "needs Consul: cargo xtask consul-differential"]
async fn a_real_consul_has_the_same_entries_and_chains() {
    let (first, count) =
        (number("QUORATE_SEED", 1) as u64, number("QUORATE_SEQUENCES", 100) as u64);
    let (mut server, mut totals) = (Server::new("consul"), [0; 2]);
    for seed in first..first + count {
        // The entries of one sequence would hold the global protocol of the next.
        let (consul, host) = tokio::join!(start_consul(&mut server), Host::alone(""));
        let counts =
            play(&mut Both { consul, ours: host.client.clone(), history: String::new() }, seed)
                .await;
        totals = [totals[0] + counts[0], totals[1] + counts[1]];
    }
    assert!(totals.iter().all(|&total| total as u64 >= count), "a one-sided generator: {totals:?}");
    println!("{count} sequences: both accepted {} changes, and refused {}", totals[0], totals[1]);
}

//! Draws sequences of requests on a few keys, sessions, nodes and services, so that they interact.

use quorate_fuzz::Random;
use serde_json::{Value, json};

use super::BEGIN;

const STEPS: usize = 30;
const SESSIONS_MAX: usize = 4;
const NODES: [&str; 2] = ["x1", "x2"];
const IDS: [&str; 2] = ["w1", "w2"];
const NAMES: [&str; 2] = ["web", "db"];
const STATUSES: [&str; 4] = ["passing", "passing", "warning", "critical"];

struct Generator {
    random: Random,
    /// Lock delays outlive a sequence, so each has keys of its own.
    prefix: String,
    sessions: usize,
}

/// The requests of a seed. The last ones remove everything that the others have created.
pub(super) fn sequence(seed: u64) -> Vec<String> {
    let mut generator =
        Generator { random: Random::new(seed), prefix: format!("q{seed}/"), sessions: 0 };
    let mut requests = vec![BEGIN.to_owned(), generator.session(), generator.register()];
    for _ in 0..STEPS {
        // Each sequence prefers one part of the API.
        let part = if generator.random.below(4) == 0 {
            generator.random.below(3)
        } else {
            seed as usize % 3
        };
        requests
            .push([Generator::keys, Generator::catalog, Generator::agent][part](&mut generator));
    }
    requests.extend([
        format!("GET kv/{}?recurse", generator.prefix),
        "GET session/list".to_owned(),
        "GET health/state/any".to_owned(),
    ]);
    requests
        .extend((0..generator.sessions).map(|number| format!("PUT session/destroy/$s{number}")));
    requests.extend(NODES.map(|node| format!("PUT catalog/deregister {}", json!({"Node": node}))));
    requests.extend(IDS.map(|id| format!("PUT agent/service/deregister/{id}")));
    requests.extend([
        "PUT agent/check/deregister/c1".to_owned(),
        "PUT agent/maintenance?enable=false".to_owned(),
    ]);
    requests.push(format!("DELETE kv/{}?recurse", generator.prefix));
    requests
}

impl Generator {
    fn pick(&mut self, texts: &[&'static str]) -> &'static str {
        texts[self.random.below(texts.len())]
    }

    /// An object in which each field is missing half of the time.
    fn with_some(&mut self, mut object: Value, optional: &Value) -> Value {
        for (name, field) in optional.as_object().unwrap() {
            if self.random.below(2) == 0 {
                object[name] = field.clone();
            }
        }
        object
    }

    fn key(&mut self) -> String {
        self.prefix.clone() + self.pick(&["a", "a", "a/b", "a/c/d", "ab", "B"])
    }

    fn session_id(&mut self) -> String {
        format!("$s{}", self.random.below(self.sessions + 1))
    }

    fn session(&mut self) -> String {
        if self.sessions == SESSIONS_MAX {
            return format!("PUT session/renew/{}", self.session_id());
        }
        self.sessions += 1;
        let optional =
            json!({"Name": "s", "TTL": "1h", "Behavior": self.pick(&["release", "delete"])});
        let mut session = json!({"LockDelay": self.pick(&["0s", "0s", "60s"])});
        if self.sessions > 1 && self.random.below(2) == 0 {
            session["Node"] = self.pick(&["x1", "x2", "n1"]).into();
            session[self.pick(&["Checks", "NodeChecks"])] =
                self.random.choose(&[json!([]), json!(["c1"])]).clone();
        }
        format!("PUT session/create {}", self.with_some(session, &optional))
    }

    fn keys(&mut self) -> String {
        let (key, session, value) = (self.key(), self.session_id(), self.pick(&["", "1", "2"]));
        match self.random.below(20) {
            0..=3 => format!(
                "PUT kv/{key}{} {value}",
                self.pick(&["", "", "?flags=7", "?cas=0", "?cas=$i"])
            ),
            4..=6 => format!("PUT kv/{key}?acquire={session} {value}"),
            7 => format!("PUT kv/{key}?release={session} {value}"),
            8..=9 => {
                format!("DELETE kv/{key}{}", self.pick(&["", "?recurse", "?cas=0", "?cas=$i"]))
            }
            10..=13 => format!(
                "GET kv/{key}{}",
                self.pick(&["", "", "?raw", "?recurse", "?keys", "?keys&separator=/"])
            ),
            14 => self.session(),
            15 => format!("PUT session/{}/{session}", self.pick(&["destroy", "destroy", "renew"])),
            16 => format!("GET session/{}", self.pick(&["list", "info/$s0", "node/x1", "node/n1"])),
            _ => {
                let steps = Vec::from_iter((0..=self.random.below(3)).map(|_| self.key_step()));
                format!("PUT txn {}", json!(steps).to_string().replace("\"$i\"", "$i"))
            }
        }
    }

    fn key_step(&mut self) -> Value {
        let verb = self.pick(&[
            "set",
            "set",
            "set",
            "cas",
            "lock",
            "unlock",
            "get",
            "get-tree",
            "check-index",
            "check-session",
            "check-not-exists",
            "delete",
            "delete-tree",
            "delete-cas",
        ]);
        let step = json!({"Verb": verb, "Key": self.key()});
        let optional = json!({"Value": self.pick(&["MQ==", "Mg=="]), "Flags": 7, "Index": "$i"});
        let mut step = self.with_some(step, &optional);
        if verb.ends_with("lock") || verb == "check-session" {
            step["Session"] = self.session_id().into();
        }
        json!({"KV": step})
    }

    fn service(&mut self, name_field: &str) -> Value {
        // Consul's agent keeps the old name in the checks of a renamed service.
        let (id, name) = (self.random.below(2), self.random.below(2));
        let service =
            json!({"ID": IDS[id], name_field: NAMES[if name_field == "Name" { id } else { name }]});
        let optional = json!({
            "Tags": [self.pick(&["v1", "V1", "v2"])], "Port": 80, "Address": self.pick(&["10.0.0.9", "::1", "h.example"]),
            "Meta": {"k": self.pick(&["a", "b"])}, "Weights": {"Passing": 3, "Warning": 2},
        });
        self.with_some(service, &optional)
    }

    fn check(&mut self) -> Value {
        let check = json!({"CheckID": self.pick(&["c1", "c2"]), "Status": self.pick(&STATUSES)});
        let optional =
            json!({"Name": "c", "Notes": "n", "Output": "o", "ServiceID": self.pick(&IDS)});
        self.with_some(check, &optional)
    }

    fn register(&mut self) -> String {
        let node = json!({"Node": self.pick(&NODES), "Address": self.pick(&["10.0.0.1", "10.0.0.2"]), "Service": self.service("Service")});
        let optional = json!({"NodeMeta": {"zone": self.pick(&["a", "b"])}, "SkipNodeUpdate": true, "Check": self.check()});
        format!("PUT catalog/register {}", self.with_some(node, &optional))
    }

    fn catalog(&mut self) -> String {
        let (node, id) = (self.pick(&NODES), self.pick(&IDS));
        match self.random.below(12) {
            0..=2 => self.register(),
            3 => {
                let optional = json!({"ServiceID": id, "CheckID": self.pick(&["c1", "c2"])});
                format!(
                    "PUT catalog/deregister {}",
                    self.with_some(json!({"Node": node}), &optional)
                )
            }
            4 => self.session(),
            5 => {
                let (verb, mut check) = (self.pick(&["get", "set", "delete"]), self.check());
                check["Node"] = node.into();
                let steps = [
                    json!({"Node": {"Verb": verb, "Node": {"Node": node, "Address": "10.0.0.3"}}}),
                    json!({"Service": {"Verb": verb, "Node": node, "Service": self.service("Service")}}),
                    json!({"Check": {"Verb": verb, "Check": check}}),
                ];
                format!("PUT txn [{}]", self.random.choose(&steps))
            }
            _ => self.read(),
        }
    }

    fn read(&mut self) -> String {
        let (node, name) = (self.pick(&["x1", "x2", "n1"]), self.pick(&NAMES));
        let selection = self.pick(&["", "", "?tag=v1", "?node-meta=zone:a"]);
        let path = match self.random.below(9) {
            0 => format!(
                "catalog/nodes{}",
                self.pick(&["", "?node-meta=zone:a", "?filter=Meta.zone==b"])
            ),
            1 => format!("catalog/node/{node}"),
            2 => "catalog/services".to_owned(),
            3 => format!("catalog/service/{name}{selection}"),
            4 => format!("health/node/{node}"),
            5 => format!("health/checks/{name}"),
            6 => format!("health/state/{}", self.pick(&["any", "passing", "warning", "critical"])),
            7 => format!("health/service/{name}{selection}"),
            _ => format!(
                "health/service/{name}{}",
                self.pick(&[
                    "?passing",
                    "?filter=Service.Port==80",
                    "?filter=Checks.Status==warning"
                ])
            ),
        };
        format!("GET {path}")
    }

    fn agent(&mut self) -> String {
        let (id, enable) = (self.pick(&IDS), self.pick(&["true", "false"]));
        match self.random.below(16) {
            0..=2 => {
                let (service, check) =
                    (self.service("Name"), json!({"TTL": "1h", "Status": self.pick(&STATUSES)}));
                let query = self.pick(&["", "?replace-existing-checks"]);
                format!(
                    "PUT agent/service/register{query} {}",
                    self.with_some(service, &json!({"Check": check}))
                )
            }
            3 => format!("PUT agent/service/deregister/{id}"),
            4 => {
                let check = json!({"Name": "c1", "TTL": "1h", "Status": self.pick(&STATUSES)});
                format!(
                    "PUT agent/check/register {}",
                    self.with_some(check, &json!({"ServiceID": id, "Notes": "n"}))
                )
            }
            5 => format!("PUT agent/check/deregister/{}", self.pick(&["c1", "service:w1"])),
            6..=7 => format!(
                "PUT agent/check/{}/{}",
                self.pick(&["pass", "warn", "fail"]),
                self.pick(&["c1", "service:w1", "service:w2"])
            ),
            8 => format!("PUT agent/service/maintenance/{id}?enable={enable}&reason=r"),
            9 => format!("PUT agent/maintenance?enable={enable}"),
            10 => format!(
                "GET agent/{}",
                self.pick(&[
                    "services",
                    "checks",
                    "service/w1",
                    "health/service/id/w1?format=text",
                    "health/service/name/web?format=text"
                ])
            ),
            11 => self.session(),
            _ => self.read(),
        }
    }
}

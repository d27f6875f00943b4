//! Writes answers so that those of two servers can be compared.
//! `docs/consul/compatibility.md` lists what that hides.

use std::collections::BTreeMap;

use serde_json::Value;

use super::super::Client;

const HEADERS: [&str; 8] = [
    "allow",
    "location",
    "content-type",
    "content-security-policy",
    "x-consul-knownleader",
    "x-consul-lastcontact",
    "x-consul-effective-consistency",
    "x-consul-reason",
];
/// Errors whose rest comes from the server's parser.
const PARSER_ERRORS: [&str; 3] = [
    "Request decode failed",
    "Failed to parse body",
    "Failed to create boolean expression evaluator",
];
/// A hash that only its server interprets, the service of the server itself, and its version.
const HIDDEN: [&str; 3] = ["ContentHash", "consul", "consul-version"];
const UNKNOWN_SESSION: &str = "00000000-0000-0000-0000-000000000000";

#[derive(Default)]
pub(super) struct Transcript {
    sessions: Vec<String>,
    /// The indexes of keys, in the order of their first appearance.
    indexes: Vec<u64>,
    last_index: u64,
    /// The last index and body of each read.
    reads: BTreeMap<String, (u64, String)>,
}

impl Transcript {
    pub(super) async fn exchange(&mut self, client: &Client, request: &str) -> String {
        let mut request = request.replace("$i", &self.last_index.to_string());
        for number in 0..10 {
            request = request.replace(
                &format!("$s{number}"),
                self.sessions.get(number).map_or(UNKNOWN_SESSION, String::as_str),
            );
        }
        let words = Vec::from_iter(request.splitn(3, ' ').chain([""]));
        let (method, path) = (words[0], words[1]);
        let answer = client.ask(method, path, words[2]).await;
        let mut line = answer.status.to_string();
        if answer.status == 301 {
            return format!("{line} {:?}", answer.header("location"));
        }
        // Consul's errors have some of the headers, and its short texts several types.
        let is_plain = answer.status == 500 || path.ends_with("format=text");
        for name in HEADERS.iter().filter(|_| !is_plain) {
            line.extend(answer.header(name).map(|value| format!(" [{value}]")));
        }
        let is_json = answer.header("content-type") == Some("application/json");
        let body = match serde_json::from_str::<Value>(&answer.body) {
            Ok(mut value) if is_json => {
                self.sessions.extend(
                    value["ID"].as_str().filter(|_| path == "session/create").map(str::to_owned),
                );
                self.normalize(&mut value, path);
                value.to_string()
            }
            _ => format!(
                "{:?}",
                PARSER_ERRORS
                    .into_iter()
                    .find(|it| answer.body.starts_with(it))
                    .unwrap_or(&answer.body)
            ),
        };
        if let Some(index) = answer.header("x-consul-index").filter(|_| !is_plain) {
            line.push_str(&self.describe_index(path, index.parse().unwrap(), &body));
        }
        let body = self.without_sessions(body);
        // A failed `check-index` quotes both indexes.
        let parts = body
            .split("modify index ")
            .map(|part| part.trim_start_matches(|c| "0123456789 !=".contains(c)));
        format!("{line} {}", Vec::from_iter(parts).join("modify index N"))
    }

    fn without_sessions(&self, text: String) -> String {
        self.sessions
            .iter()
            .enumerate()
            .fold(text, |text, (number, id)| text.replace(id, &format!("$s{number}")))
    }

    /// The index of keys must be the same. Any other must rise whenever the result changes.
    fn describe_index(&mut self, path: &str, index: u64, body: &str) -> String {
        let earlier = self.reads.insert(path.to_owned(), (index, body.to_owned()));
        if path.starts_with("kv/") && body != "\"\"" && !path.starts_with("kv/?") {
            return format!(" index {}", self.number(index));
        }
        let is_missed = earlier.is_some_and(|(earlier, shown)| shown != body && index <= earlier);
        if is_missed || index == 0 { " index did not rise" } else { " index" }.to_owned()
    }

    fn number(&mut self, index: u64) -> usize {
        self.indexes.iter().position(|&known| known == index).unwrap_or_else(|| {
            self.indexes.push(index);
            self.indexes.len() - 1
        })
    }

    fn normalize(&mut self, value: &mut Value, path: &str) {
        match value {
            Value::Array(items) => {
                // Sessions have random IDs, and Consul takes tags and local checks from maps.
                if ["session/", "catalog/services", "agent/"].iter().any(|it| path.starts_with(it))
                {
                    items.sort_by_cached_key(|it| {
                        self.without_sessions(format!("{}{}{it}", it["ID"], it["CheckID"]))
                    });
                }
                // Consul removes an instance from a list by moving the last one to its place.
                if path.starts_with("health/service/") && path.contains('?') {
                    items.sort_by_cached_key(|it| {
                        format!("{}{}", it["Node"]["Node"], it["Service"]["ID"])
                    });
                }
                items.iter_mut().for_each(|item| self.normalize(item, path));
            }
            Value::Object(fields) => {
                let is_key = fields.contains_key("Key");
                // Consul's agent keeps the old tags in the checks of a service that has changed.
                if fields.contains_key("CheckID") && fields["Node"] == "n1" {
                    fields.remove("ServiceTags");
                }
                // Later versions of Consul have added this to the agent's services.
                if path.starts_with("agent/") && fields.contains_key("Weights") {
                    fields.remove("Datacenter");
                }
                fields.retain(|name, _| !HIDDEN.contains(&name.as_str()));
                for (name, field) in fields {
                    match (name.as_str(), field.as_u64()) {
                        ("CreateIndex" | "ModifyIndex", Some(index)) => {
                            self.last_index = index;
                            *field =
                                if is_key { self.number(index).into() } else { (index > 0).into() };
                        }
                        _ => self.normalize(field, path),
                    }
                }
            }
            _ => {}
        }
    }
}

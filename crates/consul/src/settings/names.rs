//! Checks the names in a configuration against [their classes](super::classes). As in Consul, an
//! unknown name stops the start: it may be a misspelt restriction.

use std::collections::BTreeSet;

use quorate_consul_catalog::formats::json::is_same_name;
use serde_json::{Map, Value};
use thiserror::Error;

use super::classes::{BLOCKS, Block, Class, Judge};

/// A name that cannot take effect. No message has a value, which could be a secret.
#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum NameError {
    #[error("{path} is not supported: {remedy}")]
    Refused { path: String, remedy: &'static str },
    #[error("unknown setting {name:?}{place}; the nearest known name is {nearest:?}")]
    Unknown { name: String, place: String, nearest: String },
    #[error("{0}: expected one block")]
    NeedsBlock(String),
    #[error("{0}: expected a value, not a block")]
    NeedsValue(String),
}

/// Checks the names of one file, and adds the paths of the settings that only tune to `tuning`.
pub(super) fn check(
    settings: &Map<String, Value>,
    tuning: &mut BTreeSet<String>,
) -> Result<(), NameError> {
    check_block(&BLOCKS[0], settings, "", tuning)
}

/// `prefix` has the enclosing blocks as they were written, each followed by a dot.
fn check_block(
    block: &Block,
    settings: &Map<String, Value>,
    prefix: &str,
    tuning: &mut BTreeSet<String>,
) -> Result<(), NameError> {
    for (name, value) in settings {
        let path = format!("{prefix}{name}");
        match block.class_of(name).ok_or_else(|| unknown(block, prefix, name))? {
            Class::Obeyed => {}
            // A misplaced brace could put restrictions there.
            Class::Tunes if block.tunes != "*" && items(value).iter().any(|it| it.is_object()) => {
                return Err(NameError::NeedsValue(path));
            }
            Class::Tunes => tuning.extend((!value.is_null()).then_some(path)),
            Class::Refused(refusal) => {
                if refusal.judge == Judge::Table && !is_among(value, refusal.except) {
                    return Err(NameError::Refused { path, remedy: refusal.remedy });
                }
            }
            Class::Block(inner) => {
                for item in items(value) {
                    let fields = item.as_object();
                    let fields = fields.ok_or_else(|| NameError::NeedsBlock(path.clone()))?;
                    check_block(inner, fields, &format!("{path}."), tuning)?;
                }
            }
        }
    }
    Ok(())
}

/// A block may be repeated, or written as a list, which may be repeated too.
fn items(value: &Value) -> Vec<&Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(list) => list.iter().flat_map(items).collect(),
        single => vec![single],
    }
}

/// Whether a value is empty, or among the listed values. Templates also write settings that are off.
fn is_among(value: &Value, values: &str) -> bool {
    let is_listed = |text: &str| text.is_empty() || values.split_whitespace().any(|it| it == text);
    items(value).into_iter().all(|item| match item {
        Value::Object(fields) => fields.values().all(|field| is_among(field, "")),
        Value::String(text) => is_listed(text),
        other => is_listed(&other.to_string()),
    })
}

fn unknown(block: &Block, prefix: &str, name: &str) -> NameError {
    let lower = name.to_ascii_lowercase();
    let own = block.names().map(|known| (strsim::osa_distance(known, &lower), known));
    let (slips, known) = own.min().expect("every block has a name");
    // One slip in four letters.
    let is_misspelt = slips <= known.len().div_ceil(4);
    let misplaced = place_of(block, name).filter(|_| !is_misspelt);
    let place = prefix.strip_suffix('.').map(|it| format!(" in the block {it}"));
    NameError::Unknown {
        name: name.to_owned(),
        place: place.unwrap_or_default(),
        nearest: misplaced.unwrap_or_else(|| known.to_owned()),
    }
}

/// The setting of an inner block that has this name, perhaps after that of the block.
fn place_of(block: &Block, name: &str) -> Option<String> {
    block.inner().find_map(|(outer, inner)| {
        let is_meant = |known: &&str| {
            is_same_name(known, name) || is_same_name(&format!("{outer}{known}"), name)
        };
        Some(format!("{outer}.{}", inner.names().find(is_meant)?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consul_catalog::formats::hcl;

    /// The settings that only tune.
    fn checked(text: &str) -> Result<String, String> {
        let mut tuning = BTreeSet::new();
        check(&hcl::parse(text).unwrap(), &mut tuning).map_err(|error| error.to_string())?;
        Ok(Vec::from_iter(tuning).join(" "))
    }

    #[test]
    fn a_misspelt_name_is_refused_with_the_nearest_one() {
        for (text, name, block, nearest) in [
            ("acl { enable = true }", "enable", "acl", "enabled"),
            ("acl { tokens { defualt = \"a\" } }", "defualt", "acl.tokens", "default"),
            (r#"{"ACL": [{"default-policy": "deny"}]}"#, "default-policy", "ACL", "default_policy"),
            ("service { chek { ttl = \"1s\" } }", "chek", "service", "check"),
            ("services = [{}, { checks = [{ htpp = \"a\" }] }]", "htpp", "services.checks", "http"),
            ("services = [] services = [{ prt = 1 }]", "prt", "services", "port"),
            ("check { intervall = \"1s\" }", "intervall", "check", "interval"),
            ("ports { htp = -1 }", "htp", "ports", "http"),
            (
                "service { tagged_addresses lan { prt = 1 } }",
                "prt",
                "service.tagged_addresses.lan",
                "port",
            ),
            (
                "service { connect { sidecar_service { prt = 1 } } }",
                "prt",
                "service.connect.sidecar_service",
                "port",
            ),
            (
                "http_config { block_endpoint = [] }",
                "block_endpoint",
                "http_config",
                "block_endpoints",
            ),
        ] {
            let expected = format!(
                "unknown setting {name:?} in the block {block}; the nearest known name is {nearest:?}"
            );
            assert_eq!(checked(text), Err(expected));
        }
        let names = "acls alc verify_incomming cert-file servcie tsl datacentre _comment";
        for name in names.split(' ') {
            assert!(checked(&format!("{name} = 1")).is_err(), "{name}");
        }
    }

    #[test]
    fn a_restriction_in_a_wrong_place_is_refused() {
        for (text, end) in [
            ("http_confg { block_endpoints = [] }", "\"http_config\""),
            ("allow_write_http_from = []", "\"http_config.allow_write_http_from\""),
            ("acl_enabled = true", "\"acl.enabled\""),
            ("ssl = [{ defaults { verify_incoming = true } }]", "\""),
            ("tls { defaults { verify_incomming = true } }", "\"verify_incoming\""),
            ("ports { verify_incoming = true }", "\""),
            ("performance { acl { enabled = true } }", "\""),
            ("enable_debug { acl { enabled = true } }", "not a block"),
            ("audit = true", "expected one block"),
        ] {
            let message = checked(text).unwrap_err();
            assert!(message.ends_with(end), "{message}");
        }
    }

    #[test]
    fn a_refused_setting_may_ask_for_what_the_agent_does_anyway() {
        for (before, harmless, refused, after, path) in [
            ("Auto_Config { enabled = ", "false", "true", " }", "Auto_Config.enabled"),
            ("read_replica = ", "false", "true", "", "read_replica"),
            ("disable_remote_exec = ", "true", "false", "", "disable_remote_exec"),
            ("retry_join_wan = ", "[]", "[\"a\"]", "", "retry_join_wan"),
            ("partition = ", "\"default\"", "\"a\"", "", "partition"),
            ("limits { rpc_rate = ", "-1", "5", " }", "limits.rpc_rate"),
            (
                "advertise_reconnect_timeout = ",
                "\"0s\"",
                "\"1m\"",
                "",
                "advertise_reconnect_timeout",
            ),
            ("locality { zone = ", "\"\"", "\"a\"", " }", "locality"),
        ] {
            assert_eq!(checked(&format!("{before}{harmless}{after}")).unwrap(), "");
            let message = checked(&format!("{before}{refused}{after}")).unwrap_err();
            assert!(message.starts_with(&format!("{path} is not supported: remove")), "{message}");
        }
    }

    #[test]
    fn a_switch_of_tls_is_refused_in_a_stanza_that_does_not_read_it() {
        for (stanzas, name) in [
            ("https grpc", "verify_server_hostname"),
            ("grpc", "verify_outgoing"),
            ("defaults https internal_rpc", "use_auto_cert"),
        ] {
            for stanza in stanzas.split(' ') {
                let message = checked(&format!("tls {stanza} {{ {name} = true }}")).unwrap_err();
                assert!(message.contains("move it to"), "{message}");
            }
        }
    }

    #[test]
    fn defaults_of_consul_and_sinks_for_diagnostics_only_warn() {
        let text = r#"disable_kv_key_validation = false enable_syslog = true
            dns_config { enable_additional_node_meta_txt = true } telemetry { statsd_address = "a:1" }"#;
        assert_eq!(checked(text).unwrap().split(' ').count(), 4);
    }

    #[test]
    fn known_names_and_free_labels_pass() {
        let text = r#"ui_config { enabled = true } node_meta { any = "a" } snapshot_agent { log { x = 1 } }
            performance { raft_multiplier = 1 }
            service { Name = "a", meta { any = "b" }, check { TLSSkipVerify = true, header { X = ["y"] } } }"#;
        assert_eq!(checked(text).unwrap(), "performance.raft_multiplier snapshot_agent.log");
    }
}

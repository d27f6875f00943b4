//! The blocks of the configuration that only this crate reads.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::formats::cidr::Cidr;
use quorate_consul_catalog::limits::BODY_BYTES_MAX;
use serde::Deserialize;

use super::{SettingsError, invalid};

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Acl {
    pub(crate) enabled: bool,
    pub(crate) default_policy: String,
    /// What an agent allows while no server answers.
    pub(crate) down_policy: String,
    pub(crate) enable_key_list_policy: bool,
    pub(crate) enable_token_persistence: bool,
    pub(crate) tokens: Tokens,
}

impl Acl {
    /// The secret of the management token that must exist.
    pub(crate) fn management_secret(&self) -> Option<String> {
        Some(self.tokens.initial_management.clone())
            .filter(|secret| self.enabled && !secret.is_empty())
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Tokens {
    #[serde(alias = "master")]
    pub(crate) initial_management: String,
    pub(crate) default: String,
    pub(crate) agent: String,
    #[serde(alias = "agent_master")]
    pub(crate) agent_recovery: String,
    pub(crate) dns: String,
    pub(crate) config_file_service_registration: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Dns {
    pub(crate) allow_stale: Option<bool>,
    /// The greatest age of data that no leader has confirmed. `None` for no limit.
    pub(crate) max_stale: Option<GoDuration>,
    pub(crate) only_passing: bool,
    pub(crate) enable_truncate: bool,
    pub(crate) udp_answer_limit: Option<usize>,
    /// Addresses in one answer; 0 for no limit.
    pub(crate) a_record_limit: usize,
    pub(crate) node_ttl: GoDuration,
    /// By service name, which may end with `*`.
    pub(crate) service_ttl: BTreeMap<String, GoDuration>,
    pub(crate) recursor_strategy: String,
    pub(crate) recursor_timeout: Option<GoDuration>,
    pub(crate) soa: Soa,
}

/// The times of the zone, in seconds.
#[derive(Deserialize)]
#[serde(default)]
pub(crate) struct Soa {
    pub(crate) refresh: u32,
    pub(crate) retry: u32,
    pub(crate) expire: u32,
    pub(crate) min_ttl: u32,
}

impl Default for Soa {
    fn default() -> Self {
        Self { refresh: 3600, retry: 600, expire: 86_400, min_ttl: 0 }
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Http {
    /// Prefixes of routes.
    pub(crate) block_endpoints: Vec<String>,
    /// Empty for all.
    pub(crate) allow_write_http_from: Vec<Cidr>,
    response_headers: BTreeMap<String, String>,
    use_cache: Option<bool>,
}

impl Http {
    pub(crate) fn uses_cache(&self) -> bool {
        self.use_cache != Some(false)
    }

    pub(crate) fn headers(&self) -> Result<HeaderMap, SettingsError> {
        let header = |(name, value): (&String, &String)| {
            // As bytes, because `http` accepts only ASCII in a text.
            let value = HeaderValue::from_bytes(value.as_bytes());
            let header = HeaderName::try_from(name).ok().zip(value.ok());
            header.ok_or_else(|| {
                invalid("response_headers", format!("{name:?} is not a valid header"))
            })
        };
        self.response_headers.iter().map(header).collect()
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Limits {
    kv_max_value_size: Option<usize>,
    txn_max_req_len: Option<usize>,
    /// Connections from one address; 0 for no limit.
    pub(crate) http_max_conns_per_client: usize,
}

impl Limits {
    pub(crate) fn value_bytes_max(&self) -> usize {
        self.kv_max_value_size.unwrap_or(BODY_BYTES_MAX)
    }

    /// As in Consul, a higher limit for values raises this one too.
    pub(crate) fn transaction_bytes_max(&self) -> usize {
        self.txn_max_req_len.unwrap_or(BODY_BYTES_MAX).max(self.value_bytes_max())
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct UnixSockets {
    mode: String,
    user: String,
    group: String,
}

impl UnixSockets {
    pub(crate) fn apply(&self, socket: &Path) -> io::Result<()> {
        let (user, group) =
            (numeric_id("/etc/passwd", &self.user)?, numeric_id("/etc/group", &self.group)?);
        if user.is_some() || group.is_some() {
            std::os::unix::fs::chown(socket, user, group)?;
        }
        let mode = self.mode().expect("it was checked");
        mode.map_or(Ok(()), |mode| fs::set_permissions(socket, Permissions::from_mode(mode)))
    }

    pub(crate) fn mode(&self) -> Result<Option<u32>, SettingsError> {
        let parse = |text| u32::from_str_radix(text, 8).ok().filter(|&mode| mode <= 0o777);
        let given = Some(&*self.mode).filter(|mode| !mode.is_empty());
        given
            .map(|it| {
                parse(it)
                    .ok_or_else(|| invalid("unix_sockets.mode", "expected a mode such as \"0770\""))
            })
            .transpose()
    }
}

/// The ID of a user or group, which is the third field of its line. `None` for an empty name.
fn numeric_id(list: &str, name: &str) -> io::Result<Option<u32>> {
    if name.is_empty() || name.parse::<u32>().is_ok() {
        return Ok(name.parse().ok());
    }
    let id =
        |line: &str| line.strip_prefix(name)?.strip_prefix(':')?.split(':').nth(1)?.parse().ok();
    let found = fs::read_to_string(list)?.lines().find_map(id);
    found.map(Some).ok_or_else(|| {
        io::Error::other(format!("unix_sockets: {name:?} is not in {list}: use its number"))
    })
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(super) struct Ui {
    pub(super) enabled: Option<bool>,
}

/// The defaults of `/v1/operator/autopilot/configuration`.
#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Autopilot {
    pub(crate) cleanup_dead_servers: Option<bool>,
    pub(crate) max_trailing_logs: Option<u64>,
    pub(crate) min_quorum: u64,
}

/// A blocking query, and the program or URL that gets each of its results.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default)]
pub(crate) struct Watch {
    pub(crate) r#type: String,
    pub(crate) datacenter: String,
    pub(crate) token: String,
    pub(crate) stale: bool,
    pub(crate) key: String,
    pub(crate) prefix: String,
    pub(crate) service: String,
    pub(crate) tag: Tags,
    pub(crate) passingonly: bool,
    pub(crate) state: String,
    pub(crate) name: String,
    pub(crate) filter: String,
    /// A command for the shell.
    pub(crate) handler: String,
    pub(crate) args: Vec<String>,
    pub(crate) handler_type: String,
    pub(crate) http_handler_config: HttpHandler,
}

/// One tag or several.
#[derive(Clone, Debug, Deserialize, PartialEq)]
#[serde(untagged)]
pub(crate) enum Tags {
    One(String),
    Several(Vec<String>),
}

impl Default for Tags {
    fn default() -> Self {
        Self::Several(Vec::new())
    }
}

impl Tags {
    pub(crate) fn all(&self) -> &[String] {
        match self {
            Self::One(tag) => std::slice::from_ref(tag),
            Self::Several(tags) => tags,
        }
    }
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(default)]
pub(crate) struct HttpHandler {
    pub(crate) path: String,
    pub(crate) method: String,
    pub(crate) header: BTreeMap<String, Vec<String>>,
    pub(crate) timeout: GoDuration,
    pub(crate) tls_skip_verify: bool,
}

impl Watch {
    pub(super) fn check(&self) -> Result<(), SettingsError> {
        let kind = &*self.r#type;
        let needed = match kind {
            "key" => Some(("key", &self.key)),
            "keyprefix" => Some(("prefix", &self.prefix)),
            "service" => Some(("service", &self.service)),
            "services" | "nodes" | "checks" | "event" => None,
            _ => {
                let types = "key, keyprefix, services, nodes, service, checks or event";
                return Err(invalid(
                    "watches",
                    format!("{kind:?} is not a type of watch: use {types}"),
                ));
            }
        };
        let has_handler = match &*self.handler_type {
            "http" => !self.http_handler_config.path.is_empty(),
            "" | "script" => self.handler.is_empty() != self.args.is_empty(),
            _ => return Err(invalid("watches", "handler_type must be script or http")),
        };
        let problem = match needed {
            Some((name, value)) if value.is_empty() => {
                format!("a watch of the type {kind} needs {name}")
            }
            _ if !has_handler => "a watch needs either args or http_handler_config.path".to_owned(),
            _ if kind == "checks" && !self.service.is_empty() && !self.state.is_empty() => {
                "a watch of checks cannot have both service and state".to_owned()
            }
            _ => return Ok(()),
        };
        Err(invalid("watches", problem))
    }
}

#[test]
fn a_response_header_may_have_any_letter() {
    let city = "Z\u{fc}rich";
    let response_headers = BTreeMap::from([("X-Site".to_owned(), city.to_owned())]);
    let headers = Http { response_headers, ..Http::default() }.headers().unwrap();
    assert_eq!(headers["x-site"].as_bytes(), city.as_bytes());
}

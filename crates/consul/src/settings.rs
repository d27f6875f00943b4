//! Reads Consul's configuration files, in HCL or JSON.

mod blocks;
mod classes;
mod connect;
mod grpc;
mod member;
mod mesh;
mod names;
mod network;
pub(crate) mod rejoin_age;
mod security;
mod sources;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::PathBuf;

use quorate_consul_agent::registrations::Registrations;
use quorate_consul_catalog::definitions::{
    CheckDefinition, Scripts, ServiceDefinition, check_meta,
};
use quorate_consul_catalog::formats::cidr::Cidr;
use quorate_consul_catalog::formats::{GoDuration, is_uuid, json};
use serde::Deserialize;
use thiserror::Error;

use self::blocks::Ui;
pub(crate) use self::blocks::{Acl, Autopilot, Dns, Http, Limits, UnixSockets, Watch};
pub use self::classes::tables_of_classes;
pub(crate) use self::connect::AuthorityOptions;
use self::connect::Connect;
pub(crate) use self::grpc::GrpcPort;
pub use self::member::MemberSetup;
pub use self::network::Network;
pub(crate) use self::network::{JOIN_PORT, VERSION_LABEL};
pub use self::security::Security;
use self::security::{AutoEncrypt, Tls};
pub(crate) use self::sources::texts;

/// A part of the configuration. Later parts replace values, and add to lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file, or a directory whose `.hcl` and `.json` files are read in the order of their names.
    Path(PathBuf),
    /// HCL or JSON.
    Text(String),
}

/// Why the configuration is invalid. Each message is one line.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// A file or directory cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The syntax or a value is invalid.
    #[error("{place}: {problem}")]
    Invalid {
        /// The file or the setting.
        place: String,
        /// What is wrong.
        problem: String,
    },
}

fn invalid(place: impl Display, problem: impl Display) -> SettingsError {
    SettingsError::Invalid { place: place.to_string(), problem: problem.to_string() }
}

/// The configuration, with Consul's names. The host uses the public fields to start a member; an
/// empty text is not set.
#[derive(Deserialize, Default)]
#[serde(default)]
pub struct Settings {
    /// The name of the only datacenter.
    pub datacenter: String,
    /// The name of this node in the catalog.
    pub node_name: String,
    /// Whether the agent is a server.
    pub server: bool,
    /// Whether it is the only initial member.
    pub bootstrap: bool,
    /// The number of initial members; 0 if unknown.
    pub bootstrap_expect: usize,
    /// Addresses of servers to join.
    pub retry_join: Vec<String>,
    /// The data directory.
    pub data_dir: String,
    /// The address to listen on for members.
    pub bind_addr: String,
    /// The address at which others reach this node.
    pub advertise_addr: String,
    /// The addresses to listen on for clients, separated by spaces.
    pub client_addr: String,
    /// Replaces `client_addr` for single protocols.
    pub addresses: Addresses,
    /// The ports.
    pub ports: Ports,
    /// The lowest level of log messages.
    pub log_level: String,
    /// Whether to log JSON.
    pub log_json: bool,
    /// A file for the process ID.
    pub pid_file: String,
    /// The certificates of trusted authorities.
    pub ca_file: String,
    /// The certificate.
    pub cert_file: String,
    /// Its key.
    pub key_file: String,
    /// Whether clients and members need certificates.
    pub verify_incoming: bool,
    /// Whether clients need certificates.
    pub verify_incoming_https: bool,
    /// Whether members need certificates.
    pub verify_incoming_rpc: bool,
    /// Whether members connect with TLS.
    pub verify_outgoing: bool,
    /// Whether a member's certificate must be valid for its address.
    pub verify_server_hostname: bool,
    /// The oldest version of TLS to accept, such as `TLSv1_3`.
    pub tls_min_version: String,
    /// The cipher suites of TLS 1.2, separated by commas.
    pub tls_cipher_suites: String,
    /// The paths of the settings that have no effect.
    #[serde(skip)]
    pub ignored: Vec<String>,
    /// A line for each part that is left out.
    #[serde(skip)]
    left_out: Vec<String>,
    server_rejoin_age_max: GoDuration,
    pub(crate) domain: String,
    pub(crate) node_id: String,
    pub(crate) node_meta: BTreeMap<String, String>,
    pub(crate) acl: Acl,
    pub(crate) connect: Connect,
    acl_datacenter: String,
    primary_datacenter: String,
    acl_default_policy: String,
    acl_enable_key_list_policy: bool,
    acl_master_token: String,
    acl_token: String,
    pub(crate) enable_script_checks: bool,
    enable_local_script_checks: bool,
    pub(crate) session_ttl_min: Option<GoDuration>,
    pub(crate) check_deregister_interval_min: Option<GoDuration>,
    pub(crate) dns_config: Dns,
    pub(crate) services: Vec<ServiceDefinition>,
    checks: Vec<CheckDefinition>,
    /// A file or directory for the log, besides standard error.
    pub log_file: String,
    /// The size in bytes at which a new file begins; 0 for no limit.
    pub log_rotate_bytes: u64,
    /// How many earlier files are kept; 0 for all, and -1 for none.
    pub log_rotate_max_files: i64,
    log_rotate_duration: GoDuration,
    ca_path: String,
    tls: Tls,
    auto_encrypt: AutoEncrypt,
    encrypt: String,
    encrypt_verify_incoming: Option<bool>,
    encrypt_verify_outgoing: Option<bool>,
    pub(crate) enable_agent_tls_for_checks: bool,
    serf_lan: String,
    serf_lan_allowed_cidrs: Vec<Cidr>,
    pub(crate) advertise_addr_wan: String,
    advertise_addr_ipv4: String,
    advertise_addr_ipv6: String,
    advertise_addr_wan_ipv4: String,
    advertise_addr_wan_ipv6: String,
    /// The default of `?max_stale`; zero for none.
    pub(crate) discovery_max_stale: GoDuration,
    ui: Option<bool>,
    ui_config: Ui,
    pub(crate) tagged_addresses: BTreeMap<String, String>,
    pub(crate) alt_domain: String,
    pub(crate) recursors: Vec<String>,
    pub(crate) http_config: Http,
    pub(crate) limits: Limits,
    pub(crate) unix_sockets: UnixSockets,
    pub(crate) watches: Vec<Watch>,
    pub(crate) autopilot: Autopilot,
    /// A list with the block of each source.
    pub(crate) config_entries: serde_json::Value,
    default_intention_policy: String,
    pub(crate) reconnect_timeout: Option<GoDuration>,
    pub(crate) default_query_time: Option<GoDuration>,
    pub(crate) max_query_time: Option<GoDuration>,
    pub(crate) auto_reload_config: bool,
    leave_on_terminate: Option<bool>,
    skip_leave_on_interrupt: Option<bool>,
    acl_agent_token: String,
    acl_agent_master_token: String,
    acl_down_policy: String,
}

/// Addresses to listen on, each list separated by spaces.
#[derive(Debug, Deserialize, Default)]
#[serde(default)]
pub struct Addresses {
    /// For HTTP; also `unix://` and a path.
    pub http: String,
    /// For HTTPS.
    pub https: String,
    /// For DNS.
    pub dns: String,
    grpc: String,
    grpc_tls: String,
}

/// Ports. `None` is the default, and a number below 1 turns the port off.
#[derive(Debug, Deserialize, Default)]
#[serde(default)]
pub struct Ports {
    /// For HTTP.
    pub http: Option<i32>,
    /// For HTTPS.
    pub https: Option<i32>,
    /// For DNS.
    pub dns: Option<i32>,
    /// For members.
    pub server: Option<i32>,
    serf_lan: Option<i32>,
    grpc: Option<i32>,
    grpc_tls: Option<i32>,
    sidecar_min_port: Option<i32>,
    sidecar_max_port: Option<i32>,
    expose_min_port: Option<i32>,
    expose_max_port: Option<i32>,
}

impl Settings {
    /// Reads, merges and checks the sources.
    ///
    /// # Errors
    /// The first problem.
    pub fn load(sources: &[Source]) -> Result<Self, SettingsError> {
        let (merged, tuning) = sources::read(sources)?;
        let mut settings: Self =
            json::decode_discreetly(merged).map_err(|error| invalid("the configuration", error))?;
        settings.ignored = Vec::from_iter(tuning);
        settings.fill_in();
        settings.check()?;
        settings.connect.read_authority()?;
        settings.add_to(&mut Registrations::default())?;
        let losses = settings.configured_entries().losses;
        let losses = losses.iter().map(|loss| format!("config_entries: left out {loss}"));
        let (_, mistakes) = settings.addresses_to_join();
        let skipped = mistakes.iter().map(|mistake| format!("skipped an entry of {mistake}"));
        settings.left_out = losses.chain(skipped).collect();
        if settings.is_test_server() && settings.ports.grpc_tls > Some(0) {
            settings.ignored.push("ports.grpc_tls".to_owned());
        }
        Ok(settings)
    }

    /// The services in these sources, as bodies for their registration.
    pub fn services_in(sources: &[Source]) -> Result<Vec<serde_json::Value>, SettingsError> {
        let (merged, _) = sources::read(sources)?;
        Ok(merged["services"].as_array().cloned().unwrap_or_default())
    }

    /// A line for each part that is left out, and one for the settings that have no effect.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let ignored = (!self.ignored.is_empty())
            .then(|| format!("settings without effect: {}", self.ignored.join(", ")));
        self.left_out.iter().cloned().chain(ignored)
    }

    /// Logs the settings that have no effect.
    pub(crate) fn warn(&self) {
        for problem in &self.left_out {
            tracing::warn!("{problem}");
        }
        if !self.ignored.is_empty() {
            tracing::warn!(settings = self.ignored.join(","), "Consul settings without effect");
        }
        let directory = &self.data_dir;
        if self.server && PathBuf::from(directory).join("raft/peers.json").exists() {
            tracing::warn!(
                "{directory}/raft/peers.json is not supported: delete it. Servers at new addresses \
                 find each other through -retry-join. If most servers are lost for good, stop all \
                 and run `quorate recover --data-dir {directory}` (docs/runbooks/store-recovery.md)"
            );
        }
    }

    /// Whether the web page is on. Unlike in Consul, that is the default.
    pub fn has_ui(&self) -> bool {
        self.ui_config.enabled.or(self.ui) != Some(false)
    }

    /// The number of servers with which this one founds a cluster; 0 if it only joins.
    pub fn founders(&self) -> usize {
        self.bootstrap_expect.max(self.bootstrap.into())
    }

    /// The largest request in bytes that `limits` allows.
    pub fn request_bytes_max(&self) -> usize {
        self.limits.transaction_bytes_max()
    }

    /// The age at which a new log file begins.
    pub fn log_rotate_duration(&self) -> std::time::Duration {
        const DEFAULT: GoDuration = GoDuration::seconds(24 * 3600);
        if self.log_rotate_duration.is_zero() { DEFAULT.0 } else { self.log_rotate_duration.0 }
    }

    /// Whether an agent that is no server leaves the cluster on `SIGTERM` or `SIGINT`.
    pub fn leaves_on(&self, signal: &str) -> bool {
        match signal {
            "SIGINT" => self.skip_leave_on_interrupt != Some(true),
            _ => self.leave_on_terminate != Some(false),
        }
    }

    /// Keeps the running values of the settings that a reload cannot change.
    pub(crate) fn keep_from(&mut self, running: &Self) {
        for (new, old) in [
            (&mut self.datacenter, &running.datacenter),
            (&mut self.domain, &running.domain),
            (&mut self.node_name, &running.node_name),
            (&mut self.node_id, &running.node_id),
            (&mut self.advertise_addr, &running.advertise_addr),
        ] {
            new.clone_from(old);
        }
        if std::mem::replace(&mut self.acl.default_policy, running.acl.default_policy.clone())
            != self.acl.default_policy
        {
            tracing::warn!("acl.default_policy changes only with a restart");
        }
        if (self.acl.enabled, self.enable_script_checks)
            != (running.acl.enabled, running.enable_script_checks)
        {
            tracing::warn!("acl.enabled and enable_script_checks change only with a restart");
        }
        if self.intention_policy() != running.intention_policy() {
            tracing::warn!("default_intention_policy changes only with a restart");
        }
        self.default_intention_policy.clone_from(&running.default_intention_policy);
        self.server = running.server;
        self.acl.enabled = running.acl.enabled;
        self.acl.enable_key_list_policy = running.acl.enable_key_list_policy;
        self.enable_script_checks = running.enable_script_checks;
    }

    /// Adds the defaults, and the values of settings from before Consul 1.4.
    fn fill_in(&mut self) {
        self.acl.enabled |= !self.acl_datacenter.is_empty();
        self.acl.enable_key_list_policy |= self.acl_enable_key_list_policy;
        self.datacenter.make_ascii_lowercase();
        self.domain = self.domain.trim_matches('.').to_ascii_lowercase();
        self.alt_domain = self.alt_domain.trim_matches('.').to_ascii_lowercase();
        for check in self.checks.iter_mut().filter(|check| check.name.is_empty()) {
            check.name.clone_from(&check.check_id);
        }
        for service in &mut self.services {
            service.checks.retain(|check| *check != CheckDefinition::default());
        }
        for (setting, default) in [
            (&mut self.datacenter, "dc1"),
            (&mut self.domain, "consul"),
            (&mut self.acl.default_policy, &self.acl_default_policy),
            (&mut self.acl.tokens.initial_management, &self.acl_master_token),
            (&mut self.acl.tokens.default, &self.acl_token),
            (&mut self.acl.tokens.agent, &self.acl_agent_token),
            (&mut self.acl.tokens.agent_recovery, &self.acl_agent_master_token),
            (&mut self.acl.down_policy, &self.acl_down_policy),
        ] {
            if setting.is_empty() {
                default.clone_into(setting);
            }
        }
    }

    fn check(&self) -> Result<(), SettingsError> {
        let is_label = |text: &str| {
            (1..64).contains(&text.len())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        };
        let labels = "use letters, digits, - and _, at most 63 in a row";
        let is_own = |name: &str| name.is_empty() || name.eq_ignore_ascii_case(&self.datacenter);
        for (is_valid, setting, remedy) in [
            (is_own(&self.primary_datacenter), "primary_datacenter", classes::ONE_DATACENTER),
            (is_own(&self.acl_datacenter), "acl_datacenter", classes::ENABLE_ACLS),
            (is_label(&self.datacenter), "datacenter", labels),
            (self.domain.split('.').all(is_label), "domain", labels),
            (
                self.alt_domain.is_empty() || self.alt_domain.split('.').all(is_label),
                "alt_domain",
                labels,
            ),
            (
                ["", "allow", "deny", "extend-cache", "async-cache"]
                    .contains(&&*self.acl.down_policy),
                "acl.down_policy",
                "expected allow, deny, extend-cache or async-cache",
            ),
            (!self.node_name.contains('\0'), "node_name", "remove the character NUL"),
            (self.node_id.is_empty() || is_uuid(&self.node_id), "node_id", "expected a UUID"),
            (
                ["", "allow", "deny"].contains(&&*self.acl.default_policy),
                "acl.default_policy",
                "expected allow or deny",
            ),
        ] {
            if !is_valid {
                return Err(invalid(setting, remedy));
            }
        }
        check_meta(&self.node_meta).map_err(|error| invalid("node_meta", error))?;
        self.watches.iter().try_for_each(Watch::check)?;
        self.unix_sockets.mode()?;
        self.http_config.headers()?;
        self.check_rejoin_age_max()?;
        self.check_mesh()
    }

    /// Whether the checks that clients register may run programs.
    pub(crate) fn scripts_of_clients(&self) -> Scripts {
        if self.enable_script_checks { Scripts::Allowed } else { Scripts::Refused }
    }

    /// Replaces the services and checks of an earlier configuration by those of this one.
    pub(crate) fn add_to(&self, registrations: &mut Registrations) -> Result<(), SettingsError> {
        let scripts = if self.enable_local_script_checks {
            Scripts::Allowed
        } else {
            self.scripts_of_clients()
        };
        registrations
            .configure(&self.services, &self.checks, scripts, &self.sidecars())
            .map_err(|error| invalid("services and checks", error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_a_directory_are_merged_in_order() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
            (
                "a.hcl",
                "datacenter = \"A\"\r\nports { http = 1 }\r\nservice { name = \"a\" }\r\nprotocol = 2",
            ),
            (
                "b.json",
                "\u{feff}{\"datacenter\": \"B\", \"ports\": {\"dns\": -1}, \"service\": {\"name\": \"b\"}}",
            ),
            ("c.hcl", ""),
            ("notes.txt", "not a configuration"),
        ] {
            std::fs::write(directory.path().join(name), text).unwrap();
        }
        let settings = Settings::load(&[Source::Path(directory.path().to_owned())]).unwrap();
        assert_eq!(
            (&*settings.datacenter, settings.ports.http, settings.ports.dns),
            ("b", Some(1), Some(-1))
        );
        assert_eq!(Vec::from_iter(settings.services.iter().map(|it| &*it.name)), ["a", "b"]);
        assert_eq!(settings.ignored, ["protocol"]);
    }

    #[test]
    fn an_unknown_name_is_reported_with_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.hcl");
        let load = |text| {
            std::fs::write(&file, text).unwrap();
            Settings::load(&[Source::Path(file.clone())])
        };
        let (place, nearest) = (file.display(), "the nearest known name is");
        assert_eq!(
            load("datacentre = \"a\"").err().unwrap().to_string(),
            format!("{place}: unknown setting \"datacentre\"; {nearest} \"datacenter\"")
        );
        assert_eq!(
            load("acl { enable = true }").err().unwrap().to_string(),
            format!("{place}: unknown setting \"enable\" in the block acl; {nearest} \"enabled\"")
        );
        let settings = load("Service { name = \"a\" } acl_enable_key_list_policy = true").unwrap();
        assert!(settings.services.len() == 1 && settings.acl.enable_key_list_policy);
    }

    #[test]
    fn invalid_and_dangerous_settings_are_refused() {
        for (text, error) in [
            ("acl { default_policy = \"Deny\" }", "acl.default_policy: expected allow or deny"),
            (
                "acl { enabled = \"yes\" }",
                "the command line: acl.enabled: invalid type or value, expected a boolean",
            ),
            (
                "auto_config { enabled = true }",
                "the command line: auto_config.enabled is not supported: remove it",
            ),
            ("primary_datacenter = \"dc2\"", "primary_datacenter: remove it"),
            ("acl_datacenter = \"dc2\"", "acl_datacenter: replace it"),
            ("# a\racl { enabled = true }\r", "the command line: line 1 has a line end"),
            (
                "watches = [{ type = \"key\", args = [\"true\"] }]",
                "watches: a watch of the type key needs key",
            ),
            (
                "http_config { use_cache = 1 }",
                "the command line: http_config.use_cache: invalid type",
            ),
            (
                "auto_encrypt { dns_san = \"a\" }",
                "the command line: auto_encrypt.dns_san: expected a list",
            ),
            (
                "service { name = \"a\" connect { sidecar_service { id = \"b\" } } }",
                "services and checks: Invalid SidecarService: remove its ID",
            ),
            ("service { port = 1 }", "services and checks: Missing service name"),
            (
                "check { name = \"a\", args = [\"true\"], interval = \"1s\" }",
                "services and checks: Scripts are disabled on this agent: set enable_local_script_checks \
                 (in the check \"a\")",
            ),
        ] {
            let refused =
                Settings::load(&[Source::Text(text.to_owned())]).err().unwrap().to_string();
            assert!(refused.starts_with(error), "{refused}");
        }
    }

    #[test]
    fn no_error_shows_a_secret() {
        for text in [
            r#"retry_join = "provider=aws secret_access_key=7654321""#,
            r#"check { header { Authorization = "Bearer 7654321" } }"#,
            r#"acl { tokens { managed_service_provider = "7654321" } }"#,
            r#"acl { tokens = "7654321" }"#,
            "acl { tokens { agent = 7654321 } }",
            r#"auto_encrypt { tls = "7654321" }"#,
        ] {
            let error = Settings::load(&[Source::Text(text.to_owned())]).err().unwrap().to_string();
            assert!(!error.contains("7654321"), "{error}");
        }
    }

    /// With the settings that the deployment guides of Consul and Nomad use, and Go's test server.
    #[test]
    fn a_usual_file_for_production_is_accepted() {
        let text = r#"datacenter = "east" primary_datacenter = "East" data_dir = "/opt/consul"
            server = true bootstrap_expect = 3 bind_addr = "0.0.0.0" client_addr = "0.0.0.0"
            encrypt = "MDEyMzQ1Njc4OWFiY2RlZg==" retry_join = ["10.0.0.1"] license_path = "l"
            tls {
              defaults { ca_file = "a", cert_file = "c", key_file = "k", verify_incoming = true }
              internal_rpc { verify_server_hostname = true }
            }
            auto_encrypt { allow_tls = true } performance { raft_multiplier = 1 }
            acl { enabled = true, default_policy = "deny", enable_token_persistence = true }
            connect { enabled = true } ports { grpc_tls = 8503, serf_wan = 8302 }
            addresses { grpc = "127.0.0.1" } ui_config { enabled = true } peering { enabled = true }
            telemetry { prometheus_retention_time = "1m", disable_hostname = true }
            segments = null version = "1.22.0" disable_update_check = true"#;
        Settings::load(&[Source::Text(text.to_owned())]).unwrap().security().unwrap();
    }

    #[test]
    fn every_form_of_a_block_is_read() {
        let load = |texts: &[&str]| {
            let sources = Vec::from_iter(texts.iter().map(|it| Source::Text((*it).to_owned())));
            Settings::load(&sources).unwrap_or_else(|error| panic!("{texts:?}: {error}"))
        };
        let settings = load(&[
            r#"{"acl": [{"enabled": true, "tokens": [{"dns": "d"}]}], "ports": [{"http": 1}, {"serf_lan": 2}]}"#,
            r#"acl { default_policy = "deny" } acl { tokens { agent = "a" } }"#,
            r#"log_level = "info" log_level = "warn" recursors = ["a"] recursors = ["b"]"#,
            r#"{"service": [{"name": "s", "meta": [{"k": "v", "l": null}], "check": [{"ttl": "1s"}, {"ttl": "2s"}]}]}"#,
            r#"{"check": {"id": "c", "ttl": "1s"}, "auto_config": {"enabled": false}, "ca_path": ""}"#,
        ]);
        let Acl { enabled, default_policy, tokens, .. } = &settings.acl;
        assert_eq!(
            (*enabled, &**default_policy, &*tokens.dns, &*tokens.agent),
            (true, "deny", "d", "a")
        );
        assert_eq!((settings.ports.http, settings.ports.serf_lan), (Some(1), Some(2)));
        assert_eq!(
            (&*settings.log_level, settings.recursors.join(" ")),
            ("warn", "a b".to_owned())
        );
        assert_eq!((settings.services[0].checks.len(), settings.services[0].meta.len()), (2, 1));
        assert_eq!(settings.checks[0].name, "c");
    }
}

//! Reads Consul's configuration files, in HCL or JSON.

mod names;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Map, Value};
use thiserror::Error;

use crate::definitions::{CheckDefinition, ServiceDefinition, check_meta};
use crate::formats::{GoDuration, hcl, is_uuid, json};
use crate::registrations::Registrations;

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
    /// The addresses of the initial members.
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
    /// The names of the settings that have no effect.
    #[serde(skip)]
    pub ignored: Vec<String>,
    /// A line for each name that no version of Consul knows.
    #[serde(skip)]
    unknown: Vec<String>,
    pub(crate) domain: String,
    pub(crate) node_id: String,
    pub(crate) node_meta: BTreeMap<String, String>,
    pub(crate) acl: Acl,
    acl_datacenter: String,
    acl_default_policy: String,
    acl_enable_key_list_policy: bool,
    acl_master_token: String,
    acl_token: String,
    pub(crate) enable_script_checks: bool,
    enable_local_script_checks: bool,
    pub(crate) session_ttl_min: Option<GoDuration>,
    pub(crate) check_deregister_interval_min: Option<GoDuration>,
    pub(crate) dns_config: Dns,
    services: Vec<ServiceDefinition>,
    checks: Vec<CheckDefinition>,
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
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Acl {
    pub(crate) enabled: bool,
    pub(crate) default_policy: String,
    pub(crate) enable_key_list_policy: bool,
    pub(crate) tokens: Tokens,
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Tokens {
    #[serde(alias = "master")]
    pub(crate) initial_management: String,
    pub(crate) default: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Dns {
    pub(crate) allow_stale: bool,
    pub(crate) only_passing: bool,
    pub(crate) enable_truncate: bool,
    pub(crate) udp_answer_limit: Option<usize>,
    pub(crate) node_ttl: GoDuration,
    /// By service name, which may end with `*`.
    pub(crate) service_ttl: BTreeMap<String, GoDuration>,
}

impl Settings {
    /// Reads, merges and checks the sources.
    ///
    /// # Errors
    /// The first problem.
    pub fn load(sources: &[Source]) -> Result<Self, SettingsError> {
        let (mut merged, mut unknown) = (Value::Object(Map::new()), Vec::new());
        let mut add = |place: &str, text: &str| {
            parse(place, text, &mut unknown).map(|parsed| merge(&mut merged, parsed))
        };
        for source in sources {
            match source {
                Source::Text(text) => add("the command line", text)?,
                Source::Path(path) => {
                    for file in files(path)? {
                        add(&file.display().to_string(), &read(&file)?)?;
                    }
                }
            }
        }
        let (mut settings, ignored): (Self, _) =
            json::decode(merged).map_err(|error| invalid("the configuration", error))?;
        (settings.ignored, settings.unknown) = (ignored, unknown);
        settings.fill_in();
        settings.check()?;
        Ok(settings)
    }

    /// Logs the settings that have no effect.
    pub(crate) fn warn(&self) {
        for problem in &self.unknown {
            tracing::warn!("{problem}");
        }
        if !self.ignored.is_empty() {
            tracing::warn!(settings = self.ignored.join(","), "Consul settings without effect");
        }
    }

    /// Whether any setting asks for TLS.
    pub fn asks_for_tls(&self) -> bool {
        let switches = [
            self.verify_incoming,
            self.verify_incoming_https,
            self.verify_incoming_rpc,
            self.verify_outgoing,
            self.verify_server_hostname,
        ];
        switches.contains(&true) || !self.cert_file.is_empty()
    }

    /// Adds the defaults, and the values of settings from before Consul 1.4.
    fn fill_in(&mut self) {
        self.acl.enabled |= !self.acl_datacenter.is_empty();
        self.acl.enable_key_list_policy |= self.acl_enable_key_list_policy;
        self.datacenter.make_ascii_lowercase();
        self.domain = self.domain.trim_matches('.').to_ascii_lowercase();
        for (setting, default) in [
            (&mut self.datacenter, "dc1"),
            (&mut self.domain, "consul"),
            (&mut self.acl.default_policy, &self.acl_default_policy),
            (&mut self.acl.tokens.initial_management, &self.acl_master_token),
            (&mut self.acl.tokens.default, &self.acl_token),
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
        for (is_valid, setting, remedy) in [
            (is_label(&self.datacenter), "datacenter", labels),
            (self.domain.split('.').all(is_label), "domain", labels),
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
        self.add_to(&mut Registrations::default())
    }

    /// Replaces the services and checks of an earlier configuration by those of this one.
    pub(crate) fn add_to(&self, registrations: &mut Registrations) -> Result<(), SettingsError> {
        let allows_scripts = self.enable_script_checks || self.enable_local_script_checks;
        registrations
            .configure(&self.services, &self.checks, allows_scripts)
            .map_err(|error| invalid("services and checks", error))
    }
}

fn files(path: &Path) -> Result<Vec<PathBuf>, SettingsError> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let listed =
        path.read_dir().and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> =
        listed.map_err(|error| SettingsError::Read { path: path.to_owned(), error })?;
    files.retain(|file| {
        file.is_file() && file.extension().is_some_and(|it| it == "hcl" || it == "json")
    });
    files.sort();
    Ok(files)
}

fn read(path: &Path) -> Result<String, SettingsError> {
    std::fs::read_to_string(path)
        .map_err(|error| SettingsError::Read { path: path.to_owned(), error })
}

/// Parses one source, and adds its warnings to `unknown`. It is also decoded alone, so that an error
/// names its file.
fn parse(place: &str, text: &str, unknown: &mut Vec<String>) -> Result<Value, SettingsError> {
    const SYNONYMS: [(&str, &str); 3] =
        [("service", "services"), ("check", "checks"), ("start_join", "retry_join")];
    let parsed = hcl::parse(text).map_err(|error| invalid(place, error))?;
    for finding in names::check(&parsed) {
        if finding.is_fatal() {
            return Err(invalid(place, finding));
        }
        unknown.push(format!("{place}: {finding}"));
    }
    let mut merged = Value::Object(Map::new());
    for (name, value) in parsed {
        let is_meant = |(one, other): &(&str, &str)| {
            json::is_same_name(one, &name) || json::is_same_name(other, &name)
        };
        let name = SYNONYMS.into_iter().find(is_meant).map_or(&*name, |(_, usual)| usual);
        let is_single = value.is_object() && ["services", "checks"].contains(&name);
        let value = if is_single { Value::Array(vec![value]) } else { value };
        merge(&mut merged, serde_json::json!({ name: value }));
    }
    json::decode::<Settings>(merged.clone()).map_err(|error| invalid(place, error))?;
    Ok(merged)
}

fn merge(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            later
                .into_iter()
                .for_each(|(name, value)| merge(earlier.entry(name).or_insert(Value::Null), value));
        }
        (Value::Array(earlier), Value::Array(later)) => earlier.extend(later),
        (_, Value::Null) => {}
        (earlier, later) => *earlier = later,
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
                "datacenter = \"A\"\r\nports { http = 1 }\r\nservice { name = \"a\" }\r\nui = true",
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
        assert_eq!(settings.ignored, ["ui"]);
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
            load("datacentre = \"a\"").unwrap().unknown,
            [format!("{place}: unknown setting \"datacentre\"; {nearest} \"datacenter\"")]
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
                "the command line: enabled: invalid type: string \"yes\", expected a boolean",
            ),
            (
                "tls { defaults { verify_incoming = true } }",
                "the command line: tls is not supported: remove it",
            ),
            ("service { port = 1 }", "services and checks: Missing service name"),
            (
                "check { name = \"a\", args = [\"true\"], interval = \"1s\" }",
                "services and checks: Scripts are disabled",
            ),
        ] {
            let refused =
                Settings::load(&[Source::Text(text.to_owned())]).err().unwrap().to_string();
            assert!(refused.starts_with(error), "{refused}");
        }
    }
}

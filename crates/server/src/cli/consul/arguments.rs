//! Reads the flags of `consul agent` as sources of its configuration.

use quorate_consul::Source;
use quorate_process::go_flags::{self, Declared, Given, SyntaxError, parse_bool};
use serde_json::{Value, json};
use thiserror::Error;

/// How the value of a flag becomes a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Number,
    Switch,
    List,
    /// `key:value`.
    Label,
}

/// Each flag, its setting and its kind. A flag has the class of its setting.
const FLAGS: &[(&str, &str, Kind)] = &[
    ("advertise", "advertise_addr", Kind::Text),
    ("advertise-wan", "advertise_addr_wan", Kind::Text),
    ("alt-domain", "alt_domain", Kind::Text),
    ("auto-reload-config", "auto_reload_config", Kind::Switch),
    ("bind", "bind_addr", Kind::Text),
    ("bootstrap", "bootstrap", Kind::Switch),
    ("bootstrap-expect", "bootstrap_expect", Kind::Number),
    ("check_output_max_size", "check_output_max_size", Kind::Number),
    ("client", "client_addr", Kind::Text),
    ("data-dir", "data_dir", Kind::Text),
    ("datacenter", "datacenter", Kind::Text),
    ("default-query-time", "default_query_time", Kind::Text),
    ("disable-host-node-id", "disable_host_node_id", Kind::Switch),
    ("disable-keyring-file", "disable_keyring_file", Kind::Switch),
    ("dns-port", "ports.dns", Kind::Number),
    ("domain", "domain", Kind::Text),
    ("enable-local-script-checks", "enable_local_script_checks", Kind::Switch),
    ("enable-script-checks", "enable_script_checks", Kind::Switch),
    ("encrypt", "encrypt", Kind::Text),
    ("grpc-port", "ports.grpc", Kind::Number),
    ("grpc-tls-port", "ports.grpc_tls", Kind::Number),
    ("http-port", "ports.http", Kind::Number),
    ("https-port", "ports.https", Kind::Number),
    ("join", "retry_join", Kind::List),
    ("join-wan", "start_join_wan", Kind::List),
    ("log-file", "log_file", Kind::Text),
    ("log-json", "log_json", Kind::Switch),
    ("log-level", "log_level", Kind::Text),
    ("log-rotate-bytes", "log_rotate_bytes", Kind::Number),
    ("log-rotate-duration", "log_rotate_duration", Kind::Text),
    ("log-rotate-max-files", "log_rotate_max_files", Kind::Number),
    ("max-query-time", "max_query_time", Kind::Text),
    ("node", "node_name", Kind::Text),
    ("node-id", "node_id", Kind::Text),
    ("node-meta", "node_meta", Kind::Label),
    ("non-voting-server", "non_voting_server", Kind::Switch),
    ("pid-file", "pid_file", Kind::Text),
    ("primary-gateway", "primary_gateways", Kind::List),
    ("protocol", "protocol", Kind::Number),
    ("raft-protocol", "raft_protocol", Kind::Number),
    ("read-replica", "read_replica", Kind::Switch),
    ("recursor", "recursors", Kind::List),
    ("rejoin", "rejoin_after_leave", Kind::Switch),
    ("retry-interval", "retry_interval", Kind::Text),
    ("retry-interval-wan", "retry_interval_wan", Kind::Text),
    ("retry-join", "retry_join", Kind::List),
    ("retry-join-wan", "retry_join_wan", Kind::List),
    ("retry-max", "retry_max", Kind::Number),
    ("retry-max-wan", "retry_max_wan", Kind::Number),
    ("segment", "segment", Kind::Text),
    ("serf-lan-allowed-cidrs", "serf_lan_allowed_cidrs", Kind::List),
    ("serf-lan-bind", "serf_lan", Kind::Text),
    ("serf-lan-port", "ports.serf_lan", Kind::Number),
    ("serf-wan-allowed-cidrs", "serf_wan_allowed_cidrs", Kind::List),
    ("serf-wan-bind", "serf_wan", Kind::Text),
    ("serf-wan-port", "ports.serf_wan", Kind::Number),
    ("server", "server", Kind::Switch),
    ("server-port", "ports.server", Kind::Number),
    ("syslog", "enable_syslog", Kind::Switch),
    ("ui", "ui_config.enabled", Kind::Switch),
    ("ui-content-path", "ui_content_path", Kind::Text),
    ("ui-dir", "ui_dir", Kind::Text),
    ("dev", "", Kind::Switch),
    ("config-dir", "", Kind::Text),
    ("config-file", "", Kind::Text),
    ("config-format", "", Kind::Text),
    ("hcl", "", Kind::Text),
];

/// A row of [`FLAGS`].
struct Flag {
    name: &'static str,
    setting: &'static str,
    kind: Kind,
}

impl Flag {
    fn find(wanted: &str) -> Option<Self> {
        let &(name, setting, kind) = FLAGS.iter().find(|(name, ..)| *name == wanted)?;
        Some(Self { name, setting, kind })
    }
}

impl Declared for Flag {
    fn is_switch(&self) -> bool {
        self.kind == Kind::Switch
    }
}

#[derive(Debug, Error)]
pub(super) enum UsageError {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("{0:?} is not a valid flag")]
    NotAFlag(String),
    #[error("invalid value {0:?} for flag -{1}")]
    Value(String, &'static str),
}

#[derive(Debug, Default)]
pub(super) struct Arguments {
    /// Files first, so that flags override them.
    pub(super) sources: Vec<Source>,
    pub(super) is_dev: bool,
    /// The flags of `quorate server` after `--`.
    pub(super) server_flags: Vec<String>,
}

impl Arguments {
    pub(super) fn parse(mut words: &[String]) -> Result<Self, UsageError> {
        let (mut arguments, mut settings) = (Self::default(), Vec::new());
        let mut reads_all_files = false;
        while let Some(Given { flag, value: text }) = go_flags::take(&mut words, Flag::find)? {
            let Flag { name: flag, setting, kind } = flag;
            let value =
                value(kind, text).ok_or_else(|| UsageError::Value(text.to_owned(), flag))?;
            match flag {
                "dev" => arguments.is_dev = value == true,
                "config-dir" | "config-file" => arguments.sources.push(Source::Path(text.into())),
                "config-format" if ["hcl", "json"].contains(&text) => reads_all_files = true,
                "config-format" => return Err(UsageError::Value(text.to_owned(), flag)),
                "hcl" => settings.push(text.to_owned()),
                _ => settings.push(
                    setting
                        .rsplit('.')
                        .fold(value, |inner, name| json!({ name: inner }))
                        .to_string(),
                ),
            }
        }
        if reads_all_files {
            arguments.sources = arguments.sources.into_iter().flat_map(with_all_files).collect();
        }
        arguments.sources.extend(settings.into_iter().map(Source::Text));
        arguments.server_flags = match words {
            [] => Vec::new(),
            [separator, rest @ ..] if separator == "--" => rest.to_vec(),
            [operand, ..] => {
                // A misplaced `encrypt=KEY` must not end up in a log.
                let name = operand.split('=').next().unwrap_or_default();
                return Err(UsageError::NotAFlag(name.to_owned()));
            }
        };
        Ok(arguments)
    }
}

/// With `-config-format`, the names of the files in a directory do not matter. The content tells the
/// formats apart.
pub(super) fn with_all_files(source: Source) -> Vec<Source> {
    let Source::Path(path) = &source else { return vec![source] };
    let files = path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let is_read_anyway =
        |file: &std::path::PathBuf| file.extension().is_some_and(|it| it == "hcl" || it == "json");
    let mut files = Vec::from_iter(files.filter(|file| file.is_file()));
    files.sort();
    if files.iter().all(is_read_anyway) {
        vec![source]
    } else {
        files.into_iter().map(Source::Path).collect()
    }
}

fn value(kind: Kind, text: &str) -> Option<Value> {
    match kind {
        Kind::Text => Some(text.into()),
        Kind::Number => text.parse::<i64>().ok().map(Value::from),
        Kind::Switch => parse_bool(text).map(Value::from),
        Kind::List => Some(json!([text])),
        Kind::Label => text.split_once(':').map(|(key, value)| json!({ key: value })),
    }
}

#[cfg(test)]
mod tests {
    use quorate_consul::Settings;

    use super::*;

    /// The flags that the help lists above lines with this text.
    fn listed_as(text: &str) -> Vec<&'static str> {
        let mut lines = super::super::HELP.lines().rev().peekable();
        let mut flags = Vec::new();
        while lines.any(|line| line.contains(text)) {
            while let Some(line) = lines.next_if(|line| line.starts_with("  -")) {
                let names = line.split([' ', ',']).filter_map(|word| word.strip_prefix('-'));
                flags.extend(names);
            }
        }
        flags
    }

    #[test]
    fn each_flag_has_the_class_that_the_help_states() {
        let (tuning, refused) = (listed_as("without effect"), listed_as("refused, unless"));
        for &(flag, _, kind) in FLAGS.iter().filter(|(_, setting, _)| !setting.is_empty()) {
            let value = match kind {
                Kind::Switch => "true",
                Kind::Label => "a:b",
                Kind::Text | Kind::Number | Kind::List => "1",
            };
            let sources = Arguments::parse(&[format!("-{flag}={value}")]).unwrap().sources;
            let loaded = Settings::load(&sources).map_err(|error| error.to_string());
            let error = loaded.as_ref().err().map_or("", String::as_str);
            assert!(!error.contains("unknown setting"), "-{flag} has no class");
            assert_eq!(error.contains("is not supported"), refused.contains(&flag), "-{flag}");
            let only_tunes = loaded.is_ok_and(|settings| !settings.ignored.is_empty());
            assert_eq!(only_tunes, tuning.contains(&flag), "-{flag}");
        }
    }

    #[test]
    fn the_flag_for_the_page_overrides_both_of_its_settings() {
        for text in ["ui = true", "ui_config { enabled = true }"] {
            let words = ["-hcl", text, "-ui=false"].map(str::to_owned);
            let sources = Arguments::parse(&words).unwrap().sources;
            assert!(!Settings::load(&sources).unwrap().has_ui(), "{text}");
        }
    }

    #[test]
    fn the_help_names_every_flag() {
        let words = Vec::from_iter(super::super::HELP.split([' ', ',', '\n']));
        for (flag, ..) in FLAGS {
            assert!(words.contains(&&*format!("-{flag}")), "-{flag}");
        }
    }
}

//! Reads the flags of `consul agent` as sources of its configuration.

use quorate_consul::Source;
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

/// Each flag, its setting and its kind. Settings that the API does not know are reported at the start.
const FLAGS: &[(&str, &str, Kind)] = &[
    ("advertise", "advertise_addr", Kind::Text),
    ("bind", "bind_addr", Kind::Text),
    ("bootstrap", "bootstrap", Kind::Switch),
    ("bootstrap-expect", "bootstrap_expect", Kind::Number),
    ("client", "client_addr", Kind::Text),
    ("data-dir", "data_dir", Kind::Text),
    ("datacenter", "datacenter", Kind::Text),
    ("disable-host-node-id", "disable_host_node_id", Kind::Switch),
    ("dns-port", "ports.dns", Kind::Number),
    ("domain", "domain", Kind::Text),
    ("enable-local-script-checks", "enable_local_script_checks", Kind::Switch),
    ("enable-script-checks", "enable_script_checks", Kind::Switch),
    ("encrypt", "encrypt", Kind::Text),
    ("grpc-port", "ports.grpc", Kind::Number),
    ("http-port", "ports.http", Kind::Number),
    ("https-port", "ports.https", Kind::Number),
    ("join", "retry_join", Kind::List),
    ("log-json", "log_json", Kind::Switch),
    ("log-level", "log_level", Kind::Text),
    ("node", "node_name", Kind::Text),
    ("node-id", "node_id", Kind::Text),
    ("node-meta", "node_meta", Kind::Label),
    ("pid-file", "pid_file", Kind::Text),
    ("rejoin", "rejoin_after_leave", Kind::Switch),
    ("retry-interval", "retry_interval", Kind::Text),
    ("retry-join", "retry_join", Kind::List),
    ("retry-max", "retry_max", Kind::Number),
    ("serf-lan-port", "ports.serf_lan", Kind::Number),
    ("serf-wan-port", "ports.serf_wan", Kind::Number),
    ("server", "server", Kind::Switch),
    ("server-port", "ports.server", Kind::Number),
    ("ui", "ui", Kind::Switch),
    ("dev", "", Kind::Switch),
    ("config-dir", "", Kind::Text),
    ("config-file", "", Kind::Text),
    ("hcl", "", Kind::Text),
];

#[derive(Debug, Error)]
pub(super) enum UsageError {
    #[error("flag provided but not defined: {0}")]
    Unknown(String),
    #[error("flag needs an argument: -{0}")]
    NoValue(&'static str),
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
    pub(super) fn parse(words: &[String]) -> Result<Self, UsageError> {
        let (mut arguments, mut settings, mut words) = (Self::default(), Vec::new(), words.iter());
        while let Some(word) = words.next().filter(|word| *word != "--") {
            let (name, given) = word
                .split_once('=')
                .map_or((word.as_str(), None), |(name, value)| (name, Some(value)));
            let flag = FLAGS
                .iter()
                .find(|(flag, ..)| name.starts_with('-') && *flag == name.trim_start_matches('-'));
            let &(flag, setting, kind) =
                flag.ok_or_else(|| UsageError::Unknown(name.to_owned()))?;
            let text = given
                .or((kind == Kind::Switch).then_some("true"))
                .or_else(|| words.next().map(String::as_str));
            let text = text.ok_or(UsageError::NoValue(flag))?;
            let value =
                value(kind, text).ok_or_else(|| UsageError::Value(text.to_owned(), flag))?;
            match flag {
                "dev" => arguments.is_dev = value == true,
                "config-dir" | "config-file" => arguments.sources.push(Source::Path(text.into())),
                "hcl" => settings.push(text.to_owned()),
                _ => settings.push(
                    setting
                        .rsplit('.')
                        .fold(value, |inner, name| json!({ name: inner }))
                        .to_string(),
                ),
            }
        }
        arguments.sources.extend(settings.into_iter().map(Source::Text));
        arguments.server_flags = words.cloned().collect();
        Ok(arguments)
    }
}

fn value(kind: Kind, text: &str) -> Option<Value> {
    match kind {
        Kind::Text => Some(text.into()),
        Kind::Number => text.parse::<i64>().ok().map(Value::from),
        Kind::Switch => quorate_member::config::parse_switch(text).map(Value::from),
        Kind::List => Some(json!([text])),
        Kind::Label => text.split_once(':').map(|(key, value)| json!({ key: value })),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_help_names_every_flag() {
        let words = Vec::from_iter(super::super::HELP.split([' ', ',', '\n']));
        for (flag, ..) in super::FLAGS {
            assert!(words.contains(&&*format!("-{flag}")), "-{flag}");
        }
    }
}

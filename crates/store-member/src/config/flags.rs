//! Reads etcd's flags from the command line, the environment or a configuration file.
//!
//! The command line has the syntax of [`go_flags`], as in etcd. A repeated flag has its last value.

mod class;
mod file;
mod numbers;
mod table;

use std::collections::BTreeMap;

use quorate_process::go_flags::{self, Declared, Given, SyntaxError, parse_bool};
use thiserror::Error;

pub use class::{Class, class_help};
use numbers::{parse_amount, parse_number};
pub(super) use table::default_value;
pub use table::flag_help;
use table::{Flag, GATES, GATES_FLAG, GUARDS, Kind, find};

/// The end of the message for a usage error.
pub const USAGE_HINT: &str = "run 'quorate server --help' for a list of flags";

/// The environment variable of a flag is this prefix and the flag's name in capitals.
const ENVIRONMENT_PREFIX: &str = "ETCD_";
/// The data directory if neither its flag nor its variable is set. An image sets it, because
/// `ETCD_DATA_DIR` would conflict with `--data-dir` in a container's command.
const DEFAULT_DATA_DIR_VARIABLE: &str = "QUORATE_DEFAULT_DATA_DIR";
/// Flags that only the command line can set. Images set `ETCD_VERSION` to the version in them.
const COMMAND_LINE_ONLY: [&str; 2] = ["help", "version"];

/// The flags that were given, each with its last value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    values: BTreeMap<&'static str, String>,
    /// Given, but without effect in this version.
    pub without_effect: Vec<&'static str>,
    /// Variables with etcd's prefix that belong to no flag.
    pub unknown_variables: Vec<String>,
    /// Keys of the configuration file that belong to no flag.
    pub unknown_keys: Vec<String>,
    /// Given beside a configuration file, which replaces them.
    pub replaced: Vec<&'static str>,
}

/// Why the command line, the environment or the configuration file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FlagError {
    /// A usage error: no such flag, or its value is missing.
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    /// A usage error: an argument without a dash.
    #[error("{0:?} is not a valid flag{remedy}", remedy = instead_of_command(.0))]
    NotAFlag(String),
    /// A usage error: a value of another kind than the flag's.
    #[error("invalid value {value:?} for flag -{flag}: expected {expected}")]
    Value { flag: &'static str, value: String, expected: &'static str },
    /// A flag and its variable are both set.
    #[error(
        "both the environment variable {variable:?} and the flag \"--{flag}\" are set: remove one \
         of them"
    )]
    Shadowed { variable: String, flag: &'static str },
    /// The configuration file is invalid.
    #[error("--config-file: cannot parse {path} as YAML or JSON: {problem}")]
    File {
        path: String,
        /// The first line of the parser's message.
        problem: String,
    },
    /// The flag is not supported, and ignoring it would be dangerous.
    #[error("--{0} is not supported: remove it{remedy}", remedy = instead_of(.0))]
    Unsupported(&'static str),
    /// The same for a feature gate.
    #[error("--feature-gates: {0}=true is not supported: remove it")]
    UnsupportedGate(&'static str),
    /// The same for a key of the configuration file that has no flag.
    #[error("--config-file: {0} is not supported: remove it")]
    UnsupportedKey(String),
    /// A flag that limits access would be dropped.
    #[error(
        "--{0} or its variable is set, but --config-file replaces all flags and variables: move the \
         setting into the file"
    )]
    Replaced(&'static str),
}

/// The alternative to a command of etcd. Some manifests run one beside each member.
fn instead_of_command(command: &str) -> &'static str {
    match command {
        "gateway" | "grpc-proxy" => {
            ": etcd's proxies are not supported; connect to the members, which also serve metrics"
        }
        _ => "",
    }
}

/// The alternative to an unsupported flag.
fn instead_of(flag: &str) -> &'static str {
    match flag {
        "discovery" => " and use --discovery-endpoints with --discovery-token",
        _ => "",
    }
}

impl FlagError {
    /// Whether the command line is malformed, and not just refused.
    pub fn is_usage(&self) -> bool {
        matches!(self, Self::Syntax(_) | Self::NotAFlag(_) | Self::Value { .. })
    }
}

impl Declared for &Flag {
    fn is_switch(&self) -> bool {
        matches!(self.kind, Kind::Switch | Kind::Ignored)
    }
}

impl Flags {
    /// Reads the arguments after the command's name, and the environment for flags that are not
    /// given there.
    ///
    /// # Errors
    /// The first invalid argument or variable.
    pub fn parse(
        arguments: impl IntoIterator<Item = String>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, FlagError> {
        let (mut flags, arguments) = (Self::default(), Vec::from_iter(arguments));
        let mut words = &arguments[..];
        let find = |name: &str| find(if name == "h" { "help" } else { name });
        while let Some(Given { flag, value }) = go_flags::take(&mut words, find)? {
            flags.set(flag, value.to_owned())?;
        }
        if let Some(operand) = words.first() {
            return Err(FlagError::NotAFlag(operand.clone()));
        }
        flags.read_environment(environment)?;
        Ok(flags)
    }

    fn read_environment(
        &mut self,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), FlagError> {
        let mut found = BTreeMap::new();
        let (mut default_data_dir, mut has_data_dir) = (None, self.text("data-dir").is_some());
        for (variable, value) in environment {
            if variable == DEFAULT_DATA_DIR_VARIABLE && !value.is_empty() {
                default_data_dir = Some(value);
                continue;
            }
            // Even an empty one counts: it has always overridden the directory of the image.
            has_data_dir |= variable == "ETCD_DATA_DIR";
            if !variable.starts_with(ENVIRONMENT_PREFIX) {
                continue;
            }
            match flag_of(&variable) {
                // As in etcd, an empty variable counts as unset.
                Some(_) if value.is_empty() => {}
                Some(flag) if self.values.contains_key(flag.name) => {
                    return Err(FlagError::Shadowed { variable, flag: flag.name });
                }
                Some(flag) => {
                    found.insert(flag.name, (flag, value));
                }
                None => self.unknown_variables.push(variable),
            }
        }
        for (flag, value) in found.into_values() {
            self.set(flag, value)?;
        }
        if let Some(directory) = default_data_dir.filter(|_| !has_data_dir) {
            self.values.insert("data-dir", directory);
        }
        Ok(())
    }

    /// Makes these flags of a configuration file replace the command line and the environment.
    ///
    /// # Errors
    /// A flag or variable limits access, and the file does not set it.
    pub fn replacing(
        mut self,
        given: &Self,
        environment: &[(String, String)],
    ) -> Result<Self, FlagError> {
        let variables =
            environment.iter().filter_map(|(name, value)| Some((flag_of(name)?.name, value)));
        for (name, value) in
            given.values.iter().map(|(&name, value)| (name, value)).chain(variables)
        {
            if name == "config-file" || value.is_empty() || self.value(name) == value {
                continue;
            }
            let is_unset = self.text(name).is_none_or(str::is_empty);
            if GUARDS.contains(&name) && is_unset && !is_off(value) && value != "*" {
                return Err(FlagError::Replaced(name));
            }
            self.replaced.push(name);
        }
        Ok(self)
    }

    fn set(&mut self, flag: &Flag, value: String) -> Result<(), FlagError> {
        let invalid = |value, expected| FlagError::Value { flag: flag.name, value, expected };
        let value = match flag.kind {
            Kind::Number => match parse_number(&value) {
                Some(number) => number.to_string(),
                None => return Err(invalid(value, "a number")),
            },
            Kind::Amount(unit) => match parse_amount(&value, unit) {
                Some(number) => number.to_string(),
                None => return Err(invalid(value, unit.expected())),
            },
            Kind::Switch if parse_bool(&value).is_none() => {
                return Err(invalid(value, "true or false"));
            }
            _ => value,
        };
        if flag.name == GATES_FLAG {
            check_gates(&value)?;
        }
        match flag.class {
            Class::Tunes if !self.without_effect.contains(&flag.name) => {
                self.without_effect.push(flag.name);
            }
            // Turning off an unsupported feature is harmless.
            Class::Refused if !is_off(&value) => {
                return Err(FlagError::Unsupported(flag.name));
            }
            _ => {}
        }
        self.values.insert(flag.name, value);
        Ok(())
    }

    /// The value of a text flag, to be changed.
    pub(super) fn text_mut(&mut self, name: &'static str) -> &mut String {
        self.values.entry(name).or_default()
    }

    /// The value of a flag, if it was given.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value of a numeric flag, if it was given. It can be negative.
    pub fn number(&self, name: &str) -> Option<i64> {
        self.text(name)?.parse().ok()
    }

    /// The value of a switch, if it was given.
    pub fn switch(&self, name: &str) -> Option<bool> {
        parse_bool(self.text(name)?)
    }

    /// The value of a flag: the given one, or its default.
    pub fn value(&self, name: &str) -> &str {
        self.text(name).unwrap_or_else(|| default_value(name))
    }

    /// Whether a switch is on, if necessary by default.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        parse_bool(self.value(name)) == Some(true)
    }
}

fn flag_of(variable: &str) -> Option<&'static Flag> {
    let name = variable.strip_prefix(ENVIRONMENT_PREFIX)?.to_lowercase().replace('_', "-");
    find(&name).filter(|flag| !COMMAND_LINE_ONLY.contains(&flag.name))
}

fn check_gates(gates: &str) -> Result<(), FlagError> {
    for setting in gates.split(',').filter(|setting| !setting.trim().is_empty()) {
        let known = setting.split_once('=').and_then(|(name, value)| {
            GATES.iter().find(|(gate, _)| *gate == name.trim()).zip(parse_bool(value.trim()))
        });
        match known {
            Some((&(gate, Class::Refused), true)) => return Err(FlagError::UnsupportedGate(gate)),
            Some(_) => {}
            None => {
                let (value, expected) = (setting.to_owned(), "a gate of etcd with =true or =false");
                return Err(FlagError::Value { flag: GATES_FLAG, value, expected });
            }
        }
    }
    Ok(())
}

/// Whether the value turns off the feature of its flag: `false`, or `--proxy=off`.
fn is_off(value: &str) -> bool {
    value.is_empty() || value == "off" || parse_bool(value) == Some(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Flags, FlagError> {
        Flags::parse(
            arguments.iter().map(|&argument| argument.to_owned()),
            environment.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())),
        )
    }

    #[test]
    fn every_spelling_of_a_flag_is_read_and_the_last_one_holds() {
        let flags = parse(
            &["--name=a", "-name", "b", "--name", "c", "-data-dir=d", "--pre-vote", "--version=f"],
            &[],
        )
        .expect("good flags");
        assert_eq!(flags.text("name"), Some("c"));
        assert_eq!(flags.text("data-dir"), Some("d"));
        assert_eq!(flags.switch("pre-vote"), Some(true));
        assert_eq!(flags.switch("version"), Some(false));
        assert_eq!(flags.number("heartbeat-interval"), None);
    }

    #[test]
    fn the_environment_fills_in_and_never_contradicts() {
        let environment = [("ETCD_NAME", "e"), ("ETCD_ELECTION_TIMEOUT", "500"), ("HOME", "x")];
        let flags = parse(&[], &environment).expect("good environment");
        assert_eq!(flags.text("name"), Some("e"));
        assert_eq!(flags.number("election-timeout"), Some(500));

        let error = parse(&["--name=a"], &environment).expect_err("both");
        assert_eq!(
            error.to_string(),
            "both the environment variable \"ETCD_NAME\" and the flag \"--name\" are set: remove \
             one of them"
        );
        assert!(!error.is_usage());

        let unknown = [("ETCD_NAMES", "e"), ("ETCD_NAME", ""), ("ETCD_VERSION", "v3.5.9")];
        let flags = parse(&[], &unknown).expect("only warnings");
        assert_eq!(flags.unknown_variables, ["ETCD_NAMES", "ETCD_VERSION"]);
        assert_eq!(flags.switch("version"), None);
        assert_eq!(flags.text("name"), None);
    }

    #[test]
    fn usage_errors_name_the_flag() {
        let cases: [(&[&str], &str); 7] = [
            (&["--nmae=a"], "flag provided but not defined: -nmae"),
            (&["start"], "\"start\" is not a valid flag"),
            (
                &["grpc-proxy", "start"],
                "\"grpc-proxy\" is not a valid flag: etcd's proxies are not supported; connect to \
                 the members, which also serve metrics",
            ),
            (&["--name"], "flag needs an argument: -name"),
            (
                &["--max-txn-ops=1s"],
                "invalid value \"1s\" for flag -max-txn-ops: expected a number",
            ),
            (
                &["--pre-vote=maybe"],
                "invalid value \"maybe\" for flag -pre-vote: expected true or false",
            ),
            (&["--pre-vote", "false"], "\"false\" is not a valid flag"),
        ];
        for (arguments, message) in cases {
            let error = parse(arguments, &[]).expect_err(message);
            assert_eq!(error.to_string(), message);
            assert!(error.is_usage());
        }
    }

    #[test]
    fn sizes_and_times_take_units_from_every_source() {
        let settings = [
            ("quota-backend-bytes", "8GB", 8_000_000_000),
            ("quota-backend-bytes", "-1", -1),
            ("max-request-bytes", "2MiB", 2 << 20),
            ("log-retained-bytes", "0x1b", 27),
            ("catch-up-bytes-per-second", "1 mb", 1_000_000),
            ("heartbeat-interval", "50", 50),
            ("election-timeout", "1.5s", 1500),
            ("auth-token-ttl", "5m", 300),
        ];
        for (flag, text, number) in settings {
            let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
            let sources = [
                parse(&[&format!("--{flag}={text}")], &[]),
                parse(&[], &[(&variable, text)]),
                Flags::from_file("f", &format!("{flag}: {text}")),
            ];
            for flags in sources {
                assert_eq!(flags.expect(text).number(flag), Some(number), "{flag}");
            }
        }
        for wrong in ["--auth-token-ttl=1ms", "--election-timeout=1GB", "--max-request-bytes=1s"] {
            let error = parse(&[wrong], &[]).expect_err(wrong).to_string();
            assert!(error.contains(" such as "), "{error}");
        }
    }

    #[test]
    fn older_spellings_are_known() {
        let flags = parse(&["--experimental-compaction-batch-limit=5", "--enable-v2"], &[]);
        let known = flags.expect("older flags").without_effect;
        assert_eq!(known, ["compaction-batch-limit", "enable-v2"]);
        assert!(parse(&["--experimental-nothing=1"], &[]).is_err());
        // Those of etcd 3.5 and 3.6 with other names, or without any effect there.
        let older = ["--experimental-snapshot-catch-up-entries=1", "--proxy=off", "-v", "--vv=2"];
        let more = ["--experimental-enable-v2v3=", "--discovery-fallback=proxy", "--force"];
        assert!(parse(&[&older[..], &more].concat(), &[]).is_ok());
        let error = parse(&["--proxy=on"], &[]).expect_err("there is no proxy");
        assert_eq!(error.to_string(), "--proxy is not supported: remove it");
    }

    /// As in Go's `strconv.ParseInt` with base 0.
    #[test]
    fn numbers_are_read_as_in_go() {
        for (text, number) in
            [("0x10", 16), ("1_000", 1000), ("010", 8), ("0b11", 3), ("+5", 5), ("-0o7", -7)]
        {
            let flags = parse(&[&format!("--max-txn-ops={text}")], &[]).expect(text);
            assert_eq!(flags.number("max-txn-ops"), Some(number), "{text}");
        }
        for text in ["", "5s", "1__0", "_1", "1_", "0x", "09", "1e3", "- 1", "--1", "1.0"] {
            parse(&[&format!("--max-txn-ops={text}")], &[]).expect_err(text);
        }
    }

    #[test]
    fn what_cannot_be_left_out_silently_is_refused() {
        let error = parse(&["--discovery=http://a:1"], &[]).expect_err("no discovery");
        assert_eq!(
            error.to_string(),
            "--discovery is not supported: remove it and use --discovery-endpoints with \
             --discovery-token"
        );
        assert!(!error.is_usage());
        assert!(parse(&["--discovery=", "--proxy=off"], &[]).is_ok());
        let flags = parse(&["--snapshot-count=5", "--snapshot-count=6"], &[]).expect("taken");
        assert_eq!(flags.without_effect, ["snapshot-count"]);
    }

    #[test]
    fn settings_that_would_change_answers_are_refused() {
        for wrong in [
            "--experimental-enable-v2v3=/v2",
            "--feature-gates=InitialCorruptCheck=true,AllAlpha=true",
            "--feature-gates=SetMemberLocalAddr=true",
            "--feature-gates=InitialCorruptCheck=maybe",
            "--feature-gates=Misspelt=true",
        ] {
            parse(&[wrong], &[]).expect_err(wrong);
        }
        let usual = "--snapshot-count=10000 --feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true \
             --experimental-initial-corrupt-check=true --enable-v2=true --enable-pprof --logger=zap \
             --experimental-watch-progress-notify-interval=5s --socket-reuse-address --proxy=off \
             --experimental-peer-skip-client-san-verification --experimental-enable-lease-checkpoint";
        parse(&Vec::from_iter(usual.split(' ')), &[])
            .expect("flags of kubeadm, Patroni and charts");
    }

    #[test]
    fn a_configuration_file_drops_no_limit_of_access() {
        let replaced = |file: &str, arguments: &[&str], variable: (&str, &str)| {
            let environment = [(variable.0.to_owned(), variable.1.to_owned())];
            let flags = Flags::from_file("f", file).expect("good YAML");
            Ok(flags.replacing(&parse(arguments, &[])?, &environment)?.replaced)
        };
        let (on, off) = (("ETCD_CLIENT_CERT_AUTH", "true"), ("ETCD_CLIENT_CERT_AUTH", "false"));
        let dropped = Err(FlagError::Replaced("client-cert-auth"));
        assert_eq!(replaced("", &[], on), dropped);
        assert_eq!(replaced("", &["--client-cert-auth"], ("HOME", "/")), dropped);
        assert_eq!(replaced("", &["--name=a", "--config-file=f"], off), Ok(vec!["name"]));
        let file = "client-transport-security: {client-cert-auth: true}";
        assert_eq!(replaced(file, &[], on), Ok(Vec::new()));
    }
}

//! `quorate server`: one member, with etcd's flags.

use std::sync::Arc;

use quorate_store_group::runtime::StopReason;
use quorate_store_member::config::{ConfigError, Flags, ServerConfig, USAGE_HINT, flag_help};
use quorate_store_member::interposer::Interposer;
use quorate_store_member::{StartError, after_refusal, after_stop, describe_stop, discover};

use super::{EXIT_DONE, EXIT_FAULT, EXIT_REFUSED, EXIT_USAGE, complain, say};
use crate::logging::start_logging;

/// Alternative to `--config-file`.
const CONFIG_FILE_VARIABLE: &str = "ETCD_CONFIG_FILE";

/// Runs the member and returns the exit status.
pub(super) fn run(arguments: Vec<String>, interposer: Option<Arc<dyn Interposer>>) -> u8 {
    let flags = match read_flags(arguments, variables()) {
        Ok(flags) => flags,
        Err(error) => return refuse(&error),
    };
    if flags.switch("help") == Some(true) {
        say(flag_help());
        return EXIT_DONE;
    }
    if flags.switch("version") == Some(true) {
        say(version(flags.value("emulated-version")));
        return EXIT_DONE;
    }
    let mut config = match configure(&flags) {
        Ok(config) => config,
        Err(status) => return status,
    };
    if let Err(error) = super::consul::check_member(&config, &flags) {
        complain("server", format_args!("--consul-config: {error}"));
        return EXIT_REFUSED;
    }
    config.interposer = interposer;
    status_after(quorate_store_member::run(config))
}

/// Checks the flags, and starts logging. Returns the exit status if that fails.
pub(super) fn configure(flags: &Flags) -> Result<ServerConfig, u8> {
    let config = ServerConfig::from_flags_and_data(flags, quorate_store_member::will_have_data)
        .map_err(|error| refuse(&error))?;
    if let Err(error) = start_logging(&config.log) {
        complain("server", &error);
        return Err(EXIT_REFUSED);
    }
    if !flags.without_effect.is_empty() {
        tracing::warn!(flags = flags.without_effect.join(","), "flags without effect");
    }
    if !flags.replaced.is_empty() {
        let flags = flags.replaced.join(",");
        tracing::warn!(flags, "the configuration file replaces these flags and variables");
    }
    for variable in &flags.unknown_variables {
        tracing::warn!(variable, "unrecognized environment variable");
    }
    for key in &flags.unknown_keys {
        tracing::warn!(key, "the configuration file sets something that is not known");
    }
    discovered(flags, config)?.for_this_process(flags, &variables()).map_err(|error| refuse(&error))
}

/// Prints why a member has stopped or did not start, and returns the exit status.
pub(super) fn status_after(ended: Result<StopReason, StartError>) -> u8 {
    match ended {
        Ok(StopReason::Asked) => EXIT_DONE,
        // Whether a removed member learns of it from its own log or from its peers is a matter of
        // timing. No restart helps it, and a service manager restarts only after a failure.
        Ok(reason @ (StopReason::Removed | StopReason::Disowned)) => {
            complain("server", format_args!("stopped: {}", describe_stop(&reason)));
            EXIT_DONE
        }
        Ok(reason @ (StopReason::Fenced | StopReason::Forgotten | StopReason::Copy(_))) => {
            complain(
                "server",
                format_args!("stopped: {}{}", describe_stop(&reason), after_stop(&reason)),
            );
            EXIT_REFUSED
        }
        Ok(reason) => {
            complain(
                "server",
                format_args!("stopped: {}{}", describe_stop(&reason), after_stop(&reason)),
            );
            EXIT_FAULT
        }
        Err(error) => {
            let status = if error.is_fault() { EXIT_FAULT } else { EXIT_REFUSED };
            complain("server", format_args!("{error}{}", after_refusal(&error)));
            status
        }
    }
}

/// Finds the initial members if the flags ask for that. Returns the exit status if it fails.
fn discovered(flags: &Flags, config: ServerConfig) -> Result<ServerConfig, u8> {
    let Some(discovery) = &config.discovery else { return Ok(config) };
    let members = discover(&config, discovery).map_err(|error| {
        complain("server", error);
        EXIT_REFUSED
    })?;
    tracing::info!(members, "discovered the initial members");
    ServerConfig::from_flags(&flags.with_discovered(members)).map_err(|error| refuse(&error))
}

/// The environment of this process. A variable that is not UTF-8 matches no flag.
pub(crate) fn variables() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Reads the flags. As in etcd, a configuration file replaces all other flags and variables.
pub(crate) fn read_flags(
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
) -> Result<Flags, ConfigError> {
    let given = Flags::parse(arguments.iter().cloned(), [])?;
    let variable = environment.iter().find(|(name, _)| name == CONFIG_FILE_VARIABLE);
    let path = given.text("config-file").or(variable.map(|(_, path)| path.as_str()));
    let asks_only = given.switch("help") == Some(true) || given.switch("version") == Some(true);
    match path.filter(|path| !path.is_empty() && !asks_only) {
        None => Ok(Flags::parse(arguments, environment)?),
        Some(path) => {
            let bytes = std::fs::read(path)
                .map_err(|error| ConfigError::File { path: path.into(), error: error.kind() })?;
            Ok(Flags::from_file_bytes(path, &bytes)?.replacing(&given, &environment)?)
        }
    }
}

fn refuse(error: &ConfigError) -> u8 {
    if error.is_usage() {
        complain("server", format_args!("{error}; {USAGE_HINT}"));
        EXIT_USAGE
    } else {
        complain("server", error);
        EXIT_REFUSED
    }
}

/// The version in the format that etcd's tools parse.
fn version(emulated: &str) -> String {
    format!(
        "etcd Version: {emulated}\nGit SHA: quorate {}\nGo Version: none\nGo OS/Arch: {}/{}\n",
        quorate_version::VERSION,
        std::env::consts::OS,
        std::env::consts::ARCH,
    )
}

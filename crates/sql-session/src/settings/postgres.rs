//! The settings that take their types, ranges and contexts from PostgreSQL's list. Most only tune
//! its own machinery, so a session checks and keeps their values, and nothing reads them.

use std::sync::LazyLock;

use quorate_sql_catalog::PostgresSetting;

use super::definitions::{Context, DEFINITIONS, Definition, Kind, NO_EFFECT};
use super::units;

pub(super) const RESTRICTED_KINDS: &str = "restrict_nonsystem_relation_kind";

/// Another value would change results or rights.
const ONLY_DEFAULT: [&str; 12] = [
    "allow_system_table_mods",
    "backslash_quote",
    "createrole_self_grant",
    "exit_on_error",
    "lo_compat_privileges",
    "local_preload_libraries",
    "output_plugin_libraries",
    "scram_iterations",
    "session_preload_libraries",
    "temp_tablespaces",
    "timezone_abbreviations",
    "transform_null_equals",
];

/// The name, default and description of each setting that says something about Quorate.
#[rustfmt::skip]
const MEANINGFUL: &[[&str; 3]] = &[
    ["authentication_timeout", "20", "The time for each step of a login."],
    ["autovacuum", "on", "Nodes always remove old versions and renew statistics."],
    ["data_checksums", "on", "All stored data has checksums."],
    ["deadlock_timeout", "1000", "The wait for a lock from which log_lock_waits applies."],
    ["fsync", "on", "Every commit waits for a majority of disks."],
    ["hba_file", "", "The value of --hba-file on this node."],
    ["listen_addresses", "", "The address that this session has reached."],
    ["log_connections", "", "Logs each successful login."],
    ["log_disconnections", "off", "Logs the end of each session."],
    ["log_duration", "off", "Logs the duration of each statement."],
    ["log_error_verbosity", "default", "With terse, the log omits details, hints and contexts."],
    ["log_lock_waits", "off", "Logs each wait for a lock beyond deadlock_timeout."],
    ["log_min_duration_sample", "-1", "Logs a sample of the statements that take this long."],
    ["log_min_duration_statement", "-1", "Logs each statement that takes this long."],
    ["log_min_error_statement", "error", "The least severity that is logged with its statement."],
    ["log_min_messages", "warning", "The least severity that a session logs."],
    ["log_parameter_max_length", "-1", "The logged part of each parameter of a statement."],
    ["log_parameter_max_length_on_error", "0", "The logged part of each parameter after an error."],
    ["log_replication_commands", "off", "Logs each command of replication."],
    ["log_statement", "none", "The kinds of statements that are logged."],
    ["log_statement_sample_rate", "1", "The logged fraction for log_min_duration_sample."],
    ["log_temp_files", "-1", "Logs temporary files from this size on."],
    ["log_timezone", "UTC", "The zone of the node's log."],
    ["log_transaction_sample_rate", "0", "The fraction of transactions whose statements are logged."],
    ["max_function_args", "100", "The arguments of a call."],
    ["output_plugin_libraries", "pgoutput", "The formats of logical replication."],
    ["port", "5432", "The port that this session has reached."],
    [RESTRICTED_KINDS, "", "With view, statements can use only the built-in views."],
    ["scram_iterations", "4096", "The rounds of the hash of a new password."],
    ["ssl", "off", "Whether the port of this session offers TLS."],
    ["ssl_library", "rustls", "The implementation of TLS."],
    ["stats_fetch_consistency", "none", "Has no effect: each statement reads the counters anew."],
    ["superuser_reserved_connections", "3", "The sessions that superusers can open beyond max_connections."],
    ["temp_file_limit", "-1", "Fails a statement if the session's temporary files grow larger."],
    ["timezone_abbreviations", "Default", "The set of abbreviations of time zones."],
    ["track_activities", "on", "Has no effect: sessions always report their statements."],
    ["track_activity_query_size", "1024", "The part of a statement that views keep."],
    ["track_counts", "on", "Has no effect: sessions always count scans and rows."],
];

/// The settings that [`DEFINITIONS`] lacks.
pub(super) static OTHERS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let is_own = |name| DEFINITIONS.iter().any(|own| own.name == name);
    PostgresSetting::all().iter().filter(|setting| !is_own(setting.name)).map(define).collect()
});

fn define(setting: &'static PostgresSetting) -> Definition {
    let (name, units) = (setting.name, units::based_on(setting.unit));
    let [min, max] = [setting.min, setting.max].map(|bound| bound.parse().unwrap_or(0.0));
    let kind = match setting.value_type {
        _ if ONLY_DEFAULT.contains(&name) => Kind::OnlyDefault,
        "bool" => Kind::Bool,
        "enum" => Kind::Choice(&setting.choices),
        "real" => Kind::Real { min, max, units },
        "integer" => Kind::Integer { min: min as i64, max: max as i64, units },
        _ => Kind::Text,
    };
    let context = match setting.context {
        "user" => Context::User,
        "superuser" => Context::Superuser,
        "backend" => Context::Login,
        "superuser-backend" => Context::SuperuserLogin,
        _ => Context::Server,
    };
    let (default, description) = match MEANINGFUL.iter().find(|[known, ..]| *known == name) {
        Some(&[_, default, description]) => (default, description),
        None if matches!(kind, Kind::OnlyDefault) => {
            (setting.default, "Quorate has only this value.")
        }
        None => (setting.default, NO_EFFECT),
    };
    let definition = Definition { name, default, kind, description, context };
    // This runs once in a process.
    Definition { default: definition.shown(default.into()).leak(), ..definition }
}

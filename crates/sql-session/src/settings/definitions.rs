//! The settings that exist, and how their values read and print.

use std::sync::LazyLock;

use quorate_sql_store::{ClusterSetting, Quantity, Unit};
use quorate_sql_types::text::parse_bool;
use quorate_sql_types::trigram::Similarity;
use quorate_sql_types::{NAME_BYTES_MAX, Result, SqlError, SqlState};

use super::planning::DISABLED_RULES;
use super::postgres;
use super::units::{BYTES, MEMORY, SECONDS, TIME, Units, real_with_unit, with_unit};

pub(crate) const SERVER_VERSION: &str = concat!("18.0 (Quorate ", quorate_version::version!(), ")");

pub(crate) const ALLOW_UNMATCHED_OIDS: &str = "quorate.allow_unmatched_oids";
pub(crate) const COPY_SKIPS_CHECKS: &str = "quorate.copy_skips_checks";
pub(crate) const MAX_STALENESS: &str = "quorate.max_staleness";
pub(crate) const REPLICATION_ROLE: &str = "session_replication_role";
pub(crate) const READ_AT: &str = "quorate.read_at";

pub(crate) struct Definition {
    pub(crate) name: &'static str,
    pub(crate) default: &'static str,
    pub(crate) kind: Kind,
    pub(crate) description: &'static str,
    pub(crate) context: Context,
}

/// Who can change a setting, and when.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Context {
    User,
    Superuser,
    /// Only the options of a new connection.
    Login,
    SuperuserLogin,
    /// PostgreSQL takes it from its build or its files.
    Server,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    Bool,
    Choice(&'static [&'static str]),
    Integer {
        min: i64,
        max: i64,
        units: Units,
    },
    Real {
        min: f64,
        max: f64,
        units: Units,
    },
    /// PostgreSQL has other values, but Quorate only the default.
    OnlyDefault,
    ReadOnly,
    /// Only ALTER SYSTEM changes it.
    Cluster(ClusterSetting),
}

const TIMEOUT: Kind = Kind::Integer { min: 0, max: i32::MAX as i64, units: TIME };
const POSITIVE: Kind = Kind::Integer { min: 1, max: i32::MAX as i64, units: &[] };
const LEVELS: Kind =
    Kind::Choice(&["serializable", "repeatable read", "read committed", "read uncommitted"]);
const SEVERITIES: Kind = Kind::Choice(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "log", "notice", "warning", "error",
]);
pub(super) const NO_EFFECT: &str = "Has no effect, since Quorate lacks what it controls.";

/// The server reports each change of these to the client.
pub(crate) const REPORTED: [&str; 14] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "search_path",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

const fn setting(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    description: &'static str,
) -> Definition {
    Definition { name, default, kind, description, context: Context::User }
}

const fn threshold(of: Similarity, description: &'static str) -> Definition {
    let kind = Kind::Real { min: 0.0, max: 1.0, units: &[] };
    setting(of.setting(), of.default_threshold(), kind, description)
}

const fn cluster(which: ClusterSetting, description: &'static str) -> Definition {
    setting(which.name(), "", Kind::Cluster(which), description)
}

#[rustfmt::skip]
pub(crate) static DEFINITIONS: &[Definition] = {
    use Kind::{Bool, Choice, Integer, OnlyDefault, ReadOnly, Text};
    &[
        setting("application_name", "", Text, "Names the client."),
        setting("array_nulls", "on", OnlyDefault, "NULL in the text of an array is a null."),
        setting("bytea_output", "hex", Text, "The text form of bytea."),
        setting("check_function_bodies", "on", Bool, "Whether CREATE FUNCTION checks the body."),
        setting("client_encoding", "UTF8", Text, "The client's character set."),
        setting("client_min_messages", "notice", SEVERITIES, "The least notice that is sent."),
        setting("data_directory_mode", "0700", ReadOnly, "The mode from which pg_recvlogical derives that of its files."),
        setting("DateStyle", "ISO, MDY", Text, "The text form of dates."),
        setting("default_statistics_target", "100", Integer { min: 1, max: 10_000, units: &[] }, "The detail of the statistics that ANALYZE collects."),
        setting("default_table_access_method", "heap", OnlyDefault, NO_EFFECT),
        setting("default_tablespace", "", Choice(&["", "pg_default"]), NO_EFFECT),
        setting("default_toast_compression", "pglz", Choice(&["pglz", "lz4"]), NO_EFFECT),
        setting("default_text_search_config", "pg_catalog.english", Text, "The configuration of text search functions that name none."),
        setting("default_transaction_deferrable", "off", Bool, "The mode of new transactions."),
        setting("default_transaction_isolation", "read committed", LEVELS, "The level of new transactions."),
        setting("default_transaction_read_only", "off", Bool, "The mode of new transactions."),
        setting("default_with_oids", "off", OnlyDefault, NO_EFFECT),
        setting("enable_async_append", "on", Bool, NO_EFFECT),
        setting("enable_bitmapscan", "on", Bool, "Lets the planner read several indexes for an OR."),
        setting("enable_distinct_reordering", "on", Bool, NO_EFFECT),
        setting("enable_gathermerge", "on", Bool, NO_EFFECT),
        setting("enable_group_by_reordering", "on", Bool, NO_EFFECT),
        setting("enable_hashagg", "on", Bool, "Lets the planner find groups with a hash table."),
        setting("enable_hashjoin", "on", Bool, "Lets the planner join with a hash table."),
        setting("enable_incremental_sort", "on", Bool, "Lets the planner sort within a sorted prefix."),
        setting("enable_indexonlyscan", "on", Bool, NO_EFFECT),
        setting("enable_indexscan", "on", Bool, "Lets the planner read through an index."),
        setting("enable_material", "on", Bool, "Lets the planner read the rows of a subquery once."),
        setting("enable_memoize", "on", Bool, "Lets the planner run a subquery for a batch of rows."),
        setting("enable_mergejoin", "on", Bool, NO_EFFECT),
        setting("enable_nestloop", "on", Bool, "Lets the planner join by lookups or loops."),
        setting("enable_parallel_append", "on", Bool, NO_EFFECT),
        setting("enable_parallel_hash", "on", Bool, NO_EFFECT),
        setting("enable_partition_pruning", "on", Bool, "Lets a scan leave out partitions."),
        setting("enable_partitionwise_aggregate", "off", Bool, NO_EFFECT),
        setting("enable_partitionwise_join", "off", Bool, NO_EFFECT),
        setting("enable_presorted_aggregate", "on", Bool, NO_EFFECT),
        setting("enable_self_join_elimination", "on", Bool, NO_EFFECT),
        setting("enable_seqscan", "on", Bool, "Lets the planner read a whole table."),
        setting("enable_sort", "on", Bool, "Lets the planner sort."),
        setting("enable_tidscan", "on", Bool, NO_EFFECT),
        setting("escape_string_warning", "on", Bool, NO_EFFECT),
        setting("extra_float_digits", "1", Integer { min: -15, max: 3, units: &[] }, "The digits of floats."),
        setting("from_collapse_limit", "8", POSITIVE, NO_EFFECT),
        setting("geqo", "on", Bool, NO_EFFECT),
        setting("hnsw.ef_search", "40", Integer { min: 1, max: 1000, units: &[] }, "A greater value makes a search of an hnsw index miss fewer rows."),
        setting("hnsw.iterative_scan", "off", Choice(&["off", "relaxed_order", "strict_order"]), NO_EFFECT),
        setting("hnsw.max_scan_tuples", "20000", POSITIVE, NO_EFFECT),
        setting("hnsw.scan_mem_multiplier", "1", Kind::Real { min: 1.0, max: 1000.0, units: &[] }, NO_EFFECT),
        setting("idle_in_transaction_session_timeout", "0", TIMEOUT, "Ends a session that idles in a transaction."),
        setting("idle_session_timeout", "0", TIMEOUT, "Ends a session that idles outside a transaction."),
        setting("in_hot_standby", "off", ReadOnly, "Every node accepts writes."),
        setting("integer_datetimes", "on", ReadOnly, "Times are counts of microseconds."),
        setting("IntervalStyle", "postgres", Text, "The text form of intervals."),
        setting("is_superuser", "off", ReadOnly, "Whether the role was a superuser when the session took it."),
        setting("ivfflat.iterative_scan", "off", Choice(&["off", "relaxed_order"]), NO_EFFECT),
        setting("ivfflat.max_probes", "32768", Integer { min: 1, max: 32_768, units: &[] }, NO_EFFECT),
        setting("ivfflat.probes", "1", Integer { min: 1, max: 32_768, units: &[] }, "A greater value makes a search of an ivfflat index miss fewer rows."),
        setting("jit", "off", Bool, NO_EFFECT),
        setting("join_collapse_limit", "8", POSITIVE, "At 1, tables are joined in the order of the statement."),
        setting("lc_messages", "C", OnlyDefault, "The language of messages."),
        setting("lc_monetary", "C", Text, "The locale of amounts."),
        setting("lc_numeric", "C", OnlyDefault, "The locale of numbers."),
        setting("lc_time", "C", OnlyDefault, "The locale of dates."),
        setting("lock_timeout", "0", TIMEOUT, "Fails a statement that waits for a lock."),
        setting("maintenance_work_mem", "64MB", Integer { min: 64, max: i32::MAX as i64, units: MEMORY }, NO_EFFECT),
        setting("max_connections", "", ReadOnly, "The value of --max-connections on this node."),
        setting("max_identifier_length", "63", ReadOnly, "The bytes of a name."),
        setting("max_index_keys", "32", ReadOnly, "The columns of an index."),
        setting("max_parallel_workers_per_gather", "0", Integer { min: 0, max: 1024, units: &[] }, NO_EFFECT),
        setting("max_prepared_transactions", "0", ReadOnly, "PREPARE TRANSACTION is not supported."),
        setting("max_replication_slots", "", ReadOnly, "The slots of the cluster."),
        setting("max_wal_senders", "", ReadOnly, "Each slot can have one stream."),
        setting("password_encryption", "scram-sha-256", OnlyDefault, "How passwords are stored."),
        threshold(Similarity::Whole, "The similarity from which % is true."),
        threshold(Similarity::StrictWord, "The similarity from which <<% is true."),
        threshold(Similarity::Word, "The similarity from which <% is true."),
        setting("plan_cache_mode", "auto", Choice(&["auto", "force_generic_plan", "force_custom_plan"]), "Whether plans see the values of parameters."),
        setting("plpgsql.check_asserts", "on", Bool, "Whether ASSERT tests its condition."),
        setting("plpgsql.extra_errors", "none", Text, "The likely mistakes that fail a routine."),
        setting("plpgsql.extra_warnings", "none", Text, "The likely mistakes that cause a warning."),
        setting("plpgsql.print_strict_params", "off", Bool, "Whether errors of INTO STRICT show the parameters."),
        setting("plpgsql.variable_conflict", "error", Choice(&["error", "use_variable", "use_column"]), "The meaning of a name that is both a variable and a column."),
        setting(ALLOW_UNMATCHED_OIDS, "off", Bool, "Lets the copy of a template have values such as regclass that no longer name their objects."),
        cluster(ClusterSetting::BackupFullInterval, "The time between two scheduled full backups."),
        cluster(ClusterSetting::BackupHold, "The time after a backup for which old versions stay for the next one."),
        cluster(ClusterSetting::BackupInterval, "The time between two scheduled backups."),
        cluster(ClusterSetting::BackupKeep, "The scheduled backups that stay: a time, a number of full ones, or all."),
        cluster(ClusterSetting::BackupRate, "The bytes per second at which a backup reads."),
        cluster(ClusterSetting::BackupRecipients, "The public keys for which backups are encrypted."),
        cluster(ClusterSetting::BackupRetryTime, "The time for which a failed request to S3 is repeated."),
        cluster(ClusterSetting::BackupTo, "The directory or bucket of scheduled backups; none, if it is empty."),
        cluster(ClusterSetting::CheckInterval, "The time within which the replicas of each range are compared."),
        cluster(ClusterSetting::ConnectionLimit, "The sessions of all nodes together; no limit, if it is 0."),
        Definition { context: Context::Superuser, ..setting(COPY_SKIPS_CHECKS, "off", Bool, "If it is on, COPY FROM evaluates no CHECK of a table or a domain.") },
        cluster(ClusterSetting::DeadNodeTimeout, "The silence after which the replicas of a node are replaced."),
        cluster(ClusterSetting::DefaultLocale, "The locale of new databases."),
        setting(DISABLED_RULES, "", Text, "The rules that the planner must not use, separated by commas."),
        cluster(ClusterSetting::HotRangeRequests, "The requests per second at which a range splits."),
        cluster(ClusterSetting::LeaderZone, "The zone of leaders; any, if it is empty."),
        setting(MAX_STALENESS, "0", Integer { min: 0, max: 86_400_000, units: TIME }, "Above 0, transactions only read, from the nearest replicas, at most this far behind."),
        cluster(ClusterSetting::MergeDelay, "The calm after which small ranges merge."),
        cluster(ClusterSetting::MoveRate, "The bytes per second at which each node receives replicas."),
        setting("quorate.node_id", "", ReadOnly, "The node of this session."),
        cluster(ClusterSetting::RangeMaxBytes, "The size at which a range splits."),
        setting(READ_AT, "", Text, "Unless it is empty, transactions only read, as of this moment."),
        cluster(ClusterSetting::Replicas, "The number of replicas of each range."),
        cluster(ClusterSetting::RoleLimitScope, "Whether the CONNECTION LIMIT of a role counts on each node, or in the cluster."),
        cluster(ClusterSetting::SlotMaxLag, "The history that a replication slot may hold before it becomes invalid."),
        cluster(ClusterSetting::Zones, "The zones that may have replicas; all, if it is empty."),
        setting("quote_all_identifiers", "off", OnlyDefault, "Whether definitions quote every name."),
        setting("role", "none", Text, "The role whose rights apply, if it is not the user."),
        setting("row_security", "on", Bool, "If it is off, a statement fails where a policy would apply."),
        setting("search_path", "\"$user\", public", Text, "The schemas of names without a schema."),
        setting("server_encoding", "UTF8", ReadOnly, "The character set of all data."),
        setting("server_version", SERVER_VERSION, ReadOnly, "The version of PostgreSQL that Quorate follows."),
        setting("server_version_num", "180000", ReadOnly, "That version as a number."),
        setting("session_authorization", "", OnlyDefault, "The user."),
        setting(REPLICATION_ROLE, "origin", Choice(&["origin", "replica", "local"]), "With replica, ordinary triggers and foreign keys do nothing."),
        setting("standard_conforming_strings", "on", Bool, "If it is off, a backslash in a plain string starts an escape."),
        setting("statement_timeout", "0", TIMEOUT, "Fails a statement that takes longer."),
        setting("synchronize_seqscans", "on", Bool, NO_EFFECT),
        setting("synchronous_commit", "on", Choice(&["local", "remote_write", "remote_apply", "on", "off"]), "Has no effect: every commit waits for a majority of disks."),
        setting("TimeZone", "UTC", Text, "The zone in which timestamps read and print."),
        setting("transaction_deferrable", "", Bool, "Has no effect: a transaction that only reads never fails to serialize."),
        setting("transaction_isolation", "", LEVELS, "The level of this transaction."),
        setting("transaction_read_only", "", Bool, "Whether this transaction refuses writes."),
        setting("transaction_timeout", "0", TIMEOUT, "Ends a session whose transaction takes longer."),
        setting("vacuum_cost_delay", "0", Kind::Real { min: 0.0, max: 100.0, units: TIME }, NO_EFFECT),
        setting("wal_level", "logical", ReadOnly, "Logical replication is always available."),
        setting("wal_sender_timeout", "1min", TIMEOUT, "Ends the stream of a silent consumer."),
        setting("work_mem", "4MB", Integer { min: 64, max: i32::MAX as i64, units: MEMORY }, "The memory of a sort, join or aggregate before it uses the disk."),
        setting("xmloption", "content", OnlyDefault, "An xml value need not be a whole document."),
    ]
};

/// Routines and policies read settings very often. Few names have the same length, and Quorate's
/// own come first.
static BY_LENGTH: LazyLock<Vec<Vec<&Definition>>> = LazyLock::new(|| {
    let mut groups = vec![Vec::new(); NAME_BYTES_MAX + 1];
    for definition in DEFINITIONS.iter().chain(postgres::OTHERS.iter()) {
        groups[definition.name.len()].push(definition);
    }
    groups
});

impl Definition {
    pub(crate) fn find(name: &str) -> Option<&'static Self> {
        let mut candidates = BY_LENGTH.get(name.len())?.iter().copied();
        candidates.find(|definition| definition.name.eq_ignore_ascii_case(name))
    }

    /// Ordered by name.
    pub(crate) fn all() -> Vec<&'static Self> {
        let mut all = Vec::from_iter(DEFINITIONS.iter().chain(postgres::OTHERS.iter()));
        all.sort_by_cached_key(|definition| definition.name.to_ascii_lowercase());
        all
    }

    /// The named ones can switch off constraints, or change the meaning of another user's routine.
    pub(crate) fn needs_superuser(&self) -> bool {
        matches!(self.name, REPLICATION_ROLE | "plpgsql.variable_conflict")
            || matches!(self.context, Context::Superuser | Context::SuperuserLogin)
    }

    pub(crate) fn of_cluster(&self) -> Option<ClusterSetting> {
        if let Kind::Cluster(setting) = self.kind { Some(setting) } else { None }
    }

    /// The kind of its values, also for a setting of the cluster.
    pub(crate) fn values(&self) -> Kind {
        let Some(setting) = self.of_cluster() else { return self.kind };
        let Some(Quantity { unit, range, .. }) = setting.quantity() else { return Kind::Text };
        let units = match unit {
            Unit::Count => &[],
            Unit::Seconds => SECONDS,
            Unit::Bytes => BYTES,
        };
        Kind::Integer { min: range.start().cast_signed(), max: range.end().cast_signed(), units }
    }

    /// Adds the best unit, if the value is a number in the base unit.
    pub(crate) fn shown(&self, value: String) -> String {
        match (self.values(), value.parse()) {
            (Kind::Integer { units, .. }, Ok(number)) => with_unit(number, units),
            (Kind::Real { units, .. }, Ok(number)) => real_with_unit(number as f64, units),
            _ => value,
        }
    }

    /// Checks a value, and returns it as SHOW prints it.
    pub(super) fn normalize(&self, text: &str) -> Result<String> {
        let name = self.name;
        let word = parse_bool(text).map_or(text, |is_on| on_off(is_on));
        match self.kind {
            _ if self.context == Context::Server => Err(self.unchangeable()),
            Kind::Text => Ok(text.into()),
            Kind::Bool => parse_bool(text).map(|_| word.into()).ok_or_else(|| {
                SqlError::invalid_parameter(format!(
                    "parameter \"{name}\" requires a Boolean value"
                ))
            }),
            Kind::Choice(["debug5", ..]) if word.eq_ignore_ascii_case("debug") => {
                Ok("debug2".into())
            }
            Kind::Choice(["debug5", ..]) if word.eq_ignore_ascii_case("info") => Ok("info".into()),
            Kind::Choice(words) => {
                match words.iter().find(|known| known.eq_ignore_ascii_case(word)) {
                    Some(&word) => Ok(word.into()),
                    None => Err(self
                        .invalid(text)
                        .with_hint(format!("Choose one of {}.", words.join(", ")))),
                }
            }
            Kind::Integer { units, .. } => Ok(with_unit(self.number(text)?, units)),
            Kind::Real { units, .. } => Ok(real_with_unit(self.real(text)?, units)),
            Kind::OnlyDefault if word.eq_ignore_ascii_case(self.default) => Ok(self.default.into()),
            Kind::OnlyDefault => Err(SqlError::unsupported(format_args!("{name} = \"{text}\""))),
            Kind::ReadOnly => Err(self.unchangeable()),
            Kind::Cluster(_) => Err(SqlError::new(
                SqlState::CANT_CHANGE_RUNTIME_PARAM,
                format!("parameter \"{name}\" cannot be changed now"),
            )
            .with_hint("It applies to the whole cluster: use ALTER SYSTEM.")),
        }
    }

    /// The value in the base unit.
    pub(crate) fn number(&self, text: &str) -> Result<i64> {
        let Kind::Integer { min, max, units } = self.values() else {
            return Err(self.invalid(text));
        };
        let number = self.in_base_unit(text, units)?.round_ties_even();
        if !(min as f64..=max as f64).contains(&number) {
            return Err(SqlError::invalid_parameter(format!(
                "{text} is outside the valid range for parameter \"{}\" ({} .. {})",
                self.name,
                with_unit(min, units),
                with_unit(max, units)
            )));
        }
        Ok(number as i64)
    }

    /// The same for a setting that can have a fraction.
    pub(crate) fn real(&self, text: &str) -> Result<f64> {
        let Kind::Real { min, max, units } = self.kind else { return Err(self.invalid(text)) };
        let number = self.in_base_unit(text, units)?;
        if !(min..=max).contains(&number) {
            let [min, max] = [min, max].map(|bound| real_with_unit(bound, units));
            return Err(SqlError::invalid_parameter(format!(
                "{text} is outside the valid range for parameter \"{}\" ({min} .. {max})",
                self.name
            )));
        }
        Ok(number)
    }

    fn in_base_unit(&self, text: &str, units: Units) -> Result<f64> {
        let digits = text.trim().trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit = &text.trim()[digits.len()..];
        let size = units.iter().chain(&[("", 1.0)]).find(|known| known.0 == unit);
        let (Ok(number), Some((_, size))) = (digits.trim().parse::<f64>(), size) else {
            let names = Vec::from_iter(units.iter().rev().map(|unit| unit.0)).join(", ");
            let mut error = self.invalid(text);
            error.hint = (!units.is_empty()).then(|| format!("Valid units: {names}."));
            return Err(error);
        };
        Ok(number * size)
    }

    pub(super) fn unchangeable(&self) -> SqlError {
        let message = format!("parameter \"{}\" cannot be changed", self.name);
        SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message).with_detail(self.description)
    }

    pub(crate) fn base_unit(&self) -> Option<&'static str> {
        let Kind::Integer { units, .. } = self.values() else { return None };
        units.iter().find(|unit| unit.1 == 1.0).map(|unit| unit.0)
    }

    pub(crate) fn invalid(&self, text: &str) -> SqlError {
        let name = self.name;
        SqlError::invalid_parameter(format!("invalid value for parameter \"{name}\": \"{text}\""))
    }
}

pub(crate) fn on_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

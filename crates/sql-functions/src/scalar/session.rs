//! Functions of the session: its time, UUIDs, settings and catalog.

use quorate_sql_types::{Result, SqlError, SqlState, Timestamp, Type, Value};

use crate::call::{Call, Scalar};
use crate::{Fact, SettingScope};

const UTF8: i64 = 6;
/// The errors for an unknown setting, and for one that only PostgreSQL has.
const MISSING_SETTING: [SqlState; 2] =
    [SqlState::UNDEFINED_OBJECT, SqlState::FEATURE_NOT_SUPPORTED];

/// Ascending.
const CATALOG_FUNCTIONS: &[&str] = &[
    "_pg_char_max_length",
    "_pg_char_octet_length",
    "_pg_datetime_precision",
    "_pg_numeric_precision",
    "_pg_numeric_precision_radix",
    "_pg_numeric_scale",
    "acldefault",
    "aclexplode",
    "col_description",
    "current_schema",
    "current_schemas",
    "format_type",
    "has_any_column_privilege",
    "has_column_privilege",
    "has_database_privilege",
    "has_schema_privilege",
    "has_sequence_privilege",
    "has_table_privilege",
    "has_type_privilege",
    "obj_description",
    "pg_available_extensions",
    "pg_collation_is_visible",
    "pg_function_is_visible",
    "pg_get_constraintdef",
    "pg_get_expr",
    "pg_get_function_arguments",
    "pg_get_function_identity_arguments",
    "pg_get_function_result",
    "pg_get_function_sqlbody",
    "pg_get_functiondef",
    "pg_get_indexdef",
    "pg_get_partition_constraintdef",
    "pg_get_partkeydef",
    "pg_get_publication_tables",
    "pg_get_replica_identity_index",
    "pg_get_ruledef",
    "pg_get_serial_sequence",
    "pg_get_statisticsobjdef",
    "pg_get_statisticsobjdef_columns",
    "pg_get_triggerdef",
    "pg_get_userbyid",
    "pg_get_viewdef",
    "pg_has_role",
    "pg_is_other_temp_schema",
    "pg_my_temp_schema",
    "pg_opclass_is_visible",
    "pg_operator_is_visible",
    "pg_opfamily_is_visible",
    "pg_options_to_table",
    "pg_relation_is_publishable",
    "pg_statistics_obj_is_visible",
    "pg_table_is_visible",
    "pg_tablespace_location",
    "pg_type_is_visible",
    "shobj_description",
    "to_regclass",
    "to_regnamespace",
    "to_regproc",
    "to_regprocedure",
    "to_regrole",
    "to_regtype",
    "to_regtypemod",
];

pub(crate) fn reads_catalog(name: &str) -> bool {
    CATALOG_FUNCTIONS.binary_search(&name).is_ok()
}

pub(crate) fn asks_cluster(name: &str) -> bool {
    name.contains("_advisory_")
        || name.starts_with("quorate.")
        || matches!(
            name,
            "pg_blocking_pids"
                | "pg_create_logical_replication_slot"
                | "pg_drop_replication_slot"
                | "pg_logical_emit_message"
                | "pg_replication_slot_advance"
                | "pg_current_wal_lsn"
                | "pg_current_wal_flush_lsn"
                | "pg_current_wal_insert_lsn"
                | "pg_current_xact_id"
                | "txid_current"
                | "pg_cancel_backend"
                | "pg_export_snapshot"
                | "pg_terminate_backend"
                | "pg_stat_statements_reset"
                | "pg_get_sequence_data"
                | "pg_sequence_last_value"
                | "pg_database_size"
                | "pg_indexes_size"
                | "pg_relation_size"
                | "pg_table_size"
                | "pg_total_relation_size"
        )
}

pub(super) fn find(name: &str, first: Type) -> Option<Scalar> {
    Some(match name {
        "now"
        | "transaction_timestamp"
        | "current_timestamp"
        | "current_date"
        | "current_time"
        | "localtime"
        | "localtimestamp" => {
            |c| c.cast(Value::TimestampTz(c.context.settings().now), Type::TIMESTAMPTZ)
        }
        "statement_timestamp" => |c| c.context.fact(Fact::StatementTime),
        "clock_timestamp" => |c| c.context.fact(Fact::ClockTime),
        "pg_postmaster_start_time" => |c| c.context.fact(Fact::StartTime),
        "current_user" => |c| c.context.fact(Fact::CurrentUser),
        "session_user" => |c| c.context.fact(Fact::SessionUser),
        "current_database" => |c| c.context.fact(Fact::Database),
        "version" => |c| c.context.fact(Fact::Version),
        "pg_backend_pid" => |c| c.context.fact(Fact::BackendPid),
        "inet_client_addr" => |c| c.context.fact(Fact::ClientAddress),
        "inet_client_port" => |c| c.context.fact(Fact::ClientPort),
        "inet_server_addr" => |c| c.context.fact(Fact::ServerAddress),
        "inet_server_port" => |c| c.context.fact(Fact::ServerPort),
        // Every node accepts writes.
        "pg_is_in_recovery" => |_| Ok(false.into()),
        // Each statement asks the nodes anew.
        "pg_stat_clear_snapshot" => |_| Ok(Value::void()),
        "getdatabaseencoding" => |_| Ok("UTF8".into()),
        "pg_client_encoding" => |c| Ok(c.context.setting("client_encoding")?.into()),
        "pg_encoding_to_char" => |c| match c.int(0)? {
            UTF8 => Ok("UTF8".into()),
            ..0 => Ok("".into()),
            other => Err(SqlError::unsupported(format_args!("encoding {other}"))),
        },
        "pg_char_to_encoding" => |c| match c.text(0)? {
            name if name.replace('-', "").eq_ignore_ascii_case("utf8") => Ok(UTF8.into()),
            other => Err(SqlError::unsupported(format_args!("encoding {other}"))),
        },
        "current_setting" => |c| match c.context.setting(c.text(0)?) {
            Err(error) if MISSING_SETTING.contains(&error.code) && c.flag(1) => Ok(Value::Null),
            setting => Ok(setting?.into()),
        },
        "pg_notify" | "pg_notification_queue_usage" => ask_catalog,
        "set_config" => set_config,
        "gen_random_uuid" | "uuidv4" => |c| c.context.random().and_then(|bits| uuid(c, 4, bits)),
        "uuidv7" if first == Type::VOID => uuid_with_time,
        _ if reads_catalog(name) => ask_catalog,
        _ => return None,
    })
}

pub(crate) fn ask_catalog(call: &mut Call<'_>) -> Result<Value> {
    call.context.catalog_function(call.function.name(), call.arguments)
}

fn set_config(call: &mut Call<'_>) -> Result<Value> {
    let unnamed = || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name");
    let (name, value) = (call.optional_text(0).ok_or_else(unnamed)?, call.optional_text(1));
    let scope = if call.flag(2) { SettingScope::Transaction } else { SettingScope::Session };
    call.context.set_setting(name, value, scope)?;
    Ok(call.context.setting(name)?.into())
}

fn uuid(call: &mut Call<'_>, version: u64, first_half: u64) -> Result<Value> {
    let (first, second) =
        (first_half & !0xF000 | version << 12, call.context.random()? >> 2 | 1 << 63);
    Ok(Value::Uuid((u128::from(first) << 64 | u128::from(second)).to_be_bytes()))
}

fn uuid_with_time(call: &mut Call<'_>) -> Result<Value> {
    let Value::TimestampTz(now) = call.context.fact(Fact::ClockTime)? else {
        return Err(call.function.misused());
    };
    let micros = now.0.abs_diff(Timestamp::UNIX_EPOCH.0);
    uuid(call, 7, ((micros / 1000) << 16) | (micros % 1000 * 4096 / 1000))
}

//! Functions of the session: its time, randomness, settings and catalog.

use quorate_sql_types::{Result, SqlError, SqlState, Timestamp, Type, Value};

use crate::call::{Call, Scalar};
use crate::{Fact, SettingScope};

const UTF8: i64 = 6;

pub(crate) fn reads_catalog(name: &str) -> bool {
    const NAMES: &[&str] = &[
        "col_description",
        "current_schema",
        "current_schemas",
        "format_type",
        "obj_description",
        "pg_collation_is_visible",
        "pg_function_is_visible",
        "pg_get_constraintdef",
        "pg_get_expr",
        "pg_get_indexdef",
        "pg_get_partkeydef",
        "pg_get_ruledef",
        "pg_get_serial_sequence",
        "pg_get_statisticsobjdef_columns",
        "pg_get_triggerdef",
        "pg_get_userbyid",
        "pg_get_viewdef",
        "pg_relation_is_publishable",
        "pg_table_is_visible",
        "pg_type_is_visible",
        "shobj_description",
        "to_regclass",
        "to_regnamespace",
        "to_regproc",
        "to_regrole",
        "to_regtype",
    ];
    NAMES.binary_search(&name).is_ok()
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
        // Every node accepts writes, and no session has temporary tables or advisory locks.
        "pg_is_in_recovery" | "pg_is_other_temp_schema" => |_| Ok(false.into()),
        "pg_my_temp_schema" => |_| Ok(Value::Oid(0)),
        "pg_advisory_unlock_all" => |_| Ok(Value::void()),
        "getdatabaseencoding" => |_| Ok("UTF8".into()),
        "pg_client_encoding" => |c| Ok(c.context.setting("client_encoding")?.into()),
        "pg_encoding_to_char" => |c| match c.int(0)? {
            UTF8 => Ok("UTF8".into()),
            ..0 => Ok("".into()),
            other => Err(SqlError::unsupported(format_args!("encoding {other}"))),
        },
        "current_setting" => |c| match c.context.setting(c.text(0)?) {
            Err(error) if error.code == SqlState::UNDEFINED_OBJECT && c.flag(1) => Ok(Value::Null),
            setting => Ok(setting?.into()),
        },
        "set_config" => set_config,
        "random" if first == Type::VOID => {
            |c| Ok(((c.context.random()? >> 12) as f64 * f64::EPSILON).into())
        }
        "random" if first.is_integer() => random_between,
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

fn random_between(call: &mut Call<'_>) -> Result<Value> {
    let (low, high) = (call.int(0)?, call.int(1)?);
    if low > high {
        return Err(SqlError::invalid_parameter(
            "lower bound must be less than or equal to upper bound",
        ));
    }
    // With 128 bits, the bias of the remainder is below 2^-64.
    let bits = u128::from(call.context.random()?) << 64 | u128::from(call.context.random()?);
    Ok(low.wrapping_add((bits % (u128::from(high.abs_diff(low)) + 1)) as i64).into())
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

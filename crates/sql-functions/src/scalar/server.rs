//! Functions about parts of a PostgreSQL server that a node lacks. Each answers like a primary
//! server that does not use the part.

use quorate_sql_types::{NAME_BYTES_MAX, Result, SqlError, SqlState, Value};

use crate::call::Call;
use crate::registry::{Definition, rows, scalar};
use crate::{CatalogFunction, Fact, Inquiry, Rows, Subject};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("getpgusername", |c| c.context.fact(Fact::CurrentUser)),
    scalar("pg_conf_load_time", |c| c.context.fact(Fact::StartTime)),
    scalar("pg_jit_available, pg_numa_available", |_| Ok(false.into())),
    // DEFERRABLE never waits.
    scalar("pg_safe_snapshot_blocking_pids", |_| Ok(Value::array(Vec::new()))),
    scalar(
        "pg_collation_actual_version, pg_column_compression, \
         pg_column_toast_chunk_id, pg_conversion_is_visible, \
         pg_database_collation_actual_version, pg_last_xact_replay_timestamp, \
         pg_relation_filepath",
        |_| Ok(Value::Null),
    ),
    scalar("pg_current_logfile", |c| require_monitor(c).map(|()| Value::Null)),
    rows(
        "pg_available_wal_summaries, pg_extension_update_paths, pg_get_loaded_modules, \
         pg_prepared_xact, pg_stat_get_io, pg_stat_get_slru, pg_stat_get_subscription",
        |_| Ok(Box::new(std::iter::empty())),
    ),
    rows(
        "pg_ls_archive_statusdir, pg_ls_logdir, pg_ls_logicalmapdir, pg_ls_logicalsnapdir, \
         pg_ls_summariesdir, pg_ls_waldir",
        |c| {
            require_monitor(c)?;
            Ok(Box::new(std::iter::empty()))
        },
    ),
    scalar(
        "pg_stat_reset_backend_stats, pg_stat_reset_single_function_counters, pg_stat_reset_slru, \
         pg_stat_reset_subscription_stats",
        |c| require_superuser(c).map(|()| Value::void()),
    ),
    rows("pg_stat_get_progress_info", progress),
    scalar("pg_stat_reset_shared", reset_shared),
    scalar(
        "pg_get_wal_replay_pause_state, pg_is_wal_replay_paused, pg_promote, pg_wal_replay_pause, \
         pg_wal_replay_resume",
        |_| Err(unavailable("recovery is not in progress")),
    ),
    scalar(
        "pg_last_committed_xact, pg_xact_commit_timestamp, pg_xact_commit_timestamp_origin",
        |_| Err(unavailable("could not get commit timestamp data")),
    ),
    // Nothing can wrap around, so monitors see no danger. And a tool that asks for the rows of the catalog
    // that are younger than its last visit gets all rows, so it misses no change.
    scalar("age, mxid_age(xid)", |_| Ok(Value::Int(0))),
    scalar("nameconcatoid", |c| {
        let (name, suffix) = (c.text(0)?, format!("_{}", c.int(1)?));
        let kept = name.floor_char_boundary(NAME_BYTES_MAX - suffix.len());
        Ok([&name[..kept], &suffix].concat().into())
    }),
];

fn unavailable(message: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

fn progress(call: &mut Call<'_>) -> Result<Rows> {
    let command = call.text(0)?;
    match &*command.to_ascii_uppercase() {
        // These have no work to do here.
        "BASEBACKUP" | "CLUSTER" | "VACUUM" => Ok(Box::new(std::iter::empty())),
        "ANALYZE" | "COPY" | "CREATE INDEX" => {
            Err(SqlError::unsupported(format_args!("the progress of {command}")))
        }
        _ => Err(SqlError::invalid_parameter(format!("invalid command name: \"{command}\""))),
    }
}

fn reset_shared(call: &mut Call<'_>) -> Result<Value> {
    require_superuser(call)?;
    let targets =
        ["archiver", "bgwriter", "checkpointer", "io", "recovery_prefetch", "slru", "wal"];
    match call.optional_text(0).filter(|target| !targets.contains(target)) {
        Some(other) => {
            Err(SqlError::invalid_parameter(format!("unrecognized reset target: \"{other}\"")))
        }
        None => Ok(Value::void()),
    }
}

fn require_superuser(call: &mut Call<'_>) -> Result<()> {
    require(call, CatalogFunction::Inquiry(Inquiry::IsSuperuser), &[])
}

fn require_monitor(call: &mut Call<'_>) -> Result<()> {
    require(
        call,
        CatalogFunction::HasPrivilege(Subject::Role),
        &["pg_monitor".into(), "USAGE".into()],
    )
}

fn require(call: &mut Call<'_>, test: CatalogFunction, arguments: &[Value]) -> Result<()> {
    if call.context.catalog_function(test, arguments)? == true.into() {
        return Ok(());
    }
    let message = format!("permission denied for function {}", call.function.name());
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

//! The functions behind the views of activity and statistics.

use quorate_sql_types::{Type, Value};

use self::CounterScope::{Database, Relation, Transaction};
use super::effect::session;
use crate::SessionFunction;
use crate::registry::{Body, Definition, define, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    view("pg_available_extension_versions", "pg_available_extension_versions"),
    view("pg_cursor", "pg_cursors"),
    view("pg_get_replication_slots", "pg_replication_slots"),
    view("pg_get_wait_events", "pg_wait_events"),
    view("pg_lock_status", "pg_locks"),
    view("pg_prepared_statement", "pg_prepared_statements"),
    view("pg_show_all_settings", "pg_settings"),
    view("pg_stat_get_activity", "pg_stat_activity"),
    view("pg_stat_get_wal_senders", "pg_stat_replication"),
    view("pg_timezone_names", "pg_timezone_names"),
    counter("pg_stat_get_numscans", Relation, "seq_scan"),
    counter("pg_stat_get_tuples_returned", Relation, "seq_tup_read"),
    counter("pg_stat_get_tuples_fetched", Relation, "idx_tup_fetch"),
    counter("pg_stat_get_tuples_inserted", Relation, "n_tup_ins"),
    counter("pg_stat_get_tuples_updated", Relation, "n_tup_upd"),
    counter("pg_stat_get_tuples_deleted", Relation, "n_tup_del"),
    counter("pg_stat_get_lastscan", Relation, "last_seq_scan"),
    counter("pg_stat_get_live_tuples", Relation, "n_live_tup"),
    counter("pg_stat_get_analyze_count", Relation, "analyze_count"),
    counter("pg_stat_get_autoanalyze_count", Relation, "autoanalyze_count"),
    counter("pg_stat_get_last_analyze_time", Relation, "last_analyze"),
    counter("pg_stat_get_last_autoanalyze_time", Relation, "last_autoanalyze"),
    counter("pg_stat_get_xact_numscans", Transaction, "seq_scan"),
    counter("pg_stat_get_xact_tuples_returned", Transaction, "seq_tup_read"),
    counter("pg_stat_get_xact_tuples_fetched", Transaction, "idx_tup_fetch"),
    counter("pg_stat_get_xact_tuples_inserted", Transaction, "n_tup_ins"),
    counter("pg_stat_get_xact_tuples_updated", Transaction, "n_tup_upd"),
    counter("pg_stat_get_xact_tuples_deleted", Transaction, "n_tup_del"),
    counter("pg_stat_get_db_numbackends", Database, "numbackends"),
    counter("pg_stat_get_db_xact_commit", Database, "xact_commit"),
    counter("pg_stat_get_db_xact_rollback", Database, "xact_rollback"),
    counter("pg_stat_get_db_tuples_returned", Database, "tup_returned"),
    counter("pg_stat_get_db_tuples_fetched", Database, "tup_fetched"),
    counter("pg_stat_get_db_tuples_inserted", Database, "tup_inserted"),
    counter("pg_stat_get_db_tuples_updated", Database, "tup_updated"),
    counter("pg_stat_get_db_tuples_deleted", Database, "tup_deleted"),
    counter("pg_stat_get_db_temp_files", Database, "temp_files"),
    counter("pg_stat_get_db_temp_bytes", Database, "temp_bytes"),
    counter("pg_stat_get_db_deadlocks", Database, "deadlocks"),
    counter("pg_stat_get_db_sessions", Database, "sessions"),
    counter("pg_stat_get_db_session_time", Database, "session_time"),
    counter("pg_stat_get_db_active_time", Database, "active_time"),
    counter("pg_stat_get_db_idle_in_transaction_time", Database, "idle_in_transaction_time"),
    counter("pg_stat_get_db_stat_reset_time", Database, "stats_reset"),
    session("pg_stat_reset, pg_stat_reset_single_table_counters", SessionFunction::ResetCounters),
    session("pg_reload_conf", SessionFunction::ReloadConfiguration),
    // Each transaction adds its counts when it ends.
    scalar("pg_stat_force_next_flush", |_| Ok(Value::void())),
    // These events never happen here.
    scalar(
        "pg_stat_get_bgwriter_buf_written_clean, pg_stat_get_bgwriter_maxwritten_clean, \
         pg_stat_get_buf_alloc, pg_stat_get_checkpointer_buffers_written, \
         pg_stat_get_checkpointer_num_performed, pg_stat_get_checkpointer_num_requested, \
         pg_stat_get_checkpointer_num_timed, pg_stat_get_checkpointer_restartpoints_performed, \
         pg_stat_get_checkpointer_restartpoints_requested, \
         pg_stat_get_checkpointer_restartpoints_timed, pg_stat_get_checkpointer_slru_written, \
         pg_stat_get_checkpointer_sync_time, pg_stat_get_checkpointer_write_time, \
         pg_stat_get_db_blk_read_time, pg_stat_get_db_blk_write_time, \
         pg_stat_get_db_blocks_fetched, pg_stat_get_db_blocks_hit, pg_stat_get_db_conflict_all, \
         pg_stat_get_db_conflict_bufferpin, pg_stat_get_db_conflict_lock, \
         pg_stat_get_db_conflict_logicalslot, pg_stat_get_db_conflict_snapshot, \
         pg_stat_get_db_conflict_startup_deadlock, pg_stat_get_db_conflict_tablespace, \
         pg_stat_get_db_parallel_workers_launched, pg_stat_get_db_parallel_workers_to_launch",
        |c| Ok(if c.function.result == Type::FLOAT8 { Value::Float8(0.0) } else { Value::Int(0) }),
    ),
    // Quorate does not measure these.
    scalar(
        "pg_stat_get_autovacuum_count, pg_stat_get_bgwriter_stat_reset_time, \
         pg_stat_get_blocks_fetched, pg_stat_get_blocks_hit, \
         pg_stat_get_checkpointer_stat_reset_time, pg_stat_get_db_checksum_failures, \
         pg_stat_get_db_checksum_last_failure, pg_stat_get_db_sessions_abandoned, \
         pg_stat_get_db_sessions_fatal, pg_stat_get_db_sessions_killed, pg_stat_get_dead_tuples, \
         pg_stat_get_function_calls, pg_stat_get_function_self_time, \
         pg_stat_get_function_total_time, pg_stat_get_ins_since_vacuum, \
         pg_stat_get_last_autovacuum_time, pg_stat_get_last_vacuum_time, \
         pg_stat_get_mod_since_analyze, pg_stat_get_snapshot_timestamp, \
         pg_stat_get_total_analyze_time, pg_stat_get_total_autoanalyze_time, \
         pg_stat_get_total_autovacuum_time, pg_stat_get_total_vacuum_time, \
         pg_stat_get_tuples_hot_updated, pg_stat_get_tuples_newpage_updated, \
         pg_stat_get_vacuum_count, pg_stat_get_xact_blocks_fetched, pg_stat_get_xact_blocks_hit, \
         pg_stat_get_xact_function_calls, pg_stat_get_xact_function_self_time, \
         pg_stat_get_xact_function_total_time, pg_stat_get_xact_tuples_hot_updated, \
         pg_stat_get_xact_tuples_newpage_updated",
        |_| Ok(Value::Null),
    ),
];

const fn view(name: &'static str, view: &'static str) -> Definition {
    define(name, Body::View(view))
}

const fn counter(name: &'static str, scope: CounterScope, column: &'static str) -> Definition {
    session(name, SessionFunction::Counter(scope, column))
}

/// The counters that a function reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterScope {
    /// Of a table or an index, with the names of `pg_stat_all_tables`.
    Relation,
    /// The same for the open transaction alone.
    Transaction,
    /// Of a database, with the names of `pg_stat_database`.
    Database,
}

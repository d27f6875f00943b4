//! The built-in functions that PUBLIC may not call, for `has_function_privilege`.
//!
//! Each function that Quorate has checks its caller itself. The lists follow PostgreSQL's initial grants.

use quorate_sql_schema::{Rights, oids};

const FOR_SUPERUSERS: &str = "lo_export lo_import pg_backup_start pg_backup_stop pg_config \
    pg_create_restore_point pg_hba_file_rules pg_ident_file_mappings \
    pg_log_backend_memory_contexts pg_log_standby_snapshot pg_ls_dir pg_promote \
    pg_read_binary_file pg_read_file pg_reload_conf pg_rotate_logfile pg_show_all_file_settings \
    pg_show_replication_origin_status pg_stat_file pg_stat_have_stats pg_stat_statements_reset \
    pg_switch_wal pg_wal_replay_pause pg_wal_replay_resume";
const PREFIXES_FOR_SUPERUSERS: [&str; 2] = ["pg_replication_origin_", "pg_stat_reset"];
const FOR_MONITORS: &str = "pg_current_logfile pg_ls_archive_statusdir pg_ls_logdir \
    pg_ls_logicalmapdir pg_ls_logicalsnapdir pg_ls_replslotdir pg_ls_summariesdir pg_ls_tmpdir \
    pg_ls_waldir";
const FOR_READERS_OF_STATISTICS: &str = "pg_get_aios pg_get_backend_memory_contexts \
    pg_get_shmem_allocations pg_get_shmem_allocations_numa";

pub(crate) fn may_call(rights: &Rights<'_>, function: &str) -> bool {
    let is_in = |list: &str| list.split(' ').any(|name| name == function);
    if rights.is_superuser() {
        true
    } else if is_in(FOR_MONITORS) {
        rights.acts_as(oids::MONITOR)
    } else if is_in(FOR_READERS_OF_STATISTICS) {
        rights.acts_as(oids::READ_ALL_STATS)
    } else {
        !is_in(FOR_SUPERUSERS)
            && !PREFIXES_FOR_SUPERUSERS.iter().any(|prefix| function.starts_with(prefix))
    }
}

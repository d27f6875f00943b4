//! The functions that wait, and so cannot run inside the evaluator.

use quorate_sql_types::Value;

use crate::registry::{Body, Definition, define};
use crate::{CounterScope, LargeObjectFunction};

pub(crate) const DEFINITIONS: &[Definition] = &[
    define("nextval", Body::Effect(Effect::NextVal)),
    define("setval", Body::Effect(Effect::SetVal)),
    define("currval", Body::Effect(Effect::CurrVal)),
    define("lastval", Body::Effect(Effect::LastVal)),
    define("pg_sleep", Body::Effect(Effect::Sleep)),
    define("pg_sleep_for, pg_sleep_until", Body::Effect(Effect::Sleep)),
    define("quorate.feed", Body::Feed),
    session("pg_advisory_unlock_all", SessionFunction::AdvisoryUnlockAll),
    session("pg_blocking_pids", SessionFunction::BlockingPids),
    session("pg_cancel_backend", SessionFunction::CancelBackend),
    session("pg_terminate_backend", SessionFunction::TerminateBackend),
    session("pg_export_snapshot", SessionFunction::ExportSnapshot),
    session("pg_current_xact_id, txid_current", SessionFunction::TransactionId),
    session(
        "pg_current_xact_id_if_assigned, txid_current_if_assigned",
        SessionFunction::AssignedTransactionId,
    ),
    session("pg_current_snapshot, txid_current_snapshot", SessionFunction::CurrentSnapshot),
    session("pg_logical_emit_message", SessionFunction::EmitMessage),
    session(
        "pg_current_wal_lsn, pg_current_wal_flush_lsn, pg_current_wal_insert_lsn",
        SessionFunction::CurrentLsn,
    ),
    session("pg_sequence_last_value", SessionFunction::SequenceLastValue),
    session("pg_get_sequence_data", SessionFunction::SequenceData),
    session("quorate.backup", SessionFunction::Backup),
    session("quorate.restore", SessionFunction::Restore),
    session("quorate.restore_table", SessionFunction::RestoreTable),
    session("quorate.await_backup", SessionFunction::AwaitBackup),
    session("quorate.cancel_backup", SessionFunction::CancelBackup),
    session("quorate.check_table", SessionFunction::Check(CheckFunction::Table)),
    session("quorate.current_position", SessionFunction::CurrentPosition),
    session("pg_create_logical_replication_slot", SessionFunction::Slot(SlotAction::Create)),
    session("pg_drop_replication_slot", SessionFunction::Slot(SlotAction::Drop)),
    session("pg_replication_slot_advance", SessionFunction::Slot(SlotAction::Advance)),
    session("pg_database_size", SessionFunction::Size(Measure::Database)),
    session("pg_tablespace_size", SessionFunction::Size(Measure::Tablespace)),
    session("pg_indexes_size", SessionFunction::Size(Measure::Indexes)),
    session("pg_relation_size, pg_table_size", SessionFunction::Size(Measure::Relation)),
    session("pg_total_relation_size", SessionFunction::Size(Measure::Total)),
    advisory("pg_advisory_lock", AdvisoryAction::Lock, AdvisoryMode::Exclusive),
    advisory("pg_advisory_lock_shared", AdvisoryAction::Lock, AdvisoryMode::Shared),
    advisory("pg_try_advisory_lock", AdvisoryAction::TryLock, AdvisoryMode::Exclusive),
    advisory("pg_try_advisory_lock_shared", AdvisoryAction::TryLock, AdvisoryMode::Shared),
    advisory("pg_advisory_xact_lock", AdvisoryAction::TransactionLock, AdvisoryMode::Exclusive),
    advisory("pg_advisory_xact_lock_shared", AdvisoryAction::TransactionLock, AdvisoryMode::Shared),
    advisory(
        "pg_try_advisory_xact_lock",
        AdvisoryAction::TryTransactionLock,
        AdvisoryMode::Exclusive,
    ),
    advisory(
        "pg_try_advisory_xact_lock_shared",
        AdvisoryAction::TryTransactionLock,
        AdvisoryMode::Shared,
    ),
    advisory("pg_advisory_unlock", AdvisoryAction::Unlock, AdvisoryMode::Exclusive),
    advisory("pg_advisory_unlock_shared", AdvisoryAction::Unlock, AdvisoryMode::Shared),
];

pub(crate) const fn session(selectors: &'static str, function: SessionFunction) -> Definition {
    define(selectors, Body::Effect(Effect::Session(function)))
}

const fn advisory(name: &'static str, action: AdvisoryAction, mode: AdvisoryMode) -> Definition {
    session(name, SessionFunction::Advisory(action, mode))
}

/// A function that the executor runs. A sequence is given by its OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// `nextval(regclass)`
    NextVal,
    /// `setval(regclass, bigint [, boolean])`
    SetVal,
    /// `currval(regclass)`
    CurrVal,
    /// `lastval()`
    LastVal,
    /// `pg_sleep(double precision)` in seconds, `pg_sleep_for` and `pg_sleep_until`.
    Sleep,
    /// The executor hands it to the session.
    Session(SessionFunction),
}

impl Effect {
    /// Whether a NULL argument makes the result NULL. Otherwise it stands for a default.
    pub fn is_strict(self) -> bool {
        use SessionFunction::{Backup, Restore, RestoreTable};
        !matches!(self, Self::Session(Backup | Restore | RestoreTable))
    }

    /// What a rollback leaves of a call. The lists have no wildcard, so a new function must choose.
    pub fn persistence(self, arguments: &[Value]) -> Persistence {
        use AdvisoryAction::{Lock, TransactionLock, TryLock, TryTransactionLock, Unlock};
        use SessionFunction as Session;
        let function = match self {
            // A drawn value leaves only a gap, as if another session had drawn it.
            Self::NextVal | Self::CurrVal | Self::LastVal | Self::Sleep => {
                return Persistence::Undone;
            }
            Self::SetVal => return Persistence::Lasting,
            Self::Session(function) => function,
        };
        match function {
            Session::EmitMessage if arguments.first() == Some(&Value::Bool(true)) => {
                Persistence::Undone
            }
            Session::Advisory(Lock | TryLock | Unlock, _) => Persistence::LastingIfDone,
            Session::AdvisoryUnlockAll
            | Session::AwaitBackup
            | Session::Backup
            | Session::CancelBackend
            | Session::CancelBackup
            | Session::EmitMessage
            | Session::ReloadConfiguration
            | Session::ResetCounters
            | Session::ResetStatements
            | Session::Restore
            | Session::RestoreTable
            | Session::Slot(_)
            | Session::TerminateBackend
            | Session::TerminateSessions => Persistence::Lasting,
            Session::Advisory(TransactionLock | TryTransactionLock, _)
            | Session::AssignedTransactionId
            | Session::BlockingPids
            | Session::Check(_)
            | Session::CountLexemes
            | Session::Counter(..)
            | Session::CurrentLsn
            | Session::CurrentPosition
            | Session::CurrentSnapshot
            | Session::ExportSnapshot
            | Session::LargeObject(_)
            | Session::RewriteSearch
            | Session::SequenceData
            | Session::SequenceLastValue
            | Session::Size(_)
            | Session::TransactionId => Persistence::Undone,
        }
    }
}

/// Whether a rollback undoes a call. Only then may the session repeat its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// It changes nothing, or only what a second attempt finds restored.
    Undone,
    /// Its change may last, even if the call fails.
    Lasting,
    /// Its change lasts, but there is none if the call fails or returns false.
    LastingIfDone,
}

/// A function that asks the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionFunction {
    /// Takes or frees one advisory lock.
    Advisory(AdvisoryAction, AdvisoryMode),
    /// `pg_advisory_unlock_all`
    AdvisoryUnlockAll,
    /// `pg_blocking_pids`
    BlockingPids,
    /// `pg_cancel_backend`
    CancelBackend,
    /// `pg_terminate_backend`
    TerminateBackend,
    /// `pg_export_snapshot`
    ExportSnapshot,
    /// `pg_current_xact_id`, `txid_current`
    TransactionId,
    /// `pg_current_xact_id_if_assigned`, `txid_current_if_assigned`
    AssignedTransactionId,
    /// `pg_current_snapshot`, `txid_current_snapshot`
    CurrentSnapshot,
    /// Reads or changes a large object.
    LargeObject(LargeObjectFunction),
    /// Returns this column of an object's counters.
    Counter(CounterScope, &'static str),
    /// `pg_stat_reset`, `pg_stat_reset_single_table_counters`
    ResetCounters,
    /// `pg_reload_conf`
    ReloadConfiguration,
    /// `pg_logical_emit_message`
    EmitMessage,
    /// `ts_stat`. It returns its rows as an array.
    CountLexemes,
    /// `ts_rewrite` with a query.
    RewriteSearch,
    /// `pg_current_wal_lsn`, `pg_current_wal_flush_lsn`, `pg_current_wal_insert_lsn`
    CurrentLsn,
    /// `pg_sequence_last_value`
    SequenceLastValue,
    /// `pg_get_sequence_data`
    SequenceData,
    /// `quorate.backup`
    Backup,
    /// `quorate.restore`
    Restore,
    /// `quorate.restore_table`
    RestoreTable,
    /// `quorate.await_backup`
    AwaitBackup,
    /// `quorate.cancel_backup`
    CancelBackup,
    /// Checks stored data.
    Check(CheckFunction),
    /// `quorate.current_position`
    CurrentPosition,
    /// `pg_stat_statements_reset`
    ResetStatements,
    /// Changes a replication slot.
    Slot(SlotAction),
    /// Adds up stored bytes.
    Size(Measure),
    /// Ends the sessions of a database, for DROP DATABASE with FORCE. SQL cannot call it.
    TerminateSessions,
}

/// What a function checks. Those with rows return them as an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckFunction {
    /// `quorate.check_table`
    Table,
    /// `verify_heapam`
    Rows,
    /// `bt_index_check`, `bt_index_parent_check`
    Btree,
    /// `gin_index_check`
    Gin,
}

/// What a function does with an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvisoryAction {
    /// `pg_advisory_lock`
    Lock,
    /// `pg_try_advisory_lock`
    TryLock,
    /// `pg_advisory_xact_lock`
    TransactionLock,
    /// `pg_try_advisory_xact_lock`
    TryTransactionLock,
    /// `pg_advisory_unlock`
    Unlock,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvisoryMode {
    Exclusive,
    Shared,
}

/// What a function does with a replication slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotAction {
    /// `pg_create_logical_replication_slot`
    Create,
    /// `pg_drop_replication_slot`
    Drop,
    /// `pg_replication_slot_advance`
    Advance,
}

/// The data whose size a function returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// `pg_database_size`
    Database,
    /// `pg_indexes_size`
    Indexes,
    /// `pg_relation_size`, `pg_table_size`
    Relation,
    /// `pg_total_relation_size`
    Total,
    /// `pg_tablespace_size`
    Tablespace,
}

//! The functions and views of backups. The work needs files and sockets, so the node supplies it.

use std::sync::Arc;

use quorate_range_placement::{NodeNumber, Timestamp};
use quorate_sql_catalog::{Sink, UserAccess, emit};
use quorate_sql_parser::ddl::Ddl;
use quorate_sql_schema::{Pending, Row, VirtualScan, VirtualTable, oids};
use quorate_sql_store::ClusterSetting;
use quorate_sql_types::{Notice, Oid, Result, SqlError, SqlState, Type, Value};

use crate::Service;
use crate::environment::Environment;
use crate::functions::denied;
use crate::reads::{Moment, moment_of};
use crate::views::view;

const BACKUPS: Oid = oids::QUORATE + 20;
const PROGRESS: Oid = oids::QUORATE + 21;

/// Makes and restores backups. Dropping a future ends its work.
pub trait Backups: Send + Sync {
    /// Fails unless this node has what it needs for a location. Sends no request.
    fn check_location(&self, location: &str) -> Result<()>;

    /// Fails unless the text lists public keys. The error does not repeat it.
    fn check_recipients(&self, recipients: &str) -> Result<()>;

    /// Writes one backup, by default to the schedule's location.
    fn back_up(&self, location: Option<String>, kind: BackupKind) -> Pending<'_, Completion>;

    /// The result of the running backup, or else of the last one. Dropping this ends no backup.
    fn await_backup(&self) -> Pending<'_, Completion>;

    /// Returns whether a backup was running.
    fn cancel_backup(&self) -> Pending<'_, bool>;

    /// Restores the cluster, one database or one table.
    fn restore(&self, request: RestoreRequest) -> Pending<'_, Completion>;

    /// The backups at the schedule's location.
    fn list(&self) -> Pending<'_, Vec<ListedBackup>>;

    /// The running work of all nodes.
    fn progress(&self) -> Pending<'_, Vec<BackupProgress>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupKind {
    /// All rows of one moment.
    Full,
    /// All versions since the previous backup.
    Incremental,
}

impl BackupKind {
    /// Its word in lists and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Incremental => "incremental",
        }
    }
}

/// The arguments of `quorate.restore`.
#[derive(Clone, Debug, Default)]
pub struct RestoreRequest {
    /// By default that of the schedule.
    pub location: Option<String>,
    /// By default the whole cluster.
    pub database: Option<String>,
    /// Another name for that database.
    pub new_name: Option<String>,
    /// By default the moment of the newest backup.
    pub at: Option<Moment>,
    /// Chooses among the backups of several clusters.
    pub series: Option<String>,
    /// Whether rules for replicas and zones return too.
    pub keeps_placement: bool,
    /// Whether it only checks and verifies.
    pub is_dry_run: bool,
    /// Whether it only warns if a value of a type such as `regclass` no longer names its object.
    pub allows_unmatched_oids: bool,
    /// Only this table of the database.
    pub table: Option<TableRequest>,
}

/// The table of `quorate.restore_table`. Its names are written as in SQL, perhaps with a schema.
#[derive(Clone, Debug)]
pub struct TableRequest {
    /// Its name in the backup.
    pub name: String,
    /// By default the same.
    pub new_name: Option<String>,
    /// The database that receives it. By default the one with its database's name.
    pub into: Option<String>,
    /// The kinds of things that may stay behind, between commas.
    pub skip: Option<String>,
}

/// The result of a backup or restore.
pub struct Completion {
    /// The moment of its data.
    pub at: Timestamp,
    /// For the operator.
    pub notices: Vec<Notice>,
}

/// A row of `quorate.backups`.
pub struct ListedBackup {
    /// Names its cluster.
    pub series: String,
    pub kind: BackupKind,
    /// Its last moment.
    pub at: Timestamp,
    pub bytes: u64,
    /// `complete`, `unfinished` or `unusable`.
    pub state: &'static str,
    /// Why it is unusable.
    pub problem: Option<String>,
}

/// A row of `quorate.backup_progress`.
pub struct BackupProgress {
    /// `backup` or `restore`.
    pub command: &'static str,
    /// The node that leads the work, or last did.
    pub node: NodeNumber,
    /// Without its options.
    pub location: String,
    pub started: Timestamp,
    /// What it does now.
    pub phase: &'static str,
    /// Within that phase.
    pub bytes_done: u64,
    /// An estimate.
    pub bytes_total: Option<u64>,
    /// The nodes that copy data now.
    pub workers: Vec<NodeNumber>,
    /// The files that a resumed backup would keep.
    pub files: Option<u64>,
}

impl Service {
    /// Without this call, sessions refuse backups.
    ///
    /// # Panics
    /// At a second call.
    pub fn enable_backups(&self, backups: Arc<dyn Backups>) {
        assert!(self.backups.set(backups).is_ok(), "a node enables backups once");
    }

    fn backups(&self) -> Result<&Arc<dyn Backups>> {
        self.backups.get().ok_or_else(|| SqlError::unsupported("a backup on this node"))
    }
}

pub(crate) fn descriptors() -> [VirtualTable; 2] {
    let backups = [
        ("series", Type::TEXT),
        ("kind", Type::TEXT),
        ("time", Type::TIMESTAMPTZ),
        ("position", Type::INT8),
        ("bytes", Type::INT8),
        ("state", Type::TEXT),
        ("problem", Type::TEXT),
    ];
    let progress = [
        ("command", Type::TEXT),
        ("node", Type::INT4),
        ("location", Type::TEXT),
        ("started", Type::TIMESTAMPTZ),
        ("phase", Type::TEXT),
        ("bytes_done", Type::INT8),
        ("bytes_total", Type::INT8),
        ("workers", Type::INT4_ARRAY),
        ("files", Type::INT8),
    ];
    [view(BACKUPS, "backups", &backups), view(PROGRESS, "backup_progress", &progress)]
}

fn time(at: Timestamp) -> Value {
    Value::TimestampTz(quorate_sql_types::Timestamp::from_unix_micros(
        at.unix_ms().cast_signed() * 1000,
    ))
}

pub(crate) async fn backup_rows(service: &Service, scan: VirtualScan<'_>) -> Result<Vec<Row>> {
    let mut out = Sink::new(scan);
    for backup in service.backups()?.list().await? {
        emit!(
            out,
            series = &backup.series,
            kind = backup.kind.name(),
            time = time(backup.at),
            position = backup.at.0,
            bytes = backup.bytes,
            state = backup.state,
            problem = backup.problem.as_ref(),
        );
    }
    Ok(out.finish())
}

pub(crate) async fn backup_progress_rows(
    service: &Service,
    scan: VirtualScan<'_>,
) -> Result<Vec<Row>> {
    let mut out = Sink::new(scan);
    for progress in service.backups()?.progress().await? {
        emit!(
            out,
            command = progress.command,
            node = u64::from(progress.node.0),
            location = &progress.location,
            started = time(progress.started),
            phase = progress.phase,
            bytes_done = progress.bytes_done,
            bytes_total = progress.bytes_total,
            workers = Vec::from_iter(progress.workers.iter().map(|node| u64::from(node.0))),
            files = progress.files,
        );
    }
    Ok(out.finish())
}

/// A wrong location or key must fail now, and not at night. Also, every user can read a setting,
/// so it must have no secret.
pub(crate) fn check_backup_setting(
    service: &Service,
    access: UserAccess<'_>,
    ddl: &Ddl,
) -> Result<()> {
    if let Ddl::AlterSystem { setting: Some(name), value: Some(value) } = ddl
        && !value.trim().is_empty()
        && access.rights().is_superuser()
    {
        if name == ClusterSetting::BackupTo.name() {
            service.backups()?.check_location(value)?;
        } else if name.eq_ignore_ascii_case(ClusterSetting::BackupRecipients.name()) {
            service.backups()?.check_recipients(value)?;
        }
    }
    Ok(())
}

impl Environment {
    pub(crate) async fn back_up(&mut self, arguments: &[Value]) -> Result<Value> {
        self.connection.excuse_transaction();
        let kind = match arguments.get(1) {
            Some(Value::Bool(false)) => BackupKind::Full,
            _ => BackupKind::Incremental,
        };
        let completion = self.admit_backups()?.back_up(text_at(arguments, 0), kind).await?;
        Ok(self.report_completion(completion))
    }

    pub(crate) async fn await_backup(&mut self) -> Result<Value> {
        self.connection.excuse_transaction();
        let completion = self.admit_backups()?.await_backup().await?;
        Ok(self.report_completion(completion))
    }

    pub(crate) async fn cancel_backup(&mut self) -> Result<Value> {
        self.admit_backups()?.cancel_backup().await.map(Value::Bool)
    }

    pub(crate) async fn restore(&mut self, arguments: &[Value]) -> Result<Value> {
        let request = RestoreRequest {
            location: text_at(arguments, 0),
            database: text_at(arguments, 1),
            new_name: text_at(arguments, 2),
            at: self.moment_at(arguments, 3)?,
            series: text_at(arguments, 4),
            keeps_placement: arguments.get(5) != Some(&Value::Bool(false)),
            is_dry_run: arguments.get(6) == Some(&Value::Bool(true)),
            allows_unmatched_oids: arguments.get(7) == Some(&Value::Bool(true)),
            table: None,
        };
        self.run_restore(request).await
    }

    pub(crate) async fn restore_table(&mut self, arguments: &[Value]) -> Result<Value> {
        let table = TableRequest {
            name: text_at(arguments, 1).unwrap_or_default(),
            new_name: text_at(arguments, 2),
            into: text_at(arguments, 3),
            skip: text_at(arguments, 10),
        };
        let request = RestoreRequest {
            database: text_at(arguments, 0),
            table: Some(table),
            new_name: None,
            at: self.moment_at(arguments, 4)?,
            location: text_at(arguments, 5),
            series: text_at(arguments, 6),
            keeps_placement: arguments.get(7) != Some(&Value::Bool(false)),
            is_dry_run: arguments.get(8) == Some(&Value::Bool(true)),
            allows_unmatched_oids: arguments.get(9) == Some(&Value::Bool(true)),
        };
        self.run_restore(request).await
    }

    fn moment_at(&self, arguments: &[Value], place: usize) -> Result<Option<Moment>> {
        text_at(arguments, place)
            .map(|text| moment_of(&text, &self.service.store, self))
            .transpose()
    }

    async fn run_restore(&mut self, request: RestoreRequest) -> Result<Value> {
        self.connection.excuse_transaction();
        let backups = self.admit_backups()?;
        if self.settings.modes.is_read_only && !request.is_dry_run {
            let message = "cannot execute restore() in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        let completion = backups.restore(request).await?;
        Ok(self.report_completion(completion))
    }

    fn admit_backups(&self) -> Result<Arc<dyn Backups>> {
        self.settings.require_present("back up or restore")?;
        if !self.rights().is_superuser() {
            return Err(denied("to back up or restore", "SUPERUSER"));
        }
        self.service.backups().cloned()
    }

    fn report_completion(&self, Completion { at, notices }: Completion) -> Value {
        notices.into_iter().for_each(|notice| self.notify(notice));
        Value::Int(at.0.cast_signed())
    }
}

fn text_at(arguments: &[Value], place: usize) -> Option<String> {
    arguments.get(place).and_then(Value::as_str).map(Into::into)
}

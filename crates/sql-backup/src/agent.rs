//! The entry point: one node's part in backups and restores.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_archive::Location;
use quorate_range_placement::FormatLevel;
use quorate_sql::{
    BackupKind, BackupProgress, Backups, Completion, ListedBackup, Pending, RestoreRequest,
};
use quorate_sql_store::{BackupSettings, Store};
use quorate_sql_types::{SqlError, SqlState};

use crate::address::TargetAddress;
use crate::error::{Result, refusal, retry};
use crate::job::Job;
use crate::ledger::{Command, Ledger};
use crate::schedule::Seen;
use crate::target::parse_recipients;
use crate::{Depth, Target, backup, parse_location, restore};

/// Runs the backups and restores of a node's sessions, and takes part in the schedule.
pub struct Agent {
    pub(crate) store: Store,
    seen: Mutex<Seen>,
    /// The secret keys for restores.
    key_file: Option<PathBuf>,
}

impl Agent {
    /// Spawns its tasks on the current tokio runtime, with which they end.
    pub fn start(store: Store, key_file: Option<PathBuf>) -> Arc<Self> {
        let agent = Arc::new(Self { store, seen: Mutex::new(Seen::new()), key_file });
        tokio::spawn(agent.clone().watch_ledger());
        tokio::spawn(agent.clone().follow_schedule());
        agent
    }

    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn settings(&self) -> BackupSettings {
        BackupSettings::of(&self.store.catalog())
    }

    /// By default that of the schedule.
    pub(crate) fn target(&self, location: Option<String>) -> Result<Target> {
        let invalid =
            |message, hint| Err(refusal(SqlState::INVALID_PARAMETER_VALUE, message, hint));
        let settings = self.settings();
        let Some(location) = location.or(settings.location) else {
            return invalid(
                "no location is given, and quorate.backup_to is not set",
                "Name a directory, or s3://BUCKET/PREFIX.",
            );
        };
        if matches!(parse_location(&location)?, Location::Directory(path) if path.is_relative()) {
            return invalid(
                "the directory must have an absolute path",
                "The node opens it, not the client.",
            );
        }
        let address = TargetAddress { location, recipients: settings.recipients };
        let name = address.ledger_name(FormatLevel::TWO);
        let has_worked = self.seen().ledger.bases.iter().any(|base| base.location == name);
        if has_worked { self.target_at(&address) } else { self.untried_target(address) }
    }

    /// For an address that has worked before. It outwaits an outage from its first request on.
    pub(crate) fn target_at(&self, address: &TargetAddress) -> Result<Target> {
        self.untried_target(address.clone()).inspect(Target::trust_address)
    }

    fn untried_target(&self, address: TargetAddress) -> Result<Target> {
        let patience = Duration::from_secs(self.settings().retry_s);
        Ok(Target::at(address, self.key_file.clone())?.with_patience(patience))
    }
}

impl Backups for Agent {
    fn check_location(&self, location: &str) -> Result<(), SqlError> {
        Ok(self.target(Some(location.into())).map(drop)?)
    }

    fn check_recipients(&self, recipients: &str) -> Result<(), SqlError> {
        Ok(parse_recipients(recipients).map(drop)?)
    }

    fn back_up(&self, location: Option<String>, kind: BackupKind) -> Pending<'_, Completion> {
        Box::pin(async move {
            // Another node may just have turned encryption on.
            retry!(self.store.confirmed_catalog())?;
            let target = self.target(location)?;
            let job = Job::begin(&self.store, Command::Backup, &target).await?;
            Ok(backup::back_up(&job, &target, kind).await?)
        })
    }

    fn restore(&self, request: RestoreRequest) -> Pending<'_, Completion> {
        Box::pin(async move {
            let target = self.target(request.location.clone())?;
            let job = Job::begin(&self.store, Command::Restore, &target).await?;
            Ok(restore::restore(&job, &target, &request).await?)
        })
    }

    fn list(&self) -> Pending<'_, Vec<ListedBackup>> {
        Box::pin(async {
            match self.settings().location {
                None => Ok(Vec::new()),
                location => {
                    // A view reports an outage at once.
                    let target = self.target(location)?.with_patience(Duration::ZERO);
                    Ok(target.backups(Depth::Manifests).await?)
                }
            }
        })
    }

    fn progress(&self) -> Pending<'_, Vec<BackupProgress>> {
        Box::pin(async {
            let rows =
                Ledger::read(&self.store).await?.jobs.into_iter().map(|job| BackupProgress {
                    command: job.command.name(),
                    node: job.process.node,
                    location: job.location,
                    started: job.started,
                    phase: job.progress.phase.name(),
                    bytes_done: job.progress.bytes_done,
                    bytes_total: job
                        .progress
                        .bytes_total
                        .map(|total| total.max(job.progress.bytes_done)),
                });
            Ok(rows.collect())
        })
    }
}

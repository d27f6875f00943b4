//! The entry point: one node's part in backups and restores.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_archive::Location;
use quorate_sql_session::{
    BackupKind, BackupProgress, Backups, Completion, ListedBackup, Pending, RestoreRequest,
};
use quorate_sql_store::Store;
use quorate_sql_types::{SqlError, SqlState};

use crate::backup::{self, Coordinator, Origin};
use crate::error::{Result, refusal, retry};
use crate::job::Job;
use crate::ledger::Command;
use crate::repository::Repository;
use crate::schedule::Seen;
use crate::server::Server;
use crate::site::{Host, Site, Usage};
use crate::target::parse_recipients;
use crate::{Depth, TargetAddress, parse_location, progress, restore};

/// Runs the backups and restores of a node's sessions, and takes part in all others.
pub struct Agent {
    pub(crate) site: Arc<Site>,
    seen: Mutex<Seen>,
}

impl Agent {
    /// Spawns its tasks on the current tokio runtime, with which they end.
    pub fn start(store: Store, key_file: Option<PathBuf>) -> Arc<Self> {
        let runtime = tokio::runtime::Handle::current();
        Self::start_on(store.clone(), Box::new(Server { store, runtime, key_file }))
    }

    /// The same for any host.
    pub fn start_on(store: Store, host: Box<dyn Host>) -> Arc<Self> {
        let site = Arc::new(Site::new(store, host));
        let seen = Mutex::new(Seen::new(site.now_ms()));
        let agent = Arc::new(Self { site: site.clone(), seen });
        site.host.spawn(Box::pin(agent.clone().watch_ledger()));
        site.host.spawn(Box::pin(agent.clone().follow_schedule()));
        site.host.spawn(Box::pin(agent.clone().resume_backups()));
        site.host.spawn(Box::pin(agent.clone().help_with_restores()));
        site.host.spawn(Box::pin(backup::help(site.clone())));
        agent
    }

    /// Announces a planned stop. The end of a session then leaves its backup to other nodes,
    /// and keeps what its restore has loaded.
    pub fn prepare_stop(&self) {
        self.site.stop();
    }

    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("nothing panics under this lock")
    }

    /// Waits for its turn. Any node may turn encryption on until then, so it checks the settings last.
    pub(crate) async fn begin_backup(&self, location: Option<String>) -> Result<Job> {
        let mut waited: Option<Job> = None;
        loop {
            retry!(self.site.store, self.site.store.confirmed_catalog())?;
            let repository = self.repository(location.clone())?;
            if let Some(job) = waited.filter(|job| job.repository.address() == repository.address())
            {
                return Ok(job);
            }
            waited = Some(backup::begin_job(&self.site, &repository).await?);
        }
    }

    /// By default that of the schedule.
    pub(crate) fn repository(&self, location: Option<String>) -> Result<Repository> {
        let invalid =
            |message, hint| Err(refusal(SqlState::INVALID_PARAMETER_VALUE, message, hint));
        let settings = self.site.settings();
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
        let name = address.ledger_name();
        let has_worked = self.seen().ledger.bases.iter().any(|base| base.location == name);
        self.site.open(&address, if has_worked { Usage::Continued } else { Usage::First })
    }
}

impl Backups for Agent {
    fn check_location(&self, location: &str) -> Result<(), SqlError> {
        Ok(self.repository(Some(location.into())).map(drop)?)
    }

    fn check_recipients(&self, recipients: &str) -> Result<(), SqlError> {
        Ok(parse_recipients(recipients).map(drop)?)
    }

    fn back_up(&self, location: Option<String>, kind: BackupKind) -> Pending<'_, Completion> {
        Box::pin(async move {
            let job = self.begin_backup(location).await?;
            Ok(Coordinator::begin(&job, kind, Origin::Command).await?)
        })
    }

    fn await_backup(&self) -> Pending<'_, Completion> {
        Box::pin(async { Ok(progress::await_backup(&self.site).await?) })
    }

    fn cancel_backup(&self) -> Pending<'_, bool> {
        Box::pin(async { Ok(backup::cancel(&self.site).await?) })
    }

    fn restore(&self, request: RestoreRequest) -> Pending<'_, Completion> {
        Box::pin(async move {
            let repository = self.repository(request.location.clone())?;
            let job = Job::begin(&self.site, Command::Restore, &repository).await?;
            Ok(restore::restore(&job, &request).await?)
        })
    }

    fn list(&self) -> Pending<'_, Vec<ListedBackup>> {
        Box::pin(async {
            let Some(address) = TargetAddress::of_schedule(&self.site.settings()) else {
                return Ok(Vec::new());
            };
            Ok(self.site.open(&address, Usage::View)?.backups(Depth::Manifests).await?)
        })
    }

    fn progress(&self) -> Pending<'_, Vec<BackupProgress>> {
        Box::pin(async { Ok(progress::rows(&self.site.store).await?) })
    }
}

//! One node's share of a restore: it loads the files of the parts that it claims.
//!
//! A part has its file's checksum. A node with another directory, or without the key, fails to read
//! the file, and gives the part back. So it does after a minute without an answer. If the
//! coordinator dies, the workers finish their files, and stop.

use quorate_range_placement::Timestamp;
use tokio::sync::Mutex;

use super::load::Loader;
use super::mapping::Mapping;
use super::parts::{LoadFrontier, LoadPart};
use super::run::RestoreRun;
use crate::error::{BackupError, Result, retry};
use crate::ledger::{Command, Ledger};
use crate::parts::{self, IDLE_MS, Labor, Meter, Role, Worker, keep_helping};
use crate::repository::{Repository, Request};
use crate::site::{Site, Usage};

#[derive(Clone, Copy)]
pub(super) struct Loading<'a> {
    pub(super) site: &'a Site,
    pub(super) repository: &'a Repository,
    pub(super) role: Role,
    pub(super) run: Timestamp,
    pub(super) mapping: &'a Mapping,
}

/// Takes part in the running restore, if there is one, until it ends or is interrupted.
///
/// It needs no marker at the location. A part has the checksum of its file, so a node with another
/// directory, or without the key, fails to read it, and gives the part back.
pub(crate) async fn help(site: &Site) {
    let Ok(Some(run)) = RestoreRun::read(&site.store).await else { return };
    // Another restore, such as a dry run, does not coordinate this run.
    let is_coordinated =
        Ledger::read(&site.store).await.is_ok_and(|mut ledger| ledger.job(run.job).is_ok());
    if is_coordinated && run.has_its_rows(&site.store.node().roster()) {
        tokio::select! {
            biased;
            () = until_over(site, run.id) => {}
            never = keep_helping(site, Command::Restore, || help_with(site, run.id)) => {
                match never {}
            }
        }
    }
}

async fn until_over(site: &Site, id: Timestamp) {
    let store = &site.store;
    loop {
        site.sleep(IDLE_MS).await;
        if RestoreRun::read(store).await.is_ok_and(|run| run.is_none_or(|run| run.id != id)) {
            return;
        }
        if Ledger::read(store).await.is_ok_and(|ledger| !ledger.runs(Command::Restore)) {
            // The node finishes its part first, so that no claim outlasts its work.
            return drop(site.loading.lock().await);
        }
    }
}

async fn help_with(site: &Site, id: Timestamp) -> Result<!> {
    let store = &site.store;
    // A repeated command may name another copy of the backups.
    let run = retry!(store, RestoreRun::read(store))?.filter(|run| run.id == id);
    let run = run.ok_or(BackupError::Abandoned)?;
    let repository = &site.open(&run.address, Usage::Continued)?;
    let mapping = &retry!(store, run.mapping(store))?;
    Loading { site, repository, role: Role::Helper, run: id, mapping }.worker().help().await
}

impl<'a> Loading<'a> {
    pub(super) fn worker(self) -> Worker<'a, Self> {
        Worker { site: self.site, repository: self.repository, role: self.role, labor: self }
    }

    async fn load(self, part: &LoadPart, meter: &Meter) -> Result {
        let Self { site, repository, role, mapping, .. } = self;
        let loader = Loader { site, repository, role, mapping, meter, part };
        let row_number = loader.load(&part.portion).await?;
        let note = |part: &mut LoadPart| part.row_number = row_number;
        parts::update(&site.store, part, None, &note).await.map(drop)
    }
}

impl Labor for Loading<'_> {
    type Frontier = LoadFrontier;

    fn turn(site: &Site) -> &Mutex<()> {
        &site.loading
    }

    fn accepts(&self, part: &LoadPart) -> bool {
        part.stage.run == self.run
    }

    fn perform<'a>(&'a mut self, part: &'a LoadPart, meter: &'a Meter) -> Request<'a> {
        Box::pin(self.load(part, meter))
    }
}

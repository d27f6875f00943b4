//! One node's share of a backup: it writes the files of the parts that it claims.

use std::sync::Arc;

use quorate_range_placement::Timestamp;
use tokio::sync::Mutex;

use super::copier::{Copier, Scope};
use super::parts::{Frontier, Part, file_row};
use super::run::Run;
use super::takeover::{reach, until_ended};
use crate::authorship::Authorship;
use crate::error::Result;
use crate::format::{Naming, PartFile};
use crate::ledger::Command;
use crate::parts::{self, Amount, IDLE_MS, Labor, Meter, Role, Worker, keep_helping};
use crate::repository::{Repository, Request};
use crate::site::Site;

pub(super) struct Writer<'a> {
    site: &'a Site,
    repository: &'a Repository,
    run: Timestamp,
    scope: Option<Scope>,
    naming: Option<Naming>,
}

/// Takes part in each run whose location this node can use.
pub(crate) async fn help(site: Arc<Site>) {
    loop {
        site.sleep(IDLE_MS).await;
        if let Ok(Some(run)) = Run::read(&site.store).await
            && !run.full.series.is_interim()
        {
            tokio::select! {
                biased;
                () = until_ended(&site, run.full.at, IDLE_MS) => {}
                never = keep_helping(&site, Command::Backup, || help_with(&site, &run)) => {
                    match never {}
                }
            }
        }
    }
}

async fn help_with(site: &Site, run: &Run) -> Result<!> {
    let repository = reach(site, run).await?;
    worker(site, &repository, run.full.at, Role::Helper).help().await
}

pub(super) fn worker<'a>(
    site: &'a Site,
    repository: &'a Repository,
    run: Timestamp,
    role: Role,
) -> Worker<'a, Writer<'a>> {
    let labor = Writer { site, repository, run, scope: None, naming: None };
    Worker { site, repository, role, labor }
}

impl Labor for Writer<'_> {
    type Frontier = Frontier;

    fn turn(site: &Site) -> &Mutex<()> {
        &site.writing
    }

    fn accepts(&self, part: &Part) -> bool {
        part.stage.name.at == self.run
    }

    fn perform<'a>(&'a mut self, part: &'a Part, meter: &'a Meter) -> Request<'a> {
        Box::pin(self.write(part, meter))
    }
}

impl Writer<'_> {
    async fn write(&mut self, part: &Part, meter: &Meter) -> Result {
        let store = &self.site.store;
        self.scope.take_if(|scope| scope.stage != part.stage);
        let scope = match &mut self.scope {
            Some(scope) => scope,
            none => none.insert(Scope::read(store, part.stage).await?),
        };
        let naming = match self.naming {
            Some(naming) => naming,
            None => *self.naming.insert(Authorship::read(store).await?.naming(self.run)),
        };
        let (window, written_to) = (part.span.clone(), part.written_to.clone());
        let mut copier = Copier::open(self.site, meter, scope, window, written_to).await?;
        let mut written = part.written;
        while let Some(packed) = copier.next_file().await? {
            written =
                Amount { files: written.files + 1, bytes: written.bytes + packed.entry_bytes };
            let last = packed.last.clone();
            let (file, stored) = packed.encrypt(self.repository, written.files).await?;
            let file = PartFile { part: part.number, attempt: part.attempt, file };
            self.repository.files.put(part.stage.name.part_file(naming, &file), stored).await?;
            let note = |part: &mut Part| {
                part.written = written;
                part.written_to = Some(last.clone());
            };
            parts::update(store, part, Some(&file_row(part.stage.name, &file)), &note).await?;
        }
        Ok(())
    }
}

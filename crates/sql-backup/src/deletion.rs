//! Deletes backups. It may stop at any point: a backup loses its manifest first, and so counts as
//! unfinished, which makes the next round delete the rest.
//!
//! Deletions take up to half of the interval between backups, and continue after the next backup.
//! If the location refuses a deletion, the node warns, and tries again later.
//!
//! A clone from the middle of a backup may be finishing what this cluster has given up. So the deletion
//! of an unfinished backup takes its markers first, and stops if it then finds a manifest. A coordinator
//! writes the manifest, and takes it back if it then misses its marker. One of them notices the other.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::error::{BackupError, Result};
use crate::format::{Name, Series};
use crate::listing::StoredBackups;
use crate::repository::Repository;

const PARALLEL_DELETIONS_MAX: usize = 16;
/// A folder with more files is listed again.
const NAMES_MAX: usize = 200_000;

impl Repository {
    /// A backup that stays, as under Object Lock, keeps the finished ones of its chain that follow
    /// it in the list. No failure here fails a backup.
    pub(crate) async fn delete(&self, listing: &StoredBackups, backups: Vec<Name>) {
        let (mut kept_chain, mut first_refusal) = (None, None);
        for backup in backups {
            if kept_chain == Some(backup.chain) && listing.is_finished(backup) {
                continue;
            }
            if let Err(error) = self.delete_backup(listing, backup).await {
                let is_refusal = matches!(error, BackupError::Refused { .. });
                kept_chain = listing.is_finished(backup).then_some(backup.chain);
                first_refusal.get_or_insert(error);
                if !is_refusal {
                    break;
                }
            }
        }
        if let Some(error) = first_refusal {
            tracing::warn!(%error, "cannot delete old or unfinished backups; the next one tries again");
        }
    }

    /// Deletes the pledges whose backups were gone before this listing.
    pub(crate) async fn delete_outdated_notes(&self, listing: &StoredBackups, series: Series) {
        let positions = Vec::from_iter(listing.backups(series).map(|name| name.at.0));
        for note in listing.notes(series).outdated(&positions) {
            // Such a note does no harm, and the next round tries again.
            let _ = self.files.delete(note.into()).await;
        }
    }

    async fn delete_backup(&self, listing: &StoredBackups, backup: Name) -> Result {
        let Some(listed) = listing.by_name.get(&backup) else { return Ok(()) };
        for attempt in listed.manifests.keys() {
            self.files.delete(backup.manifest_of(*attempt)).await?;
        }
        let numbers = Vec::from_iter(listed.data.keys().copied());
        self.delete_files(&mut numbers.into_iter().map(|number| backup.data_file(number))).await?;
        self.delete_files(&mut listed.leftovers.clone().into_iter()).await?;
        if !listed.has_folder || listed.manifests.is_empty() && !self.revoke(backup).await? {
            return Ok(());
        }
        self.delete_folder(backup.folder()).await
    }

    /// Makes sure that no cluster finishes this backup. Returns false if it is too late for that.
    async fn revoke(&self, backup: Name) -> Result<bool> {
        let (folder, mut markers) = (backup.folder(), Vec::new());
        let mut take = |file: quorate_archive::Entry| {
            markers.extend(Name::is_marker(&file.name).then(|| folder.clone() + &file.name));
        };
        self.files.visit(&folder, &mut take).await?;
        self.delete_files(&mut markers.into_iter()).await?;
        Ok(!self.list().await?.is_finished(backup))
    }

    async fn delete_folder(&self, folder: String) -> Result {
        loop {
            let mut names = Vec::new();
            let mut take = |file: quorate_archive::Entry| {
                if names.len() < NAMES_MAX {
                    names.push(file.name);
                }
            };
            self.files.visit(&folder, &mut take).await?;
            let is_last = names.len() < NAMES_MAX;
            self.delete_files(&mut names.into_iter().map(|name| folder.clone() + &name)).await?;
            if is_last {
                return self.files.delete(folder).await;
            }
        }
    }

    async fn delete_files(&self, names: &mut (dyn Iterator<Item = String> + Send)) -> Result {
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < PARALLEL_DELETIONS_MAX
                && let Some(name) = names.next()
            {
                running.push(self.files.delete(name));
            }
            let Some(outcome) = running.next().await else { return Ok(()) };
            outcome?;
        }
    }
}

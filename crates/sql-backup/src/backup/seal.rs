//! Turns the files of a complete stage into a backup: first their indexes, and last the manifest.
//!
//! # Example: a machine that is cloned during a backup
//!
//! Both clusters have the same run, and may continue it in the same folder. Neither can change a file of
//! the other, because each name has the file's checksum. But their rows can differ, since each decides the
//! transactions that were open at the split. So only one of them may write the manifest.
//!
//! Each writes a *seal*, and then lists the folder. At least one finds the other's seal, and leaves the
//! series. The other may also cancel the run and delete the folder: `deletion` has the steps for that.

use super::parts::RecordedFiles;
use super::takeover::MARKER;
use crate::ListedFile;
use crate::authorship::Authorship;
use crate::error::{BackupError, Result};
use crate::format::{self, DataFile, IndexFile, Manifest, Name, Naming, Seal};
use crate::job::Job;
use crate::listing::StoredBackups;
use crate::repository::Wanted;

pub(super) async fn write_indexes(
    job: &Job,
    backup: Name,
    naming: Naming,
    attempt: u32,
) -> Result<Vec<IndexFile>> {
    let (mut recorded, mut indexes) = (RecordedFiles::of(backup), Vec::new());
    loop {
        let files = recorded.next(job.store()).await?;
        let Some((first, last)) = files.first().zip(files.last()) else { return Ok(indexes) };
        let storages = *first.file.storages.start()..=*last.file.storages.end();
        let content = format::encode_index(&files);
        let file = DataFile::of(indexes.len() as u32 + 1, storages, &content);
        let data_bytes = files.iter().map(|listed| u64::from(listed.file.bytes)).sum();
        let index = IndexFile { attempt, file, data_files: files.len() as u32, data_bytes };
        job.repository.files.put(backup.index_file(naming, &index), content).await?;
        indexes.push(index);
    }
}

/// Returns the size of the whole backup. `marker` is older than all its other files.
pub(super) async fn write_manifest(
    job: &Job,
    manifest: &Manifest,
    attempt: u32,
    marker: &str,
) -> Result<u64> {
    let repository = &job.repository;
    let (seal, no_listing) =
        (Seal::new(&manifest.indexes, attempt, job.site.host.random()), StoredBackups::default());
    let (excluded, checked) = tokio::join!(
        biased;
        exclude_rival(job, manifest.name, &seal),
        // A worker may have written to a copy of the directory, or lost its mount.
        repository.check_lengths(&no_listing, manifest, Wanted::All),
    );
    excluded.and(checked)?;
    // The rows of files go only after the run has ended, so the indexes have all of them.
    job.confirm().await?;
    let (name, encoded) = (manifest.name.manifest_of(attempt), manifest.encode());
    let written = async {
        repository.files.put(name.clone(), encoded.clone()).await?;
        repository.files.read(marker, MARKER.len()).await.map_err(|error| match error {
            BackupError::File { .. } => refusal(job, "the backup was deleted before its end"),
            error => error,
        })
    };
    let (written, confirmed) = (written.await, job.confirm().await);
    // A successor either writes its own manifest, or deletes the data as unfinished.
    if written.is_err() || matches!(confirmed, Err(BackupError::Abandoned)) {
        let _ = repository.files.delete(name).await;
    }
    confirmed.and(written).map(|_| manifest.bytes() + encoded.len() as u64)
}

/// Writes the seal. Leaves the series and fails if another cluster may write a manifest too.
async fn exclude_rival(job: &Job, backup: Name, seal: &Seal) -> Result {
    let (repository, mut has_rival) = (&job.repository, false);
    repository.files.put(backup.seal(seal), bytes::Bytes::new()).await?;
    let mut look = |file: ListedFile| {
        has_rival |= Seal::of_file(&file.name).is_some_and(|other| seal.has_rival_in(&other));
    };
    repository.files.visit(&backup.folder(), &mut look).await?;
    if !has_rival {
        return Ok(());
    }
    // The seal of its own successor looks like a rival to a deposed coordinator.
    job.confirm().await?;
    Authorship::leave(job.store(), repository, backup.series, &repository.list().await?).await?;
    Err(refusal(job, "a clone has continued the same backup, so the next one begins a new series"))
}

fn refusal(job: &Job, cause: &str) -> BackupError {
    BackupError::Target { location: job.repository.to_string(), cause: cause.into() }
}

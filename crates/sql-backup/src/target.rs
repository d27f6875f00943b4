//! The files at one location. Every read checks what it returns.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::{Archive, ArchiveError, Location, LocationError};
use quorate_sql_types::SqlState;

use crate::error::{BackupError, Result, refusal};
use crate::format::{
    self, CATALOG, DataFile, Entry, FILE_BYTES_MAX, Flaw, MANIFEST_BYTES_MAX, Manifest, Name,
};
use crate::listing::Listing;

const LOCATION_BYTES_MAX: usize = 2048;
const CAUSE_CHARACTERS_MAX: usize = 1000;
/// After this, the archive reports a file system that hangs.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(5);
const SECRETS: [&str; 3] = ["AWS_SESSION_TOKEN", "AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"];

/// A directory or bucket with backups. It prints without its options.
pub struct Target {
    location: Location,
    archive: Archive,
    secrets: Vec<String>,
}

/// The rest of a verified data file.
pub(crate) struct Blocks {
    name: String,
    pub(crate) rest: Bytes,
}

/// Reads a location. Fails if it is invalid, or has credentials.
pub fn parse_location(text: &str) -> Result<Location> {
    match text.parse()? {
        _ if text.len() > LOCATION_BYTES_MAX => Err(LocationError::Malformed.into()),
        // An endpoint could name a user and a password.
        Location::S3 { .. } if text.contains('@') || text.contains("%40") => {
            Err(LocationError::Malformed.into())
        }
        Location::Directory(path) => Ok(Location::Directory(path.components().collect())),
        bucket => Ok(bucket),
    }
}

/// Keeps compression and checksums off the threads that run statements.
pub(crate) async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime stops, and is about to drop the caller.
        Err(Err(_)) => std::future::pending().await,
    }
}

impl Target {
    /// Takes the settings of S3 from the environment, and fails without them. Sends no request.
    pub fn new(location: Location) -> Result<Self> {
        let texts = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let archive = Archive::new(&location, &Vec::from_iter(texts))?;
        let secrets = SECRETS.iter().flat_map(std::env::var).filter(|it| !it.is_empty()).collect();
        Ok(Self { location, archive, secrets })
    }

    /// After its message, an error of S3 repeats the request, with the key's ID and the token.
    fn failure(&self, error: &ArchiveError) -> BackupError {
        let mut cause = error.to_string();
        if matches!(error, ArchiveError::Storage(_)) {
            cause.truncate(cause.find("</Message>").unwrap_or(cause.len()));
            cause = self.secrets.iter().fold(cause, |text, secret| text.replace(secret, "***"));
        }
        BackupError::Target {
            location: self.to_string(),
            cause: cause.chars().take(CAUSE_CHARACTERS_MAX).collect(),
        }
    }

    pub(crate) async fn list(&self) -> Result<Listing> {
        // The archive would create a misspelt directory.
        if let Location::Directory(path) = &self.location
            && let Ok(Ok(false)) =
                tokio::time::timeout(LOOKUP_TIME_MAX, tokio::fs::try_exists(path)).await
        {
            return Ok(Listing::default());
        }
        let entries = self.archive.list().await.map_err(|error| self.failure(&error))?;
        Ok(compute(|| Listing::of(entries)).await)
    }

    /// Like `list`, but fails if there is no backup.
    pub(crate) async fn list_some(&self) -> Result<Listing> {
        let hint = "Check the location. A directory must be on the machine of the session's node.";
        let none = || refusal(SqlState::UNDEFINED_FILE, format!("{self} has no backups"), hint);
        Some(self.list().await?).filter(|listing| !listing.0.is_empty()).ok_or_else(none)
    }

    /// Writes a file, and reads it back.
    pub(crate) async fn put(&self, name: String, content: Bytes) -> Result {
        self.archive.put(&name, content.clone()).await.map_err(|error| self.failure(&error))?;
        if self.read(&name, content.len()).await? == content {
            return Ok(());
        }
        Err(BackupError::Target {
            location: self.to_string(),
            cause: format!("{name} differs from what was written"),
        })
    }

    pub(crate) async fn delete(&self, files: &[String]) -> Result {
        for file in files {
            self.archive.delete(file).await.map_err(|error| self.failure(&error))?;
        }
        Ok(())
    }

    /// Cuts a longer file off, somewhere beyond the limit.
    async fn read(&self, name: &str, bytes_max: usize) -> Result<Bytes> {
        let mut content = Vec::new();
        let take = |bytes: &[u8]| {
            if content.len() <= bytes_max {
                content.extend_from_slice(bytes);
            }
        };
        self.archive.read(name, take).await.map_err(|error| self.failure(&error))?;
        Ok(content.into())
    }

    /// Also checks that all its files are listed, with their lengths.
    pub(crate) async fn manifest(&self, listing: &Listing, backup: Name) -> Result<Manifest> {
        let flawed = |flaw| BackupError::File { name: backup.manifest(), flaw };
        if !listing.is_finished(backup) {
            return Err(flawed(Flaw::Missing));
        }
        let bytes = self.read(&backup.manifest(), MANIFEST_BYTES_MAX).await?;
        let manifest = Manifest::decode(backup, &bytes).map_err(flawed)?;
        for file in &manifest.files {
            let name = backup.data_file(file.number);
            let flaw = match listing.bytes_of(backup, &name) {
                Some(bytes) if bytes == u64::from(file.bytes) => continue,
                Some(_) => Flaw::Length,
                None => Flaw::Missing,
            };
            return Err(BackupError::File { name, flaw });
        }
        Ok(manifest)
    }

    /// The manifests from a full backup up to this one.
    pub(crate) async fn chain(&self, listing: &Listing, last: Name) -> Result<Vec<Manifest>> {
        let mut chain = vec![self.manifest(listing, last).await?];
        while let Some(earlier) = chain.last().and_then(Manifest::predecessor) {
            chain.push(self.manifest(listing, earlier).await?);
        }
        chain.reverse();
        Ok(chain)
    }

    pub(crate) async fn open(&self, backup: Name, file: &DataFile) -> Result<Blocks> {
        let name = backup.data_file(file.number);
        let rest = self.read(&name, FILE_BYTES_MAX).await?;
        let content = rest.clone();
        if compute(move || format::checksum(&content)).await != file.checksum {
            return Err(BackupError::File { name, flaw: Flaw::Checksum });
        }
        Ok(Blocks { name, rest })
    }

    pub(crate) async fn verify(&self, backup: Name, file: &DataFile) -> Result {
        let mut blocks = self.open(backup, file).await?;
        while blocks.next().await?.is_some() {}
        Ok(())
    }

    /// Passes on the entries of descriptors.
    pub(crate) async fn read_catalog(
        &self,
        manifest: &Manifest,
        take: &mut (dyn FnMut(Entry) -> Result + Send),
    ) -> Result {
        for file in
            &manifest.files[..manifest.files.partition_point(|it| it.storages.contains(&CATALOG))]
        {
            let mut blocks = self.open(manifest.name, file).await?;
            while let Some(entries) = blocks.next().await? {
                for entry in entries {
                    if entry.storage() != CATALOG {
                        return Ok(());
                    }
                    take(entry)?;
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(f)
    }
}

impl Blocks {
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let mut rest = self.rest.clone();
        let (entries, rest) = compute(move || (format::decode_block(&mut rest), rest)).await;
        self.rest = rest;
        entries.map(Some).map_err(|flaw| BackupError::File { name: self.name.clone(), flaw })
    }
}

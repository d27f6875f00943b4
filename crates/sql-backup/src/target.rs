//! The files at one location. Every read checks what it returns.

use std::fmt;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::{
    Archive, ArchiveError, ENCRYPTION_MARK, KeyError, KeyFile, Location, LocationError,
    OVERHEAD_BYTES_MAX, PATIENCE, Recipients,
};
use quorate_sql_types::SqlState;
use tokio::sync::OnceCell;

use crate::address::TargetAddress;
use crate::error::{BackupError, Result, refusal};
use crate::format::{
    self, CATALOG, DataFile, Entry, FILE_BYTES_MAX, Flaw, MANIFEST_BYTES_MAX, Manifest, Name,
};
use crate::listing::Listing;

const LOCATION_BYTES_MAX: usize = 2048;

/// A directory or bucket with backups. It prints without its options.
#[derive(Clone)]
pub struct Target {
    address: TargetAddress,
    location: Location,
    archive: Archive,
    recipients: Option<Recipients>,
    key_file: Option<PathBuf>,
    /// Read at the first encrypted file, so that only a restore needs them.
    keys: Arc<OnceCell<Arc<KeyFile>>>,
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

/// Reads the value of `quorate.backup_recipients`.
pub(crate) fn parse_recipients(text: &str) -> Result<Option<Recipients>> {
    let recipients = Some(text).filter(|text| !text.trim().is_empty()).map(str::parse);
    recipients.transpose().map_err(|error: KeyError| {
        let message = format!("invalid value for parameter \"quorate.backup_recipients\": {error}");
        let hint = "`quorate sql backup-key FILE` makes a key, and prints its public key.";
        refusal(SqlState::INVALID_PARAMETER_VALUE, message, hint)
    })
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
    /// A location to read. Takes the settings of S3 from the environment, and fails without them.
    /// Sends no request.
    pub fn new(location: &str, key_file: Option<PathBuf>) -> Result<Self> {
        Self::at(TargetAddress { location: location.into(), recipients: String::new() }, key_file)
    }

    pub(crate) fn at(address: TargetAddress, key_file: Option<PathBuf>) -> Result<Self> {
        let location = parse_location(&address.location)?;
        let archive =
            Archive::new(&location, &quorate_archive::environment())?.with_patience(PATIENCE);
        let recipients = parse_recipients(&address.recipients)?;
        Ok(Self { address, location, archive, recipients, key_file, keys: Arc::default() })
    }

    pub(crate) fn with_patience(self, patience: Duration) -> Self {
        Self { archive: self.archive.with_patience(patience), ..self }
    }

    pub(crate) fn address(&self) -> &TargetAddress {
        &self.address
    }

    /// From now on, no answer means an outage, and not a wrong address.
    pub(crate) fn trust_address(&self) {
        self.archive.trust_address();
    }

    /// Whether a failed request is being repeated.
    pub fn is_retrying(&self) -> bool {
        self.archive.is_retrying()
    }

    fn failure(&self, error: &ArchiveError) -> BackupError {
        BackupError::Target { location: self.to_string(), cause: error.to_string() }
    }

    /// The bytes to store for a data file. Its checksum must cover these: that of the plain bytes
    /// would confirm a guess of them.
    pub(crate) async fn encrypt(&self, content: Bytes) -> Result<Bytes> {
        let Some(recipients) = self.recipients.clone() else { return Ok(content) };
        Ok(compute(move || recipients.encrypt(&content)).await)
    }

    /// A plain file begins with the length of a block, which is never as large as the mark.
    pub(crate) async fn decrypt(&self, name: &str, stored: Bytes) -> Result<Bytes> {
        if !stored.starts_with(ENCRYPTION_MARK) {
            return Ok(stored);
        }
        let (name, path) = (name.to_owned(), self.key_file.clone());
        let read = || compute(|| KeyFile::read(&path.ok_or(KeyError::Missing)?).map(Arc::new));
        let keys = self.keys.get_or_try_init(read).await.cloned();
        compute(move || {
            let mut plain = Vec::with_capacity(stored.len());
            let reader = keys.and_then(|keys| keys.decrypt(&stored[..]));
            match reader.map(|mut reader| reader.read_to_end(&mut plain)) {
                Ok(Ok(_)) => Ok(plain.into()),
                Ok(Err(_)) => Err(BackupError::File { name, flaw: Flaw::Content }),
                Err(cause) => Err(BackupError::Key { name, cause }),
            }
        })
        .await
    }

    /// See [`Archive::visit`].
    pub(crate) async fn visit(
        &self,
        folder: &str,
        take: &mut (dyn FnMut(quorate_archive::Entry) + Send),
    ) -> Result {
        self.archive.visit(folder, take).await.map_err(|error| self.failure(&error))
    }

    pub(crate) async fn list(&self) -> Result<Listing> {
        let mut entries = Vec::new();
        self.visit("", &mut |entry| entries.push(entry)).await?;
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
            self.archive.delete(file).await.map_err(|error| match error {
                ArchiveError::Refused(cause) => BackupError::Refused { name: file.clone(), cause },
                error => self.failure(&error),
            })?;
        }
        Ok(())
    }

    /// Cuts a longer file off, somewhere beyond the limit.
    pub(crate) async fn read(&self, name: &str, bytes_max: usize) -> Result<Bytes> {
        let mut content = Vec::new();
        let take = |bytes: &[u8]| {
            if content.len() <= bytes_max {
                content.extend_from_slice(bytes);
            }
        };
        self.archive.read(name, take).await.map_err(|error| match error.is_missing() {
            true => BackupError::File { name: name.into(), flaw: Flaw::Missing },
            false => self.failure(&error),
        })?;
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
        let rest = self.read(&name, FILE_BYTES_MAX + OVERHEAD_BYTES_MAX).await?;
        let content = rest.clone();
        if compute(move || format::checksum(&content)).await != file.checksum {
            return Err(BackupError::File { name, flaw: Flaw::Checksum });
        }
        let rest = self.decrypt(&name, rest).await?;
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

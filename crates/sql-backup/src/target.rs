//! The files in a real directory or bucket.

use std::fmt;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_archive::{
    Archive, ArchiveError, ENCRYPTION_MARK, KeyError, KeyFile, Location, LocationError, PATIENCE,
    Recipients,
};
use quorate_sql_types::SqlState;
use tokio::sync::OnceCell;

use crate::address::TargetAddress;
use crate::error::{BackupError, Result, refusal};
use crate::format::Flaw;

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

/// Keeps compression and checksums off the threads that run statements, if the host has threads.
pub(crate) async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return work() };
    match runtime.spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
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

    pub(crate) async fn delete(&self, name: String) -> Result {
        self.archive.delete(&name).await.map_err(|error| match error {
            ArchiveError::Refused(cause) => BackupError::Refused { name, cause },
            error => self.failure(&error),
        })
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
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(f)
    }
}

#![doc = include_str!("../README.md")]

mod ageing;
mod directory;
mod encryption;
mod location;
mod notes;
mod s3;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

pub use self::ageing::Ageing;
use self::directory::{Directory, DirectoryUpload};
pub use self::encryption::{
    ENCRYPTION_MARK, Encryption, KeyError, KeyFile, KeyKind, OVERHEAD_BYTES_MAX, Recipients,
};
pub use self::location::{Location, LocationError, S3Options};
pub use self::notes::{Lifetime, Notes, Pledge};
use self::s3::{Bucket, BucketUpload};

/// How long requests are repeated, unless the operator chooses another time.
pub const PATIENCE: Duration = Duration::from_secs(600);
/// How long an operation may make no progress.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Why an operation failed. No message has credentials.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The file system failed.
    #[error("{}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    /// The file would leave too little room on its disk.
    #[error("{} has {free} free bytes, and the backup needs {needed}", path.display())]
    NoRoom {
        path: PathBuf,
        /// The bytes that must be free.
        needed: u64,
        /// The bytes that are.
        free: u64,
    },
    /// The bucket has no such file, or does not exist.
    #[error("{0}")]
    Missing(String),
    /// The service refuses the request, as for wrong credentials or a locked file.
    #[error("{0}")]
    Refused(String),
    /// The service failed or was unreachable, also after retries.
    #[error("{0}")]
    Unavailable(String),
    /// The target does not answer.
    #[error("the target made no progress for {} seconds", STALL_MAX.as_secs())]
    Stalled,
}

impl ArchiveError {
    /// Whether the file does not exist.
    pub fn is_missing(&self) -> bool {
        match self {
            Self::File { error, .. } => error.kind() == io::ErrorKind::NotFound,
            other => matches!(other, Self::Missing(_)),
        }
    }
}

/// The variables of this process, for [`Archive::new`].
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect()
}

type Result<T, E = ArchiveError> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name, without the archive's directory or prefix.
    pub name: String,
    pub bytes: u64,
}

/// A place for files. Each method fails with an [`ArchiveError`], and needs a tokio runtime. Dropping
/// its future ends the retries. A name can begin with one folder, as in `FOLDER/FILE`.
#[derive(Clone, Debug)]
pub struct Archive(Target);

#[derive(Clone, Debug)]
enum Target {
    Directory(Directory),
    Bucket(Bucket),
}

/// A file that is being written. Call [`finish`](Self::finish) or [`abort`](Self::abort).
#[derive(Debug)]
pub struct Upload(Uploading);

#[derive(Debug)]
enum Uploading {
    Directory(DirectoryUpload),
    Bucket(BucketUpload),
}

impl Archive {
    /// Checks the settings of a location, without any request. `variables` is the environment, which
    /// has the settings of S3.
    ///
    /// # Errors
    /// Credentials are missing, or a setting is invalid.
    pub fn new(location: &Location, variables: &[(String, String)]) -> Result<Self, LocationError> {
        Ok(Self(match location {
            Location::Directory(path) => Target::Directory(Directory(path.clone())),
            Location::S3 { bucket, prefix, options } => {
                Target::Bucket(Bucket::new(bucket, prefix, options, variables)?)
            }
        }))
    }

    /// Repeats each failed request to S3 for this long, instead of a second. An address that has
    /// never answered still gets only that second.
    #[must_use]
    pub fn with_patience(mut self, patience: Duration) -> Self {
        if let Target::Bucket(bucket) = &mut self.0 {
            bucket.retries.patience = patience;
        }
        self
    }

    /// Declares that the address has answered before, so that silence means an outage.
    pub fn trust_address(&self) {
        if let Target::Bucket(bucket) = &self.0 {
            bucket.retries.trust_address();
        }
    }

    /// Whether a request of this archive or of a clone is being repeated.
    pub fn is_retrying(&self) -> bool {
        matches!(&self.0, Target::Bucket(bucket) if bucket.retries.is_waiting())
    }

    /// Collects the top folder. It creates a missing directory, so that a wrong path shows early.
    pub async fn list(&self) -> Result<Vec<Entry>> {
        if let Target::Directory(directory) = &self.0 {
            in_time(directory.make("")).await?;
        }
        let mut entries = Vec::new();
        self.visit("", &mut |entry| entries.push(entry)).await?;
        Ok(entries)
    }

    /// Passes on the content of `""` or `FOLDER/` in no order, including files that a crash left
    /// unfinished. Names are relative to the folder, and those of folders end with a slash.
    pub async fn visit(&self, folder: &str, take: &mut (dyn FnMut(Entry) + Send)) -> Result<()> {
        match &self.0 {
            Target::Directory(directory) => directory.visit(folder, take).await,
            Target::Bucket(bucket) => bucket.visit(folder, take).await,
        }
    }

    /// Begins a file of about this many bytes.
    pub async fn create(&self, name: &str, bytes: u64) -> Result<Upload> {
        Ok(Upload(match &self.0 {
            Target::Directory(it) => Uploading::Directory(in_time(it.create(name, bytes)).await?),
            Target::Bucket(it) => Uploading::Bucket(it.create(name, bytes)),
        }))
    }

    /// Writes a file in one request, so that a crash leaves no unlisted parts.
    pub async fn put(&self, name: &str, content: Bytes) -> Result<()> {
        if let Target::Bucket(bucket) = &self.0 {
            return bucket.put(name, content).await;
        }
        let mut upload = self.create(name, content.len() as u64).await?;
        match upload.write(content).await {
            Ok(()) => upload.finish().await,
            Err(error) => {
                upload.abort().await;
                Err(error)
            }
        }
    }

    /// Passes the content of a file to `take`, as the target has stored it and not from a cache.
    pub async fn read(&self, name: &str, take: impl FnMut(&[u8])) -> Result<()> {
        match &self.0 {
            Target::Directory(directory) => directory.read(name, take).await,
            Target::Bucket(bucket) => bucket.read(name, take).await,
        }
    }

    /// Deletes a file, or `FOLDER/` if it is empty. A missing file counts as deleted.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match &self.0 {
            Target::Directory(directory) => in_time(directory.delete(name)).await,
            Target::Bucket(bucket) => bucket.delete(name).await,
        }
    }
}

impl Upload {
    /// Appends to the file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<()> {
        match &mut self.0 {
            Uploading::Directory(upload) => in_time(upload.write(bytes)).await,
            Uploading::Bucket(upload) => upload.write(bytes).await,
        }
    }

    /// Makes the file durable, and gives it its name. After an error, nothing is left of it.
    pub async fn finish(mut self) -> Result<()> {
        let finished = match &mut self.0 {
            Uploading::Directory(upload) => in_time(upload.finish()).await,
            Uploading::Bucket(upload) => upload.finish().await,
        };
        if finished.is_err() {
            self.abort().await;
        }
        finished
    }

    /// Removes what was written, as far as the target answers.
    pub async fn abort(self) {
        let _ = match self.0 {
            Uploading::Directory(upload) => in_time(upload.abort()).await,
            Uploading::Bucket(upload) => in_time(upload.abort()).await,
        };
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(STALL_MAX, work).await.unwrap_or(Err(ArchiveError::Stalled))
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

#![doc = include_str!("../README.md")]

mod ageing;
mod directory;
mod http;
mod location;
mod s3;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

pub use self::ageing::Ageing;
use self::directory::{Directory, DirectoryUpload};
pub use self::location::{Location, LocationError, S3Options};
use self::s3::{Bucket, BucketUpload};

/// How long an operation may make no progress.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Why an operation failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The file system failed.
    #[error("{}: {error}", path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The file would leave too little room on its disk.
    #[error("{} has {free} free bytes, and the backup needs {needed}", path.display())]
    NoRoom {
        /// The directory.
        path: PathBuf,
        /// The bytes that must be free.
        needed: u64,
        /// The bytes that are.
        free: u64,
    },
    /// The storage refused a request, or cannot be reached.
    #[error(transparent)]
    Storage(#[from] object_store::Error),
    /// The target does not answer.
    #[error("the target made no progress for {} seconds", STALL_MAX.as_secs())]
    Stalled,
}

type Result<T, E = ArchiveError> = std::result::Result<T, E>;

/// A file in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name, without the archive's directory or prefix.
    pub name: String,
    /// Its length.
    pub bytes: u64,
}

/// A place for files. Each method fails with an [`ArchiveError`], and needs a tokio runtime.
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

    /// Lists all files in no order, including files that a crash left unfinished.
    pub async fn list(&self) -> Result<Vec<Entry>> {
        match &self.0 {
            Target::Directory(directory) => in_time(directory.list()).await,
            Target::Bucket(bucket) => in_time(bucket.list()).await,
        }
    }

    /// Begins a file of about this many bytes.
    pub async fn create(&self, name: &str, bytes: u64) -> Result<Upload> {
        Ok(Upload(match &self.0 {
            Target::Directory(it) => Uploading::Directory(in_time(it.create(name, bytes)).await?),
            Target::Bucket(it) => Uploading::Bucket(it.create(name, bytes)),
        }))
    }

    /// Writes a small file.
    pub async fn put(&self, name: &str, content: Bytes) -> Result<()> {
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

    /// Deletes a file. A missing file counts as deleted.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match &self.0 {
            Target::Directory(directory) => in_time(directory.delete(name)).await,
            Target::Bucket(bucket) => in_time(bucket.delete(name)).await,
        }
    }
}

impl Upload {
    /// Appends to the file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<()> {
        match &mut self.0 {
            Uploading::Directory(upload) => in_time(upload.write(bytes)).await,
            Uploading::Bucket(upload) => in_time(upload.write(bytes)).await,
        }
    }

    /// Makes the file durable, and gives it its name. After an error, nothing is left of it.
    pub async fn finish(mut self) -> Result<()> {
        let finished = match &mut self.0 {
            Uploading::Directory(upload) => in_time(upload.finish()).await,
            Uploading::Bucket(upload) => in_time(upload.finish()).await,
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

//! An archive in a directory, which may be on a network file system.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_disk::{Disk, OpenOptions, RealDisk, Space};
use tokio::fs;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::spawn_blocking;

use crate::{ArchiveError, Entry, Result, in_time};

/// The end of the name of an unfinished file.
const UNFINISHED: &str = ".part";
/// What a file leaves free, at most half of the disk. The member's own data may be on the same one.
const RESERVE_BYTES: u64 = 256 << 20;
const SMALL_BYTES_MAX: u64 = 1024;
/// Written bytes after which the file is synced, so that the last sync is short.
const SYNC_BYTES: usize = 32 << 20;
const READ_BYTES: usize = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Directory(pub(crate) PathBuf);

#[derive(Debug)]
pub(crate) struct DirectoryUpload {
    file: fs::File,
    unfinished: PathBuf,
    finished: PathBuf,
    unsynced_bytes: usize,
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> ArchiveError {
    move |error| ArchiveError::File { path: path.to_owned(), error }
}

impl Directory {
    pub(crate) async fn list(&self) -> Result<Vec<Entry>> {
        let list = async {
            self.make().await?;
            let (mut content, mut entries) = (fs::read_dir(&self.0).await?, Vec::new());
            while let Some(entry) = content.next_entry().await? {
                // Another member may delete a file meanwhile.
                if let (Ok(name), Ok(metadata)) =
                    (entry.file_name().into_string(), entry.metadata().await)
                {
                    entries.push(Entry { name, bytes: metadata.len() });
                }
            }
            Ok(entries)
        };
        list.await.map_err(at(&self.0))
    }

    /// Backups have the hashes of passwords and all keys, so only their owner can read them.
    async fn make(&self) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0).await
    }

    pub(crate) async fn create(&self, name: &str, bytes: u64) -> Result<DirectoryUpload> {
        self.make().await.map_err(at(&self.0))?;
        let path = self.0.clone();
        if let Ok(Ok(Space { total, free })) = spawn_blocking(move || Space::of(&path)).await {
            let needed = bytes.saturating_add(RESERVE_BYTES.min(total / 2));
            // A small file, such as a checksum, must not fail after the large one has passed.
            if free < needed && bytes > SMALL_BYTES_MAX {
                return Err(ArchiveError::NoRoom { path: self.0.clone(), needed, free });
            }
        }
        let (finished, unfinished) = (self.0.join(name), self.0.join([name, UNFINISHED].concat()));
        let mut options = fs::OpenOptions::new();
        let file =
            options.write(true).create(true).truncate(true).mode(0o600).open(&unfinished).await;
        let file = file.map_err(at(&unfinished))?;
        Ok(DirectoryUpload { file, unfinished, finished, unsynced_bytes: 0 })
    }

    pub(crate) async fn read(&self, name: &str, mut take: impl FnMut(&[u8])) -> Result<()> {
        let path = self.0.join(name);
        let open = async {
            let cached = path.clone();
            spawn_blocking(move || RealDisk.open(&cached, OpenOptions::ReadOnly)?.drop_cache())
                .await?
                .map_err(io::Error::other)?;
            fs::File::open(&path).await
        };
        let mut file = in_time(async { open.await.map_err(at(&path)) }).await?;
        let mut buffer = vec![0; READ_BYTES];
        loop {
            match in_time(async { file.read(&mut buffer).await.map_err(at(&path)) }).await? {
                0 => return Ok(()),
                count => take(&buffer[..count]),
            }
        }
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<()> {
        remove(&self.0.join(name)).await
    }
}

impl DirectoryUpload {
    pub(crate) async fn write(&mut self, bytes: Bytes) -> Result<()> {
        self.file.write_all(&bytes).await.map_err(at(&self.unfinished))?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_BYTES {
            self.sync().await?;
        }
        Ok(())
    }

    async fn sync(&mut self) -> Result<()> {
        self.unsynced_bytes = 0;
        // Reports the error of the last write, which runs on another thread.
        self.file.flush().await.map_err(at(&self.unfinished))?;
        self.file.sync_all().await.map_err(at(&self.unfinished))
    }

    pub(crate) async fn finish(&mut self) -> Result<()> {
        self.sync().await?;
        fs::rename(&self.unfinished, &self.finished).await.map_err(at(&self.finished))?;
        let directory = self.finished.parent().expect("the name was joined to a directory");
        let sync = async { fs::File::open(directory).await?.sync_all().await };
        sync.await.map_err(at(directory))
    }

    pub(crate) async fn abort(self) -> Result<()> {
        remove(&self.unfinished).await
    }
}

async fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}

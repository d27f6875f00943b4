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
const PAGE_ENTRIES: usize = 1000;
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
    pub(crate) async fn visit(
        &self,
        folder: &str,
        take: &mut (dyn FnMut(Entry) + Send),
    ) -> Result<()> {
        let path = self.0.join(folder);
        let opened = path.clone();
        let mut rest = match on_thread(&path, || std::fs::read_dir(opened)).await {
            Err(error) if error.is_missing() => return Ok(()),
            opened => opened?,
        };
        loop {
            let page;
            (page, rest) = on_thread(&path, move || Ok((next_page(&mut rest)?, rest))).await?;
            let is_last = page.len() < PAGE_ENTRIES;
            page.into_iter().for_each(&mut *take);
            if is_last {
                return Ok(());
            }
        }
    }

    /// Backups have the hashes of passwords and all keys, so only their owner can read them.
    pub(crate) async fn make(&self, folder: &str) -> Result<()> {
        let path = if folder.is_empty() { self.0.clone() } else { self.0.join(folder) };
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&path).await.map_err(at(&path))?;
        if folder.is_empty() { Ok(()) } else { sync_directory(&self.0).await }
    }

    pub(crate) async fn create(&self, name: &str, bytes: u64) -> Result<DirectoryUpload> {
        self.make(name.rsplit_once('/').map_or("", |(folder, _)| folder)).await?;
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
            let (file, cached) = (fs::File::open(&path).await?, path.clone());
            spawn_blocking(move || RealDisk.open(&cached, OpenOptions::ReadOnly)?.drop_cache())
                .await?
                .map_err(io::Error::other)?;
            Ok(file)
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
        let path = self.0.join(name);
        if !name.ends_with('/') {
            return remove(&path).await;
        }
        let harmless = [io::ErrorKind::NotFound, io::ErrorKind::DirectoryNotEmpty];
        match fs::remove_dir(&path).await {
            Err(error) if !harmless.contains(&error.kind()) => Err(at(&path)(error)),
            _ => Ok(()),
        }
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
        sync_directory(directory).await
    }

    pub(crate) async fn abort(self) -> Result<()> {
        remove(&self.unfinished).await
    }
}

async fn on_thread<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let outcome = async { spawn_blocking(work).await? };
    in_time(async { outcome.await.map_err(at(path)) }).await
}

fn next_page(rest: &mut std::fs::ReadDir) -> io::Result<Vec<Entry>> {
    let mut page = Vec::new();
    while page.len() < PAGE_ENTRIES
        && let Some(entry) = rest.next().transpose()?
    {
        if let Ok(name) = entry.file_name().into_string() {
            page.extend(listed(name, entry.metadata()));
        }
    }
    Ok(page)
}

fn listed(name: String, metadata: io::Result<std::fs::Metadata>) -> Option<Entry> {
    match metadata {
        Ok(metadata) if metadata.is_dir() => Some(Entry { name: name + "/", bytes: 0 }),
        Ok(metadata) => Some(Entry { name, bytes: metadata.len() }),
        // Another member may delete a file meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        // Without its manifest or checksum in the list, a backup would be deleted as unfinished.
        Err(_) => Some(Entry { name, bytes: 0 }),
    }
}

async fn sync_directory(path: &Path) -> Result<()> {
    let sync = async { fs::File::open(path).await?.sync_all().await };
    sync.await.map_err(at(path))
}

async fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_file_system_hides_no_file() {
        let is_listed = |kind: io::ErrorKind| listed("file".into(), Err(kind.into())).is_some();
        assert!(is_listed(io::ErrorKind::TimedOut) && !is_listed(io::ErrorKind::NotFound));
    }
}

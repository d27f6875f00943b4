//! Reads and replaces the files of the agent. Each is a line with the version and a checksum, and
//! then JSON.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use quorate_consul_catalog::formats::{hex, json, sha256};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

const VERSION: &str = "1";
/// Bytes after which a file is synced. The log shares the disk, and its next sync waits for them.
const SYNCED_BYTES_MAX: usize = 1 << 20;

/// Why a file of the agent cannot be read or written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StateError {
    #[error("cannot use {}: {error}", path.display())]
    Disk { path: PathBuf, error: io::Error },
    /// The file is damaged, or a later build wrote it.
    #[error("{} is damaged or has a later format: remove it, and register this node's services and checks again", .0.display())]
    Unreadable(PathBuf),
    /// Without this check of Consul's agent, its node or service would look healthier than it is.
    #[error("cannot take over the check in {}: {cause}. To start without it, remove that file", path.display())]
    UnusableCheck { path: PathBuf, cause: String },
}

/// Adds the path to an error of the disk.
pub fn disk_error(path: &Path) -> impl FnOnce(io::Error) -> StateError {
    let path = path.to_owned();
    move |error| StateError::Disk { path, error }
}

/// The version and the checksum of a body.
pub fn seal(body: &[u8]) -> String {
    format!("{VERSION} {}", hex(sha256(body)))
}

/// `None` if the file does not exist.
pub fn read(path: &Path) -> Result<Option<String>, StateError> {
    match fs::read(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(None)
        }
        read => Ok(Some(String::from_utf8_lossy(&read.map_err(disk_error(path))?).into_owned())),
    }
}

/// The value in a file, and its first line.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<(T, String)>, StateError> {
    let Some(text) = read(path)? else { return Ok(None) };
    let intact = text.split_once('\n').filter(|(line, body)| *line == seal(body.as_bytes()));
    let loaded =
        intact.and_then(|(line, body)| Some((serde_json::from_str(body).ok()?, line.to_owned())));
    loaded.map(Some).ok_or_else(|| StateError::Unreadable(path.to_owned()))
}

/// Creates an empty file that only its owner can read. The agent's files contain tokens.
pub fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}

/// Replaces a file atomically and durably, and returns its first line. Blocks.
pub fn store(path: &Path, value: &impl Serialize) -> Result<String, StateError> {
    let body = json::encode_large(value);
    let (first_line, new) = (seal(&body), path.with_added_extension("new"));
    let write = || {
        let mut file = create(&new)?;
        file.write_all(format!("{first_line}\n").as_bytes())?;
        for (number, part) in body.chunks(SYNCED_BYTES_MAX).enumerate() {
            if number > 0 {
                file.sync_data()?;
            }
            file.write_all(part)?;
        }
        file.sync_all()?;
        fs::rename(&new, path)?;
        sync_name(path)
    };
    write().map_err(disk_error(path))?;
    Ok(first_line)
}

//! Keeps the agent's registrations in the data directory: a line with the version and a checksum, and
//! then JSON.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::formats::{hex, json, sha256};
use crate::registrations::Registrations;

const NAME: &str = "consul-agent";
const NEW_NAME: &str = "consul-agent.new";
const VERSION: &str = "1";
/// Bytes after which the file is synced. The log shares the disk, and its next sync waits for them.
const SYNCED_BYTES_MAX: usize = 1 << 20;

/// Why the registrations cannot be read or written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StateError {
    /// The disk failed, or is full.
    #[error("cannot use {}: {error}", path.display())]
    Disk {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The file is damaged, or a later build wrote it.
    #[error("{} is damaged or has a later format: remove it, and register this node's services and checks again", .0.display())]
    Unreadable(PathBuf),
}

fn first_line(body: &[u8]) -> String {
    format!("{VERSION} {}", hex(&sha256(body)))
}

pub(crate) fn load(directory: &Path) -> Result<Registrations, StateError> {
    let path = directory.join(NAME);
    let bytes = match fs::read(&path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            return Ok(Registrations::default());
        }
        read => read.map_err(|error| StateError::Disk { path: path.clone(), error })?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let intact = text.split_once('\n').filter(|(line, body)| *line == first_line(body.as_bytes()));
    intact.and_then(|(_, body)| serde_json::from_str(body).ok()).ok_or(StateError::Unreadable(path))
}

/// Replaces the file atomically and durably by one with these registrations in JSON. Blocks.
pub(super) fn store(directory: &Path, registrations: &Registrations) -> Result<(), StateError> {
    let body = json::encode_large(registrations);
    let path = directory.join(NAME);
    let write = || {
        let new = directory.join(NEW_NAME);
        // The headers of checks may contain passwords.
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(format!("{}\n", first_line(&body)).as_bytes())?;
        for (number, part) in body.chunks(SYNCED_BYTES_MAX).enumerate() {
            if number > 0 {
                file.sync_data()?;
            }
            file.write_all(part)?;
        }
        file.sync_all()?;
        fs::rename(new, &path)?;
        File::open(directory)?.sync_all()
    };
    write().map_err(|error| StateError::Disk { path, error })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first format, which later builds must read.
    const SAMPLE: &str = r#"{"services":{"web":{"Id":"web","Name":"web","Port":80}},"checks":{"c":{"CheckId":"c","Name":"c","Ttl":"10s","ServiceId":"web"}},"configured":[[],[]]}"#;

    #[test]
    fn registrations_survive_and_damage_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (directory, path) = (directory.path(), directory.path().join(NAME));
        fs::write(&path, format!("{}\n{SAMPLE}", first_line(SAMPLE.as_bytes()))).unwrap();
        let loaded = load(directory).unwrap();
        assert_eq!((loaded.services["web"].port, loaded.checks["c"].ttl.0.as_secs()), (80, 10));

        store(directory, &loaded).unwrap();
        assert_eq!(load(directory).unwrap(), loaded);

        fs::write(&path, fs::read_to_string(&path).unwrap().replace(":80", ":81")).unwrap();
        assert!(matches!(load(directory), Err(StateError::Unreadable(_))));
    }
}

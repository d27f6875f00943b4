//! Reads and writes the file `mark`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_raft_founding::mark::{FileIdentity, Files, Inventory, LogFiles, Mark};
use thiserror::Error;

use super::identity;
use crate::proto::StoredMark;
use crate::sealed::{self, FormatError};

pub const MARK_FILE: &str = "mark";

/// Why a mark cannot be used.
#[derive(Debug, Error)]
#[error("{}: {error}", path.display())]
pub struct MarkError {
    pub(super) path: PathBuf,
    pub(super) error: io::Error,
}

#[derive(Debug)]
pub struct FoundMark {
    /// The incarnation of the log that it belongs to.
    pub owner: u64,
    /// As it was stored.
    pub mark: Mark,
    /// Whether the directory was copied since.
    pub files: Files,
}

impl FoundMark {
    /// `None` if the file is missing or damaged. Neither is evidence of a copy.
    ///
    /// # Errors
    /// The file is of a later release. Or it, or the log's directory, is of another user.
    pub fn read(directory: &Path) -> Result<Option<Self>, MarkError> {
        let (path, mut bytes) = (directory.join(MARK_FILE), Vec::new());
        let file =
            File::open(&path).and_then(|mut file| file.read_to_end(&mut bytes).map(|_| file));
        let (file, stored) = match (file, sealed::decode::<StoredMark>(&bytes)) {
            (Ok(file), Ok(stored)) => (file, stored),
            (Ok(_), Err(error @ FormatError::Newer(_))) => {
                return Err(MarkError { path, error: io::Error::other(error) });
            }
            (Err(error), _) if error.kind() == ErrorKind::NotFound => return Ok(None),
            (Err(error), _) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(MarkError { path, error });
            }
            _ => {
                tracing::warn!(file = %path.display(), "ignored a damaged file; peers replace it");
                return Ok(None);
            }
        };
        let log = match identity::of_log(directory) {
            // The next write of the mark would erase evidence that this user cannot see.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(MarkError { path: directory.to_owned(), error });
            }
            // The log reports other errors when it is opened.
            log => log.unwrap_or_default(),
        };
        let files = stored.inventory().compare(&Inventory { mark: identity::of_file(&file), log });
        Ok(Some(Self { owner: stored.owner, mark: stored.into(), files }))
    }
}

/// Call it before a repair of the log, if the mark is opened only afterwards. A backup of a running
/// member can end in a torn write, and the repair removes the restored segments. So this moves their
/// evidence into the mark. The log must be locked. Blocks.
///
/// # Errors
/// As [`FoundMark::read`], or the disk fails. The log must then stay as it is.
pub fn keep_evidence(directory: &Path) -> Result<(), MarkError> {
    let Some(FoundMark { owner, mark, files: Files::Copied }) = FoundMark::read(directory)? else {
        return Ok(());
    };
    let log = LogFiles { directory: FileIdentity::OF_NO_FILE, ..LogFiles::default() };
    let files = Inventory { mark: FileIdentity::OF_NO_FILE, log };
    replace(directory, |_| StoredMark::new(owner, &mark, &files))
        .map_err(|error| MarkError { path: directory.join(MARK_FILE), error })
}

pub(super) fn write(directory: &Path, owner: u64, mark: &Mark, log: LogFiles) -> io::Result<()> {
    replace(directory, |own| StoredMark::new(owner, mark, &Inventory { mark: own, log }))
}

/// Replaces the file durably. After a crash, it has the old content or the new. `content` gets the
/// identity of the new file.
fn replace(directory: &Path, content: impl FnOnce(FileIdentity) -> StoredMark) -> io::Result<()> {
    let new = directory.join(format!("{MARK_FILE}.new"));
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(&sealed::encode(&content(identity::of_file(&file))))?;
    date_after(&file, &directory.join(MARK_FILE));
    file.sync_all()?;
    fs::rename(new, directory.join(MARK_FILE))?;
    File::open(directory)?.sync_all()
}

/// Gives a mark a later second than the one before it, even if that is in the future.
///
/// rsync skips a file with the same size and the same second. Suppose that the log begins a segment just
/// after a backup has listed its files. The restore deletes that segment, and may skip all other files.
/// Unless it replaces the mark, the log then looks damaged.
fn date_after(file: &File, former: &Path) {
    let former = fs::metadata(former).and_then(|former| former.modified()).ok();
    let earliest = former.and_then(|time| time.checked_add(Duration::from_secs(1)));
    // Not every file system lets a process set times.
    let _ = file.set_modified(earliest.unwrap_or(SystemTime::UNIX_EPOCH).max(SystemTime::now()));
}

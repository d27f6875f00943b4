//! A listener on a Unix socket, and the file that gives the socket its name.
//!
//! A killed process leaves its file behind, and the system binds no other socket to that path. So a
//! file is removed if no process listens on its socket. The directory is locked meanwhile: otherwise
//! a second process that starts at the same time could remove the file that the first one has just
//! created.

use std::fs::{self, File, Metadata, Permissions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::net::{UnixListener, UnixSocket, UnixStream};

use super::{Address, BACKLOG};

/// Only the owner can connect, because the data can be secret.
const OWNER_ALONE: u32 = 0o600;
/// How often to try to lock the directory. Other programs may lock it for other purposes, so a
/// member starts without the lock after that.
const LOCK_ATTEMPTS_MAX: u32 = 50;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct UnixPort {
    // Dropped first: while the file exists, the socket must accept connections. Otherwise another
    // process would take the file for an abandoned one.
    file: Arc<SocketFile>,
    listener: UnixListener,
}

impl UnixPort {
    pub(super) async fn bind(path: &Path) -> io::Result<Self> {
        let _lock = lock_directory(path).await;
        let socket = UnixSocket::new_stream()?;
        if let Err(error) = socket.bind(path) {
            if error.kind() != ErrorKind::AddrInUse {
                return Err(error);
            }
            remove_abandoned(path).await?;
            socket.bind(path)?;
        }
        let file = Arc::new(SocketFile::of(path)?);
        // No client can connect before the call of `listen`.
        fs::set_permissions(path, Permissions::from_mode(OWNER_ALONE))?;
        Ok(Self { file, listener: socket.listen(BACKLOG)? })
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        let listener = UnixListener::from_std(self.listener.as_fd().try_clone_to_owned()?.into())?;
        Ok(Self { file: Arc::clone(&self.file), listener })
    }

    pub(super) fn address(&self) -> Address {
        Address::Unix(Arc::clone(&self.file.shown))
    }

    pub(super) fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<UnixStream>> {
        Poll::Ready(ready!(self.listener.poll_accept(context)).map(|(stream, _unnamed)| stream))
    }
}

/// Returns `None` if the directory cannot be locked. Then only the protection against a process that
/// starts at the same time is missing.
async fn lock_directory(path: &Path) -> Option<File> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = File::open(parent.unwrap_or(Path::new("."))).ok()?;
    for _attempt in 0..LOCK_ATTEMPTS_MAX {
        match directory.try_lock() {
            Ok(()) => return Some(directory),
            Err(TryLockError::WouldBlock) => tokio::time::sleep(LOCK_PAUSE).await,
            Err(TryLockError::Error(_)) => return None,
        }
    }
    None
}

/// Removes the file of a socket on which no process listens.
async fn remove_abandoned(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(io::Error::new(
            ErrorKind::AlreadyExists,
            "there is a file with this name that is not a socket",
        ));
    }
    match UnixStream::connect(path).await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        // A listener with too many waiting connections returns another error.
        Ok(_) | Err(_) => Err(ErrorKind::AddrInUse.into()),
    }
}

/// The file of a socket. Removed when dropped.
#[derive(Debug)]
struct SocketFile {
    /// As in the URL.
    shown: Arc<Path>,
    /// Stays valid if the working directory changes.
    absolute: PathBuf,
    id: (u64, u64),
}

impl SocketFile {
    fn of(path: &Path) -> io::Result<Self> {
        let id = id_of(&fs::symlink_metadata(path)?);
        Ok(Self { shown: path.into(), absolute: std::path::absolute(path)?, id })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The user may have replaced it.
        let is_own = fs::symlink_metadata(&self.absolute).is_ok_and(|file| id_of(&file) == self.id);
        if is_own && let Err(error) = fs::remove_file(&self.absolute) {
            tracing::warn!(path = %self.absolute.display(), %error, "cannot remove the socket");
        }
    }
}

fn id_of(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_file_lives_as_long_as_its_listener_and_is_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("socket:1");
        let port = UnixPort::bind(&path).await.expect("a free path");
        let mode = fs::metadata(&path).expect("it exists").permissions().mode();
        assert_eq!(mode & 0o777, OWNER_ALONE);
        let client = UnixStream::connect(&path).await.expect("it listens");
        std::future::poll_fn(|context| port.poll_accept(context)).await.expect("a client");
        drop((client, port));
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn only_an_abandoned_socket_is_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("socket");
        // The standard library leaves the file behind, as a killed process does.
        drop(std::os::unix::net::UnixListener::bind(&path).expect("a free path"));
        let port = UnixPort::bind(&path).await.expect("no process listens");
        let error = UnixPort::bind(&path).await.expect_err("in use");
        assert_eq!(error.kind(), ErrorKind::AddrInUse);
        UnixStream::connect(&path).await.expect("the first listener still works");

        fs::remove_file(&path).expect("it exists");
        fs::write(&path, "a user's file").expect("written");
        let error = UnixPort::bind(&path).await.expect_err("not a socket");
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        drop(port);
        assert!(path.exists(), "it belongs to the user now");
    }

    #[tokio::test]
    async fn of_two_processes_that_start_together_one_gets_the_socket() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("socket");
        drop(std::os::unix::net::UnixListener::bind(&path).expect("a free path"));
        let (one, other) = tokio::join!(UnixPort::bind(&path), UnixPort::bind(&path));
        assert!(one.is_ok() != other.is_ok(), "{one:?} {other:?}");
        UnixStream::connect(&path).await.expect("the socket of the winner");
    }
}

//! A value made from files, which is made again when they change.
//!
//! A read may block for ever: on a lost network file system, or on a pipe in place of the file. So
//! a thread of its own checks the files, and a connection waits for it only briefly. After that,
//! the previous value is used.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use super::error::TlsError;
use crate::audience::Audience;

/// How long a connection waits for the check.
const CHECK_MS_MAX: u64 = 1000;

type Load<T> = Box<dyn Fn() -> Result<T, TlsError> + Send + Sync>;

/// Cheap to clone.
pub(super) struct Reloading<T>(Arc<Files<T>>);

impl<T> Clone for Reloading<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

struct Files<T> {
    flag: &'static str,
    paths: Vec<PathBuf>,
    load: Load<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// As of the last check, whether the files were usable or not.
    stamps: Vec<Option<Stamp>>,
    value: Arc<T>,
    check: Check,
    audience: Audience,
}

enum Check {
    Idle,
    /// In progress. Dropping the senders tells the waiting connections that it has ended.
    Running(Vec<oneshot::Sender<()>>),
    /// In progress for too long, so that nothing waits for it.
    Stuck,
}

/// Distinguishes two contents of a file without reading them. A replacement may have the same
/// length and modification time, so the inode and its change time count too. The latter also shows
/// new permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    bytes: u64,
    modified: (i64, i64),
    changed: (i64, i64),
    file: (u64, u64),
}

impl<T: Send + Sync + 'static> Reloading<T> {
    pub(super) fn new(
        flag: &'static str,
        paths: Vec<PathBuf>,
        load: impl Fn() -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let stamps = stamps(&paths);
        let value = Arc::new(load()?);
        let state =
            Mutex::new(State { stamps, value, check: Check::Idle, audience: Audience::default() });
        Ok(Self(Arc::new(Files { flag, paths, load: Box::new(load), state })))
    }

    pub(super) fn address(&self, audience: Audience) {
        self.0.lock().audience = audience;
    }

    /// The value of the current files, or of the last usable ones.
    pub(super) async fn current(&self) -> Arc<T> {
        // A running check may have missed the latest change, so a second one follows it.
        for _ in 0..2 {
            let Some((checked, is_new)) = self.check() else { break };
            if timeout(Duration::from_millis(CHECK_MS_MAX), checked).await.is_err() {
                self.0.give_up();
            }
            if is_new {
                break;
            }
        }
        Arc::clone(&self.0.lock().value)
    }

    /// Starts a check, or joins the running one, unless that is stuck. Returns a receiver that
    /// closes at its end, and whether it is a new one.
    fn check(&self) -> Option<(oneshot::Receiver<()>, bool)> {
        let (sender, checked) = oneshot::channel();
        let mut state = self.0.lock();
        match &mut state.check {
            Check::Stuck => None,
            Check::Running(waiting) => {
                waiting.push(sender);
                Some((checked, false))
            }
            Check::Idle => {
                let files = Arc::clone(&self.0);
                let thread = thread::Builder::new().name("certificates".to_owned());
                // Without a thread, the value stays.
                thread.spawn(move || files.reload_if_changed()).ok()?;
                state.check = Check::Running(vec![sender]);
                Some((checked, true))
            }
        }
    }
}

impl<T> Files<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reload_if_changed(&self) {
        // Taken before loading: a file that is still being written has another stamp later.
        let stamps = stamps(&self.paths);
        let changed = stamps != self.lock().stamps;
        // Without the lock, since this may take long.
        let loaded = changed.then(|| (self.load)());
        let mut state = self.lock();
        state.stamps = stamps;
        match loaded {
            None => {}
            Some(Ok(value)) => {
                let flag = (state.audience == Audience::Server).then_some(self.flag);
                tracing::info!(flag, "reloaded certificates");
                state.value = Arc::new(value);
            }
            Some(Err(error)) => {
                let error = state.audience.reword(&error);
                tracing::warn!(
                    %error, "cannot load the changed certificates; the previous ones stay in use"
                );
            }
        }
        state.check = Check::Idle;
    }

    fn give_up(&self) {
        let mut state = self.lock();
        if let Check::Running(_) = state.check {
            tracing::warn!(
                flag = self.flag,
                files = ?self.paths,
                "timed out reading certificates; the previous ones stay in use"
            );
            state.check = Check::Stuck;
        }
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |path: &Path| {
        let data = fs::metadata(path).ok()?;
        Some(Stamp {
            bytes: data.len(),
            modified: (data.mtime(), data.mtime_nsec()),
            changed: (data.ctime(), data.ctime_nsec()),
            file: (data.dev(), data.ino()),
        })
    };
    paths.iter().map(|path| stamp(path)).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// The content of the file, unless that is `broken`.
    fn text_of(path: &Path) -> Reloading<String> {
        let read = {
            let path = path.to_owned();
            move || {
                let wrong = |what| TlsError::Content { flag: "a", path: path.clone(), what };
                let text = fs::read_to_string(&path).map_err(|_| wrong("file"))?;
                if text == "broken" { Err(wrong("sense")) } else { Ok(text) }
            }
        };
        Reloading::new("a", vec![path.to_owned()], read).unwrap()
    }

    #[tokio::test]
    async fn changed_files_are_reloaded_unless_they_are_unusable() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        fs::write(&path, "one").unwrap();
        let file = text_of(&path);
        let first = file.current().await;
        assert_eq!(*first, "one");
        assert!(Arc::ptr_eq(&first, &file.current().await));
        fs::write(&path, "two, longer").unwrap();
        assert_eq!(*file.current().await, "two, longer");
        fs::write(&path, "broken").unwrap();
        assert_eq!(*file.current().await, "two, longer");
        fs::remove_file(&path).unwrap();
        assert_eq!(*file.current().await, "two, longer");
        fs::write(&path, "three").unwrap();
        assert_eq!(*file.current().await, "three");
    }

    /// Copied with its times, as `cp -p` and `rsync -t` do.
    #[tokio::test]
    async fn a_replaced_file_of_the_same_length_and_time_is_reloaded() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        fs::write(&path, "one").unwrap();
        let time = fs::metadata(&path).unwrap().modified().unwrap();
        let file = text_of(&path);
        let other = directory.path().join("b");
        fs::write(&other, "two").unwrap();
        fs::File::options().write(true).open(&other).unwrap().set_modified(time).unwrap();
        fs::rename(&other, &path).unwrap();
        assert_eq!(*file.current().await, "two");
        let before = stamps(std::slice::from_ref(&path));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert_ne!(stamps(&[path]), before, "permissions count");
    }

    #[tokio::test]
    async fn a_read_that_blocks_delays_only_the_first_connection() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        fs::write(&path, "one").unwrap();
        let (let_go, held) = std::sync::mpsc::channel::<()>();
        let held = Mutex::new(held);
        let read = {
            let path = path.clone();
            move || {
                let text = fs::read_to_string(&path).expect("a file");
                if text == "endless" {
                    held.lock().unwrap().recv().expect("it ends some day");
                }
                Ok(text)
            }
        };
        let file = Reloading::new("a", vec![path.clone()], read).unwrap();
        fs::write(&path, "endless").unwrap();
        assert_eq!(*file.current().await, "one", "after a while");
        assert!(file.check().is_none(), "the next connection does not wait");
        assert_eq!(*file.current().await, "one");
        fs::write(&path, "two, longer").unwrap();
        let_go.send(()).unwrap();
        while file.check().is_none() {
            tokio::task::yield_now().await;
        }
        while *file.current().await != "two, longer" {}
    }
}

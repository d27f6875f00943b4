//! The operating system, as sessions need it.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime};

use quorate_range_node::Premises;
use quorate_sql::{Platform, TemporaryFile};
use quorate_sql_types::work::Upcoming;
use quorate_sql_types::{Result, SqlError, SqlState};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A temporary file checks the free space each time it has grown by this much.
const SPACE_CHECK_BYTES: usize = 1 << 20;

pub(crate) struct System {
    premises: Premises,
    started: Instant,
    is_closing: AtomicBool,
    /// One permit for each temporary file that may still be opened.
    files: Arc<Semaphore>,
}

impl System {
    pub(crate) fn new(premises: Premises, temporary_files_max: usize) -> Self {
        let files = Arc::new(Semaphore::new(temporary_files_max.min(Semaphore::MAX_PERMITS)));
        Self { premises, started: Instant::now(), is_closing: AtomicBool::new(false), files }
    }
}

/// Ends all computing statements when it is dropped. The node cannot drop their tasks before that.
pub(crate) struct CloseOnDrop(pub(crate) Arc<System>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.is_closing.store(true, Relaxed);
    }
}

/// Has no name, so nothing remains after a crash.
struct SpillFile {
    file: File,
    premises: Premises,
    unchecked_bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Platform for System {
    fn clock(&self) -> Duration {
        self.started.elapsed()
    }

    fn unix_micros(&self) -> i64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as i64
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn share_processor(&self, next: Upcoming, is_interrupted: &dyn Fn() -> bool) {
        crate::fairness::share_processor(next, is_interrupted);
    }

    fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    fn temporary_file(&self) -> Result<Box<dyn TemporaryFile>> {
        let permit = Arc::clone(&self.files).try_acquire_owned().map_err(|_| {
            SqlError::new(SqlState::INSUFFICIENT_RESOURCES, "the node has too many temporary files")
                .with_hint(
                    "Close some cursors, or raise work_mem or the node's limit of open files.",
                )
        })?;
        let file =
            tempfile::tempfile_in(self.premises.directory()).map_err(|error| failed(&error))?;
        let premises = self.premises.clone();
        Ok(Box::new(SpillFile {
            file,
            premises,
            unchecked_bytes: SPACE_CHECK_BYTES,
            _permit: permit,
        }))
    }
}

impl TemporaryFile for SpillFile {
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.unchecked_bytes += bytes.len();
        if self.unchecked_bytes >= SPACE_CHECK_BYTES {
            // One query must not bring the node to refuse all writes.
            if !self.premises.has_spare_space() {
                return Err(failed(&ErrorKind::StorageFull.into()));
            }
            self.unchecked_bytes = 0;
        }
        self.file.write_all(bytes).map_err(|error| failed(&error))
    }

    fn read_at(&mut self, offset: u64, bytes: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(bytes, offset).map_err(|error| failed(&error))
    }
}

fn failed(error: &io::Error) -> SqlError {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let code = if is_full { SqlState::DISK_FULL } else { SqlState::IO_ERROR };
    SqlError::new(code, format!("cannot use a temporary file in the data directory: {error}"))
}

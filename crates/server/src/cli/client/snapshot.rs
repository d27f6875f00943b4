//! `quorate snapshot save`: a backup of the whole store, in the format of etcd.

use std::error::Error as _;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_client::{Client, ClientError, Result};
use quorate_etcd_file::SnapshotCheck;
use tonic::{Code, Status};

use super::{Arguments, ClientOptions, EXIT_HELP};
use crate::cli::finish;
use crate::cli::progress::Progress;
use crate::cli::snapshot::{RestoreArguments, StatusArguments, restore, status};

/// Received bytes after which the disk is asked to begin with them.
const WRITEBACK_BYTES: u64 = 8 << 20;
/// Attempts after an interruption. Each waits up to 1.5 s for a member, so a restart has 12 s.
const RETRIES_MAX: usize = 8;

/// The commands of `quorate snapshot`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum SnapshotCommand {
    /// Save all keys, with their history, leases, users and roles, to a file
    ///
    /// The file has the format of etcd, so etcdutl can restore it too. It gets its name once it is
    /// complete and its checksum is right.
    #[command(after_help = EXIT_HELP, verbatim_doc_comment)]
    Save(Arguments<SaveArguments>),
    /// Check a snapshot file and print its revision, number of keys and size
    ///
    /// Reads snapshots and databases of etcd, such as DATA-DIRECTORY/member/snap/db of a stopped
    /// member. The output is that of `etcdutl snapshot status`.
    #[command(verbatim_doc_comment)]
    Status(StatusArguments),
    /// Create the data directory of a member of a new cluster from a snapshot file
    ///
    /// Run it once for each member, with the same file and --initial-cluster. For example, for a
    /// cluster of one:
    ///
    ///   quorate snapshot restore backup.db --data-dir /var/lib/quorate
    #[command(verbatim_doc_comment)]
    Restore(RestoreArguments),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct SaveArguments {
    /// The new file. An existing one is replaced.
    file: PathBuf,
}

/// Runs a command and returns the exit status.
pub(super) async fn execute(command: SnapshotCommand, before: ClientOptions) -> Result<u8> {
    match command {
        SnapshotCommand::Save(arguments) => {
            let (SaveArguments { file }, client, output) = arguments.connect(before)?;
            let bytes = save(&client, &file).await?;
            output.done(&format!("Snapshot saved at {} ({bytes} bytes)", file.display()))?;
            Ok(0)
        }
        SnapshotCommand::Status(arguments) => Ok(finish("snapshot", status(&arguments))),
        SnapshotCommand::Restore(arguments) => Ok(finish("snapshot", restore(&arguments))),
    }
}

/// Receives a snapshot into `FILE.part`, verifies it, and renames it.
async fn save(client: &Client, file: &Path) -> Result<u64> {
    let part = PathBuf::from([file.as_os_str(), &OsString::from(".part")].join(&OsString::new()));
    let received = receive_with_retries(client, &part).await;
    let named = received.and_then(|bytes| {
        fs::rename(&part, file).map_err(failed(file))?;
        let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let parent = parent.unwrap_or(Path::new("."));
        File::open(parent).and_then(|parent| parent.sync_all()).map_err(failed(file))?;
        Ok(bytes)
    });
    if named.is_err() {
        let _ = fs::remove_file(&part);
    }
    named
}

/// Begins again if the member stops. If that fails, reports the first error.
async fn receive_with_retries(client: &Client, part: &Path) -> Result<u64> {
    let first = match receive(client, part).await? {
        Ok(bytes) => return Ok(bytes),
        Err(status) => status,
    };
    // A status with a source stands for a broken connection.
    let is_transient = first.code() == Code::Unavailable || first.source().is_some();
    let retries = if is_transient { RETRIES_MAX } else { 0 };
    for _ in 0..retries {
        client.pause().await;
        match receive(client, part).await {
            Ok(Ok(bytes)) => return Ok(bytes),
            Ok(Err(_)) | Err(ClientError::Unavailable { .. } | ClientError::NotServed { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Err(ClientError::Refused { text: format!("the snapshot was interrupted: {}", first.message()) })
}

/// Returns the length of the snapshot, or the status that interrupted it.
async fn receive(client: &Client, part: &Path) -> Result<Result<u64, Status>> {
    let mut messages = client.snapshot().await?;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut out = options.open(part).map_err(failed(part))?;
    let (mut bytes, mut progress) = (0, Progress::new("Saving"));
    let mut next_writeback = WRITEBACK_BYTES;
    let mut check = SnapshotCheck::default();
    while let Some(message) = messages.message().await.transpose() {
        let message = match message {
            Ok(message) => message,
            Err(status) => return Ok(Err(status)),
        };
        out.write_all(&message.blob).map_err(failed(part))?;
        check.add(&message.blob);
        bytes += message.blob.len() as u64;
        if bytes >= next_writeback {
            begin_writeback(&out);
            next_writeback = bytes + WRITEBACK_BYTES;
        }
        progress.show(bytes, message.remaining_bytes.saturating_add(bytes));
    }
    if !check.is_valid() {
        return Err(ClientError::DamagedSnapshot);
    }
    out.sync_all().map_err(failed(part))?;
    Ok(Ok(bytes))
}

/// Lets the disk work while the rest arrives. This is only a hint: the final sync reports errors.
#[cfg(target_os = "linux")]
fn begin_writeback(file: &File) {
    use std::os::fd::AsRawFd as _;
    // SAFETY: the call takes only numbers, and the descriptor is open while `file` is borrowed.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(not(target_os = "linux"))]
fn begin_writeback(_file: &File) {}

fn failed(path: &Path) -> impl Fn(io::Error) -> ClientError {
    move |error| ClientError::Write { path: path.to_owned(), error }
}

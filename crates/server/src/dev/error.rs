//! Why `quorate dev` fails.

use std::io;
use std::path::PathBuf;

use quorate_disk::DiskError;
use thiserror::Error;

use crate::printing::counted;

/// Why the cluster cannot run. Each message is one line with a remedy.
#[derive(Debug, Error)]
#[non_exhaustive]
pub(crate) enum DevError {
    #[error(
        "no default data directory, because neither XDG_STATE_HOME nor HOME is set: set --data-dir"
    )]
    NoStateDirectory,
    #[error("{} is in use by another 'quorate dev': stop it, or set another --data-dir", .0.display())]
    InUse(PathBuf),
    #[error("processes of an earlier 'quorate dev' still use {}: stop them, or set another --data-dir", .0.display())]
    Leftovers(PathBuf),
    #[error("{} is not empty and was not created by 'quorate dev': set another --data-dir", .0.display())]
    Foreign(PathBuf),
    #[error("cannot create {}: set another --data-dir", .0.display())]
    NotMade(PathBuf),
    #[error("{} is damaged ({error}): restore it, or delete the cluster's data with --fresh", path.display())]
    Damaged { path: PathBuf, error: serde_json::Error },
    #[error("{} was written by a newer version of quorate (format {found}, supported up to {known}): use that version, or set another --data-dir", path.display())]
    Newer { path: PathBuf, found: u32, known: u32 },
    #[error("the cluster in {} has {}: remove --members, or delete the cluster's data with --fresh", directory.display(), counted(*found, "member"))]
    OtherMembers { directory: PathBuf, found: usize },
    #[error(
        "port {port} of member {name} is in use: stop the process that listens on it, or delete the \
         cluster's data and choose new ports with --fresh"
    )]
    PortTaken { port: u16, name: String },
    #[error(
        "port {0} of a SQL node is in use: stop the process that listens on it, or delete all data \
         and choose new ports with --fresh"
    )]
    SqlPortTaken(u16),
    #[error("this program was built without the feature `sql`: run 'quorate dev' without --sql")]
    NoSql,
    #[error("{} has a database that 'quorate demo' did not create: set another --data-dir", .0.display())]
    NoDemo(PathBuf),
    #[error("the playground cannot listen on port {port} ({error}): set another --playground-port")]
    PlaygroundPort { port: u16, error: io::Error },
    #[error("no cluster runs in {}: start 'quorate dev', or set its --data-dir", .0.display())]
    NotRunning(PathBuf),
    #[error("the playground did not answer: {0}")]
    NoAnswer(io::Error),
    /// The reply of the playground.
    #[error("{0}")]
    NotDone(String),
    #[error("only 'quorate dev' itself runs this command: use 'quorate server'")]
    NoSupervisor,
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("cannot start: {0}")]
    System(#[from] io::Error),
}

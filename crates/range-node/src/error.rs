//! Why a command fails. Each message names the cause and the remedy.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use quorate_disk::DiskError;
use quorate_net::mark::MarkError;
use quorate_net::tls::TlsError;
use quorate_range_cluster::HostError;
use quorate_range_placement::FormatLevel;

use crate::address::Address;
use crate::admin::Refusal;
use crate::admin::decommission::Unfinished;
use crate::directory::DirectoryError;
use crate::flags::FOUNDERS_MAX;
use crate::founding::Obstacle;
use crate::hello::HelloError;
use crate::node_file::{Exclusion, HEALING_DAYS, HEALINGS_MAX};

/// Invalid settings, or a directory, port or cluster that cannot be used.
const EXIT_REFUSED: u8 = 1;
/// A fault of the disk, the data or the program.
pub(crate) const EXIT_FAULT: u8 = 3;
/// The node must not start again with this directory.
const EXIT_FINAL: u8 = 4;

/// Follows the damage that a doubtful node has met.
pub(crate) const INCOMPLETE_COPY: &str =
    "This directory may be an incomplete copy, such as a file backup of a running node";

#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error(
        "{address} is not a loopback address: pass {flags} (see `quorate cert`), or --insecure"
    )]
    Unprotected { address: Address, flags: &'static str },
    #[error("other nodes cannot dial {0}: name a host in --advertise-address and --join")]
    Wildcard(Address),
    #[error("--join names {0} twice: remove one")]
    RepeatedFounder(Address),
    #[error("--join takes at most {FOUNDERS_MAX} addresses: further nodes can join later")]
    TooManyFounders,
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot listen on {address}: {error}; choose another {flag}")]
    Listen { flag: &'static str, address: Address, error: io::Error },
    #[error("cannot use {flag} {}: {error}", path.display())]
    File { flag: &'static str, path: PathBuf, error: io::Error },
    #[error("cannot start threads: {0}; check the limits of the process")]
    Threads(io::Error),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error(transparent)]
    Excluded(#[from] Exclusion),
    #[error(
        "this node was started with --join before, so a cluster may count on it: pass --join \
         again, or use a new --data-dir for a cluster of one"
    )]
    JoinMissing,
    #[error(
        "--hold-format-level={held} is too low, because this release serves from format level \
         {needed} on. Remove the hold under 0.5.0 and let the level rise, or start without the \
         flag. No file was changed"
    )]
    HeldTooLow { held: FormatLevel, needed: FormatLevel },
    #[error(
        "a node of release 0.4.0 or earlier runs at {0}, the stored address of this node, so this \
         directory may be a copy. To upgrade, stop all nodes and start all with this release. To \
         make a cluster of its own from a copy, run `quorate sql separate`"
    )]
    UnsupportedOriginal(Address),
    #[error(
        "a program runs at {address}, the stored address of this node, so this directory may be a \
         copy. To make a cluster of its own from a copy, run `quorate sql separate`. This node \
         cannot ask that program, because {refusal}"
    )]
    ForeignOriginal { address: Address, refusal: String },
    #[error(
        "this node already runs at {0}, on a copy of this directory. To make a cluster of its own from \
         a copy, run `quorate sql separate`. To let this directory replace the other, stop that for \
         good and run `quorate copy vouch` (docs/runbooks/sql-copies.md)"
    )]
    Copy(String),
    #[error(transparent)]
    Mark(#[from] MarkError),
    #[error("{0} holds no data of a database node: check --data-dir")]
    NoNode(PathBuf),
    #[error(
        "the file `separated` is damaged, or of a later release: copy it from another node that was \
         separated with this one"
    )]
    BadSeparation,
    #[error(
        "{0}. The node has stopped to protect its data. Keep its directory, check the disk, and \
         see docs/runbooks/sql-failures.md"
    )]
    Host(#[from] HostError),
    #[error(
        "{0}. {INCOMPLETE_COPY}. No other node has the data: start from another copy, or run \
         `quorate sql restore` in a new cluster (docs/runbooks/sql-copies.md)"
    )]
    IncompleteCopy(HostError),
    #[error(
        "cannot talk to {address}: {error}. Check the node, --peer-address and the certificates"
    )]
    Unreachable { address: Address, error: HelloError },
    #[error("the cluster is not founded yet: {}. Then repeat this command", join(.0, "; "))]
    NotFounded(Vec<Obstacle>),
    #[error(
        "cluster {cluster:016x} expects one of its nodes at this address, but this directory holds a \
         separate cluster of one. The node was probably started empty and without --join. To return \
         to that cluster, start it with an empty --data-dir and --join {caller}. To use this \
         directory, choose another --peer-address"
    )]
    Stray { cluster: u64, caller: Address },
    #[error(
        "{0}. The node has already replaced damaged data {HEALINGS_MAX} times in {HEALING_DAYS} days: \
         replace the disk, and start the node with an empty --data-dir"
    )]
    BrokenDisk(HostError),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Unfinished(#[from] Unfinished),
    #[error("the check has failed")]
    CheckFailed,
}

impl NodeError {
    pub(crate) fn in_directory(data_directory: &Path, error: io::Error) -> Self {
        Self::File { flag: "--data-dir", path: data_directory.to_owned(), error }
    }

    pub(crate) fn is_no_space(&self) -> bool {
        match self {
            Self::Host(error) => error.is_no_space(),
            Self::File { error, .. } => {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            _ => matches!(self, Self::Directory(DirectoryError::Disk(DiskError::NoSpace { .. }))),
        }
    }

    pub(crate) fn exit_status(&self) -> u8 {
        match self {
            Self::Host(_)
            | Self::IncompleteCopy(_)
            | Self::Directory(DirectoryError::Damaged(_)) => EXIT_FAULT,
            Self::Excluded(_) | Self::Stray { .. } | Self::BrokenDisk(_) => EXIT_FINAL,
            _ => EXIT_REFUSED,
        }
    }
}

/// A list for a message.
pub(crate) fn join(items: &[impl Display], separator: &str) -> String {
    Vec::from_iter(items.iter().map(ToString::to_string)).join(separator)
}

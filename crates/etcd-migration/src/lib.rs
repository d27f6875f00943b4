#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! The importer sends etcd's data through the log of the new cluster, which records how far it has
//! come (`store-machine/src/follow`). That needs format level 4.
//!
//! - Keys come from a snapshot, and then from a watch. Each start of the command compares all keys,
//!   and later changes are compared each second.
//! - Leases and the compacted revision are read each second. The switch compares the leases.
//! - Users, roles and passwords come from a snapshot, again after each change of them. Each start
//!   compares all but the passwords, and the switch compares their revision.
//!
//! The command takes a new snapshot if etcd has compacted changes that the new cluster lacks, or is
//! over 20,000 revisions ahead. It then sends only what is missing.
//!
//! The switch and each new connection check that etcd was not restored: they compare the last 16
//! compared revisions again. If etcd has compacted them all, they compare all keys.
//!
//! The fence is the alarm `NOSPACE` of member 31935793889113189, which is `quorate` in ASCII. So
//! real alarms stay when the fence is removed. Until the switch, the new cluster does not compact
//! by itself, fails `/health` and `/readyz`, and sets the metric `quorate_following`.

mod compare;
mod copy;
mod error;
mod follow;
mod leases;
mod link;
mod side;
mod switch;

use std::path::PathBuf;

use quorate_etcd_client::Client;
use quorate_store_machine::backup::Warning;

pub use self::copy::Rehearsal;
pub use self::error::{Cluster, Difference, MigrationError};
pub use self::switch::{Aftermath, LateChange, Prepared, Switched};

type Result<T, E = MigrationError> = std::result::Result<T, E>;

/// A move from one etcd cluster to one new cluster. Each method fails with a [`MigrationError`].
pub struct Migration<'a> {
    /// Reaches etcd as a user with the role `root`.
    pub etcd: Client,
    /// Reach the new cluster. The first whose user it accepts counts, because the cluster takes over
    /// etcd's users on the way.
    pub quorate: Vec<Client>,
    /// Holds etcd's snapshot during the copy, in a file without a name.
    pub work_directory: PathBuf,
    /// Receives what happens.
    pub report: &'a dyn Fn(Progress<'_>),
}

#[derive(Debug)]
pub enum Progress<'a> {
    /// It receives etcd's snapshot.
    Downloading(Bytes),
    /// It sends the records of the snapshot to the new cluster.
    Copying(Bytes),
    /// It compares all data.
    Comparing,
    /// The new cluster follows, and was found equal. The switch is possible.
    Following {
        /// The revision of the new cluster.
        revision: i64,
        /// The revisions that etcd is ahead.
        lag: i64,
        keys: u64,
    },
    /// It has lost one of the clusters, and tries again.
    Interrupted(&'a MigrationError),
    /// The copy lacks something that has no effect in etcd.
    Warning(&'a Warning),
    /// etcd refuses puts and new leases from now on.
    Fenced,
    /// etcd accepts them again.
    Unfenced,
    /// It watches etcd after the switch.
    Watching,
    /// A key has changed in etcd after the switch.
    Late(&'a LateChange),
}

/// How much of a file is done.
#[derive(Clone, Copy, Debug)]
pub struct Bytes {
    /// The bytes so far.
    pub done: u64,
    pub total: u64,
}

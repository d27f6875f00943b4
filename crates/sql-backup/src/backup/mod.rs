//! Writes backups. They only read the past, so they take no lock that a statement needs.
//!
//! A *run* is the work for one command or one turn of the schedule. It has up to two *stages*, the
//! incremental backup and the full one. The node with the ledger's job *coordinates* it: it cuts a
//! stage into *parts*, which the *workers* on all nodes write, and then seals it with a manifest.
//! All of that is recorded in the cluster, so that another node can take any role over.
//!
//! # Steps
//!
//! 1. Enter the ledger, list the location, and confirm the entry. The cluster's own files without a
//!    manifest then belong to no running job, so delete them. `authorship` tells them from a clone's.
//! 2. Fetch a timestamp, record it, write a marker, and store the run. A hold keeps its versions until
//!    six hours after its last progress.
//! 3. If the ledger's last backup and its chain are there, copy all changes since then, and the
//!    loaded rows of new storages.
//! 4. For a full backup, scan the descriptors and all lasting storages at the **same** timestamp.
//!    So no moment lies between two chains.
//! 5. After each stage, write the indexes, a seal and the manifest, and note them in the ledger.
//!    Collection may then delete the versions before this backup.
//!
//! Each node writes one file at a time, reads it back, and reads rows for at most half of the time.
//! Incremental backups also contain the changes of temporary tables, which no restore uses.
//!
//! # Failures
//!
//! - Two nodes can have different directories with the same path. So a node works only if it finds
//!   the marker, and the coordinator checks that it sees all files before it writes the manifest.
//! - A node that cannot use the location warns, and leaves the work to the others. If only a
//!   stopped node can use it, the backup waits for that node, until a new backup is requested or
//!   due. If the location fails for the coordinator, beyond its retries, the backup fails.
//! - A deposed worker may still write. But each claim has its own names, and a file counts only
//!   with its row, whose commit needs the current claim. Stray files go with the folder.
//! - If the coordinator dies, its job leaves the ledger, but the run stays. A node that can read
//!   the marker and write another one begins a job, and continues.
//! - A deposed coordinator cannot change the run. Each attempt has its own indexes and manifest,
//!   such as `….1.manifest`, and all of them list the same files.
//! - A clone from the middle of a run continues it too. With `seal`, the two never finish it with
//!   different data.

mod coordinator;
mod copier;
mod cuts;
mod increment;
mod packer;
mod parts;
mod run;
mod seal;
mod takeover;
mod worker;

pub(crate) use self::coordinator::Coordinator;
pub(crate) use self::parts::Frontier;
#[cfg(test)]
pub(crate) use self::parts::Part;
pub(crate) use self::run::{Origin, Outcome, Run, canceled};
pub(crate) use self::takeover::{adopt, begin_job, cancel, follow};
pub(crate) use self::worker::help;

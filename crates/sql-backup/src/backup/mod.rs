//! Writes backups. They only read the past, so they take no lock that a statement needs.
//!
//! A *run* is the work for one command or one turn of the schedule. It has up to two *stages*, the
//! incremental backup and the full one. The node with the ledger's job *coordinates* it: it cuts a
//! stage into *parts*, which the *workers* on all nodes write, and then seals it with a manifest.
//! All of that is recorded in the cluster, so that another node can take any role over.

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

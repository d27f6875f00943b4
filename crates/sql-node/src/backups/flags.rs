//! The command line of backups and restores.

use std::path::PathBuf;

use clap::Args;

use crate::flags::{ListFlags, UrlFlag};

/// The flags of `quorate sql backup`.
#[derive(Debug, Args)]
pub struct BackupFlags {
    /// A directory on the node, or s3://BUCKET/PREFIX [default: the setting quorate.backup_to].
    pub(super) location: Option<String>,
    /// Copy all rows, even if the changes since the last backup would do.
    #[arg(long)]
    pub(super) full: bool,
    /// Begin no backup, but wait for the running one, or else show how the last one ended.
    #[arg(long, conflicts_with_all = ["location", "full"])]
    pub(super) wait: bool,
    /// Cancel the running backup.
    #[arg(long, conflicts_with_all = ["location", "full", "wait"])]
    pub(super) cancel: bool,
    #[command(flatten)]
    pub(super) cluster: UrlFlag,
}

/// The flags of `quorate sql backup-key`.
#[derive(Debug, Args)]
pub struct BackupKeyFlags {
    /// New file for the secret key, in the format of age.
    pub(super) file: PathBuf,
    /// Make a post-quantum key. Its public key has about 2,000 characters.
    #[arg(long)]
    pub(super) post_quantum: bool,
}

/// The flags of `quorate sql backups`.
#[derive(Debug, Args)]
pub struct BackupsFlags {
    /// A directory on this machine, or s3://BUCKET/PREFIX [default: ask the cluster at --url].
    pub(super) location: Option<String>,
    /// Read all data, and fail if any backup is unusable.
    #[arg(long, requires = "location")]
    pub(super) verify: bool,
    /// List when tables were dropped or truncated, with the last position before that.
    #[arg(long, requires = "location", conflicts_with = "verify")]
    pub(super) drops: bool,
    /// File with the secret keys of encrypted backups, for --verify and --drops.
    #[arg(long, value_name = "FILE", requires = "location")]
    pub(super) backup_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) list: ListFlags,
}

/// The flags of `quorate sql restore`.
#[derive(Debug, Args)]
pub struct RestoreFlags {
    /// A directory on the node, or s3://BUCKET/PREFIX [default: the setting quorate.backup_to].
    pub(super) location: Option<String>,
    /// Restore only this database. The cluster may then have other data.
    #[arg(long, value_name = "NAME")]
    pub(super) database: Option<String>,
    /// Restore only this table of that database, such as orders or sales.orders.
    #[arg(long, value_name = "NAME", requires = "database")]
    pub(super) table: Option<String>,
    /// Put that table into this existing database [default: the one that --database names].
    #[arg(long, value_name = "DATABASE", requires = "table")]
    pub(super) into: Option<String>,
    /// Give that table, or else that database, another name. Such a table has no foreign keys to others.
    #[arg(long = "as", value_name = "NAME", requires = "database")]
    pub(super) new_name: Option<String>,
    /// Such as '2027-01-02 03:04:05+01', '20 minutes ago' or a position [default: the newest backup].
    #[arg(long, value_name = "MOMENT", allow_hyphen_values = true)]
    pub(super) at: Option<String>,
    /// Choose among the backups of several clusters, as `quorate sql backups` lists them.
    #[arg(long)]
    pub(super) series: Option<String>,
    /// Leave out the rules for replicas and zones.
    #[arg(long)]
    pub(super) no_placement: bool,
    /// Only warn if a value of a type such as regclass would name another object, or none.
    #[arg(long)]
    pub(super) allow_unmatched_oids: bool,
    /// Restore that table without these: incoming-keys, publications, large-objects.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', requires = "table")]
    pub(super) skip: Vec<String>,
    /// Only verify the backups, and check that they fit this cluster.
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) cluster: UrlFlag,
}

//! `quorate snapshot status | restore`: works with snapshot files, without a cluster.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::{panic, thread};

use clap::{Args, ValueEnum};
use quorate_database::backup::{Checked, EtcdVersion, ImportError, Report};
use quorate_etcd_file::{DataDirectory, Database, Error, Status, verify_snapshot};
use quorate_member::config::{ConfigError, Flags, ServerConfig};
use quorate_member::{RestoreError, restore as restore_member, survive_file_size_limit};
use serde_json::json;

use super::progress::Progress;
use super::{complain, counted, say};
use crate::printing::rounded;

#[derive(Debug, Args)]
pub(super) struct StatusArguments {
    /// Snapshot file.
    file: PathBuf,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t, visible_alias = "output")]
    write_out: Format,
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Format {
    #[default]
    Table,
    Json,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArguments {
    /// Snapshot file, or the data directory of a stopped etcd, which is not changed.
    #[arg(value_name = "SOURCE")]
    pub(super) source: PathBuf,
    /// Directory of etcd's log, if etcd had --wal-dir.
    #[arg(long, value_name = "DIRECTORY")]
    source_wal_dir: Option<PathBuf>,
    /// Release of the stopped etcd, such as 3.5.30, whose rules decide which entries of its log take
    /// effect [default: assumed from its files].
    #[arg(long, value_name = "VERSION")]
    source_version: Option<EtcdVersion>,
    /// New data directory of the member [default: NAME.etcd].
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Directory for the log, if the member will have this flag.
    #[arg(long, value_name = "DIRECTORY")]
    wal_dir: Option<PathBuf>,
    /// Name of the member.
    #[arg(long, default_value = "default")]
    name: String,
    /// All members of the new cluster, as for `quorate server`.
    #[arg(long, value_name = "NAME=URL,...", default_value = "default=http://localhost:2380")]
    initial_cluster: String,
    /// Token of the new cluster [default: made from the file, so that it is a cluster of its own].
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    /// Peer URLs of this member [default: those in --initial-cluster].
    #[arg(long, value_name = "URLS")]
    initial_advertise_peer_urls: Option<String>,
    /// Raise the revision by this number, and count all earlier revisions as compacted. Clients that
    /// watch the old cluster then notice that they have to read again.
    #[arg(long, value_name = "NUMBER", default_value_t = 0, hide_default_value = true)]
    bump_revision: u64,
    /// Accepted for scripts written for etcdutl, which requires it with --bump-revision.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true,
          requires = "bump_revision")]
    mark_compacted: Option<bool>,
    /// Accept a file without checksum, such as a copy of etcd's database, or with a wrong one.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    skip_hash_check: Option<bool>,
}

/// Why a snapshot file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotError {
    #[error("{}: {error}", file.display())]
    File { file: PathBuf, error: Box<ImportError> },
    #[error(
        "{}: the file has no checksum, so it may be incomplete. If it is a copy of etcd's database, \
         add --skip-hash-check",
        file.display()
    )]
    NoChecksum { file: PathBuf },
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

pub(super) fn status(arguments: &StatusArguments) -> Result<(), SnapshotError> {
    let StatusArguments { file, write_out } = arguments;
    let (status, has_checksum) = while_verifying(file, || {
        let mut database = open(file)?;
        let (mut progress, mut bytes, total) = (Progress::new("Checking"), 0, database.bytes());
        database.status_with(|record| {
            bytes += (record.kv.key.len() + record.kv.value.len()) as u64;
            progress.show(bytes, total);
            Ok(())
        })
    })?;
    if !has_checksum {
        let file = file.display();
        complain(
            "snapshot",
            format_args!("{file} has no checksum, so its values were not checked"),
        );
    }
    say(match write_out {
        Format::Table => table(&status),
        Format::Json => json(&status),
    });
    Ok(())
}

pub(super) fn restore(arguments: &RestoreArguments) -> Result<(), SnapshotError> {
    let source = &arguments.source;
    let failed = |error: Error| in_file(source, error);
    survive_file_size_limit();
    let (mut directory, mut file);
    let mut later = Vec::new();
    let database = if source.is_dir() {
        let wal = arguments.source_wal_dir.as_deref();
        directory = DataDirectory::open(source, wal).map_err(failed)?;
        // The commit index on disk lags behind. As a leader, the member would commit the rest.
        let (term, index) = (directory.last_term(), directory.last_index());
        say(format_args!(
            "The log of this etcd member ends at term {term}, index {index}. Of several members, import \
             the one with the highest term, then index.\n"
        ));
        later = directory.entries_up_to(index).and_then(Iterator::collect).map_err(failed)?;
        directory.database()
    } else {
        file = open(source).map_err(failed)?;
        &mut file
    };
    let (mut checked, mut report) = (check(arguments, database)?, Report::default());
    checked.report_to(&mut report);
    if let Some(version) = arguments.source_version {
        checked.set_version(version);
    }
    let token = match &arguments.initial_cluster_token {
        Some(token) => token.clone(),
        None => format!("restored-{:08x}", checked.hash()),
    };
    let config = arguments.config(&token)?;
    let mut progress = Progress::new("Restoring");
    let show = &mut |done, total| progress.show(done, total);
    let restored = restore_member(&config, checked, later, arguments.bump_revision, show)?;
    drop(progress);
    print_report(&report);
    say(format_args!(
        "Restored {} at revision {} to {}, for member {} ({:x}) of cluster {:x}.\n\
         Do the same for every member, from the same source, then start them with these data directories.\n",
        counted(restored.keys, "key"),
        restored.revision,
        config.data_directory.display(),
        config.name,
        config.member.0,
        config.cluster.0
    ));
    Ok(())
}

fn print_report(report: &Report) {
    if let Some(version) = report.version {
        say(format_args!(
            "Replayed {} of etcd's log as etcd {version} does: {} applied, {} failed.\n",
            counted(report.applied + report.failed, "request"),
            report.applied,
            report.failed
        ));
    }
    for warning in &report.warnings {
        let _ = writeln!(io::stderr(), "Warning: {warning}.");
    }
}

/// Reads the whole source, so that a damaged one is refused before anything is written.
fn check<'a>(
    arguments: &RestoreArguments,
    database: &'a mut Database<File>,
) -> Result<Checked<'a, File>, SnapshotError> {
    let source = &arguments.source;
    let mut progress = Progress::new("Checking");
    let show = &mut |done, total| progress.show(done, total);
    if source.is_dir() || arguments.skip_hash_check == Some(true) {
        return Checked::new(database, show).map_err(|error| in_file(source, error));
    }
    match while_verifying(source, || Checked::new(database, show))? {
        (checked, true) => Ok(checked),
        (_, false) => Err(SnapshotError::NoChecksum { file: source.clone() }),
    }
}

/// Calls `read` while another thread verifies the checksum of `file`, which takes about as long.
/// Returns also whether the file has a checksum.
fn while_verifying<T>(
    file: &Path,
    read: impl FnOnce() -> Result<T, ImportError>,
) -> Result<(T, bool), SnapshotError> {
    let verify = || verify_snapshot(&mut File::open(file).map_err(Error::Read)?);
    let both = thread::scope(|scope| -> Result<_, ImportError> {
        let verifying = thread::Builder::new().spawn_scoped(scope, verify);
        let content = read();
        // A wrong checksum explains any other damage, so it is reported first.
        let has_checksum = match verifying {
            Ok(thread) => thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?,
            Err(_no_thread) => verify()?,
        };
        Ok((content?, has_checksum))
    });
    both.map_err(|error| in_file(file, error))
}

fn in_file(file: &Path, error: impl Into<ImportError>) -> SnapshotError {
    SnapshotError::File { file: file.to_owned(), error: Box::new(error.into()) }
}

fn open(file: &Path) -> Result<Database<File>, Error> {
    Database::open(File::open(file).map_err(Error::Read)?)
}

impl RestoreArguments {
    /// The configuration with which the member will start, as far as its data depends on it.
    fn config(&self, token: &str) -> Result<ServerConfig, ConfigError> {
        let members = self.initial_cluster.split(',').filter_map(|member| member.split_once('='));
        let own = members.filter(|(name, _)| name.trim() == self.name).map(|(_, url)| url);
        let urls = self.initial_advertise_peer_urls.clone();
        let urls = urls.unwrap_or_else(|| own.collect::<Vec<_>>().join(","));
        if urls.is_empty() {
            return Err(ConfigError::OwnNameMissing(self.name.clone()));
        }
        let mut flags = vec![
            format!("--name={}", self.name),
            format!("--initial-cluster={}", self.initial_cluster),
            format!("--initial-cluster-token={token}"),
            format!("--initial-advertise-peer-urls={urls}"),
        ];
        let directories = [("data-dir", &self.data_dir), ("wal-dir", &self.wal_dir)];
        for (flag, directory) in directories {
            flags.extend(directory.iter().map(|path| format!("--{flag}={}", path.display())));
        }
        ServerConfig::from_flags(&Flags::parse(flags, [])?)
    }
}

fn json(status: &Status) -> String {
    let status = json!({
        "hash": status.hash,
        "revision": status.revision,
        "totalKey": status.total_key,
        "totalSize": status.total_size,
        "version": status.version,
    });
    format!("{status}\n")
}

fn table(status: &Status) -> String {
    let columns = [
        ("HASH", format!("{:x}", status.hash)),
        ("REVISION", status.revision.to_string()),
        ("TOTAL KEYS", status.total_key.to_string()),
        ("TOTAL SIZE", rounded(status.total_size)),
        ("VERSION", status.version.clone()),
    ];
    let row = |[left, between, right]: [&str; 3], cell: &dyn Fn(&str, &str, usize) -> String| {
        let cells = columns.iter().map(|(name, value)| {
            let width = name.len().max(value.len());
            cell(name, value, width)
        });
        format!("{left}{}{right}\n", cells.collect::<Vec<_>>().join(between))
    };
    let line = |_: &str, _: &str, width: usize| "─".repeat(width + 2);
    [
        row(["┌", "┬", "┐"], &line),
        row(["│", "│", "│"], &|name, _, width| format!(" {name:^width$} ")),
        row(["├", "┼", "┤"], &line),
        row(["│", "│", "│"], &|_, value, width| format!(" {value:>width$} ")),
        row(["└", "┴", "┘"], &line),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As etcdutl 3.7.1 prints it.
    #[test]
    fn the_output_is_that_of_etcdutl() {
        let status = Status {
            hash: 0x8afe_c243,
            revision: 56,
            total_key: 37,
            total_size: 73728,
            version: "3.7.0".into(),
        };
        let expected = "\
┌──────────┬──────────┬────────────┬────────────┬─────────┐
│   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │
├──────────┼──────────┼────────────┼────────────┼─────────┤
│ 8afec243 │       56 │         37 │      74 kB │   3.7.0 │
└──────────┴──────────┴────────────┴────────────┴─────────┘
";
        assert_eq!(table(&status), expected);
        let expected = "{\"hash\":2331951683,\"revision\":56,\"totalKey\":37,\"totalSize\":73728,\
                        \"version\":\"3.7.0\"}\n";
        assert_eq!(json(&status), expected);
    }

    #[test]
    fn lengths_are_rounded() {
        let rounded = [0, 999, 1_000, 20_480, 999_960, 9_440_000, 82_854_982].map(rounded);
        assert_eq!(rounded, ["0 B", "999 B", "1.0 kB", "20 kB", "1000 kB", "9.4 MB", "83 MB"]);
    }
}

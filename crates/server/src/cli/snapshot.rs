//! `quorate snapshot status | restore`: works with snapshot files, without a cluster.

mod source;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::{panic, thread};

use crate::etcd_output::{Notation, Reply};
use clap::{Args, Subcommand};
use quorate_etcd_client::ClientError;
use quorate_etcd_file::{DataDirectory, Database, Error, Status, verify_snapshot};
use quorate_store_machine::backup::{Checked, ConsulCounts, EtcdVersion, ImportError, Report};
use quorate_store_member::config::{ConfigError, Flags, ServerConfig};
use quorate_store_member::{
    RestoreError, directory_for_etcdutl, restore as restore_member, survive_file_size_limit,
};

use super::client::{Dialect, OutputFormat};
use super::progress::Progress;
use super::{EXIT_DONE, complain, counted, finish, say};
pub(super) use source::STANDARD_STREAM;
use source::SecondReader;

/// The default of etcdutl's `--initial-cluster-token`.
const ETCDUTL_TOKEN: &str = "etcd-cluster";
/// The default of `--bump-revision`: a day of 10,000 writes a second. It depends on no clock, because
/// all members must get the same revision.
pub(super) const REVISION_BUMP: u64 = 1_000_000_000;

/// The commands of `quorate snapshot` that need no cluster.
#[derive(Debug, Subcommand)]
pub(super) enum FileCommand {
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
    ///
    /// SOURCE can also be a scheduled backup in a bucket: s3://BUCKET/PREFIX/FILE.
    #[command(verbatim_doc_comment)]
    Restore(Box<RestoreArguments>),
}

#[derive(Debug, Args)]
pub(super) struct StatusArguments {
    /// Snapshot file, s3://BUCKET/PREFIX/FILE, or - for standard input.
    file: PathBuf,
    /// File with the secret key of an encrypted backup.
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table", visible_alias = "output")]
    write_out: OutputFormat,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArguments {
    /// Snapshot file, - for standard input, or the data directory of a stopped etcd, which is not changed.
    #[arg(value_name = "SOURCE")]
    pub(super) source: PathBuf,
    /// File with the secret key of an encrypted backup.
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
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
    /// watch the old cluster then notice that they have to read again. Consul's indexes rise by as much
    /// [default: 1000000000 for `quorate snapshot restore`, otherwise 0].
    #[arg(long, value_name = "NUMBER")]
    bump_revision: Option<u64>,
    /// Accepted for scripts written for etcdutl, which requires it with --bump-revision.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true,
          requires_if("true", "bump_revision"))]
    mark_compacted: Option<bool>,
    /// Accept a file without checksum, such as a copy of etcd's database, or with a wrong one.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    skip_hash_check: Option<bool>,
    /// Accepted for scripts written for etcdutl; members do not map their data into memory.
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,
    #[arg(skip)]
    dialect: Dialect,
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
    #[error("standard input ended without a checksum, so the snapshot was cut off")]
    CutOff,
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl FileCommand {
    /// Runs the command and returns the exit status. etcd's tools have their `format` among the
    /// options before the command.
    pub(super) fn run(
        self,
        dialect: Dialect,
        format: Option<OutputFormat>,
    ) -> Result<u8, ClientError> {
        let done = match self {
            Self::Status(StatusArguments { file, backup_key_file, write_out }) => {
                match status(&file, backup_key_file.as_deref()) {
                    Ok(status) if dialect == Dialect::Quorate => {
                        Ok(print_status(&status, write_out)?)
                    }
                    Ok(status) => Ok(print_status(&status, format.unwrap_or(OutputFormat::Text))?),
                    Err(error) => Err(error),
                }
            }
            Self::Restore(arguments) if dialect == Dialect::Quorate => {
                restore(&arguments.for_backup()?)
            }
            Self::Restore(arguments) => restore(&arguments.for_etcdutl()?),
        };
        match dialect {
            Dialect::Quorate => Ok(finish("snapshot", done)),
            Dialect::Etcdctl => done
                .map(|()| EXIT_DONE)
                .map_err(|error| ClientError::Refused { text: error.to_string() }),
        }
    }
}

fn status(path: &Path, key_file: Option<&Path>) -> Result<Status, SnapshotError> {
    let file = open(path, None, key_file)?;
    let ((status, consul), has_checksum) = while_verifying(path, &file, || {
        let mut database = database_in(&file)?;
        let (mut progress, mut bytes, total) = (Progress::new("Checking"), 0, database.bytes());
        let status = database.status_with(|record| {
            bytes += (record.kv.key.len() + record.kv.value.len()) as u64;
            progress.show(bytes, total);
            Ok::<_, ImportError>(())
        })?;
        Ok((status, ConsulCounts::read(&mut database)?))
    })?;
    if !has_checksum && path == STANDARD_STREAM {
        return Err(SnapshotError::CutOff);
    }
    if !has_checksum {
        let file = path.display();
        complain(
            "snapshot",
            format_args!("{file} has no checksum, so its values were not checked"),
        );
    }
    report_consul(consul);
    Ok(status)
}

/// Writes to standard error, because scripts read the output as that of etcdutl.
fn report_consul(counts: Option<ConsulCounts>) {
    let Some(ConsulCounts { keys, nodes, instances, .. }) = counts else { return };
    let _ = writeln!(
        io::stderr(),
        "Consul's API: {}, {}, {}. The number of keys below counts only etcd's API.",
        counted(keys, "key"),
        counted(nodes, "node"),
        counted(instances, "service instance")
    );
}

fn print_status(status: &Status, format: OutputFormat) -> Result<(), ClientError> {
    let text = Reply::Snapshot(status).render(format.of_etcd(), Notation::Plain);
    say(String::from_utf8_lossy(&text.ok_or_else(|| format.unsupported())?));
    Ok(())
}

pub(super) fn restore(arguments: &RestoreArguments) -> Result<(), SnapshotError> {
    let source = &arguments.source;
    let failed = |error: Error| in_file(source, error);
    survive_file_size_limit();
    let (mut directory, mut database);
    let mut file = None;
    let mut later = Vec::new();
    let database = if source != STANDARD_STREAM && source.is_dir() {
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
        let opened = file.insert(open(
            source,
            arguments.data_dir.as_deref(),
            arguments.backup_key_file.as_deref(),
        )?);
        database = database_in(opened).map_err(failed)?;
        &mut database
    };
    let (mut checked, mut report) = (check(arguments, database, file.as_ref())?, Report::default());
    report_consul(checked.consul_counts());
    checked.report_to(&mut report);
    if let Some(version) = arguments.source_version {
        checked.set_version(version);
    }
    let bump = arguments.bump_revision.unwrap_or(0);
    let token = match &arguments.initial_cluster_token {
        Some(token) => token.clone(),
        // Members with different revisions must not form one cluster.
        None if bump > 0 => format!("restored-{:08x}+{bump}", checked.hash()),
        None => format!("restored-{:08x}", checked.hash()),
    };
    let mut config = arguments.config(&token)?;
    let data_directory = config.data_directory.clone();
    // A log on another disk cannot wait in the data directory.
    if arguments.dialect == Dialect::Etcdctl && config.wal_directory.is_none() {
        config.data_directory = directory_for_etcdutl(&data_directory)?;
    }
    let mut progress = Progress::new("Restoring");
    let show = &mut |done, total| progress.show(done, total);
    let restored = restore_member(&config, checked, later, bump, show)?;
    drop(progress);
    print_report(&report);
    arguments.tell(format_args!(
        "Restored {} at revision {} to {}, for member {} ({:x}) of cluster {:x}.\n\
         Do the same for every member, from the same source, then start them with these data directories.\n",
        counted(restored.keys, "key"),
        restored.revision,
        data_directory.display(),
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
    file: Option<&File>,
) -> Result<Checked<'a, File>, SnapshotError> {
    let source = &arguments.source;
    let mut progress = Progress::new("Checking");
    let show = &mut |done, total| progress.show(done, total);
    let Some(file) = file.filter(|_| arguments.skip_hash_check != Some(true)) else {
        return Checked::new(database, show).map_err(|error| in_file(source, error));
    };
    match while_verifying(source, file, || Checked::new(database, show))? {
        (checked, true) => Ok(checked),
        (_, false) if source == STANDARD_STREAM => Err(SnapshotError::CutOff),
        (_, false) => Err(SnapshotError::NoChecksum { file: source.clone() }),
    }
}

/// Calls `read` while another thread verifies the checksum of `file`, which takes about as long.
/// Returns also whether the file has a checksum.
fn while_verifying<T>(
    path: &Path,
    file: &File,
    read: impl FnOnce() -> Result<T, ImportError>,
) -> Result<(T, bool), SnapshotError> {
    let verify = || verify_snapshot(&mut SecondReader::new(file));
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
    both.map_err(|error| in_file(path, error))
}

fn in_file(file: &Path, error: impl Into<ImportError>) -> SnapshotError {
    SnapshotError::File { file: source::name(file).to_owned(), error: Box::new(error.into()) }
}

fn open(
    path: &Path,
    target: Option<&Path>,
    key_file: Option<&Path>,
) -> Result<File, SnapshotError> {
    source::open(path, target, key_file).map_err(|error| in_file(path, Error::Read(error)))
}

fn database_in(file: &File) -> Result<Database<File>, Error> {
    Database::open(file.try_clone().map_err(Error::Read)?)
}

impl RestoreArguments {
    /// A backup lacks the latest revisions. If they were used again, watchers would miss changes.
    fn for_backup(mut self) -> Result<Self, ClientError> {
        let bump = *self.bump_revision.get_or_insert(REVISION_BUMP);
        if bump > 0 && self.mark_compacted == Some(false) {
            let problem = "--mark-compacted=false requires --bump-revision 0";
            return Err(ClientError::Usage { problem });
        }
        Ok(self)
    }

    /// With the defaults and checks of etcdutl. It keeps the revision, which operators that replay
    /// later changes compare with their own records.
    fn for_etcdutl(mut self) -> Result<Self, ClientError> {
        if self.bump_revision.is_some_and(|bump| bump > 0) != (self.mark_compacted == Some(true)) {
            let problem = "--bump-revision and --mark-compacted require each other";
            return Err(ClientError::Usage { problem });
        }
        self.initial_cluster_token.get_or_insert_with(|| ETCDUTL_TOKEN.to_owned());
        Ok(Self { dialect: Dialect::Etcdctl, ..self })
    }

    /// Prints the result. etcdutl has only a log, on standard error.
    fn tell(&self, text: impl Display) {
        match self.dialect {
            Dialect::Quorate => say(text),
            Dialect::Etcdctl => _ = write!(io::stderr(), "{text}"),
        }
    }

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

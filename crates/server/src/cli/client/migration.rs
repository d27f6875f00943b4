//! `quorate import --follow | --switch`: moves in from an etcd that keeps serving.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use quorate_etcd_client::{Client, ClientConfig, Environment, Password, Result, find_endpoints};
use quorate_etcd_migration::{
    Bytes, LateChange, Migration, MigrationError, Prepared, Progress, Switched,
};
use quorate_net::tls::ClientTlsOptions;
use quorate_store_member::config::parse_duration;
use quorate_store_member::stop_requested;

use super::credentials::CredentialsArguments;
use super::{ClientOptions, report};
use crate::cli::{EXIT_DONE, EXIT_REFUSED, complain};
use crate::printing::{counted, rounded, say};

/// The switch may or may not have happened.
const EXIT_UNDECIDED: u8 = 4;
/// The switch has happened, and a client has changed etcd since, or may have.
const EXIT_STRAY: u8 = 5;
/// The pause between two lines about the same work.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The options for an etcd that runs.
#[derive(Debug, Args)]
#[command(next_help_heading = "From a running etcd")]
#[command(group(clap::ArgGroup::new("live").args(["follow", "switch"]).conflicts_with_all(STOPPED_ONLY)))]
pub(in crate::cli) struct LiveArguments {
    /// Fill the empty cluster at --endpoints from the etcd at SOURCE, and follow it until the switch.
    #[arg(long)]
    follow: bool,
    /// Fence etcd, compare the latest changes, and open the new cluster. Cut the clients off first.
    #[arg(long)]
    switch: bool,
    /// With --follow, check both clusters and change nothing. With --switch, stop before the fence.
    #[arg(long, requires = "live")]
    dry_run: bool,
    /// How long to report changes in etcd after the switch.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration, requires = "switch")]
    watch_for: Duration,
    /// Directory with room for a snapshot of etcd [default: TMPDIR, else /var/tmp].
    #[arg(long, value_name = "DIRECTORY", requires = "follow")]
    work_dir: Option<PathBuf>,
    /// User of etcd, as NAME or NAME:PASSWORD [default: --user].
    #[arg(long, value_name = "NAME", requires = "live")]
    source_user: Option<Password>,
    /// CA certificates that verify etcd [default: --cacert].
    #[arg(long, value_name = "FILE", requires = "live")]
    source_cacert: Option<PathBuf>,
    /// Client certificate for etcd [default: --cert].
    #[arg(long, value_name = "FILE", requires_all = ["live", "source_key"])]
    source_cert: Option<PathBuf>,
    /// Private key of --source-cert.
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
}

/// The options that create a data directory.
const STOPPED_ONLY: [&str; 10] = [
    "source_wal_dir",
    "source_version",
    "data_dir",
    "wal_dir",
    "name",
    "initial_cluster",
    "initial_cluster_token",
    "initial_advertise_peer_urls",
    "bump_revision",
    "skip_hash_check",
];

fn duration(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok_or("expected a duration such as 30s or 5m")
}

impl LiveArguments {
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.follow || self.switch
    }

    /// Runs the command for the etcd at these endpoints, and returns the exit status.
    pub(in crate::cli) fn run(
        self,
        source: &str,
        options: ClientOptions,
        before: ClientOptions,
    ) -> u8 {
        let lines = Lines::default();
        let show = |progress: Progress<'_>| lines.show(&progress);
        let migration = match self.migration(source, options, before, &show) {
            Ok(migration) => migration,
            Err(error) => return report(&error),
        };
        let done = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) if self.switch => runtime.block_on(self.switch(&migration)),
            Ok(runtime) => runtime.block_on(self.follow(&migration)),
            Err(error) => {
                return report(&quorate_etcd_client::ClientError::Io {
                    what: "cannot start the client",
                    error,
                });
            }
        };
        done.unwrap_or_else(|error| {
            complain("import", &error);
            if matches!(error, MigrationError::Undecided(_)) {
                EXIT_UNDECIDED
            } else {
                EXIT_REFUSED
            }
        })
    }

    fn migration<'a>(
        &self,
        source: &str,
        options: ClientOptions,
        before: ClientOptions,
        report: &'a dyn Fn(Progress<'_>),
    ) -> Result<Migration<'a>> {
        let (quorate, _) = options.connect(before)?;
        let own = quorate.tls_options().clone();
        let tls = ClientTlsOptions {
            trusted_ca_file: self.source_cacert.clone().or(own.trusted_ca_file),
            certificate: self.source_cert.clone().zip(self.source_key.clone()).or(own.certificate),
            ..own
        };
        let prefers_tls = tls != ClientTlsOptions::default();
        let endpoints = find_endpoints(
            Some(source),
            &Environment { variable: &|_| None, read: &|_| None, prefers_tls },
        )?;
        let user = CredentialsArguments::new(self.source_user.clone(), None).resolve(&|_| None)?;
        let etcd = Client::new(ClientConfig::default(), endpoints, &tls)?;
        let etcd = etcd.with_credentials(user.clone().or_else(|| quorate.credentials().cloned()));
        // Once the new cluster has etcd's users, it wants etcd's password.
        let as_source_user = user.map(|user| quorate.as_user(user)).transpose()?;
        let has_own_user = quorate.credentials().is_some() || as_source_user.is_none();
        let quorate = has_own_user.then_some(quorate).into_iter().chain(as_source_user).collect();
        // /tmp is often in memory.
        let temporary = std::env::var_os("TMPDIR").map_or_else(|| "/var/tmp".into(), PathBuf::from);
        Ok(Migration {
            etcd,
            quorate,
            work_directory: self.work_dir.clone().unwrap_or(temporary),
            report,
        })
    }

    async fn follow(&self, migration: &Migration<'_>) -> Result<u8, MigrationError> {
        if self.dry_run {
            let found = migration.rehearse().await?;
            say(format_args!(
                "etcd can be followed: revision {}, {}, {} with their history, {}, {}. Nothing was changed.\n",
                found.revision,
                counted(usize::try_from(found.keys).unwrap_or_default(), "key"),
                rounded(found.bytes),
                counted(found.leases, "lease"),
                counted(found.users, "user"),
            ));
            return Ok(EXIT_DONE);
        }
        tokio::select! {
            revision = migration.follow() => say(format_args!("The new cluster was opened at revision {}.\n", revision?)),
            _ = stop_requested() => say("Stopped. The new cluster stays closed; the same command continues.\n"),
        }
        Ok(EXIT_DONE)
    }

    async fn switch(&self, migration: &Migration<'_>) -> Result<u8, MigrationError> {
        if self.dry_run {
            say(match migration.rehearse_switch().await? {
                Prepared::Equal(at) => {
                    format!("Both clusters are equal at revision {at}. etcd was not fenced.\n")
                }
                Prepared::EqualAndFenced(at) => format!(
                    "Both clusters are equal at revision {at}. An unfinished switch has fenced etcd: finish \
                     it, or run `etcdctl alarm disarm` there.\n"
                ),
                Prepared::SwitchedBefore(at) => switched_before(at),
            });
            return Ok(EXIT_DONE);
        }
        let (began, mut stop) = (Instant::now(), std::pin::pin!(stop_requested()));
        let switched = migration.switch(async { _ = stop.as_mut().await }).await?;
        let (Switched::Now(revision) | Switched::Before(revision)) = switched;
        say(match switched {
            Switched::Now(_) => format!(
                "Switched at revision {revision} in {:.2?}. Send the clients to the new cluster now.\n",
                began.elapsed()
            ),
            Switched::Before(_) => switched_before(revision),
        });
        if self.watch_for.is_zero() {
            return Ok(EXIT_DONE);
        }
        say(format_args!(
            "etcd still accepts deletes, so this command runs for another {:?}.\n",
            self.watch_for
        ));
        let aftermath = tokio::select! {
            aftermath = migration.watch_etcd(revision, self.watch_for) => aftermath,
            _ = stop => return Ok(EXIT_DONE),
        };
        if aftermath.stray_changes > 0 {
            let changes = counted(aftermath.stray_changes, "change");
            complain(
                "import",
                format_args!(
                    "the new cluster lacks {changes}: repeat each there, and move that client"
                ),
            );
        } else if aftermath.unwatched.is_none() {
            say("No client has changed etcd since. You can stop it.\n");
            return Ok(EXIT_DONE);
        }
        if let Some(error) = &aftermath.unwatched {
            complain(
                "import",
                format_args!("switched, but later changes in etcd are unknown: {error}"),
            );
        }
        Ok(EXIT_STRAY)
    }
}

fn switched_before(revision: i64) -> String {
    format!(
        "The switch was made before, at revision {revision}. Clients belong on the new cluster.\n"
    )
}

/// Prints progress as lines, which suit a log as well as a terminal.
#[derive(Default)]
struct Lines {
    last: Cell<Option<(Work, Instant)>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Downloading,
    Copying,
    Comparing,
    Following,
}

impl Lines {
    fn show(&self, progress: &Progress<'_>) {
        let part =
            |&Bytes { done, total }| format!("{} of {}", rounded(done.min(total)), rounded(total));
        match progress {
            Progress::Downloading(bytes) => self.repeat(Work::Downloading, || format!("Receiving etcd's snapshot: {}", part(bytes))),
            Progress::Copying(bytes) => self.repeat(Work::Copying, || format!("Copying: {}", part(bytes))),
            Progress::Comparing => self.repeat(Work::Comparing, || "Comparing all data".to_owned()),
            Progress::Following { revision, lag, keys } => self.repeat(Work::Following, || {
                format!("Ready for the switch: revision {revision}, {lag} behind etcd, {keys} keys, no difference")
            }),
            Progress::Interrupted(error) => {
                self.last.set(None);
                complain("import", format_args!("{error}; continuing"));
            }
            Progress::Warning(warning) => complain("import", format_args!("warning: {warning}")),
            Progress::Fenced => say("Raised the alarm NOSPACE in etcd: it refuses puts and new leases.\n"),
            Progress::Unfenced => say("Removed the alarm: etcd accepts writes again. Let the clients use it.\n"),
            Progress::Watching => say("Watching etcd.\n"),
            Progress::Late(change) => {
                let (what, record) = match change {
                    LateChange::LeaseEnded(record) => ("the end of its lease deleted", record),
                    LateChange::Stray(record) if record.version == 0 => ("A CLIENT DELETED", record),
                    LateChange::Stray(record) => ("A CLIENT PUT", record),
                };
                say(format_args!("In etcd at revision {}, {what} \"{}\"\n", record.mod_revision, record.key.escape_ascii()));
            }
        }
    }

    /// Prints the first line about some work, and then one at intervals.
    fn repeat(&self, work: Work, line: impl FnOnce() -> String) {
        if self.last.get().is_none_or(|(last, at)| last != work || at.elapsed() >= LINE_INTERVAL) {
            self.last.set(Some((work, Instant::now())));
            say(format_args!("{}\n", line()));
        }
    }
}

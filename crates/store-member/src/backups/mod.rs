//! Backs the cluster up on a schedule. The leader writes one backup in each interval, reads it back, and
//! deletes expired ones. The target itself records what was done, so a new leader continues from there.
//! All members list the target, for their metrics.

mod catalog;
mod history;
mod series;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_api::etcd::own_backup;
use quorate_archive::{Archive, ArchiveError, Encryption, Entry, Upload};
use quorate_etcd_file::SnapshotCheck;
use quorate_net::identity::Incarnation;
use quorate_raft::{EntryId, Node, NodeId, Role};
use quorate_raft_founding::mark::Mark;
use quorate_store_service::Gate;
use quorate_store_service::metrics::BackupMetrics;
use sha2::{Digest, Sha256};
use thiserror::Error;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use self::catalog::{CHECKSUM, Catalog, ENCRYPTED, Expiry};
use self::history::{Author, History};
use self::series::{Beginning, Series};
use crate::config::{BackupOptions, Secrecy};

/// The longest time between two looks at the target, and so before a failed backup is repeated.
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// By how much the clocks of members may differ.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
/// Followers look this much later than the leader, so that they find its backup.
const FOLLOWER_DELAY: Duration = Duration::from_millis(500);

type Checksum = sha2::digest::Output<Sha256>;
type Pieces =
    mpsc::Receiver<Result<quorate_api::proto::etcdserverpb::SnapshotResponse, tonic::Status>>;

#[derive(Debug, Error)]
enum BackupError {
    #[error(transparent)]
    Target(#[from] ArchiveError),
    #[error("cannot read the store: {}", .0.message())]
    Store(#[from] tonic::Status),
    #[error("the backup was cut off")]
    Incomplete,
    #[error("{0} differs from what was written: check the target")]
    Differs(String),
    #[error(
        "the newest backup is encrypted, but this member has no --backup-recipients: give it the \
         public keys, or `none` for plain backups"
    )]
    NoRecipients,
    #[error("cannot confirm that this member is current: {0}")]
    Behind(String),
    #[error("a clone of this cluster writes to the series {0}, so the next attempt begins another")]
    Contested(String),
}

/// What a member does with a list of the target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// It may lag, and then misses its series for one round.
    Metrics,
    Writing,
}

struct Schedule {
    options: BackupOptions,
    gate: Arc<Gate>,
    own_disk: Incarnation,
    metrics: BackupMetrics,
    /// Reads the store, and waits for that when the member stops.
    member: Handle,
}

/// What the target has of this cluster.
struct ClusterBackups {
    series: Series,
    catalog: Catalog,
}

/// A runtime that does not wait for a file system that hangs.
struct Detached(Option<Runtime>);

impl Drop for Detached {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Runs until it is dropped. The work has a thread of its own, so it does not delay clients.
pub(super) async fn run(
    options: BackupOptions,
    gate: Gate,
    own_disk: Incarnation,
    metrics: BackupMetrics,
) {
    metrics.scheduled(options.interval);
    let schedule = Schedule {
        options,
        gate: Arc::new(gate),
        own_disk,
        metrics: metrics.clone(),
        member: Handle::current(),
    };
    let built =
        Builder::new_multi_thread().worker_threads(1).thread_name("backups").enable_all().build();
    metrics.attempted(&built);
    match built {
        Ok(runtime) => {
            let task = runtime.spawn(schedule.run());
            let _detached = Detached(Some(runtime));
            let _ = task.await;
        }
        Err(error) => tracing::error!(%error, "cannot start the thread for backups"),
    }
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn present_catalog(series: &Series, entries: &[Entry]) -> Catalog {
    Catalog::of(&series.name, entries, since_1970().as_secs(), CLOCK_SKEW_MAX)
}

impl Schedule {
    async fn run(self) {
        let (mut roles, target) =
            (self.gate.handle().role_changes(), self.options.location.to_string());
        loop {
            let leads = roles.borrow_and_update().role == Role::Leader;
            let outcome = match leads {
                true => self.back_up_if_due().await,
                false => {
                    self.metrics.set_held_by_split(false);
                    self.first_look(Purpose::Metrics).await.map(drop)
                }
            };
            self.metrics.attempted(&outcome);
            if let Err(error) = outcome {
                tracing::error!(%error, target, "the scheduled backup failed; the cluster keeps serving");
            }
            let interval = self.options.interval;
            let elapsed = since_1970().as_nanos() % interval.as_nanos();
            let left = interval - Duration::from_nanos_u128(elapsed);
            let pause =
                left.min(LOOK_INTERVAL_MAX) + if leads { Duration::ZERO } else { FOLLOWER_DELAY };
            let changed = roles.wait_for(|role| (role.role == Role::Leader) != leads);
            if timeout(pause, async { changed.await.is_err() }).await == Ok(true) {
                sleep(pause).await;
            }
        }
    }

    /// The numbers that mark this cluster's series: the incarnations of its members. The configuration
    /// has 0 until the leader records one.
    async fn disks(&self) -> Result<BTreeSet<u64>, BackupError> {
        let read = |core: &Node| {
            let members = core.configuration().members.clone();
            let own = core.id();
            let has_answered =
                |id: &NodeId| *id != own && matches!(core.silence(*id), Some((_, true)));
            let answered = Vec::from_iter(members.keys().copied().filter(has_answered));
            (members, answered)
        };
        let (mut members, answered) =
            self.gate.handle().inspect(read).await.ok_or(BackupError::Incomplete)?;
        members.retain(|_, member| member.incarnation != 0);
        let clone = self.possible_clone();
        self.metrics.set_unconfirmed(clone.is_some());
        let Some(mark) = clone else {
            return Ok(members
                .values()
                .map(|member| member.incarnation)
                .chain([self.own_disk.0])
                .collect());
        };
        // A clone has the incarnations of its original, but each member that runs has a new epoch. The
        // leader knows that epoch for certain once the member has answered it.
        let disks = answered
            .iter()
            .filter_map(|id| Some(Incarnation(members.get(id)?.incarnation).in_log().0));
        Ok(disks
            .map(|disk| disk ^ mark.epoch_of(disk).0)
            .chain([self.own_disk.0 ^ mark.epoch.0])
            .collect())
    }

    /// This member's mark, if the original of the cluster may still use the target.
    fn possible_clone(&self) -> Option<Mark> {
        self.gate.handle().mark()?.read(|mark| mark.is_unconfirmed.then(|| mark.clone()))
    }

    /// Call it after the list whose stamps it is to judge.
    async fn history(&self, purpose: Purpose) -> Result<History, BackupError> {
        let handle = self.gate.handle();
        if purpose == Purpose::Writing {
            // The member then has every entry that a leader of its cluster has stamped. A quorum has
            // also answered, so each leader of a possible clone marks a disk that the next one finds.
            handle.confirm_read().await.map_err(|error| BackupError::Behind(error.to_string()))?;
        }
        let read = |core: &Node| {
            let index = core.commit_index();
            core.term_at(index).map(|term| EntryId { term, index })
        };
        let committed = match (handle.inspect(read).await, purpose) {
            (Some(Some(committed)), _) => committed,
            (Some(None), Purpose::Metrics) => EntryId::default(),
            _ => return Err(BackupError::Incomplete),
        };
        let elections = handle.mark().map(|mark| mark.read(|mark| mark.elections.clone()));
        Ok(History { committed, elections: elections.unwrap_or_default() })
    }

    /// No work is at stake yet, so an outage is reported at once.
    async fn first_look(&self, purpose: Purpose) -> Result<ClusterBackups, BackupError> {
        let archive = self.options.archive.clone().with_patience(Duration::ZERO);
        let listing = self.look(&archive, purpose).await?;
        match self.options.secrecy {
            Secrecy::Unspecified if listing.catalog.is_newest_encrypted() => {
                Err(BackupError::NoRecipients)
            }
            _ => Ok(listing),
        }
    }

    async fn look(
        &self,
        archive: &Archive,
        purpose: Purpose,
    ) -> Result<ClusterBackups, BackupError> {
        let entries = archive.list().await?;
        let (history, disks) = (self.history(purpose).await?, self.disks().await?);
        let series = Series::of(self.gate.info().cluster_id, &disks, &history, &entries);
        let catalog = present_catalog(&series, &entries);
        if let Some(newest) = catalog.newest() {
            self.metrics.found(UNIX_EPOCH + Duration::from_secs(newest.made), newest.bytes);
        }
        Ok(ClusterBackups { series, catalog })
    }

    async fn back_up_if_due(&self) -> Result<(), BackupError> {
        let ClusterBackups { series, mut catalog } = self.first_look(Purpose::Writing).await?;
        self.update_marks(&series).await?;
        // A copy of etcd may be incomplete before the switch.
        let is_following = self.gate.wait_for_switch(Duration::ZERO).await.is_err();
        let makes_backup = catalog.is_due(self.options.interval) && !is_following;
        if makes_backup {
            self.back_up(&series).await?;
            catalog = self.look(&self.options.archive, Purpose::Writing).await?.catalog;
        }
        let Expiry { names, notes } =
            catalog.expired(self.options.retention, self.options.interval);
        self.metrics
            .set_held_by_split(notes.iter().any(|note| quorate_archive::Notes::is_split(note)));
        for note in notes.into_iter().filter(|_| makes_backup) {
            tracing::warn!(
                note,
                "keeps backups beyond --backup-keep; if no other cluster needs them, delete this \
                 file at the target"
            );
        }
        self.delete(names).await
    }

    /// A locked file stays until a later round, and does not hold up older ones.
    async fn delete(&self, names: Vec<&str>) -> Result<(), BackupError> {
        let (mut refusal, mut kept_backup) = (None, None);
        for name in names {
            // A backup counts as long as its checksum exists.
            if kept_backup == Some(name) {
                continue;
            }
            match self.options.archive.delete(name).await {
                Err(ArchiveError::Refused(cause)) => {
                    (refusal, kept_backup) = (Some(cause), name.strip_suffix(CHECKSUM));
                }
                outcome => outcome?,
            }
        }
        if let Some(error) = refusal {
            tracing::warn!(%error, "the bucket refuses to delete expired files of backups");
        }
        Ok(())
    }

    async fn update_marks(&self, series: &Series) -> Result<(), BackupError> {
        for mark in &series.missing_marks {
            self.options.archive.put(mark, bytes::Bytes::new()).await?;
        }
        let cause = match series.beginning {
            Beginning::None => None,
            Beginning::AfterOtherDisks if self.possible_clone().is_some() => Some(
                "all members were copied or moved. If the original cluster is gone for good, run \
                 `quorate copy confirm` on one member: its backups then expire",
            ),
            Beginning::AfterOtherDisks => Some(
                "the others are from a cluster with the same ID and other disks. If this cluster has \
                 lost its data, restore one of them",
            ),
            Beginning::AfterOtherHistory => Some(
                "the earlier one may have writes that this cluster lacks: it has a clone, or was \
                 rolled back or recovered. It no longer deletes the backups of that series",
            ),
        };
        if let Some(cause) = cause {
            tracing::warn!(series = series.name, "began a new series of backups, because {cause}");
        }
        let outdated = series.outdated_marks.iter().map(String::as_str).collect();
        self.delete(outdated).await
    }

    async fn back_up(&self, series: &Series) -> Result<(), BackupError> {
        let (archive, began) = (&self.options.archive, Instant::now());
        let made = since_1970().as_secs();
        let (encryption, ending) = match &self.options.secrecy {
            Secrecy::Encrypted(recipients) => (Some(recipients.begin()), ENCRYPTED),
            Secrecy::Unspecified | Secrecy::Plain => (None, ""),
        };
        let name = catalog::name(&series.name, made) + ending;
        let gate = Arc::clone(&self.gate);
        let pieces = self.member.spawn(async move { own_backup(&gate).await }).await;
        let mut pieces = pieces.map_err(|_stopped| BackupError::Incomplete)??;
        let first = pieces.recv().await.ok_or(BackupError::Incomplete)??;
        let bytes = first.remaining_bytes + first.blob.len() as u64;
        // The first piece has fixed the content, so the stamp covers all of it.
        self.stamp(series, made).await?;
        let mut upload = archive.create(&name, bytes).await?;
        let written = match write(first.blob, pieces, encryption, &mut upload).await {
            Ok(written) => upload.finish().await.map(|()| written)?,
            Err(error) => {
                upload.abort().await;
                return Err(error);
            }
        };
        let counts = self.confirm(series, &name, made, written).await;
        match &counts {
            Ok(true) => {
                tracing::info!(name, took = ?began.elapsed(), "wrote and verified a backup");
            }
            // Otherwise each attempt would leave a file. The next backup removes it if this fails too.
            Ok(false) | Err(_) => drop(archive.delete(&name).await),
        }
        counts.map(drop)
    }

    /// Claims the series for this cluster's history. A clone's backup is due in the same second, and
    /// would get the same name. But both look again after their stamps, so at least one gives way.
    /// The other pledges its retention for the backup of this time.
    async fn stamp(&self, series: &Series, made: u64) -> Result<(), BackupError> {
        let archive = &self.options.archive;
        if let Some(stamp) = self.history(Purpose::Writing).await?.stamp()
            && Some(stamp) != series.last_stamp
        {
            archive.put(&series::stamp_name(&series.name, stamp), bytes::Bytes::new()).await?;
        }
        let entries = archive.list().await?;
        let author = series::author(&series.name, &self.history(Purpose::Writing).await?, &entries);
        if author == Some(Author::OtherCluster) {
            return Err(BackupError::Contested(series.name.clone()));
        }
        let BackupOptions { retention, interval, .. } = self.options;
        let pledge = present_catalog(series, &entries).missing_pledge(made, retention, interval);
        if let Some(pledge) = pledge {
            archive.put(&pledge, bytes::Bytes::new()).await?;
        }
        Ok(())
    }

    /// Reads a backup back, and writes its checksum. Returns false if another leader has meanwhile made
    /// the backup of this interval.
    async fn confirm(
        &self,
        series: &Series,
        name: &str,
        made: u64,
        written: Checksum,
    ) -> Result<bool, BackupError> {
        let (archive, mut read) = (&self.options.archive, Sha256::new());
        archive.read(name, |bytes| read.update(bytes)).await?;
        if read.finalize() != written {
            return Err(BackupError::Differs(name.to_owned()));
        }
        if present_catalog(series, &archive.list().await?)
            .has_another_beside(made, self.options.interval)
        {
            return Ok(false);
        }
        // The format of `sha256sum --check`.
        let digits = hex::encode(written);
        archive.put(&[name, CHECKSUM].concat(), format!("{digits}  {name}\n").into()).await?;
        Ok(true)
    }
}

/// Writes all pieces, and returns the checksum of the file.
async fn write(
    first: bytes::Bytes,
    mut rest: Pieces,
    mut encryption: Option<Encryption>,
    upload: &mut Upload,
) -> Result<Checksum, BackupError> {
    let (mut file, mut check, mut next) = (Sha256::new(), SnapshotCheck::default(), Some(first));
    while let Some(piece) = next {
        check.add(&piece);
        let stored = encryption.as_mut().map(|encryption| encryption.push(&piece)).unwrap_or(piece);
        file.update(&stored);
        upload.write(stored).await?;
        next = rest.recv().await.transpose()?.map(|message| message.blob);
    }
    if let Some(end) = encryption.map(Encryption::finish) {
        file.update(&end);
        upload.write(end).await?;
    }
    if check.is_valid() { Ok(file.finalize()) } else { Err(BackupError::Incomplete) }
}

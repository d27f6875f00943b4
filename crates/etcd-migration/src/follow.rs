//! Follows etcd until the switch, through outages of either cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_store_machine::follow::Action;
use tokio::time::{Instant, sleep, timeout_at};

use crate::copy::Snapshot;
use crate::link::{Batch, Link, State};
use crate::{Migration, MigrationError, Progress, Result};

/// Revisions that a watch catches up with. etcd reads all of them again for each thousand that it
/// sends, so beyond this a snapshot costs it less.
pub(crate) const LAG_MAX: i64 = 20_000;
/// How long changes are gathered for one step.
const GATHER: Duration = Duration::from_millis(10);
/// The pause between two looks at leases, users and compaction.
const CHORES_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a failure doubles between these two. An outage may last, so attempts never end.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// What outlasts a connection.
#[derive(Default)]
struct Follower {
    /// The snapshot of an unfinished copy.
    snapshot: Option<Snapshot>,
    /// Whether both clusters have answered once. Before that, a failure is most likely a typing error.
    has_connected: bool,
    /// Whether this process has compared all keys. etcd may have been restored since an earlier one did.
    has_compared: bool,
    /// Whether a snapshot has just been copied, and not caught up with yet.
    is_catching_up: bool,
    copied_leases: BTreeSet<i64>,
    pause: Duration,
}

impl Migration<'_> {
    /// Fills the new cluster and keeps it current. Returns the revision of the switch.
    pub async fn follow(&self) -> Result<i64> {
        let (mut follower, mut lacked_user) = (Follower::default(), false);
        loop {
            let error = match follower.run(self).await {
                Ok(revision) => return Ok(revision),
                Err(error) => error,
            };
            // One new login helps if authentication has just been enabled.
            let may_log_in =
                error.lacks_user() && !(lacked_user && follower.pause > Duration::ZERO);
            lacked_user = error.lacks_user();
            if !follower.has_connected || !(error.passes() || may_log_in) {
                return Err(error);
            }
            (self.report)(Progress::Interrupted(&error));
            follower.pause = (follower.pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            sleep(follower.pause).await;
        }
    }
}

impl Follower {
    /// Follows on one pair of connections.
    async fn run(&mut self, migration: &Migration<'_>) -> Result<i64> {
        let (link, mut state) = Link::open(migration).await?;
        link.check_not_reverted(&state).await?;
        self.has_connected = true;
        if state.source == 0 {
            state = link.send(Action::Begin(())).await?;
        }
        match state {
            State { source: 0, .. } => return Err(MigrationError::NotEmpty),
            State { opened_at: revision @ 1.., .. } => return Ok(revision),
            _ => {}
        }
        let followed = self.follow(&link, state, migration).await;
        if let Err(MigrationError::Differs(_)) = followed {
            // After the switch, the clusters are bound to differ. Before it, this forbids it.
            if let opened_at @ 1.. = link.send(Action::Compared(0)).await?.opened_at {
                return Ok(opened_at);
            }
        }
        followed
    }

    async fn follow(
        &mut self,
        link: &Link<'_>,
        mut state: State,
        migration: &Migration<'_>,
    ) -> Result<i64> {
        let mut copied_through = None;
        if self.snapshot.is_none() && self.needs_snapshot(link, &state).await? {
            self.snapshot = Some(link.download(&migration.work_directory).await?);
        }
        if let Some(snapshot) = &mut self.snapshot {
            copied_through = Some(link.copy(snapshot, &state).await?);
            self.is_catching_up = true;
            state = link.state().await?;
        }
        // From here on, a failure needs a newer snapshot, if any.
        let copied = self.snapshot.take().zip(copied_through);
        let chores = async {
            self.compare(link, copied).await?;
            self.do_chores(link).await
        };
        tokio::select! {
            failed = link.follow_changes(state.revision) => match failed? {},
            switched = chores => switched,
        }
    }

    /// Compares the history in a snapshot that was just copied up to this revision, and all keys and users
    /// unless that history continues what this process has compared.
    async fn compare(
        &mut self,
        link: &Link<'_>,
        mut copied: Option<(Snapshot, i64)>,
    ) -> Result<()> {
        let state = link.state().await?;
        if let Some((snapshot, through)) = &mut copied {
            (link.report)(Progress::Comparing);
            self.has_compared &= state.compared >= snapshot.compacted.max(1);
            link.compare_history(snapshot, state.compared.max(state.compacted), *through).await?;
        }
        if self.has_compared {
            link.recheck(&state).await?;
        } else {
            (link.report)(Progress::Comparing);
            link.compare_users(&state).await?;
            link.compare_keys(link.state().await?.revision).await?;
            self.has_compared = true;
        }
        if let Some((_, through)) = copied {
            link.send(Action::Compared(through)).await?;
        }
        Ok(())
    }

    async fn needs_snapshot(&self, link: &Link<'_>, state: &State) -> Result<bool> {
        let is_far_behind = link.etcd.header().await?.revision - state.revision > LAG_MAX;
        Ok(state.compared == 0
            || (is_far_behind && !self.is_catching_up)
            // Some releases drop the tombstones of the compact revision itself, so a watch must begin
            // after it.
            || link.etcd.oldest_revision(state.revision).await? > state.revision
            || !link.has_current_users(state).await?)
    }

    /// Follows what a watch does not report, and compares the latest changes, until the switch.
    async fn do_chores(&mut self, link: &Link<'_>) -> Result<i64> {
        loop {
            let state = link.state().await?;
            if state.opened_at != 0 {
                return Ok(state.opened_at);
            }
            if !link.has_current_users(&state).await? {
                return Err(MigrationError::Outdated(
                    "the users have changed in etcd, and only a snapshot has them",
                ));
            }
            link.follow_leases(&mut self.copied_leases).await?;
            let state = link.follow_compaction(link.compare_latest(&state).await?).await?;
            let lag = (link.etcd.header().await?.revision - state.revision).max(0);
            if lag <= LAG_MAX {
                (self.is_catching_up, self.pause) = (false, Duration::ZERO);
            }
            if state.opened_at == 0 {
                (link.report)(Progress::Following {
                    revision: state.revision,
                    lag,
                    keys: state.keys,
                });
            }
            sleep(CHORES_PAUSE).await;
        }
    }
}

impl Link<'_> {
    async fn follow_changes(&self, mut after: i64) -> Result<!> {
        loop {
            self.forward(after, i64::MAX).await?;
            // The switch has sent these changes, or has opened the cluster.
            sleep(CHORES_PAUSE).await;
            after = self.state().await?.revision;
        }
    }

    /// Sends etcd's changes after one revision, at least up to another. Ends early if the new cluster
    /// does not take them.
    pub(crate) async fn forward(&self, after: i64, through: i64) -> Result<()> {
        let (mut changes, mut batch) =
            (self.etcd.changes_after(after).await?, Batch::new(after, 0));
        while batch.revision < through {
            let first = if through == i64::MAX {
                changes.next().await
            } else {
                changes.next_existing().await
            };
            first?.into_iter().for_each(|record| batch.add(record));
            let deadline = Instant::now() + GATHER;
            while !batch.is_full() && batch.revision < through {
                let Ok(next) = timeout_at(deadline, changes.next()).await else { break };
                next?.into_iter().for_each(|record| batch.add(record));
            }
            if !self.send_batch(&mut batch).await? {
                break;
            }
        }
        Ok(())
    }

    /// Compacts as etcd has, but nothing that is still to be compared.
    pub(crate) async fn follow_compaction(&self, state: State) -> Result<State> {
        match self.etcd.oldest_revision(state.compacted).await?.min(state.compared) {
            oldest if oldest > state.compacted => self.send(Action::Compact(oldest)).await,
            _ => Ok(state),
        }
    }
}

//! Transaction IDs, and a bound below which a snapshot sees every committed transaction.
//!
//! An outbox stamps each row with `pg_current_xact_id()`, and its reader follows those IDs. But
//! transactions do not commit in the order of their IDs. So the reader takes only the rows below
//! `pg_snapshot_xmin(pg_current_snapshot())`, the *bound*, and needs this guarantee:
//!
//! **A transaction with an ID below the bound has ended. If it has committed, the statement's snapshot
//! sees its rows. No transaction gets such an ID later.**
//!
//! An ID is a timestamp. Each node lists its open IDs and its recently committed IDs in memory.
//! For a snapshot S, the reader asks each node that was a [member](crate::schema) at S for its lowest ID
//! that is open, or has committed after S. The bound is the lowest of S and all answers.
//!
//! For example, node 2 draws the ID 100, the reader takes the snapshot 110, and the writer commits at 120
//! before the question arrives. The ID is no longer open, but the snapshot lacks its rows. So node 2 still
//! answers 100.
//!
//! # Why that is safe
//!
//! Take a transaction with an ID below the bound, and so below S. Timestamps follow real time, so it has
//! requested its ID before the reader got S. It had an epoch by then, which is in one of these states at S:
//!
//! - **It is a member.** Its node lists a request before it sends it, and answers only after all earlier
//!   requests have ended. So the answer covers the ID. The ID stays open until the outcome is certain,
//!   also after the client has got 40003. If the node does not learn the timestamp of a commit, it draws a
//!   later one in its place.
//! - **It has departed.** No node can answer for it. The reader bans it, draws a timestamp, and accepts
//!   only snapshots from that timestamp on. A banned epoch can commit only below them. If such a commit is
//!   still undecided, a read of its rows waits for the outcome, or aborts it.
//! - **The head no longer lists it.** Then all ranges had banned it before S, or it had resigned after the
//!   outcome of its last write.
//!
//! A member that is silent or has restarted gets expelled, as by DDL. Its commits around S are then
//! unknown, so S has no bound, and the statement fails with 40001. A lower number would be safe too, but
//! readers that store the bound as their position would go back. A statement fences the nodes that it
//! knows to be gone before it takes its snapshot, so that error needs a failure in between.
//!
//! Clocks only decide when a member is expelled. A [writer](crate::writers) without an ID has a stand-in,
//! which counts like an ID.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use quorate_range_placement::{NodeNumber, Timestamp};
use quorate_range_txn::{self as txn, Epoch, Isolation, Pass};
use quorate_sql_resources::on_demand;

use crate::errors::{self, Attempt};
use crate::format::keys;
use crate::message::{Answer, MemberQuestion};
use crate::rows::RowAccess;
use crate::schema::{BanScope, Head};
use crate::sessions::lock;
use crate::store::Shared;
use crate::writers::Cohort;

/// The commits that a node remembers. A snapshot from before the oldest has no bound.
const COMMITS_MAX: usize = 1 << 15;
/// Milliseconds between two looks at the requests for IDs that an answer waits for.
const DRAW_POLL_MS: u64 = 1;
/// Milliseconds between two attempts to draw the timestamp that follows a commit.
const RETRY_MS: u64 = 100;

/// What a node knows about its IDs, and about the epochs that it has fenced.
#[derive(Default)]
pub(crate) struct IdRegister {
    /// By the order of their requests.
    open: BTreeMap<u64, OpenId>,
    /// New writers join it.
    present_cohort: Arc<Cohort>,
    /// The earlier cohorts that had an open writer at the last look.
    open_cohorts: Vec<Arc<Cohort>>,
    /// Oldest first. An ended cohort counts as one commit.
    commits: VecDeque<Commit>,
    /// No commit that has left the list is later.
    forgotten_until: Timestamp,
    fences: BTreeMap<NodeNumber, Fence>,
}

struct OpenId {
    epoch: Epoch,
    /// `None` until the timestamp arrives.
    id: Option<Timestamp>,
    /// Whether its transaction has begun to commit.
    may_have_committed: bool,
}

struct Commit {
    epoch: Epoch,
    id: Timestamp,
    /// Every snapshot from this timestamp on sees it.
    visible_from: Timestamp,
}

/// No snapshot from a timestamp on misses a commit of this epoch, or of an earlier epoch of its node.
struct Fence {
    epoch: Epoch,
    since: Timestamp,
}

impl IdRegister {
    fn close(&mut self, number: u64, committed_by: Option<Timestamp>) {
        if let Some(OpenId { epoch, id: Some(id), .. }) = self.open.remove(&number)
            && let Some(visible_from) = committed_by
        {
            self.remember(Commit { epoch, id, visible_from });
        }
    }

    fn remember(&mut self, commit: Commit) {
        self.commits.push_back(commit);
        if self.commits.len() > COMMITS_MAX
            && let Some(oldest) = self.commits.pop_front()
        {
            self.forgotten_until = self.forgotten_until.max(oldest.visible_from);
        }
    }

    pub(crate) fn present_cohort(&self) -> Arc<Cohort> {
        Arc::clone(&self.present_cohort)
    }

    /// Takes a timestamp that the node has seen, so that new writers hold back only recent IDs.
    pub(crate) fn follow(&mut self, seen: Timestamp) {
        if seen > self.present_cohort.stand_in {
            self.begin_cohort(self.present_cohort.epoch, seen);
        }
    }

    /// The stand-in never falls.
    pub(crate) fn begin_cohort(&mut self, epoch: Epoch, seen: Timestamp) {
        let stand_in = seen.max(self.present_cohort.stand_in);
        let new = Arc::new(Cohort { epoch, stand_in, ..Cohort::default() });
        let mut earlier = std::mem::take(&mut self.open_cohorts);
        earlier.push(std::mem::replace(&mut self.present_cohort, new));
        for cohort in earlier {
            match Arc::try_unwrap(cohort) {
                Ok(Cohort { epoch, stand_in: id, visible_from }) => {
                    let visible_from = Timestamp(visible_from.load(Ordering::Relaxed));
                    if visible_from > Timestamp::ZERO {
                        self.remember(Commit { epoch, id, visible_from });
                    }
                }
                Err(open) => self.open_cohorts.push(open),
            }
        }
    }

    /// Leaves out the IDs of earlier epochs, which readers have already passed.
    fn bound(&mut self, epoch: Epoch, snapshot: Timestamp) -> Option<Timestamp> {
        self.begin_cohort(self.present_cohort.epoch, snapshot);
        let cohorts = self.open_cohorts.iter().filter(|cohort| cohort.epoch == epoch);
        let open = self.open.values().filter(|open| open.epoch == epoch).filter_map(|open| open.id);
        let open = open.chain(cohorts.map(|cohort| cohort.stand_in));
        let is_unseen = |commit: &&Commit| commit.epoch == epoch && commit.visible_from > snapshot;
        let unseen = self.commits.iter().filter(is_unseen).map(|commit| commit.id);
        (self.forgotten_until <= snapshot).then(|| open.chain(unseen).fold(snapshot, Ord::min))
    }

    fn fenced_since(&self, pass: Pass) -> Option<Timestamp> {
        let fence = self.fences.get(&pass.node)?;
        (fence.epoch >= pass.epoch).then_some(fence.since)
    }
}

/// Keeps an ID open. It must last until its transaction has committed, or never will.
pub(crate) struct IdGuard {
    shared: Arc<Shared>,
    number: u64,
}

impl IdGuard {
    /// Follows a commit that has succeeded.
    pub(crate) fn close(&self, committed_at: Option<Timestamp>) {
        lock(&self.shared.ids).close(self.number, committed_at);
    }
}

impl Drop for IdGuard {
    fn drop(&mut self) {
        let (shared, number) = (Arc::clone(&self.shared), self.number);
        let mut ids = lock(&self.shared.ids);
        if !ids.open.get(&number).is_some_and(|open| open.may_have_committed) {
            return ids.close(number, None);
        }
        drop(ids);
        self.shared.node.runtime().spawn(Box::pin(async move {
            let now = timestamp_after_commit(&shared).await;
            lock(&shared.ids).close(number, Some(now));
        }));
    }
}

/// For a commit without an answer. Once its outcome is final, any new timestamp follows it.
pub(crate) async fn timestamp_after_commit(shared: &Shared) -> Timestamp {
    loop {
        match new_timestamp(shared).await {
            Ok(now) => return now,
            Err(_) => shared.sleep(RETRY_MS).await,
        }
    }
}

/// The ID of one transaction, and the bound of its latest snapshot.
#[derive(Default)]
pub(crate) struct OwnId {
    id: Option<Timestamp>,
    guard: Option<Arc<IdGuard>>,
    bound: Option<KnownBound>,
}

on_demand!(OwnId);

#[derive(Clone, Copy)]
struct KnownBound {
    snapshot: Timestamp,
    bound: Timestamp,
}

impl OwnId {
    pub(crate) fn if_drawn(&self) -> Option<Timestamp> {
        self.id
    }

    /// The transaction must have its epoch, unless it only reads the past.
    pub(crate) async fn draw(&mut self, access: &RowAccess) -> Attempt<Timestamp> {
        if let Some(id) = self.id {
            return Ok(id);
        }
        let (shared, epoch) = (&access.shared, access.epoch());
        let guard = IdGuard { shared: Arc::clone(shared), number: shared.new_number() };
        let entry = |id| OpenId { epoch, id, may_have_committed: false };
        lock(&shared.ids).open.insert(guard.number, entry(None));
        let id = new_timestamp(shared).await?;
        lock(&shared.ids).open.insert(guard.number, entry(Some(id)));
        (self.id, self.guard) = (Some(id), Some(Arc::new(guard)));
        Ok(id)
    }

    /// Comes just before the commit.
    pub(crate) fn guard_for_commit(&mut self) -> Option<Arc<IdGuard>> {
        let guard = self.guard.take()?;
        lock(&guard.shared.ids).open.entry(guard.number).and_modify(|open| {
            open.may_have_committed = true;
        });
        Some(guard)
    }

    /// The bound of the open statement's snapshot.
    pub(crate) async fn bound(&mut self, access: &mut RowAccess) -> Attempt<Timestamp> {
        let snapshot = access.inner.snapshot().await?;
        if let Some(known) = self.bound.filter(|known| known.snapshot == snapshot) {
            return Ok(known.bound);
        }
        access.count_side_trip();
        let bound = bound_at(&access.shared, snapshot).await?;
        self.bound = Some(KnownBound { snapshot, bound });
        Ok(bound)
    }
}

async fn bound_at(shared: &Shared, snapshot: Timestamp) -> Attempt<Timestamp> {
    let mut reader = shared.node.transactions().begin_at(snapshot).await?;
    let head = Head::of(reader.get(keys::head()).await?)?;
    let no_bound = |detail: &str| {
        errors::not_serializable("an unknown set of open transactions", detail.to_owned()).into()
    };
    let is_fenced =
        |pass: &Pass| lock(&shared.ids).fenced_since(*pass).is_some_and(|since| since <= snapshot);
    if !head.departed.iter().all(is_fenced) {
        fence(shared, &head.departed).await?;
        return Err(no_bound("A node has failed before the snapshot, and was fenced only later."));
    }
    let ask = |member| shared.ask_member(member, MemberQuestion::IdBound(snapshot));
    let mut bound = snapshot;
    for answer in join_all(head.members.into_iter().map(ask)).await {
        match answer? {
            Some(Answer::IdBound(Some(lowest))) => bound = bound.min(lowest),
            Some(_) => return Err(no_bound("Too many transactions have followed the snapshot.")),
            None => return Err(no_bound("A node has failed or stopped since the snapshot.")),
        }
    }
    Ok(bound)
}

/// A member's answer. `None` if the snapshot is too old.
pub(crate) async fn member_bound(
    shared: &Shared,
    epoch: Epoch,
    snapshot: Timestamp,
) -> Option<Timestamp> {
    // A request that is under way may get an ID below the snapshot. Later requests cannot.
    let asked = shared.new_number();
    while lock(&shared.ids).open.range(..asked).any(|(_, open)| open.id.is_none()) {
        shared.sleep(DRAW_POLL_MS).await;
    }
    lock(&shared.ids).bound(epoch, snapshot)
}

/// Expels the members that seem to be gone, and fences all former ones. Later snapshots then have a bound.
pub(crate) async fn fence_lost_members(shared: &Shared) -> Attempt {
    let mut head = shared.refresh().await?;
    let mut silent = head.members.clone();
    silent.retain(|member| {
        member.process != shared.node.process()
            && shared.node.peer(member.process.node) != Some(member.process)
    });
    if !silent.is_empty() {
        let ask = |member| shared.ask_member(member, MemberQuestion::Requests);
        for answer in join_all(silent.into_iter().map(ask)).await {
            answer?;
        }
        head = shared.refresh().await?;
    }
    fence(shared, &head.departed).await
}

/// Afterwards, every new snapshot sees all that these former members will ever commit.
pub(crate) async fn fence(shared: &Shared, departed: &[Pass]) -> Attempt {
    let mut passes = departed.to_vec();
    passes.retain(|pass| lock(&shared.ids).fenced_since(*pass).is_none());
    if passes.is_empty() {
        return Ok(());
    }
    // This scope has no storage, so the ban only refuses timestamps, and needs no range of data.
    shared.ban(&passes, &BanScope::default()).await?;
    let since = new_timestamp(shared).await?;
    let mut ids = lock(&shared.ids);
    for pass in passes {
        if ids.fenced_since(pass).is_none() {
            ids.fences.insert(pass.node, Fence { epoch: pass.epoch, since });
        }
    }
    Ok(())
}

async fn new_timestamp(shared: &Shared) -> Result<Timestamp, txn::Error> {
    shared.node.transactions().begin(Isolation::ReadCommitted).snapshot().await
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: Epoch = Epoch(7);

    fn commit(ids: &mut IdRegister, id: u64, at: u64) {
        let open = OpenId { epoch: EPOCH, id: Some(Timestamp(id)), may_have_committed: true };
        ids.open.insert(id, open);
        ids.close(id, Some(Timestamp(at)));
    }

    #[test]
    fn a_commit_holds_back_only_earlier_snapshots_of_its_epoch() {
        let mut ids = IdRegister::default();
        commit(&mut ids, 100, 120);
        assert_eq!(ids.bound(EPOCH, Timestamp(110)), Some(Timestamp(100)));
        assert_eq!(ids.bound(EPOCH, Timestamp(130)), Some(Timestamp(130)));
        assert_eq!(ids.bound(Epoch(8), Timestamp(110)), Some(Timestamp(110)));
    }

    #[test]
    fn a_later_writer_neither_takes_the_bound_back_nor_inherits_an_old_stand_in() {
        let mut ids = IdRegister::default();
        ids.begin_cohort(EPOCH, Timestamp(100));
        let first = ids.present_cohort();
        assert_eq!(ids.bound(EPOCH, Timestamp(110)), Some(Timestamp(100)));
        let second = ids.present_cohort();
        first.visible_from.store(125, Ordering::Relaxed);
        drop(first);
        assert_eq!(ids.bound(EPOCH, Timestamp(120)), Some(Timestamp(100)));
        assert_eq!(ids.bound(EPOCH, Timestamp(130)), Some(Timestamp(110)));
        drop(second);
        assert_eq!(ids.bound(EPOCH, Timestamp(140)), Some(Timestamp(140)));
        // A reader with an old snapshot does not lower the next stand-in.
        assert_eq!(ids.bound(EPOCH, Timestamp(135)), Some(Timestamp(135)));
        let _third = ids.present_cohort();
        assert_eq!(ids.bound(EPOCH, Timestamp(150)), Some(Timestamp(140)));
    }

    #[test]
    fn a_snapshot_before_a_forgotten_commit_has_no_bound() {
        let mut ids = IdRegister::default();
        (0..=COMMITS_MAX as u64).for_each(|step| commit(&mut ids, 100 + step, 120 + step));
        assert_eq!(ids.bound(EPOCH, Timestamp(119)), None);
        assert_eq!(ids.bound(EPOCH, Timestamp(120)), Some(Timestamp(101)));
    }
}

//! Takes a table lock, through waits, timeouts and deadlocks.

use futures_util::future::try_join_all;
use quorate_range_txn::{Edges, Error, Transaction};
use quorate_sql_schema::{Catalog, TableLock, Wait};
use quorate_sql_types::{Oid, Result, SqlState};

use super::{HeldLocks, Request, RequestId, Turn};
use crate::SqlTransaction;
use crate::errors::{self, Attempt};
use crate::message::{Answer, MemberQuestion};
use crate::schema::{BanScope, Member};
use crate::store::Shared;
use crate::transaction::epoch_of;

/// Milliseconds after which a waiter first searches for a deadlock.
const PROBE_MS_MIN: u64 = 25;
/// That interval doubles up to this.
const PROBE_MS_MAX: u64 = 400;
/// Milliseconds for which later statements rely on the barriers of an earlier one. That is less than
/// the silence after which DDL bans a node.
const BARRIER_REUSE_MS: u64 = 500;
/// How often a request for two groups of locks steps back. Steady traffic on both could starve it.
const RETREATS_MAX: usize = 5;

enum Outcome {
    Granted,
    TimedOut,
    Deadlock,
    /// A transaction that this request waits for is queued behind a request that can step back.
    InTheWay,
}

/// Whether one mode makes another needless.
pub(crate) fn covers(held: TableLock, wanted: TableLock) -> bool {
    held == wanted || (held > wanted && held != TableLock::Share)
}

impl SqlTransaction {
    /// Locks a relation or a database until the transaction ends, and brings the catalog up to date.
    /// The object may be gone by then.
    ///
    /// # Errors
    /// 55P03 and 40P01.
    pub async fn lock_object(&mut self, object: Oid, mode: TableLock, wait: Wait) -> Result<()> {
        if self.reads_past() && mode == TableLock::AccessShare {
            return Ok(());
        }
        let locking = async {
            self.enter().await?;
            let is_new = self.acquire(object, mode, wait).await?;
            // The holder of a weak lock may have created a view, and freed the lock before this node
            // learned of that.
            if is_new && !mode.is_weak() { self.confirm().await } else { self.catch_up() }
        };
        locking.await.map_err(|fault| self.explain(fault))
    }

    /// Takes two groups of locks that other transactions take in either order. It waits for one group,
    /// and only tries the other. If that is busy, it frees both and exchanges their roles. Only its last
    /// attempt waits for both.
    ///
    /// # Errors
    /// 55P03 and 40P01.
    pub async fn lock_in_either_order<'a>(
        &mut self,
        mut first: &'a [(Oid, TableLock)],
        mut second: &'a [(Oid, TableLock)],
    ) -> Result<()> {
        let count = self.locks.count();
        for _ in 0..RETREATS_MAX {
            self.lock_each(first, Wait::Block).await?;
            match self.lock_each(second, Wait::NoWait).await {
                Err(error) if error.code == SqlState::LOCK_NOT_AVAILABLE => {}
                outcome => return outcome,
            }
            self.locks.truncate(count);
            std::mem::swap(&mut first, &mut second);
        }
        self.lock_each(first, Wait::Block).await?;
        self.lock_each(second, Wait::Block).await
    }

    async fn lock_each(&mut self, locks: &[(Oid, TableLock)], wait: Wait) -> Result<()> {
        for &(object, mode) in locks {
            self.lock_object(object, mode, wait).await?;
        }
        Ok(())
    }

    /// Waits until each transaction whose lock on the table conflicts with this mode knows the catalog
    /// of this moment. That makes no other transaction wait. The caller must exclude strong holders.
    ///
    /// # Errors
    /// 55P03 and 40P01.
    pub async fn outwait_holders(&mut self, table: Oid, mode: TableLock) -> Result<()> {
        self.draft.refuse_rehearsal()?;
        self.confirm_catalog().await?;
        let observes = Some(self.catalog().version().committed);
        let request = Request { observes, ..self.locks.request(&self.access.inner, table, mode) };
        let count = self.locks.count();
        self.locks.add(request.clone());
        let waited = self
            .locks
            .wait_for(&mut self.access.inner, &self.draft.catalog, request, Wait::Block)
            .await;
        self.locks.truncate(count);
        waited.map_err(|fault| self.explain(fault))
    }

    /// Returns whether the lock is new. The node then has the changes of earlier strong holders.
    pub(crate) async fn acquire(
        &mut self,
        object: Oid,
        mode: TableLock,
        wait: Wait,
    ) -> Attempt<bool> {
        // This precedes the statement's first `nextval`.
        if mode == TableLock::RowExclusive && self.drawn_id().is_none() {
            self.locks.writer.enlist(&self.access.shared);
        }
        if self.has_lock(object, mode) {
            return Ok(false);
        }
        if let Some(needs) = self.draft.needs() {
            needs.locks.push((object, mode));
            return Ok(false);
        }
        // A banned node grants locks that it should not. The next read must notice the ban.
        self.access.inner.forget_barriers();
        let request = self.locks.request(&self.access.inner, object, mode);
        if !self.locks.add(request.clone()) {
            Box::pin(self.locks.wait_for(
                &mut self.access.inner,
                &self.draft.catalog,
                request,
                wait,
            ))
            .await?;
        }
        Ok(true)
    }

    /// The rows of a snapshot stay right. But a node that is cut off learns of a REVOKE only from its
    /// ban, and its own replicas would serve the snapshot for ever.
    pub(crate) fn forget_old_barriers(&mut self) {
        let now_ms = self.access.shared.now_ms();
        if now_ms >= self.barriers_due_ms {
            self.access.inner.forget_barriers();
            self.barriers_due_ms = now_ms + BARRIER_REUSE_MS;
        }
    }

    /// Whether it has this lock or a stronger one, or needs none.
    pub(crate) fn has_lock(&self, object: Oid, mode: TableLock) -> bool {
        let covers = |held| covers(held, mode);
        self.locks.modes(object).any(covers)
            || self.shared_locks.as_ref().is_some_and(|locks| locks.modes(object).any(covers))
            || self.draft.has_created_object(object)
    }
}

impl Shared {
    /// Returns the members that must grant the request. No earlier member can defeat it any more.
    async fn ban_for(&self, request: &Request) -> Attempt<Vec<Member>> {
        let head = self.refresh().await?;
        self.ban_departed(&head, |catalog| BanScope::of_locks(catalog, [request.id.object]))
            .await?;
        Ok(head.members)
    }

    /// Returns the members that have not granted the request.
    async fn ask_for_lock(
        &self,
        request: &Request,
        members: &[Member],
        wait_ms: u64,
    ) -> Attempt<Vec<Member>> {
        // The first member orders the strong requests. Otherwise two could each get some members.
        let Some((first, others)) = members.split_first() else { return Ok(Vec::new()) };
        let mut turns = vec![self.turn_at(*first, request, wait_ms).await?];
        if turns[0] == Turn::Behind {
            return Ok(members.to_vec());
        }
        turns.extend(
            try_join_all(others.iter().map(|member| self.turn_at(*member, request, wait_ms)))
                .await?,
        );
        let waiting = members.iter().zip(turns).filter(|(_, turn)| *turn != Turn::Granted);
        Ok(waiting.map(|(member, _)| *member).collect())
    }

    async fn turn_at(&self, member: Member, request: &Request, wait_ms: u64) -> Attempt<Turn> {
        let question = MemberQuestion::Lock { request: request.clone(), wait_ms };
        match self.ask_member(member, question).await? {
            Some(Answer::Turn(turn)) => Ok(turn),
            Some(_) => Err(Error::Protocol.into()),
            None => Box::pin(self.ban_for(request)).await.map(|_| Turn::Granted),
        }
    }
}

impl HeldLocks {
    pub(crate) fn request(
        &self,
        transaction: &Transaction,
        object: Oid,
        mode: TableLock,
    ) -> Request {
        let id = RequestId { object, owner: transaction.id(), number: self.shared.new_number() };
        Request {
            id,
            epoch: epoch_of(transaction),
            mode,
            held: self.modes(object).collect(),
            observes: None,
        }
    }

    async fn wait_for(
        &mut self,
        transaction: &mut Transaction,
        catalog: &Catalog,
        mut request: Request,
        wait: Wait,
    ) -> Attempt {
        assert_eq!(self.newest(), Some(request.id), "a wait is for the newest request");
        let timeout_ms = if wait == Wait::Block { transaction.lock_timeout_ms() } else { Some(0) };
        let deadline_ms = self.shared.now_ms().saturating_add(timeout_ms.unwrap_or(u64::MAX));
        let name = match catalog.relation(request.id.object) {
            Some(relation) => format!("relation \"{}\"", relation.name()),
            None => "a database".to_owned(),
        };
        loop {
            match self.collect_grants(transaction, &request, deadline_ms).await? {
                Outcome::Granted => break,
                Outcome::TimedOut if wait == Wait::Block => {
                    return Err(errors::lock_timeout(&name).into());
                }
                Outcome::TimedOut => return Err(errors::not_available(&name).into()),
                Outcome::Deadlock => return Err(errors::deadlock(&name).into()),
                // A new request starts at the end of the queues, and lets the others pass.
                Outcome::InTheWay => {
                    self.truncate(self.count() - 1);
                    request.id.number = self.shared.new_number();
                    self.add(request.clone());
                }
            }
        }
        self.grant_after(self.count() - 1);
        Ok(())
    }

    async fn collect_grants(
        &self,
        transaction: &mut Transaction,
        request: &Request,
        deadline_ms: u64,
    ) -> Attempt<Outcome> {
        let is_weak = request.mode.is_weak();
        assert!(
            is_weak || self.shared.state().own_requests.contains_key(&request.id),
            "a strong request is listed before the head is read"
        );

        // A weak request waits only in this node's table.
        let mut members =
            if is_weak { vec![request.member()] } else { self.shared.ban_for(request).await? };
        let mut wait = transaction.begin_wait(&request.id.object.to_be_bytes()).await?;
        let mut probe_ms = PROBE_MS_MIN;
        let mut is_victim = false;
        loop {
            // A wait ends only after a last attempt, which shows that the lock is still taken.
            let left_ms =
                if is_victim { 0 } else { deadline_ms.saturating_sub(self.shared.now_ms()) };
            members = self.shared.ask_for_lock(request, &members, probe_ms.min(left_ms)).await?;
            self.shared.state().check_epoch(transaction)?;
            if members.is_empty() {
                return Ok(Outcome::Granted);
            }
            if left_ms == 0 {
                return Ok(if is_victim { Outcome::Deadlock } else { Outcome::TimedOut });
            }

            // Some members still have conflicting holders. Before the next attempt, search for a
            // deadlock.
            wait.set_nodes(members.iter().map(|member| member.process.node));
            is_victim = wait.finds_cycle(Edges::Firm).await;
            // The victim of a firm cycle gets time to find it, which needs this request in place.
            if !is_victim
                && !is_weak
                && probe_ms == PROBE_MS_MAX
                && wait.finds_cycle(Edges::All).await
            {
                return Ok(Outcome::InTheWay);
            }
            probe_ms = (2 * probe_ms).min(PROBE_MS_MAX);
        }
    }
}

//! Decides which nodes may trust their cached catalog.
//!
//! DDL takes its locks on every member. If a member does not answer, DDL expels it, and
//! [bans](super::bans) its pass. So each node either knows the lock, or can neither commit nor read what
//! the lock protects. A wrong suspicion costs that node its open transactions, and it joins again.
//!
//! A ban writes to ranges. So before a planned stop, a node resigns, which needs none.
//!
//! The head lists the *members*, each with a unique *epoch*. Every transaction carries its node's epoch
//! as a fencing token, the *pass*. For example, node 3 has epoch 8, and is paused while node 1 runs
//! CREATE INDEX. After a second without an answer, node 1 removes it from the head, bans epoch 8, and
//! builds the index. Node 3 wakes up, and its commit is refused. It then joins with a new epoch.
//!
//! | event | steps |
//! |---|---|
//! | DDL takes a strong lock | List the request, read the head, ban former members, ask each member. |
//! | A member is silent for a second | The node that asks expels it. Other members free its locks. |
//! | A node starts, or was expelled | Enter the head, copy all listed requests, load the catalog. |
//! | A node stops as planned | Refuse new locks, wait until none is held, leave the head. |
//! | A node leaves the cluster | The leader of the system range expels and bans it. |
//!
//! DDL and a joining node cannot miss each other, since each publishes itself before it looks for the
//! other.
//!
//! Why not keep a version of each table in its ranges? Each change would then write to all those
//! ranges, each request would name versions, and DDL would have to find all tables that a view, a name
//! or a right affects. A ban is one number for each node, and covers every kind of change.

use std::sync::Arc;

use quorate_range_cluster::Sickness;
use quorate_range_txn::{Epoch, LockMode};
use quorate_sql_schema::{Catalog, oids};
use quorate_sql_types::{Result, SqlError, SqlState};

use super::recovery::repair_catalog;
use super::{Head, Member};
use crate::Store;
use crate::errors::{Attempt, Fault};
use crate::message::{Answer, MemberQuestion, Question};
use crate::sequences::raise_oid_counter;
use crate::sessions::lock;
use crate::store::{Shared, State};
use crate::writer_numbers::refuse_former_counter;

/// Milliseconds that a statement waits for its node to join.
const JOIN_TIMEOUT_MS: u64 = 5000;
/// Milliseconds without an answer after which a member is expelled.
const SILENCE_MS: u64 = 1000;
/// Milliseconds between two attempts.
const RETRY_MS: u64 = 20;
/// Milliseconds between two looks at the node's own membership.
const WATCH_MS: u64 = 100;
/// Milliseconds between two looks for nodes that have left.
const RETIREMENT_MS: u64 = 1000;

impl Store {
    /// Gives up the membership for good, so that no DDL has to wait for this node, or to ban it. Waits
    /// for the end of its sessions. If that fails or is dropped, the node is later banned as usual.
    pub async fn resign(&self) {
        let shared = &self.shared;
        // Step 1: from here on, the check after each new table lock fails.
        let epoch = {
            let mut state = shared.state();
            state.has_resigned = true;
            state.serving.take()
        };
        let Some(epoch) = epoch else { return };
        lock(&shared.tickets).give_up();

        // Step 2: a transaction keeps its table locks and advisory locks until its outcome is certain. So
        // afterwards, the node would grant any lock, now and for ever.
        while shared.has_locks() {
            shared.sleep(RETRY_MS).await;
        }

        // Step 3: the members no longer need to ask.
        let mut transaction = shared.side_transaction();
        if let Ok(mut head) = Head::lock(&mut transaction, LockMode::Update).await {
            head.members.retain(|member| member.epoch != epoch);
            let _ = head.commit(transaction).await;
        }
    }
}

impl Shared {
    fn has_locks(&self) -> bool {
        let has_advisory_locks = !lock(&self.tickets).is_empty();
        let state = self.state();
        has_advisory_locks
            || !state.own_requests.is_empty()
            || state.locks.weak_requests().next().is_some()
    }

    pub(crate) async fn stay_member(self: Arc<Self>) {
        loop {
            if self.has_vouch_to_report() {
                self.state().serving = None;
            }
            let has_to_join = {
                let state = self.state();
                state.serving.is_none() && !state.has_resigned
            };
            if has_to_join {
                let failure = self.join().await.err().map(|fault| fault.explain(&self.built_in));
                self.state().join_failure = failure;
            }
            // Peers are about to take its advisory locks.
            if matches!(self.node.sickness(), Some(Sickness::Withdrawn(_))) {
                lock(&self.tickets).give_up();
            }
            lock(&self.ids).follow(self.node.latest_timestamp());
            self.sleep(WATCH_MS).await;
        }
    }

    /// The epoch for a new transaction. Waits while the node joins.
    pub(crate) async fn serving(&self) -> Result<Epoch> {
        for _ in 0..JOIN_TIMEOUT_MS / RETRY_MS {
            let State { serving, has_resigned, .. } = *self.state();
            if let Some(epoch) = serving {
                return Ok(epoch);
            }
            // The caller may hold locks, for which the resignation waits.
            if has_resigned {
                return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this node is stopping"));
            }
            self.sleep(RETRY_MS).await;
        }
        let mut error =
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this node has not loaded the catalog yet");
        error.detail = self
            .state()
            .join_failure
            .as_ref()
            .map(|failure| format!("Reason: {}.", failure.message));
        Err(error)
    }

    /// The node has learned that this epoch has ended.
    pub(crate) fn lose(&self, epoch: Epoch) {
        self.state().serving.take_if(|serving| *serving == epoch);
    }

    pub(super) fn note_members(&self, head: &Head) {
        let mut state = self.state();
        state.members.clone_from(&head.members);
        state.has_departed = !head.departed.is_empty();
        state.head_read_ms = self.now_ms();
        state.serving.take_if(|epoch| *epoch <= head.last_epoch && !head.has_member(*epoch));
    }

    async fn join(&self) -> Attempt {
        refuse_former_counter(&self.node).await?;
        let mut transaction = self.side_transaction();
        let mut head = Head::lock(&mut transaction, LockMode::Update).await?;

        // Step 1: create the catalog of a new cluster, or repair it after a forced recovery. Record a
        // rollback.
        if self.recovered < head.recovered.max(self.node.roster().recovered) {
            let message = "the node must reopen its data after a forced recovery";
            return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).into());
        }
        if head.recovered < self.recovered {
            Box::pin(repair_catalog(&self.node, self.recovered, &mut transaction, &mut head))
                .await?;
        } else if head.version == 0 {
            // If a recovery has just emptied the head, these could overwrite objects that survived.
            if self.node.roster().version.recoveries > self.recovered {
                let message = "a forced recovery is not complete: repeat `quorate sql recover`";
                return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).into());
            }
            let first = Catalog::first_objects().map(|object| (object.id(), Some(object)));
            head.add_version(&mut transaction, &first.into(), self.node.format_level()).await?;
            raise_oid_counter(&mut transaction, oids::FIRST_FREE).await?;
        }
        let evidence = Box::pin(self.evidence_of_rollback(&head)).await?;
        if let Some(evidence) = evidence {
            Box::pin(self.record_rollback(&mut transaction, evidence)).await?;
        }

        // Step 2: become a member. The former epoch of this node departs, and its advisory locks end.
        let own = head.admit(self.node.process());
        head.write(&mut transaction).await?;
        let joined_at = transaction.commit().await.map_err(Fault::of_side_commit)?;
        lock(&self.ids).begin_cohort(own.epoch, joined_at.expect("the head was written"));
        self.rollbacks.note_reported(evidence);
        self.node.runtime().note_joined();
        self.state().joined = own.epoch;
        lock(&self.tickets).give_up();

        // Step 3: copy the strong locks. DDL lists its request before it reads the head. So it has either
        // seen this member, or the list has its request. The DDL of an expelled member cannot commit.
        for member in head.members.into_iter().filter(|member| *member != own) {
            for listed in self.requests_of(member).await? {
                self.state().locks.impose(listed.request);
            }
        }

        // Step 4: load the catalog, and serve unless another node has expelled this one meanwhile.
        self.load_rollbacks().await?;
        if self.refresh().await?.has_member(own.epoch) {
            self.state().serving = Some(own.epoch);
        }
        Ok(())
    }

    /// Asks until the member answers. Returns `None` once it is no member.
    pub(crate) async fn ask_member(
        &self,
        member: Member,
        question: MemberQuestion,
    ) -> Attempt<Option<Answer>> {
        let question = Question::Member(member, question);
        let deadline_ms = self.now_ms() + SILENCE_MS;
        loop {
            let seems_gone = match self.ask(member.process.node, &question).await {
                Some(Answer::Replaced) => true,
                Some(answer) => return Ok(Some(answer)),
                None => self.now_ms() >= deadline_ms || self.is_known_gone(member),
            };
            if seems_gone && Box::pin(self.expel(member)).await? {
                return Ok(None);
            }
            self.sleep(RETRY_MS).await;
        }
    }

    /// Returns false if the member stays.
    async fn expel(&self, member: Member) -> Attempt<bool> {
        let mut transaction = self.side_transaction();
        let mut head = Head::lock(&mut transaction, LockMode::Update).await?;
        if head.has_member(member.epoch) {
            // It may have been this node that was cut off, until just now.
            if self.node.peer(member.process.node) == Some(member.process) {
                return Ok(false);
            }
            head.expel(member);
            head.commit(transaction).await?;
        }
        Ok(true)
    }

    /// Whether the member's silence is no passing fault of the network, so that a wait is useless.
    pub(crate) fn is_known_gone(&self, member: Member) -> bool {
        self.is_excluded(member) || self.node.has_withdrawn(member.process.node)
    }

    /// Whether the member's node has left the cluster for good.
    pub(crate) fn is_excluded(&self, member: Member) -> bool {
        self.node.roster().excludes(member.process.node)
    }

    /// Expels and bans the nodes that have left, which also ends their advisory tickets. The next DDL
    /// would do that too, but some range may lack a quorum by then. Works only on the leader of the
    /// system range.
    pub(crate) async fn retire_excluded(self: Arc<Self>) {
        let mut retired = 0;
        loop {
            self.sleep(RETIREMENT_MS).await;
            let roster = self.node.roster();
            let excluded = (roster.last_node.0 as usize).saturating_sub(roster.members().count());
            let is_due = excluded != retired && self.state().serving.is_some();
            if is_due
                && self.node.led_policy().is_some()
                && self.retire().await.is_ok_and(|is_done| is_done)
            {
                retired = excluded;
            }
        }
    }

    /// Returns whether the head has no such member any more.
    async fn retire(&self) -> Attempt<bool> {
        for member in self.refresh().await?.members {
            if self.is_excluded(member) {
                self.expel(member).await?;
            }
        }
        Ok(!self.ban_everywhere().await?.into_iter().any(|member| self.is_excluded(member)))
    }
}

//! A member's leadership of one term, for work that only one process may do.
//!
//! Say that member 1 leads in term 4, reads the state, and pauses. Member 2 leads in term 5, and changes
//! the state. When member 1 continues, it still believes that it leads, and proposes a command that relies
//! on what it has read. A plain command would be forwarded to member 2, and applied.
//!
//! A *fenced* command names its term. Only the leader of a term appends entries of that term, so all
//! members skip a fenced command in an entry of another one. The commands of term 4 that count thus
//! precede the first entry of term 5, and member 2 has applied them before its own leadership begins.

use std::sync::Arc;

use quorate_raft::{Node, Role, RoleStatus, Term};

use crate::commands::Pending;
use crate::entry::{Command, Guard};
use crate::error::Error;
use crate::level::Level;
use crate::machine::Machine;
use crate::member::{Member, RETRY_PAUSE};
use crate::supervisor::Run;

/// The time in which a member leads its group in one term. [`Member::lead`] begins it.
///
/// It counts as a clone of its member. Dropping it does not end the leadership;
/// [`transfer_leadership`](Member::transfer_leadership) does.
pub struct Leadership<M: Machine> {
    member: Member<M>,
    run: Arc<Run<M>>,
    term: Term,
}

impl<M: Machine> Member<M> {
    /// Waits until this member leads, and has applied all commands of earlier leaders. The wait has no time
    /// limit, and starts no election. Dropping the future has no effect.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn lead(&self) -> Result<Leadership<M>, Error> {
        loop {
            let run = self.await_run().await?;
            let term = tokio::select! {
                biased;
                _ = run.handle.stopped() => continue,
                term = self.confirmed_term(&run) => term,
            };
            match term {
                Some(term) => return Ok(Leadership { member: self.clone(), run, term }),
                None => self.shared.timers.sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Waits for the role of the leader. `None` if the member has lost it again, or has yet to catch up.
    async fn confirmed_term(&self, run: &Run<M>) -> Option<Term> {
        let mut roles = run.handle.role_changes();
        let term = roles.wait_for(|it| it.role == Role::Leader).await.ok()?.term;
        self.await_rise(run).await.ok()?;
        run.handle.confirm_read().await.ok()?;
        let has_caught_up = move |node: &Node| {
            leads_in(node.role(), term) && node.term_at(node.applied_index()) == Some(term)
        };
        run.handle.inspect(has_caught_up).await?.then_some(term)
    }
}

fn leads_in(status: RoleStatus, term: Term) -> bool {
    status.role == Role::Leader && status.term == term
}

impl<M: Machine> Leadership<M> {
    /// The fencing number: each later leadership of the group has a greater one. Send it with requests to
    /// other systems, and let them refuse a number below the greatest that they have seen. All calls of
    /// [`lead`](Member::lead) within one term get the same number.
    pub fn term(&self) -> u64 {
        self.term.0
    }

    /// Whether this member knows that the leadership is over. **`false` proves nothing:** a member that is
    /// paused or cut off learns of its successor late.
    pub fn has_ended(&self) -> bool {
        self.run.handle.has_stopped() || !leads_in(self.run.handle.role(), self.term)
    }

    /// Waits until the leadership [has ended](Self::has_ended). A leader that is cut off notices that
    /// within two election timeouts.
    pub async fn ended(&self) {
        let mut roles = self.run.handle.role_changes();
        tokio::select! {
            _ = self.run.handle.stopped() => {}
            _ = roles.wait_for(|role| !leads_in(*role, self.term)) => {}
        }
    }

    /// As [`Member::propose`], but the group applies the command before the next leadership begins, or never.
    ///
    /// # Errors
    /// [`Error::Deposed`], [`Error::NeedsUpgrade`], or as there.
    pub fn propose(
        &self,
        command: &M::Command,
    ) -> impl Future<Output = Result<M::Response, Error>> + Send + use<'_, M> {
        let admitted = self.admit(command);
        async move { admitted.await?.await }
    }

    /// As [`Member::submit`], with the fence of [`propose`](Self::propose).
    ///
    /// # Errors
    /// As both.
    pub fn submit(
        &self,
        command: &M::Command,
    ) -> impl Future<Output = Result<Pending<M::Response>, Error>> + Send + use<'_, M> {
        let admitted = self.admit(command);
        async move { admitted.await.map(Pending::detach) }
    }

    fn admit(
        &self,
        command: &M::Command,
    ) -> impl Future<Output = Result<Pending<M::Response>, Error>> + Send + use<'_, M> {
        let encoded = self.member.encode(command);
        async move {
            let bytes = encoded?;
            if self.has_ended() {
                return Err(Error::Deposed);
            }
            if *self.run.signals.level.borrow() < Level::BATCHES {
                return Err(Error::NeedsUpgrade);
            }
            let command = Command { guard: Some(Guard::Term(self.term)), bytes: &bytes };
            self.member.admit(command, None).await
        }
    }
}

impl<M: Machine> Clone for Leadership<M> {
    fn clone(&self) -> Self {
        Self { member: self.member.clone(), run: Arc::clone(&self.run), term: self.term }
    }
}

impl<M: Machine> std::fmt::Debug for Leadership<M> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_tuple("Leadership")
            .field(&self.member.address())
            .field(&self.term.0)
            .finish()
    }
}

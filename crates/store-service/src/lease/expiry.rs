//! Revokes expired leases while this member leads.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_kv::{
    Command as StoreCommand, LeaseExpireRequest, LeaseExpiry, LeaseExpiryOutcome, LeaseExpiryStep,
};
use quorate_raft_runtime::{ProposeError, ReadError};

use super::{LeaseConfig, Lessor};
use crate::machine::{Command, KvMachine};
use crate::proposal::ProposalError::{Ended, NotKnownByAll};
use crate::proposal::propose;
use crate::slow::Observers;

/// The current proposal, if any. It returns its term and outcome.
type UnderWay<'a> = Option<Pin<Box<dyn Future<Output = (u64, LeaseExpiryOutcome)> + Send + 'a>>>;

impl Lessor {
    /// Runs as long as the member does. It counts the time of leases, and ends expired ones, while
    /// the member leads.
    pub(super) async fn expire(self: Arc<Self>) {
        let LeaseConfig { expired_leases_max, retry_ms, .. } = self.config;
        let mut expiry = LeaseExpiry::new(expired_leases_max, retry_ms);
        let mut role = self.handle.role_changes();
        let mut under_way: UnderWay<'_> = None;
        loop {
            role.borrow_and_update();
            let (leads, now_ms) = (self.leads(), self.clock.now_ms());
            let step = expiry.step(&mut self.clock.deadlines(), leads, now_ms);
            let next_ms = match step {
                LeaseExpiryStep::Lead(term) => {
                    // A proposal of another term has no effect in this one.
                    under_way = None;
                    match self.lead(term).await {
                        Ok(()) => continue,
                        Err(ReadError::Stopped) => return,
                        Err(_busy) => Some(now_ms.saturating_add(retry_ms)),
                    }
                }
                LeaseExpiryStep::Follow => {
                    under_way = None;
                    self.clock.note_ended();
                    continue;
                }
                LeaseExpiryStep::Propose(request) => {
                    under_way = Some(Box::pin(self.end(request)));
                    None
                }
                LeaseExpiryStep::Wait(next_ms) => next_ms,
            };
            let idle = under_way.is_none();
            tokio::select! {
                changed = role.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                (term, outcome) = finished(&mut under_way) => {
                    under_way = None;
                    let now_ms = self.clock.now_ms();
                    if expiry.ended(&mut self.clock.deadlines(), term, outcome, now_ms) {
                        self.clock.note_ended();
                    }
                }
                () = self.reaches(next_ms), if idle => {}
                () = self.clock.nearer(), if idle => {}
            }
        }
    }

    /// Starts to count the time of leases as the leader of this term.
    async fn lead(&self, term: u64) -> Result<(), ReadError> {
        let allowance_ms = self.config.leader_allowance_ms;
        let lead = move |machine: &KvMachine| {
            machine.hooks().lease_clock().lead(machine.kv(), term, allowance_ms);
            machine.hooks().recorder()
        };
        let recorder = self.handle.read_local(lead).await?;
        self.recorder.get_or_init(|| recorder);
        // Requests may still wait for an expiry of another term, which has no effect.
        self.clock.note_ended();
        Ok(())
    }

    /// Resolves at this time of the leases' clock; never for `None`.
    async fn reaches(&self, next_ms: Option<u64>) {
        let Some(next_ms) = next_ms else { return std::future::pending().await };
        let pause_ms = next_ms.saturating_sub(self.clock.now_ms());
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }

    /// Proposes to end leases. Returns the term and the outcome.
    async fn end(&self, request: LeaseExpireRequest) -> (u64, LeaseExpiryOutcome) {
        let (term, count) = (request.term, request.leases.len());
        let command = Command::Kv(StoreCommand::LeaseExpire(request));
        let observers = Observers {
            limits: self.config.slow,
            recorder: self.recorder.get().map(Arc::as_ref),
            activity: Some(&self.clock.activity),
        };
        let outcome = match propose(&self.handle, observers, &command, usize::MAX).await {
            Ok(_) => LeaseExpiryOutcome::Applied,
            Err(Ended(ProposeError::Unknown | ProposeError::TimedOut | ProposeError::Stopped)) => {
                LeaseExpiryOutcome::Unknown
            }
            Err(
                error
                @ (NotKnownByAll | Ended(ProposeError::Dropped(_) | ProposeError::Superseded)),
            ) => {
                tracing::debug!(%error, count, "cannot revoke expired leases yet");
                LeaseExpiryOutcome::Dropped
            }
        };
        (term, outcome)
    }
}

/// Resolves when the current proposal has ended; never if there is none.
async fn finished(under_way: &mut UnderWay<'_>) -> (u64, LeaseExpiryOutcome) {
    match under_way {
        Some(end) => end.await,
        None => std::future::pending().await,
    }
}

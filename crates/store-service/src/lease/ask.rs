//! Asks the leader to renew leases or how long they last, whether or not this member leads.

use std::time::Duration;

use quorate_kv::{LeaseAsked, LeaseInquiry, LeaseInquiryStep, LeaseTime};
use quorate_raft::ReadFailure;
use quorate_raft_runtime::ReadError;
use tokio::time::{Instant, timeout_at};

use super::{LeaseError, Lessor};

/// What a member asks the leader about leases.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Question {
    Renew,
    TimeLeft,
}

impl Lessor {
    /// Asks the leader until it answers or the request times out, also if the leader changes.
    /// Repeating a renewal is safe, because a lease is renewed from the time at which the renewal
    /// arrived.
    pub(super) async fn ask(
        &self,
        question: Question,
        asked: &[LeaseAsked],
    ) -> Result<Vec<Option<LeaseTime>>, LeaseError> {
        let (renew, deadline) = (question == Question::Renew, self.deadline());
        let mut role = self.handle.role_changes();
        loop {
            let leader = role.borrow_and_update().leader;
            let answer = match leader {
                None => Err(LeaseError::NoLeader),
                Some(leader) if leader == self.member => {
                    self.ask_here(renew, asked.to_vec(), deadline).await
                }
                Some(leader) => self.ask_peer(leader, renew, asked, deadline).await,
            };
            let error = match answer {
                Err(error @ (LeaseError::NoLeader | LeaseError::LeaderChanged)) => error,
                answered => return answered,
            };
            let wake = Instant::now() + Duration::from_millis(self.config.retry_ms);
            if wake >= deadline {
                return Err(error);
            }
            if let Ok(Err(_stopped)) = timeout_at(wake, role.changed()).await {
                return Err(LeaseError::Stopped);
            }
        }
    }

    /// Answers from this member. Fails if it does not lead.
    pub(super) async fn ask_here(
        &self,
        renew: bool,
        asked: Vec<LeaseAsked>,
        deadline: Instant,
    ) -> Result<Vec<Option<LeaseTime>>, LeaseError> {
        let inquiry = LeaseInquiry::begin(&self.clock.deadlines(), renew, asked);
        let mut inquiry = inquiry.ok_or(LeaseError::LeaderChanged)?;
        let mut ended = self.clock.ended();
        let elapsed = |_| LeaseError::TimedOut;
        loop {
            ended.borrow_and_update();
            let (leads, now_ms) = (self.leads(), self.clock.now_ms());
            let step = inquiry.go_on(&mut self.clock.deadlines(), leads, now_ms);
            match step {
                LeaseInquiryStep::Answered(times) => {
                    if renew {
                        self.clock.activity.leases_renewed.add(times.iter().flatten().count());
                    }
                    return Ok(times);
                }
                LeaseInquiryStep::NotLeading => return Err(LeaseError::LeaderChanged),
                LeaseInquiryStep::Confirm => {
                    timeout_at(deadline, self.handle.confirm_read()).await.map_err(elapsed)??;
                    inquiry.confirmed();
                }
                LeaseInquiryStep::Waits => {
                    let expiry = timeout_at(deadline, ended.changed()).await.map_err(elapsed)?;
                    expiry.map_err(|_| LeaseError::Stopped)?;
                }
            }
        }
    }
}

impl From<ReadError> for LeaseError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Failed(ReadFailure::NoLeader) => Self::NoLeader,
            ReadError::Failed(ReadFailure::LeaderChanged) => Self::LeaderChanged,
            ReadError::Failed(ReadFailure::Overload) => Self::Overload,
            ReadError::Failed(ReadFailure::TimedOut) | ReadError::TimedOut => Self::TimedOut,
            ReadError::Stopped => Self::Stopped,
        }
    }
}

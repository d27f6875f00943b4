//! Calls to the system range, and its leader's answers.

use std::sync::Arc;

use bytes::Bytes;
use quorate_range_engine::View;
use quorate_range_host::States;
use quorate_range_placement::{
    Bans, Descriptor, NumberedTimestamp, RangeId, ReplicaId, Route, TermReport, Timeline,
    Timestamp, Unavailable, system,
};
use serde::{Deserialize, Serialize};

use crate::bans::load_bans;
use crate::calls::{Answer, Attempts, Call};
use crate::orders::{Order, Orders};
use crate::shared::Shared;
use crate::writer_numbers::NumberedRequest;

/// Milliseconds for which a call is repeated. They outlast an election.
pub(crate) const PATIENCE_MS: u64 = 3000;
/// Descriptors that a lookup returns. A scan soon needs the following ranges.
const LOOKED_UP_MAX: usize = 32;

/// Each may run more than once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SystemCall {
    /// Requests this many consecutive timestamps.
    Timestamps(u16),
    LookUp(Bytes),
    Change(system::Command),
    /// Needs format level 2.
    Timeline,
    /// Requests timestamps while the caller asks these voters for their terms. Needs format level 2.
    PolledTimestamps {
        count: u16,
        voters: Vec<ReplicaId>,
    },
    /// Needs format level 3.
    Bans,
    /// Needs format level 4.
    NumberedTimestamps(NumberedRequest),
}

impl SystemCall {
    /// The same request for timestamps, from a caller that asks these voters for their terms.
    fn polling(self, voters: Vec<ReplicaId>) -> Self {
        match self {
            Self::Timestamps(count) => Self::PolledTimestamps { count, voters },
            Self::NumberedTimestamps(request) => {
                Self::NumberedTimestamps(NumberedRequest { voters: Some(voters), ..request })
            }
            other => other,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum SystemAnswer {
    /// The first of them.
    Timestamps(Timestamp),
    Ranges(Vec<Arc<Descriptor>>),
    Changed(system::Outcome),
    Timeline(Box<Timeline>),
    /// They count only if the voters that the caller has polled were in this term.
    UnconfirmedTimestamps {
        first: Timestamp,
        term: u64,
    },
    /// Replaces the other two answers with timestamps, once there is a ban.
    TimestampsAfterBans {
        first: Timestamp,
        /// Present if they are unconfirmed.
        term: Option<u64>,
        /// The caller must know this version before it uses them.
        bans_version: u64,
    },
    Bans(Bans),
    /// The fields mean the same as in `TimestampsAfterBans`.
    NumberedTimestamps {
        first: NumberedTimestamp,
        term: Option<u64>,
        bans_version: u64,
    },
}

/// Calls the leader of the system range, wherever that is.
pub(crate) trait CallSystem: Sync {
    /// Repeats a call until `expected` accepts its answer.
    fn call_system<T: Send>(
        &self,
        call: SystemCall,
        expected: fn(SystemAnswer) -> Option<T>,
    ) -> impl Future<Output = Result<T, Unavailable>> + Send;
}

impl CallSystem for Arc<Shared> {
    async fn call_system<T: Send>(
        &self,
        call: SystemCall,
        expected: fn(SystemAnswer) -> Option<T>,
    ) -> Result<T, Unavailable> {
        let mut attempts = Attempts::within(&*self.runtime, PATIENCE_MS);
        loop {
            if let Some(answer) = self.try_system(&attempts, call.clone()).await.and_then(expected)
            {
                return Ok(answer);
            }
            if !attempts.pause(&*self.runtime).await {
                attempts.extend(self, self.knowledge.system_unavailable())?;
            }
        }
    }
}

impl Shared {
    pub(crate) async fn try_system(
        self: &Arc<Self>,
        attempts: &Attempts,
        call: SystemCall,
    ) -> Option<SystemAnswer> {
        let route = self.knowledge.read().directory.system.clone();
        if let SystemCall::Timestamps(_) | SystemCall::NumberedTimestamps(_) = call
            && let Some(transactions) = self.knowledge.transactions()
            && let Some(poll) = transactions.poll_terms(&route)
        {
            let call = call.polling(poll.replicas());
            return match self.send_to_system(attempts, &route, call).await? {
                SystemAnswer::UnconfirmedTimestamps { first, term } => {
                    poll.confirm(term).await.then_some(SystemAnswer::Timestamps(first))
                }
                answer @ (SystemAnswer::TimestampsAfterBans { term: Some(term), .. }
                | SystemAnswer::NumberedTimestamps { term: Some(term), .. }) => {
                    poll.confirm(term).await.then_some(answer)
                }
                answer => Some(answer),
            };
        }
        self.send_to_system(attempts, &route, call).await
    }

    async fn send_to_system(
        self: &Arc<Self>,
        attempts: &Attempts,
        route: &Route,
        call: SystemCall,
    ) -> Option<SystemAnswer> {
        match attempts
            .call(self, route, Call::System(call, self.knowledge.term_report(RangeId::SYSTEM)))
            .await?
        {
            Answer::System(answer) => Some(answer),
            _ => None,
        }
    }

    pub(crate) async fn change_system(
        self: &Arc<Self>,
        command: system::Command,
    ) -> Result<system::Outcome, Unavailable> {
        let expected = |answer| match answer {
            SystemAnswer::Changed(outcome) => Some(outcome),
            _ => None,
        };
        let outcome = self.call_system(SystemCall::Change(command), expected).await?;
        if let system::Outcome::Roster(stored) = &outcome {
            self.knowledge.learn_stored_roster(stored);
        }
        Ok(outcome)
    }

    /// Returns `None` unless this node leads the system range throughout.
    pub(crate) async fn serve_system(
        self: &Arc<Self>,
        call: SystemCall,
        term_report: Option<TermReport>,
    ) -> Option<SystemAnswer> {
        let leadership = self.knowledge.leadership(RangeId::SYSTEM)?;
        match call {
            SystemCall::PolledTimestamps { count, voters }
                if self.knowledge.would_confirm(&leadership, &voters) =>
            {
                let first = self.draw_timestamps(&leadership, count).await?;
                Some(self.timestamps_answer(first, Some(leadership.term)))
            }
            SystemCall::Timestamps(count) | SystemCall::PolledTimestamps { count, .. } => {
                let first = self.hand_out(&leadership, term_report, count).await?;
                Some(self.timestamps_answer(first, None))
            }
            SystemCall::NumberedTimestamps(request) => {
                self.hand_out_numbered(&leadership, term_report, &request).await
            }
            SystemCall::Change(command) => {
                let is_ban = matches!(command, system::Command::Ban(_));
                let outcome = self.orders.propose_system(&leadership, command).await?;
                if is_ban {
                    load_bans(&self.orders, &self.states, &self.bans)?;
                }
                Some(SystemAnswer::Changed(outcome))
            }
            SystemCall::Bans => load_bans(&self.orders, &self.states, &self.bans)
                .map(|()| SystemAnswer::Bans(self.bans.all())),
            SystemCall::Timeline => {
                self.barrier(&leadership, term_report).await.ok()?;
                Some(SystemAnswer::Timeline(
                    read_system(&self.orders, &self.states, system::timeline)?.into(),
                ))
            }
            // A route is only a hint, so it needs no barrier.
            SystemCall::LookUp(key) => read_system(&self.orders, &self.states, |rows| {
                system::look_up(rows, &key, LOOKED_UP_MAX)
            })
            .map(SystemAnswer::Ranges),
        }
    }

    /// Call it after drawing the timestamps, so that it names each ban from before them.
    pub(crate) fn timestamps_answer(&self, first: Timestamp, term: Option<u64>) -> SystemAnswer {
        match (self.bans.version(), term) {
            (0, None) => SystemAnswer::Timestamps(first),
            (0, Some(term)) => SystemAnswer::UnconfirmedTimestamps { first, term },
            (bans_version, _) => SystemAnswer::TimestampsAfterBans { first, term, bans_version },
        }
    }
}

/// Reads this node's replica of the system range, if it has one.
pub(crate) fn read_system<T>(
    orders: &Orders,
    states: &States,
    read: impl FnOnce(&View) -> Result<T, system::SystemError>,
) -> Option<T> {
    let (_, rows) = states.view(RangeId::SYSTEM)?;
    read(&rows).map_err(|error| orders.push(Order::Fail(error.into()))).ok()
}

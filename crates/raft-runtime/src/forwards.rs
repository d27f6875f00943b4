//! Lets the commands that followers forward wait for the leader's next round.
//!
//! Each member [paces](quorate_net::threads::Pace) the requests of its own callers. If the leader appended
//! each forward at once, three members with clients would cause three times the rounds of one. So the
//! leader counts forwarded commands as its own callers. With few callers, they do not wait.
//!
//! To Raft, this is a network that delays a message. A forward carries no vote and no acknowledgement,
//! so later messages may overtake it.

use std::time::Instant;

use quorate_net::transport::entry_bytes;
use quorate_raft::{Envelope, Message};

/// A larger round would save nothing.
const BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Forwards {
    waiting: Vec<Envelope>,
    commands: usize,
    bytes: usize,
    last_arrival: Option<Instant>,
}

impl Forwards {
    /// `count` tells the commands in one proposal.
    pub(super) fn push(
        &mut self,
        envelope: Envelope,
        count: impl Fn(&[u8]) -> usize,
        now: Instant,
    ) {
        let Message::Forward { proposals } = &envelope.message else {
            unreachable!("only forwards wait");
        };
        // An empty one must not stay for ever.
        self.commands += proposals.iter().map(|it| count(&it.data)).sum::<usize>().max(1);
        self.bytes += entry_bytes(&envelope);
        self.last_arrival = Some(now);
        self.waiting.push(envelope);
    }

    pub(super) fn commands(&self) -> usize {
        self.commands
    }

    /// The further requests that a round with this goal waits for.
    pub(super) fn missing(&self, goal: usize) -> usize {
        if self.bytes >= BYTES_MAX { 0 } else { goal.saturating_sub(self.commands) }
    }

    /// Passes on all forwards. Returns when the last of them arrived.
    pub(super) fn take(&mut self, pass: impl FnMut(Envelope)) -> Option<Instant> {
        self.waiting.drain(..).for_each(pass);
        (self.commands, self.bytes) = (0, 0);
        self.last_arrival.take()
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::{GroupId, NodeId, Proposal, RequestId, Term};

    use super::*;

    fn forward(commands: u64, bytes: usize) -> Envelope {
        let (from, to) = (NodeId(2), NodeId(1));
        let proposals = (0..commands).map(|sequence| Proposal {
            request: RequestId { member: from, boot: 1, sequence },
            data: vec![0; bytes].into(),
        });
        let message = Message::Forward { proposals: proposals.collect() };
        Envelope { group: GroupId(0), from, to, term: Term(1), message }
    }

    #[test]
    fn forwards_count_towards_the_goal_and_large_ones_reach_it() {
        let (mut forwards, now) = (Forwards::default(), Instant::now());
        forwards.push(forward(3, 1), |_| 1, now);
        assert_eq!([1, 3, 10].map(|goal| forwards.missing(goal)), [0, 0, 7]);
        forwards.push(forward(1, BYTES_MAX), |_| 1, now);
        assert_eq!(forwards.missing(usize::MAX), 0);
        let mut passed = Vec::new();
        assert_eq!(forwards.take(|forward| passed.push(forward)), Some(now));
        assert_eq!(passed, [forward(3, 1), forward(1, BYTES_MAX)]);
        assert_eq!((forwards.missing(10), forwards.take(drop)), (10, None));
    }
}

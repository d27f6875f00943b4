//! Decides when the waiting requests of clients start their next round of messages.
//!
//! A round costs several wake-ups and messages on every member, however few requests it carries. So a
//! member with many callers waits until most of them have a request. It counts requests, because a
//! fixed pause would leave it idle once all callers wait. With few callers, a round starts at once.
//!
//! A client that sends a group of requests, and then waits for all answers, only looks like many
//! callers. Its last requests would wait in vain each time, so such waits suspend the gathering.

use std::time::{Duration, Instant};

/// With fewer callers, waiting saves too little.
const CALLERS_MIN: usize = 12;
/// A round takes this part off the estimate of the callers, and twice as much if it misses its goal.
const FADE_DIVISOR: usize = 32;
/// If a whole wait ends with fewer open requests, the callers have left.
const REMAINING_MIN: usize = 4;
/// More callers wait longer for their answers in any case.
const WAIT_PER_CALLER: Duration = Duration::from_micros(250);
/// The longest time for which a request waits for others on one member.
const WAIT_MAX: Duration = Duration::from_millis(8);
/// With this many requests in progress, the next round waits for their end, up to `BUSY_WAIT_MAX`.
const BUSY_REQUESTS_MIN: usize = 8;
const BUSY_WAIT_MAX: Duration = Duration::from_millis(2);
/// The useful waits that make up for one in vain.
const VAIN_WAIT_COST: usize = 4;
const CREDIT_MAX: usize = 8 * VAIN_WAIT_COST;
/// Rounds of many callers that start at once after the credit is spent.
const SUSPENDED_ROUNDS: usize = 256;

/// What the next round waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Goal {
    /// The round starts once this many requests wait. At least 1.
    pub requests: usize,
    /// When the goal falls. `None` if one request is enough.
    pub until: Option<Instant>,
}

impl Goal {
    /// Whether the round waits for earlier rounds, however many requests arrive.
    pub fn awaits_earlier_rounds(self) -> bool {
        self.requests == usize::MAX
    }
}

/// Paces the rounds of one queue of requests. No goal lasts longer than 8 ms from the previous round.
#[derive(Debug)]
pub struct Pace {
    previous_round: Instant,
    /// An estimate: the most requests that were open at once. It fades with each round.
    callers: usize,
    callers_max: usize,
    /// Useful waits, less the cost of the others.
    credit: usize,
    suspended_rounds: usize,
}

impl Pace {
    /// With more callers, rounds are large enough to be cheap, and should overlap instead of growing.
    pub const CALLERS_MAX: usize = 128;

    /// The pace of a queue without callers.
    pub fn new(now: Instant) -> Self {
        Self::up_to(Self::CALLERS_MAX, now)
    }

    /// The same for requests so cheap that a round should wait for up to this many callers.
    pub fn up_to(callers_max: usize, now: Instant) -> Self {
        let credit = 2 * VAIN_WAIT_COST;
        Self { previous_round: now, callers: 0, callers_max, credit, suspended_rounds: 0 }
    }

    /// Notes how many requests are waiting or in progress.
    pub fn observe(&mut self, open: usize) {
        self.callers = self.callers.max(open.min(self.callers_max));
    }

    /// The goal while earlier rounds have this many requests in progress.
    pub fn goal(&self, in_progress: usize, now: Instant) -> Goal {
        if in_progress >= BUSY_REQUESTS_MIN
            && let busy_until = self.previous_round + BUSY_WAIT_MAX
            && now < busy_until
        {
            return Goal { requests: usize::MAX, until: Some(busy_until) };
        }
        // The slowest quarter keeps the client threads at work during the round.
        let requests = (self.callers * 3 / 4).saturating_sub(in_progress);
        let gathers = self.callers >= CALLERS_MIN && self.suspended_rounds == 0;
        if !gathers || requests <= 1 || now >= self.due() {
            return Goal { requests: 1, until: None };
        }
        Goal { requests, until: Some(self.due()) }
    }

    /// Notes that a round starts, while `open` requests are waiting or in progress.
    pub fn begin_round(&mut self, open: usize, last_arrival: Instant, now: Instant) {
        if self.callers >= CALLERS_MIN {
            self.judge_wait(last_arrival, now);
        }
        self.callers -= match now >= self.due() {
            false => self.callers.div_ceil(FADE_DIVISOR),
            true if open >= REMAINING_MIN => self.callers.div_ceil(FADE_DIVISOR / 2),
            true => self.callers,
        };
        self.previous_round = now;
        self.observe(open);
    }

    /// A wait is in vain if its second half brings no request.
    fn judge_wait(&mut self, last_arrival: Instant, now: Instant) {
        if self.suspended_rounds > 0 {
            self.suspended_rounds -= 1;
        } else if now < self.due() || last_arrival >= self.previous_round + self.wait() / 2 {
            self.credit = (self.credit + 1).min(CREDIT_MAX);
        } else if self.credit >= VAIN_WAIT_COST {
            self.credit -= VAIN_WAIT_COST;
        } else {
            self.suspended_rounds = SUSPENDED_ROUNDS;
        }
    }

    fn wait(&self) -> Duration {
        (WAIT_PER_CALLER * self.callers as u32).min(WAIT_MAX)
    }

    fn due(&self) -> Instant {
        self.previous_round + self.wait()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT_ONCE: Goal = Goal { requests: 1, until: None };

    fn after_round_of(open: usize, now: Instant) -> Pace {
        let mut pace = Pace::new(now);
        pace.begin_round(open, now, now);
        pace
    }

    /// Each group arrives right after the previous round. Returns how many groups waited.
    fn waits(pace: &mut Pace, groups: &[usize]) -> usize {
        let waits = |&&count: &&usize| {
            let arrival = pace.previous_round;
            let goal = pace.goal(0, arrival);
            let until = goal.until.filter(|_| count < goal.requests);
            pace.begin_round(count, arrival, until.unwrap_or(arrival));
            until.is_some()
        };
        groups.iter().filter(waits).count()
    }

    #[test]
    fn the_goal_grows_with_the_callers_within_limits() {
        let now = Instant::now();
        assert_eq!(after_round_of(CALLERS_MIN - 1, now).goal(0, now), AT_ONCE);
        for (callers, requests, ms) in [(12, 9, 3), (40, 30, 8), (5000, 96, 8)] {
            let (pace, until) = (after_round_of(callers, now), now + Duration::from_millis(ms));
            assert_eq!(pace.goal(0, now), Goal { requests, until: Some(until) });
            assert_eq!(pace.goal(0, until), AT_ONCE);
        }
    }

    #[test]
    fn a_slow_round_delays_the_next_only_briefly() {
        let now = Instant::now();
        let pace = after_round_of(100, now);
        assert!(pace.goal(100, now).awaits_earlier_rounds());
        assert_eq!(pace.goal(100, now + BUSY_WAIT_MAX), AT_ONCE);
    }

    #[test]
    fn the_last_caller_waits_only_once() {
        assert_eq!(waits(&mut after_round_of(100, Instant::now()), &[1; 50]), 1);
    }

    #[test]
    fn a_client_that_waits_for_its_whole_group_suspends_the_gathering_for_a_while() {
        let mut pace = after_round_of(40, Instant::now());
        assert_eq!(waits(&mut pace, &[40, 10].repeat(100)), 3);
        assert_eq!(waits(&mut pace, &[40; SUSPENDED_ROUNDS]), 0);
        assert_eq!(pace.goal(0, pace.previous_round).requests, 30);
    }

    #[test]
    fn steady_arrivals_below_the_goal_lower_it_and_keep_the_gathering() {
        let mut pace = after_round_of(100, Instant::now());
        for _ in 0..50 {
            pace.begin_round(20, pace.due(), pace.due());
        }
        assert_eq!(pace.goal(0, pace.previous_round).requests, 15);
    }
}

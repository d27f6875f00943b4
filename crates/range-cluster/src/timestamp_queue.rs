//! Divides the callers of a node among its requests for timestamps.
//!
//! While answers are quick, one request is under way, and the next takes all callers that have come
//! meanwhile. That saves messages. Across a network, it would make a caller wait for up to two round
//! trips, so several requests travel at once.
//!
//! Those can overtake each other, but timestamps must rise in the order of the calls. So an answer
//! serves the oldest callers, whichever request has counted them, and an overtaken answer is dropped.
//! A request therefore asks for enough [numbers](crate::writer_numbers) for any of the waiting callers.

use std::collections::VecDeque;

use futures_channel::oneshot::Sender;
use quorate_range_placement::{NumberedTimestamp, Timestamp, Unavailable, WantedNumbers};

use crate::system::SystemCall;
use crate::timestamps::STEP;
use crate::writer_numbers::NumberedRequest;

/// The requests under way across a network.
const REQUESTS_MAX: usize = 8;
/// After an answer within a millisecond, the leader counts as near for this many milliseconds. Slow
/// answers then come from load, which more requests would only raise.
const NEAR_MS: u64 = 1000;

pub(crate) type Reply<T> = Sender<Result<T, Unavailable>>;

pub(crate) enum Caller {
    Plain(Reply<Timestamp>),
    Numbered(Reply<NumberedTimestamp>),
}

impl Caller {
    fn fail(self, error: &Unavailable) {
        match self {
            Self::Plain(reply) => drop(reply.send(Err(error.clone()))),
            Self::Numbered(reply) => drop(reply.send(Err(error.clone()))),
        }
    }
}

#[derive(Default)]
pub(crate) struct TimestampQueue {
    /// Oldest first.
    waiting: VecDeque<Caller>,
    /// How many of them want a number.
    numbered: usize,
    /// The callers that have left the queue.
    served: u64,
    last_given: Timestamp,
    /// The timestamps in all requests under way.
    requested: usize,
    /// Each has one request at a time.
    tasks: usize,
    is_task_starting: bool,
    near_until_ms: u64,
    is_far: bool,
}

pub(crate) struct TimestampRequest {
    count: u16,
    numbers: u16,
    /// The callers that had come when it was sent. Its timestamps are too old for any later one.
    arrived: u64,
    sent_ms: u64,
}

impl TimestampRequest {
    pub(crate) fn call(&self) -> SystemCall {
        if self.numbers == 0 {
            return SystemCall::Timestamps(self.count);
        }
        let numbers = WantedNumbers::next(self.numbers.into());
        SystemCall::NumberedTimestamps(NumberedRequest {
            timestamps: self.count,
            numbers,
            voters: None,
        })
    }

    pub(crate) fn last(&self, first: Timestamp) -> Timestamp {
        Timestamp(first.0 + STEP * u64::from(self.count - 1))
    }
}

impl TimestampQueue {
    /// Returns whether the caller must start a task.
    pub(crate) fn join(&mut self, caller: Caller) -> bool {
        self.numbered += usize::from(matches!(caller, Caller::Numbered(_)));
        self.waiting.push_back(caller);
        let needs_task = !self.is_task_starting && self.tasks < self.tasks_max();
        self.is_task_starting |= needs_task;
        self.tasks += usize::from(needs_task);
        needs_task
    }

    fn tasks_max(&self) -> usize {
        if self.is_far { REQUESTS_MAX } else { 1 }
    }

    pub(crate) fn first_request(&mut self, now_ms: u64) -> Option<TimestampRequest> {
        self.is_task_starting = false;
        self.next_request(now_ms)
    }

    /// With `None`, the task ends.
    pub(crate) fn next_request(&mut self, now_ms: u64) -> Option<TimestampRequest> {
        let missing = self.waiting.len().saturating_sub(self.requested);
        if missing == 0 || self.tasks > self.tasks_max() {
            self.tasks -= 1;
            return None;
        }
        let count = u16::try_from(missing).unwrap_or(u16::MAX);
        self.requested += usize::from(count);
        let arrived = self.served + self.waiting.len() as u64;
        let numbers = u16::try_from(self.numbered).unwrap_or(u16::MAX).min(count);
        Some(TimestampRequest { count, numbers, arrived, sent_ms: now_ms })
    }

    pub(crate) fn answer(
        &mut self,
        request: &TimestampRequest,
        first: Result<NumberedTimestamp, Unavailable>,
        now_ms: u64,
    ) {
        if now_ms == request.sent_ms {
            self.near_until_ms = now_ms + NEAR_MS;
        }
        self.is_far = now_ms >= self.near_until_ms;
        self.requested -= usize::from(request.count);
        let entitled = request.arrived.saturating_sub(self.served);
        match first {
            Ok(first) if first.at > self.last_given => {
                let count = entitled.min(request.count.into());
                let mut number = first.number;
                for (caller, place) in self.waiting.drain(..count as usize).zip(0..) {
                    self.last_given = Timestamp(first.at.0 + STEP * place);
                    match caller {
                        Caller::Plain(reply) => drop(reply.send(Ok(self.last_given))),
                        Caller::Numbered(reply) => {
                            drop(reply.send(Ok(NumberedTimestamp { at: self.last_given, number })));
                            number.0 += 1;
                            self.numbered -= 1;
                        }
                    }
                }
                debug_assert!(number.0 - first.number.0 <= request.numbers.into());
                self.served += count;
            }
            // Later callers fail too, or they could wait twice as long.
            Err(error) if entitled > 0 => {
                self.served += self.waiting.len() as u64;
                self.numbered = 0;
                self.waiting.drain(..).for_each(|caller| caller.fail(&error));
            }
            Ok(_) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_channel::oneshot::{self, Receiver};
    use quorate_range_placement::WriterNumber;

    use super::*;

    struct Call {
        timestamp: Receiver<Result<Timestamp, Unavailable>>,
        request: Option<TimestampRequest>,
    }

    impl Call {
        fn join(queue: &mut TimestampQueue) -> Self {
            let (caller, timestamp) = oneshot::channel();
            let needs_task = queue.join(Caller::Plain(caller));
            Self { timestamp, request: needs_task.then(|| queue.first_request(0).unwrap()) }
        }

        fn answer(&mut self, queue: &mut TimestampQueue, first: u64, now_ms: u64) {
            queue.answer(&self.request.take().unwrap(), Ok(drawn(first, 0)), now_ms);
            self.request = queue.next_request(now_ms);
        }

        fn result(&mut self) -> Option<u64> {
            self.timestamp.try_recv().unwrap().map(|result| result.unwrap().0)
        }
    }

    fn drawn(at: u64, number: u64) -> NumberedTimestamp {
        NumberedTimestamp { at: Timestamp(at), number: WriterNumber(number) }
    }

    fn join_numbered(
        queue: &mut TimestampQueue,
    ) -> Receiver<Result<NumberedTimestamp, Unavailable>> {
        let (caller, answer) = oneshot::channel();
        queue.join(Caller::Numbered(caller));
        answer
    }

    #[test]
    fn a_mixed_batch_draws_only_the_wanted_numbers() {
        let mut queue = TimestampQueue::default();
        let mut first = join_numbered(&mut queue);
        let mut plain = Call::join(&mut queue);
        let mut last = join_numbered(&mut queue);
        let request = queue.first_request(0).unwrap();
        assert_eq!([request.count, request.numbers], [3, 2]);
        queue.answer(&request, Ok(drawn(1000, 7)), 0);
        assert_eq!(first.try_recv(), Ok(Some(Ok(drawn(1000, 7)))));
        assert_eq!(plain.result(), Some(1000 + STEP));
        assert_eq!(last.try_recv(), Ok(Some(Ok(drawn(1000 + 2 * STEP, 8)))));
        Call::join(&mut queue);
        assert!(matches!(queue.next_request(0).unwrap().call(), SystemCall::Timestamps(1)));
    }

    #[test]
    fn a_request_that_overtakes_has_a_number_for_the_older_caller() {
        let mut queue = queue_after_answer_in(2);
        let mut early = join_numbered(&mut queue);
        queue.first_request(0).unwrap();
        let overtaking = Call::join(&mut queue).request.unwrap();
        assert_eq!([overtaking.count, overtaking.numbers], [1, 1]);
        queue.answer(&overtaking, Ok(drawn(1000, 7)), 4);
        assert_eq!(early.try_recv(), Ok(Some(Ok(drawn(1000, 7)))));
    }

    fn queue_after_answer_in(ms: u64) -> TimestampQueue {
        let mut queue = TimestampQueue::default();
        Call::join(&mut queue).answer(&mut queue, 1, ms);
        queue
    }

    #[test]
    fn only_a_far_leader_gets_several_requests_at_once() {
        for (ms, expected) in [(0, 1), (2, REQUESTS_MAX)] {
            let mut queue = queue_after_answer_in(ms);
            let requests = (0..20).filter_map(|_| Call::join(&mut queue).request);
            assert_eq!(requests.count(), expected);
        }
    }

    #[test]
    fn timestamps_rise_although_the_leader_swaps_two_requests() {
        let mut queue = queue_after_answer_in(2);
        let [mut early, mut late] = [(); 2].map(|()| Call::join(&mut queue));
        early.answer(&mut queue, 2000, 4);
        late.answer(&mut queue, 1000, 4);
        assert_eq!([early.result(), late.result()], [Some(2000), None]);
        late.answer(&mut queue, 3000, 6);
        assert_eq!(late.result(), Some(3000));
    }

    #[test]
    fn an_answer_serves_no_caller_that_came_after_its_request() {
        let mut queue = queue_after_answer_in(2);
        let [mut early, mut late] = [(); 2].map(|()| Call::join(&mut queue));
        late.answer(&mut queue, 1000, 4);
        early.answer(&mut queue, 2000, 4);
        assert_eq!([early.result(), late.result()], [Some(1000), None]);
        early.answer(&mut queue, 3000, 6);
        assert_eq!(late.result(), Some(3000));
    }
}

//! Compares the contents of replicas. That also reads each row, and so finds damage early, and
//! corrects the size that a split has estimated.
//!
//! The leader appends a check. Each replica keeps a view of that moment, and sums it up on request.
//!
//! The sum is a CRC-32C of the replica's record and rows, read at the rate of moves. The leader
//! removes a minority that differs, and the planner replaces it. Without a majority, the range is
//! only reported.
//!
//! A split misses the writes after its measurement, and counts a batch of intents on one side. So
//! if the replicas agree, the leader corrects the size with `CorrectSize`.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_range_host::{Checkpoint, Command, Outcome};
use quorate_range_placement::{Action, NodeNumber, RangeId, Step};
use quorate_range_txn::Leadership;
use serde::{Deserialize, Serialize};

use crate::calls::Attempts;
use crate::orders::Order;
use crate::questions::{AskNode, Question, Reply};
use crate::report::Report;
use crate::shared::{Shared, lock};
use crate::steps::StepError;

/// Views that wait for their requests.
const CHECKPOINTS_MAX: usize = 16;
/// Milliseconds for which a view and its request wait for each other.
const MEETING_MS: u64 = 2000;
/// Bytes that a sum reads without a pause.
const SLICE_BYTES: usize = 128 << 10;
/// Milliseconds between the turns of two replicas. With the upper limit, a small cluster that often
/// restarts is checked too.
const PAUSE_MS_MIN: u64 = 1000;
const PAUSE_MS_MAX: u64 = 3_600_000;

/// Each with the time at which it expires, oldest first.
#[derive(Default)]
pub(crate) struct Checkpoints(VecDeque<(u64, Checkpoint)>);

/// What a replica has found in its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sum {
    checksum: u32,
    missed_bytes: i64,
}

impl Shared {
    pub(crate) fn keep_checkpoint(self: &Arc<Self>, checkpoint: Checkpoint) {
        let mut kept = lock(&self.checkpoints);
        if kept.0.len() < CHECKPOINTS_MAX {
            let expires = self.runtime.now_ms() + MEETING_MS;
            kept.0.push_back((expires, checkpoint));
            drop(kept);
            self.spawn(async move |shared| {
                shared.runtime.sleep(MEETING_MS).await;
                lock(&shared.checkpoints).0.retain(|(at, _)| *at > expires);
            });
        }
    }

    pub(crate) async fn check_ranges(self: Arc<Self>) {
        let (mut turn, mut waited_ms) = (self.process.boot >> 1, 0);
        loop {
            self.runtime.tick(PAUSE_MS_MIN).await;
            waited_ms += PAUSE_MS_MIN;
            let count = self.knowledge.read().replicas.len() as u64;
            let pause_ms = self.knowledge.roster().settings.check_interval_ms.checked_div(count);
            if pause_ms.is_some_and(|ms| waited_ms >= ms.min(PAUSE_MS_MAX)) {
                (turn, waited_ms) = (turn + 1, 0);
                let range =
                    self.knowledge.read().replicas.keys().nth((turn % count) as usize).copied();
                if let Some(led) = range.and_then(|range| self.knowledge.leadership(range)) {
                    // It reports a difference itself. Any other failure waits for the next turn.
                    let _ = self.compare(&led).await;
                }
            }
        }
    }

    /// Removes the replicas that differ from a majority. The planner then adds new ones.
    pub(crate) async fn compare(self: &Arc<Self>, led: &Leadership) -> Result<(), StepError> {
        let Some(Outcome::Check(index)) = self.orders.propose(led, Command::Check).await else {
            return Err(StepError::Outdated);
        };
        let (range, voters) = (led.descriptor.id, Vec::from_iter(led.descriptor.voters()));
        let ask = |&node: &NodeNumber| {
            self.ask(node, Question::Sum { range, index }, self.copy_patience_ms())
        };
        let replies = voters.iter().zip(join_all(voters.iter().map(ask)).await);
        let sums = Vec::from_iter(replies.filter_map(|(&node, reply)| match reply? {
            Reply::Sum(sum) => Some((node, sum)),
            _ => None,
        }));
        if sums.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            if sums.len() < voters.len() {
                return Err(StepError::TooSlow);
            }
            if let Some((_, sum)) = sums.first().filter(|(_, sum)| sum.missed_bytes != 0) {
                // The entry has no effect if the range has split or merged since the check.
                self.orders.propose(led, Command::CorrectSize(sum.missed_bytes)).await;
            }
            self.knowledge.write().placement.checks += 1;
            self.knowledge.write().divergent.remove(&range);
            return Ok(());
        }
        let is_minority = |sum| 2 * sums.iter().filter(|it| it.1 == sum).count() <= voters.len();
        let nodes = Vec::from_iter(sums.iter().filter(|it| is_minority(it.1)).map(|it| it.0));
        self.knowledge.write().placement.mismatches += 1;
        self.knowledge.write().divergent.insert(range);
        if nodes.len() == sums.len() {
            self.orders.push(Order::Report(Report::Divergent { range, nodes: Vec::new() }));
            return Err(StepError::Divergent);
        }
        self.orders.push(Order::Report(Report::Divergent { range, nodes: nodes.clone() }));
        let mut expected = Arc::clone(&led.descriptor);
        for node in nodes {
            let action = Action::Move { add: None, remove: Some(node) };
            self.execute(Step { range: Arc::clone(&expected), action }).await?;
            Arc::make_mut(&mut expected).replicas.retain(|replica| replica.node != node);
        }
        self.knowledge.write().divergent.remove(&range);
        Err(StepError::Divergent)
    }

    pub(crate) async fn sum(&self, range: RangeId, index: u64) -> Option<Sum> {
        let take = || {
            let kept = &mut lock(&self.checkpoints).0;
            kept.remove(kept.iter().position(|(_, it)| (it.range(), it.index()) == (range, index))?)
        };
        let mut attempts = Attempts::within(&*self.runtime, MEETING_MS);
        let mut checkpoint = loop {
            match take() {
                Some((_, checkpoint)) => break checkpoint,
                None => attempts.pause(&*self.runtime).await.then_some(())?,
            }
        };
        loop {
            let sum = match checkpoint.advance(SLICE_BYTES) {
                Ok(sum) => sum,
                Err(error) => {
                    self.orders.push(Order::Fail(error));
                    return None;
                }
            };
            if let Some(checksum) = sum {
                return Some(Sum { checksum, missed_bytes: checkpoint.missed_bytes() });
            }
            let rate = self.knowledge.roster().settings.move_bytes_per_second.max(1);
            self.runtime.sleep((SLICE_BYTES as u64 * 1000 / rate).max(1)).await;
        }
    }
}

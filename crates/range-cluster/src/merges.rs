//! Merges two neighbours that are on the same nodes. The left range's log alone decides.
//!
//! 1. The left range *begins*, and then neither splits nor moves.
//! 2. The right range *freezes*, and then serves nothing.
//! 3. **Every** node flushes both. Each then has the right range's final rows, also after a crash, and
//!    no deposed leader can still serve them.
//! 4. The left range *commits*, which removes the right one. Or it *cancels*; the first in its log wins.
//! 5. After a cancellation, the left range's leaders *thaw* the right one until that has succeeded.
//!
//! Before step 1, the left range's leader takes over the right range, so that its locks outlast the
//! merge. The left range cancels if freezing or flushing takes over 750 ms, or if its leader
//! changes. The right range cannot decide that itself: to it, a merge followed by a split at the
//! same key looks like a cancellation.

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_range_host::{Command, MergeStep, Request};
use quorate_range_placement::{Action, Descriptor, MergeRole, RangeId, Step};
use quorate_range_txn::Leadership;

use crate::calls::Attempts;
use crate::questions::{AskNode, Question, Reply};
use crate::shared::Shared;
use crate::steps::{PATIENCE_MS, Progress, RangeCall, StepError, Target};

/// Milliseconds that steps 2 and 3 may each take. The right range's clients wait meanwhile.
const STEP_MS_MAX: u64 = 750;
/// Milliseconds between two searches for abandoned merges.
const SEARCH_MS: u64 = 100;

impl Shared {
    pub(crate) async fn merge(
        self: &Arc<Self>,
        left: &Leadership,
        right: Arc<Descriptor>,
    ) -> Result<Progress, StepError> {
        if left.descriptor.has_absorbed(&right) {
            return Ok(Progress::Done);
        }
        if !left.descriptor.can_absorb(&right) {
            return Err(StepError::Outdated);
        }
        if let Some(&node) = self.knowledge.read().unavailable(&right).missing.first() {
            return Err(StepError::Unfit(node));
        }
        if !self.knowledge.write().attended_merges.insert(left.descriptor.id) {
            return Ok(Progress::Pending);
        }
        let result = self.try_merge(left, right).await;
        self.knowledge.write().attended_merges.remove(&left.descriptor.id);
        result.map(|()| Progress::Done)
    }

    async fn try_merge(
        self: &Arc<Self>,
        left: &Leadership,
        right: Arc<Descriptor>,
    ) -> Result<(), StepError> {
        // The locks of the right range come along with its leadership, and outlast the merge.
        self.drive(&Step { range: Arc::clone(&right), action: Action::Lead(self.process.node) })
            .await?;
        let configuration = left.descriptor.configuration;
        self.take(left, MergeStep::Begin { right: Arc::clone(&right), configuration }).await?;
        self.complete(&Target::of(&right), &RangeCall::Freeze(Arc::clone(&right)), STEP_MS_MAX)
            .await?;
        let question = Question::FlushMerge { left: left.descriptor.id, right: Arc::clone(&right) };
        let replies =
            join_all(right.nodes().map(|node| self.ask(node, question.clone(), STEP_MS_MAX))).await;
        if !replies.iter().all(|reply| matches!(reply, Some(Reply::Done))) {
            return Err(StepError::TooSlow);
        }
        self.take(left, MergeStep::Commit { right, configuration }).await
    }

    async fn take(&self, led: &Leadership, step: MergeStep) -> Result<(), StepError> {
        self.orders.propose(led, Command::Merge(step)).await.map(drop).ok_or(StepError::Outdated)
    }

    /// Succeeds at most once for a generation, so no two attempts can rely on the same frozen state.
    pub(crate) async fn freeze(
        &self,
        led: &Leadership,
        expected: &Descriptor,
    ) -> Result<Progress, StepError> {
        if *led.descriptor != *expected {
            return Err(StepError::Outdated);
        }
        self.take(led, MergeStep::Freeze { configuration: expected.configuration }).await?;
        Ok(Progress::Done)
    }

    /// Step 3 on one node.
    pub(crate) async fn flush_merge(&self, left: RangeId, right: &Arc<Descriptor>) -> Option<()> {
        let mut attempts = Attempts::within(&*self.runtime, STEP_MS_MAX);
        let absorbing = Some(MergeRole::Absorbing(Arc::clone(right)));
        loop {
            let (left, frozen) = (self.states.get(left)?, self.states.get(right.id)?);
            if left.merge == absorbing
                && frozen.merge == Some(MergeRole::Frozen)
                && frozen.descriptor.generation == right.generation + 1
            {
                return self.orders.request(Request::Flush).await.ok();
            }
            attempts.pause(&*self.runtime).await.then_some(())?;
        }
    }

    /// Done once the range is not frozen for this attempt, and never will be.
    pub(crate) async fn thaw(&self, led: &Leadership, expected: &Descriptor) -> Option<Progress> {
        let now =
            self.states.get(led.descriptor.id).filter(|it| it.descriptor == led.descriptor)?;
        let frozen = u64::from(now.merge == Some(MergeRole::Frozen));
        if now.descriptor.generation.checked_sub(expected.generation + frozen)? == 0 {
            self.take(led, MergeStep::Thaw).await.ok()?;
        }
        Some(Progress::Done)
    }

    /// Cancels the merges that have failed on this node, or whose leader has.
    pub(crate) async fn cancel_abandoned_merges(self: Arc<Self>) {
        loop {
            self.runtime.tick(SEARCH_MS).await;
            let unsettled = self.knowledge.read().unsettled.clone();
            for led in unsettled.into_iter().filter_map(|range| self.knowledge.leadership(range)) {
                if self.knowledge.write().attended_merges.insert(led.descriptor.id) {
                    self.spawn(async move |shared| {
                        shared.cancel(&led).await;
                        shared.knowledge.write().attended_merges.remove(&led.descriptor.id);
                    });
                }
            }
        }
    }

    async fn cancel(self: &Arc<Self>, left: &Leadership) -> Option<()> {
        let role = || self.states.get(left.descriptor.id)?.merge;
        if let MergeRole::Absorbing(_) = role()? {
            self.take(left, MergeStep::Cancel).await.ok()?;
        }
        let MergeRole::Cancelled(right) = role()? else { return None };
        self.complete(&Target::of(&right), &RangeCall::Thaw(Arc::clone(&right)), PATIENCE_MS)
            .await
            .ok()?;
        self.take(left, MergeStep::End(right)).await.ok()
    }
}

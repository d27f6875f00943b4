//! Has deleted keys moved out of the way, where scans have passed too many of them.
//!
//! A move costs a write for each key, so only a scan that has suffered asks for one. The requests are
//! hints in memory. If one is lost, the next scan repeats it.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_range_mvcc::{Command, Outcome};
use quorate_range_placement::{RangeId, Span};

use super::Leader;
use crate::Urgency;
use crate::message::Failure;
use crate::node::Node;

/// The spans that wait for a move. Further requests are dropped.
const WAITING_MAX: usize = 64;
/// On a busy node, an entry has this fraction of the usual keys, and a pause follows it.
const BUSY_SLICE_DIVISOR: usize = 8;
const BUSY_PAUSE_MS: u64 = 2;

/// The spans in which scans have passed many deleted keys.
#[derive(Default)]
pub(crate) struct CrowdedSpans {
    waiting: VecDeque<CrowdedSpan>,
    /// Whether a task works through them.
    has_task: bool,
    /// The keys that it has yet to reach in its present span.
    in_progress: Span,
}

struct CrowdedSpan {
    range: RangeId,
    span: Span,
}

impl CrowdedSpans {
    pub(super) fn add(&mut self, range: RangeId, span: Span) {
        if self.in_progress.overlaps(&span) {
            return;
        }
        let touches = |other: &&mut CrowdedSpan| {
            other.range == range && other.span.start <= span.end && span.start <= other.span.end
        };
        if let Some(CrowdedSpan { span: other, .. }) = self.waiting.iter_mut().find(touches) {
            *other =
                Span::new(span.start.min(other.start.clone()), span.end.max(other.end.clone()));
        } else if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back(CrowdedSpan { range, span });
        }
    }

    /// With `None`, the task must end.
    fn take(&mut self) -> Option<CrowdedSpan> {
        let next = self.waiting.pop_front();
        self.has_task = next.is_some();
        self.in_progress = next.as_ref().map(|next| next.span.clone()).unwrap_or_default();
        next
    }
}

impl Node {
    /// Starts the task that moves deleted keys, if it has work and does not run.
    pub(super) fn move_deletions(self: &Arc<Self>) {
        {
            let crowded = &mut self.tables().crowded;
            if crowded.waiting.is_empty() || std::mem::replace(&mut crowded.has_task, true) {
                return;
            }
        }
        let node = Arc::clone(self);
        self.environment.spawn(Box::pin(async move {
            loop {
                let Some(CrowdedSpan { range, span }) = node.tables().crowded.take() else { break };
                if let Some(leadership) = node.environment.leadership(range) {
                    let _ = Leader::unasked(&node, leadership).move_deletions(&span).await;
                }
            }
        }));
    }
}

impl Leader<'_> {
    async fn move_deletions(&self, span: &Span) -> Result<(), Failure> {
        let Some(mut rest) = span.intersection(&self.leadership.descriptor.span) else {
            return Ok(());
        };
        loop {
            let mut keys_max = self.node.config.slice_keys_max;
            if self.node.is_busy() {
                keys_max = keys_max.div_ceil(BUSY_SLICE_DIVISOR);
                self.node.environment.sleep(BUSY_PAUSE_MS).await;
            }
            let command = Command::MoveDeletions { span: rest.clone(), keys_max };
            self.node.stats().deletion_moves += 1;
            let Outcome::Resume(key) = self.propose(command, Urgency::Now).await? else { break };
            rest.start = key;
            self.node.tables().crowded.in_progress = rest.clone();
        }
        // Skipping these spans would now cost more than reading them.
        self.node.tables().dead_spans.forget(span);
        Ok(())
    }
}

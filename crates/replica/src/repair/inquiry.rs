//! Asks all peers the same question, again and again. A slow peer delays the next round, but never
//! the use of another's answer.

use std::collections::BTreeSet;

use quorate_raft::{Millis, NodeId};

use super::Context;
use super::messages::{Question, RepairAction, Round};

/// Milliseconds after which a round ends without the remaining answers.
const ANSWER_MS_MAX: u64 = 2000;
/// Milliseconds between two rounds.
const PAUSE_MS: u64 = 200;

#[derive(Debug, Default)]
pub(super) struct Inquiry {
    /// The round under way.
    round: Option<Round>,
    waiting: BTreeSet<NodeId>,
    /// When the round ends, or when the next one begins.
    due: Millis,
}

impl Inquiry {
    pub(super) fn is_due(&self, now: Millis) -> bool {
        self.round.is_none() && self.due <= now
    }

    pub(super) fn next_deadline(&self) -> Millis {
        self.due
    }

    pub(super) fn begin(
        &mut self,
        context: &mut Context<'_>,
        peers: BTreeSet<NodeId>,
        question: &Question,
    ) {
        context.outbox.round_last.0 += 1;
        let round = context.outbox.round_last;
        for &peer in &peers {
            context.request(RepairAction::Ask { peer, round, question: question.clone() });
        }
        let wait_ms = if peers.is_empty() { 0 } else { ANSWER_MS_MAX };
        *self = Self { round: Some(round), waiting: peers, due: context.now.after(wait_ms) };
    }

    /// Returns whether this is the peer's first answer in the current round.
    pub(super) fn take_answer(&mut self, peer: NodeId, round: Round) -> bool {
        self.round == Some(round) && self.waiting.remove(&peer)
    }

    /// Ends the round if all have answered, or if its time is over. Returns whether it did.
    pub(super) fn take_end(&mut self, now: Millis) -> bool {
        let is_over = self.round.is_some() && (self.waiting.is_empty() || self.due <= now);
        if is_over {
            self.pause(now, PAUSE_MS);
        }
        is_over
    }

    /// Abandons the round, and makes the next one due after this time.
    pub(super) fn pause(&mut self, now: Millis, pause_ms: u64) {
        *self = Self { due: now.after(pause_ms), ..Self::default() };
    }
}

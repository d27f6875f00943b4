//! Asks the peers of a doubtful member for their logs (`quorate_raft::doubt`).

use quorate_raft::doubt::Heard;
use quorate_raft::{Configuration, EntryIds, Millis, NodeId};

use super::Context;
use super::inquiry::Inquiry;
use super::messages::{Answer, LogAnswer, Question, Round};

/// Milliseconds that unstarted learners get to answer (`quorate_raft::unstarted`). Skipping them is safe
/// at once. But if all voters were rolled back, the wait lets a later member report its log.
const UNSTARTED_PATIENCE_MS: u64 = 2000;

#[derive(Debug, Default)]
pub(super) struct Doubt {
    inquiry: Inquiry,
    /// When the first round of questions ended.
    first_round_end: Option<Millis>,
    /// The most up-to-date log among the answers, and its members.
    pub(super) best: Option<(EntryIds, Configuration)>,
    /// An operator has given up the members that do not answer.
    pub(super) is_vouched_for: bool,
    /// Whether the core has stopped waiting for answers.
    pub(super) is_settled: bool,
}

impl Doubt {
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        (!self.is_settled).then(|| self.inquiry.next_deadline())
    }

    pub(super) fn answered(
        &mut self,
        context: &mut Context<'_>,
        peer: NodeId,
        round: Round,
        answer: &Answer,
    ) {
        let node = context.replica.node_mut();
        if !self.inquiry.take_answer(peer, round) || !node.is_doubtful() {
            return;
        }
        let LogAnswer { term, ids, configuration, is_searching, .. } = match answer {
            Answer::Log(log) => &**log,
            // The host of ranges answers so for a peer that it has waived. That counts as an empty log.
            Answer::Unsupported => &LogAnswer::new(node.term(), EntryIds::of(Default::default())),
            Answer::State(_) | Answer::None => return,
        };
        if self.best.as_ref().is_none_or(|(best, _)| best.last() < ids.last()) {
            self.best = Some((ids.clone(), configuration.clone()));
        }
        // A member with a damaged log searches only after its doubt, so two would wait for each other.
        let heard = match *is_searching && node.owed().is_none() {
            true => node.reach_member(peer, *term, ids.last(), configuration),
            false => node.hear_member(peer, *term, ids.last(), configuration),
        };
        if heard == Heard::NewPass {
            self.inquiry.pause(context.now, 0);
        }
    }

    pub(super) fn step(&mut self, context: &mut Context<'_>) {
        // Only at the end of a round, so that all members that run are heard.
        if self.inquiry.take_end(context.now) {
            let (now, node) = (context.now, context.replica.node_mut());
            if self.is_vouched_for {
                node.give_up_unheard();
            }
            if now.since(*self.first_round_end.get_or_insert(now)) >= UNSTARTED_PATIENCE_MS {
                // The round is over, so a new pass gets no answer to an earlier question.
                node.skip_unstarted();
            }
        }
        let node = context.replica.node();
        self.is_settled = !node.is_doubtful();
        if !self.is_settled && self.inquiry.is_due(context.now) {
            let (peers, next) = (node.members_to_ask(), node.status().last.index.next());
            self.inquiry.begin(context, peers, &Question::Log { from: next, to: next });
        }
    }
}

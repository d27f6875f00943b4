//! Drives the mender of a damaged state: lets it work, and brings it the answers of all peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_raft::{LogIndex, Millis, NodeId};

use super::Context;
use super::fetch::Wanted;
use super::inquiry::Inquiry;
use super::mender::Mending;
use super::messages::{Answer, Question, RepairAction, Report, Round};

/// Milliseconds without progress before a peer whose loans do not fit is asked for its whole state.
/// Another peer's may fit, and so may its own after a flush.
const PATIENCE_MS: u64 = 3000;
/// Milliseconds between two looks at a mender that waits for a whole state.
const LOST_PAUSE_MS: u64 = 500;
/// Milliseconds between two calls without a loan, while the mender waits for one. Each call lets the
/// machine try its work again, which reports the same damage.
const RECALL_MS: u64 = 20;
/// Milliseconds before failed work is tried again.
const FAILED_PAUSE_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct State {
    phase: Phase,
    /// Whether the mender should be called, even without a loan.
    is_called_for: bool,
    /// It is not called for that before this.
    callable_at: Millis,
    /// The call under way, with the peer whose loan it has.
    call: Option<Option<NodeId>>,
    /// The latest answer of each peer that the mender has not seen.
    loans: BTreeMap<NodeId, Arc<[u8]>>,
    /// The peers whose answers to the current question do not fit.
    unfit: BTreeSet<NodeId>,
    inquiry: Inquiry,
    wanted_state: Option<Wanted>,
    has_warned: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Intact,
    Working,
    Asking {
        question: Arc<[u8]>,
        since: Millis,
    },
    /// Until the inquiry is due.
    Resting,
}

impl State {
    pub(super) fn is_idle(&self) -> bool {
        self.phase == Phase::Intact && !self.is_called_for && self.call.is_none()
    }

    pub(super) fn wanted_state(&self) -> Option<&Wanted> {
        self.wanted_state.as_ref()
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        let waits = matches!(self.phase, Phase::Asking { .. } | Phase::Resting);
        let call = (self.is_called_for && self.call.is_none()).then_some(self.callable_at);
        waits.then(|| self.inquiry.next_deadline()).into_iter().chain(call).min()
    }

    pub(super) fn damaged(&mut self) {
        // A mender that rests has no use for further news.
        self.is_called_for |= self.phase != Phase::Resting;
        if self.phase == Phase::Intact {
            self.phase = Phase::Working;
        }
    }

    pub(super) fn answered(&mut self, peer: NodeId, round: Round, answer: Answer) {
        let is_current = self.inquiry.take_answer(peer, round);
        match answer {
            Answer::State(loan) if self.phase != Phase::Intact => _ = self.loans.insert(peer, loan),
            Answer::Unsupported if is_current => _ = self.unfit.insert(peer),
            _ => {}
        }
    }

    pub(super) fn worked(&mut self, context: &mut Context<'_>, mending: Mending) {
        let (now, lender) = (context.now, self.call.take().flatten());
        let waits = matches!(mending, Mending::Needs(_) | Mending::Unfit);
        self.callable_at = if waits { now.after(RECALL_MS) } else { now };
        match mending {
            Mending::Done => {
                if self.phase != Phase::Intact {
                    context.report(Report::StateMended);
                }
                *self = Self { is_called_for: self.is_called_for, ..Self::default() };
            }
            Mending::More => {
                self.advance(Phase::Working);
                self.is_called_for = true;
            }
            Mending::Needs(needed) => {
                if !matches!(&self.phase, Phase::Asking { question, .. } if *question == needed) {
                    self.advance(Phase::Asking { question: needed, since: now });
                }
            }
            Mending::Unfit => {
                self.unfit.extend(lender);
                // A late loan may have met a new need, whose question is still unknown.
                self.is_called_for |= self.phase == Phase::Working;
            }
            Mending::Lost => {
                self.phase = Phase::Resting;
                self.inquiry.pause(now, LOST_PAUSE_MS);
                self.wanted_state = Wanted::from(context.peers().into_iter(), LogIndex(1));
            }
            Mending::Failed => {
                self.phase = Phase::Resting;
                self.inquiry.pause(now, FAILED_PAUSE_MS);
            }
        }
    }

    fn advance(&mut self, phase: Phase) {
        (self.phase, self.inquiry, self.wanted_state) = (phase, Inquiry::default(), None);
        self.unfit.clear();
    }

    pub(super) fn step(&mut self, context: &mut Context<'_>) {
        let now = context.now;
        match &self.phase {
            Phase::Asking { question, .. } if self.inquiry.is_due(now) => {
                let question = Question::State(Arc::clone(question));
                self.inquiry.begin(context, context.peers(), &question);
            }
            Phase::Resting if self.inquiry.is_due(now) => {
                (self.phase, self.is_called_for) = (Phase::Working, true);
            }
            _ => {}
        }
        if let Phase::Asking { since, .. } = self.phase
            && self.inquiry.take_end(now)
        {
            // A flush or a snapshot may have changed what it needs.
            self.is_called_for = true;
            if now.since(since) >= PATIENCE_MS {
                self.wanted_state = Wanted::from(self.unfit.iter().copied(), LogIndex(1));
                if self.wanted_state.is_none() && !std::mem::replace(&mut self.has_warned, true) {
                    context.report(Report::StateWaits);
                }
            }
        }
        let is_due = self.is_called_for && self.callable_at <= now;
        if self.call.is_none() && (is_due || !self.loans.is_empty()) {
            let (lender, loan) = self.loans.pop_first().unzip();
            (self.call, self.is_called_for) = (Some(lender), false);
            context.request(RepairAction::MendState { loan });
        }
    }
}

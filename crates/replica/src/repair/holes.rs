//! Mends entries that turn out to be unreadable while the member runs. The core knows their IDs, so
//! it votes and leads as before. Only the loads that need them wait.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::{EntryId, Load, LogIndex, Millis, Node, NodeId};

use super::Context;
use super::fetch::Wanted;
use super::inquiry::Inquiry;
use super::messages::{Answer, Question, RepairAction, Report, Round};

/// Damaged entries that are mended singly. Further ones need a compaction.
const HOLES_MAX: usize = 256;
/// Milliseconds that an unapplied entry waits to be mended, before the member restarts.
const PATIENCE_MS: u64 = 4000;

#[derive(Debug, Default)]
pub(super) struct Holes {
    /// Each with the time at which it was found.
    damaged: BTreeMap<EntryId, Millis>,
    /// Those whose copies are being written.
    mending: BTreeSet<EntryId>,
    /// The core has at most one for each peer, and one for applying. Each with the entry that it met.
    loads: Vec<(Load, EntryId)>,
    unusable_through: Option<LogIndex>,
    inquiry: Inquiry,
    /// The entry of the current round.
    asked: EntryId,
    /// The peers of this round that have the entry only in their state, or may have.
    sources: BTreeSet<NodeId>,
    wanted_state: Option<Wanted>,
}

impl Holes {
    pub(super) fn is_idle(&self) -> bool {
        self.damaged.is_empty() && self.loads.is_empty() && self.unusable_through.is_none()
    }

    pub(super) fn entries(&self) -> Vec<EntryId> {
        self.damaged.keys().copied().collect()
    }

    pub(super) fn wanted_state(&self) -> Option<&Wanted> {
        self.wanted_state.as_ref()
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        (!self.damaged.is_empty()).then(|| self.inquiry.next_deadline())
    }

    pub(super) fn ask_again(&mut self) {
        (self.inquiry, self.wanted_state) = (Inquiry::default(), None);
    }

    pub(super) fn damaged(&mut self, now: Millis, entry: EntryId, load: Option<Load>) {
        if self.damaged.len() < HOLES_MAX || load.is_some() {
            self.damaged.entry(entry).or_insert(now);
        } else {
            self.unusable(entry.index);
        }
        self.loads.extend(load.map(|load| (load, entry)));
    }

    pub(super) fn unusable(&mut self, through: LogIndex) {
        self.unusable_through = self.unusable_through.max(Some(through));
    }

    pub(super) fn mended(&mut self, context: &mut Context<'_>, entry: EntryId) {
        if self.damaged.remove(&entry).is_some() {
            context.report(Report::EntryMended(entry));
            self.continue_loads(context);
        }
    }

    pub(super) fn answered(
        &mut self,
        context: &mut Context<'_>,
        peer: NodeId,
        round: Round,
        answer: &Answer,
    ) {
        let is_current = self.inquiry.take_answer(peer, round);
        let Answer::Log(answer) = answer else { return };
        for entry in &answer.entries {
            if self.damaged.contains_key(&entry.id) && self.mending.insert(entry.id) {
                context.request(RepairAction::MendEntry(entry.clone()));
            }
        }
        if is_current && answer.ids.first().index >= self.asked.index {
            self.sources.insert(peer);
        }
    }

    pub(super) fn step(&mut self, context: &mut Context<'_>) {
        if self.is_idle() {
            return;
        }
        if self.inquiry.take_end(context.now) {
            self.conclude(context);
        }
        self.compact(context);
        let (node, count) = (context.replica.node(), self.damaged.len());
        self.damaged.retain(|id, _| is_in_log(node, *id));
        if self.damaged.len() < count {
            self.continue_loads(context);
        }
        if let Some((&first, _)) = self.damaged.first_key_value()
            && self.inquiry.is_due(context.now)
        {
            (self.asked, self.sources) = (first, BTreeSet::new());
            let question = Question::Log { from: first.index, to: first.index };
            self.inquiry.begin(context, context.peers(), &question);
        }
    }

    /// Decides what to do after a round that has not mended its entry.
    fn conclude(&mut self, context: &mut Context<'_>) {
        let Some(&since) = self.damaged.get(&self.asked) else { return };
        let (entry, is_overdue) = (self.asked, context.now.since(since) >= PATIENCE_MS);
        if self.mending.contains(&entry) && !is_overdue {
            return;
        }
        if entry.index <= context.replica.node().handed_out() {
            return self.unusable(entry.index);
        }
        self.wanted_state = Wanted::from(self.sources.iter().copied(), entry.index);
        let is_committed = entry.index <= context.replica.status().commit;
        // A copy that could not be written will not help either.
        let is_hopeless = !is_committed || self.mending.contains(&entry);
        if self.wanted_state.is_none() && is_hopeless && is_overdue {
            context.request(RepairAction::Restart(entry));
        }
    }

    /// Drops the unusable entries, once the state machine has stored them.
    fn compact(&mut self, context: &mut Context<'_>) {
        let Some(through) = self.unusable_through else { return };
        // In parts, because a later entry may wait for a copy, and only the first hole is asked for.
        // A state that is being installed counts as flushed, but has not replaced the old one yet.
        let applied = context.replica.status().applied;
        if let Some(store) = context.replica.store_status().filter(|it| it.flushed <= applied) {
            context.replica.node_mut().compact(through.min(store.flushed));
        }
        if context.replica.status().compacted.index >= through {
            self.unusable_through = None;
            context.report(Report::EntriesCovered(through));
        }
    }

    fn continue_loads(&mut self, context: &mut Context<'_>) {
        self.mending.retain(|entry| self.damaged.contains_key(entry));
        self.ask_again();
        for (load, entry) in self.loads.drain(..) {
            let node = context.replica.node_mut();
            if is_in_log(node, entry) {
                context.request(RepairAction::Load(load));
            } else {
                // The disk may keep the damaged entry until a slow write has ended.
                node.entries_loaded(load.id, Vec::new());
            }
        }
    }
}

fn is_in_log(node: &Node, entry: EntryId) -> bool {
    entry.index > node.status().compacted.index && node.term_at(entry.index) == Some(entry.term)
}

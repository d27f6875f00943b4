//! Gets back the entries that the log has lost at its end.
//!
//! The IDs of the old log say which entries to look for. A copy with the right ID is the right entry,
//! on any member. Where the damage hides IDs, any log with a later one of the IDs reveals them.
//!
//! Suppose that n1 and n2 have both lost entry 7, and n3 never had it. If a power failure tore the write
//! on n1 or n2, no quorum has had the entry, and they drop it. If both had written it completely, a client
//! may have been told of its success. They then wait for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use quorate_raft::repair::Remains;
use quorate_raft::{
    Configuration, Entry, EntryId, EntryIds, LogIndex, Millis, Node, NodeId, Payload, Term,
};

use super::fetch::Wanted;
use super::inquiry::Inquiry;
use super::messages::{Answer, LogAnswer, Question, RepairAction, Report, Round};
use super::{ANSWER_BYTES, Context};

/// Milliseconds without progress before the operator hears of it. An election usually ends the debt
/// sooner.
const PATIENCE_MS: u64 = 4000;
/// Entries that one question asks for.
const ASKED_MAX: u64 = 65_536;

#[derive(Debug)]
pub(super) struct Debt {
    /// The log to restore: the old one, or a leader's.
    ids: EntryIds,
    /// The term of that leader.
    leader_term: Term,
    /// The commit index of the old log.
    commit: LogIndex,
    /// The last entry of `ids` that this member had written completely.
    written: LogIndex,
    copies: BTreeMap<EntryId, Entry>,
    /// The latest configuration in the remains and in the answers.
    configuration: Configuration,
    inquiry: Inquiry,
    /// The answers of this round, without their entries.
    answers: BTreeMap<NodeId, LogAnswer>,
    /// The log's last entry, and since when it is that.
    progress: Option<(EntryId, Millis)>,
    /// Whether all voters answered in the last round, and none could help.
    is_exhausted: bool,
    wanted_state: Option<Wanted>,
    reported: Option<Report>,
    /// The log's last index when the debt was paid.
    paid_at: Option<LogIndex>,
}

/// The next entry that the log needs.
#[derive(Clone, Copy)]
struct Need {
    /// The entry before it. `None` if it is unknown where the two logs meet.
    previous: Option<EntryId>,
    index: LogIndex,
    id: Option<EntryId>,
}

impl Debt {
    pub(super) fn new(remains: Remains) -> Self {
        let configurations = remains.entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Configuration { configuration, .. } => Some(&**configuration),
            Payload::Empty | Payload::Command { .. } => None,
        });
        Self {
            configuration: configurations.max_by_key(|it| it.version).cloned().unwrap_or_default(),
            ids: remains.ids,
            leader_term: Term(0),
            commit: remains.commit,
            written: remains.written,
            copies: remains.entries.into_iter().map(|entry| (entry.id, entry)).collect(),
            inquiry: Inquiry::default(),
            answers: BTreeMap::new(),
            progress: None,
            is_exhausted: false,
            wanted_state: None,
            reported: None,
            paid_at: None,
        }
    }

    /// Restores this log from now on, which is at least as up to date as the old one. The own log
    /// may name none of its members.
    pub(super) fn seek(&mut self, ids: EntryIds, configuration: Configuration) {
        self.replace_ids(ids);
        self.configuration = configuration;
    }

    fn replace_ids(&mut self, ids: EntryIds) {
        self.written = self.written.min(self.ids.last_common(&ids).unwrap_or_default().index);
        self.ids = ids;
    }

    pub(super) fn wanted_state(&self) -> Option<&Wanted> {
        self.wanted_state.as_ref()
    }

    pub(super) fn waits_for(&self) -> BTreeSet<NodeId> {
        match &self.reported {
            Some(Report::WaitsFor { members, .. }) => members.clone(),
            _ => BTreeSet::new(),
        }
    }

    pub(super) fn needs_recovery(&self) -> bool {
        matches!(self.reported, Some(Report::CommittedEntryLost(_)))
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.paid_at.is_none().then(|| self.inquiry.next_deadline())
    }

    pub(super) fn ask_again(&mut self) {
        (self.inquiry, self.wanted_state, self.is_exhausted) = (Inquiry::default(), None, false);
    }

    /// Adds what only the remains know to an answer for a peer.
    pub(super) fn describe(&self, from: LogIndex, to: LogIndex, answer: &mut LogAnswer) {
        answer.commit = answer.commit.max(self.commit);
        answer.is_searching = !self.is_exhausted;
        let is_damaged = |id: &EntryId| id.index <= self.written && !answer.ids.contains(*id);
        answer.damaged = self.ids.at(from).filter(is_damaged);
        let mut copies: Vec<&Entry> =
            self.copies.values().filter(|entry| (from..=to).contains(&entry.id.index)).collect();
        copies.sort_by_key(|entry| entry.id.index);
        answer.entries.extend(up_to_answer_bytes(copies.into_iter()));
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
        let node = context.replica.node_mut();
        if answer.leads && answer.term >= node.term() {
            // This member has acknowledged nothing in a later term. So the leader has every entry
            // that can be committed with its help.
            self.replace_ids(answer.ids.clone());
            self.leader_term = answer.term;
            node.forgive(answer.ids.last());
        }
        self.ids.extend_back(&answer.ids);
        if answer.configuration.version > self.configuration.version {
            self.configuration = answer.configuration.clone();
        }
        let useful = answer.entries.iter().filter(|entry| self.ids.contains(entry.id));
        self.copies.extend(useful.map(|entry| (entry.id, entry.clone())));
        if is_current {
            self.answers.insert(peer, LogAnswer { entries: Vec::new(), ..(**answer).clone() });
        }
    }

    /// Breaks once the debt is paid durably.
    pub(super) fn step(&mut self, context: &mut Context<'_>) -> ControlFlow<()> {
        if context.replica.node().owed().is_some() {
            self.search(context);
        }
        let status = context.replica.status();
        if context.replica.node().owed().is_none() {
            self.wanted_state = None;
            let paid_at = *self.paid_at.get_or_insert(status.last.index);
            if status.durable >= paid_at.min(status.last.index) {
                context.request(RepairAction::RemoveRemains);
                context.report(Report::LogRestored);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    fn search(&mut self, context: &mut Context<'_>) {
        let (now, status) = (context.now, context.replica.status());
        let need = self.need(context.replica.node());
        if let Some(previous) = need.previous
            && need.id.is_some_and(|id| self.copies.contains_key(&id))
        {
            // One write at a time, so that the log's thread keeps up.
            if status.durable == status.last.index {
                self.restore(context.replica.node_mut(), previous);
            }
            self.ask_again();
            return self.inquiry.pause(now, 1);
        }
        if self.progress.is_none_or(|(last, _)| last != status.last) {
            (self.progress, self.is_exhausted) = (Some((status.last, now)), false);
        }
        if self.inquiry.is_due(now) {
            self.ask(context, need);
        }
        if self.inquiry.take_end(now) {
            self.conclude(context, need);
        }
    }

    fn need(&mut self, node: &Node) -> Need {
        let own = node.entry_ids();
        self.ids.extend_back(&own);
        // A lost batch between two others may have replaced entries, but not those of a sole voter.
        if own.last().index.next() == self.ids.first().index
            && own.last() < self.ids.first()
            && is_sole_voter(node)
        {
            self.ids.begin_with(own.last());
            self.ids.extend_back(&own);
        }
        let previous = self.ids.last_common(&own);
        let index = previous.unwrap_or(own.last()).index.next();
        Need { previous, index, id: previous.and_then(|_| self.ids.at(index)) }
    }

    /// Appends the copies that follow `previous`.
    fn restore(&mut self, node: &mut Node, previous: EntryId) {
        let indexes = (previous.index.next().0..).map(LogIndex);
        let copies = indexes.map_while(|index| self.copies.get(&self.ids.at(index)?));
        let entries = up_to_answer_bytes(copies).collect();
        if !node.restore_entries(self.leader_term, previous, entries) {
            // A later leader has replaced those entries.
            self.replace_ids(node.entry_ids());
        }
    }

    /// Asks for the next missing entries, and stops before the first entry with a copy.
    fn ask(&mut self, context: &mut Context<'_>, need: Need) {
        let lacks = |index: &u64| {
            self.ids.at(LogIndex(*index)).is_some_and(|id| !self.copies.contains_key(&id))
        };
        let lacking = (need.index.0..need.index.0.saturating_add(ASKED_MAX)).take_while(lacks);
        let to = lacking.last().map_or(need.index, LogIndex);
        let mut peers = context.peers();
        peers.extend(self.configuration.replicas());
        peers.remove(&context.replica.node().id());
        self.answers.clear();
        self.inquiry.begin(context, peers, &Question::Log { from: need.index, to });
    }

    /// Decides what to do after a round that brought no copy.
    fn conclude(&mut self, context: &mut Context<'_>, need: Need) {
        let is_overdue = self.progress.is_some_and(|(_, at)| context.now.since(at) >= PATIENCE_MS);
        let has_compacted = |answer: &LogAnswer| answer.ids.first().index >= need.index;
        let sources = self.answers.iter().filter(|(_, answer)| has_compacted(answer));
        self.wanted_state = Wanted::from(sources.map(|(peer, _)| *peer), need.index);
        let answers: Vec<&LogAnswer> = self.answers.values().collect();
        let may_help = |it: &&LogAnswer| {
            it.leads || has_compacted(it) || need.id.is_some_and(|id| it.ids.contains(id))
        };
        let node = context.replica.node();
        let silent = self.silent_voters(node);
        let is_helped = answers.iter().any(may_help);
        self.is_exhausted = !is_helped && silent.as_ref().is_some_and(BTreeSet::is_empty);
        if !self.is_exhausted {
            let members = silent.filter(|members| is_overdue && !is_helped && !members.is_empty());
            let waits = members.map(|members| Report::WaitsFor { index: need.index, members });
            return self.report_once(context, waits);
        }
        if answers.iter().any(|answer| answer.is_searching) {
            return self.report_once(context, None);
        }
        // Every entry that can still be had is in the most up-to-date of all logs.
        let own = node.status().last;
        let kept = answers.iter().map(|answer| answer.ids.last()).fold(own, EntryId::max);
        let commit = answers.iter().map(|answer| answer.commit).fold(self.commit, LogIndex::max);
        let Some(owed) = node.owed().filter(|owed| kept < *owed) else { return };
        let is_committed = kept.index < commit || (need.id.is_some() && need.index <= self.commit);
        if is_committed || self.was_on_quorum(node, need) {
            return self.report_once(context, Some(Report::CommittedEntryLost(need.index)));
        }
        context.request(RepairAction::KeepRemains { kept, owed });
        context.replica.node_mut().forgive(kept);
    }

    /// Whether a quorum had written the entry completely, so that it may have been acknowledged.
    fn was_on_quorum(&self, node: &Node, need: Need) -> bool {
        let had_it = |id: &&NodeId| match self.answers.get(id) {
            Some(answer) => need.id.is_some() && answer.damaged == need.id,
            None => **id == node.id() && need.index <= self.written,
        };
        let is_majority =
            |half: &BTreeSet<NodeId>| half.iter().filter(had_it).count() > half.len() / 2;
        let Configuration { voters, outgoing, .. } = self.latest_configuration(node);
        is_majority(voters) && (outgoing.is_empty() || is_majority(outgoing))
    }

    fn latest_configuration<'a>(&'a self, node: &'a Node) -> &'a Configuration {
        let own = node.configuration();
        let is_own_latest = own.version >= self.configuration.version && !own.voters.is_empty();
        if is_own_latest { own } else { &self.configuration }
    }

    /// The voters without an answer in this round. `None` if the voters are unknown.
    fn silent_voters(&self, node: &Node) -> Option<BTreeSet<NodeId>> {
        let latest = self.latest_configuration(node);
        let is_silent = |id: &NodeId| *id != node.id() && !self.answers.contains_key(id);
        let silent = latest.voters.union(&latest.outgoing).copied().filter(is_silent);
        (!latest.voters.is_empty()).then(|| silent.collect())
    }

    fn report_once(&mut self, context: &mut Context<'_>, report: Option<Report>) {
        if self.reported != report {
            self.reported.clone_from(&report);
            report.into_iter().for_each(|report| context.report(report));
        }
    }
}

/// Whether no other member can have led since the last entry that is known to be committed.
fn is_sole_voter(node: &Node) -> bool {
    let committed = node.snapshot_at(node.status().commit).map(|at| at.configuration);
    let latest = node.configuration();
    committed
        .is_some_and(|committed| committed.voters == latest.voters && committed.outgoing.is_empty())
        && latest.outgoing.is_empty()
        && latest.voters.iter().eq([&node.id()])
}

/// Copies entries until their total size reaches [`ANSWER_BYTES`].
fn up_to_answer_bytes<'a>(entries: impl Iterator<Item = &'a Entry>) -> impl Iterator<Item = Entry> {
    let mut bytes = 0;
    let has_room = move |entry: &&Entry| {
        let has_room = bytes < ANSWER_BYTES;
        bytes += entry.size_bytes();
        has_room
    };
    entries.take_while(has_room).cloned()
}

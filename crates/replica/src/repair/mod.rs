//! Repairs a member's log and state from its peers, while the member stays in its group.
//!
//! This is one state machine without IO, inside a [`Host`](crate::Host). It takes [`RepairEvent`]s,
//! and returns [`RepairAction`]s. It knows no store: a [`Mender`] asks and answers in bytes of its
//! own. Three kinds of damage are repaired side by side, and each can end in a peer's whole state.
//!
//! ```text
//!  The start found a lost end of the log (`quorate_raft::repair`)
//!
//!    owes ---- copies, from the remains or from peers ---------------------------> paid
//!     | |----- a leader's entries, elected by a quorum without the lost ones ----> paid
//!     | `----- no voter has a copy, and no quorum wrote it: keep the remains ----> paid
//!     `------- a peer has compacted the entry ---------------------------.
//!                                                                        |
//!  A read found a damaged entry                                          |
//!                                                                        |
//!    hole ---- a peer's copy is written over it -------------------------|-------> intact
//!     | |----- no copy, but the state contains it: compact the log ------|-------> intact
//!     | `----- no copy, and not committed: restart, and owe it           |
//!     `------- not applied, and a peer has compacted it -----------------|
//!                                                                        |
//!  A read or a start found a damaged state                               |
//!                                                                        |
//!    mending <---> asks all peers for the unreadable parts               |
//!     | `----- the mender has rebuilt its files -------------------------|-------> intact
//!     `------- the damage hides what is lost, or no loan fits -----------|
//!                                                                        v
//!                                  fetching: applying pauses ---> adopted -------> intact
//! ```
//!
//! In every state the member votes, and appends what its leader sends. No step needs a leader.
//!
//! A member whose disk [may be a copy](crate::Host::doubt) does not know where its log ended. It first
//! asks all peers, and only then votes, and owes what it lacks.
//!
//! # The host's duties
//!
//! - Before any event, pass the log's remains to [`Host::owe`](crate::Host::owe), and call
//!   [`Host::lack_state`](crate::Host::lack_state) if the state machine could not be loaded.
//! - A log that has lost its first snapshot, without a state, names no peers. Let it begin with the
//!   founding members again, if they are known. Otherwise the member waits for a leader.
//! - After [`take_actions`](crate::Host::take_actions), carry out
//!   [`take_repair_actions`](crate::Host::take_repair_actions). Those on the log keep their order.
//! - Answer a peer's [`Question::Log`] with [`Host::describe_log`](crate::Host::describe_log) and the
//!   readable entries, and a [`Question::State`] with [`Mender::lend`].

mod debt;
mod doubt;
mod fetch;
mod holes;
mod inquiry;
mod mender;
mod messages;
mod state;

use std::collections::BTreeSet;

use quorate_raft::repair::Remains;
use quorate_raft::{LogIndex, Millis, NodeId, Role};

use self::debt::Debt;
use self::doubt::Doubt;
use self::fetch::Fetch;
use self::holes::Holes;
pub use self::mender::{Mender, Mending, OnDamage};
pub use self::messages::{
    Answer, Condition, LogAnswer, Question, RepairAction, RepairEvent, RepairStatus, Report, Round,
};
use self::state::State;
use crate::replica::Replica;

/// Bytes of entries or records after which an answer ends.
pub const ANSWER_BYTES: usize = 4 << 20;
/// Milliseconds between the attempts of a leader without a usable state to hand over.
const HAND_OVER_MS: u64 = 3000;

/// The repairs of one member.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Until the member remembers all its promises again.
    doubt: Option<Box<Doubt>>,
    debt: Option<Debt>,
    holes: Holes,
    state: State,
    fetch: Fetch,
    hand_over_at: Millis,
    outbox: Outbox,
}

/// What the parts of a repair request.
#[derive(Debug, Default)]
struct Outbox {
    actions: Vec<RepairAction>,
    round_last: Round,
}

/// What a part of a repair works with.
struct Context<'a> {
    now: Millis,
    replica: &'a mut Replica,
    outbox: &'a mut Outbox,
}

impl Context<'_> {
    fn request(&mut self, action: RepairAction) {
        self.outbox.actions.push(action);
    }

    fn report(&mut self, report: Report) {
        self.request(RepairAction::Report(report));
    }

    /// The other members, and the leader if the log does not name it yet.
    fn peers(&self) -> BTreeSet<NodeId> {
        let node = self.replica.node();
        let mut peers = node.configuration().replicas();
        peers.extend(node.leader());
        peers.remove(&node.id());
        peers
    }
}

impl Repair {
    pub(crate) fn owe(&mut self, replica: &mut Replica, remains: Remains) {
        replica.node_mut().owe(remains.owed);
        self.debt = Some(Debt::new(remains));
    }

    pub(crate) fn doubt(&mut self, replica: &mut Replica) {
        replica.node_mut().doubt();
        self.doubt = Some(Box::default());
    }

    pub(crate) fn handle(&mut self, now: Millis, replica: &mut Replica, event: RepairEvent) {
        let context = &mut Context { now, replica, outbox: &mut self.outbox };
        match event {
            RepairEvent::Answered { peer, round, answer } => {
                match self.doubt.as_mut().filter(|doubt| !doubt.is_settled) {
                    Some(doubt) => doubt.answered(context, peer, round, &answer),
                    None => self
                        .debt
                        .iter_mut()
                        .for_each(|debt| debt.answered(context, peer, round, &answer)),
                }
                self.holes.answered(context, peer, round, &answer);
                self.state.answered(peer, round, answer);
            }
            RepairEvent::EntryDamaged { entry, load } => self.holes.damaged(now, entry, load),
            RepairEvent::EntriesUnusable { through } => self.holes.unusable(through),
            RepairEvent::EntryMended(entry) => self.holes.mended(context, entry),
            RepairEvent::StateDamaged => self.state.damaged(),
            RepairEvent::StateWorked(mending) => self.state.worked(context, mending),
            RepairEvent::Vouched => {
                self.doubt.iter_mut().for_each(|doubt| doubt.is_vouched_for = true);
            }
            RepairEvent::FetchFailed => self.fetch.failed(now),
        }
    }

    /// A whole state was adopted, or turned out to be outdated.
    pub(crate) fn state_offered(&mut self, now: Millis) {
        self.fetch.ended(now);
        self.debt.iter_mut().for_each(Debt::ask_again);
        self.holes.ask_again();
    }

    /// Does all that is due.
    pub(crate) fn step(&mut self, now: Millis, replica: &mut Replica) {
        let is_idle = self.is_idle();
        replica.set_repairing(!is_idle);
        if is_idle {
            return;
        }
        self.step_doubt(now, replica);
        let context = &mut Context { now, replica, outbox: &mut self.outbox };
        // A debt relies on the member's term, which a copy may have forgotten.
        if !context.replica.node().is_doubtful() {
            self.debt.take_if(|debt| debt.step(context).is_break());
        }
        self.holes.step(context);
        self.state.step(context);
        let of_debt = self.debt.as_ref().and_then(Debt::wanted_state);
        let wanted = of_debt.or(self.holes.wanted_state()).or(self.state.wanted_state());
        self.fetch.step(context, wanted);
        // Such a leader can neither send snapshots nor serve its own tasks.
        let is_unfit = context.replica.lacks_state() || self.fetch.is_under_way();
        let leads = context.replica.node().role().role == Role::Leader;
        if is_unfit && leads && now >= self.hand_over_at {
            self.hand_over_at = now.after(HAND_OVER_MS);
            context.replica.node_mut().hand_over();
        }
    }

    fn step_doubt(&mut self, now: Millis, replica: &mut Replica) {
        let Some(doubt) = &mut self.doubt else { return };
        let context = &mut Context { now, replica, outbox: &mut self.outbox };
        doubt.step(context);
        let node = context.replica.node();
        if doubt.is_settled
            && let Some((best, configuration)) = doubt.best.take()
            && node.owed() == Some(best.last())
        {
            self.debt
                .get_or_insert_with(|| Debt::new(Remains::new(best.clone())))
                .seek(best, configuration);
        }
        if node.remembers_promises() {
            self.doubt = None;
            context.report(Report::Trusted);
        }
    }

    fn is_idle(&self) -> bool {
        self.doubt.is_none()
            && self.debt.is_none()
            && self.holes.is_idle()
            && self.state.is_idle()
            && self.fetch.is_idle()
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.is_idle() {
            return None;
        }
        let of_doubt = self.doubt.as_deref().and_then(Doubt::next_deadline);
        let of_log = of_doubt.or_else(|| self.debt.as_ref()?.next_deadline());
        let all = [of_log, self.holes.next_deadline(), self.state.next_deadline()];
        all.into_iter().flatten().chain(self.fetch.next_deadline()).min()
    }

    pub(crate) fn take_actions(&mut self) -> Vec<RepairAction> {
        std::mem::take(&mut self.outbox.actions)
    }

    /// Describes the log for a peer, with the entries from `from` to `to` that only the remains have.
    pub(crate) fn describe_log(
        &self,
        replica: &Replica,
        from: LogIndex,
        to: LogIndex,
    ) -> LogAnswer {
        let (node, status) = (replica.node(), replica.status());
        let mut answer = LogAnswer::new(status.role.term, node.entry_ids());
        answer.leads = status.role.role == Role::Leader;
        answer.commit = status.commit;
        answer.configuration = node.possible_members();
        answer.is_searching = node.may_have_original();
        if let Some(debt) = self.debt.as_ref().filter(|_| node.owed().is_some()) {
            debt.describe(from, to, &mut answer);
        }
        answer
    }

    pub(crate) fn status(&self, replica: &Replica) -> RepairStatus {
        let owed = replica.node().owed();
        let debt = self.debt.as_ref().filter(|_| owed.is_some());
        RepairStatus {
            owed,
            is_doubtful: self.doubt.is_some(),
            unheard: replica.node().unheard_members(),
            waits_for: debt.map(Debt::waits_for).unwrap_or_default(),
            needs_recovery: debt.is_some_and(Debt::needs_recovery),
            damaged_entries: self.holes.entries(),
            state: match replica.lacks_state() {
                true => Condition::Missing,
                false if self.state.is_idle() => Condition::Intact,
                false => Condition::Damaged,
            },
        }
    }
}

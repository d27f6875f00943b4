//! A member's commands in their order. The queue alone proposes them, and proposes them again.
//!
//! Say that a member forwards A and then B. The leader refuses A as overload, and takes B a moment later.
//! If A were simply tried again, it would follow B. So commands leave in *rounds*:
//!
//! 1. A round fits into one message. The leader takes all of it, or a first part.
//! 2. The next round waits until each command of this round has ended or is *placed*: this member has
//!    seen it in the log of the leader. Whatever that leader appends later follows it.
//! 3. A new leader may lack placed commands. So after a change of term, the next round waits until all
//!    earlier commands are committed or superseded.
//! 4. A refused or superseded command returns to its place in the queue.
//!
//! So the commands that are committed keep their order. The exception is a command whose outcome is
//! unknown: it leaves the queue, and may still be committed later.
//!
//! A lost forward would hold up all later commands. So it is repeated under the same IDs, of which the
//! leader accepts each only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_raft::{DropReason, Fitness, Millis, Node, Proposal, ProposalOutcome, RequestId, Term};

/// Commands in a round. A message between members has room for more.
const ROUND_COMMANDS_MAX: usize = 4096;
/// Milliseconds between a refusal and the next round.
const RETRY_PAUSE_MS: u64 = 10;
/// Milliseconds until a forward is repeated, at least. The pause doubles a few times.
const REPEAT_MS_MIN: u64 = 200;
const REPEAT_DOUBLINGS_MAX: u32 = 3;
/// Copies would congest a slow link. So the pause also covers the round's bytes at this rate, and twice
/// the time that the previous round took, up to a limit.
const SLOW_LINK_BYTES_PER_MS: usize = 512;
const PLACING_MS_MAX: u64 = 1000;

/// A queued command that no log has, and none will get.
#[derive(Debug, PartialEq, Eq)]
pub struct Unsent<P> {
    /// The request that waits for it.
    pub waiting: P,
    /// What has held it up.
    pub reason: DropReason,
}

#[derive(Debug)]
struct Command<P> {
    data: Arc<[u8]>,
    waiting: P,
    /// It is not proposed from this time on.
    deadline: Millis,
}

#[derive(Debug)]
struct Attempt<P> {
    /// The command's place in the queue.
    number: u64,
    command: Command<P>,
    is_placed: bool,
}

/// The times of the latest round.
#[derive(Clone, Copy, Debug, Default)]
struct Timing {
    began: Millis,
    first_pause_ms: u64,
    repeats: u32,
    repeat_due: Millis,
}

/// Invariants:
/// - All attempts were made in `term`, and `unplaced` counts those of the latest round that are open.
/// - A round has the lowest numbers that wait.
#[derive(Debug)]
pub(super) struct Queue<P> {
    number_last: u64,
    waiting: BTreeMap<u64, Command<P>>,
    /// The deadline and number of each waiting command.
    deadlines: BTreeSet<(Millis, u64)>,
    attempts: BTreeMap<RequestId, Attempt<P>>,
    term: Term,
    unplaced: usize,
    timing: Timing,
    /// How long the latest round that was placed has taken.
    placing_ms: u64,
    paused_until: Millis,
    /// The latest refusal, until a command is placed.
    refusal: Option<DropReason>,
    unsent: Vec<Unsent<P>>,
    /// The size of one message.
    round_bytes_max: usize,
}

impl<P> Queue<P> {
    pub(super) fn new(round_bytes_max: usize) -> Self {
        Self {
            number_last: 0,
            waiting: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            attempts: BTreeMap::new(),
            term: Term::default(),
            unplaced: 0,
            timing: Timing::default(),
            placing_ms: 0,
            paused_until: Millis(0),
            refusal: None,
            unsent: Vec::new(),
            round_bytes_max,
        }
    }

    pub(super) fn push(&mut self, data: Arc<[u8]>, deadline: Millis, waiting: P) {
        self.number_last += 1;
        self.wait(self.number_last, Command { data, waiting, deadline });
    }

    fn wait(&mut self, number: u64, command: Command<P>) {
        self.deadlines.insert((command.deadline, number));
        self.waiting.insert(number, command);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.attempts.is_empty()
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &P> {
        let proposed = self.attempts.values().map(|attempt| &attempt.command);
        proposed.chain(self.waiting.values()).map(|command| &command.waiting)
    }

    /// The commands that are proposed, and not placed yet.
    pub(super) fn unplaced(&self) -> impl Iterator<Item = (RequestId, &P)> {
        let open = self.attempts.iter().filter(|(_, attempt)| !attempt.is_placed);
        open.map(|(request, attempt)| (*request, &attempt.command.waiting))
    }

    pub(super) fn next_deadline(&self, node: &Node) -> Option<Millis> {
        let expiry = self.deadlines.first().map(|&(deadline, _)| deadline);
        let round = self.may_begin_round(node).then_some(self.paused_until);
        let repeat = self.awaits_forward(node).then_some(self.timing.repeat_due);
        [expiry, round, repeat].into_iter().flatten().min()
    }

    fn may_begin_round(&self, node: &Node) -> bool {
        let follows_earlier_rounds =
            self.unplaced == 0 && (self.attempts.is_empty() || self.term == node.term());
        !self.waiting.is_empty() && node.leader().is_some() && follows_earlier_rounds
    }

    fn awaits_forward(&self, node: &Node) -> bool {
        self.unplaced > 0
            && self.term == node.term()
            && node.leader().is_some_and(|leader| leader != node.id())
    }

    /// Whether earlier commands have waited in vain for a word of the present leader.
    fn is_leader_silent(&self, node: &Node) -> bool {
        let is_repeated = self.unplaced > 0 && self.timing.repeats > 0;
        is_repeated || !self.attempts.is_empty() && self.term != node.term()
    }

    /// Gives up the commands whose time is over.
    pub(super) fn expire(&mut self, now: Millis, node: &Node) {
        while let Some(&(deadline, number)) = self.deadlines.first()
            && deadline <= now
        {
            self.deadlines.pop_first();
            let command = self.waiting.remove(&number).expect("each deadline has its command");
            let reason = match node.leader() {
                None => DropReason::NoLeader,
                // A leader that spares this member does not show it that a round is placed.
                Some(_) if node.fitness() != Fitness::Fit => DropReason::Overload,
                Some(_) if self.is_leader_silent(node) => {
                    self.refusal.unwrap_or(DropReason::NoLeader)
                }
                // It has spent its time in front of this queue.
                Some(_) => self.refusal.unwrap_or(DropReason::Overload),
            };
            self.unsent.push(Unsent { waiting: command.waiting, reason });
        }
    }

    pub(super) fn drop_waiting(&mut self, is_abandoned: impl Fn(&P) -> bool) {
        for (number, command) in self.waiting.extract_if(.., |_, it| is_abandoned(&it.waiting)) {
            self.deadlines.remove(&(command.deadline, number));
        }
    }

    /// Gives up all commands that are not proposed.
    pub(super) fn close(&mut self) {
        self.deadlines.clear();
        let stopping =
            |it: Command<P>| Unsent { waiting: it.waiting, reason: DropReason::Stopping };
        self.unsent.extend(std::mem::take(&mut self.waiting).into_values().map(stopping));
    }

    pub(super) fn take_unsent(&mut self) -> Vec<Unsent<P>> {
        std::mem::take(&mut self.unsent)
    }

    /// Delays the next round.
    pub(super) fn refused(&mut self, reason: DropReason, now: Millis) {
        (self.refusal, self.paused_until) = (Some(reason), now.after(RETRY_PAUSE_MS));
    }

    /// Returns the next round, if it may begin. No other proposal may precede it in its message.
    pub(super) fn begin_round(
        &mut self,
        now: Millis,
        node: &Node,
        mut next_request: impl FnMut() -> RequestId,
    ) -> Vec<Proposal> {
        let (mut round, mut bytes) = (Vec::new(), 0);
        if now < self.paused_until || !self.may_begin_round(node) {
            return round;
        }
        while let Some(first) = self.waiting.first_entry() {
            let more = bytes + first.get().data.len();
            let is_full = more > self.round_bytes_max || round.len() == ROUND_COMMANDS_MAX;
            if is_full && !round.is_empty() {
                break;
            }
            bytes = more;
            let ((number, command), request) = (first.remove_entry(), next_request());
            self.deadlines.remove(&(command.deadline, number));
            round.push(Proposal { request, data: Arc::clone(&command.data) });
            self.attempts.insert(request, Attempt { number, command, is_placed: false });
        }
        (self.term, self.unplaced) = (node.term(), round.len());
        let first_pause_ms =
            REPEAT_MS_MIN + 2 * self.placing_ms + (bytes / SLOW_LINK_BYTES_PER_MS) as u64;
        let repeat_due = now.after(first_pause_ms);
        self.timing = Timing { began: now, first_pause_ms, repeats: 0, repeat_due };
        round
    }

    /// The proposals to forward again, if that is due.
    pub(super) fn take_repeats(&mut self, now: Millis, node: &Node) -> Option<Vec<Proposal>> {
        if now < self.timing.repeat_due || !self.awaits_forward(node) {
            return None;
        }
        let Timing { first_pause_ms, repeats, repeat_due, .. } = &mut self.timing;
        *repeats = (*repeats + 1).min(REPEAT_DOUBLINGS_MAX);
        *repeat_due = now.after(*first_pause_ms << *repeats);
        let again =
            |request| Proposal { request, data: Arc::clone(&self.attempts[&request].command.data) };
        Some(self.unplaced().map(|(request, _)| again(request)).collect())
    }

    /// Notes the requests of entries that the log is about to write.
    pub(super) fn place(&mut self, mut requests: impl Iterator<Item = RequestId>, now: Millis) {
        while self.unplaced > 0
            && let Some(request) = requests.next()
        {
            if let Some(attempt) = self.attempts.get_mut(&request).filter(|it| !it.is_placed) {
                attempt.is_placed = true;
                self.unplaced -= 1;
                self.refusal = None;
                self.placing_ms = now.since(self.timing.began).min(PLACING_MS_MAX);
            }
        }
    }

    /// Returns the request that waits for a committed entry, if it is one of this queue.
    pub(super) fn committed(&mut self, request: RequestId) -> Option<P> {
        self.remove(request).map(|attempt| attempt.command.waiting)
    }

    /// Returns the waiting request if it is one of this queue, and ends with its proposal.
    pub(super) fn failed(
        &mut self,
        request: RequestId,
        outcome: ProposalOutcome,
        now: Millis,
    ) -> Option<P> {
        let Attempt { number, command, .. } = self.remove(request)?;
        match outcome {
            ProposalOutcome::Dropped(DropReason::TooLarge | DropReason::Stopping)
            | ProposalOutcome::Unknown => return Some(command.waiting),
            ProposalOutcome::Dropped(reason) => self.refused(reason, now),
            ProposalOutcome::Superseded => {}
            ProposalOutcome::Committed(_) => unreachable!("its entry ends a committed command"),
        }
        self.wait(number, command);
        None
    }

    fn remove(&mut self, request: RequestId) -> Option<Attempt<P>> {
        let attempt = self.attempts.remove(&request)?;
        self.unplaced -= usize::from(!attempt.is_placed);
        Some(attempt)
    }
}
